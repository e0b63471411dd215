use super::{Change, DecodeChangeError, NewResource, Setting, Verb};
use crate::database::{Database, Effect};
use crate::ids::{Epoch, Position};
use crate::placement::Facts;
use crate::views::objects_read;

fn change() -> Change {
    Change {
        verb: Verb::SetGroup {
            group: "web".into(),
            settings: vec![Setting::new("prefer", "a,b")],
        },
        only_at: Some(Position {
            epoch: Epoch(7),
            place: 12,
        }),
    }
}

#[test]
fn change_round_trips_through_bytes() {
    let bytes = change().to_bytes();
    assert_eq!(Change::from_bytes(&bytes), Ok(change()));
}

#[test]
fn malformed_changes_are_rejected_without_panic() {
    let bytes = change().to_bytes();
    for cut in 0..bytes.len() {
        assert!(Change::from_bytes(&bytes[..cut]).is_err(), "{cut}");
    }
    for at in 0..bytes.len() {
        for bit in 0..8 {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << bit;
            // If the bytes still decode, they must give a different change.
            assert_ne!(Change::from_bytes(&flipped), Ok(change()), "{at}");
        }
    }
    let mut longer = bytes.clone();
    longer.push(0);
    assert!(matches!(
        Change::from_bytes(&longer),
        Err(DecodeChangeError::Form(_))
    ));
    let mut newer = bytes;
    newer[1] += 1;
    let why = Change::from_bytes(&newer)
        .expect_err("it is another version's")
        .to_string();
    assert_eq!(
        why,
        "this node cannot parse the request (unsupported format 2, expected 1); if it runs an older qctl, upgrade it"
    );
    let long = vec![0; Change::BYTES_MAX + 1];
    assert_eq!(Change::from_bytes(&long), Err(DecodeChangeError::TooLong));
}

/// Builds a cluster with `groups` groups. Each has an address, and each except the first starts
/// after another.
fn cluster(groups: u32) -> Database {
    let mut effects = vec![("nodes/a/number".to_owned(), 1.into())];
    for number in 0..groups {
        let above = format!("groups/g{number}");
        let address = format!("10.0.{}.{}/16", number / 250, number % 250 + 1);
        effects.extend([
            (format!("{above}/wanted"), true.into()),
            (format!("{above}/node"), "a".into()),
            (format!("{above}/assigned"), "1.1".into()),
            (format!("{above}/resources/ip/kind"), "address".into()),
            (
                format!("{above}/resources/ip/parameters/address"),
                address.as_str().into(),
            ),
        ]);
        if number > 0 {
            let before = format!("g{}", number / 2);
            effects.push((format!("{above}/after"), vec![before].into()));
        }
    }
    let effects = effects.into_iter();
    let effects = effects.map(|(key, value)| Effect::Set(key.parse().expect("a key"), value));
    Database::new().with(&effects.collect::<Vec<_>>())
}

#[test]
fn validation_cost_is_independent_of_group_count() {
    let resource = |address: &str| NewResource {
        name: "ip".into(),
        kind: "address".into(),
        settings: vec![Setting::new("address", address)],
    };
    let new = |address| Verb::CreateGroup {
        group: "new".into(),
        settings: vec![Setting::new("after", "g3")],
        resources: vec![resource(address)],
    };
    let group = || "g7".to_owned();
    let verbs = [
        (new("10.9.0.1/16"), true),
        (new("10.0.0.4/16"), false),
        (Verb::StopGroup { group: group() }, true),
        (
            Verb::DeleteGroup {
                group: group(),
                yes: true,
            },
            true,
        ),
        (
            Verb::SetGroup {
                group: "g0".into(),
                settings: vec![Setting::new("after", "g7")],
            },
            false,
        ),
        (
            Verb::MoveGroup {
                group: group(),
                to: None,
            },
            false,
        ),
    ];
    let costs = [16, 1000].map(|groups| {
        let database = cluster(groups);
        assert_eq!(database.views().groups.len(), groups as usize);
        let before = objects_read();
        for (verb, is_possible) in &verbs {
            let result = Change::from(verb.clone()).validate(
                &database,
                &Facts::default(),
                change_position(),
            );
            assert_eq!(result.is_ok(), *is_possible, "{verb:?}: {result:?}");
        }
        objects_read() - before
    });
    assert_eq!(costs[0], costs[1]);
}

fn change_position() -> Position {
    Position {
        epoch: Epoch(1),
        place: 9,
    }
}

#[test]
fn an_existing_duplicate_is_listed_and_blocks_no_other_change() {
    let values = ["web", "two"].into_iter().flat_map(|group| {
        [
            ("wanted", true.into()),
            ("resources/main/kind", "unit".into()),
            ("resources/main/parameters/unit", "nginx".into()),
        ]
        .map(|(key, value)| Effect::Set(format!("groups/{group}/{key}").parse().unwrap(), value))
    });
    let database = Database::new().with(&values.collect::<Vec<_>>());
    let listed = Vec::from_iter(database.views().duplicates());
    assert_eq!(listed.len(), 1, "{listed:?}");
    assert_eq!(listed[0].resources, ["two.main", "web.main"]);
    assert_eq!(listed[0].shared, "the systemd unit nginx.service");

    for (name, value, left) in [("stop_s", "20", 1), ("unit", "apache2", 0)] {
        let change = Change::from(Verb::SetResource {
            group: "two".into(),
            resource: "main".into(),
            settings: vec![Setting::new(name, value)],
        });
        let effects = change.validate(&database, &Facts::default(), Position::START);
        let after = database.with(&effects.unwrap());
        assert_eq!(after.views().duplicates().len(), left);
    }
}
