//! The monitor's entry for one group: its state, its keeper process, and the runner for its
//! resource's hooks.

use super::hook_runner::{HookCallback, HookRunner};
use super::hook_schedule::{Hook, HookSchedule};
use super::notify_socket::{Notification, NotifySocket};
use super::output::Capture;
use super::places::{MonitorLocations, Note};
use super::protocol::{Refusal, Start, State, Status, instant, nanoseconds};
use super::supervised::{DueAction, SupervisedGroup};
use crate::kinds::worker::NOTIFY_PATH_VAR;
use crate::kinds::{HostFacts, Outcome, Place, RestoreStage, ShutdownStage};
use quorum_arbiter::keeper::guard::Guard;
use quorum_arbiter::keeper::{CommandUpdate, DeadlineAction, Freezing, Job, SupervisedCommand};
use quorum_core::Instant;
use quorum_core::kinds::TypeFacts;
use std::ffi::OsString;
use std::io;
use std::time::Duration;

/// Minimum interval between reports of a group's status text.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);

/// How long a worker may take to exit after announcing its failure.
const WORKER_EXIT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Entry {
    pub(super) group: SupervisedGroup,
    /// A serial number that is unique within this monitor.
    pub(super) number: u64,
    /// The keeper process that supervises the group. `None` for a group left behind by an earlier
    /// monitor.
    kept: Option<SupervisedCommand>,
    /// Captures a command's output. Workers report their own errors.
    capture: Option<Capture>,
    freezing: Freezing,
    place: Option<Place>,
    pub(super) notify_socket: Option<NotifySocket>,
    hook_runner: Option<HookRunner>,
    /// The group's new deadline, if a thaw is pending. The thaw waits until all resources of the
    /// cluster group are restored.
    thaw_until: Option<Instant>,
    is_ready: bool,
    /// Whether the group has been stopped for the monitor's shutdown.
    is_shutting_down: bool,
    status_text: Option<String>,
    why: Option<String>,
    /// When a worker that has announced its failure must have exited. It cannot while one of its
    /// threads is stuck in the kernel, and then its keeper notices nothing.
    exit_by: Option<Instant>,
    /// When to report a changed status.
    report_at: Option<Instant>,
    reported_at: Instant,
}

impl Entry {
    /// Starts a group.
    pub(super) fn start(
        start: Start,
        number: u64,
        places: &MonitorLocations,
        share_deadline: impl FnOnce(Job) -> io::Result<Job>,
        on_fate: impl FnMut(CommandUpdate) + Send + 'static,
        on_hook_done: HookCallback,
    ) -> Result<Self, Refusal> {
        let until = instant(start.until_ns);
        let has_worker = start.has_worker();
        let note = Note {
            assignment: start.assignment.clone(),
            place: start.place.clone(),
        };
        let (cgroup, lock) = places.allocate(&start.group, &note)?;
        let notify_socket =
            (start.notifies || has_worker).then(|| places.open_notify_socket(number));
        let notify_socket = notify_socket
            .transpose()
            .map_err(|error| refusal_from_io_error(&error))?;
        let command: Vec<OsString> = start.argv.into_iter().map(OsString::from).collect();
        let directory = start.directory.unwrap_or_else(|| String::from("/"));
        let name = if has_worker {
            NOTIFY_PATH_VAR
        } else {
            "NOTIFY_SOCKET"
        };
        let notify_path = notify_socket
            .as_ref()
            .map(|notify_socket| notify_socket.path().to_owned());
        let file = start.place.as_ref().filter(|_| !has_worker);
        let file = file.and_then(|place| places.output_path(&place.group, &place.resource));
        // If the pipe or the capture thread cannot be created, the command prints straight to the
        // monitor's output.
        let (capture, output) = file.and_then(|file| Capture::start(file).ok()).unzip();
        let job = Job::new(command, until, DeadlineAction::Freeze)
            .with_output(output)
            .with(start.environment)
            .with(notify_path.iter().map(|path| (name, path)))
            .begin_in(Some(directory.into()))
            .in_cgroup(cgroup)
            .holding(vec![lock.into()]);
        let mut entry = Self::new(
            number,
            start.assignment,
            until,
            start.place,
            notify_socket,
            on_hook_done,
        )?;
        entry.is_ready = !start.notifies;
        let kept = share_deadline(job)
            .and_then(|job| SupervisedCommand::start(job, on_fate))
            .map_err(|error| refusal_from_io_error(&error))?;
        (entry.kept, entry.capture) = (Some(kept), capture);
        Ok(entry)
    }

