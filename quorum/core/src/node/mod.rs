//! A cluster node, which connects this crate's state machines.
//!
//! ```text
//!   datagrams, messages ─┐                              ┌─ datagrams, messages
//!   the disk, its log ───┤  membership ─ leases ─┐      ├─ contend, claim, append, park
//!   the monitors ────────┼► update ─── replica ──┼► Node┼─ start, stop, thaw, end, prolong
//!   clients ─────────────┘  placement ─ orders ──┘      └─ replies, events
//! ```
//!
//! For each input, the driver reads the clock and calls one method. It then carries out everything
//! from [`Node::poll_output`] in order, and waits until [`Node::next_deadline`].
//!
//! Invariants:
//! * the replica, membership's applied position and the runner's assignments are always consistent
//!   with each other;
//! * a transaction is written only after outgoing grants carry its position;
//! * only the replica and the lease decide what runs, never a message.

mod absence;
mod assignments;
mod backlog;
mod blocked;
mod boot;
mod catch_up;
mod consent;
mod continuity;
mod disk_set;
mod divergence;
mod eviction;
mod failure_reports;
mod following;
mod foreign;
mod giving_way;
mod guards;
mod health_checks;
mod hold;
mod levels;
mod local_replica;
mod message;
mod migration_endpoints;
mod output;
mod owning;
mod planner_input;
mod planning;
mod power;
mod power_checks;
mod premise;
mod profile;
mod queries;
mod recovery;
mod report;
mod reporting;
pub(crate) mod requester;
pub(crate) mod requests;
mod scrub;
mod silences;
mod snapshot;
mod start_order;
mod start_times;
mod state;
mod state_delta;
mod state_exchange;
mod steps;
pub(crate) mod storage;
mod timer_runs;
mod trust;
mod unconfirmed;
mod unstable;
pub(crate) mod yielding;

pub use boot::{FreshBoot, PeerWait};
pub use consent::Consent;
pub use eviction::has_applied_eviction;
pub use guards::Guards;
pub use hold::hold_left;
pub use message::{Answer, DecodeMessageError, Message, Request};
pub use output::{DiskOrder, Event, LogOrder, Output};
pub use profile::{
    Guard as ProfileGuard, Guards as ProfileGuards, Note as ProfileNote, Phase as ProfilePhase,
    ProfileChanges, Progress as ProfileProgress, Stage as ProfileStage,
    expiry_wait as profile_expiry_wait,
};
pub use report::{AgentReplies, Endpoint, Findings, Interface, NOT_SERVED, NodeReport, Rehearsed};
pub use requester::{PartReply, ServicePart};
pub use requests::{ClientRequests, Delivery, QUEUE_TIME_MAX, ServiceRequests};
pub use snapshot::NodeSnapshot;
pub use state_delta::StateVersion;
pub use state_exchange::Reports;
pub use unconfirmed::node_directory;

use crate::guest::Notice;
use crate::ids::{ClusterId, Epoch, Incarnation, NodeNumber, Position};
use crate::level::Level;
use crate::membership::{self, Datagram, Lease, Membership, NodeStanding, Role};
use crate::placement::Clock;
use crate::resource::{Found, ResourceUpdate, Runner};
use crate::times::ClusterTimes;
use crate::update::{Contradiction, DatabaseReplica};
use crate::views::{Size, Views};
use crate::{Instant, SharedMap};
use boot::Boot;
use catch_up::PollSchedule;
use local_replica::LocalReplica;
use requests::{ReplyAddress, Requests};
use state::States;
use state_exchange::StateExchange;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use trust::Trust;
use yielding::{Connectivity, YieldState};

/// The initial state of a node when its service starts.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Origin {
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The node's number.
    pub me: NodeNumber,
    /// The fingerprint of this machine's key, as stored in the database.
    pub fingerprint: String,
    /// The random incarnation number of this start.
    pub incarnation: Incarnation,
    /// The timing parameters.
    pub times: ClusterTimes,
    /// Whether monitors suspend processes with signals, because this host has no freezer.
    pub by_signals: bool,
    /// The locally stored replica.
    pub replica: DatabaseReplica,
    /// The other nodes at the time of joining. Used until the node has its first replica.
    pub known: Vec<NodeNumber>,
    /// Whether an earlier incarnation was a member, so that the node may contend even if its
    /// replica is lost.
    pub belongs: bool,
}

/// The current time, read by the driver after an input arrived.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Now {
    /// The monotonic time, which also advances while the host is suspended.
    pub at: Instant,
    /// The wall-clock time, for display and for time-of-day rules.
    pub clock: Clock,
}

