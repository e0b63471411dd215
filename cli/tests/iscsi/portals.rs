//! Tests disks with several portals. Each portal is a separately registered nexus, and one portal
//! may fail.

use super::world::{Disk, Kind, RunningProcess, until};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// Number of defence rounds to observe after a portal fails. An owner stops itself if it goes too
/// long without a successful reservation check, and these rounds together last far longer than that
/// limit.
const ROUNDS: usize = 8;

/// A TCP proxy that provides a second path to a portal, and can be cut.
struct Proxy {
    address: SocketAddr,
    cut: Arc<AtomicBool>,
    /// Whether data is held back, as on a path that has gone silent.
    silent: Arc<AtomicBool>,
    streams: Arc<Mutex<Vec<TcpStream>>>,
}

impl Proxy {
    fn forwarding_to(portal: SocketAddr) -> Self {
        Self::from_listener(TcpListener::bind("127.0.0.2:0").unwrap(), portal)
    }

    fn from_listener(listener: TcpListener, portal: SocketAddr) -> Self {
        let address = listener.local_addr().unwrap();
        let cut = Arc::new(AtomicBool::new(false));
        let streams = Arc::new(Mutex::new(Vec::new()));
        let (is_cut, kept) = (Arc::clone(&cut), Arc::clone(&streams));
        let silent = Arc::new(AtomicBool::new(false));
        let is_silent = Arc::clone(&silent);
        std::thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                if is_cut.load(Ordering::SeqCst) {
                    return;
                }
                let far = TcpStream::connect(portal).unwrap();
                for stream in [&near, &far] {
                    stream.set_nodelay(true).unwrap();
                    kept.lock().unwrap().push(stream.try_clone().unwrap());
                }
                forward(
                    near.try_clone().unwrap(),
                    far.try_clone().unwrap(),
                    &is_silent,
                );
                forward(far, near, &is_silent);
            }
        });
        Self {
            address,
            cut,
            silent,
            streams,
        }
    }

    /// Stops listening and closes all connections.
    fn cut(&self) {
        self.cut.store(true, Ordering::SeqCst);
        // Wake the listener so that it sees the flag and exits.
        drop(TcpStream::connect(self.address));
        until("the listener to go", || {
            TcpStream::connect(self.address).is_err().then_some(())
        });
        for stream in self.streams.lock().unwrap().drain(..) {
            let _already_gone = stream.shutdown(Shutdown::Both);
        }
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, is_silent: &Arc<AtomicBool>) {
    let is_silent = Arc::clone(is_silent);
    std::thread::spawn(move || {
        let mut buffer = [0; 8192];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            until("the path to return", || {
                (!is_silent.load(Ordering::SeqCst)).then_some(())
            });
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _already_gone = to.shutdown(Shutdown::Both);
    });
}

/// Adds a proxy to the disk's URL as a second portal.
fn add_proxy(disk: &mut Disk) -> Proxy {
    let (portal, rest) = disk.url["iscsi://".len()..].split_once('/').unwrap();
    let proxy = Proxy::forwarding_to(portal.parse().unwrap());
    disk.url = format!("iscsi://{portal},{}/{rest}", proxy.address);
    proxy
}

/// Counts the registrations of the owner's key, as seen from another host.
fn registrations(disk: &Disk, owner: &RunningProcess) -> usize {
    let owned = owner.seen.iter().find(|value| value["event"] == "owner");
    let key = owned.unwrap()["key"].clone();
    let (code, document, stderr) = disk.hosts.run(9, &["disk", "pr", "keys", &disk.url]);
    assert_eq!(code, Some(0), "{document} {stderr}");
    let keys = document["state"]["registrations"]
        .as_array()
        .or_else(|| document["keys"].as_array())
        .unwrap_or_else(|| panic!("{document}"));
    keys.iter()
        .filter(|entry| **entry == key || entry["key"] == key)
        .count()
}

fn an_owner_of_two_portals_survives_the_death_of_one(kind: Kind, which: usize) {
    retry_if_late(|| survives_the_death_of_one(kind, which));
}

fn survives_the_death_of_one(kind: Kind, which: usize) {
    let mut disk = Disk::new(kind);
    let proxy = add_proxy(&mut disk);
    if which == 0 {
        swap_portals(&mut disk);
    }
    let mut owner = disk.arbitrate(1, "pr", &[]);
    assert_eq!(owner.until("started")["paths"], 2);
    owner.until("owner");
    // The owner retries a REGISTER that timed out, so registration can take a while.
    until("the key to be registered over both portals", || {
        (registrations(&disk, &owner) == 2).then_some(())
    });

    proxy.cut();
    for _ in 0..ROUNDS {
        owner.until("defended");
    }
    assert_eq!(owner.count("stopped"), 0, "{:#?}", owner.seen);

    // A challenger that uses only the surviving portal still loses.
    disk.url = url_without_proxy(&disk, &proxy);
    let mut challenger = disk.arbitrate(2, "pr", &[]);
    assert_eq!(
        challenger.wait_for_exit().0,
        Some(24),
        "{:#?}",
        challenger.seen
    );
    owner.until("defended");
    owner.signal(Signal::SIGTERM);
    assert_eq!(owner.until("stopped")["reason"], "released");
    // The owner cannot unregister its key through the dead portal. If that registration remains,
    // the owner reports it.
    let code = owner.wait_for_exit().0;
    assert!(matches!(code, Some(0 | 112)), "{code:?} {:#?}", owner.seen);
}

