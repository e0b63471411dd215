//! Runs a live migration on the source node, and determines its outcome.
//!
//! Invariants:
//! * a migration is begun once: a restarted worker aborts it, or repeats the recorded verdict;
//! * the exit of `virsh` is not a verdict: libvirt must have terminated the guest, or have no job
//!   on it;
//! * a missing guest counts as migrated only if libvirt says so.

use super::Machine;
use super::notes::Sent;
use super::records::StatusFileWatch;
use super::settings::Encryption;
use super::tunnel::Tunnel;
use super::virsh::Virsh;
use crate::kinds::Trouble;
use crate::kinds::subprocess::{Subprocess, TimeoutAction};
use nix::sys::signal::{Signal, kill};
use nix::unistd::getpid;
use quorum_arbiter::host::now;
use quorum_arbiter::host::realtime::make_thread_preferred;
use quorum_arbiter::keeper::descendants;
use quorum_core::migration::{ASSIGNMENT, TARGET, Verdict};
use quorum_core::resource::describe_progress;
use quorum_core::views::memory_text;
use std::ffi::OsStr;
use std::sync::LazyLock;
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::{Builder, sleep};
use std::time::Duration;

/// Maximum interval between checks of the migration. A change to libvirt's status file also
/// triggers a check.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Interval between progress reports, and between abort requests.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long an aborted migration may take to end before the worker restarts libvirt. Guests survive
/// the restart.
const ABORT_TIMEOUT: Duration = Duration::from_mins(1);
/// The shorter limit that replaces `ABORT_TIMEOUT` while the guest is paused.
const PAUSED_ABORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout after which a request to libvirt is retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause reasons that are unrelated to the migration. The guest's health checks handle them.
const UNRELATED_PAUSE_REASONS: [&str; 4] = ["user", "ioerror", "watchdog", "panicked"];

/// The inotify watch on libvirt's status files. It lives as long as the worker, because closing a
/// watch takes the kernel several milliseconds.
static STATUS_FILE_WATCH: LazyLock<StatusFileWatch> = LazyLock::new(StatusFileWatch::watch);

enum MigrationUpdate {
    Progress(String),
    /// The migration is being aborted for this reason.
    Aborted(String),
    Ended(Result<String, Trouble>),
}

impl Machine {
    pub(super) fn send_guest(&self, report: &mut dyn FnMut(&str)) -> Result<Verdict, Trouble> {
        let lock = self.notes.lock()?;
        let known = self
            .notes
            .sent_migration()
            .filter(|sent| sent.migration == self.migration_id());
        let is_new = known.is_none();
        let mut sent = known.unwrap_or_else(|| Sent {
            migration: self.migration_id().to_owned(),
            assignment: self.parameter(ASSIGNMENT).to_owned(),
            log_length: self.qemu.log_length(),
            verdict: None,
        });
        if let Some(verdict) = sent.verdict.as_deref().and_then(Verdict::of) {
            return Ok(verdict);
        }
        self.notes.note_sent_migration(&sent)?;
        drop(lock);
        let runs = self
            .qemu
            .status()
            .is_some_and(|status| status.state == "running");
        let copied = match (is_new, runs) {
            (false, _) => Err("the migration worker exited".to_owned()),
            (true, false) => Err("the guest is paused".to_owned()),
            (true, true) => self.run_migration(&sent, report),
        };
        let verdict = match copied {
            Ok(()) => Verdict::Left,
            Err(why) => self.await_verdict(&sent, why, report),
        };
        sent.verdict = Some(verdict.to_string());
        self.notes.note_sent_migration(&sent)?;
        if verdict == Verdict::Left {
            // Kill the guest's old process on the source. libvirt is terminating it too, but takes
            // longer.
            self.qemu.send_kill();
        }
        Ok(verdict)
    }

    /// Returns whether the migration target has confirmed that it received the guest. The
    /// confirmation appears first in libvirt's status file. After QEMU has exited, it remains in
    /// libvirt's log.
    fn has_migrated_away(&self, sent: &Sent) -> bool {
        // The old QEMU process hands over its SPICE clients after the status file changes and
        // before libvirt writes its log entry. It must not be killed during that time.
        let mut displays = self.settings.definition.devices("graphics");
        let has_spice = displays.any(|one| one.get("type") == Some("spice"));
        let status = self.qemu.read_status_file().filter(|_| !has_spice);
        status.is_some_and(|status| status.is_ours && status.has_left)
            || self.qemu.exit_reason(sent.log_length).as_deref() == Some("migrated")
    }

