//! Tests name resolution and usage detection on fake sysfs and procfs trees.

mod paths;

use super::resolve::{Node, ResolvedDevice, classify, disk_of_block, resolve};
use super::*;
use crate::disk::{Address, Disk, Identity, OpenError, Options, Usage, UsageKind};
use crate::reservation::NexusId;
use crate::wire::transport_id::TransportId;
use crate::wire::vpd::{
    Association, Designator, DesignatorValue, DeviceIdentification, UnitSerial,
};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use test_support::Scratch;

/// A fake host in a temporary directory, which is removed on drop.
struct Tree {
    root: Scratch,
}

impl Tree {
    fn new() -> Self {
        let root = Scratch::vacant();
        let tree = Self { root };
        for dir in [
            "sys/class/block",
            "sys/dev/block",
            "sys/dev/char",
            "sys/bus",
            "proc/self",
        ] {
            fs::create_dir_all(tree.root.join(dir)).unwrap();
        }
        for subsystem in ["scsi", "nvme"] {
            fs::create_dir_all(tree.root.join("sys/bus").join(subsystem)).unwrap();
        }
        tree.file("proc/self/mountinfo", "");
        tree.file("proc/swaps", "Filename Type Size Used Priority\n");
        tree
    }

    fn roots(&self) -> Roots {
        Roots {
            sys: self.root.join("sys"),
            proc: self.root.join("proc"),
            dev: "/dev".into(),
        }
    }

