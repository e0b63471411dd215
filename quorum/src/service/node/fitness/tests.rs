use super::files::Files;
use super::{Fitness, parts};
use crate::kinds::Place;
use crate::kinds::address::Changes;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use nix::sched::{CloneFlags, unshare};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::views::Views;
use std::fs::{create_dir, remove_dir_all, write};
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::channel;
use std::time::Duration;

/// Timeout that only a stalled machine exceeds. A full check runs once a minute anyway.
const PATIENCE: Duration = Duration::from_secs(30);

/// An interval longer than any test, so that no periodic check runs and only a kernel event can
/// make a node fit.
const NEVER: Duration = Duration::from_hours(1);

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
fn a_disk_that_the_group_itself_activates_is_expected_on_no_other_node() {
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
        let parts = parts("alpha", "b", &views(&entries));
        let disk = parts.into_iter().find(|part| part.place.resource == "disk");
        disk.unwrap().fits()
    };
    assert_eq!(with("volume"), Ok(()));
    let why = with("address").unwrap_err().0;
    assert!(why.contains("does not see /dev/no-such/volume"), "{why}");
}

fn folder(name: &str) -> PathBuf {
    let folder = std::env::temp_dir().join(format!("quorum-{name}-{}", std::process::id()));
    create_dir(&folder).unwrap();
    folder
}

#[test]
fn a_file_that_appears_is_reported_by_the_kernel() {
    let folder = folder("appears");
    let program = folder.join("later/program");
    let (to, told) = channel();
    let files = Files::watch(move || to.send(()).is_ok()).unwrap();
    let place = Place {
        kind: "program".into(),
        parameters: [("command".into(), program.display().to_string())].into(),
        ..Place::default()
    };
    // The program's directory does not exist yet.
    files.look_for([&place].into_iter());
    create_dir(folder.join("later")).unwrap();
    told.recv_timeout(PATIENCE).unwrap();
    files.look_for([&place].into_iter());
    while told.try_recv().is_ok() {}
    write(&program, "").unwrap();
    told.recv_timeout(PATIENCE).unwrap();
    remove_dir_all(folder).unwrap();
}

#[test]
fn a_node_is_fit_again_when_its_link_is_back() {
    // The namespace applies only to this thread and the threads that it starts.
    let test = std::thread::spawn(|| {
        unshare(CloneFlags::CLONE_NEWNET)?;
        let ip = |args: &str| {
            let status = Command::new("ip").args(args.split(' ')).status();
            assert!(status.unwrap().success(), "ip {args}");
        };
        ip("link add near type veth peer name far");
        ip("address add 192.0.2.1/24 dev near");
        ip("link set near up");
        let (to, told) = channel();
        let mut fitness = Fitness::with_interval(NEVER, move |unfit| drop(to.send(unfit))).unwrap();
        let address = "groups/web/resources/ip/parameters/address";
        let groups = views(&[
            ("groups/web/resources/ip/kind", "address".into()),
            (address, "192.0.2.9/24".into()),
        ]);
        fitness.know("alpha", "a", &groups);
        let unfit = told.recv_timeout(PATIENCE).unwrap();
        assert!(unfit["web"].contains("near has no link"), "{unfit:?}");
        let changes = Changes::listen().unwrap();
        ip("link set far up");
        assert!(changes.wait(PATIENCE));
        // The kernel reports the link of `near` in a later message.
        let has_link = |one: InterfaceAddress| {
            one.interface_name == "near" && one.flags.contains(InterfaceFlags::IFF_RUNNING)
        };
        while !getifaddrs().unwrap().any(has_link) {
            assert!(changes.wait(PATIENCE));
        }
        fitness.of_networks()();
        assert!(told.recv_timeout(PATIENCE).unwrap().is_empty());
        nix::Result::Ok(())
    });
    if let Err(why) = test.join().unwrap() {
        test_support::skip(&format!("it needs root for a network namespace: {why}"));
    }
}

#[test]
fn a_node_is_fit_as_soon_as_what_was_missing_is_there() {
    let folder = folder("fit");
    let program = folder.join("type");
    let command = program.display().to_string();
    let (to, told) = channel();
    let mut fitness = Fitness::with_interval(NEVER, move |unfit| drop(to.send(unfit))).unwrap();
    let groups = views(&[
        ("groups/web/resources/site/kind", "program".into()),
        (
            "groups/web/resources/site/parameters/command",
            command.as_str().into(),
        ),
    ]);
    fitness.know("alpha", "a", &groups);
    let unfit = told.recv_timeout(PATIENCE).unwrap();
    assert!(unfit["web"].starts_with("site: "), "{unfit:?}");
    // The script reports that it does not know the action, so any parameter is accepted.
    let ready = folder.join("ready");
    test_support::write_script(&ready, "#!/bin/sh\nexit 3\n");
    std::fs::rename(ready, program).unwrap();
    assert!(told.recv_timeout(PATIENCE).unwrap().is_empty());
    remove_dir_all(folder).unwrap();
}