/// A node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Node {
    cluster: ClusterId,
    me: NodeNumber,
    fingerprint: String,
    incarnation: Incarnation,
    times: ClusterTimes,
    by_signals: bool,
    /// This machine's capacity for groups.
    size: Size,
    findings: Findings,
    blocks: blocked::Blocks,
    /// This node's findings about guests, by group and kind.
    notices: SharedMap<(String, Notice), String>,
    /// This node's network connectivity, or `None` before the first check.
    reach: Option<Connectivity>,
    yielding: YieldState,
    boot: Boot,
    order_checked_at: start_order::CheckedAt,
    /// When the runner last got the situations of its groups.
    situations_at: Instant,
    silences: silences::Silences,
    hold: Option<hold::HoldTimer>,
    /// A divergence between the quorum disk and a replica, which an operator must resolve.
    contradiction: Option<Contradiction>,
    started: Instant,
    membership: Membership,
    local_replica: LocalReplica,
    /// The latest log that this node has read while it has no replica.
    unconfirmed: Option<crate::database::Database>,
    views: CachedViews,
    runner: Runner,
    lease: Lease,
    /// Whether the runner gets the right to act, which a change of the profile withholds.
    may_start: bool,
    states: States,
    exchange: StateExchange,
    state_number: u64,
    requests: Requests,
    links: BTreeSet<NodeNumber>,
    /// The protocol level that each other node reported in its latest datagram.
    levels: BTreeMap<NodeNumber, Level>,
    backlogs: backlog::Backlogs,
    /// The members that have sent no message since this node probed them.
    unanswered: BTreeSet<NodeNumber>,
    /// The owner to which this node has reported its replica's position over the current
    /// connection, and that owner's epoch.
    reported_to: Option<(NodeNumber, Epoch)>,
    /// The current term, if this node is the owner.
    term: Option<Term>,
    /// Whether the log handle failed, so that the log is claimed again after the next proof of
    /// ownership.
    claims_again: bool,
    failing_writes: Option<giving_way::FailingWrites>,
    /// Whether this node has handed the disk over because of its absence mark or `disk=no`.
    has_offered_disk: bool,
    /// Whether this incarnation has left the cluster.
    left: bool,
    /// Whether the replica has applied this node's eviction.
    is_evicted: bool,
    /// Whether this incarnation has been a member or the owner.
    belonged: bool,
    /// When to poll for updates next while no owner is reachable.
    poll_schedule: Option<PollSchedule>,
    /// Whether this node may start groups assigned to it in earlier epochs.
    trust: Trust,
    /// The nodes that may still run groups under assignments that the disk has lost. The value is
    /// the time when the node's replica reached this owner's epoch.
    unsettled: BTreeMap<NodeNumber, Option<Instant>>,
    /// When the planner runs next.
    plan_at: Instant,
    /// When the planner last ran. `published_at` is when resource states were last sent.
    planned_at: Instant,
    published_at: Instant,
    planner: crate::placement::Guards,
    /// Maximum number of nodes that this node admits as the owner.
    node_limit: usize,
    /// The number of groups that the last planning round examined.
    planned_groups: usize,
    /// The groups for which the open roll may have to wait.
    unstable: unstable::UnstableGroups,
    /// Whether each planning round is compared with a round over all groups.
    verifies_plans: bool,
    scrubber: scrub::Scrubber,
    power: power::PowerState,
    profile: profile::ProfileState,
    outputs: VecDeque<Output>,
}

/// With at least this many groups, passes over all groups are rate-limited.
const RATE_LIMIT_GROUPS_MIN: u32 = 64;
/// The rate limit's delay per group: ten times the time needed to process one.
const DELAY_PER_GROUP: Duration = Duration::from_micros(20);

/// The database's views, read once for each position.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct CachedViews {
    position: Position,
    views: Views,
    /// Whether the views ask this incarnation to leave the cluster.
    must_leave: bool,
    /// The local groups that may need a situation without having failed, once they are known.
    situated: Option<Vec<String>>,
}

