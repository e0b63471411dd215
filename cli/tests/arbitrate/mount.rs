//! `qctl arbitrate --mount`: a file system that only the owner mounts. The tests need root, a loop
//! device and mke2fs, and report a skip otherwise.

use super::world::{RunningProcess, World, depose_owner, is_alive, until, until_dead};
use crate::lateness::retry_if_late;
use crate::processes::remove_guard;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use test_support::KilledOnDrop;
use test_support::assert_safe;

/// A loop device with ext4 on it, and a place to mount it.
struct Volume {
    device: String,
    target: PathBuf,
    /// Keeps other tests from creating a mount namespace, which would inherit this mount.
    _mount_lock: File,
}

impl Volume {
    fn new(world: &World) -> Option<Self> {
        let run = |program: &str, arguments: &[&str]| {
            let output = Command::new(program).args(arguments).output().ok()?;
            let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
            output.status.success().then_some(printed)
        };
        let mount_lock = test_support::lock_for_mounting();
        let (file, target) = (world.file("image"), world.file("mnt"));
        std::fs::create_dir(&target).unwrap();
        File::create(&file).ok()?.set_len(16 << 20).ok()?;
        run("mke2fs", &["-q", "-t", "ext4", file.to_str()?])?;
        Some(Self {
            device: run("losetup", &["--find", "--show", file.to_str()?])?,
            target,
            _mount_lock: mount_lock,
        })
    }

    fn mount_option(&self) -> String {
        format!("--mount={}:{}", self.device, self.target.display())
    }

    /// Starts `qctl` with this volume, which the emulated disk does not protect.
    fn arbitrate(&self, world: &World, options: &[&str], command: &[&str]) -> RunningProcess {
        let mount = [&self.mount_option(), "--accept-unfenced-mount"];
        world.start(1, &[&mount, options].concat(), command)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if is_mounted(&self.target) {
            let _gone = Command::new("umount").arg(&self.target).output();
        }
        let _gone = Command::new("losetup")
            .args(["--detach", &self.device])
            .output();
    }
}

/// Runs `scenario` with a new test environment and a new volume.
fn with_volume(scenario: impl Fn(&World, &Volume)) {
    retry_if_late(|| {
        let world = World::new();
        match Volume::new(&world) {
            Some(volume) => scenario(&world, &volume),
            None => test_support::skip("it needs root, a loop device and mke2fs"),
        }
    });
}

fn is_mounted(target: &Path) -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    mounts
        .lines()
        .any(|line| line.split(' ').nth(1) == target.to_str())
}

/// Starts an owner whose command writes in the mounted file system until it is stopped.
fn start(world: &World, volume: &Volume) -> RunningProcess {
    let line = format!(
        "while :; do date >> {}; sleep 0.05; done",
        volume.target.join("log").display()
    );
    let mut qctl = volume.arbitrate(world, &[], &["sh", "-c", &line]);
    assert_eq!(qctl.until("mounted")["kind"], "ext4");
    qctl.until("command-started");
    qctl
}

/// Starts an owner, stops it at once, and checks that it exits with the command's status.
fn start_and_stop(world: &World, volume: &Volume) {
    let mut qctl = start(world, volume);
    qctl.signal(Signal::SIGTERM);
    assert!(qctl.until("unmounted")["error"].is_null());
    assert_eq!(qctl.until("stopped")["reason"], "released");
    assert_eq!(qctl.wait_for_exit().0, Some(143));
    assert_safe!(!is_mounted(&volume.target), "it is still mounted");
}

#[test]
fn a_stop_mark_follows_a_complete_unmount() {
    with_volume(|world, volume| {
        let mut first = start(world, volume);
        let mut next = world.start(2, &["--wait"], &["true"]);
        first.until("removed");
        first.signal(Signal::SIGTERM);
        assert!(first.until("unmounted")["error"].is_null());
        let remark = first.until("remark");
        assert!(remark["text"].to_string().contains("stop mark"), "{remark}");
        assert_eq!(next.until("taking")["handed_over"], true);
    });
}

