//! The conditions of a quorum disk or a data disk.

use super::{Condition, Details};
use crate::conditions::{Kind, Subject};
use crate::{Advice, Step, advice};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub enum DiskDetails {
    SpareNotResponding {
        disk: String,
    },
    NotResponding {
        disk: String,
        may_fail: usize,
    },
    HostNotResponding {
        disk: String,
        host: String,
        why: String,
    },
    RunsWithout {
        disk: String,
    },
    NotSeen {
        disk: String,
        wwid: String,
        why: String,
    },
    GivenUp,
    /// Too many hosted disks have an empty log.
    LogsLost,
    NotRecorded {
        why: String,
    },
    Contradiction {
        node: String,
        log: String,
        replica: String,
    },
    DataDiskGone {
        group: String,
    },
}

impl DiskDetails {
    pub fn about(self, disk: &str) -> Condition {
        Condition::new(Subject::Disk(disk.to_owned()), Details::Disk(self))
    }

    pub fn contradiction(found: &crate::update::Contradiction, node: &str) -> Self {
        Self::Contradiction {
            node: node.to_owned(),
            log: found.log.to_string(),
            replica: found.replica.to_string(),
        }
    }

    pub(super) const fn kind(&self) -> Kind {
        match self {
            Self::SpareNotResponding { .. }
            | Self::NotResponding { .. }
            | Self::HostNotResponding { .. } => Kind::DiskNotResponding,
            Self::RunsWithout { .. } => Kind::RunsWithoutDisk,
            Self::NotSeen { .. }
            | Self::GivenUp
            | Self::LogsLost
            | Self::NotRecorded { .. }
            | Self::Contradiction { .. } => Kind::DiskUnusable,
            Self::DataDiskGone { .. } => Kind::DataDiskUnreachable,
        }
    }

    pub fn advice(&self, name: &str) -> Advice {
        let recovery = Step::recover_cluster();
        match self {
            Self::SpareNotResponding { .. } => {
                advice!("the quorum disk {name}, which has no vote, does not respond")
            }
            Self::NotResponding { may_fail, .. } => advice!(
                "the quorum disk {name} does not respond; {}",
                describe_reserve(*may_fail)
            ),
            Self::HostNotResponding { host, why, .. } => {
                advice!("the quorum disk of {host} does not respond: {why}")
            }
            Self::RunsWithout { disk } => advice!(
                "the quorum disk {disk} does not respond, and this machine runs without it: \
                 nothing prevents another machine from running the same groups"
            ),
            Self::NotSeen { disk, wwid, why } => advice!(
                "the quorum disk is now {disk} ({wwid}), but this machine cannot see it: {why}. \
                 The disk will be used as soon as it appears"
            ),
            Self::GivenUp => advice!(
                "this machine has given up the quorum disks for `{recovery}`, and is waiting for \
                 the recovering node. If the recovery was abandoned, run on every node: {}",
                Step::start_cluster_from_disk()
            ),
            Self::LogsLost => advice!(
                "the quorum disks have lost the log, as they do when machines are restored from \
                 backups, so the cluster needs {}",
                recovery
            ),
            Self::NotRecorded { why } => advice!(
                "this node cannot record which quorum disks it uses, and may not find them after \
                 a restart: {why}; check its state folder"
            ),
            Self::Contradiction { node, log, replica } => advice!(
                "the quorum disk (at {log}) and the database copy on {node} (at {replica}) each \
                 have changes that the other lacks, possibly because the disk was restored from \
                 an older image. To keep the disk's changes, run on {node}: {}. To keep the \
                 changes on {node}, stop the service on every machine (systemctl stop qctl), then \
                 run on {node}: {}",
                Step::start_cluster_from_disk(),
                Step::recover_cluster_confirmed()
            ),
            Self::DataDiskGone { group } => advice!(
                "no node reaches {name}. If it is gone for good: {}",
                Step::forget_disks(group, name)
            ),
        }
    }
}

fn describe_reserve(may_fail: usize) -> String {
    match may_fail {
        0 => "one more disk failure will stop the cluster".to_owned(),
        more => format!("the cluster can survive the loss of {more} more"),
    }
}
