//! Stores the changes of the replica, and passes them to the parts that they concern.

use super::Service;
use super::lost_changes::LostChanges;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::store::StoreWriter;
use crate::base::{Context, clock, event_text};
use crate::queries::output;
use crate::requests::access;
use crate::status::change_events::change_events_after;
use crate::status::departures;
use crate::{history, power};
use quorum_arbiter::host::now;
use quorum_core::database::{Effect, Key, Transaction};
use quorum_core::ids::Position;
use quorum_core::update::SetAsideReplica;
use std::time::Duration;

/// Interval between attempts to queue the whole database for a writer that has fallen behind.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

/// This node's replica of the database on its local disk.
pub(super) struct StoredReplica {
    pub(super) writer: StoreWriter,
    /// The last transaction that was handed to `writer`.
    pub(super) position: Position,
    pub(super) lost: LostChanges,
}

impl Part for StoredReplica {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        if !self.writer.catch_up(cx.node.replica().database()) {
            wait.until([now() + CATCH_UP_INTERVAL]);
        }
        self.lost.poll(cx, &self.writer, wait);
    }
}

impl StoredReplica {
    /// Keeps the file and the changes of a replica that the node has discarded.
    pub(super) fn set_aside(&mut self, aside: &SetAsideReplica) {
        self.lost.on_set_aside(aside, &self.writer);
        self.writer.set_aside(event_text::mismatch_text(aside.why));
    }

    /// Handles an operator's choice of the log over this node's changes.
    pub(super) fn accept_loss(&mut self, cx: &Context) {
        self.lost.accept(cx, &self.writer);
    }
}

impl Service {
    /// Applies the replica with which the service has started.
    pub(super) fn apply_stored_replica(&mut self) {
        access::apply_access(&self.cx, &self.links, &self.https);
        self.guests.start_watching(&mut self.cx);
        self.resources.update_adoption(&self.cx);
        self.links.update_peers(&self.cx);
    }

    /// Persists the replica's new records, and applies them to the parts.
    pub(super) fn persist_replica(&mut self) {
        let (replica, before) = (self.cx.node.replica(), self.stored.position);
        if replica.position() == before {
            return;
        }
        let stored = self.stored.without_waking();
        stored.position = replica.position();
        let (mut concerns_cluster, mut concerns_parts) = (false, false);
        if let Some(records) = replica.records_after(before) {
            for record in records {
                stored.writer.follow(record, replica.database());
                let transaction = record.transaction();
                if !changes_only_application_keys(transaction) {
                    concerns_parts = true;
                    concerns_cluster |= transaction.concerns_cluster();
                    history::events::log_outages(&self.cx, transaction);
                    self.alarms
                        .on_transaction(&self.cx, &self.alerts, transaction);
                    power::events::report_power_off(&self.cx, transaction);
                    output::prune_deleted_output(&self.cx.places, transaction);
                }
            }
        } else {
            stored.writer.replace(replica.database());
            (concerns_cluster, concerns_parts) = (true, true);
        }
        if !stored.writer.catch_up(replica.database()) {
            self.stored.wake();
        }
        self.cx.changed |= Topics::POSITION | Topics::DATABASE.only_if(concerns_parts);
        if concerns_cluster {
            self.apply_cluster_changes(before);
        }
    }

    /// Applies the changes after `before` that must take effect before any part runs.
    fn apply_cluster_changes(&mut self, before: Position) {
        let replica = self.cx.node.replica();
        departures::report_after(&self.cx, before);
        for happening in change_events_after(replica, before, clock().clock.wall_ms) {
            self.cx.journal.log_event(happening);
        }
        self.alerts.reload(replica.database());
        access::apply_access(&self.cx, &self.links, &self.https);
        self.resources.on_database_change(&self.cx);
        self.guests.watch_guests(&mut self.cx, before);
        self.resources.update_adoption(&self.cx);
        self.links.update_peers(&self.cx);
    }
}

fn changes_only_application_keys(transaction: &Transaction) -> bool {
    let effects = transaction.effects();
    !effects.is_empty()
        && effects
            .iter()
            .all(|(Effect::Set(key, _) | Effect::Delete(key))| {
                Key::is_application_change(key.as_str())
            })
}