    fn file(&self, path: &str, text: impl AsRef<[u8]>) {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn link(&self, from: &str, to: &Path) {
        let from = self.root.join(from);
        fs::create_dir_all(from.parent().unwrap()).unwrap();
        symlink(to, from).unwrap();
    }

    /// Creates a block device in this subdirectory of `sys/devices`.
    fn block(&self, dir: &str, name: &str, number: &str) -> PathBuf {
        let path = format!("sys/devices/{dir}/{name}");
        self.file(&format!("{path}/dev"), number);
        self.file(&format!("{path}/size"), "131072\n");
        self.file(&format!("{path}/queue/logical_block_size"), "512\n");
        fs::create_dir_all(self.root.join(&path).join("holders")).unwrap();
        fs::create_dir_all(self.root.join(&path).join("slaves")).unwrap();
        let full = self.root.join(&path);
        self.link(&format!("sys/class/block/{name}"), &full);
        self.link(&format!("sys/dev/block/{number}"), &full);
        full
    }

    /// Creates a SCSI disk `sdX` with this `H:C:T:L` address and WWID.
    fn add_scsi_disk(
        &self,
        above: &str,
        address: &str,
        name: &str,
        number: &str,
        wwid: &str,
    ) -> PathBuf {
        let device = format!("{above}/{address}");
        let dir = format!("sys/devices/{device}");
        self.file(&format!("{dir}/vendor"), "LIO-ORG \n");
        self.file(&format!("{dir}/model"), "d0              \n");
        self.file(&format!("{dir}/rev"), "4.0 \n");
        self.file(&format!("{dir}/type"), "0\n");
        self.file(&format!("{dir}/wwid"), format!("{wwid}\n"));
        self.link(&format!("{dir}/subsystem"), &self.root.join("sys/bus/scsi"));
        let block = self.block(&format!("{device}/block"), name, number);
        symlink(self.root.join(&dir), block.join("device")).unwrap();
        self.root.join(dir)
    }

    fn partition(&self, disk: &Path, name: &str, number: &str) {
        let dir = disk.join(name);
        fs::create_dir_all(dir.join("holders")).unwrap();
        fs::write(dir.join("partition"), "1\n").unwrap();
        fs::write(dir.join("dev"), number).unwrap();
        self.link(&format!("sys/class/block/{name}"), &dir);
        self.link(&format!("sys/dev/block/{number}"), &dir);
    }

    /// A mapped device over these block devices.
    fn add_mapped_device(
        &self,
        name: &str,
        number: &str,
        uuid: &str,
        title: &str,
        slaves: &[&str],
    ) -> PathBuf {
        let dir = self.block("virtual/block", name, number);
        fs::create_dir_all(dir.join("dm")).unwrap();
        fs::write(dir.join("dm/uuid"), uuid).unwrap();
        fs::write(dir.join("dm/name"), title).unwrap();
        for slave in slaves {
            let below = self
                .root
                .join("sys/class/block")
                .join(slave)
                .canonicalize()
                .unwrap();
            symlink(&below, dir.join("slaves").join(slave)).unwrap();
            symlink(&dir, below.join("holders").join(name)).unwrap();
        }
        dir
    }

    fn classify(&self, number: (u64, u64)) -> Result<ResolvedDevice, OpenError> {
        classify("NAME", Node::Block(number.0, number.1), &self.roots())
    }

    fn refusal(&self, number: (u64, u64)) -> String {
        self.classify(number).unwrap_err().to_string()
    }

    /// The users of the disk with this block node.
    fn usages(&self, block: &str) -> Vec<String> {
        let roots = self.roots();
        let disk = disk_of_block(block, &roots).unwrap();
        texts(&users::Inventory::read(&roots).scsi_usages(&disk))
    }
}

#[test]
fn a_mount_table_that_cannot_be_read_counts_as_a_use() {
    let tree = Tree::new();
    tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    assert_eq!(tree.usages("sdb"), [""; 0]);
    let proc = tree.roots().proc;
    // Reading a directory fails even for root.
    for table in ["self/mountinfo", "1/mountinfo", "swaps"].map(|name| proc.join(name)) {
        let _absent = fs::remove_file(&table);
        fs::create_dir_all(&table).unwrap();
        let expected = format!("/dev/sdb may be in use (cannot read {}", table.display());
        let found = tree.usages("sdb");
        assert!(
            matches!(&found[..], [one] if one.starts_with(&expected)),
            "{found:?}"
        );
        fs::remove_dir(&table).unwrap();
        fs::write(&table, "").unwrap();
    }
    fs::remove_file(proc.join("self/mountinfo")).unwrap();
    assert_eq!(tree.usages("sdb").len(), 1, "procfs is not mounted");
}

fn texts(usages: &[Usage]) -> Vec<String> {
    usages.iter().map(ToString::to_string).collect()
}

const TCM_LOOP_TARGET_DIR: &str = "pci0/tcm_loop_0/tcm_loop_adapter_0/host2/target2:0:1";

// Node classification.

#[test]
fn a_scsi_disk_is_found_with_its_generic_node_and_its_identity() {
    let tree = Tree::new();
    let device = tree.add_scsi_disk(
        TCM_LOOP_TARGET_DIR,
        "2:0:1:0",
        "sdb",
        "8:16",
        "naa.600140500000001",
    );
    fs::create_dir_all(device.join("scsi_generic/sg1")).unwrap();
    let serial = UnitSerial {
        serial: "LAB0001".to_owned(),
    };
    fs::write(device.join("vpd_pg80"), serial.emit()).unwrap();
    let ResolvedDevice::Scsi(disk) = tree.classify((8, 16)).unwrap() else {
        panic!("it is one path to a SCSI disk");
    };
    assert_eq!(disk.block.as_deref(), Some("sdb"));
    assert_eq!(disk.generic.as_deref(), Some("sg1"));
    let identity = identity::of_scsi(&disk, &tree.roots());
    assert_eq!(identity.vendor.as_deref(), Some("LIO-ORG"));
    assert_eq!(identity.model.as_deref(), Some("d0"));
    assert_eq!(identity.serial.as_deref(), Some("LAB0001"));
    assert_eq!(identity.wwid.as_deref(), Some("naa.600140500000001"));
    assert_eq!(identity.transport.as_deref(), Some("loop"));
    assert_eq!(identity.address, Address::parse("2:0:1:0"));
    assert_eq!(identity.size_bytes(), Some(64 << 20));
}

#[test]
fn generic_node_resolves_to_its_scsi_disk() {
    let tree = Tree::new();
    let device = tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    let generic = device.join("scsi_generic/sg1");
    fs::create_dir_all(&generic).unwrap();
    symlink(&device, generic.join("device")).unwrap();
    tree.link("sys/dev/char/21:1", &generic);
    let found = classify("NAME", Node::Character(21, 1), &tree.roots()).unwrap();
    assert!(matches!(found, ResolvedDevice::Scsi(disk) if disk.block.as_deref() == Some("sdb")));
}

#[test]
fn a_partition_is_refused_and_its_disk_is_named() {
    let tree = Tree::new();
    let device = tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    tree.partition(&device.join("block/sdb"), "sdb1", "8:17");
    let error = tree.classify((8, 17)).unwrap_err();
    assert_eq!(error.next_step(), "use the whole disk: /dev/sdb");
    assert!(matches!(error, OpenError::Partition { .. }));
}

#[test]
fn error_for_a_non_disk_names_the_device_type() {
    let tree = Tree::new();
    let cd = tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:2:0", "sr0", "11:0", "");
    fs::write(cd.join("type"), "5\n").unwrap();
    tree.block("virtual/block", "loop0", "7:0");
    tree.block("pci0/virtio1/block", "vda", "254:0");
    let md = tree.block("virtual/block", "md0", "9:0");
    fs::create_dir_all(md.join("md")).unwrap();
    symlink("/nowhere", md.join("slaves/sdb")).unwrap();
    assert_eq!(
        tree.refusal((11, 0)),
        "NAME is a CD or DVD drive, not a disk"
    );
    assert_eq!(
        tree.refusal((7, 0)),
        "NAME is a loop device, and does not support reservations"
    );
    assert_eq!(
        tree.refusal((254, 0)),
        "NAME is a virtio disk, and does not support reservations"
    );
    assert_eq!(tree.refusal((9, 0)), "NAME is an md array, not a disk");
    assert_eq!(
        tree.classify((9, 0)).unwrap_err().next_step(),
        "use the disk instead: /dev/sdb"
    );
}

#[test]
fn stale_node_is_reported_as_missing() {
    let tree = Tree::new();
    assert!(matches!(
        tree.classify((8, 99)),
        Err(OpenError::NoSuchObject { .. })
    ));
}

#[test]
fn non_disk_paths_get_distinct_errors() {
    let roots = Roots::default();
    assert!(matches!(
        resolve("/dev/there-is-no-such-disk", &roots),
        Err(OpenError::NoSuchObject { .. })
    ));
    let error = resolve("/etc/passwd", &roots).unwrap_err();
    assert!(
        error
            .to_string()
            .contains("is a file (for an emulated disk, use emu:FILE)")
    );
    let error = resolve("/dev/null", &roots).unwrap_err();
    assert_eq!(
        error.to_string(),
        "/dev/null is a character device, not a disk"
    );
    assert!(
        resolve("/dev", &roots)
            .unwrap_err()
            .to_string()
            .contains("a folder")
    );
}

#[test]
fn opening_a_missing_disk_fails() {
    let error = crate::disk::open("/dev/there-is-no-such-disk", &Options::default()).unwrap_err();
    assert!(matches!(error, OpenError::NoSuchObject { .. }));
}

// Multipath.

fn add_two_paths(tree: &Tree) {
    tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "3:0:1:0", "sdc", "8:32", "naa.1");
}

