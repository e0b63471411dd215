//! The guest resource: boots or resumes the guest, checks it, and stops it.

use super::Machine;
use super::briefing::Briefing;
use super::census::GuestUuidCache;
use super::definition::{Definition, MARK_NAMESPACE};
use super::fence::COMMAND_TIMEOUT;
use super::images;
use super::notes::Holder;
use super::qemu::{Status, wait};
use super::remote::Connection;
use super::running::Running;
use super::settings::Settings;
use super::virsh::{LOCAL_URI, STDIN_PATH, Virsh};
use super::xml::Element;
use crate::kinds::filesystem::ReservedDisk;
use crate::kinds::worker::is_asked_to_stop;
use crate::kinds::{CheckTrigger, Kind, Outcome, Trouble};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::guest::boot_digest;
use quorum_core::migration::{MIGRATION_ID_PARAMETER, Verdict};
use quorum_core::resource::MOVED_LIVE;
use std::path::Path;
use std::thread::{Builder, sleep};
use std::time::{Duration, SystemTime};

const MONITOR_COMMAND_TIMEOUT: Duration = Duration::from_millis(800);
/// Timeout for creating a guest. libvirt may have to clear all its memory first.
const CREATE_TIMEOUT: Duration = Duration::from_mins(10);
/// Interval between shutdown requests. The request is repeated because a guest ignores it while
/// booting.
const SHUTDOWN_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Interval at which libvirt's status file is polled for changes.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);
/// The downtime of a migration is shown for this long.
const DOWNTIME_DISPLAY_TIME: Duration = Duration::from_mins(1);
/// Interval at which a blocked boot is retried.
const BOOT_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between boot attempts when only a boot attempt can reveal whether an image is locked.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How long to wait, after a guest's process has exited, for libvirt to log the reason.
const EXIT_REASON_TIMEOUT: Duration = Duration::from_secs(2);
/// How long libvirt may clean up after it has logged a guest's exit.
const CLEANUP_WINDOW: Duration = Duration::from_mins(1);
/// How long another node may take to report a guest that was migrated there manually.
const MIGRATION_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a boot waits for its briefing. The service of an older version writes none.
const BRIEFING_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of consecutive thorough checks that the guest agent may miss once it has replied for the
/// first time.
const AGENT_MISSES_MAX: u32 = 2;

pub(super) struct Guest {
    machine: Machine,
    holder: Holder,
    ring: Option<CheckTrigger>,
    is_unfit: bool,
    /// The length of libvirt's log at the start.
    log_length: u64,
    /// Why the guest is paused, if that is not a failure.
    pause: Option<String>,
    /// The status message about the guest's migration, and when the message expires.
    arrival: Option<(String, Instant)>,
    /// Consecutive missed checks of the guest agent, or `None` until it has replied once.
    agent_misses: Option<u32>,
    /// The guest has shut itself down, and the service should stop its group.
    is_off: bool,
}

impl Machine {
    /// Resumes the guest. It may be running already, if an earlier request succeeded but its reply
    /// was lost.
    pub(super) fn resume(&self) -> Outcome {
        let runs = || {
            self.qemu
                .status()
                .is_some_and(|status| status.state == "running")
        };
        let resume = || self.virsh.run_on_guest("resume", &[]).map(drop);
        resume().or_else(|_| if runs() { Ok(()) } else { resume() })
    }

    /// Returns advice for the operator if an image is not yet on the group's file system, for
    /// example on a new mirror. The start must not fail in this case, because that would unmount
    /// the file system.
    fn missing_image_advice(&self) -> Option<String> {
        let Self {
            place, settings, ..
        } = self;
        let mut images = settings
            .definition
            .devices("disk")
            .filter_map(images::image_of);
        let image = images.find(|one| {
            settings.is_provided_by_group(one) && matches!(Path::new(one).try_exists(), Ok(false))
        })?;
        let resource = format!("{}.{}", place.group, place.resource);
        (settings.is_strict && settings.boot_from.is_empty()).then(|| {
            format!(
                "{image} did not exist: run qctl resource stop {resource}, copy the image there, \
                then run qctl resource start {resource}"
            )
        })
    }

