//! The source copies the guest, and finds out how libvirt has ended that.
//!
//! Invariants:
//! * a migration is begun once: a worker that is started again aborts it, or repeats the verdict that was noted;
//! * the end of `virsh` is no verdict: libvirt must have ended the guest, or have no job on it;
//! * a missing guest has left only if libvirt says so.

use super::Machine;
use super::notes::Sent;
use super::records::Records;
use super::virsh::Virsh;
use crate::host::now;
use crate::host::realtime::make_thread_preferred;
use crate::keeper::below;
use crate::kinds::Trouble;
use crate::kinds::errand::{Errand, Heard};
use nix::sys::signal::{Signal, kill};
use nix::unistd::getpid;
use quorum_core::migration::{ASSIGNMENT, TARGET, Verdict};
use quorum_core::views::memory_text;
use std::ffi::OsStr;
use std::sync::LazyLock;
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::{Builder, sleep};
use std::time::Duration;

/// The longest time between two looks at the migration. Each change of libvirt's record brings one.
const LOOK: Duration = Duration::from_millis(10);
/// From one report of progress, or one request to abort, to the next.
const PROGRESS: Duration = Duration::from_secs(1);
/// libvirt is restarted if it has not ended an aborted migration after this time. Guests outlive that.
const ABORT_MAX: Duration = Duration::from_mins(1);
/// The same while the guest is paused.
const PAUSED_MAX: Duration = Duration::from_secs(10);
/// A libvirt that takes longer is asked again.
const ASK_MAX: Duration = Duration::from_secs(5);
/// A pause for one of these reasons is not the migration's, and is left to the checks of the guest.
const OTHER_PAUSES: [&str; 4] = ["user", "ioerror", "watchdog", "panicked"];

/// Closing a watch takes the kernel several milliseconds, so this one lasts as long as the worker.
static RECORDS: LazyLock<Records> = LazyLock::new(Records::watch);

enum News {
    Progress(String),
    /// It is being aborted, for this reason.
    Aborted(String),
    Ended(Result<String, Trouble>),
}

impl Machine {
    pub(super) fn send(&self, say: &mut dyn FnMut(&str)) -> Result<Verdict, Trouble> {
        let alone = self.notes.lock()?;
        let known = self
            .notes
            .sent()
            .filter(|sent| sent.migration == self.migration());
        let is_new = known.is_none();
        let mut sent = known.unwrap_or_else(|| Sent {
            migration: self.migration().to_owned(),
            assignment: self.parameter(ASSIGNMENT).to_owned(),
            log_length: self.qemu.log_length(),
            verdict: None,
        });
        if let Some(verdict) = sent.verdict.as_deref().and_then(Verdict::of) {
            return Ok(verdict);
        }
        self.notes.note_sent(&sent)?;
        drop(alone);
        let runs = self
            .qemu
            .status()
            .is_some_and(|status| status.state == "running");
        let copied = match (is_new, runs) {
            (false, _) => Err("the worker of the migration has ended".to_owned()),
            (true, false) => Err("the guest is paused".to_owned()),
            (true, true) => self.copy(&sent, say),
        };
        let verdict = match copied {
            Ok(()) => Verdict::Left,
            Err(why) => self.settle(&sent, why, say),
        };
        sent.verdict = Some(verdict.to_string());
        self.notes.note_sent(&sent)?;
        if verdict == Verdict::Left {
            // libvirt is ending it, too, and takes longer.
            self.qemu.strike();
        }
        Ok(verdict)
    }

    /// Whether the target has confirmed the copy. libvirt's record shows that first, and its log
    /// keeps it after the process has ended.
    fn has_left(&self, sent: &Sent) -> bool {
        // Between the two, the old process hands its SPICE clients over, so it must not be killed.
        let mut displays = self.settings.definition.devices("graphics");
        let has_spice = displays.any(|one| one.get("type") == Some("spice"));
        let status = self.qemu.recorded().filter(|_| !has_spice);
        status.is_some_and(|status| status.is_ours && status.has_left)
            || self.qemu.ended_for(sent.log_length).as_deref() == Some("migrated")
    }

    /// Returns when the guest has left, or with the reason for which `virsh` has ended.
    fn copy(&self, sent: &Sent, say: &mut dyn FnMut(&str)) -> Result<(), String> {
        let (news_in, news) = channel();
        let spawn = |work: Box<dyn FnOnce() + Send>| {
            let begun = Builder::new().name("migration".into()).spawn(work);
            begun.map(drop).map_err(|why| why.to_string())
        };
        spawn(Box::new(self.follower(news_in.clone())))?;
        spawn(Box::new(self.command(news_in)))?;
        // The guest stands still until this thread has reported.
        let _as_it_is = make_thread_preferred();
        let (mut aborted, mut ends_by) = (None, None);
        while !self.has_left(sent) {
            // libvirt cannot abort a `virsh` that still waits for its connection to a dead target.
            if ends_by.take_if(|at| now() >= *at).is_some() {
                for child in below(getpid()) {
                    let _gone = kill(child, Signal::SIGKILL);
                }
            }
            match news.try_recv() {
                Ok(News::Progress(text)) => say(&text),
                Ok(News::Aborted(why)) => {
                    aborted = Some(why);
                    ends_by.get_or_insert_with(|| now() + ASK_MAX);
                }
                Ok(News::Ended(end)) => {
                    return end.map(drop).map_err(|why| aborted.unwrap_or(why.0));
                }
                Err(TryRecvError::Empty) => RECORDS.wait(LOOK),
                Err(TryRecvError::Disconnected) => return Err("virsh has gone".into()),
            }
        }
        Ok(())
    }

