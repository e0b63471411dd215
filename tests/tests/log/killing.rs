//! Kills the log's owner, or breaks its file system, while the owner writes.

use crate::kill_count;
use crate::owner::Fixture;
use crate::volume::{Kind, Volume, run};
use std::time::Duration;
use test_support::Scratch;

/// Creates a volume, or skips the test if that is impossible here.
macro_rules! volume_or_skip {
    ($kind:expr) => {
        match Volume::new($kind) {
            Ok(volume) => volume,
            Err(why) => {
                test_support::skip(&why);
                return;
            }
        }
    };
}

/// Repeatedly starts and kills a log writer, and checks each time that no acknowledged record is
/// lost.
fn kill_owners(fixture: &Fixture, times: u32) {
    for kill in 0..times {
        let owner = fixture.start_owner();
        fixture.wait_for_records(20);
        std::thread::sleep(Duration::from_millis(u64::from(kill * 37 % 90)));
        owner.kill();
        fixture.check();
    }
    eprintln!("{times} owners killed: {}", fixture.check().trim_end());
}

#[test]
fn records_survive_repeated_owner_kills() {
    let dir = Scratch::dir();
    kill_owners(&Fixture::new(dir.join("q"), &dir), 2 * kill_count());
}

#[test]
fn check_detects_a_lost_record() {
    let dir = Scratch::dir();
    let fixture = Fixture::new(dir.join("q"), &dir);
    let owner = fixture.start_owner();
    fixture.wait_for_records(20);
    owner.kill();
    fixture.check();
    fixture.forge_output("A 1 12345\n");
    let refused = std::panic::catch_unwind(|| fixture.check());
    let output = refused.unwrap_err();
    assert!(
        output
            .downcast_ref::<String>()
            .unwrap()
            .contains("LOST: LSN 1")
    );
}

#[test]
fn records_survive_owner_kills_on_ext4() {
    let volume = volume_or_skip!(Kind::Ext4);
    kill_owners(
        &Fixture::new(volume.root().join("q"), volume.outside_dir()),
        kill_count(),
    );
}

#[test]
fn records_survive_owner_kills_on_ntfs() {
    let volume = volume_or_skip!(Kind::Ntfs);
    kill_owners(
        &Fixture::new(volume.root().join("q"), volume.outside_dir()),
        kill_count(),
    );
}

/// Checks that a full file system does not affect the log, whose space is preallocated.
fn continues_when_full(kind: Kind) {
    let volume = volume_or_skip!(kind);
    let fixture = Fixture::new(volume.root().join("q"), volume.outside_dir());
    let owner = fixture.start_owner();
    fixture.wait_for_records(50);
    volume.fill();
    // Write more than the log's ring of segments can hold, to force checkpoints.
    fixture.wait_for_records(3000);
    owner.kill();
    fixture.check();
}

#[test]
fn owner_continues_on_a_full_ext4() {
    continues_when_full(Kind::Ext4);
}

#[test]
fn owner_continues_on_a_full_ntfs() {
    continues_when_full(Kind::Ntfs);
}

#[test]
fn ext4_turns_read_only_under_load() {
    let volume = volume_or_skip!(Kind::Ext4);
    let fixture = Fixture::new(volume.root().join("q"), volume.outside_dir());
    let root = volume.root().display().to_string();
    for _ in 0..3 {
        let mut owner = fixture.start_owner();
        fixture.wait_for_records(50);
        // Use `abort`, which has the same effect as a disk error. `remount,ro` would fail while
        // files are open for writing.
        run("mount", &["-o", "remount,abort", &root]).unwrap();
        let status = owner.wait_for_exit();
        assert_eq!(status.code(), Some(1), "{}", fixture.tail());
        let output = fixture.tail();
        assert!(output.contains("the log has stopped"), "{output}");
        fixture.check();
        volume.unmount().unwrap();
        volume.mount().unwrap();
        fixture.check();
    }
}

#[test]
fn ntfs_loses_its_server_under_load() {
    let volume = volume_or_skip!(Kind::Ntfs);
    let fixture = Fixture::new(volume.root().join("q"), volume.outside_dir());
    for _ in 0..3 {
        let mut owner = fixture.start_owner();
        fixture.wait_for_records(50);
        volume.kill_server().unwrap();
        let status = owner.wait_for_exit();
        assert_eq!(status.code(), Some(1), "{}", fixture.tail());
        assert!(
            fixture.tail().contains("the log has stopped"),
            "{}",
            fixture.tail()
        );
        volume.unmount().unwrap();
        volume.mount().unwrap();
        fixture.check();
    }
}
