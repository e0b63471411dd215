//! Validates what nodes report about followed files: see [`crate::followed`].

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::database::Value;
use crate::followed::Update;
use crate::ids::Position;
use crate::views::{FILES_BYTES_MAX, Resource, key, one_line};

impl Validator<'_> {
    /// Applies an update from the group's current assignment, even during a hold.
    pub(super) fn record_files(
        &self,
        group: &str,
        name: &str,
        assignment: Position,
        update: &[u8],
    ) -> Validated {
        let view = self.group(group)?;
        if view.assignment.as_ref().map(|one| one.at) != Some(assignment) {
            let text = format!("{group} no longer runs under the assignment {assignment}");
            return Err(refuse(code::REFUSED, text));
        }
        let update: Update =
            minicbor::decode(update).map_err(|why| refuse(code::USAGE, why.to_string()))?;
        match view.resources.get(name) {
            Some(resource) => self.update_files(group, resource, update),
            None => Ok(Vec::new()),
        }
    }

    fn update_files(&self, group: &str, resource: &Resource, update: Update) -> Validated {
        let name = resource.name.as_str();
        let field = |field: &str| key(&["groups", group, "resources", name, field]);
        let mut edit = self.edit();
        match update {
            _ if resource.follows.is_empty() => {}
            Update::Files(files) if files.len() > FILES_BYTES_MAX => {
                let text = format!("the files of {group}.{name} exceed {FILES_BYTES_MAX} bytes");
                return Err(refuse(code::USAGE, text));
            }
            Update::Files(files) => edit.set(field("files"), Value::Bytes(files)),
            Update::Failure(Some(why)) => edit.set(field("unstored"), one_line(&why)),
            Update::Failure(None) => edit.delete(field("unstored")),
        }
        Ok(edit.into_effects())
    }
}
