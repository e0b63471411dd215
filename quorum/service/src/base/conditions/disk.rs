//! The conditions of a quorum disk or a data disk.

use super::{Condition, Details};
use quorum_core::conditions::{Kind, Subject};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub(crate) enum DiskDetails {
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
    pub(crate) fn about(self, disk: &str) -> Condition {
        Condition::new(Subject::Disk(disk.to_owned()), Details::Disk(self))
    }

    pub(crate) fn contradiction(found: &quorum_core::update::Contradiction, node: &str) -> Self {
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

    pub(crate) fn text(&self, name: &str) -> String {
        match self {
            Self::SpareNotResponding { .. } => {
                format!("the quorum disk {name}, which has no vote, does not respond")
            }
            Self::NotResponding { may_fail, .. } => format!(
                "the quorum disk {name} does not respond; {}",
                describe_reserve(*may_fail)
            ),
            Self::HostNotResponding { host, why, .. } => {
                format!("the quorum disk of {host} does not respond: {why}")
            }
            Self::RunsWithout { disk } => format!(
                "the quorum disk {disk} does not respond, and this machine runs without it: \
                 nothing prevents another machine from running the same groups"
            ),
            Self::NotSeen { disk, wwid, why } => format!(
                "the quorum disk is now {disk} ({wwid}), but this machine cannot see it: {why}. \
                 The disk will be used as soon as it appears"
            ),
            Self::GivenUp => String::from(
                "this machine has given up the quorum disks for `qctl cluster recover`, and is \
                 waiting for the recovering node. If the recovery was abandoned, run on every \
                 node: qctl cluster start --from-disk",
            ),
            Self::LogsLost => String::from(
                "the quorum disks have lost the log, as they do when machines are restored from \
                 backups, so the cluster needs qctl cluster recover",
            ),
            Self::NotRecorded { why } => format!(
                "this node cannot record which quorum disks it uses, and may not find them \
                 after a restart: {why}; check its state folder"
            ),
            Self::Contradiction { node, log, replica } => format!(
                "the quorum disk (at {log}) and the database copy on {node} (at {replica}) each \
                 have changes that the other lacks, possibly because the disk was restored from \
                 an older image. To keep the disk's changes, run on {node}: qctl cluster start \
                 --from-disk. To keep the changes on {node}, stop the service on every machine \
                 (systemctl stop qctl), then run on {node}: qctl cluster recover --yes"
            ),
            Self::DataDiskGone { group } => format!(
                "no node reaches {name}. If it is gone for good: qctl group forget-disk {group} \
                 {name}"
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
