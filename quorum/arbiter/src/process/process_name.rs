//! The names under which `ps`, `pidof` and `killall` find our processes.
//!
//! A program starts itself through `/proc/self/exe`, because an upgrade may have replaced its file.
//! The kernel then names the new process `exe`, and only that process can correct its name.
//!
//! Commands, including the service, are named `qctl`. A helper process never takes that name: it
//! must survive `killall qctl`, so that its group continues or is frozen.

use nix::sys::prctl;
use quorum_host::proc::Stat;
use std::ffi::{CString, OsStr};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

const PROGRAM_NAME: &str = "qctl";
const LINK_NAME: &[u8] = b"exe";

/// Returns a command that runs this same executable as `qctl`.
#[must_use]
pub fn own_program() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0(PROGRAM_NAME);
    command
}

/// Corrects the name of a process that runs a command. Call it on the main thread.
pub fn restore_for_command() {
    restore(OsStr::new(PROGRAM_NAME));
}

/// Corrects the name of a helper process, whose first argument is its role. Call it on the main
/// thread.
pub fn restore_for_helper() {
    if let Some(role) = std::env::args_os().nth(1) {
        restore(&role);
    }
}

/// Erases a helper's command line after its role, so that `pkill -f` finds no path or command
/// there. Call it while no other thread can read the arguments.
pub(crate) fn erase_arguments() -> io::Result<()> {
    let arguments = Stat::of("self").and_then(|stat| stat.arguments);
    let (start, end) = arguments.ok_or(io::ErrorKind::Unsupported)?;
    let kept: usize = std::env::args_os().take(2).map(|one| one.len() + 1).sum();
    let length = usize::try_from(end.saturating_sub(start)).map_err(io::Error::other)?;
    let from = start + u64::try_from(kept).map_err(io::Error::other)?;
    let memory = File::options().write(true).open("/proc/self/mem")?;
    memory.write_all_at(&vec![0; length.saturating_sub(kept)], from)
}

/// Replaces the name `exe` by the one that the parent has chosen, or else by `fallback`.
fn restore(fallback: &OsStr) {
    if !fs::read("/proc/self/comm").is_ok_and(|name| name.trim_ascii_end() == LINK_NAME) {
        return;
    }
    let program = std::env::args_os().next().unwrap_or_default();
    let chosen = Path::new(&program).file_name();
    let chosen = chosen.filter(|name| name.as_bytes() != LINK_NAME);
    if let Ok(name) = CString::new(chosen.unwrap_or(fallback).as_bytes()) {
        let _best_effort = prctl::set_name(&name);
    }
}
