//! What a newcomer does first on a target: find its disks, and check one.

use super::world::{Disk, Kind};

/// Returns the URLs that the disk's portal lists.
fn listed(disk: &Disk) -> Vec<String> {
    let portal = disk.url.split('/').nth(2).unwrap();
    let (code, list, printed) = disk.hosts.run(1, &["disk", "list", "--portal", portal]);
    assert_eq!(code, Some(0), "{list} {printed}");
    let rows = list["disks"].as_array().unwrap().iter();
    rows.map(|row| row["disk"]["name"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn portal_lists_its_disk() {
    let disk = Disk::new(Kind::Ours);
    assert_eq!(listed(&disk), std::slice::from_ref(&disk.url));
    for wrong in ["", "a,b", "host/target", "user:hunter2@127.0.0.1"] {
        let (code, error, printed) = disk.hosts.run(1, &["disk", "list", "--portal", wrong]);
        assert_eq!(code, Some(1), "{wrong}: {error}");
        assert!(!format!("{error}{printed}").contains("hunter2"));
    }
}

#[test]
#[ignore = "needs tgt"]
fn tgt_lists_its_disks_without_its_controller_and_passes_if_aptpl_is_waived() {
    let disk = Disk::new(Kind::Tgt);
    let target = disk.url.strip_suffix('1').unwrap();
    assert_eq!(listed(&disk), [format!("{target}1"), format!("{target}2")]);
    assert_eq!(disk.hosts.run(1, &["disk", "check", &disk.url]).0, Some(36));
    let (code, check, _) = disk
        .hosts
        .run(1, &["disk", "check", "--accept-no-aptpl", &disk.url]);
    assert_eq!(code, Some(0), "{check}");
    assert!(check["remarks"].to_string().contains("without APTPL"));
}
