//! Fails multipath's queue when this host loses the disk. Its writes would otherwise wait for a
//! path, and could arrive at a moment when no reservation refuses them.

use super::Site;
use super::tools;
use crate::arbiter::host_file_name;
use crate::setup::DeviceStack;
use quorum_host::multipath::UnqueuedMaps;
use std::time::Duration;

/// Interval between two checks of whether the failed writes are gone.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of these checks. After the last one, the next start restores the queueing.
const CHECKS: u32 = 10;

/// Makes writes to the disk fail while it has no path. Blocks while multipathd is busy.
pub fn disable(site: &Site) -> Result<(), String> {
    maps(site).set(site.block_devices(), &tools::run)
}

/// Restores the configured queueing, unless this host still has writes for the disk.
pub fn restore(site: &Site) -> Result<(), String> {
    let maps = maps(site);
    if maps.list().is_empty() {
        return Ok(());
    }
    let stack = DeviceStack::on(site.device_names.iter().map(String::as_str));
    for _ in 0..CHECKS {
        if stack.find_writer().is_none() {
            return maps.set([], &tools::run);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn maps(site: &Site) -> UnqueuedMaps {
    let name = host_file_name("unqueued", &[&site.wwid]);
    UnqueuedMaps(site.runtime_dir.join(name))
}
