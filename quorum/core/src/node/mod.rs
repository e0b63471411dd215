//! One node of a cluster: the machines of this crate, wired.
//!
//! ```text
//!   datagrams, messages ─┐                              ┌─ datagrams, messages
//!   the disk, its log ───┤  membership ─ leases ─┐      ├─ contend, claim, append, park
//!   the monitors ────────┼► update ──── copy ────┼► Node┼─ start, stop, thaw, end, prolong
//!   people ──────────────┘  placement ─ orders ──┘      └─ answers, events
//! ```
//!
//! Whoever drives it calls one method for what has come, with the time read since, then carries out all of
//! [`Node::poll_output`] in order, then waits until [`Node::next_deadline`].
//!
//! Invariants:
//! * the copy of the database, the position that membership has applied, and what the node runs by are always of one moment;
//! * nothing is written before the grants that go out carry its position;
//! * what runs is decided by the copy and the lease alone, never by a message.

mod asks;
mod backlog;
mod boot;
mod choosing;
mod disk_set;
mod finding;
mod following;
mod foreign;
mod guards;
mod levels;
mod local_copy;
mod memory;
mod message;
mod named;
mod output;
mod owning;
mod picture;
mod planning;
mod sides;
mod start_order;
mod state;
mod trust;
mod yielding;

#[doc(hidden)]
pub use guards::Guards;
pub use message::{Answer, Message, NotAMessage, Request};
pub use output::{DiskOrder, Event, LogOrder, Output};
pub use picture::Picture;
pub use state::{Interface, NodeState};

use crate::Instant;
use crate::ids::{ClusterId, Epoch, Life, NodeNumber, Position};
use crate::level::Level;
use crate::membership::{self, Datagram, Lease, Membership, NodeStanding, Role};
use crate::placement::Clock;
use crate::resource::{Found, News, Runner};
use crate::times::ClusterTimes;
use crate::update::{Contradiction, Copy};
use crate::views::{Size, Views};
use asks::{Asks, Whom};
use boot::Boot;
use finding::Looks;
use local_copy::LocalCopy;
use state::States;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use trust::Trust;
use yielding::{Reach, Yielding};

/// What a node is from the start of its service on.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Origin {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its number.
    pub me: NodeNumber,
    /// The fingerprint of this machine's key, as the database has it.
    pub fingerprint: String,
    /// Random bits of this start.
    pub life: Life,
    /// The times in force.
    pub times: ClusterTimes,
    /// Its monitors silence processes by signals, since this host has no freezer.
    pub by_signals: bool,
    /// Its own copy of the database, as it was kept.
    pub copy: Copy,
    /// The other nodes, as it was told when it joined: until its first copy of the database tells.
    pub known: Vec<NodeNumber>,
    /// It has belonged to the cluster before this life, and may contend for the disk although its copy is lost.
    pub belongs: bool,
}

/// The time, as the driver has read it after something has come.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Now {
    /// By the clock that goes on while the host sleeps.
    pub at: Instant,
    /// By the clock on the wall: for people and for hours of the day.
    pub clock: Clock,
}

/// A node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Node {
    cluster: ClusterId,
    me: NodeNumber,
    fingerprint: String,
    life: Life,
    times: ClusterTimes,
    by_signals: bool,
    /// What this machine has for groups.
    size: Size,
    /// How this node stands in each network.
    networks: BTreeMap<String, Interface>,
    /// None until somebody has looked.
    reach: Option<Reach>,
    yielding: Yielding,
    boot: Boot,
    order_checked_at: start_order::CheckedAt,
    /// The quorum disk and a copy contradict each other, and a person has to choose.
    contradiction: Option<Contradiction>,
    started: Instant,
    membership: Membership,
    local_copy: LocalCopy,
    views: ViewsAt,
    runner: Runner,
    lease: Lease,
    states: States,
    state_number: u64,
    asks: Asks,
    links: BTreeSet<NodeNumber>,
    /// The level in the latest datagram of each other node.
    levels: BTreeMap<NodeNumber, Level>,
    backlogs: backlog::Backlogs,
    /// The members that have sent no message since this node probed them.
    unanswered: BTreeSet<NodeNumber>,
    /// This owner has been told where this node's copy stands, over the connection that lasts and in this epoch of its.
    reported_to: Option<(NodeNumber, Epoch)>,
    /// What the node knows of its term as the owner.
    term: Option<Term>,
    /// The log has ended under this node: it is claimed again with the next proof that the disk is still its own.
    claims_again: bool,
    /// It has left the cluster in this life.
    left: bool,
    /// It has been a member, or the owner, in this life.
    belonged: bool,
    /// It hears no owner, and looks for news then.
    looks: Option<Looks>,
    /// May it start what earlier epochs have named for it?
    trust: Trust,
    /// These nodes may run what only records name that the disk has lost; and since when they have a copy of this owner's epoch.
    unsettled: BTreeMap<NodeNumber, Option<Instant>>,
    /// The planner looks again then.
    plan_at: Instant,
    /// When it has looked last, and when this node has passed on last what runs where.
    planned: Instant,
    passed: Instant,
    planner: crate::placement::Guards,
    memory: memory::Memory,
    outputs: VecDeque<Output>,
}

