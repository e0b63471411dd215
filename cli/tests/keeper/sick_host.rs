//! Freezing needs nothing that can run out, and a process that is stuck in the kernel is reported.

use super::template::template_of;
use super::world::{
    Service, World, cgroup_of, deadline_in_ms, distant_deadline, freezer_options, parent,
};
use crate::folder::Folder;
use crate::processes::{remove_guard, state, until};
use crate::shortage::{self, RAISED_OOM_ADJUSTMENT, TaskLimit, oom_adjustment, status_kib};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_core::Instant;
use quorum_resources::kinds::{Place, worker};
use quorum_resources::monitor::{ClientError, Refusal, State};

/// Starts a group of one process, and returns that process.
fn start_sleeper(world: &World, service: &Service, name: &str, deadline: Instant) -> i32 {
    template_of(world);
    service.start_group(&world.start_request(name, "echo $$ > $OUT; exec sleep 1000", deadline));
    world.wait_for_number_in_file(name)
}

pub(super) fn is_frozen(pid: i32) -> bool {
    state(pid) == Some('T') || cgroup_of(pid).is_some_and(|one| one.is_frozen())
}

#[test]
fn monitor_does_not_take_an_unreadable_mount_table_for_a_host_without_cgroups() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("it needs root");
    }
    let _namespace = test_support::lock_for_mount_namespace();
    let folder = Folder::new();
    let script = "mount -t tmpfs none /proc && exec \"$0\" \"$@\"";
    let ended = std::process::Command::new("unshare")
        .args(["--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_qctl")])
        .args([quorum_resources::monitor::ROLE, "--socket"])
        .arg(folder.file("monitor"))
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(
        !ended.status.success() && stderr.contains("/proc/self/mountinfo"),
        "{stderr}"
    );
}

#[test]
fn monitor_and_keeper_lock_their_code_but_not_unused_memory() {
    if !shortage::may_lock_memory() {
        return;
    }
    let world = World::new(&[]);
    let service = world.service();
    let command = start_sleeper(&world, &service, "web", distant_deadline());
    shortage::assert_code_is_locked(world.monitor_pid(), "/qctl");
    shortage::assert_code_is_locked(parent(command), "/libc");
    assert_eq!(status_kib(Pid::from_raw(command), "VmLck:"), 0);
    let before = status_kib(world.monitor_pid(), "RssAnon:");
    for number in 0..8 {
        start_sleeper(&world, &service, &format!("g{number}"), distant_deadline());
    }
    let each = (status_kib(world.monitor_pid(), "RssAnon:") - before) / 8;
    assert!(each < 1024, "{each} KiB for each group");
}

#[test]
fn monitor_and_keeper_are_protected_from_the_oom_killer_but_the_group_is_not() {
    if !shortage::may_lower_oom_adjustment() {
        return;
    }
    let world = World::after_shell_command(&format!(
        "echo {RAISED_OOM_ADJUSTMENT} > /proc/self/oom_score_adj"
    ));
    let command = start_sleeper(&world, &world.service(), "web", distant_deadline());
    assert!(oom_adjustment(world.monitor_pid()) <= 0);
    assert!(oom_adjustment(parent(command)) <= 0);
    assert_eq!(
        oom_adjustment(Pid::from_raw(command)),
        RAISED_OOM_ADJUSTMENT
    );
}

#[test]
fn monitor_without_free_descriptors_freezes_for_a_hung_keeper() {
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        let command = start_sleeper(&world, &service, "web", distant_deadline());
        kill(parent(command), Signal::SIGSTOP).unwrap();
        shortage::exhaust_descriptors(world.monitor_pid(), 0);
        service.client.freeze("web").unwrap();
        service.until("web", |state| state == State::Frozen);
        until("the command to freeze", || is_frozen(command).then_some(()));
        kill(parent(command), Signal::SIGKILL).unwrap();
    }
}

#[test]
fn keeper_without_free_descriptors_freezes_for_a_hung_monitor() {
    for options in freezer_options() {
        let world = World::new(options);
        let command = start_sleeper(&world, &world.service(), "web", deadline_in_ms(3000));
        remove_guard(world.monitor_pid(), || world.signal(Signal::SIGSTOP));
        if options.is_empty() {
            // A cgroup is frozen even if the spare descriptors are useless.
            shortage::limit_descriptors(parent(command), 3);
        } else {
            shortage::exhaust_descriptors(parent(command), 0);
        }
        until("the command to freeze", || is_frozen(command).then_some(()));
        shortage::limit_descriptors(parent(command), 64);
    }
}

#[test]
fn lack_of_threads_fails_one_start_and_no_other_group() {
    let world = World::new(&[]);
    let service = world.service();
    let bystander = start_sleeper(&world, &service, "web", distant_deadline());
    let template_limit = TaskLimit::new(template_of(&world), 0);
    for spare in [1, 0] {
        let Some(_limit) = TaskLimit::new(world.monitor_pid(), spare) else {
            return;
        };
        let started = service
            .client
            .start(&world.looping_start_request("mail", distant_deadline()));
        assert!(
            matches!(started, Err(ClientError::Refused(Refusal::System { .. }))),
            "{started:?}"
        );
    }
    drop(template_limit);
    assert_eq!(service.status("web").unwrap().processes, [bystander]);
    start_sleeper(&world, &service, "mail", distant_deadline());
}

#[test]
#[ignore = "slow"]
fn worker_whose_own_thread_is_stuck_becomes_a_leftover() {
    let _namespace = test_support::lock_for_mount_namespace();
    let folder = Folder::new();
    let Some(hung) = shortage::mount_hung_file_system(&folder.file("hung")) else {
        return;
    };
    let world = World::new(&[]);
    // Unmount before the world waits for its processes, also after a panic.
    let (hung, service) = (hung, world.service());
    let mut place = Place::default();
    place.kind = "program".into();
    place
        .parameters
        .insert("command".into(), "/bin/true".into());
    let mut start = world.start_request("web", "", distant_deadline());
    start.argv = vec![env!("CARGO_BIN_EXE_qctl").into(), worker::ROLE.into()];
    start.place = Some(place.clone());
    place.secrets = Some(hung.mount_point().join("secrets"));
    let charge = worker::Charge {
        place,
        quick_ms: 1000,
        thorough_ms: 1000,
        patience_ms: 2000,
        held: None,
    };
    start.environment.insert(
        worker::CHARGE.into(),
        serde_json::to_string(&charge).unwrap(),
    );
    service.start_group(&start);
    hung.wait_for_request();
    service.until("web", |state| state == State::LeftOver);
    let status = service.status("web").unwrap();
    assert_eq!(status.is_silent, Some(true));
    let why = status.why.unwrap();
    assert!(
        why.contains("no progress") && why.contains("stuck in the kernel"),
        "{why}"
    );
    drop(hung);
    service.until("web", |state| !state.is_there());
}
