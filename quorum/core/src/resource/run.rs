//! One group on this node, under one assignment: its resources in the order of their needs.
//!
//! ```text
//!   start: those whose needs are online, side by side        stop: those that no other one needs any more
//!   disk ──► address ──► service                              service ──► address ──► disk
//! ```
//!
//! Invariant: a resource that is up has all its needs up. So when one fails, those that need it stop before it starts again.

use super::restarts::Restarts;
use super::unit::{Order, Spec, State, Unit};
use crate::Instant;
use crate::guest;
use crate::ids::Position;
use crate::migration::GUEST;
use std::collections::BTreeMap;
use std::time::Duration;

/// A link is seen to be gone by the resource that needs it and by whoever looks after this node, in any order and so far apart at the
/// most.
const LACK_SHOWS_WITHIN: Duration = Duration::from_secs(10);

/// Why a resource has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    /// It may run when it is started again.
    Itself,
    /// It says that it cannot run on this node.
    Node,
    /// Something that its group needs is missing here at present, such as a link.
    Lack,
}

/// When a resource had to be forced, those that stop after it get this part of their own time: what hangs may be in their way as well,
/// and the time to wait for that is over. What still works needs far less than it may take. File systems have all of theirs: what they
/// have yet to write would be lost, and they do not wait for what hangs.
const AFTER_FORCE: u32 = 4;

/// One resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Part {
    spec: Spec,
    state: State,
    /// The group's database lists it.
    listed: bool,
    /// It runs as its spec says. Of one that an earlier service has started only the monitor knows.
    is_known: bool,
    /// It has joined its group, or was changed, while that ran, and has yet to prove that it can run.
    is_unproven: bool,
    /// It has failed so, and that is no reason to stop the services that run beside it, and to try all of them elsewhere.
    stays_failed: bool,
    /// It stops only to start again, since something that it needs does.
    again: bool,
    /// It was told to stop, and has yet to answer. What it says of an earlier end meanwhile is no answer.
    told_to_stop: bool,
    /// Then it is forced.
    stops_by: Option<Instant>,
    /// It has failed, and is this as soon as nothing of it is left.
    next: Option<State>,
    /// When it has failed for good, and whether this node lacked something then. It starts again when that is back.
    failed_at: Instant,
    lacked: bool,
    /// What it has said last, for people.
    said: Option<String>,
    restarts: Restarts,
}

impl Part {
    fn new(spec: &Spec, state: State) -> Self {
        Self {
            spec: spec.clone(),
            state,
            listed: true,
            is_known: true,
            is_unproven: false,
            stays_failed: false,
            again: false,
            told_to_stop: false,
            stops_by: None,
            next: None,
            failed_at: Instant::ZERO,
            lacked: false,
            said: None,
            restarts: Restarts::default(),
        }
    }

    const fn is_up(&self) -> bool {
        matches!(
            self.state,
            State::Starting | State::Online | State::Stopping
        )
    }

    const fn is_running(&self) -> bool {
        matches!(self.state, State::Starting | State::Online)
    }

    /// Something of it is here.
    const fn is_there(&self) -> bool {
        self.is_up() || matches!(self.state, State::Leftover(_))
    }

    /// Nobody lists it any more, and nothing of it is here.
    const fn is_forgotten(&self) -> bool {
        !self.listed && !self.is_there()
    }

    /// No other node may have the group before this is gone. Of what is not known it may be so.
    fn bars(&self) -> bool {
        self.is_there() && (!self.is_known || self.spec.is_unguarded())
    }

    fn needs(&self, resource: &str) -> bool {
        self.spec.needs.iter().any(|need| need == resource)
    }

    /// It has failed, or is about to have, and its group cannot stay here for that.
    fn drives_away(&self) -> bool {
        let moves_group = self.spec.restart.moves_group && !self.stays_failed;
        self.listed && self.has_failed() && moves_group
    }

    /// It has failed for good, or is about to have.
    fn has_failed(&self) -> bool {
        let has_failed = |state: &State| matches!(state, State::Failed(_));
        has_failed(&self.state) || self.next.as_ref().is_some_and(has_failed)
    }

    /// Its failures are forgotten, and it is tried again.
    fn forgive(&mut self) {
        self.restarts.forgive();
        (self.lacked, self.stays_failed) = (false, false);
        for state in [Some(&mut self.state), self.next.as_mut()]
            .into_iter()
            .flatten()
        {
            if matches!(state, State::Failed(_)) {
                *state = State::Waiting;
            }
        }
    }
}