#[test]
fn a_multipath_map_is_known_by_its_uuid_and_names_its_paths() {
    let tree = Tree::new();
    add_two_paths(&tree);
    tree.add_mapped_device("dm-0", "253:0", "mpath-3600", "quorum", &["sdb", "sdc"]);
    let ResolvedDevice::Multipath { map, paths, .. } = tree.classify((253, 0)).unwrap() else {
        panic!("it is a map");
    };
    assert_eq!(map, "dm-0");
    assert_eq!(paths.len(), 2);
    let identity = identity::of_map(&map, &paths, &[], &tree.roots());
    assert_eq!(identity.wwid.as_deref(), Some("naa.1"));
    assert_eq!(identity.address, None);
}

#[test]
fn a_map_made_by_hand_is_known_by_its_paths_to_one_lun() {
    let tree = Tree::new();
    add_two_paths(&tree);
    tree.add_mapped_device("dm-0", "253:0", "", "mp", &["sdb", "sdc"]);
    assert!(matches!(
        tree.classify((253, 0)),
        Ok(ResolvedDevice::Multipath { .. })
    ));
}

#[test]
fn other_mapped_devices_are_refused_and_the_disks_below_are_named() {
    let tree = Tree::new();
    let sdb = tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:2:0", "sdc", "8:32", "naa.2");
    tree.partition(&sdb.join("block/sdb"), "sdb1", "8:17");
    tree.add_mapped_device("dm-0", "253:0", "LVM-abc", "vg-lv", &["sdb1"]);
    tree.add_mapped_device("dm-1", "253:1", "", "both", &["sdb", "sdc"]);
    assert_eq!(tree.refusal((253, 0)), "NAME is an LVM volume, not a disk");
    assert_eq!(
        tree.classify((253, 0)).unwrap_err().next_step(),
        "use the disk instead: /dev/sdb"
    );
    assert_eq!(
        tree.refusal((253, 1)),
        "NAME is a device-mapper volume, not a disk"
    );
}

