//! CPU usage per change: how long each thread ran, and how often it blocked.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::ops::{AddAssign, Sub};
use std::path::Path;
use std::time::Duration;

/// The CPU usage of one thread.
#[derive(Clone, Copy, Default)]
pub(crate) struct CpuUsage {
    run_time: Duration,
    /// Number of voluntary context switches.
    waits: u64,
}

impl CpuUsage {
    /// Reads the usage from a thread's directory in `/proc`. Returns zero if the thread has exited.
    fn of(thread: &Path) -> Self {
        let times = fs::read_to_string(thread.join("schedstat")).unwrap_or_default();
        let ran = times.split(' ').next().and_then(|text| text.parse().ok());
        let status = fs::read_to_string(thread.join("status")).unwrap_or_default();
        let waits = status
            .lines()
            .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        Self {
            run_time: Duration::from_nanos(ran.unwrap_or_default()),
            waits: waits
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or_default(),
        }
    }

    pub(crate) fn of_this_thread() -> Self {
        Self::of(Path::new("/proc/thread-self"))
    }
}

impl AddAssign for CpuUsage {
    fn add_assign(&mut self, other: Self) {
        self.run_time += other.run_time;
        self.waits += other.waits;
    }
}

impl Sub for CpuUsage {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            run_time: self.run_time.saturating_sub(other.run_time),
            waits: self.waits.saturating_sub(other.waits),
        }
    }
}

/// CPU usage, keyed by process label and thread name.
#[derive(Clone, Default)]
pub(crate) struct UsageByThread(BTreeMap<(String, String), CpuUsage>);

impl UsageByThread {
    /// Adds all threads of a process.
    pub(crate) fn add_process(&mut self, label: &str, process: &Path) {
        let threads = fs::read_dir(process.join("task"));
        for thread in threads.into_iter().flatten().flatten() {
            let name = fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
            self.add(label, name.trim(), CpuUsage::of(&thread.path()));
        }
    }

    pub(crate) fn add(&mut self, label: &str, thread: &str, usage: CpuUsage) {
        let part = self.0.entry((label.to_owned(), thread.to_owned()));
        *part.or_default() += usage;
    }

    /// Adds the usage between `before` and `now`.
    pub(crate) fn add_since(&mut self, before: &Self, now: Self) {
        for ((label, thread), usage) in now.0 {
            let earlier = before.0.get(&(label.clone(), thread.clone()));
            self.add(
                &label,
                &thread,
                usage - earlier.copied().unwrap_or_default(),
            );
        }
    }

    /// Returns the usage averaged over `changes` changes, for display.
    pub(crate) fn per_change(&self, changes: usize) -> PerChange<'_> {
        PerChange(self, changes)
    }
}

/// Displays the CPU usage per change, in total and by thread.
pub(crate) struct PerChange<'a>(&'a UsageByThread, usize);

/// Minimum CPU time per change for a thread to be listed.
const MIN_LISTED_TIME: Duration = Duration::from_nanos(500);

impl fmt::Display for PerChange<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(UsageByThread(parts), changes) = self;
        let changes = u32::try_from(*changes).unwrap_or(u32::MAX).max(1);
        let mut line = |name: &str, usage: &CpuUsage| {
            let micros = usage.run_time.as_secs_f64() * 1e6 / f64::from(changes);
            let waits = usage.waits as f64 / f64::from(changes);
            write!(
                f,
                "\n    {name:<22} {micros:>6.1} µs   waits {waits:.2} times"
            )
        };
        let mut all = CpuUsage::default();
        parts.values().for_each(|usage| all += *usage);
        line("a change", &all)?;
        for ((label, thread), usage) in parts {
            if usage.run_time / changes >= MIN_LISTED_TIME {
                line(&format!("{label}  {thread}"), usage)?;
            }
        }
        Ok(())
    }
}
