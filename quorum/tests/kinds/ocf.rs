//! Tests of OCF agents, as a worker and a monitor use them.

use super::address::{addresses, client};
use super::namespace::{run_in_namespace, run_on_host};
use super::{TestDir, error_of, ignore_progress, place, refusal};
use quorum_resources::kinds::{Kind, Place, ocf};
use std::path::Path;
use test_support::wait_until;

/// An agent that records its actions and environment, and evaluates its parameter `does`.
const AGENT: &str = r#"#!/bin/sh
notes=$OCF_RESKEY_notes
case $1 in
meta-data)
    cat <<END
<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="Thing"><version>1.0</version><shortdesc lang="en">A thing</shortdesc>
<parameters>
<parameter name="notes" required="1"><shortdesc lang="en">A folder</shortdesc><content type="string"/></parameter>
<parameter name="does"><shortdesc lang="en">What it does</shortdesc><content type="string"/></parameter>
</parameters>
<actions><action name="start" timeout="90s"/><action name="stop" timeout="1min"/></actions></resource-agent>
END
    exit 0 ;;
esac
env | sort > "$notes/environment-$1"
echo "$1" >> "$notes/actions"
eval "$OCF_RESKEY_does"
case $1 in
start) echo slave > "$notes/state" ;;
promote) echo master > "$notes/state" ;;
demote) echo slave > "$notes/state" ;;
stop) rm -f "$notes/state" ;;
monitor)
    case $(cat "$notes/state" 2>/dev/null) in
    slave) exit 0 ;;
    master) exit 8 ;;
    *) exit 7 ;;
    esac ;;
*) exit 3 ;;
esac
"#;

fn ocf_resource(dir: &TestDir, more: &[(&str, &str)]) -> Box<dyn Kind> {
    dir.write_script("ocf/resource.d/tests/Thing", AGENT);
    let notes = dir.path().display().to_string();
    let parameters = [&[("notes", notes.as_str())], more].concat();
    agent_in(dir, place("ocf:tests:Thing", &parameters))
}

fn agent_in(dir: &TestDir, place: Place) -> Box<dyn Kind> {
    ocf::new_with_agent_root(&dir.path().join("ocf"), place).unwrap()
}

#[test]
fn invalid_agent_names_and_parameters_are_refused_up_front() {
    let refused = |kind, parameters: &[_]| refusal(ocf::new(place(kind, parameters)));
    assert!(refused("ocf:nginx", &[]).contains("ocf:heartbeat:nginx"));
    assert!(refused("ocf:heartbeat:../../x", &[]).contains("invalid agent name"));
    assert!(refused("ocf:heartbeat:Dummy", &[("a b", "")]).contains("\"a b\""));
    assert!(refused("ocf:heartbeat:Dummy", &[("start-timeout", "soon")]).contains("90s"));
    assert!(refused("ocf:heartbeat:Dummy", &[("promotable", "perhaps")]).contains("true or false"));
}

#[test]
fn agent_gets_the_same_environment_as_under_pacemaker() {
    let dir = TestDir::new();
    let mut thing = ocf_resource(&dir, &[("stop-timeout", "5min")]);
    assert!(error_of(thing.check(false)).contains("monitor: the resource is not running"));
    thing.start(&mut ignore_progress).unwrap();
    thing.check(true).unwrap();
    let assert_env = |action: &str, line: &str| {
        let environment = dir.read(&format!("environment-{action}"));
        assert!(
            environment.lines().any(|known| known == line),
            "{line} is not in\n{environment}"
        );
    };
    assert_env("start", "OCF_RESOURCE_INSTANCE=web.thing");
    assert_env("start", "OCF_RESOURCE_TYPE=Thing");
    assert_env("start", "OCF_RESOURCE_PROVIDER=tests");
    assert_env("start", "OCF_RESKEY_CRM_meta_timeout=90000");
    assert_env("start", "QCTL_GROUP=web");
    assert_env("monitor", "OCF_RESKEY_CRM_meta_interval=10000");
    thing.stop(&mut ignore_progress).unwrap();
    thing.stop(&mut ignore_progress).unwrap();
    assert_env("stop", "OCF_RESKEY_CRM_meta_timeout=300000");
    thing.clear().unwrap();
}

#[test]
fn promotable_agent_is_promoted_and_demoted() {
    let dir = TestDir::new();
    let mut thing = ocf_resource(&dir, &[("promotable", "true")]);
    thing.start(&mut ignore_progress).unwrap();
    thing.check(false).unwrap();
    run_on_host(&format!("echo slave > {}/state", dir.path().display()));
    assert!(error_of(thing.check(false)).contains("no longer promoted"));
    thing.stop(&mut ignore_progress).unwrap();
    let actions = dir.read("actions");
    let actions: Vec<&str> = actions
        .lines()
        .filter(|action| *action != "monitor")
        .collect();
    assert_eq!(actions, ["start", "promote", "demote", "stop"]);
}

