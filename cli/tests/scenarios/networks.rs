//! Clusters with separate networks per node, to test link failures and address failover.
//!
//! Each test re-executes itself in a network namespace, and each node gets a nested one.

use crate::curl::{curl, send, unix_socket_request};
use crate::fixtures::networks::{is_reachable, network, set_links};
use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until};
use serde_json::json;

/// All of a node's networks except the storage network.
const NETWORKS: [&str; 2] = ["lan", "heart"];

fn until_up(world: &World, name: &str) {
    until("a network to be up", || {
        (network(world, "a", name)?["state"] == "up").then_some(())
    });
}

#[test]
fn an_address_leaves_a_node_without_its_cable_and_the_rest_stays_there() {
    run_in_namespace(
        "networks::an_address_leaves_a_node_without_its_cable_and_the_rest_stays_there",
        || {
            let world = World::with_networks(&["a", "b"]);
            let run = |args: &[&str]| world.run("a", args);
            until_up(&world, "lan");
            until_up(&world, "heart");

            // The operator sets the purpose of each network.
            run(&["network", "set", "heart", "--for", "cluster"]).done();
            let wrong = ["group", "create", "web", "--address", "10.7.0.50/24"];
            run(&wrong).refused(107, "would exclude clients");
            run(&["network", "set", "heart", "--for", "nothing"]).done();
            run(&["network", "set", "lan", "--for", "clients"])
                .refused(107, "would be unreachable");
            run(&["network", "set", "heart", "--for", "cluster"]).done();
            run(&["network", "set", "lan", "--for", "clients"]).done();
            until_up(&world, "heart");

            let create = [
                "group",
                "create",
                "web",
                "--address",
                "10.9.0.50/24",
                "--prefer",
                "a",
            ];
            run(&create).done();
            run(&["resource", "set", "web.address", "looks_alive_s=1"]).done();
            world.create_workload("a", "other").done();
            run(&["group", "set", "other", "only=a"]).done();
            until("the other group to be on a", || {
                world
                    .wait_for_active_instance("other")
                    .starts_with("a ")
                    .then_some(())
            });
            let instance = world.wait_for_active_instance("other");
            assert!(is_reachable("10.9.0.50"));
            let planned = run(&["plan", "network-fails", "lan", "--on", "a"]).done();
            assert_eq!(
                planned["groups"],
                json!([{ "group": "web", "from": "a", "to": "b", "why": null, "after_ms": null }])
            );

            set_links("a", &["lan"], "down");
            until("the address to be on b", || {
                let shown = run(&["group", "show", "web"]).done();
                (shown["groups"][0]["why"] == "is online on b").then_some(())
            });
            assert!(is_reachable("10.9.0.50"));
            assert_eq!(world.wait_for_active_instance("other"), instance);
            let there = until("the failure to show on the other node", || {
                let there = network(&world, "b", "lan")?["nodes"]["a"].clone();
                (there["state"] == "failed").then_some(there)
            });
            assert!(
                there["why"].as_str().unwrap().contains("no link"),
                "{there}"
            );
        },
    );
}

/// Waits until the host's status has all these words.
fn until_status_says(world: &World, host: &str, words: &[&str]) {
    until(&words.join(", "), || {
        let page = world.text(host, "status");
        words.iter().all(|one| page.contains(one)).then_some(())
    });
}

#[test]
fn a_node_starts_without_one_address_reports_it_and_uses_it_later() {
    let name = "networks::a_node_starts_without_one_address_reports_it_and_uses_it_later";
    run_in_namespace(name, || {
        let world = World::with_networks(&["a", "b"]);
        until_up(&world, "heart");
        world.kill_host("b");
        shell("ip -n b address flush dev heart");
        world.run_line("b", "cluster start").done();
        let lacks = "b lacks its address 10.7.0.2 on network heart";
        until_status_says(&world, "a", &[lacks, "repair network heart"]);

        shell("ip -n b address add 10.7.0.2/24 dev heart");
        until_status_says(&world, "a", &["alpha  healthy"]);
        // The link stays up, but the switch forwards nothing.
        shell("ip link set b-lan nomaster");
        until_status_says(&world, "b", &["cannot reach", "repair network lan"]);
        world.run_line("b", "config set apps/x=1").done();
        world.run_line("a", "network set lan --for nothing").done();
        until_status_says(&world, "a", &["alpha  healthy"]);
    });
}

#[test]
fn a_node_whose_addresses_were_replaced_names_the_new_ones() {
    let name = "networks::a_node_whose_addresses_were_replaced_names_the_new_ones";
    run_in_namespace(name, || {
        let world = World::with_networks(&["a", "b"]);
        until_up(&world, "heart");
        for (network, prefix) in [("lan", "10.9.0"), ("heart", "10.7.0")] {
            shell(&format!(
                "ip -n b address flush dev {network}; ip -n b address add {prefix}.22/24 dev {network}"
            ));
        }
        let start = "cluster start --address 10.9.0.22 --address 10.7.0.22";
        until_status_says(&world, "b", &["no longer has the address 10.9.0.2", start]);
        world.run_line("b", start).done();
        until_status_says(&world, "a", &["alpha  healthy"]);
    });
}

