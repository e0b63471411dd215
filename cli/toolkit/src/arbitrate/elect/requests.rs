//! Routes each request of the command, or refuses it.

use super::lead::Role;
use super::protocol::{Code, Event, Operation};
use super::session::Session;
use super::socket::Reply;
use super::store::{self, Follower, Query};
use super::tasks::{Span, WAITS_MAX, Work};
use quorum_arbiter::arbiter::now;
use quorum_arbiter::election::{Change, KeyValues, Leader};
use std::rc::Rc;

impl Session<'_> {
    pub(super) fn on_request(&mut self, operation: Operation, reply: Reply) {
        self.lead.on_request(now());
        match operation {
            Operation::Pong {} => {}
            Operation::Campaign { value } => match self.prepare_campaign(value) {
                Ok(()) => {
                    self.state.candidacy = Some(reply);
                    self.campaign();
                }
                Err(refusal) => reply.finish(refusal),
            },
            Operation::Withdraw {} => reply.finish(match self.require_follower() {
                Ok(()) => {
                    self.withdraw("the campaign was withdrawn");
                    Event::Done
                }
                Err(refusal) => refusal,
            }),
            Operation::Resign { term } if self.lead.on_resign(term) => {
                self.state.resigning = Some(reply);
            }
            Operation::Resign { term } => {
                let why = format!("this node does not lead in term {term}");
                reply.finish(Event::error(Code::NotLeader, why));
            }
            Operation::Candidates {} => reply.finish(match self.leader() {
                Ok(leader) => Event::Candidates {
                    nodes: leader.candidates(),
                },
                Err(refusal) => refusal,
            }),
            Operation::Get { key, min_revision } => self.read(Query::Key(key), min_revision, reply),
            Operation::List {
                prefix,
                after,
                min_revision,
            } => {
                let prefix = prefix.unwrap_or_default();
                self.read(Query::Range { prefix, after }, min_revision, reply);
            }
            Operation::Put {
                key,
                value,
                if_revision,
            } => {
                let change = if_revision_of(Change::put(&key, value), if_revision);
                self.write(key, change, reply);
            }
            Operation::Delete { key, if_revision } => {
                let change = if_revision_of(Change::delete(&key), if_revision);
                self.write(key, change, reply);
            }
            Operation::CompareAndSet {
                key,
                expected,
                value,
            } => {
                let change = value.map_or_else(|| Change::delete(&key), |it| Change::put(&key, it));
                self.write(key, change.if_value(expected.as_deref()), reply);
            }
            Operation::Observe {} => self.wait(reply, Follower::observe),
            Operation::Watch { prefix } => {
                let prefix = prefix.unwrap_or_default();
                match store::check_prefix(&prefix) {
                    Ok(()) => self.wait(reply, |follower, reply| follower.watch(prefix, reply)),
                    Err(refusal) => reply.finish(refusal),
                }
            }
            Operation::Settle { term } => {
                self.wait(reply, |follower, reply| follower.settle(term, reply));
            }
            Operation::Cancel { target } => {
                self.tasks.cancel(target);
                reply.finish(Event::Done);
            }
        }
        self.execute_orders();
    }

    fn prepare_campaign(&self, value: Option<String>) -> Result<(), Event> {
        self.require_follower()?;
        if self.state.is_stopping {
            return Err(Event::error(Code::Cancelled, "qctl is stopping"));
        }
        if self.state.candidacy.is_some() {
            return Err(Event::error(Code::Invalid, "this node campaigns already"));
        }
        Ok(self.election.advertise(value.unwrap_or_default())?)
    }

    fn require_follower(&self) -> Result<(), Event> {
        match self.lead.role() {
            Role::Follower => Ok(()),
            Role::Leader { term } | Role::Deposed { term } => {
                let why = format!("this node was elected for term {term}; resign from it first");
                Err(Event::error(Code::Invalid, why))
            }
        }
    }

    /// Returns the election's leader only while the command knows that it leads.
    fn leader(&self) -> Result<&Leader<KeyValues>, Event> {
        let leads = matches!(self.lead.role(), Role::Leader { .. });
        (self.state.leader.as_ref().filter(|_| leads))
            .ok_or_else(|| Event::error(Code::NotLeader, "this node does not lead"))
    }

    fn write(&mut self, key: String, change: Change, reply: Reply) {
        match store::check_limits(&change).and_then(|()| self.leader()) {
            Ok(leader) => {
                let work = store::write(leader, key, change, reply);
                self.tasks.start_in_order(work);
            }
            Err(refusal) => reply.finish(refusal),
        }
    }

    /// Until the command has resigned it may take a reply for current, so it gets no older one.
    fn read(&mut self, query: Query, min_revision: Option<u64>, reply: Reply) {
        if let Err(refusal) = query.check_limits() {
            return reply.finish(refusal);
        }
        match (self.lead.role(), min_revision) {
            (Role::Follower, None) => self.start_bounded(self.follower().read(query, 0, reply)),
            (Role::Follower, Some(revision)) => {
                self.wait(reply, |follower, reply| {
                    follower.read(query, revision, reply)
                });
            }
            (Role::Leader { .. } | Role::Deposed { .. }, _) => match self.leader() {
                Ok(leader) => {
                    let work = store::read_as_leader(leader, query, reply);
                    self.tasks.start_in_order(work);
                }
                Err(refusal) => reply.finish(refusal),
            },
        }
    }

    /// Starts a request that may wait for ever.
    fn wait(&mut self, reply: Reply, work: impl FnOnce(Follower, Reply) -> Work) {
        if !self.tasks.has_room_to_wait() {
            let why = format!("{WAITS_MAX} requests are waiting already; cancel one");
            return reply.finish(Event::error(Code::Busy, why));
        }
        let span = Span::Open(reply.id.clone());
        self.tasks.start(span, work(self.follower(), reply));
    }

    pub(super) fn start_bounded(&mut self, work: Work) {
        self.tasks.start(Span::Bounded, work);
    }

    fn follower(&self) -> Follower {
        Follower(Rc::clone(&self.election))
    }
}

fn if_revision_of(change: Change, revision: Option<u64>) -> Change {
    match revision {
        Some(revision) => change.if_revision(revision),
        None => change,
    }
}
