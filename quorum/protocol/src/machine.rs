//! The trait shared by the I/O-free state machines.

use crate::Instant;
use crate::arbitration::{self, Arbitration};

/// A state machine that takes inputs and the current time, and returns actions as values.
///
/// A driver handles one input, drains all outputs, and then waits. It must carry out the outputs in
/// order and before the next input.
pub trait Machine {
    /// The events that the machine handles.
    type Input;
    /// The actions that the machine requests.
    type Output;

    /// Handles one input. Call [`drain`](Self::drain) afterwards.
    fn handle(&mut self, now: Instant, input: Self::Input);

    /// Returns the next output, or `None` if there is none.
    fn poll_output(&mut self) -> Option<Self::Output>;

    /// Returns when the next timer expires, unless another input arrives first.
    fn next_deadline(&self) -> Option<Instant>;

    /// Drains all pending outputs, in order.
    fn drain(&mut self) -> impl Iterator<Item = Self::Output>
    where
        Self: Sized,
    {
        std::iter::from_fn(|| self.poll_output())
    }
}

impl Machine for Arbitration {
    type Input = arbitration::Input;
    type Output = arbitration::Output;

    fn handle(&mut self, now: Instant, input: Self::Input) {
        Self::handle(self, now, input);
    }

    fn poll_output(&mut self) -> Option<Self::Output> {
        Self::poll_output(self)
    }

    fn next_deadline(&self) -> Option<Instant> {
        Self::next_deadline(self)
    }
}