#[test]
fn the_cluster_address_serves_https_wherever_it_is() {
    run_in_namespace(
        "networks::the_cluster_address_serves_https_wherever_it_is",
        || {
            let world = World::with_networks(&["a", "b"]);
            until_up(&world, "heart");
            let run = |args: &[&str]| world.run("a", args).done();
            let granted = run(&["access", "grant", "wall", "--may=look"]);
            let before = run(&["access", "open"])["listening"].take();
            run(&["cluster", "address", "10.9.0.9/24"]);
            let url = "https://10.9.0.9:3345/";
            let wait_until_served_by = |host: &str| {
                let response = until("the cluster's address to serve HTTPS", || {
                    let mut request = curl();
                    request.args(["--connect-timeout", "2", "--cacert"]);
                    request.arg(world.file(host).join("etc/https-cluster.crt"));
                    request.args(["--oauth2-bearer", granted["token"].as_str().unwrap()]);
                    Some(send(request.arg(format!("{url}v1/status")))).filter(|one| one.status != 0)
                });
                assert_eq!(response.expect_status(200)["seen_by"], host);
            };
            for host in ["a", "b"] {
                run(&["group", "move", "cluster", host]);
                wait_until_served_by(host);
            }
            let after = run(&["access", "list"])["listening"].take();
            assert_eq!(after["troubles"], json!([]));
            assert_eq!(after["fingerprint"], before["fingerprint"]);
            let page = world.text("a", "access list");
            let (of_node, of_cluster) = page.split_once(url).unwrap();
            let own = before["fingerprint"].as_str().unwrap();
            assert!(of_node.contains(own) && !of_cluster.contains(own), "{page}");
            assert!(
                of_cluster.starts_with("\n  SHA-256 while a has it: "),
                "{page}"
            );

            for (network, is_served) in [("heart", false), ("lan", true)] {
                let opened = run(&["access", "open", "--network", network]);
                let urls = opened["listening"]["urls"].as_array().unwrap();
                assert_eq!(urls.contains(&json!(url)), is_served, "{network}");
            }
            set_links("b", &["lan", "heart", "san"], "down");
            world.kill_host("b");
            wait_until_served_by("a");
        },
    );
}

#[test]
fn an_owner_that_no_client_reaches_gives_way() {
    run_in_namespace(
        "networks::an_owner_that_no_client_reaches_gives_way",
        || {
            let world = World::with_networks(&["a", "b"]);
            until_up(&world, "lan");
            let create = ["group", "create", "web", "--address", "10.9.0.50/24"];
            world.run("a", &create).done();
            // On a busy machine, the quorum disk may be between owners at this moment.
            let owner = until("a node to own the disk", || {
                let status = world.run("a", &["status"]).document;
                status["owner"].as_str().map(str::to_owned)
            });
            let other = if owner == "a" { "b" } else { "a" };
            world.run(&owner, &["group", "move", "web", &owner]);
            // The isolated owner can still defend the disk, and could do so indefinitely.
            set_links(&owner, &NETWORKS, "down");
            until("the other node to own the disk", || {
                let status = world.run(other, &["status"]).document;
                (status["owner"] == other).then_some(())
            });
            until("clients to reach the group", || {
                is_reachable("10.9.0.50").then_some(())
            });
        },
    );
}

#[test]
fn a_node_that_is_cut_off_says_that_its_groups_stand_still() {
    run_in_namespace(
        "networks::a_node_that_is_cut_off_says_that_its_groups_stand_still",
        || {
            let world = World::with_networks(&["a", "b"]);
            world.create_workload("a", "web").done();
            world.run("a", &["group", "set", "web", "only=b"]).done();
            until("the group to be on b", || {
                world
                    .wait_for_active_instance("web")
                    .starts_with("b ")
                    .then_some(())
            });
            set_links("b", &["lan", "heart", "san"], "down");
            let there = until("the group to stand still", || {
                let shown = world.run("b", &["group", "show", "web"]).document;
                (shown["groups"][0]["state"] == "waiting").then(|| shown["groups"][0].clone())
            });
            assert!(
                there["why"].as_str().unwrap().starts_with("is frozen on b"),
                "{there:#}"
            );
            assert_eq!(there["resources"]["service"]["state"], "waiting");
            // The node's own links are down, so it cannot know the other node's state.
            let status = until("the node to blame nobody else", || {
                let status = world.run("b", &["status"]).document;
                (status["nodes"][0]["state"] == "unknown").then_some(status)
            });
            let problems = status["problems"].to_string();
            assert!(problems.contains("check its cables"), "{problems}");
            assert!(!problems.contains("is offline"), "{problems}");
        },
    );
}

