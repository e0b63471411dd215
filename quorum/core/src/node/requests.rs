//! Tracks pending change requests from local clients and, on the owner, from other nodes.

use super::message::{Answer, Message, Request};
use super::power_checks::REPORT_TICKET;
use super::{Node, Now, Output};
use crate::Instant;
use crate::change::{Change, Verb};
use crate::database::Refusal;
use crate::ids::{Incarnation, NodeNumber, Position, RequestId};
use crate::update::{self, Caller, Reply};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A local client's request, kept until it gets a reply or the client goes away.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct PendingRequest {
    request: Request,
    /// Whether the request may already have been sent, after which its id must not change.
    id_is_fixed: bool,
    /// The owner that the request was last sent to, and when to resend it.
    sent: Option<(NodeNumber, Instant)>,
    /// Whether the request has its reply and is waiting for the change to be applied everywhere.
    answered: bool,
    origin: Origin,
}

/// Who made a local request, which determines whether it may overtake earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Origin {
    /// The service itself. Its requests never wait, because failovers depend on them.
    Service,
    /// A client that is waiting for the reply.
    Client,
    /// A client that has timed out, and was told that its change is queued. It may undo the change
    /// with its next request, so all later requests of clients wait for the reply to this one.
    LateClient,
}

/// The origin of a request to the owner.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Requester {
    /// The node on which the request was made.
    pub(super) node: NodeNumber,
    /// The request's identifier on that node.
    pub(super) ticket: u64,
}

/// All pending requests.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Requests {
    pending: BTreeMap<u64, PendingRequest>,
    next_caller: u64,
    /// The number of reports that this node has made.
    reports: u64,
    /// Each caller, and whether it also waits until its change is applied on every node.
    callers: BTreeMap<u64, (Requester, bool)>,
}

/// Interval at which a request is resent until it gets a reply.
const RESEND_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum number of pending reports. A further one replaces the oldest.
const REPORTS_MAX: u64 = 256;

/// The first ticket of the node's own requests. No driver uses these or sees their replies.
const FIRST_OWN_TICKET: u64 = REPORT_TICKET - REPORTS_MAX;

impl Requests {
    /// Maximum number of pending requests per node.
    pub(super) const PENDING_MAX: usize = 4096;

    pub(super) fn is_full(&self) -> bool {
        self.pending.len() >= Self::PENDING_MAX
    }

    pub(super) fn add(&mut self, ticket: u64, request: Request, id_is_fixed: bool, origin: Origin) {
        let pending = PendingRequest {
            request,
            id_is_fixed,
            sent: None,
            answered: false,
            origin,
        };
        self.pending.insert(ticket, pending);
    }

    /// Adds a change that the node itself requests, and repeats until an owner replies.
    pub(super) fn add_report(
        &mut self,
        incarnation: Incarnation,
        known: Position,
        who: &str,
        reason: String,
        verb: Verb,
    ) {
        self.reports += 1;
        let random = (u128::from(incarnation.0) << 64 | u128::from(!self.reports)).to_be_bytes();
        let request = Request {
            id: RequestId { known, random },
            who: who.into(),
            reason,
            change: Change::from(verb).to_bytes(),
            everywhere: false,
        };
        let ticket = FIRST_OWN_TICKET + self.reports % REPORTS_MAX;
        self.add(ticket, request, false, Origin::Service);
    }

    pub(super) fn forget(&mut self, ticket: u64) {
        self.pending.remove(&ticket);
    }

    /// Returns the requests to send to `owner` now. `known` is this node's position in the owner's
    /// history. It is `None` while the replica may belong to another history, for example after a
    /// recovery. A request id based on that other history would not show whether the request is
    /// new.
    pub(super) fn due_requests(
        &mut self,
        now: Instant,
        owner: NodeNumber,
        known: Option<Position>,
    ) -> Vec<(u64, Request)> {
        let mut due = Vec::new();
        let mut follows_late_request = false;
        for (ticket, pending) in &mut self.pending {
            // Sending them in order is not enough: an owner may defer one and accept the next.
            if follows_late_request && pending.origin != Origin::Service {
                pending.sent = None;
                continue;
            }
            follows_late_request |= pending.origin == Origin::LateClient && !pending.answered;
            if !pending.id_is_fixed {
                let Some(known) = known else { continue };
                pending.request.id.known = known;
                pending.id_is_fixed = true;
            }
            let is_in_flight = pending
                .sent
                .is_some_and(|(to, again)| to == owner && now < again);
            if !pending.answered && !is_in_flight {
                pending.sent = Some((owner, now + RESEND_INTERVAL));
                due.push((*ticket, pending.request.clone()));
            }
        }
        due
    }

