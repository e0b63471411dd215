//! The state and event loop of a simulated cluster.

use super::cables::UnpluggedHosts;
use super::checkers::{Checkers, states};
use super::disks::QuorumDisk;
use super::host::Host;
use super::initial_log::{CLUSTER, database, fingerprint, node_name};
use super::log::RegionHandle;
use super::san_faults::San;
use super::step::Step;
use super::transitions::NodeRole;
use super::truth::ReferenceLog;
use crate::network::Network;
use quorum_core::arbitration::Mode;
use quorum_core::database::Database;
use quorum_core::disks::manager::DiskManager;
use quorum_core::ids::{Incarnation, NodeNumber};
use quorum_core::level::Level;
use quorum_core::membership::{AbsenceGuards, Body};
use quorum_core::node::{Guards, Node, Now, Origin, ProfileChanges};
use quorum_core::resource::{Order, ResourceUpdate, Stepping};
use quorum_core::times::ClusterTimes;
use quorum_core::update::DatabaseReplica;
use quorum_core::views::NODES_MAX;
use quorum_core::{Instant, placement};
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use quorum_disk_sim::schedule::Schedule;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Minimum interval between two wake-ups of a host.
const WAKE_INTERVAL_MIN: Duration = Duration::from_micros(100);

/// Rates of spontaneous faults, per thousand.
#[derive(Clone, Copy, Default)]
pub(super) struct FaultRates {
    /// Rate of disk commands that get no response and take effect at an arbitrary time.
    pub(super) reply_lost: u64,
    /// Rate of timers that fire late, within the allowed lateness.
    pub(super) late_timers: u64,
    /// Rate at which a lease grant is redelivered to a node just before the node learns that it
    /// holds the disk.
    pub(super) grant_again: u64,
}

/// The connection between two services.
#[derive(Clone, Copy, Default)]
pub(super) struct Link {
    pub(super) up: bool,
    /// The connection's number, incremented on each reconnect.
    pub(super) number: u64,
    /// Whether the connection lost data and must be re-established.
    pub(super) broken: bool,
}

/// A function that injects a fault.
pub(super) type Fault = fn(&mut World);

