//! This node's copies of replicated groups.
//!
//! ```text
//!   database, members ──► a thread for each group ──► proposals ──► the owner
//!                           │ inspects, acts            reports ──► the other nodes, for status
//!                           ▼
//!                         DRBD, PostgreSQL, …
//! ```
//!
//! The node's thread only forwards values. Reports are not persisted: a lost report only delays a
//! copy, and a reply within a report names the query that it belongs to.

mod documents;
mod part;
mod refusals;
mod replica;
mod report;

pub(super) use refusals::{of_silence, of_surveys};
pub(super) use report::Reports;

use super::canvass::Question as Asked;
use super::{Letter, Places, Service, clock, telling};
use crate::host::now;
use crate::kinds::Place;
use crate::kinds::standby::{Peer, Site};
use crate::service::admin::Ask;
use quorum_core::copies::{Duty, Others, Proposal};
use quorum_core::ids::{Life, NodeNumber, Position};
use quorum_core::level::Level;
use quorum_core::node::{Answer, Message};
use quorum_core::views::{self, Group};
use quorum_core::{Instant, SharedMap};
use replica::{Charge, Mail};
use report::Report;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::mpsc::Sender;
use std::time::Duration;

/// The author of every change of a record.
pub(super) const ASKED_BY: &str = "copies";
/// The first ticket used for proposals, far above the tickets of client requests.
const FIRST_TICKET: u64 = 1 << 62;
/// Interval at which the threads get membership updates. Database changes reach them immediately.
const MIND_EVERY: Duration = Duration::from_millis(50);
/// How long a node may be unreachable before it is removed from the record.
const ABSENT_AFTER: Duration = Duration::from_millis(250);
/// Interval at which reports are repeated, because a connection may have lost one.
const REPORT_EVERY: Duration = Duration::from_secs(2);
/// The first pause between two requests to a member that has never reported. Each further pause
/// is four times as long, because version 0.1.1 never replies and logs every request as an error.
const FIRST_GREETING_PAUSE: Duration = Duration::from_millis(500);

/// A message from a group's thread to the service.
#[derive(Debug)]
pub(super) enum Note {
    /// A proposal for the owner. The number is returned with the reply.
    Ask(u64, Proposal),
    Report(Box<Report>),
    Trouble(String),
}

/// The service's handle to a group's thread.
struct Kept {
    mail: Sender<Mail>,
    charge: Charge,
    /// The ticket of the pending proposal, and the thread's own number for it.
    asked: Option<(u64, u64)>,
}

pub(super) struct Replication {
    places: Places,
    known: SharedMap<String, Group>,
    replicated: BTreeSet<String>,
    kept: BTreeMap<String, Kept>,
    /// The latest reports of each node, including this one. A node with an entry supports
    /// replication.
    reports: BTreeMap<NodeNumber, Reports>,
    /// Changes that wait for a newer report, with the times at which they arrived.
    pub(super) deferred: Vec<(Ask, Instant)>,
    next_ticket: u64,
    minded: (Position, Instant),
    reported_at: Instant,
    /// For each member that has never reported: the incarnation that was asked, when to ask again,
    /// and the pause after that.
    greetings: BTreeMap<NodeNumber, (Option<Life>, Instant, Duration)>,
}

impl Replication {
    pub(super) fn new(places: &Places) -> Self {
        Self {
            places: places.clone(),
            known: SharedMap::default(),
            replicated: BTreeSet::new(),
            kept: BTreeMap::new(),
            reports: BTreeMap::new(),
            deferred: Vec::new(),
            next_ticket: FIRST_TICKET,
            minded: (Position::START, Instant::ZERO),
            reported_at: Instant::ZERO,
            greetings: BTreeMap::new(),
        }
    }

    pub(super) const fn owns(ticket: u64) -> bool {
        ticket >= FIRST_TICKET
    }

