//! Kills the log's owner, or breaks its file system, while the owner writes.

use crate::kills;
use crate::owner::Story;
use crate::volume::{Kind, Volume, folder, run};
use std::time::Duration;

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

/// Kills one owner after another, and checks each time that no acknowledged record is lost.
fn kill_owners(story: &Story, times: u32) {
    for kill in 0..times {
        let owner = story.owner();
        story.more(20);
        std::thread::sleep(Duration::from_millis(u64::from(kill * 37 % 90)));
        owner.kill();
        story.check();
    }
    eprintln!("{times} owners killed: {}", story.check().trim_end());
}

#[test]
fn owners_killed_one_after_the_other() {
    let folder = folder();
    kill_owners(&Story::new(folder.join("q"), &folder), 2 * kills());
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn the_check_notices_what_is_not_there() {
    let folder = folder();
    let story = Story::new(folder.join("q"), &folder);
    let owner = story.owner();
    story.more(20);
    owner.kill();
    story.check();
    story.claim_that("A 1 12345\n");
    let refused = std::panic::catch_unwind(|| story.check());
    let said = refused.unwrap_err();
    assert!(
        said.downcast_ref::<String>()
            .unwrap()
            .contains("LOST: LSN 1")
    );
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn owners_killed_on_ext4() {
    let volume = volume_or_skip!(Kind::Ext4);
    kill_owners(
        &Story::new(volume.root().join("q"), volume.elsewhere()),
        kills(),
    );
}

#[test]
fn owners_killed_on_ntfs() {
    let volume = volume_or_skip!(Kind::Ntfs);
    kill_owners(
        &Story::new(volume.root().join("q"), volume.elsewhere()),
        kills(),
    );
}

/// Checks that a full file system does not affect the log, whose space is preallocated.
fn goes_on_when_full(kind: Kind) {
    let volume = volume_or_skip!(kind);
    let story = Story::new(volume.root().join("q"), volume.elsewhere());
    let owner = story.owner();
    story.more(50);
    volume.fill();
    // Write more than the ring holds, to force checkpoints.
    story.more(3000);
    owner.kill();
    story.check();
}

#[test]
fn a_full_ext4_stops_nobody() {
    goes_on_when_full(Kind::Ext4);
}

#[test]
fn a_full_ntfs_stops_nobody() {
    goes_on_when_full(Kind::Ntfs);
}

#[test]
fn ext4_turns_read_only_under_load() {
    let volume = volume_or_skip!(Kind::Ext4);
    let story = Story::new(volume.root().join("q"), volume.elsewhere());
    let root = volume.root().display().to_string();
    for _ in 0..3 {
        let mut owner = story.owner();
        story.more(50);
        // `remount,ro` fails while files are open for writing. `abort` has the same effect as a
        // disk error.
        run("mount", &["-o", "remount,abort", &root]).unwrap();
        let status = owner.end();
        assert_eq!(status.code(), Some(1), "{}", story.tail());
        let said = story.tail();
        assert!(said.contains("the log has stopped"), "{said}");
        story.check();
        volume.unmount().unwrap();
        volume.mount().unwrap();
        story.check();
    }
}

#[test]
fn ntfs_loses_its_server_under_load() {
    let volume = volume_or_skip!(Kind::Ntfs);
    let story = Story::new(volume.root().join("q"), volume.elsewhere());
    for _ in 0..3 {
        let mut owner = story.owner();
        story.more(50);
        volume.kill_server().unwrap();
        let status = owner.end();
        assert_eq!(status.code(), Some(1), "{}", story.tail());
        assert!(
            story.tail().contains("the log has stopped"),
            "{}",
            story.tail()
        );
        volume.unmount().unwrap();
        volume.mount().unwrap();
        story.check();
    }
}
