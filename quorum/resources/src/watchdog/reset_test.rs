//! Measures the time from the last pet to the reset.
//!
//! While pets are withheld, the keeper writes the elapsed time to a file and syncs it. After the
//! next boot, the last value in that file is the measurement.

use super::petting::Shared;
use super::protocol::{Test, read_json};
use quorum_arbiter::host::{boot_id, now};
use quorum_host::files::{self, DEFAULT_MODE};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Interval between two writes of the elapsed time.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

/// The number of timeouts after which the test fails. Some chips count down twice.
const TIMEOUTS_MAX: u32 = 3;

const INTERRUPTED: &str = "its test was interrupted";

#[derive(Serialize, Deserialize)]
struct Progress {
    id: String,
    boot: String,
    elapsed: Duration,
    failure: Option<String>,
}

impl Progress {
    fn write(&self, path: &Path) -> io::Result<()> {
        files::replace(path, DEFAULT_MODE, &serde_json::to_vec(self)?)
    }
}

/// Returns the result of a test that is not running, or `None` if it has never begun.
pub(super) fn result(test: &Test, timeout: Duration) -> Option<Result<u32, String>> {
    let progress: Progress = File::open(&test.file).and_then(read_json).ok()?;
    (progress.id == test.id).then(|| match progress.failure {
        Some(why) => Err(why),
        None if progress.boot == boot_id().unwrap_or_default() => Err(INTERRUPTED.to_owned()),
        None if progress.elapsed < timeout / 2 => {
            Err("in its test, the host went down long before the timeout".to_owned())
        }
        None => Ok((progress.elapsed + WRITE_INTERVAL)
            .as_millis()
            .try_into()
            .unwrap_or(u32::MAX)),
    })
}

/// Lets the armed device reset the host. Returns only if the test fails or is cancelled.
pub(super) fn run(shared: &Shared, test: &Test, timeout: Duration) -> io::Result<()> {
    let mut progress = Progress {
        id: test.id.clone(),
        boot: boot_id().unwrap_or_default(),
        elapsed: Duration::ZERO,
        failure: None,
    };
    // Without this record, the test would begin again after every reset.
    progress.write(&test.file)?;
    let (began, limit) = (now(), timeout * TIMEOUTS_MAX);
    shared.machine().begin_test(began + limit);
    if let Some(device) = shared
        .device()
        .filter(|_| shared.machine().is_testing(began))
    {
        device.pet()?;
    }
    while shared.machine().is_testing(now()) {
        progress.elapsed = now().saturating_since(began);
        progress.write(&test.file)?;
        std::thread::sleep(WRITE_INTERVAL);
    }
    progress.failure = Some(if now() >= began + limit {
        format!(
            "in its test, it did not reset the host within {} s",
            limit.as_secs()
        )
    } else {
        INTERRUPTED.to_owned()
    });
    progress.write(&test.file)
}
