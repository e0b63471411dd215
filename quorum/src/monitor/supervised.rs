//! The monitor's pure state machine for the processes of one resource.
//!
//! ```text
//!   Running ──deadline──► Freezing ──► (silence) ──► Frozen ──thaw──► (restore) ──► Running
//!      └─────────────────── Killing ──all dead──► Clearing ──(clear)──► Ended
//!                               ▲                     └──► LeftOver, until clear succeeds
//!  Starting ──deadline, freeze──┘
//! ```
//!
//! A command that has not started by its deadline is killed. If it were frozen before its first
//! instruction, its keeper would keep waiting for it and miss the thaw.
//!
//! The steps in parentheses apply to a resource that is more than its processes, such as an
//! address. A resource that cannot be silenced in time is killed. If one cannot be restored, all
//! that were frozen with it are killed without being thawed.

use super::care::{Care, Wish};
use super::protocol::{Refusal, State};
use crate::keeper::{Fate, Report};
use quorum_core::Instant;
use std::time::Duration;

/// A frozen group is killed after this time, unless a service thaws or kills it first.
const FROZEN_MAX: Duration = Duration::from_secs(10 * 60);

/// A keeper that does not respond to a kill order within this time is killed itself.
const KEEPER_LATE: Duration = Duration::from_secs(1);

/// How long the monitor waits for the keeper to report a freeze before it checks again itself.
const KEEPER_FREEZES: Duration = Duration::from_millis(10);

/// Interval between the monitor's later freezing passes.
const FREEZE_AGAIN: Duration = Duration::from_millis(1);

/// Timeout for silencing or restoring a resource, which normally takes milliseconds.
const CARE_MAX: Duration = Duration::from_secs(1);

/// Time after the last process's exit at which an uncleared resource counts as left over. Until
/// then, its siblings may still be using it.
const CLEAR_MAX: Duration = Duration::from_secs(2);

/// Interval between attempts to kill the leftovers of an earlier monitor.
const BURY_AGAIN: Duration = Duration::from_millis(10);

/// The status of a command that was killed.
const KILLED: u8 = 128 + 9;

/// The state of one group in the monitor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Supervised {
    pub(super) assignment: String,
    pub(super) until: Instant,
    pub(super) state: State,
    /// When the next action is due, apart from the deadline.
    due: Option<Instant>,
    /// All processes are frozen, but the resource has not been silenced yet.
    is_still: bool,
    /// The monitor itself has begun freezing the processes.
    is_told: bool,
    /// The hooks of a resource that is more than its processes.
    pub(super) care: Option<Care>,
    /// The command's exit status, once it has exited.
    status: Option<u8>,
}

/// An action that the monitor must perform now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Act {
    /// Freeze the processes directly, since the keeper may hang.
    Freeze,
    /// Order the keeper to kill the processes.
    Kill,
    /// Kill the keeper, and the processes with it.
    KillKeeper,
    /// Kill the leftovers of an earlier monitor.
    Bury,
}

impl Supervised {
    /// Creates the state of a group that is being started.
    pub(super) fn new(assignment: String, until: Instant, care: Option<Care>) -> Self {
        Self {
            assignment,
            until,
            state: State::Starting,
            due: None,
            is_still: false,
            is_told: false,
            care,
            status: None,
        }
    }

    /// Creates the state of a group left by an earlier monitor.
    pub(super) fn left(assignment: String, at: Instant, care: Option<Care>) -> Self {
        Self {
            state: State::LeftOver,
            due: Some(at),
            ..Self::new(assignment, at, care)
        }
    }