/// A group on this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Run {
    pub(super) group: String,
    pub(super) assignment: Position,
    parts: BTreeMap<String, Part>,
    /// What it has was listed before: what comes now joins it.
    is_listed: bool,
    stopping: bool,
    /// One of those that stop now had to be forced.
    is_forced: bool,
    /// Since when it is frozen.
    pub(super) frozen: Option<Instant>,
    /// It was told to go on.
    pub(super) thawing: bool,
    /// It was told to end at once.
    pub(super) ending: bool,
    /// Why it cannot stay here.
    pub(super) failed: Option<String>,
}

impl Run {
    pub(super) fn new(group: &str, assignment: Position) -> Self {
        Self {
            group: group.to_owned(),
            assignment,
            parts: BTreeMap::new(),
            is_listed: false,
            stopping: false,
            is_forced: false,
            frozen: None,
            thawing: false,
            ending: false,
            failed: None,
        }
    }

    /// A monitor has run this resource since before this service started.
    pub(super) fn adopt(&mut self, resource: &str, spec: &Spec, state: State) {
        let mut part = Part::new(spec, state);
        part.is_known = false;
        if part.state == State::Online {
            part.restarts = Restarts::of_one_that_runs();
        }
        if !matches!(part.state, State::Starting | State::Online) {
            // Nobody knows any more what it stops for. The database tells whether it is wanted.
            part.next = Some(State::Waiting);
        }
        self.parts.insert(resource.to_owned(), part);
    }

    /// What a monitor has run since before this service started is one of these.
    pub(super) fn learn(&mut self, resources: &BTreeMap<String, Spec>) {
        for (name, part) in &mut self.parts {
            if let Some(spec) = resources.get(name).filter(|_| !part.is_known) {
                part.spec = spec.clone();
                part.is_known = true;
            }
        }
    }

    /// The database lists these resources now. What has other parameters than before starts again, and so does what needs it.
    pub(super) fn list(&mut self, resources: &BTreeMap<String, Spec>) {
        let mut changed = Vec::new();
        let joins = std::mem::replace(&mut self.is_listed, true);
        for (name, part) in &mut self.parts {
            part.listed = resources.contains_key(name);
            if !part.listed && part.is_up() {
                changed.push(name.clone());
            }
        }
        for (name, spec) in resources {
            let part = self.parts.entry(name.clone());
            let part = part.or_insert_with(|| Part {
                is_unproven: joins,
                ..Part::new(spec, State::Waiting)
            });
            let is_another = part.is_known
                && (&part.spec.kind, &part.spec.parameters) != (&spec.kind, &spec.parameters);
            let restarts = is_another
                && (part.spec.kind != spec.kind
                    || guest::restarts(&spec.kind, &part.spec.parameters, &spec.parameters));
            if restarts && part.is_running() {
                part.again = true;
                changed.push(name.clone());
            }
            part.is_unproven |= restarts;
            if is_another || part.is_known && part.spec.cleared != spec.cleared {
                part.forgive();
            }
            part.spec = spec.clone();
            part.is_known = true;
        }
        for name in changed {
            self.restart_those_behind(&name);
        }
        self.parts.retain(|_, part| !part.is_forgotten());
        self.restart_those_above_nothing();
        if !self.parts.values().any(Part::drives_away) {
            self.failed = None;
        }
    }

    /// Whoever is up without all its needs stops, and waits for them: it has just been given one, or lost one while this service was
    /// not there. What it needs would not start below it.
    fn restart_those_above_nothing(&mut self) {
        let stands = |need: &String| {
            let needed = self.parts.get(need);
            needed.is_some_and(|needed| needed.listed && !needed.again && needed.is_running())
        };
        let lacks =
            |part: &Part| part.is_up() && !part.again && !part.spec.needs.iter().all(stands);
        let lacking = self.parts.iter().filter(|(_, part)| lacks(part));
        let lacking: Vec<String> = lacking.map(|(name, _)| name.clone()).collect();
        for name in lacking {
            if let Some(part) = self.parts.get_mut(&name) {
                part.again = true;
            }
            self.restart_those_behind(&name);
        }
    }

    /// Nobody starts or stops anything here. What is listed, and was not found when this service started, does not run.
    pub(super) fn know_missing(&mut self, resources: &BTreeMap<String, Spec>) {
        for (name, spec) in resources {
            let part = self.parts.entry(name.clone());
            part.or_insert_with(|| Part::new(spec, State::Waiting));
        }
    }

    /// This node lacks something that the group needs. What has just failed has failed for that.
    pub(super) fn lacks(&mut self, now: Instant) {
        for part in self.parts.values_mut() {
            let is_recent = now.saturating_since(part.failed_at) < LACK_SHOWS_WITHIN;
            part.lacked |= part.has_failed() && is_recent;
        }
    }

    /// What it lacked is back: whatever has failed for that is tried again.
    pub(super) fn lacks_nothing(&mut self) {
        let lacked = self.parts.values_mut().filter(|part| part.lacked);
        lacked.for_each(Part::forgive);
    }

