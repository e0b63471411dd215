//! Translates the node's commands for the monitors, and the monitors' reports for the node.

mod backstop;
mod links;
pub(crate) mod units;
mod updates;

use crate::base::evidence::{Evidence, Probes};
use crate::watchdog::StartGuard;
use backstop::Backstop;
use links::{COMMON_MONITOR, ConnectedMonitors, LinkEvent, LinkMessage, Links};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::conditions::Probe;
use quorum_core::ids::Position;
use quorum_core::resource::{Found, Order, ResourceUpdate, Spec, State, Unit};
use quorum_core::times::ClusterTimes;
use quorum_resources::monitor::{
    Client, ClientError, MonitorUpdate, Program, Refusal, Start, State as MonitorState, Status,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use units::{build_start_request, name_of, parse_tag, unknown_spec};

/// Interval between checks for start timeouts and unresponsive monitors.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Number of unanswered pings after which a monitor counts as hung. A healthy monitor replies
/// within milliseconds. A hung monitor no longer extends the deadlines of its resources.
const MISSED_PINGS_MAX: u32 = 5;

/// How long a new start waits for the leftovers of the resource's previous run to disappear. After
/// this time the resource fails.
const LEFTOVER_TIMEOUT: Duration = Duration::from_secs(10);

/// The message for a stop that has timed out. A process that hangs in the kernel cannot be killed.
const STOP_TIMED_OUT: &str = "it did not stop in time and is being killed; if this persists, the process is \
     stuck in the kernel";

/// An event from the monitors for the node.
#[derive(Debug)]
pub(crate) enum MonitorEvent {
    /// Whether the kernel's freezer covers all running resources. Sent before any other event of a
    /// monitor.
    Freezer(bool),
    /// The resources that one monitor was already running when this service started. Other monitors
    /// have yet to reply.
    FoundSome(Vec<Found>),
    /// Like `FoundSome`, for the last monitor to reply.
    Found(Vec<Found>),
    /// An update about a resource or a group.
    ResourceUpdate(ResourceUpdate),
    /// The supervisor killed a hung monitor. Contains the monitor's resources and a message for the
    /// operator.
    Hung(Vec<Unit>, String),
    /// The set of groups under an old monitor has changed. A monitor is old if it still runs a
    /// previously installed program.
    OldMonitorGroups(BTreeSet<String>),
    /// An error message for the operator.
    Error(String),
    /// An update that the node no longer needs, but that is logged for the operator.
    LogOnly(ResourceUpdate),
    /// An update that only the node needs.
    Unlogged(ResourceUpdate),
}

enum SupervisorEvent {
    Order(Order),
    UnreachablePeers(Vec<IpAddr>),
    Link(LinkMessage),
}

/// Returns the name of the monitor that should run newly started resources. `present` is the
/// program of the common monitor. After an upgrade, the common monitor still runs the old program,
/// so it keeps its existing resources but gets no new ones.
fn common_monitor_name(present: Option<Program>) -> String {
    match present.zip(Program::own()) {
        Some((present, own)) if present != own => format!("{COMMON_MONITOR}-{own}"),
        _ => COMMON_MONITOR.to_owned(),
    }
}

/// The node's handle to the supervisor.
pub(crate) struct Monitors {
    pub(crate) watchdog: Arc<StartGuard>,
    inbox_tx: Sender<SupervisorEvent>,
    connected: ConnectedMonitors,
}

/// The environment and the paths that every command of the cluster receives.
#[derive(Clone, Debug)]
pub(crate) struct ResourceContext {
    pub(crate) cluster: String,
    pub(crate) node: String,
    /// The directory with one file for each group on maintenance hold, named after the group.
    pub(crate) held: PathBuf,
    /// The directory that has a subdirectory for each replicated resource.
    pub(crate) copies: PathBuf,
    /// The directory that has a subdirectory for each resource with secrets.
    pub(crate) secrets: PathBuf,
    /// The addresses of the nodes that have become unreachable.
    pub(crate) unreachable: Vec<IpAddr>,
}

impl Monitors {
    /// Starts the supervisor thread, which immediately asks the monitors what they are running.
    /// `inherited` is the end of the lease that the previous service has published.
    pub(crate) fn start(
        probes: &Probes,
        program: PathBuf,
        socket: &Path,
        context: ResourceContext,
        times: &ClusterTimes,
        inherited: Instant,
        emit: impl Fn(MonitorEvent) + Clone + Send + 'static,
    ) -> std::io::Result<Self> {
        let watchdog = Arc::new(StartGuard::new(
            program.clone(),
            socket.parent().unwrap_or(socket),
        ));
        let (inbox_tx, inbox) = channel();
        let to = inbox_tx.clone();
        let links = Links::new(program, socket, move |message| {
            let _ended = to.send(SupervisorEvent::Link(message));
        });
        let connected = links.connected();
        let (dir, report) = (socket.parent().unwrap_or(socket).to_owned(), emit.clone());
        let report = move |text| report(MonitorEvent::Error(text));
        let supervisor = Supervisor {
            backstop: Backstop::start(connected.clone(), dir, times, inherited, report)?,
            next_poll: now() + POLL_INTERVAL,
            context,
            emit: Box::new(emit),
            links,
            common: COMMON_MONITOR.to_owned(),
            all_freeze: true,
            watchdog: Arc::clone(&watchdog),
            awaiting_list: BTreeSet::new(),
            old_monitor_groups: BTreeSet::new(),
            units: BTreeMap::new(),
        };
        let evidence = probes.expect(Probe::Monitors, None);
        std::thread::Builder::new()
            .name("monitors".into())
            .spawn(move || supervisor.run(&inbox, &evidence))?;
        Ok(Self {
            watchdog,
            inbox_tx,
            connected,
        })
    }

    /// Sets the addresses of unreachable nodes, for resources that start from now on.
    pub(crate) fn set_unreachable_peers(&self, unreachable: Vec<IpAddr>) {
        let _ended = self
            .inbox_tx
            .send(SupervisorEvent::UnreachablePeers(unreachable));
    }

    pub(crate) fn send_order(&self, order: Order) {
        if let Order::Prolong(until) = order {
            if self.watchdog.extend_lease(until).is_err() {
                // No group may run beyond the lease that the watchdog keeper knows.
                return;
            }
            // Extend the deadline directly. The supervisor thread may be blocked on a monitor, and
            // need not wake up for an extension.
            return self.connected.prolong_all(until);
        }
        // Sending fails only if the thread has exited, and then the service is gone too.
        let _ended = self.inbox_tx.send(SupervisorEvent::Order(order));
    }
}

/// The last order for a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LastOrder {
    Run,
    /// The supervisor has reported the resource's failure, and the node is waiting for the cleanup.
    Fail,
    Stop,
    End,
}