#[test]
fn a_partition_of_a_map_names_the_map() {
    let tree = Tree::new();
    add_two_paths(&tree);
    tree.add_mapped_device("dm-0", "253:0", "mpath-3600", "quorum", &["sdb", "sdc"]);
    tree.add_mapped_device("dm-1", "253:1", "part1-mpath-3600", "quorum1", &["dm-0"]);
    let error = tree.classify((253, 1)).unwrap_err();
    assert_eq!(error.next_step(), "use the whole disk: /dev/dm-0");
}

// NVMe.

#[test]
fn nvme_namespace_resolves_and_controller_is_rejected() {
    let tree = Tree::new();
    let controller = tree.root.join("sys/devices/nvme-fabrics/ctl/nvme0");
    tree.file("sys/devices/nvme-fabrics/ctl/nvme0/model", "Linux\n");
    tree.file("sys/devices/nvme-fabrics/ctl/nvme0/serial", "cafe\n");
    tree.file("sys/devices/nvme-fabrics/ctl/nvme0/transport", "loop\n");
    let host = "00000001-0000-4000-8000-000000000001";
    tree.file("sys/devices/nvme-fabrics/ctl/nvme0/hostid", host);
    symlink(tree.root.join("sys/bus/nvme"), controller.join("subsystem")).unwrap();
    let namespace = tree.block("nvme-fabrics/ctl/nvme0", "nvme0n1", "259:0");
    fs::write(namespace.join("wwid"), "uuid.1234\n").unwrap();
    symlink(&controller, namespace.join("device")).unwrap();
    tree.block("nvme-fabrics/ctl/nvme0", "nvme0c1n1", "259:9");
    tree.link("sys/dev/char/240:0", &controller);

    assert!(matches!(
        tree.classify((259, 0)),
        Ok(ResolvedDevice::Nvme { .. })
    ));
    let identity = identity::of_nvme("nvme0n1", &tree.roots());
    assert_eq!(identity.transport.as_deref(), Some("nvme-loop"));
    assert_eq!(identity.wwid.as_deref(), Some("uuid.1234"));
    let nexus = identity::nexus_of_nvme("nvme0n1", &tree.roots()).unwrap();
    assert_eq!(nexus.to_string(), "host:00000001000040008000000000000001");

    let error = classify("NAME", Node::Character(240, 0), &tree.roots()).unwrap_err();
    assert_eq!(error.to_string(), "NAME is an NVMe controller, not a disk");
    assert_eq!(error.next_step(), "use the disk instead: /dev/nvme0n1");
}

