//! The client's requests to an arbiter's driver. Making one never blocks and allocates nothing.

use super::log_paths::LogPaths;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{KeyMarks, NodeNumber, Request};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

/// One flag or value for each kind of request.
#[derive(Debug, Default)]
pub(super) struct Requests {
    /// When the client last signalled that it is healthy, in nanoseconds on the arbiter's clock.
    fed_at: AtomicU64,
    pub(super) release: AtomicBool,
    pub(super) may_open: AtomicBool,
    pub(super) may_mark: AtomicBool,
    /// The number of a newly named successor, or 0.
    pub(super) successor: AtomicU8,
    pub(super) park: AtomicBool,
    pub(super) handed_over: AtomicBool,
    pub(super) disk_was_reset: AtomicBool,
    pub(super) may_take: AtomicBool,
    pub(super) permit: AtomicBool,
    /// When set, future keys flag this node as connected to a network. Setting `is_unreached`
    /// requests the opposite.
    pub(super) is_reached: AtomicBool,
    pub(super) is_unreached: AtomicBool,
    /// The [`KeyMarks`] flags to encode in future reservation keys. Valid once `has_marks` is set.
    pub(super) marks: AtomicU8,
    pub(super) has_marks: AtomicBool,
    pub(super) abandon: AtomicBool,
    pub(super) end_term: AtomicBool,
    pub(super) time_change: AtomicBool,
}

impl Requests {
    /// Records that the client was healthy at `at`.
    pub(super) fn record_healthy(&self, at: Instant) {
        let at = u64::try_from(at.elapsed_since_zero().as_nanos());
        self.fed_at
            .fetch_max(at.unwrap_or(u64::MAX), Ordering::AcqRel);
    }

    /// Returns the requests since the last call, and the latest values.
    pub(super) fn take(&self, log_paths: &LogPaths) -> impl Iterator<Item = Request> + use<> {
        let take = |flag: &AtomicBool| flag.swap(false, Ordering::AcqRel);
        let fed_at = Duration::from_nanos(self.fed_at.load(Ordering::Acquire));
        let marks = || KeyMarks::from_bits(self.marks.load(Ordering::Acquire));
        // A client says how it gives up before it does so, which is why that is read first.
        let (releases, parks) = (take(&self.release), take(&self.park));
        let successor = self.successor.swap(0, Ordering::AcqRel);
        let all = [
            (successor != 0).then_some(Request::NameSuccessor(NodeNumber(successor))),
            take(&self.may_open).then_some(Request::AllowOpening),
            take(&self.may_mark).then_some(Request::AllowMark),
            take(&self.end_term).then_some(Request::EndTerm),
            take(&self.disk_was_reset).then_some(Request::DiskWasReset),
            take(&self.may_take).then_some(Request::AllowContending),
            take(&self.time_change).then_some(Request::TimeChange),
            take(&self.permit).then_some(Request::Permit),
            take(&self.is_reached).then_some(Request::SetReachable(true)),
            take(&self.is_unreached).then_some(Request::SetReachable(false)),
            (self.has_marks.load(Ordering::Acquire)).then(|| Request::SetMarks(marks())),
            Some(Request::Fed(Instant::since_zero(fed_at))),
            parks.then_some(Request::Park),
            take(&self.handed_over).then_some(Request::HandedOver),
            releases.then(|| Request::Release {
                unresolved_write: log_paths.unresolved_write(),
            }),
        ];
        all.into_iter().flatten()
    }
}
