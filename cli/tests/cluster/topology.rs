//! Labels and references, with real services and the kernel's network stack.

use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until};
use quorum_core::database::{Database, Effect};
use quorum_core::views::Network;
use quorum_resources::kinds::address::references::probe_references;
use serde_json::json;
use std::time::Duration;

#[test]
fn labels_reach_placement_forecasts_and_the_configuration_file() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run("a", &Vec::from_iter(line.split(' ')));
    run("node set a labels=rack:r1,site:east").done();
    run("node set b labels=rack:r2,site:east").done();
    assert_eq!(
        run("node show b").done()["labels"],
        json!({ "b": ["rack:r2", "site:east"] })
    );
    run("group create web --only site:west -- sleep 1000").refused(105, "site:west");
    run("group create web --only site:east --prefer rack:r2 --spread rack -- sleep 1000").done();

    let fate = run("plan node-fails rack:r2").done()["groups"][0].take();
    assert_eq!([&fate["from"], &fate["to"]], ["b", "a"]);
    let plan = run("plan node-fails site:east").done();
    assert_eq!(plan["what"], "site:east (a, b) fails");
    assert_eq!(plan["groups"][0]["why"], "has nowhere to go");
    run("plan node-fails rack:r3").refused(105, "no node has the label");
    let dry_run = run("node set b labels= --dry-run").done();
    assert_eq!(dry_run["actions"][0]["to"], "a", "{dry_run}");

    // One transaction renames a label on its nodes and in the group.
    let exported = run("config export").done();
    let renamed = exported["file"]
        .as_str()
        .unwrap()
        .replace("site:east", "site:north");
    assert!(renamed.contains(r#"only = ["site:north"]"#), "{renamed}");
    let file = world.file("cluster.toml");
    std::fs::write(&file, &renamed).unwrap();
    world
        .run("a", &["config", "apply", file.to_str().unwrap(), "--yes"])
        .done();
    assert_eq!(run("config export").done()["file"], renamed);
}

fn replies(prefix: &str, references: &[&str]) -> bool {
    let references: Vec<String> = references.iter().map(ToString::to_string).collect();
    let database = Database::new().with(&[
        Effect::Set("networks/lan/prefix".parse().unwrap(), prefix.into()),
        Effect::Set("networks/lan/reference".parse().unwrap(), references.into()),
    ]);
    let network = Network::of(&database, "lan").unwrap().unwrap();
    probe_references(&[network], Duration::from_millis(200))
        .remove(0)
        .unwrap()
}

#[test]
fn references_are_probed_by_arp_neighbour_discovery_and_ping() {
    run_in_namespace(
        "topology::references_are_probed_by_arp_neighbour_discovery_and_ping",
        || {
            const V4: &str = "10.9.0.0/24";
            const V6: &str = "fd09::/64";
            shell(
                "mount -t tmpfs tmpfs /run; ip netns add gw; ip -n gw link set lo up
                 ip link add lan type veth peer name lan netns gw
                 ip link set lan up; ip -n gw link set lan up
                 ip address add 10.9.0.1/24 dev lan; ip -n gw address add 10.9.0.254/24 dev lan
                 ip address add fd09::1/64 dev lan nodad
                 ip -n gw address add fd09::fe/64 dev lan nodad
                 ip -n gw address add fe80::fe/64 dev lan nodad
                 ip -n gw address add 10.5.0.1 dev lo; ip route add 10.5.0.0/24 via 10.9.0.254
                 ip -n gw address add fd05::1 dev lo; ip route add fd05::/64 via fd09::fe",
            );
            let on_link = [(V4, "10.9.0.254"), (V6, "fd09::fe"), (V6, "fe80::fe")];
            let routed = [(V4, "10.5.0.1"), (V6, "fd05::1")];
            let expect_reply = |(prefix, reference)| {
                until(reference, || replies(prefix, &[reference]).then_some(()));
            };
            let expect_none =
                |(prefix, reference)| assert!(!replies(prefix, &[reference]), "{reference}");
            routed.into_iter().for_each(expect_reply);

            // An absent host, an ICMP error and a missing route are not replies.
            assert!(!replies(V4, &["10.9.0.7", "10.5.0.7", "10.4.0.7"]));
            assert!(!replies(V6, &["fd09::7", "fd05::7", "fd04::7"]));
            until("one of two references to reply", || {
                replies(V4, &["10.9.0.7", "10.9.0.254"]).then_some(())
            });

            shell(
                "echo 1 | nsenter --net=/run/netns/gw tee /proc/sys/net/ipv4/icmp_echo_ignore_all \
                 /proc/sys/net/ipv6/icmp/echo_ignore_all",
            );
            routed.into_iter().for_each(expect_none);
            on_link.into_iter().for_each(expect_reply);

            shell("ip link set lan down");
            on_link.into_iter().for_each(expect_none);
        },
    );
}
