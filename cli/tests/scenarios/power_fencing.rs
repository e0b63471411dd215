//! `node power` and `node fence`, with an agent that switches a file. `tests/labs/rows/power` uses
//! real agents.

use crate::fixtures::power_fencing::{add, cluster, cluster_without_b, device, set_password};
use crate::world::{World, until, use_default_profile};
use nix::sys::signal::{Signal, kill};
use serde_json::json;
use std::fs;

fn wait_for_problem(world: &World, host: &str, words: &str) {
    until(words, || {
        let status = world.run_line(host, "status").document;
        status["problems"].to_string().contains(words).then_some(())
    });
}

fn wait_for_health(world: &World) {
    world.until_healthy("b");
}

#[test]
fn a_device_is_stored_only_if_it_works() {
    let world = cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    let good = device(&world, "plug");
    let literal = add(&world, "fence_file password=right-horse");
    assert!(!literal.document.to_string().contains("right-horse"));
    literal.refused(1, "secret");
    add(&world, "fence_file hexadecimal_kg=00").refused(1, "secret");
    add(&world, "fence_file plug").refused(1, "KEY=VALUE");
    add(&world, "fence_file plug=1 plug=2").refused(1, "twice");
    add(&world, "fence_absent").refused(107, "not installed");
    add(&world, &format!("{good} plgu=1")).refused(107, "no parameter plgu");
    add(&world, &format!("{good} baremetalsolution=1")).refused(107, "never reports");
    assert_ne!(add(&world, "fence_file password=secret:other").code, 0);
    fs::write(world.file("second"), "off\n").unwrap();
    let both = format!("{good} --and {}", device(&world, "second"));
    add(&world, &both).refused(107, "but b is running");
    set_password(&world, "wrong-horse");
    add(&world, &good).refused(107, "cannot log in with *");
    set_password(&world, "right-horse");
    add(&world, &format!("{good} --dry-run")).done();
    let methods = || run("node power list b").done()["nodes"][0]["methods"].clone();
    assert_eq!(methods(), json!([]));

    run("group create mail --only b --unfenced-storage 192.0.2.1 -- sleep 600").done();
    run("group create web -- sleep 600").done();
    fs::write(world.file("second"), "on\n").unwrap();
    let remarks = add(&world, &both).done()["remarks"].to_string();
    for words in ["is off: mail\"", "group restart mail", "never answers"] {
        assert!(remarks.contains(words), "{remarks}");
    }
    assert_eq!(add(&world, &both).done()["changed"], false);
    let stored = methods();
    assert_eq!(stored[0][1]["parameters"]["password"], "secret:bmc");

    run("group stop mail").done();
    let exported = run("config export").done()["file"]
        .as_str()
        .unwrap()
        .to_owned();
    run("node power remove b 1").done();
    assert_eq!(methods(), json!([]));
    let apply = |text: &str| {
        fs::write(world.file("file"), text).unwrap();
        run(&format!(
            "config apply {} --yes",
            world.file("file").display()
        ))
    };
    let literal = apply(&exported.replace("secret:bmc", "right-horse"));
    assert!(!literal.document.to_string().contains("right-horse"));
    literal.refused(1, "secret");
    apply(&exported).done();
    assert_eq!(methods(), stored);
    apply(&exported.replace("plug=", "plgu=")).done();
    wait_for_problem(&world, "b", "no parameter plgu");
}

#[test]
fn status_shows_a_wrong_secret_and_a_missing_agent_in_advance() {
    let world = cluster(&["a", "b"]);
    add(&world, &device(&world, "plug")).done();
    set_password(&world, "wrong-horse");
    wait_for_problem(&world, "b", "from a: fence_file: cannot log in with *");
    world.wait_for_event("a", "cannot log in with *");
    set_password(&world, "right-horse");
    wait_for_health(&world);

    fs::remove_file(world.file("a/bin/fence_file")).unwrap();
    set_password(&world, "wrong-horse");
    wait_for_problem(&world, "b", "from a: fence_file is not installed");
    world.run_line("a", "node power remove b").done();
    wait_for_health(&world);
}

#[test]
fn plan_promises_no_failover_while_the_device_fails() {
    let world = cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    add(&world, &device(&world, "plug")).done();
    run("group create mail --prefer b --proof auto-or-lease --unfenced-storage 192.0.2.1 -- sleep 600").done();
    let wait_for_plan = |field: &str, words: &str| {
        until(words, || {
            let plan = run("plan node-fails b").done();
            let found = plan["groups"][0][field].as_str()?.contains(words);
            found.then_some(plan)
        })
    };
    wait_for_plan("to", "a");
    set_password(&world, "wrong-horse");
    let plan = wait_for_plan("why", "no power method of b works from a");
    assert!(plan["groups"][0]["to"].is_null(), "{plan}");
    let warning = plan["fencing"]["mail"]["warning"].to_string();
    assert!(warning.contains("may not fail over by itself"), "{plan}");
    set_password(&world, "right-horse");
    wait_for_plan("to", "a");
}

