//! Tests commands on a machine that is already a cluster member. Repeating a command changes
//! nothing. The node keeps its membership record when its name or address changes.

use crate::fixtures::witness::{hosted_disks, join_witness, two_nodes, wait_for_voters};
use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until, use_default_profile};
use nix::sys::signal::{Signal, kill};
use qctl_toolkit::common::exit::Exit;
use quorum_net::seat::Seat;
use serde_json::Value;
use std::time::Duration;

/// Returns the named node's entry in the node list that node `a` reports.
fn node(world: &World, name: &str) -> Option<Value> {
    let listed = world.run("a", &["node", "list"]).document;
    let mut nodes = listed["nodes"].as_array()?.iter();
    nodes.find(|node| node["name"] == name).cloned()
}

#[test]
fn create_and_join_are_idempotent_and_reject_conflicts() {
    let world = World::new();
    assert_eq!(world.create("a", "alpha").done()["changed"], true);
    let again = world.create("a", "alpha").done();
    assert_eq!(
        (&again["changed"], &again["node"]),
        (&false.into(), &"a".into())
    );
    world
        .create("a", "beta")
        .refused(107, "already belongs to the cluster alpha");
    let other = world.serve_another_disk("other");
    let create = ["cluster", "create", "alpha", "--disk", &other.disk, "--yes"];
    world
        .run("a", &[&create[..], &[&world.profile_option]].concat())
        .refused(107, "alpha, on the quorum disk");

    let token = world.invite("a", &[]);
    assert_eq!(world.join("b", "b", &token).done()["changed"], true);
    // Join again with the same invitation. Then join with a new invitation, as a playbook would.
    for token in [&token, &world.invite("a", &[])] {
        assert_eq!(world.join("b", "b", token).done()["changed"], false);
        world.join("b", "c", token).refused(107, "alpha, as b");
    }
    // If the service is down, joining again starts it.
    world.kill_host("b");
    assert_eq!(world.join("b", "b", &token).done()["changed"], false);
    world.until_healthy("a");
}

#[test]
fn a_machine_that_has_got_another_address_takes_part_from_there() {
    let test = "moving::a_machine_that_has_got_another_address_takes_part_from_there";
    run_in_namespace(test, || {
        let world = World::with_networks(&["a", "b"]);
        let addresses = |last: u8| [format!("10.9.0.{last}"), format!("10.7.0.{last}")];
        let readdress = |from: u8, to: u8| {
            world.kill_host("b");
            for (network, (old, new)) in ["lan", "heart"]
                .iter()
                .zip(addresses(from).iter().zip(addresses(to)))
            {
                shell(&format!(
                    "ip -n b address del {old}/24 dev {network}; ip -n b address add {new}/24 dev {network}"
                ));
            }
        };
        let is_at = |last: u8| {
            until("the others to know where it is", || {
                let node = node(&world, "b")?;
                let wanted = addresses(last).map(|address| Value::from(address + ":3343"));
                (node["state"] == "online" && node["addresses"] == Value::from(wanted.to_vec()))
                    .then_some(())
            });
        };
        readdress(2, 22);
        let lost = world.run("b", &["cluster", "start"]);
        lost.refused(15, "no longer has the address");
        let next = lost.document["error"]["next"].as_str().unwrap();
        assert!(
            next.starts_with("qctl cluster start --address 10."),
            "{next}"
        );
        let [lan, heart] = addresses(22);
        let start = ["cluster", "start", "--address", &lan, "--address", &heart];
        world.run("b", &start).done();
        is_at(22);

        // An invitation also brings the machine back as the same node.
        readdress(22, 23);
        let [lan, heart] = addresses(23).map(|address| format!("--address={address}"));
        let joined = world.join_with_addresses("b", "b", &world.invite("a", &[]), &[lan, heart]);
        assert_eq!(joined.done()["number"], 2);
        is_at(23);
    });
}

#[test]
fn a_node_gets_another_name_and_address_while_its_group_runs() {
    let world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();
    let before = world.wait_for_active_instance("web");
    let set = |settings: &[&str]| world.run("a", &[&["node", "set"], settings].concat());
    set(&["c", "name=d"]).refused(105, "unknown node \"c\"");
    set(&["b", "name=a"]).refused(107, "node a already exists");
    set(&["b", "colour=red"]).refused(1, "invalid node setting \"colour\"");
    let address = world.address("c");
    set(&["b", &format!("address={address}"), "name=web2"]).done();
    until("the node to be there under its new name", || {
        let node = node(&world, "web2")?;
        let own = world.run("b", &["status"]).document;
        let is_there = node["state"] == "online" && own["seen_by"] == "web2";
        let listens = std::fs::read_to_string(world.file("b").join("state/seat.json")).unwrap();
        (is_there && listens.contains(&address)).then_some(())
    });
    assert_eq!(world.wait_for_active_instance("web"), before, "it runs on");
    let moved = world.run("a", &["group", "move", "web", "a"]).done();
    assert_eq!(moved["result"], "web is online on a");
    world.run("b", &["group", "move", "web", "web2"]).done();
}

