//! Tracks pending change requests from local clients and, on the owner, from other nodes.

use super::consent::Consent;
use super::message::{Answer, Message, Request};
use super::requester::{PartReply, Requester, ServicePart};
use super::{Node, Now, Output};
use crate::Instant;
use crate::change::{Change, Verb};
use crate::database::Refusal;
use crate::ids::{Incarnation, NodeNumber, Position, RequestId};
use crate::update::{self, Caller, Reply};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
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
    requester: Requester,
    consent: Option<Consent>,
    /// When the node stops sending the request, even if its driver has not forgotten it yet.
    expires: Option<Instant>,
    delivery: Delivery,
}

impl PendingRequest {
    fn has_expired(&self, now: Instant) -> bool {
        self.expires.is_some_and(|at| now >= at)
    }
}

/// Whether an owner may accept a request that is no longer sent. Later values promise less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Delivery {
    /// No owner has received the request.
    Unsent,
    /// An owner may accept the request until this time, or may have done so.
    OpenUntil(Instant),
    /// The request was sent without a deadline.
    Open,
}

/// How long a change stays queued after its client has timed out.
pub const QUEUE_TIME_MAX: Duration = Duration::from_mins(5);

/// Where the owner sends its reply to a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct ReplyAddress {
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
    /// The number of tickets that this node has allocated.
    tickets: u64,
    part_replies: VecDeque<PartReply>,
    /// Each caller, and whether it also waits until its change is applied on every node.
    callers: BTreeMap<u64, (ReplyAddress, bool)>,
}

/// Interval at which a request is resent until it gets a reply.
const RESEND_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum number of pending failure reports.
const REPORTS_MAX: usize = 256;

/// The highest ticket that is left to drivers that number their requests themselves.
const DRIVER_TICKET_MAX: u64 = 1 << 62;

impl Requests {
    /// Maximum number of pending requests per node.
    pub(super) const PENDING_MAX: usize = 4096;

    pub(super) fn is_full(&self) -> bool {
        self.pending.len() >= Self::PENDING_MAX
    }

    const fn new_ticket(&mut self) -> u64 {
        self.tickets += 1;
        DRIVER_TICKET_MAX + self.tickets
    }

    fn add(&mut self, ticket: u64, request: Request, id_is_fixed: bool, requester: Requester) {
        let pending = PendingRequest {
            request,
            id_is_fixed,
            sent: None,
            answered: false,
            requester,
            consent: None,
            expires: None,
            delivery: Delivery::Unsent,
        };
        self.pending.insert(ticket, pending);
    }

    pub(super) fn consent(&self, ticket: u64) -> Option<Consent> {
        self.pending.get(&ticket)?.consent
    }

    /// Returns a confirmed request that may be sent now.
    pub(super) fn awaiting_clock(&self, now: Instant, ticket: u64) -> Option<(Request, Consent)> {
        let pending = self.pending.get(&ticket)?;
        let is_due = pending.sent.is_some() && !pending.answered && !pending.has_expired(now);
        let consent = pending.consent.filter(|_| is_due)?;
        Some((pending.request.clone(), consent))
    }

    /// Records that an owner gets a request, and may accept it until `deadline`.
    pub(super) fn mark_sent(&mut self, ticket: u64, deadline: Option<Instant>) {
        if let Some(pending) = self.pending.get_mut(&ticket) {
            let latest = deadline.map_or(Delivery::Open, Delivery::OpenUntil);
            pending.delivery = pending.delivery.max(latest);
        }
    }

    fn delivery(&self, ticket: u64) -> Delivery {
        self.pending
            .get(&ticket)
            .map_or(Delivery::Open, |one| one.delivery)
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
        let ticket = self.new_ticket();
        let random = (u128::from(incarnation.0) << 64 | u128::from(ticket)).to_be_bytes();
        let request = Request {
            id: RequestId { known, random },
            who: who.into(),
            reason,
            change: Change::from(verb).to_bytes(),
            everywhere: false,
        };
        self.make_room(Requester::FailureReport, REPORTS_MAX);
        self.add(ticket, request, false, Requester::FailureReport);
    }

    /// Adds a report about a wrong power device, in place of the previous one.
    pub(super) fn add_power_report(&mut self, request: Request) {
        let ticket = self.new_ticket();
        self.make_room(Requester::PowerCheck, 1);
        self.add(ticket, request, false, Requester::PowerCheck);
    }

