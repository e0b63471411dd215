//! Spare descriptors for freezing.
//!
//! A freeze reads files in `/proc` and opens sockets, which cannot all be opened in advance. The
//! process therefore holds spare descriptors, and closes a few if a freeze finds none free.

use nix::sys::eventfd::{EfdFlags, EventFd};
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The number of descriptors that one thread needs to freeze or hide a resource.
pub const FOR_ONE_THREAD: usize = 4;

/// The reserve of a process whose other threads compete for the descriptors that it frees.
pub const FOR_MANY_THREADS: usize = 8 * FOR_ONE_THREAD;

static SPARES: Mutex<Vec<EventFd>> = Mutex::new(Vec::new());

/// Fills this process's reserve up to `count` descriptors.
///
/// # Errors
/// Fails if the process or the host has too few left.
pub fn reserve(count: usize) -> io::Result<()> {
    let mut spares = spares();
    while spares.len() < count {
        spares.push(open()?);
    }
    Ok(())
}

/// Closes spares until [`FOR_ONE_THREAD`] descriptors can be opened. Returns whether they can.
pub fn make_room() -> bool {
    let mut probes = Vec::new();
    while probes.len() < FOR_ONE_THREAD {
        match open() {
            Ok(probe) => probes.push(probe),
            Err(_) if spares().pop().is_some() => {}
            Err(_) => return false,
        }
    }
    true
}

/// Unlike a duplicate, an event descriptor also occupies an entry of the host's file table.
fn open() -> nix::Result<EventFd> {
    EventFd::from_flags(EfdFlags::EFD_CLOEXEC)
}

fn spares() -> MutexGuard<'static, Vec<EventFd>> {
    SPARES.lock().unwrap_or_else(PoisonError::into_inner)
}
