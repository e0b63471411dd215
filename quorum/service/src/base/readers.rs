//! Runs work that reads all groups, such as a status, off the node's thread.
//!
//! The allocator gives each new thread another arena, and cannot return freed pages to the kernel
//! while the process's memory is locked. With a new thread for each job, every arena would grow to
//! the size of the largest job. Jobs therefore go to the first idle one of a few lasting threads.

use std::sync::mpsc::{Sender, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{io, thread};

/// Number of lasting threads. While all are busy, each further job gets a thread of its own.
const THREADS: usize = 2;

type Job = Box<dyn FnOnce() + Send>;

struct Reader {
    jobs: Sender<Job>,
    is_busy: bool,
}

fn readers() -> MutexGuard<'static, Vec<Reader>> {
    static READERS: Mutex<Vec<Reader>> = Mutex::new(Vec::new());
    READERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `work` on another thread at once, and passes its result to `deliver`, which must not block.
///
/// # Errors
/// If a thread is needed and cannot be spawned.
pub(crate) fn spawn<T>(
    work: impl FnOnce() -> T + Send + 'static,
    deliver: impl FnOnce(T) + Send + 'static,
) -> io::Result<()> {
    let builder = || thread::Builder::new().name("qctl-reader".into());
    let mut all = readers();
    let index = all.iter().take_while(|reader| reader.is_busy).count();
    if index == THREADS {
        return builder().spawn(move || deliver(work())).map(drop);
    }
    if index == all.len() {
        let (jobs, inbox) = channel::<Job>();
        builder().spawn(move || inbox.into_iter().for_each(|job| job()))?;
        all.push(Reader {
            jobs,
            is_busy: false,
        });
    }
    let job = move || {
        let result = work();
        // The recipient's next job must find this thread idle.
        readers()[index].is_busy = false;
        deliver(result);
    };
    all[index].is_busy = true;
    let sent = all[index].jobs.send(Box::new(job));
    sent.map_err(|_ended| io::ErrorKind::BrokenPipe.into())
}