    /// Drops the oldest request of a requester that has reached its limit.
    fn make_room(&mut self, requester: Requester, limit: usize) {
        let all = self.pending.iter();
        let mut own = all.filter(|(_, one)| one.requester == requester);
        if let Some((&oldest, _)) = own.nth_back(limit - 1) {
            self.forget(oldest);
        }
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
            if pending.has_expired(now) || follows_late_request && pending.requester.is_client() {
                pending.sent = None;
                continue;
            }
            follows_late_request |= pending.requester == Requester::LateClient && !pending.answered;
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

    /// Records a reply and routes it, unless nobody waits for it or the request will be resent.
    fn record_reply(&mut self, ticket: u64, answer: Answer) -> Option<Output> {
        let pending = self.pending.get_mut(&ticket)?;
        if matches!(answer, Answer::Unknown { .. }) || pending.answered {
            return None;
        }
        pending.answered = true;
        // A retry now only fetches the logged reply, and the change itself has altered the premise.
        pending
            .consent
            .take_if(|_| pending.delivery == Delivery::Open);
        let requester = pending.requester;
        let waits_on = pending.request.everywhere && matches!(answer, Answer::Done { .. });
        if !waits_on {
            self.pending.remove(&ticket);
        }
        self.route_reply(requester, ticket, answer)
    }

    /// Returns the output that carries a reply, if its requester receives replies as outputs.
    fn route_reply(&mut self, requester: Requester, ticket: u64, answer: Answer) -> Option<Output> {
        match requester {
            // The disk manager reads the node's outputs on their way to the driver.
            Requester::Client
            | Requester::LateClient
            | Requester::Driver
            | Requester::DiskManager => Some(Output::Answer { ticket, answer }),
            Requester::Part(part) => {
                self.part_replies.push_back(PartReply {
                    part,
                    ticket,
                    answer,
                });
                None
            }
            // These see the result in the database.
            Requester::FailureReport | Requester::PowerCheck => None,
        }
    }

    /// Completes a request whose change has been applied on every node. Returns `false` if no
    /// client is waiting for this confirmation. A request whose reply was lost stays, because only
    /// sending it again fetches that reply, and the confirmation after it.
    pub(super) fn complete(&mut self, ticket: u64) -> bool {
        let is_answered = self.pending.get(&ticket).is_some_and(|one| one.answered);
        is_answered && self.pending.remove(&ticket).is_some()
    }

    /// Schedules all requests to be resent to the next owner. A request that is waiting for its
    /// change to be applied everywhere gets its original reply again.
    pub(super) fn on_owner_changed(&mut self) {
        for pending in self.pending.values_mut() {
            (pending.sent, pending.answered) = (None, false);
        }
    }

    /// Allocates a caller id for a request to this owner.
    pub(super) fn register_caller(&mut self, reply_to: ReplyAddress, everywhere: bool) -> Caller {
        self.next_caller += 1;
        self.callers
            .insert(self.next_caller, (reply_to, everywhere));
        Caller(self.next_caller)
    }

    /// Looks up who sent a request. Removes the pending entry unless another reply will follow.
    pub(super) fn resolve_caller(&mut self, caller: Caller, last: bool) -> Option<ReplyAddress> {
        let (reply_to, everywhere) = *self.callers.get(&caller.0)?;
        if last || !everywhere {
            self.callers.remove(&caller.0);
        }
        Some(reply_to)
    }

    /// Drops all callers when this node stops being the owner.
    pub(super) fn on_term_ended(&mut self) {
        self.callers.clear();
        self.on_owner_changed();
    }
}

/// The requests of a node's clients, which must not overtake one whose client has timed out.
pub trait ClientRequests {
    /// Submits several requests at once. Later requests must have higher tickets.
    fn ask_for_clients(&mut self, now: Now, asked: Vec<(u64, Request, Option<Consent>)>);

    /// Records that the client with this ticket has timed out. Returns whether its request stays
    /// queued, for [`QUEUE_TIME_MAX`]. A request with a [`Consent`] is dropped instead.
    fn on_client_timed_out(&mut self, now: Instant, ticket: u64) -> bool;

    /// Returns how far the unanswered request with this ticket has got.
    fn delivery(&self, ticket: u64) -> Delivery;
}

impl ClientRequests for Node {
    fn ask_for_clients(&mut self, now: Now, asked: Vec<(u64, Request, Option<Consent>)>) {
        for (ticket, request, consent) in asked {
            self.take_requests([(ticket, request)], false, Requester::Client);
            if let Some(consent) = consent
                && let Some(pending) = self.requests.pending.get_mut(&ticket)
            {
                (pending.consent, pending.expires) = (Some(consent), Some(consent.until));
            }
        }
        self.propagate_outputs(now);
    }

