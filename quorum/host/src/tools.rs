//! Finds the host's programs. The caller runs them, because each kind of process has its own rules
//! for children.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// The `PATH` of the host's programs.
pub const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Runs a program with its arguments. The error says why it has failed.
pub type Run<'a> = dyn Fn(&str, &[&OsStr]) -> Result<(), String> + 'a;

/// Returns the file of a program.
#[must_use]
pub fn find(program: &str) -> Option<PathBuf> {
    let directories = SEARCH_PATH.split(':');
    let mut files = directories.map(|directory| Path::new(directory).join(program));
    files.find(|file| file.exists())
}

/// Returns whether the host has a program.
#[must_use]
pub fn is_installed(program: &str) -> bool {
    find(program).is_some()
}

/// Describes a failure from the program's first message.
#[must_use]
pub fn describe_failure(program: &str, status: i32, output: &str) -> String {
    let mut lines = output.lines().map(str::trim);
    let message = lines.find(|line| !line.is_empty());
    // For example "mount: /srv/web: wrong fs type, bad option, …".
    let message = message.map(|line| line.rsplit_once(": ").map_or(line, |(_, why)| why));
    let message = message.map(|line| line.trim_end_matches('.').to_owned());
    message.unwrap_or_else(|| format!("{program} exited with status {status}"))
}
