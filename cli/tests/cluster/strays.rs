//! Work that runs on a node without its group. The agents are real, and `docker.sh` and `xl.sh`
//! imitate what they control. `tests/labs/rows/services` covers units and podman.

use crate::fixtures::configuring::apply;
use crate::world::{World, until};
use std::fs;
use std::path::Path;
use test_support::write_script;

/// Creates a cluster of a and b with the imitations, if the agents are installed.
fn cluster() -> Option<World> {
    if !Path::new("/usr/lib/ocf/resource.d/heartbeat/docker-compose").exists() {
        test_support::skip("it needs the package resource-agents");
        return None;
    }
    let world = World::cluster(&["a", "b"]);
    for host in ["a", "b"] {
        let bin = world.file(host).join("bin");
        fs::create_dir_all(&bin).unwrap();
        write_script(&bin.join("docker"), include_str!("../fixtures/docker.sh"));
        write_script(&bin.join("xl"), include_str!("../fixtures/xl.sh"));
        write_script(
            &bin.join("fence_file"),
            include_str!("../fixtures/fence_file.sh"),
        );
    }
    fs::create_dir(world.file("shop")).unwrap();
    fs::write(world.file("shop/docker-compose.yml"), "").unwrap();
    fs::write(world.file("mail.cfg"), "name = 'mail'\n").unwrap();
    Some(world)
}

fn compose_group(world: &World, setting: &str) -> String {
    format!(
        "[groups.shop]\nproof = 'power'\n{setting}\n[groups.shop.resources.stack]\n\
         kind = 'ocf:heartbeat:docker-compose'\nis_alive_s = 1\n\
         parameters = {{ binpath = '{}', dirpath = '{}' }}\n",
        world.file("a/bin/docker").display(),
        world.file("shop").display()
    )
}

fn xen_group(world: &World, name: &str, setting: &str) -> String {
    format!(
        "[groups.{name}]\nproof = 'lease'\n{setting}\n[groups.{name}.resources.guest]\n\
         kind = 'ocf:heartbeat:Xen'\nis_alive_s = 1\nparameters.xmfile = '{}'\n",
        world.file("mail.cfg").display()
    )
}

fn wait_for_file(world: &World, name: &str, exists: bool) {
    until(name, || (world.file(name).exists() == exists).then_some(()));
}

fn wait_for_problem(world: &World, words: &str, is_listed: bool) {
    until(words, || {
        let problems = world.run_line("a", "status").document["problems"].to_string();
        (problems.contains(words) == is_listed).then_some(())
    });
}

/// Ends b and discards its runtime files. Its external work stays, as if restarted at the boot.
fn crash_b(world: &World) {
    world.kill_host("b");
    fs::rename(world.file("b/run"), world.file("b/old-run")).unwrap();
}

#[test]
#[ignore = "slow"]
fn containers_that_return_with_a_fenced_node_are_stopped() {
    let Some(world) = cluster() else { return };
    world
        .run_with_token("a", &["secret", "set", "bmc"], "right-horse")
        .done();
    for host in ["a", "b"] {
        let plug = world.file(host).join("plug");
        fs::write(&plug, "on\n").unwrap();
        let line = format!(
            "node power add {host} --trust fence_file plug={} password=secret:bmc",
            plug.display()
        );
        world.run_line("a", &line).done();
    }
    apply(
        &world,
        "a",
        compose_group(&world, "only = ['b']"),
        &["--yes"],
    )
    .done();
    wait_for_file(&world, "b/container", true);
    world.run_line("a", "group set shop only=").done();
    crash_b(&world);
    wait_for_file(&world, "a/container", true);
    let _service = world.serve("b");
    wait_for_file(&world, "b/container", false);
    world.wait_for_event("b", "stopped shop.stack, which was running on b");
    assert!(world.file("a/container").exists());

    // The cluster did not start this one.
    fs::write(world.file("b/container"), "1 shop_web_1\n").unwrap();
    wait_for_problem(&world, "no record of starting it", true);
    assert!(world.file("b/container").exists());
}