    /// Creates an entry for a group left by an earlier monitor.
    pub(super) fn for_leftover(
        note: Note,
        number: u64,
        at: Instant,
        places: &MonitorLocations,
        on_hook_done: HookCallback,
    ) -> Result<Self, Refusal> {
        let notify_socket = places
            .open_notify_socket(number)
            .map_err(|error| refusal_from_io_error(&error))?;
        let mut entry = Self::new(
            number,
            note.assignment,
            at,
            note.place,
            Some(notify_socket),
            on_hook_done,
        )?;
        let SupervisedGroup {
            assignment, hooks, ..
        } = entry.group;
        entry.group = SupervisedGroup::for_leftover(assignment, at, hooks);
        Ok(entry)
    }

    fn new(
        number: u64,
        assignment: String,
        until: Instant,
        place: Option<Place>,
        notify_socket: Option<NotifySocket>,
        on_hook_done: HookCallback,
    ) -> Result<Self, Refusal> {
        let worker_place = place
            .clone()
            .filter(|place| !TypeFacts::of(&place.kind).is_command());
        let notify_path = notify_socket
            .as_ref()
            .map(|notify_socket| notify_socket.path().to_owned());
        let hooks = worker_place
            .as_ref()
            .map(|place| HookSchedule::for_type(&place.kind));
        let hook_runner =
            worker_place.map(|place| HookRunner::start(place, notify_path, on_hook_done));
        let hook_runner = hook_runner
            .transpose()
            .map_err(|error| refusal_from_io_error(&error))?;
        Ok(Self {
            group: SupervisedGroup::new(assignment, until, hooks),
            number,
            kept: None,
            capture: None,
            freezing: Freezing::default(),
            place,
            notify_socket,
            hook_runner,
            thaw_until: None,
            is_ready: false,
            is_shutting_down: false,
            status_text: None,
            why: None,
            exit_by: None,
            report_at: None,
            reported_at: Instant::ZERO,
        })
    }

    /// Frees the descriptors of a group that is completely gone.
    pub(super) fn release_handles(&mut self) {
        self.notify_socket = None;
        if let Some(kept) = self.kept.take() {
            Guard::release(kept);
        }
    }

    /// Returns whether both entries belong to the same cluster group and assignment.
    pub(super) fn is_sibling_of(&self, other: &Self) -> bool {
        let places = self.place.as_ref().zip(other.place.as_ref());
        places.is_some_and(|(one, other)| {
            one.group == other.group && one.assignment == other.assignment
        })
    }

    pub(super) fn extend_deadline(&mut self, until: Instant) {
        if self.group.prolong(until) {
            self.with_keeper(|kept| kept.prolong(until));
        }
    }

    pub(super) fn freeze(&mut self, at: Instant) -> Result<(), Refusal> {
        self.group.freeze(at)?;
        self.freezing = Freezing::default();
        self.with_keeper(SupervisedCommand::fence);
        Ok(())
    }

    pub(super) fn stop(&mut self, at: Instant, grace: Duration) -> Result<(), Refusal> {
        self.group.stop(at)?;
        self.mark_exit_expected();
        if self.group.state == State::Stopping {
            self.with_keeper(|kept| kept.stop(grace));
        } else {
            self.with_keeper(SupervisedCommand::kill);
        }
        Ok(())
    }

    /// Stops the group for the monitor's shutdown. Later calls do nothing.
    pub(super) fn stop_for_shutdown(
        &mut self,
        at: Instant,
        grace: Duration,
    ) -> Result<(), Refusal> {
        if std::mem::replace(&mut self.is_shutting_down, true) {
            return Ok(());
        }
        self.stop(at, grace)
    }

