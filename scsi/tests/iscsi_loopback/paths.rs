//! Disks with several portals, of which some are silent or refuse I/O.

use super::*;
use scsi::disk::{self, Disk, Purpose};
use scsi::disk::{Attentions, PathProbe, PathState, open_promptly, preview_arbiter};
use std::time::Instant;
use test_support::cable::Cable;

impl Target {
    fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }
}

fn url(portals: &[SocketAddr]) -> String {
    let portals: Vec<_> = portals.iter().map(ToString::to_string).collect();
    format!("iscsi://{}/{TARGET_NAME}/0", portals.join(","))
}

fn options(purpose: Purpose) -> disk::Options<'static> {
    disk::Options {
        purpose,
        bound: TIMEOUT,
        initiator: Some("iqn.2026-01.test:host"),
        ..disk::Options::default()
    }
}

fn test_path(disk: &mut Disk, path: usize) -> Result<Completion, DeviceError> {
    let device = disk.paths[path].device.as_mut().unwrap();
    device.execute(&Cdb::new(&TUR).unwrap(), Data::None, TIMEOUT)
}

#[test]
fn a_silent_portal_is_not_awaited_and_is_used_once_it_responds() {
    let target = Target::start("", "");
    let cable = Cable::to(target.address()).unwrap();
    let name = url(&[cable.address, target.address()]);
    cable.pull();
    let mut disks = [
        disk::open(&name, &options(Purpose::Arbitrate)).unwrap(),
        open_promptly(&name, &options(Purpose::Verb)).unwrap(),
    ];
    for disk in &mut disks {
        assert!(test_path(disk, 0).is_ok());
        let why = test_path(disk, 1).unwrap_err().to_string();
        assert!(why.contains("has not responded yet"), "{why}");
    }
    cable.plug_into(target.address());
    let began = Instant::now();
    while disks.iter_mut().any(|disk| test_path(disk, 1).is_err()) {
        assert!(began.elapsed() < TIMEOUT);
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn an_arbiters_session_depends_only_on_its_url() {
    let target = Target::start("", "");
    let (name, options) = (url(&[target.address(); 2]), options(Purpose::Arbitrate));
    for (suffix, isids) in [
        ("", ["80714c000000", "80714c000001"]),
        ("?session=0", ["807163740000", "807163740001"]),
        ("?session=9", ["807163740900", "807163740901"]),
    ] {
        let name = format!("{name}{suffix}");
        let preview = preview_arbiter(&name, &options).unwrap().unwrap();
        let disk = disk::open(&name, &options).unwrap();
        for (session, isid) in preview.sessions.iter().zip(isids) {
            assert!(session.nexus.contains(isid), "{session:?}");
            let mut names = vec![session.nexus.clone()];
            names.extend(session.former_nexus.clone());
            assert!(disk.paths.iter().any(|path| path.lock_names == names));
            assert_eq!(session.former_nexus.is_some(), suffix.is_empty());
        }
    }
}

#[test]
fn a_portal_that_refuses_the_login_does_not_hide_the_others() {
    let (target, locked) = (
        Target::start("", ""),
        Target::start("", "initiator me my-long-secret"),
    );
    let name = url(&[locked.address(), target.address()]);
    let disk = disk::open(&name, &options(Purpose::Verb)).unwrap();
    assert_eq!(disk.paths.len(), 1);
    assert!(disk.remarks.concat().contains("CHAP is required"));
}

#[test]
fn a_new_session_is_not_used_unless_it_identifies_the_disk() {
    let first = Target::start("on TUR: drop", "");
    let nameless = Target::start("on INQUIRY: lie", "");
    let cable = Cable::to(first.address()).unwrap();
    let mut disk = disk::open(&url(&[cable.address]), &options(Purpose::Arbitrate)).unwrap();
    cable.plug_into(nameless.address());
    assert!(matches!(
        test_path(&mut disk, 0),
        Err(DeviceError::Transport(_))
    ));
    assert!(matches!(
        test_path(&mut disk, 0),
        Err(DeviceError::NotSent(_))
    ));
}

#[test]
fn a_handle_sends_nothing_until_its_lost_write_has_ended() {
    let target = Target::start("at 1 on WRITE: late-effect 600s", "");
    let (cable, mut options) = (Cable::to(target.address()).unwrap(), target.options());
    options.portal.port = cable.address.port();
    let mut writer = target.connect(options);
    let (mut other, short) = (writer.clone(), Duration::from_millis(50));
    cable.pull();
    let cdb = Cdb::new(&[0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0]).unwrap();
    assert_eq!(
        writer.execute(&cdb, Data::Out(&[1; 512]), short),
        Err(DeviceError::TimedOut)
    );
    assert!(matches!(
        run_within(&mut writer, &TUR, short),
        Err(DeviceError::NotSent(_))
    ));
    assert_eq!(
        run_within(&mut other, &TUR, short),
        Err(DeviceError::TimedOut)
    );
    cable.plug_into(target.address());
    assert_eq!(run(&mut writer, &TUR), Ok("GOOD".to_owned()));
}

#[test]
fn a_probe_asks_for_the_port_state_only_if_it_may_clear_attentions() {
    for (code, state) in [
        ("0a", PathState::Transitioning),
        ("0b", PathState::Standby),
        ("0c", PathState::Unavailable),
    ] {
        let target = Target::start(&format!("on TUR: sense 02/04/{code}"), "");
        let (name, options) = (url(&[target.address()]), options(Purpose::Verb));
        let wwid = disk::open(&name, &options).unwrap().identity.wwid.unwrap();
        let mut probe = PathProbe::new(&name, &wwid, &options).unwrap();
        let mut run = |attentions| probe.run(attentions, TIMEOUT).pop_first().unwrap().1;
        assert_eq!(run(Attentions::Keep), PathState::Active);
        assert_eq!(run(Attentions::KeepOnUsablePaths), PathState::Active);
        assert_eq!(run(Attentions::MayClear), state);
        assert_eq!(
            run(Attentions::KeepOnUsablePaths) == state,
            state == PathState::Unavailable
        );
    }
}

/// A device whose page 83h ends after its first designator, which is the T10 name.
struct OnlyT10(Box<dyn Device>);

impl Device for OnlyT10 {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        timeout: Duration,
    ) -> Result<Completion, DeviceError> {
        match data {
            Data::In(page) if cdb.as_bytes().starts_with(&[0x12, 1, 0x83]) => {
                let done = self.0.execute(cdb, Data::In(page), timeout)?;
                page[3] = 4 + page[7];
                Ok(done)
            }
            Data::In(_) | Data::Out(_) | Data::None => self.0.execute(cdb, data, timeout),
        }
    }

    fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        Err(ResetError::Unsupported)
    }
}

#[test]
fn a_unit_that_gains_a_name_stays_the_same_on_another_portal_and_in_a_new_session() {
    let target = Target::start("at 1 on TUR: drop", "");
    let cable = Cable::to(target.address()).unwrap();
    let wrap = |path: &str, devices: Vec<Box<dyn Device>>| {
        if path != url(&[cable.address]) {
            return devices;
        }
        let hide = |device| Box::new(OnlyT10(device)) as Box<dyn Device>;
        devices.into_iter().map(hide).collect()
    };
    let options = disk::Options {
        wrap_device: Some(&wrap),
        ..options(Purpose::Verb)
    };
    let both = disk::open(&url(&[target.address(), cable.address]), &options).unwrap();
    assert_eq!((both.paths.len(), both.identity.names.len()), (2, 2));

    let mut disk = disk::open(&url(&[cable.address]), &options).unwrap();
    assert!(disk.identity.wwid.as_ref().unwrap().starts_with("t10."));
    assert_eq!(disk.identity.wwid, both.identity.wwid);
    test_path(&mut disk, 0).unwrap_err();
    // Only the wrapper of the first login hides the NAA name.
    assert_eq!(test_path(&mut disk, 0).map(drop), Ok(()));
}