/// Another machine might be running the same groups, and the isolated node could not detect that.
#[test]
fn a_machine_that_boots_without_a_link_starts_nothing_before_somebody_says_so() {
    run_in_namespace(
        "networks::a_machine_that_boots_without_a_link_starts_nothing_before_somebody_says_so",
        || {
            let world = World::with_networks(&["a", "b"]);
            world.create_workload("a", "web").done();
            world.until_stored("a");
            world.kill_host("a");
            world.kill_host("b");
            // Empty /run, as a reboot does. Otherwise the old monitor's state files would count as
            // running groups until the new monitor has checked them. A node with running groups
            // does not wait for a network link.
            std::fs::remove_dir_all(world.file("a").join("run")).unwrap();
            set_links("a", &NETWORKS, "down");
            let instances = world.instances("web");
            // If the node had a network link, the group would be running within this time.
            let start = world.run("a", &["cluster", "start", "--wait", "18s"]);
            let events = std::fs::read_to_string(world.file("a").join("state/events")).unwrap();
            assert_ne!(start.code, 0, "{:#}\n{events}", start.document);
            let status = world.run("a", &["status"]).document;
            let problems = status["problems"].to_string();
            assert!(problems.contains("cluster start --alone"), "{status:#}");
            assert_eq!(world.instances("web"), instances);

            world.run("a", &["cluster", "start", "--alone"]).done();
            until("the group to run", || {
                (world.instances("web").len() > instances.len()).then_some(())
            });
        },
    );
}

#[test]
fn host_names_work_in_a_file_and_over_http() {
    run_in_namespace("networks::host_names_work_in_a_file_and_over_http", || {
        let world = World::with_networks(&["a"]);
        let (hosts, file) = (world.file("hosts"), world.file("alpha.toml"));
        std::fs::write(&hosts, "10.9.0.50 shop.test\n").unwrap();
        let service = world.service("a").unwrap();
        shell(&format!(
            "nsenter -m -t {service} mount --bind {hosts:?} /etc/hosts"
        ));
        let apply = |address: &str, options: &str| {
            let table = "[groups.shop.resources.ip]\nkind = 'address'";
            std::fs::write(&file, format!("{table}\nparameters.address = '{address}'")).unwrap();
            world.run_line("a", &format!("config apply {file:?} {options}"))
        };
        apply("10.9.5", "").refused(1, "line 3");
        let applied = apply("shop.test", "--yes --wait 0").done().to_string();
        assert!(
            applied.contains("using 10.9.0.50/24 for shop.test"),
            "{applied}"
        );
        for same in ["shop.test", "shop.test/24", "10.9.0.50", "10.9.0.50/24"] {
            apply(same, "").done();
        }
        std::fs::write(&hosts, "10.9.0.51 shop.test\n").unwrap();
        apply("shop.test", "").refused(107, "differs");

        let mut request = unix_socket_request(&world, "a", "/v1/config/resolve");
        let reply = send(request.args(["--data", r#"{"host":"shop.test"}"#]));
        assert_eq!(reply.expect_status(200)["address"], "10.9.0.51/24");
    });
}

#[test]
fn node_without_an_address_for_https_is_reported() {
    run_in_namespace(
        "networks::node_without_an_address_for_https_is_reported",
        || {
            let world = World::with_networks(&["a", "b"]);
            shell(
                "ip -n a link add admin type bridge; ip -n a link set admin up; ip -n a address add 10.6.0.1/24 dev admin",
            );
            world.run_line("a", "network add admin 10.6.0.0/24").done();
            // The exit code depends on whether a has noticed its new address yet.
            let _opened = world.run_line("a", "access open --network admin");
            until("the problem of b, and a next step", || {
                let page = world.text("a", "status");
                (page.contains("of b cannot be served: the node has no address")
                    && page.contains("qctl access open --help"))
                .then_some(())
            });
        },
    );
}

#[test]
fn create_and_join_can_be_repeated_on_a_node_with_several_addresses() {
    let name = "networks::create_and_join_can_be_repeated_on_a_node_with_several_addresses";
    run_in_namespace(name, || {
        // These hosts have no default route.
        let world = World::with_networks(&["a", "b"]);
        let create = format!("cluster create alpha --name a {}", world.profile_option);
        let created = world.run_line("a", &create).done();
        assert_eq!(created["changed"], false);
        let joined = world.join_with_addresses("b", "b", &world.invite("a", &[]), &[]);
        assert_eq!(joined.done()["changed"], false);
        world
            .run_line("c", "cluster create beta --name c")
            .refused(1, "several addresses");
        // A joiner takes an address in each network of its inviter.
        let token = world.invite("a", &[]);
        world.join_with_addresses("c", "c", &token, &[]).done();
        let listed = world.text("a", "config list nodes/c");
        assert!(
            listed.contains("10.9.0.3:") && listed.contains("10.7.0.3:"),
            "{listed}"
        );
    });
}
