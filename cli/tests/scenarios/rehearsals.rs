//! Clusters in which a takeover would fail, although every node responds.

use crate::fixtures::admission::{ANY_PORT, create_line, words};
use crate::fixtures::checking::findings_about;
use crate::world::{Target, World, until, use_default_profile};
use serde_json::Value;
use std::time::Duration;
use test_support::cable::Cable;

/// The most bytes that pass a switch port without jumbo frames.
const SMALL_BYTES: usize = 1500;

/// Founds a cluster on the disk `for_a`, with a group on `a`. The node `b` uses the name `for_b`.
fn cluster(world: &mut World, for_a: &str, for_b: &str) {
    for_a.clone_into(&mut world.disk);
    world.create("a", "alpha").done();
    world.create_workload("a", "web").done();
    let options = [
        format!("--address={}", world.address("b")),
        format!("--disk={for_b}"),
    ];
    world
        .join_with_addresses("b", "b", &world.invite("a", &[]), &options)
        .done();
}

/// Returns a cable to the world's disk, and the disk's name through it.
fn cable(world: &World) -> (Cable, String) {
    let portal = world.disk.split('/').nth(2).unwrap();
    let cable = Cable::to(portal.parse().unwrap()).unwrap();
    let name = world.disk.replace(portal, &cable.address.to_string());
    (cable, name)
}

fn until_check_objects(world: &World, cause: &str, cure: &str) {
    until(cause, || {
        let check = world.run_line("b", "cluster check");
        let has = |one: &Value, field: &str, words| {
            one[field].as_str().is_some_and(|it| it.contains(words))
        };
        let mut findings = findings_about(&check, "disk").into_iter();
        findings
            .any(|one| one["good"] == false && has(one, "text", cause) && has(one, "next", cure))
            .then_some(())
    });
}

/// Waits until both nodes name the cause and forecast no failover, while the group runs.
fn until_reported(world: &World, cause: &str) {
    for host in ["a", "b"] {
        let status = until(cause, || {
            // The forecast can change just after the condition appears, so read the status last.
            let plan = world.text(host, "plan node-fails a");
            let plan = Vec::from_iter(plan.split_whitespace()).join(" ");
            let status = world.run_line(host, "status");
            let mut conditions = status.document["conditions"].as_array()?.iter();
            let is_it =
                |one: &Value| one["kind"] == "takeover-fails" && one["details"]["cause"] == cause;
            (conditions.any(is_it) && plan.contains("would fail to take over")).then_some(status)
        });
        assert_eq!(status.code, 36);
        let web = &status.document["groups"][0];
        assert_eq!(
            (&web["state"], &web["next"]),
            (&"online".into(), &Value::Null)
        );
    }
}

#[test]
fn check_rehearses_and_lists_what_is_unproven() {
    let world = World::cluster(&["a", "b"]);
    until("a rehearsal", || {
        let check = world.run_line("b", "cluster check");
        let findings = format!("{:?}", findings_about(&check, "disk"));
        let wanted = [
            "rehearsed on b; a reservation change takes",
            "unproven: aborting",
        ];
        wanted
            .iter()
            .all(|words| findings.contains(words))
            .then_some(())
    });
}

#[test]
fn check_lists_every_step_as_unproven_under_scsi2() {
    let world = World::new();
    let create = create_line(&world, &[&world.disk]) + " --mode scsi2";
    world.run("a", &words(&create)).done();
    world.join("b", "b", &world.invite("a", &[])).done();
    let check = world.run_line("a", "cluster check");
    let findings = format!("{:?}", findings_about(&check, "disk"));
    assert!(
        findings.contains("unproven: reading the reservation, "),
        "{findings}"
    );
    assert!(!findings.contains("rehearsed"), "{findings}");
}

#[test]
fn a_standby_that_loses_large_requests_is_reported_until_the_repair() {
    let mut world = World::new();
    let (direct, (cable, name)) = (world.disk.clone(), cable(&world));
    cluster(&mut world, &direct, &name);
    cable.hold_back(|is_reply, bytes| {
        (!is_reply && bytes.len() > SMALL_BYTES).then_some(Duration::MAX)
    });
    until_check_objects(&world, "gets no response", "MTU");
    until_reported(&world, "large-transfers");
    cable.hold_back(|_, _| None);
    world.until_healthy("a");
}

#[test]
fn a_standby_that_loses_large_replies_is_reported_and_still_tries() {
    let mut world = World::new();
    let (direct, (cable, name)) = (world.disk.clone(), cable(&world));
    cluster(&mut world, &direct, &name);
    cable.hold_back(|is_reply, bytes| {
        (is_reply && bytes.len() > SMALL_BYTES).then_some(Duration::MAX)
    });
    until_reported(&world, "large-transfers");
    cable.hold_back(|_, _| None);
    world.kill_host("a");
    until("the failover", || {
        let status = world.run_line("b", "status").document;
        (status["owner"] == "b" && status["groups"][0]["node"] == "b").then_some(())
    });
}

#[test]
fn the_cause_stays_visible_while_the_takeover_fails() {
    let mut world = World::new();
    let (direct, (cable, name)) = (world.disk.clone(), cable(&world));
    cluster(&mut world, &direct, &name);
    cable.hold_back(|is_reply, bytes| {
        (bytes.len() > SMALL_BYTES && is_reply).then_some(Duration::MAX)
    });
    until_reported(&world, "large-transfers");
    world.kill_host("a");
    until("the cure as a next step", || {
        let status = world.text("b", "status");
        status.contains("on b: set the same MTU").then_some(())
    });
}

#[test]
fn two_nodes_on_one_nexus_are_reported() {
    let mut world = World::new();
    let name = format!("emu:{}?nexus=host", world.file("shared").display());
    cluster(&mut world, &name, &name);
    until_check_objects(&world, "share one nexus", "different hosts");
    until_reported(&world, "shared-nexus");
}

#[test]
fn changes_that_become_slow_are_reported_with_a_profile_that_cures_them() {
    // The disk must be too slow for the profile.
    use_default_profile();
    let mut world = World::new();
    let (cable, name) = cable(&world);
    cluster(&mut world, &name, &name);
    cable.hold_back(|is_reply, pdu| {
        // The opcodes of a SCSI Command PDU and of PERSISTENT RESERVE OUT.
        let is_change = !is_reply && pdu.len() >= 48 && pdu[0] & 0x3f == 0x01 && pdu[32] == 0x5f;
        is_change.then_some(Duration::from_millis(200))
    });
    until_check_objects(
        &world,
        "a reservation change takes longer",
        "profile=medium",
    );
    until_reported(&world, "slow-changes");
    world
        .run_line("a", "cluster set profile=medium --yes")
        .done();
    world.until_healthy("a");
}

#[test]
fn a_new_disk_with_slow_changes_is_refused_with_a_profile_that_fits() {
    // The disk must be too slow for the profile.
    use_default_profile();
    let world = World::new();
    let slow = Target::serve_with(&world.file("slow"), ANY_PORT, &["--behaviour=slow-changes"]);
    let refusal = |line: &str| {
        let refused = world.run_line("a", line);
        assert_ne!(refused.code, 0);
        let text = refused.document.to_string();
        assert!(text.contains("for a reservation change"), "{text}");
        text
    };
    assert!(refusal(&create_line(&world, &[&slow.disk])).contains("--profile medium"));
    world.create("a", "alpha").done();
    assert!(refusal(&format!("cluster disk {} --yes", slow.disk)).contains("set profile=medium"));
}
