//! Wait queues for threads whose record is not yet durable. Two notifications wake a whole batch.
//!
//! The queues have their own lock. Otherwise, woken threads would contend for the log's lock with
//! threads that are already appending again.
//!
//! ```text
//!   batch in flight   waits in one queue, in two halves: the leader wakes one half,
//!                     and the spinning thread wakes the other
//!   open batch        waits in the other queue: when the leader has finished,
//!                     it asks one of these waiters to take over
//! ```
//!
//! Invariants:
//! * No wake-up is lost: a thread checks for earlier notifications before it sleeps.
//! * Progress never depends on the spinning thread: the leader wakes any half that is still asleep.

use crate::error::Poisoned;
use crate::ids::Lsn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A gap this long between two polls means that the spinning thread was preempted. An interrupt
/// takes less time, and another program's time slice more.
const DISPLACED: Duration = Duration::from_micros(200);

/// Number of polls between two clock reads.
const LOOKS: usize = 16;

/// Whether there is more than one CPU. With only one, spinning would starve the leader.
static HAS_PROCESSORS: LazyLock<bool> =
    LazyLock::new(|| std::thread::available_parallelism().is_ok_and(|count| count.get() > 1));

/// The threads that wait for a log's commits.
pub(super) struct Sleepers {
    told: Mutex<Told>,
    /// The first LSN that is not yet acknowledged. Modified only under the lock.
    durable: AtomicU64,
    /// The two queues, which batches use alternately.
    places: [Place; 2],
}

/// The wait queue of one batch.
#[derive(Default)]
struct Place {
    halves: [Condvar; 2],
    /// Whether the second half still has to be woken.
    is_second_due: AtomicBool,
}

/// The lock-protected state that waiters check.
struct Told {
    ended: Option<Poisoned>,
    /// For each queue, whether one waiter has been asked to take over the log.
    is_asked: [bool; 2],
    /// The number of threads asleep in each half of each queue.
    asleep: [[u32; 2]; 2],
}

/// The reason why a wait ended.
pub(super) enum Woken {
    /// The record is durable.
    Durable,
    /// The handle was poisoned before the record became durable.
    Ended(Poisoned),
    /// The next frame needs a leader.
    Asked,
    /// The timeout expired.
    TimeIsOver,
    /// The thread was preempted while spinning.
    Displaced,
}

impl Sleepers {
    pub(super) fn new(durable: Lsn) -> Self {
        Self {
            told: Mutex::new(Told {
                ended: None,
                is_asked: [false; 2],
                asleep: [[0; 2]; 2],
            }),
            durable: AtomicU64::new(durable.0),
            places: Default::default(),
        }
    }

    /// Sleeps until the record `lsn` of `batch` is durable, or the caller has to recheck the log.
    pub(super) fn sleep(&self, batch: u64, lsn: Lsn, patience: Option<Duration>) -> Woken {
        let place = place_of(batch);
        let mut told = self.lock();
        let mut is_over = false;
        loop {
            if self.is_durable(lsn) {
                return Woken::Durable;
            }
            if let Some(ended) = &told.ended {
                return Woken::Ended(ended.clone());
            }
            if std::mem::take(&mut told.is_asked[place]) {
                return Woken::Asked;
            }
            if is_over {
                return Woken::TimeIsOver;
            }
            let half = usize::from(told.asleep[place][1] < told.asleep[place][0]);
            let bed = &self.places[place].halves[half];
            told.asleep[place][half] += 1;
            told = match patience {
                None => bed.wait(told).unwrap_or_else(PoisonError::into_inner),
                Some(patience) => {
                    let woken = bed.wait_timeout(told, patience);
                    let (told, timeout) = woken.unwrap_or_else(PoisonError::into_inner);
                    is_over = timeout.timed_out();
                    told
                }
            };
            told.asleep[place][half] -= 1;
        }
    }

    /// Like [`Self::sleep`], but sleeps only for `after` and then spins until `at_most` has
    /// elapsed.
    pub(super) fn look_out(
        &self,
        batch: u64,
        lsn: Lsn,
        after: Duration,
        at_most: Duration,
    ) -> Woken {
        if !*HAS_PROCESSORS {
            return self.sleep(batch, lsn, Some(at_most));
        }
        let begun = Instant::now();
        let woken = self.sleep(batch, lsn, Some(after));
        if !matches!(woken, Woken::TimeIsOver) {
            return woken;
        }
        let mut looked = begun.elapsed();
        while looked < at_most {
            for _ in 0..LOOKS {
                if self.is_durable(lsn) {
                    self.wake_second_half(batch);
                    return Woken::Durable;
                }
                std::hint::spin_loop();
            }
            let now = begun.elapsed();
            if now - looked > DISPLACED {
                return Woken::Displaced;
            }
            looked = now;
        }
        Woken::TimeIsOver
    }

    /// Wakes the waiters of `batch`, now that all records before `durable` are durable.
    pub(super) fn wake(&self, batch: u64, durable: Lsn) {
        let place = &self.places[place_of(batch)];
        let told = self.lock();
        let [first, second] = told.asleep[place_of(batch)];
        place.is_second_due.store(second > 0, Ordering::Relaxed);
        // Use the maximum, because the next leader may have got here first. `Release` also
        // publishes `is_second_due`.
        self.durable.fetch_max(durable.0, Ordering::Release);
        drop(told);
        if first > 0 {
            place.halves[0].notify_all();
        }
        self.wake_second_half(batch);
    }

    /// Wakes the second half, unless another thread already has.
    fn wake_second_half(&self, batch: u64) {
        let place = &self.places[place_of(batch)];
        if place.is_second_due.swap(false, Ordering::Relaxed) {
            place.halves[1].notify_all();
        }
    }

    /// Asks one waiter of `batch` to take over the log.
    pub(super) fn ask_one(&self, batch: u64) {
        let place = place_of(batch);
        self.lock().is_asked[place] = true;
        // The waiter may be in either half. If two wake up, one goes back to sleep.
        for half in &self.places[place].halves {
            half.notify_one();
        }
    }

    /// Fails all current and future waits for records that are not yet durable.
    pub(super) fn end(&self, why: &Poisoned) {
        self.lock().ended.get_or_insert_with(|| why.clone());
        for half in self.places.iter().flat_map(|place| &place.halves) {
            half.notify_all();
        }
    }

    fn is_durable(&self, lsn: Lsn) -> bool {
        self.durable.load(Ordering::Acquire) > lsn.0
    }

    fn lock(&self) -> MutexGuard<'_, Told> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const fn place_of(batch: u64) -> usize {
    (batch % 2) as usize
}