    fn on_client_timed_out(&mut self, now: Instant, ticket: u64) -> bool {
        if self.requests.consent(ticket).is_some() {
            self.forget(ticket);
            return false;
        }
        if let Some(pending) = self.requests.pending.get_mut(&ticket) {
            pending.requester = Requester::LateClient;
            pending.expires = Some(now + QUEUE_TIME_MAX);
        }
        true
    }

    fn delivery(&self, ticket: u64) -> Delivery {
        self.requests.delivery(ticket)
    }
}

/// The requests of the service. All their tickets come from the node, so that no two are equal.
pub trait ServiceRequests {
    /// Allocates a ticket, which is higher than all earlier ones.
    fn new_ticket(&mut self) -> u64;

    /// Submits a part's request, and returns its ticket.
    fn ask_for_part(&mut self, now: Now, part: ServicePart, request: Request) -> u64;

    /// Returns the next reply to [`Self::ask_for_part`]. Drain these after the node's outputs.
    fn poll_part_reply(&mut self) -> Option<PartReply>;
}

impl ServiceRequests for Node {
    fn new_ticket(&mut self) -> u64 {
        self.requests.new_ticket()
    }

    fn ask_for_part(&mut self, now: Now, part: ServicePart, request: Request) -> u64 {
        let ticket = self.new_ticket();
        // Outages are submitted while the node is cut off, when its position may be outdated.
        let id_is_fixed = part != ServicePart::History;
        self.take_requests(vec![(ticket, request)], id_is_fixed, Requester::Part(part));
        self.propagate_outputs(now);
        ticket
    }

    fn poll_part_reply(&mut self) -> Option<PartReply> {
        self.requests.part_replies.pop_front()
    }
}

impl Node {
    /// Submits a local change request, which may be a retry. The reply carries `ticket`. The node
    /// allocates the tickets above 2^62, so a driver that chooses its own must use lower ones.
    pub fn ask(&mut self, now: Now, ticket: u64, request: Request) {
        self.take_requests(vec![(ticket, request)], true, Requester::Driver);
        self.propagate_outputs(now);
    }

    pub(crate) fn ask_for_disk_manager(&mut self, now: Now, ticket: u64, request: Request) {
        self.take_requests(vec![(ticket, request)], false, Requester::DiskManager);
        self.propagate_outputs(now);
    }

