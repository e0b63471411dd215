//! Splits a file's changes into transactions.
//!
//! Most files need only one step. Running groups are removed in a separate first step, because a
//! new group may use their disks. A change that exceeds one transaction is split so that every step
//! leaves a valid cluster. For this, a group comes after the groups that it waits for. An `apart`
//! constraint is added in the step that creates the other group.

use super::Object;
use super::desired_state::DesiredState;
use super::plan::PlanningState;
use quorum_api::extensible::Fields;
use quorum_api::requests::{ApplyStep, PlannedValue, Revised};
use quorum_core::change::{Change, Revision, Verb, code, configured, digest};
use quorum_core::database::{Database, Effect, Refusal, Value};
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Group;
use quorum_resources::kinds::handed_on::needs_node_inspection;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum size of a step, which leaves room for its encoding within [`Change::BYTES_MAX`].
const STEP_BYTES_MAX: usize = 96 * 1024;

/// Maximum keys per step, because the owner validates a step on the thread that also maintains the
/// leases.
const STEP_KEYS_MAX: usize = 1024;

/// The least number of keys for which a changed group counts, because the owner reads all of it
/// again.
const GROUP_KEYS_MIN: usize = 4;

/// The number of keys for which the removal of a group counts, because the owner updates its views
/// after each.
const REMOVAL_KEYS: usize = 16;

/// Maximum number of resources per step that need a preflight check on the nodes.
const STEP_PREFLIGHTS_MAX: usize = 64;

type Changes = BTreeMap<String, Option<PlannedValue>>;

/// Returns the steps, and all their effects in order.
pub(super) fn split_into_steps(
    outlook: &PlanningState<'_>,
    desired: &DesiredState,
) -> Result<(Vec<ApplyStep>, Vec<Effect>), Refusal> {
    let mut splitter = Splitter {
        outlook,
        desired,
        database: outlook.database.reader_snapshot(),
        batch: Vec::new(),
        weight: StepSize::default(),
        unfinished: Vec::new(),
        steps: Vec::new(),
        effects: Vec::new(),
    };
    let is_group = |key: &&str| key.starts_with("groups/");
    let runs = |key: &&str| {
        let group = key.strip_prefix("groups/");
        group.is_some_and(|name| outlook.database.views().is_assigned(name))
    };
    let removed = desired.removed.iter().map(String::as_str);
    let changed = desired.changed.keys().map(String::as_str);
    // A group goes after those that wait for it, so that its removal need not edit their lists.
    let removed_groups = groups_in_order(removed.clone(), desired, outlook.database);
    let (running, stopped): (Vec<&str>, Vec<&str>) =
        removed_groups.into_iter().rev().partition(runs);
    for object in running {
        splitter.add(object)?;
    }
    splitter.end_step()?;
    let others = removed.chain(changed.clone()).filter(|key| !is_group(key));
    let changed_groups = groups_in_order(changed, desired, outlook.database);
    for object in stopped.into_iter().chain(others).chain(changed_groups) {
        splitter.add(object)?;
    }
    splitter.end_step()?;
    if splitter.database.bytes() > outlook.database.bytes() {
        outlook.database.check_room_for(splitter.database.bytes())?;
    }
    Ok((splitter.steps, splitter.effects))
}

/// Converts a step into the change that it requests.
#[must_use]
pub fn verb_of(step: ApplyStep) -> Verb {
    let revisions = step.objects.into_iter().map(|one| Revision {
        object: one.object,
        seen: one.seen,
        changes: (one.changes.into_iter())
            .map(|(key, new)| (key, new.map(Value::from)))
            .collect(),
    });
    Verb::Configure {
        revisions: revisions.collect(),
        awaited: step.awaited,
    }
}

#[derive(Clone, Copy, Default)]
struct StepSize {
    bytes: usize,
    keys: usize,
    preflights: usize,
}

