use super::{Exclusion, ReadProbe, probe_writes};
use crate::test_dir::TestDir;
use quorum_protocol::arbitration::NodeNumber;
use scsi::device::fault::Fault;
use scsi::disk::{Disk, Options};
use scsi::reservation::{Answer, Key, RegisterOptions, ReservationType, ResetScope, Verb};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

fn open(dir: &TestDir, nexus: &str) -> Disk {
    let name = format!("emu:{}/disk?nexus={nexus}", dir.path().display());
    scsi::disk::open(&name, &Options::default()).unwrap()
}

fn send(dir: &TestDir, nexus: &str, verb: &Verb) {
    let answer = open(dir, nexus).paths[0]
        .reservations
        .perform(verb, TIMEOUT)
        .answer;
    assert!(matches!(answer, Answer::Done(_)), "{answer}");
}

#[test]
fn a_reset_starts_the_count_of_admitted_reads_over() {
    let dir = TestDir::new("exclusion-reads");
    let mut probe = ReadProbe::new(open(&dir, "b"));
    assert_eq!([probe.probe(TIMEOUT), probe.probe(TIMEOUT)], [None, None]);
    send(
        &dir,
        "c",
        &Verb::Reset {
            scope: ResetScope::Lun,
            escalate: false,
        },
    );
    assert_eq!([probe.probe(TIMEOUT), probe.probe(TIMEOUT)], [None, None]);
    assert_eq!(probe.probe(TIMEOUT), Some(Exclusion::Disproven));

    let mut disk = open(&dir, "b");
    (disk.identity.vendor, disk.identity.model) =
        (Some("QEMU".into()), Some("QEMU HARDDISK".into()));
    assert_eq!(
        ReadProbe::new(disk).probe(TIMEOUT),
        Some(Exclusion::Disproven)
    );
}

#[test]
fn only_an_admitted_write_with_data_disproves_a_persistent_reservation() {
    let dir = TestDir::new("exclusion-writes");
    let probe = |node, faults: &str| {
        let mut disk = open(&dir, "b");
        let device = disk.paths[0].device.take().unwrap();
        let faulty = Fault::new(
            device,
            faults.parse().unwrap(),
            Box::new(std::thread::sleep),
        );
        disk.paths[0].device = Some(Box::new(faulty.unwrap()));
        probe_writes(&mut disk, NodeNumber(node), TIMEOUT)
    };
    let register = |nexus, key| {
        let (new, options) = (Key::new(key), RegisterOptions::default());
        send(
            &dir,
            nexus,
            &Verb::Register {
                existing: None,
                new,
                options,
            },
        );
        new.unwrap()
    };
    assert_eq!(
        probe(2, ""),
        Exclusion::Disproven,
        "no reservation is visible"
    );
    let (key, kind) = (
        register("a", 0xa700_0001_0100_0001),
        ReservationType::WriteExclusiveRegistrantsOnly,
    );
    send(&dir, "a", &Verb::Reserve { key, kind });
    assert_eq!(probe(2, ""), Exclusion::Proven);
    assert_eq!(probe(2, "opcode 2a: lie"), Exclusion::Proven);
    assert!(matches!(
        probe(2, "opcode 2a: lie; CAW: sense 05/20/00"),
        Exclusion::Unproven(_)
    ));

    register("b", 0xa700_0001_0200_0001);
    assert!(
        matches!(probe(2, ""), Exclusion::Unproven(_)),
        "a contender may write"
    );
    assert_eq!(probe(3, ""), Exclusion::Disproven, "node 3 has no key");
    let lun = crate::lun::Lun::on_disk(&mut open(&dir, "a"), TIMEOUT).unwrap();
    assert_eq!(
        crate::disk::classify::first_data(&lun.reader(), 0).unwrap(),
        None
    );
}
