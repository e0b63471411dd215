//! Logs on block devices. Needs root and a loop device.

use super::world::World;
use crate::shown::CliFixture as _;
use qlog::storage::FileStorage;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::Command;

/// A loop device backed by a file in the test directory, and detached on drop.
struct LoopDevice {
    node: String,
}

impl LoopDevice {
    fn attach(world: &World, name: &str, mebibytes: u64) -> Option<Self> {
        let file = File::create(world.path(name)).unwrap();
        file.set_len(mebibytes << 20).unwrap();
        let output = Command::new("losetup")
            .args(["--find", "--show"])
            .arg(world.path(name))
            .output();
        match output {
            Ok(output) if output.status.success() => Some(Self {
                node: String::from_utf8(output.stdout).unwrap().trim().to_owned(),
            }),
            Ok(_) | Err(_) => {
                test_support::skip("it needs root and a loop device");
                None
            }
        }
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        // The kernel detaches the device once its last user closes it.
        drop(
            Command::new("losetup")
                .args(["--detach", &self.node])
                .status(),
        );
    }
}

#[test]
fn a_log_takes_all_of_a_device() {
    let world = World::new();
    let Some(device) = LoopDevice::attach(&world, "disk", 4) else {
        return;
    };
    let node = &device.node;
    assert_eq!(world.code(&format!("log create {node} --size 2MiB")), 1);
    let (made, code) = world.document(&format!("log create {node} --cluster alpha"));
    assert_eq!((code, &made["place"]["kind"]), (0, &"block-device".into()));
    assert_eq!(made["device"]["node"], node.as_str());
    assert_eq!(world.document(&format!("log verify {node}")).1, 0);
    assert_eq!(
        world.document(&format!("log show {node}")).0["log"]["cluster"],
        "alpha"
    );
    assert_eq!(
        world.document(&format!("log create {node}")).1,
        107,
        "a log is there"
    );
    // The backing file counts as in use while the device is attached.
    let (plan, code) = world.document("log create disk --yes");
    assert_eq!(code, 107);
    assert!(
        plan["refusals"][0]
            .as_str()
            .unwrap()
            .contains("is the backing file of"),
        "{plan:#}"
    );
}

#[test]
fn udev_can_probe_a_device_while_its_log_is_written() {
    let world = World::new();
    let Some(device) = LoopDevice::attach(&world, "disk", 4) else {
        return;
    };
    let write = || FileStorage::open_for_writing(Path::new(&device.node));
    let udev_handle = File::open(&device.node).unwrap();
    udev_handle.lock_shared().unwrap();
    let writer = write().unwrap();
    assert_eq!(write().unwrap_err().kind(), io::ErrorKind::WouldBlock);
    udev_handle.unlock().unwrap();
    udev_handle.try_lock_shared().unwrap();
    drop(writer);
    write().unwrap();
}

#[test]
#[ignore = "slow"]
fn mounted_device_is_never_overwritten() {
    let _mounting = test_support::lock_for_mounting();
    let world = World::new();
    let Some(device) = LoopDevice::attach(&world, "disk", 8) else {
        return;
    };
    let node = &device.node;
    let made = Command::new("mkfs.ext4").args(["-q", "-F", node]).status();
    if !made.is_ok_and(|status| status.success()) {
        return test_support::skip("it needs mkfs.ext4");
    }
    let (plan, code) = world.document(&format!("log create {node}"));
    assert_eq!(
        (code, &plan["found"][0]),
        (107, &"an ext2, ext3 or ext4 file system".into())
    );
    std::fs::create_dir(world.path("root")).unwrap();
    let mount = |program: &str, arguments: &[&str]| {
        let mut command = Command::new(program);
        command.args(arguments).arg(world.path("root"));
        command.status().unwrap().success()
    };
    assert!(mount("mount", &["-t", "ext4", node]));
    let (plan, code) = world.document(&format!("log create {node} --yes"));
    assert!(mount("umount", &[]));
    assert_eq!(code, 107, "{plan:#}");
    assert!(
        plan["refusals"][0]
            .as_str()
            .unwrap()
            .contains("is mounted on"),
        "{plan:#}"
    );
    assert_eq!(world.document(&format!("log create {node} --yes")).1, 0);
}
