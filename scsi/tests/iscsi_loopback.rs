//! The initiator and the target over real sockets on loopback.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "helpers of tests, on threads and the real clock"
)]

mod paths;
mod shared_disk;

use scsi::device::{Completion, Data, Device, DeviceError, ResetError};
use scsi::iscsi::initiator::{ConnectError, IscsiDevice, Options, Portal, own_isid};
use scsi::iscsi::keyring::Keyring;
use scsi::iscsi::negotiation::{DigestPreference, Preferences};
use scsi::iscsi::pdu::{Isid, Lun};
use scsi::iscsi::target::{Backend, FileStore, Quirk, Server, Settings};
use scsi::logical_unit::{Config, LogicalUnit};
use scsi::reservation::{Attention, ResetScope, Unsent};
use scsi::wire::cdb::Cdb;
use scsi::wire::status::Status;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::thread::JoinHandle;
use std::time::Duration;
use test_support::Scratch;

const TARGET_NAME: &str = "iqn.2026-01.test:disk";
/// A timeout so long that it expires only if something hangs.
const TIMEOUT: Duration = Duration::from_secs(20);
const TUR: [u8; 6] = [0; 6];
const RESERVE6: [u8; 6] = [0x16, 0, 0, 0, 0, 0];

/// A target on a thread of its own.
struct Target {
    port: u16,
    _file: Scratch,
    stop: Option<UnixStream>,
    thread: Option<JoinHandle<()>>,
}

impl Target {
    fn start(schedule: &str, secrets: &str) -> Self {
        Self::with_quirks(schedule, secrets, &[])
    }

    fn with_quirks(schedule: &str, secrets: &str, quirks: &[Quirk]) -> Self {
        let file = Scratch::vacant();
        let store = FileStore::open(&file, Some(8 << 20)).unwrap();
        let config = Config {
            blocks: store.blocks().unwrap(),
            ..Config::default()
        };
        let backend = Backend::new(LogicalUnit::new(config), store, schedule.parse().unwrap());
        let settings = Settings {
            name: TARGET_NAME.to_owned(),
            allowed: Vec::new(),
            keyring: Keyring::parse(secrets).unwrap(),
            wishes: Settings::negotiation_preferences(),
        };
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let server = Server::listen(&[any_port; 2], settings, backend).unwrap();
        let mut server = server.with_quirks(quirks);
        let port = server.addresses()[0].port();
        let (stop, stopped) = UnixStream::pair().unwrap();
        let thread = std::thread::spawn(move || server.serve(&stopped).unwrap());
        Self {
            port,
            _file: file,
            stop: Some(stop),
            thread: Some(thread),
        }
    }

    fn options(&self) -> Options {
        Options {
            portal: Portal {
                host: "127.0.0.1".to_owned(),
                port: self.port,
            },
            target: TARGET_NAME.to_owned(),
            lun: Lun::default(),
            initiator: "iqn.2026-01.test:host".to_owned(),
            isid: own_isid().unwrap(),
            credentials: None,
            target_credentials: None,
            wishes: Preferences::default(),
        }
    }

    /// Opens a session and consumes its power-on unit attention.
    fn connect(&self, options: Options) -> IscsiDevice {
        let mut device = IscsiDevice::connect(options, TIMEOUT).unwrap();
        assert_eq!(run(&mut device, &TUR), Ok("29/01".to_owned()));
        device
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        drop(self.stop.take());
        self.thread.take().unwrap().join().unwrap();
    }
}

/// Runs a command without data, and returns its status or sense code.
fn run(device: &mut IscsiDevice, cdb: &[u8]) -> Result<String, DeviceError> {
    run_within(device, cdb, TIMEOUT)
}

fn run_within(
    device: &mut IscsiDevice,
    cdb: &[u8],
    timeout: Duration,
) -> Result<String, DeviceError> {
    let done = device.execute(&Cdb::new(cdb).unwrap(), Data::None, timeout)?;
    Ok(match done.sense {
        Some(sense) => format!("{:02x}/{:02x}", sense.asc, sense.ascq),
        None => done.status.to_string(),
    })
}

