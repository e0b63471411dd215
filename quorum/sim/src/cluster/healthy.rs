//! A cluster of any size without random faults, on which single operations and losses are measured.

use super::World;
use super::checkers::Checkers;
use super::growth::Cost;
use super::initial_log::node_name;
use super::partitions::WARM_UP;
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::phases::run_recovery_phase;
use std::time::Duration;

/// Timeout for each measured operation.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Resolution of the measured times.
const RESOLUTION: Duration = Duration::from_millis(1);
/// Number of seconds over which idle traffic is averaged.
const IDLE_SECONDS: u64 = 3;

/// The reason why a measurement failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MeasureError {
    /// The named operation did not finish within a simulated minute.
    Timeout(&'static str),
    /// A checker reported this violation.
    Violation(String),
}

impl std::fmt::Display for MeasureError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Timeout(operation) => write!(f, "{operation} did not finish within a minute"),
            Self::Violation(violation) => f.write_str(violation),
        }
    }
}

impl std::error::Error for MeasureError {}

/// The datagrams per second in an idle cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IdlePackets {
    /// The datagrams that all nodes send.
    pub total: u64,
    /// The datagrams that the busiest member sends and receives.
    pub member: u64,
    /// The datagrams that the owner sends and receives.
    pub owner: u64,
}

/// A running cluster with the profile `default`, on hosts that have the cgroup freezer. Each
/// operation fails if it times out, or if a checker reports a violation.
pub struct HealthyCluster {
    world: World,
    groups: Vec<String>,
}

impl HealthyCluster {
    /// Starts a cluster, and waits until its groups run.
    pub fn start(nodes: u8, groups: usize) -> Result<Self, MeasureError> {
        Self::start_on(nodes, nodes, groups)
    }

    /// Like `start`, but only the first `nodes` of the hosts form the cluster.
    pub(super) fn start_on(hosts: u8, nodes: u8, groups: usize) -> Result<Self, MeasureError> {
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let clocks = vec![Clock::default(); usize::from(hosts)];
        let groups: Vec<String> = (0..groups).map(|index| format!("g{index}")).collect();
        let names: Vec<&str> = groups.iter().map(String::as_str).collect();
        let mut world = World::new(Mode::Persistent, times, &clocks, nodes, &names, 1);
        for host in world.hosts.values_mut() {
            host.by_signals = false;
        }
        for number in 1..=nodes {
            world.start_again(number);
        }
        let mut cluster = Self { world, groups };
        cluster.run(WARM_UP)?;
        cluster.measure("the start", Checkers::is_healthy)?;
        Ok(cluster)
    }

    /// Returns the owner's number, waiting for an owner if necessary.
    pub fn owner(&mut self) -> Result<u8, MeasureError> {
        self.wait_for("the takeover", World::owner)
    }

    /// Returns the quarter of the nodes that shares a rack with `node`.
    #[must_use]
    pub fn rack_of(&self, node: u8) -> Vec<u8> {
        self.world.rack_of(node)
    }

    /// Returns how often a node has frozen its groups.
    #[must_use]
    pub fn freezes(&self) -> u64 {
        self.world.counts.get("frozen").copied().unwrap_or(0)
    }

    /// Lets `span` pass.
    pub fn run(&mut self, span: Duration) -> Result<(), MeasureError> {
        self.world.run(span);
        self.check()
    }

    /// Measures the traffic while nothing happens.
    pub fn idle_packets(&mut self) -> Result<IdlePackets, MeasureError> {
        let (owner, sent_before) = (self.owner()?, self.world.datagrams);
        for host in self.world.hosts.values_mut() {
            host.packets = 0;
        }
        self.run(Duration::from_secs(IDLE_SECONDS))?;
        let hosts = &self.world.hosts;
        let members = hosts.iter().filter(|(number, _)| **number != owner);
        let busiest = members.map(|(_, host)| host.packets).max();
        Ok(IdlePackets {
            total: (self.world.datagrams - sent_before) / IDLE_SECONDS,
            member: busiest.unwrap_or(0) / IDLE_SECONDS,
            owner: hosts[&owner].packets / IDLE_SECONDS,
        })
    }

    /// Returns the bytes that nodes send over their connections during `operation`.
    pub fn count_bytes<T>(
        &mut self,
        operation: impl FnOnce(&mut Self) -> Result<T, MeasureError>,
    ) -> Result<usize, MeasureError> {
        self.world.message_bytes = Some(0);
        operation(self)?;
        Ok(self.world.message_bytes.take().unwrap_or(0))
    }

    /// Invites `joiner`, the first host outside the cluster, and waits until it may run groups.
    pub(super) fn join(&mut self, joiner: u8) -> Result<Cost, MeasureError> {
        let owner = self.owner()?;
        self.world.invite(owner);
        self.measure("a join", |world| {
            let node = world.hosts[&joiner].node.as_ref();
            node.is_some_and(|node| node.lease().acts(world.local_time(joiner)))
        })
    }

    /// Requests a change on `node`, and waits until every node has applied it.
    pub(super) fn write(&mut self, node: u8) -> Result<Cost, MeasureError> {
        let before = self.world.checkers.everywhere;
        self.world.request_write(node);
        self.measure("a change", |world| world.checkers.everywhere > before)
    }

    /// Moves the first group to `node`.
    pub fn move_group_to(&mut self, node: u8) -> Result<Cost, MeasureError> {
        let group = self.groups.first().cloned().unwrap_or_default();
        let verb = Verb::MoveGroup {
            group: group.clone(),
            to: Some(node_name(node)),
        };
        self.world.request_change(node, verb);
        self.measure("a move", |world| world.hosts[&node].monitors.runs(&group))
    }

    /// Cuts the power of `nodes`, and waits until there is an owner and all groups run again.
    pub fn lose(&mut self, nodes: &[u8]) -> Result<Cost, MeasureError> {
        for node in nodes {
            self.world.kill(*node);
        }
        let groups = self.groups.len();
        self.measure("a failover", |world| {
            // Counting is enough, because a checker reports any group that runs twice.
            let hosts = world.hosts.values();
            let running = hosts.flat_map(|host| host.monitors.running());
            world.owner().is_some() && running.count() == groups
        })
    }

    /// Makes the quorum disk unresponsive for `span`.
    pub fn pause_disk(&mut self, span: Duration) -> Result<(), MeasureError> {
        self.world.silent.extend(self.world.host_numbers());
        self.run(span)?;
        self.world.end_disk_outages();
        Ok(())
    }

    fn measure(
        &mut self,
        operation: &'static str,
        is_done: impl Fn(&World) -> bool,
    ) -> Result<Cost, MeasureError> {
        let (messages, began) = (self.world.messages, self.world.now);
        self.wait_for(operation, |world| is_done(world).then_some(()))?;
        Ok(Cost {
            messages: self.world.messages - messages,
            took: self.world.now.saturating_since(began),
        })
    }

    fn wait_for<T>(
        &mut self,
        operation: &'static str,
        result: impl Fn(&World) -> Option<T>,
    ) -> Result<T, MeasureError> {
        let result = run_recovery_phase(&mut self.world, TIMEOUT, RESOLUTION, result);
        self.check()?;
        result.ok_or(MeasureError::Timeout(operation))
    }

    fn check(&self) -> Result<(), MeasureError> {
        let violation = self.world.checkers.violations.first().cloned();
        violation.map(MeasureError::Violation).map_or(Ok(()), Err)
    }
}
