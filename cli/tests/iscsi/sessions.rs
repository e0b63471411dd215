//! No program on a host ends the iSCSI session of an arbiter that is running there.
//!
//! A URL with `?session=0` has the nexus and the lock of version 0.1.5.

use super::ways::Empty;
use super::world::{Disk, Kind, RunningProcess, until};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use quorum::election::{Election, ErrorKind};

/// With the times of `default`, a busy machine makes commands time out, which counts as trouble.
const TIMES: &[&str] = &["--profile=medium"];

fn start_owner(disk: &Disk, url: &str, host: u8) -> RunningProcess {
    let mut owner = disk.arbitrate_at(url, host, "pr", TIMES);
    owner.until("owner");
    owner
}

/// Stops an owner, whose last commands would reveal a lost session.
fn assert_undisturbed(mut owner: RunningProcess) {
    owner.signal(Signal::SIGTERM);
    assert_eq!(owner.until("stopped")["reason"], "released");
    let is_disturbance = |event: &&serde_json::Value| {
        ["trouble", "attention"]
            .map(Some)
            .contains(&event["event"].as_str())
    };
    let term = owner.seen.iter().skip_while(|it| it["event"] != "owner");
    assert_eq!(term.filter(is_disturbance).count(), 0, "{:#?}", owner.seen);
    assert_eq!(owner.wait_for_exit().0, Some(0));
}

fn assert_refused(mut second: RunningProcess, reason: &str) {
    let (code, printed) = second.wait_for_exit();
    assert_eq!(code, Some(24), "{printed}");
    assert!(printed.contains(reason), "{printed}");
}

fn start_twice(kind: Kind, host: u8) {
    let numbered = "?session=0";
    for (first, second) in [
        ("", ""),
        (numbered, numbered),
        (numbered, ""),
        ("", numbered),
    ] {
        retry_if_late(|| {
            let disk = Disk::new(kind);
            let owner = start_owner(&disk, &format!("{}{first}", disk.url), host);
            let url = format!("{}{second}", disk.url);
            assert_refused(
                disk.arbitrate_at(&url, host, "pr", TIMES),
                "already arbitrating",
            );
            assert_undisturbed(owner);
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_second_start_is_refused_before_it_logs_in() {
    start_twice(Kind::Ours, 1);
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_a_second_start_is_refused_before_it_logs_in() {
    start_twice(Kind::Tgt, 11);
}

#[test]
fn a_second_start_through_another_name_of_the_portal_is_refused() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        let owner = start_owner(&disk, &disk.url, 1);
        let alias = disk.url.replace("127.0.0.1", "localhost");
        assert_refused(
            disk.arbitrate_at(&alias, 1, "pr", TIMES),
            "already arbitrating",
        );
        assert_undisturbed(owner);
    });
}

#[test]
fn a_second_campaign_on_the_leaders_host_is_refused_before_it_logs_in() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        let election = Election::builder(&disk.url, "jobs", 1)
            .access(scsi::Access::new().initiator("iqn.2026-01.test:host-1"))
            .create_log_if_blank();
        let election = election.open::<Empty>().unwrap();
        let owner = start_owner(&disk, &disk.url, 1);
        let refusal = election.campaign().wait().err().unwrap();
        assert_eq!(refusal.kind(), ErrorKind::InUse, "{refusal}");
        assert_undisturbed(owner);
    });
}

#[test]
fn the_key_of_the_former_session_is_replaced_by_a_challenge() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        let mut former = start_owner(&disk, &format!("{}?session=0", disk.url), 1);
        former.signal(Signal::SIGKILL);
        former.wait_for_exit();
        let mut next = start_owner(&disk, &disk.url, 1);
        assert_eq!(next.count("waiting"), 1, "{:#?}", next.seen);
        assert_eq!(next.count("taking"), 1, "{:#?}", next.seen);
        until("the old key to be gone", || {
            let (_, status, _) = disk.hosts.run(2, &["disk", "pr", "status", &disk.url]);
            (status["state"]["registrations"].as_array()?.len() == 1).then_some(())
        });

        // The new session is the same nexus at each start, so this needs no challenge.
        next.signal(Signal::SIGKILL);
        next.wait_for_exit();
        assert_eq!(start_owner(&disk, &disk.url, 1).count("taking"), 0);
    });
}

fn second_lun(disk: &Disk) -> String {
    format!("{}2", disk.url.strip_suffix('1').unwrap())
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_two_luns_are_arbitrated_side_by_side() {
    for session in ["", "?session=0", "?session=2"] {
        retry_if_late(|| {
            let disk = Disk::new(Kind::Tgt);
            let first = start_owner(&disk, &format!("{}{session}", disk.url), 12);
            let second = start_owner(&disk, &second_lun(&disk), 12);
            assert_undisturbed(first);
            assert_undisturbed(second);
        });
    }
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_one_session_number_for_two_luns_is_refused() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Tgt);
        let owner = start_owner(&disk, &format!("{}?session=7", disk.url), 13);
        let url = format!("{}?session=7", second_lun(&disk));
        assert_refused(disk.arbitrate_at(&url, 13, "pr", &[]), "remove ?session=");
        assert_undisturbed(owner);
    });
}
