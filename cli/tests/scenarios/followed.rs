//! Tests that the last writes to followed files survive planned stops.
//!
//! All nodes share this machine's files. A node that starts with older files from the log therefore
//! visibly replaces the newer ones.

use crate::fixtures::followed::{cluster_with_web, stops, wait_until_ready, with_web};
use crate::namespace::run_in_namespace;
use crate::world::{World, until};
use nix::mount::{MsFlags, mount, umount};
use std::fs;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, lchown, symlink};
use std::path::Path;
use std::process::{Command, Stdio};
use test_support::KilledOnDrop;

/// Blocks every attempt to open a file, until it is dropped.
struct FileLease(KilledOnDrop);

impl FileLease {
    fn take(path: &Path) -> Self {
        // 1024 is F_SETLEASE. The kernel sends SIGIO when another process opens the file.
        let script = "$| = 1; $SIG{IO} = sub { print 1 }; open F, '+<', shift or die; \
            fcntl F, 1024, 1 or die; print 0; sleep 60 for 1..9";
        let mut perl = Command::new("perl");
        perl.args(["-e", script]).arg(path).stdout(Stdio::piped());
        let mut lease = Self(KilledOnDrop(perl.spawn().unwrap()));
        lease.wait_for_event();
        lease
    }

    fn wait_for_event(&mut self) {
        let output = self.0.stdout.as_mut().unwrap();
        output.read_exact(&mut [0]).unwrap();
    }
}

#[test]
fn last_writes_travel_with_every_planned_move() {
    let world = cluster_with_web(&["a", "b"], ":");
    for (command, expected) in [
        ("group move web b", "a"),
        ("group restart web", "ab"),
        ("node pause b", "abb"),
        ("node resume b --failback", "abba"),
        ("node leave", "abbab"),
    ] {
        world.run_line("b", command).done();
        until(command, || (stops(&world) == expected).then_some(()));
        wait_until_ready(&world);
        assert_eq!(stops(&world), expected, "{command}");
        assert!(!world.file("etc.before-cluster").exists(), "{command}");
    }
}

#[test]
fn files_that_go_with_their_resource_are_not_deleted() {
    let world = cluster_with_web(&["a"], "rm -r etc var");
    world.run_line("a", "group restart web").done();
    assert!(world.file("var/lib").exists());
}

#[test]
fn a_group_stays_with_files_that_cannot_be_stored() {
    let grow = "[ -e once ] || head -c 200000 /dev/zero >etc/large; touch once";
    let world = cluster_with_web(&["a", "b"], grow);
    let run = |line: &str| world.run_line("b", line);
    run("group move web b").missed_its_goal("a could not store");
    world.wait_for_event("b", "web starts again on a with its local files");
    world.wait_for_event("b", "are not being replicated");
    assert_eq!(run("status").code, 36);
    let findings = run("cluster check").document.to_string();
    assert!(findings.contains("not being replicated"), "{findings}");
    run("group move web b").refused(107, "exceed 128 KiB");

    wait_until_ready(&world);
    let restarted = run("group restart web").done().to_string();
    assert!(restarted.contains("files are only on a"), "{restarted}");
    assert_eq!(stops(&world), "aa");

    fs::remove_file(world.file("etc/large")).unwrap();
    until("a healthy cluster", || {
        (run("status").code == 0).then_some(())
    });
    run("group move web b").done();
    assert_eq!(stops(&world), "aaa");
}

#[test]
fn a_failed_restore_replaces_no_path() {
    let world = cluster_with_web(&["a", "b"], ":");
    let run = |line: &str| world.run_line("a", line);
    run("resource set web.service restarts_max=0").done();
    run("group stop web").done();
    run("group set web only=b prefer=b").done();
    fs::write(world.file("etc/stops"), "local").unwrap();
    fs::remove_dir_all(world.file("var")).unwrap();
    symlink("nowhere", world.file("var")).unwrap();
    run("group start web").missed_its_goal("var/lib");
    assert_eq!(stops(&world), "local");

    // Local files that are too large to compare are set aside like any others.
    fs::remove_file(world.file("var")).unwrap();
    fs::write(world.file("etc/large"), vec![0; 200_000]).unwrap();
    run("group start web").done();
    assert_eq!(stops(&world), "a");
    assert!(world.file("etc.before-cluster/large").exists());
}

