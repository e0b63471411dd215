//! The monitor's pure state machine for the processes of one resource.
//!
//! ```text
//!   Running ──deadline──► Freezing ──► (silence) ──► Frozen ──thaw──► (restore) ──► Running
//!      └─────────────────── Killing ──all dead──► Clearing ──(clear)──► Ended
//!                               ▲                     └──► LeftOver, until clear succeeds
//!  Starting ──deadline, freeze──┘
//! ```
//!
//! Processes that survive the kill in the kernel also make the resource `LeftOver`.
//!
//! A command that has not started by its deadline is killed, not frozen. If it were frozen before
//! its first instruction, the keeper process would keep waiting for it to start and would miss the
//! thaw.
//!
//! The steps in parentheses apply to a resource that has state on the host besides its processes,
//! such as an address. A resource is killed if it cannot be silenced in time. If a resource cannot
//! be restored, all resources frozen together with it are killed without being thawed.

use super::hook_schedule::{Hook, HookSchedule};
use super::protocol::{Refusal, State};
use quorum_arbiter::keeper::{CommandUpdate, Report};
use quorum_core::Instant;
use std::time::Duration;

/// How long a group may stay frozen before the monitor kills it, unless a node service thaws or
/// kills it first.
const FROZEN_KILL_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// How long a keeper process may take to respond to a kill request before the monitor kills the
/// keeper itself.
const KEEPER_KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the monitor waits for the keeper to report a freeze. After that, the monitor checks the
/// processes again on its own.
const KEEPER_FREEZE_WAIT: Duration = Duration::from_millis(10);

/// Interval between the monitor's later freezing passes.
const FREEZE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Timeout for hiding a resource from clients or restoring it. Both normally take milliseconds.
const HOOK_TIMEOUT: Duration = Duration::from_secs(1);

/// The extra time for a guest's pause that is under way. Destroying the guest would be no faster.
const PAUSE_OVERRUN_MAX: Duration = Duration::from_secs(4);

/// How long cleanup may take after a resource's last process exits, before the resource counts as a
/// leftover. Until then, other resources of its cluster group may still be using it.
const CLEAR_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a killed process may take to exit before it counts as stuck in the kernel. A large one
/// needs seconds to free its memory.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between attempts to kill the leftovers of an earlier monitor.
const LEFTOVER_KILL_INTERVAL: Duration = Duration::from_millis(10);

/// The status of a command that was killed.
const KILLED_EXIT_STATUS: u8 = 128 + 9;

/// The state of one group in the monitor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SupervisedGroup {
    pub(super) assignment: String,
    pub(super) until: Instant,
    pub(super) state: State,
    /// When the next action is due, apart from the deadline.
    due: Option<Instant>,
    /// Whether all processes are frozen but the resource is not yet hidden from clients.
    awaits_silence: bool,
    /// The monitor itself has begun freezing the processes.
    has_begun_freeze: bool,
    /// The keeper has sent SIGKILL to all processes.
    is_killed: bool,
    /// The resource's hooks, if it has state on the host besides its processes.
    pub(super) hooks: Option<HookSchedule>,
    /// The command's exit status, once it has exited.
    status: Option<u8>,
}

/// An action that the monitor must perform now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DueAction {
    /// Freeze the group's processes directly, since the keeper process may hang.
    Freeze,
    /// Order the keeper to kill the processes.
    Kill,
    /// Kill the keeper process, which also kills the group's processes.
    KillKeeper,
    /// Kill the leftovers of an earlier monitor.
    KillLeftovers,
    /// Report that killed processes have not exited.
    ReportStuck,
}

impl SupervisedGroup {
    /// Creates the state of a group that is being started.
    pub(super) fn new(assignment: String, until: Instant, hooks: Option<HookSchedule>) -> Self {
        Self {
            assignment,
            until,
            state: State::Starting,
            due: None,
            awaits_silence: false,
            has_begun_freeze: false,
            is_killed: false,
            hooks,
            status: None,
        }
    }

    /// Creates the state of a group left by an earlier monitor.
    pub(super) fn for_leftover(
        assignment: String,
        at: Instant,
        hooks: Option<HookSchedule>,
    ) -> Self {
        Self {
            state: State::LeftOver,
            due: Some(at),
            ..Self::new(assignment, at, hooks)
        }
    }