#[test]
fn the_service_stops_once_its_file_system_is_read_only() {
    with_volume(|world, volume| {
        let mut qctl = volume.arbitrate(world, &[], &["sleep", "600"]);
        qctl.until("command-started");
        until("a remount between two checks", || {
            let mut remount = Command::new("mount");
            remount.args(["-o", "remount,ro"]).arg(&volume.target);
            remount.output().unwrap().status.success().then_some(())
        });
        let (code, printed) = qctl.wait_for_exit();
        assert_eq!(code, Some(36), "{printed}");
        assert!(printed.contains("is no longer writable"), "{printed}");
        assert_safe!(!is_mounted(&volume.target), "it is still mounted");
    });
}

/// A process with a copy of every mount, as a container has.
struct Container(KilledOnDrop);

impl Container {
    fn start() -> Option<Self> {
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "--propagation=private", "sleep", "600"]);
        let mut container = Self(KilledOnDrop(unshare.spawn().ok()?));
        let process = &mut container.0;
        until("another namespace of mounts", || {
            let name = std::fs::read_to_string(format!("/proc/{}/comm", process.id())).ok()?;
            let over = process.try_wait().ok()?.is_some();
            (name.trim() == "sleep" || over).then_some(())
        });
        process.try_wait().ok()?.is_none().then_some(container)
    }
}

#[test]
#[ignore = "slow"]
fn owner_mounts_after_winning_and_unmounts_on_release_or_loss() {
    with_volume(|world, volume| {
        start_and_stop(world, volume);

        let mut qctl = start(world, volume);
        assert!(is_mounted(&volume.target));
        depose_owner(world);
        qctl.until("command-ended");
        assert_eq!(qctl.until("unmounted")["error"], Value::Null);
        assert_eq!(qctl.wait_for_exit().0, Some(106));
        assert_safe!(!is_mounted(&volume.target), "it is still mounted");

        let fsck = Command::new("e2fsck")
            .args(["-fn", &volume.device])
            .output()
            .unwrap();
        let journal_only = fsck.status.code().is_some_and(|code| code <= 1);
        assert!(journal_only, "{}", String::from_utf8_lossy(&fsck.stdout));
    });
}

#[test]
#[ignore = "slow"]
fn mount_in_another_namespace_blocks_release_and_names_the_process() {
    with_volume(|world, volume| {
        let mut qctl = start(world, volume);
        let Some(container) = Container::start() else {
            return test_support::skip("it needs a mount namespace");
        };
        let named = format!("process {} (sleep)", container.0.id());
        qctl.signal(Signal::SIGTERM);
        let error = qctl.until("unmounted")["error"].to_string();
        let (code, printed) = qctl.wait_for_exit();
        assert!(error.contains(&named), "{error}");
        assert_eq!(code, Some(112), "{printed}");
        assert!(printed.contains(&named), "{printed}");
        assert!(!printed.contains("released"), "{printed}");
        assert_eq!(world.registrations(), 1);
        drop(container);
        start_and_stop(world, volume);
        // That start has found the disk reserved, and so leaves it reserved.
        assert_eq!(world.registrations(), 1);
    });
}

#[test]
fn busy_file_system_is_shut_down_on_loss_and_blocks_contending() {
    with_volume(|world, volume| {
        let mut qctl = start(world, volume);
        let mut file = File::create(volume.target.join("open")).unwrap();
        depose_owner(world);
        let error = qctl.until("unmounted")["error"].to_string();
        let me = format!("process {} ", std::process::id());
        assert!(error.contains(&me), "{error}");
        assert_eq!(qctl.wait_for_exit().0, Some(106));
        assert_safe!(!is_mounted(&volume.target), "it is still mounted");
        let write = file.write_all(b"of an earlier term");
        assert_safe!(write.is_err(), "a write went through after the loss");
        assert_eq!(
            write.unwrap_err().raw_os_error(),
            Some(Errno::EIO as i32),
            "shut down"
        );

        let (code, printed) = volume.arbitrate(world, &[], &["true"]).wait_for_exit();
        assert_eq!(code, Some(107), "{printed}");
        assert!(printed.contains(&me), "{printed}");
        assert_eq!(world.registrations(), 0);
        drop(file);
        start_and_stop(world, volume);
    });
}

