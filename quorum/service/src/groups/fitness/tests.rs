use super::files::FileWatcher;
use super::plain_programs::LOOKUPS_MAX;
use super::{Fitness, candidates};
use crate::base::evidence::Probes;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use nix::sched::{CloneFlags, unshare};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::views::Views;
use quorum_resources::kinds::Place;
use quorum_resources::kinds::address::Changes;
use std::fs::{create_dir, write};
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::channel;
use std::time::Duration;
use test_support::Scratch;

/// Timeout that only a stalled machine exceeds. A full check runs once a minute anyway.
const TIMEOUT: Duration = Duration::from_secs(30);

/// An interval longer than any test, which disables periodic checks. Only a kernel event can then
/// reveal that a node is able to run a group.
const ENDLESS_INTERVAL: Duration = Duration::from_hours(1);

fn views(entries: &[(&str, Value)]) -> Views {
    let set = |(key, value): &(&str, Value)| Effect::Set(key.parse().unwrap(), value.clone());
    let effects: Vec<Effect> = entries.iter().map(set).collect();
    Views::of(&Database::new().with(&effects))
}

fn needs(names: &[&str]) -> Value {
    let names = names.iter().map(|name| (*name).to_owned());
    names.collect::<Vec<_>>().into()
}

/// A logical volume exists only on the node that has activated it.
#[test]
fn disk_activated_by_its_group_is_not_required_on_other_nodes() {
    let disk = "groups/db/resources/disk/parameters";
    let resource =
        |name: &str, kind: &str| (format!("groups/db/resources/{name}/kind"), kind.into());
    let with = |needed: &str| {
        let kinds = [
            resource("disk", "filesystem"),
            resource("volume", "ocf:heartbeat:LVM-activate"),
            resource("address", "address"),
        ];
        let mut entries: Vec<(String, Value)> = kinds.into();
        entries.extend([
            (format!("{disk}/disk"), "/dev/no-such/volume".into()),
            (format!("{disk}/at"), "/srv/db".into()),
            (
                "groups/db/resources/address/parameters/address".into(),
                "192.0.2.9/24".into(),
            ),
            ("groups/db/resources/disk/needs".into(), needs(&[needed])),
        ]);
        let entries: Vec<(&str, Value)> = entries
            .iter()
            .map(|(key, value)| (key.as_str(), value.clone()))
            .collect();
        let parts = candidates("alpha", "b", &views(&entries));
        let disk = parts.into_iter().find(|part| part.place.resource == "disk");
        disk.unwrap().check_prerequisites()
    };
    assert_eq!(with("volume"), Ok(()));
    let why = with("address").unwrap_err().0;
    assert!(why.contains("/dev/no-such/volume does not exist"), "{why}");
}

#[test]
fn command_needs_its_user_and_all_paths_outside_the_groups_disk() {
    let fits = |name: &str, value: &str| {
        let views = views(&[
            ("groups/job/resources/disk/kind", "filesystem".into()),
            ("groups/job/resources/disk/parameters/at", "/no/disk".into()),
            ("groups/job/resources/main/kind", "command".into()),
            ("groups/job/resources/main/needs", needs(&["disk"])),
            (
                &format!("groups/job/resources/main/parameters/{name}"),
                value.into(),
            ),
        ]);
        let command = candidates("alpha", "b", &views).pop().unwrap();
        command.check_prerequisites().is_ok()
    };
    for name in ["env_file", "directory"] {
        assert!(fits(name, "/no/disk/job") && !fits(name, "/no/disk2/job"));
    }
    assert!(fits("user", "root") && !fits("user", "no-such-user"));
}

#[test]
fn plain_programs_are_looked_up_within_a_limit_and_may_be_missing() {
    let mut entries = Vec::new();
    for index in 0..=LOOKUPS_MAX {
        let key = format!("groups/g{index}/resources/main");
        entries.push((format!("{key}/kind"), "command"));
        entries.push((format!("{key}/parameters/command"), "/no/such/app -v"));
    }
    let entries = entries
        .iter()
        .map(|(key, value)| (key.as_str(), Value::from(*value)));
    let found = candidates("alpha", "b", &views(&Vec::from_iter(entries)));
    assert_eq!(found.len(), LOOKUPS_MAX);
    assert_eq!(found[0].plain_program, Some(PathBuf::from("/no/such/app")));
    assert_eq!(found[0].check_prerequisites(), Ok(()));
}

