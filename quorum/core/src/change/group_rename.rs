//! Renames a stopped group, together with every reference to it, in one transaction.

use super::code;
use super::validator::{Validated, Validator, check_new_name, refuse};
use crate::database::Value;
use crate::history;
use crate::views::key;
use quorum_advice::{Advice, Step, advice};

impl Validator<'_> {
    pub(super) fn rename_group(&self, old: &str, new: &str) -> Validated {
        let group = self.changeable_group(old)?;
        check_new_name("group", new)?;
        if old == new {
            return Ok(Vec::new());
        }
        let refused = |text: Advice| Err(refuse(code::REFUSED, text));
        if self
            .database
            .below(&format!("groups/{new}"))
            .next()
            .is_some()
        {
            return refused(advice!("group {new} already exists; choose another name"));
        }
        // Each node stores the state of its data copy under the group's name. A rename would lose
        // that state, so an incomplete copy could be promoted.
        if group.replicated().next().is_some() {
            return refused(advice!(
                "cannot rename {old}, because each node records its replicated data under that \
                 name. To label the group: {}",
                Step::set_group(old, "description=TEXT")
            ));
        }
        if group.guests().next().is_some() {
            return refused(advice!(
                "cannot rename {old}, because its guest's default UUID and MAC addresses derive \
                 from that name. To label the group: {}",
                Step::set_group(old, "description=TEXT")
            ));
        }
        if group.wanted || self.views().is_assigned(old) {
            return refused(advice!(
                "only a stopped group can be renamed: {}",
                Step::stop_group(old)
            ));
        }
        let mut edit = self.edit();
        let entries = self
            .database
            .below("groups")
            .chain(self.database.below("tokens"));
        for (path, value) in entries {
            match path.names().collect::<Vec<_>>()[..] {
                ["groups", name, ref rest @ ..] if name == old => {
                    edit.set(key(&[&["groups", new], rest].concat()), value.clone());
                }
                [
                    "groups",
                    _,
                    "after" | "needs" | "needs_here" | "restart_with" | "apart" | "with",
                ]
                | ["tokens", _, "groups"] => {
                    if let Some(names) = with_group_renamed(value, old, new) {
                        edit.set(path.clone(), names);
                    }
                }
                ["groups", _, "displaced_by"] if value.text() == Some(old) => {
                    edit.set(path.clone(), new);
                }
                _ => {}
            }
        }
        for member in self.views().members_of(old) {
            let old_history = key(&[history::ROOT, &member.name]);
            if let Some(ledger) = self.database.get(old_history.as_str()) {
                let name = member.name.replacen(old, new, 1);
                edit.set(key(&[history::ROOT, &name]), ledger.clone());
                edit.delete(old_history);
            }
        }
        for mut record in crate::data_disks::records_of(self.views(), old).cloned() {
            record.pass_to(new);
            record.write(&mut edit);
        }
        edit.delete(key(&["groups", old]));
        Ok(edit.into_effects())
    }
}

/// Returns the list with `old` replaced by `new`, or `None` if the list does not contain `old`.
fn with_group_renamed(list: &Value, old: &str, new: &str) -> Option<Vec<String>> {
    let Value::List(names) = list else {
        return None;
    };
    // A token may already list `new`, if a group of that name was deleted.
    let mut names: Vec<String> = names.iter().filter(|name| *name != new).cloned().collect();
    new.clone_into(names.iter_mut().find(|name| *name == old)?);
    Some(names)
}
