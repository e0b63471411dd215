//! The thread that reads the log for a follower, so that no reader waits for the disk, or for the
//! trial of a checkpoint.
//!
//! Invariant: it has its own connection, so its reads never queue in front of the arbiter's
//! commands.

use super::candidate::Candidate;
use super::stopwatch::Timed;
use super::{Error, ErrorKind, State};
use crate::arbiter::now;
use crate::lun::LunReader;
use crate::process::threads;
use qlog::OpenError;
use qlog::maintenance::{Follower as Log, try_checkpoint};
use quorum_protocol::Instant;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

/// A reader's place in the log, after one attempt to read on.
pub(super) struct Fetched {
    pub(super) log: Box<Log>,
    pub(super) began: Instant,
    pub(super) result: Result<(), Error>,
}

/// Starts the thread, which reads on from each place that it is sent. It exits with the sender.
pub(super) fn start<S: State + 'static>(
    candidate: Arc<Candidate>,
    deliver: impl Fn(Fetched) + Send + 'static,
) -> Result<Sender<Box<Log>>, Error> {
    let (sender, places) = channel::<Box<Log>>();
    let run = move || {
        candidate.fetcher_stopwatch.attach();
        let mut disk = None;
        for mut log in places {
            let began = now();
            let read = AssertUnwindSafe(|| read(&candidate, &mut disk, &mut log));
            let result = catch_unwind(read).unwrap_or_else(|_| Err(Error::thread_failed()));
            let trial = || try_checkpoint::<Timed<S>>(&mut log);
            let _the_replay_reports_it = candidate.callbacks.run(ErrorKind::Host, trial);
            deliver(Fetched { log, began, result });
        }
    };
    threads::spawn("election-fetch", run).map_err(|_| Error::thread_failed())?;
    Ok(sender)
}

fn read(candidate: &Candidate, disk: &mut Option<LunReader>, log: &mut Log) -> Result<(), Error> {
    // After a failure the disk is opened again, because its paths may have changed.
    let opened = disk.take().map_or_else(|| candidate.open_reader(), Ok)?;
    match log.read(&opened) {
        Ok(()) => {}
        Err(OpenError::NotALog) if log.cluster().is_some() => return Err(candidate.lost_log()),
        // The first leader has not written its first superblock yet, or is just writing it.
        Err(OpenError::NotALog | OpenError::NoSuperblock { remains: 1 | 2 })
            if log.cluster().is_none() => {}
        Err(error) => return Err(Error::from_read(error)),
    }
    *disk = Some(opened);
    Ok(())
}