    /// Clears expired resend timers while there is no owner. Those requests wait for an owner
    /// instead.
    pub(super) fn wait_for_an_owner(&mut self, now: Instant) {
        for pending in self.pending.values_mut() {
            pending.sent = pending.sent.filter(|(_, again)| now < *again);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let open = self.pending.values().filter(|pending| !pending.answered);
        open.filter_map(|pending| pending.sent.map(|(_, again)| again))
            .min()
    }

    /// Records a reply. Returns `false` if no client is waiting for it or the request will be
    /// resent.
    pub(super) fn record_reply(&mut self, ticket: u64, answer: &Answer) -> bool {
        let Some(pending) = self.pending.get_mut(&ticket) else {
            return false;
        };
        if matches!(answer, Answer::Unknown { .. }) || pending.answered {
            return false;
        }
        pending.answered = true;
        let waits_on = pending.request.everywhere && matches!(answer, Answer::Done { .. });
        if !waits_on {
            self.pending.remove(&ticket);
        }
        true
    }

    /// Completes a request whose change has been applied on every node. Returns `false` if no
    /// client is waiting for this confirmation.
    pub(super) fn complete(&mut self, ticket: u64) -> bool {
        self.pending.remove(&ticket).is_some()
    }

    /// Schedules all requests to be resent to the next owner. A request that is waiting for its
    /// change to be applied everywhere gets its original reply again.
    pub(super) fn on_owner_changed(&mut self) {
        for pending in self.pending.values_mut() {
            (pending.sent, pending.answered) = (None, false);
        }
    }

    /// Allocates a caller id for a request to this owner.
    pub(super) fn register_caller(&mut self, requester: Requester, everywhere: bool) -> Caller {
        self.next_caller += 1;
        self.callers
            .insert(self.next_caller, (requester, everywhere));
        Caller(self.next_caller)
    }

    /// Looks up who sent a request. Removes the pending entry unless another reply will follow.
    pub(super) fn resolve_caller(&mut self, caller: Caller, last: bool) -> Option<Requester> {
        let (requester, everywhere) = *self.callers.get(&caller.0)?;
        if last || !everywhere {
            self.callers.remove(&caller.0);
        }
        Some(requester)
    }

    /// Drops all callers when this node stops being the owner.
    pub(super) fn on_term_ended(&mut self) {
        self.callers.clear();
        self.on_owner_changed();
    }
}

/// The requests of a node's clients, which must not overtake one whose client has timed out.
pub trait ClientRequests {
    /// Like [`Node::ask_all`]. Later requests must have higher tickets.
    fn ask_for_clients(&mut self, now: Now, asked: Vec<(u64, Request)>);

    /// Records that the client with this ticket has timed out, and that its request stays queued.
    fn on_client_timed_out(&mut self, ticket: u64);
}

impl ClientRequests for Node {
    fn ask_for_clients(&mut self, now: Now, asked: Vec<(u64, Request)>) {
        self.take_requests(asked, false, Origin::Client);
        self.propagate_outputs(now);
    }

    fn on_client_timed_out(&mut self, ticket: u64) {
        if let Some(pending) = self.requests.pending.get_mut(&ticket) {
            pending.origin = Origin::LateClient;
        }
    }
}

impl Node {
    /// Submits a local change request, which may be a retry. The reply carries `ticket`.
    pub fn ask(&mut self, now: Now, ticket: u64, request: Request) {
        self.take_requests(vec![(ticket, request)], true, Origin::Service);
        self.propagate_outputs(now);
    }

    /// Submits a batch of new requests, each with its ticket. When a request is first sent, its id
    /// is stamped with the replica's current position.
    pub fn ask_all(&mut self, now: Now, asked: Vec<(u64, Request)>) {
        self.take_requests(asked, false, Origin::Service);
        self.propagate_outputs(now);
    }

    fn take_requests(&mut self, asked: Vec<(u64, Request)>, id_is_fixed: bool, origin: Origin) {
        for (ticket, request) in asked {
            if self.requests.is_full() {
                let answer = Answer::Refused {
                    refusal: Refusal {
                        code: crate::change::code::REFUSED,
                        text:
                            "too many pending requests on this node; try again when some have completed"
                                .into(),
                    },
                };
                self.push(Output::Answer { ticket, answer });
            } else {
                self.requests.add(ticket, request, id_is_fixed, origin);
            }
        }
    }

    /// Converts a ticket to its form in messages, or back. Every incarnation numbers its requests
    /// from the start, and the owner may still reply to an earlier incarnation. That reply must not
    /// match a request of this one.
    pub(super) const fn mask_ticket(&self, ticket: u64) -> u64 {
        /// An odd multiplier, which moves incarnations with similar numbers far apart.
        const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
        ticket ^ self.incarnation.0.wrapping_mul(SPREAD)
    }

    /// Drops the pending request with this ticket.
    pub fn forget(&mut self, ticket: u64) {
        self.requests.forget(ticket);
    }

