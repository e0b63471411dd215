//! `qctl config watch` prints a key's value and then every change without gaps, even if the service
//! fails. Also tests a node's Prometheus metrics.

use crate::world::{Watch, World, until};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

fn epoch(document: &Value) -> u64 {
    let position = document["position"].as_str().unwrap();
    position.split('.').next().unwrap().parse().unwrap()
}

/// Waits until a watch on `apps/shop` reports that the limit is `new`, and returns that document.
/// `last` is the watch's previous document.
///
/// Normally the next document must report the change. The exception is a new term, which begins
/// when the disk stalls, for example. The node may then have read log records that were missing
/// from its replica. In that case the watch restarts with a snapshot, taken either before or after
/// the change.
fn wait_for_limit_value(
    world: &World,
    watch: &mut Watch,
    last: &Value,
    new: Option<&str>,
) -> Value {
    let after = new.map_or(json!({}), |new| json!({ "apps/shop/limit": new }));
    loop {
        let next = watch.next();
        if next["anew"] == false {
            let deleted = json!(Vec::from_iter(new.is_none().then_some("apps")));
            assert_eq!((&next["set"], &next["deleted"]), (&after, &deleted));
            return next;
        }
        until("the new term that explains the snapshot", || {
            let status = world.run("a", &["status"]).document;
            (epoch(&status) > epoch(last)).then_some(())
        });
        if next["set"] == after {
            return next;
        }
        assert_eq!(next["set"], last["set"], "a watch never goes back");
    }
}

#[test]
#[ignore = "slow"]
fn watch_resumes_after_the_last_change_when_the_service_restarts() {
    let world = World::cluster(&["a"]);
    let set = |entry: &str| world.run("a", &["config", "set", entry]).done();
    set("apps/shop/limit=1");
    let mut watch = world.watch("a", &["config", "watch", "apps/shop"]);
    let first = watch.next();
    assert_eq!(
        (&first["anew"], &first["set"]),
        (&true.into(), &json!({"apps/shop/limit": "1"}))
    );
    set("apps/shops/limit=7");
    set("apps/shop/limit=2");
    let second = wait_for_limit_value(&world, &mut watch, &first, Some("2"));

    world.kill_service("a");
    world.run("a", &["cluster", "start"]).done();
    set("apps/shop/limit=3");
    let third = wait_for_limit_value(&world, &mut watch, &second, Some("3"));
    world.run("a", &["config", "delete", "apps"]).done();
    wait_for_limit_value(&world, &mut watch, &third, None);

    // A client that lost its connection resumes in the same way.
    let position = third["position"].as_str().unwrap();
    let again = ["config", "watch", "apps/shop", "--after", position];
    wait_for_limit_value(&world, &mut world.watch("a", &again), &third, None);
    let nonsense = ["config", "watch", "apps", "--after", "yesterday"];
    world.run("a", &nonsense).refused(1, "is not a position");
}

#[test]
fn node_serves_prometheus_metrics() {
    let world = World::cluster(&["a"]);
    world.kill_service("a");
    // Other tests use ephemeral ports, so pick a port below that range.
    let address = world.address("a").replace(":47000", ":17100");
    let _service = world.watch("a", &["serve", "--metrics", &address]);
    let ask = |request: &str| {
        let mut stream = TcpStream::connect(&address).ok()?;
        let asked = stream.write_all(format!("{request} HTTP/1.1\r\nHost: q\r\n\r\n").as_bytes());
        asked.ok()?;
        let mut page = String::new();
        stream.read_to_string(&mut page).ok()?;
        Some(page)
    };
    let page = until("the node to own its disk again", || {
        ask("GET /metrics").filter(|page| {
            page.lines()
                .any(|line| line.starts_with("qctl_disk_owner") && line.ends_with(" 1"))
        })
    });
    for figure in [
        "qctl_up",
        "qctl_quorate",
        "qctl_nodes",
        "qctl_disk_lease_age_seconds",
        "qctl_watchdog_headroom_seconds",
    ] {
        assert!(page.contains(&format!("\n{figure}")), "{figure}: {page}");
    }
    for request in ["GET /metrics?x=1", "HEAD /metrics"] {
        let answer = until("an answer", || ask(request).filter(|it| !it.is_empty()));
        assert!(answer.starts_with("HTTP/1.1 200 "), "{request}: {answer}");
    }
}
