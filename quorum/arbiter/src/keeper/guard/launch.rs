#![expect(
    unsafe_code,
    reason = "reads what the kernel has passed to this process"
)]
//! Starts this program under another name and another executable.
//!
//! The guard is started as `ld.so PROGRAM`, so its executable is the dynamic loader. Unlike a copy
//! of the program, that needs no file, and shares the code's memory with the other processes.

use super::super::job_transfer::send_descriptors;
use super::ROLE;
use super::table::Table;
use quorum_host::process::pre_exec::pass_descriptors;
use quorum_host::process::spawned::SpawnedChild;
use std::ffi::{CStr, OsStr};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// The guard's process name.
pub(super) const NAME: &CStr = c"cmd-guard";

/// Starts a guard without commands, and ends it.
///
/// # Errors
/// Returns why this host cannot run a guard.
pub fn probe() -> io::Result<()> {
    let (mut process, socket) = spawn(&Table::new()?, None)?;
    let outcome = wait_until_ready(&socket);
    process.kill();
    process.wait()?;
    outcome
}

/// Starts a guard, and returns it with the socket that is its standard input.
pub(super) fn spawn(
    table: &Table,
    deadline: Option<&OwnedFd>,
) -> io::Result<(SpawnedChild, UnixStream)> {
    let loader = loader().ok_or_else(|| io::Error::other("the program is linked statically"))?;
    // An upgrade may have replaced the program's file.
    let program = File::open("/proc/self/exe")?;
    let (ours, theirs) = UnixStream::pair()?;
    let mut descriptors = vec![table.as_raw_fd()];
    descriptors.extend(deadline.map(AsRawFd::as_raw_fd));
    send_descriptors(&ours, &descriptors)?;
    let mut guard = Command::new(OsStr::from_bytes(loader.to_bytes()));
    guard.arg0(OsStr::from_bytes(NAME.to_bytes()));
    guard.args([&format!("/proc/self/fd/{}", program.as_raw_fd()), ROLE]);
    guard.current_dir("/").process_group(0);
    guard.stdin(OwnedFd::from(theirs));
    guard.stdout(Stdio::null()).stderr(Stdio::null());
    pass_descriptors(&mut guard, vec![program.into()]);
    Ok((SpawnedChild::start(&mut guard)?, ours))
}

/// Waits for the guard's first wake-up.
pub(super) fn wait_until_ready(mut socket: &UnixStream) -> io::Result<()> {
    let ready = socket.read_exact(&mut [0]);
    ready.map_err(|_| io::Error::other("it exited when the dynamic loader started it"))
}

/// Returns the path of the dynamic loader that has loaded this program.
fn loader() -> Option<&'static CStr> {
    // SAFETY: the call only reads the auxiliary vector, and returns zero for a missing entry.
    let base = usize::try_from(unsafe { libc::getauxval(libc::AT_BASE) }).ok()?;
    let mut found = libc::Dl_info {
        dli_fname: std::ptr::null(),
        dli_fbase: std::ptr::null_mut(),
        dli_sname: std::ptr::null(),
        dli_saddr: std::ptr::null_mut(),
    };
    // SAFETY: the call only compares the address, and writes only to the live struct.
    unsafe { libc::dladdr(std::ptr::without_provenance(base), &raw mut found) };
    if base == 0 || found.dli_fname.is_null() {
        return None;
    }
    // SAFETY: the name ends with a NUL, and lives as long as the loader, which is never unloaded.
    Some(unsafe { CStr::from_ptr(found.dli_fname) })
}
