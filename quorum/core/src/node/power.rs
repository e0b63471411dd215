//! Connects [power fencing](crate::power) to membership, the log and the driver.

use super::{Node, Now, Output};
use crate::Instant;
use crate::change::{Verb, code};
use crate::database::{Database, Refusal};
use crate::ids::{Epoch, NodeNumber};
use crate::placement;
use crate::power::{
    AUTHOR, AgentResult, Agents, Attendance, Checks, Confirmation, Facts, Fencer, Guard, Guards,
    Record, Restriction,
};
use crate::views::{self, Edit, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Longest interval between two evaluations, in a cluster that uses power fencing.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the owner's machine must have been up before it fences a node by its own decision.
const UPTIME_MIN: Duration = Duration::from_mins(5);
/// How long a machine may keep running after its device has reported "off".
const POWER_DOWN_MAX: Duration = Duration::from_secs(5);
/// How long the fencing of a node waits for the outcome of an `off` during which it vanished.
const VICTIM_WAIT_MAX: Duration = Duration::from_secs(90);

/// A node's state for power fencing.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct PowerState {
    pub(super) agents: Agents,
    pub(super) checks: Checks,
    pub(super) fencers: BTreeMap<NodeNumber, Fencer>,
    /// When the next evaluation is due, or `None` if the cluster does not use power fencing.
    pub(super) due: Option<Instant>,
    /// The epoch in which this node may fence others.
    epoch: Option<Epoch>,
    /// When the agents of all earlier epochs are certain to have ended.
    earlier_agents_end: Instant,
    /// How long the machine had been up when the service started.
    uptime_at_start: Duration,
    /// The nodes that host a disk, by the disk's world-wide name.
    disk_hosts: BTreeMap<String, NodeNumber>,
    /// Whether this node has handed the disk over because of the open request against it.
    has_handed_over: bool,
}

impl Node {
    /// Handles the end of a fence agent.
    pub fn on_agent_result(&mut self, now: Now, run: u64, result: AgentResult) {
        self.power.agents.on_result(run, result);
        self.power.due = Some(now.at);
        self.propagate_outputs(now);
    }

    /// Sets how long this machine has been up. The default is the age of the service.
    pub const fn set_host_uptime(&mut self, now: Now, uptime: Duration) {
        self.power.uptime_at_start = uptime.saturating_sub(now.at.saturating_since(self.started));
    }

    /// Sets the nodes that host a disk, by the disk's world-wide name.
    pub fn set_disk_hosts(&mut self, hosts: BTreeMap<String, NodeNumber>) {
        self.power.disk_hosts = hosts;
    }

    /// Replaces the guards of power fencing, to test that a disabled guard is detected.
    pub const fn set_power_guards(&mut self, guards: Guards) {
        self.power.agents.guards = guards;
    }

    /// Returns why `node` has not been switched off yet. Only the owner knows.
    #[must_use]
    pub fn fencing_obstacle(&self, node: NodeNumber) -> Option<&str> {
        self.power.fencers.get(&node)?.obstacle()
    }
}

impl Node {
    /// Passes the open fencing requests in `views` to membership.
    pub(super) fn pass_fencing_requests(&mut self, now: Now, views: &Views) {
        let nodes = views.nodes.values();
        let blocks = self
            .power
            .agents
            .guards
            .stands(Guard::OpenRequestBlocksLease);
        let fenced = nodes.filter(|node| blocks && node.power.request.is_some());
        let fenced: BTreeSet<NodeNumber> = fenced.map(|node| node.number).collect();
        self.power.has_handed_over &= fenced.contains(&self.me);
        self.membership.set_fenced(fenced);
        if self.membership.is_fenced(self.me) {
            self.pass_lease_to_runner(now);
        }
        if views.nodes.values().any(uses_power) {
            self.power.due = Some(now.at);
        }
    }

    /// Renews the agents' lease, and advances fencing and checks if they are due.
    pub(super) fn drive_power(&mut self, now: Now) {
        let Some(due) = self.power.due else { return };
        let may_fence =
            self.may_change_membership(now.at) && self.term.is_some_and(|term| !term.parks);
        let epoch = may_fence.then_some(self.views.position.epoch);
        let is_new_epoch = std::mem::replace(&mut self.power.epoch, epoch) != epoch;
        if is_new_epoch {
            for mut fencer in std::mem::take(&mut self.power.fencers).into_values() {
                fencer.abandon(&mut self.power.agents);
            }
            let lease = self.times.with_drift_margin(self.times.lease);
            self.power.earlier_agents_end = now.at + lease + self.times.stop(true);
        }
        // An owner's agents rely on its own proof only, never on a grant from its successor.
        let proved_at = self.membership.proved_at();
        let until = proved_at.map_or(self.lease.runs_until, |at| at + self.times.lease);
        self.power.agents.allow_until(until);
        if is_new_epoch || now.at >= due {
            let is_used = self.views().nodes.values().any(uses_power);
            if may_fence {
                self.advance_fencers(now);
            }
            self.check_power_devices(now);
            self.power.due = is_used.then(|| self.next_power_deadline(now.at));
        }
        while let Some(output) = self.power.agents.poll_output() {
            self.push(Output::Power(Box::new(output)));
        }
    }

