//! What runs on this node: the groups that its copy of the database names it for, for as long as its lease allows.
//!
//! ```text
//!   copy of the database ─┐                     ┌─ orders to the monitors: start, stop, thaw, end, prolong
//!   lease ────────────────┼──► Runner ──────────┤
//!   news of the monitors ─┘                     └─ reports to the owner: volatile, gathered anew by each owner
//! ```
//!
//! A monitor freezes by itself what runs past its lease; nobody has to be asked for that. This machine decides what starts,
//! what goes on, and what ends.
//!
//! Invariants:
//! * a node runs exactly what its copy names it for, and never acts on a command from the network;
//! * nothing starts and nothing is thawed but under a lease whose own position the copy has applied;
//! * a group is reported stopped only as the answer to a release that the copy has applied, and only when none of its code
//!   runs again, and nothing is left of a file system that no disk guards;
//! * what runs under an assignment that the copy does not know yet is left alone, and not reported;
//! * what was silenced by force is ended while it is frozen, and while something of it is left its group does not start here.

mod reports;
mod restarts;
mod run;
mod unit;

pub use reports::{GroupStage, Report};
pub use unit::{Checks, Found, News, Order, Restart, Spec, State, Unit};

use crate::Instant;
use crate::ids::Position;
use run::{Cause, Run};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// What the copy of the database says of the groups that name this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Named {
    /// The position of the copy.
    pub applied: Position,
    /// The groups.
    pub groups: BTreeMap<String, Assigned>,
    /// The name of this node.
    pub node: String,
    /// Assignments from before this go on, and neither start nor thaw.
    pub starts_from: Position,
}

impl Named {
    /// The same, with nothing from before this position to be started.
    #[must_use]
    pub const fn starting_from(mut self, starts_from: Position) -> Self {
        self.starts_from = starts_from;
        self
    }
}

/// A group that names this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Assigned {
    /// The position of the assignment.
    pub assignment: Position,
    /// It is released: it has to stop here, and the node has to say so.
    pub released: bool,
    /// An operator has taken it into his own hands: nothing is started, stopped or restarted.
    pub held: bool,
    /// Its resources.
    pub resources: BTreeMap<String, Spec>,
}

/// What is left of a group after its last code has run.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Left {
    what: String,
    /// No other node may have the group before it is gone.
    bars_others: bool,
}

/// What this node runs.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Runner {
    named: Named,
    runs: BTreeMap<String, Run>,
    /// None of their code runs again, and something of them is still there: the group does not start here before that is gone.
    remains: BTreeMap<(String, Position), Left>,
    /// This node cannot run these groups, since something is missing here.
    unfit: BTreeMap<String, String>,
    /// These groups do not start yet, because they are ordered after others.
    held_back: BTreeSet<String>,
    /// The guests of these groups do not start, because they may run outside the cluster's control.
    barred: BTreeSet<String>,
    runs_until: Instant,
    acts_until: Instant,
    /// Until then the monitors are asked what they run, and nothing starts.
    asking_until: Option<Instant>,
    /// What some of them have told by now, and what has become of that since.
    heard: Vec<Found>,
    since_heard: Vec<News>,
    /// A frozen group that no grant decides about is ended after this time.
    frozen_limit: Duration,
    /// The groups whose reports may have changed.
    moved: BTreeSet<String>,
    /// Whether things might start when it was last decided what to do. Until that is otherwise, a longer lease changes nothing.
    decided: Option<bool>,
    outbox: VecDeque<Order>,
}

impl Runner {
    /// A service that has just started: it first asks its monitors what they run ([`Self::found`]). Whatever they have not
    /// told by `surely_ended` has ended by itself.
    #[must_use]
    pub fn new(surely_ended: Instant, frozen_limit: Duration) -> Self {
        Self {
            named: Named::default(),
            runs: BTreeMap::new(),
            remains: BTreeMap::new(),
            unfit: BTreeMap::new(),
            held_back: BTreeSet::new(),
            barred: BTreeSet::new(),
            runs_until: Instant::ZERO,
            acts_until: Instant::ZERO,
            asking_until: Some(surely_ended),
            heard: Vec::new(),
            since_heard: Vec::new(),
            frozen_limit,
            moved: BTreeSet::new(),
            decided: None,
            outbox: VecDeque::new(),
        }
    }

    /// Does it still wait for the monitors' answers? Then it starts and reports nothing.
    #[must_use]
    pub const fn is_asking(&self) -> bool {
        self.asking_until.is_some()
    }

