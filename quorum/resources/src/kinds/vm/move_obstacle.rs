//! What keeps a running guest from moving live. The log has it too, so that any node can plan.

use super::Machine;
use super::qemu::Status;
use super::running::Running;
use quorum_core::views::Resource;
use serde::{Deserialize, Serialize};
use std::fs::metadata;
use std::path::Path;
use std::time::SystemTime;

const SNAPSHOTS_DIRECTORY: &str = "/var/lib/libvirt/qemu/snapshot";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum MoveObstacle {
    Snapshot(String),
    Job(String),
    Paused,
}

impl MoveObstacle {
    pub(super) fn describe(&self, guest: &str) -> String {
        match self {
            Self::Snapshot(snapshot) => format!(
                "libvirt cannot migrate a guest that has snapshot metadata: virsh snapshot-delete \
                 {guest} {snapshot} --metadata"
            ),
            Self::Job(job) => {
                let command = if job == "block" {
                    "blockjob"
                } else {
                    "domjobabort"
                };
                format!(
                    "the guest has a {job} job: wait for it to finish, or abort it with virsh {command} {guest}"
                )
            }
            Self::Paused => format!("the guest is paused: virsh resume {guest}"),
        }
    }
}

/// Returns why the guest cannot move live, according to its node's last record.
#[must_use]
pub fn recorded_move_obstacle(guest: &Resource) -> Option<String> {
    let obstacle = Running::parse(guest.running()?)?.move_obstacle?;
    Some(obstacle.describe(guest.parameters.get("name")?))
}

/// Finds the obstacles during one boot. Asks libvirt only when its snapshot files have changed.
#[derive(Default)]
pub(super) struct ObstacleWatch {
    listed_at: Option<SystemTime>,
    snapshot: Option<String>,
    /// Whether the guest has left the pause in which it boots or arrives.
    has_run: bool,
}

impl ObstacleWatch {
    pub(super) fn update(
        &mut self,
        machine: &Machine,
        status: &Status,
        known: &mut Option<MoveObstacle>,
    ) {
        self.has_run |= status.state == "running";
        // The other jobs are short, or belong to a move.
        let is_lasting = |job: &String| ["backup", "block"].contains(&job.as_str());
        if !self.has_run || !status.job.as_ref().is_none_or(is_lasting) {
            return;
        }
        let directory = Path::new(SNAPSHOTS_DIRECTORY).join(machine.settings.definition.name());
        let changed_at = metadata(directory).and_then(|found| found.modified()).ok();
        if changed_at != self.listed_at
            && let Ok(names) = machine.virsh.snapshots()
        {
            (self.listed_at, self.snapshot) = (changed_at, names.into_iter().next());
        }
        let snapshot = self.snapshot.clone().map(MoveObstacle::Snapshot);
        *known = snapshot
            .or_else(|| status.job.clone().map(MoveObstacle::Job))
            .or((status.state != "running").then_some(MoveObstacle::Paused));
    }
}