/// From so many groups on.
const MANY_GROUPS: u32 = 64;
/// Ten times as long as it takes to look at one.
const PACE_OF_GROUP: Duration = Duration::from_micros(20);

/// The database's views, read once for each position.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct ViewsAt {
    position: Position,
    views: Views,
}

impl std::hash::Hash for ViewsAt {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        // The views follow from the database, which is hashed.
        self.position.hash(state);
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Term {
    orders_from: Instant,
    /// The cluster has just started, and not every node has come yet.
    cold: bool,
    since: Instant,
    /// It gives the disk away when the log has taken the mark.
    parks: bool,
    /// The owner before has given the disk away.
    after_mark: bool,
    /// The log's number of its claim.
    claim: u64,
    /// On a set of disks: the highest epoch that was claimed there.
    above: Option<Epoch>,
}

impl Node {
    /// A node whose service has just started. Its monitors are asked first: [`Self::found`].
    #[must_use]
    pub fn new(origin: Origin, now: Now) -> Self {
        let Origin {
            cluster,
            me,
            fingerprint,
            life,
            times,
            by_signals,
            copy,
            known,
            belongs,
        } = origin;
        let surely_ended = now.at + times.elsewhere(times.lease) + times.stop(by_signals);
        let mut node = Self {
            cluster,
            me,
            fingerprint,
            life,
            times,
            by_signals,
            size: Size::default(),
            networks: BTreeMap::new(),
            reach: None,
            yielding: Yielding::default(),
            boot: Boot::default(),
            order_checked_at: None,
            contradiction: None,
            started: now.at,
            membership: Membership::new(cluster, me, life, times, now.at),
            local_copy: LocalCopy::Follower(copy),
            views: ViewsAt::default(),
            runner: Runner::new(surely_ended, times.frozen_at_most),
            lease: Lease::default(),
            states: States::default(),
            state_number: 0,
            asks: Asks::default(),
            links: BTreeSet::new(),
            levels: BTreeMap::new(),
            backlogs: backlog::Backlogs::new(),
            unanswered: BTreeSet::new(),
            reported_to: None,
            term: None,
            claims_again: false,
            left: false,
            belonged: false,
            looks: None,
            trust: Trust::from(now.at + times.elsewhere(times.lease) + times.stop(true)),
            unsettled: BTreeMap::new(),
            plan_at: now.at,
            planned: Instant::ZERO,
            passed: Instant::ZERO,
            planner: crate::placement::Guards::ALL_ON,
            memory: memory::Memory::default(),
            outputs: VecDeque::new(),
        };
        if node.local_copy.copy().position() == Position::START {
            node.know_only(now, &known, belongs);
        }
        node.read_copy(now);
        node.settle(now);
        node
    }

    /// The same on a machine that has this much for groups. It is reported with the node's first state.
    #[must_use]
    pub const fn with_size(mut self, size: Size) -> Self {
        self.size = size;
        self
    }

    /// The same with other guards: for the tests that each is noticed.
    #[doc(hidden)]
    #[must_use]
    pub fn with_guards(mut self, guards: Guards) -> Self {
        self.membership = self.membership.with_guards(guards.membership);
        self.planner = guards.placement;
        if let LocalCopy::Follower(copy) = self.local_copy.take() {
            self.local_copy = LocalCopy::Follower(copy.with_guards(guards.update));
        }
        self
    }

    /// Lets its memory go wrong, for tests.
    #[doc(hidden)]
    pub fn go_wrong(&mut self, key: &crate::database::Key, noticed: bool) {
        self.local_copy.go_wrong(key, noticed);
    }

    /// Without a copy of the database a node looks for the others. A new one leaves the quorum disk alone.
    fn know_only(&mut self, now: Now, known: &[NodeNumber], belongs: bool) {
        let own = if belongs {
            NodeStanding::Full
        } else {
            NodeStanding::New {
                admitted: Position::START,
            }
        };
        let others = known.iter().map(|node| (*node, NodeStanding::Full));
        let nodes = others.chain([(self.me, own)]).collect();
        self.membership.nodes(now.at, &nodes);
    }

