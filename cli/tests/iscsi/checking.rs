//! `qctl disk check` over iSCSI. Two sessions are two nexuses, so one URL is enough to test
//! enforcement.

use super::world::{Disk, Kind};
use std::collections::BTreeSet;
use std::io::{Read, Write, copy};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};
use std::thread::spawn;

#[test]
fn one_url_is_enough_to_prove_enforcement() {
    let disk = Disk::new(Kind::Ours);
    let line = ["disk", "check", &disk.url, "--destructive", "--timeout=30s"];
    let (_, document, stderr) = disk.hosts.run(1, &line);
    let points = document["points"]
        .as_array()
        .unwrap_or_else(|| panic!("{document} {stderr}"));
    let answer = |name: &str| {
        let point = points.iter().find(|point| point["name"] == name);
        point.map(|point| point["answer"].clone())
    };
    for name in [
        "stranger-refused",
        "registrants-only",
        "preempted-refused",
        "as-before",
    ] {
        assert_eq!(answer(name), Some("passed".into()), "{name}: {document:#}");
    }
    assert_eq!(document["not_proven"], 0, "{document:#}");
}

#[test]
fn a_disk_needs_only_the_type_and_the_barrier_that_an_arbiter_would_use() {
    for (option, takeover, other, answer) in [
        (
            "--behaviour=no-reset",
            "passed",
            "reset-keeps",
            "not-proven",
        ),
        (
            "--behaviour=no-abort",
            "not-proven",
            "reset-keeps",
            "passed",
        ),
        ("--behaviour=no-barrier", "failed", "as-before", "passed"),
        (
            "--behaviour=host-multipath",
            "passed",
            "holder-writes",
            "passed",
        ),
        (
            "--fault=first 2 on PR-OUT: sense 02/04/0a; first 2 on WRITE: sense 02/04/0a; \
             at 9 on PR-IN: sense 02/04/0a; at 2 on PR-RESERVE: sense 02/04/0a",
            "passed",
            "holder-writes",
            "passed",
        ),
    ] {
        let disk = Disk::serve_with_qctl(&[option]);
        let line = ["disk", "check", &disk.url, "--destructive", "--timeout=30s"];
        let (_, document, stderr) = disk.hosts.run(1, &line);
        let points = document["points"].as_array();
        let points = points.unwrap_or_else(|| panic!("{option}: {document} {stderr}"));
        for point in points {
            match point["name"].as_str().unwrap() {
                "abort-takes" => assert_eq!(point["answer"], takeover, "{option}: {point}"),
                name if name == other => assert_eq!(point["answer"], answer, "{option}: {point}"),
                "fast-enough" => {}
                _ => assert_ne!(point["answer"], "failed", "{option}: {point}"),
            }
        }
        assert!(document["latency"]["change_us"].is_u64(), "{option}");
    }
}

/// Forwards a connection to the target, and reports the initiator name from the login request.
fn relay(mut initiator: TcpStream, target: &str, names: &Sender<String>) -> std::io::Result<()> {
    let mut target = TcpStream::connect(target)?;
    let mut header = [0; 48];
    initiator.read_exact(&mut header)?;
    let mut text = vec![0; usize::from(u16::from_be_bytes([header[6], header[7]]))];
    initiator.read_exact(&mut text)?;
    let keys = String::from_utf8_lossy(&text).into_owned();
    let mut keys = keys.split('\0');
    let name = keys.find_map(|key| key.strip_prefix("InitiatorName="));
    names.send(name.unwrap().to_owned()).unwrap();
    target.set_nodelay(true)?;
    initiator.set_nodelay(true)?;
    target.write_all(&[&header[..], &text].concat())?;
    let (mut from, mut to) = (target.try_clone()?, initiator.try_clone()?);
    spawn(move || copy(&mut from, &mut to));
    copy(&mut initiator, &mut target)?;
    target.shutdown(Shutdown::Both)
}

/// The Linux iSCSI target treats two sessions with the same initiator name as one nexus. The kernel
/// lab runs `disk check` against the Linux target.
#[test]
fn the_second_session_has_an_initiator_name_of_its_own() {
    let disk = Disk::new(Kind::Ours);
    let target = disk.url.split('/').nth(2).unwrap().to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let portal = listener.local_addr().unwrap().to_string();
    let url = disk.url.replace(&target, &portal);
    let (names, logins) = channel();
    spawn(move || {
        for initiator in listener.incoming().flatten() {
            let (target, names) = (target.clone(), names.clone());
            spawn(move || relay(initiator, &target, &names));
        }
    });
    let line = ["disk", "check", &url, "--destructive", "--timeout=30s"];
    let (_, document, stderr) = disk.hosts.run(1, &line);
    assert_eq!(document["not_proven"], 0, "{document:#} {stderr}");
    let own = "iqn.2026-01.test:host-1";
    let expected = BTreeSet::from([own.to_owned(), format!("{own}:check")]);
    assert_eq!(logins.try_iter().collect::<BTreeSet<_>>(), expected);
}