#[test]
fn a_host_knows_its_id_under_native_multipath() {
    let tree = Tree::new();
    let namespace = tree.block("nvme-subsys0", "nvme0n1", "259:0");
    fs::write(namespace.join("nsid"), "1\n").unwrap();
    symlink(namespace.parent().unwrap(), namespace.join("device")).unwrap();
    let connect = |number: u8, host: u8| {
        let controller = format!("sys/devices/nvme-subsys0/nvme{number}");
        tree.file(&format!("{controller}/transport"), "tcp\n");
        tree.file(&format!("{controller}/hostid"), format!("{host:032x}\n"));
        tree.file(&format!("{controller}/nvme0c{number}n1/nsid"), "1\n");
        let nexus = identity::nexus_of_nvme("nvme0n1", &tree.roots());
        nexus.map(|nexus| nexus.to_string())
    };
    for number in [0, 1] {
        assert_eq!(connect(number, 7), Some(format!("host:{:032x}", 7)));
    }
    let locks = identity::lock_names_of_nvme("nvme0n1", &tree.roots());
    assert_eq!(locks, ["nvme host"]);
    assert_eq!(connect(2, 8), None);
}

// Nexuses.

#[test]
fn iscsi_nexus_has_initiator_name_and_isid() {
    let tree = Tree::new();
    let session = "platform/host4/session7";
    tree.add_scsi_disk(
        &format!("{session}/target4:0:0"),
        "4:0:0:1",
        "sdb",
        "8:16",
        "naa.1",
    );
    let class = format!("sys/devices/{session}/iscsi_session/session7");
    tree.file(&format!("{class}/initiatorname"), "iqn.2026-01.lab:n1\n");
    tree.file(&format!("{class}/isid"), "00023d000001\n");
    let disk = disk_of_block("sdb", &tree.roots()).unwrap();
    assert_eq!(
        identity::nexus_of_scsi(&disk),
        Some(NexusId::Scsi {
            initiator: TransportId::Iscsi {
                name: "iqn.2026-01.lab:n1".to_owned(),
                isid: Some([0, 2, 0x3d, 0, 0, 1]),
            },
            relative_target_port: None,
        })
    );
    assert_eq!(
        identity::of_scsi(&disk, &tree.roots()).transport.as_deref(),
        Some("iscsi")
    );
}

#[test]
fn nexus_is_unknown_without_sysfs_attributes() {
    let tree = Tree::new();
    tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    let disk = disk_of_block("sdb", &tree.roots()).unwrap();
    assert_eq!(identity::nexus_of_scsi(&disk), None);
}

// Users.

#[test]
fn an_unused_disk_has_no_users() {
    let tree = Tree::new();
    tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    assert_eq!(tree.usages("sdb"), Vec::<String>::new());
}

#[test]
fn partition_use_affects_its_disk_but_not_its_siblings() {
    let tree = Tree::new();
    let device = tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    tree.partition(&device.join("block/sdb"), "sdb1", "8:17");
    let second = device.join("block/sdb");
    tree.partition(&second, "sdb2", "8:18");
    fs::write(second.join("sdb2/partition"), "2\n").unwrap();
    tree.file(
        "proc/self/mountinfo",
        "22 1 8:17 / /data rw - ext4 /dev/sdb1 rw\n",
    );
    let roots = tree.roots();
    assert_eq!(
        partitions::disk_of_partition("sdb2", &roots).as_deref(),
        Some("sdb")
    );
    assert_eq!(partitions::disk_of_partition("sdb", &roots), None);
    let uses = |name: &str, disk| -> Vec<String> {
        let uses = users::block_usages(name, disk, &roots);
        uses.iter().map(ToString::to_string).collect()
    };
    let mounted = "/dev/sdb1 is mounted on /data (ext4)";
    assert_eq!(uses("sdb1", Some("sdb")), [mounted]);
    assert_eq!(uses("sdb2", Some("sdb")), [""; 0]);
    assert_eq!(uses("sdb", None), [mounted]);
    tree.add_mapped_device("dm-0", "253:0", "LVM-1", "vg-lv", &["sdb"]);
    assert_eq!(uses("sdb2", Some("sdb")).len(), 1, "the whole disk is held");
}

#[test]
fn a_mounted_partition_swap_and_root_are_users() {
    let tree = Tree::new();
    let device = tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    for (name, number) in [("sdb1", "8:17"), ("sdb2", "8:18"), ("sdb3", "8:19")] {
        tree.partition(&device.join("block/sdb"), name, number);
    }
    tree.file(
        "proc/self/mountinfo",
        "22 1 8:17 / / rw - ext4 /dev/root rw\n23 1 0:40 / /data rw - btrfs /dev/sdb2 rw\n",
    );
    tree.file(
        "proc/swaps",
        "Filename Type Size Used Priority\n/dev/sdb3 partition 1 0 -2\n",
    );
    assert_eq!(
        tree.usages("sdb"),
        [
            "/dev/sdb1 is mounted on / (ext4)",
            "/dev/sdb1 carries this host's root file system",
            "/dev/sdb2 is mounted on /data (btrfs)",
            "/dev/sdb3 is in use as swap",
        ]
    );
}

