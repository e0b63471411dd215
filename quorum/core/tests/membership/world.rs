//! A small cluster with a simple, correct disk and independent clocks, for scripts and random
//! schedules.
//!
//! Each node runs the production membership machine. Everything else is the simplest model that
//! follows the rules:
//!
//! * **The disk** lets one node write. A challenger registers, and takes the disk if its
//!   registration survives a full wait. A clean round removes the registration.
//! * **The log** is a single list. An owner's write becomes durable shortly afterwards if that
//!   owner still holds the disk.
//! * **One group**, G, runs where the log assigns it. A monitor freezes G at time q after the end
//!   of the last lease it received, even if its service is stalled or dead.
//!
//! After every step, `checks::all` verifies the lease invariants.

mod order;

use super::checks;
use quorum_core::Instant;
use quorum_core::ids::{ClusterId, Epoch, Incarnation, NodeNumber, Position};
use quorum_core::membership::{
    Datagram, DiskStatusUpdate, Guards, Membership, NodeStanding, Output,
};
use quorum_core::times::ClusterTimes;
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) const STEP: Duration = Duration::from_millis(1);
/// Time from `Held` until the owner has read and claimed the log.
const LOG_REPLAY_TIME: Duration = Duration::from_millis(100);

/// The content of a log record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecordKind {
    Epoch,
    Data,
    /// Assigns the test group G to this node.
    Assign(u8),
    Release,
    Admit(u8),
    Known(u8),
    Expel(u8),
    /// Removes an expelled node whose leases have all expired.
    Forget(u8),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Record {
    pub(crate) position: Position,
    pub(crate) what: RecordKind,
}

/// The state of a node's arbiter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Arbiter {
    Idle,
    /// Register-only mode. Contains the local time of the registration, or `None` if the node has
    /// not registered yet.
    InLine(Option<Instant>),
    /// Registered at this local time.
    Registered(Instant),
    /// About to inspect the disk, either to contend for ownership or to regain ownership after the
    /// disk stopped responding.
    Inspecting,
    Owner {
        proof: Instant,
        next: Instant,
    },
}

/// The group's state in a node's monitor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MonitoredGroup {
    /// The length of the log up to the assignment.
    pub(crate) assigned: usize,
    /// The last lease expiry that the monitor received, in local time.
    pub(crate) until: Instant,
    pub(crate) frozen: bool,
}

/// An owner's state outside the membership machine.
#[derive(Clone, Default, Debug)]
pub(crate) struct OwnerState {
    /// The local time at which the log replay completes.
    replayed_at: Option<Instant>,
    /// The record being written, and its completion time.
    writing: Option<(Record, Duration)>,
    /// For each log length, the time until which each node may still serve older state.
    waits: BTreeMap<usize, BTreeMap<u8, Instant>>,
    begins_epoch: bool,
}

pub(crate) struct Host {
    pub(crate) clock: Clock,
    pub(crate) incarnations: u64,
    pub(crate) service: Option<Membership>,
    /// Number of log records applied to the host's replica.
    pub(crate) applied: usize,
    pub(crate) arbiter: Arbiter,
    /// The end of the service's stall. Monitors keep running during a stall.
    pub(crate) stalled_until: Duration,
    pub(crate) running: Option<MonitoredGroup>,
    pub(crate) owner_state: OwnerState,
    inbox: Vec<(u8, Datagram)>,
}

#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) holder: Option<u8>,
    pub(crate) parked: bool,
    pub(crate) registered: BTreeSet<u8>,
    /// The nodes to which the disk does not respond.
    pub(crate) silent: BTreeSet<u8>,
}

