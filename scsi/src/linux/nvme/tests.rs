//! Tests the command sent for each operation, and the handling of statuses and reports.

mod blocks;

use super::*;
use crate::reservation::{HostId, Key, NexusId, RegisterOptions, ReservationType};
use crate::wire::nvme::Registrant;
use std::collections::VecDeque;

const TIMEOUT: Duration = Duration::from_secs(1);
const EXTENDED_FORM: ReportForm = ReportForm::Extended;
const SHORT_FORM: ReportForm = ReportForm::Short;
const WRITE_EXCLUSIVE: ReservationType = ReservationType::WriteExclusive;

/// Returns scripted results and records the commands.
#[derive(Default)]
struct Fake {
    io: VecDeque<(Result<i32, Errno>, Vec<u8>)>,
    admin: VecDeque<Vec<u8>>,
    asked: Vec<String>,
}

fn simulate_transfer(bytes: &[u8], data: Transfer<'_>) -> String {
    match data {
        Transfer::In(buffer) => {
            let length = bytes.len().min(buffer.len());
            buffer[..length].copy_from_slice(&bytes[..length]);
            format!("in {}", buffer.len())
        }
        Transfer::Out(sent) => sent.iter().fold("out".to_owned(), |mut text, byte| {
            text.push_str(&format!(" {byte:02x}"));
            text
        }),
    }
}

impl Calls for Fake {
    fn namespace_id(&mut self) -> Result<u32, Errno> {
        Ok(7)
    }
    fn io(&mut self, command: NvmePassthruCmd, data: Transfer<'_>) -> Result<i32, Errno> {
        assert_eq!(command.timeout_ms, 0, "the timeout is left to the kernel");
        let (result, bytes) = self.io.pop_front().unwrap_or((Ok(0), Vec::new()));
        let data = simulate_transfer(&bytes, data);
        let NvmePassthruCmd {
            opcode,
            nsid,
            cdw10,
            cdw11,
            ..
        } = command;
        self.asked.push(format!(
            "{opcode:02x} ns{nsid} {cdw10:08x} {cdw11:x} {data}"
        ));
        result
    }
    fn admin(&mut self, command: NvmePassthruCmd, data: Transfer<'_>) -> Result<i32, Errno> {
        let bytes = self.admin.pop_front().unwrap_or_default();
        let data = simulate_transfer(&bytes, data);
        self.asked
            .push(format!("admin {:02x} {data}", command.opcode));
        Ok(0)
    }
}

fn disk(io: impl IntoIterator<Item = (Result<i32, Errno>, Vec<u8>)>) -> Nvme<Fake> {
    let fake = Fake {
        io: io.into_iter().collect(),
        ..Fake::default()
    };
    Nvme::with_calls(fake, "/dev/nvme0n7".to_owned())
}

fn key(value: u64) -> Key {
    Key::new(value).unwrap()
}

fn command_sent_for(verb: &Verb) -> String {
    let mut disk = disk([]);
    assert_eq!(
        disk.perform(verb, TIMEOUT).answer,
        Answer::Done(Reply::Good)
    );
    disk.calls.asked.join("; ")
}

fn register(existing: Option<u64>, new: Option<u64>, aptpl: bool) -> Verb {
    Verb::register(existing.and_then(Key::new), new.and_then(Key::new), aptpl)
}

#[test]
fn keys_select_register_replace_or_unregister() {
    assert_eq!(
        command_sent_for(&register(None, Some(2), true)),
        "0d ns7 c0000000 0 out 00 00 00 00 00 00 00 00 02 00 00 00 00 00 00 00"
    );
    assert_eq!(
        command_sent_for(&register(Some(1), Some(2), false)),
        "0d ns7 00000002 0 out 01 00 00 00 00 00 00 00 02 00 00 00 00 00 00 00"
    );
    assert_eq!(
        command_sent_for(&register(Some(1), None, false)),
        "0d ns7 00000001 0 out 01 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00"
    );
}

