//! Tests of volumes whose tools misbehave. The agents, the tools and `/sys/block` are imitations in
//! the test's own mount namespace, and each volume group is on the emulated disk of its name.

use crate::fixtures::data_disks::is_reserved;
use crate::fixtures::volumes::{AGENT, create, run, write};
use crate::world::{World, until};
use std::fs::{self};

fn until_problem(world: &World, words: &str) {
    until(words, || {
        let status = world.run("a", &["status"]).document;
        status["problems"].to_string().contains(words).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn hung_tools_make_the_cluster_degraded() {
    let Some(world) = create() else { return };
    write(&world, "hang", "");
    // A new service checks everything at once.
    world.kill_service("a");
    let _service = world.serve("a");
    until_problem(&world, "a cannot check its paths");
    until_problem(&world, "the disks of db hangs on a");
    fs::remove_file(world.file("hang")).unwrap();
    world.until_healthy("a");
}

#[test]
#[ignore = "slow"]
fn a_mapping_that_cannot_be_removed_keeps_its_disk_reserved() {
    let Some(world) = create() else { return };
    write(&world, "block/lv/slaves/map", "");
    write(&world, "block/lv/dm/name", "lun-data");
    write(&world, "block/lv/dm/uuid", "LVM-1");
    run(&world, "group stop db");
    until_problem(&world, "a cannot clean up after db: /dev/lv is in use");
    assert!(is_reserved(&world));
    fs::remove_dir_all(world.file("block/lv")).unwrap();
    until("a free disk", || (!is_reserved(&world)).then_some(()));
    run(&world, "group start db");
    world.until_healthy("a");
}

#[test]
#[ignore = "slow"]
fn a_held_group_keeps_the_disks_of_its_previous_settings() {
    let Some(world) = create() else { return };
    run(
        &world,
        "resource add db.top ocf:heartbeat:LVM-activate vgname=top --needs db.vg",
    );
    // The hold interrupts the restart, so the volume group `lun` stays active.
    write(&world, "hang", "");
    run(&world, "resource set db.vg vgname=other --wait=0");
    run(&world, "group hold db --wait=0");
    fs::remove_file(world.file("hang")).unwrap();
    world.wait_for_event("a", "db.top on a has stopped");
    until("a second inspection", || {
        (fs::read(world.file("other.scans")).ok()?.len() > 1).then_some(())
    });
    assert!(is_reserved(&world));
    run(&world, "group unhold db");
    until("a free disk", || (!is_reserved(&world)).then_some(()));
}

#[test]
#[ignore = "slow"]
fn an_agent_that_does_not_stop_is_reported_with_a_reason() {
    let Some(world) = create() else { return };
    write(&world, "hang", "");
    run(&world, "group stop db --wait=0");
    world.wait_for_event("a", "has not stopped cleanly: it was not fully cleaned up");
    assert!(is_reserved(&world));
    fs::remove_file(world.file("hang")).unwrap();
    until("a free disk", || (!is_reserved(&world)).then_some(()));
}

#[test]
fn a_disk_is_released_while_its_connection_still_exists() {
    let Some(world) = create() else { return };
    let agent = AGENT.replace("hang", "connected");
    let script = format!("#!/bin/sh\ncd {}\n{agent}\n", world.file("").display());
    write(&world, "ocf/resource.d/heartbeat/iscsi", &script);
    run(&world, "resource add db.san ocf:heartbeat:iscsi");
    run(&world, "resource set db.vg needs=san");
    assert!(is_reserved(&world));
    write(&world, "connected", "");
    run(&world, "group stop db --wait=0");
    until("a free disk", || (!is_reserved(&world)).then_some(()));
    fs::remove_file(world.file("connected")).unwrap();
    world.wait_for_event("a", "db.san on a has stopped");
}

fn add_standby(world: &World) {
    world.join("b", "b", &world.invite("a", &[])).done();
    world.until_healthy("a");
}

#[test]
#[ignore = "slow"]
fn a_name_that_leads_to_another_disk_is_refused_until_that_is_adopted() {
    let Some(world) = create() else { return };
    add_standby(&world);
    write(&world, "lun.disk", "stranger");
    // Starting a running group only checks it afresh.
    run(&world, "group start db");
    until_problem(&world, "b must not start db.vg");
    world
        .run("a", &["group", "move", "db", "b"])
        .refused(107, "instead of naa.");
    assert!(is_reserved(&world));

    // A restart in place follows no rehearsal, so the start itself must refuse.
    run(&world, "resource stop db.vg");
    run(&world, "resource start db.vg --wait=0");
    world.wait_for_event(
        "a",
        "db.vg on a has failed: the volume group lun leads to the disk",
    );
    run(&world, "group stop db");
    until("a free disk", || (!is_reserved(&world)).then_some(()));

    let event = world.wait_for_event("a", "To adopt a replacement");
    let (_, command) = event.split_once("To adopt a replacement: qctl ").unwrap();
    run(&world, command.split_inclusive("--yes").next().unwrap());
    run(&world, "group start db");
    world.until_healthy("a");
    assert!(!is_reserved(&world));
}

#[test]
#[ignore = "slow"]
fn a_doubt_degrades_the_cluster_and_the_start_is_still_tried() {
    let Some(world) = create() else { return };
    add_standby(&world);
    write(&world, "system-id", "a");
    run(&world, "group start db");
    until_problem(&world, "b may fail to start db.vg: lun has the system ID a");
    run(&world, "node pause a");
    world.wait_for_event("b", "db.vg on b is online");
}

#[test]
#[ignore = "slow"]
fn a_group_waits_for_a_late_disk() {
    let Some(world) = create() else { return };
    run(&world, "group stop db");
    write(&world, "lun.disk", "");
    run(&world, "group start db --wait=0");
    until("the reason for the wait", || {
        let why = world.run("a", &["why", "db"]).document.to_string();
        why.contains("no path to the disk").then_some(())
    });
    fs::remove_file(world.file("lun.disk")).unwrap();
    world.until_healthy("a");
    let keys = world.run("a", &["config", "list", "groups/db"]).done();
    assert!(!keys.to_string().contains("retries"), "{keys}");
}
