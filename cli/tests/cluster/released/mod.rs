//! A node starts from the files that a release has stored.
//!
//! Each archive has the files of a one-node cluster that lost its power while the group `web` ran,
//! including its hosted quorum disk. The key and the secret were made for this test. The release
//! wrote these files, so they must never be regenerated.

use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until};
use quorum::service::store;
use quorum_core::database::Database;
use quorum_core::history::Ledger;
use quorum_core::history::internal::explained_cause;
use quorum_core::level::Level;
use quorum_core::resource::internal::{Holdings, Record, Traits, was_mounted};
use quorum_core::views::Views;
use quorum_net::invited_key::InvitedKey;
use serde_json::json;
use std::process::Command;

/// Unpacks an archive as the host `a`, and returns its replica too. The node's address is fixed, so
/// this needs a network namespace.
fn unpack(archive: &[u8]) -> (World, Database) {
    shell("ip link set lo up");
    let world = World::new();
    std::fs::write(world.file("archive"), archive).unwrap();
    std::fs::create_dir_all(world.file("a")).unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(world.file("archive"));
    assert!(tar.current_dir(world.file("a")).status().unwrap().success());
    let replica = std::fs::read(world.file("a/state/database")).unwrap();
    // The service would replace an unreadable replica from the log.
    let stored = store::read(&replica, None).unwrap();
    (world, stored.database().clone())
}

/// Starts the node of an archive, and calls `check` before and after `cluster upgrade`. Returns the
/// archive's replica.
fn start_and_upgrade(archive: &[u8], level: u32, check: impl Fn(&World)) -> Database {
    let (world, stored) = unpack(archive);
    let _service = world.serve("a");
    until("a healthy cluster that runs the group", || {
        let status = world.run("a", &["status"]);
        let runs = status.document["groups"][0]["state"] == "online";
        (status.code == 0 && runs).then_some(())
    });
    let plan = world.run_line("a", "cluster upgrade --dry-run").done();
    assert_eq!(plan["versions"]["level"], level);
    check(&world);
    let upgrade = world.run_line("a", "cluster upgrade --yes").done();
    assert_eq!(upgrade["changed"], Level::new(level) < Level::NEWEST);
    check(&world);
    stored
}

#[test]
fn files_of_level_2_open() {
    run_in_namespace("released::files_of_level_2_open", || {
        start_and_upgrade(include_bytes!("0.1.3-level-2.tar.gz"), 2, |world| {
            assert!(world.text("a", "config get apps/colour").contains("green"));
        });
    });
}

#[test]
fn files_of_level_3_open() {
    run_in_namespace("released::files_of_level_3_open", || {
        let stored = start_and_upgrade(include_bytes!("0.1.3-level-3.tar.gz"), 3, |world| {
            let delivered = world.file("a/run/secrets/web/service/.env/PASSWORD");
            assert_eq!(std::fs::read_to_string(delivered).unwrap(), "example");

            let roll = world.run_line("a", "roll status").done();
            assert_eq!(roll["state"], "finished");
            assert_eq!(roll["command"], json!(["true"]));
        });
        // The output of `history` would depend on today's date.
        let history = Ledger::of(&stored, "web");
        let entries = history.entries().iter();
        let entries = entries.map(|entry| (entry.kind.name(), entry.length_ms()));
        assert_eq!(Vec::from_iter(entries), [("restart", 369)]);
    });
}

#[test]
fn files_of_level_4_open() {
    run_in_namespace("released::files_of_level_4_open", || {
        start_and_upgrade(include_bytes!("0.1.4-level-4.tar.gz"), 4, |world| {
            assert!(world.text("a", "config export").contains("tolerate_s = 7"));
        });
    });
}

#[test]
fn files_of_level_5_with_the_profile_medium_open() {
    let name = "released::files_of_level_5_with_the_profile_medium_open";
    run_in_namespace(name, || {
        start_and_upgrade(include_bytes!("0.1.5-level-5.tar.gz"), 5, |world| {
            assert!(world.text("a", "status").contains("PROFILE   medium"));
            assert!(world.text("a", "config get apps/colour").contains("green"));
        });
    });
}

/// This node has joined with the token in `invitation`, was lost once, and has evicted the founder.
/// It has then changed the profile from `medium` to `default`, and begun a hold of an hour.
#[test]
fn files_of_level_6_open() {
    run_in_namespace("released::files_of_level_6_open", || {
        let (world, stored) = unpack(include_bytes!("0.1.6-level-6.tar.gz"));
        let read = |name: &str| std::fs::read_to_string(world.file(name)).unwrap();
        let history = Ledger::of(&stored, "web");
        let cause = explained_cause(&stored, &history.entries()[0]);
        assert!(cause.contains("after a restart of its service"), "{cause}");
        let token = read("a/invitation").trim().parse().unwrap();
        let key = InvitedKey::open(&world.file("a/etc"), &token).unwrap();
        assert!(
            key.is_kept(None),
            "a repeated join must present the same key"
        );
        assert!(read("a/state/seat.json").contains(&read("a/state/cluster-id")));

        let _service = world.serve("a");
        let status = until("an owner", || {
            Some(world.run("a", &["status"]).document).filter(|status| status["owner"] == "a")
        });
        // The hold's time of day has long passed.
        let left_ms = status["hold"]["left_ms"].as_u64().unwrap();
        assert!((1_800_000..=3_600_000).contains(&left_ms), "{left_ms}");
        world.run_line("a", "cluster unhold").done();
        let page = until("the group to run", || {
            Some(world.text("a", "status")).filter(|page| page.contains("is online on a"))
        });
        assert!(page.contains("PROFILE   default"), "{page}");
        assert!(page.contains("qctl group set web only=a,NODE"), "{page}");
    });
}

/// These two files are from a node whose group `files` had reserved a disk. They name a device of
/// another machine, so no service starts from them.
#[test]
fn records_of_a_data_disk_open() {
    let stored = store::read(include_bytes!("0.1.4-data-disk.replica"), None).unwrap();
    let views = Views::of(stored.database());
    let holdings = Holdings::from_bytes(include_bytes!("0.1.4-data-disk.holdings")).unwrap();
    let record = holdings.disks["naa.3842c8b28acd1914"]
        .record(&views)
        .unwrap();
    assert_eq!(record.user(&views).unwrap().name, "files");
    assert_eq!(record.assignment, holdings.assignment);
    assert_eq!(Vec::from_iter(holdings.disks_of("disk")), [&record.disk]);
}

/// This replica is from a node whose group `files` had formatted and mounted a file system. The
/// reserved disk was emulated, so its traits are recorded but empty.
#[test]
fn records_of_a_mount_and_of_a_disks_traits_open() {
    let stored = store::read(include_bytes!("0.1.5-data-disk.replica"), None).unwrap();
    let views = Views::of(stored.database());
    let record = Record::of(&views, "naa.38ce7ce864fe44d3").unwrap();
    assert_eq!(record.traits, Some(Traits::default()));
    let group = record.user(&views).unwrap();
    assert!(was_mounted(&views, group, &group.resources["disk"]));
}
