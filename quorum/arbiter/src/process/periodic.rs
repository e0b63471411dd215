//! Repeats the scans that keep a resource frozen, even if no thread can be started for them.

use super::threads::{self, ReservedThread};
use std::io;
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::sleep;
use std::time::Duration;

type Scan = Box<dyn FnMut() -> Option<Duration> + Send>;

static SPARE_THREAD: OnceLock<Sender<Scan>> = OnceLock::new();

/// Starts the spare thread, which is shared by all scans that get none of their own.
///
/// # Errors
/// Fails if the system denies it.
pub fn reserve() -> io::Result<()> {
    let (sender, scans) = channel();
    threads::spawn("spare-scans", move || run_in_turn(&scans))?;
    SPARE_THREAD.get_or_init(|| sender);
    Ok(())
}

/// Calls `scan` in the background, for as long as it returns the pause before its next call.
///
/// # Errors
/// Fails if no thread can be started and none was reserved.
pub fn repeat(
    name: &str,
    mut scan: impl FnMut() -> Option<Duration> + Send + 'static,
) -> io::Result<()> {
    match ReservedThread::new(name) {
        Ok(thread) => thread.run(move || {
            while let Some(pause) = scan() {
                sleep(pause);
            }
        }),
        Err(why) => {
            let _cannot_fail = SPARE_THREAD.get().ok_or(why)?.send(Box::new(scan));
        }
    }
    Ok(())
}

fn run_in_turn(new: &Receiver<Scan>) {
    for first in new {
        let mut scans = vec![first];
        while !scans.is_empty() {
            let mut pauses = Vec::new();
            scans.retain_mut(|scan| scan().map(|pause| pauses.push(pause)).is_some());
            sleep(pauses.into_iter().min().unwrap_or_default());
            scans.extend(new.try_iter());
        }
    }
}
