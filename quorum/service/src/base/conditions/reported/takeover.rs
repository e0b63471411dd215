//! A failed rehearsal of the takeover of a quorum disk, and its wording.

use super::Describe;
use super::slow_disk::advice;
use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use quorum_core::arbitration::rehearsal::{Cause, Failure, Step};
use quorum_core::disks::Doubt;
use quorum_core::times::Times;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    /// The disk's world-wide name.
    disk: String,
    /// The disk's short name, unless it is the cluster's only one.
    name: Option<String>,
    /// The path that fails, if another one works.
    path: Option<String>,
    step: String,
    cause: String,
    why: String,
    cure: String,
}

impl Fault {
    pub(crate) fn new(disk: &str, name: Option<&str>, times: &Times, doubt: &Doubt) -> Self {
        let Failure { path, step, cause } = &doubt.failure;
        let cure = if let Cause::SlowChanges { bound: took } | Cause::Slow { took, .. } = cause {
            advice(times, *took)
        } else {
            cause.cure().to_owned()
        };
        Self {
            disk: disk.to_owned(),
            name: name.map(str::to_owned),
            path: path.clone().filter(|_| !doubt.is_decisive),
            step: step.name().to_owned(),
            cause: cause.name().to_owned(),
            why: cause.to_string(),
            cure,
        }
    }

    /// Returns whether this is a failed reservation change on the disk with this short name.
    pub(crate) fn is_change_on(&self, name: Option<&str>) -> bool {
        self.step == Step::Change.name() && self.name.as_deref() == name
    }

    /// Returns whether the cause has this name in JSON.
    pub(crate) fn has_cause(&self, cause: &str) -> bool {
        self.cause == cause
    }

    /// Returns whether both are the same fault, possibly with different measurements.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (&self.disk, &self.path, &self.cause) == (&other.disk, &other.path, &other.cause)
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "disk"
    }

    fn describe(&self, node: &str) -> String {
        let name = self.name.as_ref().map(|name| format!(" {name}"));
        let (disk, why) = (
            format!("the quorum disk{}", name.unwrap_or_default()),
            &self.why,
        );
        match &self.path {
            Some(path) => format!("{node} may fail to take over {disk}: on the path {path}, {why}"),
            None if self.step == Step::Change.name() => {
                format!("no node can take over {disk}, as {node} has measured: {why}")
            }
            None => format!("{node} would fail to take over {disk}: {why}"),
        }
    }

    fn next_step(&self, _: &str) -> String {
        self.cure.clone()
    }

    fn problem(&self, node: &str) -> String {
        format!("{}; {}", self.describe(node), self.cure)
    }

    fn event(&self, node: &str) -> NewJournalEvent {
        new_event("quorum-disk", &["disk", node], self.problem(node))
    }
}
