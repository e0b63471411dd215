//! Models how a node's service manages its copy: it inspects the copy, reports to its peers, and
//! executes the replica controller's actions.

use super::server::{Disk, RunState};
use super::{Databases, GROUP, RESOURCE};
use crate::cluster::initial_log::node_name;
use quorum_core::Instant;
use quorum_core::copies::{
    Action, Circumstances, Comparison, Content, Data, Inspection, Lineage, Link, LocalCopyState,
    Phase, Provenance, Question, RemoteDataPresence, ReplicaController, ReplicationContext, Role,
    may_lose_partition,
};
use quorum_core::ids::Position;
use quorum_core::node::Answer;
use quorum_core::views::Group;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const MARK_INTERVAL: Duration = Duration::from_secs(20);

/// A service's in-memory state, which is lost when it exits.
#[derive(Default, Debug)]
pub(super) struct Service {
    incarnation: u64,
    steward: ReplicaController,
    asked: Option<(u64, Question, Instant)>,
    recorded_at: Instant,
    report: Report,
    /// The last report that has arrived from each other node.
    peer_reports: BTreeMap<u8, Report>,
}

/// Identifies the query that is sent to the peers for a start or a stop. Consists of the
/// assignment, the worker ID, and whether the worker is stopping.
type QueryId = (Position, u64, bool);

#[derive(Clone, Default, Debug)]
struct Report {
    /// For a primary: its assignment, whether it is open to clients, and its history.
    leads: Option<(Position, bool, Lineage)>,
    content: Option<Content>,
    is_following: bool,
    is_restored: bool,
    asks: Option<QueryId>,
    answers: Option<(QueryId, Option<Lineage>)>,
}

fn format_set(names: &BTreeSet<String>) -> String {
    format!(
        "{{{}}}",
        Vec::from_iter(names.iter().map(String::as_str)).join(",")
    )
}

