//! Health checks against servers and programs that the tests provide.

use crate::fixtures::health_checks::{ERROR, HANG, OK, Server, create, set, wait_for};
use crate::world::{World, until};
use nix::sys::signal::{Signal, kill};
use serde_json::json;
use std::fs;

#[test]
fn options_need_a_check_and_are_removed_with_it() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let refuse = |settings: &str| {
        world
            .run_line("a", &format!("resource set web.service {settings}"))
            .refused(1, "has no check");
    };
    refuse("check_text=ok");
    set(&world, "check=true check_failures=9");
    refuse("check= check_interval_s=9");
    set(&world, "check=");
    assert!(!world.text("a", "config export").contains("check_failures"));
}

#[test]
fn each_network_check_reports_its_reason_and_changing_it_restarts_nothing() {
    let (world, server) = (World::cluster(&["a"]), Server::start(OK));
    create(&world, "");
    let url = &server.url;
    set(
        &world,
        &format!("check={url} check_text=fine check_interval_s=1 check_failures=1000"),
    );
    wait_for(&world, "HTTP status 200 without the expected text");
    server.respond(ERROR);
    set(&world, "check_text=trace check_status=200,500-503");
    wait_for(&world, "is online on a");
    server.respond("private words\r\n");
    wait_for(
        &world,
        "no valid HTTP response: invalid HTTP version parsed",
    );
    server.respond(HANG);
    set(&world, "check_timeout_s=1 check_text= check_status=");
    wait_for(&world, "no response within 1s");
    // Only the system's resolver understands this short form of the loopback address.
    set(
        &world,
        &format!("check={}", url.replace("http://localhost", "tcp://127.1")),
    );
    wait_for(&world, "is online on a");
    let console = format!("https://{}/", world.address("a").replace(":47000", ":3345"));
    set(&world, &format!("check={console}"));
    wait_for(&world, "cannot connect to port 3345: connection refused");
    world.run_line("a", "access open").done();
    wait_for(&world, "is online on a");

    let (file, exported) = (world.file("cluster.toml"), world.text("a", "config export"));
    fs::write(&file, exported.replace(&console, url)).unwrap();
    world
        .run_line("a", &format!("config apply --yes {}", file.display()))
        .done();
    let shown = world.run_line("a", "group show web").done();
    assert_eq!(shown["checks"]["service"]["check"], json!(url));
    assert!(
        world
            .text("a", "group show web")
            .contains(&format!("check={url}\n"))
    );
    let line = format!(
        "resource set web.service check={}",
        url.replace("//", "//me:hunter@")
    );
    world.run_line("a", &line).refused(1, "credentials");
    assert!(!world.text("a", "events").contains("hunter"));
    assert_eq!(world.instances("web").len(), 1);
}

#[test]
fn a_command_warns_if_the_check_that_it_sets_fails() {
    let (world, server) = (World::cluster(&["a", "b"]), Server::start(ERROR));
    create(&world, "--only b");
    let url = &server.url;
    let remarks = |line: &str| world.run_line("a", line).done()["remarks"].to_string();
    let warning = "warning: the new health check of web.service fails on b: HTTP status 500. \
        Unless it passes within 180 s, the resource fails and is restarted";
    let said = remarks(&format!("group set web check={url}"));
    assert!(said.contains(warning), "{said}");
    assert_eq!(remarks("resource set web.service check_status=500"), "[]");

    let (file, exported) = (world.file("cluster.toml"), world.text("a", "config export"));
    fs::write(&file, exported.replace("check_status", "# check_status")).unwrap();
    let said = world.text("a", &format!("config apply {file:?} --yes"));
    assert!(said.contains(&format!("\n{warning}")), "{said}");

    server.respond(HANG);
    let said = remarks("resource set web.service check_timeout_s=1h --wait 8s");
    assert!(said.contains("has no result on b yet"), "{said}");
    assert_eq!(world.instances("web").len(), 1);

    world.run_line("a", "group stop web").done();
    let said = remarks("config set groups/web/resources/service/check=false");
    assert!(said.contains("its next start waits for it"), "{said}");
}

#[test]
fn a_new_check_is_tried_on_all_instances_and_restarts_none() {
    let world = World::cluster(&["a", "b"]);
    create(&world, "--instances all");
    let changed = world.run_line("a", "group set web check=false").done();
    let warning =
        "fails on a, b: the program exited with status 1. A running instance stays online";
    assert!(
        changed["remarks"].to_string().contains(warning),
        "{changed}"
    );
    set(&world, "check=true start_s=1m");
    world.until_healthy("a");
    assert_eq!(world.instances("web").len(), 2);
}

#[test]
fn malformed_headers_pass_and_an_incomplete_body_fails() {
    let response = format!(
        "HTTP/1.1 200 OK\r\nFolded: a\r\n b\r\nSpace : a\r\nTwo Words: a\r\n{}\r\n",
        "Set-Cookie: a=b\r\n".repeat(120)
    );
    let (world, server) = (World::cluster(&["a"]), Server::start(response.leak()));
    create(&world, &format!("--check {}", server.url));
    set(&world, "check_interval_s=1 check_failures=1000");
    server.respond("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok");
    wait_for(&world, "HTTP status 200 with an incomplete body");
}

