//! Owners that cannot write. Their scripts are in `testscripts/giving_way`.

mod rounds;
mod waits;

use crate::seeds;
use quorum_sim::cluster::internal::run_with_write_faults;
use std::collections::BTreeSet;

/// Visits every reachable state of a model. `next` returns a state's successors, or the property
/// that the state violates.
fn explore<S: Copy + Ord>(
    initial: impl IntoIterator<Item = S>,
    next: impl Fn(S) -> Result<Vec<S>, &'static str>,
) -> Result<(), &'static str> {
    let (mut open, mut seen) = (Vec::from_iter(initial), BTreeSet::new());
    while let Some(state) = open.pop() {
        open.extend(next(state)?.into_iter().filter(|one| seen.insert(*one)));
    }
    Ok(())
}

/// `WRITE_FAULT_SEEDS=FROM..END` selects other seeds.
#[test]
fn failing_writes_break_no_property() {
    let mut has_given_way = false;
    seeds::check(seeds::selected("WRITE_FAULT_SEEDS", 0..12), |seed| {
        let report = run_with_write_faults(seed);
        has_given_way |= report.timeline.join("\n").contains("cannot write the log");
        report
    });
    assert!(has_given_way);
}
