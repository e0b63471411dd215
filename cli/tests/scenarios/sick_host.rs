//! A node that is short of memory, descriptors or threads, or has a process stuck in the kernel.

use crate::namespace::run_in_namespace;
use crate::shortage::{self, RAISED_OOM_ADJUSTMENT, TaskLimit, oom_adjustment, status_kib};
use crate::world::{World, until, use_default_profile};
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::fs;

const DENIAL: &str = "a cannot lock its memory";

fn check(world: &World) -> String {
    world.run_line("a", "cluster check").document.to_string()
}

#[test]
fn owner_and_member_lock_their_code() {
    if !shortage::may_lock_memory() {
        return;
    }
    let world = World::cluster(&["a", "b"]);
    for host in ["a", "b"] {
        shortage::assert_code_is_locked(world.service(host).unwrap(), "/qctl");
    }
    assert!(!check(&world).contains(DENIAL));
}

#[test]
fn unprivileged_node_works_and_is_reported() {
    run_in_namespace("sick_host::unprivileged_node_works_and_is_reported", || {
        setrlimit(Resource::RLIMIT_MEMLOCK, 0, 0).unwrap();
        let may_lower = shortage::may_lower_oom_adjustment();
        fs::write(
            "/proc/self/oom_score_adj",
            RAISED_OOM_ADJUSTMENT.to_string(),
        )
        .unwrap();
        let world = World::with_networks(&["a"]);
        world.create_workload("a", "web").done();
        let instance = world.wait_for_active_instance("web");
        let findings = check(&world);
        assert!(findings.contains(DENIAL), "{findings}");
        // Root of a user namespace must not even try, or a higher limit would fail later mappings.
        assert!(findings.contains("requires CAP_IPC_LOCK"), "{findings}");
        let command = Pid::from_raw(instance.split_once(' ').unwrap().1.parse().unwrap());
        assert_eq!(oom_adjustment(command), RAISED_OOM_ADJUSTMENT);
        assert!(!may_lower || oom_adjustment(world.service("a").unwrap()) == 0);
    });
}

#[test]
fn service_without_threads_fails_only_the_requests_that_need_one() {
    let world = World::cluster(&["a"]);
    let service = world.service("a").unwrap();
    let Some(limit) = TaskLimit::new(service, 0) else {
        return;
    };
    let refusal = world.run_line("a", "events -n 1").document.to_string();
    assert!(refusal.contains("cannot start a thread"), "{refusal}");
    world.run_line("a", "config set apps/key=1").done();
    drop(limit);
    assert_eq!(world.service("a"), Some(service));
    world.wait_for_event("a", "");
}

#[test]
fn service_without_free_descriptors_freezes_for_a_hung_monitor() {
    // This test is about the timing of the freeze.
    use_default_profile();
    let mut world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    world.wait_for_active_instance("web");
    let service = world.service("a").unwrap();
    // A limit applies to descriptor numbers. Below the spares it would make them useless, which no
    // real shortage does. The spares are the only long run of event descriptors.
    let is_event = |number: u32| {
        let target = fs::read_link(format!("/proc/{service}/fd/{number}"));
        target.is_ok_and(|target| target.ends_with("anon_inode:[eventfd]"))
    };
    let above_spares = (4..1024).rfind(|end| (end - 4..*end).all(is_event));
    world.signal_monitors_and_keepers("a", Signal::SIGSTOP);
    world.stop_disk();
    until("the service to freeze the group", || {
        let events = fs::read_to_string(world.file("a/state/events")).unwrap();
        let is_frozen = events.contains("the service froze web.service\"");
        shortage::exhaust_descriptors(service, above_spares.unwrap());
        is_frozen.then_some(())
    });
}

#[test]
fn readers_of_old_events_do_not_load_the_whole_journal() {
    const READERS: u64 = 8;
    let world = World::cluster(&["a"]);
    world.kill_service("a");
    let stored = fs::read_to_string(world.file("a/state/events")).unwrap();
    let mut event: serde_json::Value =
        serde_json::from_str(stored.lines().next().unwrap()).unwrap();
    event["text"] = "x".repeat(4000).into();
    for (file, numbers) in [("events.last", 1..900), ("events", 900..1800)] {
        let lines = numbers.map(|number| {
            event["number"] = number.into();
            event.to_string() + "\n"
        });
        fs::write(world.file("a/state").join(file), lines.collect::<String>()).unwrap();
    }
    world.run_line("a", "cluster start").done();
    let service = world.service("a").unwrap();
    // One case has a short answer. In the other, the client stops reading a long one.
    for after in [1798, 0] {
        let before = status_kib(service, "RssAnon:");
        let arguments = ["events", "--follow", "--after", &after.to_string()];
        let mut readers: Vec<_> = (0..READERS).map(|_| world.watch("a", &arguments)).collect();
        for reader in &mut readers {
            assert_eq!(reader.next()["number"], after + 1);
        }
        let each = status_kib(service, "RssAnon:").saturating_sub(before) / READERS;
        assert!(each < 3000, "{each} KiB for each reader after {after}");
    }
}

#[test]
fn command_that_leaves_a_stuck_process_fails_over_instead_of_seeming_frozen() {
    let folder = crate::folder::Folder::new();
    let Some(hung) = shortage::mount_hung_file_system(&folder.file("hung")) else {
        return;
    };
    // Unmount before the world waits for its processes, also after a panic.
    let (world, hung) = (World::cluster(&["a", "b"]), hung);
    let script = format!(
        "cd {}; [ $QCTL_NODE = a ] || {{ touch moved; exec sleep 1000; }}; \
         cat {}/file & until [ -e fail ]; do sleep 0.05; done; exit 1",
        world.file("a").display(),
        hung.mount_point().display(),
    );
    let create = [
        "group", "create", "web", "--prefer", "a", "--", "sh", "-c", &script,
    ];
    world.run("a", &create).done();
    hung.wait_for_request();
    fs::write(world.file("a/fail"), "").unwrap();
    until("the group to move", || {
        world.file("a/moved").exists().then_some(())
    });
    world.wait_for_event("a", "stuck in the kernel");
}
