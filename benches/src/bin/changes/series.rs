//! Generates a load of changes and records their latencies.

use super::client::Client;
use super::cpu_usage::CpuUsage;
use nix::poll::{PollFd, PollFlags, poll};
use std::fmt;
use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Number of distinct keys that each client sets repeatedly.
const KEYS_PER_CLIENT: usize = 1000;

const REPLY_TIMEOUT_MS: u16 = 60_000;

/// A workload in which each client sends one change at a time.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    clients: usize,
    changes: usize,
    keys: usize,
}

/// The results of one round.
pub(crate) struct Round {
    latencies: Vec<Duration>,
    took: Duration,
    /// The CPU usage of the clients.
    pub(crate) clients: CpuUsage,
}

impl Round {
    /// Measures `count` calls in sequence. Each gets its index.
    pub(crate) fn of_calls(
        count: usize,
        call: impl Fn(usize) -> io::Result<()>,
    ) -> io::Result<Self> {
        let (mut latencies, began) = (Vec::new(), Instant::now());
        for index in 0..count {
            let called = Instant::now();
            call(index)?;
            latencies.push(called.elapsed());
        }
        let took = began.elapsed();
        latencies.sort();
        Ok(Self {
            latencies,
            took,
            clients: CpuUsage::default(),
        })
    }
}

impl Load {
    pub(crate) const fn new(clients: usize, changes: usize, keys: usize) -> Self {
        Self {
            clients,
            changes,
            keys,
        }
    }

    /// Runs one round. A single thread drives all clients to keep their CPU usage low.
    pub(crate) fn run(self, connect: impl Fn() -> io::Result<Client>) -> io::Result<Round> {
        let clients: io::Result<Vec<Client>> = (0..self.clients).map(|_| connect()).collect();
        let mut clients = clients?;
        for client in &mut clients {
            client.set(&[("warm".to_owned(), String::new())])?;
        }
        let (mut latencies, taken) = (Vec::new(), CpuUsage::of_this_thread());
        let began = Instant::now();
        let mut running = Vec::new();
        for (number, client) in clients.into_iter().enumerate() {
            let (completed, sent) = (0, Instant::now());
            let mut one = ActiveClient {
                number,
                client,
                completed,
                sent,
            };
            one.send_next(self.keys)?;
            running.push(one);
        }
        while !running.is_empty() {
            let mut fds: Vec<PollFd<'_>> = running
                .iter()
                .map(|one| PollFd::new(one.client.as_fd(), PollFlags::POLLIN))
                .collect();
            if poll(&mut fds, REPLY_TIMEOUT_MS)? == 0 {
                return Err(io::Error::other(
                    "no reply for a minute; check the disk below --dir",
                ));
            }
            let readable: Vec<bool> = fds.iter().map(|fd| fd.any() == Some(true)).collect();
            for (one, _) in running.iter_mut().zip(readable).filter(|(_, ready)| *ready) {
                if !one.client.receive()? {
                    continue;
                }
                latencies.push(one.sent.elapsed());
                one.completed += 1;
                if one.completed < self.changes / self.clients {
                    one.send_next(self.keys)?;
                }
            }
            running.retain(|one| one.completed < self.changes / self.clients);
        }
        let took = began.elapsed();
        latencies.sort();
        Ok(Round {
            latencies,
            took,
            clients: CpuUsage::of_this_thread() - taken,
        })
    }
}

/// A client with a change in flight.
struct ActiveClient {
    number: usize,
    client: Client,
    /// Number of completed changes.
    completed: usize,
    /// When the current request was sent.
    sent: Instant,
}

impl ActiveClient {
    fn send_next(&mut self, keys: usize) -> io::Result<()> {
        // Use a value that the key does not have yet, because a no-op change would be cheaper.
        static NEXT_VALUE: AtomicU64 = AtomicU64::new(0);
        let value = format!("{:064x}", NEXT_VALUE.fetch_add(1, Ordering::Relaxed));
        let first = self.completed * keys;
        let keys = (first..first + keys).map(|key| key % KEYS_PER_CLIENT);
        let number = self.number;
        let entries: Vec<_> = keys
            .map(|key| (format!("{number}-{key}"), value.clone()))
            .collect();
        self.sent = Instant::now();
        self.client.send(&entries)
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (clients, keys) = (self.clients, self.keys);
        let clients = if clients == 1 {
            "1 client".into()
        } else {
            format!("{clients} clients")
        };
        match keys {
            1 => write!(f, "{clients}"),
            keys => write!(f, "{clients}, {keys} keys in each change"),
        }
    }
}

/// The results of several rounds.
#[derive(Default)]
pub(crate) struct Series {
    rates: Vec<f64>,
    medians: Vec<Duration>,
    p99s: Vec<Duration>,
    worst: Duration,
    /// Total number of changes in all rounds.
    pub(crate) changes: usize,
}

impl Series {
    /// Returns the median rate in changes per second.
    pub(crate) fn rate(&self) -> f64 {
        let mut rates = self.rates.clone();
        rates.sort_by(f64::total_cmp);
        rates.get(rates.len() / 2).copied().unwrap_or_default()
    }

    pub(crate) fn add(&mut self, round: Round) {
        let Round {
            latencies, took, ..
        } = round;
        let at = |percent: usize| latencies.get(latencies.len() * percent / 100);
        let count = u32::try_from(latencies.len()).unwrap_or(u32::MAX);
        self.changes += latencies.len();
        self.rates.push(f64::from(count) / took.as_secs_f64());
        self.medians.extend(at(50));
        self.p99s.extend(at(99));
        self.worst = self
            .worst
            .max(latencies.last().copied().unwrap_or_default());
    }
}

/// Shows the medians over the rounds, and the worst latency of any round.
impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |times: &[Duration]| {
            let mut times = times.to_vec();
            times.sort();
            times
                .get(times.len() / 2)
                .map_or(0.0, Duration::as_secs_f64)
                * 1e3
        };
        write!(
            f,
            "{:>8.0} a second   p50 {:.3} ms   p99 {:.3} ms   worst {:.1} ms   ({} rounds)",
            self.rate(),
            ms(&self.medians),
            ms(&self.p99s),
            self.worst.as_secs_f64() * 1e3,
            self.rates.len()
        )
    }
}
