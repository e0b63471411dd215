//! A cluster is not healthy while one of its probes hangs.

mod hangs;
mod scenes;

use crate::folder::Folder;
use crate::namespace::shell;
use crate::world::{World, use_default_profile};
use hangs::{FrozenThread, HungMount};
use nix::sched::{CloneFlags, unshare};
use quorum_core::conditions::{Expiry, Probe};
use scenes::Hang;
use serde_json::Value;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, thread};

/// The waits here outlast the probes' limits, so they poll rarely.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_mins(3);

/// The longest limit that the ordinary suite waits for.
const SHORT_LIMIT: Duration = Duration::from_secs(20);

/// Gives this thread its own network and mounts. Returns whether that is permitted.
fn isolate() -> bool {
    let is_isolated = unshare(CloneFlags::CLONE_NEWNET).is_ok();
    if is_isolated {
        crate::fixtures::mount::unshare_mounts();
        shell("ip link set lo up");
    }
    is_isolated
}

fn until_status(world: &World, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let began = Instant::now();
    loop {
        let status = world.run_line("a", "status").document;
        if holds(&status) {
            return status;
        }
        assert!(began.elapsed() < TIMEOUT, "no {what}: {status}");
        thread::sleep(POLL_INTERVAL);
    }
}

fn until_healthy(world: &World) -> Value {
    until_status(world, "health", |status| status["healthy"] == true)
}

fn conditions(status: &Value) -> impl Iterator<Item = &Value> {
    status["conditions"].as_array().into_iter().flatten()
}

/// Waits for the condition that the probe declares. No other probe may be overdue then.
fn until_overdue(world: &World, probe: Probe) {
    let declared = probe.declaration();
    let is_reported = |one: &Value| {
        one["kind"] == declared.kind.name()
            && match declared.expiry {
                Expiry::Fails => one["status"] == "true",
                Expiry::Unknown | Expiry::TriedLast => {
                    one["status"] == "unknown" && one["details"]["probe"] == declared.name
                }
            }
    };
    let status = until_status(world, declared.name, |status| {
        conditions(status).any(is_reported)
    });
    assert_eq!(status["healthy"], false);
    let mut overdue = conditions(&status).filter_map(|one| one["details"]["probe"].as_str());
    assert!(overdue.all(|name| name == declared.name), "{status}");
}

fn hang_and_release(probe: Probe, world: &World, hang: Hang) {
    until_healthy(world);
    let _restarted = match hang {
        Hang::Thread(host, name) => {
            let _frozen = FrozenThread::new(world, host, name);
            until_overdue(world, probe);
            None
        }
        Hang::Program { rerun } => {
            fs::write(world.file("hang"), "").unwrap();
            rerun(world);
            until_overdue(world, probe);
            fs::remove_file(world.file("hang")).unwrap();
            rerun(world);
            None
        }
        Hang::Sender => {
            let _frozen = FrozenThread::new(world, "c", "qctl-records");
            world.kill_service("b");
            let service = world.serve("b");
            until_overdue(world, probe);
            Some(service)
        }
    };
    until_healthy(world);
}

/// Each probe gets its own cluster. They are created one at a time, and then wait together.
fn hang_each(is_selected: impl Fn(&Probe) -> bool) {
    if hangs::own_freezer().is_none() || !isolate() {
        return test_support::skip("it needs root and the freezer of cgroup 1");
    }
    let mut probes = Vec::from_iter(Probe::ALL.iter().copied().filter(is_selected));
    probes.sort_by_key(|probe| std::cmp::Reverse(probe.limit()));
    let turns = Mutex::new(probes.iter().copied());
    let test_next = || {
        assert!(isolate());
        // This test is about the limits of the probes, and creates many clusters in turn.
        use_default_profile();
        let mut turn = turns.lock().unwrap_or_else(PoisonError::into_inner);
        let probe = turn.next().unwrap();
        let scene = scenes::create(probe);
        drop(turn);
        if let Some((world, hang)) = scene {
            hang_and_release(probe, &world, hang);
        }
    };
    thread::scope(|scope| {
        for _ in &probes {
            scope.spawn(test_next);
        }
    });
}

#[test]
fn health_ends_while_a_probe_with_a_short_limit_hangs() {
    hang_each(|probe| probe.limit() <= SHORT_LIMIT);
}

#[test]
#[ignore = "it runs many clusters for over a minute; .ci/long includes it"]
fn health_ends_while_any_other_probe_hangs() {
    hang_each(|probe| probe.limit() > SHORT_LIMIT);
}

#[test]
fn a_hung_mount_hides_no_other_prerequisite() {
    if !isolate() {
        return test_support::skip("it needs root");
    }
    let world = World::cluster(&["a", "b"]);
    let local = Folder::new();
    let (share, settings) = (world.file("share"), local.file("web.env"));
    fs::create_dir_all(share.join("mail")).unwrap();
    fs::write(&settings, "").unwrap();
    let on_share =
        (0..10).map(|number| format!("mail{number} --directory {}/mail", share.display()));
    for options in on_share.chain([format!("web --env-file {}", settings.display())]) {
        let line = format!("group create {options} --prefer a -- sleep 1000");
        world.run_line("a", &line).done();
    }
    until_healthy(&world);
    let Some(mount) = HungMount::new(share) else {
        return test_support::skip("it needs FUSE");
    };
    fs::remove_file(&settings).unwrap();
    let status = until_status(&world, "report of all groups", |status| {
        let problems = status["problems"].to_string();
        problems
            .matches("b cannot check the prerequisites of mail")
            .count()
            == 10
            && problems.contains("web has nowhere to go")
    });
    let mail = &status["groups"][0];
    assert!(
        mail["state"] == "online" && mail["node"] == "a" && mail["next"] == "b",
        "{mail}"
    );
    assert!(!status.to_string().contains("prerequisites of web"));
    let tasks = fs::read_dir(format!("/proc/{}/task", world.service("b").unwrap())).unwrap();
    let names = tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok());
    let threads = names.filter(|name| name == "prerequisites\n").count();
    assert!((8..=9).contains(&threads), "{threads}");

    drop(mount);
    fs::write(&settings, "").unwrap();
    until_healthy(&world);
}
