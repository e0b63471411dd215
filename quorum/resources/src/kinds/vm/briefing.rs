//! The facts from the cluster's log that a boot depends on. They can change while a worker waits,
//! so the service passes them in a note instead of the parameters.

use super::Machine;
use super::running::Running;
use crate::kinds::Outcome;
use quorum_core::foreign_guests::{blocking_node, foreign_images, missing_from, process_to_adopt};
use quorum_core::views::{Group, Node, Resource, Views};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Briefing {
    pub(super) assignment: String,
    /// A node on which the guest runs outside the cluster's control.
    pub(super) foreign_node: Option<String>,
    /// Whether the guest was migrated by hand to an unknown host.
    pub(super) is_missing: bool,
    /// The ID of a process to take over instead of booting.
    pub(super) adopt: Option<i32>,
    /// The images that foreign guests have written, as the disk's target and XML.
    pub(super) foreign_images: Vec<(String, String)>,
    /// The files of backups.
    pub(super) backups: Vec<String>,
}

impl Machine {
    /// Passes the log's facts about `guest` to its worker on the node `me`.
    ///
    /// # Errors
    /// Fails if the note cannot be written.
    pub fn brief_worker(
        &self,
        views: &Views,
        group: &Group,
        guest: &Resource,
        me: &Node,
    ) -> Outcome {
        let Some(present) = &group.assignment else {
            return Ok(());
        };
        let images = foreign_images(group, &guest.name).into_iter();
        let (backups, images): (Vec<_>, Vec<_>) = images.partition(|one| one.is_backup);
        let backups = backups.into_iter().map(|one| one.name);
        let running = guest.running().and_then(Running::parse).unwrap_or_default();
        let briefing = Briefing {
            assignment: present.at.to_string(),
            foreign_node: blocking_node(views, group, me).map(str::to_owned),
            is_missing: missing_from(group).is_some(),
            adopt: process_to_adopt(group, &guest.name, me),
            foreign_images: images
                .into_iter()
                .map(|one| (one.target, one.xml))
                .collect(),
            backups: backups.chain(running.files.backups).collect(),
        };
        if self.notes.briefing(&briefing.assignment).as_ref() == Some(&briefing) {
            return Ok(());
        }
        self.notes.note_briefing(&briefing)
    }

    pub(super) fn briefing(&self) -> Option<Briefing> {
        self.notes.briefing(&self.place.assignment)
    }
}
