//! Classifies a cluster's refusal to admit a machine, which arrives as text.

use quorum_service::membership::joining::OTHER_CLUSTER;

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
}
