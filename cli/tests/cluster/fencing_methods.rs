//! What the commands report about a group's fencing method, and which guests a method allows.

use crate::world::{World, until};
use serde_json::json;

#[test]
fn unfenced_storage_is_reported_and_delays_only_its_own_group() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run("a", &line.split(' ').collect::<Vec<_>>());
    run("group create mail --unfenced-storage srv -- sleep 1000").refused(1, "absolute path");
    run("group create mail --unfenced-storage 192.0.2.1 -- sleep 1000")
        .refused(107, "proof=auto-or-lease");
    run("group create mail --unfenced-storage 192.0.2.1 --proof auto-or-lease -- sleep 1000")
        .done();
    run("group create web -- sleep 1000").done();
    let fencing = |group: &str| run(&format!("why {group}")).done()["fencing"][group].clone();
    let (mail, web) = (fencing("mail"), fencing("web"));
    assert_eq!(mail["method"], "lease");
    assert_eq!(mail["unfenced_storage"], json!(["192.0.2.1/32"]));
    assert!(mail["after_ms"].as_u64().unwrap() >= web["after_ms"].as_u64().unwrap() + 1000);
    let planned = until("a plan in which mail fails over", || {
        ["a", "b"].into_iter().find_map(|node| {
            let plan = run(&format!("plan node-fails {node}")).done();
            let fate = plan["groups"]
                .as_array()?
                .iter()
                .find(|one| one["group"] == "mail")?;
            fate["after_ms"].as_u64()
        })
    });
    assert_eq!(mail["after_ms"], planned);
    let check = run("cluster check").document.to_string();
    assert!(check.contains("mail has unfenced storage"), "{check}");
    assert!(!check.contains("web has unfenced storage"), "{check}");
}

#[test]
fn a_group_does_not_start_on_a_bare_mount_point() {
    let world = World::cluster(&["a"]);
    let written = world.file("written");
    // A link leads to the root file system, wherever the world's files are.
    let local = world.file("local");
    std::os::unix::fs::symlink("/", &local).unwrap();
    let storage = format!("--unfenced-storage={}", local.display());
    let command = format!("touch {written:?}; exec sleep 1000");
    let create = [
        "group", "create", "mail", "--wait=0", &storage, "--", "sh", "-c", &command,
    ];
    world.run("a", &create).done();
    until("the missing mount as the reason", || {
        let why = world.run_line("a", "why mail").document.to_string();
        (why.contains("is not mounted") || why.contains("has not mounted")).then_some(())
    });
    assert!(!written.exists());
}

#[test]
fn a_stored_group_that_falls_back_to_the_lease_degrades_the_cluster() {
    let world = World::cluster(&["a"]);
    world
        .run_line(
            "a",
            "group create mail --unfenced-storage 192.0.2.1 -- sleep 1000",
        )
        .done();
    world.join("b", "b", &world.invite("a", &[])).done();
    let is_reported = || {
        let status = world.run_line("a", "status").document.to_string();
        status.contains("no tested power device or watchdog")
    };
    until("the condition", || is_reported().then_some(()));
    world
        .run_line("a", "group set mail proof=auto-or-lease")
        .done();
    until("its end", || (!is_reported()).then_some(()));
}