    /// One of several monitors has answered, and gets the lease from now on. Another one may hang for so long that what it ran is
    /// given up; what this one runs is not.
    pub fn found_some(&mut self, now: Instant, found: Vec<Found>) {
        if self.is_asking() {
            self.heard.extend(found);
        } else {
            self.found(now, found);
        }
    }

    /// The last monitor has answered: this is what it has run since before this service started. What comes so late that it was
    /// given up is ended, unless its group runs here again.
    pub fn found(&mut self, now: Instant, found: Vec<Found>) {
        if !self.is_asking() {
            let units = found.into_iter().map(|found| found.unit);
            let runs = |unit: &Unit| {
                let run = self.runs.get(&unit.group);
                run.is_some_and(|run| run.assignment == unit.assignment)
            };
            let late: BTreeSet<(String, Position)> = units
                .filter(|unit| !runs(unit))
                .map(|unit| (unit.group, unit.assignment))
                .collect();
            let orders = late.into_iter();
            let orders = orders.map(|(group, assignment)| Order::End(group, assignment));
            return self.outbox.extend(orders);
        }
        self.asking_until = None;
        let heard = std::mem::take(&mut self.heard);
        for Found {
            unit,
            spec,
            state,
            frozen,
        } in heard.into_iter().chain(found)
        {
            let run = self.runs.entry(unit.group.clone());
            let run = run.or_insert_with(|| Run::new(&unit.group, unit.assignment));
            run.adopt(&unit.resource, &spec, state);
            if frozen && run.frozen.is_none() {
                run.frozen = Some(now);
            }
        }
        self.decide(now);
        for news in std::mem::take(&mut self.since_heard) {
            self.news(now, news);
        }
    }

    /// The copy of the database has moved on.
    pub fn named(&mut self, now: Instant, named: Named) {
        let before = std::mem::replace(&mut self.named, named);
        self.moved.extend(before.groups.into_keys());
        self.decide(now);
    }

    /// Was it told last of this node, with nothing from before this position to be started?
    #[must_use]
    pub fn goes_by(&self, node: &str, starts_from: Position) -> bool {
        self.named.node == node && self.named.starts_from == starts_from
    }

    /// The copy has moved on, and says something else than before of these groups: what this node has of each, if anything. The
    /// others are as they were.
    pub fn reassigned(
        &mut self,
        now: Instant,
        position: Position,
        changed: impl IntoIterator<Item = (String, Option<Assigned>)>,
    ) {
        let before = std::mem::replace(&mut self.named.applied, position);
        let unknown = self.runs.iter().filter(|(_, run)| run.assignment > before);
        let mut groups: BTreeSet<String> = unknown.map(|(group, _)| group.clone()).collect();
        for (group, assigned) in changed {
            match assigned {
                Some(assigned) => {
                    self.named.groups.insert(group.clone(), assigned);
                }
                None if self.named.groups.remove(&group).is_none() => continue,
                None => {}
            }
            groups.insert(group);
        }
        self.decide_some(now, &groups);
    }

    /// The lease has moved on: what runs may go on until `runs_until`; until `acts_until` things may start and thaw by the
    /// copy as it is.
    pub fn lease(&mut self, now: Instant, runs_until: Instant, acts_until: Instant) {
        if runs_until > self.runs_until {
            self.runs_until = runs_until;
            // The owner does not book a grant that has no time left.
            if runs_until > now {
                self.outbox.push_back(Order::Prolong(runs_until));
            }
        }
        self.acts_until = acts_until;
        self.look(now);
    }

    /// Decides again if time alone has changed anything.
    fn look(&mut self, now: Instant) {
        let is_due = self.next_deadline().is_some_and(|due| now >= due);
        if is_due || self.decided != Some(now < self.acts_until) {
            self.decide(now);
        }
    }

    /// This node cannot run these groups, each for its reason: something is missing here. One that runs here goes on all the same, and one
    /// that has failed for that starts again when it is back.
    pub fn unfit(&mut self, now: Instant, groups: BTreeMap<String, String>) {
        let before = std::mem::replace(&mut self.unfit, groups);
        let all = before.keys().chain(self.unfit.keys());
        let changed = all.filter(|group| before.get(*group) != self.unfit.get(*group));
        let changed: BTreeSet<String> = changed.cloned().collect();
        for group in &changed {
            let Some(run) = self.runs.get_mut(group) else {
                continue;
            };
            if self.unfit.contains_key(group) {
                run.lacks(now);
            } else {
                run.lacks_nothing();
            }
        }
        self.decide_some(now, &changed);
    }