#[test]
fn register_and_ignore_sets_iekey() {
    let verb = Verb::RegisterIgnoringExisting {
        new: Some(key(2)),
        options: RegisterOptions::default(),
    };
    assert!(command_sent_for(&verb).starts_with("0d ns7 0000000a 0 "));
}

#[test]
fn acquire_preempt_release_and_clear_carry_action_and_type() {
    assert!(
        command_sent_for(&Verb::Reserve {
            key: key(1),
            kind: WRITE_EXCLUSIVE
        })
        .starts_with("11 ns7 00000100 0 out 01")
    );
    let preempt = |abort| Verb::Preempt {
        key: key(1),
        victim: Some(key(2)),
        kind: ReservationType::WriteExclusiveRegistrantsOnly,
        abort,
    };
    assert_eq!(
        command_sent_for(&preempt(true)),
        "11 ns7 00000302 0 out 01 00 00 00 00 00 00 00 02 00 00 00 00 00 00 00"
    );
    assert!(command_sent_for(&preempt(false)).starts_with("11 ns7 00000301 0 "));
    assert_eq!(
        command_sent_for(&Verb::Release {
            key: key(1),
            kind: WRITE_EXCLUSIVE
        }),
        "15 ns7 00000100 0 out 01 00 00 00 00 00 00 00"
    );
    assert_eq!(
        command_sent_for(&Verb::Clear { key: key(1) }),
        "15 ns7 00000001 0 out 01 00 00 00 00 00 00 00"
    );
}

#[test]
fn unsupported_operations_are_not_sent() {
    let mut disk = disk([]);
    for verb in [
        Verb::TestUnitReady,
        Verb::Spc2Reserve,
        Verb::ClearTaskSet,
        register(None, None, false),
    ] {
        assert_eq!(
            disk.perform(&verb, TIMEOUT).answer,
            Answer::Unsupported,
            "{verb:?}"
        );
    }
    assert!(disk.calls.asked.is_empty());
}

#[test]
fn nonzero_status_is_an_error() {
    let ended = |status| {
        disk([(Ok(status), Vec::new())])
            .perform(&Verb::Clear { key: key(1) }, TIMEOUT)
            .answer
    };
    assert_eq!(ended(0x83), Answer::Conflict { holder: None });
    // The More and Do Not Retry bits are ignored.
    assert_eq!(ended(0x4083), Answer::Conflict { holder: None });
    assert_eq!(ended(0x4001), Answer::Unsupported);
    assert_eq!(ended(0x4002), Answer::Refused(Refusal::Nvme(2)));
    for status in [0x371, 0x302, 0x007, 0x021, 0x006, 0x019] {
        assert!(
            matches!(ended(status), Answer::OutcomeUnknown(_)),
            "{status:#x}"
        );
    }
}

#[test]
fn the_status_of_a_read_counts_as_its_scsi_equivalent() {
    use crate::procedures::transient::Transient;
    use crate::procedures::{is_path_failure, is_rejected_request};
    for (status, transient, is_of_path, is_rejected) in [
        (0x021, Some(Transient::Busy), false, false),
        (0x007, Some(Transient::Transition), false, false),
        (0x303, Some(Transient::Transition), true, false),
        (0x302, None, true, false),
        (0x371, None, true, false),
        (0x4002, None, false, true),
    ] {
        let read = Verb::ReadState;
        let answer = disk([(Ok(status), Vec::new())])
            .perform(&read, TIMEOUT)
            .answer;
        assert_eq!(Transient::of(&read, &answer), transient, "{status:#x}");
        assert_eq!(is_path_failure(&answer), is_of_path, "{status:#x}");
        assert_eq!(is_rejected_request(&answer), is_rejected, "{status:#x}");
    }
}

