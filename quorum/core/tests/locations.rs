//! The choice of hosted quorum disks by site and rack.

use quorum_core::database::{Database, Effect, Value};
use quorum_core::disks::hosted::{Choice, Host};
use quorum_core::disks::location::{Location, candidate_nodes};
use quorum_core::views::{Cluster, DiskPlace, DiskSet};

fn place(letter: char) -> DiskPlace {
    DiskPlace::new(letter.to_string(), letter.to_string(), None)
}

/// Parses a host. A capital letter is a witness, `-` means unresponsive, and `!` stopping.
fn host(word: &str) -> Host {
    Host {
        disk: place(word.chars().next().expect("a host has a name")),
        is_witness: word.starts_with(char::is_uppercase),
        responds: !word.contains('-'),
        is_stopping: word.contains('!'),
    }
}

/// Returns the voters that replace `voters`, and checks that they are final. A host is written
/// as `NAME/SITE/RACK`.
fn spread_voters(voters: &str, hosts: &str) -> String {
    let nodes = hosts.split(' ').filter(|word| !host(word).is_witness);
    let locations = nodes.map(|word| {
        let mut labels = word.split('/').skip(1);
        (
            host(word).disk.wwid,
            Location::new(labels.next(), labels.next()),
        )
    });
    let step = |voters: &str| {
        let mut cluster = Cluster::default();
        cluster.disks = Some(DiskSet::of(voters.chars().map(place).collect()));
        let choice = Choice::of(&cluster, place('a'), |_| true);
        let choice = choice.with_locations(locations.clone().collect());
        let next = choice.next(hosts.split(' ').map(host).collect());
        let disks = next.unwrap_or_else(|| choice.layout().clone()).disks;
        let mut names: Vec<String> = disks.into_iter().map(|disk| disk.wwid).collect();
        names.sort();
        names.concat()
    };
    let next = step(voters);
    assert_eq!(step(&next), next, "{hosts} does not settle");
    next
}

#[test]
fn voters_are_spread_over_sites_and_then_racks() {
    for (voters, hosts, expected) in [
        ("abc", "a b c d", "abc"),
        ("abc", "a/1 b/1 c/1 d/2 e/3", "ade"),
        ("abc", "a/1/1 b/1/1 c/1/2 d/1/3 e/2/1", "ace"),
        ("bde", "a/1 b/1 c/2 d/2 e/3", "bde"),
        ("abc", "a b/1 c/2 d/3", "bcd"),
        ("Wab", "a/1 b/1 c/2 W", "Wac"),
        ("Wab", "a/1 b/1 c-/2 W", "Wab"),
        ("Wab", "a/1 b/1 c!/2 W", "Wab"),
        ("Wab", "a/1 b/1 c/2 W-", "Wab"),
    ] {
        assert_eq!(spread_voters(voters, hosts), expected, "{hosts}");
    }
}

#[test]
fn every_placement_of_five_nodes_settles_on_all_its_sites() {
    const PLACES: [&str; 5] = ["/1/1", "/1/2", "/2/1", "/2", ""];
    for number in 0..PLACES.len().pow(5) {
        let place = |digit| PLACES[number / PLACES.len().pow(digit) % PLACES.len()];
        let hosts: Vec<String> = ('a'..='e')
            .zip(0..)
            .map(|(name, digit)| format!("{name}{}", place(digit)))
            .collect();
        let voters = spread_voters("bcd", &hosts.join(" "));
        for host in &hosts {
            let mut in_site = hosts
                .iter()
                .filter(|other| other.get(2..3) == host.get(2..3));
            assert!(
                in_site.any(|other| voters.contains(&other[..1])),
                "{hosts:?}"
            );
        }
    }
}

#[test]
fn candidates_cover_all_racks_and_skip_unavailable_nodes() {
    let candidates = |offline: &[i64], paused: &[i64]| {
        let mut effects = Vec::new();
        for number in 1..=24_i64 {
            let mut set = |field: &str, value: Value| {
                let key = format!("nodes/n{number}/{field}").parse().unwrap();
                effects.push(Effect::Set(key, value));
            };
            set("number", number.into());
            set("labels", vec![format!("rack:r{}", (number - 1) / 8)].into());
            set("paused", paused.contains(&number).into());
            if !offline.contains(&number) {
                set("life", "0000000000000001".into());
            }
        }
        let chosen = candidate_nodes(Database::new().with(&effects).views());
        Vec::from_iter(chosen.iter().map(|node| node.0))
    };
    assert_eq!(candidates(&[], &[]), [1, 9, 17, 2, 10, 18, 3]);
    assert_eq!(candidates(&[9, 10], &[17]), [1, 11, 18, 2, 12, 19, 3]);
}
