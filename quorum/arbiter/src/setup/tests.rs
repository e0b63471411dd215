use super::{
    ExpectedDisk, Guards, LocalUse, ReadyDisk, SessionLocks, SetupError, SharedContent, settings,
};
use crate::arbiter::{ContendOptions, LockError, Scheduling, StartError};
use crate::test_dir::TestDir;
use quorum_protocol::arbitration::{Config, Mode, NodeNumber};
use quorum_protocol::times::Profile;
use scsi::disk::{ArbiterPreview, Disk, Options, PlannedSession, Purpose, Usage, UsageKind};

const UNUSED: Guards<'static> = Guards {
    expected: ExpectedDisk::Any,
    known_disks: None,
    local_use: LocalUse::Refused { to_mount: None },
    shared_content: SharedContent::Refused,
};

#[test]
fn a_name_that_leads_to_another_disk_is_refused() {
    let dir = TestDir::new("setup-identity");
    let refusal = |expected, wwid: Option<&str>| {
        let result = prepare(&dir, Guards { expected, ..UNUSED }, |disk| {
            disk.name = "sdb".into();
            disk.identity.wwid = wwid.map(str::to_owned);
        });
        result.err().map(|error| error.to_string())
    };
    assert_eq!(refusal(ExpectedDisk::Any, None), None);
    assert_eq!(refusal(ExpectedDisk::Wwid("naa.1"), Some("naa.1")), None);
    assert_eq!(refusal(ExpectedDisk::UniqueName("sdb"), None), None);
    assert_eq!(
        refusal(ExpectedDisk::Wwid("naa.1"), Some("naa.2")).unwrap(),
        "sdb now refers to the disk naa.2, not naa.1"
    );
    assert_eq!(
        refusal(ExpectedDisk::Wwid("sdb"), None).unwrap(),
        "sdb now refers to the disk without a name, not sdb"
    );
    assert_eq!(
        refusal(ExpectedDisk::UniqueName("naa.1"), Some("naa.2")).unwrap(),
        "sdb now leads to naa.2 instead of naa.1"
    );
}

#[test]
fn a_disk_in_use_is_refused_unless_that_is_allowed() {
    let dir = TestDir::new("setup-use");
    let swap = |disk: &mut Disk| {
        let (node, kind) = ("sdb1".into(), UsageKind::Swap);
        disk.usages.push(Usage { node, kind });
    };
    let attach = |disk: &mut Disk| disk.attached.push("sdb".into());
    let refusal = prepare(&dir, UNUSED, swap).unwrap_err();
    assert!(matches!(refusal, SetupError::InUse(_)), "{refusal}");
    let refusal = prepare(&dir, UNUSED, attach).unwrap_err();
    assert!(matches!(refusal, SetupError::Attached(_)), "{refusal}");
    let shared = Guards {
        local_use: LocalUse::WhileHeld,
        ..UNUSED
    };
    prepare(&dir, shared, swap).unwrap();
    prepare(&dir, shared, attach).unwrap();
}

#[test]
fn the_hosts_lock_excludes_a_second_contender() {
    let dir = TestDir::new("setup-lock");
    let contend = |cluster| {
        let mut ready = prepare(&dir, UNUSED, |_| ()).unwrap();
        let times = Profile::Default.times(Mode::Persistent);
        let config = Config::new(Mode::Persistent, cluster, NodeNumber(1), times);
        let settings = settings(ready.disk(), config, Some(dir.path())).unwrap();
        let options = ContendOptions {
            scheduling: Scheduling::Ordinary,
            ..ContendOptions::default()
        };
        ready.contend(None, None, settings, options)
    };
    let _first = contend("alpha").unwrap();
    let refusal = contend("beta").unwrap_err();
    assert!(matches!(refusal, StartError::Lock(LockError::Taken { .. })));
}

