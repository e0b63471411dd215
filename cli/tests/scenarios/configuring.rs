//! `config export`, `config apply` and `--dry-run` on running clusters.

use crate::fixtures::configuring::{actions, apply, export, workload_toml};
use crate::shortage::status_kib;
use crate::world::{World, until, use_default_profile};
use serde_json::json;

#[test]
fn apply_undoes_a_change_that_timed_out_and_is_still_queued() {
    let mut world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let (before, file) = (export(&world, "a"), world.file("alpha.toml"));
    std::fs::write(&file, &before).unwrap();
    let address = world.stop_disk();
    let set = world.run("a", &["group", "set", "web", "moves_max=3", "--wait", "1s"]);
    assert_eq!(set.code, 33, "{:#}", set.document);

    let _undo = world.watch("a", &["config", "apply", file.to_str().unwrap(), "--yes"]);
    // Give the command time to be planned against a replica that lacks the queued change.
    std::thread::sleep(std::time::Duration::from_millis(500));
    world.restart_disk(&address);
    world.wait_for_event("a", "config apply");
    assert_eq!(export(&world, "a"), before);
}

#[test]
fn a_plan_outlasts_a_failover_and_is_applied_by_the_next_owner() {
    let world = World::cluster(&["a", "b"]);
    let web = workload_toml(&world, "web", "prefer = [\"a\"]");
    apply(&world, "b", web, &["--yes"]).done();
    let edited = export(&world, "b") + &workload_toml(&world, "db", "");
    let plan = apply(&world, "b", &edited, &["--dry-run"]).done();
    world.kill_host("a");
    let token = plan["token"].as_str().unwrap();
    apply(&world, "b", &edited, &["--yes", "--if", token]).done();
    assert!(world.wait_for_active_instance("db").starts_with("b "));
    until("web to run on b", || {
        world
            .wait_for_active_instance("web")
            .starts_with("b ")
            .then_some(())
    });
    assert_eq!(apply(&world, "b", &edited, &[]).done()["changed"], false);
}

#[test]
fn the_service_does_not_pay_for_a_plan_with_its_memory() {
    const KEYS: u64 = 10_000;
    let world = World::cluster(&["a"]);
    let peak_kib = || status_kib(world.service("a").unwrap(), "VmHWM:");
    let file = |keys| String::from_iter((0..keys).map(|key| format!("apps.k{key} = 1\n")));
    apply(&world, "a", file(1), &["--dry-run"]).done();
    let before = peak_kib();
    let plan = apply(&world, "a", file(KEYS), &["--dry-run"]).done();
    assert_eq!(plan["changes"].as_array().unwrap().len() as u64, KEYS);
    // The planner needs 3 KiB for each key.
    let rise = peak_kib() - before;
    assert!(rise < KEYS, "{rise} KiB");
}

#[test]
fn a_new_cluster_is_rebuilt_from_an_export() {
    let old = World::cluster(&["a", "b"]);
    let sleep = ["--", "sleep", "1000"];
    for args in [
        &[&["group", "create", "web", "--prefer=a,b"], &sleep[..]].concat()[..],
        &[&["group", "create", "db", "--only=b"], &sleep[..]].concat(),
        &["network", "add", "lan", "192.0.2.0/24"],
        &[
            "config",
            "set",
            "alerts/log/program=/bin/true",
            "alerts/log/parameters/token=hunter2",
        ],
        &["config", "set", "apps/shop/limit=100"],
    ] {
        old.run("a", args).done();
    }
    let file = export(&old, "a");
    assert!(!file.contains("hunter2"), "{file}");
    drop(old);

    let new = World::cluster(&["a"]);
    let applied = apply(&new, "a", &file, &["--yes"]).done();
    assert_eq!(applied["invite"], json!(["b"]));
    assert_eq!(applied["secrets"], json!(["alerts/log/parameters/token"]));
    assert_eq!(actions(&applied), ["web starts on a"]);
    new.run(
        "a",
        &["config", "set", "alerts/log/parameters/token=hunter3"],
    )
    .done();
    new.join("b", "b", &new.invite("a", &[])).done();
    let without_nodes = |file: &str| file[file.find("[networks.").unwrap()..].to_owned();
    assert_eq!(without_nodes(&export(&new, "a")), without_nodes(&file));
    until("db to start on the node that has joined", || {
        let db = new.run("a", &["group", "show", "db"]).done();
        (db["groups"][0]["state"] == "online").then_some(())
    });
}