    /// Describes a foreign guest that the log has recorded since this start was ordered, or is
    /// about to record.
    fn logged_foreign_guest(&self, briefing: &Briefing) -> Option<String> {
        if briefing.is_missing || self.departure().is_some() {
            return Some("the guest was migrated by hand, and no node reports it".to_owned());
        }
        let here = briefing.adopt.map(|_| &self.place.node);
        let node = briefing.foreign_node.as_ref().or(here)?;
        Some(format!("the guest was started by hand on {node}"))
    }

    /// Returns whether libvirt responds, and has no job on the guest that would block a request.
    fn is_idle_in_libvirt(&self) -> bool {
        let control = self.virsh.run_on_guest("domcontrol", &[]);
        control.is_ok_and(|state| state.trim() == "ok")
    }

    /// Like `remove`, but also waits until libvirt accepts a new guest of this name.
    pub(super) fn make_room(&self) -> Outcome {
        self.remove()?;
        if self.qemu.has_logged_within(CLEANUP_WINDOW) {
            self.virsh.await_cleanup();
        }
        Ok(())
    }

    /// Kills the group's guest on this host, and has libvirt forget it.
    pub(super) fn remove(&self) -> Outcome {
        self.qemu.kill()?;
        let is_forgotten = || {
            !self
                .qemu
                .read_status_file()
                .is_some_and(|status| status.is_ours)
        };
        if !wait(Duration::from_secs(1), is_forgotten) || self.qemu.is_reverting() {
            // libvirt may still be creating the guest, for a revert or a worker that has died.
            let _no_guest = self.virsh.run_on_guest("destroy", &[]);
            self.qemu.kill()?;
        }
        Ok(())
    }
}

impl Guest {
    pub(super) fn new(machine: Machine) -> Self {
        Self {
            holder: Holder::Guest(machine.place.assignment.clone()),
            machine,
            ring: None,
            is_unfit: false,
            log_length: 0,
            pause: None,
            arrival: None,
            agent_misses: None,
            is_off: false,
        }
    }

    fn with_disks(
        &self,
        command_max: Duration,
        mut act: impl FnMut(&ReservedDisk) -> Outcome,
    ) -> Outcome {
        let Machine { place, notes, .. } = &self.machine;
        let disks = notes.reserved_disks(&place.assignment).unwrap_or_default();
        let mut disks = disks.iter();
        disks.try_for_each(|disk| act(&ReservedDisk::new(place, disk, command_max)?))
    }

    fn take_disks(&self, report: &mut dyn FnMut(&str)) -> Outcome {
        let machine = &self.machine;
        let disks = machine.disks_to_reserve()?;
        machine
            .notes
            .record_reserved_disks(&machine.place.assignment, &disks)?;
        self.with_disks(COMMAND_TIMEOUT, |disk| disk.take(report))
    }

    /// Picks up parameters that changed without a restart. Returns the stored definition.
    fn refresh(&mut self) -> Result<Definition, Trouble> {
        let machine = &mut self.machine;
        let Some(current) = machine.notes.current_parameters(&machine.place) else {
            return Definition::of(&machine.place.parameters);
        };
        machine.settings = Settings::new(&current.stored)?;
        let followed = Definition::parse(&current.definition)?;
        Ok(std::mem::replace(
            &mut machine.settings.definition,
            followed,
        ))
    }

    /// Builds the ownership marker that goes into the guest's XML for a new boot. The node later
    /// records any differences from the stored definition.
    fn build_boot_mark(&self, name: &str, stored: &Definition) -> Element {
        let Machine { place, qemu, .. } = &self.machine;
        let at = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let boot = format!("{}-{:x}", place.assignment, at.as_micros());
        let running = Running::of(stored, &qemu.owner, boot, boot_digest(&place.parameters));
        Element::new(
            name,
            &[("owner", &qemu.owner), ("running", &running.text())],
        )
    }

