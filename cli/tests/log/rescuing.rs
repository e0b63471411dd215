//! Reporting and salvaging damaged logs.

use super::world::World;
use crate::shown::CliFixture as _;
use insta::assert_snapshot;
use qlog::inspect::Role;

/// Creates a used log in which record 39 is damaged and later records are intact.
fn with_damaged_records() -> World {
    let world = World::with_used_log();
    let log = world.claim(3);
    for number in 31..=60 {
        let record = format!("record {number} {}", "x".repeat(500));
        log.append_durable(record.as_bytes()).unwrap();
    }
    drop(log);
    let description = world.description();
    let last = description
        .segments
        .iter()
        .find(|segment| segment.role == Role::Last)
        .unwrap();
    world.damage(last.offset + 5000, 16);
    world
}

#[test]
fn damage_is_reported_with_its_range_and_a_next_step() {
    let world = with_damaged_records();
    assert_snapshot!(world.run("log show q"), @r#"
    q  a file of 1 MiB
    log         ID of cluster "alpha"
    layout      8 segments of 64 KiB; 19 chunks of 16 KiB (304 KiB) for checkpoints and objects; blocks of 4 KiB
    owner       epoch 3 of node 3 (key 0xa7); not closed: still in use, or its owner crashed
    records     the last LSN is unknown
    segments    #  use         gen  epoch  records          frames       used
                0  fresh       -    -      -                0               0
                1  fresh       -    -      -                0               0
                2  sealed      2    1      1..20            20           1728
                3  fresh       -    -      -                0               0
                4  sealed      4    2      21..30           10            928
                5  fresh       -    -      -                0               0
                6  last-epoch  6    3      31..60           29          17408
                corrupt: a frame is damaged, but a later one is intact (bytes 492160..492736); `qctl log salvage` copies the intact records before the damage to a new log
                7  fresh       -    -      -                0               0
    catalogue 0 number 2, the newest
    catalogue 1 unused
    catalogue 2 number 1, the previous one
    catalogue 3 unused
    checkpoint  LSN 15, 18 bytes in 1 chunks
    object "disk-1"  LSN 30, 9 bytes in 1 chunks
    space       17 of 19 chunks are free
    superblock  number 6 in slot 3 bank 0 copy 0, and number 6 in slot 3 bank 0 copy 1; 16 locations: 12 intact, 0 damaged, 4 never written
    opens       no
    verdict     corrupt
    error: q: corrupt: a frame is damaged, but a later one is intact (bytes 492160..492736 of the region); records from LSN 39 on cannot be trusted, although LSN 40 is still there; `qctl log salvage` copies the intact records before the damage to a new log
      next: qctl log verify q; qctl log salvage q NEW
    [3]
    "#);
    assert_snapshot!(world.run("log verify q"), @r"
    q  a file of 1 MiB
    good        16 superblock locations
    good        segment 0
    good        segment 1
    good        segment 2
    good        segment 3
    good        segment 4
    good        segment 5
    segment 6: corrupt: a frame is damaged, but a later one is intact (bytes 492160..492736); `qctl log salvage` copies the intact records before the damage to a new log
    good        segment 7
    good        catalogue 0
    good        catalogue 1
    good        catalogue 2
    good        catalogue 3
    good        checkpoint
    good        object disk-1
    opens       no: corrupt: a frame is damaged, but a later one is intact (bytes 492160..492736 of the region); records from LSN 39 on cannot be trusted, although LSN 40 is still there; `qctl log salvage` copies the intact records before the damage to a new log
    verdict     corrupt
    [36]
    ");
    let (verified, code) = world.document("log verify q");
    assert_eq!((code, &verified["verdict"]), (36, &"corrupt".into()));
    assert_eq!(verified["refused"]["kind"], "corrupt");
    let (shown, code) = world.document("log show q");
    assert_eq!((code, &shown["error"]["code"]), (3, &3.into()));
}

#[test]
fn dump_continues_past_damage() {
    let world = with_damaged_records();
    let dumped = world.run("log dump q --from 37");
    assert!(dumped.contains("damage in bytes"), "{dumped}");
    assert!(dumped.contains("        60  epoch 3"), "{dumped}");
    assert!(dumped.ends_with("[3]\n"), "{dumped}");
}

#[test]
fn salvage_copies_the_good_prefix_and_changes_nothing() {
    let world = with_damaged_records();
    let before = std::fs::read(world.path("q")).unwrap();
    let printed = world.run("log salvage q rescued");
    assert_snapshot!(printed, @r"
    made        rescued, a file of 1 MiB
    checkpoint  LSN 15
    records     23, the last is LSN 38
    object      disk-1
    left out    corrupt: a frame is damaged, but a later one is intact (bytes 492160..492736 of the region); records from LSN 39 on cannot be trusted, although LSN 40 is still there; `qctl log salvage` copies the intact records before the damage to a new log
    next        once the old log is gone for good: qctl log activate rescued --source-is-gone
    [0]
    ");
    assert_eq!(std::fs::read(world.path("q")).unwrap(), before);
    assert_eq!(world.code("log verify rescued"), 0);
    assert_snapshot!(world.run("log checkpoint rescued"), @r#"
    rescued  a file of 1 MiB
    checkpoint  LSN 15, 18 bytes in 1 chunks
    object "disk-1"  LSN 15, 9 bytes in 1 chunks
    space       17 of 19 chunks are free
    [0]
    "#);
    let output = world.output("log dump rescued");
    let dumped = String::from_utf8(output.stdout).unwrap();
    assert!(
        dumped.contains("record 21") && !dumped.contains("record 60"),
        "{dumped}"
    );
    let (again, code) = world.document("log salvage q another");
    assert_eq!((code, &again["damage"]["kind"]), (0, &"corrupt".into()));
    assert_eq!(
        world.document("log salvage q rescued").1,
        107,
        "a log is there"
    );
    assert_snapshot!(world.run("log salvage q q"), @r"
    error: cannot overwrite the damaged log with the new one
      next: specify another destination
    [1]
    ");
}

#[test]
fn intact_log_is_copied_completely() {
    let world = World::with_used_log();
    assert_snapshot!(world.run("log salvage q copy --size 2MiB"), @r"
    made        copy, a file of 2 MiB
    checkpoint  LSN 15
    records     15, the last is LSN 30
    object      disk-1
    left out    nothing: the log was intact
    next        once the old log is gone for good: qctl log activate copy --source-is-gone
    [0]
    ");
    assert_eq!(world.document("log show copy").0["log"]["next_lsn"], "31");
}

#[test]
fn a_damaged_copy_of_the_superblock_harms_nothing() {
    let world = World::with_used_log();
    let (shown, _) = world.document("log show q");
    let current = shown["superblocks"]
        .as_array()
        .unwrap()
        .iter()
        .find(|copy| copy["counts"] == true)
        .unwrap();
    world.damage(current["offset"].as_u64().unwrap() + 50, 1);
    let (verified, code) = world.document("log verify q");
    assert_eq!((code, &verified["verdict"]), (0, &"degraded".into()));
    assert_eq!(verified["next_lsn"], "31");
    assert!(world.run("log show q").contains("degraded"));
    let salvaged = world.run("log salvage q copy");
    assert!(salvaged.contains("the log was degraded"), "{salvaged}");
}

#[test]
fn damaged_object_is_reported_and_the_rest_can_be_extracted() {
    let world = World::with_used_log();
    let description = world.description();
    let object = description
        .contents
        .iter()
        .find(|content| content.is_object)
        .unwrap();
    world.damage(object.offset, 1);
    assert_snapshot!(world.run("log checkpoint q"), @r#"
    q  a file of 1 MiB
    checkpoint  LSN 15, 18 bytes in 1 chunks
    object "disk-1"  LSN 30, 9 bytes in 1 chunks
                corrupt: it is damaged (bytes 692224..692233); the program that stored the object must store it again
    space       17 of 19 chunks are free
    error: q: a checkpoint or object is damaged
      next: qctl log verify q   (checks the whole log)
    [3]
    "#);
    assert_eq!(world.code("log verify q"), 36);
    assert_eq!(
        world.code("log checkpoint q --object disk-1 --out object"),
        3
    );
    assert_eq!(world.code("log checkpoint q --out state"), 0);
    let (salvaged, code) = world.document("log salvage q new");
    assert_eq!((code, &salvaged["lost_objects"][0]), (0, &"disk-1".into()));
}

#[test]
fn log_on_a_logical_unit_is_salvaged_to_a_file() {
    let world = World::new();
    world.document("log create emu:disk?nexus=a --size 64MiB");
    let (copied, code) = world.document("log salvage emu:disk?nexus=a new");
    assert_eq!(code, 0, "{copied:#}");
    let (same, code) = world.document("log salvage emu:disk?nexus=a emu:disk?nexus=a");
    assert_eq!(code, 1, "{same:#}");
}

#[test]
fn log_is_enlarged_onto_any_larger_disk() {
    let world = World::with_used_log();
    for (disk, option, mib) in [
        ("a", "", 12),
        ("b", "--size 4MiB", 4),
        ("c", "--size 12MiB", 12),
    ] {
        let disk = format!("emu:{disk}?nexus=n&size=12M");
        let (copied, code) = world.document(&format!("log salvage q {disk} {option}"));
        assert_eq!(code, 0, "{copied:#}");
        assert_eq!(copied["format"]["region_bytes"], mib << 20, "{copied:#}");
        assert_eq!(world.code(&format!("log verify {disk}")), 0);
        assert!(world.run(&format!("log dump {disk}")).contains("record 30"));
    }
    let refusal = world.run("log salvage q emu:d?nexus=n&size=12M --size 13MiB");
    assert!(refusal.contains("has only 12 MiB"), "{refusal}");
}

/// The earlier log has the higher epoch, and superblocks at the end of the disk.
#[test]
fn smaller_log_leaves_nothing_of_one_that_filled_the_disk() {
    let (world, disk) = (World::with_used_log(), "emu:disk?nexus=n&size=12M");
    assert_eq!(world.code(&format!("log salvage q {disk}")), 0);
    assert_eq!(world.code("log create fresh --size 1MiB --cluster beta"), 0);
    let line = format!("log salvage fresh {disk} --size 2MiB --yes");
    assert_eq!(world.code(&line), 0);
    assert_eq!(world.code(&format!("log verify {disk}")), 0);
    assert_eq!(
        world.document(&format!("log history {disk}")).0["cluster"],
        "beta"
    );
}