    pub(super) fn kill(&mut self, at: Instant) -> Result<(), Refusal> {
        self.thaw_until = None;
        self.group.kill(at)?;
        self.mark_exit_expected();
        self.with_keeper(SupervisedCommand::kill);
        Ok(())
    }

    pub(super) fn thaw(&mut self, at: Instant, until: Instant) -> Result<(), Refusal> {
        self.group.thaw(at, until)?;
        if self.group.state == State::Frozen {
            self.with_keeper(|kept| Guard::begin_restore(kept, until));
        }
        self.thaw_until = Some(until);
        Ok(())
    }

    /// Returns this entry's stage when the monitor shuts down without the node service. Programs
    /// stop first, then addresses, then disks.
    pub(super) fn shutdown_order(&self) -> ShutdownStage {
        self.place
            .as_ref()
            .map_or(ShutdownStage::Programs, |place| {
                HostFacts::of(&place.kind).shutdown_stage
            })
    }

    /// Returns when the resource is restored, relative to the others of its group.
    pub(super) fn restore_stage(&self) -> RestoreStage {
        self.place.as_ref().map_or(RestoreStage::Clients, |place| {
            HostFacts::of(&place.kind).restore_stage
        })
    }

    /// Postpones the restore while other resources of the group are restored first.
    pub(super) fn postpone_restore(&mut self, at: Instant, until: Instant) {
        self.postpone_hook(until);
        self.group.extend_restore_timeout(at);
    }

    /// Returns whether the deadline has passed, in which case it is too late to restore the
    /// resource.
    pub(super) fn is_late(&self, at: Instant) -> bool {
        at >= self.group.until
    }

    /// Cancels the pending thaw. The group stays frozen until another thaw is requested.
    pub(super) fn cancel_thaw(&mut self, at: Instant) {
        self.thaw_until = None;
        self.group.cancel_late_restore(at);
        self.report_at = Some(at);
    }

    /// Kills the frozen processes because another resource of the same cluster group cannot be
    /// restored. `why` is the reason.
    pub(super) fn kill_with_reason(&mut self, at: Instant, why: &str) -> Result<(), Refusal> {
        self.why.get_or_insert_with(|| why.to_owned());
        self.kill(at)
    }

    /// Returns the failure reason for the cluster group's other resources when this resource cannot
    /// be restored.
    pub(super) fn restore_failure_text(&self) -> String {
        let resource = self.place.as_ref().map(|place| place.resource.as_str());
        let why = self.why.as_deref().unwrap_or_default();
        format!(
            "it was frozen, and {} failed to resume: {why}",
            resource.unwrap_or("another resource")
        )
    }

    /// Carries out the pending thaw, if any, once all resources of the cluster group are restored.
    pub(super) fn finish_thaw(&mut self) {
        if let Some(until) = self.thaw_until.take() {
            self.with_keeper(|kept| kept.thaw(until));
        }
    }

    /// Marks the command's exit as expected if the command has become ready. Otherwise the command
    /// has failed to start, and the monitor keeps its output.
    fn mark_exit_expected(&self) {
        if let Some(capture) = self.capture.as_ref().filter(|_| self.is_ready) {
            capture.mark_exit_expected();
        }
    }

    fn with_keeper(&self, act: impl FnOnce(&SupervisedCommand)) {
        if let Some(kept) = &self.kept {
            act(kept);
        }
    }

    /// Performs the action that is due at `at`, if any.
    pub(super) fn perform_due_action(
        &mut self,
        at: Instant,
        name: &str,
        places: &MonitorLocations,
    ) {
        if self.exit_by.take_if(|due| at >= *due).is_some() {
            let _gone = self.kill(at);
        }
        let was_freezing = self.group.state == State::Freezing;
        match self.group.take_due_action(at) {
            Some(DueAction::Freeze) => {
                if !was_freezing {
                    self.freezing = Freezing::default();
                }
                let kept = self.kept.as_ref();
                if kept.is_some_and(|kept| kept.freeze_from_here(&mut self.freezing)) {
                    self.group.handle_frozen(at);
                }
            }
            Some(DueAction::Kill) => self.with_keeper(SupervisedCommand::kill),
            Some(DueAction::KillKeeper) => self.with_keeper(SupervisedCommand::kill_keeper),
            Some(DueAction::KillLeftovers) => self
                .group
                .handle_leftover_kill(at, places.kill_leftovers(name)),
            Some(DueAction::ReportStuck) => {
                let stuck = "one of its processes is stuck in the kernel";
                self.why = Some(
                    self.why
                        .take()
                        .map_or_else(|| stuck.to_owned(), |why| format!("{why}; {stuck}")),
                );
            }
            None => {}
        }
    }

