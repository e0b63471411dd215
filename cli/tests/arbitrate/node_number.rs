//! A host whose default node number is taken, or that returns with another number while its nexus
//! still has the old key.

use super::world::{RunningProcess, World};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use std::process::{Command, Stdio};

/// Starts `qctl arbitrate` on the host of node 7, but as `node`.
fn start_as(world: &World, node: &str, options: &[&str]) -> RunningProcess {
    let usual = world.qctl(7, options);
    let arguments = usual.get_args().map(|it| it.to_str().unwrap());
    let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
    command
        .args(arguments.map(|it| it.replace("--node=7", &format!("--node={node}"))))
        .stdout(Stdio::piped());
    RunningProcess::spawn(command)
}

/// Leaves the key of node 7 on the disk, and returns the output of its host as node 9.
fn refusal_after_a_change(world: &World, options: &[&str]) -> String {
    let mut old = world.start(7, options, &[]);
    old.until("owner");
    old.signal(Signal::SIGKILL);
    old.wait_for_exit();
    let mut renumbered = start_as(world, "9", options);
    let (code, printed) = renumbered.wait_for_exit();
    assert_eq!(code, Some(5), "{printed}");
    printed
}

#[test]
fn refusal_names_the_old_number_with_which_the_host_gets_its_disk_back() {
    retry_if_late(|| {
        let world = World::new();
        let printed = refusal_after_a_change(&world, &[]);
        assert!(printed.contains("node 7, but this is node 9"), "{printed}");
        let (_, advice) = printed.split_once("--node ").unwrap();
        start_as(&world, advice.split_once('.').unwrap().0, &[]).until("owner");
    });
}

#[test]
fn new_number_works_once_another_host_has_taken_the_disk() {
    retry_if_late(|| {
        let (world, options) = (World::new(), ["--wait", "--log=disk"]);
        world.create_log("qctl");
        let printed = refusal_after_a_change(&world, &options);
        assert!(printed.contains("let another host take"), "{printed}");
        let mut other = world.start(2, &options, &["true"]);
        assert_eq!(other.wait_for_exit().0, Some(0));
        start_as(&world, "9", &options).until("owner");
    });
}

#[test]
fn a_host_whose_default_number_is_taken_stores_another() {
    retry_if_late(|| {
        let world = World::new();
        let start_unnumbered = || {
            let usual = world.qctl(7, &["--wait"]);
            let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
            command.args(usual.get_args().filter(|it| *it != "--node=7"));
            command.stdout(Stdio::piped());
            RunningProcess::spawn(command)
        };
        let own_and_stop = |mut qctl: RunningProcess| {
            let key = qctl.until("owner")["key"].as_str().unwrap().to_owned();
            qctl.signal(Signal::SIGTERM);
            assert_eq!(qctl.wait_for_exit().0, Some(0));
            u8::from_str_radix(&key[10..12], 16).unwrap()
        };
        let derived = own_and_stop(start_unnumbered());
        let mut rival = world.qctl(derived, &[]);
        let mut arguments = Vec::from_iter(rival.get_args().map(ToOwned::to_owned));
        *arguments.last_mut().unwrap() = world.disk(0).into();
        rival = Command::new(env!("CARGO_BIN_EXE_qctl"));
        rival.args(arguments).stdout(Stdio::piped());
        let mut rival = RunningProcess::spawn(rival);
        rival.until("held");

        let mut standby = start_unnumbered();
        standby.until("again");
        rival.signal(Signal::SIGTERM);
        let chosen = own_and_stop(standby);
        assert_ne!(chosen, derived);
        assert_eq!(own_and_stop(start_unnumbered()), chosen);
    });
}
