//! The node's orders, as a monitor understands them, and its news, as the node does.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a monitor of a later version has more states"
)]

mod backstop;
mod links;
mod news;
mod units;

use crate::host::now;
use crate::monitor::{
    Client, ClientError, News as Told, Program, Refusal, Start, State as Kept, Status,
};
use backstop::Backstop;
use links::{Brought, COMMON, Letter as LinkLetter, Links, Reached};
use quorum_core::Instant;
use quorum_core::ids::Position;
use quorum_core::resource::{Found, News, Order, Spec, State, Unit};
use quorum_core::times::ClusterTimes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use units::{name_of, start, unit_in, unknown_spec};

/// How often it is looked whether a command takes too long to start, and whether each monitor answers.
const LOOK: Duration = Duration::from_secs(1);

/// A monitor answers within milliseconds. One that has not after so many looks hangs, and nobody prolongs what it runs.
const HANGS_AFTER: u32 = 5;

/// What the last life of a unit has left is gone by then, or the unit has failed.
const LEFT_MAX: Duration = Duration::from_secs(10);

/// What hangs in the kernel cannot be killed.
const HANGS: &str =
    "it did not stop in its time, and is killed; if that lasts, it hangs in the kernel";

/// What the node hears.
#[derive(Debug)]
pub(super) enum Heard {
    /// Whether the kernel freezes all that runs: told before anything else of a monitor.
    Freezer(bool),
    /// What one monitor has run since before this service started, while others have yet to answer.
    FoundSome(Vec<Found>),
    /// The same of the last one.
    Found(Vec<Found>),
    /// News.
    News(News),
    /// A monitor hung, and was killed: the resources that it kept, and what people are told.
    Hung(Vec<Unit>, String),
    /// The groups that run under the monitor of a previously installed program have changed.
    OldMonitorGroups(BTreeSet<String>),
    /// For people.
    Trouble(String),
    /// The node has decided without it, and people want to know.
    ForPeople(News),
}

enum Letter {
    Order(Order),
    Silent(Vec<IpAddr>),
    Link(LinkLetter),
}

/// The monitor of what starts now, where this program has the common one. After an upgrade that is still the one before, and keeps
/// what it has.
fn common_beside(present: Option<Program>) -> String {
    match present.zip(Program::own()) {
        Some((present, own)) if present != own => format!("{COMMON}-{own}"),
        _ => COMMON.to_owned(),
    }
}

/// The node's end.
pub(super) struct Monitors {
    letters: Sender<Letter>,
    reached: Reached,
}

/// What every command of the cluster finds in its environment, and where it looks.
#[derive(Clone, Debug)]
pub(super) struct Surroundings {
    pub(super) cluster: String,
    pub(super) node: String,
    /// A file of its name is there while a group is held.
    pub(super) held: PathBuf,
    /// Each replicated resource has a folder below this one.
    pub(super) copies: PathBuf,
    /// Where the nodes were reached that are not heard any more.
    pub(super) silent: Vec<IpAddr>,
}

impl Monitors {
    /// Starts the thread that speaks to the monitors; it asks at once what they run.
    pub(super) fn start(
        program: PathBuf,
        socket: &Path,
        surroundings: Surroundings,
        times: &ClusterTimes,
        tell: impl Fn(Heard) + Clone + Send + 'static,
    ) -> std::io::Result<Self> {
        let (letters, mailbox) = channel();
        let to = letters.clone();
        let links = Links::new(program, socket, move |letter| {
            let _ended = to.send(Letter::Link(letter));
        });
        let reached = links.all_reached();
        let (folder, report) = (socket.parent().unwrap_or(socket).to_owned(), tell.clone());
        let report = move |text| report(Heard::Trouble(text));
        let supervisor = Supervisor {
            backstop: Backstop::start(reached.clone(), folder, times, report)?,
            look_at: now() + LOOK,
            surroundings,
            tell: Box::new(tell),
            links,
            common: COMMON.to_owned(),
            all_freeze: true,
            unheard: BTreeSet::new(),
            old_monitor_groups: BTreeSet::new(),
            units: BTreeMap::new(),
        };
        std::thread::Builder::new()
            .name("monitors".into())
            .spawn(move || supervisor.run(&mailbox))?;
        Ok(Self { letters, reached })
    }

    /// For what starts next: where the nodes were reached that are not heard any more.
    pub(super) fn know_silent(&self, silent: Vec<IpAddr>) {
        let _ended = self.letters.send(Letter::Silent(silent));
    }

