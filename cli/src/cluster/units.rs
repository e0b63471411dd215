//! Installs the companion units of `qctl.service` if they are missing. A machine may lack them if
//! it was set up by hand or with an earlier version.
//!
//! If the systemd units are installed, `qctl.service` pulls them in and this module does nothing.
//! Otherwise this module writes the units to `/run`, which is cleared at boot.

use quorum_host::proc;
use quorum_host::systemd::{RUNTIME_UNITS, is_installed, systemctl};
use quorum_resources::monitor::has_groups_systemd_unit;
use scsi::host::files::write_public;
use std::io;
use std::path::Path;
use std::sync::mpsc::channel;
use std::thread::Builder;
use std::time::Duration;

const GROUPS_UNIT: &str = "qctl-groups.service";
const SHUTDOWN_UNIT: &str = "qctl-shutdown.service";

/// The name and contents of each unit.
const UNIT_FILES: [(&str, &str); 3] = [
    (
        "qctl-watchdog.service",
        include_str!("../../dist/qctl-watchdog.service"),
    ),
    (GROUPS_UNIT, include_str!("../../dist/qctl-groups.service")),
    (
        SHUTDOWN_UNIT,
        include_str!("../../dist/qctl-shutdown.service"),
    ),
];

/// The path of the program in the unit files.
const PROGRAM: &str = "/usr/bin/qctl";

/// Total time that the service waits for systemd. It is short because running groups need their
/// leases renewed.
const FOREGROUND_TIMEOUT: Duration = Duration::from_secs(1);

/// Installs and starts the units if this process is `qctl.service`. Must run before a monitor is
/// started.
///
/// # Errors
/// Fails if the units cannot be installed or started. Groups still run, but a shutdown terminates
/// them without notice.
pub(super) fn ensure_installed() -> io::Result<()> {
    let ours = proc::read("self", "cgroup");
    let is_unit = ours.lines().any(|group| group.ends_with("/qctl.service"));
    if !is_unit || has_groups_systemd_unit() {
        return Ok(());
    }
    let program = std::env::current_exe()?;
    let mut has_written = false;
    for (unit, text) in UNIT_FILES
        .into_iter()
        .filter(|(unit, _)| !is_installed(unit))
    {
        let text = text.replace(PROGRAM, &program.to_string_lossy());
        write_public(Path::new(RUNTIME_UNITS).join(unit), text)?;
        has_written = true;
    }
    let (done, outcome) = channel();
    Builder::new()
        .name("units".into())
        .spawn(move || done.send(start(has_written)))?;
    outcome.recv_timeout(FOREGROUND_TIMEOUT).unwrap_or_else(|_| {
        Err(io::Error::other(format!(
            "systemd did not respond within {FOREGROUND_TIMEOUT:?}; the units will start when it does"
        )))
    })
}

fn start(reloads: bool) -> io::Result<()> {
    if reloads {
        systemctl(&["daemon-reload"])?;
    }
    systemctl(&["start", GROUPS_UNIT])?;
    // Do not wait for the shutdown unit to start, because systemd starts it only after this service
    // has started.
    systemctl(&["start", "--no-block", SHUTDOWN_UNIT]).map(drop)
}