#[test]
#[ignore = "slow"]
fn manual_unmount_is_not_an_error() {
    with_volume(|world, volume| {
        let mut qctl = volume.arbitrate(world, &[], &["sleep", "600"]);
        qctl.until("command-started");
        let umount = Command::new("umount").arg(&volume.target).output().unwrap();
        assert!(umount.status.success(), "{umount:?}");
        qctl.signal(Signal::SIGTERM);
        assert!(qctl.until("unmounted")["error"].is_null());
        assert_eq!(qctl.until("stopped")["reason"], "released");
        assert_eq!(qctl.wait_for_exit().0, Some(143));
        assert_eq!(world.registrations(), 0);
    });
}

/// The arbiter releases the disk automatically while the file system is being mounted.
#[test]
#[ignore = "slow"]
fn watchdog_failure_leaves_nothing_mounted() {
    with_volume(|world, volume| {
        let options = ["--takeover=8s", "--watchdog=/dev/null"];
        let mut qctl = volume.arbitrate(world, &options, &["true"]);
        qctl.until("watchdog-failed");
        let (code, printed) = qctl.wait_for_exit();
        assert_eq!(code, Some(15), "{printed}");
        assert_safe!(!is_mounted(&volume.target), "{printed}");
        assert!(!printed.contains("command-started"));
        assert_eq!(world.registrations(), 0);
    });
}

/// `--again` shuts a busy file system down, which would discard what the command wrote last.
#[test]
#[ignore = "slow"]
fn hand_over_of_a_busy_file_system_keeps_unsynced_writes() {
    with_volume(|world, volume| {
        let mut owner = volume.arbitrate(world, &["--again"], &["sleep", "600"]);
        owner.until("command-started");
        let path = volume.target.join("last");
        let mut file = File::create(&path).unwrap();
        file.write_all(b"unsynced").unwrap();
        // This is the signal of `disk hand-over`, which would refuse without a second node.
        owner.signal(Signal::SIGUSR2);
        assert!(!owner.until("unmounted")["error"].is_null());
        until("the detached mount", || {
            (!is_mounted(&volume.target)).then_some(())
        });
        drop(file);
        owner.until("command-started");
        assert_eq!(std::fs::read(path).unwrap(), b"unsynced");
        owner.signal(Signal::SIGTERM);
        assert!(owner.until("unmounted")["error"].is_null());
    });
}

/// Starts an owner without a command, and so without a keeper that would shut its mount down.
fn start_idle(world: &World, volume: &Volume) -> RunningProcess {
    let mut qctl = volume.arbitrate(world, &[], &[]);
    qctl.until("mounted");
    qctl
}

/// Kills an owner, and waits until its keeper has exited. The mount stays.
fn kill_owner(mut qctl: RunningProcess, volume: &Volume) {
    qctl.signal(Signal::SIGKILL);
    assert_eq!(qctl.wait_for_exit().0, None);
    assert!(is_mounted(&volume.target));
}

/// Runs an arbitration that must be refused, and returns its exit code and output.
fn start_again(world: &World, volume: &Volume) -> (Option<i32>, String) {
    volume.arbitrate(world, &[], &["true"]).wait_for_exit()
}

/// Returns the files of one kind in the host's runtime directory.
fn runtime_files(world: &World, prefix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(world.file("run")).unwrap().flatten();
    let wanted = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    wanted.map(|entry| entry.path()).collect()
}