#[test]
fn a_use_by_another_path_to_the_same_lun_counts() {
    let tree = Tree::new();
    add_two_paths(&tree);
    tree.file(
        "proc/self/mountinfo",
        "22 1 8:32 / /q rw - ext4 /dev/sdc rw\n",
    );
    assert_eq!(tree.usages("sdb"), ["/dev/sdc is mounted on /q (ext4)"]);
}

#[test]
fn multipath_map_is_not_a_use_but_its_holders_are() {
    let tree = Tree::new();
    add_two_paths(&tree);
    tree.add_mapped_device("dm-0", "253:0", "mpath-3600", "quorum", &["sdb", "sdc"]);
    assert_eq!(tree.usages("sdb"), Vec::<String>::new());
    tree.add_mapped_device("dm-1", "253:1", "LVM-abc", "vg-lv", &["dm-0"]);
    tree.file(
        "proc/self/mountinfo",
        "22 1 0:50 / /data rw - xfs /dev/mapper/vg-lv rw\n",
    );
    let expected = [
        "/dev/dm-0 is held by /dev/dm-1 (lvm vg-lv)",
        "/dev/dm-1 is mounted on /data (xfs)",
    ];
    assert_eq!(tree.usages("sdc"), expected);
    let ResolvedDevice::Multipath { map, paths, .. } = tree.classify((253, 0)).unwrap() else {
        panic!("it is a map");
    };
    assert_eq!(
        texts(&users::Inventory::read(&tree.roots()).multipath_usages(&map, &paths, &[])),
        expected
    );
}

#[test]
fn claimable_nodes_are_the_partitions_and_disk_or_the_map() {
    let tree = Tree::new();
    add_two_paths(&tree);
    let disk = tree.root.join("sys/class/block/sdb");
    tree.partition(&disk.canonicalize().unwrap(), "sdb1", "8:17");
    let nodes = |block: &str| users::claimable_nodes_of_block(block.to_owned(), &tree.roots());
    let node = |name: &str| tree.roots().node(name);
    assert_eq!(nodes("sdb"), [node("sdb1"), node("sdb")]);
    assert_eq!(nodes("sdc"), [node("sdc")], "the other path is another's");
    // If there is a multipath map, the map itself claims the paths.
    tree.add_mapped_device("dm-0", "253:0", "mpath-3600", "quorum", &["sdb", "sdc"]);
    assert_eq!(nodes("sdb"), [node("dm-0")]);
    assert_eq!(nodes("dm-0"), [node("dm-0")]);
}

/// Adds the map dm-0 over two paths, with the partitions dm-1 and dm-2.
fn add_partitioned_map(tree: &Tree) {
    add_two_paths(tree);
    tree.add_mapped_device("dm-0", "253:0", "mpath-3600", "q", &["sdb", "sdc"]);
    tree.add_mapped_device("dm-1", "253:1", "part1-mpath-3600", "q1", &["dm-0"]);
    tree.add_mapped_device("dm-2", "253:2", "part2-mpath-3600", "q2", &["dm-0"]);
}

