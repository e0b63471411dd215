//! A node starts from the files that a release has stored.
//!
//! Each archive has the files of a cluster that lost its power while the group `web` ran, including
//! its quorum disks. The keys and the secret were made for this test. The release wrote these
//! files, so they must never be regenerated.

use crate::fixtures::secrets::files_with;
use crate::namespace::{run_in_namespace, shell};
use crate::world::{Target, World, until};
use quorum_core::data_disks::{Holdings, Record, Traits};
use quorum_core::database::Database;
use quorum_core::history::{Ledger, explained_cause};
use quorum_core::level::Level;
use quorum_core::views::Views;
use quorum_net::invited_key::InvitedKey;
use quorum_service::base::store;
use serde_json::json;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::Command;

/// Unpacks an archive in this directory of a new world. The nodes' addresses are fixed, so this
/// needs a network namespace.
fn unpack_in(directory: &str, archive: &[u8]) -> World {
    shell("ip link set lo up");
    let world = World::new();
    std::fs::write(world.file("archive"), archive).unwrap();
    std::fs::create_dir_all(world.file(directory)).unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(world.file("archive"));
    assert!(
        tar.current_dir(world.file(directory))
            .status()
            .unwrap()
            .success()
    );
    world
}

/// Unpacks an archive of one node as the host `a`, and returns its replica too.
fn unpack(archive: &[u8]) -> (World, Database) {
    let world = unpack_in("a", archive);
    let replica = std::fs::read(world.file("a/state/database")).unwrap();
    // The service would replace an unreadable replica from the log.
    let stored = store::read(&replica, None).unwrap();
    (world, stored.database().clone())
}

/// Makes an unpacked hosted disk pass for the original, as it would in an upgrade. Its stamp names
/// the machine and the inode, and a copy would be emptied.
fn restamp(disk: &Path) {
    let mut options = std::fs::File::options();
    let file = options.read(true).write(true).open(disk).unwrap();
    let mut record = [0; 512];
    file.read_exact_at(&mut record, 0).unwrap();
    let length = u32::from_be_bytes(*record.first_chunk().unwrap()) as usize;
    let stored: serde_json::Value = serde_json::from_slice(&record[8..][..length]).unwrap();
    let machine = std::fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let inode = file.metadata().unwrap().ino();
    let stamp = json!({"wwid": stored["wwid"], "machine": machine.trim(), "inode": inode});
    let stamp = stamp.to_string().into_bytes();
    let length = u32::try_from(stamp.len()).unwrap().to_be_bytes();
    let sum = crc32fast::hash(&stamp).to_be_bytes();
    file.write_all_at(&[&length[..], &sum, &stamp].concat(), 0)
        .unwrap();
}

/// Waits until `host` sees a migrated cluster that runs the group and has kept its settings.
fn wait_for_migration(world: &World, host: &str) {
    until("the group to run", || {
        let status = world.run(host, &["status"]).document;
        (status["groups"][0]["state"] == "online").then_some(())
    });
    // A node that returns shows the reports of the others before its replica has caught up.
    until("the migration to reach the replica", || {
        (world.text(host, "config get cluster/level").trim() == "6").then_some(())
    });
    assert!(world.text(host, "config get apps/colour").contains("green"));
}

#[test]
fn files_of_level_1_with_a_shared_disk_open() {
    run_in_namespace("released::files_of_level_1_with_a_shared_disk_open", || {
        let world = unpack_in("image", include_bytes!("0.1.6-level-1-shared-disk.tar.gz"));
        std::fs::rename(world.file("image/a"), world.file("a")).unwrap();
        let disk = world.file("image/disk");
        let _target = Target::serve_with(&disk, "127.0.0.1:3260", &["--serial=released"]);
        let _service = world.serve("a");
        wait_for_migration(&world, "a");
    });
}

#[test]
fn files_of_level_1_with_a_witness_open_while_a_node_is_absent() {
    let name = "released::files_of_level_1_with_a_witness_open_while_a_node_is_absent";
    run_in_namespace(name, || {
        let world = unpack_in(".", include_bytes!("0.1.6-level-1-witness.tar.gz"));
        for directory in ["a/state", "b/state", "c/state/witness"] {
            restamp(&world.file(directory).join("quorum-disk"));
        }
        let _witness = world.watch("c", &["witness", "serve"]);
        let _first = world.serve("a");
        wait_for_migration(&world, "a");
        let _second = world.serve("b");
        wait_for_migration(&world, "b");
        world.run_line("b", "group move web b").done();
    });
}

/// This replica names a directory and a guest of another machine, so no service starts from it.
#[test]
fn groups_of_level_1_keep_their_rules() {
    let stored = store::read(include_bytes!("0.1.6-level-1-groups.replica"), None).unwrap();
    let views = Views::of(stored.database());
    assert!(views.needs_migration());
    assert!(views.groups["db"].copies.as_ref().unwrap().first_level < 3);
    let guest = views.groups["vm"].resources["vm"].effective_parameters();
    assert_eq!(guest["name"], "old");
    assert!(!guest.contains_key(quorum_core::guest::STRICT));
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
    assert_eq!(stored.views().cluster.level, level);
    assert_eq!(plan["versions"]["level"], Level::OLDEST.number());
    check(&world);
    let upgrade = world.run_line("a", "cluster upgrade --yes").done();
    assert_eq!(upgrade["changed"], true);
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

#[test]
fn an_upgrade_encrypts_a_stored_password_and_erases_its_plain_copies() {
    let name = "released::an_upgrade_encrypts_a_stored_password_and_erases_its_plain_copies";
    run_in_namespace(name, || {
        let world = unpack_in("image", include_bytes!("0.1.6-level-1-shared-disk.tar.gz"));
        std::fs::rename(world.file("image/a"), world.file("a")).unwrap();
        let disk = world.file("image/disk");
        let _target = Target::serve_with(&disk, "127.0.0.1:3260", &["--serial=released"]);
        let service = world.serve("a");
        wait_for_migration(&world, "a");
        for value in ["marked-old", "marked-new"] {
            world
                .run_line("a", &format!("config set apps/password={value}"))
                .done();
        }
        assert!(!files_with(&disk, "marked-old").is_empty());
        world.run_line("a", "cluster upgrade --yes").done();
        until("the plain copies to be erased", || {
            files_with(&disk, "marked-").is_empty().then_some(())
        });
        drop(service);
        world.kill_host("a");
        for name in ["database", "database.last"] {
            let _may_be_absent = std::fs::remove_file(world.file("a/state").join(name));
        }
        let _service = world.serve("a");
        until("the password from the log", || {
            world
                .text("a", "config get apps/password")
                .contains("marked-new")
                .then_some(())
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
    assert!(group.resources["disk"].was_mounted);
}
