//! What a primary has and its WAL does not carry: its clients' slots, and unlogged tables.
//!
//! ```text
//!   running    the primary lists both ─► each standby lists the slots that it could not take
//!   stopped    the primary lists the slots' final state ─► the next one installs them, and starts
//! ```
//!
//! Only the state at a clean shutdown is installed. An earlier one may need catalog rows that the
//! primary has removed since.

use super::copy::DatabaseCopy;
use super::server::RunningServer;
use super::unlogged::UnloggedTables;
use super::user_slots::{UserSlot, UserSlots};
use super::wal;
use crate::kinds::standby::{CopyObservation, Site, Stand, files};
use crate::kinds::{Outcome, Trouble};
use quorum_core::copies::Lineage;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

/// The fact in which a present or former primary publishes its [`Inventory`].
const INVENTORY_FACT: &str = "unreplicated";
/// The fact in which a standby publishes its [`Verdicts`].
const VERDICTS_FACT: &str = "slot_verdicts";
/// The durable note that lists the slots which were installed for a start that has not opened yet.
const INSTALLED_NOTE: &str = "installed_slots";
const UNLOGGED_ROWS: &str = "the rows of unlogged tables";
/// The number of WAL segments that a primary may begin while it stops.
const SEGMENTS_PER_STOP: u64 = 2;
const HOST_SQL: &str = "SELECT pg_size_bytes(current_setting('wal_keep_size')), setting \
    FROM pg_config WHERE name = 'PKGLIBDIR';";

#[derive(Clone, Serialize, Deserialize)]
struct Inventory {
    /// The name of the primary's start.
    start: u64,
    /// The end of the WAL, once the primary has shut down cleanly.
    stopped_at: Option<u64>,
    slots: UserSlots,
    has_unlogged_rows: bool,
}

/// For each of the primary's slots, why a standby could not take it, or `None` if it could.
type Verdicts = BTreeMap<String, Option<String>>;

#[derive(Default)]
pub(super) struct Unreplicated {
    tables: UnloggedTables,
    /// The last inventory of the primary whose WAL this copy has.
    primary: Option<Inventory>,
    /// What this copy's last promotion has lost.
    lost: Vec<String>,
}

fn last_start(lineage: &Lineage) -> u64 {
    lineage.mark(0).start
}

impl DatabaseCopy {
    /// Publishes this copy's inventory or its verdicts, and reports what a move would lose.
    pub(super) fn observe_unreplicated(&mut self, site: &Site, sight: &mut CopyObservation) {
        sight.lost.clone_from(&self.unreplicated.lost);
        let Some(lineage) = sight.lineage.clone() else {
            return;
        };
        if let Some(running) = self.running_standby() {
            self.read_inventory(site, &lineage);
            // Without verdicts, the primary counts its slots as lost.
            if let Ok(Some(verdicts)) = self.check_slots(&running, lineage.position) {
                let obstacles = verdicts.iter().filter_map(|(name, why)| {
                    Some(format!(
                        "could not take the slot {name}: it {}",
                        why.as_ref()?
                    ))
                });
                sight.warnings.extend(obstacles);
                let text = serde_json::to_string(&verdicts).unwrap_or_default();
                sight.facts.set(VERDICTS_FACT, text);
            }
            return;
        }
        let is_primary = sight.stand == Stand::Primary;
        let mut stopped_at = None;
        if !is_primary {
            let control = self.cached_control(None).map(|one| one.control.clone());
            let Some(control) = control
                .ok()
                .filter(|one| one.last_ran_as_primary(&self.server))
            else {
                return self.read_inventory(site, &lineage);
            };
            stopped_at = (control.state == "shut down").then_some(lineage.position);
        }
        let (server, tables) = (&self.server, &mut self.unreplicated.tables);
        let own = Inventory {
            start: last_start(&lineage),
            stopped_at,
            slots: UserSlots::read(server),
            has_unlogged_rows: server.as_user(|| tables.have_rows(&server.file("base"))),
        };
        let text = serde_json::to_string(&own).unwrap_or_default();
        sight.facts.set(INVENTORY_FACT, text);
        if is_primary {
            sight.move_losses.unlogged = own.has_unlogged_rows.then(|| UNLOGGED_ROWS.into());
            sight.move_losses.slots = self.slots_left_behind(site, &own.slots);
            sight.move_losses.has_slots = own.slots.names().next().is_some();
        }
    }

    /// Remembers the inventory, because a former primary withdraws it when it becomes a standby.
    fn read_inventory(&mut self, site: &Site, own: &Lineage) {
        let texts = site.peers.iter();
        let texts = texts.filter_map(|peer| peer.fact(&self.resource, INVENTORY_FACT));
        let published = texts.filter_map(|text| serde_json::from_str(text).ok());
        let mut all = published.chain(self.unreplicated.primary.take());
        self.unreplicated.primary = all.find(|one: &Inventory| one.start == last_start(own));
    }

    /// Describes the first slot that each other node could not take.
    fn slots_left_behind(&self, site: &Site, slots: &UserSlots) -> BTreeMap<String, String> {
        let left = site.peers.iter().filter_map(|peer| {
            if let Some(name) = slots.unknown.first() {
                let what = format!("the replication slot {name}, whose file this qctl cannot read");
                return Some((peer.name.clone(), what));
            }
            let text = peer.fact(&self.resource, VERDICTS_FACT).unwrap_or_default();
            let mut verdicts: Verdicts = serde_json::from_str(text).unwrap_or_default();
            let unchecked = || Some("has not checked it yet".to_owned());
            slots.known.iter().find_map(|UserSlot { name, .. }| {
                let (why, node) = (verdicts.remove(name).unwrap_or_else(unchecked)?, &peer.name);
                let what = format!("the replication slot {name}, because {node} {why}");
                Some((node.clone(), what))
            })
        });
        left.collect()
    }