#[test]
fn a_partition_mapping_is_a_use_only_while_it_is_used() {
    let tree = Tree::new();
    add_partitioned_map(&tree);
    assert_eq!(tree.usages("sdb"), [""; 0]);
    tree.file(
        "proc/self/mountinfo",
        "22 1 253:1 / /data rw - ext4 /dev/mapper/q1 rw\n",
    );
    let mounted = "/dev/dm-1 is mounted on /data (ext4)";
    assert_eq!(tree.usages("sdb"), [mounted]);

    let roots = tree.roots();
    let uses = |name| {
        let disk = partitions::disk_of_partition(name, &roots);
        assert_eq!(disk.as_deref(), Some("dm-0"));
        texts(&users::block_usages(name, disk.as_deref(), &roots))
    };
    assert_eq!(uses("dm-1"), [mounted]);
    assert_eq!(uses("dm-2"), [""; 0]);
    tree.add_mapped_device("dm-3", "253:3", "LVM-abc", "vg-lv", &["dm-2"]);
    let held = "/dev/dm-2 is held by /dev/dm-3 (lvm vg-lv)";
    assert_eq!(tree.usages("sdc"), [mounted, held]);
    tree.add_mapped_device("dm-4", "253:4", "partly-other", "other", &["dm-0"]);
    assert_eq!(uses("dm-1").len(), 2, "the whole map is held");
}

#[test]
fn partition_mappings_are_claimable_in_place_of_their_map() {
    let tree = Tree::new();
    add_partitioned_map(&tree);
    let roots = tree.roots();
    for block in ["sdb", "dm-0"] {
        let nodes = users::claimable_nodes_of_block(block.to_owned(), &roots);
        assert_eq!(nodes, ["/dev/dm-1", "/dev/dm-2"], "{block}");
    }
    assert_eq!(partitions::of("dm-0", &roots), ["dm-1", "dm-2"]);
    assert_eq!(partitions::disk_of_partition("dm-0", &roots), None);
}

#[test]
fn an_array_holds_its_disks() {
    let tree = Tree::new();
    tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    let md = tree.block("virtual/block", "md0", "9:0");
    fs::create_dir_all(md.join("md")).unwrap();
    fs::write(md.join("md/level"), "raid1\n").unwrap();
    let below = tree
        .root
        .join("sys/class/block/sdb")
        .canonicalize()
        .unwrap();
    symlink(&md, below.join("holders/md0")).unwrap();
    assert_eq!(
        tree.usages("sdb"),
        ["/dev/sdb is held by /dev/md0 (md raid1)"]
    );
}

#[test]
fn scan_terminates_on_a_holder_cycle() {
    let tree = Tree::new();
    tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:1:0", "sdb", "8:16", "naa.1");
    let a = tree.add_mapped_device("dm-0", "253:0", "LVM-a", "a", &["sdb"]);
    let b = tree.add_mapped_device("dm-1", "253:1", "LVM-b", "b", &["dm-0"]);
    symlink(&a, b.join("holders/dm-0")).unwrap();
    assert_eq!(tree.usages("sdb").len(), 3);
}

#[test]
fn user_space_disk_is_matched_by_wwid() {
    let tree = Tree::new();
    add_two_paths(&tree);
    let attached = |wwid: &str| {
        let disk = userspace_iscsi_disk(Identity {
            wwid: Some(wwid.to_owned()),
            ..Identity::default()
        });
        with_attached(disk, &tree.roots())
    };
    assert_eq!(attached("naa.1").attached, ["/dev/sdb", "/dev/sdc"]);
    assert!(attached("naa.1").usages.is_empty());
    assert!(attached("naa.2").attached.is_empty());
    let nameless = userspace_iscsi_disk(Identity::default());
    assert!(with_attached(nameless, &tree.roots()).attached.is_empty());
}

#[test]
fn user_space_disk_is_matched_by_any_name_and_reports_users() {
    let tree = Tree::new();
    tree.add_scsi_disk(
        TCM_LOOP_TARGET_DIR,
        "2:0:1:0",
        "sdb",
        "8:16",
        "t10.LIO-ORG d0:LAB0001",
    );
    let name = |naa: [u8; 16]| Designator::new(Association::Unit, DesignatorValue::Naa16(naa));
    let port = DesignatorValue::RelativeTargetPort(1);
    let page = DeviceIdentification {
        designators: vec![name([0x60; 16]), Designator::new(Association::Port, port)],
    };
    tree.file(
        &format!("sys/devices/{TCM_LOOP_TARGET_DIR}/2:0:1:0/vpd_pg83"),
        page.emit(),
    );
    tree.file(
        "proc/self/mountinfo",
        "22 1 8:16 / /srv rw - ext4 /dev/sdb rw\n",
    );
    let seen = |names: Vec<String>| {
        let disk = userspace_iscsi_disk(Identity {
            wwid: names.first().cloned(),
            names,
            ..Identity::default()
        });
        with_attached(disk, &tree.roots())
    };
    let same = seen(vec!["another".to_owned(), page.names()[0].clone()]);
    assert_eq!(same.attached, ["/dev/sdb"]);
    assert_eq!(texts(&same.usages), ["/dev/sdb is mounted on /srv (ext4)"]);
    let other = DeviceIdentification {
        designators: vec![name([0x61; 16])],
    };
    assert!(seen(other.names()).attached.is_empty());
}