    fn take_requests(
        &mut self,
        asked: impl IntoIterator<Item = (u64, Request)>,
        id_is_fixed: bool,
        requester: Requester,
    ) {
        for (ticket, request) in asked {
            if self.requests.is_full() {
                let answer = Answer::Refused {
                    refusal: Refusal::new(
                        crate::change::code::REFUSED,
                        "too many pending requests on this node; try again when some have completed",
                    ),
                };
                let output = self.requests.route_reply(requester, ticket, answer);
                self.outputs.extend(output);
            } else {
                self.requests.add(ticket, request, id_is_fixed, requester);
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
        reply_to: ReplyAddress,
        request: &Request,
        consent: Option<Consent>,
    ) {
        let change = Change::from_bytes(&request.change);
        let change = change.map(|change| super::hold::with_owners_clock(change, now));
        let is_read = !request.everywhere && change.as_ref().is_ok_and(is_read_barrier);
        if is_read && let Some(position) = self.latest_position(now) {
            let answer = Answer::Done {
                position,
                changed: false,
            };
            return self.send_reply(Some(reply_to), |ticket| Message::Answer { ticket, answer });
        }
        let is_eviction = |one: &Change| matches!(one.verb, Verb::EvictNode { .. });
        if self.profile_forbids(super::profile::Guard::RequestsWait)
            && !change.as_ref().is_ok_and(is_eviction)
        {
            // The sender repeats the request, as it does while there is no owner.
            let why = String::from("the timing profile is changing");
            let answer = Answer::Unknown { why };
            return self.send_reply(Some(reply_to), |ticket| Message::Answer { ticket, answer });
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
        let outdated = verb
            .zip(consent)
            .and_then(|(verb, consent)| self.consent_refusal(reply_to.node, verb, consent));
        let asked = request.identity(&self.views().cluster, verb);
        let caller = self.requests.register_caller(reply_to, request.everywhere);
        let Some(ordering) = self.local_replica.ordering() else {
            let why = String::from("this node is not the owner");
            let reply_to = self.requests.resolve_caller(caller, true);
            let answer = Answer::Unknown { why };
            return self.send_reply(reply_to, |ticket| Message::Answer { ticket, answer });
        };
        let ask = update::Ask {
            caller,
            asked,
            who: request.who.clone(),
            reason: request.reason.clone(),
            everywhere: request.everywhere,
        };
        ordering.submit(now.at, now.clock.wall_ms, ask, |newest, position| {
            let change =
                change.map_err(|why| Refusal::new(crate::change::code::USAGE, why.to_string()))?;
            let validate =
                || change.validate_with_node_limit(newest, &seen, position, self.node_limit);
            let effects = objection.map_or_else(validate, Err)?;
            // Repeating a change that has already been made is harmless in any state.
            outdated
                .filter(|_| !effects.is_empty())
                .map_or(Ok(effects), Err)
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
        reply_to: Option<ReplyAddress>,
        message: impl FnOnce(u64) -> Message,
    ) {
        let Some(reply_to) = reply_to else {
            return;
        };
        let message = message(reply_to.ticket);
        if reply_to.node != self.me {
            self.push(Output::Message(vec![reply_to.node], message));
            return;
        }
        if let Message::Answer { ticket, answer } = message {
            self.deliver_reply(ticket, answer);
        } else if let Message::Everywhere { ticket, position } = message {
            self.report_applied_everywhere(ticket, position);
        }
    }

    pub(super) fn deliver_reply(&mut self, ticket: u64, mut answer: Answer) {
        if let Answer::Refused { refusal } = answer {
            let refusal = crate::database::typed_refusal(refusal);
            answer = Answer::Refused { refusal };
        }
        let output = self.requests.record_reply(ticket, answer);
        self.outputs.extend(output);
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
                refusal: Refusal::new(crate::change::code::USAGE, why.to_string()),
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
    use super::*;

    const DONE: Answer = Answer::Done {
        position: Position::START,
        changed: true,
    };

    fn request() -> Request {
        Request {
            id: RequestId {
                known: Position::START,
                random: [0; 16],
            },
            who: String::new(),
            reason: String::new(),
            change: Vec::new(),
            everywhere: false,
        }
    }

    fn submit(requests: &mut Requests, requester: Requester) -> u64 {
        let ticket = requests.new_ticket();
        requests.add(ticket, request(), false, requester);
        ticket
    }

    #[test]
    fn a_part_gets_only_the_reply_to_its_own_request() {
        let (mut requests, part) = (Requests::default(), ServicePart::Copies);
        let of_manager = submit(&mut requests, Requester::DiskManager);
        let of_copies = submit(&mut requests, Requester::Part(part));
        let of_client = submit(&mut requests, Requester::Client);
        requests.add(1, request(), true, Requester::Driver);
        assert_eq!(requests.pending.len(), 4);

        for asked in [of_manager, of_client, 1] {
            let output = requests.record_reply(asked, DONE);
            assert!(matches!(output, Some(Output::Answer { ticket, .. }) if ticket == asked));
        }
        assert!(requests.part_replies.is_empty());

        assert!(requests.record_reply(of_copies, DONE).is_none());
        let reply = PartReply {
            part,
            ticket: of_copies,
            answer: DONE,
        };
        assert_eq!(requests.part_replies, [reply]);
        assert!(requests.pending.is_empty());
    }

    #[test]
    fn a_confirmation_without_its_reply_leaves_the_request_pending() {
        let mut requests = Requests::default();
        let mut asked = request();
        asked.everywhere = true;
        requests.add(1, asked, true, Requester::Client);
        assert!(!requests.complete(1));
        assert!(requests.record_reply(1, DONE).is_some());
        assert!(requests.complete(1));
        assert!(requests.pending.is_empty());
    }

    #[test]
    fn a_report_replaces_only_the_oldest_of_its_kind() {
        let mut requests = Requests::default();
        let of_client = submit(&mut requests, Requester::Client);
        let replaced = [Requester::FailureReport, Requester::PowerCheck];
        let replaced = replaced.map(|requester| submit(&mut requests, requester));
        requests.add_power_report(request());
        for _ in 0..REPORTS_MAX {
            let verb = Verb::StartCluster;
            requests.add_report(Incarnation(1), Position::START, "", String::new(), verb);
        }
        for ticket in replaced {
            assert!(!requests.pending.contains_key(&ticket));
        }
        assert!(requests.pending.contains_key(&of_client));
        assert_eq!(requests.pending.len(), REPORTS_MAX + 2);
    }

    #[test]
    fn a_caller_is_kept_only_while_it_waits_for_another_reply() {
        let reply_to = ReplyAddress {
            node: NodeNumber(1),
            ticket: 7,
        };
        for everywhere in [false, true] {
            let mut requests = Requests::default();
            let caller = requests.register_caller(reply_to, everywhere);
            assert_eq!(requests.resolve_caller(caller, false), Some(reply_to));
            assert_eq!(requests.resolve_caller(caller, true).is_some(), everywhere);
            assert!(requests.callers.is_empty());
        }
    }
}