fn edit_record(world: &World, prefix: &str, edit: impl FnOnce(&mut Value)) {
    let path = runtime_files(world, prefix).pop().unwrap();
    let mut record = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    edit(&mut record);
    std::fs::write(path, record.to_string()).unwrap();
}

fn assert_is_left_alone(volume: &Volume) {
    assert_safe!(is_mounted(&volume.target), "it was detached");
    let written = std::fs::write(volume.target.join("probe"), "written");
    assert_safe!(written.is_ok(), "it was shut down: {written:?}");
}

/// Kills an owner and its keeper. Returns a process of the command that survives in the file
/// system, or `None` if the command has no cgroup.
fn leave_orphan(world: &World, volume: &Volume) -> Option<i32> {
    let line = format!(
        "cd {}; sleep 600 & echo $PPID >{}; echo $! >{}; wait",
        volume.target.display(),
        world.file("keeper").display(),
        world.file("orphan").display()
    );
    let mut qctl = volume.arbitrate(world, &[], &["sh", "-c", &line]);
    qctl.until("command-started");
    let orphan = world.wait_for_number_in_file("orphan");
    let cgroups = std::fs::read_to_string(format!("/proc/{orphan}/cgroup")).unwrap();
    if !cgroups.contains("qctl-command-") {
        qctl.signal(Signal::SIGTERM);
        qctl.wait_for_exit();
        return None;
    }
    remove_guard(qctl.pid(), || qctl.signal(Signal::SIGSTOP));
    let keeper = world.wait_for_number_in_file("keeper");
    kill(Pid::from_raw(keeper), Signal::SIGKILL).unwrap();
    until_dead(keeper);
    qctl.signal(Signal::SIGKILL);
    qctl.process.wait().unwrap();
    assert!(is_alive(orphan));
    Some(orphan)
}

#[test]
#[ignore = "slow"]
fn next_start_shuts_down_and_detaches_the_mount_of_a_killed_owner() {
    with_volume(|world, volume| {
        let owner = start_idle(world, volume);
        let mut file = File::create(volume.target.join("open")).unwrap();
        kill_owner(owner, volume);
        let (code, printed) = start_again(world, volume);
        assert_eq!(code, Some(107), "{printed}");
        assert!(
            printed.contains("only while another node holds"),
            "{printed}"
        );
        assert_safe!(!is_mounted(&volume.target), "it is still mounted");
        let write = file.write_all(b"of an earlier term");
        assert_safe!(write.is_err(), "the file system was not shut down");
        drop(file);

        kill_owner(start(world, volume), volume);
        let mut without_mount = world.start(1, &[], &["true"]);
        without_mount.until("command-started");
        assert_safe!(!is_mounted(&volume.target), "it is still mounted");
        assert_eq!(runtime_files(world, "mount+"), [] as [PathBuf; 0]);
    });
}

#[test]
#[ignore = "slow"]
fn next_start_ends_the_old_command_but_only_in_the_recorded_cgroup() {
    with_volume(|world, volume| {
        let Some(orphan) = leave_orphan(world, volume) else {
            return test_support::skip("it needs cgroup2");
        };
        let mut record = (PathBuf::new(), Value::Null);
        edit_record(world, "command+", |it| {
            record = (runtime_files(world, "command+").remove(0), it.clone());
            it["cgroup_id"] = 0.into();
        });
        let (code, printed) = start_again(world, volume);
        assert_safe!(is_alive(orphan), "a process of another cgroup was killed");
        // The process holds the lock of the nexus.
        assert_eq!(code, Some(24), "{printed}");
        assert_is_left_alone(volume);

        std::fs::write(record.0, record.1.to_string()).unwrap();
        let mut next = start(world, volume);
        until_dead(orphan);
        next.signal(Signal::SIGTERM);
        assert!(next.until("unmounted")["error"].is_null());
        assert_eq!(next.wait_for_exit().0, Some(143));
        assert_eq!(runtime_files(world, "mount+"), [] as [PathBuf; 0]);
    });
}