    /// Keeps these groups from starting, and starts those that were held back until now.
    pub(crate) fn hold_back(&mut self, now: Instant, groups: BTreeSet<String>) {
        let mut released = std::mem::replace(&mut self.held_back, groups);
        released.retain(|group| !self.held_back.contains(group));
        if !released.is_empty() {
            self.decide_some(now, &released);
        }
    }

    /// Keeps the guests of these groups from starting, and starts those that were barred until now.
    pub(crate) fn bar_guests(&mut self, now: Instant, groups: BTreeSet<String>) {
        let mut freed = std::mem::replace(&mut self.barred, groups);
        freed.retain(|group| !self.barred.contains(group));
        if !freed.is_empty() {
            self.decide_some(now, &freed);
        }
    }

    pub(crate) const fn held_back(&self) -> &BTreeSet<String> {
        &self.held_back
    }

    /// Nothing may go on here, whatever the copy says: it may never hear that this node was evicted.
    pub fn end_all(&mut self) {
        let runs = self.runs.iter().filter(|(_, run)| !run.ending);
        let groups: Vec<String> = runs.map(|(group, _)| group.clone()).collect();
        for group in groups {
            self.end(&group);
        }
    }

    /// A monitor said something.
    pub fn news(&mut self, now: Instant, news: News) {
        if self.is_asking() {
            return self.since_heard.push(news);
        }
        let about = news.group().to_owned();
        let lack = self.unfit.contains_key(&about).then_some(Cause::Lack);
        match news {
            News::Online(unit) => self.with(&unit, |run| run.online(now, &unit.resource)),
            News::Offline(unit) => self.with(&unit, |run| run.offline(now, &unit.resource)),
            News::Cleared(unit) => self.with(&unit, |run| run.cleared(&unit.resource)),
            News::Says(unit, text) => self.with(&unit, |run| run.says(&unit.resource, text)),
            News::Failed(unit, why) => {
                let cause = lack.unwrap_or(Cause::Itself);
                self.with(&unit, |run| {
                    run.fail(now, &unit.resource, why, cause);
                    run.cleared(&unit.resource);
                });
            }
            News::Failing(unit, why) => {
                let cause = lack.unwrap_or(Cause::Itself);
                self.with(&unit, |run| run.fail(now, &unit.resource, why, cause));
            }
            News::Unfit(unit, why) => {
                let cause = lack.unwrap_or(Cause::Node);
                self.with(&unit, |run| run.fail(now, &unit.resource, why, cause));
            }
            News::Silent(unit, what) => {
                let place = (unit.group.clone(), unit.assignment);
                if let Some(left) = self.remains.get_mut(&place) {
                    left.what.clone_from(&what);
                }
                self.with(&unit, |run| run.left_over(now, &unit.resource, what));
            }
            News::Frozen(group, assignment) => self.has_frozen(now, &group, assignment),
            News::Thawed(group, assignment) => {
                if let Some(run) = self.run_of(&group, assignment) {
                    run.frozen = None;
                    run.thawing = false;
                }
            }
            News::Ending(group, assignment) => {
                let run = self.run_of(&group, assignment);
                if run.is_some_and(|run| run.ending) {
                    self.leave_remains(&group, String::from("it is being ended"));
                }
            }
            News::Ended(group, assignment) => {
                let run = self.run_of(&group, assignment);
                // What was left of a resource can be gone while the others run.
                if run.is_some_and(|run| run.ending) {
                    self.runs.remove(&group);
                }
                self.remains.remove(&(group, assignment));
            }
        }
        self.decide_some(now, &BTreeSet::from([about]));
    }

    /// A deadline has come.
    pub fn tick(&mut self, now: Instant) {
        if self.asking_until.is_some_and(|until| now >= until) {
            self.found(now, Vec::new());
        } else {
            self.look(now);
        }
    }

    /// What is to be done next; `None` when all is.
    pub fn poll_output(&mut self) -> Option<Order> {
        self.outbox.pop_front()
    }