    /// Extends the deadline of a running group, and returns whether it did. A frozen group is not
    /// affected.
    pub(super) fn prolong(&mut self, until: Instant) -> bool {
        let is_running = matches!(
            self.state,
            State::Starting | State::Running | State::Stopping
        );
        if is_running {
            self.until = self.until.max(until);
        }
        is_running
    }

    /// Requests a freeze.
    pub(super) fn freeze(&mut self, at: Instant) -> Result<(), Refusal> {
        match self.state {
            State::Starting => {
                self.state = State::Killing;
                self.due = Some(at);
                Ok(())
            }
            State::Running | State::Stopping => {
                self.state = State::Freezing;
                self.due = Some(at);
                Ok(())
            }
            State::Freezing | State::Frozen | State::Killing | State::Clearing { .. } => Ok(()),
            State::Ended { .. } | State::NotStarted { .. } | State::LeftOver | State::Other => {
                Err(Refusal::NotThere)
            }
        }
    }

    /// Requests a thaw with a new deadline. The group counts as running once its keeper process
    /// confirms the thaw.
    pub(super) fn thaw(&mut self, at: Instant, until: Instant) -> Result<(), Refusal> {
        if until <= at {
            return Err(Refusal::Late);
        }
        match self.state {
            State::Freezing | State::Frozen => {
                self.until = self.until.max(until);
                // The monitor stops trying to freeze the group. From now on, only the keeper
                // process acts on the group's processes.
                self.state = State::Frozen;
                self.due = Some(at + FROZEN_KILL_TIMEOUT);
                if let Some(hooks) = &mut self.hooks {
                    hooks.request(at, Hook::Restore);
                    // A disk may be slow, or have a dead path. It gets the whole lease.
                    let earliest = if hooks.is_disk { self.until } else { at };
                    self.due = Some(earliest.max(at + HOOK_TIMEOUT));
                }
                Ok(())
            }
            State::Starting | State::Running => Ok(()),
            State::Stopping
            | State::Killing
            | State::Clearing { .. }
            | State::Ended { .. }
            | State::NotStarted { .. }
            | State::LeftOver
            | State::Other => Err(Refusal::NotThere),
        }
    }

    /// Requests a clean stop. A frozen group is killed instead.
    pub(super) fn stop(&mut self, at: Instant) -> Result<(), Refusal> {
        match self.state {
            State::Starting | State::Running => {
                self.state = State::Stopping;
                Ok(())
            }
            State::Stopping => Ok(()),
            State::Freezing
            | State::Frozen
            | State::Killing
            | State::Clearing { .. }
            | State::Ended { .. }
            | State::NotStarted { .. }
            | State::LeftOver
            | State::Other => self.kill(at),
        }
    }

    /// Requests a kill.
    pub(super) fn kill(&mut self, at: Instant) -> Result<(), Refusal> {
        if !self.state.is_there() {
            return Err(Refusal::NotThere);
        }
        let dies = matches!(
            self.state,
            State::Killing | State::Clearing { .. } | State::LeftOver
        );
        if !dies {
            if let Some(hooks) = &mut self.hooks {
                hooks.cancel_pending_restore();
            }
            self.state = State::Killing;
            self.due = Some(at + KEEPER_KILL_TIMEOUT);
        }
        Ok(())
    }

    /// Handles a report from the keeper process, or the keeper's death. Returns whether the group's
    /// state changed.
    pub(super) fn handle_keeper_report(&mut self, at: Instant, fate: CommandUpdate) -> bool {
        let before = self.state;
        match fate {
            CommandUpdate::Told(Report::Started { .. }) if before == State::Starting => {
                self.state = State::Running;
            }
            CommandUpdate::Told(Report::Frozen) if !self.awaits_silence => self.handle_frozen(at),
            CommandUpdate::Told(Report::Thawed)
                if matches!(before, State::Freezing | State::Frozen) =>
            {
                self.state = State::Running;
                self.has_begun_freeze = false;
                self.due = None;
            }
            // The keeper process is responsive, so killing it would not help. Any process that
            // survives is stuck in the kernel.
            CommandUpdate::Told(Report::Killing { .. }) => {
                self.state = State::Killing;
                self.is_killed = true;
                self.due = Some(at + EXIT_TIMEOUT);
                self.request_silence(at);
            }
            CommandUpdate::Told(Report::Ended { status }) => self.handle_exit(at, status),
            CommandUpdate::Told(Report::NotStarted { errno }) => {
                self.finish(State::NotStarted { errno });
            }
            // The kernel killed the command together with its keeper.
            CommandUpdate::KeeperDied => self.handle_exit(at, KILLED_EXIT_STATUS),
            CommandUpdate::Told(Report::Terminating { .. } | _) => {}
        }
        self.state != before
    }

