//! What the users of the loop do in their own ways.

use super::{Term, TermEvent, outputs};
use crate::arbiter::{Notice, Ownership, now};
use quorum_protocol::Machine as _;
use quorum_protocol::tenancy::{Input, Output};
use std::collections::VecDeque;
use std::time::Duration;

/// The work that a node does while it owns the disk. No method may wait for the disk.
pub trait Tenant: Sized {
    /// Returns the loop's state, which the tenant stores.
    fn term(&mut self) -> &mut Term;

    /// Returns whether the arbiter may go on defending the disk.
    fn is_healthy(&self) -> bool {
        true
    }

    /// Does the periodic work, and returns the longest time until the next call.
    fn tick(&mut self) -> Duration;

    /// Sees each notice of the arbiter before the machine does.
    fn observe(&mut self, notice: &Notice);

    /// Begins to claim the log. The result is [`TermEvent::Claimed`] or [`Input::LogFailed`].
    fn claim_log(&mut self, ownership: Ownership);

    /// Makes the arbiter release the disk, now or within the stop time.
    fn release(&mut self) {
        self.term().arbiter.release();
    }

    /// Begins to flush the file system after a pause. The result is a [`TermEvent::Freeze`].
    fn sync(&mut self) {}

    /// Restores what the frozen command needs, and returns whether that has succeeded.
    fn prepare_thaw(&mut self) -> bool {
        true
    }

    /// Does the tenant's part of `output`, after the loop has done its own. Returns the result if
    /// that is known at once.
    fn execute(&mut self, output: Output) -> Option<Input>;

    /// Passes `event` to the machine, and carries out all that follows.
    fn apply(&mut self, event: TermEvent) {
        if let TermEvent::Notice(notice) = &event {
            self.observe(notice);
        }
        let mut inputs = VecDeque::from_iter(self.term().input_for(event));
        while let Some(input) = inputs.pop_front() {
            self.term().with_current_right().handle(now(), input);
            outputs::carry_out(self, &mut inputs);
        }
    }

    /// Like [`Self::apply`], for a plain input.
    fn step(&mut self, input: Input) {
        self.apply(TermEvent::Input(input));
    }
}
