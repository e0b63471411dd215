//! `SharedDisk` over several portals, and over the emulated disk's behaviours.

use super::{TARGET_NAME, TIMEOUT, Target};
use scsi::disk::Purpose;
use scsi::host::session_lock::{LockError, SessionLock};
use scsi::procedures::read_capabilities;
use scsi::reservation::{Key, ReservationType, Support};
use scsi::{Access, DiskError, FenceOutcome, SharedDisk};
use std::time::Duration;
use test_support::Scratch;
use test_support::cable::Cable;

const A: Key = Key::new(0xa).unwrap();
const B: Key = Key::new(0xb).unwrap();

/// A target that each host reaches on two paths.
struct Hosts {
    target: Target,
    cable: Cable,
    dir: Scratch,
}

impl Hosts {
    fn new(faults: &str) -> Self {
        let target = Target::start(faults, "");
        let dir = Scratch::dir();
        let cable = Cable::to(([127, 0, 0, 1], target.port).into()).unwrap();
        Self { target, cable, dir }
    }

    fn url(&self) -> String {
        let (port, second) = (self.target.port, self.cable.address);
        format!("iscsi://127.0.0.1:{port},{second}/{TARGET_NAME}/0")
    }

    fn access(&self, host: &str) -> Access {
        Access::new()
            .initiator(format!("iqn.2026-01.test:{host}"))
            .lock_dir(self.dir.join(host))
            .timeout(TIMEOUT)
    }

    fn open(&self, host: &str) -> SharedDisk {
        SharedDisk::open(&self.url(), &self.access(host)).unwrap()
    }
}

fn keys(disk: &mut SharedDisk) -> Vec<Key> {
    let state = disk.state().unwrap();
    state.registrations.iter().map(|entry| entry.key).collect()
}

#[test]
fn a_registration_covers_all_paths_switches_aptpl_on_and_outlives_its_handle() {
    let hosts = Hosts::new("");
    let (mut a, b) = (hosts.open("a"), hosts.open("b"));
    a.register(A).unwrap();
    b.register(B).unwrap();
    assert_eq!(keys(&mut a), [A, A, B, B]);
    assert!(matches!(a.register(B), Err(DiskError::OtherKey(_))));
    assert!(matches!(a.resume(B), Err(DiskError::NotRegistered(B))));
    b.resume(B).unwrap().unregister().unwrap();
    assert_eq!(keys(&mut a), [A, A]);
    let access = hosts.access("c");
    let mut disk = scsi::disk::open(&hosts.url(), &access.options(Purpose::Verb)).unwrap();
    let can = read_capabilities(&mut disk.paths, TIMEOUT).unwrap();
    assert_eq!(can.aptpl_active, Support::Yes);
}

#[test]
fn a_registrant_locks_the_session_of_its_host() {
    let hosts = Hosts::new("");
    let _registrant = hosts.open("a").register(A).unwrap();
    let lock = |url: String| SessionLock::take(&hosts.dir.join("a"), &[url], Duration::ZERO);
    for same_target in [hosts.url(), format!("iscsi://127.0.0.1/{TARGET_NAME}/1")] {
        assert!(matches!(lock(same_target), Err(LockError::Busy(_))));
    }
    assert!(
        lock(format!("iscsi://127.0.0.1/{TARGET_NAME}2/0"))
            .unwrap()
            .is_some()
    );
    assert_eq!(keys(&mut hosts.open("a")), [A, A]);
}

#[test]
fn numbered_sessions_of_one_host_are_held_at_once() {
    let hosts = Hosts::new("");
    let url = format!("{}?session=1", hosts.url());
    let mut numbered = SharedDisk::open(&url, &hosts.access("a")).unwrap();
    let first = hosts.open("a").register(A).unwrap();
    numbered.register(B).unwrap();
    assert_eq!(keys(&mut numbered), [A, A, B, B]);
    numbered.resume(B).unwrap().unregister().unwrap();
    first.unregister().unwrap();
    assert!(SharedDisk::open(&format!("{url}000"), &hosts.access("a")).is_err());
}

#[test]
fn a_failed_path_is_reported_and_registered_later() {
    let hosts = Hosts::new("at 1 on REGISTER: sense 02/04/0c");
    let mut disk = hosts.open("a");
    let mut a = disk.register(A).unwrap();
    assert_eq!(a.skipped_paths().len(), 1);
    hosts.open("b").register(B).unwrap();
    assert_eq!(a.fence(B).unwrap(), FenceOutcome::Removed);
    assert_eq!(keys(&mut disk), [A]);
    drop(a);
    assert!(disk.register(A).unwrap().skipped_paths().is_empty());
    assert_eq!(keys(&mut disk), [A, A]);
}

