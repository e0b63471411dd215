//! Tests `check --with`. Another process plays the second host, and a mock ssh starts that process.

use super::world::World;
use crate::shown::CliFixture as _;
use serde_json::Value;

const CHECK_COMMAND_LINE: &str = "--json disk check emu:q?nexus=a --destructive --with b";

impl World {
    /// Runs the check. `agent` is the shell command for the other host, where `$0` is `qctl`.
    fn check_with(&self, agent: &str, options: &str) -> (Value, i32) {
        let qctl = env!("CARGO_BIN_EXE_qctl");
        let ssh = format!("sh -c 'echo Welcome; {agent}' '{qctl}'");
        let mut check = self.qctl(&format!("{CHECK_COMMAND_LINE} {options}"));
        let output = check.env("QCTL_SSH_COMMAND", ssh).output().unwrap();
        let document = serde_json::from_slice(&output.stdout).unwrap();
        crate::schema::assert_schema_valid(&document);
        (document, output.status.code().unwrap())
    }
}

const AGENT_COMMAND: &str = r#""$0" disk check-agent"#;

fn check_answer_named<'a>(document: &'a Value, name: &str) -> &'a Value {
    let mut points = document["points"].as_array().unwrap().iter();
    &points.find(|point| point["name"] == name).unwrap()["answer"]
}

#[test]
fn two_hosts_prove_every_rule_in_one_run() {
    let world = World::new();
    let (document, _) = world.check_with(AGENT_COMMAND, "--second emu:q?nexus=b");
    let points = document["points"].as_array().unwrap().iter();
    for point in points.filter(|point| point["name"] != "fast-enough") {
        assert_eq!(point["answer"], "passed", "{point}");
    }
    let validation = &document["validation"];
    let writes = validation["writes"].as_array().unwrap().iter();
    let results: Vec<&Value> = writes.map(|write| &write["result"]).collect();
    assert_eq!(results, ["written", "refused"].repeat(3));
    assert_eq!(validation["takeovers"].as_array().unwrap().len(), 2);
    assert_eq!(document["types_tried"], serde_json::json!(["we", "we-ro"]));
    assert_eq!(world.state("q"), "none:");
    assert!(!world.has_aptpl("q"), "APTPL is as before");
}

#[test]
fn a_write_that_gets_through_makes_the_disk_unfit() {
    let world = World::new();
    let agent = format!(r#"{AGENT_COMMAND} --fault "WRITE: lie""#);
    let (document, code) = world.check_with(&agent, "--second emu:q?nexus=b");
    assert_eq!(
        (check_answer_named(&document, "paths-refused"), code),
        (&"failed".into(), 36)
    );
    assert_eq!(world.state("q"), "none:");
}

#[test]
fn a_clone_with_the_same_wwid_is_found_out_before_any_write() {
    let world = World::with_disk();
    for file in std::fs::read_dir(world.directory()).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let bytes = std::fs::read(world.directory().join(&name)).unwrap();
        world.write(&name.replacen('q', "clone", 1), &bytes);
    }
    let (document, code) = world.check_with(AGENT_COMMAND, "--second emu:clone?nexus=b");
    assert_eq!(
        (check_answer_named(&document, "same-disk"), code),
        (&"failed".into(), 36)
    );
    assert_eq!(document["validation"]["writes"], serde_json::json!([]));
    assert_eq!(
        check_answer_named(&document, "stranger-refused"),
        "not-proven"
    );
}

#[test]
fn unusable_second_host_gives_an_error_instead_of_a_verdict() {
    let world = World::after_commands(&["disk pr register emu:other?nexus=b --key 0xb"]);
    let one_line_at_a_time = r#"for i in 1 2 3; do read -r line; echo "$line"; done"#;
    let cut_off = format!("{one_line_at_a_time} | {AGENT_COMMAND}");
    for (agent, options, code, reason) in [
        ("exit 127", "", 35, "cannot run the second side"),
        (
            AGENT_COMMAND,
            "--second emu:other?nexus=b",
            105,
            "not the same disk",
        ),
        (AGENT_COMMAND, "", 1, "the same initiator"),
        (&cut_off, "--second emu:q?nexus=b", 35, "was lost"),
    ] {
        let (document, exit) = world.check_with(agent, options);
        assert_eq!(exit, code, "{document:#}");
        assert!(document["error"]["message"].to_string().contains(reason));
        assert_eq!(world.state("q"), "none:", "{reason}");
    }
}

#[test]
fn an_interrupted_check_does_not_end_with_0() {
    let world = World::new();
    // Interrupt the check on its second request, which it sends during the trial. The check is the
    // shell's parent process.
    let relay = r#"n=0; while read -r line; do n=$((n+1)); [ $n = 2 ] && kill -INT $PPID; printf "%s\n" "$line"; done"#;
    let (document, code) = world.check_with(
        &format!("{relay} | {AGENT_COMMAND}"),
        "--second emu:q?nexus=b",
    );
    assert_eq!(code, 11, "{document:#}");
    assert_eq!(world.state("q"), "none:");
}

#[test]
fn takeovers_do_without_preempt_and_abort_if_the_disk_rejects_it() {
    let agent = r#""$0" --fault "ABORT: sense 05/24/00" disk check-agent"#;
    let (document, _) = World::new().check_with(agent, "--second emu:q?nexus=b");
    assert_eq!(check_answer_named(&document, "takeover"), "passed");
    assert_eq!(document["validation"]["abort"], false);
}
