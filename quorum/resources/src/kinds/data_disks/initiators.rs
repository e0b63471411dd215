//! Finds the names under which this host's kernel reaches disks.

use quorum_host::stack::{Block, entries};
use std::collections::BTreeSet;

/// Returns the iSCSI initiator names and NVMe host IDs of the paths to the disks whose WWID is
/// wanted. Unlike the names of hardware ports, these come from files that an image passes on.
pub fn kernel_initiators(is_wanted: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let mut disks = Block::all();
    disks.retain(|disk| disk.names().iter().any(|name| is_wanted(name)));
    disks.iter().flat_map(initiators_of).collect()
}

fn initiators_of(disk: &Block) -> Vec<String> {
    let sessions = disk
        .0
        .ancestors()
        .flat_map(|one| entries(&one.join("iscsi_session")));
    let names = sessions.map(|session| Block(session).read("initiatorname"));
    // The device of a namespace with native multipath is its subsystem, which lists controllers.
    let device = disk.0.join("device");
    let controllers = entries(&device).chain([device]);
    let ids = controllers.map(|controller| Block(controller).read("hostid"));
    let is_set = |name: &String| !["", "(null)"].contains(&name.as_str());
    names
        .chain(ids)
        .filter(is_set)
        .map(|name| name.to_lowercase())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Block, initiators_of};
    use std::fs::{create_dir_all, write};
    use test_support::Scratch;

    #[test]
    fn iscsi_names_and_nvme_host_ids_are_read_from_sysfs() {
        let top = Scratch::vacant();
        for (file, text) in [
            ("session1/iscsi_session/session1/initiatorname", "iqn.X:a\n"),
            ("nvme0n1/device/hostid", "11-22\n"),
            ("nvme1n1/device/nvme3/hostid", "33-44\n"),
        ] {
            create_dir_all(top.join(file).parent().unwrap()).unwrap();
            write(top.join(file), text).unwrap();
        }
        let of = |name| initiators_of(&Block(top.join(name)));
        assert_eq!(of("session1/target2/2:0:0:1/block/sda"), ["iqn.x:a"]);
        assert_eq!(of("nvme0n1"), ["11-22"]);
        assert_eq!(of("nvme1n1"), ["33-44"]);
        assert!(of("vda").is_empty());
    }
}
