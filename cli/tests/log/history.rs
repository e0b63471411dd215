//! `qctl log history`.

use super::world::World;
use crate::shown::CliFixture;
use insta::assert_snapshot;
use qlog::maintenance::{Claimant, MarkWatch, Observations, record_term};
use qlog::storage::FileStorage;
use qlog::{Claim, Fencing, Log, Owner};
use serde_json::json;
use std::process::Command;

fn claim(world: &World, node: u32, term_id: u64) -> Log<FileStorage> {
    let file = FileStorage::open_for_writing(&world.path("q")).unwrap();
    let mut found = qlog::open(file, &mut ()).unwrap();
    let claimant = Claimant {
        term_id,
        node,
        host: format!("host\x1b{node}"),
        wall_ms: term_id * 1000,
    };
    record_term(&mut found, claimant, Observations::default(), &[b'v'; 256]);
    found
        .claim(Claim::new(Owner { node, key: 0 }, Fencing::Unfenced))
        .unwrap()
}

fn listing(world: &World) -> String {
    String::from_utf8(world.output("log history q").stdout).unwrap()
}

#[test]
fn terms_show_how_they_began_and_where_some_are_missing() {
    let world = World::with_log();
    assert_eq!(world.document("log history q").0["last_node"], json!(null));
    claim(&world, 1, 1).park().unwrap();
    for (node, term_id) in [(2, 2), (2, 2), (2, 3), (1, 4)] {
        claim(&world, node, term_id);
    }
    world.claim(3).park().unwrap();
    let owner = claim(&world, 1, 5);
    assert_snapshot!(listing(&world), @r"
    EPOCH     TIME                      EVENT
    1         1970-01-01T00:00:01.000Z  node 1 on host 1: first
    1         -                           ended cleanly
    2-3       1970-01-01T00:00:02.000Z  node 2 on host 2: hand-over
    3         -                           ended without recording a clean stop
    4         1970-01-01T00:00:03.000Z  node 2 on host 2: recovery
    4         -                           ended without recording a clean stop
    5         1970-01-01T00:00:04.000Z  node 1 on host 1: takeover
    6         -                         gap: epochs that were skipped, or whose terms were not kept
    7         1970-01-01T00:00:05.000Z  node 1 on host 1: hand-over

    the last owner, node 1, has not handed the log over
    ");
    drop(owner);
    for term_id in 10..30 {
        claim(&world, 1, term_id);
    }
    let (history, _) = world.document("log history q");
    assert_eq!(history["terms"].as_array().unwrap().len(), 20);
    assert_eq!(
        history["gaps"],
        json!([{"first_epoch": 1, "last_epoch": 7, "expired": true, "salvaged": false}])
    );
}

/// The image is a disk that `qctl arbitrate` 0.1.5 owned four times. The release wrote it, so it
/// must never be regenerated.
#[test]
fn the_terms_that_a_release_recorded_are_listed_and_continued() {
    let world = World::new();
    std::fs::write(world.path("q.gz"), include_bytes!("0.1.5-history.gz")).unwrap();
    let unpacked = Command::new("gunzip").arg(world.path("q.gz")).status();
    assert!(unpacked.unwrap().success());
    assert_eq!(world.code("log verify q"), 0);
    claim(&world, 2, 5).park().unwrap();
    assert_snapshot!(listing(&world), @r"
    EPOCH     TIME                      EVENT
    1         2027-01-03T08:57:35.162Z  node 1 on vm: first
    2         2027-01-03T08:57:35.746Z  node 2 on vm: hand-over
    3         2027-01-03T08:57:37.195Z  node 1 on vm: takeover
    4         2027-01-03T08:57:38.329Z  node 1 on vm: restart
    4         -                           ended without recording a clean stop
    5         1970-01-01T00:00:05.000Z  node 2 on host 2: takeover
    5         -                           ended cleanly

    the last owner, node 2, has handed the log over
    ");
}

/// The image is a log on which 0.1.5 had the first term and 0.1.6 the others, with a salvage. The
/// last term is again that of 0.1.5, whose superblocks have no details. Never regenerate it.
#[test]
fn stored_details_are_listed_and_outlast_a_term_of_0_1_5() {
    let world = World::new();
    std::fs::write(world.path("q.gz"), include_bytes!("0.1.6-history.gz")).unwrap();
    let unpacked = Command::new("gunzip").arg(world.path("q.gz")).status();
    assert!(unpacked.unwrap().success());
    let story = || {
        let (history, _) = world.document("log history q");
        let fields = ["cause", "ended", "exit_status"];
        let terms = history["terms"].as_array().unwrap().iter().take(7);
        json!(Vec::from_iter(
            terms.map(|term| fields.map(|name| &term[name]))
        ))
    };
    let expected = json!([
        ["first", "clean", null],
        ["hand-over", "exited", 139],
        ["failover", "hand-over", 143],
        ["hand-over", "interrupted", null],
        ["takeover", "stopped", 143],
        ["hand-over", "exited", 3],
        ["failover", "clean", null],
    ]);
    assert_eq!(story(), expected);
    // These claims overwrite every superblock of the image.
    for term_id in 1..=8 {
        claim(&world, 2, term_id);
    }
    assert_eq!(story(), expected);
}

#[test]
fn a_scsi2_reservation_is_named_as_the_reason_why_nothing_can_be_read() {
    let world = World::new();
    let disk = |nexus| format!("emu:{}?nexus={nexus}&size=4M", world.path("disk").display());
    let options = scsi::disk::Options::default();
    let mut holder = scsi::disk::open(&disk("a"), &options).unwrap();
    let line = format!("log history {}", disk("b"));
    assert_eq!(world.code(&line), 105);
    let reserve = scsi::reservation::Verb::Spc2Reserve;
    let reserved = holder.paths[0]
        .reservations
        .perform(&reserve, options.bound);
    assert_eq!(world.code(&line), 24, "{reserved:?}");
    assert!(world.run(&line).contains("SCSI-2"));
}

#[test]
fn salvage_keeps_the_terms_and_is_no_owner() {
    for (is_parked, began) in [(true, "hand-over"), (false, "takeover")] {
        let world = World::with_log();
        let owner = claim(&world, 1, 1);
        if is_parked {
            owner.park().unwrap();
        }
        drop(owner);
        assert_eq!(world.code("log salvage q new"), 0);
        assert_eq!(world.code("log activate new --source-is-gone"), 0);
        std::fs::rename(world.path("new"), world.path("q")).unwrap();
        claim(&world, 2, 2);
        let (history, _) = world.document("log history q");
        let causes = [0, 1].map(|term| &history["terms"][term]["cause"]);
        assert_eq!(causes, ["first", began], "{history:#}");
        assert_eq!(history["terms"][1]["began"], began);
        assert!(world.run("log history q").contains("the log was salvaged"));
    }
}

#[test]
fn first_term_after_the_salvage_of_a_new_log_is_the_first() {
    let world = World::with_log();
    assert_eq!(world.code("log salvage q new"), 0);
    assert_eq!(world.code("log activate new --source-is-gone"), 0);
    std::fs::rename(world.path("new"), world.path("q")).unwrap();
    let gaps = json!([{"first_epoch": 1, "last_epoch": 1, "expired": false, "salvaged": true}]);
    assert_eq!(world.document("log history q").0["gaps"], gaps);
    claim(&world, 1, 1);
    let (history, _) = world.document("log history q");
    assert_eq!(history["gaps"], gaps);
    assert_eq!(history["terms"][0]["began"], "first");
    assert_eq!(history["terms"][0]["cause"], "first");
    assert!(listing(&world).contains("the log was salvaged"));
}

/// The image is a disk that node 1 parked for node 2, with version 0.1.6. Never regenerate it.
#[test]
fn stored_log_that_is_parked_for_a_successor_opens() {
    let world = World::new();
    std::fs::write(world.path("q.gz"), include_bytes!("0.1.6-successor.gz")).unwrap();
    let unpacked = Command::new("gunzip").arg(world.path("q.gz")).status();
    assert!(unpacked.unwrap().success());
    assert_eq!(world.code("log verify q"), 0);
    let mut watch = MarkWatch::default();
    let mark = watch.read(&FileStorage::open(&world.path("q")).unwrap());
    assert_eq!((mark.unwrap().owner.node, watch.successor()), (1, Some(2)));
    claim(&world, 2, 2);
    let (history, _) = world.document("log history q");
    assert_eq!(history["terms"][0]["ended"], "hand-over");
    assert_eq!(history["terms"][1]["began"], "hand-over");
}
