//! Arbitration tests: one script per behaviour, and a run with each guard disabled. Scripts with
//! several machines and a disk use a `quorum-sim` world and its checkers.

mod guards;
mod script;
mod single_machine;
mod twins;

use quorum_protocol::arbitration::{Config, PathTraits, Setup, StopMarks};

/// Returns a setup without any option, to which a test adds those that it is about.
const fn plain_setup(config: Config) -> Setup {
    Setup {
        config,
        path_traits: PathTraits {
            may_grow: false,
            confuses_sessions: false,
            may_hide_paths: false,
        },
        lineage: None,
        has_old_writes: false,
        stands_in_line: false,
        asks_first: false,
        marks: None,
        outlasts_pauses: false,
        keeps_disk_closed: false,
        announces_withdrawal: false,
        stop_marks: StopMarks::Ignored,
        former_keys: Vec::new(),
        rehearses_changes: false,
    }
}
