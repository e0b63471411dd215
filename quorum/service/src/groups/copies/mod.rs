//! This node's copies of replicated groups.
//!
//! ```text
//!   database, members ──► a thread for each group ──► proposals ──► the owner
//!                           │ inspects, acts            reports ──► the other nodes, for status
//!                           ▼
//!                         DRBD, PostgreSQL, …
//! ```
//!
//! The node's thread only forwards values. Reports about copies are not persisted. This is safe
//! because a lost report only delays a copy, and each reply in a report identifies the query that
//! it answers.

mod contents;
mod documents;
mod exchange;
mod fitness;
mod provenance_file;
mod refusals;
mod replica;
mod report;
mod resource_copy;
mod worker_input;

pub(crate) use exchange::Notification;

use crate::base::client::Ask;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, EventSender, clock, event_text};
use contents::{Contents, ReportedContent};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_core::change::Verb;
use quorum_core::copies::{
    MoveLosses, Proposal, RemoteDataPresence, ReplicationContext, may_lose_partition,
};
use quorum_core::disks::encryption::named_key;
use quorum_core::ids::{Incarnation, NodeNumber, Position};
use quorum_core::kinds::TypeFacts;
use quorum_core::node::{Answer, ServicePart, ServiceRequests};
use quorum_core::views::{self, Group};
use quorum_core::{Instant, SharedMap};
use quorum_resources::kinds::Place;
use quorum_resources::kinds::standby::{ListenAddresses, Peer, PeerSecret, Site};
use replica::one_line;
use report::{Report, Reports};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::Sender;
use std::time::Duration;
use worker_input::{WorkerInput, WorkerMessage};

/// The author of changes to a group's record of current copies.
pub(crate) const AUTHOR: &str = "copies";
/// The author of a record that reports a loss, which is an event even if no copy has become stale.
const LOSS_AUTHOR: &str = "promotion";
/// Delay before a thread that the host has denied is started again.
const SPAWN_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// How long a node may be unreachable before it is removed from the record of current copies.
const NODE_ABSENCE_TIMEOUT: Duration = Duration::from_millis(250);

/// A message from a group's thread to the service.
#[derive(Debug)]
pub(crate) enum CopyEvent {
    /// A proposal for the cluster's owner, with a number that the reply repeats.
    Propose(u64, Proposal),
    Report(Box<Report>),
    Error(String),
}

/// The service's handle to a group's thread.
struct WorkerHandle {
    sender: Sender<WorkerMessage>,
    input: WorkerInput,
    /// The ticket of the pending proposal, and the number that the group's thread gave the
    /// proposal.
    pending: Option<(u64, u64)>,
}

pub(crate) struct Replication {
    inbox: EventSender<(String, CopyEvent)>,
    places: Places,
    known: SharedMap<String, Group>,
    replicated: BTreeSet<String>,
    /// Each group that runs beside a standby, with the group of that standby.
    readers: BTreeMap<String, String>,
    workers: BTreeMap<String, WorkerHandle>,
    /// The latest reports of each node, including this one. A node with an entry supports
    /// replication.
    reports: BTreeMap<NodeNumber, Reports>,
    /// The known incarnation of each other node when its reports arrived. Reports that overtake the
    /// first heartbeat look outdated, and are requested again.
    senders: BTreeMap<NodeNumber, Option<Incarnation>>,
    /// Change requests that are waiting for a newer report about a copy, each with its arrival
    /// time.
    pub(crate) deferred: Vec<(Ask, Verb, Instant)>,
    /// Those that need not wait any longer.
    pub(crate) resumed: Vec<(Ask, Instant)>,
    reported_at: Instant,
    /// The members that were sent the current reports on their current connection.
    informed: BTreeSet<NodeNumber>,
    /// The retry state for each member whose reports are missing or outdated: the incarnation last
    /// asked, the time of the next request, and the delay after that request.
    report_requests: BTreeMap<NodeNumber, (Option<Incarnation>, Instant, Duration)>,
}

impl Replication {
    pub(crate) fn new(places: &Places, inbox: EventSender<(String, CopyEvent)>) -> Self {
        Self {
            inbox,
            places: places.clone(),
            known: SharedMap::default(),
            replicated: BTreeSet::new(),
            readers: BTreeMap::new(),
            workers: BTreeMap::new(),
            reports: BTreeMap::new(),
            senders: BTreeMap::new(),
            deferred: Vec::new(),
            resumed: Vec::new(),
            reported_at: Instant::ZERO,
            informed: BTreeSet::new(),
            report_requests: BTreeMap::new(),
        }
    }