#[test]
fn an_upgrade_a_freeze_and_a_hanging_check_disturb_nothing() {
    let (world, server) = (World::cluster(&["a"]), Server::start(OK));
    create(&world, &format!("--check {}", server.url));
    set(&world, "check_interval_s=1 check_failures=1000");
    let hung = Server::start(HANG);
    let add = format!(
        "resource add web.slow command 'command=sleep 1000' check={}",
        hung.url
    );
    world
        .run_line("a", &format!("{add} check_timeout_s=1h --wait=0"))
        .done();
    server.wait_for_requests(3);

    server.respond(ERROR);
    world.until_stored("a");
    let _service = world.upgrade("a");
    server.wait_for_requests(2);
    until("the same states as before", || {
        let status = world.run_line("a", "status").document;
        let state = |name| &status["groups"][0]["resources"][name]["state"];
        (state("service") == "online" && state("slow") == "starting").then_some(())
    });
    world.run_line("a", "resource remove web.slow").done();
    set(&world, "check=true check_failures=1");
    wait_for(&world, "is online on a");

    if let Some(root) = quorum_arbiter::keeper::Cgroup::root()
        .unwrap()
        .filter(|_| has_cgroups(&world))
    {
        let cgroup = root.directory().join(cgroup_of(&world.instances("web")[0]));
        let service = world.service("a").unwrap();
        kill(service, Signal::SIGSTOP).unwrap();
        test_support::wait_until_stopped(service.as_raw());
        let cgroup = quorum_arbiter::keeper::Cgroup::at(cgroup);
        until("the freeze", || cgroup.is_frozen().then_some(()));
        kill(service, Signal::SIGCONT).unwrap();
        until("the thaw", || (!cgroup.is_frozen()).then_some(()));
        wait_for(&world, "is online on a");
    } else {
        test_support::skip("the part about a freeze needs cgroups");
    }
    assert_eq!(world.instances("web").len(), 1);
}

/// Returns the path of a process's cgroup below the root, or nothing if the process is gone.
fn cgroup_of(pid: &str) -> String {
    let text = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    text.lines()
        .filter_map(|line| line.strip_prefix("0::/"))
        .collect()
}

fn has_cgroups(world: &World) -> bool {
    cgroup_of(&world.instances("web")[0]).contains("/groups/")
}

#[test]
fn check_program_runs_in_the_cgroup_and_leaves_no_process() {
    let world = World::cluster(&["a"]);
    create(&world, "--check true");
    let script = format!(
        "setsid sleep 1000 & echo $! >> {}; echo $QCTL_GROUP; wait",
        world.file("check").display()
    );
    set(
        &world,
        &format!("check=\"sh -c '{script}'\" check_timeout_s=1h --wait=0"),
    );
    let child = until("the check", || world.instances("check").pop());
    assert_eq!(cgroup_of(&child), cgroup_of(&world.instances("web")[0]));
    let wait_for_exit = |pid: &str| {
        until("the check's child to exit", || {
            fs::metadata(format!("/proc/{pid}")).err()
        });
    };
    set(&world, "check_timeout_s=2 --wait=0");
    wait_for_exit(&child);
    let status = wait_for(&world, "the program did not exit within 2s");
    assert_eq!(status["output"][0]["lines"], json!(["web"]));
    wait_for_exit(&world.instances("check")[1]);

    // The resource exits while its check is running.
    set(&world, "check_timeout_s=1h --wait=0");
    until("a running check", || {
        fs::metadata(format!("/proc/{}", world.instances("check").pop()?)).ok()
    });
    let command = nix::unistd::Pid::from_raw(world.instances("web")[0].parse().unwrap());
    kill(command, Signal::SIGKILL).unwrap();
    until("the restart", || {
        (world.instances("web").len() == 2).then_some(())
    });
    assert_eq!(
        world
            .text("a", "--json events")
            .matches("resource-failed")
            .count(),
        1
    );
}

#[test]
fn missing_check_program_shows_before_a_failover_and_a_move_waits_for_the_check() {
    let world = World::cluster(&["a", "b"]);
    world.install_program("a", "probe");
    let check = format!(
        "probe -c 'test -e {}-$QCTL_NODE'",
        world.file("ready").display()
    );
    fs::write(world.file("ready-a"), "").unwrap();
    create(&world, &format!("--prefer a --check \"{check}\""));
    world
        .run_line("a", "resource set web.service check=misspelt")
        .refused(107, "was not found");
    until("the obstacle", || {
        world
            .text("a", "why web")
            .contains("the check program probe is missing")
            .then_some(())
    });
    assert_eq!(world.run_line("a", "status").code, 36);
    world.install_program("b", "probe");
    world.until_healthy("a");
    std::thread::scope(|scope| {
        let moving = scope.spawn(|| world.run_line("a", "group move web b").done());
        wait_for(
            &world,
            "waiting for its health check: the program exited with status 1",
        );
        assert!(!moving.is_finished());
        fs::write(world.file("ready-b"), "").unwrap();
    });
}