    pub(super) fn order(&self, order: Order) {
        if let Order::Prolong(until) = order {
            // At once: the supervisor may wait for one of them, and it has no reason to wake for this.
            return self.reached.prolong_all(until);
        }
        // Without its thread there is no service either.
        let _ended = self.letters.send(Letter::Order(order));
    }
}

/// What a unit was last told to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Asked {
    Run,
    /// It has failed, and the node knows: it waits until nothing of it is left.
    Fail,
    Stop,
    End,
}

/// A resource that the node has ordered to run, until its end has been reported.
struct Tracked {
    unit: Unit,
    monitor: String,
    asked: Asked,
    /// It starts as soon as its monitor is reached, and nothing of its last life is there.
    pending: Option<Box<Start>>,
    /// It stands still, and the node knows.
    frozen: bool,
    /// It was told to go on. When it has not by then, the node hears that it stands still.
    thaws_until: Option<Instant>,
    /// How long its stop may take.
    stop_within: Duration,
    /// It runs, and has not yet said that it is ready. How long that may last without a word, and until when.
    starting: Option<(Duration, Instant)>,
    /// What it has said last.
    said: Option<String>,
    /// The node was told that something of it is left.
    left: bool,
    /// It was told to stop, and was frozen instead.
    is_forced: bool,
    /// Why it is being ended from here.
    why: Option<String>,
    /// What was to be started, for people.
    program: String,
}

impl Tracked {
    fn new(unit: Unit, monitor: String) -> Self {
        Self {
            unit,
            monitor,
            asked: Asked::Run,
            pending: None,
            frozen: false,
            thaws_until: None,
            stop_within: unknown_spec().stop_within,
            starting: None,
            said: None,
            left: false,
            is_forced: false,
            why: None,
            program: "it".to_owned(),
        }
    }

    /// None of its code runs, and none will. One that was told to go on may run by now.
    const fn is_still(&self) -> bool {
        self.left || self.pending.is_some() || self.frozen && self.thaws_until.is_none()
    }
}

/// The thread that sends orders to the monitors and turns their reports into news for the node.
struct Supervisor {
    look_at: Instant,
    surroundings: Surroundings,
    tell: Box<dyn Fn(Heard) + Send>,
    links: Links,
    backstop: Backstop,
    /// The monitor of what starts now and wants none of its own.
    common: String,
    /// Every monitor so far has the kernel's freezer.
    all_freeze: bool,
    /// The monitors that have yet to say what they run since before this service started.
    unheard: BTreeSet<String>,
    /// As last reported.
    old_monitor_groups: BTreeSet<String>,
    /// By the names that the monitors have for them.
    units: BTreeMap<String, Tracked>,
}