fn swap_portals(disk: &mut Disk) {
    let (portals, rest) = disk.url["iscsi://".len()..].split_once('/').unwrap();
    let (first, second) = portals.split_once(',').unwrap();
    disk.url = format!("iscsi://{second},{first}/{rest}");
}

fn url_without_proxy(disk: &Disk, proxy: &Proxy) -> String {
    let dead = proxy.address.to_string();
    let url = disk.url.replace(&format!("{dead},"), "");
    url.replace(&format!(",{dead}"), "")
}

#[test]
fn an_owner_survives_the_death_of_its_first_portal() {
    an_owner_of_two_portals_survives_the_death_of_one(Kind::Ours, 0);
}

#[test]
fn an_owner_survives_the_death_of_its_second_portal() {
    an_owner_of_two_portals_survives_the_death_of_one(Kind::Ours, 1);
}

#[test]
fn freezing_is_reported_as_off_until_a_silent_path_has_returned() {
    retry_if_late(|| {
        let mut disk = Disk::serve_with_qctl(&[]);
        let mut first = disk.arbitrate(1, "pr", &["--profile=default"]);
        first.until("owner");
        let proxy = add_proxy(&mut disk);
        let mut command = disk
            .hosts
            .qctl(2, &["arbitrate", "--node=2", "--wait", "--freeze-for=90s"]);
        command.args([&disk.url, "--", "sleep", "600"]);
        let mut second = RunningProcess::spawn(command);
        second.until("lost");
        proxy.silent.store(true, Ordering::SeqCst);
        drop(first);
        let is_shown = || {
            disk.hosts.run(2, &["disk", "held"]).1["disks"][0]["freeze_protection_off"].is_string()
        };
        assert_eq!(second.until("freeze-protection")["active"], false);
        until("a warning", || is_shown().then_some(()));
        proxy.silent.store(false, Ordering::SeqCst);
        assert_eq!(second.until("freeze-protection")["active"], true);
        until("the warning to go", || (!is_shown()).then_some(()));
    });
}

/// Returns the address of the disk's portal.
fn portal(disk: &Disk) -> SocketAddr {
    let (portal, _) = disk.url["iscsi://".len()..].split_once('/').unwrap();
    portal.parse().unwrap()
}

/// Starts an owner whose first portal refuses connections. Returns the owner and that portal's
/// address.
fn owner_with_a_closed_portal(disk: &mut Disk) -> (RunningProcess, SocketAddr) {
    let closed = TcpListener::bind("127.0.0.2:0").unwrap();
    let address = closed.local_addr().unwrap();
    drop(closed);
    let both = format!("iscsi://{address},");
    disk.url = disk.url.replacen("iscsi://", &both, 1);
    let mut owner = disk.arbitrate(1, "pr", &[]);
    owner.until("owner");
    assert_eq!(registrations(disk, &owner), 1);
    (owner, address)
}

#[test]
#[ignore = "slow"]
fn portal_that_was_down_at_startup_is_used_once_it_is_up() {
    retry_if_late(|| {
        let mut disk = Disk::serve_with_qctl(&[]);
        let serves = portal(&disk);
        let (mut owner, address) = owner_with_a_closed_portal(&mut disk);
        let _proxy = Proxy::from_listener(TcpListener::bind(address).unwrap(), serves);
        until("the key to be registered over both portals", || {
            (registrations(&disk, &owner) == 2).then_some(())
        });
        assert_eq!(owner.count("stopped"), 0, "{:#?}", owner.seen);
    });
}

#[test]
fn a_portal_that_turns_out_to_lead_to_another_disk_is_never_used() {
    retry_if_late(|| {
        let (mut disk, other) = (Disk::serve_with_qctl(&[]), Disk::serve_with_qctl(&[]));
        let (mut owner, address) = owner_with_a_closed_portal(&mut disk);
        let _proxy = Proxy::from_listener(TcpListener::bind(address).unwrap(), portal(&other));
        while !owner.until("trouble")["why"]
            .to_string()
            .contains("serves a different disk")
        {}
        let (code, document, stderr) = other.hosts.run(9, &["disk", "pr", "keys", &other.url]);
        assert_eq!(code, Some(0), "{document} {stderr}");
        let keys = &document["keys"];
        test_support::assert_safe!(*keys == serde_json::json!([]), "the other disk has {keys}");
    });
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_an_owner_survives_the_death_of_its_first_portal() {
    an_owner_of_two_portals_survives_the_death_of_one(Kind::Tgt, 0);
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn on_tgt_an_owner_survives_the_death_of_its_second_portal() {
    an_owner_of_two_portals_survives_the_death_of_one(Kind::Tgt, 1);
}

#[test]
fn target_reports_all_its_listen_addresses() {
    let disk = Disk::serve_with_qctl(&["--listen=127.0.0.2:0"]);
    let (portals, _) = disk.url["iscsi://".len()..].split_once('/').unwrap();
    assert_eq!(portals.split(',').count(), 2, "{portals}");
    let (code, document, stderr) = disk.hosts.run(1, &["disk", "show", &disk.url]);
    assert_eq!(code, Some(0), "{document} {stderr}");
    assert_eq!(document["paths"].as_array().unwrap().len(), 2);
}
