//! Tests the emulated disk: persistence across processes, crash safety, and invalid input.
#![cfg(feature = "emulated")]
#![expect(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests that start and kill processes, and helpers of tests that cannot go on"
)]

use scsi::device::{Completion, Data, Device, DeviceError};
use scsi::emulated::{self, EmulatedDevice, EmulatedError, StoreError};
use scsi::reservation::{Key, ReservationType, ResetScope, Unsent};
use scsi::wire::cdb::{Access, BlockRange, Command, PrOutAction};
use scsi::wire::persistent_out::BasicList;
use scsi::wire::status::Status;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns a per-test path at which no file exists.
fn unused_path(test: &str) -> PathBuf {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("emulated-{test}"));
    if path.exists() {
        fs::remove_file(&path).unwrap();
    }
    path
}

fn open(path: &std::path::Path, nexus: &str) -> EmulatedDevice {
    emulated::open(&format!("emu:{}?nexus={nexus}", path.display()), TIMEOUT).unwrap()
}

fn send(device: &mut EmulatedDevice, command: Command, data_out: &[u8]) -> Completion {
    let data = if data_out.is_empty() {
        Data::None
    } else {
        Data::Out(data_out)
    };
    device.execute(&command.cdb(), data, TIMEOUT).unwrap()
}

fn pr_out(
    device: &mut EmulatedDevice,
    action: PrOutAction,
    kind: u8,
    key: u64,
    service_action_key: u64,
) -> Status {
    let list = BasicList {
        key: Key::new(key),
        service_action_key: Key::new(service_action_key),
        ..BasicList::default()
    }
    .emit();
    let command = Command::PersistentReserveOut {
        action,
        scope: 0,
        kind,
        parameter_list_length: u32::try_from(list.len()).unwrap(),
    };
    send(device, command, &list).status
}

fn write(device: &mut EmulatedDevice, lba: u64, fill: u8) -> Status {
    let command = Command::Write {
        range: BlockRange::new(lba, 1),
        access: Access::FUA,
    };
    send(device, command, &[fill; 512]).status
}

fn read(device: &mut EmulatedDevice, lba: u64) -> Vec<u8> {
    let mut block = vec![0xee; 512];
    let command = Command::Read {
        range: BlockRange::new(lba, 1),
        access: Access::default(),
    };
    let done = device
        .execute(&command.cdb(), Data::In(&mut block), TIMEOUT)
        .unwrap();
    assert_eq!((done.status, done.transferred), (Status::GOOD, 512));
    block
}

#[test]
fn reservation_applies_to_other_hosts_after_the_holder_closes() {
    let path = unused_path("shared");
    let mut a = open(&path, "a");
    assert_eq!(
        pr_out(&mut a, PrOutAction::Register, 0, 0, 0xa),
        Status::GOOD
    );
    assert_eq!(
        pr_out(&mut a, PrOutAction::Reserve, 5, 0xa, 0),
        Status::GOOD
    );
    assert_eq!(write(&mut a, 7, 0x77), Status::GOOD);
    drop(a);

    let mut b = open(&path, "b");
    assert_eq!(write(&mut b, 7, 0x11), Status::RESERVATION_CONFLICT);
    assert_eq!(read(&mut b, 7), [0x77; 512]);
    let state = b.snapshot_unit(TIMEOUT).unwrap().persistent_state();
    assert!(state.is_held_by(Key::new(0xa).unwrap()));
    assert_eq!(
        state.reservation.unwrap().kind,
        ReservationType::WriteExclusiveRegistrantsOnly
    );
    let nexus = state.registrations[0].nexus.as_ref().unwrap().to_string();
    assert_eq!(nexus, "iqn.2026-01.invalid.emulated:a,i,0x800000000001>1");
}

#[test]
fn spc2_reservation_lasts_until_nexus_loss_or_reset() {
    let path = unused_path("spc2");
    assert_eq!(
        send(&mut open(&path, "a"), Command::Reserve6, &[]).status,
        Status::GOOD
    );
    let mut b = open(&path, "b");
    let ready = |device: &mut EmulatedDevice| send(device, Command::TestUnitReady, &[]).status;
    assert_eq!(ready(&mut b), Status::RESERVATION_CONFLICT);
    assert_eq!(ready(&mut open(&path, "a")), Status::GOOD);

    open(&path, "a").nexus_loss(TIMEOUT).unwrap();
    assert_eq!(ready(&mut b), Status::GOOD);

    assert_eq!(send(&mut b, Command::Reserve10, &[]).status, Status::GOOD);
    open(&path, "c")
        .reset(ResetScope::Lun, false, TIMEOUT)
        .unwrap();
    assert!(b.snapshot_unit(TIMEOUT).unwrap().spc2_holder().is_none());
    let attention = send(&mut b, Command::TestUnitReady, &[]).sense.unwrap();
    assert_eq!((attention.key, attention.asc, attention.ascq), (6, 0x29, 3));
}