pub(crate) struct World {
    pub(crate) now: Duration,
    pub(crate) times: ClusterTimes,
    pub(crate) guards: Guards,
    pub(crate) hosts: BTreeMap<u8, Host>,
    pub(crate) disk: Disk,
    pub(crate) log: Vec<Record>,
    in_flight: BTreeMap<(Duration, u64), (u8, u8, Datagram)>,
    messages_sent: u64,
    /// The cut links, as (sender, receiver).
    pub(crate) cut: BTreeSet<(u8, u8)>,
    /// Whether arbiters obey orders to register without taking the disk.
    pub(crate) has_line: bool,
    /// Message delays, by (sender, receiver).
    pub(crate) slow: BTreeMap<(u8, u8), Duration>,
    /// The nodes whose replication is paused.
    pub(crate) lags: BTreeSet<u8>,
    /// Message loss rate, per thousand. `delay` is the maximum message delay.
    pub(crate) loss: u64,
    pub(crate) delay: Duration,
    pub(crate) rng: Rng,
    /// Number of log records acknowledged to writers as applied on every node.
    pub(crate) everywhere: usize,
    /// The assignments whose nodes have confirmed a requested stop.
    pub(crate) stopped: BTreeSet<usize>,
    pub(crate) timeline: Vec<String>,
    pub(crate) violations: Vec<String>,
    /// Event counters, by name.
    pub(crate) counts: BTreeMap<String, u64>,
}

impl World {
    pub(crate) fn new(times: ClusterTimes, guards: Guards, seed: u64) -> Self {
        Self {
            now: Duration::ZERO,
            times,
            guards,
            hosts: BTreeMap::new(),
            disk: Disk::default(),
            log: Vec::new(),
            in_flight: BTreeMap::new(),
            messages_sent: 0,
            cut: BTreeSet::new(),
            has_line: false,
            slow: BTreeMap::new(),
            lags: BTreeSet::new(),
            loss: 0,
            delay: STEP,
            rng: Rng(seed),
            everywhere: 0,
            stopped: BTreeSet::new(),
            timeline: Vec::new(),
            violations: Vec::new(),
            counts: BTreeMap::new(),
        }
    }

    /// Adds a founding node of the cluster.
    pub(crate) fn add_founding_node(&mut self, number: u8, clock: Clock) {
        self.log.push(Record {
            position: Position {
                epoch: Epoch(0),
                place: self.log.len() as u64 + 1,
            },
            what: RecordKind::Known(number),
        });
        self.add_host(number, clock);
        for host in self.hosts.values_mut() {
            host.applied = self.log.len();
        }
        self.everywhere = self.log.len();
    }

    /// Adds a host without recording it in the log.
    pub(crate) fn add_host(&mut self, number: u8, clock: Clock) {
        let host = Host {
            clock,
            incarnations: 0,
            service: None,
            applied: self.log.len(),
            arbiter: Arbiter::Idle,
            stalled_until: Duration::ZERO,
            running: None,
            owner_state: OwnerState::default(),
            inbox: Vec::new(),
        };
        self.hosts.insert(number, host);
    }

    pub(crate) fn count(&mut self, what: &str) {
        *self.counts.entry(what.into()).or_default() += 1;
    }

    pub(crate) fn trace(&mut self, number: u8, text: &str) {
        let at = self.now.as_millis();
        self.timeline.push(format!("{at:>6} ms  {number}: {text}"));
    }

    /// Returns the time on the node's clock.
    pub(crate) fn local_time(&self, number: u8) -> Instant {
        self.hosts[&number]
            .clock
            .to_local_time(Instant::since_zero(self.now))
    }

    /// Returns the nodes according to the first `length` log records.
    fn nodes(&self, length: usize) -> BTreeMap<NodeNumber, NodeStanding> {
        let mut nodes = BTreeMap::new();
        for record in &self.log[..length] {
            let admitted = record.position;
            let _before = match record.what {
                RecordKind::Known(node) => nodes.insert(NodeNumber(node), NodeStanding::Full),
                RecordKind::Admit(node) => {
                    nodes.insert(NodeNumber(node), NodeStanding::New { admitted })
                }
                RecordKind::Expel(node) => nodes.insert(NodeNumber(node), NodeStanding::Expelled),
                RecordKind::Forget(node) => nodes.remove(&NodeNumber(node)),
                RecordKind::Epoch
                | RecordKind::Data
                | RecordKind::Assign(_)
                | RecordKind::Release => None,
            };
        }
        nodes
    }

