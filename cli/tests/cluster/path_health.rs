//! Every node reports the faults that any node has in using the quorum disk.

use crate::world::{World, until};
use std::net::SocketAddr;
use test_support::cable::Cable;

const HOSTS: [&str; 2] = ["a", "b"];

/// Creates a cluster in which each host has its own cable as a second path to the returned portal.
fn cluster_with_cables() -> (World, SocketAddr, [Cable; 2]) {
    let mut world = World::new();
    let direct = world.disk.clone();
    let portal = direct.split('/').nth(2).unwrap();
    let address = portal.parse().unwrap();
    let cables = HOSTS.map(|_| Cable::to(address).unwrap());
    let url = |cable: &Cable| direct.replacen(portal, &format!("{portal},{}", cable.address), 1);
    world.disk = url(&cables[0]);
    world.create("a", "alpha").done();
    let options = [
        format!("--address={}", world.address("b")),
        format!("--disk={}", url(&cables[1])),
    ];
    world
        .join_with_addresses("b", "b", &world.invite("a", &[]), &options)
        .done();
    world.disk = direct;
    (world, address, cables)
}

/// Waits until the status and the events of both hosts contain `words`.
pub(crate) fn until_all_report(world: &World, words: &str) {
    for host in HOSTS {
        let status = until(words, || {
            let status = world.run(host, &["status"]);
            status.document["summary"]
                .to_string()
                .contains(words)
                .then_some(status)
        });
        assert_eq!(status.code, 36);
        assert_eq!(status.document["healthy"], false);
        world.wait_for_event(host, words);
    }
}

fn until_healthy(world: &World) {
    for host in HOSTS {
        until("health", || {
            (world.run(host, &["status"]).code == 0).then_some(())
        });
    }
}

#[test]
fn a_silent_path_of_any_node_is_named_until_it_returns() {
    let (world, portal, cables) = cluster_with_cables();
    for (host, cable) in HOSTS.iter().zip(&cables) {
        cable.pull();
        let words = format!("{host} has lost the path {}", cable.address);
        until_all_report(&world, &words);
        let check = world.run("b", &["cluster", "check"]).document;
        assert_eq!(check["good"], false);
        assert!(check.to_string().contains(&words), "{check:#}");
        cable.plug_into(portal);
        until_healthy(&world);
        world.wait_for_event("a", &format!("{host} no longer reports the path"));
    }
}

#[test]
fn a_restarted_node_learns_of_a_lost_path_and_a_retired_one_is_no_fault() {
    let (world, _, cables) = cluster_with_cables();
    cables[0].pull();
    until_all_report(&world, "a has lost the path");
    world.kill_service("b");
    let _service = world.serve("b");
    until_all_report(&world, "a has lost the path");

    let status = world.run("a", &["status"]).document;
    let names = serde_json::json!({ status["disk"]["wwid"].as_str().unwrap(): world.disk });
    std::fs::write(
        world.file("a").join("state/disk-names.json"),
        names.to_string(),
    )
    .unwrap();
    until_healthy(&world);
}