#[test]
fn a_power_cycle_drops_registrations_that_were_made_without_aptpl() {
    let path = unused_path("power");
    let mut a = open(&path, "a");
    assert_eq!(
        pr_out(&mut a, PrOutAction::Register, 0, 0, 0xa),
        Status::GOOD
    );
    assert_eq!(write(&mut a, 0, 0x33), Status::GOOD);
    a.power_cycle(TIMEOUT).unwrap();
    let unit = a.snapshot_unit(TIMEOUT).unwrap();
    assert!(unit.persistent_state().registrations.is_empty());
    assert_eq!(unit.persistent_state().generation, 0);
    assert_eq!(
        send(&mut a, Command::TestUnitReady, &[]).status,
        Status::CHECK_CONDITION
    );
    assert_eq!(read(&mut a, 0), [0x33; 512]);
}

#[test]
fn size_and_behaviour_are_fixed_at_creation() {
    let path = unused_path("made");
    let name = |rest: &str| format!("emu:{}?nexus=a{rest}", path.display());
    drop(emulated::open(&name("&size=1M&behaviour=tgt"), TIMEOUT).unwrap());
    let store_error = |rest: &str| match emulated::open(&name(rest), TIMEOUT).unwrap_err() {
        EmulatedError::Store { why, .. } => why,
        EmulatedError::Name { why, .. } => panic!("{why}"),
    };
    assert!(matches!(
        store_error("&size=2M"),
        StoreError::OtherSize {
            is: 2048,
            asked: 4096
        }
    ));
    assert!(matches!(
        store_error("&behaviour=lio"),
        StoreError::OtherBehaviour { .. }
    ));
    let mut again = emulated::open(&name(""), TIMEOUT).unwrap();
    let mut capacity = [0; 8];
    let done = again
        .execute(
            &Command::ReadCapacity10.cdb(),
            Data::In(&mut capacity),
            TIMEOUT,
        )
        .unwrap();
    assert_eq!(done.status, Status::GOOD);
    assert_eq!(capacity, [0, 0, 7, 0xff, 0, 0, 2, 0]);
}

#[test]
fn foreign_file_is_rejected_and_left_unchanged() {
    let path = unused_path("foreign");
    fs::write(&path, b"dear diary").unwrap();
    let name = format!("emu:{}?nexus=a", path.display());
    let error = emulated::open(&name, TIMEOUT).unwrap_err();
    assert!(
        error.to_string().contains("not an emulated disk"),
        "{error}"
    );
    assert_eq!(fs::read(&path).unwrap(), b"dear diary");
}

/// The byte offsets of the two state slots in the file.
const STATE_SLOT_OFFSETS: [u64; 2] = [4096, 4096 + 272 * 1024];

#[test]
fn one_torn_slot_rolls_back_and_two_are_corruption() {
    let path = unused_path("torn");
    let mut a = open(&path, "a");
    assert_eq!(pr_out(&mut a, PrOutAction::Register, 0, 0, 1), Status::GOOD);
    assert_eq!(pr_out(&mut a, PrOutAction::Register, 0, 1, 2), Status::GOOD);
    assert_eq!(pr_out(&mut a, PrOutAction::Register, 0, 2, 3), Status::GOOD);
    let key = |a: &mut EmulatedDevice| {
        a.snapshot_unit(TIMEOUT)
            .map(|unit| unit.persistent_state().registrations[0].key.get())
    };
    assert_eq!(key(&mut a).unwrap(), 3);
    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    // The third change went to slot 1.
    file.write_all_at(&[0xff; 8], STATE_SLOT_OFFSETS[1] + 40)
        .unwrap();
    assert_eq!(key(&mut a).unwrap(), 2);
    // The next change starts from the older, intact state and overwrites the partly written state
    // slot.
    assert_eq!(pr_out(&mut a, PrOutAction::Register, 0, 2, 4), Status::GOOD);
    assert_eq!(key(&mut a).unwrap(), 4);
    for slot in STATE_SLOT_OFFSETS {
        file.write_all_at(&[0xff; 8], slot + 40).unwrap();
    }
    assert!(matches!(key(&mut a), Err(StoreError::Damaged { .. })));
    let refused = a.execute(&Command::TestUnitReady.cdb(), Data::None, TIMEOUT);
    assert!(matches!(
        refused,
        Err(DeviceError::NotSent(Unsent::NoPath(_)))
    ));
}

