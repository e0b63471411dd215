//! Tests the commands sent for each operation, and the handling of responses.

use super::*;
use crate::device::DeviceError;
use crate::device::scripted::{CommandLog, ScriptedDevice, ScriptedReply};
use crate::reservation::{
    Attention, Key, NexusId, PersistentState, Reservation, ReservationType, Uncertainty, Unsent,
};
use crate::wire::persistent_in::{
    FullStatus, FullStatusEntry, HeldReservation, RegisteredKeys, ReportedCapabilities,
};
use crate::wire::sense::Sense;
use crate::wire::status::Status;
use crate::wire::transport_id::TransportId;

const TIMEOUT: Duration = Duration::from_secs(1);
const WE_RO: ReservationType = ReservationType::WriteExclusiveRegistrantsOnly;

fn key(value: u64) -> Key {
    Key::new(value).unwrap()
}

fn disk(
    script: impl IntoIterator<Item = ScriptedReply>,
) -> (OverDevice<ScriptedDevice>, CommandLog) {
    let device = ScriptedDevice::new(script);
    let asked = device.commands();
    (OverDevice::new(device), asked)
}

fn logged_commands(asked: &CommandLog) -> Vec<String> {
    asked.lock().unwrap().clone()
}

/// Returns the commands that `verb` sends to a disk that always returns GOOD.
fn commands_sent_for(verb: &Verb) -> String {
    let (mut disk, log) = disk([ScriptedReply::Good(Vec::new())]);
    assert_eq!(
        disk.perform(verb, TIMEOUT).answer,
        Answer::Done(Reply::Good)
    );
    logged_commands(&log).join("; ")
}

/// Returns the outcome of `verb` for a scripted response.
fn outcome_for(verb: &Verb, response: ScriptedReply) -> Answer {
    disk([response]).0.perform(verb, TIMEOUT).answer
}

fn reserve() -> Verb {
    Verb::Reserve {
        key: key(0xaa),
        kind: WE_RO,
    }
}

fn preempt_and_abort() -> Verb {
    Verb::Preempt {
        key: key(0xaa),
        victim: Some(key(0xbb)),
        kind: WE_RO,
        abort: true,
    }
}

// Changes.

#[test]
fn register_sends_the_existing_and_the_new_key_and_aptpl() {
    let verb = Verb::register(Some(key(1)), Some(key(2)), true);
    assert_eq!(
        commands_sent_for(&verb),
        "5f 00 00 00 00 00 00 00 18 00 out 00 00 00 00 00 00 00 01 00 00 00 00 00 00 00 02 \
         00 00 00 00 01 00 00 00"
    );
}

#[test]
fn unregister_is_a_register_with_a_new_key_of_zero() {
    let verb = Verb::register(Some(key(1)), None, false);
    assert!(
        commands_sent_for(&verb).ends_with(
            "out 00 00 00 00 00 00 00 01 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00"
        )
    );
}

#[test]
fn reserve_and_preempt_carry_scope_and_type_in_the_cdb() {
    assert!(commands_sent_for(&reserve()).starts_with("5f 01 05 00 00 00 00 00 18 00 out 00"));
    assert_eq!(
        commands_sent_for(&preempt_and_abort()),
        "5f 05 05 00 00 00 00 00 18 00 out 00 00 00 00 00 00 00 aa 00 00 00 00 00 00 00 bb \
         00 00 00 00 00 00 00 00"
    );
}

#[test]
fn move_sends_its_own_list_with_the_destination() {
    let verb = Verb::Move {
        key: key(1),
        new: key(2),
        unregister: true,
        aptpl: true,
        to: TransportId::Sas([0x50, 1, 2, 3, 4, 5, 6, 7]),
        relative_target_port: 2,
    };
    assert!(commands_sent_for(&verb).starts_with(
        "5f 07 00 00 00 00 00 00 30 00 out 00 00 00 00 00 00 00 01 00 00 00 00 00 00 00 02 \
             00 03 00 02 00 00 00 18 06"
    ));
}

#[test]
fn a_conflict_is_a_value_and_the_holder_is_not_looked_up() {
    let (mut disk, log) = disk([ScriptedReply::Status(Status::RESERVATION_CONFLICT)]);
    assert_eq!(
        disk.perform(&reserve(), TIMEOUT).answer,
        Answer::Conflict { holder: None }
    );
    assert_eq!(logged_commands(&log).len(), 1);
}