/// A resource that the node has instructed to run. It is tracked until its exit has been reported.
struct TrackedUnit {
    unit: Unit,
    monitor: String,
    last_order: LastOrder,
    /// The deferred start request. It is sent once the monitor is connected and the unit's previous
    /// incarnation is gone.
    pending: Option<Box<Start>>,
    /// Whether the unit has been reported as frozen.
    frozen: bool,
    /// The deadline of a requested thaw. If the resource is still frozen then, the supervisor
    /// reports it as frozen again.
    thaw_deadline: Option<Instant>,
    /// The stop timeout.
    stop_within: Duration,
    /// When that timeout expires, if this service has ordered the stop.
    stop_by: Option<Instant>,
    /// The maximum time between progress messages, and the current deadline. Set only while the
    /// unit is running but has not reported readiness.
    starting: Option<(Duration, Instant)>,
    /// The unit's latest status message.
    last_message: Option<String>,
    /// Whether the supervisor has reported to the node that the resource could not be fully cleaned
    /// up.
    has_leftovers: bool,
    /// Whether the unit was instructed to stop, and was frozen instead.
    is_forced: bool,
    /// Whether the last report said that the unit's processes were being killed.
    is_dying: bool,
    /// Why the supervisor is terminating the unit.
    why: Option<String>,
    /// The program that was to be started, for messages.
    program: String,
}