#[test]
fn a_dry_run_prints_the_plan_and_changes_nothing() {
    let world = World::cluster(&["a", "b"]);
    let web = workload_toml(&world, "web", "prefer = [\"a\"]");
    apply(&world, "a", web, &["--yes"]).done();
    let state = || world.run("b", &["config", "list", "groups"]).done();
    let before = (state(), export(&world, "b"));
    for (command, expected) in [
        ("group stop web", &["web stops on a"][..]),
        ("group move web b", &["web moves from a to b"]),
        ("group restart web", &["web restarts on a"]),
        ("group hold web", &[]),
        ("group delete web", &["web stops on a"]),
        ("group set web only=b prefer=b", &["web moves from a to b"]),
        (
            "group create db --prefer b -- sleep 1000",
            &["db starts on b"],
        ),
        ("resource stop web.main", &["web.main stops on a"]),
        ("resource set web.main stop_s=20", &[]),
        (
            "resource set web.main command=true",
            &["web.main restarts on a"],
        ),
        ("node pause a", &["web moves from a to b"]),
        ("node leave --shutdown", &[]),
        ("network add lan 192.0.2.0/24", &[]),
        ("config set apps/x=1", &[]),
        ("cluster stop", &["web stops on a"]),
        ("cluster hold --for 1h", &[]),
    ] {
        let mut args: Vec<&str> = command.split(' ').collect();
        args.insert(2, "--dry-run");
        let plan = world.run("b", &args).done();
        assert_eq!(plan["changed"], true, "{command}");
        assert_eq!(actions(&plan), expected, "{command}");
    }
    for command in ["group start web --dry-run", "cluster start --dry-run"] {
        let args: Vec<&str> = command.split(' ').collect();
        assert_eq!(world.run("b", &args).done()["changed"], false);
    }
    let stop = world
        .run("b", &["group", "stop", "web", "--dry-run"])
        .done();
    let change = json!({"op": "change", "key": "groups/web/wanted", "from": "yes", "to": "no"});
    assert_eq!(stop["changes"], json!([change]));
    let nowhere = world.run("b", &["group", "move", "web", "z", "--dry-run"]);
    nowhere.refused(105, "unknown node");
    assert_eq!((state(), export(&world, "b")), before);
    assert_eq!(world.instances("web").len(), 1);
    assert_eq!(
        world.run("b", &["status"]).done()["nodes"][1]["leaving"],
        false
    );
}

/// Returns CPU time in milliseconds from a process's `stat` file. Field 14 is the process's own
/// time, and field 16 is the time of its exited children.
fn processor_ms(process: &str, field: usize) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
    let ticks = fields.skip(field - 3).take(2);
    ticks.map(|ticks| 10 * ticks.parse::<u64>().unwrap()).sum()
}

#[test]
#[ignore = "a measurement: run it alone, with --release and --nocapture"]
#[expect(clippy::print_stdout, reason = "the figures are its result")]
fn figures_with_a_thousand_groups() {
    // The published figures are for this profile.
    use_default_profile();
    let world = World::cluster(&["a"]);
    let group = |number| {
        format!(
            "[groups.g{number}]\nwanted = false\nprefer = [\"a\"]\n\
             resources.one = {{ kind = \"command\", parameters.command = \"sleep 1000\" }}\n\
             resources.two = {{ kind = \"command\", parameters.command = \"sleep 2000\", needs = [\"one\"] }}\n"
        )
    };
    let service = world.service("a").unwrap().to_string();
    let measure = |what: &str, args: &[&str], text: &str, code: i32| {
        std::fs::write(world.file("input"), text).unwrap();
        let mut qctl = std::process::Command::new(env!("CARGO_BIN_EXE_qctl"));
        qctl.arg("config").args(args);
        qctl.env("QCTL_HOST_FILES", world.file("a"));
        qctl.stdin(std::fs::File::open(world.file("input")).unwrap());
        let used = || processor_ms(&service, 14) + processor_ms("self", 16);
        let (before, began) = (used(), std::time::Instant::now());
        let output = qctl.output().unwrap();
        let (elapsed, used) = (began.elapsed().as_millis(), used() - before);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{what}: {stderr}");
        println!("{what}: {elapsed} ms, {used} ms of processor time in qctl and the service");
        String::from_utf8(output.stdout).unwrap()
    };
    let new: String = (0..1000).map(group).collect();
    let plan = &["apply", "-"];
    measure("plan, all new", plan, &new, 107);
    measure("apply, all new", &["apply", "-", "--yes"], &new, 0);
    let file = measure("export", &["export"], "", 0);
    assert_eq!(file.matches("kind = ").count(), 2000);
    measure("plan, none differs", plan, &file, 0);
    let one = file.replacen("sleep 2000", "sleep 3000", 1);
    measure("plan, one differs", plan, &one, 107);
    let all = file.replace("wanted = false", "wanted = true");
    measure("plan, all start", plan, &all, 107);
}