impl std::hash::Hash for CachedViews {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        // The views need no hashing: they are derived from the database, which is already hashed.
        self.position.hash(state);
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Term {
    orders_from: Instant,
    /// Whether the cluster has just started and some nodes have not joined yet.
    cold: bool,
    since: Instant,
    /// Whether this owner hands over the disk as soon as the hand-over marker is written.
    parks: bool,
    /// Whether the previous owner handed over the disk.
    after_mark: bool,
    /// The sequence number of this owner's claim on the log.
    claim: u64,
    /// With a set of disks, the highest epoch claimed on them.
    above: Option<Epoch>,
    /// The record that the log must contain for the next epoch to [continue](continuity) the last.
    continues_from: Option<crate::database::Standing>,
    /// Whether this node has asked for the changes that a damaged log may hide.
    has_asked_peers: bool,
}

impl Node {
    /// Creates a node whose service has just started. The driver must first query the monitors: see
    /// [`Self::on_final_inventory`].
    #[must_use]
    pub fn new(origin: Origin, now: Now) -> Self {
        let Origin {
            cluster,
            me,
            fingerprint,
            incarnation,
            times,
            by_signals,
            replica,
            known,
            belongs,
        } = origin;
        let surely_ended = now.at + times.with_drift_margin(times.lease) + times.stop(by_signals);
        let mut node = Self {
            cluster,
            me,
            fingerprint,
            incarnation,
            times,
            by_signals,
            size: Size::default(),
            findings: Findings::default(),
            blocks: blocked::Blocks::default(),
            notices: SharedMap::default(),
            reach: None,
            yielding: YieldState::default(),
            boot: Boot::default(),
            order_checked_at: None,
            situations_at: Instant::ZERO,
            silences: silences::Silences::default(),
            hold: None,
            contradiction: None,
            started: now.at,
            membership: Membership::new(cluster, me, incarnation, times, now.at),
            local_replica: LocalReplica::Follower(replica),
            unconfirmed: None,
            views: CachedViews::default(),
            runner: Runner::new(surely_ended, times.frozen_at_most),
            lease: Lease::default(),
            may_start: true,
            states: States::default(),
            exchange: StateExchange::default(),
            state_number: 0,
            requests: Requests::default(),
            links: BTreeSet::new(),
            levels: BTreeMap::new(),
            backlogs: backlog::Backlogs::new(),
            unanswered: BTreeSet::new(),
            reported_to: None,
            term: None,
            claims_again: false,
            failing_writes: None,
            has_offered_disk: false,
            left: false,
            is_evicted: false,
            belonged: false,
            poll_schedule: None,
            trust: Trust::from(now.at + times.with_drift_margin(times.lease) + times.stop(true)),
            unsettled: BTreeMap::new(),
            plan_at: now.at,
            planned_at: Instant::ZERO,
            planned_groups: 0,
            unstable: unstable::UnstableGroups::default(),
            verifies_plans: false,
            published_at: Instant::ZERO,
            planner: crate::placement::Guards::ALL_ON,
            node_limit: crate::views::NODES_MAX,
            scrubber: scrub::Scrubber::default(),
            power: power::PowerState::default(),
            profile: profile::ProfileState::new(&times),
            outputs: VecDeque::new(),
        };
        node.membership.require_shared_epochs();
        if node.local_replica.replica().position() == Position::START {
            node.set_initial_peers(now, &known, belongs);
        }
        node.sync_from_replica(now);
        node.propagate_outputs(now);
        node
    }

    /// Sets this machine's capacity for groups, which is reported with the node's first state.
    #[must_use]
    pub const fn with_size(mut self, size: Size) -> Self {
        self.size = size;
        self
    }

    /// Declares that the driver sends [`Output::Packet`] and calls [`Self::on_packet`]. Otherwise the
    /// node exchanges heartbeats with all peers, however large the cluster is.
    #[must_use]
    pub const fn with_packets(mut self) -> Self {
        self.membership.enable_packets();
        self
    }

    /// Replaces the guards, to test that a disabled guard is detected.
    #[must_use]
    pub fn with_guards(mut self, guards: Guards) -> Self {
        self.membership = self.membership.with_guards(guards.membership);
        self.planner = guards.placement;
        if let LocalReplica::Follower(replica) = self.local_replica.take() {
            self.local_replica = LocalReplica::Follower(replica.with_guards(guards.update));
        }
        self
    }

    /// Sets the maximum number of nodes, to simulate larger clusters than are supported.
    pub const fn set_node_limit(&mut self, limit: usize) {
        self.node_limit = limit;
    }

    /// Simulates memory corruption, for tests.
    pub fn inject_corruption(&mut self, key: &crate::database::Key, noticed: bool) {
        self.local_replica.inject_corruption(key, noticed);
    }

