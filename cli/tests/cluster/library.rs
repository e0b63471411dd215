//! Programs create and join a cluster through the library, and `qctl` operates it.

use crate::service_in_process;
use crate::world::{World, until};
use nix::unistd::{User, geteuid};
use quorum_arbiter::host::node_files::Places;
use quorum_core::arbitration::Mode;
use quorum_core::times::Profile;
use quorum_net::seat::Seat;
use quorum_service::membership::founding::{
    DiskError, Founding, FoundingError, LocalNode, Overwrite, Recovery, prepare_disk,
};
use scsi::disk::Options;
use std::fs::DirBuilder;
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::process::{Command, Stdio};
use test_support::KilledOnDrop;

/// The environment variable with the example program's arguments. This test binary re-executes
/// itself as that program.
const EXAMPLE_ARGUMENTS_ENV: &str = "QCTL_TEST_EXAMPLE";

#[test]
fn the_example_founds_a_cluster_joins_it_and_takes_over() {
    if let Ok(arguments) = std::env::var(EXAMPLE_ARGUMENTS_ENV) {
        service_in_process::run(&arguments.lines().collect::<Vec<_>>()).unwrap();
        return;
    }
    let world = World::new();
    let (a, b) = (world.address("a"), world.address("b"));
    let found = ["found", "a", &a, &disk(&world, "a"), "alpha"];
    let _first = start_daemon(&world, "a", &found, "");
    until("a to own the disk", || {
        (world.run("a", &["status"]).document["owner"] == "a").then_some(())
    });
    world.create_workload("a", "web").done();
    let join = ["join", "b", &b, &disk(&world, "b")];
    let _second = start_daemon(&world, "b", &join, &world.invite("a", &[]));
    world.until_healthy("b");
    assert!(world.wait_for_active_instance("web").starts_with("a "));

    let running = Recovery::new(&Places::under(&world.file("a")), None);
    assert!(matches!(running, Err(FoundingError::ServiceRuns)));

    world.kill_host("a");
    until("b to run the group", || {
        world
            .instances("web")
            .pop()?
            .starts_with("b ")
            .then_some(())
    });
}

/// The host program does not know the helper's role, so only `qctl` can find this objection.
#[test]
fn an_embedded_node_tests_permissions_with_qctl() {
    if !geteuid().is_root() || User::from_name("nobody").unwrap().is_none() {
        return test_support::skip("it needs root and the user nobody");
    }
    let world = World::new();
    let found = [
        "found",
        "a",
        &world.address("a"),
        &disk(&world, "a"),
        "alpha",
    ];
    let _node = start_daemon(&world, "a", &found, "");
    until("a to own the disk", || {
        (world.run("a", &["status"]).document["owner"] == "a").then_some(())
    });
    let private = world.file("private");
    DirBuilder::new().mode(0o700).create(&private).unwrap();
    world
        .run_line("a", "group create job --user nobody -- sleep 1000")
        .done();
    let change = format!("resource set job.service directory={private:?}");
    world
        .run_line("a", &change)
        .refused(107, "the user nobody cannot enter");
}

#[test]
fn founding_overwrites_neither_a_seat_nor_a_disk_in_use() {
    let world = World::new();
    let places = |host: &str| Places::under(&world.file(host));
    let begin = |host: &str, cluster: &str| {
        let node = LocalNode::new(host.to_owned(), vec![world.address(host).parse().unwrap()]);
        Founding::new(
            &places(host),
            cluster,
            Mode::Persistent,
            Profile::Default,
            node,
        )
    };
    let prepare = |founding: &Founding, overwrite| {
        let opened = scsi::disk::open(&disk(&world, "a"), &Options::default()).unwrap();
        prepare_disk(opened, founding.label(), overwrite, &mut |_, _| {})
    };
    let found = |founding: &Founding| match prepare(founding, Overwrite::Nothing) {
        Err(DiskError::InUse(found)) => found.join("; "),
        other => panic!("{other:?}"),
    };
    assert!(matches!(begin("a", "a/b"), Err(FoundingError::Invalid(_))));
    let alpha = begin("a", "alpha").unwrap();
    let log = prepare(&alpha, Overwrite::Nothing).unwrap();
    let seat = alpha.finish(&log).unwrap();
    assert_eq!(Seat::read(&places("a").state).unwrap(), Some(seat));
    let again = begin("a", "beta");
    assert!(matches!(again, Err(FoundingError::AlreadyNode(name)) if name == "alpha"));

    let beta = begin("b", "beta").unwrap();
    assert!(found(&beta).contains("quorum log"), "{}", found(&beta));
    prepare(&beta, Overwrite::Everything).unwrap();
    let register = ["disk", "pr", "register", &disk(&world, "c"), "--key", "0x1"];
    world.run("c", &register).done();
    assert!(found(&beta).contains("is registered"), "{}", found(&beta));
}

/// Returns the name of the emulated disk as seen from `host`.
fn disk(world: &World, host: &str) -> String {
    format!("emu:{}?nexus={host}", world.file("emulated").display())
}

/// Starts the example as a process.
fn start_daemon(world: &World, host: &str, arguments: &[&str], input: &str) -> KilledOnDrop {
    let directory = world.file(host);
    let qctl = Path::new(env!("CARGO_BIN_EXE_qctl"));
    let mut path = vec![qctl.parent().unwrap().to_owned()];
    path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap()));
    let arguments = [&[directory.to_str().unwrap()], arguments].concat();
    let mut process = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--nocapture"])
        .arg("library::the_example_founds_a_cluster_joins_it_and_takes_over")
        .env(EXAMPLE_ARGUMENTS_ENV, arguments.join("\n"))
        .env("PATH", std::env::join_paths(path).unwrap())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    writeln!(process.stdin.take().unwrap(), "{input}").unwrap();
    KilledOnDrop(process)
}
