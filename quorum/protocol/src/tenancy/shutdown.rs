//! The ways in which disk ownership ends: the node releases the disk, loses the disk, or hangs
//! during cleanup.
//!
//! ```text
//!   release ── wait for pending I/O ── unmount ── write the mark, if any ── park or release
//!   lose ───── terminate the command ── detach
//!   give up ── continue without a hung log; abandon anything else that hangs
//! ```

use super::{LogPlace, MountState, Output, PendingMark, Phase, Tenancy};
use crate::Instant;
use crate::arbitration::Stopped;
use std::time::Duration;

/// How long an operation may be overdue before it counts as hung.
const HANG_TIMEOUT: Duration = Duration::from_secs(5);

impl Tenancy {
    /// Releases the disk or stops contending. The command must already be gone.
    pub(super) fn release(&mut self) {
        match self.phase {
            Phase::Releasing | Phase::Losing => return,
            Phase::Contending | Phase::Owning | Phase::Stopping => {}
        }
        self.count_owned_time();
        self.enter(Phase::Releasing);
        self.continue_release();
    }

    /// Performs the next step of a release. It deals with pending disk operations first, then the
    /// file system, then the log, and finally the disk.
    pub(super) fn continue_release(&mut self) {
        if self.mount == MountState::Mounting || self.log.claims > 0 {
            return self.start_hang_timeout();
        }
        // A claim that was given up has returned after all.
        if self.mount == MountState::Unmounting {
            return;
        }
        self.clear_hang_timeout();
        if self.mount == MountState::Mounted {
            // Unmounting closes the log. If closing fails, the next owner only has to read a little
            // more of the log.
            self.log.claimed = false;
            self.mount = MountState::Unmounting;
            return self.push(Output::Unmount);
        }
        // A disk with a log is parked rather than released, so that the next node need not wait.
        // Only an owner parks the disk. A node that holds the disk but is not yet the owner cannot
        // guarantee that all earlier owners have stopped.
        let parks = self.is_owner && self.plan.reads_marks && self.log.claimed;
        match self.plan.log {
            Some(LogPlace::Elsewhere) if parks => self.log.mark_when_proved = Some(self.now),
            Some(LogPlace::OnTheDisk) if parks => self.send_mark(),
            Some(_) | None => self.push(Output::Release),
        }
    }

    /// Returns whether the [`Output::Release`] that was just issued may leave a stop mark.
    ///
    /// An owner with neither a command nor a mount does not know who relies on it, or whether they
    /// have stopped. One whose log could have taken a mark releases only after that log has failed.
    #[must_use]
    pub fn allows_stop_mark(&self) -> bool {
        let knows_all_work = self.plan.mounts || self.plan.command && self.plan.log.is_none();
        let has_stopped = self.phase == Phase::Releasing
            && self.mount == MountState::Unmounted
            && !self.has_work()
            && !self.log.has_hung;
        self.plan.reads_marks && self.has_worked && knows_all_work && has_stopped
    }

    pub(super) fn on_unmounted(&mut self, error: Option<String>) {
        self.clear_hang_timeout();
        let still_mounted = error.is_some();
        self.mount = if still_mounted {
            MountState::Mounted
        } else {
            MountState::Unmounted
        };
        if still_mounted && (self.arbiter_exited || self.right.is_lost()) {
            return self.detach_file_system();
        }
        self.push(Output::ReportUnmounted { error });
        if still_mounted {
            // Keep the disk reserved with this node's key. Releasing it would let two nodes write
            // to it.
            self.past.left = true;
        } else {
            self.push(Output::Release);
        }
    }

    /// Detaches the file system after the disk is lost. The kernel's cached data is useless, and
    /// the disk rejects the kernel's writes.
    pub(super) fn detach_file_system(&mut self) {
        self.drop_log();
        if self.mount == MountState::Mounted {
            self.mount = MountState::Detaching;
            self.push(Output::Detach);
        }
    }

    // ------------------------------------------------------------- the mark

    /// Handles a successful reservation check. If the log is not on the disk, the hand-over marker
    /// needs this proof of ownership. The round counts only if it was sent after all work had
    /// stopped.
    pub(super) fn on_defended(&mut self, proved_at: Instant) {
        let since = self.log.mark_when_proved;
        if since.is_some_and(|since| proved_at >= since) {
            self.send_mark();
        }
    }

    /// Writes the hand-over marker, which lets the next node take the disk immediately. Only the
    /// disk's holder may write the marker.
    fn send_mark(&mut self) {
        if !self.log.claimed || self.right.proved_until().is_none() {
            return;
        }
        self.log.mark_when_proved = None;
        self.log.mark = Some(PendingMark::default());
        self.push(Output::Mark);
        self.start_hang_timeout();
    }

    /// Handles the result of writing the hand-over marker. The hand-over cannot be undone once the
    /// write is sent. After a failed write, the marker may or may not be in the log. The node then
    /// releases the disk as if there were no log. The final check before the release shows whether
    /// the node still held the disk.
    pub(super) fn on_mark_result(&mut self, error: Option<String>, arrived: bool) {
        let Some(mark) = self.log.mark.take() else {
            return; // The wait for the mark has timed out.
        };
        self.clear_hang_timeout();
        self.log.claimed = false;
        self.log.marked = error.is_none() || arrived;
        self.push(Output::ReportMarked { error });
        match mark.lost {
            Some((at, lost)) => self.on_arbiter_stopped(at, lost),
            None if self.log.marked => self.push(Output::Park),
            None => self.push(Output::Release),
        }
    }

