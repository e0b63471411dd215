//! Prepares a standby for a primary, attaches it, monitors it, and detaches it again.
//!
//! Two notes about the standby's process last until the next boot:
//! * `detachable`: the process takes its primary from the configuration, and started with the
//!   recorded settings;
//! * `vouched`: the process has followed an open primary as a current copy.

use super::config::quoted;
use super::copy::DatabaseCopy;
use super::history::{self, ControlData};
use super::leading::UNOPENED_START_NOTE;
use super::links::{self, AwaitedStandbys};
use super::refill::{self, COPY_COMPLETE_MARKER, RECOVERY_STALL_TIMEOUT};
use super::server::{Process, Purpose, ROLE, RunningServer};
use super::slots::is_standby_slot;
use crate::kinds::standby::{CopyObservation, Peer, Progress, Site, Source, Stand, files, tool};
use crate::kinds::{Outcome, Trouble};
use quorum_core::copies::{Data, Lineage};
use std::time::{Duration, Instant};

pub(super) const VOUCHED_NOTE: &str = "vouched";
const DETACHABLE_NOTE: &str = "detachable";
/// How long a standby may receive no WAL before the node sets it up again.
const STREAM_STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// Initial and maximum delay after a failed attempt to copy the primary's data. The delay doubles,
/// because each attempt costs the primary a checkpoint.
const COPY_RETRY_DELAY_RANGE: [Duration; 2] = [Duration::from_secs(5), Duration::from_mins(10)];
/// How long a standby may take to accept queries when it starts after a clean shutdown.
const STANDBY_READY_TIMEOUT: Duration = Duration::from_secs(2);
const STANDBY_STATE_SQL: &str = "SELECT pg_last_wal_replay_lsn() - '0/0', \
    CASE WHEN pg_is_in_recovery() THEN pg_get_wal_replay_pause_state() ELSE 'promoted' END, \
    current_setting('primary_conninfo') <> '' \
    OR EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'walreceiver'), \
    (SELECT pid FROM pg_stat_wal_receiver \
    WHERE status = 'streaming' AND latest_end_lsn IS NOT NULL);";
/// Tests whether the standby is detached. Avoids `pg_stat_wal_receiver`, which would miss a WAL
/// receiver that is still connecting.
const IS_DETACHED_SQL: &str = "current_setting('primary_conninfo') = '' \
    AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'walreceiver')";

/// The state of the current standby.
#[derive(Default)]
pub(super) struct FollowerState {
    /// The most recently started server process. Cleared once it has begun streaming.
    pub(super) process: Option<Process>,
    /// Why the most recently started server exited unexpectedly.
    pub(super) ended: Option<String>,
    /// Number of attempts in which the attached standby accepted its settings but received no WAL.
    pub(super) failed_attempts: u32,
    /// The WAL receiver's PID at the last check.
    receiver: Option<String>,
    streamed_at: Option<Instant>,
    /// The indicators of replay progress, and when they last changed.
    last_progress: Option<(String, Instant)>,
    /// The backoff after a failed attempt to copy the primary's data: the primary's password, the
    /// delay, the end of the delay, and the reason for the failure.
    backoff: Option<(String, Duration, Instant, String)>,
}

impl FollowerState {
    /// Returns how long the progress indicators have been unchanged.
    fn stalled_for(&mut self, indicators: String) -> Duration {
        let same = self
            .last_progress
            .take()
            .filter(|(before, _)| *before == indicators);
        let (_, since) = self
            .last_progress
            .insert(same.unwrap_or((indicators, Instant::now())));
        since.elapsed()
    }
}

