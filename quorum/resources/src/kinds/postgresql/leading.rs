//! The node service's side of running a primary: prepares the start, opens the server to clients,
//! and monitors the standbys.

use super::copy::DatabaseCopy;
use super::following::VOUCHED_NOTE;
use super::history;
use super::links::AwaitedStandbys;
use super::primary::Plan;
use super::server::{Purpose, RunningServer};
use super::slots::{SLOT_SYNC_KEY, STANDBY_SLOTS, is_standby_slot};
use super::tls;
use super::wal::Point;
use crate::kinds::standby::{CopyObservation, Promotion, Site, Stand, files, gate};
use crate::kinds::{Outcome, Trouble};
use nix::sys::signal::{Signal, kill};
use quorum_core::copies::{LastRun, Lineage, Link};
use std::time::Duration;

/// The name of a durable marker file for a primary that has started but not yet opened to clients.
/// An older primary is unaware of that start.
pub(super) const UNOPENED_START_NOTE: &str = "unopened";
/// The content of the `vouched` file after a vouched standby is promoted. A standby becomes vouched
/// when it is a current copy and follows a primary that is open to clients. It stays vouched only
/// while it runs without interruption.
const VOUCHED_START: &str = "start";
/// When one process of a server crashes, all the others exit within this time.
const CRASH_PROPAGATION_TIME: Duration = Duration::from_millis(20);

impl DatabaseCopy {
    /// Configures the server to refuse clients, and records the identifier of this primary start.
    /// Then writes the start plan for the worker process.
    pub(super) fn prepare_start(&mut self, site: &Site, promotion: &Promotion<'_>) -> Outcome {
        let is_backup = history::is_backup(&self.server);
        if is_backup && site.has_record && !promotion.is_forced {
            let (group, me) = (&site.group, &site.me.name);
            let command = format!("restore {group} --on {me}");
            return Err(Trouble(format!(
                "the copy on this node is a backup (to start from it: qctl group {command})"
            )));
        }
        self.refill().remove_copy_leftovers()?;
        self.refill().share_lost_and_found();
        let is_vouched = self
            .running_standby()
            .is_some_and(|one| self.is_vouched(&one));
        self.take_over_slots(site)?;
        let must_bind = self.setup(site).has_floating_address();
        if self
            .running_standby()
            .is_some_and(|one| must_bind || !self.can_keep_running(&one))
        {
            self.stop_standby()?;
        }
        let standby = self.running_standby();
        let (control, end) = self.control_and_wal_end(standby.as_ref(), None)?;
        let server = &self.server;
        let is_seeded = is_backup && server.file("standby.signal").exists();
        if is_seeded
            && server
                .config()
                .get("restore_command")
                .is_some_and(|one| !one.is_empty())
        {
            server.write_durably(&server.file("recovery.signal"), "")?;
        }
        let purpose = if server.file("recovery.signal").exists() {
            Purpose::Restore
        } else if standby.is_none() && control.last_ran_as_primary(server) {
            Purpose::Primary
        } else {
            Purpose::Standby
        };
        let mut lineage = control.lineage(server, end);
        if is_backup {
            // It is unknown where recovery from a backup will end. Therefore assume that the data
            // shares no history with any other copy.
            lineage.starts = vec![(promotion.name, 0)];
        } else {
            lineage.begin(promotion.name, promotion.mark);
        }
        let setup = self.setup(site);
        setup.set_note(VOUCHED_NOTE, is_vouched.then_some(VOUCHED_START))?;
        setup.set_note("closed", Some(""))?;
        setup.set_note("source", None)?;
        setup.set_note("slots", None)?;
        let requires_tls = site.first_level >= 7 && tls::is_on(server)?;
        setup.set_note(tls::IS_ON, requires_tls.then_some("yes"))?;
        // Old replication slots would prevent the server from starting with a lower
        // `max_replication_slots`.
        if server.running().is_none() && !server.directory.join(SLOT_SYNC_KEY).exists() {
            self.drop_slots(is_standby_slot)?;
        }
        if standby.is_none() {
            setup.set_note("broken", None)?;
        }
        setup.write_access_rules("")?;
        self.links = super::links::Links::default();
        self.set_awaited_standbys(
            site,
            &Self::standbys_to_await(site, promotion.awaited, None),
        )?;
        files::put_durably(&self.notes.join(UNOPENED_START_NOTE), "")?;
        history::write(&self.server, 0, &lineage)?;
        self.following = super::following::FollowerState::default();
        let end = end.position;
        let mut present = site.peers.iter().filter(|peer| peer.is_present);
        let has_successor = present.any(|peer| promotion.awaited.contains(&peer.name));
        Plan {
            purpose,
            end,
            has_successor,
        }
        .write(&self.server.directory)
    }