    /// Returns the placement of group G according to the first `length` log records. The result
    /// holds the log's length when G was last assigned, the assigned node, and whether G has been
    /// released since.
    pub(crate) fn placement(&self, length: usize) -> Option<(usize, u8, bool)> {
        let mut last = None;
        for (index, record) in self.log[..length].iter().enumerate() {
            match (record.what, &mut last) {
                (RecordKind::Assign(node), _) => last = Some((index + 1, node, false)),
                (RecordKind::Release, Some((_, _, released))) => *released = true,
                _ => {}
            }
        }
        last
    }

    /// Starts a node's service with a replica that holds `copy` log records.
    pub(crate) fn start(&mut self, number: u8, copy: usize) {
        let now = self.local_time(number);
        let nodes = self.nodes(copy);
        let position = copy.checked_sub(1).map(|last| self.log[last].position);
        let (times, guards) = (self.times, self.guards);
        if let Some(host) = self.hosts.get_mut(&number) {
            host.incarnations += 1;
            let incarnation = Incarnation(u64::from(number) << 32 | host.incarnations);
            let cluster = ClusterId([7; 16]);
            let mut service = Membership::new(cluster, NodeNumber(number), incarnation, times, now)
                .with_guards(guards);
            service.set_nodes(now, &nodes);
            service.applied(now, position.unwrap_or(Position::START));
            host.service = Some(service);
            (host.applied, host.arbiter, host.owner_state) =
                (copy, Arbiter::Idle, OwnerState::default());
            host.inbox.clear();
        }
        self.disk.registered.remove(&number);
    }

    /// Terminates a node's service and leaves its group running.
    pub(crate) fn terminate_service(&mut self, number: u8) {
        if let Some(host) = self.hosts.get_mut(&number) {
            (host.service, host.arbiter) = (None, Arbiter::Idle);
            host.stalled_until = Duration::ZERO;
        }
    }

    /// Kills a host, including its group.
    pub(crate) fn kill(&mut self, number: u8) {
        self.terminate_service(number);
        if let Some(host) = self.hosts.get_mut(&number) {
            (host.running, host.owner_state) = (None, OwnerState::default());
        }
    }

    pub(crate) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while self.now < end && self.violations.is_empty() {
            self.step();
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        while let Some(entry) = self.in_flight.first_entry() {
            if entry.key().0 > self.now {
                break;
            }
            let (from, to, datagram) = entry.remove();
            if let Some(host) = self
                .hosts
                .get_mut(&to)
                .filter(|host| host.service.is_some())
            {
                host.inbox.push((from, datagram));
            }
        }
        for number in self.hosts.keys().copied().collect::<Vec<_>>() {
            self.freeze_group_if_due(number);
            if self.hosts[&number].service.is_some()
                && self.now >= self.hosts[&number].stalled_until
            {
                self.step_node(number);
            }
        }
        checks::check_invariants(self);
    }

    /// Calls `change` on the node's membership machine, if the service is running.
    pub(crate) fn with_membership(
        &mut self,
        number: u8,
        change: impl FnOnce(&mut Membership, Instant),
    ) {
        let now = self.local_time(number);
        if let Some(service) = self.running_membership(number) {
            change(service, now);
        }
        self.drain(number);
    }

    fn running_membership(&mut self, number: u8) -> Option<&mut Membership> {
        self.hosts.get_mut(&number)?.service.as_mut()
    }

    /// Runs one iteration of a node's main loop: inbox, timers, disk, replica and group.
    fn step_node(&mut self, number: u8) {
        let now = self.local_time(number);
        let inbox = self
            .hosts
            .get_mut(&number)
            .map(|host| std::mem::take(&mut host.inbox));
        for (from, datagram) in inbox.unwrap_or_default() {
            let bytes = datagram.to_bytes();
            let datagram = Datagram::from_bytes(&bytes).expect("what was sent is read");
            self.with_membership(number, |service, now| {
                service.received(now, NodeNumber(from), &datagram);
            });
        }
        let due = self
            .running_membership(number)
            .and_then(|service| service.next_deadline());
        if due.is_some_and(|due| due <= now) {
            self.with_membership(number, Membership::tick);
        }
        self.arbitrate(number, now);
        self.step_owner(number, now);
        self.advance_replica(number);
        self.reconcile_group(number, now);
    }

