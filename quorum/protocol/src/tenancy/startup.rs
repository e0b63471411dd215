//! The steps between `Held` and starting the command: mounting the file system and claiming the
//! log.
//!
//! ```text
//!   Held ── mount ── claim the log ── Owner ── command      the log is a file in the file system
//!   Held ────────── claim the log ── Owner ── command      the log is on the disk, or elsewhere
//! ```

use super::{MountState, Output, Phase, Tenancy};

impl Tenancy {
    /// Handles `Held`. From now on no other node can write, and none of their writes is still in
    /// flight.
    pub(super) fn on_held(&mut self) {
        self.past.held = true;
        match self.phase {
            // Mount first, because the log may be in the file system.
            Phase::Contending if self.plan.mounts => {
                self.mount = MountState::Mounting;
                self.push(Output::Mount);
            }
            Phase::Contending => self.claim_log(),
            // A stop was requested earlier.
            Phase::Owning | Phase::Stopping | Phase::Releasing | Phase::Losing => {}
        }
    }

    /// Handles this node taking the disk again. This starts a new period of ownership and a new
    /// epoch in the log.
    pub(super) fn on_retaken(&mut self) {
        match self.phase {
            Phase::Contending if self.plan.log.is_none() && self.is_owner => self.start_if_ready(),
            Phase::Contending | Phase::Owning | Phase::Stopping => self.claim_log(),
            Phase::Releasing | Phase::Losing => {}
        }
    }

    pub(super) fn on_mounted(&mut self) {
        self.mount = MountState::Mounted;
        match self.phase {
            // The disk was lost, or a stop was requested, during the mount.
            Phase::Losing => self.detach_file_system(),
            Phase::Releasing => self.continue_release(),
            Phase::Contending | Phase::Owning | Phase::Stopping => self.claim_log(),
        }
        if self.is_owner {
            self.start_if_ready();
        }
    }

    pub(super) fn on_mount_failed(&mut self) {
        self.mount = MountState::Unmounted;
        match self.phase {
            Phase::Releasing => self.continue_release(),
            Phase::Contending | Phase::Owning | Phase::Stopping | Phase::Losing => self.release(),
        }
    }

    /// Claims the log. This node may read and own the log once it has received `Held`.
    pub(super) fn claim_log(&mut self) {
        self.log.claim_when_proved = None;
        self.drop_log();
        if self.plan.log.is_some() && self.right.proved_until().is_some() {
            self.log.claims += 1;
            self.push(Output::ClaimLog);
        }
    }

    pub(super) fn drop_log(&mut self) {
        if std::mem::take(&mut self.log.claimed) {
            self.push(Output::DropLog);
        }
    }

    pub(super) fn on_log_claimed(&mut self) {
        self.log.claims = self.log.claims.saturating_sub(1);
        if self.phase == Phase::Losing {
            return;
        }
        self.log.claimed = true;
        self.push(Output::KeepLog);
        match self.phase {
            // A stop was requested during the claim.
            Phase::Releasing => self.continue_release(),
            Phase::Contending | Phase::Owning | Phase::Stopping | Phase::Losing => {
                if self.is_owner {
                    self.start_if_ready();
                }
            }
        }
    }

    /// Handles a failure to claim the log. If a log is configured, the owner does not run without
    /// it.
    pub(super) fn on_log_failed(&mut self, fenced: bool) {
        self.log.claims = self.log.claims.saturating_sub(1);
        if fenced || !self.right.is_proved() || self.freeze.is_check_due {
            // The arbiter reports what happened to the disk. If the disk is retaken, the log is
            // claimed again.
            if self.phase == Phase::Releasing && !self.right.is_lost() {
                self.continue_release();
            }
            return;
        }
        if self.is_frozen() {
            // An array may accept reservation commands before I/O. The freeze limit ends this.
            self.log.claim_when_proved = Some(self.now);
            return;
        }
        self.give_up_log();
    }

    /// Ends the term because its log is unusable.
    pub(super) fn give_up_log(&mut self) {
        self.push(Output::BlameLog);
        if self.command.is_running {
            self.stop_command();
        } else if self.phase == Phase::Releasing {
            // A stop was requested earlier, and there is no longer a log to write the hand-over
            // marker to.
            self.log.mark_when_proved = None;
            self.continue_release();
        } else {
            self.release();
        }
    }

    /// Starts the work that the disk cannot fence, if all its prerequisites are met.
    pub(super) fn start_if_ready(&mut self) {
        let log_is_missing = self.plan.log.is_some() && !self.log.claimed;
        let mount_is_missing = self.plan.mounts && self.mount != MountState::Mounted;
        if self.phase != Phase::Contending || log_is_missing || mount_is_missing {
            return;
        }
        // The event may have been delayed, and the proof of disk ownership may have expired in the
        // meantime.
        if self.right.is_lost() {
            return self.on_disk_lost();
        }
        if !self.right.is_proved() {
            return; // The disk is being retaken; an input will follow.
        }
        self.phase = Phase::Owning;
        self.has_worked = true;
        self.owned_since = Some(self.now);
        if self.plan.command {
            self.start_command();
        }
        self.push(Output::Enter(Phase::Owning));
    }
}