    pub(crate) fn on_reply(&mut self, ticket: u64, answer: &Answer) {
        let entry = match answer {
            Answer::Done { position, .. } => Some(*position),
            Answer::Refused { .. } | Answer::TooOld | Answer::Unknown { .. } => None,
        };
        for worker in self.workers.values_mut() {
            if let Some((_, number)) = worker.pending.take_if(|(open, _)| *open == ticket) {
                let _has_ended = worker.sender.send(WorkerMessage::Reply(number, entry));
            }
        }
    }

    fn report(&self, node: NodeNumber, group: &str) -> Option<&Report> {
        self.reports.get(&node)?.get(group)
    }

    fn update_copy_worker(
        &mut self,
        cx: &mut Context,
        name: &str,
        at: Instant,
        wait: &mut Wait<'_>,
    ) {
        let Some(input) = self.copy_worker_input(cx, name, at) else {
            // Retire the copy only while this node has a lease. Otherwise the group may only appear
            // deleted, because the database replica lists no groups while it is being refetched.
            if cx.node.lease().acts(at)
                && let Some(worker) = self.workers.remove(name)
            {
                let _has_ended = worker.sender.send(WorkerMessage::Retire);
                self.reports.entry(cx.me).or_default().remove(name);
                self.send_reports(cx);
            }
            return;
        };
        if let Some(worker) = self.workers.get_mut(name) {
            if worker.input != input {
                worker.input = input.clone();
                let _has_ended = worker.sender.send(WorkerMessage::Input(Box::new(input)));
            }
            return;
        }
        let (inbox, group) = (self.inbox.clone(), name.to_owned());
        let emit = move |event| drop(inbox.send((group.clone(), event)));
        if let Ok(sender) = replica::start(&cx.probes, &self.places, name, input.clone(), emit) {
            let asked = None;
            let worker = WorkerHandle {
                sender,
                input,
                pending: asked,
            };
            self.workers.insert(name.to_owned(), worker);
        } else {
            wait.until([at + SPAWN_RETRY_INTERVAL]);
        }
    }