#[test]
fn agent_is_stopped_even_if_its_demotion_hangs() {
    let dir = TestDir::new();
    let hangs = [
        ("promotable", "true"),
        ("demote-timeout", "3s"),
        ("does", "if [ $1 = demote ]; then sleep 600; fi"),
    ];
    let mut thing = ocf_resource(&dir, &hangs);
    thing.start(&mut ignore_progress).unwrap();
    thing.stop(&mut ignore_progress).unwrap();
    assert!(dir.read("actions").ends_with("demote\nstop\n"));
}

#[test]
fn an_agent_that_fails_says_why() {
    let dir = TestDir::new();
    let fails = [("does", "echo 'ocf-exit-reason:no licence' >&2; exit 5")];
    let mut unlicensed = ocf_resource(&dir, &fails);
    let why = error_of(unlicensed.start(&mut ignore_progress));
    assert!(
        why.contains("not installed on this node") && why.ends_with("no licence"),
        "{why}"
    );
    assert!(unlicensed.cannot_run_here());

    // The agent's children keep its output pipes open, and must be killed with it.
    let hangs = [("does", "sleep 600 & wait"), ("start-timeout", "300ms")];
    let why = error_of(ocf_resource(&dir, &hangs).start(&mut ignore_progress));
    assert!(why.contains("longer than 0.3 s and was killed"), "{why}");

    let why = error_of(ocf_resource(&dir, &[("dose", "x")]).start(&mut ignore_progress));
    assert!(
        why.contains("unknown parameter \"dose\"") && why.contains("does (What it does)"),
        "{why}"
    );
}

#[test]
fn an_agent_that_was_not_asked_to_start_is_not_asked_to_stop() {
    let dir = TestDir::new();
    let odd = || ocf_resource(&dir, &[("dose", "x")]);
    error_of(odd().start(&mut ignore_progress));
    odd().silence().unwrap();
    odd().clear().unwrap();
    assert_eq!(dir.read("actions"), "");
}

#[test]
fn daemon_started_by_an_agent_can_keep_writing_output() {
    let dir = TestDir::new();
    let path = dir.path().display();
    let does = format!(
        "test $1 = start && {{ (for n in $(seq 20000); do echo 'many words that nobody reads'; done; touch {path}/written) & }}"
    );
    ocf_resource(&dir, &[("does", &does)])
        .start(&mut ignore_progress)
        .unwrap();
    wait_until("it has written everything", || {
        dir.path().join("written").exists()
    });
}

#[test]
fn missing_agent_fails_to_start_and_needs_no_cleanup() {
    let dir = TestDir::new();
    let mut missing = agent_in(&dir, place("ocf:tests:Missing", &[]));
    let why = error_of(missing.start(&mut ignore_progress));
    assert!(
        why.contains("agent tests:Missing is not installed") && why.contains("resource-agents"),
        "{why}"
    );
    assert!(missing.cannot_run_here());
    missing.clear().unwrap();
}

#[test]
fn agent_address_is_hidden_while_its_group_is_frozen() {
    let test = "ocf::agent_address_is_hidden_while_its_group_is_frozen";
    if !Path::new("/usr/lib/ocf/resource.d/heartbeat/IPaddr2").exists() {
        return test_support::skip("it needs the package resource-agents");
    }
    run_in_namespace(test, || {
        let _client = client();
        let parameters = [
            ("ip", "192.0.2.50"),
            ("cidr_netmask", "24"),
            ("nic", "client0"),
        ];
        let mut resource = ocf::new(place("ocf:heartbeat:IPaddr2", &parameters)).unwrap();
        let mut in_monitor = ocf::new(place("ocf:heartbeat:IPaddr2", &parameters)).unwrap();
        resource.start(&mut ignore_progress).unwrap();
        // Add a secondary address, which the kernel would remove together with the primary one.
        run_on_host("echo 0 >/proc/sys/net/ipv4/conf/client0/promote_secondaries");
        run_on_host("ip address add 192.0.2.60/24 dev client0");
        in_monitor.silence().unwrap();
        in_monitor.silence().unwrap();
        assert!(!addresses().contains("192.0.2.50"));
        assert!(addresses().contains("192.0.2.60"));
        in_monitor.restore().unwrap();
        assert!(addresses().contains("192.0.2.50/24"));
        resource.check(true).unwrap();
        resource.stop(&mut ignore_progress).unwrap();
    });
}
