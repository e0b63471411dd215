//! Replication slots. A standby gets a physical slot on its primary for either of two reasons:
//!
//! * Commits can wait for several standbys. PostgreSQL counts senders, not names, so the stale and
//!   the new sender of a standby that reconnects would confirm a commit twice. A slot admits only
//!   one sender at a time.
//! * The primary has failover slots (PostgreSQL 17 and later), which the standby synchronizes.
//!
//! The primary drops a lost standby's replication slot, or replaces it with an unused slot. A lost
//! standby therefore retains no WAL.

use super::copy::DatabaseCopy;
use super::links::{nodes_in, standby_name};
use super::server::RunningServer;
use crate::kinds::standby::{Site, files};
use crate::kinds::{Outcome, Trouble};
use std::collections::BTreeSet;
use std::path::Path;

const LIST_SLOTS_SQL: &str = "SELECT slot_name, \
    CASE WHEN active THEN 'active' WHEN wal_status IS NULL THEN 'unused' ELSE 'idle' END, \
    to_jsonb(slots) ->> 'failover' FROM pg_replication_slots AS slots WHERE NOT temporary;";
/// The name of both a state file and a published fact. A primary uses them to signal that its
/// standbys must synchronize failover slots.
pub(super) const SLOT_SYNC_KEY: &str = "synchronized";
/// The name under which a primary publishes the list of its standbys' slots.
pub(super) const STANDBY_SLOTS: &str = "standby_slots";

/// Returns the standbys that need a slot. The slot keeps a standby's acknowledgement of a commit
/// from being counted twice.
fn standbys_needing_slots(site: &Site) -> BTreeSet<u8> {
    let peers = site.peers.iter().filter(|peer| !peer.is_asynchronous);
    let nodes: BTreeSet<u8> = peers.map(|peer| peer.number).collect();
    if nodes.len() > 1 {
        nodes
    } else {
        BTreeSet::new()
    }
}

/// Returns whether this entry of `pg_replslot` belongs to one of the cluster's standbys.
pub(super) fn is_standby_slot(slot: &Path) -> bool {
    let name = slot.file_name().unwrap_or_default();
    !nodes_in(&name.to_string_lossy()).is_empty()
}

impl DatabaseCopy {
    /// Creates and drops the slots of a primary's standbys. Returns whether the state files have
    /// changed.
    pub(super) fn reconcile_slots(
        &mut self,
        site: &Site,
        running: &RunningServer,
    ) -> Result<bool, Trouble> {
        let rows = self.query(running, LIST_SLOTS_SQL)?;
        let has_failover_slots = rows.iter().any(|row| row.ends_with("|true"));
        let [active, idle, unused] = ["active", "idle", "unused"].map(|state| -> BTreeSet<u8> {
            let rows = rows.iter().filter_map(|row| row.split_once('|'));
            let rows = rows.filter(|(_, rest)| rest.starts_with(state));
            rows.flat_map(|(slot, _)| nodes_in(slot)).collect()
        });
        let mut wanted = standbys_needing_slots(site);
        // Only the slots in `reserving` retain WAL while idle. A standby of an older version never
        // uses its slot.
        let mut reserving = BTreeSet::new();
        if has_failover_slots {
            reserving = self.setup(site).awaited_standbys().awaited();
            wanted.extend(&reserving | &active);
        }
        let dropped = &(&idle - &reserving) | &(&unused - &wanted);
        for slot in dropped.iter().copied().map(standby_name) {
            let sql = format!(
                "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots \
                 WHERE slot_name = '{slot}' AND NOT active;"
            );
            self.query(running, &sql)?;
        }
        let kept = &active | &(&(&idle | &unused) - &dropped);
        let mut names = Vec::new();
        for node in wanted {
            let (slot, reserves_log) = (standby_name(node), reserving.contains(&node));
            // The query returns no row if there is no room for another slot. One slot is kept free
            // for copying the data to a standby again.
            let sql = format!(
                "SELECT CASE WHEN bool_or(slot_name = '{slot}') THEN 'exists' \
                 ELSE pg_create_physical_replication_slot('{slot}', {reserves_log})::text END \
                 FROM pg_replication_slots HAVING bool_or(slot_name = '{slot}') \
                 OR count(*) + 1 < current_setting('max_replication_slots')::int;"
            );
            if kept.contains(&node) || !self.query(running, &sql)?.is_empty() {
                names.push(slot);
            }
        }
        let setup = self.setup(site);
        let has_changed = setup.set_note(SLOT_SYNC_KEY, has_failover_slots.then_some("yes"))?;
        Ok(setup.set_note("slots", Some(&names.join(" ")))? || has_changed)
    }

    /// Returns a warning if `reconcile_slots` could not create a slot that a standby needs.
    pub(super) fn slot_shortage(&self, site: &Site) -> Option<String> {
        let note = |name| files::read(&self.server.directory.join(name));
        let mut needed = standbys_needing_slots(site);
        if note(SLOT_SYNC_KEY).is_some() {
            needed.extend(self.setup(site).awaited_standbys().awaited());
        }
        (!needed.is_subset(&nodes_in(&note("slots")?))).then(|| {
            "has no replication slot left for a standby: raise max_replication_slots".into()
        })
    }

    /// The settings of a standby that has a slot on its primary.
    pub(super) fn slot_settings(&self, site: &Site) -> String {
        let fact = |name| site.primary()?.fact(&self.resource, name);
        if !nodes_in(fact(STANDBY_SLOTS).unwrap_or_default()).contains(&site.me.number) {
            return String::new();
        }
        let mut settings = format!("primary_slot_name = {}\n", standby_name(site.me.number));
        if fact(SLOT_SYNC_KEY) == Some("yes") {
            settings += "hot_standby_feedback = on\nsync_replication_slots = on\n";
        }
        settings
    }

    /// Makes a running standby start or stop using its slot. Returns whether its settings changed.
    pub(super) fn use_slot(&self, site: &Site) -> Result<bool, Trouble> {
        let is_known = site
            .primary()
            .is_some_and(|one| one.fact(&self.resource, STANDBY_SLOTS).is_some());
        let source = files::read(&self.server.directory.join("source")).filter(|_| is_known);
        let Some(connection) = source.as_ref().and_then(|text| text.lines().next()) else {
            return Ok(false);
        };
        let source = format!("{connection}\n{}", self.slot_settings(site));
        self.setup(site).set_note("source", Some(&source))
    }

    /// Drops the selected replication slots of a stopped primary. With no client to advance them,
    /// the slots would retain WAL.
    pub(super) fn drop_slots(&self, selects: impl Fn(&Path) -> bool) -> Outcome {
        let directory = self.server.file("pg_replslot");
        self.server.as_user(|| {
            for slot in std::fs::read_dir(&directory)
                .into_iter()
                .flatten()
                .flatten()
            {
                if selects(&slot.path()) {
                    std::fs::remove_dir_all(slot.path())
                        .map_err(files::error_with_path(&directory))?;
                }
            }
            Ok(())
        })
    }
}
