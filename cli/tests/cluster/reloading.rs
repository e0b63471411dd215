//! `group reload` of commands. The row `units.reload` reloads systemd units.

use crate::world::{World, until};
use serde_json::json;

#[test]
fn reload_signals_only_the_main_process_and_restarts_nothing() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    let log = world.file("log");
    let wait_for_log = |text: &str| {
        until(text, || {
            std::fs::read_to_string(&log).ok().filter(|log| log == text)
        });
    };
    let script = format!(
        "exec >>{log:?}; trap \"echo reload\" HUP; (sleep 600 &); echo start; while sleep 0.05; do :; done"
    );
    run(&format!("group create web --only b -- sh -c '{script}'")).done();
    wait_for_log("start\n");
    run("group reload web").refused(107, "no running resource of web can reload");
    run("resource set web.service reload_signal=KILL").refused(1, "HUP");
    run("resource set web.service reload_signal=HUP").done();
    run("resource add web.other command 'command=sleep 600'").done();

    let done = run("group reload web").done();
    assert_eq!(
        json!([done["node"], done["signalled"], done["skipped"]]),
        json!(["b", ["service"], ["other"]])
    );
    wait_for_log("start\nreload\n");
    world.wait_for_event("a", "reloaded web on b");
    world.run_line("b", "group reload web").done();
    wait_for_log("start\nreload\nreload\n");

    run("group hold web").done();
    run("group reload web").refused(107, "it is held");
    run("group unhold web").done();
    run("group stop web").done();
    run("group reload web").refused(107, "cannot reload web");
    run("group reload other").refused(105, "does not exist");
}
