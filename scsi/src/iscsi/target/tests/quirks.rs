//! Tests the imitations of hypervisors' and arrays' disks.

use super::*;
use crate::iscsi::target::Quirk;

const TUR: [u8; 6] = [0; 6];

/// Returns a target with this quirk, and a session that has registered the key 5.
fn registered_under(quirk: Quirk) -> (World, Client) {
    let mut world = World::new();
    let mut client = world.session("a", 1);
    world.target.set_quirks(&[quirk], String::new());
    assert_eq!(world.register(&mut client, 5, true), "GOOD");
    (world, client)
}

#[test]
fn a_disk_lacks_the_reset_or_the_abort_or_both() {
    for (quirk, resets, aborts) in [
        (Quirk::NoReset, false, true),
        (Quirk::NoAbort, true, false),
        (Quirk::NoBarrier, false, false),
    ] {
        let (mut world, mut victim) = registered_under(quirk);
        let mut winner = world.session("b", 1);
        assert_eq!(world.register(&mut winner, 6, true), "GOOD");
        let reset = TaskFunction::LogicalUnitReset;
        let answer = world.send_task_function(&mut victim, reset, 0, NO_TAG);
        assert_eq!(answer == "function complete", resets, "{quirk}");
        assert_eq!(world.run(&mut winner, &TUR) == "29/03", resets, "{quirk}");
        let (cdb, list) = preempt_and_abort(6, 5);
        let expected = if aborts { "GOOD" } else { "24/00" };
        assert_eq!(world.write(&mut winner, &cdb, &list), expected, "{quirk}");
    }
}

#[test]
fn a_hidden_path_is_registered_and_carries_every_other_write() {
    for (kind, hidden_write) in [(1, "RESERVATION CONFLICT"), (5, "GOOD")] {
        let (mut world, mut client) = registered_under(Quirk::HostMultipath);
        assert_eq!(world.run(&mut client, &READ_KEYS), "24 bytes");
        let full_status = [0x5e, 3, 0, 0, 0, 0, 0, 1, 0, 0];
        assert_eq!(world.run(&mut client, &full_status), "24/00");
        let (reserve, mut list) = ([0x5f, 1, kind, 0, 0, 0, 0, 0, 24, 0], [0; 24]);
        list[7] = 5;
        assert_eq!(world.write(&mut client, &reserve, &list), "GOOD");
        let writes = [0, 1].map(|lba| world.write(&mut client, &write10(lba, 1), &[3; 512]));
        assert_eq!(writes, [hidden_write, "GOOD"]);
        let stored = world.target.backend().store().persisted.last().unwrap();
        let stored = LogicalUnit::from_image(stored).unwrap().persistent_state();
        assert_eq!(stored.registrations.len(), 2);
        assert_eq!(world.register(&mut client, 0, true), "GOOD");
        assert_eq!(world.run(&mut client, &READ_KEYS), "8 bytes");
    }
}

#[test]
fn a_disk_without_a_wwid_has_only_standard_inquiry_data() {
    let (mut world, mut client) = registered_under(Quirk::NoWwid);
    assert_eq!(world.run(&mut client, &[0x12, 0, 0, 0, 36, 0]), "36 bytes");
    assert_eq!(world.run(&mut client, &[0x12, 1, 0x83, 0, 99, 0]), "24/00");
}

#[test]
fn slow_changes_leave_reads_quick() {
    let mut world = World::new();
    let mut client = world.session("a", 1);
    (world.target).set_quirks(&[Quirk::SlowChanges], String::new());
    assert_eq!(world.register(&mut client, 5, true), "");
    assert_eq!(world.run(&mut client, &READ_KEYS), "16 bytes");
    for (millis, answer) in [(199, ""), (1, "GOOD")] {
        world.advance(Duration::from_millis(millis));
        assert_eq!(summarise(&world.take_responses(&mut client)), answer);
    }
}

#[test]
fn a_transition_takes_the_last_second_of_ten() {
    let (mut world, mut client) = registered_under(Quirk::AluaTransition);
    for (millis, answer) in [
        (8999, "GOOD"),
        (9000, "04/0a"),
        (9999, "04/0a"),
        (10_000, "GOOD"),
    ] {
        world.now = Duration::from_millis(millis);
        assert_eq!(world.run(&mut client, &TUR), answer, "{millis}");
        assert_eq!(world.run(&mut client, &[0x12, 0, 0, 0, 36, 0]), "36 bytes");
    }
}