#[test]
fn a_change_that_the_disk_refuses_or_ignores_is_an_error() {
    for faults in ["ABORT: conflict", "ABORT: lie", "PR-RESERVE: lie"] {
        let hosts = Hosts::new(faults);
        hosts.open("b").register(B).unwrap();
        let fenced = hosts.open("a").register(A).unwrap().fence(B);
        assert!(matches!(fenced, Err(DiskError::NotFenced(_))), "{faults}");
    }
    let hosts = Hosts::new("at 1 on REGISTER: lie");
    let registered = hosts.open("a").register(A);
    assert!(matches!(registered, Err(DiskError::NoEffect(_))));
}

#[test]
fn fencing_keeps_the_type_on_every_kind_of_disk() {
    let hosts = Hosts::new("");
    for behaviour in ["standard", "lio", "tgt"] {
        for kind in ReservationType::ALL {
            let file = hosts.dir.join(format!("{behaviour}-{kind}"));
            let [mut disk, other] = ["a", "b"].map(|host| {
                let file = file.display();
                let name = format!("emu:{file}?nexus={host}&behaviour={behaviour}&size=1M");
                let disk = SharedDisk::open(&name, &hosts.access(host));
                disk.unwrap().accept_no_aptpl()
            });
            let mut b = other.register(B).unwrap();
            b.reserve(kind).unwrap();
            disk.register(A).unwrap();
            assert!(disk.register(B).is_err());
            let mut a = disk.register(A).unwrap();
            assert_eq!(a.reserve(kind).is_ok(), kind.admits_registrants());
            assert!(matches!(a.fence(A), Err(DiskError::OwnKey)));
            assert_eq!(a.fence(B).unwrap(), FenceOutcome::Removed);
            assert_eq!(a.fence(B).unwrap(), FenceOutcome::Absent);
            let state = disk.state().unwrap();
            assert!(state.is_held_by(A) && !state.has_key(B));
            assert_eq!(state.reservation.unwrap().kind, kind, "{behaviour}");
            assert!(matches!(b.fence(A), Err(DiskError::NotRegistered(B))));
            a.unregister().unwrap();
        }
    }
}

#[test]
fn a_failed_change_can_be_repeated() {
    let hosts = Hosts::new("at 1 on REGISTER: lie");
    let mut disk = hosts.open("a");
    disk.register(A).unwrap_err();
    disk.register(A).unwrap();
    assert_eq!(keys(&mut disk), [A, A]);

    let hosts = Hosts::new("REGISTER: sense 05/24/00");
    let refused = hosts.open("a").register(A);
    assert!(
        matches!(refused, Err(DiskError::Command { .. })),
        "{refused:?}"
    );
}

#[test]
fn a_second_registrant_and_an_unusable_lock_have_different_errors() {
    let hosts = Hosts::new("");
    let _registrant = hosts.open("a").register(A).unwrap();
    let impatient = hosts.access("a").timeout(Duration::from_secs(2));
    let second = SharedDisk::open(&hosts.url(), &impatient)
        .unwrap()
        .register(A);
    assert!(matches!(second, Err(DiskError::Busy(_))), "{second:?}");
    std::fs::write(hosts.dir.join("b"), "not a directory").unwrap();
    let unlocked = hosts.open("b").register(B);
    assert!(
        matches!(unlocked, Err(DiskError::Lock { .. })),
        "{unlocked:?}"
    );
}

#[test]
fn errors_name_what_stands_in_the_way() {
    let hosts = Hosts::new("");
    let file = hosts.dir.join("disk");
    let open = |file: &std::path::Path, host| {
        let name = format!("emu:{}?nexus={host}&behaviour=tgt&size=1M", file.display());
        SharedDisk::open(&name, &hosts.access(host))
    };
    assert!(matches!(
        open(&file.join("missing"), "a"),
        Err(DiskError::Open(_))
    ));
    let mut strict = open(&file, "a").unwrap();
    assert!(matches!(strict.register(A), Err(DiskError::NoAptpl)));
    assert_eq!(keys(&mut strict), []);
    let [a, b, c] = ["a", "b", "c"].map(|host| open(&file, host).unwrap().accept_no_aptpl());
    assert!(matches!(a.register_with_aptpl(A), Err(DiskError::NoAptpl)));
    let mut holder = a.register(A).unwrap();
    holder.reserve(ReservationType::WriteExclusive).unwrap();
    let mut other = b.register(B).unwrap();
    let reserved = other.reserve(ReservationType::WriteExclusive);
    assert!(matches!(reserved, Err(DiskError::Reserved(held)) if held.key == Some(A)));
    c.register(B).unwrap();
    assert!(matches!(
        other.unregister(),
        Err(DiskError::StillRegistered(B))
    ));

    let another = hosts.dir.join("another");
    open(&another, "a").unwrap();
    std::fs::rename(another, file).unwrap();
    assert!(matches!(a.register(A), Err(DiskError::Replaced)));
}
