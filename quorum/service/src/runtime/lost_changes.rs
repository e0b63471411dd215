//! Keeps the changes of discarded replicas in a file, and reports those that the log lacks until an
//! operator accepts their loss.

use crate::base::Context;
use crate::base::conditions::reported::lost_changes::Fault;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Topics, Wait};
use crate::base::store::{LOST_CHANGES_FILE, StoreWriter};
use crate::status::change_text::describe_change;
use quorum_arbiter::host::now;
use quorum_core::database::{Database, Effect, Standing, Transaction};
use quorum_core::ids::ClusterId;
use quorum_core::update::{ChangeId, SetAsideReplica};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// Maximum number of changes that the condition names.
const NAMED_MAX: usize = 3;

/// Maximum number of characters of each change in the condition.
const NAME_CHARS_MAX: usize = 200;

/// A change, as the file shows it to an operator.
#[derive(Serialize, Deserialize)]
struct Entry {
    position: String,
    at_ms: Option<u64>,
    change: String,
    /// The keys with their new values, or with `None` if they were deleted.
    keys: Vec<(String, Option<String>)>,
    mark: u64,
    recovered_ms: u64,
    /// Whether the change has been compared with the log, and is missing there.
    is_lost: bool,
}

impl Entry {
    fn new(id: ChangeId, change: Option<&Transaction>) -> Self {
        let position = id.standing.position.to_string();
        let keys = change.iter().flat_map(|change| change.effects());
        let keys = keys.map(|effect| match effect {
            Effect::Set(key, value) => (key.to_string(), Some(value.to_string())),
            Effect::Delete(key) => (key.to_string(), None),
        });
        Self {
            at_ms: change.map(|change| change.at_ms),
            change: match change {
                Some(change) => describe_change(&change.who, &change.reason, change.effects()),
                None => format!("changes up to {position}, which only database.apart has"),
            },
            position,
            keys: keys.collect(),
            mark: id.standing.mark,
            recovered_ms: id.recovered_ms,
            is_lost: false,
        }
    }

    fn is_missing_in(&self, log: &Database) -> bool {
        let (mark, recovered_ms) = (self.mark, self.recovered_ms);
        self.position.parse().ok().is_none_or(|position| {
            let id = ChangeId {
                standing: Standing { position, mark },
                recovered_ms,
            };
            id.is_missing_in(log)
        })
    }
}

/// The contents of the file.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct LostChanges {
    cluster: String,
    changes: Vec<Entry>,
    /// The replica that an operator has given up, before the node sets it aside.
    #[serde(skip)]
    accepted: Option<Standing>,
}

impl LostChanges {
    /// Reads the file, unless it belongs to another cluster.
    pub(super) fn read(state: &Path, cluster: ClusterId) -> Self {
        let cluster = cluster.to_string();
        let bytes = std::fs::read(state.join(LOST_CHANGES_FILE)).unwrap_or_default();
        let stored = serde_json::from_slice::<Self>(&bytes).ok();
        let stored = stored.filter(|stored| stored.cluster == cluster);
        stored.unwrap_or(Self {
            cluster,
            ..Self::default()
        })
    }

    /// Lists the changes of a replica. Call this before its file is renamed.
    pub(super) fn on_set_aside(&mut self, aside: &SetAsideReplica, writer: &StoreWriter) {
        if self.accepted.take() != Some(aside.replica.database().standing()) {
            let changes = aside.changes().into_iter();
            let entries = changes.map(|(id, change)| Entry::new(id, change));
            self.changes.extend(entries);
            self.store(writer);
        }
    }

    /// Forgets the lost changes, and those of the present replica if it contradicts the log.
    pub(super) fn accept(&mut self, cx: &Context, writer: &StoreWriter) {
        let is_given_up = cx.node.contradiction().is_some_and(|it| it.node == cx.me);
        self.accepted = is_given_up.then(|| cx.node.replica().database().standing());
        self.changes.retain(|entry| !entry.is_lost);
        self.store(writer);
    }

    /// Compares new entries with the replica once that is current, and reports the lost ones.
    pub(super) fn poll(&mut self, cx: &mut Context, writer: &StoreWriter, wait: &mut Wait<'_>) {
        if self.changes.iter().any(|entry| !entry.is_lost) {
            if cx.node.has_current_replica(now()) {
                let log = cx.node.replica().database();
                self.changes.retain_mut(|entry| {
                    entry.is_lost |= entry.is_missing_in(log);
                    entry.is_lost
                });
                self.store(writer);
            } else {
                wait.on(Topics::INPUT);
            }
        }
        let mut lost = self.changes.iter().rev().filter(|entry| entry.is_lost);
        let latest = lost.by_ref().take(NAMED_MAX);
        let latest = latest.map(|entry| entry.change.chars().take(NAME_CHARS_MAX).collect());
        let fault = Fault {
            latest: latest.collect(),
            more: lost.count(),
            file: cx
                .places
                .state
                .join(LOST_CHANGES_FILE)
                .display()
                .to_string(),
        };
        let fault = (!fault.latest.is_empty()).then_some(NodeFault::LostChanges(fault));
        cx.node_faults.set(Reporter::Replica, fault);
    }

    fn store(&self, writer: &StoreWriter) {
        let bytes = serde_json::to_vec_pretty(self).ok();
        writer.store_lost_changes(bytes.filter(|_| !self.changes.is_empty()));
    }
}