#[test]
fn a_file_that_appears_is_reported_by_the_kernel() {
    let dir = Scratch::dir();
    let program = dir.join("later/program");
    let (to, reports) = channel();
    let files = FileWatcher::watch(move || to.send(()).is_ok()).unwrap();
    let mut place = Place::default();
    place.kind = "program".into();
    place.parameters = [("command".into(), program.display().to_string())].into();

    // The program's directory does not exist yet.
    files.add_watches(&place);
    create_dir(dir.join("later")).unwrap();
    reports.recv_timeout(TIMEOUT).unwrap();
    files.add_watches(&place);
    while reports.try_recv().is_ok() {}
    write(&program, "").unwrap();
    reports.recv_timeout(TIMEOUT).unwrap();
}

#[test]
fn a_node_is_fit_again_when_its_link_is_back() {
    // The network namespace applies only to this thread and the threads that it starts.
    let test = std::thread::spawn(|| {
        unshare(CloneFlags::CLONE_NEWNET)?;
        let ip = |args: &str| {
            let status = Command::new("ip").args(args.split(' ')).status();
            assert!(status.unwrap().success(), "ip {args}");
        };
        ip("link add near type veth peer name far");
        ip("address add 192.0.2.1/24 dev near");
        ip("link set near up");
        let (to, reports) = channel();
        let mut fitness =
            Fitness::with_interval(&Probes::default(), ENDLESS_INTERVAL, move |found| {
                drop(to.send(found.unfit));
            })
            .unwrap();
        let address = "groups/web/resources/ip/parameters/address";
        let groups = views(&[
            ("groups/web/resources/ip/kind", "address".into()),
            (address, "192.0.2.9/24".into()),
        ]);
        fitness.update_groups("alpha", "a", &groups);
        let unfit = reports.recv_timeout(TIMEOUT).unwrap();
        assert!(unfit["web"].contains("near has no link"), "{unfit:?}");
        let changes = Changes::listen().unwrap();
        ip("link set far up");
        assert!(changes.wait(TIMEOUT));
        // The kernel reports the link of `near` in a later message.
        let has_link = |one: InterfaceAddress| {
            one.interface_name == "near" && one.flags.contains(InterfaceFlags::IFF_RUNNING)
        };
        while !getifaddrs().unwrap().any(has_link) {
            assert!(changes.wait(TIMEOUT));
        }
        fitness.network_change_callback()();
        assert!(reports.recv_timeout(TIMEOUT).unwrap().is_empty());
        nix::Result::Ok(())
    });
    if let Err(why) = test.join().unwrap() {
        test_support::skip(&format!("it needs root for a network namespace: {why}"));
    }
}

#[test]
fn node_is_fit_as_soon_as_a_missing_program_appears() {
    let dir = Scratch::dir();
    let program = dir.join("type");
    let command = program.display().to_string();
    let (to, reports) = channel();
    let mut fitness = Fitness::with_interval(&Probes::default(), ENDLESS_INTERVAL, move |found| {
        drop(to.send(found.unfit));
    })
    .unwrap();
    let groups = views(&[
        ("groups/web/resources/site/kind", "program".into()),
        (
            "groups/web/resources/site/parameters/command",
            command.as_str().into(),
        ),
    ]);
    fitness.update_groups("alpha", "a", &groups);
    let unfit = reports.recv_timeout(TIMEOUT).unwrap();
    assert!(unfit["web"].starts_with("site: "), "{unfit:?}");
    // The script does not implement the `describe` action, so any parameter is accepted.
    let ready = dir.join("ready");
    test_support::write_script(&ready, "#!/bin/sh\nexit 3\n");
    std::fs::rename(ready, program).unwrap();
    assert!(reports.recv_timeout(TIMEOUT).unwrap().is_empty());
}
