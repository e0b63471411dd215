//! Replication slots. From PostgreSQL 17 on, a standby can keep copies of the primary's failover
//! slots, for which it needs a slot of its own there. The cluster makes such slots only while there
//! are failover slots, and drops that of a lost standby, so that it keeps no log.

use super::copy::DatabaseCopy;
use super::links::{name, nodes_in};
use super::server::Running;
use crate::kinds::standby::{Site, files};
use crate::kinds::{Outcome, Trouble};
use std::collections::BTreeSet;

const SLOTS: &str = "SELECT slot_name, active, to_jsonb(slots) ->> 'failover' \
    FROM pg_replication_slots AS slots WHERE NOT temporary;";
/// The fact with the names of a primary's failover slots.
pub(super) const FAILOVER: &str = "failover_slots";

impl DatabaseCopy {
    /// The names of the failover slots that would outlast a promotion, with spaces between them.
    pub(super) fn failover_slots(&mut self, running: &Running) -> Result<String, Trouble> {
        let rows = self.ask(running, SLOTS)?;
        let names = rows
            .iter()
            .filter_map(|row| row.strip_suffix("|true")?.split('|').next());
        Ok(Vec::from_iter(names).join(" "))
    }

    /// A warning for each failover slot of the primary that this standby has no copy of.
    pub(super) fn lacking_slots(
        &mut self,
        site: &Site,
        running: &Running,
    ) -> Result<Vec<String>, Trouble> {
        let theirs = site
            .primary()
            .and_then(|one| one.fact(&self.resource, FAILOVER));
        let Some(theirs) = theirs.filter(|names| site.is_confirmed && !names.is_empty()) else {
            return Ok(Vec::new());
        };
        let own = self.failover_slots(running)?;
        let lacking = theirs
            .split(' ')
            .filter(|name| !own.split(' ').any(|one| one == *name));
        let warning = |name| {
            format!("a move here would lose the slot {name}, until its client has read further")
        };
        Ok(lacking.map(warning).collect())
    }

    /// Gives the awaited standbys of a primary their slots. Has that changed which have one?
    pub(super) fn keep_slots(&mut self, site: &Site, running: &Running) -> Result<bool, Trouble> {
        let rows = self.ask(running, SLOTS)?;
        let is_needed = rows.iter().any(|row| row.ends_with("|true"));
        let own = |is_active: &str| -> BTreeSet<u8> {
            let rows = rows.iter().filter_map(|row| row.split_once('|'));
            let rows = rows.filter(|(_, rest)| rest.starts_with(is_active));
            rows.flat_map(|(slot, _)| nodes_in(slot)).collect()
        };
        let (active, idle) = (own("t"), own("f"));
        let mut wanted = &self.setup(site).waiting().awaited() | &active;
        wanted.retain(|_| is_needed);
        for slot in (&idle - &wanted).into_iter().map(name) {
            self.ask(
                running,
                &format!("SELECT pg_drop_replication_slot('{slot}');"),
            )?;
        }
        for slot in (&wanted - &(&active | &idle)).into_iter().map(name) {
            self.ask(
                running,
                &format!("SELECT pg_create_physical_replication_slot('{slot}', true);"),
            )?;
        }
        let names = Vec::from_iter(wanted.into_iter().map(name)).join(" ");
        self.setup(site).set("slots", is_needed.then_some(&names))
    }

    /// The settings of a standby that has a slot on its primary.
    pub(super) fn slot_settings(&self, site: &Site) -> String {
        let slots = site
            .primary()
            .and_then(|one| one.fact(&self.resource, "slots"));
        if !nodes_in(slots.unwrap_or_default()).contains(&site.me.number) {
            return String::new();
        }
        let slot = name(site.me.number);
        format!(
            "primary_slot_name = {slot}\nhot_standby_feedback = on\nsync_replication_slots = on\n"
        )
    }

    /// Lets a running standby take up or leave its slot. Has that changed its settings?
    pub(super) fn use_slot(&self, site: &Site) -> Result<bool, Trouble> {
        let is_known = site
            .primary()
            .is_some_and(|one| one.fact(&self.resource, "slots").is_some());
        let source = files::read(&self.server.folder.join("source")).filter(|_| is_known);
        let Some(connection) = source.as_ref().and_then(|text| text.lines().next()) else {
            return Ok(false);
        };
        let source = format!("{connection}\n{}", self.slot_settings(site));
        self.setup(site).set("source", Some(&source))
    }

    /// The slots of a former primary have no clients any more, and would keep its log for ever.
    pub(super) fn drop_slots(&self) -> Outcome {
        let folder = self.server.file("pg_replslot");
        self.server.as_user(|| {
            for slot in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
                std::fs::remove_dir_all(slot.path()).map_err(files::at(&folder))?;
            }
            Ok(())
        })
    }
}
