//! The system calls of a cluster node's watchdog keeper.

use super::{has_magic_close, ioctl, ipmi};
use crate::process::memory;
use crate::process::memory::Code;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd};
use std::sync::atomic::{AtomicBool, Ordering};

/// WDIOS_DISABLECARD: stops the timer.
const DISABLE: libc::c_int = 1;

/// SD_LISTEN_FDS_START: the first descriptor that systemd passes to a service.
const FIRST_PASSED_DESCRIPTOR: libc::c_int = 3;

/// Returns the driver's name, and whether its timer keeps running when the device is closed.
pub fn identify(device: &File) -> io::Result<(String, bool)> {
    let mut info = ioctl::Info::default();
    // SAFETY: the descriptor is open, and the kernel writes one `Info` to this live address.
    unsafe { ioctl::get_support(device.as_raw_fd(), &raw mut info) }?;
    let name = info
        .identity
        .split(|byte| *byte == 0)
        .next()
        .unwrap_or_default();
    let name = name.trim_ascii().escape_ascii().to_string();
    let survives_close = has_magic_close(&name, info.options);
    Ok((name, survives_close))
}

/// Fails if the driver is set up so that a timer of this length would not stop the machine.
pub fn check_settings(device: &File, timeout_s: u32) -> io::Result<()> {
    if identify(device)?.0 == ipmi::IDENTITY {
        ipmi::check_settings(timeout_s)?;
    }
    Ok(())
}

/// Returns the timeout in seconds.
pub fn timeout(device: &File) -> io::Result<u32> {
    let mut seconds = 0;
    // SAFETY: the descriptor is open, and the kernel writes one int to this live address.
    unsafe { ioctl::get_timeout(device.as_raw_fd(), &raw mut seconds) }?;
    Ok(seconds.unsigned_abs())
}

/// Requests a timeout, which also pets the device.
pub fn set_timeout(device: &File, seconds: u32) -> io::Result<()> {
    let mut seconds = libc::c_int::try_from(seconds).map_err(io::Error::other)?;
    // SAFETY: the descriptor is open, and the kernel reads and writes one int at this live address.
    unsafe { ioctl::set_timeout(device.as_raw_fd(), &raw mut seconds) }?;
    Ok(())
}

/// Stops the timer, even if another process shares the descriptor. Fails under `nowayout`.
pub fn stop(device: &File) -> io::Result<()> {
    let mut options = DISABLE;
    // SAFETY: the descriptor is open, and the kernel reads one int at this live address.
    unsafe { ioctl::set_options(device.as_raw_fd(), &raw mut options) }?;
    Ok(())
}

/// Takes the descriptor that systemd kept from this service's previous process, if there is one.
pub fn take_stored_descriptor() -> io::Result<Option<File>> {
    static IS_TAKEN: AtomicBool = AtomicBool::new(false);
    let number = |name| std::env::var(name).ok()?.parse::<u32>().ok();
    let is_passed =
        number("LISTEN_PID") == Some(std::process::id()) && number("LISTEN_FDS") == Some(1);
    if !is_passed || IS_TAKEN.swap(true, Ordering::Relaxed) {
        return Ok(None);
    }
    // SAFETY: systemd has passed this descriptor to this process, and it is taken only once.
    let passed = unsafe { File::from_raw_fd(FIRST_PASSED_DESCRIPTOR) };
    // Unlike the original, the duplicate is not inherited by child processes.
    passed.try_clone().map(Some)
}

/// Locks the process's memory and gives this thread real-time priority. Returns what was denied.
pub fn make_thread_punctual() -> Vec<String> {
    use crate::host::realtime::{lock_memory, make_thread_urgent};
    memory::lock(Code::All);
    quorum_host::process::oom::protect();
    let denials = [lock_memory(), make_thread_urgent()]
        .into_iter()
        .filter_map(Result::err);
    denials
        .map(|denial| format!("no {}: {}", denial.what, denial.why))
        .collect()
}
