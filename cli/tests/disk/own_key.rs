//! Keys that are registered on more than one nexus, and the ways to specify the victim of a
//! preemption.

use super::world::World;
use crate::shown::CliFixture as _;
use insta::assert_snapshot;

/// Creates a disk reserved by the session `old`, which has the same key as the nexus `a`. The nexus
/// `c` belongs to another host.
fn held_by_an_old_session(behaviour: &str, kind: &str) -> World {
    const ACCEPT: &str = "--accept-no-aptpl";
    World::after_commands(&[
        &format!("disk pr register emu:q?nexus=old&behaviour={behaviour} --key 0xa {ACCEPT}"),
        &format!("disk pr reserve emu:q?nexus=old --type {kind} --key 0xa"),
        &format!("disk pr register emu:q?nexus=c --key 0xc {ACCEPT}"),
        &format!("disk pr register emu:q?nexus=a --key 0xa {ACCEPT}"),
    ])
}

#[test]
fn a_host_takes_its_key_back_from_an_old_session() {
    for verb in [
        "repair --own-key",
        "preempt --own-key",
        "preempt --own-key --victim 0xa",
        "preempt --own-key --victim nexus:old",
        "preempt --own-key --victim holder",
    ] {
        let world = held_by_an_old_session("standard", "we-ro");
        assert_eq!(world.code(&format!("disk pr {verb} emu:q?nexus=a")), 107);
        world.run_pr(&format!("{verb} emu:q?nexus=a --yes"));
        assert_eq!(world.state("q"), "we-ro: a=0xa* c=0xc", "{verb}");
    }
}

#[test]
fn without_the_option_the_old_session_keeps_the_key() {
    let world = held_by_an_old_session("standard", "we-ro");
    let before = world.state("q");
    world.run_pr("repair emu:q?nexus=a --yes");
    assert_eq!(
        world.code("disk pr preempt emu:q?nexus=a --victim holder --yes"),
        107
    );
    assert_eq!(world.state("q"), before);
}

#[test]
fn the_plan_lists_every_nexus_that_loses_the_key() {
    let world = held_by_an_old_session("standard", "we-ro");
    world.run_pr("register emu:q?nexus=older --key 0xa");
    let plan = world.run_pr("repair emu:q?nexus=a --own-key --dry-run");
    assert_snapshot!(format!("{:#}", plan["losses"]), @r#"
    [
      "0xa at iqn.2026-01.invalid.emulated:old,i,0x800000000001>1 (an old session, or another host with this key) loses its registration",
      "0xa at iqn.2026-01.invalid.emulated:older,i,0x800000000001>1 (an old session, or another host with this key) loses its registration",
      "the reservation passes to emu:q?nexus=a without a gap, as Write Exclusive, Registrants Only"
    ]
    "#);
}

#[test]
fn the_holder_changes_the_type_with_one_command() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a --key 0xa",
        "disk pr reserve emu:q?nexus=a --type we",
    ]);
    let change = world.run_pr("preempt emu:q?nexus=a --own-key --type ea-ro --yes");
    assert_eq!(change["commands"].as_array().unwrap().len(), 1);
    assert_eq!(world.state("q"), "ea-ro: a=0xa*");
}

/// A plain PREEMPT would unregister both nexuses, and so end the reservation.
#[test]
fn an_all_registrants_reservation_outlives_the_removal_of_an_old_session() {
    for behaviour in ["standard", "lio"] {
        let world = held_by_an_old_session(behaviour, "we-ar");
        world.run_pr("unregister emu:q?nexus=c");
        world.run_pr("repair emu:q?nexus=a --own-key --yes");
        assert_eq!(world.state("q"), "we-ar: a=0xa*", "{behaviour}");
    }
}

#[test]
fn a_failed_preempt_leaves_no_temporary_key() {
    let world = held_by_an_old_session("standard", "we-ar");
    let before = world.state("q");
    let mut repair = world.qctl("disk pr repair emu:q?nexus=a --own-key --yes");
    let output = repair.args(["--fault", "PREEMPT: sense 05/24/00"]).output();
    assert_eq!(output.unwrap().status.code(), Some(5));
    assert_eq!(world.state("q"), before);
}

