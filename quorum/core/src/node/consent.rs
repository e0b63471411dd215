//! Applies a dangerous change only in the state, and at the time, that its operator confirmed.
//!
//! ```text
//!   operator's node                          owner
//!        │── WantClock ────────────────────────►│
//!        │◄──────────────────────────── Clock ──│
//!        │── AskConfirmed: premise, that time ─►│  in time? same premise? then validate
//! ```
//!
//! Invariants:
//! * The request is sent only while its client waits. Each retry repeats the whole exchange.
//! * The owner drops a request that quotes another incarnation's clock, or a time more than
//!   [`VALIDITY`] ago. No clocks of different hosts are compared.
//! * The owner refuses a request whose [premise](super::premise) differs from its own.

use super::local_replica::LocalReplica;
use super::requests::ReplyAddress;
use super::{Message, Node, Now, Output, Request};
use crate::change::{Verb, code};
use crate::database::Refusal;
use crate::ids::{Incarnation, NodeNumber};
use crate::times::text::whole_ms;
use crate::{Instant, wire};
use minicbor::{Decode, Encode};
use quorum_advice::{Step, advice};
use std::time::Duration;

/// How long a confirmed request may take to reach the owner, on the owner's clock.
const VALIDITY: Duration = Duration::from_secs(5);

/// An operator's confirmation of a change. Its times are on this node's clock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Consent {
    premise: u32,
    given_at: Instant,
    pub(super) until: Instant,
}

impl Consent {
    /// Binds `verb` to the state that `node` shows now, for a client that waits until `until`.
    /// Returns `None` if the change needs no confirmation.
    #[must_use]
    pub fn new(node: &Node, verb: &Verb, now: Instant, until: Instant) -> Option<Self> {
        Some(Self {
            premise: node.premise(node.replica().database(), verb)?.digest(),
            given_at: now,
            until,
        })
    }

    /// Returns a digest of the confirmed state.
    #[must_use]
    pub const fn premise(self) -> u32 {
        self.premise
    }

    /// Describes the state to which [`Self::new`] would bind `verb`, if there is any.
    #[must_use]
    pub fn describe(node: &Node, verb: &Verb) -> Option<String> {
        let clauses = node.premise(node.replica().database(), verb)?.clauses;
        (!clauses.is_empty()).then(|| clauses.join("; "))
    }
}

/// A [`Consent`] on its way to the owner.
#[derive(Encode, Decode)]
struct SentConsent {
    #[n(0)]
    premise: u32,
    /// The incarnation that has read its clock.
    #[n(1)]
    owner: Incarnation,
    #[n(2)]
    clock_ms: u64,
    /// The longest time by which the confirmation may precede that reading.
    #[n(3)]
    age_ms: u64,
}

impl Node {
    /// Sends a request to `owner`, which may be this node, or begins the exchange that precedes it.
    pub(super) fn send_request(
        &mut self,
        now: Now,
        owner: NodeNumber,
        ticket: u64,
        request: Request,
    ) {
        let consent = self.requests.consent(ticket);
        if owner == self.me {
            self.requests.mark_sent(ticket, Some(now.at));
            let reply_to = ReplyAddress {
                node: owner,
                ticket,
            };
            return self.handle_request_as_owner(now, reply_to, &request, consent);
        }
        if consent.is_some() {
            let ticket = self.mask_ticket(ticket);
            return self.push(Output::Message(vec![owner], Message::WantClock { ticket }));
        }
        self.requests.mark_sent(ticket, None);
        let ticket = self.mask_ticket(ticket);
        self.push(Output::Message(
            vec![owner],
            Message::Ask { ticket, request },
        ));
    }

    pub(super) fn on_want_clock(&mut self, now: Now, from: NodeNumber, ticket: u64) {
        let reply = Message::Clock {
            ticket,
            incarnation: self.incarnation,
            clock_ms: whole_ms(now.at.elapsed_since_zero()),
        };
        self.push(Output::Message(vec![from], reply));
    }

    pub(super) fn on_clock(
        &mut self,
        now: Now,
        from: NodeNumber,
        ticket: u64,
        owner: Incarnation,
        clock_ms: u64,
    ) {
        let local = self.mask_ticket(ticket);
        let Some((request, consent)) = self.requests.awaiting_clock(now.at, local) else {
            return;
        };
        let open_until = now.at + self.times.with_drift_margin(VALIDITY);
        self.requests.mark_sent(local, Some(open_until));
        let age = now.at.saturating_since(consent.given_at);
        let consent = wire::to_bytes(&SentConsent {
            premise: consent.premise,
            owner,
            clock_ms,
            age_ms: whole_ms(self.times.with_drift_margin(age)),
        });
        let message = Message::AskConfirmed {
            ticket,
            request,
            consent,
        };
        self.push(Output::Message(vec![from], message));
    }

    /// Handles a confirmed request. A late one gets no reply, because its sender retries for as
    /// long as the client waits.
    pub(super) fn on_confirmed_request(
        &mut self,
        now: Now,
        reply_to: ReplyAddress,
        request: &Request,
        consent: &[u8],
    ) {
        let Ok(sent) = minicbor::decode::<SentConsent>(consent) else {
            return;
        };
        let read_at = Instant::since_zero(Duration::from_millis(sent.clock_ms));
        let consent = Consent {
            premise: sent.premise,
            given_at: read_at - Duration::from_millis(sent.age_ms),
            until: read_at + VALIDITY,
        };
        if sent.owner == self.incarnation && (read_at..consent.until).contains(&now.at) {
            self.handle_request_as_owner(now, reply_to, request, Some(consent));
        }
    }

    /// Returns why a confirmation from the node `from` no longer counts.
    pub(super) fn consent_refusal(
        &self,
        from: NodeNumber,
        verb: &Verb,
        consent: Consent,
    ) -> Option<Refusal> {
        if self.newest_database().views().has_node(from) {
            return self.premise_refusal(verb, consent);
        }
        Some(Refusal::new(
            code::REFUSED,
            "this machine was evicted. Run the command on a node of the cluster",
        ))
    }

    fn premise_refusal(&self, verb: &Verb, consent: Consent) -> Option<Refusal> {
        let present = self.premise(self.newest_database(), verb)?;
        if present.digest() == consent.premise && present.stable_since <= consent.given_at {
            return None;
        }
        let (me, state) = (
            self.name_of(self.me).unwrap_or("the owner"),
            present.clauses.join("; "),
        );
        Some(Refusal::new(
            code::REFUSED,
            advice!(
                "the command was confirmed for another state, so nothing was changed. Run {} on \
                 {me}, and repeat the command there if it is still right. Now {state}",
                Step::status()
            ),
        ))
    }

    fn newest_database(&self) -> &crate::database::Database {
        if let LocalReplica::Ordering(ordering) = &self.local_replica {
            return ordering.newest();
        }
        self.replica().database()
    }
}
