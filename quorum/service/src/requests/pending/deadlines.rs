//! Checks the end of an access token, which this node computes as a time of day. Other nodes
//! compare that end with their own clocks.
//!
//! The change's entry carries the owner's time, so the comparison needs no further message.

use crate::base::client::Ask;
use crate::base::{Context, clock};
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_api::requests::GrantAccess;
use quorum_core::ids::Position;
use quorum_core::times::text::span_text;
use quorum_core::{Step, advice};

/// The difference of two clocks that is always accepted, in milliseconds.
const SKEW_ACCEPTED_MS: u64 = 2000;

/// A period that begins with its request.
#[derive(Debug)]
pub(super) struct Deadline {
    token: String,
    asked_ms: u64,
    for_ms: u64,
}

impl Deadline {
    pub(super) fn of(ask: &Ask) -> Option<Self> {
        let grant: GrantAccess = ask.is::<GrantAccess>().then(|| ask.read().ok())??;
        Some(Self {
            token: grant.name,
            asked_ms: clock().clock.wall_ms,
            for_ms: grant.for_ms?,
        })
    }

    /// Returns an error if the owner's clock changes the period by more than a tenth. The change
    /// is the entry at `at`, and `known` is the replica's position at the time of the request.
    pub(super) fn error(&self, cx: &Context, known: Position, at: Position) -> Option<Problem> {
        let mut records = cx.node.replica().records_after(known)?;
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
        let name = &self.token;
        let what = format!(
            "this node's clock is {} {side} the owner's, so by the owner's clock token {name} {effect}",
            span_text(skew_ms)
        );
        let next = advice!(
            "{}; then correct the clocks that {} reports, and repeat the command",
            Step::revoke_token(name),
            Step::check_cluster()
        );
        Some(Problem::new(Exit::No.code(), what, next))
    }
}
