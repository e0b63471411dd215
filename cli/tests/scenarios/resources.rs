//! Tests groups with several resources: start order, failures and stops.

use crate::fixtures::resources::until_online;
use crate::world::{World, until};
use serde_json::json;

#[test]
fn failed_resource_restarts_locally_and_then_fails_over() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("a", args);
    let alerts = world.file("heard");
    let agent = world.file("agent");
    let script = format!(
        "#!/bin/sh\necho \"$CRM_alert_kind $CRM_alert_rsc $CRM_alert_node $CRM_alert_task $CRM_alert_recipient$word\" >>{}\n",
        alerts.display()
    );
    std::fs::write(&agent, script).unwrap();
    let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(&agent, executable).unwrap();
    let program = format!("alerts/log/program={}", agent.display());
    run(&["config", "set", &program, "alerts/log/to=anna"]).done();
    let program = program.replace("log", "changes");
    let (events, word) = (
        "alerts/changes/events=change",
        "alerts/changes/parameters/word=changed",
    );
    run(&["config", "set", &program, events, word]).done();
    run(&["config", "set", "alerts/log/events=node-lots"]).refused(1, "node-lost");

    // Both groups can run only on node b. On any other node, `web` fails, while `db` reports at
    // once that it cannot run there.
    for (group, status, tries_on_a) in [("web", "1", 4), ("db", "69", 1)] {
        let tries = world.file(group);
        let script = format!(
            "echo $QCTL_NODE >>{}; [ $QCTL_NODE = b ] || exit {status}; exec sleep 1000",
            tries.display()
        );
        let create = ["group", "create", group, "--prefer", "a"];
        run(&[&create[..], &["--", "sh", "-c", &script]].concat()).done();
        let expected = "a\n".repeat(tries_on_a) + "b\n";
        until("it to run on b", || {
            let tries = std::fs::read_to_string(&tries).ok()?;
            assert!(expected.starts_with(&tries), "{tries}");
            (tries == expected).then_some(())
        });
    }
    until("web to be online on b", || {
        let shown = run(&["group", "show", "web"]).done();
        (shown["groups"][0]["why"] == "is online on b").then_some(())
    });
    let why = run(&["why", "web"]).done();
    assert_eq!(why["reasons"][0]["is"], "is online on b");
    let because = why["reasons"][0]["because"].to_string();
    assert!(because.contains("it exited with status 1"), "{because}");
    until("the alert of the failure", || {
        let alerts = std::fs::read_to_string(&alerts).ok()?;
        let has_line = |line: &str| alerts.lines().any(|one| one == line);
        // The command exits at once, possibly before the node has seen it running.
        let failed = ["start", "monitor"].map(|task| format!("resource web.service a {task} anna"));
        let failed = failed.iter().any(|line| has_line(line));
        let started = has_line("resource web.service b start anna");
        // Only the owner sends alerts for changes.
        let changed = has_line("cluster  a  changed") && !has_line("cluster  b  changed");
        (failed && started && changed).then_some(())
    });
    run(&["config", "delete", "alerts/log"]).done();
    let left = run(&["config", "list", "alerts"]).done()["values"].to_string();
    assert!(
        !left.contains("alerts/log/") && left.contains("alerts/changes/"),
        "{left}"
    );
}

#[test]
fn a_resource_that_may_stay_failed_leaves_its_group_where_it_is() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");
    let add = ["resource", "add", "web.extra", "command", "command=false"];
    // The change may be reported as complete before the command exits.
    let _added = run(&[&add[..], &["restart=never"]].concat());
    let problem = "web is online on a, but extra has failed: it exited with status 1";
    until("the failure to show", || {
        let status = run(&["status"]);
        (status.code == 36 && status.document["problems"] == json!([problem])).then_some(())
    });
    // Changing the command restarts this resource and no other.
    run(&["resource", "set", "web.extra", "command=sleep 1000"]).done();
    until_online(&world, "web.extra");
    assert_eq!(run(&["status"]).code, 0);
    assert_eq!(world.wait_for_active_instance("web"), instance);
}

#[test]
fn hung_stop_is_forced_without_affecting_other_groups() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");
    let deaf = ["group", "create", "deaf", "--", "sh", "-c"];
    run(&[&deaf[..], &["trap '' TERM; while :; do sleep 1; done"]].concat()).done();
    run(&["resource", "set", "deaf.service", "stop_s=1"]).done();
    let mut events = world.watch("a", &["events", "--follow", "--of", "deaf.service"]);
    assert_eq!(
        run(&["group", "stop", "deaf"]).done()["result"],
        "deaf is stopped on request"
    );
    while !events.next()["text"]
        .as_str()
        .unwrap()
        .contains("did not stop in time")
    {}
    assert_eq!(world.wait_for_active_instance("web"), instance);
}

