//! The HTTP server of `qctl console`: access control and request forwarding.
//! `tests/labs/rows/console` tests the page itself.

use crate::fixtures::console::Console;
use crate::world::{World, until};
use serde_json::json;

#[test]
fn only_a_console_started_with_edit_changes_definitions() {
    let world = World::cluster(&["a"]);
    let consoles = [&["--read-only"][..], &[], &["--edit"]].map(|options| {
        let mut console = Console::start(&world, options);
        assert_eq!(console.log_in(), 200);
        console
    });
    let [viewer, operator, editor] = &consoles;
    assert_eq!(operator.get("/v1/whoami").1["may"], "operate");
    assert_eq!(editor.get("/v1/whoami").1["may"], "administer");
    let job = json!({ "name": "job", "kind": "command", "settings": { "command": "sleep 600" } });
    for (path, body) in [
        ("groups/new", json!({})),
        ("groups/new/set", json!({ "settings": { "prefer": "a" } })),
        ("resources/new/job/add", json!({ "resources": [job] })),
        (
            "resources/new/job/set",
            json!({ "settings": { "stop_s": "9" } }),
        ),
        ("resources/new/job/remove", json!({})),
        ("groups/new/delete", json!({ "yes": true })),
    ] {
        for path in [format!("/v1/dry-run/{path}"), format!("/v1/{path}")] {
            assert_eq!(viewer.post(&path, &body).0, 403, "{path}");
            assert_eq!(operator.post(&path, &body).0, 403, "{path}");
            let (_, reply) = editor.post(&path, &body);
            assert_eq!(reply["changed"], true, "{path}: {reply}");
        }
    }
    for path in ["/v1/config", "/v1/cluster/invite", "/v1/tokens/x/grant"] {
        assert_eq!(editor.post(path, &json!({})).0, 404, "{path}");
    }

    world.create_workload("a", "web").done();
    assert_eq!(viewer.post("/v1/groups/web/restart", &json!({})).0, 403);
    assert_eq!(operator.post("/v1/groups/web/restart", &json!({})).0, 200);
    for path in [
        "copies",
        "hosted-disks",
        "config?below=groups/web",
        "config?below=nodes",
    ] {
        assert_eq!(viewer.get(&format!("/v1/{path}")).0, 200, "{path}");
    }
    for (console, status) in [(&viewer, 403), (&operator, 403), (&editor, 200)] {
        assert_eq!(console.get("/v1/output?group=web").0, status);
    }
    for query in [
        "",
        "?below=apps",
        "?below=groups/web&below=apps",
        "?below=nodes&below=apps",
    ] {
        assert_eq!(editor.get(&format!("/v1/config{query}")).0, 404, "{query}");
    }
}

#[test]
fn the_pulse_changes_with_the_cluster_and_describes_its_machines() {
    let world = World::cluster(&["a", "b"]);
    let mut console = Console::start(&world, &[]);
    assert_eq!(console.log_in(), 200);
    let pulse = || console.get("/v1/pulse").1;
    let b = until("b reports its memory", || {
        Some(pulse()["machines"]["b"].take()).filter(|b| b["memory"].is_object())
    });
    assert_eq!(b["version"], env!("CARGO_PKG_VERSION"));
    assert!(b["memory"]["total_bytes"].as_u64() > b["memory"]["available_bytes"].as_u64());
    let quiet = until("the stamp stands still", || {
        Some(pulse()).filter(|first| first["stamp"] == pulse()["stamp"])
    });
    world.create_workload("a", "web").done();
    let later = pulse();
    assert_ne!(later["stamp"], quiet["stamp"]);
    assert!(later["last_event"].as_u64() > quiet["last_event"].as_u64());

    world.kill_host("b");
    let b = until("b is silent", || {
        Some(pulse()["machines"]["b"].take()).filter(|b| b["heard"] == false)
    });
    assert!(b["silent_ms"].is_u64() && b["memory"].is_null(), "{b}");
    world.kill_host("a");
    until("the console reports that no service answers", || {
        let (status, response) = console.get("/v1/pulse");
        (status == 502 && response["error"]["outcome"] == "none").then_some(())
    });
}
