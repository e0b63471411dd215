//! What people ask for, and what it does to the database.
//!
//! ```text
//!   "qctl group move web b" ──► Change ──judge──► effects, none for "unchanged", or a refusal
//! ```
//!
//! Invariants:
//! * a change is judged once, by the owner, on the newest database; whoever applies its effects judges nothing;
//! * the same change twice changes nothing the second time;
//! * a refusal says what is wrong and what can be done, and has the exit code of `qctl`;
//! * no change names another node for a group. It says what is wanted, releases the group, and leaves the rest to the planner.

mod config;
mod configure;
mod copies;
mod disk;
mod disk_set;
mod groups;
mod guests;
mod judge;
mod level;
mod moves;
mod nodes;
mod problems;
mod renaming;
mod resources;
mod running_guest;
mod verb;

pub use configure::{Revision, configured, digest, is_configuration};
pub use resources::COMMAND_PARAMETERS;
pub use verb::{NewResource, Setting, Verb};

use crate::database::{Database, Effect, Key, Refusal, Transaction};
use crate::ids::Position;
use crate::placement::{Seen, needed_for};
use crate::views::Views;
use crate::wire;
use judge::{Judge, refuse};
use minicbor::{Decode, Encode};
use problems::{Scope, problems};
use std::collections::BTreeSet;

/// The exit codes of refusals.
pub mod code {
    /// What was asked for makes no sense as it was typed.
    pub const USAGE: u8 = 1;
    /// There is no such object.
    pub const NO_SUCH: u8 = 105;
    /// It is not done now, or not without `--yes`.
    pub const REFUSED: u8 = 107;
}

/// One request to change something.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Change {
    /// What is asked for.
    #[n(0)]
    pub verb: Verb,
    /// Only if this is the last position of the database (`--if`).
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

/// Why bytes are no change.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotAChange {
    /// They are more than any change has.
    #[error("it has more than {} bytes", Change::BYTES_MAX)]
    TooLong,
    /// Another version wrote them, or they are damaged.
    #[error("this node does not understand it: {0}")]
    Form(String),
}

impl Change {
    /// The longest change, so that its effects fit into one transaction.
    pub const BYTES_MAX: usize = 192 * 1024;
    /// The version of its bytes.
    const FORMAT: u8 = 1;

    /// The change as bytes, its version first.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        wire::to_bytes(&(Self::FORMAT, self))
    }

    /// The change in these bytes.
    ///
    /// # Errors
    /// [`NotAChange`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, NotAChange> {
        if bytes.len() > Self::BYTES_MAX {
            return Err(NotAChange::TooLong);
        }
        let form = |why: minicbor::decode::Error| NotAChange::Form(why.to_string());
        let mut decoder = minicbor::Decoder::new(bytes);
        let parts = decoder.array().map_err(form)?;
        let format = decoder.u8().map_err(form)?;
        if (parts, format) != (Some(2), Self::FORMAT) {
            let why = format!("it has format {format}, and not {}", Self::FORMAT);
            return Err(NotAChange::Form(why));
        }
        let change = decoder.decode().map_err(form)?;
        if decoder.position() != bytes.len() {
            return Err(NotAChange::Form("it has trailing bytes".into()));
        }
        Ok(change)
    }

    /// Does it change nothing but what applications keep? Then it is judged without a look at nodes and groups.
    #[must_use]
    pub fn is_an_applications(&self) -> bool {
        let own = |key: &str| Key::is_an_applications(key);
        if let Verb::SetConfig { entries } = &self.verb {
            return entries.iter().all(|(key, _)| own(key));
        }
        matches!(&self.verb, Verb::DeleteConfig { key } if own(key))
    }

    /// The groups of which [`Self::judge`] has to be told what was seen.
    #[must_use]
    pub fn goes_by(&self, views: &Views) -> BTreeSet<String> {
        if let Verb::MoveGroup { group, .. }
        | Verb::ReleaseGroup { group, .. }
        | Verb::AddResource { group, .. }
        | Verb::SetResource { group, .. } = &self.verb
        {
            return needed_for(views, group);
        }
        if let Verb::Configure { revisions, .. } = &self.verb {
            let groups = revisions.iter().filter_map(Revision::group);
            return groups.flat_map(|group| needed_for(views, group)).collect();
        }
        if let Verb::PauseNode { .. } = &self.verb {
            let groups = views.groups.values();
            let on_disk = groups.filter(|group| group.is_on_quorum_disk());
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
        away.flat_map(|group| needed_for(views, &group.name))
            .collect()
    }

    /// What it does to the newest database: nothing, when all is as it asks. `position` is that of the transaction that it
    /// would become. Whether the database has room for it is looked at by the owner that writes it.
    ///
    /// # Errors
    /// The refusal, which is an answer like any other.
    pub fn judge(
        &self,
        newest: &Database,
        seen: &Seen,
        position: Position,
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
        let judge = Judge::new(newest, seen, position);
        let mut effects = judge.effects(&self.verb)?;
        if effects.is_empty() {
            return Ok(effects);
        }
        if wire::to_bytes(&effects).len() > Transaction::BYTES_MAX - ROOM_FOR_THE_REST {
            let why = "this changes too much at once: do it in several steps";
            return Err(refuse(code::USAGE, why));
        }
        if !effects.iter().any(Effect::concerns_cluster) {
            return Ok(effects);
        }
        let after = newest.with(&effects);
        // A record is a fact, and must not wait for the end of a migration.
        if !matches!(self.verb, Verb::RecordGuest { .. }) {
            judge.check_guests(&effects, after.views())?;
        }
        let mut scope = Scope::of(&effects, newest.views(), after.views());
        if let Verb::Configure { awaited, .. } = &self.verb {
            scope.awaited.extend(awaited.iter().cloned());
        }
        // What was wrong before is no reason to refuse: it may be what this change mends, one step at a time.
        let known = problems(newest.views(), &scope);
        let new = problems(after.views(), &scope);
        if let Some(problem) = new.into_iter().find(|problem| !known.contains(problem)) {
            return Err(refuse(problem.code, problem.text));
        }
        if let Verb::AddResource { group, .. } | Verb::SetResource { group, .. } = &self.verb {
            judge.follows_disk(group, &after)?;
        }
        if let Verb::AddResource { group, .. }
        | Verb::SetResource { group, .. }
        | Verb::CreateGroup { group, .. } = &self.verb
        {
            Judge::keeps_off_the_set(group, &after)?;
        }
        if let Verb::Configure { revisions, .. } = &self.verb {
            for group in revisions.iter().filter_map(Revision::group) {
                judge.follows_disk(group, &after)?;
                Judge::keeps_off_the_set(group, &after)?;
            }
        }
        effects.extend(judge.keep_records_true(&effects, after.views())?);
        effects.extend(judge.mark_new_guests(&effects));
        if !matches!(
            self.verb,
            Verb::RecordGuest { .. } | Verb::RedefineGuest { .. }
        ) {
            effects.extend(judge.force_restarts(after.views()));
        }
        Ok(effects)
    }
}

/// What a transaction has beside its effects: who, why, the request.
const ROOM_FOR_THE_REST: usize = 16 * 1024;

#[cfg(test)]
mod tests;
