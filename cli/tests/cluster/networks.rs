//! Clusters with separate networks per node, to test link failures and address failover.
//!
//! Each test re-executes itself in a network namespace, and each node gets a nested one.

use crate::fixtures::networks::{is_reachable, set_links};
use crate::namespace::run_in_namespace;
use crate::world::{World, until};

#[test]
fn the_address_of_the_cluster_leads_to_a_living_machine() {
    run_in_namespace(
        "networks::the_address_of_the_cluster_leads_to_a_living_machine",
        || {
            let world = World::with_networks(&["a", "b"]);
            let address = ["cluster", "address", "10.9.0.9/24"];
            assert_eq!(world.run("a", &address).done()["changed"], true);
            assert_eq!(world.run("b", &address).done()["changed"], false);
            assert!(is_reachable("10.9.0.9"));
            let shown = world.run("a", &["group", "show", "cluster"]).done();
            let first = shown["groups"][0]["node"].as_str().unwrap().to_owned();
            let other = if first == "a" { "b" } else { "a" };
            set_links(&first, &["lan", "heart", "san"], "down");
            world.kill_host(&first);
            until("the address to lead to the other one", || {
                is_reachable("10.9.0.9").then_some(())
            });
            let shown = world.run(other, &["group", "show", "cluster"]).done();
            assert_eq!(shown["groups"][0]["node"], other);
        },
    );
}
