//! Tests block I/O on a fake sysfs with two controllers, a fake clock and scripted results.

use super::*;
use crate::device::{Completion, Data, Device, DeviceError};
use crate::linux::Roots;
use crate::linux::nvme::blocks::Blocks;
use crate::wire::cdb::{Access, BlockRange, Command};
use crate::wire::sense::Sense;
use crate::wire::status::Status;
use std::fs;
use std::sync::{Arc, Mutex};
use test_support::Scratch;

#[derive(Default)]
struct Script {
    now_s: u64,
    metadata_bytes: u8,
    results: VecDeque<Result<i32, Errno>>,
    /// The opcode and dwords 10 to 12 of each I/O command.
    sent: Vec<(u8, [u32; 3])>,
}

impl Calls for Arc<Mutex<Script>> {
    fn namespace_id(&mut self) -> Result<u32, Errno> {
        Ok(1)
    }

    fn io(&mut self, command: NvmePassthruCmd, data: Transfer<'_>) -> Result<i32, Errno> {
        let start = match data {
            Transfer::In(buffer) => buffer.as_ptr(),
            Transfer::Out(bytes) => bytes.as_ptr(),
        };
        assert_eq!(start.addr() % 4096, 0, "blocks must not straddle pages");
        let mut script = self.lock().unwrap();
        let dwords = [command.cdw10, command.cdw11, command.cdw12];
        script.sent.push((command.opcode, dwords));
        script.results.pop_front().unwrap_or(Ok(0))
    }

    fn admin(&mut self, command: NvmePassthruCmd, data: Transfer<'_>) -> Result<i32, Errno> {
        let mut bytes = [0; IDENTIFY_LENGTH];
        if command.cdw10 == CNS_NAMESPACE {
            // 2^40 blocks of 512 bytes.
            (bytes[5], bytes[130]) = (1, 9);
            bytes[128] = self.lock().unwrap().metadata_bytes;
        } else {
            // A Command Quiesce Time of two seconds.
            bytes[386..388].copy_from_slice(&2000_u16.to_le_bytes());
        }
        simulate_transfer(&bytes, data);
        Ok(0)
    }
}

struct Host {
    root: Scratch,
    script: Arc<Mutex<Script>>,
}

impl Host {
    fn new() -> Self {
        let root = Scratch::vacant();
        let script = Arc::default();
        let host = Self { root, script };
        host.set("nsid", "1");
        host.set("queue/logical_block_size", "512");
        host.set("queue/max_hw_sectors_kb", "8");
        host.set("queue/max_segments", "33");
        for n in 0..2 {
            host.set(&format!("device/nvme{n}/nvme0c{n}n1/nsid"), "1");
            for (name, value) in [("transport", "tcp"), ("state", "live"), ("kato", "5")] {
                host.set(&format!("device/nvme{n}/{name}"), value);
            }
        }
        host.script().now_s = 100;
        host
    }

    fn set(&self, attribute: &str, value: &str) {
        let path = self.root.join("class/block/nvme0n1").join(attribute);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, value).unwrap();
    }

    fn script(&self) -> std::sync::MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }

    /// Opens the namespace as a new process would.
    fn namespace(&self) -> Arc<Namespace> {
        let roots = Roots {
            sys: self.root.clone(),
            proc: self.root.clone(),
            dev: self.root.clone(),
        };
        let user = User {
            arbitrates: true,
            has_sys_admin: true,
        };
        let mut namespace = Namespace::new("nvme0n1", None, &roots, user);
        let script = Arc::clone(&self.script);
        namespace.clock = Box::new(move || Duration::from_secs(script.lock().unwrap().now_s));
        namespace.runtime_dir = self.root.join("run");
        Arc::new(namespace)
    }

    fn execute(&self, command: Command, data: Data<'_>) -> Result<Completion, DeviceError> {
        let mut device = Blocks::new(Arc::clone(&self.script), self.namespace());
        device.execute(&command.cdb(), data, TIMEOUT)
    }

    fn write(&self, lba: u64, blocks: u32) -> Result<Completion, DeviceError> {
        let (range, access) = (BlockRange::new(lba, blocks), Access::default());
        let bytes = vec![0; 512 * blocks as usize];
        self.execute(Command::Write { range, access }, Data::Out(&bytes))
    }

    fn is_ready(&self) -> bool {
        self.execute(Command::TestUnitReady, Data::None).is_ok()
    }

    fn may_register(&self) -> bool {
        let mut verbs = self.namespace().guard(Box::new(disk([])));
        let exchange = verbs.perform(&register(None, Some(1), true), TIMEOUT);
        exchange.answer == Answer::Done(Reply::Good)
    }
}

