//! Simulated operators, who request changes on any node and retry if they get no reply.

use super::World;
use super::host::QuorumDiskRecord;
use super::initial_log::node_name;
use super::step::Step;
use quorum_core::change::{Change, Verb};
use quorum_core::database::Value;
use quorum_core::ids::RequestId;
use quorum_core::node::{Answer, ClientRequests, Consent, Request};
use quorum_core::update::DatabaseReplica;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an operator waits for a reply before retrying.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The operators' requests and their replies.
#[derive(Default)]
pub(super) struct Operators {
    /// The requests without a final reply, by ticket.
    pub(super) open: BTreeMap<u64, Request>,
    tickets: u64,
    /// Invited machines, by the ticket of their admission.
    pub(super) invited: BTreeMap<u64, u8>,
    /// The last final reply, with its ticket.
    pub(super) answer: Option<(u64, Answer)>,
    /// All requests, by ticket. `answers` holds their final replies.
    pub(super) asked: BTreeMap<u64, Request>,
    pub(super) answers: BTreeMap<u64, Answer>,
    /// Whether to keep replies even though no checker reads them.
    pub(super) keeps_answers: bool,
}

impl World {
    /// Requests a write to a unique key on host `number`.
    pub(super) fn request_write(&mut self, number: u8) {
        let ticket = self.operators.tickets + 1;
        let verb = Verb::SetConfig {
            entries: vec![(format!("apps/r{ticket}"), Value::Number(1))],
        };
        if self.request_change(number, verb).is_some() {
            self.checkers.writes.insert(ticket);
        }
    }

    /// Requests a change on host `number`, and returns its ticket.
    pub(super) fn request_change(&mut self, number: u8, verb: Verb) -> Option<u64> {
        if let Verb::WantDisk { disk } = &verb
            && !self.prepare_disk(number, disk)
        {
            return None;
        }
        if matches!(verb, Verb::StartRoll { .. }) {
            self.start_polling_roll();
        }
        if let Verb::WantDisks { disks, spares, .. } = &verb {
            self.prepare_set(disks.iter().chain(spares));
            if let [only] = &disks[..]
                && let Some(disk) = self.disk_named(&only.wwid)
            {
                self.disks[disk].wanted_alone_until = self.now + RETRY_INTERVAL + self.times.lease;
            }
        }
        let request = self.new_request(number, verb)?;
        self.submit_request(number, request)
    }

    /// Requests a change for a client that times out at once, and leaves the retries to host
    /// `number`. Returns the ticket.
    #[cfg(feature = "script")]
    pub(super) fn request_late_change(&mut self, number: u8, verb: Verb) -> Option<u64> {
        let local = self.request_as_client(number, verb, None)?;
        self.with_node(number, |node, now| {
            node.on_client_timed_out(now.at, local);
        });
        Some(self.operators.tickets)
    }

    /// Requests a change that only host `number` retries. Returns that host's own ticket.
    pub(super) fn request_as_client(
        &mut self,
        number: u8,
        verb: Verb,
        consent: Option<Consent>,
    ) -> Option<u64> {
        let request = self.new_request(number, verb)?;
        self.operators.tickets += 1;
        let local = self.local_ticket(number, self.operators.tickets);
        self.with_node(number, |node, now| {
            node.ask_for_clients(now, vec![(local, request, consent)]);
        });
        Some(local)
    }

    /// Returns the request for the next ticket.
    fn new_request(&self, number: u8, verb: Verb) -> Option<Request> {
        let node = self.hosts[&number].node.as_ref()?;
        let known = node.replica().position();
        let mut random = [0; 16];
        random[..8].copy_from_slice(&(self.operators.tickets + 1).to_be_bytes());
        Some(Request {
            id: RequestId { known, random },
            who: "sim".into(),
            reason: String::new(),
            change: Change::from(verb).to_bytes(),
            everywhere: true,
        })
    }

