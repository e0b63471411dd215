//! Measures this host's timer latency. A dedicated thread wakes at a fixed rate and records
//! how late each wake-up was.

use super::clock;
use quorum_arbiter::arbiter::make_thread_urgent;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

/// Interval between wake-ups.
const PERIOD: Duration = Duration::from_millis(5);

/// Maximum number of stored samples (one hour). Later samples are not stored, but still count
/// towards the maximum latency of their run.
const SAMPLES_MAX: usize = 720_000;

/// A handle to the probing thread.
pub struct TimerProbe {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    /// The worst delay since the last query, in microseconds.
    worst_us: AtomicU64,
    lateness_us: Mutex<Vec<u32>>,
    stop: AtomicBool,
}

impl TimerProbe {
    /// Starts the probe at normal priority.
    pub fn start() -> Self {
        Self::spawn(false)
    }

    /// Starts the timer probe. Like the threads that defend a disk, it runs at real-time priority
    /// if the host allows that.
    pub(crate) fn start_realtime() -> Self {
        Self::spawn(true)
    }

    fn spawn(urgent: bool) -> Self {
        let shared = Arc::new(Shared::default());
        let thread_shared = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            if urgent {
                let _best_effort = make_thread_urgent();
            }
            sample_timer_delays(&thread_shared);
        });
        Self {
            shared,
            thread: Some(thread),
        }
    }

    /// Returns the worst delay since the previous call.
    pub fn take_worst_delay(&self) -> Duration {
        Duration::from_micros(self.shared.worst_us.swap(0, Ordering::Relaxed))
    }

    /// Returns all recorded delays, in microseconds.
    pub(crate) fn delays_us(&self) -> Vec<u32> {
        let samples = self.shared.lateness_us.lock();
        samples.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for TimerProbe {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ended = thread.join();
        }
    }
}

fn sample_timer_delays(shared: &Shared) {
    let mut due = clock::since_boot() + PERIOD;
    while !shared.stop.load(Ordering::Relaxed) {
        std::thread::sleep(due.saturating_sub(clock::since_boot()));
        let at = clock::since_boot();
        let late = at.saturating_sub(due).as_micros();
        let late = u32::try_from(late).unwrap_or(u32::MAX);
        shared.worst_us.fetch_max(late.into(), Ordering::Relaxed);
        let mut samples = shared
            .lateness_us
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if samples.len() < SAMPLES_MAX {
            samples.push(late);
        }
        drop(samples);
        due = (due + PERIOD).max(at);
    }
}
