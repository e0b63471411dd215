//! `qctl config watch` tells what stands at a key and then each change, without a gap, whatever happens to the service; and
//! Prometheus asks a node how it is.

use crate::world::{World, until};
use serde_json::json;
use std::io::{Read, Write};
use std::net::TcpStream;

#[test]
fn a_watch_goes_on_behind_the_last_change_when_the_service_starts_again() {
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
    let second = watch.next();
    assert_eq!(second["set"], json!({"apps/shop/limit": "2"}));
    assert_eq!(second["anew"], false);

    world.kill_service("a");
    world.run("a", &["cluster", "start"]).done();
    set("apps/shop/limit=3");
    let mut second = watch.next();
    if second["set"]["apps/shop/limit"] != "3" {
        // Killed before it had stored all that it had reported, the service begins anew, before or after that change.
        assert_eq!(second["anew"], true);
        second = watch.next();
    }
    assert_eq!(second["set"], json!({"apps/shop/limit": "3"}));
    world.run("a", &["config", "delete", "apps"]).done();
    let third = watch.next();
    assert_eq!(
        (&third["anew"], &third["deleted"]),
        (&false.into(), &json!(["apps"]))
    );

    // Whoever was cut off goes on by itself in the same way.
    let position = second["position"].as_str().unwrap();
    let again = ["config", "watch", "apps/shop", "--after", position];
    assert_eq!(world.watch("a", &again).next(), third);
    let nonsense = ["config", "watch", "apps", "--after", "yesterday"];
    world.run("a", &nonsense).refused(1, "is not a position");
}

#[test]
fn a_node_answers_prometheus() {
    let world = World::cluster(&["a"]);
    world.kill_service("a");
    // Below the ports that the kernel gives to other tests.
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