    /// When [`Self::tick`] is due, if nothing else comes before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let is_held = |run: &Run| {
            let named = self.named.groups.get(&run.group);
            named.is_some_and(|named| named.held && named.assignment == run.assignment)
        };
        let frozen = self.runs.values().filter(|run| !run.ending);
        let frozen = frozen.filter(|run| run.frozen.is_some() && !is_held(run));
        let frozen = frozen.filter_map(|run| Some(run.frozen? + self.frozen_limit));
        let pauses = self.runs.values().filter_map(Run::pauses_until);
        frozen.chain(pauses).chain(self.asking_until).min()
    }

    fn run_of(&mut self, group: &str, assignment: Position) -> Option<&mut Run> {
        let run = self.runs.get_mut(group);
        run.filter(|run| run.assignment == assignment)
    }

    fn with(&mut self, unit: &Unit, change: impl FnOnce(&mut Run)) {
        if let Some(run) = self.run_of(&unit.group, unit.assignment) {
            change(run);
        }
    }

    /// The group stands still, or a part of it does.
    fn has_frozen(&mut self, now: Instant, group: &str, assignment: Position) {
        if let Some(run) = self.run_of(group, assignment) {
            run.frozen.get_or_insert(now);
            run.thawing = false;
        }
    }

    /// The group does not run here any more.
    fn leave_remains(&mut self, group: &str, what: String) {
        if let Some(run) = self.runs.remove(group) {
            let bars_others = run.bars_others();
            let left = Left { what, bars_others };
            self.remains
                .insert((group.to_owned(), run.assignment), left);
        }
    }

    /// Brings what runs closer to what the copy says.
    fn decide(&mut self, now: Instant) {
        let all = self.known().into_iter().cloned().collect();
        if !self.is_asking() {
            self.decided = Some(now < self.acts_until);
        }
        self.decide_some(now, &all);
    }

    /// The same for these groups, since nothing has changed for the others.
    fn decide_some(&mut self, now: Instant, groups: &BTreeSet<String>) {
        self.moved.extend(groups.iter().cloned());
        if self.is_asking() {
            return;
        }
        let may_act = now < self.acts_until;
        // The lease has ended unnoticed, so its return has to be a reason to decide again.
        self.decided = self.decided.filter(|decided| *decided == may_act);
        for group in groups {
            if let Some(run) = self.runs.get_mut(group) {
                run.end_pauses(now);
            }
        }
        for group in groups {
            self.decide_run(now, group, may_act);
        }
        if may_act {
            groups.iter().for_each(|group| self.start_new(now, group));
        }
    }

    fn decide_run(&mut self, now: Instant, group: &str, may_act: bool) {
        let Some(run) = self.runs.get_mut(group) else {
            return;
        };
        if run.ending || run.assignment > self.named.applied {
            return;
        }
        let named = self.named.groups.get(group);
        let named = named.filter(|named| named.assignment == run.assignment);
        if let Some(named) = named {
            run.learn(&named.resources);
        }
        if let Some(since) = run.frozen {
            let stays = named.is_some_and(|named| !named.released);
            let is_held = named.is_some_and(|named| named.held);
            let is_over = now.saturating_since(since) >= self.frozen_limit && !is_held;
            if !stays || is_over {
                self.end(group);
            } else if may_act && !run.thawing && run.assignment >= self.named.starts_from {
                run.thawing = true;
                let order = Order::Thaw(group.to_owned(), run.assignment);
                self.outbox.push_back(order);
            }
            return;
        }
        let Some(named) = named else {
            // Another node may be named already: there is no time for good order.
            self.end(group);
            return;
        };
        if named.released {
            run.stop();
        } else if named.held {
            run.know_missing(&named.resources);
            return;
        } else {
            run.list(&named.resources);
        }
        let may_start = may_act && run.failed.is_none();
        let orders = run.next_orders(now, may_start, self.barred.contains(group));
        self.outbox.extend(orders);
        if run.is_stopping() && run.is_silent() && !run.bars_others() {
            match run.leftover().map(str::to_owned) {
                Some(what) => self.leave_remains(group, what),
                None => drop(self.runs.remove(group)),
            }
        }
    }

    /// Ends a group that may not go on here, whole and at once.
    fn end(&mut self, group: &str) {
        if let Some(run) = self.runs.get_mut(group) {
            run.ending = true;
            let order = Order::End(group.to_owned(), run.assignment);
            self.outbox.push_back(order);
            self.moved.insert(group.to_owned());
        }
    }

    fn start_new(&mut self, now: Instant, group: &str) {
        let Some(named) = self.named.groups.get(group) else {
            return;
        };
        let is_known = self.runs.contains_key(group) || self.left_of(group).is_some();
        let is_old = named.assignment < self.named.starts_from;
        if named.released || named.held || is_known || is_old || self.held_back.contains(group) {
            return;
        }
        let mut run = Run::new(group, named.assignment);
        run.list(&named.resources);
        let orders = run.next_orders(now, true, self.barred.contains(group));
        self.outbox.extend(orders);
        self.runs.insert(group.to_owned(), run);
    }
}
