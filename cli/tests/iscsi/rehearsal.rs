//! A waiting `arbitrate` reports a takeover that would fail.

use super::world::{Disk, Kind, RunningProcess};
use crate::lateness::retry_if_late;
use serde_json::Value;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The longest piece of data that a faulty link passes. A waiting node's other commands fit.
const SMALL_BYTES: usize = 8192;

/// A waiting node's challenges never stop, so only this limit ends a test that fails.
const GIVE_UP_AFTER: Duration = Duration::from_secs(180);

/// Returns the disk's URL behind a proxy. While `is_faulty`, large data to the target is lost, with
/// all that follows it on its connection.
fn url_behind_black_hole(disk: &Disk, is_faulty: &Arc<AtomicBool>) -> String {
    let (portal, rest) = disk.url["iscsi://".len()..].split_once('/').unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("iscsi://{}/{rest}", listener.local_addr().unwrap());
    let (portal, is_faulty) = (portal.to_owned(), Arc::clone(is_faulty));
    std::thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            let far = TcpStream::connect(&portal).unwrap();
            let (from, to) = (far.try_clone().unwrap(), near.try_clone().unwrap());
            forward(from, to, Arc::default());
            forward(near, far, Arc::clone(&is_faulty));
        }
    });
    url
}

fn forward(mut from: TcpStream, mut to: TcpStream, is_faulty: Arc<AtomicBool>) {
    to.set_nodelay(true).unwrap();
    std::thread::spawn(move || {
        let (mut buffer, mut is_stuck) = (vec![0; 8 * SMALL_BYTES], false);
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            is_stuck |= length > SMALL_BYTES && is_faulty.load(Ordering::SeqCst);
            if !is_stuck && to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _already_gone = to.shutdown(Shutdown::Both);
    });
}

/// Returns the next event `rehearsal`. The failed commands before it are no sign of overload.
fn next_report(process: &RunningProcess) -> Value {
    let deadline = Instant::now() + GIVE_UP_AFTER;
    let left = || deadline.checked_duration_since(Instant::now());
    let lines = std::iter::from_fn(|| process.lines.recv_timeout(left()?).ok());
    let mut events = lines.filter_map(|line| serde_json::from_str::<Value>(&line).ok());
    events.find(|it| it["event"] == "rehearsal").unwrap()
}

#[test]
#[ignore = "slow"]
fn lost_transfers_are_reported_until_they_work_and_do_not_stop_the_challenges() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        let created = disk.hosts.run(9, &["log", "create", &disk.url]);
        assert_eq!(created.0, Some(0), "{created:?}");
        let options = ["--profile=medium", "--log=disk", "--wait"];
        let mut owner = disk.arbitrate(1, "pr", &options);
        owner.until("owner");
        let is_faulty = Arc::new(AtomicBool::new(true));
        let url = url_behind_black_hole(&disk, &is_faulty);
        let mut standby = disk.arbitrate_at(&url, 2, "pr", &options);

        let report = next_report(&standby);
        assert_eq!(report["step"], "write", "{report}");
        assert_eq!(report["cause"], "large-transfers");
        assert_eq!(report["would_fail"], true);
        assert!(report["words"].as_str().unwrap().contains("MTU"));
        standby.until("registered");

        is_faulty.store(false, Ordering::SeqCst);
        let report = next_report(&standby);
        assert_eq!(report["failed"], false, "{report}");
        assert_eq!(report["would_fail"], false);
        drop(owner);
        standby.until("log-claimed");
    });
}

#[test]
fn slow_reservation_changes_are_named() {
    let disk = Disk::serve_with_qctl(&["--behaviour", "slow-changes"]);
    let contender = disk.arbitrate(1, "pr", &["--profile=fast", "--wait"]);
    let report = next_report(&contender);
    assert_eq!(report["cause"], "slow-changes", "{report}");
    assert_eq!(report["would_fail"], true);
}