impl TrackedUnit {
    fn new(unit: Unit, monitor: String) -> Self {
        Self {
            unit,
            monitor,
            last_order: LastOrder::Run,
            pending: None,
            frozen: false,
            thaw_deadline: None,
            stop_within: unknown_spec().stop_within,
            stop_by: None,
            starting: None,
            last_message: None,
            has_leftovers: false,
            is_forced: false,
            is_dying: false,
            why: None,
            program: "it".to_owned(),
        }
    }

    /// Returns whether none of the resource's code is running or will run. After a thaw request,
    /// the resource may already be running.
    const fn is_inert(&self) -> bool {
        self.has_leftovers || self.pending.is_some() || self.frozen && self.thaw_deadline.is_none()
    }
}

/// The thread that sends commands to the monitors and turns their reports into events for the node.
struct Supervisor {
    next_poll: Instant,
    context: ResourceContext,
    emit: Box<dyn Fn(MonitorEvent) + Send>,
    links: Links,
    backstop: Backstop,
    /// The monitor for newly started resources that do not need a dedicated monitor.
    common: String,
    /// Whether every monitor seen so far can use the cgroup freezer.
    all_freeze: bool,
    watchdog: Arc<StartGuard>,
    /// The monitors whose resource list is still awaited. The list shows what was running before
    /// this service started.
    awaiting_list: BTreeSet<String>,
    /// The groups under an old monitor, as last reported.
    old_monitor_groups: BTreeSet<String>,
    /// The tracked units, by the names that the monitors use.
    units: BTreeMap<String, TrackedUnit>,
}

