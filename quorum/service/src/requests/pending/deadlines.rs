//! Checks the changes whose end this node computes as a time of day: an access token, and a hold
//! below level 6. Other nodes compare that end with their own clocks.
//!
//! The change's entry carries the owner's time, so the comparison needs no further message.

use crate::base::client::Ask;
use crate::base::{Context, clock};
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_api::requests::{GrantAccess, HoldCluster};
use quorum_core::change::Verb;
use quorum_core::history::span_text;
use quorum_core::ids::Position;

/// The difference of two clocks that is always accepted, in milliseconds.
const SKEW_ACCEPTED_MS: u64 = 2000;

/// A period that begins with its request.
#[derive(Debug)]
pub(super) struct Deadline {
    /// The name of the token, or `None` for a hold.
    token: Option<String>,
    asked_ms: u64,
    for_ms: u64,
}

impl Deadline {
    pub(super) fn of(ask: &Ask, verb: &Verb) -> Option<Self> {
        let (token, for_ms) = if matches!(verb, Verb::HoldCluster { .. }) {
            (None, ask.read::<HoldCluster>().ok()?.for_ms)
        } else if ask.is::<GrantAccess>() {
            let grant: GrantAccess = ask.read().ok()?;
            (Some(grant.name), grant.for_ms?)
        } else {
            return None;
        };
        Some(Self {
            token,
            asked_ms: clock().clock.wall_ms,
            for_ms,
        })
    }

    /// Returns an error if the owner's clock changes the period by more than a tenth. The change
    /// is the entry at `at`, and `known` is the replica's position at the time of the request.
    pub(super) fn error(&self, cx: &Context, known: Position, at: Position) -> Option<Problem> {
        let mut records = cx.node.copy().records_after(known)?;
        let entry = records.find(|record| record.position() == at)?;
        let owner_ms = entry.transaction().at_ms;
        // The owner has read its clock between the request and now.
        let behind_ms = owner_ms.saturating_sub(clock().clock.wall_ms);
        let skew_ms = behind_ms.max(self.asked_ms.saturating_sub(owner_ms));
        if skew_ms <= SKEW_ACCEPTED_MS.max(self.for_ms / 10) {
            return None;
        }
        let (side, effect) = match behind_ms {
            0 => ("ahead of", "ends that much too late"),
            _ if behind_ms < self.for_ms => ("behind", "ends that much too early"),
            _ => ("behind", "has already ended"),
        };
        let (subject, undo) = match &self.token {
            Some(name) => (format!("token {name}"), format!("access revoke {name}")),
            None => ("the hold".to_owned(), "cluster unhold".to_owned()),
        };
        let what = format!(
            "this node's clock is {} {side} the owner's, so by the owner's clock {subject} {effect}",
            span_text(skew_ms)
        );
        let next = format!(
            "qctl {undo}; then correct the clocks that qctl cluster check reports, and repeat the \
             command"
        );
        Some(Problem::new(Exit::No.code(), what, next))
    }
}
