//! Tests of when a group's disks are reserved. The file system is on a loop device, and `fence`
//! names an emulated disk. `tests/labs/rows/volumes` has real LUNs.

use crate::fixtures::data_disks::{is_reserved, lun};
use crate::fixtures::mount::{LoopDevice, create_files_group, loop_device, unshare_mounts};
use crate::world::{Target, World, until};
use quorum_core::data_disks::{Disk, Policy};
use quorum_resources::kinds::{GroupFence, in_parallel};
use std::time::Instant;

/// Creates the group `files` on node `b`.
fn create(world: &World) -> Option<LoopDevice> {
    let device = loop_device(world)?;
    let disk = format!("--disk={}:{}", device.0, world.file("srv").display());
    let fence = format!("--fence={}", lun(world));
    world
        .run(
            "a",
            &[
                "group",
                "create",
                "files",
                "--prefer=b",
                "--format=ext4",
                &disk,
                &fence,
            ],
        )
        .done();
    Some(device)
}

#[test]
fn the_disk_is_reserved_until_the_group_stops() {
    unshare_mounts();
    let world = World::cluster(&["a", "b"]);
    let Some(_device) = create(&world) else {
        return;
    };
    // The service restarts under the new name, and must still know its holdings.
    world.run("a", &["node", "set", "b", "name=c"]).done();
    world.wait_for_event("a", "the service on c has restarted");
    for verb in ["stop", "start", "stop"] {
        world.run("a", &["resource", verb, "files.disk"]).done();
    }
    assert!(is_reserved(&world));
    world.run("a", &["group", "stop", "files"]).done();
    until("a free disk", || (!is_reserved(&world)).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_lost_holder_keeps_the_disk_reserved_over_a_rename_and_a_delete() {
    unshare_mounts();
    let world = World::cluster(&["a", "b"]);
    let Some(_device) = create(&world) else {
        return;
    };
    // Both nodes share a kernel, so the lost one must not leave its mount behind.
    world.run("a", &["resource", "stop", "files.disk"]).done();
    world.kill_host("b");
    for command in [
        "group stop files",
        "group rename files docs",
        "resource start docs.disk --wait=0",
        "group start docs",
        "group delete docs --yes",
    ] {
        world.run("a", &Vec::from_iter(command.split(' '))).done();
        assert!(is_reserved(&world), "{command}");
    }
    world
        .run("a", &["group", "release", "docs", "--node=b", "--yes"])
        .done();
    until("a free disk", || (!is_reserved(&world)).then_some(()));
}

#[test]
fn a_running_group_that_gets_its_first_fence_is_fully_protected() {
    unshare_mounts();
    let world = World::cluster(&["a"]);
    let Some(_device) = create_files_group(&world, 8) else {
        return;
    };
    let run = |line: &str| world.run("a", &Vec::from_iter(line.split(' '))).done();
    // The file system stays online until its user has stopped.
    run("resource set files.service needs=disk");
    run(&format!("resource set files.disk fence={}", lun(&world)));
    until("a reserved disk", || is_reserved(&world).then_some(()));
    run("resource stop files.disk");
    assert!(is_reserved(&world));
}

#[test]
fn a_file_system_is_formatted_only_before_its_first_mount() {
    unshare_mounts();
    let world = World::cluster(&["a"]);
    let Some(device) = create_files_group(&world, 8) else {
        return;
    };
    world.wait_for_event("a", "files.disk has been mounted");
    world.run("a", &["group", "stop", "files"]).done();
    let blank = vec![0; 16 << 20];
    std::fs::write(&device.0, &blank).unwrap();
    world
        .run("a", &["group", "start", "files", "--wait=0"])
        .done();
    world.wait_for_event("a", "is empty, although this resource has been mounted");
    assert!(std::fs::read(&device.0).unwrap() == blank);
}

fn fence(name: String, assignment: &str) -> GroupFence {
    let disk = Disk {
        wwid: name.clone(),
        name,
        is_in_sysfs: false,
    };
    GroupFence::new("alpha", ("files", assignment.parse().unwrap()), &disk, None)
}

#[test]
fn any_node_can_release_a_disk_but_not_from_a_later_assignment() {
    let world = World::new();
    let on = |node, at| fence(lun(&world).replace("=hosts", &format!("={node}")), at);
    assert!(
        on("a", "1.7")
            .only_while(|| false)
            .take(&mut |_| {})
            .is_err()
    );
    on("a", "1.7").take(&mut |_| {}).unwrap();
    on("b", "1.6").release().unwrap();
    on("a", "1.7").verify().unwrap();
    on("b", "1.8").release().unwrap();
    assert!(!is_reserved(&world));
}

#[test]
#[ignore = "prints a measurement"]
#[expect(clippy::print_stdout, reason = "the times are its result")]
fn time_to_take_many_disks() {
    let world = World::new();
    let serve = |number| {
        Target::serve_with(
            &world.file(&format!("lun{number}")),
            "127.0.0.1:0",
            &["--fault=any:delay 5ms"],
        )
    };
    let targets = Vec::from_iter((0..32).map(serve));
    for (round, count) in [32, 32, 32, 32, 32, 32, 1, 1, 1, 1, 1]
        .into_iter()
        .enumerate()
    {
        // The first round reserves all disks, and each later one preempts the other host.
        let host = ["iqn.2026-01.test:a", "iqn.2026-01.test:b"][round % 2];
        let at = format!("1.{}", round + 1);
        let fences = Vec::from_iter(
            targets[..count]
                .iter()
                .map(|one| fence(one.disk.clone(), &at).with_initiator(host)),
        );
        let began = Instant::now();
        in_parallel(&fences, |one| one.inspect().unwrap());
        in_parallel(&fences, |one| one.take(&mut |_| {}).unwrap());
        println!("{count} disks: {:?}", began.elapsed());
    }
}

#[test]
#[ignore = "slow"]
fn a_data_disk_without_aptpl_needs_consent() {
    unshare_mounts();
    let world = World::cluster(&["a"]);
    let Some(device) = loop_device(&world) else {
        return;
    };
    let disk = format!("--disk={}:{}", device.0, world.file("srv").display());
    let fence = format!("--fence={}&behaviour=tgt", lun(&world));
    let created = world.run(
        "a",
        &["group", "create", "files", "--format=ext4", &disk, &fence],
    );
    let failure = created.document.to_string();
    assert!(
        created.code != 0 && failure.contains("accept_no_aptpl=yes"),
        "{failure}"
    );

    world
        .run_line("a", "group set files accept_no_aptpl=yes")
        .done();
    world.run_line("a", "group start files").done();
    world
        .run_line("a", "group set files accept_no_aptpl=no")
        .done();
    assert_eq!(
        world.run_line("a", "status").document["groups"][0]["state"],
        "online"
    );
    world.run_line("a", "group stop files").done();
}

/// A group cannot use `iscsi://`, so this checks the finding and the decision, without the driver.
#[test]
fn a_data_disk_whose_paths_disagree_is_refused_despite_any_consent() {
    unshare_mounts();
    let world = World::cluster(&["a"]);
    // Two gateways show the same WWID, and each has its own reservations.
    let [one, other] = [("one", "127.0.0.1:0"), ("other", "127.0.0.2:0")]
        .map(|(file, address)| Target::serve_with(&world.file(file), address, &["--serial=same"]));
    let portals = format!("{},{}", one.address(), other.address());
    let fence = fence(one.disk.replace(one.address(), &portals), "1.7");
    let gaps = fence.with_initiator("iqn.2026-01.test:a").take(&mut |_| {});
    let gaps = gaps.unwrap();
    let [gap] = &gaps[..] else {
        panic!("{gaps:?}");
    };
    assert!(gap.text.contains("could still write"), "{}", gap.text);

    let Some(device) = loop_device(&world) else {
        return;
    };
    let disk = format!("--disk={}:{}", device.0, world.file("srv").display());
    let line = format!("group create files --format=ext4 --accept-no-aptpl {disk}");
    let line = format!("{line} --fence={}", lun(&world));
    world.run_line("a", &line).done();
    world.run_line("a", "group stop files").done();
    world.until_stored("a");
    let replica = std::fs::read(world.file("a/state/database")).unwrap();
    let replica = quorum_service::base::store::read(&replica, None).unwrap();
    let views = replica.database().views();
    let policy = |lacks_aptpl| Policy::for_defect(views, &views.groups["files"], lacks_aptpl);
    assert_eq!(policy(true), Policy::Accept);
    assert_eq!(policy(gap.is_missing_aptpl), Policy::Refuse);
}
