//! Starts and stops the kernel's server of the calling thread's network namespace.

use super::about;
use super::daemon::TRACKER;
use super::rpc::PORT;
use super::sandbox::{CONTROL, PIPES, mount_new};
use crate::kinds::CheckTrigger;
use nix::mount::{MntFlags, umount2};
use quorum_arbiter::process::threads;
use quorum_core::nfs::Settings;
use scsi::host::files::create_dirs;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const GRACE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The caches of what `rpc.mountd` has said. Each refers to those after it.
const CACHES: [&str; 3] = ["auth.unix.ip", "nfsd.fh", "nfsd.export"];

/// Starts the threads. Call this in the sandbox.
pub(super) fn start(settings: &Settings) -> io::Result<()> {
    for (file, value) in [
        // Clients of older versions cannot end the grace period early.
        ("versions", "-2 -3 +4 -4.0".to_owned()),
        ("nfsv4leasetime", settings.lease_s.to_string()),
        ("nfsv4gracetime", settings.grace_s.to_string()),
        ("portlist", format!("tcp {PORT}")),
        ("threads", settings.threads.to_string()),
    ] {
        write(&Path::new(CONTROL).join(file), &value)?;
    }
    // Without a tracker the kernel starts anyway, removes the pipe, and denies every reclaim.
    if !Path::new(PIPES).join("nfsd/cld").exists() {
        return Err(io::Error::other(format!(
            "the kernel got no reply from {TRACKER}, so clients would lose their locks"
        )));
    }
    Ok(())
}

/// Stops the threads, if any run. `at` is a temporary mount point for the control files.
pub(super) fn stop(at: &Path) -> io::Result<()> {
    // An earlier attempt may have been killed.
    while umount2(at, MntFlags::MNT_DETACH).is_ok() {}
    if !Path::new(CONTROL).exists() {
        // The module is not loaded.
        return Ok(());
    }
    create_dirs(at)?;
    mount_new("nfsd", at)?;
    // A cached export keeps its file system busy.
    let stopped = write(&at.join("threads"), "0").and_then(|()| flush_caches());
    umount2(at, MntFlags::MNT_DETACH)?;
    fs::remove_dir(at)?;
    stopped
}

/// Makes the kernel ask `rpc.mountd` again. Requests wait meanwhile.
pub(super) fn flush_caches() -> io::Result<()> {
    let caches = Path::new("/proc/thread-self/net/rpc");
    let flush = |cache: &&str| write(&caches.join(cache).join("flush"), "1");
    CACHES.iter().try_for_each(flush)
}

/// Writes a line in one call, as a control file requires.
fn write(path: &Path, value: &str) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path);
    let written = file.and_then(|mut file| file.write_all(format!("{value}\n").as_bytes()));
    written.map_err(about(path.display()))
}

/// Follows the grace period, which the kernel ends once all recorded clients have reclaimed.
pub(super) struct Grace {
    is_on: Arc<AtomicBool>,
}

impl Grace {
    /// Calls `ring` when the period ends. Call this in the sandbox.
    pub(super) fn watch(ring: CheckTrigger) -> io::Result<Self> {
        let read = || {
            let has_ended = fs::read(Path::new(CONTROL).join("v4_end_grace"));
            has_ended.is_ok_and(|text| text.starts_with(b"N"))
        };
        let is_on = Arc::new(AtomicBool::new(read()));
        let shared = Arc::downgrade(&is_on);
        // The thread keeps the sandbox alive, so it ends with its owner.
        threads::spawn("grace", move || {
            while shared.strong_count() > 0 && read() {
                std::thread::sleep(GRACE_POLL_INTERVAL);
            }
            if let Some(is_on) = shared.upgrade() {
                is_on.store(false, Ordering::Relaxed);
                ring();
            }
        })?;
        Ok(Self { is_on })
    }

    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }
}
