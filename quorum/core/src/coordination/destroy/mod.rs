//! Destroys a cluster in two steps, coordinated by the node that received the request.
//!
//! ```text
//!   MayEnd to every node ──all consent──► End: each stops contending, the owner releases the disk
//!        ──► each replies, renames its state files and exits; the coordinator exits last
//! ```
//!
//! Invariants:
//! * no node exits unless every node is online and has consented;
//! * a node exits only while the cluster is stopped and no part of a group runs on the node, so a
//!   node that misses the second step is left with a stopped cluster.
mod checks;
mod teardown;

pub use teardown::{Due, Teardown};

use super::{Facts, Failure, Query, Replies};
use crate::Instant;
use crate::disks::manager::Slot;
use crate::ids::NodeNumber;
use std::collections::BTreeSet;
use std::time::Duration;
use teardown::{PEERS_TIMEOUT, RELEASE_TIMEOUT};

/// Timeout for the replies to `MayEnd`.
const CONSENT_TIMEOUT: Duration = Duration::from_secs(5);

/// A node's reply in either step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// In reply to `MayEnd`, the node has no objection. In reply to `End`, the node did nothing.
    Empty,
    /// The node objects to `MayEnd`.
    Objection(Failure),
    /// The node has carried out `End`.
    Ended {
        /// Whether the node has confirmed that it left no key on a disk.
        is_clean: bool,
    },
    /// The reply could not be decoded.
    Invalid,
}

/// What the coordinator does next with a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Respond with what a confirmed request would destroy.
    Preview,
    /// Send `End`.
    End(Query),
    /// Hold back the response until [`Due::respond`] is set. A failure describes what was left
    /// undone.
    DeferResponse(Result<(), Failure>),
}

/// One node's state machine for destroying the cluster. It covers both the coordinator and
/// participant roles.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Destroy {
    teardown: Option<Teardown>,
}

impl Destroy {
    /// Handles a client's request, and returns the query for `MayEnd`. A request that is not
    /// `confirmed` is only a preview.
    ///
    /// # Errors
    /// If this node objects, or a node is offline.
    pub fn on_request(&self, facts: &Facts, confirmed: bool) -> Result<Query, Failure> {
        self.may_end(facts, confirmed)?;
        checks::check_all_online(facts)?;
        Ok(query_members(facts, CONSENT_TIMEOUT))
    }

    /// Handles the replies in either step.
    ///
    /// # Errors
    /// If a node has not consented, or the request has become invalid in the meantime.
    pub fn on_replies(
        &mut self,
        now: Instant,
        facts: &Facts,
        confirmed: bool,
        replies: &Replies<Reply>,
    ) -> Result<Step, Failure> {
        if let Some(teardown) = &mut self.teardown
            && teardown.is_awaiting_replies()
        {
            teardown.await_exits(now);
            return Ok(Step::DeferResponse(checks::check_all_ended(facts, replies)));
        }
        // A node answers its own `MayEnd` at once, so these are replies to `End`. The client's
        // deadline has cut that query short.
        if let Some(teardown) = &mut self.teardown
            && replies.unresponsive.contains(&facts.name)
        {
            teardown.respond_early();
            return Ok(Step::DeferResponse(Err(checks::unfinished(facts))));
        }
        checks::check_all_consent(replies)?;
        checks::check_all_online(facts)?;
        if !confirmed {
            return Ok(Step::Preview);
        }
        self.may_end(facts, true)?;
        let timeout = RELEASE_TIMEOUT + PEERS_TIMEOUT;
        Ok(Step::End(query_members(facts, timeout)))
    }

    /// Answers `MayEnd`. If the request is `confirmed`, the groups must have stopped already.
    ///
    /// # Errors
    /// This node's objection.
    pub fn may_end(&self, facts: &Facts, confirmed: bool) -> Result<(), Failure> {
        if self.is_ending() {
            let what = format!("{} is already shutting down", facts.name);
            return Err(Failure::refused(what, quorum_advice::Step::status()));
        }
        checks::check_can_stop(facts)?;
        if confirmed {
            checks::check_has_stopped(facts)?;
        }
        Ok(())
    }

    /// Handles `End` while this node holds the disks in `held`. If it returns `true`, the driver
    /// must withdraw from all disks. Otherwise the driver sends [`Reply::Empty`].
    #[must_use]
    pub fn on_end(
        &mut self,
        now: Instant,
        facts: &Facts,
        coordinator: NodeNumber,
        held: BTreeSet<Slot>,
    ) -> bool {
        // Do not require an owner, because the owner may have just released the disk.
        let accepts = !self.is_ending() && facts.is_stopped;
        if accepts {
            self.teardown = Some(Teardown::new(now, coordinator == facts.me, held));
        }
        accepts
    }

    /// Returns whether this node has accepted `End`.
    #[must_use]
    pub const fn is_ending(&self) -> bool {
        self.teardown.is_some()
    }

    /// Returns the teardown, once this node has accepted `End`.
    pub const fn teardown(&mut self) -> Option<&mut Teardown> {
        self.teardown.as_mut()
    }
}

fn query_members(facts: &Facts, timeout: Duration) -> Query {
    Query {
        nodes: facts.members.iter().copied().chain([facts.me]).collect(),
        timeout,
    }
}