    /// Records that the keeper or the monitor has found all processes frozen.
    pub(super) fn handle_frozen(&mut self, at: Instant) {
        if matches!(
            self.state,
            State::Starting | State::Running | State::Stopping | State::Freezing
        ) {
            self.awaits_silence = self.request_silence(at);
            let (state, within) = if self.awaits_silence {
                (State::Freezing, HOOK_TIMEOUT)
            } else {
                (State::Frozen, FROZEN_KILL_TIMEOUT)
            };
            (self.state, self.due) = (state, Some(at + within));
        }
    }

    /// Requests the `Silence` hook, which hides the resource from clients. Returns whether the hook
    /// was needed.
    fn request_silence(&mut self, at: Instant) -> bool {
        let reached = self.hooks.as_mut().filter(|hooks| !hooks.is_hidden);
        reached
            .map(|hooks| hooks.request(at, Hook::Silence))
            .is_some()
    }

    /// Returns whether any of the group's code may be running.
    pub(super) fn may_be_running(&self) -> bool {
        let is_running = matches!(
            self.state,
            State::Starting | State::Running | State::Stopping | State::Freezing
        );
        is_running && !self.awaits_silence
    }

    /// Returns how long the group has been frozen without being hidden from clients.
    pub(super) fn frozen_for(&self, at: Instant) -> Duration {
        let left = self.due.filter(|_| self.awaits_silence);
        HOOK_TIMEOUT.saturating_sub(left.map_or(Duration::ZERO, |due| due.saturating_since(at)))
    }

    /// Returns whether none of the group's code runs and no client can reach it.
    pub(super) fn is_silent(&self) -> bool {
        let reached = self.hooks.as_ref().is_some_and(|hooks| !hooks.is_hidden);
        !self.state.is_there() || !self.may_be_running() && !reached
    }

    /// Restarts the restore timeout while this resource waits for other resources of its cluster
    /// group to be restored.
    pub(super) fn extend_restore_timeout(&mut self, at: Instant) {
        self.due = Some(at + HOOK_TIMEOUT);
    }

    /// Cancels a restore that had not begun by the thaw's deadline.
    pub(super) fn cancel_late_restore(&mut self, at: Instant) {
        if let Some(hooks) = &mut self.hooks {
            hooks.cancel_pending_restore();
        }
        self.due = Some(at + FROZEN_KILL_TIMEOUT);
    }

    /// Returns whether the resource is freezing, or is frozen and not yet restored. In both cases
    /// its cluster group is not fully reachable.
    pub(super) fn awaits_restore(&self) -> bool {
        let hooks = self.hooks.as_ref();
        hooks.is_some_and(|hooks| match self.state {
            State::Freezing => true,
            State::Frozen => !hooks.is_restored(),
            State::Starting
            | State::Running
            | State::Stopping
            | State::Killing
            | State::Clearing { .. }
            | State::Ended { .. }
            | State::NotStarted { .. }
            | State::LeftOver
            | State::Other => false,
        })
    }