    /// Takes over the running guest that an operator has handed over. On failure the guest keeps
    /// running.
    fn adopt(&self, stored: &Definition, report: &mut dyn FnMut(&str)) -> Outcome {
        let machine = &self.machine;
        self.take_disks(report)?;
        let mark = self.build_boot_mark("guest", stored).to_string();
        let options = [
            "--live",
            "--uri",
            MARK_NAMESPACE,
            "--key",
            "qctl",
            "--set",
            &mark,
        ];
        // It is safe to become the guest's holder first. A holder neither freezes nor kills the
        // guest until the guest's XML has the ownership marker.
        machine.notes.set_holder(&self.holder)?;
        let marked = machine.virsh.run_on_guest("metadata", &options).map(drop);
        marked.or_else(|why| machine.qemu.status().map(drop).ok_or(why))
    }

    /// Returns whether the migration leading to this assignment left a complete, paused copy of the
    /// guest on this node.
    fn has_migrated_guest(&self) -> bool {
        let Machine {
            place, notes, qemu, ..
        } = &self.machine;
        let migration = place.parameters.get(MIGRATION_ID_PARAMETER).cloned();
        migration.is_some_and(|migration| notes.is_held_by(&Holder::Copy(migration)))
            && qemu
                .status()
                .is_some_and(|copy| copy.state == "paused" && !copy.is_migrating)
    }

    fn resume_migrated_guest(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let machine = &self.machine;
        let arrived_at = machine.qemu.changed_at();
        let connection = Builder::new()
            .name("libvirt".into())
            .spawn(Connection::open);
        // If taking the disks fails, the migration endpoint still holds the paused guest, and the
        // next start retries.
        self.take_disks(report)?;
        machine.notes.set_holder(&self.holder)?;
        machine.qemu.thaw()?;
        let connection = connection.ok().and_then(|thread| thread.join().ok()?.ok());
        let name = machine.settings.definition.name();
        if connection.is_none_or(|libvirt| libvirt.resume_with_reply(name, &machine.uuid).is_err())
        {
            machine.resume()?;
        }
        let resumed_at = machine.qemu.changed_at().unwrap_or_else(SystemTime::now);
        let waited = arrived_at.and_then(|at| resumed_at.duration_since(at).ok());
        let stats = machine.virsh.run_on_guest(
            "domjobinfo",
            &["--completed", "--keep-completed", "--rawstats"],
        );
        let copying = stats
            .ok()
            .and_then(|stats| Virsh::job_statistic(&stats, "downtime"));
        let text = match copying.zip(waited) {
            Some((copying, waited)) => {
                let downtime = u128::from(copying) + waited.as_millis();
                format!("{MOVED_LIVE}, with a downtime of about {downtime} ms")
            }
            None => MOVED_LIVE.to_owned(),
        };
        self.arrival = Some((text, now() + DOWNTIME_DISPLAY_TIME));
        Ok(())
    }

    /// Boots the guest as soon as no other process runs it or uses its images. Waiting does not
    /// count as a failure.
    fn boot(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let began = now();
        wait(BRIEFING_TIMEOUT, || {
            self.machine.briefing().is_some() || is_asked_to_stop()
        });
        self.refresh()?;
        // Check only once, because an image that appears later may be half copied. If the image is
        // missing, wait until the next start.
        let absent = self.machine.missing_image_advice();
        while let Some((obstacle, pause)) = match &absent {
            Some(advice) => Some((advice.clone(), BOOT_RETRY_INTERVAL)),
            None => self.try_boot(report)?,
        } {
            let seconds = now().saturating_since(began).as_secs();
            report(&format!("waiting for {seconds} s: {obstacle}"));
            if wait(pause, is_asked_to_stop) {
                return Err(Trouble(obstacle));
            }
        }
        Ok(())
    }