struct Splitter<'a> {
    outlook: &'a PlanningState<'a>,
    desired: &'a DesiredState,
    /// The database after the steps so far.
    database: Database,
    /// The objects of the next step.
    batch: Vec<&'a str>,
    weight: StepSize,
    /// Groups whose `apart` constraint refers to a group that does not exist until a later step.
    unfinished: Vec<&'a str>,
    steps: Vec<ApplyStep>,
    effects: Vec<Effect>,
}

impl<'a> Splitter<'a> {
    fn add(&mut self, object: &'a str) -> Result<(), Refusal> {
        let more = self.weight_of(object);
        let StepSize {
            bytes,
            keys,
            preflights,
        } = self.weight;
        if bytes + more.bytes > STEP_BYTES_MAX
            || keys + more.keys > STEP_KEYS_MAX
            || preflights + more.preflights > STEP_PREFLIGHTS_MAX
        {
            self.end_step()?;
        }
        self.batch.push(object);
        self.weight.bytes += more.bytes;
        self.weight.keys += more.keys;
        self.weight.preflights += more.preflights;
        Ok(())
    }

    fn weight_of(&self, object: &str) -> StepSize {
        let Some(target) = self.desired.changed.get(object) else {
            // The removal of a running group writes two keys.
            return StepSize {
                bytes: 3 * object.len() + 48,
                keys: if object.starts_with("groups/") {
                    REMOVAL_KEYS
                } else {
                    2
                },
                preflights: 0,
            };
        };
        let changes = changes_to_reach(&self.database, object, target);
        let bytes = changes.keys().map(|key| {
            let value = target.values.get(key);
            key.len() + value.map_or(0, Value::bytes) + 16
        });
        let group = object.strip_prefix("groups/");
        let group = group.and_then(|name| self.outlook.database.views().configured_group(name));
        let preflights = target.resources(object).filter(|name| {
            let above = format!("{object}/resources/{name}");
            let kind = target.values.get(&format!("{above}/kind"));
            let kind = kind.and_then(Value::text).unwrap_or_default();
            let parameters = target.parameters(&above);
            let parameters = parameters.map(|(name, value)| (name.to_owned(), value.to_string()));
            let parameters: BTreeMap<String, String> = parameters.collect();
            let known = group.and_then(|group| group.resources.get(*name));
            let is_same = known.is_some_and(|one| one.kind == kind && one.parameters == parameters);
            !is_same
                && (group.is_some()
                    || TypeFacts::of(kind).is_systemd_unit()
                    || needs_node_inspection(kind, &parameters))
        });
        StepSize {
            bytes: object.len() + bytes.sum::<usize>(),
            keys: changes.len().max(group.map_or(0, |_| GROUP_KEYS_MIN)),
            preflights: preflights.count(),
        }
    }

    fn end_step(&mut self) -> Result<(), Refusal> {
        let mut batch = std::mem::take(&mut self.batch);
        self.weight = StepSize::default();
        if batch.is_empty() {
            return Ok(());
        }
        batch.append(&mut self.unfinished);
        let created: BTreeSet<&str> = batch.iter().copied().collect();
        let mut step = ApplyStep::default();
        step.awaited = self.desired.invite.clone();

        for object in batch {
            let changes = match self.desired.changed.get(object) {
                Some(target) => self.possible_changes(object, target, &created),
                None => {
                    let group = object.strip_prefix("groups/");
                    step.removes.extend(group.map(str::to_owned));
                    Changes::from([(object.to_owned(), None)])
                }
            };
            if !changes.is_empty() {
                step.objects.push(Revised::from(Fields::<Revised> {
                    object: object.to_owned(),
                    seen: digest(&self.database, object),
                    changes,
                }));
            }
        }
        if step.objects.is_empty() {
            return Ok(());
        }
        let change = Change::from(verb_of(step.clone()));
        if change.to_bytes().len() > Change::BYTES_MAX {
            let object = &step.objects[0].object;
            let text = format!("the change to {object} is too large: apply it in several parts");
            let code = code::USAGE;
            return Err(Refusal::new(code, text));
        }
        let effects = self.outlook.evaluate(&change, &self.database)?;
        let instances = step
            .removes
            .iter()
            .flat_map(|name| self.database.views().instances_of(name));
        let gone = step.removes.iter().chain(instances.map(|one| &one.name));
        let gone = gone.filter_map(|group| format!("groups/{group}").parse().ok());
        let gone: Vec<Effect> = gone.map(Effect::Delete).collect();
        self.database = self.database.with(&effects).with(&gone);
        self.effects.extend(effects);
        self.steps.push(step);
        Ok(())
    }