impl Supervisor {
    fn run(mut self, inbox: &Receiver<SupervisorEvent>, evidence: &Evidence) {
        for name in self.links.known_monitors() {
            self.backstop.guard_inherited_resources(&name);
            self.links.connect(&name);
            self.awaiting_list.insert(name);
        }
        loop {
            match inbox.recv_timeout(self.next_poll.saturating_since(now())) {
                Ok(SupervisorEvent::Order(order)) => self.execute(order),
                Ok(SupervisorEvent::UnreachablePeers(unreachable)) => {
                    self.context.unreachable = unreachable;
                }
                Ok(SupervisorEvent::Link((name, number, event))) => {
                    if self.links.is_current(&name, number) {
                        self.on_link_event(&name, event);
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if now() >= self.next_poll {
                // Count a stall of the host as a single poll interval, because the monitors were
                // stalled too.
                self.next_poll = now() + POLL_INTERVAL;
                self.kill_timed_out_starts();
                self.kill_hung_monitors();
                self.report_lost_thaws();
                self.report_old_monitors();
                evidence.renew(POLL_INTERVAL);
            }
        }
    }

    /// Kills hung monitors. Their resources are frozen, and restart under a new monitor.
    fn kill_hung_monitors(&self) {
        for monitor in self.links.kill_hung(MISSED_PINGS_MAX) {
            let on_monitor = self
                .units
                .values()
                .filter(|tracked| tracked.monitor == monitor);
            let units: Vec<Unit> = on_monitor.map(|tracked| tracked.unit.clone()).collect();
            let names = units.iter();
            let names: Vec<String> = names
                .map(|unit| format!("{}.{}", unit.group, unit.resource))
                .collect();
            let of = if names.is_empty() {
                "with no resources".to_owned()
            } else {
                format!("of {}", names.join(", "))
            };
            let within = POLL_INTERVAL * MISSED_PINGS_MAX;
            (self.emit)(MonitorEvent::Hung(
                units,
                format!("the monitor {of} did not respond for {within:?} and was killed"),
            ));
        }
    }

    fn on_link_event(&mut self, monitor: &str, event: LinkEvent) {
        match event {
            LinkEvent::ResourceUpdate(MonitorUpdate::Changed(status)) => {
                self.backstop.observe(monitor, &status);
                self.on_status(&status);
            }
            LinkEvent::ResourceUpdate(MonitorUpdate::Gone) => {
                let why = "the monitor exited; starting a new one".into();
                (self.emit)(MonitorEvent::Error(why));
                self.links.reconnect(monitor);
            }
            LinkEvent::Unreachable(why) => {
                (self.emit)(MonitorEvent::Error(format!(
                    "cannot reach the monitor: {why}"
                )));
                self.links.reconnect(monitor);
            }
            LinkEvent::Connected(client) => {
                let list = match client.list() {
                    Ok(list) => list,
                    // Without the monitor's resource list, the node would consider all those
                    // resources stopped. They could then start on another node while still running
                    // here.
                    Err(why) => {
                        let why = format!("cannot list the monitor's resources: {why}");
                        (self.emit)(MonitorEvent::Error(why));
                        return self.links.reconnect(monitor);
                    }
                };
                if monitor == COMMON_MONITOR {
                    self.common = common_monitor_name(client.program());
                }
                self.all_freeze &= client.has_freezer();
                (self.emit)(MonitorEvent::Freezer(self.all_freeze));
                self.links.on_connected(monitor, client);
                self.backstop.observe_all(monitor, &list);
                if self.awaiting_list.remove(monitor) {
                    self.adopt(monitor, list);
                } else {
                    self.reconcile(monitor, &list);
                }
                let until = self.links.common_deadline();
                self.with_monitor(monitor, |client| client.prolong_all(until));
                self.start_pending_units(monitor);
            }
        }
    }

    /// Adopts the resources that were already running when this service started.
    fn adopt(&mut self, monitor: &str, list: Vec<Status>) {
        let (mut found, mut messages) = (Vec::new(), Vec::new());
        for status in list {
            let unit = status.assignment.as_deref().and_then(parse_tag);
            let Some(unit) = unit.filter(|_| status.state.is_there()) else {
                continue;
            };
            let present = self.units.get(&status.group);
            if present.is_some_and(|tracked| tracked.pending.is_some()) {
                // Kill this instance of the resource. The node has given up on it and ordered a new
                // start, which waits for the old instance to exit.
                self.with_monitor(monitor, |client| client.kill(&status.group));
                continue;
            }
            let mut tracked = TrackedUnit::new(unit.clone(), monitor.to_owned());
            let state = match status.state {
                MonitorState::Running if status.is_ready == Some(false) => State::Starting,
                MonitorState::Starting => State::Starting,
                MonitorState::Stopping => {
                    tracked.last_order = LastOrder::Stop;
                    State::Stopping
                }
                MonitorState::Clearing { .. } => {
                    tracked.last_order = LastOrder::Fail;
                    State::Stopping
                }
                MonitorState::Killing | MonitorState::LeftOver => {
                    (tracked.last_order, tracked.has_leftovers) = (LastOrder::Fail, true);
                    State::Leftover(status.why.unwrap_or_else(|| STOP_TIMED_OUT.into()))
                }
                // A newer monitor's state counts as running, so that the node can stop it.
                MonitorState::Running
                | MonitorState::Freezing
                | MonitorState::Frozen
                | MonitorState::Ended { .. }
                | MonitorState::NotStarted { .. }
                | MonitorState::Other => State::Online,
            };
            tracked.frozen = matches!(status.state, MonitorState::Frozen | MonitorState::Freezing);
            if state == State::Starting {
                let within = unknown_spec().start_within;
                tracked.starting = Some((within, now() + within));
            }
            // A migration step reports its outcome only once, as a status message.
            if quorum_core::migration::group_of_side(&unit.group).is_some() {
                messages.extend(
                    status
                        .said
                        .map(|text| ResourceUpdate::Says(unit.clone(), text)),
                );
            }
            found.push(Found {
                unit,
                spec: unknown_spec(),
                state,
                frozen: tracked.frozen,
            });
            self.units.insert(status.group.clone(), tracked);
        }
        if self.awaiting_list.is_empty() {
            (self.emit)(MonitorEvent::Found(found));
            self.disconnect_idle();
        } else {
            (self.emit)(MonitorEvent::FoundSome(found));
        }
        for update in messages {
            (self.emit)(MonitorEvent::ResourceUpdate(update));
        }
    }

    /// Reconciles the tracked resources with a monitor's list after reconnecting. If only the
    /// connection was lost, the resources keep running. Usually, though, the monitor has been
    /// replaced and all its resources have failed. The old keeper processes then terminate them,
    /// and the new monitor cleans up.
    fn reconcile(&mut self, monitor: &str, list: &[Status]) {
        const MONITOR_EXITED_REASON: &str = "its monitor exited";
        let on_monitor =
            |tracked: &TrackedUnit| tracked.monitor == monitor && tracked.pending.is_none();
        let names = self.units.iter().filter(|(_, tracked)| on_monitor(tracked));
        let names: Vec<String> = names.map(|(name, _)| name.clone()).collect();
        let there = |name: &String| {
            let mut there = list.iter().filter(|status| status.state.is_there());
            there.find(|status| status.group == *name)
        };
        // Report all failures first. Otherwise the node would start a unit before learning that one
        // of its dependencies has failed too.
        for name in names.iter().filter(|name| there(name).is_none()) {
            self.on_failure(name, MONITOR_EXITED_REASON, false);
        }
        for name in names {
            match there(&name) {
                Some(status) if status.state == MonitorState::LeftOver => {
                    self.on_failure(&name, MONITOR_EXITED_REASON, false);
                }
                Some(status) => {
                    self.on_status(status);
                    self.resend_stop(&name);
                }
                None => {
                    if let Some(tracked) = self.units.remove(&name) {
                        self.on_unit_gone(&tracked, MONITOR_EXITED_REASON, false);
                    }
                }
            }
        }
    }

    /// Resends a unit's stop or kill order, which its monitor may have missed.
    fn resend_stop(&self, name: &str) {
        let Some(tracked) = self.units.get(name) else {
            return;
        };
        match tracked.last_order {
            LastOrder::Run | LastOrder::Fail => {}
            LastOrder::Stop => {
                self.with_unit(name, |client| client.stop(name, tracked.stop_within));
            }
            LastOrder::End => self.with_unit(name, |client| client.kill(name)),
        }
    }

    fn execute(&mut self, order: Order) {
        match order {
            // The new deadline has already been sent to the monitors and stored with their
            // connections.
            Order::Prolong(_) => {}
            Order::Start(unit, spec) => self.start_unit(unit, &spec),
            Order::Stop(unit, within) => {
                let name = name_of(&unit);
                let Some(tracked) = self.units.get_mut(&name) else {
                    return (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Offline(
                        unit,
                    )));
                };
                tracked.last_order = LastOrder::Stop;
                tracked.stop_within = within;
                tracked.stop_by.get_or_insert_with(|| now() + within);
                if !self.cancel_pending(&name) {
                    self.with_unit(&name, |client| client.stop(&name, within));
                }
            }
            Order::Thaw(group, assignment) => {
                let until = self.links.common_deadline();
                let mut names = self.unit_names_of(&group, assignment);
                names.retain(|name| self.units.get(name).is_some_and(|tracked| tracked.frozen));
                let mut late = false;
                for name in names {
                    if let Some(tracked) = self.units.get_mut(&name) {
                        tracked.thaw_deadline = Some(until);
                        self.backstop.guard_resource(&tracked.monitor, &name);
                    }
                    self.with_unit(&name, |client| {
                        let thawed = client.thaw(&name, until);
                        late |= matches!(thawed, Err(ClientError::Refused(Refusal::Late)));
                        thawed
                    });
                }
                if late {
                    // The lease had expired when the command arrived. The next lease thaws the
                    // group.
                    (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Frozen(
                        group, assignment,
                    )));
                }
            }
            Order::End(group, assignment) => {
                let names = self.unit_names_of(&group, assignment);
                let mut units = names.iter().filter_map(|name| self.units.get(name));
                if names.is_empty() {
                    (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Ended(
                        group, assignment,
                    )));
                } else if units.all(TrackedUnit::is_inert) {
                    (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Ending(
                        group, assignment,
                    )));
                }
                for name in names {
                    if let Some(tracked) = self.units.get_mut(&name) {
                        tracked.last_order = LastOrder::End;
                    }
                    if !self.cancel_pending(&name) {
                        self.with_unit(&name, |client| client.kill(&name));
                    }
                }
            }
        }
    }

    fn with_monitor(&self, monitor: &str, act: impl FnOnce(&Client) -> Result<(), ClientError>) {
        let done = self.links.client(monitor).map(|client| act(&client));
        if let Some(Err(why)) = done {
            (self.emit)(MonitorEvent::Error(format!(
                "a request to the monitor failed: {why}"
            )));
        }
    }

    fn with_unit(&self, name: &str, act: impl FnOnce(&Client) -> Result<(), ClientError>) {
        if let Some(tracked) = self.units.get(name) {
            self.with_monitor(&tracked.monitor, act);
        }
    }

    fn unit_names_of(&self, group: &str, assignment: Position) -> Vec<String> {
        let of = |unit: &Unit| unit.group == group && unit.assignment == assignment;
        let units = self.units.iter().filter(|(_, tracked)| of(&tracked.unit));
        units.map(|(name, _)| name.clone()).collect()
    }

    fn start_unit(&mut self, unit: Unit, spec: &Spec) {
        let name = name_of(&unit);
        if let Some(tracked) = self.units.get(&name) {
            // The monitor listed this resource so late that the node had already given up on it.
            if tracked.unit == unit
                && (tracked.last_order, tracked.frozen) == (LastOrder::Run, false)
            {
                if tracked.starting.is_none() {
                    (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Online(unit)));
                }
                return;
            }
            self.with_unit(&name, |client| client.kill(&name));
        }
        let start =
            match build_start_request(&unit, spec, &self.context, self.links.common_deadline()) {
                Ok(start) => start,
                Err(why) => {
                    return (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Failed(
                        unit, why.0,
                    )));
                }
            };
        let monitor = if spec.own_monitor {
            let number = crc32fast::hash(name.as_bytes());
            format!("{COMMON_MONITOR}-{number:08x}")
        } else {
            self.common.clone()
        };
        let mut tracked = TrackedUnit::new(unit, monitor.clone());
        tracked.starting = Some((spec.start_within, now() + spec.start_within));
        tracked.pending = Some(Box::new(start));
        self.units.insert(name, tracked);
        self.links.connect(&monitor);
        self.start_pending_units(&monitor);
    }

    /// Starts the units that are waiting for this monitor, if it is connected.
    fn start_pending_units(&mut self, monitor: &str) {
        let Some(client) = self.links.client(monitor) else {
            return;
        };
        let (mut refused, mut unprotected) = (Vec::new(), Vec::new());
        for (name, tracked) in &mut self.units {
            if tracked.monitor != monitor {
                continue;
            }
            let Some(start) = tracked.pending.take() else {
                continue;
            };
            let start = match self
                .watchdog
                .admit(&tracked.unit, || self.links.common_deadline())
            {
                Ok(until) => start.until(until),
                Err(why) => {
                    unprotected.push((name.clone(), why));
                    continue;
                }
            };
            self.backstop.guard_resource(monitor, name);
            match client.start(&start) {
                // The resource may have started. Either the monitor reports the outcome later, or
                // the resource terminates with the monitor.
                Ok(()) | Err(ClientError::Silent) => {
                    let starting = tracked.starting.filter(|_| start.notifies);
                    tracked.starting = starting.map(|(within, _)| (within, now() + within));
                    tracked.why = None;
                    if let Some(program) = start.argv.first() {
                        tracked.program.clone_from(program);
                    }
                }
                // The start must wait, because a previous instance of the resource is still
                // exiting. The node no longer tracks that instance.
                Err(ClientError::Refused(why @ Refusal::IsThere { .. })) => {
                    let latest = now() + LEFTOVER_TIMEOUT;
                    if tracked.why.replace(why.to_string()).is_none()
                        && let Some((_, until)) = &mut tracked.starting
                    {
                        *until = latest.min(*until);
                    }
                    tracked.pending = Some(Box::new(start));
                }
                Err(why) => refused.push((name.clone(), why.to_string())),
            }
        }
        for (name, why) in unprotected {
            if let Some(tracked) = self.units.remove(&name) {
                self.on_unit_gone(&tracked, &why, true);
            }
        }
        for (name, why) in refused {
            if let Some(tracked) = self.units.remove(&name) {
                (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Failed(
                    tracked.unit,
                    why,
                )));
            }
        }
    }

    /// Cancels a start that is still waiting for its monitor. Returns whether there was one.
    fn cancel_pending(&mut self, name: &str) -> bool {
        let waits = |tracked: &TrackedUnit| tracked.pending.is_some();
        if !self.units.get(name).is_some_and(waits) {
            return false;
        }
        if let Some(tracked) = self.units.remove(name) {
            let why = tracked.why.as_deref();
            self.on_unit_gone(
                &tracked,
                why.unwrap_or("its monitor was unreachable"),
                false,
            );
        }
        true
    }

    /// Kills the units whose start has timed out.
    fn kill_timed_out_starts(&mut self) {
        let at = now();
        let is_late =
            |tracked: &TrackedUnit| tracked.starting.is_some_and(|(_, until)| at >= until);
        let late = self.units.iter().filter(|(_, tracked)| is_late(tracked));
        let late: Vec<String> = late.map(|(name, _)| name.clone()).collect();
        for name in late {
            if self.cancel_pending(&name) {
                continue;
            }
            if let Some(tracked) = self.units.get_mut(&name)
                && let Some((within, _)) = tracked.starting.take()
            {
                tracked.why = Some(format!(
                    "it did not become ready or report progress within {within:?}"
                ));
                self.with_unit(&name, |client| client.kill(&name));
            }
        }
    }

    /// Reports groups that are still frozen after their thaw deadline. On a stalled host, a thaw
    /// can arrive too late and fail silently. Without this report, the group would stay frozen
    /// until it is terminated.
    fn report_lost_thaws(&mut self) {
        let at = now();
        let mut lost = BTreeSet::new();
        for tracked in self.units.values_mut().filter(|tracked| tracked.frozen) {
            if tracked
                .thaw_deadline
                .take_if(|until| at >= *until)
                .is_some()
            {
                lost.insert((tracked.unit.group.clone(), tracked.unit.assignment));
            }
        }
        for (group, assignment) in lost {
            (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Frozen(
                group, assignment,
            )));
        }
    }

    fn report_old_monitors(&mut self) {
        let own = Program::own();
        let is_old = |name: &&String| {
            let program = self.links.client(name).and_then(|client| client.program());
            program.zip(own).is_some_and(|(theirs, own)| theirs != own)
        };
        let old: BTreeSet<&String> = self.links.names().filter(is_old).collect();
        let units = self.units.values().filter(|one| old.contains(&one.monitor));
        let groups: BTreeSet<String> = units.map(|one| one.unit.group.clone()).collect();
        if groups != self.old_monitor_groups {
            self.old_monitor_groups.clone_from(&groups);
            (self.emit)(MonitorEvent::OldMonitorGroups(groups));
        }
    }

    /// Disconnects from dedicated monitors, and from monitors that run an older executable, once
    /// they have no resources left.
    fn disconnect_idle(&mut self) {
        let is_used = |name: &str| self.units.values().any(|tracked| tracked.monitor == name);
        let names = self.links.names();
        let idle = names.filter(|name| **name != self.common && !is_used(name));
        let idle: Vec<String> = idle.cloned().collect();
        for name in idle {
            self.links.disconnect(&name);
        }
    }
}

#[cfg(test)]
mod tests;
