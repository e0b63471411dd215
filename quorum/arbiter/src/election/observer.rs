//! The thread that reads who leads, for all of a node's callers.
//!
//! Invariants:
//! * It opens the disk only once at a time, so that no number of callers can starve the leader.
//! * Each result comes from a read that began after its request.

use super::Error;
use super::candidate::Candidate;
use super::pending::Promise;
use crate::process::threads;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};

pub(super) struct Request {
    pub(super) is_wanted: Box<dyn Fn(Option<u8>) -> bool + Send>,
    pub(super) promise: Promise<Result<Option<u8>, Error>>,
}

/// Starts the thread. It exits when the sender is gone and nobody waits.
pub(super) fn start(candidate: Arc<Candidate>) -> Result<Sender<Request>, Error> {
    let (sender, requests) = channel::<Request>();
    let run = move || {
        for first in requests.iter().filter(|it| !it.promise.is_abandoned()) {
            serve(&candidate, first, &requests);
        }
    };
    threads::spawn("observer", run).map_err(|_| Error::thread_failed())?;
    Ok(sender)
}

/// Keeps the disk open, and reads it until nobody waits.
fn serve(candidate: &Candidate, first: Request, requests: &Receiver<Request>) {
    let interval = candidate.times().defend_interval;
    let mut waiting = vec![first];
    waiting.extend(requests.try_iter());
    let polled = candidate.poll_leader(|leader| {
        for request in waiting.extract_if(.., |it| (it.is_wanted)(leader)) {
            request.promise.fulfil(Ok(leader));
        }
        if waiting.is_empty() {
            return true;
        }
        match requests.recv_timeout(interval) {
            Ok(request) => waiting.push(request),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => std::thread::sleep(interval),
        }
        waiting.extend(requests.try_iter());
        waiting.retain(|it| !it.promise.is_abandoned());
        waiting.is_empty()
    });
    if let Err(error) = polled {
        for request in waiting {
            request.promise.fulfil(Err(error.clone()));
        }
    }
}
