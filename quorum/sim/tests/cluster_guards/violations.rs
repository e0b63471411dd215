//! The violations that the tables expect, each with the checker that reports it.

use super::pattern::occurs;
use super::run::VIOLATED;
use std::fmt;
use std::path::Path;

#[derive(Clone, Copy)]
pub(super) struct Violation {
    /// The checker's file below `src/cluster`, without its extension.
    checker: &'static str,
    pattern: &'static str,
}

impl Violation {
    /// Returns whether this violation has ended a run with the error `why`.
    pub(super) fn is_in(self, why: &str) -> bool {
        occurs(&format!("*{VIOLATED}{} (* ms)*", self.pattern), why)
    }

    /// Returns whether the checker's source contains the words of the pattern.
    pub(super) fn is_in_its_source(self) -> bool {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/cluster");
        let source = std::fs::read_to_string(path.join(self.checker).with_extension("rs"));
        let mut parts = self
            .pattern
            .split(|one: char| one == '*' || one.is_ascii_digit());
        source.is_ok_and(|source| parts.all(|part| source.contains(part)))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} from {}", self.pattern, self.checker)
    }
}

const fn by(checker: &'static str, pattern: &'static str) -> Violation {
    Violation { checker, pattern }
}

// Groups.
pub(super) const RUNS_TWICE: Violation = by("checkers/groups", "* runs on * and on *");
pub(super) const ASSIGNED_ON_HOLD: Violation = by(
    "checkers/placement",
    "* is assigned to *, although *it is on hold",
);
pub(super) const ASSIGNED_WHILE_STOPPED: Violation = by(
    "checkers/placement",
    "* is assigned to *, although *an operator has stopped it",
);
pub(super) const ASSIGNED_TO_FORBIDDEN_NODE: Violation = by(
    "checkers/placement",
    "* is assigned to *, although *not one of its possible nodes",
);
pub(super) const ASSIGNED_AWAY_FROM_DISK: Violation = by(
    "checkers/placement",
    "* is assigned to *, although *another node holds its disk",
);
pub(super) const STARTS_OUT_OF_ORDER: Violation =
    by("checkers/placement", "* starts while * is still starting");
pub(super) const STOPS_OUT_OF_ORDER: Violation =
    by("checkers/placement", "* stops while * still runs");
pub(super) const DISK_LEAVES_RUNNING_GROUP: Violation = by(
    "checkers/placement",
    "* hands over the disk while * runs on it",
);

// Rights.
pub(super) const LEASE_OUTLIVES_PROOF: Violation = by(
    "checkers/leases",
    "* may act until * ms after a disk last confirmed an owner",
);
pub(super) const ANSWER_OUTLIVES_PROOF: Violation = by(
    "checkers/leases",
    "* acknowledges a change * ms after a disk last confirmed it as owner",
);
pub(super) const UNKNOWN_NODE_CONTENDS: Violation =
    by("checkers/rights", "* contends, and not all know it yet*");
pub(super) const EVICTED_NODE_ORDERS: Violation =
    by("checkers/rights", "* gives orders, and is no node any more");
pub(super) const CONTENDS_EARLY: Violation =
    by("checkers/rights", "* contends * ms after its start");
pub(super) const SUSPECTS_EARLY: Violation = by(
    "checkers/rights",
    "* suspects an owner that it has missed for *",
);

// What clients see.
pub(super) const STALE_READ: Violation =
    by("checkers/reads", "* answers from *, and * is everywhere");
pub(super) const CHANGE_IS_LOST: Violation =
    by("checkers/answers", "request * was done at *, and is lost");
pub(super) const DONE_TWICE: Violation = by("truth", "* was done at * and at *");
pub(super) const REFUSED_THEN_DONE: Violation =
    by("checkers/retries", "* was refused, and is done at *");
pub(super) const MAY_BE_DONE_TWICE: Violation = by(
    "checkers/retries",
    "* is a request from *, which the log has lost",
);
pub(super) const WATCH_MISSES_CHANGE: Violation =
    by("checkers/watches", "a watch misses a change of *");
pub(super) const WATCH_GOES_BACK: Violation = by(
    "checkers/watches",
    "a watch that has seen * starts again from *",
);

// Replicas.
pub(super) const REPLICAS_DIFFER: Violation = by("checkers/replicas", "* has another copy at *");
pub(super) const REPLICA_GOES_BACK: Violation =
    by("checkers/replicas", "the copy of * goes back from *");
pub(super) const REPLICA_HAS_UNSTORED_RECORD: Violation = by(
    "checkers/replicas",
    "the copy of * has *, which no disk has stored",
);
pub(super) const REPLICA_STAYS_DIVERGED: Violation = by(
    "checkers/replicas",
    "the copy of * stays at *, outside the log's history",
);
pub(super) const REPLICA_HAS_UNCOMMITTED_RECORD: Violation =
    by("checkers/sets", "the copy of * has *, which is not done");

// The log.
pub(super) const LOG_FORKS: Violation = by("truth", "an owner goes on from *, and * was done");
pub(super) const POSITION_IS_REUSED: Violation = by("truth", "two records have the position *");
/// A second owner commits records on the disks that a recovery has given up.
pub(super) const OWNER_OF_FORMER_DISKS: Violation = by("truth", "nobody has written *");
pub(super) const CHECKPOINT_IS_CORRUPT: Violation =
    by("writer", "* stores a checkpoint that cannot be read");
pub(super) const VOTER_LACKS_RECORDS: Violation =
    by("checkers/sets", "* lacks * after everything was healed");
pub(super) const OWNERS_REMAIN: Violation = by(
    "checkers/recovery",
    "there are 2 owners after everything was healed",
);
pub(super) const EPOCH_IS_BEHIND: Violation = by(
    "checkers/recovery",
    "* has seen epoch *, and the owner's is *",
);