#[test]
#[ignore = "slow"]
fn returning_domain_is_destroyed_only_after_the_hold() {
    let Some(world) = cluster() else { return };
    apply(
        &world,
        "a",
        xen_group(&world, "mail", "only = ['b']"),
        &["--yes"],
    )
    .done();
    wait_for_file(&world, "b/domain", true);
    world.run_line("a", "group set mail only=").done();
    crash_b(&world);
    wait_for_file(&world, "a/domain", true);
    world.run_line("a", "group hold mail").done();
    let _service = world.serve("b");
    wait_for_problem(
        &world,
        "mail.guest runs on b without its group, and is left",
        true,
    );
    assert!(world.file("b/domain").exists());
    world.run_line("a", "group unhold mail").done();
    wait_for_file(&world, "b/domain", false);
    wait_for_problem(&world, "without its group", false);
    let commands = fs::read_to_string(world.file("b/xl.log")).unwrap();
    assert!(!commands.contains("shutdown"), "{commands}");
}

#[test]
#[ignore = "slow"]
fn foreign_work_is_reported_and_a_hung_probe_delays_no_other() {
    let Some(world) = cluster() else { return };
    // Without this file, the agent's own probe kills the container.
    fs::remove_file(world.file("shop/docker-compose.yml")).unwrap();
    fs::write(world.file("b/container"), "1 shop_web_1\n").unwrap();
    fs::write(world.file("b/docker.hangs"), "").unwrap();
    // Two groups name one domain, which is no stray where either of them runs.
    let groups = [
        compose_group(&world, "wanted = false"),
        xen_group(&world, "mail", "prefer = ['a']"),
        xen_group(&world, "spare", "wanted = false"),
    ];
    apply(&world, "a", groups.concat(), &["--yes"]).done();
    wait_for_file(&world, "a/domain", true);
    wait_for_file(&world, "b/docker.log", true);
    fs::write(world.file("b/domain"), "0\n").unwrap();
    wait_for_problem(&world, "mail.guest runs on b", true);
    fs::remove_file(world.file("b/docker.hangs")).unwrap();
    wait_for_problem(&world, "shop.stack runs on b", true);
    for name in ["b/domain", "b/container"] {
        fs::remove_file(world.file(name)).expect("the work was left running");
    }
    wait_for_problem(&world, "without its group", false);
}

#[test]
#[ignore = "slow"]
fn wrapper_script_is_refused_when_new_and_reported_when_existing() {
    let world = World::cluster(&["a"]);
    let (client, path) = (world.file("docker-compose"), world.file("wrapper"));
    write_script(&client, "#!/bin/sh\n");
    let write_wrapper = |verb: &str| {
        write_script(
            &path,
            &format!(
                "#!/bin/sh\n{} -f a.yml {verb}\nexec sleep 600\n",
                client.display()
            ),
        );
    };
    let run = |line: &str| world.run_line("a", &line.replace("WRAPPER", path.to_str().unwrap()));
    write_wrapper("logs");
    run("group create old -- WRAPPER").done();
    run("group stop old").done();
    write_wrapper("up -d");
    run("group create new -- WRAPPER").refused(107, "dockerd would run");
    run("resource add old.more command command=WRAPPER").refused(107, "dockerd would run");
    let file = format!(
        "[groups.new.resources.up]\nkind = 'command'\nparameters.command = '{}'\n",
        path.display()
    );
    let refused = apply(&world, "a", file, &["--yes"]).document.to_string();
    assert!(refused.contains("dockerd would run"), "{refused}");

    run("group start old").done();
    run("group create old -- WRAPPER").done();
    world.wait_for_event("a", "old.service can run twice");
    assert!(
        run("cluster check")
            .document
            .to_string()
            .contains("can run twice")
    );
    assert!(
        !run("status").document["problems"]
            .to_string()
            .contains("can run twice")
    );
}

