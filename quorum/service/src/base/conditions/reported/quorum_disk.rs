//! A node's fault in using a quorum disk, and its wording.

use super::Describe;
use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use quorum_arbiter::disk::exclusion::WITNESS_ADVICE;
use quorum_core::disks::WriteFailure;
use serde::{Deserialize, Serialize};
use std::mem::discriminant;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    /// The disk's world-wide name, if the fault concerns a particular disk.
    pub(crate) disk: Option<String>,
    pub(crate) symptom: Symptom,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Symptom {
    PathLost {
        path: String,
        why: String,
    },
    /// The kernel no longer has a path that is recorded in `file`.
    PathMissing {
        path: String,
        file: String,
    },
    NoActivePath,
    /// The node can read although another node should have a SCSI-2 reservation.
    NotExcluded,
    /// The node cannot write the log, or has given way for that reason.
    CannotWrite {
        /// A [`WriteFailure`] as CBOR.
        failure: Vec<u8>,
    },
    /// A symptom that a later version reports.
    #[serde(other)]
    Unknown,
}

impl Symptom {
    pub(crate) fn path(&self) -> Option<&str> {
        if let Self::PathLost { path, .. } | Self::PathMissing { path, .. } = self {
            Some(path)
        } else {
            None
        }
    }

    /// Returns whether both are the same fault, possibly for different reasons.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.path() == other.path()
            && (self.path().is_some() || discriminant(self) == discriminant(other))
    }
}

impl Fault {
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.disk == other.disk && self.symptom.is_same(&other.symptom)
    }

    fn disk_phrase(&self) -> String {
        match &self.disk {
            Some(wwid) => format!("the quorum disk {wwid}"),
            None => "the quorum disk".to_owned(),
        }
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "disk"
    }

    fn problem(&self, node: &str) -> String {
        self.describe(node)
    }

    fn is_minor(&self) -> bool {
        self.symptom.path().is_some()
    }

    fn describe(&self, node: &str) -> String {
        let disk = self.disk_phrase();
        match &self.symptom {
            Symptom::PathLost { path, why } => {
                format!("{node} has lost the path {path} to {disk}: {why}")
            }
            Symptom::PathMissing { path, .. } => {
                format!("{node} has lost the path {path} to {disk}: it has been removed")
            }
            Symptom::NotExcluded => format!(
                "{disk} does not enforce the owner's reservation against {node}, so both could own it"
            ),
            Symptom::NoActivePath => format!("{node} has no active path to {disk}"),
            Symptom::CannotWrite { failure } => match minicbor::decode::<WriteFailure>(failure) {
                Ok(failure) => failure.describe(node),
                Err(_) => format!("{node} cannot write the log on {disk}"),
            },
            Symptom::Unknown => format!("{node} reports a fault of {disk}"),
        }
    }

    fn next_step(&self, node: &str) -> String {
        match &self.symptom {
            Symptom::PathLost { .. } => {
                "check that path's cables, switch and array port".to_owned()
            }
            Symptom::PathMissing { file, .. } => {
                format!("restore the path. If it is gone for good: rm {file}   (on {node})")
            }
            Symptom::NotExcluded => WITNESS_ADVICE.to_owned(),
            Symptom::NoActivePath => format!("make one of the array's ports active for {node}"),
            Symptom::CannotWrite { .. } | Symptom::Unknown => {
                format!("qctl events   (on {node})")
            }
        }
    }

    fn event(&self, node: &str) -> NewJournalEvent {
        new_event("quorum-disk", &["disk", node], self.describe(node))
    }

    fn end_event(&self, node: &str) -> NewJournalEvent {
        let disk = self.disk_phrase();
        let what = match &self.symptom {
            Symptom::PathLost { path, .. } | Symptom::PathMissing { path, .. } => {
                format!("the path {path} to {disk} as lost")
            }
            Symptom::NotExcluded => format!("{disk} as open to it"),
            Symptom::NoActivePath => format!("all paths to {disk} as inactive"),
            Symptom::CannotWrite { .. } => format!("failing writes to {disk}"),
            Symptom::Unknown => format!("a fault of {disk}"),
        };
        NewJournalEvent {
            text: format!("{node} no longer reports {what}"),
            ..self.event(node)
        }
    }
}