    /// Returns an object's changes, omitting from `apart` any group that does not exist after this
    /// step.
    fn possible_changes(
        &mut self,
        object: &'a str,
        target: &Object,
        step: &BTreeSet<&str>,
    ) -> Changes {
        let key = format!("{object}/apart");
        let views = self.database.views();
        let exists = |name: &&String| {
            views.configured_group(name).is_some()
                || step.contains(format!("groups/{name}").as_str())
        };
        let possible: Vec<String> = target.list(&key).iter().filter(exists).cloned().collect();
        if possible.len() == target.list(&key).len() {
            return changes_to_reach(&self.database, object, target);
        }
        self.unfinished.push(object);
        let mut target = target.clone();
        target.values.insert(key, Value::List(possible));
        changes_to_reach(&self.database, object, &target)
    }
}

/// Returns the changes that make an object in the database equal to `target`.
fn changes_to_reach(database: &Database, object: &str, target: &Object) -> Changes {
    let mut changes = Changes::new();
    let resources: BTreeSet<&str> = target.resources(object).collect();
    let above = format!("{object}/resources/");
    for (key, _) in configured(database, object) {
        let key = key.as_str();
        let resource = key
            .strip_prefix(&above)
            .and_then(|rest| rest.split('/').next());
        if let Some(gone) = resource.filter(|name| !resources.contains(name)) {
            changes.insert(format!("{above}{gone}"), None);
        } else if !target.values.contains_key(key) {
            changes.insert(key.to_owned(), None);
        }
    }
    for (key, value) in &target.values {
        if database.get(key) != Some(value) {
            changes.insert(key.clone(), Some(to_planned_value(value)));
        }
    }
    changes
}

fn to_planned_value(value: &Value) -> PlannedValue {
    let list = || Some(PlannedValue::List(value.list()?.to_vec()));
    let flag = || value.flag().map(PlannedValue::Flag);
    let number = value.number().map(PlannedValue::Number);
    let other = number.or_else(flag).or_else(list);
    other.unwrap_or_else(|| PlannedValue::Text(value.to_string()))
}

/// Returns the keys of the groups among `objects` in dependency order. The order does not matter for
/// a dependency cycle, which the cluster's owner rejects anyway.
fn groups_in_order<'a>(
    objects: impl Iterator<Item = &'a str>,
    desired: &DesiredState,
    database: &Database,
) -> Vec<&'a str> {
    let waits_for = |name: &str| match desired.changed.get(&format!("groups/{name}")) {
        Some(target) => Group::ORDER_SETTINGS
            .into_iter()
            .chain(["with"])
            .flat_map(|field| target.list(&format!("groups/{name}/{field}")).to_vec())
            .collect::<Vec<_>>(),
        None => {
            let group = database.views().configured_group(name);
            group
                .into_iter()
                .flat_map(Group::predecessors)
                .cloned()
                .collect()
        }
    };
    let (mut ordered, mut visited) = (Vec::new(), BTreeSet::new());
    let keys: BTreeMap<&str, &str> = objects
        .filter_map(|key| Some((key.strip_prefix("groups/")?, key)))
        .collect();
    let names = keys.keys().rev();
    let mut open: Vec<(String, bool)> = names.map(|name| ((*name).to_owned(), false)).collect();
    while let Some((name, is_due)) = open.pop() {
        if is_due {
            ordered.extend(keys.get(name.as_str()).copied());
        } else if visited.insert(name.clone()) {
            let before = waits_for(&name);
            open.push((name, true));
            open.extend(before.into_iter().map(|name| (name, false)));
        }
    }
    ordered
}
