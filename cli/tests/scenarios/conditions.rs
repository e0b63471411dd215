//! All readers of the conditions give the same answer.

use crate::curl::{curl, send};
use crate::fixtures::health::wait_for_summary;
use crate::world::{World, until};
use serde_json::{Value, json};

fn get(world: &World, path: &str) -> Value {
    let (mut request, socket) = (curl(), world.file("a").join("run/qctl.sock"));
    request.arg("--unix-socket").arg(socket);
    let reply = send(request.arg(format!("http://localhost/v1/{path}")));
    reply.expect_status(200)
}

fn column(list: &Value, field: &str) -> Vec<Value> {
    let rows = list.as_array().into_iter().flatten();
    rows.map(|row| row[field].clone()).collect()
}

/// Waits for exactly these kinds of conditions, compares the readers, and returns the status.
fn expect_everywhere(world: &World, nagios_code: i32, kinds: &[&str]) -> Value {
    let status = until(&format!("the conditions {kinds:?}"), || {
        Some(get(world, "status")).filter(|one| column(&one["conditions"], "kind") == kinds)
    });
    let conditions = &status["conditions"];
    let worst = conditions[0]["severity"].as_str().unwrap_or("healthy");
    assert_eq!(status["state"], worst);

    let metrics = get(world, "metrics");
    assert_eq!(metrics["state"], worst);
    assert_eq!(
        metrics["conditions"],
        Value::from_iter(kinds.iter().map(|kind| (*kind, 1)))
    );

    let plan = get(world, "plan/disk-fails");
    let all = conditions.as_array().unwrap().iter();
    let of_nodes = all.filter(|one| one["subject_type"] == "node");
    assert!(
        of_nodes.eq(plan["conditions"].as_array().into_iter().flatten()),
        "{plan:#}"
    );

    // The check has its own sentence for a node that does not reply.
    let check = get(world, "check?of=members");
    let findings = check["findings"].as_array().unwrap().iter();
    let failed = findings.filter(|one| one["about"] == "status" && one["good"] == false);
    let listed = conditions
        .as_array()
        .unwrap()
        .iter()
        .filter(|one| one["kind"] != "node-offline");
    assert!(
        failed
            .map(|one| &one["text"])
            .eq(listed.map(|one| &one["text"])),
        "{check:#}"
    );

    let nagios = world.text_command("a", "status --nagios").output().unwrap();
    assert_eq!(nagios.status.code(), Some(nagios_code));
    status
}

#[test]
fn readers_agree_and_the_worst_condition_is_the_headline() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line).done();
    run("group create web -- sleep 1000");
    run("group move web a");
    run("group create job --only b -- sleep 1000");
    assert_eq!(expect_everywhere(&world, 0, &[])["headline"], json!(null));

    run("resource stop web.service");
    let status = expect_everywhere(&world, 1, &["resource-stopped"]);
    assert_eq!(status["conditions"][0]["details"]["resource"], "service");
    assert_eq!(status["group_facts"]["web"]["stopped"], json!(["service"]));
    run("resource start web.service");

    world.kill_host("b");
    let summary = [
        "b is offline, so web has no failover target",
        "job has nowhere to go",
    ];
    wait_for_summary(&world, "a", "down", &summary);
    let kinds = ["group-down", "node-offline", "no-failover-target"];
    let status = expect_everywhere(&world, 2, &kinds);
    assert_eq!(status["headline"], summary[1]);
    assert_eq!(column(&status["conditions"], "machine"), ["b"; 3]);
    // The outage began with the last heartbeat, before any assessment could find it.
    let since = |index: usize| status["conditions"][index]["since"].as_str().unwrap();
    assert!(since(0) < since(2), "{status:#}");

    let refusal = world
        .run_line("a", "roll start -- true")
        .document
        .to_string();
    assert!(
        refusal.contains("b is offline") && refusal.contains("job is not online"),
        "{refusal}"
    );
}

#[test]
fn a_failing_check_holds_up_the_next_turn_of_a_roll_but_not_the_current_one() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    let wait_for_roll = |words: &str| {
        until(words, || {
            run("roll status")
                .document
                .to_string()
                .contains(words)
                .then_some(())
        });
    };
    let well = world.file("well");
    std::fs::write(&well, "").unwrap();
    let well = well.display();
    run("group create web -- sleep 1000").done();
    run("group move web a").done();
    let check = format!("'check=test -e {well}' check_interval_s=1 check_failures=100");
    run(&format!("resource set web.service {check}")).done();

    run(&format!("roll start --detach --settle 3s -- rm -f {well}")).done();
    let fault = "web has a failed resource or health check";
    wait_for_roll(&format!("1 of 2 done; a (pending) waiting: {fault}"));
    expect_everywhere(&world, 1, &["check-failing"]);

    run("roll cancel").done();
    let refusal = run("roll start --detach -- true").document.to_string();
    assert!(refusal.contains(fault), "{refusal}");
    run("roll start --detach --yes --settle 1s -- true").done();
    wait_for_roll("1 of 2 done");
}