    /// Returns the input for this group's thread, or `None` if this node keeps no copy of the
    /// group.
    fn copy_worker_input(&self, cx: &Context, name: &str, at: Instant) -> Option<WorkerInput> {
        let views = cx.node.views();
        let group = views.groups.get(name)?;
        let me = views.nodes.values().find(|node| node.number == cx.me)?;
        let is_assigned_here =
            group.node() == Some(&me.name) && group.replicated().next().is_some();
        if !group.has_copy_on(&me.name) && !is_assigned_here {
            return None;
        }
        let record = group.copies.as_ref();
        let keeps_copy = |node: &&views::Node| group.has_copy_on(&node.name) && !node.evicted;
        let others = views.nodes.values().filter(|node| node.number != cx.me);
        let others = others.filter(|node| keeps_copy(node) || group.node() == Some(&node.name));
        let mut peers: Vec<Peer> = others.map(|node| self.peer(cx, group, node, at)).collect();
        peers.sort_by_key(|peer| !record.is_some_and(|record| record.is_current_on(&peer.name)));
        let report = |peer: &Peer| self.report(NodeNumber(peer.number), name);
        let mut duty = ReplicationContext::default();
        duty.me.clone_from(&me.name);
        // A node that has left the cluster receives no more database changes, so it does not
        // replicate from any primary.
        duty.assignment = group
            .assignment
            .clone()
            .filter(|_| is_assigned_here || !cx.node.has_left());
        duty.record.clone_from(&group.copies);
        duty.epochs = cx.node.replica().database().epoch_history().clone();
        duty.is_doubted = record.is_some_and(|record| record.predates_log_recovery(&views.cluster));
        duty.is_fresh = cx.node.lease().acts(at) || cx.node.has_left();
        let present = peers.iter().filter(|peer| peer.is_present);
        duty.present = present.map(|peer| peer.name.clone()).collect();
        let has_data = |peer: &&Peer| report(peer).is_some_and(|report| report.has_data);
        let has_looked = |peer| report(peer).is_some_and(|report| report.has_looked);
        duty.others = match peers.iter().find(has_data) {
            _ if record.is_some() => RemoteDataPresence::Unknown,
            Some(peer) => RemoteDataPresence::DataOn(peer.name.clone()),
            None if peers.iter().all(has_looked) => RemoteDataPresence::Empty,
            None => RemoteDataPresence::Unknown,
        };
        name.clone_into(&mut duty.group);
        let is_answering = |peer: &&Peer| report(peer).is_some_and(|report| report.is_answering);
        duty.answering = peers
            .iter()
            .filter(is_answering)
            .map(|peer| peer.name.clone())
            .collect();
        duty.acks = group.replication.acks;
        let assignment = group.assignment.as_ref().map(|one| one.at.to_string());
        let primary = peers.iter().find(|peer| group.node() == Some(&peer.name));
        let primary = primary.and_then(report);
        let leading = primary.filter(|one| one.leads == assignment);
        let closed = primary.filter(|one| one.closed == assignment);
        let asked = primary.and_then(|one| one.asks.clone());
        let answer = |peer: &Peer| Some((peer.name.clone(), report(peer)?.answers.clone()?));
        let place = |resource: &views::Resource| {
            let mut place = Place::of_resource(
                &cx.seat.name,
                &me.name,
                name,
                &resource.name,
                &resource.kind,
            );
            place.parameters.clone_from(&resource.parameters);
            place.folder = Some(self.places.copies().join(name).join(&resource.name));
            place
        };
        let contents = |peer: &Peer| {
            let contents = report(peer).map(|report| reported_contents(group, report));
            (peer.name.clone(), contents.unwrap_or_default())
        };
        let is_restored = |peer: &&Peer| {
            let is_named = record.is_some_and(|one| one.is_current_on(&peer.name));
            is_named && peer.is_present && report(peer).is_some_and(|one| one.is_restored)
        };
        let first = record
            .and_then(|one| one.first_at)
            .unwrap_or(Position::START);
        let first_level = record.map_or(cx.node.views().cluster.level, |one| one.first_level);
        let key = named_key(cx.node.replica().database()).and_then(|id| cx.log_keys.get(id));
        let listen_on = |resource: &views::Resource| {
            let addresses = ListenAddresses {
                node: me.ips().collect(),
                group: group.addresses_before(resource)?,
            };
            Some((resource.name.clone(), addresses))
        };
        Some(WorkerInput {
            contents: peers.iter().map(contents).collect(),
            restored_on: peers.iter().find(is_restored).map(|one| one.name.clone()),
            has_older_primary: leading.is_some_and(|one| one.contents.is_none()),
            incarnation: format!("{} {first}", cx.seat.cluster),
            keys: leading.map(|one| one.keys.clone()).unwrap_or_default(),
            closed_keys: closed
                .map(|one| one.closed_keys.clone())
                .unwrap_or_default(),
            lineages: leading
                .or(closed)
                .map(|one| one.lineages.clone())
                .unwrap_or_default(),
            query: asked.filter(|asked| asked.split(' ').next() == assignment.as_deref()),
            answers: peers.iter().filter_map(answer).collect(),
            is_held: group.held,
            may_lose_partition: is_assigned_here && may_lose_partition(&cx.node, at),
            places: group.replicated().map(place).collect(),
            site: Site {
                group: name.to_owned(),
                holder: group.node().map(str::to_owned),
                has_record: record.is_some(),
                is_confirmed: leading.is_some()
                    && closed.is_none()
                    && record.is_some_and(|one| one.is_current_on(&me.name)),
                first_level,
                secret: key.map(|key| PeerSecret(key.password(&format!("copies of {name}")))),
                listen_on: (group.replicated().filter(|_| first_level >= 7))
                    .filter_map(listen_on)
                    .collect(),
                is_strict: group.replication.is_strict,
                me: self.peer(cx, group, me, at),
                peers,
            },
            duty,
        })
    }

    fn peer(&self, cx: &Context, group: &Group, node: &views::Node, at: Instant) -> Peer {
        let seen = cx.node.peer(node.number);
        let is_reachable =
            seen.is_some_and(|seen| seen.heard || at < seen.since + NODE_ABSENCE_TIMEOUT);
        let report = self.report(node.number, &group.name);
        let follows = report
            .filter(|one| one.is_whole)
            .and_then(|one| one.follows.as_ref());
        let assignment = group.assignment.as_ref().map(|one| one.at.to_string());
        let views = cx.node.views();
        let is_asynchronous = group.replication.is_asynchronous(&node.name);
        let facts = report.filter(|_| node.number != cx.me);
        Peer {
            is_asynchronous,
            facts: facts.map(|one| one.facts.clone()).unwrap_or_default(),
            name: node.name.clone(),
            number: node.number.0,
            addresses: node
                .ips()
                .filter(|one| views.serves_cluster(*one))
                .collect(),
            is_present: is_reachable
                && !node.leaving
                && group.has_copy_on(&node.name)
                && !is_asynchronous,
            is_following: follows.is_some() && follows == assignment.as_ref(),
        }
    }