/// A simulated cluster with its disks and network.
pub struct World {
    /// The world's time.
    pub now: Instant,
    pub(super) mode: Mode,
    pub(super) times: ClusterTimes,
    /// The enabled guards (safety checks). All are enabled, except when testing that a disabled
    /// guard is detected.
    pub(super) guards: Guards,
    /// Maximum number of nodes. It exceeds the limit of a real cluster if there are more hosts.
    node_limit: usize,
    pub(super) absence_guards: AbsenceGuards,
    /// How far the wall clocks of all hosts have been set forward.
    pub(super) ahead: Duration,
    /// The error of each host's wall clock in minutes, if it has been stepped.
    pub(super) clock_errors: BTreeMap<u8, i64>,
    pub(super) hosts: BTreeMap<u8, Host>,
    /// The initial quorum disk, followed by the disks that were requested later.
    pub(super) disks: Vec<QuorumDisk>,
    /// A saved image of the quorum disk.
    #[cfg(feature = "script")]
    pub(super) saved_disk: Vec<u8>,
    /// Whether the cluster changes its quorum disks in this simulation.
    pub(super) changes_disks: bool,
    /// Whether a disk set has been requested.
    pub(super) has_set: bool,
    /// The target disk of the last recovery.
    pub(super) recovered_on: Option<usize>,
    /// The state of the hosted disks, or `None` with shared disks.
    pub(super) hosted: Option<super::hosted::HostedDisksState>,
    pub(super) truth: ReferenceLog,
    /// The hosts to which no disk responds.
    pub(super) silent: BTreeSet<u8>,
    pub(super) write_faults: Vec<super::write_faults::WriteFault>,
    pub(super) san: San,
    /// The last number that was given to a write, an arbiter or a mount.
    pub(super) tokens: u64,
    pub(super) network: Network,
    /// The hosts whose kernels report that all network links are down.
    pub(super) unplugged: UnpluggedHosts,
    /// The (sender, receiver) pairs for which the network drops all datagrams except lease
    /// promises.
    pub(super) promises_only: BTreeSet<(u8, u8)>,
    /// The hosts whose services start without support for trailers, and so keep the full mesh.
    pub(super) mesh_hosts: BTreeSet<u8>,
    /// The hosts whose replication port is blocked.
    pub(super) blocked: BTreeSet<u8>,
    pub(super) links: BTreeMap<(u8, u8), Link>,
    /// Number of datagrams sent. `messages` counts the messages on connections.
    pub(super) datagrams: u64,
    pub(super) messages: u64,
    /// Total encoded size of the messages, or `None` if it is not being measured.
    pub(super) message_bytes: Option<usize>,
    queue: Schedule<Step>,
    /// Number of events processed so far.
    pub(super) moment: u64,
    /// A fault to inject just before the event with the given number.
    pub(super) fault: Option<(u64, Fault)>,
    /// The duration of each log write, or `None` for the default.
    pub(super) write_delay: Option<Duration>,
    /// The extra time that a node takes to read a disk's log after taking the disk.
    pub(super) read_delay: Duration,
    /// The host whose next disk command gets no response.
    pub(super) loses_next_reply: Option<u8>,
    /// Whether the disk never loses an acknowledged write.
    pub(super) keeps_writes: bool,
    /// Whether the first owner is told that no claim on the log came before its own.
    pub(super) is_new: bool,
    pub(super) rng: Rng,
    pub(super) chances: FaultRates,
    pub(super) operators: super::operators::Operators,
    pub(super) guests: super::guests::Guests,
    /// The replicated database, if the world's own events drive it.
    pub(super) databases: Option<Box<super::databases::DatabaseState>>,
    pub(super) gateway: super::topology::Gateway,
    pub(super) power: super::power::PowerDevices,
    pub(super) data_disks: super::data_disks::DataDisks,
    pub(super) order_steps: super::order_steps::OrderSteps,
    pub(super) roll: super::roll::RollHosts,
    pub(super) profiles: super::profiles::Profiles,
    pub(super) health_checks: super::health_checks::HealthChecks,
    /// The invariant checkers.
    pub checkers: Checkers,
    /// The counts of faults and transitions, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// The most recent events, or `None` if tracing is off.
    pub timeline: Option<Vec<String>>,
}

impl World {
    /// Creates one host per clock. The first `nodes` hosts form a cluster with the given groups.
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

    /// Like `new`, but with the cluster described by `log`.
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
        for (number, clock) in (1..=u8::MAX).zip(clocks) {
            let (belongs, by_signals) = (number <= nodes, rng.chance(500));
            let file = if belongs {
                DatabaseReplica::new(log.clone())
            } else {
                DatabaseReplica::default()
            };
            let others = (1..=nodes).filter(|other| *other != number);
            let known = others.map(NodeNumber).collect();
            hosts.insert(number, Host::new(*clock, by_signals, file, known));
        }
        let is_large = clocks.len().max(log.views().groups.len()) > NODES_MAX;
        let port = RegionHandle::create(&log, is_large, false);
        let disk = QuorumDisk::new("wwid-1".into(), port, hosts.keys().copied());
        let ms = Duration::from_millis;
        Self {
            now: Instant::ZERO,
            mode,
            times,
            guards: Guards::default(),
            node_limit: clocks.len().max(NODES_MAX),
            absence_guards: AbsenceGuards::ALL_ON,
            ahead: Duration::ZERO,
            clock_errors: BTreeMap::new(),
            hosts,
            disks: vec![disk],
            #[cfg(feature = "script")]
            saved_disk: Vec::new(),
            changes_disks: false,
            has_set: false,
            recovered_on: None,
            hosted: None,
            truth: ReferenceLog::new(log),
            silent: BTreeSet::new(),
            write_faults: Vec::new(),
            san: San::new(Rng(!seed)),
            tokens: 0,
            network: Network::new((ms(1) / 5, ms(1))),
            unplugged: UnpluggedHosts::new(),
            promises_only: BTreeSet::new(),
            mesh_hosts: BTreeSet::new(),
            blocked: BTreeSet::new(),
            links: BTreeMap::new(),
            datagrams: 0,
            messages: 0,
            message_bytes: None,
            queue: Schedule::default(),
            moment: 0,
            fault: None,
            write_delay: None,
            read_delay: Duration::ZERO,
            loses_next_reply: None,
            keeps_writes: false,
            is_new: false,
            rng,
            chances: FaultRates::default(),
            operators: super::operators::Operators::default(),
            guests: super::guests::Guests::default(),
            databases: None,
            gateway: super::topology::Gateway::default(),
            power: super::power::PowerDevices::default(),
            data_disks: super::data_disks::DataDisks::default(),
            order_steps: super::order_steps::OrderSteps::default(),
            roll: super::roll::RollHosts::default(),
            profiles: super::profiles::Profiles::default(),
            health_checks: super::health_checks::HealthChecks::default(),
            checkers: Checkers::default(),
            counts: BTreeMap::new(),
            timeline: None,
        }
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn trace(&mut self, number: u8, text: impl FnOnce() -> String) {
        let at = self.now.elapsed_since_zero().as_millis();
        if let Some(timeline) = &mut self.timeline {
            timeline.push(format!("{at:>6} ms  {number}: {}", text()));
            if timeline.len() > 600 {
                timeline.drain(..200);
            }
        }
    }

