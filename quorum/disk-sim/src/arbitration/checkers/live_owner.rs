//! Checks that challengers never depose a live owner that can reach the disk.
//!
//! The check applies if the owner's faults during a challenge stay within what the timing
//! inequalities allow: one lost command. The owner may lose the disk after a second lost command, a
//! pause, a late timer, a failed path, a power loss or a CLEAR.
use super::NodeNo;
use quorum_protocol::Instant;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// How many lost commands the timing inequalities allow for in one challenge.
const TOLERATED_LOST_COMMANDS: usize = 1;

/// The checker for deposed live owners.
#[derive(Default, Debug)]
pub struct LiveOwner {
    /// How long after a fault the checker still accepts that a live owner is deposed.
    window: Duration,
    faults: BTreeMap<NodeNo, FaultHistory>,
    /// The time of the last disk fault.
    disk: Option<Instant>,
    /// SCSI-2: resets within one challenge.
    resets: VecDeque<Instant>,
    /// A node that must remain owner regardless of faults.
    pub protected: Option<NodeNo>,
    /// Whether the property is waived for this kind of disk.
    pub void: bool,
}

#[derive(Clone, Default, Debug)]
struct FaultHistory {
    last: Option<Instant>,
    lost: VecDeque<Instant>,
}

impl LiveOwner {
    /// Sets how long after a fault the checker tolerates that a live owner loses the disk. This is
    /// the maximum duration of a challenge that could benefit from the fault.
    pub(crate) const fn set_window(&mut self, window: Duration) {
        self.window = window;
    }

    pub(crate) const fn window(&self) -> Duration {
        self.window
    }

    /// Records a node fault that exceeds what the timing inequalities allow for.
    pub(crate) fn on_node_fault(&mut self, now: Instant, node: NodeNo) {
        let trouble = self.faults.entry(node).or_default();
        trouble.last = trouble.last.max(Some(now));
    }

    /// Records that a node's command was lost or took longer than normal.
    pub(crate) fn lost_command(&mut self, now: Instant, node: NodeNo) {
        let lost = &mut self.faults.entry(node).or_default().lost;
        lost.push_back(now);
        if lost.len() > TOLERATED_LOST_COMMANDS + 1 {
            lost.pop_front();
        }
    }

    /// Records a disk fault, which affects every node.
    pub fn disk_trouble(&mut self, now: Instant) {
        self.disk = self.disk.max(Some(now));
    }

    /// Records a reset of the logical unit (SCSI-2). More than `covered` resets in one challenge
    /// count as a disk fault.
    pub fn reset(&mut self, now: Instant, covered: usize) {
        self.resets.push_back(now);
        let recent = |at: &Instant| now.saturating_since(*at) <= self.window;
        while self.resets.front().is_some_and(|at| !recent(at)) {
            self.resets.pop_front();
        }
        if self.resets.len() > covered {
            self.disk_trouble(now);
        }
    }

    /// Returns whether the node and the disk have been healthy for the duration of a challenge.
    #[must_use]
    pub fn is_well(&self, now: Instant, node: NodeNo) -> bool {
        if self.void {
            return false;
        }
        let recent = |at: Instant| now.saturating_since(at) <= self.window;
        if self.disk.is_some_and(recent) {
            return false;
        }
        self.faults.get(&node).is_none_or(|trouble| {
            let lost = trouble.lost.iter().filter(|at| recent(**at)).count();
            !trouble.last.is_some_and(recent) && lost <= TOLERATED_LOST_COMMANDS
        })
    }

    /// Returns whether the disk has had a recent fault.
    #[must_use]
    pub(crate) fn disk_was_troubled(&self, now: Instant) -> bool {
        self.disk
            .is_some_and(|at| now.saturating_since(at) <= self.window)
    }

    /// Called when an owner has lost the disk or stopped itself. Checks that a fault excuses this.
    ///
    /// # Errors
    /// Fails if the owner was healthy or protected.
    pub(crate) fn check_loss_is_excused(
        &self,
        now: Instant,
        node: NodeNo,
        how: &str,
    ) -> Result<(), String> {
        if self.protected == Some(node) || self.is_well(now, node) {
            Err(format!(
                "n{node}, alive and well, was stopped at {now}: {how}"
            ))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(millis))
    }

    #[test]
    fn one_lost_command_is_no_excuse_and_a_second_one_is() {
        let mut checker = LiveOwner::default();
        checker.set_window(Duration::from_millis(100));
        checker.lost_command(at(1000), 1);
        assert!(
            checker
                .check_loss_is_excused(at(1050), 1, "deposed")
                .is_err()
        );
        checker.lost_command(at(1050), 1);
        assert!(
            checker
                .check_loss_is_excused(at(1060), 1, "deposed")
                .is_ok()
        );
        assert!(
            checker
                .check_loss_is_excused(at(1101), 1, "deposed")
                .is_err(),
            "the first is long ago"
        );
    }

    #[test]
    fn fault_is_an_excuse_for_the_duration_of_a_challenge() {
        let mut checker = LiveOwner::default();
        checker.set_window(Duration::from_millis(100));
        checker.on_node_fault(at(1000), 1);
        assert!(
            checker
                .check_loss_is_excused(at(1100), 1, "deposed")
                .is_ok()
        );
        assert!(
            checker
                .check_loss_is_excused(at(1101), 1, "deposed")
                .is_err()
        );
        checker.disk_trouble(at(1101));
        assert!(
            checker
                .check_loss_is_excused(at(1102), 1, "deposed")
                .is_ok()
        );
        checker.protected = Some(1);
        assert!(
            checker
                .check_loss_is_excused(at(1102), 1, "deposed")
                .is_err()
        );
    }
}
