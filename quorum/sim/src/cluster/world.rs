//! A cluster and its surroundings: what comes next, and what it does.

use super::cables::Unplugged;
use super::checkers::Checkers;
use super::disks::QuorumDisk;
use super::first::{CLUSTER, database, fingerprint, node_name};
use super::host::Host;
use super::log::Port;
use super::step::Step;
use super::transitions::Standing;
use super::truth::Truth;
use crate::clock::Clock;
use crate::network::Network;
use crate::rng::Rng;
use crate::schedule::Schedule;
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::database::Database;
use quorum_core::ids::{Life, NodeNumber};
use quorum_core::level::Level;
use quorum_core::membership::Body;
use quorum_core::node::{Guards, Node, Now, Origin};
use quorum_core::placement;
use quorum_core::resource::{News, Order};
use quorum_core::tenancy::custody::Custody;
use quorum_core::times::ClusterTimes;
use quorum_core::update::Copy;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A machine is never woken twice within this.
const SHORTEST: Duration = Duration::from_micros(100);

/// How often what goes wrong by itself, in a thousand.
#[derive(Clone, Copy, Default)]
pub(super) struct Chances {
    /// A command to the disk takes effect at any point, and nobody hears of it.
    pub(super) reply_lost: u64,
    /// Timers come late, within what the times allow for.
    pub(super) late_timers: u64,
    /// A grant comes again just before its node hears that the disk is its own.
    pub(super) grant_again: u64,
}

/// Two services that reach each other.
#[derive(Clone, Copy, Default)]
pub(super) struct Link {
    pub(super) up: bool,
    /// Counted up with each connection.
    pub(super) number: u64,
    /// Something was lost on it: it has to begin anew.
    pub(super) broken: bool,
}

/// Something that goes wrong.
pub(super) type Fault = fn(&mut World);

/// A cluster.
pub struct World {
    /// The world's time.
    pub now: Instant,
    pub(super) mode: Mode,
    pub(super) times: ClusterTimes,
    /// All on, but where it is tried whether somebody misses one.
    pub(super) guards: Guards,
    /// The clocks on the walls of all hosts were set ahead by this.
    pub(super) ahead: Duration,
    pub(super) hosts: BTreeMap<u8, Host>,
    /// The first quorum disk, and those that somebody has wanted since.
    pub(super) disks: Vec<QuorumDisk>,
    /// A copy of the quorum disk that somebody has made.
    #[cfg(feature = "script")]
    pub(super) kept_disk: Vec<u8>,
    /// The cluster goes to other disks in this world.
    pub(super) goes_places: bool,
    /// Somebody has wanted a set of them.
    pub(super) has_set: bool,
    /// The disk on which people have last begun the cluster anew.
    pub(super) recovered_on: Option<usize>,
    /// None where the disks are shared ones.
    pub(super) hosted: Option<super::hosted::Hosted>,
    pub(super) truth: Truth,
    /// No disk answers any of these hosts.
    pub(super) silent: BTreeSet<u8>,
    pub(super) tokens: u64,
    pub(super) network: Network,
    /// No network leads to these hosts, and their kernels know it.
    pub(super) unplugged: Unplugged,
    /// Of what the one sends to the other only promises arrive.
    pub(super) promises_alone: BTreeSet<(u8, u8)>,
    /// The hosts whose port for changes is blocked.
    pub(super) blocked: BTreeSet<u8>,
    pub(super) links: BTreeMap<(u8, u8), Link>,
    /// So many datagrams were sent, and so many messages.
    pub(super) datagrams: u64,
    pub(super) messages: u64,
    queue: Schedule<Step>,
    /// So many things have happened.
    pub(super) moment: u64,
    /// This goes wrong just before that moment.
    pub(super) fault: Option<(u64, Fault)>,
    /// Each write of the log takes so long; none: as long as writes take.
    pub(super) writes_take: Option<Duration>,
    /// How much longer a new holder needs to read a log.
    pub(super) reads_take: Duration,
    /// The next command of this host to the disk comes to no end.
    pub(super) spoils: Option<u8>,
    /// The disk loses nothing that it has acknowledged.
    pub(super) keeps_writes: bool,
    pub(super) rng: Rng,
    pub(super) chances: Chances,
    pub(super) people: super::people::People,
    pub(super) guests: super::guests::Guests,
    /// What must hold.
    pub checkers: Checkers,
    /// Faults and transitions, by their names.
    pub counts: BTreeMap<&'static str, u64>,
    /// The last things that happened; none where nobody reads them.
    pub timeline: Option<Vec<String>>,
}

