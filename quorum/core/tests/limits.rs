//! The limits on the number of groups and on the size of the database.

use quorum_core::change::{Change, Revision, Verb, digest};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::placement::Facts;
use quorum_core::views::{DiskPlace, GROUPS_MAX};

const MIB: usize = 1 << 20;

fn set(key: &str, value: impl Into<Value>) -> Effect {
    Effect::Set(key.parse().expect("a key"), value.into())
}

fn disk(name: &str, log_mib: u64) -> DiskPlace {
    DiskPlace::new(
        format!("naa.{log_mib}"),
        name.to_owned(),
        Some((0, log_mib << 20)),
    )
}

fn cluster(disk: &DiskPlace) -> Database {
    let settings = [set("cluster/name", "alpha"), set("cluster/level", 7_i64)];
    Database::new().with(&settings).with(&disk.effects())
}

fn change(database: &Database, verb: Verb) -> Result<Database, String> {
    let effects = Change::from(verb).validate(database, &Facts::default(), database.position());
    Ok(database.with(&effects.map_err(|refusal| refusal.text)?))
}

fn add_group(database: &Database, name: &str) -> Result<Database, String> {
    let object = format!("groups/{name}");
    let revisions = vec![Revision {
        seen: digest(database, &object),
        changes: [(format!("{object}/wanted"), Some(false.into()))].into(),
        object,
    }];
    change(
        database,
        Verb::Configure {
            revisions,
            awaited: Vec::new(),
        },
    )
}

#[test]
fn the_number_of_groups_is_limited() {
    let groups = (1..GROUPS_MAX).map(|number| set(&format!("groups/g{number}/wanted"), false));
    let database = cluster(&disk("/dev/a", 64)).with(&Vec::from_iter(groups));
    let full = add_group(&database, "last").unwrap();
    let refusal = add_group(&full, "extra").err().unwrap();
    assert!(refusal.ends_with("at most 8192 groups"), "{refusal}");
}

#[test]
fn a_full_database_names_the_command_that_raises_its_limit() {
    let hosted = DiskPlace::new("hosted".into(), "node:a@10.0.0.1:3343/key".into(), None);
    for (disk, limit_mib, ending) in [
        (disk("/dev/a", 32), 3, "qctl cluster disk DISK"),
        (disk("/dev/a", 64), 6, "qctl cluster disk DISK"),
        (hosted, 6, "qctl cluster disk DISK"),
        (disk("/dev/a", 256), 48, "delete something first"),
    ] {
        let database = cluster(&disk);
        assert_eq!(database.check_room_for(limit_mib * MIB), Ok(()));
        let refusal = database.check_room_for(limit_mib * MIB + 1).unwrap_err();
        assert!(refusal.text.ends_with(ending), "{}", refusal.text);
    }
}

#[test]
fn a_nearly_full_database_is_reported_until_its_log_is_larger() {
    let warning = |log_mib, bytes| {
        let database = cluster(&disk("/dev/a", log_mib));
        database
            .with(&[set("apps/x", "x".repeat(bytes))])
            .low_space_warning()
    };
    let nearly_full = 6 * MIB - 10_000;
    assert_eq!(warning(64, 5 * MIB), None);
    assert!(
        warning(64, nearly_full)
            .unwrap()
            .ends_with("qctl cluster disk DISK")
    );
    assert_eq!(warning(256, nearly_full), None);
}

#[test]
fn the_smaller_log_counts_during_a_move() {
    for (from, to) in [(64, 256), (256, 64)] {
        let database = cluster(&disk("/dev/a", from));
        let moving = change(
            &database,
            Verb::WantDisk {
                disk: disk("/dev/b", to),
            },
        )
        .unwrap();
        assert_eq!(moving.bytes_limit(), 6 * MIB);
    }
}

#[test]
fn a_database_does_not_move_to_a_log_that_cannot_hold_it() {
    let database = cluster(&disk("/dev/a", 256)).with(&[set("apps/x", "x".repeat(7 * MIB))]);
    let disk = disk("/dev/b", 64);
    assert!(!database.fits_on(&disk));
    let refusal = change(&database, Verb::WantDisk { disk }).err().unwrap();
    assert!(refusal.contains("would hold only 6144 KiB"), "{refusal}");
}