    pub(super) fn on_not_marked(&mut self) {
        let Some(mark) = self.log.mark.take() else {
            return;
        };
        self.clear_hang_timeout();
        match mark.lost {
            Some((at, lost)) => self.on_arbiter_stopped(at, lost),
            None => self.push(Output::Release),
        }
    }

    // --------------------------------------------------------------- a loss

    /// Handles the arbiter stopping, either on request or because the disk is lost.
    pub(super) fn on_arbiter_stopped(&mut self, at: Instant, why: Stopped) {
        if matches!(why, Stopped::Deposed { .. } | Stopped::SelfStop { .. }) {
            // This counts as a hand-over if the pending hand-over marker reaches the disk, and as a
            // loss otherwise.
            if let Some(mark) = &mut self.log.mark {
                mark.lost = Some((at, why));
                return self.on_disk_lost();
            }
            // This is a hand-over. Either the next node read the hand-over marker quickly, or the
            // disk has not responded since the marker was written.
            if self.log.marked {
                let handed_over = true;
                self.push(Output::ReportStopped {
                    at,
                    why,
                    handed_over,
                });
                self.past.stopped = Some(Stopped::Parked);
                return self.push(Output::DisarmWatchdog);
            }
        }
        let is_lost = match &why {
            Stopped::Deposed { .. } | Stopped::SelfStop { .. } => true,
            // If a node held the disk and stops without releasing it, the disk counts as lost.
            Stopped::NotTaken { .. } | Stopped::Refused(_) | Stopped::Withdrawn => self.past.held,
            // A release that was not requested was triggered by the arbiter's watchdog.
            Stopped::Parked | Stopped::Released { .. } => self.phase != Phase::Releasing,
        };
        self.past.stopped = Some(why.clone());
        let handed_over = false;
        self.push(Output::ReportStopped {
            at,
            why,
            handed_over,
        });
        if is_lost {
            self.on_disk_lost();
        }
    }

    /// Handles a certain or possible loss of the disk.
    pub(super) fn on_disk_lost(&mut self) {
        match self.phase {
            Phase::Losing => return,
            // The command is already gone.
            Phase::Releasing => {
                self.end_freeze();
                self.start_hang_timeout();
                return self.push(Output::DisarmWatchdog);
            }
            Phase::Contending | Phase::Owning | Phase::Stopping => {}
        }
        self.count_owned_time();
        self.enter(Phase::Losing);
        if self.command.is_running {
            self.push(Output::Fence);
            self.command.kill_keeper_at = Some(self.keeper_deadline());
        } else {
            self.detach_file_system();
            self.push(Output::DisarmWatchdog);
        }
        self.end_freeze();
        self.start_hang_timeout();
    }

    /// Returns when a fenced command must have stopped. The keeper process kills it within half of
    /// the stop time, and the kill itself gets another quarter.
    pub(super) fn keeper_deadline(&self) -> Instant {
        let proved_until = self.right.proved_until().unwrap_or(self.now);
        proved_until.min(self.now) + self.plan.stop_time * 3 / 4
    }

    fn count_owned_time(&mut self) {
        if let Some(since) = self.owned_since.take() {
            self.past.owned = self.now.saturating_since(since);
        }
    }

    // ------------------------------------------------------------ timeouts

    /// Starts the timeout for a pending operation that cannot be cancelled.
    fn start_hang_timeout(&mut self) {
        let end = self.now + self.plan.stop_time + HANG_TIMEOUT;
        self.give_up_at.get_or_insert(end);
    }

    /// Clears the timeout after the pending operation has finished. The timeout stays in force if
    /// the disk was lost.
    const fn clear_hang_timeout(&mut self) {
        if !self.right.is_lost() {
            self.give_up_at = None;
        }
    }

    /// Handles a timeout. If only the log hangs and this node still holds the disk, the release
    /// continues without the log.
    pub(super) fn on_hang_timeout(&mut self) {
        self.give_up_at = None;
        let log_hangs = self.log.claims > 0 || self.log.mark.is_some();
        let only_the_log = log_hangs && self.mount != MountState::Mounting;
        if self.phase == Phase::Releasing && only_the_log && !self.right.is_lost() {
            self.push(Output::ReportLogHangs);
            (self.log.claims, self.log.mark) = (0, None);
            self.log.has_hung = true;
            self.drop_log();
            self.continue_release();
            // Whatever blocks the log may block the file system too.
            if self.mount == MountState::Unmounting {
                self.start_hang_timeout();
            }
            return;
        }
        self.push(Output::ReportAllHangs);
        if let Some((at, lost)) = self.log.mark.take().and_then(|mark| mark.lost) {
            self.on_arbiter_stopped(at, lost);
        }
        self.past.left |= self.past.stopped.is_none();
        self.gave_up = true;
    }
}