impl DatabaseCopy {
    pub(super) fn inspect_standby(
        &mut self,
        site: &Site,
        running: &RunningServer,
    ) -> Result<CopyObservation, Trouble> {
        if !running.is_ready {
            return self.inspect_recovery(running);
        }
        files::remove_durably(&self.partial)?;
        let row = self.query(running, STANDBY_STATE_SQL)?.concat();
        let [replayed, state, is_attached, receiver] = row.split('|').collect::<Vec<_>>()[..]
        else {
            return Err(Trouble("malformed response from PostgreSQL".into()));
        };
        let is_paused = state != "not paused";
        if state == "promoted" || is_paused && self.have_limits_changed(running) {
            self.stop_standby()?;
            return Err(Trouble(format!(
                "restarting the standby because its state was \"{state}\""
            )));
        }
        let (control, end) = self.control_and_wal_end(Some(running), replayed.parse().ok())?;
        let following = &mut self.following;
        // If the primary no longer has the WAL that the standby needs, each new WAL receiver exits
        // at once.
        let before = following.receiver.replace(receiver.to_owned());
        if !receiver.is_empty() && before.as_deref() == Some(receiver) {
            following.streamed_at = Some(Instant::now());
            (following.failed_attempts, following.process) = (0, None);
        }
        let is_behind = replayed.parse().is_ok_and(|at: u64| at < end.position);
        let stalled_for = following.stalled_for(format!("{replayed} {is_behind}"));
        let silent_for = following
            .streamed_at
            .get_or_insert_with(Instant::now)
            .elapsed();
        let mut is_attached = is_attached == "t";
        if is_attached && stalled_for.min(silent_for) > STREAM_STALL_TIMEOUT {
            following.failed_attempts += 1;
            self.detach(site)?;
            is_attached = false;
        }
        let stand = if is_attached {
            Stand::Standby
        } else {
            Stand::Apart
        };
        let mut sight = CopyObservation::new(self.data(), stand);
        if site.is_confirmed && !receiver.is_empty() {
            self.setup(site)
                .set_note(VOUCHED_NOTE, Some(&running.pid.to_string()))?;
        }
        if !receiver.is_empty() && self.startup_settings(running).is_none() {
            self.copy_primary_history(site)?;
        }
        sight.is_vouched = self.is_vouched(running);
        sight.lineage = Some(control.lineage(&self.server, end));
        sight.content = Some(control.content(&self.server, end));
        sight.timeline = Some(end.timeline);
        if is_paused {
            sight.flaw =
                Some("WAL replay is paused; resume it with SELECT pg_wal_replay_resume()".into());
        } else if is_behind && stalled_for > RECOVERY_STALL_TIMEOUT {
            sight.flaw =
                Some("WAL replay has stalled, possibly because of a long-running query".into());
        }
        if is_attached {
            self.readiness.check_first(&self.server, running);
            self.audit(site, running, &mut sight);
        }
        Ok(sight)
    }

    /// Copies the primary's history to a standby that an older qctl started without it.
    fn copy_primary_history(&self, site: &Site) -> Outcome {
        let fact = |name| site.primary()?.fact(&self.resource, name);
        let starts = fact("starts").and_then(|text| text.parse().ok());
        match fact("timeline")
            .and_then(|text| text.parse().ok())
            .zip(starts)
        {
            theirs if theirs == history::read(&self.server) => Ok(()),
            Some((timeline, lineage)) => history::write(&self.server, timeline, &lineage),
            None if site.is_confirmed => history::remove_starts_file(&self.server),
            None => Ok(()),
        }
    }

    /// Inspects a standby that does not accept queries yet.
    fn inspect_recovery(&mut self, running: &RunningServer) -> Result<CopyObservation, Trouble> {
        if self.following.stalled_for(running.progress()) > RECOVERY_STALL_TIMEOUT {
            self.following.failed_attempts += 1;
            self.stop_standby()?;
            return Err(Trouble("PostgreSQL failed to finish recovery".into()));
        }
        Ok(CopyObservation::new(self.data(), Stand::Standby))
    }

    /// Records the server's exit if it exited before it began streaming.
    pub(super) fn record_early_exit(&mut self) {
        let ended = self.following.process.as_ref().map(Process::check_alive);
        let Some(Err(Trouble(why))) = ended else {
            return;
        };
        // Copying the data again would not help if the server rejected its settings, or if the data
        // was just copied.
        let has_read_data = self.server.file("postmaster.opts").exists();
        self.following.failed_attempts += u32::from(has_read_data && !self.is_new_copy());
        (self.following.process, self.following.ended) = (None, Some(why));
    }

    fn is_new_copy(&self) -> bool {
        files::read(&self.partial).is_some_and(|note| note == COPY_COMPLETE_MARKER)
    }

    pub(super) fn is_vouched(&self, running: &RunningServer) -> bool {
        self.server.is_pid_recorded(running, VOUCHED_NOTE)
    }

    /// Returns the configuration digest and the limits with which this standby process started.
    fn startup_settings(&self, running: &RunningServer) -> Option<(String, String)> {
        let note = files::read(&self.server.directory.join(DETACHABLE_NOTE))?;
        let [pid, settings, limits] = note.split('|').collect::<Vec<_>>()[..] else {
            return None;
        };
        (pid == running.pid.to_string()).then(|| (settings.to_owned(), limits.to_owned()))
    }

