//! Talks to systemd through `systemctl`. Only the resource type `unit`, which follows jobs, has a
//! D-Bus client.

use crate::process::children::{self, TOOL_TIMEOUT};
use std::io;
use std::path::Path;
use std::process::Command;

/// The directory of units that last until the next boot.
pub const RUNTIME_UNITS: &str = "/run/systemd/system";

/// Returns whether systemd has booted this host.
#[must_use]
pub fn is_running() -> bool {
    Path::new(RUNTIME_UNITS).is_dir()
}

/// Returns whether a unit has a file.
#[must_use]
pub fn is_installed(unit: &str) -> bool {
    let roots = ["/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib"].map(Path::new);
    roots
        .iter()
        .any(|root| root.join("systemd/system").join(unit).exists())
}

/// Runs `systemctl` with a time limit, and returns its output.
pub fn systemctl(arguments: &[&str]) -> io::Result<String> {
    let printed = children::run(&mut command(arguments), TOOL_TIMEOUT)?;
    Ok(String::from_utf8_lossy(&printed).into_owned())
}

/// Returns a `systemctl` command for a caller that adds to it, or needs its exit status.
#[must_use]
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new("systemctl");
    command.args(arguments);
    command
}