#[test]
fn helpers_that_outlive_a_clean_stop_are_no_timeout() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    let script = "for n in $(seq 50); do setsid sleep 1000 & done; exec sleep 1000";
    run(&["group", "create", "pod", "--", "sh", "-c", script]).done();
    let mut events = world.watch("a", &["events", "--follow", "--of", "pod.service"]);
    run(&["group", "stop", "pod"]).done();
    loop {
        let event = events.next().to_string();
        assert!(!event.contains("resource-left"), "{event}");
        if event.contains("resource-offline") {
            break;
        }
    }
}

/// A type whose service is a file of its node. While `NODE.hangs` exists, its check hangs.
const FILE_TYPE: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
case $1 in
start) touch "$QCTL_NODE.runs" ;;
stop | clear) rm -f "$QCTL_NODE.runs" ;;
check)
  while [ -e "$QCTL_NODE.hangs" ]; do touch "$QCTL_NODE.hung"; sleep 0.1; done
  [ -e "$QCTL_NODE.runs" ] || exit 7 ;;
*) exit 3 ;;
esac
"#;

fn file_group(world: &World, setting: &str) -> String {
    write_script(&world.file("type"), FILE_TYPE);
    format!(
        "[groups.shop]\nprefer = ['a', 'c']\n[groups.shop.resources.daemon]\nkind = 'program'\n\
         is_alive_s = 1\n{setting}\nparameters.command = '{}'\n",
        world.file("type").display()
    )
}

#[test]
#[ignore = "slow"]
fn new_resource_starts_only_when_it_runs_on_no_other_node() {
    let world = World::cluster(&["a", "b"]);
    fs::write(world.file("b.runs"), "").unwrap();
    let group = file_group(&world, "").replace(", 'c'", "");
    apply(&world, "a", group, &["--yes", "--wait=0"]).done();
    wait_for_problem(&world, "waiting for daemon to stop on b", true);
    wait_for_problem(&world, "shop.daemon runs on b without its group", true);
    assert!(!world.file("a.runs").exists());
    fs::remove_file(world.file("b.runs")).unwrap();
    wait_for_file(&world, "a.runs", true);

    // Beside a running group, a stray is only a condition.
    fs::write(world.file("b.runs"), "").unwrap();
    wait_for_problem(&world, "shop.daemon runs on b without its group", true);
    fs::remove_file(world.file("a.runs")).unwrap();
    wait_for_file(&world, "a.runs", true);
    world
        .run_line("a", "resource set shop.daemon strays=ignore")
        .done();
    wait_for_problem(&world, "without its group", false);
}

#[test]
#[ignore = "slow"]
fn stray_blocks_a_move_and_a_failover_unless_it_is_only_reported() {
    let world = World::cluster(&["a", "b", "c"]);
    apply(&world, "a", file_group(&world, ""), &["--yes"]).done();
    wait_for_file(&world, "a.runs", true);
    fs::write(world.file("b.runs"), "").unwrap();
    until("the stray to prevent a move", || {
        let plan = world.run_line("a", "group move shop c --dry-run");
        plan.document
            .to_string()
            .contains("daemon to stop on b")
            .then_some(())
    });
    world.run_line("a", "node pause b").done();
    world.kill_host("a");
    until("the failover to wait", || {
        let problems = world.run_line("c", "status").document["problems"].to_string();
        problems
            .contains("waiting for daemon to stop on b")
            .then_some(())
    });
    assert!(!world.file("c.runs").exists());
    world
        .run_line("c", "resource set shop.daemon strays=report")
        .done();
    wait_for_file(&world, "c.runs", true);
}

#[test]
#[ignore = "slow"]
fn hung_agent_does_not_prevent_a_failover() {
    let world = World::cluster(&["a", "b", "c"]);
    apply(&world, "a", file_group(&world, ""), &["--yes"]).done();
    wait_for_file(&world, "a.runs", true);
    fs::write(world.file("b.hangs"), "").unwrap();
    wait_for_file(&world, "b.hung", true);
    world.kill_host("a");
    wait_for_file(&world, "c.runs", true);
    fs::remove_file(world.file("b.hangs")).unwrap();
}