#[test]
#[ignore = "slow"]
fn line_that_is_typed_twice_leaves_the_owner_alone() {
    with_volume(|world, volume| {
        let mut owner = start(world, volume);
        let (code, printed) = start_again(world, volume);
        assert_is_left_alone(volume);
        assert_eq!(code, Some(107), "{printed}");
        let named = format!("process {} already arbitrates", owner.process.id());
        assert!(printed.contains(&named), "{printed}");
        assert!(!printed.contains("umount"), "{printed}");
        owner.signal(Signal::SIGTERM);
        assert_eq!(owner.wait_for_exit().0, Some(143));
    });
}

type Change<'a> = &'a dyn Fn(&World, &Volume);

#[test]
#[ignore = "slow"]
fn next_start_leaves_a_mount_alone_that_is_not_the_recorded_one() {
    let run = |command: &mut Command| assert!(command.status().unwrap().success());
    let mount_by_hand = |_: &World, volume: &Volume| {
        run(Command::new("umount").arg(&volume.target));
        run(Command::new("mount")
            .arg(&volume.device)
            .arg(&volume.target));
    };
    let changes: [Change<'_>; 5] = [
        &mount_by_hand,
        &|world, volume| {
            // Older kernels have no unique IDs.
            edit_record(world, "mount+", |it| it["mount"]["unique_id"] = Value::Null);
            mount_by_hand(world, volume);
        },
        &|world, _| edit_record(world, "mount+", |it| it["boot"] = "another".into()),
        &|world, _| edit_record(world, "mount+", |it| it["mount"]["id"] = 0.into()),
        &|world, _| edit_record(world, "mount+", |it| *it = "no record".into()),
    ];
    with_volume(|world, volume| {
        for change in changes {
            kill_owner(start_idle(world, volume), volume);
            change(world, volume);
            let (code, printed) = start_again(world, volume);
            assert_is_left_alone(volume);
            assert_eq!(code, Some(107), "{printed}");
            run(Command::new("umount").arg(&volume.target));
        }
    });
}

#[test]
#[ignore = "slow"]
fn kill_before_the_mount_is_recorded_leaves_nothing_mounted() {
    with_volume(|world, volume| {
        let mut first = start(world, volume);
        let path = runtime_files(world, "mount+").pop().unwrap();
        first.signal(Signal::SIGTERM);
        assert_eq!(first.wait_for_exit().0, Some(143));
        // The owner waits for this lock once the kernel has mounted the file system.
        let record = File::create(path).unwrap();
        record.lock().unwrap();
        let mut owner = volume.arbitrate(world, &[], &["true"]);
        let active = Path::new("/sys/fs/ext4").join(volume.device.trim_start_matches("/dev/"));
        until("an active file system", || active.exists().then_some(()));
        owner.signal(Signal::SIGKILL);
        owner.wait_for_exit();
        assert_safe!(!is_mounted(&volume.target), "a mount has no record");
        drop(record);
        let mut next = start(world, volume);
        next.signal(Signal::SIGTERM);
        assert_eq!(next.wait_for_exit().0, Some(143));
    });
}

#[test]
#[ignore = "slow"]
fn keeper_shuts_down_the_file_system_of_a_killed_owner() {
    with_volume(|world, volume| {
        let owner = start(world, volume);
        let mut file = File::create(volume.target.join("open")).unwrap();
        kill_owner(owner, volume);
        let write = file.write_all(b"of an earlier term");
        assert_safe!(write.is_err(), "the file system was not shut down");
        drop(file);
        start_and_stop(world, volume);
    });
}

