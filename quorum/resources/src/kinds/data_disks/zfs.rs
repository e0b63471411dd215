//! The state and the disks of a ZFS pool, including its log, cache and spare disks.

use super::scan::Devices;
use super::{Phase, run};
use crate::kinds::standby::tool;
use crate::kinds::{Outcome, Trouble};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The states of a disk that ZFS no longer writes.
const STALE: [&str; 4] = ["FAULTED", "OFFLINE", "REMOVED", "UNAVAIL"];

/// How long a stop waits for the users of a pool.
const BUSY_WAIT: Duration = Duration::from_mins(1);
const BUSY_INTERVAL: Duration = Duration::from_millis(500);

/// Repeats `export` while it fails on a working pool. A shell in a dataset or a `zpool status`
/// makes it fail, and a pool that is still imported when its group moves costs a reboot.
pub(in crate::kinds) fn export_when_idle(
    pool: &str,
    mut export: impl FnMut() -> Outcome,
) -> Outcome {
    let began = Instant::now();
    loop {
        let outcome = export();
        let is_working = matches!(state(pool).as_deref(), Some("ONLINE" | "DEGRADED"));
        if outcome.is_ok() || !is_working || began.elapsed() >= BUSY_WAIT {
            return outcome;
        }
        sleep(BUSY_INTERVAL);
    }
}

/// Returns the state of an imported pool. Unlike `zpool`, this never blocks.
pub(super) fn state(pool: &str) -> Option<String> {
    let state = std::fs::read_to_string(format!("/proc/spl/kstat/zfs/{pool}/state"));
    Some(state.ok()?.trim().to_owned())
}

pub(super) fn devices(pool: &str, phase: Phase) -> Result<Vec<String>, Trouble> {
    let mut command = tool::command("zpool");
    command.env("ZPOOL_VDEV_NAME_PATH", "1");
    match (state(pool).as_deref(), phase) {
        (Some("ONLINE" | "DEGRADED"), _) => command.args(["status", pool]),
        // Without the name of a pool, this only lists.
        (None, Phase::Starting) => {
            let devices = Devices::list().readable;
            command
                .arg("import")
                .args(devices.iter().flat_map(|one| ["-d", one.as_str()]))
        }
        (Some(_), _) | (None, Phase::Running) => {
            return Err(Trouble(format!("the pool {pool} is not online")));
        }
    };
    parse_devices(&tool::run_for_output(&mut command)?, pool)
}

/// Describes what is wrong with a running pool.
pub(super) fn defect(pool: &str) -> Option<String> {
    if state(pool)? != "ONLINE" {
        return Some(format!(
            "the pool {pool} lacks a current disk; see `zpool status {pool}`"
        ));
    }
    let multihost = run("zpool", &["get", "-H", "-o", "value", "multihost", pool]).ok()?;
    (multihost.trim() == "on").then(|| {
        format!(
            "multihost delays each failover, and suspends the pool when its disks pause: zpool set \
             multihost=off {pool}"
        )
    })
}

fn parse_devices(listing: &str, pool: &str) -> Result<Vec<String>, Trouble> {
    let mut sections = listing
        .split(" pool: ")
        .filter(|one| one.lines().next() == Some(pool));
    let section = sections.next().unwrap_or_default();
    if sections.next().is_some() {
        return Err(Trouble(format!(
            "several pools are named {pool}; rename or unmap the others"
        )));
    }
    let table = section
        .lines()
        .take_while(|line| !line.starts_with("errors:"));
    let devices = Vec::from_iter(table.filter_map(|line| {
        let mut words = line.split_whitespace();
        let device = words.next().filter(|word| word.starts_with('/'))?;
        let is_stale = words.next().is_some_and(|state| STALE.contains(&state));
        (!is_stale).then(|| device.to_owned())
    }));
    if devices.is_empty() {
        return Err(Trouble(format!(
            "no disk of the pool {pool} is visible on this node"
        )));
    }
    Ok(devices)
}

#[cfg(test)]
mod tests {
    use super::parse_devices;

    #[test]
    fn members_are_the_current_disks_of_one_pool() {
        let listing = "  pool: tank2\n /dev/x ONLINE\n  pool: tank\n mirror-0 DEGRADED\n \
                       /dev/a ONLINE\n /dev/b FAULTED\n 17 UNAVAIL was /dev/c\n cache\n /dev/d\n\
                       errors: in these files:\n /tank/file\n";
        assert_eq!(
            parse_devices(listing, "tank").unwrap(),
            ["/dev/a", "/dev/d"]
        );
        parse_devices(&listing.replace("tank2", "tank"), "tank").unwrap_err();
        parse_devices(listing, "tan").unwrap_err();
    }
}