    /// Returns whether the primary's limits have changed since the standby started.
    fn have_limits_changed(&self, running: &RunningServer) -> bool {
        ControlData::read(&self.server).is_ok_and(|control| {
            let limits = format!("{:?}", control.limits);
            self.startup_settings(running)
                .is_none_or(|(_, then)| then != limits)
        })
    }

    fn config_digest(&self, site: &Site) -> String {
        let theirs = self.server.config_in(&self.server.settings.config());
        let setup = self.setup(site);
        let text = format!(
            "{}{}{:?}",
            theirs.text(),
            setup.altered_settings(),
            setup.fixed_port()
        );
        crc32fast::hash(text.as_bytes()).to_string()
    }

    /// Returns whether this standby can change its primary, or be promoted, without a restart.
    pub(super) fn can_keep_running(&self, running: &RunningServer) -> bool {
        running.is_ready && self.startup_settings(running).is_some() && !running.is_outdated()
    }

    /// Disconnects the standby, and keeps it running if possible.
    pub(super) fn detach(&mut self, site: &Site) -> Outcome {
        let Some(running) = self.running_standby() else {
            return Ok(());
        };
        if running.is_ready && self.startup_settings(&running).is_some() {
            let setup = self.setup(site);
            let written = (setup.set_note("source", None))
                .and_then(|_| setup.write(&setup.awaited_standbys()));
            if written
                .and_then(|_| self.reload(site, &running, IS_DETACHED_SQL))
                .is_ok()
            {
                return Ok(());
            }
        }
        self.stop_standby()
    }

    /// Returns the connection string for the primary, and writes the password to a file.
    fn prepare_conninfo(&self, site: &Site, source: &Source<'_>) -> Result<String, Trouble> {
        let passwords = self.server.directory.join("pgpass");
        let line = format!("*:*:*:{ROLE}:{}\n", source.key);
        files::write_for_user(&passwords, &line, self.server.uid())?;
        let port = source.peer.fact(&self.resource, "port");
        let port = port.and_then(|port| port.parse().ok());
        let tls = match source.peer.fact(&self.resource, super::tls::IS_ON) {
            Some("yes") => super::tls::CONNECTION_OPTIONS,
            _ => "",
        };
        Ok(format!(
            "host={} port={} user={ROLE} dbname=postgres passfile={} connect_timeout=3 \
             keepalives_idle=3 keepalives_interval=1 tcp_user_timeout=10000{tls}",
            source.peer.address(self.server.settings.network)?,
            port.or(self.setup(site).fixed_port()).unwrap_or(5432),
            quoted(&passwords.to_string_lossy())
        ))
    }

    fn query_primary(
        &self,
        to: &str,
        sql: &str,
        progress: &mut Progress<'_>,
    ) -> Result<String, Trouble> {
        let mut command = self.server.command("psql")?;
        command.args(["-XAtqw", "-d", to, "-c", sql]);
        command.env("PGOPTIONS", "-c statement_timeout=0");
        let answer = tool::run(&mut command, &mut |_| {
            progress("is querying the primary", None)
        })?;
        Ok(answer.trim().to_owned())
    }

    /// Returns the current history of the data.
    fn lineage(&mut self) -> Result<Lineage, Trouble> {
        let (control, end) = self.control_and_wal_end(self.running_standby().as_ref(), None)?;
        Ok(control.lineage(&self.server, end))
    }

    /// If this copy last ran as a primary, drops its replication slots and hands over its
    /// unarchived WAL.
    pub(super) fn retire_as_primary(&mut self, source: &Source<'_>) -> Outcome {
        if self.running_standby().is_some() {
            return Ok(());
        }
        let (control, end) = self.control_and_wal_end(None, None)?;
        if control.last_ran_as_primary(&self.server) {
            let own = control.lineage(&self.server, end);
            let shared = source.lineage.and_then(|theirs| own.shared_with(theirs));
            self.keep_unarchived(&control, shared.unwrap_or(0))?;
            self.drop_slots(|_| true)?;
        }
        self.server.mark_as_standby()
    }

