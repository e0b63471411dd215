//! Encodes a status as JSON without holding the documents of all its groups, which take ten times
//! the memory of their JSON.

use quorum_api::documents::{Group, GroupFencing, Status};
use serde::Serializer as _;
use serde_json::{Result, Serializer, to_value, to_writer};

pub(crate) struct StatusEncoder {
    /// The groups so far, separated by commas, or the first error.
    groups: Result<Vec<u8>>,
}

impl StatusEncoder {
    pub(crate) const fn new() -> Self {
        Self {
            groups: Ok(Vec::new()),
        }
    }

    pub(crate) fn add(&mut self, group: &Group) {
        let Ok(json) = &mut self.groups else { return };
        if !json.is_empty() {
            json.push(b',');
        }
        if let Err(error) = to_writer(json, group) {
            self.groups = Err(error);
        }
    }

    /// Returns the JSON of `rest`, with the added groups and their `fencing` in place of its own.
    pub(crate) fn finish(
        self,
        rest: &Status,
        mut fencing: impl Iterator<Item = (String, GroupFencing)>,
    ) -> Result<Vec<u8>> {
        let (mut groups, fields) = (self.groups?, to_value(rest)?);
        let mut json = Vec::new();
        for (name, value) in fields.as_object().into_iter().flatten() {
            json.push(if json.is_empty() { b'{' } else { b',' });
            to_writer(&mut json, name)?;
            json.push(b':');
            match name.as_str() {
                "groups" => {
                    json.push(b'[');
                    // Continue in the larger buffer, instead of making a second copy of it.
                    groups.splice(..0, json);
                    json = std::mem::take(&mut groups);
                    json.push(b']');
                }
                "fencing" => Serializer::new(&mut json).collect_map(&mut fencing)?,
                _ => to_writer(&mut json, value)?,
            }
        }
        json.push(b'}');
        Ok(json)
    }
}
