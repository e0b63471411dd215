//! Secrets: copying among nodes, and delivery to resources.

use crate::fixtures::secrets::{files_with, set, wait_for_only_value};
use crate::world::{World, until};
use nix::unistd::{User, geteuid};
use serde_json::json;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

fn wait_for_text(world: &World, host: &str, line: &str, words: &str) {
    until(words, || {
        world.text(host, line).contains(words).then_some(())
    });
}

fn wait_for_contents(file: &Path, contents: &str) {
    until(contents, || {
        (fs::read_to_string(file).ok()? == contents).then_some(())
    });
}

#[test]
fn nodes_that_were_off_restored_or_new_get_the_current_value() {
    let world = World::cluster(&["a", "b"]);
    set(&world, "b", "db", "hunter-1").done();
    assert_eq!(
        set(&world, "b", "db", "\u{feff}hunter-1\r").done()["changed"],
        false
    );
    let old_file = wait_for_only_value(&world, "b", "hunter-1");
    assert_eq!(
        old_file.metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );
    world.until_stored("b");
    world.kill_host("b");
    let backup =
        [old_file, world.file("b/state/database")].map(|file| (fs::read(&file).unwrap(), file));

    let remarks = set(&world, "a", "db", "hunter-2").done()["remarks"].to_string();
    assert!(
        remarks.contains("b does not have the value yet"),
        "{remarks}"
    );
    let _returned = world.serve("b");
    let new_file = wait_for_only_value(&world, "b", "hunter-2");

    world.kill_host("b");
    // Restore the backup, and also put the old value under the current version's name.
    fs::write(new_file, &backup[0].0).unwrap();
    for (bytes, file) in backup {
        fs::write(file, bytes).unwrap();
    }
    let _restored = world.serve("b");
    world.join("c", "c", &world.invite("a", &[])).done();
    for host in ["a", "b", "c"] {
        wait_for_only_value(&world, host, "hunter-2");
        wait_for_text(&world, host, "secret list", "db  on a, b, c; unused");
    }

    world.run_line("c", "secret remove db").done();
    world.wait_for_event("c", "removed secret db");
    until("all copies to be deleted", || {
        files_with(&world.file(""), "hunter-")
            .is_empty()
            .then_some(())
    });
}

#[test]
fn node_without_a_secret_is_reported_and_is_no_failover_target() {
    let world = World::cluster(&["a", "b"]);
    let obstacle = world.file("b/etc/secrets");
    fs::write(&obstacle, "").unwrap();
    let failed = set(&world, "b", "db", "hunter-0");
    assert!(
        failed.document["error"]["message"]
            .to_string()
            .contains("cannot store"),
        "{failed:?}"
    );
    set(&world, "a", "db", "hunter-1").done();
    let seen = world.file("seen");
    let script = format!("echo $QCTL_NODE $PW >{seen:?}; exec sleep 1000");
    world
        .run_line(
            "a",
            &format!("group create job --prefer a --secret PW=db -- sh -c '{script}'"),
        )
        .done();
    wait_for_contents(&seen, "a hunter-1\n");
    wait_for_text(&world, "a", "status", "the secret db is missing on b");
    wait_for_text(&world, "a", "status", "job has no failover target");
    wait_for_text(&world, "a", "why job", "the secret db is missing");
    world.wait_for_event("b", "cannot store the secret db");

    world.kill_host("a");
    wait_for_text(&world, "b", "status", "no online node has the secret db");
    fs::remove_file(obstacle).unwrap();
    set(&world, "b", "db", "hunter-2").done();
    wait_for_contents(&seen, "b hunter-2\n");
}

