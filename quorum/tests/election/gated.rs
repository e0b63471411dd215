//! A state whose calls a test can hold up, and the events of its node.

use super::{Count, TIMEOUT};
use quorum::election::{Builder, State, StateError};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Condvar, Mutex};

/// Each test has its own gate, because tests run concurrently.
const GATE_COUNT: usize = 5;

static GATES: Mutex<[Gate; GATE_COUNT]> = Mutex::new(
    [Gate {
        allowed: 0,
        reached: 0,
    }; GATE_COUNT],
);
static CHANGED: Condvar = Condvar::new();

#[derive(Clone, Copy)]
struct Gate {
    allowed: u64,
    reached: u64,
}

/// A [`Count`] whose `apply` and `restore` wait until the test allows the count that they reach.
#[derive(Default)]
pub(super) struct Gated<const GATE: usize>(pub(super) Count);

impl<const GATE: usize> Gated<GATE> {
    pub(super) fn allow(count: u64) {
        GATES.lock().unwrap()[GATE].allowed = count;
        CHANGED.notify_all();
    }

    /// Waits until a call has reached this count.
    pub(super) fn wait_for(count: u64) {
        let is_below = |gates: &mut [Gate; GATE_COUNT]| gates[GATE].reached < count;
        let waited = CHANGED.wait_timeout_while(GATES.lock().unwrap(), TIMEOUT, is_below);
        let has_timed_out = waited.unwrap().1.timed_out();
        assert!(!has_timed_out);
    }

    fn pass(&self) {
        let (mut gates, count) = (GATES.lock().unwrap(), self.0.0);
        gates[GATE].reached = gates[GATE].reached.max(count);
        CHANGED.notify_all();
        drop(CHANGED.wait_while(gates, |gates| gates[GATE].allowed < count));
    }
}

impl<const GATE: usize> State for Gated<GATE> {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        self.0.apply(record)?;
        self.pass();
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.snapshot()
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Count::restore(bytes).map(Self).inspect(Self::pass)
    }
}

pub(super) struct Events(Receiver<String>);

impl Events {
    pub(super) fn of(builder: Builder) -> (Builder, Self) {
        let (sender, events) = channel();
        let builder = builder.on_event(move |event| drop(sender.send(event.to_string())));
        (builder, Self(events))
    }

    pub(super) fn wait_for(&self, text: &str) {
        while !self.0.recv_timeout(TIMEOUT).unwrap().contains(text) {}
    }
}