    /// Handles a datagram from a node that runs this same program.
    pub fn datagram(&mut self, now: Now, from: NodeNumber, datagram: &Datagram) {
        self.datagram_at_level(now, from, datagram, Level::NEWEST);
    }

    /// Another node's message has come.
    pub fn message(&mut self, now: Now, from: NodeNumber, message: Message) {
        self.unanswered.remove(&from);
        match message {
            Message::Parcel(parcel) => self.parcel(now, from, parcel),
            Message::State(state) => self.states.take(now.at, from, state),
            Message::States(states) => {
                self.states.has_others = true;
                for (node, state) in states.into_iter().filter(|(node, _)| *node != self.me) {
                    self.states.take(now.at, node, state);
                }
            }
            Message::Ask { ticket, request } => {
                let whom = Whom { node: from, ticket };
                self.submit(now, whom, &request);
            }
            Message::Answer { ticket, answer } => self.answer(ticket, answer),
            Message::Everywhere { ticket, position } => self.everywhere(ticket, position),
            Message::HandedOver => self.push(Output::Disk(DiskOrder::LookForMark)),
            Message::Greeting => self.report_anew(from),
            // Between drivers.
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
        self.settle(now);
    }

    /// The channel to this node carries messages, or does so no more.
    pub fn link(&mut self, now: Now, node: NodeNumber, up: bool) {
        if up {
            self.links.insert(node);
            self.push(Output::Message(vec![node], Message::Greeting));
        } else {
            self.links.remove(&node);
            self.local_copy.gone(node);
        }
        self.report_anew(node);
        self.states.changed = true;
        self.settle(now);
    }

    /// The monitor that this node's groups run under has the kernel's freezer, or silences processes by signals.
    pub fn freezer(&mut self, now: Now, has_freezer: bool) {
        self.by_signals = !has_freezer;
        self.settle(now);
    }

    /// One of several monitors has answered: this is what it has run since before this service started.
    pub fn found_some(&mut self, now: Now, found: Vec<Found>) {
        self.boot.found_running |= !found.is_empty();
        self.runner.found_some(now.at, found);
        self.settle(now);
    }

    /// The last monitor has answered: this is what it has run since before this service started.
    pub fn found(&mut self, now: Now, found: Vec<Found>) {
        self.boot.found_running |= !found.is_empty();
        self.runner.found(now.at, found);
        self.settle(now);
    }

    /// This node cannot run these groups, each for its reason: something is missing here.
    pub fn unfit(&mut self, now: Now, groups: BTreeMap<String, String>) {
        self.runner.unfit(now.at, groups);
        self.settle(now);
    }

    /// This is how the node stands in each network.
    pub fn networks(&mut self, now: Now, networks: BTreeMap<String, Interface>) {
        if self.networks != networks {
            self.networks = networks;
            self.settle(now);
        }
    }

    /// The others say that this machine is no node any more: what stands still here gets no lease again, and ends.
    pub fn end_groups(&mut self, now: Now) {
        self.runner.end_all();
        self.settle(now);
    }

    /// A monitor said something.
    pub fn news(&mut self, now: Now, news: News) {
        self.runner.news(now.at, news);
        self.settle(now);
    }

    /// Time has passed.
    pub fn tick(&mut self, now: Now) {
        self.membership.tick(now.at);
        self.runner.tick(now.at);
        if let Some(ordering) = self.local_copy.ordering() {
            ordering.tick(now.at);
        }
        self.count_memory(now);
        self.settle(now);
    }

    /// What is to be done next; `None` when all is.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When [`Self::tick`] is due, if nothing else comes before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let orders_from = self.term.map_or(Instant::ZERO, |term| term.orders_from);
        let plan = self.is_ordering().then(|| self.plan_at.max(orders_from));
        let deadlines = [
            self.membership.next_deadline(),
            self.runner.next_deadline(),
            self.local_copy.next_deadline(),
            self.asks.next_deadline(),
            self.looks.map(|looks| looks.at),
            self.trust_ends(),
            self.states.changed.then(|| self.passed + self.pace()),
            plan,
        ];
        deadlines.into_iter().flatten().min()
    }

    // What people ask about.

    /// This node's copy of the database, and its last records.
    #[must_use]
    pub fn copy(&self) -> &Copy {
        self.local_copy.copy()
    }

    /// The typed views of that copy.
    #[must_use]
    pub const fn views(&self) -> &Views {
        &self.views.views
    }

    /// What this node is at present.
    #[must_use]
    pub fn role(&self, now: Instant) -> Role {
        self.membership.role(now)
    }

    /// Has it been a member, or the owner, since its service started?
    #[must_use]
    pub const fn has_belonged(&self) -> bool {
        self.belonged
    }

