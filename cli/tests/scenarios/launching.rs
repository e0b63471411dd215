//! The user, the environment file and the directory of a command.

use crate::fixtures::launching::wait_for_reason;
use crate::world::{World, until};
use nix::unistd::{User, geteuid};
use std::fs;
use std::os::unix::fs::PermissionsExt;

#[test]
fn missing_prerequisites_show_before_a_failover_and_reveal_no_secret() {
    let world = World::cluster(&["a", "b"]);
    world.create_workload("a", "job").done();
    let set = |setting: &str| world.run("a", &["resource", "set", "job.service", setting]);
    set("user=no-such-user").refused(107, "the user no-such-user does not exist");
    set("user=app:app").refused(1, "without a group");
    set("directory=srv").refused(1, "must be an absolute path");
    set("directory=/no/such").refused(107, "the directory /no/such does not exist");
    set("env_file=/no/such").refused(107, "cannot read /no/such");
    world
        .run_line("a", "group create web --user app --service web")
        .refused(1, "only to a command");

    let file = world.file("job.env");
    // Replace the file, because writes in place are not watched in /dev/shm.
    let save = |text: &str| {
        fs::write(world.file("new"), text).unwrap();
        fs::rename(world.file("new"), &file).unwrap();
    };
    save("PASSWORD=hunter2\n");
    let first = world.wait_for_active_instance("job");
    set(&format!("env_file={}", file.display())).done();
    let instance = until("a restart", || {
        Some(world.wait_for_active_instance("job")).filter(|one| *one != first)
    });
    save("PASSWORD=\nhunter2\n");
    wait_for_reason(&world, "job.env, line 2: expected NAME=VALUE");
    until("a problem", || {
        (world.run_line("a", "status").code == 36).then_some(())
    });
    assert_eq!(world.wait_for_active_instance("job"), instance);
    for line in ["status", "why job", "events", "config list"] {
        assert!(!world.text("a", line).contains("hunter2"), "{line}");
    }
    save("PASSWORD=hunter2\n");
    world.until_healthy("a");
}

#[test]
fn missing_permissions_show_before_a_failover() {
    if !geteuid().is_root() || User::from_name("nobody").unwrap().is_none() {
        return test_support::skip("it needs root and the user nobody");
    }
    let world = World::cluster(&["a", "b"]);
    let (script, directory) = (world.file("script"), world.file("job"));
    fs::write(&script, "#!/bin/sh\n").unwrap();
    fs::set_permissions(&script, PermissionsExt::from_mode(0o711)).unwrap();
    // A new directory is noticed at once, but a new mode only within a minute.
    let replace_directory = |mode| {
        let new = world.file("new");
        fs::create_dir(&new).unwrap();
        fs::set_permissions(&new, PermissionsExt::from_mode(mode)).unwrap();
        fs::rename(new, &directory).unwrap();
    };
    let run = |line: &str| world.run_line("a", line);
    replace_directory(0o755);
    run(&format!(
        "group create job --user nobody --directory {directory:?} -- sleep 1000"
    ))
    .done();
    run(&format!("resource set job.service command={script:?}"))
        .refused(107, "the user nobody cannot run");
    run("resource set job.service command=/etc/passwd").refused(107, "not executable");

    replace_directory(0o700);
    wait_for_reason(&world, "the user nobody cannot enter");
    until("a problem", || (run("status").code == 36).then_some(()));
    replace_directory(0o755);
    until("health", || (run("status").code == 0).then_some(()));
}
