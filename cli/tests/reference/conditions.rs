//! The kinds of conditions, the probes that find them, and what each resource type needs.

use quorum_core::conditions::{Expiry, Kind, Need, Probe};
use quorum_core::kinds::TypeNeeds;
use test_support::docs::{assert_generated, table};

#[test]
fn every_kind_is_listed() {
    let rows = Kind::ALL.iter().map(|kind| {
        let one = kind.declaration();
        let need = match one.need {
            Need::Running => "running",
            Need::Takeover => "taking over",
        };
        let name = format!("`{}`", one.name);
        [
            name.as_str(),
            one.requirement,
            need,
            one.severity.name(),
            one.part,
        ]
        .map(str::to_owned)
    });
    let head = ["kind", "reported unless", "needed for", "at worst", "part"];
    assert_generated("conditions.md", "kinds", &table(head, rows));
}

#[test]
fn the_needs_of_every_type_are_listed() {
    let rows = quorum_core::kinds::ALL.iter().map(|facts| {
        let needs = TypeNeeds::of(facts);
        let probes = Vec::from_iter(needs.probes.iter().map(|one| format!("`{}`", one.name())));
        [
            format!("`{}`", facts.name),
            needs.running.into(),
            needs.takeover.into(),
            probes.join(", "),
        ]
    });
    let head = ["type", "for running", "for taking over", "further probes"];
    assert_generated("requirements.md", "types", &table(head, rows));
}

#[test]
fn every_probe_is_listed() {
    let rows = Probe::ALL.iter().map(|probe| {
        let one = probe.declaration();
        let then = match one.expiry {
            Expiry::Unknown => "unknown",
            Expiry::TriedLast => "unknown; tried last",
            Expiry::Fails => "true",
        };
        [
            format!("`{}`", one.name),
            one.inspects.into(),
            format!("{} s", one.limit_s),
            format!("`{}` is {then}", one.kind.name()),
        ]
    });
    let head = ["probe", "inspects", "limit", "after the limit"];
    assert_generated("requirements.md", "probes", &table(head, rows));
}
