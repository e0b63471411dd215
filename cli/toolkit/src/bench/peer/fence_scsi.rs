//! Measures fencing with the real fence_scsi agent on the benchmark's disk. Two nodes register, and
//! one fences the other. The measurement covers the agent's whole `off` action, which Pacemaker
//! runs once Corosync has declared a node dead.
//!
//! fence_scsi always aborts the victim's commands, so the benchmark skips it if the target hangs on
//! aborts (`--no-abort`). The agent identifies the host through state files that are shared by all
//! disks. If these files exist, the host already uses fence_scsi, and the benchmark does not run
//! it. Each run removes the files and keys that it creates.

use crate::bench::test_disk::TestDisk;
use crate::common::clock;
use quorum_arbiter::keeper::die_with_parent;
use scsi::disk::{AccessMethod, Options, Purpose};
use scsi::reservation::{Key, Verb};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

pub(super) const PROGRAM: &str = "fence_scsi";

/// The files in which fence_scsi records its key and its disks. Its watchdog check resets a host
/// that has lost its key.
const AGENT_STATE_FILES: [&str; 2] = [
    "/var/run/cluster/fence_scsi.key",
    "/var/run/cluster/fence_scsi.dev",
];

/// The keys of the two nodes.
const VICTIM_KEY: &str = "be0c0001";
const WINNER_KEY: &str = "be0c0002";

/// Number of times the victim is fenced.
pub(super) const RUNS: u32 = 3;

/// Timeout for each cleanup command.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the median fencing time in seconds, or the reason why the agent could not run.
pub(super) fn measure_fencing(site: &TestDisk, no_abort: bool) -> Result<f64, String> {
    let (victim, winner) = (site.name_of(1), site.name_of(2));
    if site.way != AccessMethod::SgIo || victim == winner {
        return Err(
            "the agent needs a SCSI disk attached to this host, specified once for each node"
                .to_owned(),
        );
    }
    if no_abort {
        return Err(
            "the agent always uses PREEMPT AND ABORT, which hangs this target (--no-abort)"
                .to_owned(),
        );
    }
    if let Some(file) = AGENT_STATE_FILES
        .iter()
        .find(|file| Path::new(file).exists())
    {
        return Err(format!(
            "{file} exists, so this host may already use the agent for fencing"
        ));
    }
    let _cleaning = CleanupGuard { victim, winner };
    let mut took = Vec::new();
    for _ in 0..RUNS {
        // The order matters, because fence_scsi assumes that the most recent `on` action was for
        // this host.
        run_agent("on", victim, VICTIM_KEY)?;
        run_agent("on", winner, WINNER_KEY)?;
        let began = clock::since_boot();
        run_agent("off", winner, VICTIM_KEY)?;
        took.push(clock::since_boot().saturating_sub(began).as_secs_f64());
    }
    took.sort_by(f64::total_cmp);
    Ok(took[took.len() / 2])
}

/// Runs the fence_scsi agent, which applies its own 20 s timeout to each command.
#[expect(clippy::disallowed_methods, reason = "polling would bias its time")]
fn run_agent(action: &str, disk: &str, key: &str) -> Result<(), String> {
    let mut command = Command::new(PROGRAM);
    command
        .args(["--action", action, "--devices", disk, "--key", key])
        .stdin(Stdio::null());
    die_with_parent(&mut command);
    let output = command.output().map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let last = stderr.lines().rfind(|line| !line.trim().is_empty());
    Err(format!(
        "{action} on {disk} failed: {}",
        last.unwrap_or("no error message")
    ))
}

/// Removes the fence_scsi agent's keys and state files on drop.
struct CleanupGuard<'a> {
    victim: &'a str,
    winner: &'a str,
}

impl Drop for CleanupGuard<'_> {
    fn drop(&mut self) {
        for file in AGENT_STATE_FILES {
            // The agent may not have created the file.
            let _gone = std::fs::remove_file(file);
        }
        for (disk, key) in [(self.victim, VICTIM_KEY), (self.winner, WINNER_KEY)] {
            unregister(disk, key);
        }
    }
}

/// Unregisters `key`, which also releases its reservation. If the key is not registered, the
/// resulting conflict is ignored.
fn unregister(disk: &str, key: &str) {
    let options = Options {
        bound: TIMEOUT,
        purpose: Purpose::Verb,
        ..Options::default()
    };
    let Ok(mut disk) = scsi::disk::open(disk, &options) else {
        return;
    };
    let key = u64::from_str_radix(key, 16).ok().and_then(Key::new);
    let verb = Verb::register(key, None, false);
    for path in (0..disk.paths.len()).filter(|_| key.is_some()) {
        let _best_effort = scsi::procedures::send(&mut disk.paths, path, &verb, TIMEOUT);
    }
}