    /// Makes commits wait for the given standbys. Also applies the change to a running server.
    pub(super) fn set_awaited_standbys(
        &mut self,
        site: &Site,
        waiting: &AwaitedStandbys,
    ) -> Outcome {
        let setup = self.setup(site);
        let is_another = setup.awaited_standbys() != *waiting;
        let is_unchanged = !setup.write(waiting)? && setup.is_closed();
        if is_another {
            self.links.reset();
        }
        let Some(running) = self.server.running() else {
            return Ok(());
        };
        let setting = waiting.setting();
        let is_in_force = format!("current_setting('synchronous_standby_names') = '{setting}'");
        // Avoid a needless reload, which would delay waiting clients. Opening the primary to
        // clients reloads the configuration anyway.
        if is_unchanged
            && self
                .server
                .is_pid_recorded(&running, Purpose::PRIMARY_PID_FILE)
            && self.query(&running, &format!("SELECT {is_in_force};"))? == ["t"]
        {
            return Ok(());
        }
        self.reload(site, &running, &is_in_force)
    }

    pub(super) fn open_primary(&mut self, site: &Site) -> Outcome {
        let ended = || Trouble("PostgreSQL exited before it accepted clients".into());
        let running = self.server.running().ok_or_else(ended)?;
        files::remove_durably(&self.notes.join(UNOPENED_START_NOTE))?;
        self.keep_installed_slots()?;
        let setup = self.setup(site);
        setup.set_note("closed", None)?;
        setup.write(&setup.awaited_standbys())?;
        self.admit_clients(site, &running)?;
        let _has_ended = kill(running.pid, Signal::SIGHUP);
        Ok(())
    }

    pub(super) fn inspect_primary(
        &mut self,
        site: &Site,
        running: &RunningServer,
    ) -> Result<CopyObservation, Trouble> {
        let mut sight = CopyObservation::new(self.data(), Stand::Primary);
        let is_closed = self.setup(site).is_closed();
        if is_closed && !gate::has_reached_running(&self.server.directory) {
            return Ok(sight);
        }
        self.altered = Some(self.setup(site).altered_settings());
        if !running.is_ready {
            return Err(Trouble("PostgreSQL is starting or stopping".into()));
        }
        // The worker process set a new replication password for this start, so no standby can
        // reconnect on its own.
        if is_closed && self.setup(site).set_note("closed", Some("to clients"))? {
            let reconciled = self.reconcile_slots(site, running);
            self.setup(site).write_access_rules("")?;
            let _has_ended = kill(running.pid, Signal::SIGHUP);
            reconciled?;
        }
        let control = &self.cached_control(Some(running))?.control;
        let (identity, sizes) = (control.identity, control.sizes);
        let written = self.setup(site).awaited_standbys();
        let found = self.with_session(running, |session, links| {
            links.inspect(session, &written, sizes, is_closed)
        })?;
        if !is_closed && found.values().any(|standing| standing.link == Link::Lost) {
            // A crash of the primary also terminates its WAL senders. This must not cause the
            // standbys to be marked stale.
            std::thread::sleep(CRASH_PROPAGATION_TIME);
            self.query(running, "SELECT;")?;
        }
        for (number, standing) in found {
            let peer = site.peers.iter().find(|peer| peer.number == number);
            let name = peer.map_or_else(|| format!("node {number}"), |peer| peer.name.clone());
            sight
                .replayed
                .extend(standing.replayed.map(|at| (name.clone(), at)));
            sight.links.insert(name, standing.link);
        }
        sight.acks = written.acks.filter(|_| !written.is_strict);
        sight.is_wait_in_force = self.links.is_in_force();
        let mut counted = site.peers.iter().filter(|peer| peer.is_present);
        if site.is_strict
            && !is_closed
            && !counted.any(|peer| sight.replayed.contains_key(&peer.name))
        {
            let fault = "commits are waiting for a standby because the group is strict";
            sight.faults.push(fault.into());
        } else if !is_closed && self.links.is_loss_overdue() {
            let fault = "commits are waiting until the cluster records the loss of a standby";
            sight.faults.push(fault.into());
        }
        let note = |name| files::read(&self.server.directory.join(name));
        sight.is_vouched = note(VOUCHED_NOTE).is_some_and(|note| note == VOUCHED_START);
        if !gate::has_reached_running(&self.server.directory) {
            // An older qctl started the server, so any `qctl_starts` file in the data directory is
            // out of date.
            history::remove_starts_file(&self.server)?;
        } else if let Some((timeline, listed)) = history::read(&self.server) {
            sight.facts.set("starts", listed.to_string());
            let began = listed.starts.last().map_or(0, |(_, began)| *began);
            let position = self.links.settled.max(began);
            sight.lineage = Some(Lineage::new(identity, listed.starts, position));
            let (position, run) = (u64::MAX, LastRun::ClusterPrimary);
            let open_end = Point { position, timeline };
            sight.content = Some(history::log_content(&self.server, identity, open_end, run));
            sight.timeline = Some(timeline);
            sight.facts.set("timeline", timeline.to_string());
        }
        sight.facts.set("port", running.port.clone());
        (sight.facts).set(tls::IS_ON, note(tls::IS_ON).unwrap_or_default());
        for (fact, name) in [(STANDBY_SLOTS, "slots"), (SLOT_SYNC_KEY, SLOT_SYNC_KEY)] {
            sight.facts.set(fact, note(name).unwrap_or_default());
        }
        if !is_closed {
            self.audit(site, running, &mut sight);
        }
        Ok(sight)
    }
}