    pub(super) fn answered(&mut self, ticket: u64, answer: &Answer) {
        let entry = match answer {
            Answer::Done { position, .. } => Some(*position),
            Answer::Refused { .. } | Answer::TooOld | Answer::Unknown { .. } => None,
        };
        for kept in self.kept.values_mut() {
            if let Some((_, number)) = kept.asked.take_if(|(open, _)| *open == ticket) {
                let _has_ended = kept.mail.send(Mail::Answer(number, entry));
            }
        }
    }

    /// Resets the backoff for this node, because the previous connection may have lost the request
    /// for its reports.
    pub(super) fn reconnected(&mut self, node: NodeNumber) {
        self.greetings.remove(&node);
    }

    fn report(&self, node: NodeNumber, group: &str) -> Option<&Report> {
        self.reports.get(&node)?.get(group)
    }
}

impl Service {
    /// Forwards changes to the groups' threads.
    pub(super) fn mind_copies(&mut self) {
        let (at, position) = (now(), self.node.copy().position());
        let (known, then) = self.copies.minded;
        let is_news = position != known && !self.copies.replicated.is_empty();
        if !is_news && at < then + MIND_EVERY {
            return;
        }
        self.copies.minded = (position, at);
        let (copies, groups) = (&mut self.copies, &self.node.views().groups);
        for name in groups.changed_since(&copies.known) {
            match groups.get(name).and_then(|group| group.replicated().next()) {
                Some(_) => copies.replicated.insert(name.clone()),
                None => copies.replicated.remove(name),
            };
        }
        copies.known = groups.clone();
        let names = copies.replicated.iter().chain(copies.kept.keys());
        for name in names.cloned().collect::<BTreeSet<String>>() {
            self.charge(&name, at);
        }
        let since = at.saturating_since(self.copies.reported_at);
        if since >= REPORT_EVERY && !self.copies.kept.is_empty() {
            self.send_reports();
        }
        self.greet(at);
    }

    /// Asks the members that have never reported for their reports.
    fn greet(&mut self, at: Instant) {
        let Replication {
            reports, greetings, ..
        } = &mut self.copies;
        let unknown = self.node.others();
        let unknown = unknown.filter(|other| other.member && !reports.contains_key(&other.node));
        let mut due = Vec::new();
        for other in unknown {
            let first = (other.life, at, FIRST_GREETING_PAUSE);
            let known = greetings.get(&other.node).filter(|one| one.0 == other.life);
            let (life, due_at, pause) = known.copied().unwrap_or(first);
            if at >= due_at {
                greetings.insert(other.node, (life, at + pause, pause.saturating_mul(4)));
                due.push(other.node);
            }
        }
        for node in due {
            self.send_reports_to(node);
        }
    }

    fn charge(&mut self, name: &str, at: Instant) {
        let Some(charge) = self.charge_of(name, at) else {
            // Require a lease, because a replica that is being fetched again has no groups.
            if self.node.lease().acts(at)
                && let Some(kept) = self.copies.kept.remove(name)
            {
                let _has_ended = kept.mail.send(Mail::Retire);
                self.copies.reports.entry(self.me).or_default().remove(name);
                self.send_reports();
            }
            return;
        };
        if let Some(kept) = self.copies.kept.get_mut(name) {
            if kept.charge != charge {
                kept.charge = charge.clone();
                let _has_ended = kept.mail.send(Mail::Charge(Box::new(charge)));
            }
            return;
        }
        let (letters, group) = (self.letters.clone(), name.to_owned());
        let tell = move |note| drop(letters.send(Letter::Copies(group.clone(), Box::new(note))));
        // If the thread cannot be spawned, the next poll retries.
        if let Ok(mail) = replica::start(&self.copies.places, name, charge.clone(), tell) {
            let asked = None;
            let kept = Kept {
                mail,
                charge,
                asked,
            };
            self.copies.kept.insert(name.to_owned(), kept);
        }
    }