#[test]
fn a_disk_that_gains_a_name_keeps_its_locks_and_passes_for_the_same() {
    let dir = TestDir::new("setup-gain");
    let contend = |expected, names: &[&str]| {
        let edit = |disk: &mut Disk| {
            disk.identity.wwid = Some(names[0].to_owned());
            disk.identity.names = names.iter().map(ToString::to_string).collect();
        };
        let mut ready = prepare(&dir, Guards { expected, ..UNUSED }, edit).unwrap();
        let times = Profile::Default.times(Mode::Persistent);
        let config = Config::new(Mode::Persistent, "alpha", NodeNumber(1), times);
        let settings = settings(ready.disk(), config, Some(dir.path())).unwrap();
        let options = ContendOptions {
            scheduling: Scheduling::Ordinary,
            ..ContendOptions::default()
        };
        ready.contend(None, None, settings, options)
    };
    // Its escaped form is too long for a file name.
    let t10 = format!("t10.ACME{}1", " ".repeat(60));
    let _first = contend(ExpectedDisk::Any, &[&t10]).unwrap();
    let refusal = contend(ExpectedDisk::UniqueName(&t10), &["naa.1", &t10]).unwrap_err();
    assert!(matches!(refusal, StartError::Lock(LockError::Taken { .. })));
    contend(ExpectedDisk::Any, &["naa.2", "t10.ACME 2"]).unwrap();
}

#[test]
fn a_service_keeps_the_session_that_its_previous_version_had() {
    let dir = TestDir::new("setup-former");
    let lun = |number: u8| {
        let name = format!("emu:{}?nexus=a", dir.path().join("disk").display());
        let mut disk = scsi::disk::open(&name, &Options::default()).unwrap();
        (disk.name, disk.identity.wwid) = (format!("url-{number}"), Some(format!("wwid-{number}")));
        let sessions = vec![PlannedSession {
            target: "target".into(),
            nexus: format!("lun-{number}"),
            former_nexus: Some("former".into()),
        }];
        ArbiterPreview { disk, sessions }
    };
    let keep = |number| SessionLocks::keep_former(&lun(number), dir.path()).unwrap();
    assert!(keep(1).is_none(), "nothing has run since the boot");
    drop(SessionLocks::take(&lun(1), dir.path()).unwrap());
    assert!(keep(1).is_none(), "this version has run last");

    for number in [1, 2] {
        let lock = dir.path().join(format!("arbiter+wwid-{number}+former"));
        std::fs::write(lock, format!("{:<16}\n", u32::MAX)).unwrap();
    }
    let kept = keep(2).unwrap();
    assert_eq!(kept.1, "url-2?session=0");
    assert!(keep(1).is_none(), "two LUNs cannot have that session");
    SessionLocks::take(&lun(1), dir.path()).unwrap();
    drop(kept);
    assert!(keep(2).is_some(), "a later term keeps it too");
}

#[test]
fn a_free_disk_is_refused_if_its_paths_keep_separate_reservations() {
    let dir = TestDir::new("setup-gateways");
    let check = |file: &str| {
        let name = format!("emu:{}?nexus=b", dir.path().join(file).display());
        let mut second = scsi::disk::open(&name, &Options::default()).unwrap();
        let mut ready = prepare(&dir, UNUSED, |it| it.paths.append(&mut second.paths)).unwrap();
        let times = Profile::Classic.times(Mode::Persistent);
        let config = Config::new(Mode::Persistent, "alpha", NodeNumber(1), times);
        let result = ready.check_enforcement(&config);
        for path in ready.disk().paths.chunks_mut(1) {
            let state = scsi::procedures::read_state(path, super::OPEN_TIMEOUT).unwrap();
            assert!(state.registrations.is_empty());
        }
        result
    };
    check("disk").unwrap();
    let refusal = check("gateway").unwrap_err().to_string();
    assert!(refusal.contains("separate reservations"), "{refusal}");
}

/// Prepares an emulated disk, whose description `edit` changes before the guards see it.
fn prepare(
    dir: &TestDir,
    guards: Guards<'_>,
    edit: impl FnOnce(&mut Disk),
) -> Result<ReadyDisk, SetupError> {
    let name = format!("emu:{}?nexus=a", dir.path().join("disk").display());
    let transport = |purpose| {
        assert_eq!(purpose, Purpose::Arbitrate);
        let mut disk = scsi::disk::open(&name, &Options::default()).unwrap();
        edit(&mut disk);
        Ok(disk)
    };
    let (ready, warnings) = guards
        .open(SessionLocks::NOT_NEEDED, transport, |error| error)?
        .drain()?;
    assert!(warnings.is_empty(), "{warnings:?}");
    Ok(ready)
}