    /// Runs the migration until the guest has moved to the target. If `virsh` fails, returns the
    /// reason.
    fn run_migration(&self, sent: &Sent, report: &mut dyn FnMut(&str)) -> Result<(), String> {
        let (update_sender, updates) = channel();
        let spawn = |work: Box<dyn FnOnce() + Send>| {
            let begun = Builder::new().name("migration".into()).spawn(work);
            begun.map(drop).map_err(|why| why.to_string())
        };
        spawn(Box::new(self.progress_task(update_sender.clone())))?;
        spawn(Box::new(self.migrate_task(update_sender)))?;
        // Raise this thread's priority, because the guest stays paused until the thread has
        // reported the result.
        let _best_effort = make_thread_preferred();
        let (mut aborted, mut ends_by) = (None, None);
        while !self.has_migrated_away(sent) {
            // libvirt cannot abort a `virsh` that still waits for its connection to a dead target.
            if ends_by.take_if(|at| now() >= *at).is_some() {
                for child in descendants(getpid()) {
                    let _gone = kill(child, Signal::SIGKILL);
                }
            }
            match updates.try_recv() {
                Ok(MigrationUpdate::Progress(text)) => report(&text),
                Ok(MigrationUpdate::Aborted(why)) => {
                    aborted = Some(why);
                    ends_by.get_or_insert_with(|| now() + REQUEST_TIMEOUT);
                }
                Ok(MigrationUpdate::Ended(end)) => {
                    return end.map(drop).map_err(|why| aborted.unwrap_or(why.0));
                }
                Err(TryRecvError::Empty) => STATUS_FILE_WATCH.wait(POLL_INTERVAL),
                Err(TryRecvError::Disconnected) => return Err("virsh exited unexpectedly".into()),
            }
        }
        Ok(())
    }

    /// Returns the task that runs `virsh migrate`. `virsh` drives the libvirt daemons on both
    /// nodes. Once it has exited, the migration can therefore no longer terminate the local guest.
    fn migrate_task(&self, updates: Sender<MigrationUpdate>) -> impl FnOnce() + Send + use<> {
        let (virsh, is_shared) = (self.virsh.clone(), self.settings.is_shared);
        let (uri, direct) = (self.target_uri(), self.target_address());
        let within = self.settings.migration_max + ABORT_TIMEOUT;
        let bandwidth = self.settings.bandwidth.map(|limit| limit.to_string());
        let (encryption, target) = (self.settings.encryption, self.parameter(TARGET).to_owned());
        let tunnel = Tunnel::of(&uri).filter(|_| encryption == Encryption::Tunnel);
        let place = self.place.clone();
        let name = format!("{} {}", place.group, self.migration_id());
        move || {
            let migrate = |stream: &str, more: &[&str]| {
                let stream = format!("tcp://{stream}");
                let mut options =
                    vec!["--live", "--suspend", "--abort-on-error", "--auto-converge"];
                options.extend(["--desturi", &uri, "--migrateuri", &stream]);
                options.extend(bandwidth.iter().flat_map(|limit| ["--bandwidth", limit]));
                options.extend(is_shared.then_some("--unsafe"));
                virsh.run_on_guest_within("migrate", &[&options, more].concat(), within)
            };
            let ended = match tunnel {
                Some(tunnel) => tunnel.carry(&place, &name, |end| {
                    migrate(
                        &end.to_string(),
                        &["--listen-address", &end.ip().to_string()],
                    )
                }),
                None if encryption == Encryption::None => migrate(&direct, &[]),
                None => migrate(&direct, &["--tls", "--tls-destination", &target]),
            };
            let _has_left = updates.send(MigrationUpdate::Ended(ended));
        }
    }