    /// Sets the peers to contact while this node has no replica. A new node joins through them,
    /// without using the quorum disk.
    fn set_initial_peers(&mut self, now: Now, known: &[NodeNumber], belongs: bool) {
        let own = if belongs {
            NodeStanding::Full
        } else {
            NodeStanding::New {
                admitted: Position::START,
            }
        };
        let others = known.iter().map(|node| (*node, NodeStanding::Full));
        let nodes = others.chain([(self.me, own)]).collect();
        self.membership.set_nodes(now.at, &nodes);
    }

    /// Handles a datagram from a node that runs this same program.
    pub fn datagram(&mut self, now: Now, from: NodeNumber, datagram: &Datagram) {
        self.datagram_at_level(now, from, datagram, Level::NEWEST);
    }

    /// Handles a message from another node.
    pub fn message(&mut self, now: Now, from: NodeNumber, message: Message) {
        self.unanswered.remove(&from);
        match message {
            Message::Replication(replication) => {
                self.on_replication_message(now, from, replication);
            }
            Message::Reports(reports) => self.on_reports(now, from, *reports.0),
            Message::EarlyReport | Message::EarlyDelta => self.on_early_report(from),
            Message::WantState => self.on_want_state(from),
            Message::WantStates(known) => self.on_want_states(from, &known),
            Message::Ask { ticket, request } => {
                let reply_to = ReplyAddress { node: from, ticket };
                self.handle_request_as_owner(now, reply_to, &request, None);
            }
            Message::WantClock { ticket } => self.on_want_clock(now, from, ticket),
            Message::Clock {
                ticket,
                incarnation,
                clock_ms,
            } => self.on_clock(now, from, ticket, incarnation, clock_ms),
            Message::AskConfirmed {
                ticket,
                request,
                consent,
            } => {
                let reply_to = ReplyAddress { node: from, ticket };
                self.on_confirmed_request(now, reply_to, &request, &consent);
            }
            Message::Answer { ticket, answer } => {
                self.deliver_reply(self.mask_ticket(ticket), answer);
            }
            Message::Everywhere { ticket, position } => {
                self.report_applied_everywhere(self.mask_ticket(ticket), position);
            }
            Message::HandedOver => self.push(Output::Disk(DiskOrder::LookForMark)),
            Message::Greeting => self.schedule_report(from),
            Message::Profile { note } => self.on_profile_announcement(from, &note),
            // These messages are handled by the driver.
            Message::GiveUp { .. }
            | Message::GivenUp { .. }
            | Message::Look { .. }
            | Message::Looked { .. }
            | Message::Have { .. }
            | Message::Has { .. }
            | Message::See { .. }
            | Message::Seen { .. }
            | Message::Question { .. }
            | Message::Reply { .. } => {}
        }
        self.propagate_outputs(now);
    }

    /// Records that the connection to `node` is up or down.
    pub fn link(&mut self, now: Now, node: NodeNumber, up: bool) {
        if up {
            self.links.insert(node);
            self.push(Output::Message(vec![node], Message::Greeting));
        } else {
            self.links.remove(&node);
            self.local_replica.on_disconnected(node);
        }
        self.schedule_report(node);
        self.states.changed = true;
        self.propagate_outputs(now);
    }

    /// Sets whether this node's monitor uses the kernel's freezer or suspends processes with
    /// signals.
    pub fn set_has_freezer(&mut self, now: Now, has_freezer: bool) {
        self.by_signals = !has_freezer;
        self.propagate_outputs(now);
    }

    /// Handles the reply from one of several monitors, which lists the resources it was running
    /// before this service started.
    pub fn on_partial_inventory(&mut self, now: Now, found: Vec<Found>) {
        self.boot.found_running |= !found.is_empty();
        self.runner.on_partial_inventory(now.at, found);
        self.propagate_outputs(now);
    }

    /// Handles the reply from the last monitor, which lists the resources it was running before
    /// this service started.
    pub fn on_final_inventory(&mut self, now: Now, found: Vec<Found>) {
        self.boot.found_running |= !found.is_empty();
        self.runner.on_final_inventory(now.at, found);
        self.propagate_outputs(now);
    }

    /// Terminates all groups after other nodes report that this machine was removed. Its frozen
    /// groups will never get another lease.
    pub fn end_groups(&mut self, now: Now) {
        self.runner.end_all();
        self.propagate_outputs(now);
    }

    /// Handles an update from a monitor.
    pub fn on_monitor_event(&mut self, now: Now, update: ResourceUpdate) {
        self.runner.on_monitor_event(now.at, update);
        self.propagate_outputs(now);
    }