    /// Makes this copy's history a prefix of the primary's history. Rewinds the data or copies it
    /// again if necessary.
    pub(super) fn align_with_primary(
        &mut self,
        site: &Site,
        source: &Source<'_>,
        progress: &mut Progress<'_>,
    ) -> Outcome {
        self.refill().remove_copy_leftovers()?;
        self.server.check_free_space()?;
        let to = self.prepare_conninfo(site, source)?;
        // A WAL sender responds even when all other connections are in use.
        let theirs = self.query_primary(
            &format!("{to} replication=true"),
            "IDENTIFY_SYSTEM",
            progress,
        )?;
        let mut theirs = theirs.lines().next_back().unwrap_or_default().split('|');
        let (identity, timeline) = (theirs.next(), theirs.next().unwrap_or_default());
        let is_whole = self.data() == Data::Whole;
        let own = match is_whole || self.is_new_copy() {
            // Overwriting unidentifiable data needs the operator's confirmation.
            true if source.is_void => self.lineage().ok(),
            true => Some(self.lineage()?),
            false => None,
        };
        let is_other = |own: &Lineage| Some(own.identity.to_string().as_str()) != identity;
        // An unfinished copy may have been replaced with another database.
        let is_foreign = |one: ControlData| Some(one.identity.to_string().as_str()) != identity;
        let is_replaced =
            || !source.is_void && ControlData::read(&self.server).is_ok_and(is_foreign);
        if is_whole && own.as_ref().is_some_and(is_other) || !is_whole && is_replaced() {
            return Err(Trouble(format!(
                "{} contains a different database from the primary on {} and was left unchanged. \
                 Empty the directory only if you are sure that the primary has the correct \
                 database",
                self.server.settings.data.display(),
                source.peer.name
            )));
        }
        if is_whole && own.is_some() {
            self.retire_as_primary(source)?;
            self.apply_altered_settings(site)?;
        }
        let tries = self.following.failed_attempts;
        // A full copy is needed if the local data ends before the primary's oldest WAL begins.
        let log_from = source.peer.fact(&self.resource, "log_from");
        let log_from = log_from.and_then(|text| text.parse().ok()).unwrap_or(0);
        let own = own
            .filter(|own| !source.may_have_diverged && !is_other(own) && own.position >= log_from);
        // Older data does not record an identifier for each start of the primary. Such data is
        // compared by timeline instead.
        let has_names = |theirs: &&Lineage| {
            let is_named = |own: &Lineage| own.starts != [(Lineage::FIRST, 0)];
            own.as_ref()
                .is_some_and(|own| is_named(own) || own.is_prefix_of(theirs))
        };
        let theirs = source.lineage.filter(has_names);
        let shared = own.as_ref().zip(theirs);
        let shared = shared.and_then(|(own, theirs)| own.shared_with(theirs));
        let is_prefix = own.as_ref().is_some_and(|own| match theirs {
            Some(_) => shared == Some(own.position),
            None => !is_whole,
        });
        if is_prefix && tries == 0 {
            return Ok(());
        }
        self.stop_standby()?;
        if is_whole {
            self.server.check_config()?;
        }
        let is_comparable = match theirs {
            Some(_) => shared.is_some(),
            None => own.is_some() && !self.notes.join(UNOPENED_START_NOTE).exists(),
        };
        // Try twice: the first rewind can fail because the primary went away, and a second rewind
        // can find more changes.
        if is_whole && is_comparable && tries < 2 {
            // Until its first checkpoint the primary's control file names the old timeline.
            let sql = "SELECT timeline_id FROM pg_control_checkpoint()";
            // If the primary has no free connection, a full copy is the only option.
            let found = self.query_primary(&to, sql, progress);
            if found.inspect_err(|_| self.following.failed_attempts += 1)? != timeline {
                self.query_primary(&to, "CHECKPOINT", progress)?;
            }
            self.configure_standby(site, source.peer, None)?;
            self.refill().share_lost_and_found();
            if self.refill().rewind(&to, shared, progress).is_ok() {
                return self
                    .refill()
                    .drop_log_after(timeline.parse().unwrap_or(u32::MAX));
            }
        }
        self.copy_with_backoff(&to, source, progress)
    }

    fn copy_with_backoff(
        &mut self,
        to: &str,
        source: &Source<'_>,
        progress: &mut Progress<'_>,
    ) -> Outcome {
        let backoff = self.following.backoff.clone();
        let backoff = backoff.filter(|(key, ..)| key == source.key);
        let pause = match backoff {
            Some((.., until, why)) if Instant::now() < until => return Err(Trouble(why)),
            Some((_, pause, ..)) => COPY_RETRY_DELAY_RANGE[1].min(pause * 2),
            None => COPY_RETRY_DELAY_RANGE[0],
        };
        let copied = self.refill().copy(to, progress);
        self.following.backoff = copied
            .clone()
            .err()
            .map(|Trouble(why)| (source.key.to_owned(), pause, Instant::now() + pause, why));
        copied.inspect(|()| self.following.failed_attempts = 0)
    }

