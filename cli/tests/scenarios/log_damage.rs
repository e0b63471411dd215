//! Bad sectors in the log of a single quorum disk, and of a set.

use crate::fixtures::disk_sets::{get_shop_value, set_shop_value, until_owner};
use crate::fixtures::witness::{two_nodes, wait_for_voters};
use crate::world::{World, until};
use qlog::maintenance::{Claimant, Observations, record_term};
use qlog::storage::MemoryStorage;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

const SECTOR: usize = 512;

/// Commits a record that fills whole blocks with `~`, and one after it.
fn write_marked_record(world: &World, host: &str) {
    set_shop_value(world, host, &"~".repeat(10_000));
    set_shop_value(world, host, "open");
}

/// Overwrites the sectors that begin with `contents`.
fn spoil(path: &Path, contents: &[u8]) {
    let file = File::options().write(true).open(path).unwrap();
    until("the record to be on the disk", || {
        let image = std::fs::read(path).unwrap();
        let sectors = (0..).step_by(SECTOR).zip(image.chunks(SECTOR));
        let marked = Vec::from_iter(sectors.filter(|(_, bytes)| bytes.starts_with(contents)));
        for (at, _) in &marked {
            file.write_all_at(&[0xdb; SECTOR], *at).unwrap();
        }
        (!marked.is_empty()).then_some(())
    });
}

fn spoil_marked_record(path: &Path) {
    spoil(path, &[b'~'; SECTOR]);
}

/// Only the owner records a repair, and a busy machine may have caused a failover.
fn until_repaired(world: &World) {
    until("a repair of the log", || {
        let journal = |host| std::fs::read_to_string(world.file(host).join("state/events")).ok();
        let mut journals = ["a", "b", "c"].into_iter().filter_map(journal);
        journals.find(|text| text.contains("repaired damage in the log"))
    });
}

fn three_hosted_disks() -> World {
    let world = two_nodes();
    world.join("c", "c", &world.invite("a", &[])).done();
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    write_marked_record(&world, "a");
    world
}

#[test]
fn a_living_owner_repairs_the_only_log() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("b");
    write_marked_record(&world, "a");
    spoil_marked_record(&world.file("disk"));
    until_repaired(&world);
    world.kill_host("a");
    let _service = world.serve("b");
    until_owner(&world, "b");
    assert_eq!(get_shop_value(&world, "b"), "open");
}

/// Claims the log in the disk's file, as node 9 would through a gateway with its own reservations.
fn claim_behind_the_reservation(path: &Path) {
    const PLACE: usize = 4096;
    let image = std::fs::read(path).unwrap();
    let first = (0..image.len())
        .step_by(SECTOR)
        .find(|at| image[*at..].starts_with(b"QLOG-SB"));
    let first = first.unwrap();
    let field = |at: usize| usize::from_le_bytes(image[first + at..][..8].try_into().unwrap());
    let (number, region_bytes, epoch) = (field(48), field(84), field(96));
    let start = first - (epoch % 4 * 2 + number % 2) * PLACE;
    let before = &image[start..][..region_bytes];
    let region = Arc::new(MemoryStorage::from_image(before.to_vec(), 4096));
    let mut found = qlog::open(Arc::clone(&region), &mut ()).unwrap();
    let claimant = Claimant {
        term_id: 9,
        node: 9,
        host: "rival".to_owned(),
        wall_ms: 0,
    };
    record_term(&mut found, claimant, Observations::default(), &[]);
    let claim = qlog::Claim::new(qlog::Owner { node: 9, key: 9 }, qlog::Fencing::Unfenced);
    found.claim(claim).unwrap();
    let (after, file) = (
        region.image(),
        File::options().write(true).open(path).unwrap(),
    );
    let places = (start as u64..)
        .step_by(PLACE)
        .zip(after.chunks(PLACE).zip(before.chunks(PLACE)));
    for (at, (new, _)) in places.filter(|(_, (new, old))| new != old) {
        file.write_all_at(new, at).unwrap();
    }
}