#[test]
fn change_is_not_retried_after_an_attention() {
    let (mut disk, log) = disk([
        ScriptedReply::Sense(6, 0x2a, 0x05),
        ScriptedReply::Good(Vec::new()),
    ]);
    let exchange = disk.perform(&reserve(), TIMEOUT);
    assert_eq!(exchange.answer, Answer::Attention(Attention::new(0x2a, 5)));
    assert_eq!(logged_commands(&log).len(), 1);
}

#[test]
fn a_command_without_a_status_is_an_unknown_outcome_or_not_sent() {
    assert_eq!(
        outcome_for(&reserve(), ScriptedReply::Error(DeviceError::TimedOut)),
        Answer::OutcomeUnknown(Uncertainty::TimedOut)
    );
    assert_eq!(
        outcome_for(
            &reserve(),
            ScriptedReply::Error(DeviceError::NotSent(Unsent::Busy))
        ),
        Answer::NotSent(Unsent::Busy)
    );
}

#[test]
fn invalid_field_means_unsupported_only_for_optional_actions() {
    let invalid = ScriptedReply::Sense(5, 0x24, 0);
    assert_eq!(
        outcome_for(&preempt_and_abort(), invalid.clone()),
        Answer::Unsupported
    );
    assert!(matches!(
        outcome_for(&reserve(), invalid),
        Answer::Refused(_)
    ));
    assert_eq!(
        outcome_for(&reserve(), ScriptedReply::Sense(5, 0x20, 0)),
        Answer::Unsupported
    );
}

#[test]
fn task_set_full_is_a_refusal_with_its_status() {
    assert_eq!(
        outcome_for(&reserve(), ScriptedReply::Status(Status::TASK_SET_FULL)),
        Answer::Refused(Refusal::Status(0x28))
    );
}

#[test]
fn lios_answer_to_an_unregistered_nexus_is_explained() {
    let Answer::Refused(refusal) = outcome_for(&reserve(), ScriptedReply::Sense(2, 8, 0)) else {
        panic!("it is a refusal, not a lost path");
    };
    assert!(
        hint(&reserve(), &refusal)
            .unwrap()
            .contains("register first")
    );
    assert_eq!(hint(&Verb::TestUnitReady, &refusal), None);
}

#[test]
fn preempt_and_abort_support_is_recorded() {
    let (mut disk, _) = disk([ScriptedReply::Sense(5, 0x24, 0)]);
    assert_eq!(disk.capabilities().preempt_and_abort, Support::Unknown);
    let _answer = disk.perform(&preempt_and_abort(), TIMEOUT);
    assert_eq!(disk.capabilities().preempt_and_abort, Support::No);
}

#[test]
fn resets_do_not_escalate_and_their_support_is_recorded() {
    let (mut disk, log) = disk([
        ScriptedReply::Good(Vec::new()),
        ScriptedReply::Status(Status::GOOD),
    ]);
    let lun = Verb::LUN_RESET;
    assert_eq!(
        disk.perform(&lun, TIMEOUT).answer,
        Answer::Done(Reply::Good)
    );
    let bus = Verb::Reset {
        scope: ResetScope::Bus,
        escalate: false,
    };
    assert_eq!(disk.perform(&bus, TIMEOUT).answer, Answer::Unsupported);
    assert_eq!(
        logged_commands(&log),
        ["reset Lun escalate=false", "reset Bus escalate=false"]
    );
    assert_eq!(disk.capabilities().resets.lun, Support::Yes);
    assert_eq!(disk.capabilities().resets.bus, Support::No);
    assert_eq!(disk.capabilities().resets.host, Support::Unknown);
}

// SPC-2.

#[test]
fn fallback_to_six_byte_reserve_is_remembered() {
    let (mut disk, log) = disk([
        ScriptedReply::Sense(5, 0x20, 0),
        ScriptedReply::Good(Vec::new()),
    ]);
    for _ in 0..2 {
        assert_eq!(
            disk.perform(&Verb::Spc2Reserve, TIMEOUT).answer,
            Answer::Done(Reply::Good)
        );
    }
    let _answer = disk.perform(&Verb::Spc2Release, TIMEOUT);
    assert_eq!(
        logged_commands(&log),
        [
            "56 00 00 00 00 00 00 00 00 00",
            "16 00 00 00 00 00",
            "16 00 00 00 00 00",
            "17 00 00 00 00 00"
        ]
    );
    assert_eq!(disk.capabilities().spc2, Support::Yes);
}

