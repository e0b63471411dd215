//! Keeps the cluster's settings in force regardless of the administrator's configuration files, and
//! reports errors in those files.

use super::config::Config;
use super::copy::DatabaseCopy;
use super::links::QUERY_TIMEOUT;
use super::server::{AUTO_CONF_FILE, RunningServer};
use super::session::refusal_reason;
use super::{layout, role, wal};
use crate::kinds::standby::{CopyObservation, Facts, Site, Stand, files, gate};
use crate::kinds::{Outcome, Trouble};
use nix::sys::signal::{Signal, kill};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

const AUDIT_EVERY: Duration = Duration::from_secs(1);
/// A reload that has had no effect for this long may have been rejected.
const RELOAD_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum size of the `ALTER SYSTEM` settings that are passed to standbys, in bytes.
const ALTER_SYSTEM_BYTES_MAX: usize = 16 << 10;
/// Selects the lines that would make the server reject its whole configuration.
const REJECTED_SETTINGS_SQL: &str = "WITH lines AS (SELECT * FROM pg_file_settings) \
    SELECT sourceline, sourcefile FROM lines \
    WHERE error IS NOT NULL AND NOT EXISTS (SELECT FROM lines WHERE applied) LIMIT 20;";
/// A `hostssl` line without SSL is listed as an error too, although the server accepts the file.
const HBA_ERRORS_SQL: &str = "SELECT error FROM pg_hba_file_rules \
    WHERE error NOT LIKE '%record cannot match because%' LIMIT 1;";
const PENDING_RESTART_SQL: &str = "SELECT name FROM pg_settings WHERE pending_restart \
    AND name NOT LIKE 'recovery_target%' ORDER BY 1;";
const UNSAFE_ROLES_SQL: &str = "SELECT DISTINCT setting \
    FROM pg_db_role_setting, unnest(setconfig) AS setting \
    WHERE setting ~* '^synchronous_commit=(off|local|false|no|0)$';";
/// Selects the cure for each subscription that confirms rows before a standby has them.
const UNSAFE_SUBSCRIPTIONS_SQL: &str = "SELECT format('in the database %I, run: ALTER SUBSCRIPTION \
    %I SET (synchronous_commit = on)', datname, subname) \
    FROM pg_subscription JOIN pg_database ON pg_database.oid = subdbid \
    WHERE subenabled AND subsynccommit ~* '^(off|local|false|no|0)$' ORDER BY 1 LIMIT 5;";
/// The values that turn a setting off, or keep a commit from waiting for a standby.
const OFF: [&str; 8] = ["off", "of", "false", "f", "no", "n", "0", "local"];
/// Settings that differ between nodes for good reasons.
const PER_NODE_SETTINGS: [&str; 6] = [
    "data_directory",
    "hba_file",
    "ident_file",
    "external_pid_file",
    "cluster_name",
    "listen_addresses",
];

/// What the last audit has found.
#[derive(Default)]
pub(super) struct Audit {
    at: Option<(Instant, Stand)>,
    faults: Vec<String>,
    warnings: Vec<String>,
    facts: Facts,
    /// What clients would miss on this node.
    pub(super) cannot_serve: Vec<String>,
    refill_obstacle: Option<String>,
    /// The files turn `synchronous_commit` off.
    has_async_commit: bool,
}