    fn next_power_deadline(&self, now: Instant) -> Instant {
        let timers = self.power.fencers.values().filter_map(Fencer::deadline);
        let timers = timers.chain(self.next_lease_expiry(now));
        (timers.filter(|at| *at > now)).fold(now + POLL_INTERVAL, Instant::min)
    }

    fn advance_fencers(&mut self, now: Now) {
        let nodes = self.views().nodes.clone();
        let PowerState {
            fencers, agents, ..
        } = &mut self.power;
        let mut nodes: Vec<&views::Node> = nodes.values().filter(|one| uses_power(one)).collect();
        let is_gone = |number: &NodeNumber| nodes.iter().all(|node| node.number != *number);
        for (_, mut fencer) in fencers.extract_if(.., |number, _| is_gone(number)) {
            fencer.abandon(agents);
        }
        // The oldest round gets a free agent first, so that dead devices cannot starve the others.
        nodes.sort_by_key(|node| {
            let since = fencers.get(&node.number).and_then(Fencer::busy_since);
            since.unwrap_or(now.at)
        });
        let mut seen = self.node_facts(now.at);
        let has_stranded_groups = |node: &&views::Node| {
            seen.is_certainly_stopped(&node.name)
                && self.views().index.group_count_on(&node.name) > 0
        };
        let stranded = nodes.iter().copied().filter(has_stranded_groups);
        let stranded = Vec::from_iter(stranded.flat_map(|node| self.views().groups_on(&node.name)));
        if !stranded.is_empty() {
            seen = self.planner_input_about(now.at, self.views(), &stranded);
        }
        let attendance = self.attendance(&seen);
        for node in nodes {
            self.advance_fencer(now, node, &seen, &attendance);
        }
        self.hand_over_if_fenced(&seen);
    }

    fn attendance(&self, seen: &placement::Facts) -> Attendance {
        let mut attendance = Attendance::default();
        for node in self.views().nodes.values().filter(|node| !node.evicted) {
            let confirmed = node.power.request.and_then(|request| request.confirmed);
            let is_switched =
                !node.power.sent.is_empty() || confirmed == Some(Confirmation::Device);
            if self.is_reachable(node.number) {
                attendance
                    .present
                    .extend(seen.is_member(&node.name).then_some(node.number));
            } else if !is_switched && !node.leaving {
                attendance.missing.insert(node.number);
            }
        }
        attendance
    }

    /// Returns whether `node` has recently vanished during an `off` that may have missed its target.
    fn may_be_victim(&self, now: Instant, node: NodeNumber) -> bool {
        let may_have_hit = |target: &views::Node| {
            let power = &target.power;
            !power.is_confirmed_off()
                && power.unresolved().any(|(method, sent)| {
                    sent.bystanders.contains(&node)
                        && (self.is_reachable(target.number) || !power.is_proven(method))
                })
        };
        self.peer(node)
            .is_some_and(|peer| !peer.heard && now < peer.since + VICTIM_WAIT_MAX)
            && self.views().nodes.values().any(may_have_hit)
    }

    fn advance_fencer(
        &mut self,
        now: Now,
        durable: &views::Node,
        seen: &placement::Facts,
        attendance: &Attendance,
    ) -> Option<()> {
        let newest = self.local_replica.ordering()?.newest().reader_snapshot();
        let node = newest.views().nodes.get(&durable.name)?;
        let waits = self
            .power
            .agents
            .guards
            .stands(Guard::RequestIsDurableFirst);
        if waits && node.power != durable.power {
            return None;
        }
        let (name, lease_is_over) = (&node.name, seen.is_certainly_stopped(&node.name));
        let facts = Facts {
            now: now.at,
            wall_ms: now.clock.wall_ms,
            next: newest.position().next(),
            silence_within: self.silence_within(),
            node,
            noticed_within: self.times.member_loss_timeout() * 2,
            attendance,
            is_deaf: node.number != self.me && !self.membership.is_heard_by(node.number),
            is_owner: node.number == self.me,
            is_reachable: self.is_reachable(node.number),
            incarnation: self
                .others()
                .find(|peer| peer.node == node.number)
                .and_then(|peer| peer.incarnation),
            is_member: seen.is_member(name),
            has_groups: newest.views().index.group_count_on(name) > 0,
            lease_is_over,
            is_awaited: lease_is_over
                && !node.power.is_confirmed_off()
                && !seen
                    .groups_awaiting_power_off(&newest, now.clock, name)
                    .is_empty(),
            restriction: self.fencing_restriction(now.at, newest.views(), node, seen),
        };
        let fencer = self.power.fencers.entry(node.number);
        let fencer = fencer.or_insert_with(|| Fencer::new(self.power.earlier_agents_end));
        let record = fencer.advance(&facts, &mut self.power.agents)?;
        self.log_fencing_record(now, &newest, node, &record);
        Some(())
    }