#[test]
fn only_its_answer_tells_whether_a_target_can_abort() {
    let abort = Verb::Preempt {
        key: key(1),
        victim: Some(key(2)),
        kind: WRITE_EXCLUSIVE,
        abort: true,
    };
    for (status, answer, support) in [
        (0, Answer::Done(Reply::Good), Support::Yes),
        (0x4002, Answer::Unsupported, Support::No),
        (0x4083, Answer::Conflict { holder: None }, Support::Unknown),
    ] {
        let mut disk = disk([(Ok(status), Vec::new())]);
        assert_eq!(disk.perform(&abort, TIMEOUT).answer, answer);
        assert_eq!(disk.capabilities().preempt_and_abort, support);
    }
}

#[test]
fn ioctl_errors_are_classified() {
    let failed = |error| {
        disk([(Err(error), Vec::new())])
            .perform(&Verb::Clear { key: key(1) }, TIMEOUT)
            .answer
    };
    assert!(matches!(
        failed(Errno::EACCES),
        Answer::NotSent(Unsent::NotPermitted(what)) if what.contains("CAP_SYS_ADMIN")
    ));
    assert_eq!(failed(Errno::ENOTTY), Answer::Unsupported);
    assert!(matches!(failed(Errno::EINTR), Answer::OutcomeUnknown(_)));
}

/// Encodes a report. Each entry of `hosts` is (host, key, is holder).
fn report(form: ReportForm, kind: u8, persists: bool, hosts: &[(u8, u64, bool)]) -> Vec<u8> {
    let registrants = hosts.iter().map(|&(host, value, holder)| Registrant {
        controller: 0xffff,
        holder,
        host: HostId([host; 16]),
        key: key(value),
    });
    ReservationReport {
        generation: 9,
        kind: ReservationType::from_nvme_code(kind),
        persists,
        registrants: registrants.collect(),
    }
    .emit(form)
}

fn state(disk: &mut Nvme<Fake>) -> PersistentState {
    let answer = disk.perform(&Verb::ReadState, TIMEOUT).answer;
    let Answer::Done(Reply::State(state)) = answer else {
        panic!("{answer:?}");
    };
    state
}

#[test]
fn a_report_names_hosts_keys_and_the_holder() {
    let bytes = report(EXTENDED_FORM, 3, true, &[(1, 0x11, false), (2, 0x22, true)]);
    let mut disk = disk([(Ok(0), bytes)]);
    let state = state(&mut disk);
    assert_eq!(state.generation, 9);
    assert!(state.is_held_by(key(0x22)));
    assert_eq!(
        state.registrations[1].nexus,
        Some(NexusId::Nvme {
            host: HostId([2; 16])
        })
    );
    assert_eq!(disk.capabilities().aptpl_active, Support::Yes);
    assert_eq!(disk.calls.asked, ["0e ns7 0000020f 1 in 2112"]);
}

#[test]
fn fallback_to_short_host_identifiers_is_remembered() {
    let short = || (Ok(0), report(SHORT_FORM, 0, false, &[(3, 0x33, false)]));
    let mut disk = disk([(Ok(0x4018), Vec::new()), short(), short()]);
    let first = state(&mut disk);
    let mut host = [0; 16];
    host[..8].fill(3);
    assert_eq!(
        first.registrations[0].nexus,
        Some(NexusId::Nvme { host: HostId(host) })
    );
    state(&mut disk);
    let eds: Vec<_> = disk
        .calls
        .asked
        .iter()
        .map(|asked| asked.split(' ').nth(3).unwrap())
        .collect();
    assert_eq!(eds, ["1", "0", "0"]);
}

#[test]
fn truncated_report_is_read_again_with_a_larger_buffer() {
    let hosts: Vec<_> = (0..100).map(|n| (n, u64::from(n) + 1, false)).collect();
    let whole = || (Ok(0), report(EXTENDED_FORM, 0, false, &hosts));
    let mut disk = disk([whole(), whole()]);
    assert_eq!(state(&mut disk).registrations.len(), 100);
}