#[test]
fn command_and_its_check_get_secrets_as_their_user() {
    if User::from_name("nobody").unwrap().is_none() || !geteuid().is_root() {
        return test_support::skip("it needs root and the user nobody");
    }
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run_line("a", line);
    set(&world, "a", "db", " hunter-1 '$x").done();
    set(&world, "a", "key", "hunter-a\nb").done();
    let seen = world.file("seen");
    fs::write(&seen, "").unwrap();
    fs::set_permissions(&seen, PermissionsExt::from_mode(0o666)).unwrap();
    run(&format!(
        "group create job --user nobody --secret PW=db --secret key --check 'printenv PW' \
         -- sh -c '(printenv PW; cat $QCTL_SECRETS/key) >{seen:?}; exec sleep 1000'"
    ))
    .done();
    wait_for_contents(&seen, " hunter-1 '$x\nhunter-a\nb\n");
    assert_eq!(
        run("secret list").done()["secrets"][0]["used_by"],
        json!(["job.service"])
    );
    run("secret remove db").refused(107, "used by job.service");

    let remarks = set(&world, "a", "db", "hunter-2").done()["remarks"].to_string();
    assert!(remarks.contains("qctl group restart job"), "{remarks}");
    run("group restart job").done();
    wait_for_contents(&seen, "hunter-2\nhunter-a\nb\n");

    let (file, export) = (world.file("cluster.toml"), world.text("a", "config export"));
    fs::write(&file, export.replace(r#"["PW=db", "key"]"#, r#"["PW=db"]"#)).unwrap();
    run(&format!("config apply {file:?} --yes")).done();
    wait_for_contents(&seen, "hunter-2\n");

    run("group stop job").done();
    until("the files to be removed", || {
        (!world.file("a/run/secrets/job").exists()).then_some(())
    });
    run("cluster destroy --yes").done();
    until("the secrets to be deleted", || {
        files_with(&world.file("a"), "hunter-")
            .is_empty()
            .then_some(())
    });
}

#[test]
fn third_party_type_gets_secrets_until_it_has_stopped() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run_line("a", line);
    set(&world, "a", "db", "hunter-1").done();
    let program = world.file("thing");
    let script =
        r#"if [ $1 = describe ]; then echo '{"description": {}}'; else echo "$PW" >"$0.$1"; fi"#;
    fs::write(&program, script).unwrap();
    world.create_workload("a", "web").done();
    run(&format!(
        "resource add web.thing program 'command=/bin/sh {program:?}' use_secrets=PW=db"
    ))
    .done();
    wait_for_contents(&world.file("thing.start"), "hunter-1\n");
    run("resource remove web.thing").done();
    wait_for_contents(&world.file("thing.stop"), "hunter-1\n");
}

#[test]
fn invalid_input_is_refused_and_a_terminal_does_not_echo() {
    let world = World::cluster(&["a"]);
    set(&world, "a", "../db", "x").refused(1, "the name of the secret");
    set(&world, "a", "db", "").refused(1, "is empty");
    set(&world, "a", "db", "a\0b").refused(1, "zero byte");
    set(&world, "a", "db", &"x".repeat(70_000)).refused(1, "longer than");
    world
        .run_line("a", "group create job --secret db -- sleep 1000")
        .refused(105, "qctl secret set db");

    for (typed, is_accepted) in [("hunter-0\x03", false), ("hunter-1\n", true)] {
        let pty = nix::pty::openpty(None, None).unwrap();
        let mut command = world.text_command("a", "secret set db");
        command
            .stdin(pty.slave)
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut messages = BufReader::new(child.stderr.take().unwrap());
        messages.read_line(&mut String::new()).unwrap();
        let mut terminal = fs::File::from(pty.master);
        terminal.write_all(typed.as_bytes()).unwrap();
        assert_eq!(child.wait().unwrap().success(), is_accepted);
        // The first echo is that of a key pressed after the command has exited.
        terminal.write_all(b"!").unwrap();
        let mut echo = [0];
        terminal.read_exact(&mut echo).unwrap();
        assert_eq!(&echo, b"!");
    }
    wait_for_only_value(&world, "a", "\nhunter-1");
}

#[test]
fn secret_of_a_power_device_stays_readable_for_its_agent() {
    let world = World::cluster(&["a"]);
    set(&world, "a", "bmc-a", "hunter-1").done();
    let device = "[nodes.a]\npower = ['fence_not_installed password=secret:bmc-a']";
    let (file, export) = (world.file("cluster.toml"), world.text("a", "config export"));
    fs::write(&file, export.replace("[nodes.a]", device)).unwrap();
    world
        .run_line("a", &format!("config apply {file:?} --yes"))
        .done();
    for (value, words) in [
        ("a\nb", "line break"),
        ("a ", "blanks"),
        ("\"a\"", "quotes"),
    ] {
        set(&world, "a", "bmc-a", value).refused(1, words);
        set(&world, "a", "bmc", value).done();
    }
    world
        .run_line("a", "secret remove bmc-a")
        .refused(107, "a power device of a");
}

#[test]
fn secrets_survive_a_recovery() {
    let world = World::cluster(&["a"]);
    set(&world, "a", "db", "hunter-1").done();
    world.until_stored("a");
    world.kill_host("a");
    let new = world.serve_another_disk("new");
    world
        .run("a", &["cluster", "recover", "--disk", &new.disk, "--yes"])
        .done();
    wait_for_text(&world, "a", "secret list", "db  on a;");
}

#[test]
fn edited_or_deleted_file_is_restored_while_the_service_runs() {
    let world = World::cluster(&["a"]);
    set(&world, "a", "db", "hunter-1").done();
    let file = wait_for_only_value(&world, "a", "hunter-1");
    let contents = fs::read_to_string(&file).unwrap();
    fs::write(&file, "edited").unwrap();
    wait_for_contents(&file, &contents);
    fs::rename(file.parent().unwrap(), world.file("moved")).unwrap();
    wait_for_contents(&file, &contents);
}

#[test]
fn an_instance_has_its_files_under_its_parent_too_and_a_rename_warns() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run_line("a", line);
    set(&world, "a", "db", "hunter").done();
    let root = world.file("a/run/secrets");
    let has_file = |group: &str| {
        let value = fs::read_to_string(root.join(group).join("service/db"));
        assert_eq!(value.unwrap(), "hunter");
    };
    let stop = |group: &str| {
        run(&format!("group stop {group}")).done();
        until("the files to be removed", || {
            fs::read_dir(&root).unwrap().next().is_none().then_some(())
        });
    };
    run("group create job --instances 1 --secret db -- sleep 1000").done();
    has_file("job@1");
    has_file("job");

    world.until_stored("a");
    let _service = world.upgrade("a");
    until("the new service", || {
        (run("status").code == 0).then_some(())
    });
    has_file("job");
    stop("job");

    let remarks = run("group rename job task").done()["remarks"].to_string();
    assert!(remarks.contains("to /run/qctl/secrets/task."), "{remarks}");
    run("group start task").done();
    has_file("task");
    stop("task");
}
