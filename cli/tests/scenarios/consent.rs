//! Commands on nodes that are cut off or evicted.

use crate::curl::unix_socket_request;
use crate::fixtures::access::post;
use crate::fixtures::secrets::{files_with, set, wait_for_only_value};
use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until, use_default_profile};
use serde_json::{Value, json};

fn wait_for_status(world: &World, host: &str, words: &str) -> String {
    until(words, || {
        Some(world.text(host, "status")).filter(|text| text.contains(words))
    })
}

fn wait_until_seeking(world: &World, host: &str) {
    until("the lease to end", || {
        (world.run_line(host, "status").document["role"] == "seeking").then_some(())
    });
}

#[test]
fn a_cut_off_node_queues_only_harmless_changes() {
    run_in_namespace(
        "consent::a_cut_off_node_queues_only_harmless_changes",
        || {
            let world = World::with_networks(&["a", "b", "c"]);
            world.create_workload("a", "web").done();
            world.run_line("a", "network add san 10.8.0.0/24").done();
            shell("for network in lan heart; do ip link set c-$network nomaster; done");
            wait_until_seeking(&world, "c");
            for line in ["status", "cluster check"] {
                let advice = world.text("c", line);
                assert!(advice.contains("first run qctl status on"), "{advice}");
                assert!(!advice.contains("evict"), "{advice}");
            }
            // With c missing, the groups depend on the network that leads to the quorum disk.
            let plan = world.text("b", "plan network-fails san");
            assert!(plan.contains("no quorum"), "{plan}");

            for line in ["node evict b", "node fence b --confirm", "group delete web"] {
                let outcome = world.run_line("c", &format!("{line} --yes --wait 200ms"));
                outcome.refused(33, "will not be applied");
            }
            assert_eq!(world.run_line("c", "cluster stop --wait 200ms").code, 33);
            wait_for_status(&world, "c", "QUEUED    `qctl cluster stop`");
            let reply = world.run_line("c", "cluster cancel").done();
            assert_eq!(reply["cancelled"].as_array().unwrap().len(), 1, "{reply}");

            shell("for network in lan heart; do ip link set c-$network master $network; done");
            // This change would wait for any that is still queued.
            world.run_line("c", "config set apps/x=1").done();
            world.run_line("a", "group move web b").done();
        },
    );
}

#[test]
fn the_token_of_a_plan_counts_only_for_its_outage() {
    // This test waits for several leases.
    use_default_profile();
    let world = World::cluster(&["a", "b"]);
    let token_of_next_outage = || {
        world.kill_host("b");
        wait_for_status(&world, "a", "b is offline");
        let plan = world.text("a", "node evict b --dry-run");
        assert!(plan.contains("b is offline, in this outage"), "{plan}");
        let mut words = plan.split_whitespace();
        words
            .find(|word| word.starts_with("state-"))
            .unwrap()
            .to_owned()
    };
    let evict = |token| world.run_line("a", &format!("node evict b --yes --if {token}"));
    let first = token_of_next_outage();
    world.run_line("b", "cluster start").done();
    world
        .run_line("a", "group create web --prefer b -- sleep 1000")
        .done();
    let second = token_of_next_outage();
    evict(first).refused(107, "the state has changed");
    evict(second).done();
}

#[test]
fn a_request_for_confirmation_names_its_state() {
    let world = World::cluster(&["a", "b"]);
    world
        .run_line("a", "group create web --prefer a -- sleep 1000")
        .done();
    let confirmation = |line: &str, state: &str| {
        let outcome = world.run_line("a", line);
        outcome.refused(107, "add --yes");
        let next = outcome.document["error"]["next"].as_str().unwrap();
        assert!(next.contains(state), "{next}");
        format!("{line} --yes --if {}", next.rsplit(' ').next().unwrap())
    };
    let outdated = [
        confirmation("group delete web", "web is started"),
        confirmation("node evict b", "b is online"),
    ];
    world.run_line("a", "group stop web").done();
    world.kill_host("b");
    wait_for_status(&world, "a", "b is offline");
    for line in outdated {
        world
            .run_line("a", &line)
            .refused(107, "the state has changed");
    }
    let line = confirmation("node evict b", "b is offline");
    world.run_line("a", &line).done();
}

#[test]
fn an_http_error_has_its_consent_and_its_commands_as_fields() {
    let world = World::cluster(&["a"]);
    world.run_line("a", "group create web -- sleep 1000").done();

    let send = |path: &str, body: Value, status| {
        post(unix_socket_request(&world, "a", path), &body.to_string()).expect_status(status)
    };

    let refused = send("/v1/groups/web/delete", json!({}), 409);
    let consent = &refused["error"]["consent"];
    let risk = consent["risk"].as_str().unwrap();
    assert!(
        risk.contains("deleted") && !risk.contains("--yes"),
        "{refused}"
    );
    let plan = send("/v1/dry-run/groups/web/delete", json!({}), 200);
    assert_eq!(plan["premise"], consent["premise"]);

    world.run_line("a", "group hold web").done();
    let held = &send("/v1/groups/web/stop", json!({}), 409)["error"];
    assert_eq!(held["commands"], json!(["qctl group unhold web"]));
    assert_eq!(held["consent"], Value::Null);
    world.run_line("a", "group unhold web").done();

    let premise = &send("/v1/groups/web/delete", json!({}), 409)["error"]["consent"]["premise"];
    let confirmed = json!({"yes": true, "if": premise["token"].as_str().unwrap()});
    assert_eq!(
        send("/v1/groups/web/delete", confirmed, 200)["changed"],
        true
    );
}

