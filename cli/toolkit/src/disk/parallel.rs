//! Runs one job per disk in parallel, so that a hung disk does not delay the others.
//!
//! Each job has its own thread. Only a few jobs are started at a time, which keeps the number of
//! open devices small. A slow job stops counting against that limit.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// The number of jobs that run at once while the disks respond promptly.
const CONCURRENT_JOBS: usize = 16;

/// If no job finishes for this long, the running ones are considered slow and more are started.
const SLOW_JOB_THRESHOLD: Duration = Duration::from_millis(100);

/// If no job finishes for this long, the results so far are delivered without waiting for the
/// remaining jobs.
const DELIVERY_DELAY: Duration = Duration::from_secs(1);

/// Returns the result of `job` for each item, in the order of the items.
pub(super) fn map<T: Sync, R: Send>(items: &[T], job: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let mut results = Vec::with_capacity(items.len());
    stream(items, job, |batch| results.extend(batch));
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Runs `job` for each item, and delivers the results in batches, each sorted by the item's index.
/// There is only one batch unless some jobs take much longer than the others.
pub(super) fn stream<T: Sync, R: Send>(
    items: &[T],
    job: impl Fn(&T) -> R + Sync,
    mut deliver: impl FnMut(Vec<(usize, R)>),
) {
    raise_open_file_limit();
    let mut flush = |batch: &mut Vec<(usize, R)>| {
        if !batch.is_empty() {
            batch.sort_by_key(|(index, _)| *index);
            deliver(std::mem::take(batch));
        }
    };
    let (sender, results) = mpsc::channel();
    let mut batch = Vec::new();
    std::thread::scope(|scope| {
        let mut running = 0;
        for (index, item) in items.iter().enumerate() {
            if running == CONCURRENT_JOBS {
                let ended = results.recv_timeout(SLOW_JOB_THRESHOLD).ok();
                running = if ended.is_some() { running - 1 } else { 0 };
                batch.extend(ended);
            }
            let (sender, job) = (sender.clone(), &job);
            let run = move || drop(sender.send((index, job(item))));
            if std::thread::Builder::new().spawn_scoped(scope, run).is_ok() {
                running += 1;
            } else {
                // No new thread could be spawned, so run this disk's job on the current thread.
                batch.push((index, job(item)));
            }
        }
        drop(sender);
        loop {
            match results.recv_timeout(DELIVERY_DELAY) {
                Ok(result) => batch.push(result),
                Err(RecvTimeoutError::Timeout) => flush(&mut batch),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
    });
    flush(&mut batch);
}

/// Raises the soft limit on open files. Each path takes two descriptors, so a few hundred slow
/// disks exceed the usual limit of 1024.
fn raise_open_file_limit() {
    if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        // Ignore errors: if a disk then cannot be opened, the reason is reported for that disk.
        let _raised = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::RwLock;

    #[test]
    fn results_keep_the_order_of_the_items() {
        let items: Vec<usize> = (0..100).collect();
        assert_eq!(map(&items, |item| *item), items);
    }

    #[test]
    fn results_are_delivered_while_more_jobs_hang_than_the_window_holds() {
        let items: Vec<usize> = (0..4 * CONCURRENT_JOBS).collect();
        let hangs = |item: usize| item < 2 * CONCURRENT_JOBS;
        let gate = RwLock::new(());
        let mut closed = Some(gate.write().unwrap());
        let mut delivered = Vec::new();
        let job = |item: &usize| {
            if hangs(*item) {
                drop(gate.read());
            }
        };
        stream(&items, job, |batch| {
            delivered.extend(batch.into_iter().map(|(index, ())| index));
            if delivered.len() == 2 * CONCURRENT_JOBS {
                closed = None;
            }
        });
        assert_eq!(delivered.len(), items.len());
        assert!(
            delivered[2 * CONCURRENT_JOBS..]
                .iter()
                .all(|item| hangs(*item))
        );
    }
}