    /// Returns the input for this group's thread, or `None` if this node keeps no copy of the
    /// group.
    fn charge_of(&self, name: &str, at: Instant) -> Option<Charge> {
        let views = self.node.views();
        let group = views.groups.get(name)?;
        let me = views.nodes.values().find(|node| node.number == self.me)?;
        let has_it = group.node() == Some(&me.name) && group.replicated().next().is_some();
        if !group.has_copy_on(&me.name) && !has_it {
            return None;
        }
        let record = group.copies.as_ref();
        let keeps_copy = |node: &&views::Node| group.has_copy_on(&node.name) && !node.evicted;
        let others = views.nodes.values().filter(|node| node.number != self.me);
        let others = others.filter(|node| keeps_copy(node) || group.node() == Some(&node.name));
        let mut peers: Vec<Peer> = others.map(|node| self.peer(group, node, at)).collect();
        peers.sort_by_key(|peer| !record.is_some_and(|record| record.names(&peer.name)));
        let report = |peer: &Peer| self.copies.report(NodeNumber(peer.number), name);
        let mut duty = Duty::default();
        duty.me.clone_from(&me.name);
        // A node that has left receives no further changes, so it follows no primary.
        duty.assignment = group
            .assignment
            .clone()
            .filter(|_| has_it || !self.node.has_left());
        duty.record.clone_from(&group.copies);
        duty.is_doubted = record.is_some_and(|record| record.is_doubted(&views.cluster));
        duty.is_fresh = self.node.lease().acts(at) || self.node.has_left();
        let present = peers.iter().filter(|peer| peer.is_present);
        duty.present = present.map(|peer| peer.name.clone()).collect();
        let has_data = |peer: &&Peer| report(peer).is_some_and(|report| report.has_data);
        let has_looked = |peer| report(peer).is_some_and(|report| report.has_looked);
        duty.others = match peers.iter().find(has_data) {
            _ if record.is_some() => Others::Unknown,
            Some(peer) => Others::DataOn(peer.name.clone()),
            None if peers.iter().all(has_looked) => Others::Empty,
            None => Others::Unknown,
        };
        name.clone_into(&mut duty.group);
        let is_answering = |peer: &&Peer| report(peer).is_some_and(|report| report.is_answering);
        duty.answering = peers
            .iter()
            .filter(is_answering)
            .map(|peer| peer.name.clone())
            .collect();
        duty.keeps_marks = views.cluster.has_level(Level::THREE);
        duty.acks = group.replication.acks;
        let assignment = group.assignment.as_ref().map(|one| one.at.to_string());
        let primary = peers.iter().find(|peer| group.node() == Some(&peer.name));
        let primary = primary.and_then(report);
        let leading = primary.filter(|one| one.leads == assignment);
        let closed = primary.filter(|one| one.closed == assignment);
        let asked = primary.and_then(|one| one.asks.clone());
        let answer = |peer: &Peer| Some((peer.name.clone(), report(peer)?.answers.clone()?));
        let first_level = record.map_or(Level::new(views.cluster.level), |one| one.first_level);
        let place = |resource: &views::Resource| Place {
            kind: resource.kind.clone(),
            cluster: self.seat.name.clone(),
            node: me.name.clone(),
            group: name.to_owned(),
            resource: resource.name.clone(),
            parameters: resource.parameters.clone(),
            folder: Some(self.copies.places.copies().join(name).join(&resource.name)),
            ..Place::default()
        };
        Some(Charge {
            keys: leading.map(|one| one.keys.clone()).unwrap_or_default(),
            closed_keys: closed
                .map(|one| one.closed_keys.clone())
                .unwrap_or_default(),
            lineages: leading
                .or(closed)
                .map(|one| one.lineages.clone())
                .unwrap_or_default(),
            asked: asked.filter(|asked| asked.split(' ').next() == assignment.as_deref()),
            answers: peers.iter().filter_map(answer).collect(),
            is_held: group.held,
            places: group.replicated().map(place).collect(),
            site: Site {
                group: name.to_owned(),
                holder: group.node().map(str::to_owned),
                has_record: record.is_some(),
                is_confirmed: leading.is_some()
                    && closed.is_none()
                    && record.is_some_and(|one| one.names(&me.name)),
                has_level_three: duty.keeps_marks,
                keeps_earlier_defaults: first_level < Level::THREE,
                is_strict: group.replication.is_strict,
                me: self.peer(group, me, at),
                peers,
            },
            duty,
        })
    }