#[test]
fn an_online_node_learns_of_its_eviction() {
    let world = World::cluster(&["a"]);
    let token = world.invite("a", &[]);
    world.join("b", "b", &token).done();
    set(&world, "a", "db", "hunter-1").done();
    wait_for_only_value(&world, "b", "hunter-1");
    world.run_line("b", "node evict b --yes").done();
    until("the secret to be deleted", || {
        files_with(&world.file("b"), "hunter-1")
            .is_empty()
            .then_some(())
    });
    let status = wait_for_status(&world, "b", "this machine was evicted");
    assert!(!status.contains("recover"), "{status}");
    for line in ["cluster recover --yes", "cluster recover --no-disk --yes"] {
        world.run_line("b", line).refused(107, "was evicted");
    }
    let rejoined = world.join("b", "b", &token).document.to_string();
    assert!(rejoined.contains("invitation has expired"), "{rejoined}");
}

#[test]
fn a_rejection_forbids_a_recovery_but_deletes_no_secret() {
    let mut world = World::cluster(&["a", "b"]);
    set(&world, "a", "db", "hunter-1").done();
    wait_for_only_value(&world, "b", "hunter-1");
    world.until_stored("b");
    world.kill_host("b");
    wait_for_status(&world, "a", "b is offline");
    world.run_line("a", "node evict b --yes").done();
    // Otherwise b would read its eviction from the log.
    let _address = world.stop_disk();
    let _service = world.serve("b");
    wait_for_status(&world, "b", "a is running but rejects this machine");
    for line in ["cluster recover --yes", "cluster recover --no-disk --yes"] {
        world
            .run_line("b", line)
            .refused(107, "rejects this machine");
    }
    wait_for_only_value(&world, "b", "hunter-1");
}

/// Evicts `b` while its service is down, and its group is frozen with a secret.
fn evict_unnoticed() -> World {
    let world = World::cluster(&["a", "b"]);
    set(&world, "a", "db", "hunter-1").done();
    wait_for_only_value(&world, "b", "hunter-1");
    let create = "group create job --prefer b --secret db -- sleep 1000";
    world.run_line("a", create).done();
    world.until_stored("b");
    world.kill_service("b");
    wait_for_status(&world, "a", "b is offline");
    world.run_line("a", "node evict b --yes").done();
    world
}

fn leave_as_advised(world: &World) {
    wait_for_status(world, "b", "qctl node leave");
    assert_eq!(world.run_line("b", "node leave").done()["changed"], true);
    until("the delivered secret to be deleted", || {
        files_with(&world.file("b/run"), "hunter-1")
            .is_empty()
            .then_some(())
    });
    assert!(world.file("b/state/seat.json").exists());
}

#[test]
fn a_node_that_all_others_reject_leaves_as_advised_and_deletes_its_secret() {
    let mut world = evict_unnoticed();
    let _address = world.stop_disk();
    let _service = world.serve("b");
    wait_for_status(&world, "b", "a is running but rejects this machine");
    for line in ["node leave a", "node leave --dry-run"] {
        world.run_line("b", line).refused(107, "no longer a node");
    }
    assert_eq!(files_with(&world.file("b/run"), "hunter-1").len(), 1);
    leave_as_advised(&world);
    until("the stored secret to be deleted", || {
        files_with(&world.file("b"), "hunter-1")
            .is_empty()
            .then_some(())
    });
}

#[test]
fn a_node_that_the_log_no_longer_lists_leaves_as_advised() {
    let world = evict_unnoticed();
    let _service = world.serve("b");
    wait_for_status(&world, "b", "this machine was evicted");
    leave_as_advised(&world);
}

#[test]
fn a_running_peer_forbids_a_recovery_on_a_stopped_node() {
    let world = World::cluster(&["a", "b"]);
    world.until_stored("b");
    world.kill_host("b");
    wait_for_status(&world, "a", "b is offline");
    let new = world.serve_another_disk("new");
    let recover = |flag: &str| world.run("b", &["cluster", "recover", "--disk", &new.disk, flag]);
    recover("--yes").refused(107, "the service is running on a");
    world.run_line("a", "node evict b --yes").done();
    recover("--yes").refused(107, "the service is running on a");
    world.kill_host("a");
    recover("--dry-run").done();
}

#[test]
fn a_suggested_eviction_leads_to_a_token() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("b");
    wait_for_status(&world, "a", "b is offline");
    for line in ["status", "cluster check"] {
        let advice = world.text("a", line);
        assert!(advice.contains("qctl node evict b"), "{advice}");
        assert!(!advice.contains("evict b --yes"), "{advice}");
    }
    let outcome = world.run_line("a", "node evict b");
    outcome.refused(107, "add --yes");
    let next = outcome.document["error"]["next"].as_str().unwrap();
    assert!(next.contains("--if state-"), "{next}");
}

#[test]
fn a_member_drains_a_tolerated_silent_node() {
    let world = World::cluster(&["a", "b", "c"]);
    world.run_line("a", "cluster set tolerate_s=300").done();
    world
        .run_line("a", "group create web --prefer c -- sleep 1000")
        .done();
    let plan = world.text("b", "plan disk-fails");
    assert!(plan.contains("failover would be gone"), "{plan}");
    world.kill_host("c");
    wait_for_status(&world, "b", "c is offline");
    world.run_line("b", "node pause c").done();
}
