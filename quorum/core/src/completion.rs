//! Decides when a change request is complete, or has waited too long.
//!
//! A request passes through each [`Stage`] in order. If it fails or does not await its effect, it
//! completes as soon as the owner answers. If its client times out before that answer, the request
//! becomes a *late change*. The node keeps retrying a late change until the answer arrives or
//! the change expires.
//!
//! The driver polls the machine at its timers, when the node's standing changes, and whenever
//! [`Completion::needs_poll`] is true.

use crate::Instant;
use crate::ids::Position;
use crate::node::{Answer, QUEUE_TIME_MAX};
use crate::timers::Timed;
use std::time::Duration;

/// How long a goal must remain satisfied before the change is complete. Many commands exit right
/// after they start, and the node's report of the exit may still be in flight.
const GOAL_STABLE_PERIOD: Duration = Duration::from_millis(300);

/// How long a node waits for an answer after leaving the cluster. It sends no retries, so only an
/// answer that is already in flight can arrive.
const LAST_ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of changes that a node keeps retrying after their clients have timed out. A
/// client that times out this often will retry by itself anyway.
const LATE_CHANGES_MAX: usize = 256;

/// The node state that the state machine can query during a poll. Some queries are expensive, so
/// each is made only when needed.
pub trait Observations {
    /// Returns whether this node is evicted, and has not been a member since its service started.
    fn started_evicted(&self) -> bool;
    /// Returns whether this node has left the cluster.
    fn has_left(&self) -> bool;
    /// Returns whether the local replica has reached `position`.
    fn replica_has_reached(&self, position: Position) -> bool;
    /// Describes the goal's unmet condition. Returns `None` if the goal is reached or there is no
    /// goal.
    fn unmet_condition(&self) -> Option<String>;
    /// Returns whether the request's client is still connected.
    fn is_client_connected(&self) -> bool;
    /// Returns the number of changes that this node is still retrying after their clients timed
    /// out.
    fn late_changes(&self) -> usize;
}

/// How far a successful change must get to be complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Until {
    /// The owner has answered.
    Answered,
    /// Every node has applied the change.
    AppliedEverywhere,
    /// Every node has applied the change, and its goal is reached and stable.
    GoalReached,
}

/// What a request is waiting for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stage {
    /// Waiting for the owner's answer.
    Owner,
    /// Waiting for every node to apply the change.
    EveryNode,
    /// Waiting for the change to take effect. The string describes the unmet condition.
    Goal(String),
    /// Waiting to confirm that the goal remains satisfied.
    Stability,
}

/// What becomes of a change whose client has stopped waiting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AbandonedChangeOutcome {
    /// The change is in the log.
    Committed,
    /// The node keeps retrying the change without its client. The caller must keep polling.
    Late,
    /// The change is no longer retried, and its outcome is unknown.
    Abandoned,
}

/// The result of a poll.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// The request keeps waiting.
    Wait(Stage),
    /// The request is complete, with the owner's answer.
    Complete(Answer),
    /// The client's deadline has passed, or the client has disconnected.
    TimedOut(Stage, AbandonedChangeOutcome),
    /// No owner can have received the client's request, because this node is evicted.
    Undeliverable,
    /// The outcome is unknown, because this node left the cluster before the answer arrived.
    Stranded,
}

/// How long a request may wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WaitLimit {
    /// Wait until the client's deadline, as long as this node remains in the cluster.
    Deadline(Instant),
    /// While this node is in the cluster.
    Membership,
    /// As a late change, until it expires.
    Queued(Instant),
}

/// The progress of one change request.
#[derive(Clone, Debug)]
pub struct Completion {
    until: Until,
    limit: WaitLimit,
    answer: Option<Answer>,
    is_applied_everywhere: bool,
    /// When a poll first saw that the goal was reached. Cleared if a later poll does not confirm
    /// it.
    reached_since: Option<Instant>,
    /// When a poll first saw that this node had left the cluster while the request was still
    /// unanswered.
    stranded_since: Option<Instant>,
    /// Whether an input since the last poll may have completed the request.
    has_update: bool,
}

impl Completion {
    /// Starts to track a request. Only a client's request has a `deadline`.
    #[must_use]
    pub fn new(until: Until, deadline: Option<Instant>) -> Self {
        Self {
            until,
            limit: deadline.map_or(WaitLimit::Membership, WaitLimit::Deadline),
            answer: None,
            is_applied_everywhere: false,
            reached_since: None,
            stranded_since: None,
            has_update: false,
        }
    }