    /// Extends the deadline of a running group, and returns whether it did. A frozen group is not
    /// affected.
    pub(super) fn prolong(&mut self, until: Instant) -> bool {
        let moves = matches!(
            self.state,
            State::Starting | State::Running | State::Stopping
        );
        if moves {
            self.until = self.until.max(until);
        }
        moves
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

    /// Requests a thaw with a new deadline. The group counts as running once its keeper confirms.
    pub(super) fn thaw(&mut self, at: Instant, until: Instant) -> Result<(), Refusal> {
        if until <= at {
            return Err(Refusal::Late);
        }
        match self.state {
            State::Freezing | State::Frozen => {
                self.until = self.until.max(until);
                // Stop freezing from the monitor; only the keeper acts on the processes now.
                self.state = State::Frozen;
                self.due = Some(at + FROZEN_MAX);
                if let Some(care) = &mut self.care {
                    care.want(at, Wish::Restore);
                    self.due = Some(at + CARE_MAX);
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
            if let Some(care) = &mut self.care {
                care.stay_hidden();
            }
            self.state = State::Killing;
            self.due = Some(at + KEEPER_LATE);
        }
        Ok(())
    }

    /// Handles a report from the keeper, or its death. Returns whether the state changed.
    pub(super) fn hear(&mut self, at: Instant, fate: Fate) -> bool {
        let before = self.state;
        match fate {
            Fate::Told(Report::Started { .. }) if before == State::Starting => {
                self.state = State::Running;
            }
            Fate::Told(Report::Frozen) if !self.is_still => self.stands(at),
            Fate::Told(Report::Thawed) if matches!(before, State::Freezing | State::Frozen) => {
                self.state = State::Running;
                self.is_told = false;
                self.due = None;
            }
            // The keeper is responsive. A process that survives is stuck in the kernel, and killing
            // the keeper would not help.
            Fate::Told(Report::Killing { .. }) => {
                self.state = State::Killing;
                self.due = None;
                self.hide(at);
            }
            Fate::Told(Report::Ended { status }) => self.is_dead(at, status),
            Fate::Told(Report::NotStarted { errno }) => self.is_over(State::NotStarted { errno }),
            // The kernel killed the command together with its keeper.
            Fate::KeeperDied => self.is_dead(at, KILLED),
            Fate::Told(_) => {}
        }
        self.state != before
    }

    /// Records that the keeper or the monitor has found all processes frozen.
    pub(super) fn stands(&mut self, at: Instant) {
        if matches!(
            self.state,
            State::Starting | State::Running | State::Stopping | State::Freezing
        ) {
            self.is_still = self.hide(at);
            let (state, within) = if self.is_still {
                (State::Freezing, CARE_MAX)
            } else {
                (State::Frozen, FROZEN_MAX)
            };
            (self.state, self.due) = (state, Some(at + within));
        }
    }

    /// Requests that the resource be silenced. Returns whether that was necessary.
    fn hide(&mut self, at: Instant) -> bool {
        let reached = self.care.as_mut().filter(|care| !care.is_hidden);
        reached.map(|care| care.want(at, Wish::Silence)).is_some()
    }

    /// Returns whether any of the group's code may be running.
    pub(super) fn moves(&self) -> bool {
        let moves = matches!(
            self.state,
            State::Starting | State::Running | State::Stopping | State::Freezing
        );
        moves && !self.is_still
    }

    /// Returns how long the group has been frozen without being silenced.
    pub(super) fn stood_for(&self, at: Instant) -> Duration {
        let left = self.due.filter(|_| self.is_still);
        CARE_MAX.saturating_sub(left.map_or(Duration::ZERO, |due| due.saturating_since(at)))
    }

    /// Returns whether none of the group's code runs and no client can reach it.
    pub(super) fn is_silent(&self) -> bool {
        let reached = self.care.as_ref().is_some_and(|care| !care.is_hidden);
        !self.state.is_there() || !self.moves() && !reached
    }

    /// Restarts the restore timeout while siblings are restored first.
    pub(super) fn waits_to_come_back(&mut self, at: Instant) {
        self.due = Some(at + CARE_MAX);
    }

    /// Cancels a restore that had not begun by the thaw's deadline.
    pub(super) fn stays(&mut self, at: Instant) {
        if let Some(care) = &mut self.care {
            care.stay_hidden();
        }
        self.due = Some(at + FROZEN_MAX);
    }

    /// Returns whether the resource is freezing, or frozen and not yet restored, so that its
    /// cluster group is not fully reachable.
    pub(super) fn is_away(&self) -> bool {
        let care = self.care.as_ref();
        care.is_some_and(|care| match self.state {
            State::Freezing => true,
            State::Frozen => !care.is_back(),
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
    pub(super) fn cared(&mut self, at: Instant, wish: Wish, works: bool) -> bool {
        let care = self.care.as_mut();
        if !care.is_some_and(|care| care.hear(at, wish, works)) {
            return false;
        }
        match wish {
            Wish::Silence if works && self.is_still => {
                self.is_still = false;
                self.state = State::Frozen;
                self.due = Some(at + FROZEN_MAX);
            }
            // If the thaw reaches the keeper too late, the resource is silenced again at the
            // deadline.
            Wish::Restore if works => self.due = Some(self.until),
            Wish::Restore => self.due = Some(at),
            Wish::Clear if works => {
                let status = self.status.unwrap_or(KILLED);
                self.is_over(State::Ended { status });
            }
            Wish::Silence if self.status.is_some() => self.clear(at),
            Wish::Silence | Wish::Clear => {}
        }
        wish == Wish::Restore && !works && self.state == State::Frozen
    }

    fn clear(&mut self, at: Instant) {
        if let Some(care) = &mut self.care {
            care.want(at, Wish::Clear);
        }
    }

    /// Handles the exit of the group's last process.
    fn is_dead(&mut self, at: Instant, status: u8) {
        self.is_still = false;
        self.status = Some(status);
        if self.care.is_none() {
            return self.is_over(State::Ended { status });
        }
        // Silence first, so that clients cannot reach the resource during a slow clean-up.
        if !self.hide(at) {
            self.clear(at);
        }
        if self.state != State::LeftOver {
            self.state = State::Clearing { status };
            self.due = Some(at + CLEAR_MAX);
        }
    }

    /// Handles the result of an attempt to kill an earlier monitor's group.
    pub(super) fn buried(&mut self, at: Instant, is_dead: bool) {
        if is_dead {
            self.is_dead(at, KILLED);
        } else {
            self.due = Some(at + BURY_AGAIN);
        }
    }

    fn is_over(&mut self, state: State) {
        self.state = state;
        self.due = None;
    }

    /// Returns the action that is due at `at`, if any.
    pub(super) fn act(&mut self, at: Instant) -> Option<Act> {
        if self.next_deadline().is_none_or(|due| at < due) {
            return None;
        }
        match self.state {
            State::Starting => {
                self.state = State::Killing;
                self.due = None;
                Some(Act::KillKeeper)
            }
            State::Running | State::Stopping | State::Freezing if !self.is_still => {
                self.state = State::Freezing;
                let is_first = !std::mem::replace(&mut self.is_told, true);
                let pause = if is_first {
                    KEEPER_FREEZES
                } else {
                    FREEZE_AGAIN
                };
                self.due = Some(at + pause);
                Some(Act::Freeze)
            }
            State::Frozen if !self.is_silent() => {
                // The thaw came too late.
                self.is_still = self.hide(at);
                self.state = State::Freezing;
                self.due = Some(at + CARE_MAX);
                None
            }
            State::Running | State::Stopping | State::Freezing | State::Frozen => {
                let _there = self.kill(at);
                Some(Act::Kill)
            }
            State::Killing => {
                self.due = None;
                Some(Act::KillKeeper)
            }
            State::Clearing { .. } => {
                self.is_over(State::LeftOver);
                if !self.is_silent() {
                    self.clear(at);
                }
                None
            }
            State::LeftOver => {
                self.due = None;
                Some(Act::Bury)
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
    use super::{Act, CLEAR_MAX, Care, FROZEN_MAX, Fate, KEEPER_LATE, Supervised};
    use super::{Refusal, Report, State, Wish};
    use quorum_core::Instant;
    use std::time::Duration;

    fn at(ms: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(ms))
    }

    fn running_with(care: Option<Care>) -> Supervised {
        let mut group = Supervised::new("1.1".into(), at(100), care);
        assert!(group.hear(at(0), Fate::Told(Report::Started { pid: 1 })));
        group
    }

    fn running() -> Supervised {
        running_with(None)
    }

    /// Completes the hook that is due with the given result, and returns it.
    fn care(group: &mut Supervised, now: u64, works: bool) -> Option<Wish> {
        let wish = group.care.as_ref()?.next(at(now))?;
        group.care.as_mut()?.begin();
        group.cared(at(now), wish, works);
        Some(wish)
    }

    #[test]
    fn at_its_deadline_it_is_frozen_until_all_stand_still() {
        let mut group = running();
        assert_eq!(group.act(at(99)), None);
        assert!(group.prolong(at(200)));
        assert_eq!(group.act(at(199)), None);
        assert_eq!(group.act(at(200)), Some(Act::Freeze));
        assert_eq!(group.act(at(209)), None, "its keeper does the rest");
        assert_eq!(group.act(at(210)), Some(Act::Freeze), "it has not");
        assert_eq!(group.act(at(211)), Some(Act::Freeze));
        assert!(group.hear(at(212), Fate::Told(Report::Frozen)));
        assert_eq!(group.act(at(213)), None);
    }

    #[test]
    fn what_has_not_begun_by_its_deadline_is_killed_with_its_keeper() {
        let starting = || Supervised::new("1.1".into(), at(100), None);
        let mut late = starting();
        assert_eq!(late.act(at(99)), None);
        assert_eq!(late.act(at(100)), Some(Act::KillKeeper));
        assert!(late.hear(at(101), Fate::KeeperDied));
        assert_eq!(late.state, State::Ended { status: 137 });
        let mut fenced = starting();
        assert_eq!(fenced.freeze(at(50)), Ok(()));
        assert!(!fenced.prolong(at(900)));
        assert_eq!(fenced.act(at(50)), Some(Act::KillKeeper));
    }

    #[test]
    fn a_prolongation_does_not_move_what_stands_still_and_a_thaw_does() {
        let mut group = running();
        group.stands(at(100));
        assert!(!group.prolong(at(900)));
        assert_eq!(group.thaw(at(300), at(300)), Err(Refusal::Late));
        assert_eq!(group.thaw(at(300), at(400)), Ok(()));
        assert_eq!(group.state, State::Frozen, "its keeper has not said so yet");
        assert!(group.hear(at(301), Fate::Told(Report::Thawed)));
        assert_eq!(
            (group.state, group.next_deadline()),
            (State::Running, Some(at(400)))
        );
    }

    #[test]
    fn what_nobody_decides_about_is_killed_and_a_keeper_that_hangs_with_it() {
        let mut group = running();
        group.stands(at(100));
        let end = at(100) + FROZEN_MAX;
        assert_eq!(group.act(end), Some(Act::Kill));
        assert_eq!(group.act(end), None);
        assert_eq!(group.act(end + KEEPER_LATE), Some(Act::KillKeeper));
        assert!(group.hear(end + KEEPER_LATE, Fate::KeeperDied));
        assert_eq!(group.state, State::Ended { status: 137 });
        assert_eq!(group.kill(end), Err(Refusal::NotThere));
    }

    #[test]
    fn a_resource_is_hidden_while_it_is_frozen_and_reached_again_before_it_goes_on() {
        let mut group = running_with(Some(Care::new()));
        group.stands(at(100));
        assert_eq!(group.state, State::Freezing, "clients reach it still");
        assert_eq!(care(&mut group, 100, false), Some(Wish::Silence));
        assert_eq!(care(&mut group, 105, true), None, "a moment later");
        assert_eq!(care(&mut group, 110, true), Some(Wish::Silence));
        assert_eq!((group.state, group.is_silent()), (State::Frozen, true));
        assert_eq!(group.thaw(at(300), at(400)), Ok(()));
        assert_eq!(care(&mut group, 300, true), Some(Wish::Restore));
        // The thaw reaches the keeper too late, so it reports nothing.
        assert_eq!(group.act(at(400)), None);
        assert_eq!(care(&mut group, 400, true), Some(Wish::Silence));
        assert_eq!((group.state, group.is_silent()), (State::Frozen, true));
    }

    #[test]
    fn a_resource_that_cannot_be_silenced_or_restored_is_ended() {
        let mut group = running_with(Some(Care::new()));
        group.stands(at(100));
        assert_eq!(group.act(at(1099)), None);
        assert_eq!(group.act(at(1100)), Some(Act::Kill));
        let mut group = running_with(Some(Care::new()));
        group.stands(at(100));
        care(&mut group, 100, true);
        assert_eq!(group.thaw(at(300), at(900)), Ok(()));
        assert_eq!(care(&mut group, 300, false), Some(Wish::Restore));
        assert_eq!(group.act(at(300)), Some(Act::Kill));
    }

    #[test]
    fn what_is_killed_before_it_comes_back_stays_hidden() {
        let mut group = running_with(Some(Care::new()));
        group.stands(at(100));
        care(&mut group, 100, true);
        assert_eq!(group.thaw(at(300), at(900)), Ok(()));
        assert!(group.is_away(), "others of its group wait for it");
        assert_eq!(group.kill(at(301)), Ok(()));
        assert_eq!(care(&mut group, 301, true), None);
    }

    #[test]
    fn what_comes_back_too_late_stands_still_until_it_is_thawed_again() {
        let mut group = running_with(Some(Care::new()));
        group.stands(at(100));
        care(&mut group, 100, true);
        assert_eq!(group.thaw(at(300), at(400)), Ok(()));
        group.waits_to_come_back(at(399));
        group.stays(at(400));
        assert_eq!(care(&mut group, 400, true), None);
        assert_eq!((group.act(at(2000)), group.state), (None, State::Frozen));
        assert_eq!(group.thaw(at(2000), at(3000)), Ok(()));
        assert_eq!(care(&mut group, 2000, true), Some(Wish::Restore));
        assert!(!group.is_away());
    }

    #[test]
    fn what_is_left_of_a_resource_keeps_it_there_until_it_is_gone() {
        let mut group = running_with(Some(Care::new()));
        assert!(group.hear(at(50), Fate::Told(Report::Ended { status: 1 })));
        assert_eq!(group.state, State::Clearing { status: 1 });
        assert_eq!(care(&mut group, 50, true), Some(Wish::Silence));
        assert_eq!(care(&mut group, 50, false), Some(Wish::Clear));
        assert_eq!(group.act(at(50) + CLEAR_MAX), None);
        assert_eq!(group.state, State::LeftOver);
        assert_eq!(group.kill(at(3000)), Ok(()));
        assert_eq!(care(&mut group, 3000, true), Some(Wish::Clear));
        assert_eq!(group.state, State::Ended { status: 1 });
    }

    #[test]
    fn what_an_earlier_monitor_has_left_is_killed_before_it_is_cleared() {
        let mut group = Supervised::left("1.1".into(), at(5), Some(Care::new()));
        assert_eq!(group.act(at(5)), Some(Act::Bury));
        group.buried(at(5), false);
        assert_eq!(group.act(at(15)), Some(Act::Bury));
        assert_eq!(care(&mut group, 15, true), None);
        group.buried(at(15), true);
        assert_eq!(group.act(at(9000)), None);
        assert_eq!(care(&mut group, 9000, false), Some(Wish::Silence));
        assert_eq!(care(&mut group, 9000, true), Some(Wish::Clear));
        assert_eq!(group.state, State::Ended { status: 137 });
    }
}