impl World {
    /// A cluster of the first `nodes` of these hosts, with these groups; the other hosts belong to none.
    pub(super) fn new(
        mode: Mode,
        times: ClusterTimes,
        clocks: &[Clock],
        nodes: u8,
        groups: &[&str],
        seed: u64,
    ) -> Self {
        let log = database(nodes, groups, Level::NEWEST);
        Self::with_log(mode, times, clocks, log, seed)
    }

    /// The same for the cluster in this log.
    pub(super) fn with_log(
        mode: Mode,
        times: ClusterTimes,
        clocks: &[Clock],
        log: Database,
        seed: u64,
    ) -> Self {
        let nodes = u8::try_from(log.views().nodes.len()).unwrap_or(u8::MAX);
        let mut rng = Rng(seed);
        let mut hosts = BTreeMap::new();
        for (number, clock) in (1..).zip(clocks) {
            let (belongs, by_signals) = (number <= nodes, rng.chance(500));
            let file = if belongs {
                Copy::new(log.clone())
            } else {
                Copy::default()
            };
            let others = (1..=nodes).filter(|other| *other != number);
            let known = others.map(NodeNumber).collect();
            hosts.insert(number, Host::new(*clock, by_signals, file, known));
        }
        let port = Port::create(&log, false, false);
        let disk = QuorumDisk::new("wwid-1".into(), port, hosts.keys().copied());
        let ms = Duration::from_millis;
        Self {
            now: Instant::ZERO,
            mode,
            times,
            guards: Guards::default(),
            ahead: Duration::ZERO,
            hosts,
            disks: vec![disk],
            #[cfg(feature = "script")]
            kept_disk: Vec::new(),
            goes_places: false,
            has_set: false,
            recovered_on: None,
            hosted: None,
            truth: Truth::new(log),
            silent: BTreeSet::new(),
            tokens: 0,
            network: Network::new((ms(1) / 5, ms(1))),
            unplugged: Unplugged::new(),
            promises_alone: BTreeSet::new(),
            blocked: BTreeSet::new(),
            links: BTreeMap::new(),
            datagrams: 0,
            messages: 0,
            queue: Schedule::default(),
            moment: 0,
            fault: None,
            writes_take: None,
            reads_take: Duration::ZERO,
            spoils: None,
            keeps_writes: false,
            rng,
            chances: Chances::default(),
            people: super::people::People::default(),
            guests: super::guests::Guests::default(),
            checkers: Checkers::default(),
            counts: BTreeMap::new(),
            timeline: None,
        }
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn tell(&mut self, number: u8, text: impl FnOnce() -> String) {
        let at = self.now.elapsed_since_zero().as_millis();
        if let Some(timeline) = &mut self.timeline {
            timeline.push(format!("{at:>6} ms  {number}: {}", text()));
            if timeline.len() > 600 {
                timeline.drain(..200);
            }
        }
    }

    pub(super) fn shows(&self, number: u8) -> Instant {
        self.hosts[&number].clock.shows(self.now)
    }

    fn time(&self, number: u8) -> Now {
        Now {
            at: self.shows(number),
            clock: self.wall(),
        }
    }

    /// It is noon when the world begins.
    pub(super) fn wall(&self) -> placement::Clock {
        let passed = self.now.elapsed_since_zero() + self.ahead;
        let minute = (12 * 60 + passed.as_secs() / 60) % (24 * 60);
        placement::Clock {
            wall_ms: 1_700_000_000_000 + u64::try_from(passed.as_millis()).unwrap_or(0),
            minute: u16::try_from(minute).unwrap_or(0),
        }
    }

    pub(super) fn host(&mut self, number: u8) -> &mut Host {
        self.hosts.get_mut(&number).expect("hosts stay")
    }

    /// Is it a node of the cluster? One that was evicted is none, and does not hear of it.
    pub(super) fn belongs(&self, number: u8) -> bool {
        let key = format!("nodes/{}/number", node_name(number));
        self.truth.database.get(&key).is_some()
    }

    /// Whoever owns the disk and gives orders.
    pub(super) fn owner(&self) -> Option<u8> {
        let mut hosts = self.hosts.iter();
        let found = hosts.find(|(_, host)| host.standing == Standing::Owner);
        found.map(|(number, _)| *number)
    }

    pub(super) fn later(&mut self, after: Duration, step: Step) {
        self.queue.put(self.now + after, step);
    }

    /// Lets so much time pass.
    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(at) = self.queue.next_at().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.moment += 1;
            if let Some((_, fault)) = self.fault.take_if(|(moment, _)| *moment == self.moment) {
                fault(self);
            }
            if let Some(step) = self.queue.take() {
                self.checkers.look_at_rest(self.now, || step.name());
                self.take(step);
            }
            if self.is_broken() {
                return;
            }
        }
        self.now = end;
    }

    /// Has something happened that must not?
    #[must_use]
    pub fn is_broken(&self) -> bool {
        !self.checkers.violations.is_empty()
    }

    pub(super) fn take(&mut self, step: Step) {
        if let Some(number) = step.needs() {
            let host = self.host(number);
            if host.stalled_until.is_some() {
                host.held_back.push(step);
                return;
            }
            if host.node.is_none() {
                return;
            }
        }
        let lives = |world: &Self, number: u8, life: u64| world.hosts[&number].life == life;
        match step {
            Step::Datagram(from, to, datagram) => {
                let (now, old) = (self.now, self.times.old_proof());
                let needs_grants = self.truth.database.views().cluster.has_level(Level::TWO);
                let host = self.host(to);
                let life = life_of(to, host.life);
                let own = host.node.as_ref();
                let own = own.map(|node| node.views().cluster.disk_since);
                host.silence.knows(own.unwrap_or_default());
                host.silence.hear(now, &datagram, old, life, needs_grants);
                if matches!(datagram.body, Body::Grant(_)) {
                    host.granted = Some((from, datagram));
                }
                self.with(to, |node, now| {
                    node.datagram(now, NodeNumber(from), &datagram);
                });
            }
            Step::Message(from, to, link, message) => {
                let present = self.link(from, to);
                if present.up && present.number == link {
                    self.with(to, |node, now| node.message(now, NodeNumber(from), message));
                }
            }
            Step::Relink(one, other) => self.relink(one, other),
            Step::Link(number, other, up) => {
                self.with(number, |node, now| node.link(now, NodeNumber(other), up));
            }
            Step::Join(number) => self.join(number),
            Step::Wake(number, at) => self.wake(number, at),
            Step::Resume(number) => self.resume(number),
            Step::Freeze(number) => self.freeze(number),
            Step::Obeyed(number, boot, order) => self.obeyed(number, boot, order),
            Step::Monitors(number, life, news) if lives(self, number, life) => {
                self.with(number, |node, now| node.news(now, news));
            }
            Step::Found(number, life) if lives(self, number, life) => {
                let found = self.hosts[&number].monitors.found();
                self.with(number, |node, now| node.found(now, found));
                self.repeat_verdicts(number);
            }
            Step::Effect(sent) => self.take_effect(sent),
            Step::Arbiter {
                number,
                term,
                input,
            } => {
                self.answer_arbiter(number, term, input);
                self.arm(number);
            }
            Step::Disk {
                number,
                life,
                slot,
                news,
            } if lives(self, number, life) => self.hear_of_disk(number, slot, news),
            Step::Looked {
                number,
                life,
                slot,
                place,
            } if lives(self, number, life) => self.has_looked(number, slot, &place),
            Step::Seat { number, life, seat } if lives(self, number, life) => {
                self.host(number).seat = seat;
            }
            Step::Log { number, life, slot } if lives(self, number, life) => {
                self.write(number, slot);
            }
            Step::AskAgain(ticket) => self.ask_again(ticket),
            Step::Libvirt(number) => self.libvirt_goes_on(number),
            Step::Choose => self.choose_disks(),
            Step::Monitors(..)
            | Step::Found(..)
            | Step::Disk { .. }
            | Step::Looked { .. }
            | Step::Seat { .. }
            | Step::Log { .. } => {}
        }
    }

    /// Calls a node, carries out what it wants, and looks at what has become of it.
    pub(super) fn with(&mut self, number: u8, change: impl FnOnce(&mut Node, Now)) {
        self.with_custody(number, |custody, node, now| {
            change(node, now);
            custody.settle(node, now);
        });
    }

    /// The same for its custody.
    pub(super) fn with_custody(
        &mut self,
        number: u8,
        change: impl FnOnce(&mut Custody, &mut Node, Now),
    ) {
        let now = self.time(number);
        let host = self.host(number);
        if let Some(node) = &mut host.node {
            change(&mut host.custody, node, now);
        }
        self.follow_owner_of_set(number);
        self.pass_marks(number);
        self.drain(number);
        self.note_transition(number);
        Checkers::look_at(self, number);
        self.arm(number);
    }

    // ------------------------------------------------------------------ time

    /// Sees to it that the host is woken for what comes next.
    pub(super) fn arm(&mut self, number: u8) {
        let host = &self.hosts[&number];
        let Some(node) = &host.node else { return };
        let arbiter = host.slots.next_deadline(&self.times.arbitration);
        let due = [node.next_deadline(), arbiter].into_iter().flatten().min();
        let Some(due) = due else { return };
        let at = host.clock.when(due).max(self.now + SHORTEST);
        if host.wakes_at.is_none_or(|wakes| at < wakes) {
            let late = if self.rng.chance(self.chances.late_timers) {
                let most = self.times.arbitration.lateness.as_micros() / 2;
                Duration::from_micros(self.rng.below(u64::try_from(most).unwrap_or(0)))
            } else {
                Duration::ZERO
            };
            self.host(number).wakes_at = Some(at);
            self.queue.put(at + late, Step::Wake(number, at));
        }
    }

    fn wake(&mut self, number: u8, at: Instant) {
        let now = self.shows(number);
        let host = self.host(number);
        if host.wakes_at != Some(at) {
            return; // its timers were set anew since
        }
        host.wakes_at = None;
        let due = host.node.as_ref().and_then(Node::next_deadline);
        self.tend_arbiters(number);
        if due.is_some_and(|due| due <= now) {
            self.with(number, Node::tick);
            let next = self.hosts[&number].node.as_ref();
            if next
                .and_then(Node::next_deadline)
                .is_some_and(|due| due <= now)
            {
                self.count("deadline stands still");
            }
        }
        // The file follows the copy now and then, so that a restart may find an older one.
        if self.rng.chance(100) {
            self.host(number).save();
        }
        self.arm(number);
    }

    // ----------------------------------------------------------------- hosts

    /// The host's service starts from a file, and asks the monitors what they run.
    pub(super) fn start(&mut self, number: u8, file: Copy) {
        let now = self.time(number);
        let (times, guards, started_at) = (self.times, self.guards, self.now);
        let is_plugged_in = !self.unplugged.contains(&number);
        let host = self.host(number);
        host.life += 1;
        host.begin_at_its_disk(guards.disks);
        host.checked = file.position();
        let origin = Origin {
            cluster: CLUSTER,
            me: NodeNumber(number),
            fingerprint: fingerprint(number),
            life: life_of(number, host.life),
            times,
            by_signals: host.by_signals,
            copy: file.with_guards(guards.update),
            known: host.known.clone(),
            belongs: false,
        };
        let mut node = Node::new(origin, now).with_guards(guards);
        node.reached(now, is_plugged_in);
        // The monitors carry out first what an earlier service has ordered.
        let (tell_at, life) = (host.monitors.busy_until, host.life);
        let are_busy = tell_at > Instant::ZERO && tell_at >= started_at;
        if !are_busy {
            node.found(now, host.monitors.found());
        }
        host.node = Some(node);
        (host.wakes_at, host.started_at) = (None, started_at);
        (host.is_rotten, host.is_spoilt) = (false, false);
        if are_busy {
            self.queue.put(tell_at, Step::Found(number, life));
        } else {
            self.repeat_verdicts(number);
        }
        for other in self.hosts.keys().copied().collect::<Vec<_>>() {
            if other != number {
                self.relink_soon(number, other);
            }
        }
        self.with(number, |_, _| {});
    }

    /// A node starts. One that was admitted a moment ago has nothing but the numbers of the others.
    pub(super) fn join(&mut self, number: u8) {
        let others = self.hosts.keys().filter(|other| **other != number);
        let known = others.filter(|other| self.belongs(**other));
        let known = known.map(|other| NodeNumber(*other)).collect();
        let host = self.host(number);
        host.known = known;
        if host.node.is_none() {
            self.count("machine joins");
            self.start_again(number);
        }
    }

    /// From the file as it is.
    pub(super) fn start_again(&mut self, number: u8) {
        let file = self.hosts[&number].files.back().cloned();
        self.start(number, file.unwrap_or_default());
    }

    /// Its service is gone. What runs on the host is not.
    pub(super) fn end(&mut self, number: u8) {
        let slots: Vec<_> = self.hosts[&number].slots.all.keys().copied().collect();
        for slot in slots {
            self.close(number, slot);
        }
        let host = self.host(number);
        (host.node, host.stalled_until) = (None, None);
        host.held_back.clear();
        host.slots.all.clear();
        host.life += 1;
        if let Some(disk) = self.disk_of(number) {
            self.disks[disk].unit.lose_power();
        }
        self.note_transition(number);
        for other in self.hosts.keys().copied().collect::<Vec<_>>() {
            if other != number {
                self.relink(number, other);
            }
        }
    }

    /// The whole host is gone.
    pub(super) fn kill(&mut self, number: u8) {
        self.end(number);
        self.host(number).monitors.die();
        self.tend_guests();
        Checkers::look_at_groups(self);
    }

    /// Its service does nothing for so long; its monitors do.
    pub(super) fn stall(&mut self, number: u8, span: Duration) {
        let (until, stalled_at) = (self.now + span, self.now);
        let host = self.host(number);
        if host.node.is_some() && host.stalled_until.is_none() {
            host.stalled_at = stalled_at;
            host.stalled_until = Some(until);
            self.later(span, Step::Resume(number));
        }
    }

    pub(super) fn resume(&mut self, number: u8) {
        let now = self.now;
        let counts = self.times.heartbeat + self.times.arbitration.lateness;
        let host = self.host(number);
        if host.stalled_until.is_none_or(|until| until > now) {
            return;
        }
        host.stalled_until = None;
        host.silence
            .stand(now.saturating_since(host.stalled_at), counts);
        let held_back = std::mem::take(&mut host.held_back);
        self.arbiters_have_stalled(number);
        for step in held_back {
            self.take(step);
        }
        self.host(number).wakes_at = None;
        self.arm(number);
        Checkers::look_at(self, number);
    }

    // -------------------------------------------------------------- monitors

    pub(super) fn order_monitors(&mut self, number: u8, order: Order) {
        let takes = Duration::from_millis(1 + self.rng.below(20));
        let now = self.now;
        let monitors = &mut self.host(number).monitors;
        let takes = monitors.takes.unwrap_or(takes);
        if let Order::Prolong(until) = order {
            monitors.prolong(until);
        } else {
            monitors.busy_until = monitors.busy_until.max(now + takes);
            let (at, boot) = (monitors.busy_until, monitors.boot);
            self.queue.put(at, Step::Obeyed(number, boot, order));
        }
    }

    fn obeyed(&mut self, number: u8, boot: u64, order: Order) {
        let now = self.shows(number);
        let monitors = &mut self.host(number).monitors;
        if monitors.boot != boot {
            return;
        }
        let news = monitors.obey(now, order);
        self.monitors_say(number, news);
        self.freeze_in_time(number);
    }

    pub(super) fn monitors_say(&mut self, number: u8, news: impl IntoIterator<Item = News>) {
        let life = self.hosts[&number].life;
        for news in news {
            if self.comes_too_early(&news) {
                continue;
            }
            self.tell(number, || format!("{news:?}"));
            self.later(Duration::ZERO, Step::Monitors(number, life, news));
        }
        self.tend_guests();
        Checkers::look_at_groups(self);
    }

    /// When what runs on a host has to stand still, by its clock: as late as it may be.
    fn freezes_at(&self, number: u8) -> Option<Instant> {
        let host = &self.hosts[&number];
        let stop = if host.by_signals {
            self.times.freeze_by_signals
        } else {
            self.times.freeze
        };
        host.monitors.freezes_after().map(|until| until + stop)
    }

    fn freeze_in_time(&mut self, number: u8) {
        let Some(due) = self.freezes_at(number) else {
            return;
        };
        let host = self.host(number);
        if !std::mem::replace(&mut host.monitors.watched, true) {
            let at = host.clock.when(due).max(self.now);
            self.queue.put(at, Step::Freeze(number));
        }
    }

    fn freeze(&mut self, number: u8) {
        let now = self.shows(number);
        let over = self.freezes_at(number).is_some_and(|due| now >= due);
        let monitors = &mut self.host(number).monitors;
        monitors.watched = false;
        if over {
            let news = monitors.freeze();
            self.count("frozen");
            self.monitors_say(number, news);
        }
        self.freeze_in_time(number);
    }
}

/// Each start of a host's service has a life of its own.
const fn life_of(number: u8, start: u64) -> Life {
    Life((number as u64) << 32 | start)
}
