//! Owners that cannot write. Their scripts are in `testscripts/giving_way`.

mod rounds;
mod waits;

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
