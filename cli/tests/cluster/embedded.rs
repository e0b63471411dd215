//! Clusters of the example `embedded_node`, whose processes have no `qctl` on their `PATH`.

use crate::fixtures::embedded::{Application, disk, example, wait_for_worker, world};
use crate::world::until;
use std::collections::BTreeSet;
use test_support::assert_safe;

#[test]
fn embedded_node_has_a_guard_with_another_executable() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order(&format!("create web {}", world.file("web").display()));
    wait_for_worker(&world, |node| node == "a");
    let guard = until("a guard", || world.guard("a"));
    let executable = std::fs::read_link(format!("/proc/{guard}/exe")).unwrap();
    assert_ne!(executable, example().canonicalize().unwrap());
    assert!(a.finish(), "{}", a.errors());
}

#[test]
fn three_programs_move_their_own_resource_and_fail_it_over() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order(&format!("create web {}", world.file("web").display()));
    let [mut b, mut c] = ["b", "c"].map(|host| {
        let mut joiner = Application::start(&world, host, Some("join"));
        joiner.send(&a.ask("invite"));
        assert!(joiner.ask("members").contains(&format!("name: {host:?}")));
        joiner
    });
    assert_eq!(c.ask("get apps/shop/limit"), "None");
    b.order("set apps/shop/limit 5");
    assert_eq!(c.ask("get apps/shop/limit"), r#"Some("5")"#);
    a.wait_for_output(r#"settings: {"apps/shop/limit": "5"}"#);

    c.order("move web b");
    let worker = wait_for_worker(&world, |node| node == "b");

    // Only the application is killed. Its worker remains, and must write nothing more.
    drop(b);
    wait_for_worker(&world, |node| node != "b");
    world.wait_for_active_instance("web");
    assert!(worker.exists());
    let mut b = Application::start(&world, "b", None);
    until("the frozen worker to end", || {
        (!worker.exists()).then_some(())
    });
    assert_eq!(b.ask("get apps/shop/limit"), r#"Some("5")"#);

    b.order("set apps/shop/password hunter");
    let history = world.text("c", &format!("log history {}", disk(&world, "operator")));
    for told in [
        ": first",
        "@a created web",
        "@c moved web to b",
        "@b changed apps/shop",
    ] {
        assert!(
            history.contains(told) && !history.contains("hunter"),
            "{history}"
        );
    }

    c.order("move web a");
    wait_for_worker(&world, |node| node == "a");
    assert!(a.finish(), "{}", a.errors());
    assert_eq!(world.service("a"), None);
    wait_for_worker(&world, |node| node != "a");
    let instances = world.instances("web");
    let distinct = BTreeSet::from_iter(&instances);
    assert_safe!(distinct.len() == instances.len(), "{distinct:?}");
}

#[test]
fn the_documented_test_of_three_nodes_passes() {
    let program = example().with_file_name("three_nodes");
    if !program.exists() {
        return test_support::skip("the example is not built; `cargo test --workspace` builds it");
    }
    let mut command = std::process::Command::new("timeout");
    let ran = command
        .arg("300")
        .arg(program)
        .env_remove("TEST_DISKS")
        .output()
        .unwrap();
    assert!(ran.status.success(), "{ran:?}");
}
