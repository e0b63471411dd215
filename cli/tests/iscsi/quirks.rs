//! Targets with the quirks of real arrays.

use super::world::Disk;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;

const SECOND_PORTAL_OPTION: &str = "--listen=127.0.0.2:0";

impl Disk {
    /// Runs `qctl disk VERB… URL`, asserts success and returns the document.
    fn run_ok(&self, verb: &[&str], options: &[&str]) -> Value {
        let args = [verb, &[&self.url], options].concat();
        let (code, document, stderr) = self.hosts.run(1, &args);
        assert_eq!(code, Some(0), "{document:#} {stderr}");
        document
    }

    /// Returns the URL with only the first portal.
    pub(crate) fn first_portal(&self) -> String {
        let (portals, rest) = self.url["iscsi://".len()..].split_once('/').unwrap();
        format!("iscsi://{}/{rest}", portals.split(',').next().unwrap())
    }
}

fn registrations(document: &Value) -> usize {
    document["after"]["registrations"].as_array().unwrap().len()
}

#[test]
fn every_portal_is_registered() {
    let disk = Disk::serve_with_qctl(&[SECOND_PORTAL_OPTION]);
    let document = disk.run_ok(&["disk", "pr", "register"], &["--key=0xa1"]);
    assert_eq!(registrations(&document), 2, "{document:#}");
}

#[test]
fn standby_port_is_reported_and_the_other_is_used() {
    let disk = Disk::serve_with_qctl(&[SECOND_PORTAL_OPTION, "--behaviour=standby"]);
    for verb in [&["disk", "show"][..], &["disk", "pr", "capabilities"]] {
        disk.run_ok(verb, &[]);
    }
    let document = disk.run_ok(&["disk", "pr", "register"], &["--key=0xa1"]);
    assert_eq!(registrations(&document), 1, "{document:#}");
    let remarks = document["remarks"].to_string();
    assert!(remarks.contains("does not work"), "{remarks}");
}

#[test]
fn unreachable_portal_is_skipped_and_reported() {
    let mut disk = Disk::serve_with_qctl(&[]);
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = closed.local_addr().unwrap();
    drop(closed);
    disk.url = disk
        .url
        .replacen("iscsi://", &format!("iscsi://{address},"), 1);
    let document = disk.run_ok(&["disk", "show"], &[]);
    assert_eq!(document["paths"].as_array().unwrap().len(), 1);
    let remarks = document["remarks"].to_string();
    assert!(remarks.contains("a path was left out"), "{remarks}");
}

#[test]
fn a_login_follows_the_target_to_another_address() {
    let mut disk = Disk::serve_with_qctl(&[SECOND_PORTAL_OPTION, "--behaviour=redirects"]);
    disk.url = disk.first_portal();
    disk.run_ok(&["disk", "show"], &[]);
}

#[test]
fn redirect_loop_is_aborted() {
    let disk = Disk::serve_with_qctl(&["--behaviour=redirects"]);
    let (code, document, stderr) = disk.hosts.run(1, &["disk", "show", &disk.url]);
    assert_eq!(code, Some(35), "{document:#}");
    let printed = format!("{document} {stderr}");
    assert!(printed.contains("too many redirects (4)"), "{printed}");
}

#[test]
fn login_succeeds_if_the_target_rejects_algorithm_lists() {
    let folder = super::world::Hosts::new();
    let file = |name: &str, secret: &str| {
        let path = folder.file(name);
        std::fs::write(&path, format!("initiator me {secret}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        format!("--chap-file={}", path.display())
    };
    let right = file("right", "my-long-secret");
    let wrong = file("wrong", "no-long-secret");
    let disk = Disk::serve_with_qctl(&["--behaviour=one-algorithm", &right]);
    disk.run_ok(&["disk", "show"], &[&right]);
    let (code, document, stderr) = disk.hosts.run(1, &["disk", "show", &disk.url, &wrong]);
    assert_ne!(code, Some(0));
    let printed = format!("{document} {stderr}");
    assert!(printed.contains("wrong CHAP name or secret"), "{printed}");
}