#[test]
fn a_write_is_split_at_the_transfer_limit_and_has_fua() {
    let host = Host::new();
    assert_eq!(host.write(0xffff_fff8, 20).unwrap().transferred, 20 * 512);
    let expected = [(1, [0xffff_fff8, 0, 0x4000_000f]), (1, [8, 1, 0x4000_0003])];
    assert_eq!(host.script().sent, expected);

    host.script().results = [Ok(0), Err(Errno::EAGAIN)].into();
    assert!(matches!(host.write(0, 20), Err(DeviceError::Transport(_))));
}

#[test]
fn invalid_commands_never_reach_the_controller() {
    let host = Host::new();
    let (range, access) = (BlockRange::new(0, 2), Access::default());
    let short = host.execute(Command::Read { range, access }, Data::In(&mut [0; 512]));
    assert_eq!(short.unwrap().sense, Some(Sense::INVALID_FIELD_IN_CDB));
    let beyond = host.write(u64::MAX, 1);
    assert_eq!(beyond.unwrap().sense, Some(Sense::LBA_OUT_OF_RANGE));
    let other = host.execute(Command::Reserve6, Data::None);
    assert_eq!(other.unwrap().sense, Some(Sense::INVALID_OPCODE));
    assert_eq!(host.script().sent, []);
}

#[test]
fn a_write_that_was_refused_or_not_sent_causes_no_wait() {
    let host = Host::new();
    host.script().results = [Ok(0x4083), Ok(0x280), Ok(0x302), Err(Errno::EAGAIN)].into();
    let write = || host.write(0, 1);
    assert_eq!(write().unwrap().status, Status::RESERVATION_CONFLICT);
    assert_eq!(write().unwrap().sense, Some(Sense::WRITE_ERROR));
    assert_eq!(write().unwrap().sense, Some(Sense::new(2, 0x04, 0x0c)));
    assert!(matches!(write(), Err(DeviceError::NotSent(_))));
    assert!(host.is_ready() && host.may_register());
}

#[test]
fn a_lost_write_holds_back_the_host_for_its_slowest_controller() {
    for loss in [Err(Errno::EINTR), Ok(0x370), Ok(0x371), Ok(0x7c0)] {
        let host = Host::new();
        host.set("device/nvme1/kato", "10");
        host.script().results = [loss].into();
        assert!(matches!(host.write(0, 1), Err(DeviceError::Transport(_))));
        host.script().now_s += 31;
        assert!(matches!(host.write(0, 1), Err(DeviceError::NotSent(_))));
        assert!(!host.is_ready() && !host.may_register());
        assert_eq!(host.script().sent.len(), 1);
        host.script().now_s += 1;
        assert!(host.write(0, 1).is_ok() && host.may_register());
    }
}

#[test]
fn the_wait_for_a_dead_writer_starts_only_after_its_death() {
    let host = Host::new();
    let noted = host.namespace().note_write(17 * TIMEOUT, Duration::MAX);
    host.script().now_s += 1000;
    assert!(host.is_ready(), "others may read beside a live writer");
    assert!(!host.may_register());
    drop(noted);
    assert!(!host.is_ready() && !host.may_register());
    host.script().now_s += 17;
    assert!(host.is_ready() && host.may_register());
}

#[test]
fn a_boot_counts_as_a_lost_write_only_for_the_log() {
    let host = Host::new();
    host.script().now_s = 16;
    assert!(!host.is_ready() && host.may_register());
    host.script().now_s = 18;
    assert!(host.is_ready());
}

#[test]
fn an_unfit_namespace_is_refused_with_the_reason() {
    let refuses = |reason: &str, spoil: fn(&Host)| {
        let host = Host::new();
        spoil(&host);
        let error = host.write(0, 1).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert_eq!(host.script().sent, []);
    };
    refuses("keep-alive", |host| host.set("device/nvme1/kato", "0"));
    refuses("host IDs", |host| host.set("device/nvme1/hostid", "2"));
    refuses("zoned", |host| host.set("queue/zoned", "host-managed"));
    refuses("metadata", |host| host.script().metadata_bytes = 8);
    refuses("reformatted", |host| {
        host.set("queue/logical_block_size", "4096");
    });
    refuses("no usable controller", |host| {
        host.set("device/nvme0/state", "connecting");
        host.set("device/nvme1/nvme0c1n1/ana_state", "inaccessible");
    });
}

#[test]
fn an_interrupted_write_is_busy_unless_the_controller_forbids_a_retry() {
    let host = Host::new();
    host.script().results = [Ok(0x21), Ok(0x4021), Ok(0), Ok(0x4)].into();
    assert_eq!(host.write(0, 1).unwrap().status, Status::BUSY);
    assert_eq!(host.write(0, 1).unwrap().status, Status::CHECK_CONDITION);
    let partial = host.write(0, 20).unwrap();
    assert_eq!(
        (partial.status, partial.transferred),
        (Status::CHECK_CONDITION, 0)
    );
}