    /// Submits a new or repeated request on host `number`, and returns its ticket.
    pub(super) fn submit_request(&mut self, number: u8, request: Request) -> Option<u64> {
        self.hosts[&number].node.as_ref()?;
        self.operators.tickets += 1;
        let ticket = self.operators.tickets;
        self.operators.open.insert(ticket, request.clone());
        if self.truth.unread.is_some() {
            self.operators.asked.insert(ticket, request.clone());
        }
        self.count("asked");
        self.schedule(RETRY_INTERVAL, Step::RetryRequest(ticket));
        self.pass_request(number, ticket, request);
        Some(ticket)
    }

    fn pass_request(&mut self, number: u8, ticket: u64, request: Request) {
        let local = self.local_ticket(number, ticket);
        self.with_node(number, |node, now| node.ask(now, local, request));
    }

    /// Returns the ticket of the service on host `number` for an operators' ticket, and allocates
    /// one if necessary.
    fn local_ticket(&mut self, number: u8, ticket: u64) -> u64 {
        let tickets = &mut self.host(number).tickets;
        let known = tickets.iter().rposition(|one| *one == ticket);
        let local = known.unwrap_or(tickets.len()) as u64;
        tickets.extend(known.is_none().then_some(ticket));
        local
    }

    /// Returns the operators' ticket for a ticket of the service on host `number`.
    pub(super) fn operators_ticket(&self, number: u8, local: u64) -> Option<u64> {
        let tickets = &self.hosts[&number].tickets;
        tickets.get(usize::try_from(local).ok()?).copied()
    }

    pub(super) fn on_request_answered(&mut self, ticket: u64, answer: &Answer) {
        self.count(match answer {
            Answer::Done { .. } => "done",
            Answer::Refused { .. } => "refused",
            _ => "too old to tell",
        });
        self.operators.open.remove(&ticket);
        self.operators.answer = Some((ticket, answer.clone()));
        if self.truth.unread.is_some() || self.operators.keeps_answers {
            self.operators.answers.insert(ticket, answer.clone());
        }
        self.checkers.record_answer(ticket, answer);
        let invited = self.operators.invited.remove(&ticket);
        let Some(number) = invited.filter(|_| matches!(answer, Answer::Done { .. })) else {
            return;
        };
        let node = node_name(number);
        let given = self.truth.database.get(&format!("nodes/{node}/number"));
        if given == Some(&Value::Number(number.into())) {
            if self.changes_disks {
                // The joiner starts on the current quorum disk, regardless of what its service has
                // read from other disks.
                self.kill(number);
                self.host(number).files = [DatabaseReplica::default()].into();
                let disk = self.quorum_disk();
                self.host(number).seat = QuorumDiskRecord { disk, wwid: None };
            }
            self.schedule(Duration::from_millis(50), Step::Join(number));
        } else {
            // The joining machine got the node number of a node that was evicted meanwhile.
            // Simulated hosts cannot change their number.
            let mut others = self.hosts.iter().filter(|(other, _)| **other != number);
            let on = others.find(|(other, host)| host.is_awake() && self.is_cluster_node(**other));
            if let Some((on, _)) = on {
                self.request_change(*on, Verb::EvictNode { node, yes: true });
            }
        }
    }

    /// Retries an unanswered request with the same ID on a random node.
    pub(super) fn retry_request(&mut self, ticket: u64) {
        let Some(request) = self.operators.open.get(&ticket).cloned() else {
            return;
        };
        self.schedule(RETRY_INTERVAL, Step::RetryRequest(ticket));
        let awake = self.hosts.keys().copied();
        let awake = awake.filter(|host| self.hosts[host].is_awake() && self.is_cluster_node(*host));
        let awake: Vec<u8> = awake.collect();
        let index = usize::try_from(self.rng.below(awake.len() as u64)).unwrap_or(0);
        let Some(number) = awake.get(index) else {
            return;
        };
        self.count("asked again");
        for host in self.hosts.values_mut() {
            let local = host.tickets.iter().rposition(|one| *one == ticket);
            if let Some((node, local)) = host.node.as_mut().zip(local) {
                node.forget(local as u64);
            }
        }
        self.pass_request(*number, ticket, request);
    }
}
