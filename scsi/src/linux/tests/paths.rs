//! Tests paths that change, on fake sysfs trees.

use super::*;
use crate::disk::internal::NewPaths;
use crate::reservation::Verb;
use std::time::Duration;

/// Returns a host whose map `dm-0` has the path `sda`, and that path's directory.
fn host_with_map(test: &str) -> (Tree, PathBuf, NewPaths) {
    let tree = Tree::new(test);
    let device = tree.add_scsi_disk("host1", "1:0:0:0", "sda", "8:0", "naa.1");
    tree.add_mapped_device("dm-0", "253:0", "mpath-1", "q", &["sda"]);
    let roots = Roots {
        dev: tree.root.join("dev"),
        ..tree.roots()
    };
    let watch = NewPaths::of_map("dm-0".to_owned(), "naa.1".to_owned(), &[], roots);
    (tree, device, watch)
}

#[test]
fn a_new_path_to_the_same_disk_is_returned_once() {
    let (tree, _, mut watch) = host_with_map("new-paths");
    assert_eq!(watch.poll(&Options::default()).len(), 1);
    for (address, name, number, wwid) in [
        ("2:0:0:0", "sdb", "8:16", "naa.2"),
        ("2:0:1:0", "sdc", "8:32", "naa.1"),
    ] {
        let device = tree.add_scsi_disk("host2", address, name, number, wwid);
        tree.link(&format!("sys/class/block/dm-0/slaves/{name}"), &device);
    }
    let new = watch.poll(&Options::default());
    assert!(
        matches!(&new[..], [path] if path.name.ends_with("/sdc")),
        "{new:?}"
    );
    assert!(watch.poll(&Options::default()).is_empty());
}

#[test]
fn a_path_follows_its_route_and_sends_nothing_while_it_is_blocked() {
    let (tree, device, mut watch) = host_with_map("route");
    let mut path = watch.poll(&Options::default()).remove(0);
    let mut assert_fails_with = |words: &str| {
        let exchange = path
            .reservations
            .perform(&Verb::TestUnitReady, Duration::from_secs(20));
        let answer = format!("{:?}", exchange.answer);
        assert!(
            answer.starts_with("NotSent") && answer.contains(words),
            "{answer}"
        );
    };
    // The nodes are regular files, so a command that gets that far fails in the ioctl.
    tree.file("dev/sda", "");
    tree.file("dev/sdc", "");
    assert_fails_with("sda: SG_IO");
    fs::write(device.join("state"), "blocked\n").unwrap();
    assert_fails_with("the device is blocked");
    fs::rename(&device, tree.root.join("removed")).unwrap();
    tree.add_scsi_disk("host1", "1:0:0:0", "sdc", "8:32", "naa.1");
    assert_fails_with("sdc: SG_IO");
    fs::write(device.join("wwid"), "naa.2").unwrap();
    assert_fails_with("a different disk");
}

#[cfg(feature = "initiator")]
#[test]
fn each_controller_of_a_namespace_is_a_path() {
    let tree = Tree::new("controllers");
    let head = tree.block("subsys", "nvme0n1", "259:0");
    fs::write(head.join("wwid"), "uuid.1").unwrap();
    symlink(head.parent().unwrap(), head.join("device")).unwrap();
    for (number, state, ana) in [(0, "live", "inaccessible"), (1, "connecting", "optimized")] {
        let dir = format!("sys/devices/ctl/nvme{number}");
        tree.file(&format!("{dir}/state"), state);
        tree.file(&format!("{dir}/address"), "traddr=192.0.2.1,trsvcid=4420");
        tree.file(&format!("{dir}/nvme0c{number}n1/ana_state"), ana);
        tree.link(
            &format!("sys/devices/subsys/nvme{number}"),
            &tree.root.join(dir),
        );
    }
    let paths = path_states::of_device(tree.classify((259, 0)).unwrap(), "uuid.1", &tree.roots());
    let paths: Vec<_> = paths
        .iter()
        .map(|path| format!("{} {:?}", path.name, path.state))
        .collect();
    assert_eq!(
        paths,
        [
            "nvme0 (traddr=192.0.2.1) Standby",
            "nvme1 (traddr=192.0.2.1) Lost(\"the controller is connecting\")"
        ]
    );
}
