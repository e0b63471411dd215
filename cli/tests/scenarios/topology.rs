//! Labels and references, with real services and the kernel's network stack.

use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until};
use serde_json::json;

#[test]
fn a_group_leaves_a_node_that_has_a_link_but_no_gateway() {
    run_in_namespace(
        "topology::a_group_leaves_a_node_that_has_a_link_but_no_gateway",
        || {
            let world = World::with_networks(&["a", "b"]);
            let run = |line: &str| world.run("a", &Vec::from_iter(line.split(' ')));
            for show in ["network show lan", "network show heart"] {
                until("a network to be up", || {
                    (run(show).document["networks"][0]["state"] == "up").then_some(())
                });
            }
            run("network set lan --for clients reference=10.9.0.254").done();
            run("group create web --reaches lan --prefer a -- sleep 1000").done();
            run("alert set log program=/bin/true events=conditions").done();

            // Outside the bridge, the port itself would answer for the gateway.
            shell("ip link set a-lan nomaster arp off");
            world.wait_for_event(
                "a",
                "a reaches no reference of network lan: web is released",
            );
            until("the group to be on b", || {
                (run("group show web").document["groups"][0]["why"] == "is online on b")
                    .then_some(())
            });
            let shown = run("network show lan").done();
            assert_eq!(shown["references"], json!({ "lan": ["10.9.0.254"] }));
            assert_eq!(
                shown["networks"][0]["nodes"]["a"]["why"],
                "no reply from 10.9.0.254"
            );
            until("status to name the node", || {
                run("status").document["problems"]
                    .to_string()
                    .contains("a cannot reach 10.9.0.254")
                    .then_some(())
            });
            world.wait_for_event("a", ": a cannot reach 10.9.0.254 on network lan");

            shell("ip link set a-lan master lan");
            world.wait_for_event("a", "a reaches a reference of network lan again");
        },
    );
}