    /// Handles a change request as the owner.
    pub(super) fn handle_request_as_owner(
        &mut self,
        now: Now,
        requester: Requester,
        request: &Request,
    ) {
        let change = Change::from_bytes(&request.change);
        let is_read = !request.everywhere && change.as_ref().is_ok_and(is_read_barrier);
        if is_read && let Some(position) = self.latest_position(now) {
            let answer = Answer::Done {
                position,
                changed: false,
            };
            return self.send_reply(Some(requester), |ticket| Message::Answer { ticket, answer });
        }
        let concerns_cluster = !change.as_ref().is_ok_and(Change::is_application_change);
        let groups = change
            .as_ref()
            .map(|change| match self.local_replica.ordering() {
                Some(ordering) => change.groups_to_observe(ordering.newest().views()),
                None => BTreeSet::new(),
            });
        let groups = groups.unwrap_or_default();
        let seen = concerns_cluster.then(|| self.planner_input_for(now.at, Some(&groups)));
        let seen = seen.unwrap_or_default();
        let verb = change.as_ref().ok().map(|change| &change.verb);
        let objection = verb.and_then(|verb| {
            self.level_refusal(verb)
                .or_else(|| self.fencing_refusal(verb))
        });
        let caller = self.requests.register_caller(requester, request.everywhere);
        let Some(ordering) = self.local_replica.ordering() else {
            let why = String::from("this node is not the owner");
            let requester = self.requests.resolve_caller(caller, true);
            let answer = Answer::Unknown { why };
            return self.send_reply(requester, |ticket| Message::Answer { ticket, answer });
        };
        let ask = update::Ask {
            caller,
            asked: request.id_with_checksum(),
            who: request.who.clone(),
            reason: request.reason.clone(),
            everywhere: request.everywhere,
        };
        ordering.submit(now.at, now.clock.wall_ms, ask, |newest, position| {
            let change = change.map_err(|why| Refusal {
                code: crate::change::code::USAGE,
                text: why.to_string(),
            })?;
            let validate = || change.validate_against(newest, &seen, position, self.node_limit);
            objection.map_or_else(validate, Err)
        });
        if concerns_cluster {
            self.plan_at = now.at;
        }
    }

    /// Returns the position of the last acknowledged change, unless another node may have
    /// acknowledged a later change. This is possible after a hand-over, because the next owner does
    /// not wait for this node's proof of disk ownership to expire.
    fn latest_position(&mut self, now: Now) -> Option<Position> {
        self.term.filter(|term| !term.parks)?;
        let ordering = self.local_replica.ordering()?;
        let latest = ordering.latest(now.at)?;
        // A proof of ownership on the current disk says nothing about the disk that the cluster is
        // moving to.
        let stays = ordering.newest().views().cluster.disk == latest.views().cluster.disk;
        stays.then(|| latest.position())
    }

    pub(super) fn send_reply(
        &mut self,
        requester: Option<Requester>,
        message: impl FnOnce(u64) -> Message,
    ) {
        let Some(requester) = requester else {
            return;
        };
        let message = message(requester.ticket);
        if requester.node != self.me {
            self.push(Output::Message(vec![requester.node], message));
            return;
        }
        if let Message::Answer { ticket, answer } = message {
            self.deliver_reply(ticket, answer);
        } else if let Message::Everywhere { ticket, position } = message {
            self.report_applied_everywhere(ticket, position);
        }
    }

    pub(super) fn deliver_reply(&mut self, ticket: u64, answer: Answer) {
        if self.requests.record_reply(ticket, &answer)
            && !(FIRST_OWN_TICKET..=REPORT_TICKET).contains(&ticket)
        {
            self.push(Output::Answer { ticket, answer });
        }
    }

    pub(super) fn report_applied_everywhere(&mut self, ticket: u64, position: Position) {
        if self.requests.complete(ticket) {
            self.push(Output::Everywhere { ticket, position });
        }
    }
}

/// Returns whether this is a read barrier: an empty change sent by a node to learn the latest
/// position.
fn is_read_barrier(change: &Change) -> bool {
    let is_empty = matches!(&change.verb, Verb::SetConfig { entries } if entries.is_empty());
    is_empty && change.only_at.is_none()
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Done { position, changed } => Self::Done { position, changed },
            Reply::Refused { refusal, .. } => Self::Refused { refusal },
            Reply::Wrong(why) => Self::Refused {
                refusal: Refusal {
                    code: crate::change::code::USAGE,
                    text: why.to_string(),
                },
            },
            Reply::TooOld => Self::TooOld,
            Reply::Unknown(why) => Self::Unknown {
                why: why.to_string(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeNumber, Requester, Requests};

    #[test]
    fn a_caller_is_kept_only_while_it_waits_for_another_reply() {
        let requester = Requester {
            node: NodeNumber(1),
            ticket: 7,
        };
        for everywhere in [false, true] {
            let mut requests = Requests::default();
            let caller = requests.register_caller(requester, everywhere);
            assert_eq!(requests.resolve_caller(caller, false), Some(requester));
            assert_eq!(requests.resolve_caller(caller, true).is_some(), everywhere);
            assert!(requests.callers.is_empty());
        }
    }
}