#[test]
fn a_disk_without_either_reserve_is_unsupported() {
    let (mut disk, _) = disk([ScriptedReply::Sense(5, 0x20, 0)]);
    assert_eq!(
        disk.perform(&Verb::Spc2Reserve, TIMEOUT).answer,
        Answer::Unsupported
    );
    assert_eq!(disk.capabilities().spc2, Support::No);
}

#[test]
fn an_attention_is_no_reason_to_fall_back() {
    let (mut disk, log) = disk([ScriptedReply::Sense(6, 0x29, 0)]);
    assert_eq!(
        disk.perform(&Verb::Spc2Reserve, TIMEOUT).answer,
        Answer::Attention(Attention::new(0x29, 0))
    );
    assert_eq!(logged_commands(&log).len(), 1);
}

// Reads.

fn registrant(value: u64, holds: Option<ReservationType>) -> FullStatusEntry {
    FullStatusEntry {
        key: key(value),
        holds,
        relative_target_port: Some(1),
        initiator: TransportId::Sas([u8::try_from(value & 0xff).unwrap(); 8]),
    }
}

fn full_status_reply(generation: u32, entries: &[FullStatusEntry]) -> ScriptedReply {
    let entries = entries.to_vec();
    ScriptedReply::Good(
        FullStatus {
            generation,
            entries,
        }
        .emit(),
    )
}

fn reservation_reply(
    generation: u32,
    reservation: Option<(Option<u64>, ReservationType)>,
) -> ScriptedReply {
    let reservation = reservation.map(|(holder, kind)| Reservation {
        key: holder.and_then(Key::new),
        kind,
    });
    ScriptedReply::Good(
        HeldReservation {
            generation,
            reservation,
        }
        .emit()
        .to_vec(),
    )
}

fn keys_reply(generation: u32, values: &[u64]) -> ScriptedReply {
    let keys = values.iter().copied().map(key).collect();
    ScriptedReply::Good(RegisteredKeys { generation, keys }.emit())
}

fn read(script: impl IntoIterator<Item = ScriptedReply>) -> (Exchange, Vec<String>) {
    let (mut disk, log) = disk(script);
    let exchange = disk.perform(&Verb::ReadState, TIMEOUT);
    let actions = logged_commands(&log)
        .iter()
        .map(|cdb| cdb[..5].to_owned())
        .collect();
    (exchange, actions)
}

fn state(exchange: Exchange) -> PersistentState {
    let Answer::Done(Reply::State(state)) = exchange.answer else {
        panic!("{:?}", exchange.answer);
    };
    state
}

#[test]
fn a_full_status_with_a_holder_is_the_whole_state() {
    let (exchange, asked) = read([full_status_reply(
        4,
        &[registrant(1, None), registrant(2, Some(WE_RO))],
    )]);
    assert_eq!(asked, ["5e 03"]);
    let state = state(exchange);
    assert_eq!(state.generation, 4);
    assert!(state.is_held_by(key(2)));
    assert_eq!(
        state.registrations[0].nexus,
        Some(NexusId::Scsi {
            initiator: TransportId::Sas([1; 8]),
            relative_target_port: Some(1)
        })
    );
}

#[test]
fn without_a_visible_holder_the_reservation_is_read_as_well() {
    let (exchange, asked) = read([
        full_status_reply(4, &[registrant(1, None)]),
        reservation_reply(4, None),
    ]);
    assert_eq!(asked, ["5e 03", "5e 01"]);
    assert_eq!(state(exchange).reservation, None);
}

#[test]
fn no_registrations_implies_no_reservation() {
    let (exchange, asked) = read([full_status_reply(4, &[])]);
    assert_eq!(asked, ["5e 03"]);
    let state = state(exchange);
    assert_eq!((state.generation, state.reservation), (4, None));
}

