//! `qctl arbitrate` over iSCSI: take, defend, challenge, lose, wait, in both modes, on both
//! targets.

use super::world::{Disk, Kind, RunningProcess};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;

/// Runs `scenario` on this kind of target in each arbitration mode.
fn run_in_each_mode(kind: Kind, scenario: impl Fn(&Disk, &str)) {
    for mode in ["pr", "scsi2"] {
        retry_if_late(|| scenario(&Disk::new(kind), mode));
    }
}

fn start_owner(disk: &Disk, host: u8, mode: &str, options: &[&str]) -> RunningProcess {
    let mut owner = disk.arbitrate(host, mode, options);
    owner.until("owner");
    owner
}

/// One node takes the disk, defends it against a challenger and releases it. The next node then
/// takes it.
fn take_defend_release(disk: &Disk, mode: &str) {
    let mut first = start_owner(disk, 1, mode, &[]);
    let mut challenger = disk.arbitrate(2, mode, &[]);
    assert_eq!(
        challenger.wait_for_exit().0,
        Some(24),
        "{mode}: {:#?}",
        challenger.seen
    );
    first.signal(Signal::SIGTERM);
    assert_eq!(first.until("stopped")["reason"], "released");
    assert_eq!(first.wait_for_exit().0, Some(0), "{mode}");
    let mut next = start_owner(disk, 2, mode, &[]);
    next.signal(Signal::SIGTERM);
    assert_eq!(next.wait_for_exit().0, Some(0));
}

/// A waiting node takes the disk when the owner is killed.
fn wait_and_take_over(disk: &Disk, mode: &str) {
    let mut first = start_owner(disk, 1, mode, &[]);
    let mut second = disk.arbitrate(2, mode, &["--wait"]);
    second.until("waiting");
    assert_eq!(second.count("owner"), 0);
    first.signal(Signal::SIGKILL);
    second.until("owner");
    first.wait_for_exit();
    assert_eq!(second.count("owner"), 1, "{mode}");
}

/// A suspended owner resumes to find that another node has taken the disk.
fn lose_disk_while_suspended(disk: &Disk, mode: &str) {
    let mut first = start_owner(disk, 1, mode, &[]);
    first.signal(Signal::SIGSTOP);
    let mut second = disk.arbitrate(2, mode, &["--wait"]);
    second.until("owner");
    first.signal(Signal::SIGCONT);
    first.assert_exits_as_lost();
    second.signal(Signal::SIGTERM);
    assert_eq!(
        second.wait_for_exit().0,
        Some(0),
        "{mode}: {:#?}",
        second.seen
    );
}

/// The owner's host repeatedly inspects the disk while its arbiter runs.
fn inspect_while_owning(disk: &Disk, mode: &str) {
    let mut arbiter = start_owner(disk, 1, mode, &[]);
    let before = arbiter.seen.len();
    for _ in 0..5 {
        let (code, document, stderr) = disk.hosts.run(1, &["disk", "show", &disk.url]);
        // Under another nexus's SPC-2 reservation many commands conflict, which is acceptable.
        assert!(
            matches!(code, Some(0 | 24)),
            "{mode}: {code:?} {document} {stderr}"
        );
    }
    // The arbiter has emitted only `defended` events.
    assert_ne!(arbiter.count("owner"), 0);
    for value in &arbiter.seen[before..] {
        assert_eq!(value["event"], "defended", "{mode}: {value}");
    }
    arbiter.signal(Signal::SIGTERM);
    assert_eq!(arbiter.until("stopped")["reason"], "released", "{mode}");
    assert_eq!(arbiter.wait_for_exit().0, Some(0));
}

#[test]
#[ignore = "slow"]
fn owner_defends_and_releases() {
    run_in_each_mode(Kind::Ours, take_defend_release);
}

#[test]
#[ignore = "slow"]
fn waiting_node_takes_over_from_a_dead_owner() {
    run_in_each_mode(Kind::Ours, wait_and_take_over);
}

#[test]
fn suspended_owner_loses_the_disk() {
    run_in_each_mode(Kind::Ours, lose_disk_while_suspended);
}

#[test]
fn inspection_does_not_disturb_a_running_arbiter() {
    run_in_each_mode(Kind::Ours, inspect_while_owning);
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_owner_defends_and_releases() {
    run_in_each_mode(Kind::Tgt, take_defend_release);
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_waiting_node_takes_over_from_a_dead_owner() {
    run_in_each_mode(Kind::Tgt, wait_and_take_over);
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_suspended_owner_loses_the_disk() {
    run_in_each_mode(Kind::Tgt, lose_disk_while_suspended);
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_inspection_does_not_disturb_a_running_arbiter() {
    run_in_each_mode(Kind::Tgt, inspect_while_owning);
}