    /// Returns the slots of the primary that this copy does not have.
    fn missing_slots(&self) -> Vec<UserSlot> {
        let own = UserSlots::read(&self.server);
        let theirs = self
            .unreplicated
            .primary
            .iter()
            .flat_map(|one| &one.slots.known);
        let missing = theirs.filter(|slot| own.names().all(|name| *name != slot.name));
        missing.cloned().collect()
    }

    /// Checks whether this standby, whose WAL ends at `end`, could take the primary's slots.
    fn check_slots(
        &mut self,
        running: &RunningServer,
        end: u64,
    ) -> Result<Option<Verdicts>, Trouble> {
        let theirs = self
            .unreplicated
            .primary
            .iter()
            .flat_map(|one| &one.slots.known);
        let mut verdicts: Verdicts = theirs.map(|slot| (slot.name.clone(), None)).collect();
        if verdicts.is_empty() {
            return Ok(None);
        }
        let row = self.query(running, HOST_SQL)?.concat();
        let Some((kept, libraries)) = row.split_once('|') else {
            return Ok(None);
        };
        let sizes = self.cached_control(Some(running))?.control.sizes;
        // The standby may remove any older WAL when it stops to take the slots.
        let kept_from = end + SEGMENTS_PER_STOP * sizes.segment;
        let kept_from = kept_from.saturating_sub(kept.parse().unwrap_or(0));
        for slot in self.missing_slots() {
            let is_absent = |plugin: &&String| {
                let file = Path::new(libraries).join(plugin.trim_start_matches("$libdir/"));
                !file.exists() && !file.with_extension("so").exists()
            };
            let plugin = slot.plugin.as_ref().filter(is_absent);
            let why = plugin.map(|plugin| format!("lacks the plugin {plugin}"));
            let why = why.or_else(|| self.slot_obstacle(&slot, sizes, kept_from));
            verdicts.insert(slot.name, why);
        }
        Ok(Some(verdicts))
    }

    /// Returns why the server could not start with `slot`, or serve it with the WAL that it has
    /// from `kept_from` on.
    fn slot_obstacle(&self, slot: &UserSlot, sizes: wal::Sizes, kept_from: u64) -> Option<String> {
        let config = self.server.config();
        let is_logical = |level: String| level.eq_ignore_ascii_case("logical");
        let room = config.get("max_replication_slots");
        let room: usize = room.map_or(10, |text| text.parse().unwrap_or(0));
        let needed = self.missing_slots().len() + UserSlots::read(&self.server).names().count();
        let oldest = wal::oldest_segment_start(&self.server.file("pg_wal"), sizes);
        let log_from = oldest.unwrap_or(u64::MAX).max(kept_from);
        let why = if slot.plugin.is_some() && !config.get("wal_level").is_some_and(is_logical) {
            "lacks wal_level = logical"
        } else if needed > room {
            "has too low a max_replication_slots"
        } else if slot.needs_log_from.is_some_and(|at| at < log_from) {
            "does not keep its WAL (let its client catch up, or raise wal_keep_size)"
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    /// Installs the former primary's slots before a promotion, and notes what is lost. A server
    /// reads its slots only when it starts, so this stops the standby if there are any.
    pub(super) fn take_over_slots(&mut self, site: &Site) -> Outcome {
        let (control, end) = self.control_and_wal_end(self.running_standby().as_ref(), None)?;
        self.read_inventory(site, &control.lineage(&self.server, end));
        let Some(theirs) = self.unreplicated.primary.clone() else {
            return Ok(());
        };
        let (mut taken, mut lost) = (Vec::new(), Vec::new());
        lost.extend(theirs.has_unlogged_rows.then(|| UNLOGGED_ROWS.to_owned()));
        let is_final = theirs.stopped_at.is_some_and(|at| at <= end.position);
        if is_final && !self.missing_slots().is_empty() {
            self.stop_standby()?;
        }
        for slot in self.missing_slots() {
            match is_final && self.slot_obstacle(&slot, control.sizes, 0).is_none() {
                true => taken.push(slot),
                false => lost.push(format!("the replication slot {}", slot.name)),
            }
        }
        let own = UserSlots::read(&self.server);
        let unknown = theirs.slots.unknown.iter();
        let unknown = unknown.filter(|name| own.names().all(|one| one != *name));
        lost.extend(unknown.map(|name| format!("the replication slot {name}")));
        self.unreplicated.lost = lost;
        if !taken.is_empty() {
            let names = Vec::from_iter(taken.iter().map(|slot| slot.name.as_str()));
            files::put_durably(&self.notes.join(INSTALLED_NOTE), &names.join(" "))?;
        }
        taken.iter().try_for_each(|slot| slot.install(&self.server))
    }

    /// Ends a takeover, because the primary opens.
    pub(super) fn keep_installed_slots(&mut self) -> Outcome {
        self.unreplicated.lost.clear();
        files::remove_durably(&self.notes.join(INSTALLED_NOTE))
    }

    /// Undoes a takeover whose start has failed. On a standby, the slots would retain WAL for ever.
    pub(super) fn drop_installed_slots(&mut self) -> Outcome {
        if let Some(names) = files::read(&self.notes.join(INSTALLED_NOTE)) {
            self.stop_standby()?;
            self.drop_slots(|slot| names.split(' ').any(|name| slot.ends_with(name)))?;
        }
        self.keep_installed_slots()
    }
}