#[test]
fn header_corruption_is_detected() {
    let path = unused_path("header");
    drop(open(&path, "a"));
    let whole = fs::read(&path).unwrap();
    for at in (0..whole.len()).step_by(97) {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x40;
        fs::write(&path, &damaged).unwrap();
        let name = format!("emu:{}?nexus=a", path.display());
        assert!(emulated::open(&name, TIMEOUT).is_err(), "byte {at}");
        assert_eq!(fs::read(&path).unwrap(), damaged, "byte {at}");
    }
}

#[test]
fn while_another_process_holds_the_lock_a_command_is_not_sent() {
    let path = unused_path("locked");
    let mut a = open(&path, "a");
    let other = fs::File::open(&path).unwrap();
    other.lock().unwrap();
    let refused = a.execute(
        &Command::TestUnitReady.cdb(),
        Data::None,
        Duration::from_millis(5),
    );
    assert_eq!(refused, Err(DeviceError::NotSent(Unsent::Busy)));
    other.unlock().unwrap();
    assert_eq!(
        send(&mut a, Command::TestUnitReady, &[]).status,
        Status::GOOD
    );
}

/// The environment variable that passes the disk's path to the child process in the kill test. The
/// child registers increasing keys forever.
const CHILD_DISK_ENV_VAR: &str = "SCSI_TEST_EMULATED_CHILD";

#[test]
fn child_that_never_ends_but_by_being_killed() {
    let Ok(path) = std::env::var(CHILD_DISK_ENV_VAR) else {
        return;
    };
    let mut a = open(&PathBuf::from(path), "a");
    let mut key = a
        .snapshot_unit(TIMEOUT)
        .unwrap()
        .persistent_state()
        .registrations
        .first()
        .map_or(0, |one| one.key.get());
    loop {
        let done = pr_out(&mut a, PrOutAction::Register, 0, key, key + 1);
        assert_eq!(done, Status::GOOD);
        key += 1;
    }
}

#[test]
fn kill_at_any_point_leaves_a_consistent_state() {
    let path = unused_path("killed");
    let mut seen = 0;
    for round in 0..40_u64 {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "emulated::child_that_never_ends_but_by_being_killed",
            ])
            .env(CHILD_DISK_ENV_VAR, &path)
            .stdout(std::process::Stdio::null())
            .spawn()
            .unwrap();
        // Wait until the child has made progress, then kill it at an arbitrary point.
        loop {
            let unit = open(&path, "b").snapshot_unit(TIMEOUT).unwrap();
            let state = unit.persistent_state();
            if state
                .registrations
                .first()
                .is_some_and(|one| one.key.get() > seen)
            {
                break;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        std::thread::sleep(Duration::from_micros(round * 37));
        child.kill().unwrap();
        child.wait().unwrap();

        let state = open(&path, "b")
            .snapshot_unit(TIMEOUT)
            .unwrap()
            .persistent_state();
        let key = state.registrations[0].key.get();
        assert!(key > seen, "an older state came back");
        // Each change increments both the generation and the key. Equal values therefore show that
        // the disk has not mixed two states.
        assert_eq!(u64::from(state.generation), key);
        seen = key;
    }
}

#[test]
fn reservations_and_raw_commands_share_one_nexus() {
    use scsi::disk::{self, OpenError, Options};
    use scsi::reservation::{Answer, Reply, Verb};

    let path = unused_path("disk");
    let name = format!("emu:{}?nexus=a&size=1M", path.display());
    let mut opened = disk::open(&name, &Options::default()).unwrap();
    assert_eq!(opened.identity.size_bytes(), Some(1 << 20));
    let first_path = &mut opened.paths[0];
    let key = Key::new(0xa);
    let register = Verb::register(None, key, false);
    let answer = first_path.reservations.perform(&register, TIMEOUT).answer;
    assert_eq!(answer, Answer::Done(Reply::Good));
    let reserve = Verb::Reserve {
        key: key.unwrap(),
        kind: ReservationType::WriteExclusive,
    };
    assert_eq!(
        first_path.reservations.perform(&reserve, TIMEOUT).answer,
        Answer::Done(Reply::Good)
    );
    let Answer::Done(Reply::State(state)) = first_path
        .reservations
        .perform(&Verb::ReadState, TIMEOUT)
        .answer
    else {
        panic!("the state is read");
    };
    assert_eq!(state.registrations[0].nexus, first_path.nexus);
    assert_eq!(state.registrations[0].holder, Some(true));
    let write = Command::Write {
        range: BlockRange::new(0, 1),
        access: Access::FUA,
    };
    let done = first_path
        .device
        .as_mut()
        .unwrap()
        .execute(&write.cdb(), Data::Out(&[1; 512]), TIMEOUT)
        .unwrap();
    assert_eq!(done.status, Status::GOOD);

    let no_nexus = disk::open("emu:x", &Options::default()).unwrap_err();
    assert!(matches!(no_nexus, OpenError::BadName { .. }), "{no_nexus}");
}