    /// Reports progress, and aborts the migration when it is cancelled or takes too long.
    fn progress_task(&self, updates: Sender<MigrationUpdate>) -> impl FnOnce() + Send + use<> {
        let (virsh, notes, most) = (
            self.virsh.clone(),
            self.notes.clone(),
            self.settings.migration_max,
        );
        let (migration, to) = (
            self.migration_id().to_owned(),
            self.parameter(TARGET).to_owned(),
        );
        let began = now();
        move || {
            loop {
                sleep(PROGRESS_INTERVAL);
                let took = now().saturating_since(began);
                let late = (took > most)
                    .then(|| format!("the copy took longer than migrate_s ({most:?})"));
                let cancelled = || format!("the migration was cancelled, or {to} was lost");
                if let Some(why) = notes.is_cancelled(&migration).then(cancelled).or(late) {
                    if updates.send(MigrationUpdate::Aborted(why)).is_err() {
                        return;
                    }
                    let _has_ended = virsh.run_on_guest("domjobabort", &[]);
                }
                let stats = virsh
                    .run_on_guest("domjobinfo", &["--rawstats"])
                    .unwrap_or_default();
                if updates
                    .send(MigrationUpdate::Progress(format_progress(&stats, took)))
                    .is_err()
                {
                    return;
                }
            }
        }
    }

    /// Waits until libvirt has finished a migration that `virsh` reported as failed with `why`.
    fn await_verdict(&self, sent: &Sent, why: String, report: &mut dyn FnMut(&str)) -> Verdict {
        let began = now();
        let mut restarted_at = began;
        loop {
            let is_responsive = self.qemu.pid().is_some()
                && self
                    .virsh
                    .run_on_guest_within("domstate", &[], REQUEST_TIMEOUT)
                    .is_ok();
            let status = self.qemu.status();
            if self.has_migrated_away(sent) {
                return Verdict::Left;
            }
            match status {
                None => return Verdict::Lost,
                Some(status) if is_responsive && !status.is_migrating => {
                    let is_left_paused = status.state == "paused"
                        && !UNRELATED_PAUSE_REASONS.contains(&status.reason.as_str());
                    return if is_left_paused {
                        Verdict::Stands(why)
                    } else {
                        Verdict::Runs(why)
                    };
                }
                Some(_) => {}
            }
            let waited = now().saturating_since(began).as_secs();
            report(&format!(
                "waiting for libvirt to finish the migration ({waited} s)"
            ));
            let _has_ended = self
                .virsh
                .run_on_guest_within("domjobabort", &[], REQUEST_TIMEOUT);
            let is_paused = self
                .qemu
                .status()
                .is_some_and(|status| status.state == "paused");
            let most = if is_paused && restarted_at == began {
                PAUSED_ABORT_TIMEOUT
            } else {
                ABORT_TIMEOUT
            };
            if now() >= restarted_at + most {
                self.restart_libvirt();
                restarted_at = now();
            }
            sleep(Duration::from_millis(100));
        }
    }

    fn restart_libvirt(&self) {
        for unit in ["libvirtd.service", "virtqemud.service"] {
            let mut subprocess = Subprocess::new(
                OsStr::new("systemctl"),
                &self.place,
                Duration::from_secs(10),
            );
            subprocess
                .command()
                .args(["try-restart", "--no-block", unit]);
            // A host has only one of the two units.
            let _not_here = subprocess.run(&mut |_| Ok(TimeoutAction::Keep));
        }
    }

    /// Resumes the guest on the source node, once the cluster's log records that the guest stays
    /// there.
    pub(super) fn resume_in_place(&self) -> Result<Verdict, Trouble> {
        let resumed = self.resume();
        let verdict = match self.qemu.status() {
            Some(_) => resumed.map(|()| Verdict::Runs(String::new()))?,
            None => Verdict::Lost,
        };
        // Recording the migration's outcome re-enables the guest's health checks.
        if let Some(sent) = self.notes.sent_migration() {
            let verdict = Some(verdict.to_string());
            self.notes.note_sent_migration(&Sent { verdict, ..sent })?;
        }
        Ok(verdict)
    }
}

fn format_progress(stats: &str, took: Duration) -> String {
    let figure = |name| Virsh::job_statistic(stats, name).unwrap_or_default();
    let size = |name| memory_text(figure(name).div_ceil(1 << 20));
    if figure("memory_total") == 0 {
        return describe_progress(took, "libvirt is preparing the copy");
    }
    let (left, all, rate) = (
        size("memory_remaining"),
        size("memory_total"),
        size("memory_bps"),
    );
    let downtime = figure("downtime");
    let figures = format!("{left} of {all} left, {rate}/s, expected downtime {downtime} ms");
    describe_progress(took, &figures)
}