    /// Returns what the boot has to wait for, and when to try again.
    fn try_boot(
        &mut self,
        report: &mut dyn FnMut(&str),
    ) -> Result<Option<(String, Duration)>, Trouble> {
        let _lock = self.machine.notes.lock()?;
        let briefing = self.machine.briefing().unwrap_or_default();
        let pid = self.machine.qemu.pid();
        if pid.is_some_and(|pid| briefing.adopt == Some(pid.as_raw())) {
            let stored = self.refresh()?;
            return self.adopt(&stored, report).map(|()| None);
        }
        if let Some(foreign) = self.machine.logged_foreign_guest(&briefing) {
            // Otherwise a guest that is migrated back by hand would be killed as a leftover.
            if pid.is_none() && self.is_holder() {
                self.machine.notes.release();
            }
            return Ok(Some((foreign, BOOT_RETRY_INTERVAL)));
        }
        if let Some(foreign) = GuestUuidCache::take().describe_foreign_process(&self.machine) {
            return Ok(Some((foreign, BOOT_RETRY_INTERVAL)));
        }
        let stored = self.refresh()?;
        let machine = &mut self.machine;
        if !machine.notes.is_held_by(&self.holder) || machine.qemu.pid().is_some() {
            machine.notes.set_holder(&self.holder)?;
            // Remove any guest that a migration left behind. Its memory is stale unless a record
            // refers to it.
            machine.make_room()?;
        }
        let locked = "is locked, probably by the guest's previous host";
        if let Some(image) = images::first_locked_image(&machine.settings.definition) {
            return Ok(Some((format!("{image} {locked}"), BOOT_RETRY_INTERVAL)));
        }
        self.is_unfit = true;
        let Machine {
            place, settings, ..
        } = machine;
        let resource = format!("{}.{}", place.group, place.resource);
        settings.definition = images::definition_for_boot(
            &settings.definition,
            &settings.boot_from,
            &briefing,
            &resource,
        )?;
        self.machine.check_prerequisites()?;
        self.is_unfit = false;
        self.take_disks(report)?;

        let machine = &self.machine;
        let definition = &machine.settings.definition;
        let mut domain = definition.domain_to_boot(&machine.qemu.owner);
        let mut mark = self.build_boot_mark("qctl:guest", &stored);
        mark.set("xmlns:qctl", Some(MARK_NAMESPACE));
        domain.child_mut("metadata").children.push(mark);
        report("libvirt is creating the guest");
        let arguments = ["create", STDIN_PATH, "--paused"];
        match machine
            .virsh
            .run(LOCAL_URI, &arguments, &domain.to_string(), CREATE_TIMEOUT)
        {
            Ok(_) => match machine.logged_foreign_guest(&machine.briefing().unwrap_or_default()) {
                Some(foreign) => machine
                    .remove()
                    .map(|()| Some((foreign, BOOT_RETRY_INTERVAL))),
                None => machine.resume().map(|()| None),
            },
            Err(why) if images::is_lock_error(definition, &why.0) => Ok(Some((
                format!("an image {locked}: {why}"),
                LOCK_RETRY_INTERVAL,
            ))),
            Err(why) => Err(why),
        }
    }

    /// Determines why the guest's process has exited.
    fn check_exit(&mut self) -> Outcome {
        let machine = &self.machine;
        let reason = || machine.qemu.final_exit_reason(self.log_length);
        let continues = || machine.qemu.is_reverting() || machine.qemu.status().is_some();
        wait(EXIT_REASON_TIMEOUT, || continues() || reason().is_some());
        if continues() {
            self.pause = Some("libvirt is reverting the guest to a snapshot".to_owned());
            return Ok(());
        }
        Err(Trouble(match reason().as_deref() {
            Some("shutdown") if machine.settings.stays_off => {
                self.is_off = true;
                return machine
                    .notes
                    .note_powered_off(Some(&machine.place.assignment));
            }
            Some("shutdown") => "the guest has shut itself down".to_owned(),
            Some("crashed") | None => "the guest has crashed, or its process was killed".to_owned(),
            Some("migrated") => {
                sleep(MIGRATION_REPORT_TIMEOUT);
                "the guest was migrated by hand".to_owned()
            }
            Some(reason) => format!("libvirt terminated the guest ({reason})"),
        }))
    }

