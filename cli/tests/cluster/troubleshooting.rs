//! Troubleshooting aids: the output of failed commands, warnings, and the support report.

use crate::world::{World, until};
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;

#[test]
fn a_report_has_every_node_that_answers_and_no_secret() {
    let world = World::cluster(&["a", "b", "c"]);
    for line in [
        "group create web --only a -- env KEY=hunter2 sleep 1000",
        "config set apps/shop/key=hunter3",
        "alert set mail program=true to=hunter4 parameters/password=hunter5",
        "node pause b --reason 'the password is hunter5'",
        "node leave c",
    ] {
        world.run_line("a", line).done();
    }
    world.kill_host("c");
    let file = world.file("report.json");
    let line = format!("cluster report {}", file.display());
    until("the node to be missed", || {
        (world.run_line("b", "status").document["nodes"][2]["state"] == "offline").then_some(())
    });
    let written = world.run_line("b", &line).done();
    assert_eq!(
        (&written["nodes"], &written["silent"]),
        (&json!(["a", "b"]), &json!(["c"]))
    );
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(!text.contains("hunter"), "{text}");
    let report: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(report["config"]["groups/web/only"], "a");
    assert_eq!(report["check"]["seen_by"], "b");
    for node in ["a", "b"] {
        let part = &report["nodes"][node];
        assert_eq!(part["versions"]["qctl"], env!("CARGO_PKG_VERSION"));
        assert_eq!(part["status"]["seen_by"], node);
        assert!(part["log"]["position"].is_string() && part["timings"]["lease_s"].is_f64());
        assert!(
            part["events"]
                .to_string()
                .contains("the password is (left out)")
        );
    }
    world.run_line("b", &line).refused(15, "cannot create");
}
