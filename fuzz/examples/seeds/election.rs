//! Seeds for the records and snapshots of an election.

use super::{Seeds, named_seeds};
use quorum_arbiter::election::{Change, KeyValues, State};

pub(crate) fn election_keys() -> Seeds {
    let put = Vec::from(Change::put("lock", "a").if_revision(0));
    let mut state = KeyValues::default();
    state.apply(&put).expect("a valid change");
    named_seeds(vec![
        ("put", put),
        ("delete", Change::delete("lock").if_value(Some("a")).into()),
        ("snapshot", state.snapshot()),
    ])
}
