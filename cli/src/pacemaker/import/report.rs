//! The result of an import: the file, and everything that an operator must know about it.

use super::cib::{Cib, id};
use super::draft::{Draft, Omission, Start, one_line};
use super::inheritance::differing_members;
use qctl_toolkit::common::output::Report;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

/// A translated CIB.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct Imported {
    /// The text of the file.
    pub(super) file: String,
    /// The number of groups in the file.
    groups: usize,
    /// The number of resources in the file.
    resources: usize,
    /// The groups that are stopped because they depend on something that was not translated.
    stopped: Vec<String>,
    /// The groups that are stopped until Pacemaker has released replicated data or a guest.
    hand_over: Vec<String>,
    not_translated: BTreeSet<Omission>,
    /// What to know or do about the parts that were translated.
    notes: BTreeSet<Omission>,
    /// The ids of the primitives that are not in the file, except fence devices and ping clones
    /// that became settings.
    missing: Vec<String>,
    /// The ids of the primitives outside `stopped` that may run when they would not in Pacemaker,
    /// or the reverse.
    differs: Vec<String>,
    /// The place of each primitive in the file, by its id.
    translated: BTreeMap<String, ImportedResource>,
}

/// The place of a primitive in the file.
#[derive(Serialize, JsonSchema)]
struct ImportedResource {
    group: String,
    resource: String,
}

impl Imported {
    pub(super) fn of(cib: &Cib<'_>, mut draft: Draft) -> Self {
        let mut imported = Self::default();
        for group in draft.groups_in_file() {
            imported.add_group(&mut draft, group);
        }
        let differing = differing_members(&draft).into_iter();
        imported.differs = differing
            .map(|at| &draft.members[at])
            .filter(|member| draft.groups[member.group].start != Start::AfterReview)
            .map(|member| one_line(&member.id))
            .collect();
        imported.missing = (cib.primitives().map(id))
            .filter(|id| !imported.translated.contains_key(*id) && !draft.replaced.contains(*id))
            .map(one_line)
            .collect();
        (imported.not_translated, imported.notes) = (draft.omissions, draft.notes);
        imported.file = imported.header() + &draft.file.to_string();
        imported
    }

    fn add_group(&mut self, draft: &mut Draft, at: usize) {
        let (name, start) = (draft.groups[at].name.clone(), draft.groups[at].start);
        self.groups += 1;
        for member in draft.members_in(at) {
            self.resources += 1;
            let (group, resource) = (name.clone(), member.name.clone());
            self.translated
                .insert(member.id.clone(), ImportedResource { group, resource });
        }
        let is_stopped = draft.members_in(at).all(|member| member.is_stopped);
        if is_stopped || start != Start::AtOnce {
            draft.set(&name, &format!("groups/{name}/wanted"), false.into());
        }
        match start {
            Start::AfterReview => self.stopped.push(name),
            Start::AfterHandOver if !is_stopped => self.hand_over.push(name),
            Start::AfterHandOver | Start::AtOnce => {}
        }
    }

    /// Returns the comments at the top of the file.
    fn header(&self) -> String {
        let mut text =
            "# Translated from a CIB. Stop each resource in Pacemaker before this file starts it.\n"
                .to_owned();
        for (title, lines) in [
            ("Not translated", &lines(&self.not_translated)),
            (
                "These resources are therefore not in this file",
                &self.missing,
            ),
            (
                "These may run when they would not in Pacemaker, or the reverse",
                &self.differs,
            ),
            (
                "These groups depend on something that was not translated. Review them, and then \
                 set wanted = true",
                &self.stopped,
            ),
            (
                "These groups need replicated data or a guest. Start them when Pacemaker has \
                 released it",
                &self.hand_over,
            ),
            ("Notes", &lines(&self.notes)),
        ] {
            if !lines.is_empty() {
                text += &format!("#\n# {title}:\n#   {}\n", lines.join("\n#   "));
            }
        }
        text
    }

    /// Returns the lines for standard error.
    pub(super) fn messages(&self) -> Vec<String> {
        let mut messages = Vec::new();
        for (label, remarks) in [
            ("not translated", &self.not_translated),
            ("note", &self.notes),
        ] {
            messages.extend(lines(remarks).iter().map(|line| format!("{label}: {line}")));
        }
        for (label, names) in [
            ("not in the file", &self.missing),
            ("may run differently", &self.differs),
            ("stopped until reviewed", &self.stopped),
            ("stopped until Pacemaker has released them", &self.hand_over),
        ] {
            if !names.is_empty() {
                messages.push(format!("{label}: {}", names.join(", ")));
            }
        }
        messages.push(format!(
            "groups: {} ({} stopped until reviewed), resources: {}, not translated: {}",
            self.groups,
            self.stopped.len(),
            self.resources,
            self.not_translated.len()
        ));
        messages
    }
}

fn lines(remarks: &BTreeSet<Omission>) -> Vec<String> {
    let remarks = remarks.iter();
    remarks
        .map(|Omission { id, reason }| format!("{id}: {reason}"))
        .collect()
}

impl Report for Imported {
    fn schema(&self) -> &'static str {
        "pacemaker-import"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        page.write_all(self.file.as_bytes())
    }
}