    fn drain(&mut self, number: u8) {
        while let Some(output) = self
            .running_membership(number)
            .and_then(Membership::poll_output)
        {
            match output {
                Output::Send { to, datagram } => self.send_datagram(number, to.0, datagram),
                Output::Contend { forms } => {
                    self.count("contend");
                    self.trace(
                        number,
                        if forms {
                            "contends, to form"
                        } else {
                            "contends"
                        },
                    );
                    let in_line = match self.hosts[&number].arbiter {
                        Arbiter::InLine(since) => since,
                        Arbiter::Idle
                        | Arbiter::Registered(_)
                        | Arbiter::Inspecting
                        | Arbiter::Owner { .. } => None,
                    };
                    let arbiter = in_line.map_or(Arbiter::Inspecting, Arbiter::Registered);
                    self.set_arbiter(number, arbiter);
                }
                Output::StandInLine => {
                    self.count("in line");
                    if self.has_line {
                        self.set_arbiter(number, Arbiter::InLine(None));
                    }
                }
                Output::Withdraw => {
                    let contends = matches!(
                        self.hosts[&number].arbiter,
                        Arbiter::Inspecting | Arbiter::Registered(_)
                    );
                    if contends {
                        self.count("withdraw");
                        self.trace(number, "withdraws");
                    }
                    self.disk.registered.remove(&number);
                    self.set_arbiter(number, Arbiter::Idle);
                }
                Output::Park => self.park(number),
                Output::GiveBack => self.release_outdated_disk(number),
                Output::Prove => {
                    self.count("prove");
                    self.trace(number, "proves at once");
                    let now = self.local_time(number);
                    if let Arbiter::Owner { proof, .. } = self.hosts[&number].arbiter {
                        self.set_arbiter(number, Arbiter::Owner { proof, next: now });
                    }
                }
                Output::BeginEpoch { above } => {
                    self.trace(number, &format!("begins an epoch above {above}"));
                    if let Some(host) = self.hosts.get_mut(&number) {
                        host.owner_state.begins_epoch = true;
                    }
                }
                Output::Known { node } => {
                    self.trace(number, &format!("all know {}", node.0));
                    self.begin_write(number, RecordKind::Known(node.0));
                }
                Output::Event(event) => {
                    let text = super::words::describe_event(&event);
                    self.count(text.split(' ').next().unwrap_or_default());
                    self.trace(number, &text);
                }
                other => self.trace(number, &format!("{other:?}")),
            }
        }
    }

    fn set_arbiter(&mut self, number: u8, arbiter: Arbiter) {
        if let Some(host) = self.hosts.get_mut(&number) {
            host.arbiter = arbiter;
        }
    }

    fn send_datagram(&mut self, from: u8, to: u8, datagram: Datagram) {
        let lost = self.loss > 0 && self.rng.chance(self.loss);
        if lost || self.cut.contains(&(from, to)) {
            return;
        }
        let steps = u64::try_from(self.delay.as_millis()).unwrap_or(1);
        let delay = STEP * (1 + u32::try_from(self.rng.below(steps)).unwrap_or(0));
        let delay = self.slow.get(&(from, to)).copied().unwrap_or(delay);
        self.messages_sent += 1;
        self.in_flight
            .insert((self.now + delay, self.messages_sent), (from, to, datagram));
    }

    /// Makes the owner park the disk.
    pub(crate) fn park(&mut self, number: u8) {
        if self.disk.holder != Some(number) || self.disk.silent.contains(&number) {
            return;
        }
        self.count("park");
        self.trace(number, "parks");
        self.disk.parked = true;
        self.set_arbiter(number, Arbiter::Idle);
        if let Some(host) = self.hosts.get_mut(&number) {
            host.owner_state = OwnerState::default();
        }
        self.with_membership(number, |service, now| {
            service.on_disk_update(now, DiskStatusUpdate::Parked);
        });
    }