    /// Returns the resource's hook that is due now.
    pub(super) fn due_hook(&self, at: Instant) -> Option<Hook> {
        self.group.hooks.as_ref()?.due_hook(at)
    }

    /// Postpones the pending hook, to wait for other resources.
    pub(super) fn postpone_hook(&mut self, until: Instant) {
        if let Some(hooks) = &mut self.group.hooks {
            hooks.postpone(until);
        }
    }

    /// Starts a hook.
    pub(super) fn start_hook(&mut self, hook: Hook) {
        if let (Some(hooks), Some(hook_runner)) = (&mut self.group.hooks, &self.hook_runner) {
            hooks.mark_running();
            hook_runner.start_hook(hook);
        }
    }

    /// Records a hook's outcome. Returns `true` if the resource cannot be restored.
    pub(super) fn complete_hook(&mut self, at: Instant, hook: Hook, outcome: Outcome) -> bool {
        self.read_notifications(at);
        let succeeded = outcome.is_ok();
        match outcome {
            Err(why) if !why.0.is_empty() => self.why = Some(why.0),
            // Keep any earlier failure reason, which is reported when the group has ended.
            Ok(()) | Err(_) => {}
        }
        self.group.handle_hook_result(at, hook, succeeded)
    }

    /// Processes the group's pending notifications.
    pub(super) fn read_notifications(&mut self, at: Instant) {
        let notifications = self
            .notify_socket
            .as_mut()
            .map(NotifySocket::receive)
            .unwrap_or_default();
        for notification in notifications {
            match notification {
                Notification::Ready => self.is_ready = true,
                Notification::Status(text) => {
                    self.status_text = Some(text);
                    self.report_at
                        .get_or_insert(at.max(self.reported_at + STATUS_INTERVAL));
                }
                Notification::Failure(text) => {
                    self.why = Some(text);
                    if self.hook_runner.is_some() {
                        self.exit_by.get_or_insert(at + WORKER_EXIT_TIMEOUT);
                    }
                }
            }
        }
    }

    /// Returns when the next action is due.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let hooks = self.group.hooks.as_ref().and_then(HookSchedule::due);
        let dues = [
            self.group.next_deadline(),
            hooks,
            self.report_at,
            self.exit_by,
        ];
        dues.into_iter().flatten().min()
    }

    /// Returns whether a status report is due, and if so marks it as sent.
    pub(super) fn take_due_report(&mut self, at: Instant) -> bool {
        let is_due = self.report_at.is_some_and(|due| at >= due);
        if is_due {
            (self.report_at, self.reported_at) = (None, at);
        }
        is_due
    }

    /// Returns the status to report, without the process list.
    pub(super) fn status(&self, name: &str) -> Status {
        let group = &self.group;
        Status {
            group: name.to_owned(),
            assignment: Some(group.assignment.clone()),
            state: group.state,
            until_ns: nanoseconds(group.until),
            processes: Vec::new(),
            is_ready: Some(self.is_ready),
            is_silent: Some(group.is_silent()),
            said: self.status_text.clone(),
            why: self.why.clone(),
        }
    }

    /// Returns the values by which a state change is detected.
    pub(super) fn state_signature(&self) -> (State, bool, bool) {
        (self.group.state, self.is_ready, self.group.is_silent())
    }

    pub(super) fn processes(&self) -> Vec<i32> {
        let kept = self.kept.as_ref().filter(|_| self.group.state.is_there());
        kept.map(SupervisedCommand::processes).unwrap_or_default()
    }
}

pub(super) fn refusal_from_io_error(error: &io::Error) -> Refusal {
    Refusal::System {
        errno: error.raw_os_error().unwrap_or(libc::EIO),
    }
}