#[test]
fn a_reservation_that_stays_with_an_unknown_nexus_ends_with_36() {
    let world = held_by_an_old_session("tgt", "we-ro");
    for verb in ["release", "unregister"] {
        let (document, code) = world.document(&format!("disk pr {verb} emu:q?nexus=a --key 0xa"));
        assert_eq!(code, 36, "{document:#}");
        assert!(document["error"]["next"].to_string().contains("--own-key"));
    }
    world.run_pr("register emu:q?nexus=a --key 0xa --accept-no-aptpl");
    world.run_pr("preempt emu:q?nexus=a --own-key --key 0xa --no-abort --yes");
    world.run_pr("unregister emu:q?nexus=a --key 0xa");
    assert_eq!(world.code("disk pr holder emu:q?nexus=a"), 36);
}

#[test]
fn the_holder_is_preempted_without_naming_its_key() {
    let world = held_by_an_old_session("standard", "we-ro");
    assert_eq!(
        world.code("disk pr preempt emu:q?nexus=c --victim 0x0 --yes"),
        1
    );
    world.run_pr("preempt emu:q?nexus=c --victim holder --yes");
    assert_eq!(world.state("q"), "we-ro: c=0xc*");
    world.run_pr("release emu:q?nexus=c");
    assert_eq!(
        world.code("disk pr preempt emu:q?nexus=c --victim holder --yes"),
        105
    );
}

#[test]
fn key_zero_takes_over_an_all_registrants_reservation() {
    for victim in ["0x0", "holder"] {
        let world = held_by_an_old_session("standard", "we-ar");
        let plan = world.run_pr("preempt emu:q?nexus=c --victim 0xa --type we --dry-run");
        assert!(plan["remarks"].to_string().contains("has no effect"));
        world.run_pr(&format!(
            "preempt emu:q?nexus=c --victim {victim} --type we --yes"
        ));
        assert_eq!(world.state("q"), "we: c=0xc*");
    }
}

#[test]
fn the_old_key_is_named_where_the_disk_does_not_report_it() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a&behaviour=tgt --key 0xa --accept-no-aptpl",
    ]);
    let line = "disk pr register emu:q?nexus=a --key 0xb --replace --accept-no-aptpl";
    assert!(world.run(line).contains("--old-key"));
    assert_eq!(world.code(&format!("{line} --old-key 0xf")), 24);
    assert_eq!(world.code(&format!("{line} --old-key 0xa")), 0);
    assert_eq!(
        world.run_pr("keys emu:q?nexus=a")["keys"],
        serde_json::json!(["0xb"])
    );
}

#[test]
fn another_initiator_that_holds_under_the_same_key_is_left_alone() {
    let world = held_by_an_old_session("standard", "we-ro");
    let (document, code) = world.document("disk pr release emu:q?nexus=a --key 0xa");
    assert_eq!(code, 36, "{document:#}");
    assert!(!document["error"]["next"].to_string().contains("preempt"));
    let remarks = world.run_pr("unregister emu:q?nexus=a --key 0xa")["remarks"].to_string();
    assert!(remarks.contains("holds the reservation"), "{remarks}");
    assert_eq!(world.state("q"), "we-ro: c=0xc old=0xa*");
}

#[test]
fn a_nexus_that_is_not_registered_is_asked_to_register_first() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=old --key 0xa"]);
    for verb in ["repair", "preempt"] {
        let line = format!("disk pr {verb} emu:q?nexus=a --own-key --key 0xa --yes");
        let (document, code) = world.document(&line);
        assert_eq!(code, 24, "{document:#}");
        let next = document["error"]["next"].to_string();
        assert!(
            next.contains("pr register") && next.contains("--key 0xa"),
            "{next}"
        );
    }
}

#[test]
fn a_type_is_refused_without_a_reservation() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa"]);
    let line = "disk pr preempt emu:q?nexus=a --own-key --type ea --yes";
    assert_eq!(world.code(line), 1);
    assert_eq!(world.state("q"), "none: a=0xa");
}

#[test]
fn a_target_without_preempt_and_abort_gets_a_hint() {
    let world = held_by_an_old_session("tgt", "we-ro");
    let printed = world.run("disk pr preempt emu:q?nexus=a --own-key --key 0xa --yes");
    assert!(printed.contains("add --no-abort"), "{printed}");
}

#[test]
fn a_host_that_has_lost_its_old_key_cannot_replace_it() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=c --key 0xc"]);
    let line = "disk pr register emu:q?nexus=a --key 0xb --replace --old-key 0xa";
    assert_eq!(world.code(line), 24);
}
