//! Change requests and their effects on the database.
//!
//! ```text
//!   "qctl group move web b" ──► Change ──validate──► effects (empty if unchanged), or a refusal
//! ```
//!
//! Invariants:
//! * a change is validated once, by the owner, against the newest database; nodes apply its effects
//!   without validating them;
//! * changes are idempotent;
//! * a refusal states the problem and a remedy, and carries the exit code for `qctl`;
//! * no change assigns a group to another node. It records the desired state, releases the group,
//!   and leaves the rest to the planner.

mod absence;
mod async_loss;
mod config;
mod configure;
mod copies;
mod cycles;
mod data_disks;
mod dependencies;
mod disk;
mod disk_set;
mod displacement;
pub(crate) mod eviction;
mod external_work;
mod fencing_waits;
mod followed;
mod foreign_guests;
mod group_rename;
mod groups;
mod guests;
mod history;
mod hold;
mod instance_settings;
mod instances;
mod level;
mod move_losses;
mod moves;
mod no_aptpl;
mod nodes;
mod power;
mod problems;
mod renaming;
mod resources;
mod roll;
mod running_guest;
mod secrets;
mod topology;
mod type_names;
mod unfenced;
mod validator;
mod verb;
mod volumes;
mod watchdog;

pub use configure::{Revision, configured, digest, is_configuration};
pub use eviction::narrowed_setting;
pub use nodes::ADMISSION_REASON;
pub use resources::COMMAND_PARAMETERS;
pub use verb::{NewResource, Setting, Verb};

use crate::database::{Database, Effect, Key, Refusal, Transaction};
use crate::ids::Position;
use crate::placement::{Facts, needed_for};
use crate::views::{Subset, Views};
use crate::wire;
use minicbor::{Decode, Encode};
use problems::{Scope, find_problems};
use std::cell::LazyCell;
use std::collections::BTreeSet;
use validator::{Validator, refuse};

/// The exit codes of refusals.
pub mod code {
    pub(super) use crate::database::code::NO;
    pub use crate::database::code::{NO_SUCH, REFUSED, USAGE};
}

/// A change request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Change {
    /// The requested operation.
    #[n(0)]
    pub verb: Verb,
    /// Apply the change only if the database is at this position (`--if`).
    #[n(1)]
    pub only_at: Option<Position>,
}

impl From<Verb> for Change {
    fn from(verb: Verb) -> Self {
        Self {
            verb,
            only_at: None,
        }
    }
}

/// An error from decoding a change.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeChangeError {
    /// The input exceeds the maximum size of a change.
    #[error("the request is larger than {} bytes", Change::BYTES_MAX)]
    TooLong,
    /// The input is corrupt or was written by another version.
    #[error("this node cannot parse the request ({0}); if it runs an older qctl, upgrade it")]
    Form(String),
}

impl Change {
    /// Maximum encoded size of a change in bytes, chosen so that its effects fit into one
    /// transaction.
    pub const BYTES_MAX: usize = 192 * 1024;
    /// The version of the encoding.
    const FORMAT: u8 = 1;

