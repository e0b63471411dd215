//! A roll runs a command on one node after another, and may reboot them, while the groups stay up.
//!
//! ```text
//!   pending ──► drain ──► run ──► reboot ──► return ──► failback ──► done
//! ```
//!
//! The whole state is in the database: the [`Roll`] under `roll/`, and a [`Turn`] in each node's
//! record. The planner advances the stages, so a new owner simply continues. A node acts on its own
//! turn and reports an [`Outcome`].
//!
//! Invariants:
//! * The entries that begin *run* and *reboot* are written only while the cluster can spare the
//!   node.
//! * A node gets no group while its command may be running or its reboot may be due.
//! * A halted roll begins no drain, command or reboot. Only an operator resumes it.
//! * A halt puts a drained node back in service, unless its command has begun.
//! * A roll never changes whether a node is paused.

pub mod runner;

pub use crate::placement::roll::Fault;
pub use crate::views::roll::{End, Outcome, ROOT, Reboot, Roll, Spec, Stage, Turn};

impl Turn {
    /// Returns whether the node's service has restarted since it was told to run the command.
    #[must_use]
    pub fn predates(&self, service: &crate::node::Node) -> bool {
        self.incarnation
            .is_some_and(|told| told != service.incarnation())
    }
}
