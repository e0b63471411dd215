//! Chooses the resources whose start this node rehearses.

use super::plain_programs::LOOKUPS_MAX;
use super::{Candidate, place_of, possible_resources};
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Views;
use quorum_resources::kinds::has_rehearsal;
use quorum_resources::launch;
use std::collections::BTreeMap;

pub(super) fn candidates(cluster: &str, node: &str, views: &Views) -> Vec<Candidate> {
    let mut users = BTreeMap::<_, usize>::new();
    let rehearsed = possible_resources(node, views).filter(|(_, one)| {
        if !TypeFacts::of(&one.kind).is_command() {
            return has_rehearsal(&one.kind);
        }
        // Thousands of groups may share a program, and a few of them show that it is missing.
        let program = one
            .parameters
            .get("command")
            .and_then(|line| line.split(' ').next());
        let count = users.entry(program).or_default();
        *count += 1;
        *count <= LOOKUPS_MAX && !launch::is_needed(&one.parameters)
    });
    let candidates = rehearsed.map(|(group, one)| Candidate {
        place: place_of(cluster, node, group, one),
        is_rehearsal: true,
        ..Candidate::default()
    });
    candidates.collect()
}
