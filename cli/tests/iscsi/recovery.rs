//! Dead paths, stale reservations and hanging disks, over real sessions.

use super::world::{Disk, Kind};
use crate::lateness::retry_if_late;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

/// Creates a disk with three portals. Host 1 holds the reservation through the first portal, and
/// host 2 is also registered.
fn held_through_the_first_portal() -> Disk {
    let disk = Disk::serve_with_qctl(&["--listen=127.0.0.2:0", "--listen=127.0.0.3:0"]);
    disk.run_pr_ok(2, "register --key 0xb --aptpl");
    disk.run_pr_ok(1, "register --key 0xa");
    disk.run_pr_ok(1, "reserve --type we-ro");
    disk
}

impl Disk {
    /// Replaces the first portal of the URL with one that refuses connections.
    fn lose_first_portal(&mut self) {
        let first = self.url["iscsi://".len()..].split(',').next().unwrap();
        let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr();
        self.url = self.url.replacen(first, &closed.unwrap().to_string(), 1);
    }

    /// Returns the number of nexuses that have this key.
    fn count_nexuses_with_key(&self, key: &str) -> usize {
        let keys = self.run_pr(3, "keys").1;
        let keys = keys["keys"].as_array().unwrap().iter();
        keys.filter(|one| *one == key).count()
    }
}

#[test]
fn the_holder_unregisters_all_its_paths() {
    let disk = held_through_the_first_portal();
    disk.run_pr_ok(1, "unregister");
    assert_eq!(
        (
            disk.count_nexuses_with_key("0xa"),
            disk.count_nexuses_with_key("0xb")
        ),
        (0, 3)
    );
}

#[test]
fn a_reservation_is_given_up_while_its_path_is_down() {
    for (verb, left) in [("release", 2), ("unregister", 0)] {
        let mut disk = held_through_the_first_portal();
        disk.lose_first_portal();
        disk.run_pr_ok(1, verb);
        assert_eq!(disk.holder(3), Value::Null, "{verb}");
        assert_eq!(
            (
                disk.count_nexuses_with_key("0xa"),
                disk.count_nexuses_with_key("0xb")
            ),
            (left, 3),
            "{verb}"
        );
        let (_, can) = disk.run_pr(3, "capabilities");
        assert_eq!(can["capabilities"]["aptpl_active"], true, "{verb}");
    }
}

#[test]
fn a_host_with_the_same_key_is_never_preempted_unasked() {
    let mut disk = held_through_the_first_portal();
    disk.run_pr_ok(2, "register --key 0xa --replace");
    disk.lose_first_portal();
    assert_eq!(disk.run_pr(1, "release").0, Some(36));
    assert_eq!(disk.run_pr(1, "unregister").0, Some(36));
    assert_eq!(
        disk.count_nexuses_with_key("0xa"),
        4,
        "the dead path, and those of host 2"
    );
}

#[test]
fn repair_moves_the_reservation_to_a_live_path_and_registers_the_others_again() {
    let mut disk = held_through_the_first_portal();
    disk.lose_first_portal();
    let (_, plan) = disk.run_pr(1, "repair --own-key");
    let losses = plan["losses"].to_string();
    assert!(losses.contains("a path that is down"), "{losses}");
    assert!(losses.contains("is registered again"), "{losses}");
    disk.run_pr_ok(1, "repair --own-key --yes");
    disk.run_pr_ok(1, "audit");
    assert_eq!(
        (disk.holder(3), disk.count_nexuses_with_key("0xa")),
        (json!("0xa"), 2)
    );
}

#[test]
fn key_zero_registers_the_other_paths_again() {
    let disk = held_through_the_first_portal();
    disk.run_pr_ok(1, "preempt --own-key --type we-ar --yes");
    disk.run_pr_ok(2, "preempt --victim holder --type we-ro --yes");
    assert_eq!(
        (
            disk.count_nexuses_with_key("0xa"),
            disk.count_nexuses_with_key("0xb")
        ),
        (0, 3)
    );
}

#[test]
fn a_holder_that_defends_is_not_cleared() {
    retry_if_late(|| {
        let disk = Disk::serve_with_qctl(&[]);
        let mut owner = disk.arbitrate(1, "pr", &[]);
        owner.until("owner");
        let holder = disk.holder(2);
        let (code, document) = disk.run_pr(2, "clear --unregistered --wait 1m --yes");
        assert_eq!(code, Some(107), "{document:#}");
        assert!(document["error"].to_string().contains("defends"));
        assert_eq!(
            document["after"]["registrations"].as_array().unwrap().len(),
            1
        );
        assert_eq!((disk.holder(2), owner.count("stopped")), (holder, 0));
    });
}

#[test]
fn hung_disk_does_not_delay_listing_the_others() {
    let disk = Disk::serve_with_qctl(&[]);
    let unresponsive = TcpListener::bind("127.0.0.1:0").unwrap();
    let hanging = format!(
        "iscsi://{}/iqn.2026-01.test:x/0",
        unresponsive.local_addr().unwrap()
    );
    let mut list = Command::new(env!("CARGO_BIN_EXE_qctl"))
        .args([
            "disk",
            "list",
            "--reservations",
            "--timeout=1h",
            &hanging,
            &disk.url,
        ])
        .arg("--initiator=iqn.2026-01.test:host-1")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let first = BufReader::new(list.stdout.take().unwrap()).lines().next();
    list.kill().unwrap();
    list.wait().unwrap();
    let first = first.unwrap().unwrap();
    assert!(
        first.starts_with(&disk.url) && first.contains("not reserved"),
        "{first}"
    );
}

fn each_login_is_a_new_nexus(disk: &Disk) {
    let register = [
        "disk",
        "pr",
        "register",
        &disk.url,
        "--key=0xa",
        "--accept-no-aptpl",
    ];
    let (code, _, stderr) = disk.hosts.run(1, &register);
    assert_eq!(code, Some(0));
    assert!(
        stderr.contains("warning") && stderr.contains("pr session"),
        "{stderr}"
    );
    let (code, document) = disk.run_pr(1, "reserve --key 0xa --type we");
    assert_eq!(code, Some(24));
    assert!(document["error"]["next"].to_string().contains("new nexus"));

    let verbs = [
        "register --key 0xb --accept-no-aptpl",
        "reserve --key 0xb --type we",
    ];
    let session = [&["disk", "pr", "session", &disk.url], &verbs[..]].concat();
    let (code, _, stderr) = disk.hosts.run(2, &session);
    assert_eq!((code, stderr.as_str()), (Some(0), ""));
    assert_eq!(disk.holder(2), "0xb");

    disk.run_pr_ok(1, "clear --unregistered --wait 10ms --yes");
    assert_eq!(disk.run_pr(2, "keys").1["keys"], json!([]));
}

#[test]
fn a_target_that_forgets_logins_is_used_in_one_session() {
    each_login_is_a_new_nexus(&Disk::serve_with_qctl(&["--behaviour=tgt"]));
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn tgt_is_used_in_one_session() {
    each_login_is_a_new_nexus(&Disk::new(Kind::Tgt));
}