#[test]
fn under_all_registrants_the_reservation_is_read_and_names_no_holder() {
    let everybody = ReservationType::WriteExclusiveAllRegistrants;
    let (exchange, asked) = read([
        full_status_reply(
            4,
            &[
                registrant(1, Some(everybody)),
                registrant(2, Some(everybody)),
            ],
        ),
        reservation_reply(4, Some((None, everybody))),
    ]);
    assert_eq!(asked, ["5e 03", "5e 01"]);
    let state = state(exchange);
    assert_eq!(state.reservation.unwrap().key, None);
    assert!(state.is_held_by(key(1)) && state.is_held_by(key(2)));
}

#[test]
fn reserve_between_reads_causes_a_retry() {
    let (exchange, asked) = read([
        full_status_reply(4, &[registrant(1, None)]),
        reservation_reply(4, Some((Some(1), WE_RO))),
        full_status_reply(4, &[registrant(1, Some(WE_RO))]),
    ]);
    assert_eq!(asked, ["5e 03", "5e 01", "5e 03"]);
    let state = state(exchange);
    assert!(state.is_held_by(key(1)));
    assert_eq!(state.registrations[0].holder, Some(true));
}

#[test]
fn read_reservation_is_trusted_if_r_holder_is_never_set() {
    let unmarked = || full_status_reply(4, &[registrant(1, None)]);
    let taken = || reservation_reply(4, Some((Some(1), WE_RO)));
    let (exchange, _) = read([
        unmarked(),
        taken(),
        unmarked(),
        taken(),
        unmarked(),
        taken(),
    ]);
    let state = state(exchange);
    assert!(state.is_held_by(key(1)));
    assert_eq!(state.registrations[0].holder, None);
}

#[test]
fn generation_change_between_reads_causes_a_retry() {
    let (exchange, asked) = read([
        full_status_reply(4, &[registrant(1, None)]),
        reservation_reply(5, None),
        full_status_reply(5, &[registrant(1, None), registrant(2, None)]),
        reservation_reply(5, None),
    ]);
    assert_eq!(asked, ["5e 03", "5e 01", "5e 03", "5e 01"]);
    assert_eq!(state(exchange).registrations.len(), 2);
}

#[test]
fn read_fails_if_the_state_keeps_changing() {
    let one = || [registrant(1, None)];
    let script = (0..3).flat_map(|n| {
        [
            full_status_reply(n * 2 + 1, &one()),
            reservation_reply(n * 2 + 2, None),
        ]
    });
    let (exchange, asked) = read(script);
    assert_eq!(asked.len(), 6);
    assert!(matches!(
        exchange.answer,
        Answer::Refused(Refusal::Malformed(_))
    ));
}

#[test]
fn fallback_to_read_keys_is_remembered() {
    let (mut disk, log) = disk([
        ScriptedReply::Sense(5, 0x24, 0),
        keys_reply(7, &[1, 2, 2]),
        reservation_reply(7, Some((Some(2), WE_RO))),
        keys_reply(7, &[1]),
        reservation_reply(7, None),
    ]);
    let first = state(disk.perform(&Verb::ReadState, TIMEOUT));
    assert_eq!(first.registrations.len(), 3);
    assert_eq!(first.registrations[0].nexus, None);
    assert!(first.is_held_by(key(2)));
    assert_eq!(
        state(disk.perform(&Verb::ReadState, TIMEOUT))
            .registrations
            .len(),
        1
    );
    let actions: Vec<_> = logged_commands(&log)
        .iter()
        .map(|cdb| cdb[..5].to_owned())
        .collect();
    assert_eq!(actions, ["5e 03", "5e 00", "5e 01", "5e 00", "5e 01"]);
    assert_eq!(disk.capabilities().full_status, Support::No);
}

#[test]
fn truncated_key_list_is_read_again_with_a_larger_buffer() {
    let many: Vec<u64> = (1..=600).collect();
    let (exchange, asked) = read([
        ScriptedReply::Sense(5, 0x24, 0),
        keys_reply(7, &many),
        keys_reply(7, &many),
        reservation_reply(7, None),
    ]);
    assert_eq!(asked, ["5e 03", "5e 00", "5e 00", "5e 01"]);
    assert_eq!(state(exchange).registrations.len(), 600);
}