    /// Runs the timers.
    pub fn tick(&mut self, now: Now) {
        self.publish_lagging_members(now.at);
        self.membership.tick(now.at);
        self.runner.tick(now.at);
        if let Some(ordering) = self.local_replica.ordering() {
            ordering.tick(now.at);
        }
        self.scrub_memory(now);
        self.propagate_outputs(now);
    }

    /// Returns the next output, or `None` if there is none.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns when [`Self::tick`] is due, unless another input arrives first.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let orders_from = self.term.map_or(Instant::ZERO, |term| term.orders_from);
        let plan = self.is_ordering().then(|| self.plan_at.max(orders_from));
        let deadlines = [
            self.membership.next_deadline(),
            self.runner.next_deadline(),
            self.local_replica.next_deadline(),
            self.requests.next_deadline(),
            self.poll_schedule.map(|schedule| schedule.at),
            self.trust_deadline(),
            self.exchange.next_deadline(),
            self.power.due,
            self.states
                .changed
                .then(|| self.published_at + self.full_pass_interval()),
            plan,
        ];
        deadlines.into_iter().flatten().min()
    }

    // Queries.

    /// Returns the local replica with its most recent records.
    #[must_use]
    pub fn replica(&self) -> &DatabaseReplica {
        self.local_replica.replica()
    }

    /// Returns the typed views of the local replica.
    #[must_use]
    pub const fn views(&self) -> &Views {
        &self.views.views
    }

    /// Returns this node's current role.
    #[must_use]
    pub fn role(&self, now: Instant) -> Role {
        self.membership.role(now)
    }

    /// Returns whether this node has been a member or the owner since its service started.
    #[must_use]
    pub const fn has_been_member(&self) -> bool {
        self.belonged
    }

    /// Returns whether this node has left the cluster. It stays out until its service restarts.
    #[must_use]
    pub const fn has_left(&self) -> bool {
        self.left
    }

    /// Returns this node's lease.
    #[must_use]
    pub const fn lease(&self) -> Lease {
        self.lease
    }

    /// Iterates over the other nodes, as seen from this one.
    pub fn others(&self) -> impl Iterator<Item = membership::PeerView> {
        self.membership.others()
    }

    /// Returns one other node, as seen from this one.
    #[must_use]
    pub fn peer(&self, node: NodeNumber) -> Option<membership::PeerView> {
        self.membership.peer(node)
    }

    /// Returns whether this node learns about most peers from rosters, and gets their heartbeats only
    /// occasionally.
    #[must_use]
    pub fn relies_on_rosters(&self) -> bool {
        self.membership.is_star() && self.term.is_none()
    }

    /// Returns whether `node` should send this node a heartbeat in every interval.
    #[must_use]
    pub fn expects_heartbeats_from(&self, node: NodeNumber) -> bool {
        !self.relies_on_rosters() || self.membership.last_owner() == Some(node)
    }

    /// Returns whether this node has itself tried to reach every peer that it reports as unreachable.
    /// In a large cluster, that takes several seconds after it has lost its owner or a peer.
    #[must_use]
    pub fn has_checked_unreachable_peers(&self) -> bool {
        self.membership.has_checked_unreachable_peers()
    }

    /// Returns the minimum interval between passes over all groups, so that a thousand groups
    /// starting together do not delay leases. It is zero for a few groups.
    fn full_pass_interval(&self) -> Duration {
        Self::pass_interval(self.views.views.groups.len())
    }

    /// Returns the minimum interval after a pass over this many groups.
    fn pass_interval(groups: usize) -> Duration {
        let groups = u32::try_from(groups).unwrap_or(u32::MAX);
        if groups < RATE_LIMIT_GROUPS_MIN {
            return Duration::ZERO;
        }
        DELAY_PER_GROUP * groups
    }

    // Wiring between the machines.

    fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    /// Passes outputs between the machines until none produces any more.
    fn propagate_outputs(&mut self, now: Now) {
        self.track_lease_lapse(now);
        self.update_boot_wait(now);
        loop {
            let before = self.outputs.len();
            let position = self.views.position;
            self.drain_membership(now);
            self.drain_local_replica(now);
            self.sync_from_replica(now);
            self.drive_profile(now);
            self.update_trust(now);
            self.check_start_order(now);
            self.update_blocked_guests(now);
            self.update_blocked_resources(now);
            self.pass_lease(now);
            self.runner
                .set_holds_quorum_disk(now.at, self.term.is_some());
            self.update_situations(now);
            self.drain_runner(now);
            self.begin_epoch(now);
            self.publish_states(now);
            self.follow_owner(now);
            self.poll_for_updates(now);
            self.clear_resolved_contradiction();
            self.update_cold_start();
            self.run_planner_if_due(now);
            self.drive_absences(now);
            self.leave_if_drained(now);
            self.review_challengers(now);
            self.drive_power(now);
            // Write new client requests and placement decisions now, instead of at the next
            // heartbeat.
            self.drain_local_replica(now);
            if self.outputs.len() == before && self.views.position == position {
                return self.check_own_side(now);
            }
        }
    }

    fn drain_membership(&mut self, now: Now) {
        while let Some(output) = self.membership.poll_output() {
            match output {
                membership::Output::Send { to, datagram } => {
                    self.push(Output::Datagram(to, datagram));
                }
                membership::Output::SendPacket { to, packet } => {
                    self.push(Output::Packet(to, Box::new(packet)));
                }
                membership::Output::Contend { .. } | membership::Output::StandInLine
                    if self.left => {}
                membership::Output::StandInLine => {
                    self.push(Output::Disk(DiskOrder::StandInLine));
                }
                membership::Output::Contend { .. } => self.push(Output::Disk(DiskOrder::Contend)),
                membership::Output::Withdraw => self.push(Output::Disk(DiskOrder::Withdraw)),
                membership::Output::Park if self.may_park() => self.start_hand_over(),
                // An expelled node must not lead, even while it waits to hand over the disk.
                membership::Output::Park => {
                    self.give_up_ownership(now, "this node is no longer a member of the cluster");
                }
                membership::Output::GiveBack => self.release_outdated_disk(now),
                membership::Output::Prove => self.push(Output::Disk(DiskOrder::Prove)),
                membership::Output::BeginEpoch { above } => {
                    if let Some(ordering) = self.local_replica.ordering() {
                        ordering.seen_epoch(now.at, above);
                    }
                }
                membership::Output::Known { node } => self.complete_admission(now, node),
                membership::Output::Event(event) => {
                    // Let the planner schedule itself for the expiry of a lost node's lease.
                    self.plan_at = self.plan_at.min(now.at);
                    if let membership::MembershipEvent::Lost { node } = event {
                        self.probe_members(node);
                    }
                    if let membership::MembershipEvent::Suspected {
                        owner: Some(owner),
                        why: membership::Suspicion::Parked,
                    } = event
                    {
                        self.request_last_changes(owner);
                    }
                    self.push(Output::Event(Event::Membership(event)));
                }
            }
        }
    }

    /// Returns a node's name according to the local replica.
    #[must_use]
    pub fn name_of(&self, node: NodeNumber) -> Option<&str> {
        let mut nodes = self.views.views.nodes.values();
        let found = nodes.find(|one| one.number == node);
        found.map(|one| one.name.as_str())
    }

    fn pass_lease(&mut self, now: Now) {
        let lease = self.lease_under_profile();
        let may_start = !self.profile_forbids(profile::Guard::NothingStarts);
        if (lease, may_start) != (self.lease, self.may_start) {
            (self.lease, self.may_start) = (lease, may_start);
            self.pass_lease_to_runner(now);
        }
        let thaws_until = if may_start {
            self.membership.thaws_until()
        } else if self.thaws_before_switch() && !self.membership.is_fenced(self.me) {
            self.membership.thaws_until().max(lease.acts_until)
        } else {
            Instant::ZERO
        };
        self.runner.set_thaws_until(now.at, thaws_until);
    }

    /// Gives the runner the current lease, unless this node is being fenced. Such a node gets no
    /// grants, but it can still get a lease by taking the quorum disk.
    fn pass_lease_to_runner(&mut self, now: Now) {
        let is_fenced = self.membership.is_fenced(self.me);
        let lease = if is_fenced {
            Lease::default()
        } else {
            self.lease
        };
        let acts_until = self.may_start.then_some(lease.acts_until);
        self.runner.lease(
            now.at,
            lease.runs_until,
            acts_until.unwrap_or(Instant::ZERO),
        );
    }

    fn drain_runner(&mut self, now: Now) {
        while let Some(output) = self.runner.poll_check_output() {
            self.push(Output::HealthCheck(Box::new(output)));
        }
        while let Some(order) = self.runner.poll_output() {
            self.push(Output::Monitor(order));
        }
        self.report_failures(now);
        self.update_own_report(now);
    }
}
