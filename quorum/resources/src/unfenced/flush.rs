//! Flushes dirty pages.
//!
//! A flush behind a closed gate cannot be killed. As a thread of the service, it would prevent the
//! restart of the only process that can open the gate, so it runs in a child process.

use super::mounts::{Medium, Volume};
use super::record::Record;
use super::remount::flush_nfs;
use quorum_host::mounts::Table;
use rustix::io::Errno;
use std::ffi::OsStr;
use std::io;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

/// A flush in progress. Dropping it does not stop the flush.
pub(super) struct Flush(Receiver<io::Result<()>>);

impl Flush {
    /// Starts to flush those of the volumes that are still mounted.
    pub(super) fn of_volumes(mut volumes: Vec<Volume>) -> io::Result<Self> {
        let table = Table::own()?;
        volumes.retain(|one| one.is_present(&table));
        Self::spawn(move || volumes.iter().try_for_each(flush_volume))
    }

    /// Starts to flush the mounts behind a gate. This needs no reply from a server for which
    /// nothing is cached.
    pub(super) fn behind_gate(record: &Record) -> io::Result<Self> {
        let table = Table::own()?;
        let mounts = record
            .gated_volumes()
            .filter_map(|one| one.visible_mount(&table));
        let paths: Vec<_> = mounts.map(|mount| mount.at.clone()).collect();
        Self::spawn(move || {
            let flushed = paths.iter().try_for_each(|path| flush_nfs(path));
            flushed.or_else(|_| sync(&[]))
        })
    }

    fn spawn(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<Self> {
        let (sender, result) = channel();
        let thread = std::thread::Builder::new().name("flush".into());
        thread.spawn(move || drop(sender.send(work())))?;
        Ok(Self(result))
    }

    /// Returns whether the flush ends within `timeout`.
    pub(super) fn ends_within(&self, timeout: Duration) -> io::Result<bool> {
        match self.0.recv_timeout(timeout) {
            Ok(result) => result.map(|()| true),
            Err(RecvTimeoutError::Timeout) => Ok(false),
            Err(why @ RecvTimeoutError::Disconnected) => Err(io::Error::other(why)),
        }
    }
}

/// Starts to write a frozen group's dirty pages, to save what it can before its gate closes.
pub fn start_flush(record: &Record) {
    let _best_effort = Flush::of_volumes(record.gated_volumes().cloned().collect());
}

fn flush_volume(volume: &Volume) -> io::Result<()> {
    let path = volume.path.as_os_str();
    let flushed = if volume.medium == Medium::RawDevice {
        sync(&[path])
    } else {
        sync(&["-f".as_ref(), path])
    };
    // A server may deny root the access to the directory.
    flushed.or_else(|_| sync(&[]))?;
    if volume.is_remote() {
        // Direct writes and renames are not dirty pages. This request queues up behind them.
        if let Err(why @ (Errno::IO | Errno::TIMEDOUT)) = rustix::fs::statfs(path) {
            return Err(why.into());
        }
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "a flush cannot be killed")]
fn sync(arguments: &[&OsStr]) -> io::Result<()> {
    let mut command = Command::new("sync");
    command.args(arguments).stdin(Stdio::null());
    match command.stdout(Stdio::null()).stderr(Stdio::null()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(io::Error::other(format!("sync failed with {status}"))),
        Err(why) => Err(io::Error::other(format!("cannot run sync: {why}"))),
    }
}
