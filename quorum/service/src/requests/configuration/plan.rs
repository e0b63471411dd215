//! Predicts the effect of a change or a configuration file. Uses the same code that validates real
//! changes and places groups.

use super::desired_state::DesiredState;
use super::validation_errors::ValidationErrors;
use super::{Configuration, actions, checks, differences, steps};
use crate::groups::adoption::release_remarks_between;
use crate::groups::experimental;
use quorum_api::extensible::Fields;
use quorum_api::requests::{ApplyStep, ChangePlan, ConfigPlan};
use quorum_core::change::{Change, Verb, is_configuration};
use quorum_core::database::{Database, Effect, Refusal};
use quorum_core::placement::{Clock, Facts};
use ring::digest::{Context, SHA256};

/// Length of a plan token, in bytes.
const TOKEN_BYTES: usize = 6;

/// A snapshot of a cluster, from which plans are made.
#[derive(Debug)]
pub struct PlanningState<'a> {
    pub(super) database: &'a Database,
    pub(super) seen: Facts,
    pub(super) clock: Clock,
}

impl<'a> PlanningState<'a> {
    /// Creates a snapshot from a database and the reported state of its nodes and groups.
    #[must_use]
    pub const fn new(database: &'a Database, seen: Facts, clock: Clock) -> Self {
        Self {
            database,
            seen,
            clock,
        }
    }

    /// Returns what the change would do.
    ///
    /// # Errors
    /// Returns the refusal that the change would get.
    pub(crate) fn plan_change(&self, change: &Change) -> Result<ChangePlan, Refusal> {
        let effects = self.evaluate(change, self.database)?;
        let rolls = matches!(change.verb, Verb::StartRoll { .. } | Verb::RetryRoll { .. });
        let rolling = rolls.then(|| self.database.with(&effects));
        let mut plan = self.plan(effects);
        if let Some(after) = rolling {
            plan.changes.clear();
            (plan.actions, plan.remarks) = actions::plan_roll(self, &after);
        }
        Ok(plan)
    }

    /// Returns what applying the configuration file would change, and the steps that make the
    /// change.
    ///
    /// # Errors
    /// Returns the file's validation errors, or the refusal that one of its steps would get.
    pub fn plan_file(&self, file: &Configuration) -> Result<ConfigPlan, ValidationErrors> {
        let mut desired = DesiredState::of(file, self.database);
        checks::check(file, &desired, self.database)?;
        let (steps, effects) = steps::split_into_steps(self, &desired)?;
        let (before, after) = (self.database.views(), self.database.with(&effects));
        let mut plan = self.plan(effects);
        plan.remarks
            .extend(release_remarks_between(before, after.views()));
        plan.remarks
            .extend(experimental::remarks_between(before, after.views()));
        plan.remarks
            .extend(crate::groups::tolerance::remarks_between(
                before,
                after.views(),
            ));
        plan.remarks.append(&mut desired.remarks);
        let parents = after.views().parents.keys();
        let parents = parents.filter(|name| file.objects.contains_key(&format!("groups/{name}")));
        Ok(ConfigPlan::from(Fields::<ConfigPlan> {
            plan,
            token: self.token(&steps),
            invite: desired.invite,
            secrets: desired.secrets,
            steps,
            parents: parents.cloned().collect(),
        }))
    }

    pub(super) fn evaluate(
        &self,
        change: &Change,
        database: &Database,
    ) -> Result<Vec<Effect>, Refusal> {
        let mut next = database.position();
        next.place += 1;
        change.validate(database, &self.seen, next)
    }

    fn plan(&self, effects: Vec<Effect>) -> ChangePlan {
        let mut plan = ChangePlan::default();
        plan.position = self.database.position().to_string();
        plan.changed = !effects.is_empty();

        if plan.changed {
            let after = self.database.with(&effects);
            plan.changes = differences::differences_between(self.database, &after, &effects);
            if effects.iter().any(Effect::concerns_cluster) {
                (plan.actions, plan.remarks) = actions::plan_actions(self, &after, effects);
            }
        }
        plan
    }

    /// Computes the plan token. The token depends on the configuration and the steps, but not on
    /// runtime state. It therefore stays valid across a failover.
    fn token(&self, steps: &[ApplyStep]) -> String {
        let mut sum = Context::new(&SHA256);
        for (key, value) in self.database.below("") {
            if is_configuration(key.as_str()) {
                sum.update(format!("{key}={value:?}\n").as_bytes());
            }
        }
        sum.update(&serde_json::to_vec(steps).unwrap_or_default());
        data_encoding::HEXLOWER.encode(&sum.finish().as_ref()[..TOKEN_BYTES])
    }
}