    /// Encodes the change, prefixed with the format version.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        wire::to_bytes(&(Self::FORMAT, self))
    }

    /// Decodes a change.
    ///
    /// # Errors
    /// [`DecodeChangeError`] if the input is too long or malformed.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeChangeError> {
        if bytes.len() > Self::BYTES_MAX {
            return Err(DecodeChangeError::TooLong);
        }
        let form = |why: minicbor::decode::Error| DecodeChangeError::Form(why.to_string());
        let mut decoder = minicbor::Decoder::new(bytes);
        let parts = decoder.array().map_err(form)?;
        let format = decoder.u8().map_err(form)?;
        if (parts, format) != (Some(2), Self::FORMAT) {
            let why = format!("unsupported format {format}, expected {}", Self::FORMAT);
            return Err(DecodeChangeError::Form(why));
        }
        let change = decoder.decode().map_err(form)?;
        if decoder.position() != bytes.len() {
            return Err(DecodeChangeError::Form("unexpected trailing bytes".into()));
        }
        Ok(change)
    }

    /// Returns whether the change touches only application keys. Such a change is validated without
    /// the state of nodes and groups.
    #[must_use]
    pub fn is_application_change(&self) -> bool {
        let own = |key: &str| Key::is_application_change(key);
        if let Verb::SetConfig { entries } = &self.verb {
            return entries.iter().all(|(key, _)| own(key));
        }
        matches!(&self.verb, Verb::DeleteConfig { key } | Verb::CompareAndSet { key, .. } if own(key))
    }

    /// Returns the groups whose observed state [`Self::validate`] needs.
    #[must_use]
    pub(crate) fn groups_to_observe(&self, views: &Views) -> BTreeSet<String> {
        if let Verb::MoveGroup { group, .. }
        | Verb::MoveDisplacing { group, .. }
        | Verb::ReleaseGroup { group, .. }
        | Verb::AdoptGuest { group, .. }
        | Verb::AddResource { group, .. }
        | Verb::SetResource { group, .. } = &self.verb
        {
            return needed_for(views, [group.as_str()]);
        }
        if let Verb::Configure { revisions, .. } = &self.verb {
            // A group that is removed starts nowhere, so what it waits for does not matter.
            let (removed, kept): (Vec<_>, Vec<_>) =
                revisions.iter().partition(|one| one.removes_object());
            let removed = removed.into_iter().filter_map(Revision::group);
            let removed = removed.flat_map(|name| views.members_of(name));
            let mut names = needed_for(views, kept.into_iter().filter_map(Revision::group));
            names.extend(removed.map(|group| group.name.clone()));
            return names;
        }
        if let Verb::StartRoll { .. } | Verb::RetryRoll { .. } | Verb::PauseDisplacing { .. } =
            &self.verb
        {
            return views.groups.keys().cloned().collect();
        }
        if let Verb::PauseNode { .. } = &self.verb {
            let on_disk = views.groups_in(Subset::OnQuorumDisk);
            return on_disk.map(|group| group.name.clone()).collect();
        }
        let Verb::ResumeNode {
            node,
            failback: true,
        } = &self.verb
        else {
            return BTreeSet::new();
        };
        let groups = views.groups.values();
        let away = groups.filter(|group| group.was_moved_from(node));
        needed_for(views, away.map(|group| group.name.as_str()))
    }

    /// Validates the change and returns its effects on the newest database. There are no effects if
    /// nothing needs to change. `position` is where the transaction would go in the log.
    ///
    /// # Errors
    /// A refusal, which is a normal reply to the requester.
    pub fn validate(
        &self,
        newest: &Database,
        seen: &Facts,
        position: Position,
    ) -> Result<Vec<Effect>, Refusal> {
        self.validate_with_node_limit(newest, seen, position, crate::views::NODES_MAX)
    }

    /// Like [`Self::validate`], with another maximum number of nodes.
    ///
    /// # Errors
    /// See there.
    pub fn validate_with_node_limit(
        &self,
        newest: &Database,
        seen: &Facts,
        position: Position,
        node_limit: usize,
    ) -> Result<Vec<Effect>, Refusal> {
        if let Some(at) = self.only_at.filter(|at| *at != newest.position()) {
            let now = newest.position();
            return Err(refuse(
                code::REFUSED,
                format!(
                    "the database has changed: it is at {now} now, not at {at}. Check the changes, then repeat the command with --if {now}"
                ),
            ));
        }
        let validator = Validator::new(newest, seen, position);
        validator.check_configures_no_instance(&self.verb)?;
        validator.check_parent_allows(&self.verb)?;
        validator.check_dependencies(&self.verb)?;
        let mut effects = validator.validate_verb(&self.verb)?;
        if effects.is_empty() {
            return Ok(effects);
        }
        check_size(&effects)?;
        // A hold invalidates nothing, and the views after it would copy every group.
        if !effects.iter().any(Effect::concerns_cluster) || self.verb.sets_cluster_hold() {
            return Ok(effects);
        }
        let mut after = newest.with(&effects);
        let mut of_instances = validator.pass_settings_to_instances(&after);
        of_instances.extend(validator.reconcile_instances(after.views())?);
        if !of_instances.is_empty() {
            effects.extend(of_instances);
            check_size(&effects)?;
            after = newest.with(&effects);
        }
        newest.check_new_logs(&after)?;
        validator.check_room_for_copies(&after)?;
        validator.check_disk_access(after.views())?;
        validator.check_power_changes(after.views())?;
        // `RecordGuest` reports a fact, so it must not wait for a migration to finish.
        if !matches!(self.verb, Verb::RecordGuest { .. }) {
            validator.check_guests(&effects, after.views())?;
        }
        watchdog::check_settings(newest.views(), after.views())?;
        let mut scope = Scope::of(&effects, newest.views(), after.views());
        scope.node_limit = Some(node_limit);
        if let Verb::Configure { awaited, .. } = &self.verb {
            scope.awaited.extend(awaited.iter().cloned());
        }
        // Existing problems do not cause a refusal, because this change may be one step in fixing
        // them.
        let known = LazyCell::new(|| find_problems(newest.views(), &scope));
        let new = find_problems(after.views(), &scope);
        if let Some(problem) = new.into_iter().find(|problem| !known.contains(problem)) {
            return Err(refuse(problem.code, problem.text));
        }
        external_work::check_change(&self.verb, &scope.groups, newest.views(), after.views())?;
        volumes::check_change(&self.verb, &scope.groups, newest.views(), after.views())?;
        unfenced::check_change(&self.verb, &scope.groups, newest.views(), after.views())?;
        async_loss::check_change(&self.verb, &scope.groups, newest.views(), after.views())?;
        type_names::check_change(&self.verb, &scope.groups, newest.views(), after.views())?;
        validator.check_sends_none_away(scope.groups.union(&scope.successors), &after)?;
        secrets::check_references(&effects, &after)?;
        if let Verb::AddResource { group, .. } | Verb::SetResource { group, .. } = &self.verb {
            validator.check_can_follow_disk(group, &after)?;
        }
        if let Verb::AddResource { group, .. }
        | Verb::SetResource { group, .. }
        | Verb::CreateGroup { group, .. } = &self.verb
        {
            Validator::check_not_on_disk_set(group, &after)?;
        }
        if let Verb::Configure { revisions, .. } = &self.verb {
            for group in revisions.iter().filter_map(Revision::group) {
                validator.check_can_follow_disk(group, &after)?;
                Validator::check_not_on_disk_set(group, &after)?;
            }
        }
        effects.extend(validator.validate_copy_records(&effects, after.views())?);
        effects.extend(validator.mark_new_guests(&effects));
        effects.extend(validator.mark_new_agents(&self.verb, &effects));
        effects.extend(validator.unmark_narrowed(&self.verb, &effects));
        effects.extend(validator.mark_new_disk_users(&self.verb, &scope.groups, after.views()));
        effects.extend(validator.mark_nodes_that_need_tests(&self.verb, after.views()));
        validator.apply_order(&mut effects, after.views());
        if !matches!(
            self.verb,
            Verb::RecordGuest { .. } | Verb::RedefineGuest { .. }
        ) {
            effects.extend(validator.force_restarts(after.views()));
        }
        Ok(effects)
    }
}

fn check_size(effects: &[Effect]) -> Result<(), Refusal> {
    if wire::to_bytes(&effects).len() > Transaction::BYTES_MAX - TRANSACTION_OVERHEAD {
        let why = "the change is too large: split it into several steps";
        return Err(refuse(code::USAGE, why));
    }
    Ok(())
}

/// Bytes reserved in a transaction for everything except its effects: author, reason and request.
const TRANSACTION_OVERHEAD: usize = 16 * 1024;

#[cfg(test)]
mod tests;
