//! A quorum disk that becomes too slow for the cluster's profile.

use crate::fixtures::checking::findings_about;
use crate::world::{World, until, use_default_profile};
use std::time::Duration;
use test_support::cable::Cable;

#[test]
fn a_slow_disk_is_named_without_an_owner_and_forgotten_when_it_recovers() {
    // The disk must be too slow for the profile.
    use_default_profile();
    let mut world = World::new();
    let portal = world.disk.split('/').nth(2).unwrap().to_owned();
    let cable = Cable::to(portal.parse().unwrap()).unwrap();
    world.disk = world.disk.replace(&portal, &cable.address.to_string());
    world.create("a", "alpha").done();
    world.create_workload("a", "web").done();
    let remedy = "qctl cluster set profile=medium";

    cable.delay_replies(Duration::from_millis(200));
    let slow = until("the slow disk to be reported", || {
        let status = world.run("a", &["status"]).document;
        let mut conditions = status["conditions"].as_array()?.iter();
        let slow = conditions.find(|one| one["kind"] == "disk-slow")?;
        let is_settled = slow["details"]["suggested_profile"] == "medium";
        (is_settled && status["owner"].is_null()).then(|| slow.clone())
    });
    assert!(
        slow["details"]["round_trip_ms"].as_u64() >= Some(200),
        "{slow}"
    );
    assert_eq!(slow["details"]["limit_ms"], 77);
    for line in ["status", "why", "why web", "why disk"] {
        let page = world.text("a", line);
        let page = Vec::from_iter(page.split_whitespace()).join(" ");
        assert!(
            page.contains("too slow") && page.contains(remedy),
            "{line}: {page}"
        );
        assert!(!page.contains("cluster recover"), "{line}: {page}");
    }
    let check = world.run_line("a", "cluster check");
    assert_eq!(check.code, 36);
    let findings = format!("{:?}", findings_about(&check, "times"));
    assert!(findings.contains(remedy), "{findings}");

    cable.delay_replies(Duration::ZERO);
    world.until_healthy("a");
}