    fn peer(&self, group: &Group, node: &views::Node, at: Instant) -> Peer {
        let seen = self.node.others().find(|other| other.node == node.number);
        let is_heard = seen.is_some_and(|seen| seen.heard || at < seen.since + ABSENT_AFTER);
        let report = self.copies.report(node.number, &group.name);
        let follows = report
            .filter(|one| one.is_whole)
            .and_then(|one| one.follows.as_ref());
        let assignment = group.assignment.as_ref().map(|one| one.at.to_string());
        let addresses = node.addresses.iter().filter_map(|text| text.parse().ok());
        let addresses = addresses.map(|address: SocketAddr| address.ip());
        let views = self.node.views();
        let is_asynchronous = group.replication.is_asynchronous(&node.name);
        let facts = report.filter(|_| node.number != self.me);
        Peer {
            is_asynchronous,
            facts: facts.map(|one| one.facts.clone()).unwrap_or_default(),
            name: node.name.clone(),
            number: node.number.0,
            addresses: addresses.filter(|one| views.serves_cluster(*one)).collect(),
            is_present: is_heard
                && !node.leaving
                && group.has_copy_on(&node.name)
                && !is_asynchronous,
            is_following: follows.is_some() && follows == assignment.as_ref(),
        }
    }

    /// Handles a message from a group's thread.
    pub(super) fn copies_noted(&mut self, group: String, note: Note) {
        match note {
            Note::Ask(number, proposal) => self.ask_for_record(group, number, proposal),
            Note::Report(report) if self.copies.kept.contains_key(&group) => {
                let own = self.copies.reports.entry(self.me).or_default();
                own.insert(group, *report);
                self.send_reports();
            }
            Note::Report(_) => {}
            Note::Trouble(why) => {
                let node = self.name_of(self.me);
                let text = format!("{group}: the copy on {node}: {why}");
                let of = ["copies", &group, &node];
                self.journal.tell(telling::happening("trouble", &of, text));
            }
        }
    }

    fn ask_for_record(&mut self, group: String, number: u64, proposal: Proposal) {
        let Some(kept) = self.copies.kept.get_mut(&group) else {
            return;
        };
        self.copies.next_ticket += 1;
        let ticket = self.copies.next_ticket;
        if let Some((abandoned, _)) = kept.asked.replace((ticket, number)) {
            self.node.forget(abandoned);
        }
        let question = &proposal.question;
        let before = kept.charge.duty.record.iter().flat_map(|one| &one.current);
        let stale = before.filter(|node| !question.current.contains(node));
        let stale: Vec<&str> = stale.map(String::as_str).collect();
        let mut reason = format!(
            "{group} has current copies on {}",
            question.current.join(", ")
        );
        if !stale.is_empty() {
            reason += &format!(", and no longer on {}", stale.join(", "));
        }
        let verb = proposal.into_verb(group, clock().clock.wall_ms);
        let request = self.request(verb, ASKED_BY.into(), reason, false, None);
        self.node.ask(clock(), ticket, request);
    }

    fn send_reports(&mut self) {
        self.copies.reported_at = now();
        for node in self.members() {
            self.send_reports_to(node);
        }
    }

    fn send_reports_to(&mut self, node: NodeNumber) {
        let own = self.copies.reports.get(&self.me);
        let reports = Asked::Copies {
            reports: own.cloned().unwrap_or_default(),
            wants_yours: !self.copies.reports.contains_key(&node),
        };
        let question = serde_json::to_vec(&reports).unwrap_or_default();
        self.send(
            &[node],
            &Message::Question {
                ticket: 0,
                question,
            },
        );
    }

    /// Handles another node's reports about its copies.
    pub(super) fn copies_reported(&mut self, node: NodeNumber, reports: Reports, wants_ours: bool) {
        let before = self.copies.reports.insert(node, reports);
        if before.as_ref() != self.copies.reports.get(&node) {
            // Poll immediately, because a start on that node may be waiting for this node.
            self.copies.minded.1 = Instant::ZERO;
        }
        if wants_ours {
            self.send_reports_to(node);
        }
    }
}
