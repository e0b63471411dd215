//! Recovers the facts that a released type or wire format carries only as text.
//!
//! No other module of `qctl` matches on our own sentences. Services of earlier versions send these
//! words, so a reworded message adds a pattern here and never replaces one.

pub(crate) mod status;

use quorum::service::admin::Problem;
use quorum::service::node::OTHER_CLUSTER;

/// Why a cluster refused to admit a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum JoinRefusal {
    /// The previous node of that name may still have a lease.
    LeaseNotExpired,
    DatabaseFull,
    /// The machine belongs to another cluster.
    OtherCluster,
    /// The machine is a witness of another cluster.
    OtherWitness,
    ProfileChanging,
    Other,
}

impl JoinRefusal {
    /// Classifies the text of `JoinError::Refused`.
    pub(crate) fn of(text: &str) -> Self {
        if text.starts_with(OTHER_CLUSTER) {
            Self::OtherCluster
        } else if text.contains("is a witness of a cluster other than") {
            Self::OtherWitness
        } else if text.contains("a moment ago") {
            Self::LeaseNotExpired
        } else if text.contains("the database would exceed") {
            Self::DatabaseFull
        } else if text.contains("timing profile is changing") {
            Self::ProfileChanging
        } else {
            Self::Other
        }
    }
}

/// Returns whether a service refused a request because the caller is not root.
pub(crate) fn requires_root(problem: &Problem) -> bool {
    problem.next.split([' ', ',']).any(|word| word == "sudo")
}

/// Returns the cause in a node's reply to `SeeDisk`, without the name of the disk.
pub(crate) fn unreachable_disk_cause<'a>(reply: &'a str, disk: &str) -> &'a str {
    reply.trim_start_matches(&format!("{disk}: "))
}

/// Returns whether a counter of the cluster simulator counts injected faults.
pub(crate) fn is_fault_counter(name: &str) -> bool {
    name.starts_with("fault: ")
}

/// The kind of a line in the timeline of a simulated arbitration.
pub(crate) enum TimelineEntry {
    Violation,
    Detail,
    Event,
}

impl TimelineEntry {
    pub(crate) fn of(line: &str) -> Self {
        if line.contains("VIOLATED") {
            Self::Violation
        } else if line.contains("!!") || line.contains("    ") {
            Self::Detail
        } else {
            Self::Event
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_in_the_scripts_of_the_core_are_recognised() {
        let scripts = concat!(env!("CARGO_MANIFEST_DIR"), "/../quorum/core/testscripts");
        for (script, expected) in [
            (
                "change/a_machine_is_admitted_once_and_replaced_when_it_is_gone",
                JoinRefusal::LeaseNotExpired,
            ),
            (
                "change/a_node_that_left_or_was_evicted_is_admitted_again",
                JoinRefusal::LeaseNotExpired,
            ),
            (
                "update/a_change_that_would_outgrow_the_database_is_refused_and_deletions_pass",
                JoinRefusal::DatabaseFull,
            ),
        ] {
            let text = std::fs::read_to_string(format!("{scripts}/{script}")).unwrap();
            let mut lines = text.lines().filter(|line| !line.starts_with('#'));
            assert!(
                lines.any(|line| JoinRefusal::of(line) == expected),
                "{script}"
            );
        }
    }

    #[test]
    fn a_name_that_contains_sudo_does_not_require_root() {
        let requires = |next| requires_root(&Problem::new(107, "refused", next));
        assert!(requires("repeat the command with sudo"));
        assert!(requires("sudo, and the same command"), "version 0.1.2");
        assert!(!requires("qctl group stop sudoku"));
    }
}
