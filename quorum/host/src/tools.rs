//! Finds the host's programs. The caller runs them, because each kind of process has its own rules
//! for children.

use std::ffi::OsStr;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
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

/// Returns the files that a service would try for `program`. Its working directory is `/`, and it
/// has this process's `PATH`.
#[must_use]
pub fn candidates(program: &str) -> Vec<PathBuf> {
    let path = std::env::var_os("PATH").filter(|_| !program.contains('/'));
    std::env::split_paths(&path.unwrap_or_default())
        .map(|directory| Path::new("/").join(directory).join(program))
        .collect()
}

/// Returns the first of the [`candidates`] that is a file.
#[must_use]
pub fn locate(program: &str) -> Option<PathBuf> {
    candidates(program).into_iter().find(|path| path.is_file())
}

/// Returns the first of the [`candidates`] that is an executable file.
#[must_use]
pub fn locate_executable(program: &str) -> Option<PathBuf> {
    let is_executable = |file: Metadata| file.is_file() && file.mode() & 0o111 != 0;
    (candidates(program).into_iter()).find(|path| path.metadata().is_ok_and(is_executable))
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