#[test]
fn fencing_needs_a_yes_and_a_failed_test_resumes_the_node() {
    let world = cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    run("node fence b --test --yes").refused(105, "no power method");
    add(&world, &device(&world, "plug")).done();
    run("group create web --prefer b -- sleep 600").done();
    run("node fence b --test").refused(107, "needs a confirmation");
    let plan = run("node fence b --test --yes --dry-run").done();
    assert!(plan["steps"].to_string().contains("fence_file"), "{plan}");
    world
        .run_line("b", "node fence b --yes")
        .refused(107, "cannot fence itself");
    assert_eq!(run("node fence b --confirm --yes").code, 107);
    assert_eq!(fs::read_to_string(world.file("plug")).unwrap(), "on\n");

    fs::write(world.file("plug.stuck"), "").unwrap();
    let failed = run("node fence b --test --yes");
    assert_eq!(failed.code, 36, "{}", failed.document);
    assert!(failed.document.to_string().contains("the relay is stuck"));
    assert_eq!(run("status").document["groups"][0]["node"], "a");
    world.wait_for_event("a", "resumed b");
    wait_for_problem(&world, "a", "power method 1 of b has failed its test");
    assert_eq!(
        run("node power list b").done()["nodes"][0]["tests"],
        json!(["failed"])
    );
}

#[test]
fn an_untested_method_is_used_only_with_consent_and_a_warning() {
    let world = cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    run(&format!("node power add b {}", device(&world, "plug"))).done();
    wait_for_problem(&world, "b", "is not used, because it is untested");
    run("config set nodes/b/power_trust=yes").done();
    run("group create mail --prefer b --proof auto-or-lease --unfenced-storage 192.0.2.1 -- sleep 600").done();
    wait_for_health(&world);
    for command in ["status", "cluster check"] {
        let text = run(command).document.to_string();
        assert!(text.contains("power method 1 of b is untested"), "{text}");
    }
}

#[test]
fn a_feed_that_is_off_is_reported_until_it_is_on_again() {
    let world = cluster(&["a", "b"]);
    fs::write(world.file("second"), "on\n").unwrap();
    let feeds = ["plug", "second"].map(|plug| device(&world, plug));
    add(&world, &feeds.join(" --and ")).done();
    // A new secret brings the next check forward.
    let check_with = |state: &str| {
        set_password(&world, "wrong-horse");
        wait_for_problem(&world, "b", "cannot log in");
        fs::write(world.file("second"), state).unwrap();
        set_password(&world, "right-horse");
    };
    check_with("off\n");
    wait_for_problem(&world, "b", "second is off while b is running");
    check_with("on\n");
    wait_for_health(&world);
}

#[test]
fn an_agent_is_killed_with_its_children_when_the_service_hangs() {
    let world = cluster_without_b();
    fs::write(world.file("plug.hangs"), "").unwrap();
    world.run_line("a", "node fence b --yes --wait 0").done();
    let child: u32 = until("the agent to hang", || {
        fs::read_to_string(world.file("plug.hangs"))
            .ok()?
            .trim()
            .parse()
            .ok()
    });
    let service = world.service("a").unwrap();
    kill(service, Signal::SIGSTOP).unwrap();
    test_support::wait_until_stopped(service.as_raw());
    until("the keeper to kill the agent", || {
        fs::metadata(format!("/proc/{child}")).err()
    });
    kill(service, Signal::SIGCONT).unwrap();
}

#[test]
fn adding_a_device_names_the_weaknesses_of_its_agent() {
    let world = cluster(&["a", "b"]);
    for (agent, expected) in [
        ("fence_apc_snmp", [true, true]),
        ("fence_ipmilan", [true, false]),
        ("fence_redfish", [false, false]),
    ] {
        for host in ["a", "b"] {
            let bin = world.file(host).join("bin");
            fs::hard_link(bin.join("fence_file"), bin.join(agent)).unwrap();
        }
        let words = device(&world, "plug").replacen("fence_file", agent, 1);
        let remarks = add(&world, &words).done()["remarks"].to_string();
        let found = ["hidepid", "experimental"].map(|word| remarks.contains(word));
        assert_eq!(found, expected, "{remarks}");
    }
}

/// Kills b, which runs a group without a failover target, and asserts that the risk does not end.
fn assert_outage_ends_no_risk(world: &World) {
    let control = World::cluster(&["a", "b"]);
    // Only a failure has a risk announced promptly.
    world.kill_host("c");
    world.wait_for_event("a", "the cluster is at risk");
    world.run_line("c", "cluster start").done();
    until("c to return", || {
        (world.run_line("a", "status").document["nodes"][2]["state"] != "offline").then_some(())
    });
    world.kill_host("b");
    until("the outage", || {
        (world.run_line("a", "status").document["state"] == "down").then_some(())
    });
    // The later alarm of another cluster shows that the delay has passed.
    control.kill_host("a");
    control.wait_for_event("b", "the cluster is at risk");
    let events = world.text("a", "events -n 100");
    assert!(!events.contains("no longer at risk"), "{events}");
}

#[test]
fn a_group_that_awaits_a_power_off_ends_no_risk() {
    // An alarm waits for three leases.
    use_default_profile();
    let world = cluster(&["a", "b", "c"]);
    add(&world, &device(&world, "plug")).done();
    world
        .run_line(
            "a",
            "group create mail --prefer b --proof auto-or-lease --unfenced-storage 192.0.2.1 -- sleep 600",
        )
        .done();
    set_password(&world, "wrong-horse");
    assert_outage_ends_no_risk(&world);
}

#[test]
fn a_group_that_has_lost_its_last_node_ends_no_risk() {
    // An alarm waits for three leases.
    use_default_profile();
    let world = World::cluster(&["a", "b", "c"]);
    world
        .run_line("a", "group create mail --only b,c --prefer b -- sleep 600")
        .done();
    world.run_line("a", "node pause c").done();
    assert_outage_ends_no_risk(&world);
}