    /// `virsh` leads both libvirts through the migration, so nothing ends the guest here after it has gone.
    fn command(&self, news: Sender<News>) -> impl FnOnce() + Send + use<> {
        let (virsh, is_shared) = (self.virsh.clone(), self.settings.is_shared);
        let (uri, stream) = (
            self.target_uri(),
            format!("tcp://{}", self.target_address()),
        );
        let within = self.settings.migration_max + ABORT_MAX;
        let bandwidth = self.settings.bandwidth.map(|limit| limit.to_string());
        let tls = self
            .settings
            .has_tls
            .then(|| self.parameter(TARGET).to_owned());
        move || {
            let mut options = vec!["--live", "--suspend", "--abort-on-error", "--auto-converge"];
            options.extend(["--desturi", &uri, "--migrateuri", &stream]);
            options.extend(bandwidth.iter().flat_map(|limit| ["--bandwidth", limit]));
            options.extend(
                tls.iter()
                    .flat_map(|node| ["--tls", "--tls-destination", node]),
            );
            options.extend(is_shared.then_some("--unsafe"));
            let _has_left = news.send(News::Ended(
                virsh.on_guest_within("migrate", &options, within),
            ));
        }
    }

    /// Reports progress, and aborts the migration when it is cancelled or takes too long.
    fn follower(&self, news: Sender<News>) -> impl FnOnce() + Send + use<> {
        let (virsh, notes, most) = (
            self.virsh.clone(),
            self.notes.clone(),
            self.settings.migration_max,
        );
        let (migration, to) = (
            self.migration().to_owned(),
            self.parameter(TARGET).to_owned(),
        );
        let began = now();
        move || {
            loop {
                sleep(PROGRESS);
                let took = now().saturating_since(began);
                let late = (took > most)
                    .then(|| format!("the copy took longer than migrate_s ({most:?})"));
                let cancelled = || format!("the migration was cancelled, or {to} was lost");
                if let Some(why) = notes.is_cancelled(&migration).then(cancelled).or(late) {
                    if news.send(News::Aborted(why)).is_err() {
                        return;
                    }
                    let _has_ended = virsh.on_guest("domjobabort", &[]);
                }
                let stats = virsh
                    .on_guest("domjobinfo", &["--rawstats"])
                    .unwrap_or_default();
                if news.send(News::Progress(progress(&stats, took))).is_err() {
                    return;
                }
            }
        }
    }

    /// Waits until libvirt has ended a migration that failed for this reason, as far as `virsh` knew.
    fn settle(&self, sent: &Sent, why: String, say: &mut dyn FnMut(&str)) -> Verdict {
        let began = now();
        let mut restarted_at = began;
        loop {
            let answers = self.qemu.pid().is_some()
                && self.virsh.on_guest_within("domstate", &[], ASK_MAX).is_ok();
            let status = self.qemu.status();
            if self.has_left(sent) {
                return Verdict::Left;
            }
            match status {
                None => return Verdict::Lost,
                Some(status) if answers && !status.is_migrating => {
                    let stands =
                        status.state == "paused" && !OTHER_PAUSES.contains(&status.reason.as_str());
                    return if stands {
                        Verdict::Stands(why)
                    } else {
                        Verdict::Runs(why)
                    };
                }
                Some(_) => {}
            }
            let waited = now().saturating_since(began).as_secs();
            say(&format!(
                "waiting for libvirt to end the migration, for {waited} s"
            ));
            let _has_ended = self.virsh.on_guest_within("domjobabort", &[], ASK_MAX);
            let is_paused = self
                .qemu
                .status()
                .is_some_and(|status| status.state == "paused");
            let most = if is_paused && restarted_at == began {
                PAUSED_MAX
            } else {
                ABORT_MAX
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
            let mut errand = Errand::new(
                OsStr::new("systemctl"),
                &self.place,
                Duration::from_secs(10),
            );
            errand.command().args(["try-restart", "--no-block", unit]);
            // A host has one of the two.
            let _not_here = errand.run(&mut |_| Ok(Heard::Words));
        }
    }

    /// The log says that the guest stays.
    pub(super) fn resume_in_place(&self) -> Result<Verdict, Trouble> {
        let resumed = self.resume();
        let verdict = match self.qemu.status() {
            Some(_) => resumed.map(|()| Verdict::Runs(String::new()))?,
            None => Verdict::Lost,
        };
        // From here on the checks of the guest count again.
        if let Some(sent) = self.notes.sent() {
            let verdict = Some(verdict.to_string());
            self.notes.note_sent(&Sent { verdict, ..sent })?;
        }
        Ok(verdict)
    }
}

fn progress(stats: &str, took: Duration) -> String {
    let figure = |name| Virsh::figure(stats, name).unwrap_or_default();
    let size = |name| memory_text(figure(name).div_ceil(1 << 20));
    let seconds = took.as_secs();
    if figure("memory_total") == 0 {
        return format!("{seconds} s, libvirt is preparing the copy");
    }
    let (left, all, rate) = (
        size("memory_remaining"),
        size("memory_total"),
        size("memory_bps"),
    );
    let downtime = figure("downtime");
    format!("{seconds} s, {left} of {all} left, {rate}/s, expected downtime {downtime} ms")
}
