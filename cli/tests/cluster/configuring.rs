//! `config export`, `config apply` and `--dry-run` on running clusters.

use crate::fixtures::configuring::{actions, apply, export, workload_toml};
use crate::world::{World, use_default_profile};
use serde_json::json;

#[test]
fn apply_shows_its_plan_and_stops_only_what_differs() {
    let world = World::cluster(&["a"]);
    let groups = ["kept", "changed", "old"].map(|group| workload_toml(&world, group, ""));
    apply(&world, "a", groups.concat(), &["--yes"]).done();
    let file = export(&world, "a");
    let same = apply(&world, "a", &file, &[]).done();
    assert_eq!(
        (&same["changed"], &same["changes"]),
        (&json!(false), &json!([]))
    );
    // Encode the file as PowerShell's `>` does.
    let windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    let windows: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(apply(&world, "a", windows, &[]).done()["changed"], false);

    apply(&world, "a", "", &["--yes"]).refused(1, "is empty");

    let old = file.find("\n[groups.old]").unwrap();
    let edited = file[..old]
        .replace("' changed", "' again")
        .replace("[groups.kept]\n", "[groups.kept]\nmoves_max = 3\n")
        + &workload_toml(&world, "new", "after = [\"kept\"]");
    let plan = apply(&world, "a", &edited, &[]);
    plan.refused(107, "--yes");
    let expected = [
        "changed.main restarts on a",
        "new starts on a",
        "old stops on a",
    ];
    assert_eq!(actions(&plan.document), expected);
    let dry = apply(&world, "a", &edited, &["--dry-run", "--yes"]).done();
    assert_eq!(dry["changes"], plan.document["changes"]);
    assert_eq!(export(&world, "a"), file);

    let token = plan.document["token"].as_str().unwrap();
    world.run("a", &["config", "set", "apps/x=1"]).done();
    apply(&world, "a", &edited, &["--yes", "--if", token]).refused(107, "has changed");
    world.run("a", &["config", "delete", "apps/x"]).done();
    let other = edited.replace("moves_max = 3", "moves_max = 4");
    apply(&world, "a", other, &["--yes", "--if", token]).refused(107, "has changed");

    let applied = apply(&world, "a", &edited, &["--yes", "--if", token]).done();
    assert_eq!(applied["applied"], true);
    for (group, instances) in [("kept", 1), ("changed", 2), ("new", 1)] {
        world.wait_for_active_instance(group);
        assert_eq!(world.instances(group).len(), instances, "{group}");
    }
    world
        .run("a", &["group", "show", "old"])
        .refused(105, "does not exist");
    assert_eq!(apply(&world, "a", &edited, &[]).done()["changed"], false);

    // The nodes run preflight checks, as for `resource set`.
    let lacking = edited.replacen("sh -c", "/no/such/program", 1);
    apply(&world, "a", lacking, &["--yes"]).refused(107, "/no/such/program");
    assert_eq!(world.instances("changed").len(), 2);
}

#[test]
fn profile_is_shown_and_apply_reports_a_different_one() {
    // This test is about a change from this profile.
    use_default_profile();
    let world = World::cluster(&["a"]);
    assert!(world.text("a", "status").contains("PROFILE   default"));
    let file = export(&world, "a");
    let plan = |file: &str| apply(&world, "a", file, &[]).done().to_string();
    assert!(!plan(&file).contains("the exported cluster"));
    let slower = file.replace("--profile default", "--profile medium");
    let of_0_1_5 = slower.replace("# Options of", "# Permanent options of");
    for (file, remark) in [
        (slower, "qctl cluster set profile=medium"),
        (of_0_1_5, "qctl cluster set profile=medium"),
        (file.replace("--mode pr", "--mode scsi2"), "has --mode pr"),
    ] {
        let plan = plan(&file);
        assert!(plan.contains(remark), "{plan}");
    }
    let set = |words: &str| world.run_line("a", &format!("cluster set profile={words}"));
    assert_eq!(set("default").done()["changed"], false);
    assert!(set("medium --dry-run").done()["no_failover_s"].as_u64() > Some(0));
    set("hasty").refused(1, "there is no profile");
    set("medium retry=no").refused(1, "together with other settings");
}
