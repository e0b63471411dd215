//! Invalid requests are refused with a reason and change nothing.

use crate::fixtures::bad_input::nodes;
use crate::namespace::{run_in_namespace, shell};
use crate::world::World;

#[test]
fn departed_node_keeps_its_seat_after_a_failed_join_or_create() {
    let world = World::cluster(&["a", "b"]);
    world.run("b", &["node", "leave"]).done();
    world.join("b", "b", "").refused(1, "no token");
    world
        .join("b", "b", "hello")
        .refused(1, "invalid invitation");
    // Only the cluster checks whether a token has expired, so the refusal comes after this machine
    // has prepared to join.
    let old = world.invite("a", &["--for", "1ms"]);
    world.join("b", "b", &old).refused(107, "has expired");
    let created = world.create("b", "beta");
    created.refused(107, "is registered on it");
    world.run("b", &["cluster", "start"]).done();
    assert_eq!(nodes(&world), ["a", "b"]);
}

#[test]
fn replacing_a_dead_node_requires_a_matching_invitation() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("b");
    let token = world.invite("a", &[]);
    world.join("c", "b", &token).refused(107, "--replaces b");
    // A machine that was refused may retry with the same token.
    let token = world.invite("a", &["--replaces", "b"]);
    crate::world::until("the lease of the dead node to be over", || {
        (world.join("c", "b", &token).code == 0).then_some(())
    });
    assert_eq!(nodes(&world), ["a", "b"]);
}

#[test]
fn config_set_rejects_keys_managed_by_commands() {
    let world = World::cluster(&["a"]);
    for (entry, next) in [
        ("cluster/mode=scsi2", "chosen when the cluster is created"),
        ("cluster/profile=fast", "qctl cluster set profile=NAME"),
        ("cluster/disk=naa.1", "qctl cluster disk"),
    ] {
        let set = world.run("a", &["config", "set", entry]);
        set.refused(107, "cannot be set directly");
        let advice = set.document["error"]["next"].as_str().unwrap();
        assert!(advice.contains(next), "{advice}");
    }
}

#[test]
fn a_machine_without_a_route_listens_at_its_only_address() {
    let test = "bad_input::a_machine_without_a_route_listens_at_its_only_address";
    run_in_namespace(test, || {
        shell("ip link set lo up; ip link add lan type veth peer name other");
        let world = World::new();
        let disk = world.disk.as_str();
        let create = ["cluster", "create", "alpha", "--name", "a", "--disk", disk];
        let create = || world.run("a", &[&create[..], &[&world.profile_option]].concat());
        create().refused(1, "has no address");
        shell("ip address add 10.9.0.1/24 dev lan; ip address add 10.9.0.2/24 dev lan");
        create().refused(
            1,
            "no default route to choose between them: 10.9.0.1, 10.9.0.2",
        );
        shell("ip address del 10.9.0.2/24 dev lan; ip link set lan up");
        create().done();
        let status = world.run("a", &["status"]).document;
        assert_eq!(status["nodes"][0]["addresses"][0], "10.9.0.1:3343");
    });
}

#[test]
fn a_disk_that_another_cluster_has_is_left_alone() {
    let world = World::cluster(&["a"]);
    world
        .create("b", "beta")
        .refused(107, "is registered on it");
    world.kill_host("a");
    world
        .create("b", "beta")
        .refused(107, "is registered on it");
    world.run("a", &["cluster", "start"]).done();
    assert_eq!(nodes(&world), ["a"]);
}

#[test]
fn a_disk_that_arbitrate_has_is_left_alone() {
    let world = World::new();
    let files = world.file("c");
    std::fs::create_dir_all(&files).unwrap();
    let files = files.to_str().unwrap();
    let arbitrate = ["arbitrate", "--node=3", "--host-files", files, &world.disk];
    let mut owner = world.watch("c", &arbitrate);
    while owner.next()["event"] != "owner" {}
    let created = world.create("a", "alpha");
    created.refused(107, "is registered on it");
}

#[test]
fn refusal_of_a_cloned_machine_names_the_original_node() {
    let world = World::cluster(&["a", "b"]);
    let (from, to) = (world.file("b").join("etc"), world.file("c").join("etc"));
    std::fs::create_dir_all(&to).unwrap();
    std::fs::copy(from.join("node.key"), to.join("node.key")).unwrap();
    let token = world.invite("a", &[]);
    let joined = world.join("c", "c", &token);
    joined.refused(107, "has the same key as node b");
    assert_eq!(nodes(&world), ["a", "b"]);
}

#[test]
fn damaged_replica_is_set_aside_and_fetched_again() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("b");
    world.run("a", &["config", "set", "apps/x=1"]).done();
    let state = world.file("b").join("state");
    std::fs::write(state.join("database"), "nonsense").unwrap();
    world.run("b", &["cluster", "start"]).done();
    crate::world::until("the whole database", || {
        let value = world.run("b", &["config", "get", "apps/x"]);
        (value.code == 0).then_some(())
    });
    let kept = std::fs::read(state.join("database.unusable")).unwrap();
    assert_eq!(kept, b"nonsense");
}