    /// When the next pause before a restart is over.
    pub(super) fn pauses_until(&self) -> Option<Instant> {
        let parts = self.parts.values();
        parts.filter_map(|part| part.restarts.pauses_until()).min()
    }

    /// What has waited for long enough may start again.
    pub(super) fn end_pauses(&mut self, now: Instant) {
        for part in self.parts.values_mut() {
            part.restarts.look(now);
        }
    }

    /// From now on it stops, in good order.
    pub(super) const fn stop(&mut self) {
        self.stopping = true;
    }

    pub(super) const fn is_stopping(&self) -> bool {
        self.stopping
    }

    pub(super) fn states(&self) -> impl Iterator<Item = (&String, &State)> {
        self.parts.iter().map(|(name, part)| (name, &part.state))
    }

    /// What its resources have said last.
    pub(super) fn said(&self) -> impl Iterator<Item = (&String, &String)> {
        let parts = self.parts.iter();
        parts.filter_map(|(name, part)| Some((name, part.said.as_ref()?)))
    }

    /// How far a resource is, for people.
    pub(super) fn says(&mut self, resource: &str, text: String) {
        if let Some(part) = self.parts.get_mut(resource) {
            part.said = Some(text).filter(|text| !text.is_empty());
        }
    }

    fn is_needed_by_one_up(&self, name: &str) -> bool {
        let mut parts = self.parts.values();
        parts.any(|part| part.needs(name) && part.is_up())
    }

    fn needs_are_online(&self, part: &Part) -> bool {
        let is_online = |need: &String| {
            let needed = self.parts.get(need);
            let stays = |needed: &Part| needed.listed && !needed.again;
            needed.is_some_and(|needed| needed.state == State::Online && stays(needed))
        };
        part.spec.needs.iter().all(is_online)
    }

    /// What can be done next. With `is_barred` no guest starts.
    pub(super) fn next_orders(
        &mut self,
        now: Instant,
        may_start: bool,
        is_barred: bool,
    ) -> Vec<Order> {
        let stops = |part: &Part| {
            part.state == State::Stopping
                || part.is_running() && (self.stopping || part.again || !part.listed)
        };
        self.is_forced &= self.parts.values().any(stops);
        let mut next = Vec::new();
        for (name, part) in &self.parts {
            let goes_down = self.stopping || part.again || !part.listed;
            match part.state {
                State::Starting | State::Online if goes_down => {
                    if !self.is_needed_by_one_up(name) {
                        next.push((name.clone(), State::Stopping));
                    }
                }
                State::Waiting if self.stopping => next.push((name.clone(), State::Offline)),
                State::Waiting
                    if may_start
                        && !(is_barred && part.spec.kind == GUEST)
                        && part.restarts.pauses_until().is_none()
                        && self.needs_are_online(part) =>
                {
                    if !self.is_needed_by_one_up(name) {
                        next.push((name.clone(), State::Starting));
                    }
                }
                State::Waiting
                | State::Starting
                | State::Online
                | State::Stopping
                | State::Offline
                | State::Failed(_)
                | State::Leftover(_) => {}
            }
        }
        next.into_iter()
            .filter_map(|(name, state)| self.order(now, &name, state))
            .collect()
    }

    /// Puts a resource into its next state, and says what that takes.
    fn order(&mut self, now: Instant, name: &str, state: State) -> Option<Order> {
        let unit = Unit {
            group: self.group.clone(),
            assignment: self.assignment,
            resource: name.to_owned(),
        };
        let part = self.parts.get_mut(name)?;
        part.state = state;
        part.said = None;
        part.told_to_stop = part.state == State::Stopping;
        match part.state {
            State::Starting => Some(Order::Start(unit, Box::new(part.spec.clone()))),
            State::Stopping => {
                let is_cut = self.is_forced && !part.spec.is_file_system();
                let part_of_it = if is_cut { AFTER_FORCE } else { 1 };
                let within = part.spec.stop_within / part_of_it;
                part.stops_by = Some(now + within);
                Some(Order::Stop(unit, within))
            }
            State::Waiting
            | State::Online
            | State::Offline
            | State::Failed(_)
            | State::Leftover(_) => None,
        }
    }

    /// It runs.
    pub(super) fn online(&mut self, now: Instant, resource: &str) {
        if let Some(part) = self.parts.get_mut(resource)
            && part.state == State::Starting
        {
            part.state = State::Online;
            part.restarts.online(now);
        }
    }

    /// It has stopped, as it was asked to.
    pub(super) fn offline(&mut self, now: Instant, resource: &str) {
        if let Some(part) = self.parts.get_mut(resource) {
            part.told_to_stop = false;
            self.is_forced |= part.stops_by.take().is_some_and(|by| now >= by);
        }
        self.cleared(resource);
    }

