//! Tests `qctl arbitrate --log`. The owner claims an epoch and passes it to its command. On a clean
//! stop, it keeps its reservation and writes a hand-over marker to the log.

use super::world::{RunningProcess, WAIT_TIMEOUT, World};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use qlog::maintenance::{Claimant, Observations, record_term};
use quorum_arbiter::lun::Lun;
use serde_json::Value;
use std::os::unix::fs::FileExt;
use std::process::Command;

impl World {
    /// Creates a log on the disk itself.
    pub(super) fn create_log(&self, cluster: &str) {
        let name = format!("emu:{}?nexus=operator", self.file("disk").display());
        create(&[&name, "--cluster", cluster]);
    }

    /// Creates a log on the disk with the default cluster name.
    pub(super) fn create_default_log(&self) {
        create(&[&format!(
            "emu:{}?nexus=operator",
            self.file("disk").display()
        )]);
    }

    /// Claims the log on the disk as node 9 would through a gateway with its own reservations.
    fn claim_behind_the_reservation(&self) {
        let name = format!("emu:{}?nexus=n1", self.file("disk").display());
        let mut disk = scsi::disk::open(&name, &scsi::disk::Options::default()).unwrap();
        let lun = Lun::on_disk(&mut disk, WAIT_TIMEOUT).unwrap();
        let mut found = qlog::open(lun.unfenced(), &mut ()).unwrap();
        let claimant = Claimant {
            term_id: 9,
            node: 9,
            host: "rival".to_owned(),
            wall_ms: 0,
        };
        record_term(&mut found, claimant, Observations::default(), &[]);
        let claim = qlog::Claim::new(qlog::Owner { node: 9, key: 9 }, qlog::Fencing::Unfenced);
        found.claim(claim).unwrap();
    }

    /// Creates a log in a file and returns its path.
    pub(super) fn create_log_file(&self, cluster: &str) -> String {
        let path = self.file("log").display().to_string();
        create(&[&path, "--size", "1MiB", "--cluster", cluster]);
        path
    }
}

fn create(arguments: &[&str]) {
    let created = Command::new(env!("CARGO_BIN_EXE_qctl"))
        .args(["log", "create"])
        .args(arguments)
        .output()
        .unwrap();
    assert!(created.status.success(), "{created:?}");
}

/// Waits for ownership and returns the claimed epoch.
fn wait_for_claimed_epoch(qctl: &mut RunningProcess) -> Value {
    let epoch = qctl.until("log-claimed")["epoch"].clone();
    if !qctl.seen.iter().any(|event| event["event"] == "owner") {
        qctl.until("owner");
    }
    epoch
}

#[test]
fn each_command_gets_a_new_epoch_in_its_environment() {
    retry_if_late(|| {
        let world = World::new();
        world.create_log("qctl");
        let printed = world.file("said");
        let line = format!("echo $QCTL_EPOCH > {}", printed.display());
        for turn in 1..=3 {
            let mut qctl = world.start(1, &["--log=disk"], &["sh", "-c", &line]);
            assert_eq!(wait_for_claimed_epoch(&mut qctl), turn);
            assert_eq!(qctl.until("log-parked")["error"], Value::Null);
            assert_eq!(qctl.until("stopped")["reason"], "parked");
            assert_eq!(qctl.wait_for_exit().0, Some(0));
            let printed = std::fs::read_to_string(&printed).unwrap();
            assert_eq!(printed.trim(), turn.to_string());
            assert_eq!(world.registrations(), 1, "parked: it is still held");
        }
    });
}

#[test]
fn another_host_continues_the_epochs_of_a_log_that_was_created_again() {
    retry_if_late(|| {
        let world = World::new();
        let path = world.create_log_file("qctl");
        let epoch_of = |node| {
            let mut qctl = world.start(node, &[&format!("--log={path}")], &["true"]);
            let epoch = wait_for_claimed_epoch(&mut qctl).as_u64();
            assert_eq!(qctl.wait_for_exit().0, Some(0));
            epoch
        };
        let before = epoch_of(1);
        create(&[&path, "--yes"]);
        assert!(epoch_of(2) > before);
    });
}

#[test]
fn owner_stops_for_good_when_another_holder_claims_its_log() {
    retry_if_late(|| {
        let world = World::new();
        world.create_log("qctl");
        let mut owner = world.start(1, &["--log=disk", "--again"], &["sleep", "1000"]);
        owner.until("command-started");
        world.claim_behind_the_reservation();
        let (code, error) = owner.wait_for_exit();
        assert_eq!(code, Some(113), "{error}");
        let printed = format!("{:?}", owner.seen);
        assert!(
            printed.contains("has claimed epoch 2 (node 9)"),
            "{printed}"
        );
    });
}

#[test]
fn the_owner_repairs_a_damaged_superblock() {
    retry_if_late(|| {
        let world = World::new();
        let path = world.create_log_file("qctl");
        let mut qctl = world.start(1, &[&format!("--log={path}")], &[]);
        qctl.until("log-claimed");
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        file.write_all_at(&[0xdb; 8 * 4096], 0).unwrap();
        while !qctl.until("remark").to_string().contains("repaired") {}
        // The log now survives the loss of the copies at its other end.
        file.write_all_at(&[0xdb; 8 * 4096], (1 << 20) - 8 * 4096)
            .unwrap();
        let image = qlog::storage::MemoryStorage::from_image(std::fs::read(path).unwrap(), 512);
        assert_eq!(qlog::peek(&image).unwrap().epoch.0, 1);
    });
}

#[test]
fn a_log_without_superblocks_is_refused_and_not_reformatted() {
    retry_if_late(|| {
        let world = World::new();
        let path = world.create_log_file("qctl");
        let mut image = std::fs::read(&path).unwrap();
        for block in image.chunks_mut(4096) {
            if block.starts_with(b"QLOG-SB") {
                block[16..].fill(0xdb);
            }
        }
        std::fs::write(&path, &image).unwrap();
        let mut qctl = world.start(1, &[&format!("--log={path}")], &["true"]);
        qctl.until("held");
        let (code, error) = qctl.wait_for_exit();
        assert_ne!(code, Some(0));
        assert!(error.contains("every superblock is damaged"), "{error}");
        assert!(std::fs::read(&path).unwrap() == image);
    });
}

#[test]
fn a_parked_disk_is_taken_by_the_next_node_before_its_wait_is_over() {
    retry_if_late(|| {
        let world = World::new();
        let log = format!("--log={}", world.create_log_file("qctl"));
        let mut first = world.start(1, &[&log], &[]);
        let key = first.until("held")["key"].clone();
        assert_eq!(wait_for_claimed_epoch(&mut first), 1);
        first.signal(Signal::SIGTERM);
        assert_eq!(first.until("stopped")["reason"], "parked");
        assert_eq!(first.wait_for_exit().0, Some(0));

        let mut second = world.start(2, &[&log], &[]);
        let waiting = second.until("waiting");
        let taking = second.until("taking");
        assert_eq!(taking["victim"], key);
        let ns = |event: &Value| event["monotonic_ns"].as_u64().unwrap();
        let wait_ms = waiting["for_ms"].as_f64().unwrap();
        let waited = (ns(&taking) - ns(&waiting)) as f64 / 1e6;
        assert!(waited < wait_ms, "{waited} of {wait_ms} ms");
        assert_eq!(wait_for_claimed_epoch(&mut second), 2);
    });
}
