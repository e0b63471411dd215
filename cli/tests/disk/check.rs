//! `qctl disk check` and its verdicts: fit, unfit and not proven.

use super::world::World;
use crate::shown::CliFixture as _;
use insta::assert_snapshot;
use scsi::device::Data;
use scsi::disk::Options;
use scsi::reservation::Verb;
use scsi::wire::cdb::{Access, BlockRange, Command};
use scsi::wire::status::Status;
use serde_json::Value;
use std::time::Duration;

/// Timeout for disk commands. Each command takes less than a tenth of this.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// The name of the speed check. The tests ignore it, because disk speed depends on the machine's
/// load.
const SPEED_CHECK_NAME: &str = "fast-enough";

fn check_answer_named<'a>(document: &'a Value, name: &str) -> Option<&'a str> {
    let points = document["points"].as_array().unwrap();
    let point = points.iter().find(|point| point["name"] == name)?;
    point["answer"].as_str()
}

/// Formats the result and name of each individual check, with the reason if it failed.
fn format_check_results(document: &Value) -> String {
    let points = document["points"].as_array().unwrap();
    let lines = points
        .iter()
        .filter(|point| point["name"] != SPEED_CHECK_NAME);
    lines
        .map(|point| {
            let failed = point["answer"] == "failed";
            let why = point["why"].as_str().filter(|_| failed);
            let why = why.map_or_else(String::new, |why| format!("  {why}"));
            let (name, answer) = (&point["name"], &point["answer"]);
            let (name, answer) = (name.as_str().unwrap(), answer.as_str().unwrap());
            format!("{answer:10}  {name}{why}\n")
        })
        .collect()
}

/// Asserts the verdict and exit code. If the machine was too slow, expects `unfit` instead.
fn assert_verdict(document: &Value, code: i32, verdict: &str) {
    let slow = check_answer_named(document, SPEED_CHECK_NAME) == Some("failed");
    let verdict = if slow { "unfit" } else { verdict };
    assert_eq!(document["verdict"], verdict, "{document:#}");
    assert_eq!(code, if verdict == "unfit" { 36 } else { 0 });
}