    /// Handles a hook's result. Returns `true` if the resource cannot be restored.
    pub(super) fn handle_hook_result(&mut self, at: Instant, hook: Hook, succeeded: bool) -> bool {
        let hooks = self.hooks.as_mut();
        if !hooks.is_some_and(|hooks| hooks.complete(at, hook, succeeded)) {
            return false;
        }
        match hook {
            Hook::Silence if succeeded && self.awaits_silence => {
                self.awaits_silence = false;
                // A kill may have overtaken the hook.
                if matches!(self.state, State::Freezing | State::Frozen) {
                    self.state = State::Frozen;
                    self.due = Some(at + FROZEN_KILL_TIMEOUT);
                }
            }
            Hook::Restore if self.is_killed && self.status.is_none() => {
                self.request_silence(at);
            }
            // The deadline has overtaken this restore, and the time for hiding runs already.
            Hook::Restore if self.state == State::Freezing => {}
            // If the thaw reaches the keeper process too late, the monitor hides the resource again
            // at the deadline.
            Hook::Restore if succeeded => self.due = Some(self.until),
            Hook::Restore => self.due = Some(at),
            Hook::Clear if succeeded => {
                let status = self.status.unwrap_or(KILLED_EXIT_STATUS);
                self.finish(State::Ended { status });
            }
            Hook::Silence if self.status.is_some() => self.clear(at),
            Hook::Silence | Hook::Clear => {}
        }
        hook == Hook::Restore && !succeeded && self.state == State::Frozen
    }

    fn clear(&mut self, at: Instant) {
        if let Some(hooks) = &mut self.hooks {
            hooks.request(at, Hook::Clear);
        }
    }

    /// Handles the exit of the group's last process.
    fn handle_exit(&mut self, at: Instant, status: u8) {
        self.awaits_silence = false;
        self.status = Some(status);
        if self.hooks.is_none() {
            return self.finish(State::Ended { status });
        }
        // Hide the resource first, so that clients cannot reach it during a slow cleanup.
        if !self.request_silence(at) {
            self.clear(at);
        }
        if self.state != State::LeftOver {
            self.state = State::Clearing { status };
            self.due = Some(at + CLEAR_TIMEOUT);
        }
    }

    /// Handles the result of an attempt to kill an earlier monitor's group.
    pub(super) fn handle_leftover_kill(&mut self, at: Instant, is_dead: bool) {
        if is_dead {
            self.handle_exit(at, KILLED_EXIT_STATUS);
        } else {
            self.due = Some(at + LEFTOVER_KILL_INTERVAL);
        }
    }

    fn finish(&mut self, state: State) {
        self.state = state;
        self.due = None;
    }

    /// Returns the action that is due at `at`, if any.
    pub(super) fn take_due_action(&mut self, at: Instant) -> Option<DueAction> {
        if self.next_deadline().is_none_or(|due| at < due) {
            return None;
        }
        match self.state {
            State::Starting => {
                self.state = State::Killing;
                self.due = None;
                Some(DueAction::KillKeeper)
            }
            State::Running | State::Stopping | State::Freezing if !self.awaits_silence => {
                self.state = State::Freezing;
                let is_first = !std::mem::replace(&mut self.has_begun_freeze, true);
                let pause = if is_first {
                    KEEPER_FREEZE_WAIT
                } else {
                    FREEZE_POLL_INTERVAL
                };
                self.due = Some(at + pause);
                Some(DueAction::Freeze)
            }
            State::Frozen if !self.is_silent() => {
                // The thaw came too late.
                self.awaits_silence = self.request_silence(at);
                self.state = State::Freezing;
                self.due = Some(at + HOOK_TIMEOUT);
                None
            }
            State::Freezing if self.hooks.as_mut().is_some_and(HookSchedule::take_overrun) => {
                self.due = Some(at + PAUSE_OVERRUN_MAX);
                None
            }
            State::Running | State::Stopping | State::Freezing | State::Frozen => {
                let _there = self.kill(at);
                Some(DueAction::Kill)
            }
            State::Killing if self.is_killed => {
                self.finish(State::LeftOver);
                Some(DueAction::ReportStuck)
            }
            State::Killing => {
                self.due = None;
                Some(DueAction::KillKeeper)
            }
            State::Clearing { .. } => {
                self.finish(State::LeftOver);
                if !self.is_silent() {
                    self.clear(at);
                }
                None
            }
            State::LeftOver => {
                self.due = None;
                Some(DueAction::KillLeftovers)
            }
            State::Ended { .. } | State::NotStarted { .. } | State::Other => None,
        }
    }

