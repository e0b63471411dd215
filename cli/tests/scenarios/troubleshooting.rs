//! Troubleshooting aids: the output of failed commands, warnings, and the support report.

use crate::fixtures::history::wait_for_entry;
use crate::namespace::run_in_namespace;
use crate::world::{World, until};
use serde_json::{Value, json};
use std::os::unix::process::CommandExt;

const NOBODY: u32 = 65534;

#[test]
fn why_omits_output_that_predates_an_outage_with_another_cause() {
    let world = World::cluster(&["a", "b"]);
    let marker = world.file("fail").display().to_string();
    let script = "[ -e $0 ] && exec sleep 1000; until [ -e $0 ]; do sleep 0.1; done; \
        echo no licence; exit 69";
    let create = [
        "group", "create", "web", "--prefer", "a", "--", "sh", "-c", script, &marker,
    ];
    world.run("a", &create).done();
    std::fs::write(&marker, "").unwrap();
    wait_for_entry(&world, "a", "failure");
    // A loss during the move would become a part of its outage.
    if world.run_line("a", "group move web b").done()["changed"] == true {
        wait_for_entry(&world, "a", "move");
    }
    let has_output = |line: &str| world.text("a", line).contains("| no licence");
    assert!(has_output("why web"));

    world.kill_host("b");
    wait_for_entry(&world, "a", "node-lost");
    assert!(!has_output("why web"));
    assert!(has_output("why web.service"));
}

#[test]
fn the_last_lines_of_a_failed_command_are_shown_to_root_on_every_node() {
    let world = World::cluster(&["a", "b"]);
    let script = "seq 50\nprintf 'no %s\\n' licence >&2\nexit 69";
    let create = [
        "group", "create", "web", "--only", "b", "--", "sh", "-c", script,
    ];
    world.run("a", &create).created_a_failing_group();
    let output = until("the output", || {
        world
            .run_line("a", "status")
            .document
            .get("output")
            .cloned()
    });
    let mut lines: Vec<String> = (42..=50).map(|line| line.to_string()).collect();
    lines.push("no licence".to_owned());
    assert_eq!(
        (&output[0]["node"], &output[0]["lines"]),
        (&json!("b"), &json!(lines))
    );
    let rest = std::fs::read_to_string(output[0]["rest"].as_str().unwrap()).unwrap();
    assert!(
        rest.contains("1\n2\n3\n") && rest.contains("no licence"),
        "{rest}"
    );
    assert_eq!(
        world.run_line("b", "why web.service").done()["output"],
        output
    );
    assert!(
        world
            .text("a", "why")
            .contains("| no licence\n          the rest is on b: ")
    );
    assert!(!world.text("b", "events").contains("no licence"));

    if nix::unistd::geteuid().is_root() {
        let as_nobody = |line| {
            let output = world.text_command("b", line).uid(NOBODY).output().unwrap();
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
        };
        for line in ["status", "why web"] {
            let text = as_nobody(line);
            assert!(
                text.contains("only root can see") && !text.contains("no licence"),
                "{text}"
            );
        }
        assert!(as_nobody("cluster report -").contains("requires root"));
    } else {
        test_support::skip("the part about another user needs root");
    }

    // A new group does not inherit the failure of a deleted group with the same name.
    world.run_line("a", "group delete web --yes").done();
    world
        .run_line(
            "a",
            "group create web --only b -- sh -c 'echo fine; exec sleep 1000'",
        )
        .done();
    world.run_line("a", "group stop web").done();
    assert_eq!(world.run_line("a", "why web").done().get("output"), None);
}

#[test]
fn a_new_group_names_the_nodes_that_lack_its_program() {
    let world = World::cluster(&["a", "b"]);
    world.install_program("a", "only-on-a");
    let created = world.run_line("b", "group create web -- only-on-a -c 'exec sleep 1000'");
    let remark = "b cannot run service: program only-on-a was not found";
    assert_eq!(created.done()["remarks"], json!([remark]));
}

fn warnings(world: &World, host: &str) -> Vec<Value> {
    let check = world.run_line(host, "cluster check").document;
    let findings = check["findings"].as_array().unwrap().iter();
    let warnings = findings.filter(|one| one["good"] == true && !one["next"].is_null());
    // This one depends on the limits of the user who runs the tests. `sick_host` covers it.
    let is_about_locking = |one: &Value| one["next"].as_str().unwrap().contains("CAP_IPC_LOCK");
    // The latencies depend on the machine's load.
    let others = warnings.filter(|one| !is_about_locking(one) && one["about"] != "times");
    others.cloned().collect()
}

#[test]
fn a_check_warns_of_one_node_an_unused_network_and_an_alert_without_its_program() {
    let test = "troubleshooting::a_check_warns_of_one_node_an_unused_network_and_an_alert_without_its_program";
    run_in_namespace(test, || {
        let world = World::with_networks(&["a"]);
        let found = warnings(&world, "a");
        assert_eq!(found.len(), 1, "{found:#?}");
        assert!(
            found[0]["text"]
                .as_str()
                .unwrap()
                .starts_with("a is the only node")
        );

        world.join("b", "b", &world.invite("a", &[])).done();
        assert_eq!(warnings(&world, "a"), [Value::Null; 0]);
        world.run_line("a", "node set b address=10.9.0.2").done();
        world.run_line("a", "node set a address=10.9.0.1").done();
        let found = until("a warning about the network", || {
            let status = world.run_line("a", "status");
            (status.code == 0).then(|| warnings(&world, "a").pop())?
        });
        let advice = "qctl node set a address=10.9.0.1:3343,10.7.0.1:3343; qctl node set b ";
        assert!(
            found["next"].as_str().unwrap().starts_with(advice),
            "{found:#}"
        );

        world
            .run_line("a", "alert set mail program=/no/such/mailer")
            .done();
        let text = "alert mail, on every node: program /no/such/mailer was not found";
        assert_eq!(warnings(&world, "a").pop().unwrap()["text"], text);
    });
}
