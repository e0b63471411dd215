//! Breaks a takeover down into phases, using the events of the node that took the disk.
//!
//! ```text
//! owner lost                                              Held  log claimed  Owner
//!   |─ detect ─|── wait ──|─ preempt ─|─ barrier ─|─ verify ─|─ claim ─|─ settle ─|
//!          registered   taking      taken     old writes
//!           or reset                           aborted
//! ```
//!
//! The settle time starts at `Held` and runs while the log is being claimed. The settle phase
//! counts only the time that remains after the claim. If there is a log, a service waits for both
//! the claim and the settle time.
//!
//! The new owner may already have been challenging when the old owner failed. In that case the
//! detect phase is zero, and only the rest of the challenge wait counts.

use crate::arbitrate::record::{Record, What};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The names of the phases, in order.
pub(crate) const NAMES: [&str; 7] = [
    "detect", "wait", "preempt", "barrier", "verify", "claim", "settle",
];

/// The duration of each phase of a takeover, in milliseconds.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Phases {
    /// Time until the winner's challenge began.
    #[schemars(range(min = 0))]
    pub(crate) detect_ms: f64,
    /// Time until the challenge wait ended and the new owner began to take the disk.
    #[schemars(range(min = 0))]
    pub(crate) wait_ms: f64,
    /// Time until the disk returned GOOD.
    #[schemars(range(min = 0))]
    pub(crate) preempt_ms: f64,
    /// Time until the new owner had removed the other challengers and aborted an earlier owner's
    /// queued commands.
    #[schemars(range(min = 0))]
    pub(crate) barrier_ms: f64,
    /// Time until a read confirmed that the new owner holds the disk (`Held`).
    #[schemars(range(min = 0))]
    pub(crate) verify_ms: f64,
    /// Time until the new owner had claimed the quorum log, or 0 if there is no log.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub(crate) claim_ms: f64,
    /// Time until the new owner may start work that the disk cannot fence. The node must first
    /// reach the `Owner` state and claim the quorum log.
    #[schemars(range(min = 0))]
    pub(crate) settle_ms: f64,
    /// Total time from the loss to `Held`.
    #[schemars(range(min = 0))]
    pub(crate) held_ms: f64,
    /// Total time from the loss of the old owner until the new owner has both reached `Owner` and
    /// claimed the log.
    #[schemars(range(min = 0))]
    pub(crate) owner_ms: f64,
    /// The overhead of commands and wake-ups. This is the time from the start of the new owner's
    /// challenge until it holds the disk (`Held`), minus the configured challenge wait.
    pub(crate) beyond_wait_ms: f64,
}

impl Phases {
    /// Returns the phase durations in the order of [`NAMES`].
    pub(crate) const fn lengths(&self) -> [f64; NAMES.len()] {
        [
            self.detect_ms,
            self.wait_ms,
            self.preempt_ms,
            self.barrier_ms,
            self.verify_ms,
            self.claim_ms,
            self.settle_ms,
        ]
    }

    /// Computes the phases of the takeover by `node`, after the previous owner was lost at
    /// `lost_ns`. `records` must be in order. Returns `None` if `records` does not contain that
    /// takeover.
    pub(crate) fn of(records: &[Record], node: u8, lost_ns: u64) -> Option<Self> {
        let own: Vec<&Record> = records
            .iter()
            .filter(|record| record.node == node)
            .collect();
        let after = |index: usize, wanted: fn(&What) -> bool| {
            own[index..]
                .iter()
                .position(|record| record.monotonic_ns >= lost_ns && wanted(&record.what))
                .map(|at| at + index)
        };
        let held = after(0, |what| matches!(what, What::Held { .. }))?;
        let owner = after(held, |what| matches!(what, What::Owner { .. }))?;
        let claimed = after(held, |what| matches!(what, What::LogClaimed { .. })).unwrap_or(held);
        let before = |end: usize, wanted: fn(&What) -> bool| {
            own[..end].iter().rposition(|record| wanted(&record.what))
        };
        let barrier = before(held, |what| matches!(what, What::Barrier { .. }))?;
        let taking = before(barrier, |what| matches!(what, What::Taking { .. }))?;
        // The response to the command that takes the disk may be lost. In that case no `Taken`
        // event precedes the barrier, and only the disk's state shows that the command succeeded.
        let taken = own[taking..barrier]
            .iter()
            .position(|record| matches!(record.what, What::Taken))
            .map_or(barrier, |at| at + taking);
        // A challenge begins when the node registers. In SCSI-2, it begins when the node starts to
        // wait after the last reset.
        let began =
            before(taking, |what| matches!(what, What::Registered { .. })).or_else(|| {
                before(taking, |what| {
                    matches!(what, What::Waiting { .. } | What::WaitRestarted { .. })
                })
            })?;
        let wait_ms = own.iter().find_map(|record| {
            if let What::Started {
                challenge_wait_ms, ..
            } = record.what
            {
                Some(challenge_wait_ms)
            } else {
                None
            }
        })?;
        let at = |index: usize| own[index].monotonic_ns.max(lost_ns);
        let span = |from: u64, to: u64| ms(to.saturating_sub(from));
        let ready = at(owner).max(at(claimed));
        Some(Self {
            detect_ms: span(lost_ns, at(began)),
            wait_ms: span(at(began), at(taking)),
            preempt_ms: span(at(taking), at(taken)),
            barrier_ms: span(at(taken), at(barrier)),
            verify_ms: span(at(barrier), at(held)),
            claim_ms: span(at(held), at(claimed)),
            settle_ms: span(at(claimed), ready),
            held_ms: span(lost_ns, at(held)),
            owner_ms: span(lost_ns, ready),
            beyond_wait_ms: ms(own[held]
                .monotonic_ns
                .saturating_sub(own[began].monotonic_ns))
                - wait_ms,
        })
    }
}

/// Converts nanoseconds to milliseconds, rounded to the microsecond.
pub(crate) fn ms(nanoseconds: u64) -> f64 {
    crate::common::clock::ms(std::time::Duration::from_nanos(nanoseconds))
}