    /// Makes the owner release a disk that is no longer the quorum disk.
    fn release_outdated_disk(&mut self, number: u8) {
        self.count("give back");
        self.trace(number, "gives the disk back");
        self.disk.holder = self.disk.holder.filter(|holder| *holder != number);
        self.set_arbiter(number, Arbiter::Idle);
        if let Some(host) = self.hosts.get_mut(&number) {
            host.owner_state = OwnerState::default();
        }
    }

    /// Runs one step of the node's arbiter. A command completes instantly or not at all.
    fn arbitrate(&mut self, number: u8, now: Instant) {
        let times = self.times.arbitration;
        let silent = self.disk.silent.contains(&number);
        match self.hosts[&number].arbiter {
            Arbiter::Owner { proof, .. } if now.saturating_since(proof) >= times.self_stop => {
                self.set_arbiter(number, Arbiter::Idle);
                self.trace(number, "its disk is silent");
                self.count("silent");
                if let Some(host) = self.hosts.get_mut(&number) {
                    host.owner_state = OwnerState::default();
                }
                self.with_membership(number, |service, now| {
                    service.on_disk_update(now, DiskStatusUpdate::Silent);
                });
            }
            Arbiter::Owner { next, .. } if now >= next && !silent => {
                if self.disk.holder == Some(number) && !self.disk.parked {
                    self.disk.registered.clear();
                    let next = now + times.defend_interval;
                    self.set_arbiter(number, Arbiter::Owner { proof: now, next });
                    self.with_membership(number, |service, now| {
                        service.on_disk_update(now, DiskStatusUpdate::Proved { proof: now });
                    });
                } else {
                    self.set_arbiter(number, Arbiter::Idle);
                    self.trace(number, "is deposed");
                    self.count("deposed");
                    if let Some(host) = self.hosts.get_mut(&number) {
                        host.owner_state = OwnerState::default();
                    }
                    self.with_membership(number, |service, now| {
                        service.on_disk_update(now, DiskStatusUpdate::Lost);
                    });
                }
            }
            Arbiter::InLine(None) if !silent => {
                self.disk.registered.insert(number);
                self.set_arbiter(number, Arbiter::InLine(Some(now)));
            }
            Arbiter::Inspecting if !silent => {
                if self.disk.holder == Some(number) && !self.disk.parked {
                    self.take_disk(number, now, now, false);
                } else if self.disk.parked && !self.is_writing(self.disk.holder) {
                    self.take_disk(number, now, now, true);
                } else {
                    self.disk.registered.insert(number);
                    self.set_arbiter(number, Arbiter::Registered(now));
                }
            }
            Arbiter::Registered(since) if !silent => {
                if !self.disk.registered.contains(&number) {
                    self.set_arbiter(number, Arbiter::Inspecting);
                } else if now.saturating_since(since) > times.challenge_wait {
                    self.take_disk(number, now, since, false);
                }
            }
            Arbiter::Owner { .. }
            | Arbiter::Idle
            | Arbiter::InLine(_)
            | Arbiter::Inspecting
            | Arbiter::Registered(_) => {}
        }
    }

    fn is_writing(&self, node: Option<u8>) -> bool {
        let host = node.and_then(|node| self.hosts.get(&node));
        host.is_some_and(|host| host.owner_state.writing.is_some())
    }

    fn take_disk(&mut self, number: u8, now: Instant, earlier_until: Instant, after_mark: bool) {
        self.count("held");
        self.trace(
            number,
            if after_mark {
                "holds the parked disk"
            } else {
                "holds the disk"
            },
        );
        (self.disk.holder, self.disk.parked) = (Some(number), false);
        self.disk.registered.clear();
        let next = now + self.times.arbitration.defend_interval;
        self.set_arbiter(number, Arbiter::Owner { proof: now, next });
        if let Some(host) = self.hosts.get_mut(&number) {
            host.owner_state = OwnerState {
                replayed_at: Some(now + LOG_REPLAY_TIME),
                ..OwnerState::default()
            };
        }
        let update = DiskStatusUpdate::Held {
            earlier_until,
            after_mark,
            proof: now,
        };
        self.with_membership(number, |service, now| service.on_disk_update(now, update));
    }
}