#[test]
fn flapping_service_eventually_fails_without_affecting_other_groups() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");
    let starts = world.file("starts");
    let script = format!("echo $QCTL_NODE >>{}; sleep 0.5; exit 1", starts.display());
    // The change may be reported as complete before the service fails.
    let _created = run(&[
        "group", "create", "flap", "--prefer", "a", "--", "sh", "-c", &script,
    ]);
    let shown = until("it to have failed", || {
        let shown = run(&["group", "show", "flap"]).done()["groups"][0].clone();
        let why = shown["why"].as_str()?.to_owned();
        why.starts_with("has failed: service: it exited with status 1 (on b)")
            .then_some(shown)
    });
    assert_eq!(shown["state"], "failed");
    // The service restarts three times on the first node, and then three times on the other node.
    let starts = std::fs::read_to_string(&starts).unwrap();
    assert_eq!(starts, "a\n".repeat(4) + &"b\n".repeat(4));
    assert_eq!(world.wait_for_active_instance("web"), instance);
    assert_eq!(world.instances("web"), [instance]);
}

#[test]
fn a_group_whose_monitor_is_killed_starts_again_whole() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    let starts = world.file("starts");
    let script = format!("echo >>{}; exec sleep 1000", starts.display());
    run(&["group", "create", "web", "--", "sh", "-c", &script]).done();
    let command = format!("command=sh -c '{script}'");
    for resource in ["web.cache", "web.mail", "web.report"] {
        let add = ["resource", "add", resource, "command", &command];
        run(&[&add[..], &["--needs", "web.service"]].concat()).done();
    }
    let started = || std::fs::read(&starts).map_or(0, |text| text.len());
    until("the first starts", || (started() == 4).then_some(()));
    for _ in 0..3 {
        let before = started();
        world.kill_monitors("a");
        until("all to start", || (started() >= before + 4).then_some(()));
        until("the group to be online", || {
            let shown = run(&["group", "show", "web"]).done();
            (shown["groups"][0]["state"] == "online").then_some(())
        });
    }
}

#[test]
fn dedicated_monitor_crash_affects_only_its_resource() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");
    let starts = world.file("starts");
    let command = format!(
        "command=sh -c 'echo >>{}; exec sleep 1000'",
        starts.display()
    );
    let add = ["resource", "add", "web.apart", "command", &command];
    run(&[&add[..], &["own_monitor=yes"]].concat()).done();
    let started = || std::fs::read(&starts).map_or(0, |text| text.len());
    until("the first start", || (started() > 0).then_some(()));
    assert_eq!(started(), 1);
    world.kill_dedicated_monitors("a");
    until("it to start again", || (started() == 2).then_some(()));
    until_online(&world, "web.apart");
    assert_eq!(world.wait_for_active_instance("web"), instance);
}

#[test]
fn hung_monitor_is_reported_and_restarted_with_its_resource() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");
    let starts = world.file("starts");
    run(&["group", "create", "db", "--", "sleep", "1000"]).done();
    let command = format!(
        "command=sh -c 'echo >>{}; exec sleep 1000'",
        starts.display()
    );
    let add = ["resource", "add", "db.apart", "command", &command];
    run(&[&add[..], &["own_monitor=yes"]].concat()).done();
    let started = || std::fs::read(&starts).map_or(0, |text| text.len());
    until("the first start", || (started() > 0).then_some(()));
    assert_eq!(started(), 1);

    let mut events = world.watch("a", &["events", "--follow", "--of", "db.apart"]);
    world.hang_dedicated_monitors("a");
    let hung = loop {
        let event = events.next();
        if event["kind"] == "monitor-hung" {
            break event;
        }
    };
    assert_eq!(hung["of"], json!(["monitor", "db", "db.apart"]));
    until("it to start again", || (started() == 2).then_some(()));
    until_online(&world, "db.apart");
    assert_eq!(world.wait_for_active_instance("web"), instance);
    assert_eq!(world.instances("web"), [instance]);
}

#[test]
fn files_of_a_program_travel_with_its_resource() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("a", args);
    let key = world.file("etc/key");
    std::fs::create_dir(world.file("etc")).unwrap();
    std::fs::write(&key, "secret").unwrap();
    world.create_workload("a", "web").done();
    let directory = world.file("etc").display().to_string();
    run(&["resource", "follow", "web.service", &directory]).done();
    let kept = ["config", "get", "groups/web/resources/service/files"];
    until("the cluster to have them", || {
        (run(&kept).code == 0).then_some(())
    });

    // The cluster does not replicate oversized files, and every node reports the problem.
    let large = world.file("large");
    std::fs::write(&large, vec![0; 200 * 1024]).unwrap();
    let large = large.display().to_string();
    run(&["resource", "follow", "web.service", &large]).done();
    let reports = |words: &str| {
        let shown = world.run("b", &["resource", "show", "web.service"]).done();
        let why = shown["resources"][0]["why"].as_str().unwrap_or_default();
        (why.is_empty() == words.is_empty() && why.contains(words)).then_some(())
    };
    until("the resource to say so", || reports("exceed 128 KiB"));
    run(&["resource", "unfollow", "web.service", &large]).done();
    until("it to say no more", || reports(""));

    // Both nodes share this machine's files. Delete the files to simulate a node that does not have
    // them.
    let other = if world.wait_for_active_instance("web").starts_with("a ") {
        "only=b"
    } else {
        "only=a"
    };
    run(&["group", "stop", "web"]).done();
    std::fs::remove_dir_all(world.file("etc")).unwrap();
    run(&["group", "set", "web", other]).done();
    run(&["group", "start", "web"]).done();
    assert_eq!(std::fs::read_to_string(&key).unwrap(), "secret");
}