    /// Triggers an immediate check whenever libvirt records a change or the process exits.
    fn watch(&mut self) {
        let Some(ring) = self.ring.take() else { return };
        let qemu = self.machine.qemu.clone();
        let watch = move || {
            let mut before = None;
            loop {
                let seen = Some((qemu.pid(), qemu.changed_at()));
                if std::mem::replace(&mut before, seen) != seen {
                    ring();
                }
                sleep(WATCH_INTERVAL);
            }
        };
        // If the thread cannot start, the periodic checks notice the same changes.
        let _begun = Builder::new().name("guest".into()).spawn(watch);
    }

    /// Returns the outcome of the migration under this assignment. Returns `None` if no migration
    /// has begun, and `Some(None)` until libvirt has finished it.
    fn migration_verdict(&self) -> Option<Option<Verdict>> {
        let sent = self.machine.notes.sent_migration();
        let sent = sent.filter(|sent| sent.assignment == self.machine.place.assignment)?;
        Some(sent.verdict.as_deref().and_then(Verdict::of))
    }

    fn check_pause(&mut self, status: &Status) -> Outcome {
        let virsh = &self.machine.virsh;
        self.pause = Some(match status.reason.as_str() {
            "ioerror" => {
                let errors = virsh.run_on_guest("domblkerror", &[]).unwrap_or_default();
                let errors = errors.trim().replace('\n', ", ");
                if !errors.contains("no space") {
                    return Err(Trouble(format!(
                        "the guest is paused on an I/O error ({errors})"
                    )));
                }
                // Restarting the guest would lose its memory, and the disk would still be full.
                if self.pause.is_some() {
                    sleep(Duration::from_secs(1));
                    let _still_full = virsh.run_on_guest("resume", &[]);
                }
                format!(
                    "the guest is paused because its disk is full ({errors}); it will resume when space is available"
                )
            }
            "watchdog" => return Err(Trouble("the guest's watchdog reported a hang".into())),
            "panicked" | "crashed" => return Err(Trouble("the guest has crashed".into())),
            reason => format!("the guest is paused ({reason})"),
        });
        Ok(())
    }

    fn check_agent(&mut self) -> Outcome {
        match (
            self.machine.virsh.run_on_guest("domtime", &[]),
            &mut self.agent_misses,
        ) {
            (Ok(_), misses) => *misses = Some(0),
            // An error of libvirt itself says nothing about the guest.
            (Err(why), Some(misses)) if self.machine.is_idle_in_libvirt() => {
                *misses += 1;
                if *misses > AGENT_MISSES_MAX {
                    return Err(Trouble(format!(
                        "the guest agent stopped responding: {why}"
                    )));
                }
            }
            (Err(_), _) => {}
        }
        Ok(())
    }

    fn has_moved_away(&self) -> bool {
        self.migration_verdict() == Some(Some(Verdict::Left))
    }

    fn is_holder(&self) -> bool {
        self.machine.notes.is_held_by(&self.holder)
    }
}

impl Kind for Guest {
    fn fits(&mut self) -> Outcome {
        self.machine.check_prerequisites()
    }