#[test]
#[ignore = "slow"]
fn keeper_leaves_another_mount_in_the_same_place_alone() {
    with_volume(|world, volume| {
        let mut owner = volume.arbitrate(world, &[], &["sleep", "600"]);
        owner.until("command-started");
        let run = |command: &mut Command| assert!(command.status().unwrap().success());
        run(Command::new("umount").arg(&volume.target));
        let other = world.file("other");
        File::create(&other).unwrap().set_len(16 << 20).unwrap();
        run(Command::new("mke2fs")
            .args(["-q", "-t", "ext4"])
            .arg(&other));
        run(Command::new("mount").arg(&other).arg(&volume.target));
        kill_owner(owner, volume);
        assert_is_left_alone(volume);
    });
}

#[test]
fn device_that_the_reservation_does_not_protect_is_refused() {
    with_volume(|world, volume| {
        let mut qctl = world.start(1, &[&volume.mount_option()], &["true"]);
        let (code, printed) = qctl.wait_for_exit();
        assert_eq!(code, Some(107), "{printed}");
        assert!(printed.contains("--accept-unfenced-mount"), "{printed}");
        assert_eq!(world.registrations(), 0);
    });
}

#[test]
#[ignore = "slow"]
fn unprotected_device_that_appears_after_the_start_is_not_mounted() {
    with_volume(|world, volume| {
        let mut owner = world.start(2, &[], &[]);
        owner.until("owner");
        let link = world.file("late");
        let mount = format!("--mount={}:{}", link.display(), volume.target.display());
        let mut standby = world.start(1, &["--wait", &mount], &["true"]);
        until_mount_rehearsal(&mut standby);
        std::os::unix::fs::symlink(&volume.device, link).unwrap();
        owner.signal(Signal::SIGTERM);
        let (code, printed) = standby.wait_for_exit();
        assert_safe!(!printed.contains("command-started"), "{printed}");
        assert_eq!(code, Some(15), "{printed}");
        assert!(printed.contains("--accept-unfenced-mount"), "{printed}");
    });
}

fn until_mount_rehearsal(qctl: &mut RunningProcess) -> Value {
    loop {
        let event = qctl.until("rehearsal");
        if event["step"] == "mount" {
            return event;
        }
    }
}

#[test]
#[ignore = "slow"]
fn waiting_host_reports_what_it_could_not_mount() {
    with_volume(|world, volume| {
        let mut owner = world.start(2, &[], &[]);
        owner.until("owner");
        std::fs::remove_dir(&volume.target).unwrap();
        let blank = vec![0; 16 << 20];
        std::fs::write(&volume.device, blank).unwrap();
        let mut standby = volume.arbitrate(world, &["--wait"], &["true"]);
        let mut expect = |words: &str, would_fail: bool| {
            let event = until_mount_rehearsal(&mut standby);
            assert!(event["words"].to_string().contains(words), "{event}");
            assert_eq!(event["would_fail"], would_fail);
        };
        expect("No such file", true);
        std::fs::create_dir(&volume.target).unwrap();
        expect("mkfs", true);
        let made = Command::new("mke2fs").args(["-q", &volume.device]).status();
        assert!(made.unwrap().success());
        expect("nothing prevents", false);
    });
}

#[test]
#[ignore = "slow"]
fn ntfs_is_mounted_by_whichever_driver_the_host_has() {
    with_volume(|world, volume| {
        let made = Command::new("mkntfs")
            .args(["-qQF", &volume.device])
            .output();
        if !made.is_ok_and(|it| it.status.success()) || !Path::new("/dev/fuse").exists() {
            return test_support::skip("it needs ntfs-3g and FUSE");
        }
        let file = volume.target.join("row");
        for line in ["echo row >$0", "grep -q row $0"] {
            let command = ["sh", "-c", line, file.to_str().unwrap()];
            let (code, printed) = volume.arbitrate(world, &[], &command).wait_for_exit();
            assert_eq!(code, Some(0), "{printed}");
            assert!(!file.exists() && !is_mounted(&volume.target), "{printed}");
        }
    });
}