#[test]
fn nine_hundred_registrants_are_read_by_their_keys() {
    let initiator = TransportId::Iscsi {
        name: format!("iqn.2026-01.org.example:{}", "h".repeat(30)),
        isid: Some([0; 6]),
    };
    let entries: Vec<FullStatusEntry> = (1..=900)
        .map(|value| FullStatusEntry {
            initiator: initiator.clone(),
            ..registrant(value & 0xff | value << 8, None)
        })
        .collect();
    let all: Vec<u64> = (1..=900).collect();
    let (exchange, asked) = read([
        full_status_reply(7, &entries),
        full_status_reply(7, &entries),
        keys_reply(7, &all),
        keys_reply(7, &all),
        reservation_reply(7, Some((Some(3), WE_RO))),
    ]);
    assert_eq!(asked, ["5e 03", "5e 03", "5e 00", "5e 00", "5e 01"]);
    let state = state(exchange);
    assert_eq!(state.registrations.len(), 900);
    assert!(state.is_held_by(key(3)));
}

#[test]
fn read_fails_if_the_list_never_fits() {
    let claims = |bytes: u32| {
        let mut list = vec![0; 65_528];
        list[4..8].copy_from_slice(&bytes.to_be_bytes());
        ScriptedReply::Good(list)
    };
    let (exchange, asked) = read([claims(u32::MAX)]);
    assert!(asked.len() <= 12, "{asked:?}");
    assert!(matches!(
        exchange.answer,
        Answer::Refused(Refusal::Malformed(_))
    ));
}

#[test]
fn a_reply_that_is_cut_short_is_malformed() {
    for bytes in [vec![], vec![0; 7], vec![0, 0, 0, 1, 0, 0, 0, 24, 9]] {
        let (exchange, _) = read([ScriptedReply::Good(bytes)]);
        assert!(
            matches!(exchange.answer, Answer::Refused(Refusal::Malformed(_))),
            "{:?}",
            exchange.answer
        );
    }
}

#[test]
fn a_read_drains_attentions_and_reports_every_one() {
    let (exchange, asked) = read([
        ScriptedReply::Sense(6, 0x29, 0x00),
        ScriptedReply::Sense(6, 0x2a, 0x05),
        full_status_reply(4, &[registrant(1, Some(WE_RO))]),
    ]);
    assert_eq!(asked.len(), 3);
    assert_eq!(
        exchange.attentions,
        [Attention::new(0x29, 0), Attention::new(0x2a, 5)]
    );
    assert!(state(exchange).is_held_by(key(1)));
}

#[test]
fn read_fails_after_eight_attentions() {
    let (mut disk, log) = disk([ScriptedReply::Sense(6, 0x29, 0)]);
    let exchange = disk.perform(&Verb::TestUnitReady, TIMEOUT);
    assert_eq!(exchange.attentions.len(), ATTENTIONS_MAX);
    assert_eq!(
        exchange.answer,
        Answer::Refused(Refusal::Sense(Sense::new(6, 0x29, 0)))
    );
    assert_eq!(logged_commands(&log).len(), ATTENTIONS_MAX + 1);
}

#[test]
fn read_conflicts_with_a_foreign_spc2_reservation() {
    let (exchange, _) = read([ScriptedReply::Status(Status::RESERVATION_CONFLICT)]);
    assert_eq!(exchange.answer, Answer::Conflict { holder: None });
}

#[test]
fn a_disk_without_persistent_reservations_is_unsupported() {
    let (mut disk, _) = disk([ScriptedReply::Sense(5, 0x20, 0)]);
    assert_eq!(
        disk.perform(&Verb::ReadState, TIMEOUT).answer,
        Answer::Unsupported
    );
    assert_eq!(disk.capabilities().persistent, Support::No);
}

// Capabilities.

fn capabilities_reply() -> ScriptedReply {
    ScriptedReply::Good(
        ReportedCapabilities {
            aptpl_capable: true,
            ..ReportedCapabilities::default()
        }
        .emit()
        .to_vec(),
    )
}

fn opcode_support_reply(code: u8) -> ScriptedReply {
    ScriptedReply::Good(vec![0, code, 0, 0])
}