/// Returns the host's loopback address with another port, at which no other host listens.
fn new_address(world: &World, host: &str) -> String {
    world.address(host).replace(":47000", ":47010")
}

fn until_all_are_healthy(world: &World, hosts: &[&str]) {
    for host in hosts {
        world.until_healthy(host);
    }
}

#[test]
fn a_node_that_was_off_finds_its_peer_at_a_new_address() {
    let world = World::cluster(&["a", "b"]);
    world.until_stored("b");
    world.kill_host("b");
    let address = new_address(&world, "a");
    let set = format!("node set a address={address}");
    world.run_line("a", &set).done();
    let _service = world.serve("b");
    until("b to catch up", || {
        let listed = world.run_line("b", "config get nodes/a/addresses");
        (listed.document["values"]["nodes/a/addresses"] == address).then_some(())
    });
    world.run_line("b", "config set apps/x=1").done();
    until_all_are_healthy(&world, &["a", "b"]);
}

#[test]
fn one_named_peer_is_enough_after_all_nodes_have_moved() {
    let hosts = ["a", "b", "c"];
    let world = World::cluster(&hosts);
    for host in hosts {
        world.until_stored(host);
    }
    for host in hosts.iter().rev() {
        world.kill_host(host);
    }
    let [a, b, c] = hosts.map(|host| new_address(&world, host));
    let start = |host, options: String| world.run_line(host, &format!("cluster start {options}"));
    start("a", format!("--address {a}")).done();
    start("b", format!("--address {b} --peer {c}")).refused(2, "no other node of alpha responds");
    start("b", format!("--peer {a}")).done();
    // The owner is a, of which c learns only from b.
    start("c", format!("--address {c} --peer {b}")).done();
    until_all_are_healthy(&world, &hosts);
}

#[test]
fn a_hosted_disk_is_dialled_at_a_named_address_but_not_at_a_proven_one() {
    // Several probes must fit into the sleep below.
    use_default_profile();
    let world = two_nodes();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    for host in ["a", "b"] {
        world.until_stored(host);
    }
    for host in ["c", "b", "a"] {
        world.kill_host(host);
    }
    // With only one disk left, no owner can record the new address.
    std::fs::remove_file(world.file("a/state/quorum-disk")).unwrap();
    let _service = world.serve("a");
    let address = new_address(&world, "b");
    world.run_line("b", &format!("cluster start --address {address} --wait 1s"));
    world.wait_for_event("a", &format!("also trying {address}"));
    let responds = || {
        let listed = hosted_disks(&world, "a");
        let mut disks = listed["disks"].as_array().unwrap().iter();
        disks.any(|disk| disk["host"] == "b" && disk["responds"] == true)
    };
    // Several probes fit into this time.
    std::thread::sleep(Duration::from_secs(2));
    assert!(!responds(), "a clone could be at that address");
    world.run_line("a", &format!("cluster start --peer {address} --wait 1s"));
    until("the disk to respond", || responds().then_some(()));
}

#[test]
fn a_stopped_witness_joins_again_without_one_of_its_addresses() {
    let test = "moving::a_stopped_witness_joins_again_without_one_of_its_addresses";
    run_in_namespace(test, || {
        shell("ip link set lo up");
        let world = two_nodes();
        let join = |options: &[&str]| {
            let args = [&["witness", "join", "--name=c"], options].concat();
            world.run_with_token("c", &args, &world.invite("a", &["--witness"]))
        };
        let (first, second) = (world.address("c"), "192.0.2.3:47000");
        let both = ["--address", &first, "--address", second];
        assert_ne!(join(&both).code, 0, "a new address must exist");
        shell("ip address add 192.0.2.3/32 dev lo");
        join(&both).done();
        wait_for_voters(&world, "a", &["a", "b", "c"]);
        world.kill_host("c");
        shell("ip address del 192.0.2.3/32 dev lo");
        join(&[]).done();
    });
}

#[test]
fn a_new_address_is_refused_while_the_service_hangs() {
    let world = World::cluster(&["a"]);
    let seat = || Seat::read(&world.file("a/state")).unwrap();
    let (before, service) = (seat(), world.service("a").unwrap());
    kill(service, Signal::SIGSTOP).unwrap();
    let line = format!("cluster start --address {}", new_address(&world, "a"));
    let refused = world.run_line("a", &line);
    kill(service, Signal::SIGCONT).unwrap();
    refused.refused(Exit::TimedOut.code().into(), "is not responding");
    assert!(seat() == before);
}

#[test]
fn a_missing_address_is_refused_although_it_can_be_bound() {
    let test = "moving::a_missing_address_is_refused_although_it_can_be_bound";
    run_in_namespace(test, || {
        shell("ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind");
        let world = World::cluster(&["a"]);
        let joined = world.join_at("b", "b", &world.invite("a", &[]), "10.9.9.9");
        joined.refused(Exit::CannotOpen.code().into(), "cannot listen on 10.9.9.9");
    });
}