fn write(device: &mut IscsiDevice, data: &[u8]) -> Result<Completion, DeviceError> {
    let blocks = u8::try_from(data.len() >> 17).unwrap();
    let cdb = Cdb::new(&[0x2a, 0, 0, 0, 0, 8, 0, blocks, 0, 0]).unwrap();
    device.execute(&cdb, Data::Out(data), TIMEOUT)
}

#[test]
fn data_round_trips_under_all_negotiated_parameters() {
    let target = Target::start("", "");
    let data: Vec<u8> = (0..512 * 1024_u32).map(|at| (at / 7 % 251) as u8).collect();
    for (at, digests) in [
        DigestPreference::Unwanted,
        DigestPreference::Preferred,
        DigestPreference::Required,
    ]
    .into_iter()
    .enumerate()
    {
        for (initial_r2t, immediate_data) in
            [(true, true), (true, false), (false, true), (false, false)]
        {
            let wishes = Preferences {
                digests,
                initial_r2t,
                immediate_data,
                receive_bytes_max: [4096, 65_536, 262_144][at],
                ..Preferences::default()
            };
            let mut device = target.connect(Options {
                wishes,
                ..target.options()
            });
            let done = write(&mut device, &data).unwrap();
            assert_eq!((done.status, done.transferred), (Status::GOOD, data.len()));
            let mut back = vec![0; data.len()];
            let cdb = Cdb::new(&[0x28, 0, 0, 0, 0, 8, 0, 4, 0, 0]).unwrap();
            let done = device.execute(&cdb, Data::In(&mut back), TIMEOUT).unwrap();
            assert_eq!((done.status, done.transferred), (Status::GOOD, data.len()));
            assert!(back == data, "{wishes:?}");
        }
    }
}

#[test]
fn resets_and_clear_task_set_reach_the_unit() {
    let target = Target::start("", "");
    let mut holder = target.connect(target.options());
    let mut other = target.connect(target.options());
    for scope in [ResetScope::Lun, ResetScope::Target] {
        assert_eq!(run(&mut holder, &RESERVE6), Ok("GOOD".to_owned()));
        assert_eq!(run(&mut other, &TUR), Ok("RESERVATION CONFLICT".to_owned()));
        assert_eq!(other.clear_task_set(TIMEOUT), Ok(()));
        assert_eq!(run(&mut other, &TUR), Ok("RESERVATION CONFLICT".to_owned()));
        assert_eq!(other.reset(scope, false, TIMEOUT), Ok(()));
        for device in [&mut holder, &mut other] {
            assert_eq!(run(device, &TUR), Ok("29/03".to_owned()));
            assert_eq!(run(device, &TUR), Ok("GOOD".to_owned()));
        }
    }
}

#[test]
fn refused_reset_has_no_effect() {
    let target = Target::start("on RESET: conflict", "");
    let mut device = target.connect(target.options());
    assert_eq!(run(&mut device, &RESERVE6), Ok("GOOD".to_owned()));
    let refused = device.reset(ResetScope::Lun, false, TIMEOUT);
    let expected = ResetError::Refused("function rejected".to_owned());
    assert_eq!(refused, Err(expected));
    assert_eq!(run(&mut device, &TUR), Ok("GOOD".to_owned()));
}

#[test]
fn same_isid_replaces_the_session_and_the_loss_is_reported() {
    let target = Target::start("", "");
    let options = Options {
        isid: Isid([0x80, 1, 2, 3, 4, 5]),
        ..target.options()
    };
    let mut old = target.connect(options.clone());
    assert_eq!(run(&mut old, &RESERVE6), Ok("GOOD".to_owned()));
    let mut new = IscsiDevice::connect(options, TIMEOUT).unwrap();
    assert_eq!(run(&mut new, &TUR), Ok("29/07".to_owned()));
    // The old session is lost, so the command's outcome is unknown.
    assert!(matches!(
        run(&mut old, &TUR),
        Err(DeviceError::Transport(_))
    ));
    // The next command logs in again. The initiator and the target each report the lost nexus once.
    assert_eq!(run(&mut old, &TUR), Ok("29/07".to_owned()));
    assert_eq!(run(&mut old, &TUR), Ok("29/07".to_owned()));
    assert_eq!(run(&mut old, &TUR), Ok("GOOD".to_owned()));
}