#[test]
fn a_hung_restore_fails_the_start_and_replaces_nothing_later() {
    let world = cluster_with_web(&["a", "b"], ":");
    let run = |line: &str| world.run_line("a", line);
    run("group stop web").done();
    run("resource set web.service start_s=1").done();
    run("group set web only=b prefer=b").done();
    fs::write(world.file("etc/stops"), "local").unwrap();
    let lease = FileLease::take(&world.file("etc/stops"));
    run("group start web").missed_its_goal("restoring its files took longer");

    // The restore has seen other files than the stored ones, and would set these aside.
    fs::remove_file(world.file("etc/stops")).unwrap();
    fs::write(world.file("etc/stops"), "a").unwrap();
    drop(lease);
    run("group stop web").done();
    run("resource set web.service start_s=60").done();
    run("group start web").done();
    assert!(!world.file("etc.before-cluster").exists());
}

#[test]
fn a_group_leaves_a_node_whose_restore_hangs() {
    let world = cluster_with_web(&["a", "b"], ":");
    let run = |line: &str| world.run_line("a", line);
    run("resource set web.service start_s=3").done();
    // Reading b's baseline blocks, as on a stalled system disk.
    let baseline = world.file("b/state/followed/web.service");
    nix::unistd::mkfifo(&baseline, nix::sys::stat::Mode::S_IRWXU).unwrap();
    run("group move web b").missed_its_goal("restoring its files took longer");
    wait_until_ready(&world);
    run("group stop web").done();
    assert_eq!(stops(&world), "aa");
}

#[test]
fn a_file_that_vanishes_during_a_scan_is_no_fault() {
    let world = cluster_with_web(&["a"], ":");
    fs::write(world.file("temporary"), "").unwrap();
    let mut lease = FileLease::take(&world.file("temporary"));
    fs::rename(world.file("temporary"), world.file("etc/temporary")).unwrap();
    lease.wait_for_event();
    fs::remove_file(world.file("etc/temporary")).unwrap();
    drop(lease);
    world.run_line("a", "group stop web").done();
    let events = fs::read_to_string(world.file("a/state/events")).unwrap();
    assert!(!events.contains("etc/temporary"), "{events}");
}

#[test]
fn a_link_keeps_its_owner() {
    let world = cluster_with_web(&["a"], ":");
    let link = world.file("etc/link");
    symlink("nowhere", &link).unwrap();
    if lchown(&link, Some(7), None).is_err() {
        return test_support::skip("giving a link away needs root");
    }
    world.run_line("a", "group stop web").done();
    for directory in ["etc", "var"] {
        fs::remove_dir_all(world.file(directory)).unwrap();
    }
    world.run_line("a", "group start web").done();
    assert_eq!(fs::symlink_metadata(link).unwrap().uid(), 7);
}

#[test]
fn a_restore_does_not_empty_a_mount() {
    run_in_namespace("followed::a_restore_does_not_empty_a_mount", || {
        let world = with_web(World::with_networks(&["a"]), ":");
        let run = |line: &str| world.run_line("a", line);
        let (source, target) = (world.file("keys"), world.file("etc/keys"));
        for directory in [&source, &target] {
            fs::create_dir(directory).unwrap();
        }
        fs::write(source.join("key"), "").unwrap();
        let none = None::<&str>;
        mount(Some(&source), &target, none, MsFlags::MS_BIND, none).unwrap();
        run("resource set web.service restarts_max=0").done();
        run("group stop web").done();
        let baseline = world.file("a/state/followed/web.service");
        run("group start web").done();
        wait_until_ready(&world);
        let older = fs::read(&baseline).unwrap();
        run("group stop web").done();
        until("a new baseline", || {
            (fs::read(&baseline).unwrap() != older).then_some(())
        });

        // Put the node back by one run, as if that run had been on another node.
        fs::write(&baseline, older).unwrap();
        fs::write(world.file("etc/stops"), "a").unwrap();
        let started = run("group start web");
        assert!(source.join("key").exists());
        started.missed_its_goal("is a mount point");
        umount(&target).unwrap();
    });
}