    /// Returns when the next action is due.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self.state {
            State::Starting | State::Running | State::Stopping => Some(self.until),
            State::Freezing
            | State::Frozen
            | State::Killing
            | State::Clearing { .. }
            | State::Ended { .. }
            | State::NotStarted { .. }
            | State::LeftOver
            | State::Other => self.due,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        CLEAR_TIMEOUT, CommandUpdate, DueAction, FROZEN_KILL_TIMEOUT, HookSchedule,
        KEEPER_KILL_TIMEOUT, SupervisedGroup,
    };
    use super::{Hook, Refusal, Report, State};
    use quorum_core::Instant;
    use std::time::Duration;

    fn at(ms: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(ms))
    }

    fn running_with(hooks: Option<HookSchedule>) -> SupervisedGroup {
        let mut group = SupervisedGroup::new("1.1".into(), at(100), hooks);
        assert!(group.handle_keeper_report(at(0), CommandUpdate::Told(Report::Started { pid: 1 })));
        group
    }

    fn running() -> SupervisedGroup {
        running_with(None)
    }

    /// Completes the hook that is due with the given result, and returns it.
    fn run_hook(group: &mut SupervisedGroup, now: u64, succeeded: bool) -> Option<Hook> {
        let hook = group.hooks.as_ref()?.due_hook(at(now))?;
        group.hooks.as_mut()?.mark_running();
        group.handle_hook_result(at(now), hook, succeeded);
        Some(hook)
    }

    #[test]
    fn a_restore_that_the_deadline_overtakes_is_hidden_again_and_not_killed() {
        let mut group = running_with(Some(HookSchedule::new()));
        group.handle_frozen(at(100));
        assert_eq!(run_hook(&mut group, 100, true), Some(Hook::Silence));
        group.thaw(at(110), at(200)).unwrap();
        group.hooks.as_mut().unwrap().mark_running();
        // The service repeats the thaw, so a second restore follows the first.
        group.thaw(at(120), at(200)).unwrap();
        group.handle_hook_result(at(180), Hook::Restore, true);
        group.hooks.as_mut().unwrap().mark_running();
        assert_eq!(group.take_due_action(at(200)), None);
        group.handle_hook_result(at(250), Hook::Restore, true);
        assert_eq!(group.take_due_action(at(250)), None);
        assert_eq!(run_hook(&mut group, 250, true), Some(Hook::Silence));
        assert_eq!(group.state, State::Frozen);
    }

    #[test]
    fn freeze_begins_at_the_deadline_and_repeats_until_complete() {
        let mut group = running();
        assert_eq!(group.take_due_action(at(99)), None);
        assert!(group.prolong(at(200)));
        assert_eq!(group.take_due_action(at(199)), None);
        assert_eq!(group.take_due_action(at(200)), Some(DueAction::Freeze));
        assert_eq!(
            group.take_due_action(at(209)),
            None,
            "its keeper does the rest"
        );
        assert_eq!(
            group.take_due_action(at(210)),
            Some(DueAction::Freeze),
            "it has not"
        );
        assert_eq!(group.take_due_action(at(211)), Some(DueAction::Freeze));
        assert!(group.handle_keeper_report(at(212), CommandUpdate::Told(Report::Frozen)));
        assert_eq!(group.take_due_action(at(213)), None);
    }

    #[test]
    fn group_not_started_by_its_deadline_is_killed_with_its_keeper() {
        let starting = || SupervisedGroup::new("1.1".into(), at(100), None);
        let mut late = starting();
        assert_eq!(late.take_due_action(at(99)), None);
        assert_eq!(late.take_due_action(at(100)), Some(DueAction::KillKeeper));
        assert!(late.handle_keeper_report(at(101), CommandUpdate::KeeperDied));
        assert_eq!(late.state, State::Ended { status: 137 });
        let mut fenced = starting();
        assert_eq!(fenced.freeze(at(50)), Ok(()));
        assert!(!fenced.prolong(at(900)));
        assert_eq!(fenced.take_due_action(at(50)), Some(DueAction::KillKeeper));
    }

    #[test]
    fn frozen_group_resumes_on_thaw_but_not_on_extension() {
        let mut group = running();
        group.handle_frozen(at(100));
        assert!(!group.prolong(at(900)));
        assert_eq!(group.thaw(at(300), at(300)), Err(Refusal::Late));
        assert_eq!(group.thaw(at(300), at(400)), Ok(()));
        assert_eq!(group.state, State::Frozen, "its keeper has not said so yet");
        assert!(group.handle_keeper_report(at(301), CommandUpdate::Told(Report::Thawed)));
        assert_eq!(
            (group.state, group.next_deadline()),
            (State::Running, Some(at(400)))
        );
    }

    #[test]
    fn abandoned_frozen_group_is_killed_and_so_is_a_hung_keeper() {
        let mut group = running();
        group.handle_frozen(at(100));
        let end = at(100) + FROZEN_KILL_TIMEOUT;
        assert_eq!(group.take_due_action(end), Some(DueAction::Kill));
        assert_eq!(group.take_due_action(end), None);
        assert_eq!(
            group.take_due_action(end + KEEPER_KILL_TIMEOUT),
            Some(DueAction::KillKeeper)
        );
        assert!(group.handle_keeper_report(end + KEEPER_KILL_TIMEOUT, CommandUpdate::KeeperDied));
        assert_eq!(group.state, State::Ended { status: 137 });
        assert_eq!(group.kill(end), Err(Refusal::NotThere));
    }

    #[test]
    fn resource_is_hidden_while_frozen_and_restored_before_it_resumes() {
        let mut group = running_with(Some(HookSchedule::new()));
        group.handle_frozen(at(100));
        assert_eq!(group.state, State::Freezing, "clients reach it still");
        assert_eq!(run_hook(&mut group, 100, false), Some(Hook::Silence));
        assert_eq!(run_hook(&mut group, 105, true), None, "a moment later");
        assert_eq!(run_hook(&mut group, 110, true), Some(Hook::Silence));
        assert_eq!((group.state, group.is_silent()), (State::Frozen, true));
        assert_eq!(group.thaw(at(300), at(400)), Ok(()));
        assert_eq!(run_hook(&mut group, 300, true), Some(Hook::Restore));
        // The thaw arrives too late, so the keeper reports nothing.
        assert_eq!(group.take_due_action(at(400)), None);
        assert_eq!(run_hook(&mut group, 400, true), Some(Hook::Silence));
        assert_eq!((group.state, group.is_silent()), (State::Frozen, true));
    }

    #[test]
    fn killed_resource_does_not_become_frozen_when_its_hook_ends() {
        let mut group = running_with(Some(HookSchedule::new()));
        for report in [Report::Frozen, Report::Killing { processes: 1 }] {
            group.handle_keeper_report(at(10), CommandUpdate::Told(report));
        }
        assert_eq!(run_hook(&mut group, 11, true), Some(Hook::Silence));
        assert_eq!(group.state, State::Killing);
        let due = at(10) + super::EXIT_TIMEOUT;
        assert_eq!(group.take_due_action(due), Some(DueAction::ReportStuck));
        assert_eq!((group.state, group.is_silent()), (State::LeftOver, true));
    }

    #[test]
    fn a_resource_that_cannot_be_silenced_or_restored_is_ended() {
        let mut group = running_with(Some(HookSchedule::new()));
        group.handle_frozen(at(100));
        assert_eq!(group.take_due_action(at(1099)), None);
        assert_eq!(group.take_due_action(at(1100)), Some(DueAction::Kill));
        let mut group = running_with(Some(HookSchedule::new()));
        group.handle_frozen(at(100));
        run_hook(&mut group, 100, true);
        assert_eq!(group.thaw(at(300), at(900)), Ok(()));
        assert_eq!(run_hook(&mut group, 300, false), Some(Hook::Restore));
        assert_eq!(group.take_due_action(at(300)), Some(DueAction::Kill));
    }

    #[test]
    fn only_a_pause_that_is_under_way_gets_more_time() {
        for (kind, has_failed, killed_at) in [
            ("ocf:heartbeat:Xen", false, 5100),
            ("ocf:heartbeat:Xen", true, 1100),
            ("address", false, 1100),
        ] {
            let mut group = running_with(Some(HookSchedule::for_type(kind)));
            group.handle_frozen(at(100));
            if has_failed {
                run_hook(&mut group, 100, false);
            }
            group.hooks.as_mut().unwrap().mark_running();
            let kills = |ms: &u64| group.take_due_action(at(*ms)) == Some(DueAction::Kill);
            assert_eq!([1100, 5099, 5100].into_iter().find(kills), Some(killed_at));
        }
    }

    #[test]
    fn resource_killed_before_its_restore_stays_hidden() {
        let mut group = running_with(Some(HookSchedule::new()));
        group.handle_frozen(at(100));
        run_hook(&mut group, 100, true);
        assert_eq!(group.thaw(at(300), at(900)), Ok(()));
        assert!(group.awaits_restore(), "others of its group wait for it");
        assert_eq!(group.kill(at(301)), Ok(()));
        assert_eq!(run_hook(&mut group, 301, true), None);
    }

    #[test]
    fn only_a_disk_has_the_whole_lease_for_its_restore() {
        for (kind, limit) in [("filesystem", 3000), ("address", 1300), ("nfs", 1300)] {
            let mut group = running_with(Some(HookSchedule::for_type(kind)));
            group.handle_frozen(at(100));
            run_hook(&mut group, 100, true);
            assert_eq!(group.thaw(at(300), at(3000)), Ok(()));
            group.hooks.as_mut().unwrap().mark_running();
            assert_eq!(group.take_due_action(at(limit - 1)), None, "{kind}");
            assert_eq!(group.take_due_action(at(limit)), Some(DueAction::Kill));
        }
    }

    #[test]
    fn late_restore_leaves_the_group_frozen_until_the_next_thaw() {
        let mut group = running_with(Some(HookSchedule::new()));
        group.handle_frozen(at(100));
        run_hook(&mut group, 100, true);
        assert_eq!(group.thaw(at(300), at(400)), Ok(()));
        group.extend_restore_timeout(at(399));
        group.cancel_late_restore(at(400));
        assert_eq!(run_hook(&mut group, 400, true), None);
        assert_eq!(
            (group.take_due_action(at(2000)), group.state),
            (None, State::Frozen)
        );
        assert_eq!(group.thaw(at(2000), at(3000)), Ok(()));
        assert_eq!(run_hook(&mut group, 2000, true), Some(Hook::Restore));
        assert!(!group.awaits_restore());
    }

    #[test]
    fn resource_stays_left_over_until_it_is_cleared() {
        let mut group = running_with(Some(HookSchedule::new()));
        assert!(
            group.handle_keeper_report(at(50), CommandUpdate::Told(Report::Ended { status: 1 }))
        );
        assert_eq!(group.state, State::Clearing { status: 1 });
        assert_eq!(run_hook(&mut group, 50, true), Some(Hook::Silence));
        assert_eq!(run_hook(&mut group, 50, false), Some(Hook::Clear));
        assert_eq!(group.take_due_action(at(50) + CLEAR_TIMEOUT), None);
        assert_eq!(group.state, State::LeftOver);
        assert_eq!(group.kill(at(3000)), Ok(()));
        assert_eq!(run_hook(&mut group, 3000, true), Some(Hook::Clear));
        assert_eq!(group.state, State::Ended { status: 1 });
    }

    #[test]
    fn leftover_of_an_earlier_monitor_is_killed_and_then_cleared() {
        let mut group =
            SupervisedGroup::for_leftover("1.1".into(), at(5), Some(HookSchedule::new()));
        assert_eq!(group.take_due_action(at(5)), Some(DueAction::KillLeftovers));
        group.handle_leftover_kill(at(5), false);
        assert_eq!(
            group.take_due_action(at(15)),
            Some(DueAction::KillLeftovers)
        );
        assert_eq!(run_hook(&mut group, 15, true), None);
        group.handle_leftover_kill(at(15), true);
        assert_eq!(group.take_due_action(at(9000)), None);
        assert_eq!(run_hook(&mut group, 9000, false), Some(Hook::Silence));
        assert_eq!(run_hook(&mut group, 9000, true), Some(Hook::Clear));
        assert_eq!(group.state, State::Ended { status: 137 });
    }
}
