//! Finds the devices of a btrfs, which can have several.

use super::scan::devices_with_uuid;
use super::{Phase, run};
use crate::kinds::{Outcome, Trouble};
use quorum_host::btrfs::{mounted_with, read_membership};
use quorum_host::stack::Block;

/// Returns all devices of the file system on the device `name`, whatever its type.
pub(super) fn devices(name: &str, phase: Phase) -> Result<Vec<String>, Trouble> {
    if let Some(devices) = mounted_with(name) {
        return Ok(devices.iter().map(Block::node).collect());
    }
    match (phase == Phase::Starting)
        .then(|| read_membership(name))
        .flatten()
    {
        Some((id, _)) => devices_with_uuid(&id),
        None => Ok(vec![name.to_owned()]),
    }
}

/// Prepares a mount. udev has not seen the devices that another node has added.
pub(in crate::kinds) fn register_devices(name: &str) -> Outcome {
    let Some((id, _)) = read_membership(name) else {
        return Ok(());
    };
    let devices = devices_with_uuid(&id)?;
    let mut arguments = vec!["device", "scan"];
    arguments.extend(devices.iter().map(String::as_str));
    run("btrfs", &arguments).map(drop)
}
