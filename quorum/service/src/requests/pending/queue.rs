//! Queues, lists, cancels and expires the [late changes](crate::requests::late).

use super::{PendingChange, PendingRequests, Requester, texts};
use crate::base::{Context, clock, event_text};
use crate::requests::late::reconstruct_command;
use quorum_api::requests::Cancelled;
use quorum_arbiter::host::now;
use quorum_core::completion::{AbandonedChangeOutcome, Stage};
use quorum_core::node::{ClientRequests, Delivery, QUEUE_TIME_MAX};
use quorum_core::times::text::whole_ms;
use quorum_core::verdict::{Condition, NodeDetails};

impl PendingChange {
    /// Ends the wait of a client or a late change. Returns the late change that takes its place.
    pub(super) fn time_out(
        self,
        cx: &mut Context,
        ticket: u64,
        stage: &Stage,
        fate: AbandonedChangeOutcome,
    ) -> Option<Self> {
        let (at, delivery) = (now(), cx.node.delivery(ticket));
        if let Requester::Late(command, _) = &self.requester {
            let outcome = if delivery == Delivery::Unsent {
                "has expired, and was not applied"
            } else {
                "has expired after it was sent; check whether it was applied"
            };
            cx.journal
                .log_event(event_text::late_change_event(command, outcome));
        } else if fate == AbandonedChangeOutcome::Committed {
            self.requester.fail(texts::unfinished_error(stage));
        } else if fate == AbandonedChangeOutcome::Late && cx.node.on_client_timed_out(at, ticket) {
            self.requester.fail(texts::queued_error(delivery));
            let command = reconstruct_command(&self.who, &self.path);
            return Some(Self::new(Requester::Late(command, at), self.completion));
        } else {
            self.requester.fail(texts::dropped_error(at, delivery));
        }
        None
    }
}

impl PendingRequests {
    /// Returns a warning for each late change.
    pub(crate) fn queued_conditions(&self, cx: &Context) -> Vec<Condition> {
        let (now, mut found) = (clock(), Vec::new());
        for (ticket, one) in &self.waiting {
            let Requester::Late(command, since) = &one.requester else {
                continue;
            };
            let age = now.at.saturating_since(*since);
            let details = NodeDetails::ChangeQueued {
                command: command.clone(),
                is_sent: cx.node.delivery(*ticket) != Delivery::Unsent,
                left_s: QUEUE_TIME_MAX.saturating_sub(age).as_secs(),
            };
            let age_ms = whole_ms(age);
            let since_ms = now.clock.wall_ms.checked_sub(age_ms);
            found.push(details.about(&cx.name_of(cx.me)).since(since_ms));
        }
        found
    }

    /// Drops the late changes that no owner has received.
    pub(crate) fn cancel_unsent(&mut self, cx: &mut Context) -> Cancelled {
        let mut reply = Cancelled::default();
        self.waiting.retain(|ticket, one| {
            let Requester::Late(command, _) = &one.requester else {
                return true;
            };
            if cx.node.delivery(*ticket) != Delivery::Unsent {
                reply.sent.push(command.clone());
                return true;
            }
            cx.node.forget(*ticket);
            cx.journal
                .log_event(event_text::late_change_event(command, "was cancelled"));
            reply.cancelled.push(command.clone());
            false
        });
        reply
    }
}