#[test]
fn under_all_registrants_nobody_is_named_as_the_holder() {
    let mut disk = disk([(
        Ok(0),
        report(EXTENDED_FORM, 5, false, &[(1, 0x11, true), (2, 0x22, true)]),
    )]);
    let state = state(&mut disk);
    assert_eq!(state.reservation.unwrap().key, None);
    assert!(state.is_held_by(key(0x11)));
}

#[test]
fn a_report_that_breaks_its_format_is_malformed() {
    let mut bad_type = report(EXTENDED_FORM, 0, false, &[]);
    bad_type[4] = 9;
    let mut no_key = report(EXTENDED_FORM, 0, false, &[(1, 1, false)]);
    no_key[64 + 8] = 0;
    let mut endless = report(EXTENDED_FORM, 0, false, &[]);
    endless[5..7].fill(0xff);
    let bad_reports = [bad_type, no_key, endless];
    for bytes in bad_reports {
        let answer = disk([(Ok(0), bytes.clone()), (Ok(0), bytes)])
            .perform(&Verb::ReadState, TIMEOUT)
            .answer;
        assert!(
            matches!(answer, Answer::Refused(Refusal::Malformed(_))),
            "{answer:?}"
        );
    }
}

fn identify_namespace_data(types: TypeMask) -> Vec<u8> {
    IdentifyNamespace {
        blocks: 8,
        block_bytes: 512,
        shared: true,
        persists_capable: true,
        types,
        ignore_existing_key: true,
        nguid: [1; 16],
        eui64: [0; 8],
    }
    .emit()
}

#[test]
fn identify_reports_types_persistence_and_host_registration() {
    let controller = IdentifyController {
        reservations: true,
        ..IdentifyController::default()
    }
    .emit();
    let namespace = identify_namespace_data(
        TypeMask::default()
            .with(WRITE_EXCLUSIVE)
            .with(ReservationType::ExclusiveAccessRegistrantsOnly),
    );
    let mut disk = disk([(Ok(0), report(EXTENDED_FORM, 0, false, &[]))]);
    disk.calls.admin = [controller, namespace].into();
    let answer = disk.perform(&Verb::ReadCapabilities, TIMEOUT).answer;
    let Answer::Done(Reply::Capabilities(found)) = answer else {
        panic!("{answer:?}");
    };
    assert_eq!(found.aptpl_capable, Support::Yes);
    assert_eq!(found.aptpl_active, Support::No);
    assert_eq!(found.attentions, Support::No);
    assert!(found.host_registration);
    let types = found.types.unwrap();
    assert!(types.contains(WRITE_EXCLUSIVE));
    assert!(types.contains(ReservationType::ExclusiveAccessRegistrantsOnly));
    assert!(!types.contains(ReservationType::ExclusiveAccess));
}

#[test]
fn namespace_without_reservations_is_detected() {
    let mut disk = disk([]);
    disk.calls.admin = [
        IdentifyController::default().emit(),
        identify_namespace_data(TypeMask::default()),
    ]
    .into();
    let _answer = disk.perform(&Verb::ReadCapabilities, TIMEOUT);
    assert_eq!(disk.capabilities().persistent, Support::No);
}

#[test]
fn identifiers_are_spelled_as_by_the_kernel() {
    let uuid = "uuid.abababab-abab-abab-abab-abababababab";
    let nguid = format!("eui.{}", "01".repeat(16));
    // The last descriptor has a length that is wrong for its type.
    let descriptors = [
        &[2, 16, 0, 0][..],
        &[1; 16],
        &[3, 16, 0, 0],
        &[0xab; 16],
        &[3, 1, 0, 0, 7],
    ];
    let admin = [
        descriptors.concat(),
        identify_namespace_data(TypeMask::default()),
    ]
    .into();
    let mut fake = Fake {
        admin,
        ..Fake::default()
    };
    assert_eq!(names::read(&mut fake, 7, uuid).unwrap(), [uuid, &nguid]);
    assert_eq!(names::read(&mut fake, 7, &nguid).unwrap(), [&*nguid]);
    assert!(names::read(&mut fake, 7, &nguid).unwrap().is_empty());
}
