//! Tests paths that change, on fake sysfs trees.

use super::*;
use crate::disk::NewPaths;
use crate::reservation::Verb;
use std::time::Duration;

/// Returns a host whose map `dm-0` has the path `sda`, and that path's directory.
fn host_with_map() -> (Tree, PathBuf, NewPaths) {
    let tree = Tree::new();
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
    let (tree, _, mut watch) = host_with_map();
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
    let (tree, device, mut watch) = host_with_map();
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
    let tree = Tree::new();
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

#[test]
fn a_map_is_followed_to_another_number() {
    let (tree, _, mut watch) = host_with_map();
    assert_eq!(watch.poll(&Options::default()).len(), 1);
    tree.file("sys/class/block/dm-0/dm/uuid", "mpath-2");
    tree.add_scsi_disk("host2", "2:0:0:0", "sdb", "8:16", "naa.1");
    tree.add_mapped_device("dm-4", "253:4", "mpath-1", "q", &["sdb"]);
    let new = watch.poll(&Options::default());
    assert!(
        matches!(&new[..], [path] if path.name.ends_with("/sdb")),
        "{new:?}"
    );
}

#[test]
fn an_adapter_limits_transfers_by_size_and_by_segments() {
    let (tree, device, _) = host_with_map();
    let disk = resolve::disk_at(device);
    for (size, segments, kib) in [("128", "256", 128), ("32767", "26", 100)] {
        tree.file("sys/class/block/sda/queue/max_hw_sectors_kb", size);
        tree.file("sys/class/block/sda/queue/max_segments", segments);
        assert_eq!(
            scsi_paths::transfer_bytes(&disk, &tree.roots()),
            Some(kib << 10)
        );
    }
}

#[cfg(feature = "initiator")]
#[test]
fn a_running_device_has_the_state_of_its_port() {
    let (tree, device, _) = host_with_map();
    for (state, port, expected) in [
        ("running", "active/non-optimized", "[Active"),
        ("running", "unavailable", "[Unavailable"),
        ("blocked", "active/optimized", "[Lost"),
    ] {
        fs::write(device.join("state"), state).unwrap();
        fs::write(device.join("access_state"), port).unwrap();
        let found = format!(
            "{:?}",
            path_states::kernel_states(&tree.roots().block("sda"))
        );
        assert!(found.starts_with(expected), "{found}");
    }
}

#[test]
fn an_error_a_reconnection_and_a_block_are_noticed_without_a_command() {
    let tree = Tree::new();
    let path = disturbances::Disturbances::of(&tree.root.join("session3/disk"));
    for (attribute, value) in [
        ("disk/state", "running\n"),
        ("disk/ioerr_cnt", "0x1f\n"),
        (
            "connection3:0/iscsi_connection/connection3:0/local_port",
            "40000\n",
        ),
        ("disk/state", "blocked\n"),
    ] {
        let before = path.count();
        tree.file(&format!("session3/{attribute}"), value);
        assert_ne!(path.count(), before, "{attribute}");
    }
}

#[test]
fn one_path_to_another_unit_is_found_beside_sound_ones() {
    let queries = [("sda", "naa.7"), ("sdb", "naa.8"), ("sdc", "naa.7")].map(|(path, found)| {
        confirm::Query {
            check: crate::disk::same_unit::SameUnit::new(path, "naa.7", "naa.7", None),
            read_names: std::sync::Arc::new(move |_| Ok(vec![found.to_owned()])),
        }
    });
    let found = confirm::find_foreign(queries.into(), Duration::from_secs(60));
    assert_eq!(found.len(), 1);
    assert!(found["sdb"].contains("naa.8 instead of naa.7"), "{found:?}");
}
