//! A cluster is healthy only on evidence, and planned work has its own name.

use crate::curl::{curl, send};
use crate::fixtures::health::wait_for_summary;
use crate::fixtures::witness::{join_witness, two_nodes, wait_for_voters};
use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until};
use serde_json::Value;
use std::net::TcpListener;
use std::time::Duration;
use test_support::cable::Cable;

/// Returns the status as the service has it. The command would wait for missing evidence.
fn status(world: &World, host: &str) -> Value {
    let (mut request, socket) = (curl(), world.file(host).join("run/qctl.sock"));
    request.arg("--unix-socket").arg(socket);
    send(request.arg("http://localhost/v1/status")).expect_status(200)
}

fn has(status: &Value, words: &str) -> bool {
    status["problems"].to_string().contains(words)
}

/// Returns a healthy cluster whose node `b` reaches the disk through the cable.
fn cluster_with_cable() -> (World, Cable) {
    let world = World::cluster(&["a"]);
    world.run_line("a", "group create web -- sleep 1000").done();
    let portal = world.disk.split('/').nth(2).unwrap();
    let cable = Cable::to(portal.parse().unwrap()).unwrap();
    let disk = world.disk.replace(portal, &cable.address.to_string());
    let options = [
        format!("--address={}", world.address("b")),
        format!("--disk={disk}"),
    ];
    let token = world.invite("a", &[]);
    world.join_with_addresses("b", "b", &token, &options).done();
    wait_for_summary(&world, "a", "healthy", &[]);
    (world, cable)
}

#[test]
fn a_standby_that_returns_without_its_disk_is_never_healthy() {
    let (world, cable) = cluster_with_cable();
    world.kill_host("b");
    until("the loss of b", || {
        has(&status(&world, "a"), "b is offline").then_some(())
    });
    cable.pull();
    let _b = world.serve("b");
    until("the lost disk", || {
        let status = status(&world, "a");
        assert_eq!(status["healthy"], false, "{status}");
        has(&status, "b cannot reach the quorum disk").then_some(())
    });
}

#[test]
fn status_believes_a_failed_login_of_the_check() {
    let (world, cable) = cluster_with_cable();
    let portal = world.disk.split('/').nth(2).unwrap().parse().unwrap();
    // The sessions stay, and new logins get no reply.
    let mute = TcpListener::bind("127.0.0.1:0").unwrap();
    cable.plug_into(mute.local_addr().unwrap());
    assert_eq!(world.run_line("a", "cluster check").code, 36);
    let status = until("the finding", || {
        Some(status(&world, "a")).filter(|it| has(it, "b cannot reach the quorum disk"))
    });
    assert_eq!(status["groups"][0]["next"], Value::Null, "{status}");
    cable.plug_into(portal);
    wait_for_summary(&world, "a", "healthy", &[]);
}

#[test]
fn two_nodes_need_a_witness_or_consent() {
    let world = two_nodes();
    wait_for_voters(&world, "a", &["a"]);
    world.run_line("a", "group create web -- sleep 1000").done();
    let lack = "nothing fails over if a fails, because the cluster has no witness";
    wait_for_summary(&world, "b", "degraded", &[lack]);
    let accept = "cluster set accept_no_witness=yes";
    assert!(world.text("a", "status").contains(accept));
    world.run_line("a", accept).done();
    wait_for_summary(&world, "b", "healthy", &[]);

    world
        .run_line("a", "cluster set accept_no_witness=no")
        .done();
    wait_for_summary(&world, "b", "degraded", &[lack]);
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    wait_for_summary(&world, "b", "healthy", &[]);
}

#[test]
fn a_hold_and_a_move_are_named() {
    let world = World::cluster(&["a", "b"]);
    // The command stops only when the test lets it.
    let gate = world.file("may-stop");
    let script = format!(
        "trap 'until [ -e {0} ]; do sleep 0.1; done; exit' TERM; : >{0}.ready; \
         while :; do sleep 0.1; done",
        gate.display()
    );
    let create = ["group", "create", "web", "--prefer=a", "--", "sh", "-c"];
    world.run("a", &[&create[..], &[&script]].concat()).done();
    let ready = gate.with_extension("ready");
    until("the trap", || ready.exists().then_some(()));
    world.run_line("a", "group hold web").done();
    let held = "web is held, so it does not fail over";
    wait_for_summary(&world, "b", "degraded", &[held]);
    assert!(world.text("b", "status").contains("qctl group unhold web"));
    world.run_line("a", "group unhold web").done();
    wait_for_summary(&world, "b", "healthy", &[]);

    std::thread::scope(|scope| {
        scope.spawn(|| world.run_line("a", "group move web b").done());
        wait_for_summary(&world, "b", "degraded", &["web is stopping on a"]);
        std::fs::write(&gate, "").unwrap();
    });
}

#[test]
fn a_link_that_flaps_is_reported() {
    run_in_namespace("verdict::a_link_that_flaps_is_reported", || {
        let world = World::with_networks(&["a", "b"]);
        wait_for_summary(&world, "a", "healthy", &[]);
        // No single failure lasts the 4 s after which a fault is reported.
        until("the flapping link", || {
            shell("ip link set b-heart nomaster");
            std::thread::sleep(Duration::from_secs(3));
            shell("ip link set b-heart master heart");
            std::thread::sleep(Duration::from_secs(1));
            has(&status(&world, "a"), "cannot reach b on network heart").then_some(())
        });
        wait_for_summary(&world, "a", "healthy", &[]);
    });
}

#[test]
fn a_port_that_drops_large_packets_is_reported() {
    run_in_namespace(
        "verdict::a_port_that_drops_large_packets_is_reported",
        || {
            let world = World::with_networks(&["a", "b"]);
            wait_for_summary(&world, "a", "healthy", &[]);
            shell("ip link set b-lan mtu 1400");
            for (from, to) in [("a", "b"), ("b", "a")] {
                let text =
                    format!("packets of 1500 bytes from {from} do not reach {to} on network lan");
                until(&text, || has(&status(&world, "a"), &text).then_some(()));
            }
            shell("ip link set b-lan mtu 1500");
            wait_for_summary(&world, "a", "healthy", &[]);
        },
    );
}