    fn configure_standby(&self, site: &Site, primary: &Peer, to: Option<&str>) -> Outcome {
        let setup = self.setup(site);
        let name = links::standby_name(site.me.number);
        let lines = to.map(|to| {
            let to = format!("{to} application_name={name} options='-c wal_sender_timeout=5s'");
            format!("primary_conninfo = {}\n", quoted(&to)) + &self.slot_settings(site)
        });
        setup.set_note("source", lines.as_deref())?;
        setup.set_note("closed", None)?;
        setup.set_note("slots", None)?;
        // If the standby is promoted by hand, its commits wait for a standby that never connects.
        setup.write(&AwaitedStandbys::for_all([primary.number].into()))?;
        setup
            .write_access_rules(&setup.administrator_rules(&self.server.config())?)
            .map(drop)
    }

    /// Records the primary's history in the data directory, and starts streaming from the primary.
    pub(super) fn attach(&mut self, site: &Site, source: &Source<'_>) -> Outcome {
        self.refill().restore_own_files()?;
        self.drop_installed_slots()?;
        let timeline = source.peer.fact(&self.resource, "timeline");
        let timeline = timeline.and_then(|text| text.parse().ok()).unwrap_or(0);
        match source.lineage {
            Some(lineage) => history::write(&self.server, timeline, lineage)?,
            None => history::remove_starts_file(&self.server)?,
        }
        files::remove_durably(&self.notes.join(UNOPENED_START_NOTE))?;
        self.apply_altered_settings(site)?;
        // A standby picks up changed settings whenever the primary starts again.
        let has_startup_settings = |one: &RunningServer| {
            self.startup_settings(one)
                .is_some_and(|(then, _)| then == self.config_digest(site))
                && !(one.has_raised_limits() && self.have_limits_changed(one))
        };
        let must_restart = self.running_standby().is_some_and(|one| {
            !self.can_keep_running(&one)
                || !has_startup_settings(&one) && self.server.check_config().is_ok()
        });
        if must_restart {
            self.stop_standby()?;
        }
        let running = self.running_standby();
        if running.is_none() {
            self.setup(site).set_note("broken", None)?;
        }
        self.configure_standby(
            site,
            source.peer,
            Some(&self.prepare_conninfo(site, source)?),
        )?;
        let following = &mut self.following;
        (
            following.streamed_at,
            following.last_progress,
            following.ended,
        ) = (None, None, None);
        if let Some(running) = running {
            return self.reload(site, &running, "current_setting('primary_conninfo') <> ''");
        }
        self.start_standby(site)
    }

    /// Starts a former primary as a detached standby while the cluster promotes the next primary.
    /// Does nothing if the data has replication slots or unarchived WAL, which it must keep until a
    /// new primary is running.
    pub(super) fn start_detached(&mut self, site: &Site) -> Outcome {
        let Some(primary) = site.primary().filter(|_| self.server.running().is_none()) else {
            return Ok(());
        };
        let slots = refill::entries(&self.server.file("pg_replslot"))?;
        let has_slots = !slots.iter().all(|slot| is_standby_slot(slot));
        let is_clean = self.cached_control(None)?.control.state == "shut down";
        if !is_clean || has_slots || !self.unarchived_files().is_empty() {
            return Ok(());
        }
        self.server.check_free_space()?;
        self.drop_slots(is_standby_slot)?;
        self.setup(site).set_note("broken", None)?;
        self.configure_standby(site, primary, None)?;
        self.start_standby(site)?;
        let began = Instant::now();
        while self.running_standby().is_some_and(|one| !one.is_ready)
            && began.elapsed() < STANDBY_READY_TIMEOUT
        {
            std::thread::sleep(Duration::from_millis(3));
        }
        Ok(())
    }

    fn start_standby(&mut self, site: &Site) -> Outcome {
        let limits = self.cached_control(None)?.control.limits.clone();
        let process = self
            .server
            .start(Purpose::Standby, Purpose::STANDBY_PID_FILE)?;
        let startup_note = format!("{}|{}|{limits:?}", process.pid, self.config_digest(site));
        self.setup(site)
            .set_note(DETACHABLE_NOTE, Some(&startup_note))?;
        let process = self.following.process.insert(process);
        while self.server.running().is_none() {
            process.check_alive()?;
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }
}