    pub(super) fn local_time(&self, number: u8) -> Instant {
        self.hosts[&number].clock.to_local_time(self.now)
    }

    pub(super) fn time(&self, number: u8) -> Now {
        Now {
            at: self.local_time(number),
            clock: self.wall_clock_of(number),
        }
    }

    fn wall_clock_of(&self, number: u8) -> placement::Clock {
        let right = self.wall_clock();
        let Some(&minutes) = self.clock_errors.get(&number) else {
            return right;
        };
        let minute = (i64::from(right.minute) + minutes).rem_euclid(24 * 60);
        placement::Clock {
            wall_ms: right.wall_ms.saturating_add_signed(minutes * 60_000),
            minute: u16::try_from(minute).unwrap_or(0),
        }
    }

    /// Returns the simulated wall-clock time. A simulation starts at noon.
    pub(super) fn wall_clock(&self) -> placement::Clock {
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

    /// Returns whether a host is a node of the cluster. An evicted node does not count, even though
    /// it is never notified of its eviction.
    pub(super) fn is_cluster_node(&self, number: u8) -> bool {
        let key = format!("nodes/{}/number", node_name(number));
        self.truth.database.get(&key).is_some()
    }

    /// Returns the node that owns the disk and gives orders.
    pub(super) fn owner(&self) -> Option<u8> {
        let mut hosts = self.hosts.iter();
        let found = hosts.find(|(_, host)| host.standing == NodeRole::Owner);
        found.map(|(number, _)| *number)
    }

    pub(super) fn schedule(&mut self, after: Duration, step: Step) {
        self.queue.put(self.now + after, step);
    }

    /// Runs the world for `span`.
    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(at) = self.queue.next_at().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.moment += 1;
            if let Some((_, fault)) = self.fault.take_if(|(moment, _)| *moment == self.moment) {
                fault(self);
            }
            if let Some(step) = self.queue.take() {
                self.checkers
                    .check_event_rate(self.now, self.hosts.len(), || step.name());
                self.dispatch(step);
            }
            if self.is_broken() {
                return;
            }
        }
        self.now = end;
    }

    /// Returns whether an invariant has been violated.
    #[must_use]
    pub(crate) fn is_broken(&self) -> bool {
        !self.checkers.violations.is_empty()
    }

    pub(super) fn dispatch(&mut self, step: Step) {
        let paused = step
            .pausable_host()
            .filter(|number| !self.hosts[number].clock.runs());
        if let Some(number) = paused.or(step.required_host()) {
            let host = self.host(number);
            if host.stalled_until.is_some() {
                host.held_back.push(step);
                return;
            }
            if host.node.is_none() {
                return;
            }
        }
        let is_current = |world: &Self, number: u8, incarnation: u64| {
            world.hosts[&number].incarnation == incarnation
        };
        match step {
            Step::Datagram(from, to, packet) => {
                let (now, old) = (self.now, self.times_of(to).suspect_proof_age());
                let host = self.host(to);
                host.packets += 1;
                let incarnation = incarnation_of(to, host.incarnation);
                let own = host.node.as_ref();
                let own = own.map(|node| node.views().cluster.disk_since);
                host.silence.note_disk_change(own.unwrap_or_default());
                for datagram in packet.enclosed_grant().into_iter().chain([packet.datagram]) {
                    host.silence.on_datagram(now, &datagram, old, incarnation);
                    if matches!(datagram.body, Body::Grant(_)) {
                        host.granted = Some((from, datagram));
                    }
                }
                let level = self.hosts[&from].level;
                self.with_tracker(to, |tracker, _, scene| {
                    tracker.on_heartbeat(scene.at, NodeNumber(from));
                });
                self.with_node(to, |node, now| {
                    node.on_packet(now, NodeNumber(from), &packet, level);
                });
            }
            Step::Message(from, to, link, message) => {
                let present = self.link(from, to);
                if present.up && present.number == link {
                    let subjects = states::updated_by(&message, from);
                    self.with_node(to, |node, now| node.message(now, NodeNumber(from), message));
                    Checkers::check_states(self, to, &subjects);
                }
            }
            Step::Outages(from, to, link, snapshot) => {
                self.deliver_snapshot(from, to, link, *snapshot);
            }
            Step::Relink(one, other) => self.update_link(one, other),
            Step::Link(number, other, up) => {
                if up {
                    self.with_tracker(number, |tracker, _, _| {
                        tracker.on_reconnected(NodeNumber(other));
                    });
                }
                self.with_node(number, |node, now| node.link(now, NodeNumber(other), up));
            }
            Step::Join(number) => self.join(number),
            Step::Wake(number, at) => self.wake(number, at),
            Step::Resume(number) => self.resume(number),
            Step::Watchdog(number, boot) => self.step_watchdog(number, boot),
            Step::Freeze(number) => self.freeze(number),
            Step::MonitorOrder(number, boot, order) => {
                self.execute_monitor_order(number, boot, order);
            }
            Step::Monitors(number, incarnation, update)
                if is_current(self, number, incarnation) =>
            {
                if let ResourceUpdate::Failed(unit, why) = &update {
                    // On half of the hosts, failures count as found by a periodic check.
                    self.with_tracker(number, |tracker, _, scene| {
                        tracker.on_failure(scene, unit, why, number.is_multiple_of(2));
                    });
                }
                self.with_node(number, |node, now| node.on_monitor_event(now, update));
            }
            Step::Performed(number, incarnation, id, answer)
                if is_current(self, number, incarnation) =>
            {
                self.answer_order_step(number, id, answer);
            }
            Step::Attempt(number, incarnation, unit, serial)
                if is_current(self, number, incarnation) =>
            {
                self.make_attempt(number, &unit, serial);
            }
            Step::Found(number, incarnation) if is_current(self, number, incarnation) => {
                let found = self.hosts[&number].monitors.resources_to_report();
                self.with_node(number, |node, now| node.on_final_inventory(now, found));
                self.repeat_verdicts(number);
            }
            Step::Effect(sent) => self.execute_disk_command(sent),
            Step::Arbiter {
                number,
                id,
                message,
            } => {
                self.answer_arbiter(number, id, message);
                self.schedule_wake_up(number);
            }
            Step::Twin(id, message) => self.run_twin(id, message),
            Step::Mount(number, id) => self.poll_mount(number, id),
            Step::Disk {
                number,
                incarnation,
                slot,
                update,
            } if is_current(self, number, incarnation) => {
                self.deliver_disk_update(number, slot, update);
            }
            Step::DiskSearchDone {
                number,
                incarnation,
                slot,
                place,
            } if is_current(self, number, incarnation) => {
                self.finish_disk_search(number, slot, &place);
            }
            Step::Seat {
                number,
                incarnation,
                seat,
            } if is_current(self, number, incarnation) => {
                self.host(number).seat = seat;
            }
            Step::Log {
                number,
                incarnation,
                slot,
            } if is_current(self, number, incarnation) => {
                self.complete_first_job(number, slot);
            }
            Step::RetryRequest(ticket) => self.retry_request(ticket),
            Step::Libvirt(number) => self.step_libvirt(number),
            Step::Choose => self.choose_disks(),
            Step::DataDisks => self.poll_data_disks(),
            Step::Databases => self.poll_databases(),
            Step::Probe(number) => self.probe_gateway(number),
            Step::Roll => self.poll_roll(),
            Step::Power(step) => self.step_power(step),
            Step::Profile(number, incarnation, step) if is_current(self, number, incarnation) => {
                self.step_profile(number, step);
            }
            Step::Monitors(..)
            | Step::Profile(..)
            | Step::Performed(..)
            | Step::Attempt(..)
            | Step::Found(..)
            | Step::Disk { .. }
            | Step::DiskSearchDone { .. }
            | Step::Seat { .. }
            | Step::Log { .. } => {}
        }
    }

    /// Calls `change` on a node, executes its outputs, and runs the checkers.
    pub(super) fn with_node(&mut self, number: u8, change: impl FnOnce(&mut Node, Now)) {
        self.with_node_and_disks(number, |custody, node, now| {
            change(node, now);
            custody.settle(node, now);
        });
    }

    /// Like `with_node`, but also gives access to the quorum disk manager.
    pub(super) fn with_node_and_disks(
        &mut self,
        number: u8,
        change: impl FnOnce(&mut DiskManager, &mut Node, Now),
    ) {
        let now = self.time(number);
        let host = self.host(number);
        if let Some(node) = &mut host.node {
            change(&mut host.custody, node, now);
            host.has_booted = !node.has_passed_boot();
        }
        self.follow_owner_of_set(number);
        self.feed_arbiters(number);
        self.drain_manager_outputs(number);
        self.perform_order_steps(number);
        self.drive_profile(number);
        self.note_transition(number);
        Checkers::check_node(self, number);
        self.schedule_wake_up(number);
        self.poll_recorder(number);
    }

    // ------------------------------------------------------------------ time

    /// Schedules a wake-up for the host's next deadline.
    pub(super) fn schedule_wake_up(&mut self, number: u8) {
        let host = &self.hosts[&number];
        let Some(node) = &host.node else { return };
        let times = self.times_of(number).arbitration;
        let arbiter = host.slots.next_deadline(&times);
        let due = [node.next_deadline(), arbiter].into_iter().flatten().min();
        let Some(due) = due else { return };
        let at = host
            .clock
            .to_world_time(due)
            .max(self.now + WAKE_INTERVAL_MIN);
        if host.wakes_at.is_none_or(|wakes| at < wakes) {
            let late = if self.rng.chance(self.chances.late_timers) {
                let most = times.lateness.as_micros() / 2;
                Duration::from_micros(self.rng.below(u64::try_from(most).unwrap_or(0)))
            } else {
                Duration::ZERO
            };
            self.host(number).wakes_at = Some(at);
            self.queue.put(at + late, Step::Wake(number, at));
        }
    }

    fn wake(&mut self, number: u8, at: Instant) {
        let now = self.local_time(number);
        let host = self.host(number);
        if host.wakes_at != Some(at) {
            return; // the timers have been rescheduled
        }
        host.wakes_at = None;
        let due = host.node.as_ref().and_then(Node::next_deadline);
        self.poll_arbiters(number);
        if due.is_some_and(|due| due <= now) {
            self.with_node(number, Node::tick);
            let next = self.hosts[&number].node.as_ref();
            if next
                .and_then(Node::next_deadline)
                .is_some_and(|due| due <= now)
            {
                self.count("deadline stands still");
            }
        }
        // Save the replica only occasionally, so that a restart may find a stale file.
        if self.rng.chance(100) {
            self.host(number).save();
        }
        self.schedule_wake_up(number);
    }

    // ----------------------------------------------------------------- hosts

    /// Starts a host's service with the stored replica `file`. The service asks the monitors for
    /// their running resources.
    pub(super) fn start(&mut self, number: u8, file: DatabaseReplica) {
        let now = self.time(number);
        let (note, profile_guards) = (self.read_profile_note(number), self.profiles.guards);
        let (times, guards, started_at) = (self.times_of(number), self.guards, self.now);
        let absence_guards = self.absence_guards;
        let (uptime, power_guards) = (self.power.power_up(number, self.now), self.power.guards);
        let (node_limit, has_steps) = (self.node_limit, self.order_steps.are_enabled);
        let has_packets = !self.mesh_hosts.contains(&number);
        let stored = self.health_checks.stored_on(number);
        let is_plugged_in = !self.unplugged.contains(&number);
        let boot = self.fresh_boot(number);
        let host = self.host(number);
        host.incarnation += 1;
        host.init_disk_manager(guards.disks);
        host.checked = file.position();
        let origin = Origin {
            cluster: CLUSTER,
            me: NodeNumber(number),
            fingerprint: fingerprint(number),
            incarnation: incarnation_of(number, host.incarnation),
            times,
            by_signals: host.by_signals,
            replica: file.with_guards(guards.update),
            known: host.known.clone(),
            belongs: host.belongs,
        };
        let mut node = Node::new(origin, now).with_guards(guards);
        node.set_node_limit(node_limit);
        node.set_profile_guards(profile_guards);
        if host.has_booted {
            node.on_fresh_boot(now, boot);
        }
        if let Some(note) = note {
            node.restore_profile_note(now, note);
        }
        if has_steps {
            node.enable_steps();
        }
        if has_packets {
            node = node.with_packets();
        }
        node.set_network_working(now, is_plugged_in);
        node.set_host_uptime(now, uptime);
        node.set_power_guards(power_guards);
        node.set_absence_guards(absence_guards);
        node.verify_plans();
        for (unit, readiness) in stored {
            node.restore_readiness(unit, readiness);
        }
        // The monitors first finish the orders of the previous service.
        let (report_at, incarnation) = (host.monitors.busy_until, host.incarnation);
        let are_busy = report_at > Instant::ZERO && report_at >= started_at;
        if !are_busy {
            node.on_final_inventory(now, host.monitors.resources_to_report());
        }
        host.node = Some(node);
        host.tickets.clear();
        (host.wakes_at, host.started_at) = (None, started_at);
        (host.is_visibly_corrupt, host.has_bit_flip) = (false, false);
        if are_busy {
            self.queue.put(report_at, Step::Found(number, incarnation));
        } else {
            self.repeat_verdicts(number);
        }
        for other in self.hosts.keys().copied().collect::<Vec<_>>() {
            if other != number {
                self.schedule_link_update(number, other);
            }
        }
        self.with_node(number, |_, _| {});
    }

    /// Starts a node. A newly admitted node knows only the node numbers of its peers.
    pub(super) fn join(&mut self, number: u8) {
        let others = self.hosts.keys().filter(|other| **other != number);
        let known = others.filter(|other| self.is_cluster_node(**other));
        let known = known.map(|other| NodeNumber(*other)).collect();
        let host = self.host(number);
        host.known = known;
        if host.node.is_none() {
            self.count("machine joins");
            self.start_again(number);
        }
    }

    /// Starts a host's service with the latest version of its replica file.
    pub(super) fn start_again(&mut self, number: u8) {
        let file = self.hosts[&number].files.back().cloned();
        self.start(number, file.unwrap_or_default());
    }

    /// Terminates a host's service and leaves its groups running.
    pub(super) fn stop_service(&mut self, number: u8) {
        self.data_disks.on_service_end(number);
        let slots: Vec<_> = self.hosts[&number].slots.all.keys().copied().collect();
        for slot in slots {
            self.close_log(number, slot);
        }
        let host = self.host(number);
        (host.node, host.stalled_until, host.hung_at) = (None, None, None);
        host.held_back.clear();
        host.slots.on_service_end();
        host.incarnation += 1;
        if let Some(disk) = self.disk_of(number) {
            self.disks[disk].unit.lose_power();
        }
        self.note_transition(number);
        for other in self.hosts.keys().copied().collect::<Vec<_>>() {
            if other != number {
                self.update_link(number, other);
            }
        }
    }

    /// Kills a host, including its groups.
    pub(super) fn kill(&mut self, number: u8) {
        self.stop_service(number);
        let now = self.now;
        self.host(number).clock.go_on(now);
        self.host(number).monitors.on_host_death();
        self.host(number).slots.notes.clear();
        self.host(number).mount = None;
        self.host(number).has_booted = true;
        self.data_disks.on_host_death(number);
        self.power.on_host_death(number);
        self.poll_guest_workers();
        Checkers::check_groups(self);
    }

    /// Stalls a host's service for `span`. Its monitors keep running.
    pub(super) fn stall(&mut self, number: u8, span: Duration) {
        let (until, stalled_at) = (self.now + span, self.now);
        let host = self.host(number);
        if host.node.is_some() && host.stalled_until.is_none() {
            host.stalled_at = stalled_at;
            host.stalled_until = Some(until);
            self.schedule(span, Step::Resume(number));
        }
    }

    pub(super) fn resume(&mut self, number: u8) {
        let now = self.now;
        let times = self.times_of(number);
        let counts = times.heartbeat + times.arbitration.lateness;
        let host = self.host(number);
        if host.stalled_until.is_none_or(|until| until > now) {
            return;
        }
        host.stalled_until = None;
        host.silence
            .note_stall(now.saturating_since(host.stalled_at), counts);
        let held_back = std::mem::take(&mut host.held_back);
        self.resume_arbiters(number);
        for step in held_back {
            self.dispatch(step);
        }
        self.host(number).wakes_at = None;
        self.schedule_wake_up(number);
        Checkers::check_node(self, number);
    }

    // -------------------------------------------------------------- monitors

    pub(super) fn send_monitor_order(&mut self, number: u8, order: Order) {
        let takes = Duration::from_millis(1 + self.rng.below(20));
        let now = self.now;
        let takes = self.host(number).monitors.order_delay.unwrap_or(takes);
        self.inform_watchdog(number, &order, takes);
        let monitors = &mut self.host(number).monitors;
        if let Order::Prolong(until) = order {
            monitors.extend_lease(until);
        } else {
            monitors.busy_until = monitors.busy_until.max(now + takes);
            let (at, boot) = (monitors.busy_until, monitors.boot);
            self.queue.put(at, Step::MonitorOrder(number, boot, order));
        }
    }

    fn execute_monitor_order(&mut self, number: u8, boot: u64, order: Order) {
        let now = self.local_time(number);
        let monitors = &mut self.host(number).monitors;
        if monitors.boot != boot {
            return;
        }
        let starts = matches!(order, Order::Start(..));
        if let Order::Start(unit, _) = &order {
            Checkers::check_start_order(self, number, boot, unit);
        }
        let refusal = self.refuse_mount(number, &order);
        let update = refusal.or_else(|| self.host(number).monitors.execute(now, order));
        if starts {
            self.mount_quorum_disk(number);
        }
        self.flush_mount(number);
        self.send_monitor_updates(number, update);
        self.schedule_freeze(number);
    }

    pub(super) fn send_monitor_updates(
        &mut self,
        number: u8,
        update: impl IntoIterator<Item = ResourceUpdate>,
    ) {
        let incarnation = self.hosts[&number].incarnation;
        for update in update {
            if self.is_premature_online(&update) {
                continue;
            }
            self.trace(number, || format!("{update:?}"));
            self.schedule(Duration::ZERO, Step::Monitors(number, incarnation, update));
        }
        self.poll_guest_workers();
        Checkers::check_groups(self);
    }

    /// Returns the latest allowed local time at which a host's groups freeze.
    fn freeze_deadline(&self, number: u8) -> Option<Instant> {
        let (host, times) = (&self.hosts[&number], self.times_of(number));
        let stop = if host.by_signals {
            times.freeze_by_signals
        } else {
            times.freeze
        };
        host.monitors.lease_expiry().map(|until| until + stop)
    }

    fn schedule_freeze(&mut self, number: u8) {
        let Some(due) = self.freeze_deadline(number) else {
            return;
        };
        let host = self.host(number);
        if !std::mem::replace(&mut host.monitors.watched, true) {
            let at = host.clock.to_world_time(due).max(self.now);
            self.queue.put(at, Step::Freeze(number));
        }
    }

    fn freeze(&mut self, number: u8) {
        let now = self.local_time(number);
        let over = self.freeze_deadline(number).is_some_and(|due| now >= due);
        let monitors = &mut self.host(number).monitors;
        monitors.watched = false;
        if over {
            let update = monitors.freeze(now);
            self.count("frozen");
            self.send_monitor_updates(number, update);
        }
        self.schedule_freeze(number);
    }
}

/// Returns the unique incarnation ID for one start of a host's service.
pub(super) const fn incarnation_of(number: u8, start: u64) -> Incarnation {
    Incarnation((number as u64) << 32 | start)
}
