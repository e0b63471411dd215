//! Lists a disk's paths with the states that the kernel has recorded. Reads only sysfs.

use super::identity;
use super::resolve::{ResolvedDevice, ScsiDisk, resolve};
use super::scsi_paths::ScsiPath;
use super::sysfs::{self, Roots};
use crate::disk::has_name;
use crate::disk::probe::{Listed, PathState};
use std::path::Path;
use std::time::Duration;

/// How long a probe's thread waits for a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the paths of the device `name` that lead to the disk `wwid`.
pub(crate) fn list(name: &str, wwid: &str, roots: &Roots) -> Vec<Listed> {
    resolve(name, roots).map_or_else(|_| Vec::new(), |device| of_device(device, wwid, roots))
}

pub(super) fn of_device(device: ResolvedDevice, wwid: &str, roots: &Roots) -> Vec<Listed> {
    let (disks, namespaces) = match device {
        ResolvedDevice::Scsi(disk) => (vec![disk], Vec::new()),
        ResolvedDevice::Multipath {
            paths, namespaces, ..
        } => (paths, namespaces),
        ResolvedDevice::Nvme { block } => (Vec::new(), vec![block]),
    };
    let scsi = disks
        .iter()
        .filter(|disk| has_name(&identity::of_scsi(disk, roots), wwid))
        .map(|disk| scsi_path(disk, roots));
    let nvme = namespaces
        .iter()
        .filter(|block| identity::of_nvme(block, roots).wwid.as_deref() == Some(wwid))
        .flat_map(|block| nvme_paths(&roots.block(block)));
    scsi.chain(nvme).collect()
}

fn scsi_path(disk: &ScsiDisk, roots: &Roots) -> Listed {
    let address = sysfs::name_of(&disk.device).unwrap_or_default();
    let device = ScsiPath::new(disk, &address, roots).lazy_device();
    Listed {
        name: match &disk.block {
            Some(block) => format!("{} ({address})", roots.node(block)),
            None => address,
        },
        state: scsi_state(&disk.device),
        device: Some((device, COMMAND_TIMEOUT)),
    }
}

/// Returns the state of each path of the SCSI disk or NVMe namespace with this sysfs directory.
#[must_use]
pub fn kernel_states(block: &Path) -> Vec<PathState> {
    if sysfs::name_of(block).is_some_and(|name| name.starts_with("nvme")) {
        return nvme_paths(block)
            .into_iter()
            .map(|path| path.state)
            .collect();
    }
    vec![scsi_state(&block.join("device"))]
}

fn scsi_state(device: &Path) -> PathState {
    let state = sysfs::read_text(&device.join("state"));
    let state = state.as_deref().unwrap_or("gone");
    if !["running", "quiesce"].contains(&state) {
        return PathState::Lost(format!("the device is {state}"));
    }
    // The attribute can be read only while a device handler is attached.
    match sysfs::read_text(&device.join("access_state")).as_deref() {
        Some("standby") => PathState::Standby,
        Some("transitioning") => PathState::Transitioning,
        Some("unavailable" | "offline") => PathState::Unavailable,
        Some(_) | None => PathState::Active,
    }
}

/// Returns a path for each controller that has the namespace.
fn nvme_paths(dir: &Path) -> Vec<Listed> {
    let parent = dir.join("device");
    if parent.join("state").exists() {
        return vec![nvme_path(&parent, dir)];
    }
    // With native multipath, the parent of `nvme0n1` is the subsystem. Its controller `nvme2` has
    // the path `nvme0c2n1`.
    let block = sysfs::name_of(dir).unwrap_or_default();
    let (subsystem, namespace) = block.rsplit_once('n').unwrap_or_default();
    let paths = sysfs::list_dir(&parent).into_iter().filter_map(|entry| {
        let (number, controller) = (entry.strip_prefix("nvme")?, parent.join(&entry));
        let path = controller.join(format!("{subsystem}c{number}n{namespace}"));
        path.exists().then(|| nvme_path(&controller, &path))
    });
    paths.collect()
}

fn nvme_path(controller: &Path, namespace: &Path) -> Listed {
    let attribute = |name| sysfs::read_text(&controller.join(name));
    let ana_state = sysfs::read_text(&namespace.join("ana_state"));
    let state = match (attribute("state").as_deref(), ana_state.as_deref()) {
        (Some("live"), None | Some("optimized" | "non-optimized")) => PathState::Active,
        // ANA has no standby state. A passive controller reports this one.
        (Some("live"), Some("inaccessible")) => PathState::Standby,
        (Some("live"), Some("change")) => PathState::Transitioning,
        (Some("live"), Some(_)) => PathState::Unavailable,
        (state, _) => PathState::Lost(format!("the controller is {}", state.unwrap_or("gone"))),
    };
    let name = sysfs::link_name(controller).unwrap_or_default();
    // The kernel shows the source address only while the controller is connected.
    let address = attribute("address").unwrap_or_default();
    let target = address.split(',').next().unwrap_or_default();
    Listed {
        name: format!("{name} ({target})"),
        state,
        device: None,
    }
}
