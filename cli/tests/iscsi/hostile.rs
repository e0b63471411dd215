//! Tests the target against clients that exhaust its sessions, send garbage, stall, or open a
//! thousand connections.

use super::world::{Disk, until};
use nix::sys::signal::Signal;
use scsi::device::{Data, Device as _};
use scsi::iscsi::initiator::{IscsiDevice, Options, Url, own_isid};
use scsi::iscsi::negotiation::Preferences;
use scsi::iscsi::target::SESSIONS_MAX;
use scsi::wire::cdb::Command;
use scsi::wire::status::Status;
use std::io::{ErrorKind, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Limit on the target's resident memory. It uses 6 MB when idle, and its connection limit bounds
/// what clients can add.
const RESIDENT_KIB_MAX: u64 = 100 * 1024;

fn open_session(url: &str) -> Result<IscsiDevice, String> {
    let url = Url::parse(url).unwrap();
    let options = Options {
        portal: url.portals[0].clone(),
        target: url.target,
        lun: url.lun,
        initiator: "iqn.2026-01.test:many".to_owned(),
        isid: own_isid().unwrap(),
        credentials: None,
        target_credentials: None,
        wishes: Preferences::default(),
    };
    IscsiDevice::connect(options, TIMEOUT).map_err(|error| error.to_string())
}

fn is_served(device: &mut IscsiDevice) -> bool {
    let ready = Command::TestUnitReady.cdb();
    // The first command gets the unit attention of a new nexus.
    (0..2).any(|_| {
        let done = device.execute(&ready, Data::None, TIMEOUT).unwrap();
        done.status == Status::GOOD
    })
}

fn connect(disk: &Disk) -> TcpStream {
    let (portal, _) = disk.url["iscsi://".len()..].split_once('/').unwrap();
    TcpStream::connect(portal).unwrap()
}

/// Closes the connection and waits for the target to close its end. Until then, the connection
/// counts towards the target's limit.
fn hang_up(mut client: TcpStream) {
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    let _was_reset = client.shutdown(Shutdown::Write);
    if let Err(error) = std::io::copy(&mut client, &mut std::io::sink()) {
        assert_ne!(error.kind(), ErrorKind::WouldBlock, "the target keeps it");
    }
}

fn resident_kib(disk: &Disk) -> u64 {
    let id = disk.server().process.id();
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.unwrap().trim().trim_end_matches(" kB");
    kib.parse().unwrap()
}

#[test]
#[ignore = "slow"]
fn target_enforces_its_session_limit_and_frees_slots() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut sessions: Vec<IscsiDevice> = (0..SESSIONS_MAX)
        .map(|_| open_session(&disk.url).unwrap())
        .collect();
    assert!(sessions.iter_mut().all(is_served));
    let refused = open_session(&disk.url).unwrap_err();
    assert!(refused.contains("resources"), "{refused}");
    let (code, document, stderr) = disk.hosts.run(1, &["disk", "show", &disk.url]);
    assert_eq!(code, Some(15), "{document} {stderr}");
    drop(sessions.pop());
    until("the room that was left", || open_session(&disk.url).ok());
}

#[test]
#[ignore = "slow"]
fn target_survives_hostile_clients_and_exits_on_sigterm() {
    let mut disk = Disk::serve_with_qctl(&[]);
    let mut good_client = open_session(&disk.url).unwrap();
    assert!(is_served(&mut good_client));
    for _ in 0..2 {
        let connections: Vec<TcpStream> = (0..500).map(|_| connect(&disk)).collect();
        assert!(is_served(&mut good_client));
        connections.into_iter().for_each(hang_up);
    }
    for length in [1_usize, 47, 48, 49, 4096, 1 << 20] {
        for byte in [0_u8, 0x01, 0x03, 0x43, 0xff] {
            let mut client = connect(&disk);
            // The target may close the connection before reading everything.
            let _closed = client.write_all(&vec![byte; length]);
            hang_up(client);
        }
    }
    // These clients send half a header and then stall.
    let stalled: Vec<TcpStream> = (0..50)
        .map(|_| {
            let mut client = connect(&disk);
            client.write_all(&[0x43; 20]).unwrap();
            client
        })
        .collect();
    assert!(is_served(&mut good_client));
    assert!(open_session(&disk.url).is_ok_and(|mut other| is_served(&mut other)));
    let kib = resident_kib(&disk);
    assert!(kib < RESIDENT_KIB_MAX, "{kib} KiB");
    disk.server().signal(Signal::SIGTERM);
    assert_eq!(disk.server_mut().wait_for_exit().0, Some(0));
    drop(stalled);
}