#[test]
fn reading_alone_proves_no_enforcement() {
    let world = World::with_disk();
    let (document, code) = world.document("disk check emu:q?nexus=a");
    assert_verdict(&document, code, "not-proven");
    assert_snapshot!(format_check_results(&document), @r#"
    passed      wwid
    passed      reservations
    passed      types
    passed      aptpl-declared
    not-proven  enforcement
    "#);
    assert_eq!(document["aptpl"], "declared");
    assert_eq!(
        document["cache"],
        serde_json::json!({"write_cache": true, "fua": true})
    );
    let latency = &document["latency"];
    assert!(latency["max_us"].as_u64() >= latency["median_us"].as_u64());
    assert_eq!(document["profiles"].as_array().unwrap().len(), 8);
}

#[test]
fn two_nexuses_prove_a_disk_fit_and_leave_it_as_it_was() {
    let world = World::new();
    let line = "disk check emu:q?nexus=a --destructive --second emu:q?nexus=b";
    let (document, code) = world.document(line);
    assert_snapshot!(format_check_results(&document), @r#"
    passed      wwid
    passed      reservations
    passed      types
    passed      aptpl-declared
    passed      keys-agree
    passed      register
    passed      aptpl-active
    passed      reserve
    passed      holder-writes
    passed      stranger-refused
    passed      stranger-reads
    passed      second-registers
    passed      registrant-refused
    passed      registrants-only
    passed      reset-keeps
    passed      preempt-removes
    passed      preempt-takes
    passed      preempted-refused
    passed      old-key-refused
    passed      abort-takes
    passed      unregister
    passed      spc2-reserve
    passed      spc2-excludes
    passed      spc2-reset-opens
    passed      spc2-release
    passed      as-before
    "#);
    assert_verdict(&document, code, "fit");
    assert_eq!(
        world.document("disk pr keys emu:q?nexus=a").0["keys"],
        serde_json::json!([])
    );
}

#[test]
fn check_ends_with_a_recommendation() {
    let world = World::with_disk();
    let disk = "emu:q?nexus=a";
    let weak = "emu:weak?nexus=a&behaviour=tgt";
    for (line, wanted) in [
        (
            disk.to_owned(),
            "emu:q?nexus=a appears fit: no problems found so far. Before you rely on the disk, test its reservations: \
             qctl disk check 'emu:q?nexus=a' --destructive --second OTHER-PATH",
        ),
        (
            format!("{disk} --destructive"),
            "emu:q?nexus=a appears fit: no problems found so far. Not proven yet: ",
        ),
        (
            format!("{disk} --destructive --second emu:q?nexus=b"),
            "emu:q?nexus=a is fit as a quorum disk: all checks passed for the reservation types we and we-ro, \
             which qctl uses. The other types were not tested.",
        ),
        (
            format!("{weak} --destructive --second emu:weak?nexus=b"),
            "emu:weak?nexus=a&behaviour=tgt is unfit as a quorum disk. Failed check: ",
        ),
    ] {
        let (document, _) = world.document(&format!("disk check {line}"));
        let printed = document["conclusion"].as_str().unwrap();
        let slow = check_answer_named(&document, SPEED_CHECK_NAME) == Some("failed");
        assert!(slow || printed.starts_with(wanted), "{printed}");
    }
    let page = world.run(&format!("disk check {disk}"));
    let last = page.lines().rev().nth(1).unwrap();
    let verdicts = ["emu:q?nexus=a appears fit", "emu:q?nexus=a is "];
    assert!(verdicts.iter().any(|one| last.starts_with(one)), "{page}");
}

#[test]
fn one_nexus_leaves_enforcement_unproven() {
    let world = World::new();
    let (document, code) = world.document("disk check emu:q?nexus=a --destructive");
    assert_verdict(&document, code, "not-proven");
    assert_eq!(
        check_answer_named(&document, "stranger-refused"),
        Some("not-proven")
    );
    assert_eq!(check_answer_named(&document, "as-before"), Some("passed"));
}

#[test]
fn a_unit_without_aptpl_is_unfit() {
    let world = World::new();
    let line = "disk check emu:q?nexus=a&behaviour=tgt --destructive --second emu:q?nexus=b";
    let (document, code) = world.document(line);
    assert_snapshot!(format_check_results(&document), @r"
    passed      wwid
    passed      reservations
    passed      types
    failed      aptpl-declared  PTPL_C is 0: after a power loss the disk is open to all hosts; `arbitrate` and clusters refuse it without --accept-no-aptpl
    passed      register
    passed      reserve
    passed      holder-writes
    passed      stranger-refused
    passed      stranger-reads
    passed      second-registers
    passed      registrant-refused
    passed      registrants-only
    passed      reset-keeps
    passed      preempt-removes
    passed      preempt-takes
    passed      preempted-refused
    passed      old-key-refused
    not-proven  abort-takes
    passed      unregister
    not-proven  aptpl-active
    passed      spc2-reserve
    passed      spc2-excludes
    passed      spc2-reset-opens
    passed      spc2-release
    passed      as-before
    ");
    assert_verdict(&document, code, "unfit");
}

#[test]
fn disk_that_silently_ignores_aptpl_is_unfit() {
    let world = World::new();
    let mut command = world.qctl("--json --fault");
    command.arg("opcode 5e/02: clear 3/01");
    command.args(["disk", "check", "emu:q?nexus=a", "--destructive"]);
    command.args(["--second", "emu:q?nexus=b"]);
    let output = command.output().unwrap();
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let points = format_check_results(&document);
    assert!(
        points.contains("failed      aptpl-active  PTPL_A reads 0"),
        "{points}"
    );
    assert_verdict(&document, output.status.code().unwrap(), "unfit");
}

#[test]
fn disk_without_preempt_and_abort_is_unfit_only_without_resets() {
    for (faults, answer, verdict) in [
        ("ABORT: sense 05/24/00", "not-proven", "not-proven"),
        ("ABORT: sense 05/26/00", "not-proven", "not-proven"),
        (
            "ABORT: sense 05/24/00; after 1 RESET: drop",
            "failed",
            "unfit",
        ),
    ] {
        let world = World::new();
        let line = "--json disk check emu:q?nexus=a --destructive --second emu:q?nexus=b --fault";
        let output = world.qctl(line).arg(faults).output().unwrap();
        let document: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(check_answer_named(&document, "abort-takes"), Some(answer));
        assert_verdict(&document, output.status.code().unwrap(), verdict);
    }
}

#[test]
fn check_sends_the_long_transfers_of_a_log() {
    for (faults, answer) in [
        ("LONG: sense 05/24/00", None),
        ("LONG: sense 04/44/00", Some("failed")),
        ("WRITE: truncate 4096", Some("failed")),
    ] {
        let world = World::new();
        let line = "--json disk check emu:q?nexus=a --destructive --fault";
        let output = world.qctl(line).arg(faults).output().unwrap();
        let document: Value = serde_json::from_slice(&output.stdout).unwrap();
        // A disk that is unfit already gets no long write.
        if check_answer_named(&document, SPEED_CHECK_NAME) != Some("failed") {
            assert_eq!(
                check_answer_named(&document, "holds-log"),
                answer,
                "{faults}"
            );
        }
    }
}

#[test]
fn disk_that_accepts_conflicting_writes_is_unfit() {
    let world = World::new();
    let mut command = world.qctl("--json --fault");
    // A WRITE that should conflict returns GOOD, although nothing is written.
    command.arg("at 2 on WRITE: lie");
    command.args(["disk", "check", "emu:q?nexus=a", "--destructive"]);
    command.args(["--second", "emu:q?nexus=b"]);
    let output = command.output().unwrap();
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_snapshot!(format_check_results(&document), @r"
    passed      wwid
    passed      reservations
    passed      types
    passed      aptpl-declared
    passed      keys-agree
    passed      register
    passed      aptpl-active
    passed      reserve
    passed      holder-writes
    passed      stranger-refused
    passed      stranger-reads
    passed      second-registers
    failed      registrant-refused  the write was accepted, but a later step failed: the command was refused with a reservation conflict
    not-proven  registrants-only
    not-proven  reset-keeps
    not-proven  preempt-removes
    not-proven  preempt-takes
    not-proven  preempted-refused
    not-proven  old-key-refused
    not-proven  abort-takes
    not-proven  unregister
    passed      spc2-reserve
    passed      spc2-excludes
    passed      spc2-reset-opens
    passed      spc2-release
    passed      as-before
    ");
}

#[test]
fn destructive_check_refuses_a_disk_in_use() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=theirs --key 0xf0"]);
    assert_snapshot!(world.run("disk check emu:q?nexus=a --destructive"), @r"
    error: refusing to test emu:q?nexus=a, which is in use (registered: 0xf0; reservation: none)
      next: qctl disk show 'emu:q?nexus=a'   (shows who uses it, and how to free it after qctl); remove keys left by a killed check with `qctl disk check 'emu:q?nexus=a' --cleanup`
    [113]
    ");
    let world = World::after_commands(&["disk scsi2 reserve emu:q?nexus=theirs"]);
    assert_snapshot!(world.run("disk check emu:q?nexus=a --destructive"), @r#"
    error: REPORT CAPABILITIES: reservation conflict
      next: qctl disk show 'emu:q?nexus=a'   (who holds it, who is registered)
    [24]
    "#);
}

#[test]
fn disk_with_content_requires_scratch() {
    let world = World::new();
    let mut block = vec![0; 512];
    block[..4].copy_from_slice(b"XFSB");
    write_block(&world, 0, &block);
    assert_snapshot!(world.run("disk check emu:q?nexus=a --destructive"), @r"
    error: refusing to test emu:q?nexus=a: it contains an XFS file system
      next: if you do not need the data on the disk, pass --scratch
    [107]
    ");
    let (document, _) = world.document("disk check emu:q?nexus=a --destructive --scratch");
    assert_eq!(check_answer_named(&document, "as-before"), Some("passed"));
}

/// `disk check` rewrites the last block, so it also treats data in that block as existing content.
#[test]
fn content_at_the_end_of_a_disk_counts_and_unknown_bytes_are_content() {
    let world = World::new();
    let last = 131_071;
    let mut block = vec![0; 512];
    block[100] = 1;
    for lba in [last, 3] {
        write_block(&world, lba, &block);
        let printed = world.run("disk check emu:q?nexus=a --destructive");
        assert!(
            printed.contains("it contains bytes that are not recognised"),
            "{printed}"
        );
        assert!(printed.trim_end().ends_with("[107]"), "{printed}");
        write_block(&world, last, &[0; 512]);
    }
    write_block(&world, 3, &[0; 512]);
    // The md 0.90 superblock is 64 KiB before the end.
    block[..4].copy_from_slice(b"\xfc\x4e\x2b\xa9");
    write_block(&world, last + 1 - 128, &block);
    let (document, _) = world.document("disk check emu:q?nexus=a");
    assert_eq!(
        document["content"],
        serde_json::json!(["an md member (0.90)"])
    );
}

#[test]
fn a_disk_whose_preempt_removes_nobody_is_unfit() {
    let world = World::new();
    let mut command = world.qctl("--json --fault");
    command.arg("at 1 on PREEMPT: lie");
    command.args(["disk", "check", "emu:q?nexus=a", "--destructive"]);
    command.args(["--second", "emu:q?nexus=b"]);
    let output = command.output().unwrap();
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let points = format_check_results(&document);
    let failed =
        "failed      preempt-removes  PREEMPT returned GOOD, but the key is still registered";
    assert!(points.contains(failed), "{points}");
    assert_verdict(&document, output.status.code().unwrap(), "unfit");
}

#[test]
fn the_second_nexus_must_be_the_same_disk_through_another_nexus() {
    let world = World::new();
    let line = "disk check emu:q?nexus=a --destructive --second";
    assert_snapshot!(world.run(&format!("{line} emu:other?nexus=b")), @r"
    error: emu:other?nexus=b is not the same disk: its WWID is naa.WWID, but emu:q?nexus=a has naa.WWID
      next: `qctl disk list` shows which devices share a WWID
    [1]
    ");
    assert_snapshot!(world.run(&format!("{line} emu:q?nexus=a")), @r"
    error: emu:q?nexus=a is the same nexus as emu:q?nexus=a
      next: specify another path to the same disk
    [1]
    ");
    assert_snapshot!(world.run("disk check emu:q?nexus=a --destructive --lba 99999999"), @r"
    error: --lba 99999999: the last block of emu:q?nexus=a is 131071
      next: specify a block within the disk
    [1]
    ");
}

#[test]
fn a_mark_that_survives_a_power_cycle_proves_aptpl() {
    let world = World::new();
    world.document("disk check emu:q?nexus=a --destructive --leave-mark");
    power_cycle(&world);
    let (document, code) = world.document("disk check emu:q?nexus=a --after-power-cycle");
    assert_verdict(&document, code, "not-proven");
    assert_eq!(document["aptpl"], "proven");
    assert_eq!(
        world.document("disk pr keys emu:q?nexus=a").0["keys"],
        serde_json::json!([])
    );
}

#[test]
fn a_mark_that_is_gone_makes_the_disk_unfit() {
    let world = World::with_disk();
    let (document, code) = world.document("disk check emu:q?nexus=a --after-power-cycle");
    assert_eq!(code, 36);
    assert!(format_check_results(&document).contains("failed      aptpl-proven"));
}

#[test]
fn a_killed_check_is_cleaned_up() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a --key 0x5143484500000001",
        "disk pr register emu:q?nexus=b --key 0x5143484500000002",
        "disk pr register emu:q?nexus=other --key 0x7",
        "disk pr reserve emu:q?nexus=b --type we",
    ]);
    assert_snapshot!(world.run("disk check emu:q?nexus=a --cleanup"), @r#"
    removed  0x5143484500000001
    removed  0x5143484500000002
    [0]
    "#);
    assert_snapshot!(world.run("disk pr status emu:q?nexus=a"), @r#"
    generation  7
    reservation none
    registered  1 nexus
      0x7                 iqn.2026-01.invalid.emulated:other,i,0x800000000001>1
    [0]
    "#);
    assert_eq!(world.code("disk check emu:q?nexus=a --cleanup"), 0);
}

/// Writes one block from a separate nexus.
fn write_block(world: &World, lba: u64, block: &[u8]) {
    let name = format!("emu:{}?nexus=writer", world.directory().join("q").display());
    let mut disk = scsi::disk::open(&name, &Options::default()).unwrap();
    let path = &mut disk.paths[0];
    // Consume the unit attention of the new nexus.
    let _answer = path
        .reservations
        .perform(&Verb::TestUnitReady, COMMAND_TIMEOUT);
    let write = Command::Write {
        range: BlockRange::new(lba, 1),
        access: Access::FUA,
    };
    let device = path.device.as_mut().unwrap();
    let done = device
        .execute(&write.cdb(), Data::Out(block), COMMAND_TIMEOUT)
        .unwrap();
    assert_eq!(done.status, Status::GOOD);
}

fn power_cycle(world: &World) {
    let name = format!("emu:{}?nexus=power", world.directory().join("q").display());
    let mut device = scsi::emulated::open(&name, COMMAND_TIMEOUT).unwrap();
    device.power_cycle(COMMAND_TIMEOUT).unwrap();
}

#[test]
fn a_full_status_with_wrong_keys_is_found_by_reading_alone() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa"]);
    let (document, _) = world.document("disk check emu:q?nexus=b");
    assert_eq!(check_answer_named(&document, "keys-agree"), Some("passed"));
    let mut check = world.qctl("--json disk check emu:q?nexus=b");
    let output = check
        .args(["--fault", "opcode 5e/03: clear 15/02"])
        .output();
    let document: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
    let why = "failed      keys-agree  READ KEYS: [0xa]; READ FULL STATUS: [0x8]";
    assert!(
        format_check_results(&document).contains(why),
        "{document:#}"
    );
    assert_eq!(document["verdict"], "unfit");
}