#[test]
fn a_lost_session_is_reported_before_the_next_command_is_sent() {
    let target = Target::start("at 2 on TUR: drop", "");
    let mut device = target.connect(target.options());
    assert_eq!(run(&mut device, &RESERVE6), Ok("GOOD".to_owned()));
    assert!(matches!(
        run(&mut device, &TUR),
        Err(DeviceError::Transport(_))
    ));
    let mut other = target.connect(target.options());
    // The device reports the lost session instead of performing the RESERVE.
    let attention = device
        .execute(&Cdb::new(&RESERVE6).unwrap(), Data::None, TIMEOUT)
        .unwrap()
        .sense
        .unwrap()
        .attention();
    assert_eq!(attention, Some(Attention::new(0x29, 0x07)));
    assert_eq!(run(&mut other, &TUR), Ok("GOOD".to_owned()));
}

#[test]
fn relogin_follows_the_redirect_again() {
    let target = Target::with_quirks("at 2 on TUR: drop", "", &[Quirk::Redirects]);
    let mut device = target.connect(target.options());
    assert!(matches!(
        run(&mut device, &TUR),
        Err(DeviceError::Transport(_))
    ));
    assert_eq!(run(&mut device, &TUR), Ok("29/07".to_owned()));
}

#[test]
fn stopped_target_is_reported_as_no_path() {
    let target = Target::start("", "");
    let mut device = target.connect(target.options());
    drop(target);
    assert!(matches!(
        run(&mut device, &TUR),
        Err(DeviceError::Transport(_))
    ));
    assert!(matches!(
        run(&mut device, &TUR),
        Err(DeviceError::NotSent(Unsent::NoPath(_)))
    ));
}

#[test]
fn unanswered_command_times_out_and_the_session_continues() {
    let target = Target::start("at 2 on TUR: timeout-without-effect", "");
    let mut device = target.connect(target.options());
    let timeout = Duration::from_millis(50);
    assert_eq!(
        run_within(&mut device, &TUR, timeout),
        Err(DeviceError::TimedOut)
    );
    assert_eq!(run(&mut device, &TUR), Ok("GOOD".to_owned()));
}

#[test]
fn late_response_does_not_affect_the_next_command() {
    let target = Target::start("at 1 on READ: delay 2s", "");
    let mut device = target.connect(target.options());
    let read = Cdb::new(&[0x28, 0, 0, 0, 0, 0, 0, 0, 1, 0]).unwrap();
    let mut block = [9; 512];
    let timeout = Duration::from_millis(50);
    let timed_out = device.execute(&read, Data::In(&mut block), timeout);
    assert_eq!(timed_out, Err(DeviceError::TimedOut));
    std::thread::sleep(Duration::from_millis(2100));
    assert_eq!(run(&mut device, &TUR), Ok("GOOD".to_owned()));
    assert_eq!(block, [9; 512]);
    let done = device
        .execute(&read, Data::In(&mut block), TIMEOUT)
        .unwrap();
    assert_eq!((done.transferred, block), (512, [0; 512]));
}

#[test]
fn session_survives_repeated_timeouts_if_aborts_complete() {
    let target = Target::start("after 1 on TUR: timeout-without-effect", "");
    let mut device = target.connect(target.options());
    let timeout = Duration::from_millis(20);
    // The target responds to the aborts, so the session survives any number of timeouts.
    for _ in 0..20 {
        assert_eq!(
            run_within(&mut device, &TUR, timeout),
            Err(DeviceError::TimedOut)
        );
        assert_eq!(run(&mut device, &RESERVE6), Ok("GOOD".to_owned()));
    }
}

