//! Finds the worst consecutive commands of a run, by which the profiles are judged.

use std::collections::VecDeque;
use std::time::Duration;

/// Number of commands in an owner's reservation check, with one other host.
pub(super) const CHECK_COMMANDS: u32 = 4;

/// Number of slow commands in a row from which the disk counts as slow instead of paused.
pub(super) const SLOW_COMMANDS_MIN: usize = CHECK_COMMANDS as usize + 1;

/// The worst figures of a run.
#[derive(Default)]
pub(super) struct Worst {
    /// The latest round trips, newest first.
    recent: VecDeque<Duration>,
    /// The longest command.
    pub(super) command: Duration,
    /// The longest time for the commands of one reservation check.
    pub(super) check: Duration,
    /// The longest round trip that [`SLOW_COMMANDS_MIN`] commands in a row all reached.
    pub(super) lasting: Duration,
}

impl Worst {
    pub(super) fn record(&mut self, took: Duration) {
        self.recent.push_front(took);
        self.recent.truncate(SLOW_COMMANDS_MIN);
        self.command = self.command.max(took);
        let check = self.recent.iter().take(CHECK_COMMANDS as usize);
        self.check = self.check.max(check.sum());
        if self.recent.len() == SLOW_COMMANDS_MIN {
            let least = self.recent.iter().copied().fold(took, Duration::min);
            self.lasting = self.lasting.max(least);
        }
    }
}