#[test]
fn a_lone_owner_stops_its_groups_when_another_holder_claims_its_log() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    world.wait_for_active_instance("web");
    claim_behind_the_reservation(&world.file("disk"));
    world.wait_for_event("a", "(node 9) while this node held the disk");
    world.wait_for_event("a", "frozen");
    assert_ne!(world.run("a", &["status"]).document["owner"], "a");
}

#[test]
fn a_successor_stops_until_a_replica_covers_the_damage() {
    let world = World::cluster(&["a", "b"]);
    world.until_stored("b");
    world.kill_host("b");
    write_marked_record(&world, "a");
    world.until_stored("a");
    world.kill_host("a");
    spoil_marked_record(&world.file("disk"));
    let _b = world.serve("b");
    let status = until("the damage to be reported", || {
        let status = world.run("b", &["status"]).document.to_string();
        status
            .contains("may hide changes that b does not have")
            .then_some(status)
    });
    assert!(
        status.contains("qctl cluster recover") && !status.contains("MTU"),
        "{status}"
    );
    let page = world.text("b", "status");
    assert!(page.contains("what the damaged log hides"), "{page}");
    let check = world.run("b", &["cluster", "check"]);
    assert_ne!(check.code, 0);
    assert!(
        check.document.to_string().contains("is damaged"),
        "{}",
        check.document
    );

    let _a = world.serve("a");
    world.until_healthy("b");
    assert_eq!(get_shop_value(&world, "b"), "open");
}

/// Returns three nodes, of which `c` is off and hosts a disk that has lost its claimed epoch. Without
/// that, no replica can make the disk vote.
fn with_a_disk_that_needs_a_refill() -> World {
    let world = three_hosted_disks();
    world.kill_host("c");
    let status = world.run("a", &["status"]).document;
    let (epoch, _) = status["position"]
        .as_str()
        .unwrap()
        .split_once('.')
        .unwrap();
    let mut claim = [0; SECTOR];
    claim[..8].copy_from_slice(&epoch.parse::<u64>().unwrap().to_be_bytes());
    spoil(&world.file("c").join("state/quorum-disk"), &claim);
    world
}

#[test]
fn a_damaged_disk_of_a_set_is_refilled() {
    let world = with_a_disk_that_needs_a_refill();
    let _service = world.serve("c");
    until_repaired(&world);
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    world.kill_host("b");
    set_shop_value(&world, "c", "still open");
}

#[test]
fn a_successor_refills_a_disk_whose_damage_kept_the_cluster_down() {
    let world = with_a_disk_that_needs_a_refill();
    world.kill_host("a");
    let _c = world.serve("c");
    until("the damage to be reported", || {
        let reports = |host| world.text(host, "status").contains("may hide changes");
        (reports("b") || reports("c")).then_some(())
    });
    let _a = world.serve("a");
    until_repaired(&world);
    wait_for_voters(&world, "b", &["a", "b", "c"]);
    world.kill_host("a");
    set_shop_value(&world, "c", "still open");
}

#[test]
fn a_hosted_disk_without_superblocks_is_refilled() {
    let world = three_hosted_disks();
    spoil(&world.file("c").join("state/quorum-disk"), b"QLOG-SB");
    until_repaired(&world);
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    world.kill_host("b");
    set_shop_value(&world, "c", "still open");
}

#[test]
fn a_set_fails_over_although_one_of_its_last_two_disks_is_damaged() {
    let world = three_hosted_disks();
    spoil_marked_record(&world.file("c").join("state/quorum-disk"));
    world.kill_host("a");
    until("a successor", || {
        let owner = world.run("b", &["status"]).document["owner"].take();
        (owner == "b" || owner == "c").then_some(())
    });
    assert_eq!(get_shop_value(&world, "b"), "open");
    set_shop_value(&world, "b", "still open");
}