    fn listen(&mut self, ring: CheckTrigger) {
        self.ring = Some(ring);
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let lock = self.machine.notes.lock()?;
        let machine = &self.machine;
        machine.notes.forget_sent_migration();
        machine.notes.note_powered_off(None)?;
        if self.has_migrated_guest() {
            self.resume_migrated_guest(report)?;
        } else if machine
            .qemu
            .pid()
            .is_some_and(|pid| machine.should_adopt(pid))
        {
            self.adopt(&machine.settings.definition, report)?;
        } else {
            drop(lock);
            self.boot(report)?;
        }
        self.log_length = self.machine.qemu.log_length();
        self.watch();
        Ok(())
    }

    fn cannot_run_here(&self) -> bool {
        self.is_unfit
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        // Read the guest's status before the migration record, because a migration is recorded
        // before it changes the status.
        let status = self.machine.qemu.status();
        if let Some(None | Some(Verdict::Left | Verdict::Stands(_))) = self.migration_verdict() {
            return Ok(());
        }
        if thorough || status.is_none() {
            self.refresh()?;
        }
        let Some(status) = status else {
            return if self.is_off {
                Ok(())
            } else {
                self.check_exit()
            };
        };
        match status.state.as_str() {
            "paused" => self.check_pause(&status)?,
            "crashed" => return Err(Trouble("the guest has crashed".into())),
            "running" if thorough && self.machine.settings.checks_agent => {
                self.pause = None;
                self.check_agent()?;
            }
            _ => self.pause = None,
        }
        if !thorough {
            return Ok(());
        }
        let _lock = self.machine.notes.lock()?;
        self.with_disks(COMMAND_TIMEOUT, ReservedDisk::check_and_repair)
    }

    fn remark(&self) -> Option<String> {
        if self.is_off {
            return Some("the guest has shut itself down, and stays off".to_owned());
        }
        let arrival = self.arrival.iter().find(|(_, until)| now() < *until);
        self.pause.clone().or(arrival.map(|(text, _)| text.clone()))
    }

    /// Shuts the guest down. The monitor forces the stop when the timeout expires.
    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        if self.has_moved_away() {
            return self.clear();
        }
        let Machine { qemu, virsh, .. } = &self.machine;
        // Never resume a paused guest just so that it can shut down, because a copy of it may exist
        // elsewhere.
        let runs = || qemu.status().is_some_and(|status| status.state != "paused");
        while runs() {
            report("the guest was asked to shut down");
            let _asked_again = virsh.run_on_guest("shutdown", &[]);
            wait(SHUTDOWN_RETRY_INTERVAL, || !runs());
        }
        // QEMU flushes its caches when libvirt terminates it.
        if qemu.status().is_some() {
            let _killed_next = virsh.run_on_guest("destroy", &["--graceful"]);
        }
        self.clear()
    }

    fn silence(&mut self) -> Outcome {
        if !self.is_holder() {
            return Ok(());
        }
        self.machine.qemu.freeze()
    }

    fn restore(&mut self) -> Outcome {
        if !self.is_holder() {
            return Ok(());
        }
        if self.machine.qemu.pid().is_some() {
            self.with_disks(MONITOR_COMMAND_TIMEOUT, ReservedDisk::verify)?;
        }
        self.machine.qemu.thaw()
    }

    fn clear(&mut self) -> Outcome {
        let _lock = self.machine.notes.lock()?;
        if !self.is_holder() {
            return Ok(());
        }
        // A guest that has moved away may already have been migrated back by hand.
        let Machine { qemu, notes, .. } = &self.machine;
        if !(self.has_moved_away() && qemu.started_at() > notes.sent_at()) {
            self.machine.remove()?;
        }
        if self.machine.departure().is_none() {
            notes.forget_watched();
        }
        // Keep the disks after a migration, because the target node is taking them over right now.
        // The next start removes any other leftover reservation key.
        if self.has_moved_away() {
            self.machine.notes.release_after_move();
            return Ok(());
        }
        let _best_effort = self.with_disks(COMMAND_TIMEOUT, ReservedDisk::release);
        self.machine.notes.release();
        Ok(())
    }
}