impl Databases<'_> {
    pub(super) fn poll_service(&mut self, number: u8) {
        let (host, now) = (&self.world.hosts[&number], self.world.now);
        let (incarnation, is_awake) = (host.incarnation, host.is_awake());
        let service = &mut self.server(number).service;
        if service.incarnation != incarnation {
            *service = Service {
                incarnation,
                ..Service::default()
            };
        }
        let Some(mut duty) = self.duty(number).filter(|_| is_awake) else {
            return;
        };
        for other in self.numbers() {
            if other != number && self.world.link(number, other).up && self.is_busy() {
                let report = self.state.servers[&other].service.report.clone();
                self.server(number)
                    .service
                    .peer_reports
                    .insert(other, report);
            }
        }
        let service = &mut self
            .state
            .servers
            .get_mut(&number)
            .expect("it keeps a copy")
            .service;
        duty.is_mark_due = now >= service.recorded_at + MARK_INTERVAL;
        let mut allowed = Vec::new();
        if let Some((ticket, question, since)) = service.asked.take() {
            let known = duty.record.as_ref().map(|one| one.at);
            let is_early = |one: &&Answer| matches!(one, Answer::Done { position, .. } if Some(*position) > known);
            match self
                .world
                .operators
                .answers
                .get(&ticket)
                .filter(|one| !is_early(one))
            {
                Some(Answer::Done { position, .. }) => {
                    allowed = service.steward.on_record_reply(&question, Some(*position));
                    service.recorded_at = now;
                }
                Some(_) => drop(service.steward.on_record_reply(&question, None)),
                None if now > since + REPLY_TIMEOUT => service.steward.give_up(),
                None => service.asked = Some((ticket, question, since)),
            }
        }
        let server = self.server(number);
        if let Some(first) = duty.record.as_ref().map(|record| record.first_at) {
            let is_other_group = std::mem::replace(&mut server.joined, first) != first;
            let own = server.provenance.filter(|_| !is_other_group);
            server.provenance = own.map(|own| own.with_record(&duty));
        }
        for action in allowed {
            self.execute_action(number, &duty, action);
        }
        let mut copy = self.inspect(number, &duty);
        copy.circumstances = self.circumstances(number, &duty);
        let server = self.server(number);
        server.provenance = Provenance::after(&duty, &copy);
        server.service.report.is_restored = copy.is_restored();
        server.doubt = copy.doubt(&duty).filter(|_| copy.look.role == Role::Apart);
        if let Some(action) = self.server(number).service.steward.decide(&duty, &[copy]) {
            self.execute_action(number, &duty, action);
        } else if duty.is_fresh && duty.assignment.is_none() {
            self.server(number).run = RunState::Off;
        }
    }

    fn circumstances(&self, number: u8, duty: &ReplicationContext) -> Circumstances {
        let (server, node) = (
            &self.state.servers[&number],
            &self.world.hosts[&number].node,
        );
        let Some(group) = node.as_ref().and_then(|one| one.views().groups.get(GROUP)) else {
            return Circumstances::default();
        };
        let mut others = BTreeMap::new();
        for other in self.numbers() {
            if other != number && group.has_copy_on(&node_name(other)) {
                let report = server.service.peer_reports.get(&other);
                let content = report.and_then(|one| one.content.clone());
                others.insert(node_name(other), Vec::from_iter(content));
            }
        }
        let modes = &group.replication;
        let is_absent = |name: &&String| {
            let mut reports = server.service.peer_reports.iter();
            let follows = reports.any(|(of, one)| node_name(*of) == **name && one.is_following);
            let is_away = !duty.present.contains(*name);
            modes.is_strict && !modes.is_asynchronous(name) && (is_away || follows)
        };
        let is_decided = duty.pending_refill(server.refilled).is_some();
        let mut reports = server.service.peer_reports.iter();
        let restored =
            reports.find(|(of, one)| one.is_restored && duty.present.contains(&node_name(**of)));
        let (own, now) = (server.disk.content(), self.world.local_time(number));
        Circumstances {
            is_held: group.held && server.run == RunState::Off,
            absent_under_strict: others.keys().filter(is_absent).cloned().collect(),
            may_lose_partition: node.iter().any(|node| may_lose_partition(node, now)),
            provenance: server.provenance,
            is_backup: false,
            restored_on: restored.map(|(of, _)| node_name(*of)),
            comparison: (!is_decided).then_some(Comparison { own, others }),
        }
    }

    fn duty(&self, number: u8) -> Option<ReplicationContext> {
        let node = self.world.hosts[&number].node.as_ref()?;
        let (views, server) = (node.views(), &self.state.servers[&number]);
        let group = views.groups.get(GROUP)?;
        let me = node_name(number);
        if !group.has_copy_on(&me) && group.node() != Some(&me) {
            return None;
        }
        let keeps_copy = |other: &u8| {
            self.state.servers.contains_key(other) && group.has_copy_on(&node_name(*other))
        };
        let heard = node
            .others()
            .filter(|other| other.heard)
            .map(|other| other.node.0);
        let heard = heard.filter(keeps_copy).map(node_name);
        let mut duty = ReplicationContext::default();
        (duty.me, duty.group) = (me, GROUP.into());
        (duty.assignment, duty.record) = (group.assignment.clone(), group.copies.clone());
        duty.epochs = node.replica().database().epoch_history().clone();
        duty.is_forced = duty.record.iter().any(|one| one.accepted != server.history);
        duty.is_fresh = node.lease().acts(self.world.local_time(number));
        duty.present = heard
            .filter(|name| !group.replication.is_asynchronous(name))
            .collect();
        duty.answering.clone_from(&duty.present);
        duty.acks = group.replication.acks;
        duty.others = self.data_on_others(number, group);
        Some(duty)
    }

    /// Returns what the reports of the other nodes say about the data of a new group.
    fn data_on_others(&self, number: u8, group: &Group) -> RemoteDataPresence {
        if group.copies.is_some() {
            return RemoteDataPresence::Unknown;
        }
        let reports = &self.state.servers[&number].service.peer_reports;
        let mut presence = RemoteDataPresence::Empty;
        for other in self.numbers() {
            if other == number || !group.has_copy_on(&node_name(other)) {
                continue;
            }
            match reports.get(&other).and_then(|one| one.content.as_ref()) {
                Some(Content::Unused) => {}
                Some(_) => return RemoteDataPresence::DataOn(node_name(other)),
                None => presence = RemoteDataPresence::Unknown,
            }
        }
        presence
    }

    /// Returns the group's assigned node, and its report for that assignment.
    fn assigned_node_report(&self, number: u8, duty: &ReplicationContext) -> Option<(u8, Report)> {
        let assignment = duty.assignment.as_ref()?;
        let mut heard = self.state.servers[&number].service.peer_reports.iter();
        let (holder, report) = heard.find(|(other, _)| node_name(**other) == assignment.node)?;
        let mut report = report.clone();
        report.leads.take_if(|(at, ..)| *at != assignment.at);
        report.asks.take_if(|(at, ..)| *at != assignment.at);
        Some((*holder, report))
    }

    fn links(&self, number: u8) -> BTreeMap<String, (Link, u64)> {
        let own = &self.state.servers[&number];
        let others = self
            .state
            .servers
            .iter()
            .filter(|(other, _)| **other != number);
        let link = |(other, server): (&u8, &super::Server)| {
            let (name, has) = (node_name(*other), server.disk.log.len());
            let link = match (
                own.awaited.contains(&name),
                self.streaming_source(*other) == Some(number),
            ) {
                (true, false) => Link::Lost,
                (true, true) if has >= own.awaited_from => Link::Current,
                (true, true) => Link::Awaited,
                (false, true) => Link::Ready,
                (false, false) => Link::Apart,
            };
            (name, (link, has as u64))
        };
        let is_primary = matches!(own.run, RunState::Primary(_));
        others.filter(|_| is_primary).map(link).collect()
    }

    fn inspect(&mut self, number: u8, duty: &ReplicationContext) -> Inspection {
        let (now, links) = (self.world.now, self.links(number));
        let holder = self
            .assigned_node_report(number, duty)
            .map(|(_, report)| report)
            .unwrap_or_default();
        let is_streaming = self.streaming_source(number).is_some();
        let has_everything = self.has_acknowledged_writes(number);
        let at = duty.assignment.as_ref().map(|one| one.at);
        let is_named = duty.record.iter().any(|one| one.is_current_on(&duty.me));
        let is_open = holder.leads.iter().any(|(_, is_open, _)| *is_open);
        let vouches = is_open || self.state.closed_vouches;
        let server = self.server(number);
        server.is_vouched &= server.run != RunState::Off;
        server.is_vouched |= is_streaming && is_named && vouches;
        server.disk.is_rolled_back &= !(server.is_vouched && has_everything);
        let start = holder.leads.as_ref().map(|(.., one)| one.mark(0).start);
        let role = match server.run {
            RunState::Off | RunState::Standby(None) => Role::Apart,
            RunState::Standby(Some((_, name, at))) => {
                Role::Follows(start.is_none_or(|start| start == name).then_some(at))
            }
            RunState::Primary(_) => Role::Primary,
        };
        let worker = server
            .worker
            .as_mut()
            .filter(|one| Some(one.unit.assignment) == at);
        let lineage = server.disk.lineage();
        let look = LocalCopyState {
            data: if lineage.is_some() {
                Data::Whole
            } else {
                Data::Empty
            },
            role,
            wants_promotion: worker.as_ref().is_some_and(|one| one.start.is_none()),
            links: links
                .iter()
                .map(|(name, (link, _))| (name.clone(), *link))
                .collect(),
        };
        let mut copy = Inspection::new(RESOURCE, look);
        (copy.starts_closed, copy.lineage) = (true, lineage);
        (copy.is_vouched, copy.acks) = (server.is_vouched, server.acks);
        let connected = links
            .into_iter()
            .filter(|(_, (link, _))| *link > Link::Apart);
        copy.replayed = connected.map(|(name, (_, has))| (name, has)).collect();
        let closed = holder.leads.filter(|_| !is_open);
        copy.closed_primary = closed.map(|(.., lineage)| lineage);
        let report = &mut server.service.report;
        report.is_following = role == Role::Follows(at);
        report.content = Some(server.disk.content());
        (report.asks, report.leads) = (None, None);
        if let Some(worker) = worker {
            copy.phase = worker.phase;
            copy.waited = now.saturating_since(*worker.since.get_or_insert(now));
            if copy.look.wants_promotion || copy.phase != Phase::Steady {
                let named = duty
                    .record
                    .iter()
                    .flat_map(|one| one.current.iter().cloned());
                let heard = worker.reachable.get_or_insert_with(|| named.collect());
                heard.retain(|name| duty.present.contains(name));
                let is_stopping = copy.phase == Phase::Stopped;
                report.asks = Some((worker.unit.assignment, worker.id, is_stopping));
            }
            let leads = copy.lineage.clone().filter(|_| role == Role::Primary);
            report.leads = leads.map(|lineage| (worker.unit.assignment, copy.is_open(), lineage));
        } else if role == Role::Primary && !server.is_open() {
            copy.phase = Phase::Starting;
        }
        let Service {
            report,
            peer_reports: heard,
            ..
        } = &mut server.service;
        for (other, theirs) in heard {
            let answer = theirs
                .answers
                .clone()
                .filter(|(to, _)| Some(*to) == report.asks);
            copy.answers
                .extend(answer.map(|(_, lineage)| (node_name(*other), lineage)));
        }
        let is_new = |asked: &QueryId| report.answers.as_ref().is_none_or(|(to, _)| to != asked);
        let is_settled = role == Role::Apart || role == Role::Follows(at);
        if let Some(asked) = holder.asks.filter(|asked| is_new(asked) && is_settled) {
            report.answers = Some((asked, copy.lineage.clone()));
        }
        copy
    }

    fn execute_action(&mut self, number: u8, duty: &ReplicationContext, action: Action) {
        let (name, record) = (self.next_id(), duty.record.as_ref());
        let text = match action {
            Action::Record(proposal) => {
                let question = proposal.question.clone();
                let current = BTreeSet::from_iter(question.current.iter().cloned());
                let misses = proposal
                    .quorum
                    .as_ref()
                    .map(|one| format!(", of which {} may lack a write", one.misses));
                let verb = proposal.into_verb(GROUP.into(), self.world.wall_clock().wall_ms);
                let (ticket, now) = (self.world.request_change(number, verb), self.world.now);
                self.server(number).service.asked = ticket.map(|ticket| (ticket, question, now));
                format!(
                    "asks for {}{}",
                    format_set(&current),
                    misses.unwrap_or_default()
                )
            }
            Action::Create(_) => {
                self.server(number).disk.identity = Some(name);
                "creates the data".into()
            }
            Action::Follow(_) => return self.attach(number, duty, true),
            Action::Continue(_) => return self.attach(number, duty, false),
            Action::Part(_) => {
                let RunState::Standby(source) = &mut self.server(number).run else {
                    return;
                };
                *source = None;
                "leaves its primary".into()
            }
            Action::WaitFor(_, nodes) => self.wait_for(number, nodes, None),
            Action::WaitForAny(_, nodes, acks) => self.wait_for(number, nodes, Some(acks)),
            Action::Promote(_, nodes) => {
                let server = self.server(number);
                let both = server.worker.as_mut().zip(server.disk.lineage());
                let (worker, mut lineage) = both.expect("a whole copy wants it");
                (worker.start, worker.phase) = (Some(name), Phase::Starting);
                lineage.begin(name, record.and_then(|one| one.marks.get(RESOURCE)));
                server.disk.starts = lineage.starts;
                format!("starts closed, and {}", self.wait_for(number, nodes, None))
            }
            Action::Open(_) => return self.open(number, duty),
            Action::Refuse(_, why) => return self.fail(number, &why),
            Action::Finish(_) => {
                let worker = self.server(number).worker.iter_mut();
                worker.for_each(|worker| worker.phase = Phase::Steady);
                "has stopped".into()
            }
        };
        self.note(number, &text);
    }

    fn wait_for(&mut self, number: u8, nodes: BTreeSet<String>, acks: Option<usize>) -> String {
        let server = self.server(number);
        let any = acks
            .map(|acks| format!("any {acks} of "))
            .unwrap_or_default();
        let text = format!("waits for {any}{}", format_set(&nodes));
        if (&server.awaited, server.acks) != (&nodes, acks) {
            server.awaited_from = server.disk.log.len();
        }
        let is_closed = server.worker.iter().any(|one| one.phase == Phase::Closed);
        (server.awaited, server.acks) = (nodes, acks);
        if is_closed && server.fails_in == Some(Phase::Closed) {
            self.note(number, &text);
            self.fail(number, "its server has ended before it opened");
            return "is no primary any more".into();
        }
        text
    }

    fn open(&mut self, number: u8, duty: &ReplicationContext) {
        self.note(number, "opens");
        if duty.is_forced {
            let before = self.state.acknowledged.clone();
            self.state.tally.discarded += self.discard_missing_writes(number);
            let missing = &before - &self.state.acknowledged;
            self.state.stranded.extend(missing);
            // A restore is consent to overwrite the other copies.
            if duty.record.iter().any(|one| one.restored == one.accepted) {
                self.state.stranded.clear();
            }
        }
        let server = self.server(number);
        server.history = duty.record.as_ref().and_then(|one| one.accepted);
        server
            .worker
            .iter_mut()
            .for_each(|worker| worker.phase = Phase::Steady);
        self.state.tally.openings += 1;
        self.check(number);
        self.server(number).disk.is_rolled_back = false;
    }

    /// Attaches a standby to the primary, if the primary is reachable and has not stopped or
    /// restarted since its report.
    fn attach(&mut self, number: u8, duty: &ReplicationContext, may_give_up: bool) {
        let holder = self.assigned_node_report(number, duty);
        let Some((source, (at, _, theirs))) =
            holder.and_then(|(one, report)| Some((one, report.leads?)))
        else {
            return;
        };
        let (start, primary) = (theirs.mark(0).start, &self.state.servers[&source]);
        let is_reached = primary.run == RunState::Primary(start) && !primary.is_cut;
        let copied = Disk {
            is_rolled_back: false,
            ..primary.disk.clone()
        };
        let server = self.server(number);
        let own = server.disk.lineage();
        let is_foreign = own
            .as_ref()
            .is_some_and(|own| own.identity != theirs.identity);
        if server.fails_in == Some(Phase::Starting)
            || may_give_up && (!is_reached || server.is_cut || is_foreign)
        {
            return;
        }
        let mut text = "continues";
        if may_give_up {
            text = "follows as it is";
            let refill = duty.pending_refill(server.refilled);
            server.refilled = refill.or(server.refilled);
            server.history = duty.record.as_ref().and_then(|one| one.accepted);
            server.provenance = Some(Provenance::following(duty));
            let is_void = duty.is_forced || refill.is_some();
            if is_void || !own.is_some_and(|own| own.is_prefix_of(&theirs)) {
                server.is_vouched = false;
                let old = std::mem::replace(&mut server.disk, copied);
                self.check_overwritten(number, &old.log, refill.is_some());
                text = "is rewound or copied anew";
            }
        }
        let server = self.server(number);
        server.disk.starts = theirs.starts;
        server.run = RunState::Standby(Some((source, start, at)));
        self.note(number, text);
    }
}