#[test]
fn probe_only_reads_and_records_the_capabilities() {
    let (mut disk, log) = disk([
        capabilities_reply(),
        full_status_reply(1, &[]),
        opcode_support_reply(1),
        opcode_support_reply(3),
        opcode_support_reply(1),
        ScriptedReply::Good(Vec::new()),
    ]);
    let Answer::Done(Reply::Capabilities(found)) =
        disk.perform(&Verb::ReadCapabilities, TIMEOUT).answer
    else {
        panic!("it answers");
    };
    assert_eq!(found.persistent, Support::Yes);
    assert_eq!(found.aptpl_capable, Support::Yes);
    assert_eq!(found.aptpl_active, Support::No);
    assert_eq!(found.full_status, Support::Yes);
    assert_eq!(found.spc2, Support::Yes);
    assert_eq!(found.preempt_and_abort, Support::No);
    assert_eq!(found.attentions, Support::Yes);
    assert!(!found.host_registration);
    let asked_so_far = logged_commands(&log);
    assert_eq!(asked_so_far[0], "5e 02 00 00 00 00 00 00 08 00");
    assert_eq!(asked_so_far[4], "a3 0c 02 5f 00 05 00 00 02 00 00 00");
    // The probe has detected that only the six-byte RESERVE is supported.
    let _answer = disk.perform(&Verb::Spc2Reserve, TIMEOUT);
    assert_eq!(logged_commands(&log).last().unwrap(), "16 00 00 00 00 00");
}

#[test]
fn second_probe_only_repeats_report_capabilities() {
    let probe = [
        capabilities_reply(),
        full_status_reply(1, &[]),
        opcode_support_reply(3),
        opcode_support_reply(3),
    ];
    let (mut disk, log) = disk(probe.into_iter().chain([capabilities_reply()]));
    let _answer = disk.perform(&Verb::ReadCapabilities, TIMEOUT);
    let before = logged_commands(&log).len();
    let again = disk.perform(&Verb::ReadCapabilities, TIMEOUT).answer;
    assert!(
        matches!(again, Answer::Done(Reply::Capabilities(found)) if found.spc2 == Support::Yes)
    );
    assert_eq!(
        logged_commands(&log)[before..],
        ["5e 02 00 00 00 00 00 00 08 00"]
    );
}

#[test]
fn arbiter_queries_opcodes_only_without_persistent_reservations() {
    for (first_response, expected) in [
        (capabilities_reply(), 0),
        (ScriptedReply::Sense(5, 0x20, 0), 1),
    ] {
        let device = ScriptedDevice::new([first_response, full_status_reply(1, &[])]);
        let log = device.commands();
        let mut disk = OverDevice::new(device).for_an_arbiter();
        let _answer = disk.perform(&Verb::ReadCapabilities, TIMEOUT);
        let sent = |start: &str| {
            let sent = logged_commands(&log);
            sent.iter().filter(|cdb| cdb.starts_with(start)).count()
        };
        assert_eq!(sent("a3 0c"), expected);
        // The probe does not send READ FULL STATUS. The next read of the disk's state sends it.
        assert_eq!(sent("5e 03"), 0);
    }
}

#[test]
fn support_stays_unknown_without_an_opcode_report() {
    let (mut disk, _) = disk([
        capabilities_reply(),
        full_status_reply(1, &[]),
        ScriptedReply::Sense(5, 0x20, 0),
    ]);
    let _answer = disk.perform(&Verb::ReadCapabilities, TIMEOUT);
    assert_eq!(disk.capabilities().spc2, Support::Unknown);
    assert_eq!(disk.capabilities().preempt_and_abort, Support::Unknown);
    assert_eq!(disk.capabilities().persistent, Support::Yes);
}

#[test]
fn a_disk_without_persistent_reservations_is_still_asked_for_spc2() {
    let (mut disk, log) = disk([ScriptedReply::Sense(5, 0x20, 0), opcode_support_reply(3)]);
    let answer = disk.perform(&Verb::ReadCapabilities, TIMEOUT).answer;
    assert!(matches!(answer, Answer::Done(Reply::Capabilities(_))));
    assert_eq!(disk.capabilities().persistent, Support::No);
    assert_eq!(disk.capabilities().spc2, Support::Yes);
    assert!(
        logged_commands(&log)
            .iter()
            .skip(1)
            .all(|cdb| cdb.starts_with("a3 0c"))
    );
}

#[test]
fn probe_reports_a_timeout() {
    assert_eq!(
        outcome_for(
            &Verb::ReadCapabilities,
            ScriptedReply::Error(DeviceError::TimedOut)
        ),
        Answer::OutcomeUnknown(Uncertainty::TimedOut)
    );
}