    /// Appends the record. If the log is overloaded, the fencer repeats its work later.
    fn log_fencing_record(
        &mut self,
        now: Now,
        newest: &Database,
        node: &views::Node,
        record: &Record,
    ) {
        let mut edit = Edit::new(newest);
        let reason = record.write(&mut edit, newest.views(), node);
        let effects = edit.into_effects();
        if let Some(ordering) = self
            .local_replica
            .ordering()
            .filter(|_| !effects.is_empty())
        {
            ordering.append_automatic_change(now.clock.wall_ms, AUTHOR, reason, effects);
        }
    }

    fn fencing_restriction(
        &self,
        now: Instant,
        newest: &Views,
        node: &views::Node,
        seen: &placement::Facts,
    ) -> Option<Restriction> {
        let guards = self.power.agents.guards;
        if self.membership.is_fenced(self.me) && guards.stands(Guard::FencedOwnerFencesNobody) {
            return Some(Restriction::OwnerIsFenced);
        }
        if !self.has_quorum_without(newest, node.number) {
            return Some(Restriction::HostsQuorum);
        }
        // The remaining rules limit the owner's own judgement, not an operator's.
        if node.power.demand.is_some() {
            return None;
        }
        if self.may_be_victim(now, node.number) {
            return Some(Restriction::MayBeVictim);
        }
        let nodes = self.views().nodes.values().filter(|node| !node.evicted);
        let members = nodes.clone().filter(|node| seen.is_member(&node.name));
        if members.count() * 2 < nodes.count() {
            return Some(Restriction::Minority);
        }
        let service_age = now.saturating_since(self.started);
        let uptime = self.power.uptime_at_start.saturating_add(service_age);
        (uptime < UPTIME_MIN).then_some(Restriction::RecentBoot)
    }

    /// Returns whether the quorum survives if `node` goes off, together with all other nodes that
    /// are being fenced. A request counts before it is durable, or two could open at once and block
    /// each other.
    fn has_quorum_without(&self, newest: &Views, node: NodeNumber) -> bool {
        let goes_off = |host: &NodeNumber| {
            let mut nodes = newest.nodes.values();
            *host == node || nodes.any(|one| one.number == *host && one.power.request.is_some())
        };
        let survives = |wwid: &str| !self.power.disk_hosts.get(wwid).is_some_and(goes_off);
        let cluster = &self.views().cluster;
        match &cluster.disks {
            Some(set) => set.forms_quorum(|wwid| set.responds(wwid) && survives(wwid)),
            None => cluster.disk.as_deref().is_none_or(survives),
        }
    }

    /// Hands the disk to a member if this owner may be switched off at any moment. It does so only
    /// once, because each new epoch restarts the wait that closes the request.
    fn hand_over_if_fenced(&mut self, seen: &placement::Facts) {
        if !self.membership.is_fenced(self.me) || self.power.has_handed_over || !self.may_park() {
            return;
        }
        let views = self.views();
        let is_successor = |node: &views::Node| {
            // A node that has only just joined may still be withdrawing its own challenge.
            let observed = seen.nodes.get(&node.name);
            observed.is_some_and(|node| node.up_for >= self.times.lease)
                && node.number != self.me
                && node.admitted.is_none()
                && placement::can_own(views, seen, &node.name)
        };
        if views.nodes.values().any(is_successor) {
            self.power.has_handed_over = true;
            self.start_hand_over();
        }
    }

    /// Returns how long after its device reports "off" a node is certain to count as unreachable.
    pub(super) fn silence_within(&self) -> Duration {
        POWER_DOWN_MAX + self.times.member_loss_timeout()
    }

    pub(super) fn is_reachable(&self, node: NodeNumber) -> bool {
        node == self.me || self.peer(node).is_some_and(|peer| peer.heard)
    }

    /// Refuses to treat a node as off while its heartbeats arrive. Validation alone cannot do this,
    /// because it knows only which nodes are members.
    pub(super) fn fencing_refusal(&self, verb: &Verb) -> Option<Refusal> {
        let (Verb::ConfirmNodeOff { node: name } | Verb::FenceNode { node: name }) = verb else {
            return None;
        };
        let node = self.views().nodes.get(name);
        let node = node.filter(|node| self.is_reachable(node.number))?;
        let text = if matches!(verb, Verb::ConfirmNodeOff { .. }) {
            format!("{name} is not off: its heartbeats still arrive. Switch it off first")
        } else if node.power.is_confirmed_off() {
            format!("{name} has just been fenced and has started again. Wait until it is online")
        } else {
            return None;
        };
        let code = code::REFUSED;
        Some(Refusal::new(code, text))
    }
}

const fn uses_power(node: &views::Node) -> bool {
    !node.power.methods.is_empty() || node.power.is_busy()
}