    /// Records the owner's answer.
    pub fn on_answer(&mut self, answer: Answer) {
        let is_partial = self.awaits_effect() && matches!(answer, Answer::Done { .. });
        self.has_update |= !is_partial || self.is_applied_everywhere;
        self.answer = Some(answer);
    }

    /// Records the owner's report that every node has applied the change.
    pub const fn on_applied_everywhere(&mut self) {
        self.is_applied_everywhere = true;
        self.has_update = true;
    }

    /// Returns whether the owner has reported that every node has applied the change.
    #[must_use]
    pub const fn is_applied_everywhere(&self) -> bool {
        self.is_applied_everywhere
    }

    /// Returns whether the request waits for more than the owner's answer.
    #[must_use]
    pub const fn awaits_effect(&self) -> bool {
        !matches!(self.until, Until::Answered)
    }

    /// Returns whether an input calls for a poll. Always true while the request waits for a goal,
    /// because any event may satisfy the goal.
    #[inline]
    #[must_use]
    pub const fn needs_poll(&self) -> bool {
        self.has_update || matches!(self.until, Until::GoalReached)
    }

    /// Decides what happens to the request. A complete request may be polled again.
    #[must_use]
    pub fn poll(&mut self, now: Instant, seen: &impl Observations) -> Decision {
        self.has_update = false;
        let Some(answer) = self.answer.clone() else {
            return self.poll_unanswered(now, seen);
        };
        if let Answer::Done { position, changed } = answer
            && self.awaits_effect()
            && let Some(stage) = self.missing_effect(now, seen, position, changed)
        {
            return if self.has_timed_out(now, seen) {
                Decision::TimedOut(stage, AbandonedChangeOutcome::Committed)
            } else {
                Decision::Wait(stage)
            };
        }
        Decision::Complete(answer)
    }

    fn poll_unanswered(&mut self, now: Instant, seen: &impl Observations) -> Decision {
        match self.limit {
            WaitLimit::Queued(expiry) if now < expiry => return Decision::Wait(Stage::Owner),
            WaitLimit::Queued(_) => {
                return Decision::TimedOut(Stage::Owner, AbandonedChangeOutcome::Abandoned);
            }
            WaitLimit::Deadline(_) if seen.started_evicted() => return Decision::Undeliverable,
            WaitLimit::Deadline(_) | WaitLimit::Membership => {}
        }
        if seen.has_left() && now >= *self.stranded_since.get_or_insert(now) + LAST_ANSWER_TIMEOUT {
            return Decision::Stranded;
        }
        if !self.has_timed_out(now, seen) {
            return Decision::Wait(Stage::Owner);
        }
        // A client that has disconnected would not learn that its change is still retried.
        if !seen.is_client_connected() || seen.late_changes() >= LATE_CHANGES_MAX {
            return Decision::TimedOut(Stage::Owner, AbandonedChangeOutcome::Abandoned);
        }
        self.until = Until::Answered;
        self.limit = WaitLimit::Queued(now + QUEUE_TIME_MAX);
        Decision::TimedOut(Stage::Owner, AbandonedChangeOutcome::Late)
    }

    /// Returns the stage at which the change is still waiting. `position` is where it was
    /// committed.
    fn missing_effect(
        &mut self,
        now: Instant,
        seen: &impl Observations,
        position: Position,
        changed: bool,
    ) -> Option<Stage> {
        // If this node has only just become a member, the owner's report does not cover it. Check
        // the local replica as well.
        let is_applied = self.is_applied_everywhere && seen.replica_has_reached(position);
        // A node that has left gets no more updates, so it would wait forever.
        if !is_applied && !seen.has_left() {
            return Some(Stage::EveryNode);
        }
        if self.until != Until::GoalReached {
            return None;
        }
        if let Some(condition) = seen.unmet_condition() {
            self.reached_since = None;
            return Some(Stage::Goal(condition));
        }
        let since = *self.reached_since.get_or_insert(now);
        (changed && now < since + GOAL_STABLE_PERIOD).then_some(Stage::Stability)
    }

    fn has_timed_out(&self, now: Instant, seen: &impl Observations) -> bool {
        matches!(self.limit, WaitLimit::Deadline(at) if now >= at || !seen.is_client_connected())
    }
}

impl Timed for Completion {
    fn timers(&self) -> impl Iterator<Item = Instant> {
        let limit = match self.limit {
            WaitLimit::Deadline(at) | WaitLimit::Queued(at) => Some(at),
            WaitLimit::Membership => None,
        };
        let stable = self.reached_since.map(|since| since + GOAL_STABLE_PERIOD);
        let stranded = self.stranded_since.map(|since| since + LAST_ANSWER_TIMEOUT);
        [limit, stable, stranded].into_iter().flatten()
    }
}
