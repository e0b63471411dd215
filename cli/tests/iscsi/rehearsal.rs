//! A waiting `arbitrate` takes over where it can, and otherwise reports that beforehand.

use super::world::{Disk, Kind, RunningProcess, until};
use crate::lateness::retry_if_late;
use serde_json::Value;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The longest piece of data that a faulty link passes. A waiting node's other commands fit.
const SMALL_BYTES: usize = 8192;

/// A waiting node's challenges never stop, so only this limit ends a test that fails.
const GIVE_UP_AFTER: Duration = Duration::from_secs(180);

/// Returns the disk's URL behind a proxy. While `is_faulty`, large data to the target is lost, with
/// all that follows it on its connection.
fn url_behind_black_hole(disk: &Disk, is_faulty: &Arc<AtomicBool>) -> String {
    let is_faulty = Arc::clone(is_faulty);
    let to_target = move |length| length <= SMALL_BYTES || !is_faulty.load(Ordering::SeqCst);
    url_behind(disk, to_target, || |_| true)
}

/// Returns a link that delivers this many bits a second, after a burst of 32 KiB. All its clones
/// share that rate.
fn slow_link(rate: u32) -> impl Link {
    let time_of = move |bytes: usize| Duration::from_secs(bytes as u64 * 8) / rate;
    let free_at = Arc::new(Mutex::new(Instant::now()));
    move |length| {
        let mut free_at = free_at.lock().unwrap();
        *free_at = Instant::now().max(*free_at) + time_of(length);
        let backlog = free_at.saturating_duration_since(Instant::now());
        std::thread::sleep(backlog.saturating_sub(time_of(32 << 10)));
        true
    }
}

/// Decides whether a piece of data of this length passes, and may delay it.
trait Link: Fn(usize) -> bool + Clone + Send + 'static {}
impl<F: Fn(usize) -> bool + Clone + Send + 'static> Link for F {}

/// Returns the disk's URL behind a proxy, which calls `from_target` for each connection's link.
fn url_behind<L: Link>(
    disk: &Disk,
    to_target: impl Link,
    from_target: impl Fn() -> L + Send + 'static,
) -> String {
    let (portal, rest) = disk.url["iscsi://".len()..].split_once('/').unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("iscsi://{}/{rest}", listener.local_addr().unwrap());
    let portal = portal.to_owned();
    std::thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            let far = TcpStream::connect(&portal).unwrap();
            let (from, to) = (far.try_clone().unwrap(), near.try_clone().unwrap());
            forward(from, to, from_target());
            forward(near, far, to_target.clone());
        }
    });
    url
}

fn forward(mut from: TcpStream, mut to: TcpStream, link: impl Link) {
    to.set_nodelay(true).unwrap();
    std::thread::spawn(move || {
        let (mut buffer, mut is_stuck) = (vec![0; 8 * SMALL_BYTES], false);
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            is_stuck |= !link(length);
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

/// Starts an owner with a log on a disk whose takeover reads more than a megabyte.
fn owner_with_log(options: &[&str]) -> (Disk, RunningProcess) {
    let disk = Disk::new(Kind::Ours);
    let created = disk.hosts.run(9, &["log", "create", &disk.url]);
    assert_eq!(created.0, Some(0), "{created:?}");
    let mut owner = disk.arbitrate(1, "pr", options);
    owner.until("owner");
    (disk, owner)
}

#[test]
#[ignore = "slow"]
fn takeover_over_a_slow_link_keeps_the_disk_while_it_reads_the_log() {
    retry_if_late(|| {
        let options = ["--profile=medium", "--log=disk", "--wait"];
        let (disk, owner) = owner_with_log(&options);
        let shared = slow_link(1_000_000);
        let url = url_behind(&disk, |_| true, move || shared.clone());
        let mut standby = disk.arbitrate_at(&url, 2, "pr", &options);
        standby.until("lost");
        drop(owner);
        standby.until("log-claimed");
        assert_eq!(standby.count("round-failed"), 0);
    });
}

#[test]
#[ignore = "slow"]
fn link_that_is_fast_only_for_a_burst_fails_the_rehearsal() {
    retry_if_late(|| {
        let options = ["--profile=default", "--log=disk", "--wait"];
        let (disk, _owner) = owner_with_log(&options);
        // On a shared link, the read of the log would use up the burst, or delay an earlier step.
        let url = url_behind(&disk, |_| true, || slow_link(500_000));
        let report = next_report(&disk.arbitrate_at(&url, 2, "pr", &options));
        assert_eq!(report["would_fail"], true, "{report}");
        assert_eq!(
            (&report["step"], &report["cause"]),
            (&"read".into(), &"slow".into())
        );
    });
}

#[test]
#[ignore = "slow"]
fn waiting_host_shows_its_verdict_to_monitoring() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        let mut owner = disk.arbitrate(1, "pr", &["--profile=medium"]);
        owner.until("owner");
        let is_cut = Arc::new(AtomicBool::new(false));
        let cut = Arc::clone(&is_cut);
        let url = url_behind(&disk, move |_| !cut.load(Ordering::SeqCst), || |_| true);
        let options = ["--profile=medium", "--wait", "--metrics=127.0.0.1:0"];
        let mut standby = disk.arbitrate_at(&url, 2, "pr", &options);
        standby.until("registered");
        let remarks = standby.seen.iter().filter_map(|it| it["text"].as_str());
        let mut addresses = remarks.filter_map(|it| it.strip_prefix("metrics at http://"));
        let address = addresses.next().unwrap().trim_end_matches("/metrics");
        let shows = |verdict: &str, paths: &str| {
            let mut page = String::new();
            let mut server = TcpStream::connect(address).unwrap();
            server.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
            server.read_to_string(&mut page).unwrap();
            let has_paths =
                |it: &str| it.starts_with("qctl_pr_registered_paths") && it.ends_with(paths);
            let held = disk.hosts.run(2, &["disk", "held"]).1;
            let mut entries = held["disks"].as_array().unwrap().iter();
            let own = entries.find(|it| it["disk"] == url.as_str());
            (page.contains(&format!("verdict=\"{verdict}\"}} 1\n"))
                && page.lines().any(has_paths)
                && own.is_some_and(|it| it["takeover"] == verdict))
            .then_some(())
        };
        until("the verdict ready", || shows("ready", " 1"));
        is_cut.store(true, Ordering::SeqCst);
        until("the verdict would-fail", || shows("would-fail", " 0"));
        assert_eq!(next_report(&standby)["cause"], "unreachable");
    });
}