    /// Nothing of it is left. Unless its group stops, it starts again when it can: what nobody wants any more is forgotten.
    pub(super) fn cleared(&mut self, resource: &str) {
        let stopping = self.stopping;
        let part = self.parts.get_mut(resource);
        if let Some(part) = part.filter(|part| part.is_there()) {
            if part.told_to_stop {
                part.state = State::Stopping;
                return;
            }
            part.again = false;
            let next = part.next.take().unwrap_or(State::Waiting);
            part.state = if stopping { State::Offline } else { next };
            if part.state != State::Waiting {
                part.said = None;
            }
        }
        self.parts.retain(|_, part| !part.is_forgotten());
    }

    /// It was silenced by force, and this is left of it.
    pub(super) fn left_over(&mut self, now: Instant, resource: &str, what: String) {
        if let Some(part) = self.parts.get_mut(resource) {
            self.is_forced |= part.stops_by.take().is_some_and(|by| now >= by);
            part.state = State::Leftover(what);
        }
    }

    /// It has failed: it starts again on the spot, or stays as it is, or the whole group cannot stay here. That begins when
    /// nothing of it is left. What cannot run on this node is not tried again here, and what lacks something not before that is back.
    pub(super) fn fail(&mut self, now: Instant, resource: &str, why: String, cause: Cause) {
        let stopping = self.stopping;
        let serves = |(name, part): (&String, &Part)| {
            name != resource && part.state == State::Online && part.spec.is_service()
        };
        let others_serve = self.parts.iter().any(serves);
        let part = self.parts.get_mut(resource);
        let Some(part) = part.filter(|part| part.is_up()) else {
            return;
        };
        if stopping || part.state == State::Stopping {
            // What fails while it stops is stopping still.
            part.state = State::Stopping;
            return;
        }
        let policy = part.spec.restart;
        part.is_unproven &= !part.restarts.has_proved_itself(now);
        let pause = (cause == Cause::Itself)
            .then(|| part.restarts.fail(now, policy))
            .flatten();
        part.said = Some(match pause {
            Some(pause) if !pause.is_zero() => format!("{why}; it starts again after {pause:?}"),
            Some(_) | None => why.clone(),
        });
        let next = if pause.is_some() {
            State::Waiting
        } else {
            (part.failed_at, part.lacked) = (now, cause == Cause::Lack);
            part.stays_failed = part.is_unproven && others_serve;
            if part.spec.restart.moves_group && !part.stays_failed {
                self.failed = Some(format!("{resource}: {why}"));
            }
            State::Failed(why)
        };
        part.next = Some(next);
        part.state = State::Stopping;
        self.restart_those_behind(resource);
    }

    fn restart_those_behind(&mut self, resource: &str) {
        let behind: Vec<String> = self
            .parts
            .iter()
            .filter(|(_, part)| part.needs(resource) && part.is_up() && !part.again)
            .map(|(name, _)| name.clone())
            .collect();
        for name in behind {
            if let Some(part) = self.parts.get_mut(&name) {
                part.again = true;
            }
            self.restart_those_behind(&name);
        }
    }

    /// Does none of its code run, and never again under this assignment?
    pub(super) fn is_silent(&self) -> bool {
        !self.parts.values().any(Part::is_up)
    }

    /// Is something of it here that no other node may have at the same time?
    pub(super) fn bars_others(&self) -> bool {
        self.parts.values().any(Part::bars)
    }

    /// What is left of it after a forced stop: first what keeps it from other nodes.
    pub(super) fn leftover(&self) -> Option<&str> {
        let left = self.parts.values().filter_map(|part| {
            if let State::Leftover(what) = &part.state {
                Some((!part.bars(), what.as_str()))
            } else {
                None
            }
        });
        left.min().map(|(_, what)| what)
    }

    /// Does all of it run that can? What has failed and stays so is left out, and so is what needs that.
    pub(super) fn is_online(&self) -> bool {
        let mut parts = self.parts.iter();
        parts.all(|(name, part)| {
            part.state == State::Online || self.is_stuck(name, self.parts.len())
        })
    }

    /// Does it wait for nothing that comes by itself? `depth` bounds how far its needs are followed.
    fn is_stuck(&self, name: &str, depth: usize) -> bool {
        let Some(part) = self.parts.get(name) else {
            // Somebody has stopped it alone.
            return true;
        };
        let waits = part.state == State::Waiting && depth > 0;
        let mut needs = part.spec.needs.iter();
        matches!(part.state, State::Failed(_))
            || waits && needs.any(|need| self.is_stuck(need, depth - 1))
    }
}