impl Supervisor {
    fn run(mut self, mailbox: &Receiver<Letter>) {
        for name in self.links.known() {
            self.backstop.inherit(&name);
            self.links.reach(&name);
            self.unheard.insert(name);
        }
        loop {
            match mailbox.recv_timeout(self.look_at.saturating_since(now())) {
                Ok(Letter::Order(order)) => self.carry_out(order),
                Ok(Letter::Silent(silent)) => self.surroundings.silent = silent,
                Ok(Letter::Link((name, number, brought))) => {
                    if self.links.is_present(&name, number) {
                        self.hear(&name, brought);
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if now() >= self.look_at {
                // A host that stood still counts as one look: its monitors stood still as well.
                self.look_at = now() + LOOK;
                self.end_late();
                self.end_hanging();
                self.tell_of_lost_thaws();
                self.report_old_monitors();
            }
        }
    }

    /// What a monitor keeps stands still when that hangs: it starts again under another one.
    fn end_hanging(&self) {
        for monitor in self.links.end_hanging(HANGS_AFTER) {
            let of_it = self
                .units
                .values()
                .filter(|tracked| tracked.monitor == monitor);
            let units: Vec<Unit> = of_it.map(|tracked| tracked.unit.clone()).collect();
            let names = units.iter();
            let names: Vec<String> = names
                .map(|unit| format!("{}.{}", unit.group, unit.resource))
                .collect();
            let of = if names.is_empty() {
                "that runs nothing".to_owned()
            } else {
                format!("of {}", names.join(", "))
            };
            let within = LOOK * HANGS_AFTER;
            (self.tell)(Heard::Hung(
                units,
                format!("the monitor {of} did not answer for {within:?}, and was killed"),
            ));
        }
    }

    fn hear(&mut self, monitor: &str, brought: Brought) {
        match brought {
            Brought::News(Told::Changed(status)) => {
                self.backstop.observe(monitor, &status);
                self.changed(&status);
            }
            Brought::News(Told::Gone) => {
                let why = "the monitor has ended; a new one is started".into();
                (self.tell)(Heard::Trouble(why));
                self.links.reach_again(monitor);
            }
            Brought::Unreachable(why) => {
                (self.tell)(Heard::Trouble(format!("no monitor: {why}")));
                self.links.reach_again(monitor);
            }
            Brought::Reached(client) => {
                let list = match client.list() {
                    Ok(list) => list,
                    // Without one all of it would count as ended, and could be started elsewhere while it runs here.
                    Err(why) => {
                        let why = format!("nobody knows what the monitor runs: {why}");
                        (self.tell)(Heard::Trouble(why));
                        return self.links.reach_again(monitor);
                    }
                };
                if monitor == COMMON {
                    self.common = common_beside(client.program());
                }
                self.all_freeze &= client.has_freezer();
                (self.tell)(Heard::Freezer(self.all_freeze));
                self.links.reached(monitor, client);
                self.backstop.observe_all(monitor, &list);
                if self.unheard.remove(monitor) {
                    self.adopt(monitor, list);
                } else {
                    self.compare(monitor, &list);
                }
                let until = self.links.until();
                self.with(monitor, |client| client.prolong_all(until));
                self.begin_pending(monitor);
            }
        }
    }

    /// What runs since before this service was started.
    fn adopt(&mut self, monitor: &str, list: Vec<Status>) {
        let (mut found, mut said) = (Vec::new(), Vec::new());
        for status in list {
            let unit = status.assignment.as_deref().and_then(unit_in);
            let Some(unit) = unit.filter(|_| status.state.is_there()) else {
                continue;
            };
            let present = self.units.get(&status.group);
            if present.is_some_and(|tracked| tracked.pending.is_some()) {
                // It was given up, and is to start again: that waits for the end of this life.
                self.with(monitor, |client| client.kill(&status.group));
                continue;
            }
            let mut tracked = Tracked::new(unit.clone(), monitor.to_owned());
            let state = match status.state {
                Kept::Running if status.is_ready == Some(false) => State::Starting,
                Kept::Starting => State::Starting,
                Kept::Stopping => {
                    tracked.asked = Asked::Stop;
                    State::Stopping
                }
                Kept::Clearing { .. } => {
                    tracked.asked = Asked::Fail;
                    State::Stopping
                }
                Kept::Killing | Kept::LeftOver => {
                    (tracked.asked, tracked.left) = (Asked::Fail, true);
                    State::Leftover(status.why.unwrap_or_else(|| HANGS.into()))
                }
                _ => State::Online,
            };
            tracked.frozen = matches!(status.state, Kept::Frozen | Kept::Freezing);
            if state == State::Starting {
                let within = unknown_spec().start_within;
                tracked.starting = Some((within, now() + within));
            }
            // The verdict of a migration's step is what it has said, and it says that only once.
            if quorum_core::migration::group_of_side(&unit.group).is_some() {
                said.extend(status.said.map(|text| News::Says(unit.clone(), text)));
            }
            found.push(Found {
                unit,
                spec: unknown_spec(),
                state,
                frozen: tracked.frozen,
            });
            self.units.insert(status.group.clone(), tracked);
        }
        if self.unheard.is_empty() {
            (self.tell)(Heard::Found(found));
            self.leave_idle();
        } else {
            (self.tell)(Heard::FoundSome(found));
        }
        for news in said {
            (self.tell)(Heard::News(news));
        }
    }

    /// The connection to this monitor is a new one. Mostly the monitor is, too: the keepers of the one before end what that ran, and
    /// this one takes away what is left, so each of those units has failed. Where only the connection was lost they go on.
    fn compare(&mut self, monitor: &str, list: &[Status]) {
        const WHY: &str = "its monitor has ended";
        let of_it = |tracked: &Tracked| tracked.monitor == monitor && tracked.pending.is_none();
        let names = self.units.iter().filter(|(_, tracked)| of_it(tracked));
        let names: Vec<String> = names.map(|(name, _)| name.clone()).collect();
        let there = |name: &String| {
            let mut there = list.iter().filter(|status| status.state.is_there());
            there.find(|status| status.group == *name)
        };
        // The node hears of all failures first: else it starts what needs another one of them.
        for name in names.iter().filter(|name| there(name).is_none()) {
            self.fails(name, WHY, false);
        }
        for name in names {
            match there(&name) {
                Some(status) if status.state == Kept::LeftOver => self.fails(&name, WHY, false),
                Some(status) => {
                    self.changed(status);
                    self.repeat_end(&name);
                }
                None => {
                    if let Some(tracked) = self.units.remove(&name) {
                        self.ended(&tracked, WHY, false);
                    }
                }
            }
        }
    }

    /// Its monitor may not have heard that it is to end.
    fn repeat_end(&self, name: &str) {
        let Some(tracked) = self.units.get(name) else {
            return;
        };
        match tracked.asked {
            Asked::Run | Asked::Fail => {}
            Asked::Stop => self.with_unit(name, |client| client.stop(name, tracked.stop_within)),
            Asked::End => self.with_unit(name, |client| client.kill(name)),
        }
    }

    fn carry_out(&mut self, order: Order) {
        match order {
            // The monitors have heard it, and the links know it.
            Order::Prolong(_) => {}
            Order::Start(unit, spec) => self.start_unit(unit, &spec),
            Order::Stop(unit, within) => {
                let name = name_of(&unit);
                let Some(tracked) = self.units.get_mut(&name) else {
                    return (self.tell)(Heard::News(News::Offline(unit)));
                };
                tracked.asked = Asked::Stop;
                tracked.stop_within = within;
                if !self.forget_pending(&name) {
                    self.with_unit(&name, |client| client.stop(&name, within));
                }
            }
            Order::Thaw(group, assignment) => {
                let until = self.links.until();
                let mut names = self.names_of(&group, assignment);
                names.retain(|name| self.units.get(name).is_some_and(|tracked| tracked.frozen));
                let mut late = false;
                for name in names {
                    if let Some(tracked) = self.units.get_mut(&name) {
                        tracked.thaws_until = Some(until);
                        self.backstop.allow(&tracked.monitor, &name);
                    }
                    self.with_unit(&name, |client| {
                        let thawed = client.thaw(&name, until);
                        late |= matches!(thawed, Err(ClientError::Refused(Refusal::Late)));
                        thawed
                    });
                }
                if late {
                    // The lease was over when the order came: the next one thaws it.
                    (self.tell)(Heard::News(News::Frozen(group, assignment)));
                }
            }
            Order::End(group, assignment) => {
                let names = self.names_of(&group, assignment);
                let mut units = names.iter().filter_map(|name| self.units.get(name));
                if names.is_empty() {
                    (self.tell)(Heard::News(News::Ended(group, assignment)));
                } else if units.all(Tracked::is_still) {
                    (self.tell)(Heard::News(News::Ending(group, assignment)));
                }
                for name in names {
                    if let Some(tracked) = self.units.get_mut(&name) {
                        tracked.asked = Asked::End;
                    }
                    if !self.forget_pending(&name) {
                        self.with_unit(&name, |client| client.kill(&name));
                    }
                }
            }
        }
    }

    fn with(&self, monitor: &str, act: impl FnOnce(&Client) -> Result<(), ClientError>) {
        let done = self.links.client(monitor).map(|client| act(&client));
        if let Some(Err(why)) = done {
            (self.tell)(Heard::Trouble(format!("the monitor: {why}")));
        }
    }

    fn with_unit(&self, name: &str, act: impl FnOnce(&Client) -> Result<(), ClientError>) {
        if let Some(tracked) = self.units.get(name) {
            self.with(&tracked.monitor, act);
        }
    }

    fn names_of(&self, group: &str, assignment: Position) -> Vec<String> {
        let of = |unit: &Unit| unit.group == group && unit.assignment == assignment;
        let units = self.units.iter().filter(|(_, tracked)| of(&tracked.unit));
        units.map(|(name, _)| name.clone()).collect()
    }

    fn start_unit(&mut self, unit: Unit, spec: &Spec) {
        let name = name_of(&unit);
        if let Some(tracked) = self.units.get(&name) {
            // It was found so late that the node had given it up.
            if tracked.unit == unit && (tracked.asked, tracked.frozen) == (Asked::Run, false) {
                if tracked.starting.is_none() {
                    (self.tell)(Heard::News(News::Online(unit)));
                }
                return;
            }
            self.with_unit(&name, |client| client.kill(&name));
        }
        let start = match start(&unit, spec, &self.surroundings, self.links.until()) {
            Ok(start) => start,
            Err(why) => return (self.tell)(Heard::News(News::Failed(unit, why.0))),
        };
        let monitor = if spec.own_monitor {
            let number = crc32fast::hash(name.as_bytes());
            format!("{COMMON}-{number:08x}")
        } else {
            self.common.clone()
        };
        let mut tracked = Tracked::new(unit, monitor.clone());
        tracked.starting = Some((spec.start_within, now() + spec.start_within));
        tracked.pending = Some(Box::new(start));
        self.units.insert(name, tracked);
        self.links.reach(&monitor);
        self.begin_pending(&monitor);
    }

    /// Starts what has waited for this monitor, if that is reached.
    fn begin_pending(&mut self, monitor: &str) {
        let Some(client) = self.links.client(monitor) else {
            return;
        };
        let mut refused = Vec::new();
        for (name, tracked) in &mut self.units {
            if tracked.monitor != monitor {
                continue;
            }
            let Some(start) = tracked.pending.take() else {
                continue;
            };
            let start = start.until(self.links.until());
            self.backstop.allow(monitor, name);
            match client.start(&start) {
                // It may have begun. What becomes of it is news, or ends with its monitor.
                Ok(()) | Err(ClientError::Silent) => {
                    let starting = tracked.starting.filter(|_| start.notifies);
                    tracked.starting = starting.map(|(within, _)| (within, now() + within));
                    tracked.why = None;
                    if let Some(program) = start.argv.first() {
                        tracked.program.clone_from(program);
                    }
                }
                // The node knows nothing of it any more, and it is ending: the next life waits for that.
                Err(ClientError::Refused(why @ Refusal::IsThere { .. })) => {
                    let latest = now() + LEFT_MAX;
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
        for (name, why) in refused {
            if let Some(tracked) = self.units.remove(&name) {
                (self.tell)(Heard::News(News::Failed(tracked.unit, why)));
            }
        }
    }

    /// What waits for its monitor never began. Did it?
    fn forget_pending(&mut self, name: &str) -> bool {
        let waits = |tracked: &Tracked| tracked.pending.is_some();
        if !self.units.get(name).is_some_and(waits) {
            return false;
        }
        if let Some(tracked) = self.units.remove(name) {
            let why = tracked.why.as_deref();
            self.ended(
                &tracked,
                why.unwrap_or("its monitor was not reached"),
                false,
            );
        }
        true
    }

    /// Ends what takes too long to start.
    fn end_late(&mut self) {
        let at = now();
        let is_late = |tracked: &Tracked| tracked.starting.is_some_and(|(_, until)| at >= until);
        let late = self.units.iter().filter(|(_, tracked)| is_late(tracked));
        let late: Vec<String> = late.map(|(name, _)| name.clone()).collect();
        for name in late {
            if self.forget_pending(&name) {
                continue;
            }
            if let Some(tracked) = self.units.get_mut(&name)
                && let Some((within, _)) = tracked.starting.take()
            {
                tracked.why = Some(format!(
                    "it was not ready, and said nothing, for {within:?}"
                ));
                self.with_unit(&name, |client| client.kill(&name));
            }
        }
    }

    /// A host that stood still may have thawed a group too late, and nobody says so: it would stand still until it is ended.
    fn tell_of_lost_thaws(&mut self) {
        let at = now();
        let mut lost = BTreeSet::new();
        for tracked in self.units.values_mut().filter(|tracked| tracked.frozen) {
            if tracked.thaws_until.take_if(|until| at >= *until).is_some() {
                lost.insert((tracked.unit.group.clone(), tracked.unit.assignment));
            }
        }
        for (group, assignment) in lost {
            (self.tell)(Heard::News(News::Frozen(group, assignment)));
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
            (self.tell)(Heard::OldMonitorGroups(groups));
        }
    }

    /// A monitor of its own is left when its resource is gone, and one of an earlier program when it keeps nothing.
    fn leave_idle(&mut self) {
        let is_used = |name: &str| self.units.values().any(|tracked| tracked.monitor == name);
        let names = self.links.names();
        let idle = names.filter(|name| **name != self.common && !is_used(name));
        let idle: Vec<String> = idle.cloned().collect();
        for name in idle {
            self.links.leave(&name);
        }
    }
}

#[cfg(test)]
mod tests;