impl DatabaseCopy {
    /// Reloads the configuration, and waits until the SQL expression `condition` is true.
    pub(super) fn reload(
        &mut self,
        site: &Site,
        running: &RunningServer,
        condition: &str,
    ) -> Outcome {
        let _has_ended = kill(running.pid, Signal::SIGHUP);
        let (sql, mut began, mut is_repaired) =
            (format!("SELECT {condition};"), Instant::now(), false);
        while self.query(running, &sql)? != ["t"] {
            if began.elapsed() > RELOAD_TIMEOUT && !std::mem::replace(&mut is_repaired, true) {
                self.replace_broken_files(site, running)?;
                let _has_ended = kill(running.pid, Signal::SIGHUP);
                began = Instant::now();
            }
            if began.elapsed() > QUERY_TIMEOUT {
                let why =
                    "PostgreSQL did not apply the cluster's settings; see its log for details";
                return Err(Trouble(why.into()));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Falls back to the last good configuration, because one error makes the server ignore all its
    /// files.
    fn replace_broken_files(&mut self, site: &Site, running: &RunningServer) -> Outcome {
        let rows = self.query(running, REJECTED_SETTINGS_SQL)?;
        let places = rows.iter().filter_map(|row| row.split_once('|'));
        let (altered, others): (Vec<_>, Vec<_>) =
            places.partition(|(_, file)| file.ends_with(AUTO_CONF_FILE));
        let altered: Vec<usize> = altered
            .iter()
            .filter_map(|(line, _)| line.parse().ok())
            .collect();
        let setup = self.setup(site);
        setup.disable_auto_conf_lines(&altered)?;
        if let Some((line, file)) = others.first() {
            if !self.server.directory.join("good.conf").exists() {
                let readable = self.server.config_in(&self.server.settings.config());
                setup.set_note("good.conf", Some(&readable.text()))?;
            }
            setup.set_note("broken", Some(&format!("line {line} of {file}")))?;
            setup.write(&setup.awaited_standbys())?;
        }
        Ok(())
    }

    /// Writes the administrator's access rules. If the server would reject them, writes the last
    /// valid rules instead. Returns whether the rules file changed, and any error in the rules.
    pub(super) fn admit_clients(
        &mut self,
        site: &Site,
        running: &RunningServer,
    ) -> Result<(bool, Option<String>), Trouble> {
        let (folder, config) = (self.server.directory.clone(), self.server.config());
        let before = files::read(&folder.join("pg_hba.conf"));
        let mut wrong = self.setup(site).administrator_rules(&config);
        if let Ok(rules) = wrong.clone() {
            self.setup(site).write_access_rules(&rules)?;
            match self.query(running, HBA_ERRORS_SQL)?.pop() {
                Some(why) => {
                    let file = self.setup(site).hba(&config);
                    wrong = Err(Trouble(format!("{} has an error: {why}", file.display())));
                }
                None => self
                    .setup(site)
                    .set_note("good.hba", Some(&rules))
                    .map(drop)?,
            }
        }
        if let Err(why) = &wrong {
            let good = files::read(&folder.join("good.hba"));
            self.setup(site)
                .write_access_rules(&good.ok_or_else(|| why.clone())?)?;
        }
        let has_changed = before != files::read(&folder.join("pg_hba.conf"));
        Ok((has_changed, wrong.err().map(|Trouble(why)| why)))
    }

    /// Publishes the primary's `ALTER SYSTEM` settings to the standbys. They stay published after
    /// the primary stops, so a change made just before a move is not lost.
    pub(super) fn publish_altered_settings(&mut self, site: &Site, sight: &mut CopyObservation) {
        let is_elsewhere = site.holder.as_ref() != Some(&site.me.name);
        self.altered
            .take_if(|text| is_elsewhere || text.len() > ALTER_SYSTEM_BYTES_MAX);
        if let Some(altered) = &self.altered {
            sight.facts.set("altered", altered.clone());
        }
    }

    /// Applies the primary's `ALTER SYSTEM` settings to a standby. Returns whether anything
    /// changed.
    pub(super) fn apply_altered_settings(&self, site: &Site) -> Result<bool, Trouble> {
        let setup = self.setup(site);
        let offered = site
            .primary()
            .and_then(|one| one.fact(&self.resource, "altered"));
        match offered.filter(|offered| *offered != setup.altered_settings()) {
            Some(offered) => setup.write_auto_conf(Some(offered), Some(&setup.awaited_standbys())),
            None => Ok(false),
        }
    }

    /// Audits the configuration if an audit is due, and adds the latest findings to `sight`.
    pub(super) fn audit(
        &mut self,
        site: &Site,
        running: &RunningServer,
        sight: &mut CopyObservation,
    ) {
        match self.apply_altered_settings(site) {
            Ok(true) => drop(kill(running.pid, Signal::SIGHUP)),
            Ok(false) => {}
            Err(Trouble(why)) => sight.warnings.push(why),
        }
        let is_recent =
            |(at, stand): (Instant, Stand)| at.elapsed() < AUDIT_EVERY && stand == sight.stand;
        if !self.audit.at.is_some_and(is_recent) {
            let mut audit = Audit::default();
            // The audit may fail while a file is being edited. That must not keep the cluster from
            // noticing a lost standby.
            if let Err(Trouble(why)) = self.run_audit(site, running, sight.stand, &mut audit) {
                audit.warnings.push(why);
            }
            self.examine_host(site, running, &mut audit);
            audit.at = Some((Instant::now(), sight.stand));
            self.audit = audit;
        }
        sight.faults.extend(self.audit.faults.iter().cloned());
        sight.warnings.extend(self.audit.warnings.iter().cloned());
        sight.facts.extend(&self.audit.facts);
        sight
            .refill_obstacle
            .clone_from(&self.audit.refill_obstacle);
    }

    /// Reports what this host lacks for serving the data.
    fn examine_host(&mut self, site: &Site, running: &RunningServer, audit: &mut Audit) {
        let group = &site.group;
        // A server that has just changed its role may not have read its access rules yet.
        if self
            .audit
            .at
            .is_some_and(|(at, _)| at.elapsed() >= AUDIT_EVERY)
        {
            self.readiness.poll(&self.server, running);
        }
        audit
            .warnings
            .extend_from_slice(&self.readiness.findings.warnings);
        audit.cannot_serve = layout::missing_tablespaces(&self.server);
        if let Some(primary) = site.primary()
            && let Some(port) = primary.fact(&self.resource, "port")
            && port != running.port
        {
            audit.cannot_serve.push(format!(
                "listens on port {}, but {} on {port}: configure the same port, then run: \
                 qctl group restart {group}",
                running.port, primary.name
            ));
        }
        match layout::unsupported_layout(&self.server) {
            Ok(None) => {}
            Ok(Some(why)) => {
                audit.refill_obstacle = layout::refill_obstacle(&self.server);
                audit.faults.push(format!(
                    "a database {why} is not supported: move those files into the data directory"
                ));
            }
            Err(Trouble(why)) => audit.faults.push(why),
        }
        if running.is_outdated() {
            audit.warnings.push(format!(
                "still runs the program from before an upgrade; run: qctl group restart {group}"
            ));
        }
    }

    fn run_audit(
        &mut self,
        site: &Site,
        running: &RunningServer,
        stand: Stand,
        audit: &mut Audit,
    ) -> Outcome {
        files::remove(&self.server.file("backup_label.old"))?;
        let has_database = self.examine_own_database(running, audit);
        let theirs = self.server.config_in(&self.server.settings.config());
        let mut has_changed = self.examine_files(site, running, &theirs, audit)?;
        let (has_new_rules, wrong) = self.admit_clients(site, running)?;
        audit
            .faults
            .extend(wrong.map(|why| format!("{why}. The last valid rules remain in effect")));
        let config = self.server.config();
        let setup = self.setup(site);
        let own = digests(
            &theirs,
            &setup.administrator_rules(&config).unwrap_or_default(),
        );
        let unflushed = assignment_of(&config, "fsync", &OFF);
        audit.faults.extend(unflushed.map(power_failure_text));
        if stand == Stand::Primary {
            audit.facts.set("settings", own);
            let sizes = self.cached_control(Some(running))?.control.sizes;
            let oldest = wal::oldest_segment_start(&self.server.file("pg_wal"), sizes);
            audit.facts.set("log_from", oldest.unwrap_or(0).to_string());
            has_changed |= self.reconcile_slots(site, running)?;
            audit.warnings.extend(self.slot_shortage(site));
            self.examine_durability(running, &config, audit)?;
            // If the configuration files no longer turn `synchronous_commit` off, the server may
            // still need to reload them.
            has_changed |= self.audit.has_async_commit && !audit.has_async_commit;
            let folder = self.server.directory.clone();
            if gate::has_reached_running(&folder) {
                self.with_session(running, |session, _| role::repair(session, &folder))?;
                if has_database {
                    let refusal =
                        self.with_session(running, |session, _| role::grant_rights(session))?;
                    audit.faults.extend(refusal);
                }
            }
        } else if let Some(primary) = site.primary() {
            has_changed |= self.use_slot(site)?;
            let names = primary.fact(&self.resource, "settings");
            let names = names.map(|theirs| differing_setting_names(&own, theirs));
            let names = names.filter(|names| !names.is_empty());
            audit.warnings.extend(
                names.map(|names| {
                    format!("has settings that differ from {}: {names}", primary.name)
                }),
            );
        }
        let setup = self.setup(site);
        // This also reverts an `ALTER SYSTEM` of a setting that the cluster owns.
        if setup.write(&setup.awaited_standbys())? || has_changed || has_new_rules {
            let _has_ended = kill(running.pid, Signal::SIGHUP);
        }
        self.warn_of_ignored_settings(site, &config, audit);
        let pending = self.query(running, PENDING_RESTART_SQL)?.join(", ");
        if !pending.is_empty() {
            let group = &site.group;
            audit.warnings.push(format!(
                "needs a restart to apply {pending}; run: qctl group restart {group}"
            ));
        }
        Ok(())
    }

    /// Returns whether the session is in the database `postgres`, and reports a fault otherwise.
    fn examine_own_database(&mut self, running: &RunningServer, audit: &mut Audit) -> bool {
        let Some((_, session)) = &mut self.session else {
            return false;
        };
        let returned = session.leave_spare_database(&self.server, running, QUERY_TIMEOUT);
        if let Err(Trouble(why)) = &returned {
            audit.faults.push(format!(
                "rewinds need the database postgres: {}. Allow connections to it, or run: CREATE \
                 DATABASE postgres TEMPLATE template0",
                refusal_reason(why)
            ));
        }
        returned.is_ok()
    }

    /// Saves the configuration as a fallback if it is valid. Switches back from the fallback once
    /// the administrator's configuration is fixed. Returns whether anything changed.
    fn examine_files(
        &mut self,
        site: &Site,
        running: &RunningServer,
        theirs: &Config,
        audit: &mut Audit,
    ) -> Result<bool, Trouble> {
        let mut place = files::read(&self.server.directory.join("broken"));
        if place.is_some() && theirs.is_sound && self.server.check_config().is_ok() {
            return self.setup(site).set_note("broken", None);
        }
        if place.is_none() {
            let rows = self.query(running, REJECTED_SETTINGS_SQL)?;
            let first = rows.first().and_then(|row| row.split_once('|'));
            place = first.map(|(line, file)| format!("line {line} of {file}"));
        }
        match place {
            Some(place) => audit.faults.push(format!(
                "{place} has an error that would prevent PostgreSQL from starting on that node"
            )),
            None if theirs.is_sound => {
                let text = theirs.text();
                if files::read(&self.server.directory.join("good.conf")).as_ref() != Some(&text) {
                    // The server ignores an invalid value on reload, but rejects it at startup.
                    match self.server.check_config() {
                        Ok(()) => self
                            .setup(site)
                            .set_note("good.conf", Some(&text))
                            .map(drop)?,
                        Err(Trouble(why)) => audit.faults.push(why),
                    }
                }
            }
            None => {}
        }
        Ok(false)
    }

    /// Reports a primary's settings with which an acknowledged commit can be lost.
    fn examine_durability(
        &mut self,
        running: &RunningServer,
        config: &Config,
        audit: &mut Audit,
    ) -> Outcome {
        let unawaited = assignment_of(config, "synchronous_commit", &OFF);
        audit.has_async_commit = unawaited.is_some();
        audit
            .faults
            .extend(unawaited.map(|line| format!("with {line}, a failover loses commits")));
        let written = assignment_of(config, "synchronous_commit", &["remote_write"]);
        audit.warnings.extend(written.map(power_failure_text));
        for cure in self.query(running, UNSAFE_SUBSCRIPTIONS_SQL)? {
            audit
                .faults
                .push(format!("a failover loses rows of a subscription; {cure}"));
        }
        if let Some(line) = self.query(running, UNSAFE_ROLES_SQL)?.pop() {
            audit.warnings.push(format!(
                "a role or a database has {line}, so a failover can lose its commits"
            ));
        }
        Ok(())
    }

    /// Warns about configured settings that are ignored because the group predates protocol level
    /// 3.
    fn warn_of_ignored_settings(&self, site: &Site, config: &Config, audit: &mut Audit) {
        let (setup, settings) = (self.setup(site), &self.server.settings);
        let command = format!("qctl resource set {}.{}", site.group, self.resource);
        let port = config.get("port").filter(|_| settings.port.is_none());
        if let Some((port, fixed)) = port.zip(setup.fixed_port())
            && port != fixed.to_string()
        {
            audit.warnings.push(format!(
                "uses port {fixed} instead of the configured {port}; run: {command} port={port}"
            ));
        }
        let (used, named) = (setup.hba(config), setup.configured_hba(config));
        if used != named && settings.hba.is_none() {
            let (used, named) = (used.display(), named.display());
            audit.warnings.push(format!(
                "uses {used} instead of the configured hba_file; run: {command} hba={named}"
            ));
        }
    }
}

/// Returns the assignment of the setting `name`, if it has one of these values.
fn assignment_of(config: &Config, name: &str, values: &[&str]) -> Option<String> {
    let value = config.get(name)?.to_lowercase();
    values
        .contains(&&*value)
        .then(|| format!("{name} = {value}"))
}

fn power_failure_text(assignment: String) -> String {
    format!("with {assignment}, a power failure can lose commits")
}

/// Returns a checksum of each setting and of the access rules, as space-separated `NAME=SUM` pairs.
fn digests(config: &Config, rules: &str) -> String {
    let lines = config
        .lines
        .iter()
        .filter(|line| !PER_NODE_SETTINGS.contains(&&*line.name));
    let mut values: BTreeMap<&str, String> =
        lines.map(|line| (&*line.name, line.value())).collect();
    let rules = rules.lines().filter_map(|line| line.split('#').next());
    let words: Vec<&str> = rules.flat_map(str::split_whitespace).collect();
    values.insert("pg_hba.conf", words.join(" "));
    let digest =
        |(name, value): (&str, String)| format!("{name}={:x}", crc32fast::hash(value.as_bytes()));
    Vec::from_iter(values.into_iter().map(digest)).join(" ")
}

/// Returns the names whose checksums differ.
fn differing_setting_names(one: &str, other: &str) -> String {
    let [one, other] = [one, other].map(|text| BTreeSet::from_iter(text.split(' ')));
    let names = one.symmetric_difference(&other);
    let names = BTreeSet::from_iter(names.filter_map(|digest| digest.split('=').next()));
    Vec::from_iter(names).join(", ")
}