/// Returns a disk that is accessed from user space, bypassing the kernel.
fn userspace_iscsi_disk(identity: Identity) -> Disk {
    Disk {
        name: "iscsi://host/iqn.disk/0".to_owned(),
        identity,
        paths: Vec::new(),
        usages: Vec::new(),
        attached: Vec::new(),
        remarks: Vec::new(),
        unopened_paths: Vec::new(),
    }
}

// Disk listing and privileges.

#[test]
fn the_list_has_every_disk_and_map_and_nothing_else() {
    let tree = Tree::new();
    add_two_paths(&tree);
    tree.block("virtual/block", "loop0", "7:0");
    tree.add_mapped_device("dm-0", "253:0", "mpath-3600", "quorum", &["sdb", "sdc"]);
    let device = tree.add_scsi_disk(TCM_LOOP_TARGET_DIR, "2:0:2:0", "sdd", "8:48", "naa.2");
    tree.partition(&device.join("block/sdd"), "sdd1", "8:49");
    tree.file(
        "proc/self/mountinfo",
        "22 1 8:49 / /boot rw - ext4 /dev/sdd1 rw\n",
    );
    let listed = list(&tree.roots());
    let shown: Vec<_> = listed
        .iter()
        .map(|disk| {
            (
                disk.node.as_str(),
                disk.kind,
                disk.paths.len(),
                disk.usages.len(),
            )
        })
        .collect();
    assert_eq!(
        shown,
        [
            ("/dev/dm-0", ListedKind::Multipath, 2, 0),
            ("/dev/sdb", ListedKind::Scsi, 0, 0),
            ("/dev/sdc", ListedKind::Scsi, 0, 0),
            ("/dev/sdd", ListedKind::Scsi, 0, 1),
        ]
    );
    assert!(matches!(
        listed[3].usages[0].kind,
        UsageKind::Mounted { .. }
    ));
}

#[test]
fn the_effective_capabilities_are_read_and_none_are_assumed() {
    let tree = Tree::new();
    assert_eq!(
        Privileges::of_this_process(&tree.roots()),
        Privileges::default()
    );
    tree.file(
        "proc/self/status",
        b"Name:\tcaf\xe9\nCapPrm:\tffff\nCapEff:\t0000000000020000\n",
    );
    assert_eq!(
        Privileges::of_this_process(&tree.roots()),
        Privileges {
            sys_rawio: true,
            sys_admin: false
        }
    );
}

// Locks.

#[test]
fn each_path_has_one_lock_name_and_a_map_has_them_all() {
    let tree = Tree::new();
    add_two_paths(&tree);
    let names = |block: &str| {
        let disk = disk_of_block(block, &tree.roots()).unwrap();
        identity::lock_names_of_scsi(&disk)
    };
    assert_eq!(names("sdb"), ["scsi 2:0:1:0"]);
    // The paths get distinct names even though their target ports are unknown.
    assert_eq!(names("sdc"), ["scsi 3:0:1:0"]);

    let paths: Vec<_> = ["sdb", "sdc"]
        .iter()
        .filter_map(|block| disk_of_block(block, &tree.roots()))
        .collect();
    let map = identity::lock_names_of_map("dm-0", &paths, &[], &tree.roots());
    assert_eq!(map, [names("sdb"), names("sdc")].concat());
    let empty = identity::lock_names_of_map("dm-0", &[], &[], &tree.roots());
    assert_eq!(empty, ["map dm-0"]);
}
