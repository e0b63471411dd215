//! The text form of events, and alerts that are posted to a URL.

use crate::world::{World, until};
use std::os::unix::fs::PermissionsExt;

#[test]
fn events_print_in_local_time_and_can_be_filtered() {
    let world = World::cluster(&["a"]);
    let user = nix::unistd::User::from_uid(nix::unistd::getuid());
    let user = user.unwrap().unwrap().name;
    for line in [
        "group create web --failback 'Sat 22-5' -- sleep 1000",
        "group stop web --reason 'new \"disk\"'",
        "node pause a",
    ] {
        world.run_line("a", line).done();
    }
    let days = "config get groups/web/failback_days";
    assert_eq!(world.text("a", days), "Sat\n");
    world.run_line("a", "group set web failback=1-2").done();
    assert_eq!(world.run_line("a", days).code, 105);

    let all = world.text("a", "events web");
    let line = |sentence: &str| {
        let found = all
            .lines()
            .find(|line| line.ends_with(&format!("  {user}{sentence}")));
        found.unwrap_or_else(|| panic!("{sentence}: {all}"))
    };
    line("@a created web");
    let stopped = line("@a stopped web: new \"disk\"");
    assert!(!all.contains("paused"), "{all}");
    let time = stopped.split(' ').next().unwrap();
    assert!(time.ends_with("+05:45"), "{time}");
    let since = world.text("a", &format!("events --since {time}"));
    assert!(
        since.contains(stopped) && !since.contains("created"),
        "{since}"
    );

    let last: Vec<&str> = all.lines().skip(all.lines().count() - 2).collect();
    assert_eq!(world.text("a", "events web -n 2"), last.join("\n") + "\n");
    let mut followed = world.watch("a", &["events", "web", "-n", "1", "-f"]);
    let event = followed.next();
    assert!(
        event["text"]
            .as_str()
            .unwrap()
            .contains("failback=01:00-02:00")
    );
    assert!(event["time"].as_str().unwrap().ends_with('Z'));
    world.run_line("a", "group delete web --yes").done();
    assert_eq!(followed.next()["text"], format!("{user}@a deleted web"));
}

/// Adds an alert for failed groups that runs a shell script.
fn add_program_alert(world: &World, name: &str, script: &str) {
    let file = world.file(name);
    std::fs::write(&file, format!("#!/bin/sh\n{script}\n")).unwrap();
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o755)).unwrap();
    let set = format!(
        "alert set {name} program={} events=group-failed",
        file.display()
    );
    world.run_line("a", &set).done();
}

#[test]
fn programs_that_hang_or_fail_delay_no_other_delivery() {
    let world = World::cluster(&["a"]);
    add_program_alert(
        &world,
        "hangs",
        "echo $QCTL_OF >>$0.log; while [ -e $0 ]; do sleep 0.2; done",
    );
    // This program needs the other one to be running, and rejects the events of one group.
    add_program_alert(
        &world,
        "fails",
        "while [ -e $0 ] && [ ! -e ${0%/*}/hangs.log ]; do sleep 0.2; done\n\
         echo $QCTL_OF $QCTL_NODE >>$0.log; [ $QCTL_OF != db ]",
    );
    let wait_for_line = |line: &str| {
        until(line, || {
            let log = std::fs::read_to_string(world.file("fails.log")).ok()?;
            log.contains(line).then_some(())
        });
    };
    let fail = |group: &str| {
        world
            .run_line("a", &format!("group create {group} -- sh -c 'exit 69'"))
            .created_a_failing_group();
    };
    fail("db");
    world.wait_for_event("a", "exit status: 1. Event");
    world.run_line("a", "node set a name=renamed").done();
    fail("web");
    wait_for_line("web renamed");
    wait_for_line("db renamed");

    // A newer event about the same group ends the retries of the older one.
    let _started = world.run_line("a", "group start db");
    world.wait_for_event("a", "for fails was dropped");
}

#[test]
fn program_without_a_filter_gets_a_note_about_planned_events() {
    let world = World::cluster(&["a"]);
    for (setting, has_note) in [("program=/bin/true", true), ("events=node", false)] {
        let mut command = world.text_command("a", &format!("alert set mail {setting}"));
        let notes = String::from_utf8(command.output().unwrap().stderr).unwrap();
        assert_eq!(notes.contains("events=urgent"), has_note, "{notes}");
    }
}