#[test]
fn idle_session_is_kept_alive_on_a_strict_target() {
    let target = Target::with_quirks("", "", &[Quirk::EndsSilent]);
    let mut device = target.connect(target.options());
    assert_eq!(run(&mut device, &RESERVE6), Ok("GOOD".to_owned()));
    // The target drops a session after 5 s without traffic.
    std::thread::sleep(Duration::from_secs(7));
    assert_eq!(run(&mut device, &TUR), Ok("GOOD".to_owned()));
    let mut other = target.connect(target.options());
    assert_eq!(run(&mut other, &TUR), Ok("RESERVATION CONFLICT".to_owned()));
}

#[test]
fn handles_of_one_session_take_turns() {
    let target = Target::start("on RESERVE: delay 3s", "");
    let device = target.connect(target.options());
    let mut slow = device.clone();
    let mut impatient = device;
    let waits = std::thread::spawn(move || run(&mut slow, &RESERVE6));
    // Retry until the session is busy, which happens once the other thread has started its command.
    let busy = loop {
        match run_within(&mut impatient, &TUR, Duration::from_millis(1500)) {
            Ok(_) => std::thread::sleep(Duration::from_millis(1)),
            Err(error) => break error,
        }
    };
    assert_eq!(busy, DeviceError::NotSent(Unsent::Busy));
    assert_eq!(waits.join().unwrap(), Ok("GOOD".to_owned()));
    assert_eq!(run(&mut impatient, &TUR), Ok("GOOD".to_owned()));
}

#[test]
fn mutual_chap_authenticates_both_sides() {
    const SECRETS: &str = "initiator me my-long-secret\ntarget disk its-own-secret";
    let target = Target::start("", SECRETS);
    let login = |secrets: &str| {
        let keyring = Keyring::parse(secrets).unwrap();
        let options = Options {
            credentials: keyring.choose(None).ok().cloned(),
            target_credentials: keyring.target,
            ..target.options()
        };
        IscsiDevice::connect(options, TIMEOUT)
    };
    assert!(login(SECRETS).is_ok());
    assert!(login("initiator me my-long-secret").is_ok());
    for (secrets, word) in [
        ("", "CHAP is required"),
        ("initiator me another-secret", "wrong CHAP name or secret"),
        ("initiator you my-long-secret", "wrong CHAP name or secret"),
        (
            "initiator me my-long-secret\ntarget disk not-its-secret",
            "may be an impostor",
        ),
        (
            "initiator me my-long-secret\ntarget tape its-own-secret",
            "may be an impostor",
        ),
    ] {
        let refused = login(secrets).unwrap_err();
        assert!(matches!(refused, ConnectError::Login(_)), "{refused:?}");
        assert!(refused.to_string().contains(word), "{refused}");
    }
    // An initiator that requires mutual CHAP rejects a target without it.
    let open = Target::start("", "");
    let keyring = Keyring::parse(SECRETS).unwrap();
    let options = Options {
        credentials: keyring.choose(None).ok().cloned(),
        target_credentials: keyring.target,
        ..open.options()
    };
    assert!(IscsiDevice::connect(options, TIMEOUT).is_err());
}

#[test]
fn closed_and_unresponsive_ports_get_distinct_errors() {
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = free.local_addr().unwrap().port();
    let target = Target::start("", "");
    let options = Options {
        portal: Portal {
            host: "127.0.0.1".to_owned(),
            port,
        },
        ..target.options()
    };
    // The port is listening, but never responds.
    let silent = IscsiDevice::connect(options.clone(), Duration::from_millis(100));
    assert_eq!(silent.unwrap_err(), ConnectError::TimedOut);
    drop(free);
    let refused = IscsiDevice::connect(options, TIMEOUT).unwrap_err();
    assert!(
        matches!(refused, ConnectError::Connection(_)),
        "{refused:?}"
    );
}

#[test]
fn a_thousand_connections_disturb_no_session() {
    let target = Target::start("", "");
    let mut device = target.connect(target.options());
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, target.port));
    let mut idle = Vec::new();
    for round in 0..10 {
        // Keep at most 100 client descriptors open at a time.
        idle.clear();
        for _ in 0..100 {
            idle.push(std::net::TcpStream::connect(address).unwrap());
        }
        assert_eq!(
            run(&mut device, &TUR),
            Ok("GOOD".to_owned()),
            "round {round}"
        );
    }
}
