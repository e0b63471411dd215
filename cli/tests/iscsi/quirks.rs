//! Targets with the quirks of real arrays.

use super::world::Disk;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;

const SECOND: &str = "--listen=127.0.0.2:0";

impl Disk {
    /// Runs `qctl disk VERB… URL`, asserts success and returns the document.
    fn does_well(&self, verb: &[&str], options: &[&str]) -> Value {
        let args = [verb, &[&self.url], options].concat();
        let (code, document, said) = self.folder.run(1, &args);
        assert_eq!(code, Some(0), "{document:#} {said}");
        document
    }

    /// Returns the URL with only the first portal.
    fn first_portal(&self) -> String {
        let (portals, rest) = self.url["iscsi://".len()..].split_once('/').unwrap();
        format!("iscsi://{}/{rest}", portals.split(',').next().unwrap())
    }
}

fn registrations(document: &Value) -> usize {
    document["after"]["registrations"].as_array().unwrap().len()
}

#[test]
fn every_portal_is_registered() {
    let disk = Disk::ours(&[SECOND]);
    let document = disk.does_well(&["disk", "pr", "register"], &["--key=0xa1"]);
    assert_eq!(registrations(&document), 2, "{document:#}");
}

#[test]
fn a_port_in_standby_is_told_and_the_other_one_is_used() {
    let disk = Disk::ours(&[SECOND, "--behaviour=standby"]);
    for verb in [&["disk", "show"][..], &["disk", "pr", "capabilities"]] {
        disk.does_well(verb, &[]);
    }
    let document = disk.does_well(&["disk", "pr", "register"], &["--key=0xa1"]);
    assert_eq!(registrations(&document), 1, "{document:#}");
    let remarks = document["remarks"].to_string();
    assert!(remarks.contains("does not work"), "{remarks}");
}

#[test]
fn a_portal_that_refuses_connections_is_left_out_and_told() {
    let mut disk = Disk::ours(&[]);
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = closed.local_addr().unwrap();
    drop(closed);
    disk.url = disk
        .url
        .replacen("iscsi://", &format!("iscsi://{address},"), 1);
    let document = disk.does_well(&["disk", "show"], &[]);
    assert_eq!(document["paths"].as_array().unwrap().len(), 1);
    let remarks = document["remarks"].to_string();
    assert!(remarks.contains("a path was left out"), "{remarks}");
}

#[test]
fn a_login_follows_the_target_to_another_address() {
    let mut disk = Disk::ours(&[SECOND, "--behaviour=redirects"]);
    disk.url = disk.first_portal();
    disk.does_well(&["disk", "show"], &[]);
}

#[test]
fn a_target_that_sends_everybody_to_itself_is_given_up() {
    let disk = Disk::ours(&["--behaviour=redirects"]);
    let (code, document, said) = disk.folder.run(1, &["disk", "show", &disk.url]);
    assert_eq!(code, Some(35), "{document:#}");
    let told = format!("{document} {said}");
    assert!(told.contains("sent us on 4 times"), "{told}");
}

#[test]
fn a_target_that_takes_no_list_of_algorithms_is_logged_in_to() {
    let folder = super::world::Hosts::new();
    let file = |name: &str, secret: &str| {
        let path = folder.file(name);
        std::fs::write(&path, format!("initiator me {secret}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        format!("--chap-file={}", path.display())
    };
    let right = file("right", "my-long-secret");
    let wrong = file("wrong", "no-long-secret");
    let disk = Disk::ours(&["--behaviour=one-algorithm", &right]);
    disk.does_well(&["disk", "show"], &[&right]);
    let (code, document, said) = disk.folder.run(1, &["disk", "show", &disk.url, &wrong]);
    assert_ne!(code, Some(0));
    let told = format!("{document} {said}");
    assert!(told.contains("wrong CHAP name or secret"), "{told}");
}