    /// Handles a message from a group's thread.
    pub(crate) fn on_copy_event(&mut self, cx: &mut Context, group: String, event: CopyEvent) {
        match event {
            CopyEvent::Propose(number, proposal) => {
                self.propose_copy_record(cx, group, number, proposal);
            }
            CopyEvent::Report(report) if self.workers.contains_key(&group) => {
                let own = self.reports.entry(cx.me).or_default();
                own.insert(group, *report);
                self.send_reports(cx);
            }
            CopyEvent::Report(_) => {}
            CopyEvent::Error(why) => {
                let node = cx.name_of(cx.me);
                let text = format!("copy of {group} on {node}: {why}");
                let of = ["copies", &group, &node];
                cx.journal
                    .log_event(event_text::new_event("trouble", &of, text));
            }
        }
    }

    /// Describes what only the predecessor had of a primary that is about to open on this node.
    pub(crate) fn lost_data(&self, cx: &Context, group: &str) -> Option<String> {
        let lost = &self.report(cx.me, group)?.lost;
        (!lost.is_empty()).then(|| one_line(&lost.join(" and ")))
    }

    fn propose_copy_record(
        &mut self,
        cx: &mut Context,
        group: String,
        number: u64,
        proposal: Proposal,
    ) {
        let lost = self.lost_data(cx, &group);
        let Some(worker) = self.workers.get_mut(&group) else {
            return;
        };
        if let Some((abandoned, _)) = worker.pending.take() {
            cx.node.forget(abandoned);
        }
        let question = &proposal.question;
        let before = worker.input.duty.record.iter().flat_map(|one| &one.current);
        let stale = before.filter(|node| !question.current.contains(node));
        let stale: Vec<&str> = stale.map(String::as_str).collect();
        let mut reason = format!(
            "{group} has current copies on {}",
            question.current.join(", ")
        );
        if !stale.is_empty() {
            reason += &format!(", but no longer on {}", stale.join(", "));
        }
        let mut author = AUTHOR;
        if let Some(lost) = lost {
            reason += &format!("; the change of its primary has lost {lost}");
            author = LOSS_AUTHOR;
        }
        let verb = proposal.into_verb(group, clock().clock.wall_ms);
        let request = cx.new_request(verb, author.into(), reason, false, None);
        let ticket = cx.node.ask_for_part(clock(), ServicePart::Copies, request);
        worker.pending = Some((ticket, number));
    }
}

impl Part for Replication {
    type Uses<'a> = ();

    /// Forwards changes to the groups' threads.
    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let at = now();
        let groups = &cx.node.views().groups;
        for (name, _, group) in groups.changes_since(&self.known) {
            match group.and_then(|group| group.replicated().next()) {
                Some(_) => self.replicated.insert(name.clone()),
                None => self.replicated.remove(name),
            };
            match group.and_then(|group| group.standby_of.clone()) {
                Some(leader) => self.readers.insert(name.clone(), leader),
                None => self.readers.remove(name),
            };
        }
        self.known = groups.clone();
        let names = self.replicated.iter().chain(self.workers.keys());
        for name in names.cloned().collect::<BTreeSet<String>>() {
            self.update_copy_worker(cx, &name, at, wait);
        }
        let unfit = self.unfit_groups(cx, at);
        if unfit != cx.unfit_for_copies {
            cx.unfit_for_copies = unfit;
            cx.changed |= Topics::FITNESS;
        }
        let own = self.reports.get(&cx.me).into_iter().flatten();
        let lossy = own.filter(|(_, one)| one.move_losses != MoveLosses::default());
        let losses = lossy.map(|(name, one)| (name.clone(), one.move_losses.clone()));
        cx.node.set_move_losses(clock(), losses.collect());
        self.exchange_reports(cx, at, wait);
        self.resume_changes(cx, wait);
        if !self.workers.is_empty() {
            for peer in cx.node.others().filter(|peer| !peer.heard) {
                wait.until(
                    [NODE_ABSENCE_TIMEOUT, fitness::YIELD_MAX].map(|span| peer.since + span),
                );
            }
        }
        wait.on(Topics::CLUSTER);
    }
}

/// Returns what a node's copies hold. Version 0.1.3 reports only whether there is data, and always
/// does so for an agent.
fn reported_contents(group: &Group, report: &Report) -> Contents {
    let assumed = |resource: &views::Resource| {
        let content = match report.has_data && TypeFacts::of(&resource.kind).marks_copies() {
            true => ReportedContent::Opaque,
            false => ReportedContent::Unused,
        };
        report.has_looked.then(|| (resource.name.clone(), content))
    };
    report.contents.clone().unwrap_or_else(|| Contents {
        initial: group.replicated().filter_map(assumed).collect(),
        ..Contents::default()
    })
}