    /// Has it left the cluster? Then it takes no part until its service starts again.
    #[must_use]
    pub const fn has_left(&self) -> bool {
        self.left
    }

    /// Until when it may do what.
    #[must_use]
    pub const fn lease(&self) -> Lease {
        self.lease
    }

    /// The other nodes, as they are heard here.
    pub fn others(&self) -> impl Iterator<Item = membership::Seen> {
        self.membership.others()
    }

    /// What each node has last reported to run.
    #[must_use]
    pub const fn states(&self) -> &BTreeMap<NodeNumber, NodeState> {
        &self.states.all
    }

    /// What looks at every group comes no more often than this, so that a thousand of them that start together hold up no lease. With a
    /// few groups it comes at once.
    fn pace(&self) -> Duration {
        let groups = u32::try_from(self.views.views.groups.len()).unwrap_or(u32::MAX);
        if groups < MANY_GROUPS {
            return Duration::ZERO;
        }
        PACE_OF_GROUP * groups
    }

    // Between the machines.

    fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    /// Lets every machine hear what the others have come to, until nothing is left to be heard.
    fn settle(&mut self, now: Now) {
        self.look_at_lease(now);
        self.membership
            .waits_for_link(now.at, self.waits_for_link());
        loop {
            let before = self.outputs.len();
            let position = self.views.position;
            self.drain_membership(now);
            self.drain_local_copy(now);
            self.read_copy(now);
            self.look_at_trust(now);
            self.check_start_order(now);
            self.bar_guests(now);
            self.pass_lease(now);
            self.drain_runner(now);
            self.begin_epoch(now);
            self.pass_states(now);
            self.follow_owner(now);
            self.look_for_news(now);
            self.look_at_contradiction();
            self.warm_up();
            self.plan(now);
            self.leave(now);
            // What was just asked or ordered is written now, and not when the next heartbeat comes.
            self.drain_local_copy(now);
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
                membership::Output::Contend { .. } | membership::Output::StandInLine
                    if self.left => {}
                membership::Output::StandInLine => {
                    self.push(Output::Disk(DiskOrder::StandInLine));
                }
                membership::Output::Contend { .. } => self.push(Output::Disk(DiskOrder::Contend)),
                membership::Output::Withdraw => self.push(Output::Disk(DiskOrder::Withdraw)),
                membership::Output::Park if self.may_park() => self.park(),
                // It orders nothing, not even for so long.
                membership::Output::Park => {
                    self.give_up(now, "this node is none of the cluster any more");
                }
                membership::Output::GiveBack => self.give_back_old_disk(now),
                membership::Output::Prove => self.push(Output::Disk(DiskOrder::Prove)),
                membership::Output::BeginEpoch { above } => {
                    if let Some(ordering) = self.local_copy.ordering() {
                        ordering.seen_epoch(now.at, above);
                    }
                }
                membership::Output::Known { node } => self.known(now, node),
                membership::Output::Event(event) => {
                    // Who is lost has an end, and the planner wakes when that is over.
                    self.plan_at = self.plan_at.min(now.at);
                    if let membership::MembershipEvent::Lost { node } = event {
                        self.probe_members(node);
                    }
                    self.push(Output::Event(Event::Membership(event)));
                }
            }
        }
    }

    /// The name of a node, by this copy.
    #[must_use]
    pub fn name_of(&self, node: NodeNumber) -> Option<&str> {
        let mut nodes = self.views.views.nodes.values();
        let found = nodes.find(|one| one.number == node);
        found.map(|one| one.name.as_str())
    }

    fn pass_lease(&mut self, now: Now) {
        let lease = self.membership.lease();
        if lease != self.lease {
            self.lease = lease;
            self.runner
                .lease(now.at, lease.runs_until, lease.acts_until);
        }
    }

    fn drain_runner(&mut self, now: Now) {
        while let Some(order) = self.runner.poll_output() {
            self.push(Output::Monitor(order));
        }
        let has_freezer = !self.by_signals;
        let own = self.states.all.get(&self.me);
        let is_told =
            own.is_some_and(|own| own.has_freezer == has_freezer && own.networks == self.networks);
        if self.runner.is_asking() {
            return;
        }
        let mut groups = own.map(|own| own.groups.clone()).unwrap_or_default();
        if self.runner.bring_up(&mut groups) || !is_told {
            self.state_number += 1;
            let state = NodeState {
                life: self.life,
                number: self.state_number,
                groups,
                has_freezer,
                networks: self.networks.clone(),
                size: Some(self.size),
            };
            self.states.take(now.at, self.me, state);
        }
    }
}
