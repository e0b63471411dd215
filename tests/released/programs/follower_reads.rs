//! `follower_reads DISK lead|follow`: the two nodes of the benchmark `tests/labs/follower-lab`.
//!
//! The leader fills a state of 4 MB, prints `ready`, and keeps committing 1 MB/s. For each number
//! on its input, the follower reads for that many seconds, and prints the latencies as JSON.
#![expect(clippy::print_stdout, reason = "an example")]

use quorum::election::{Builder, Election, State, StateError};
use std::collections::BTreeMap;
use std::error::Error;
use std::hint::black_box;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};
use std::{env, io, thread};

const KEYS: u16 = 400;
const RECORD_BYTES: usize = 10_000;
const COMMIT_INTERVAL: Duration = Duration::from_millis(10);
const READ_INTERVAL: Duration = Duration::from_millis(2);

/// The last record for each key, which is in its first two bytes.
#[derive(Default)]
struct Table(BTreeMap<u16, Vec<u8>>);

impl Table {
    fn lookup(&self) -> Option<usize> {
        self.0.get(&(KEYS / 2)).map(Vec::len)
    }
}

impl State for Table {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        let key = u16::from_le_bytes(*record.first_chunk().ok_or("no key")?);
        self.0.insert(key, record.into());
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::from_iter(self.0.values().map(Vec::as_slice)).concat()
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        let mut table = Self::default();
        (snapshot.chunks(RECORD_BYTES)).try_for_each(|record| table.apply(record))?;
        Ok(table)
    }
}

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let builder = |disk, node| Election::builder(disk, "reads", node).with_env();
    match &Vec::from_iter(env::args())[1..] {
        [disk, role] if role == "lead" => lead(builder(disk.clone(), 1).create_log_if_blank()),
        [disk, role] if role == "follow" => follow(builder(disk.clone(), 2)),
        _ => Err("usage: follower_reads DISK lead|follow".into()),
    }
}

fn lead(builder: Builder) -> Result<(), Box<dyn Error + Send + Sync>> {
    let leader = builder.open::<Table>()?.campaign().wait()?;
    let mut due = Instant::now();
    for (count, key) in (0..KEYS).cycle().enumerate() {
        let mut record = vec![1; RECORD_BYTES];
        record[..2].copy_from_slice(&key.to_le_bytes());
        leader.commit(record, |_| ()).wait()?;
        if count == usize::from(KEYS) {
            println!("ready");
        }
        due += COMMIT_INTERVAL;
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(())
}

fn follow(builder: Builder) -> Result<(), Box<dyn Error + Send + Sync>> {
    let election = builder.open::<Table>()?;
    let local = Table::restore(&election.read(Table::snapshot).wait()?.value)?;
    let ((ping, pinged), (pong, ponged)) = (channel::<()>(), channel());
    thread::spawn(move || pinged.iter().try_for_each(|it| pong.send(it)));
    for line in io::stdin().lines() {
        let (span, began) = (Duration::from_secs(line?.parse()?), Instant::now());
        let first = election.read(|_| ()).wait()?;
        let mut samples = [Vec::new(), Vec::new(), Vec::new()];
        let mut oldest = Duration::ZERO;
        while began.elapsed() < span {
            let reading = sample(&mut samples[0], || election.read(Table::lookup).wait())?;
            sample(&mut samples[1], || black_box(black_box(&local).lookup()));
            sample(&mut samples[2], || ping.send(()).map(|()| ponged.recv()))??;
            oldest = oldest.max(reading.age);
            thread::sleep(READ_INTERVAL);
        }
        let records = election.read(|_| ()).wait()?.position - first.position;
        let bytes_per_s = records * RECORD_BYTES as u64 / span.as_secs().max(1);
        let [read, memory, threads] = samples.map(percentiles_ns);
        let age_ms = oldest.as_millis();
        println!(
            "{{\"read\": {read:?}, \"memory\": {memory:?}, \"threads\": {threads:?}, \
             \"bytes_per_s\": {bytes_per_s}, \"age_ms\": {age_ms}}}"
        );
    }
    Ok(())
}

/// Times `call`. A stall also counts for each call that would have been due during it.
fn sample<T>(samples: &mut Vec<Duration>, call: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = call();
    let waits = std::iter::successors(Some(began.elapsed()), |it| it.checked_sub(READ_INTERVAL));
    samples.extend(waits);
    result
}

/// Returns the median, the 99th percentile and the maximum.
fn percentiles_ns(mut samples: Vec<Duration>) -> [u128; 3] {
    samples.sort_unstable();
    let at = |percent| samples.get(samples.len().saturating_sub(1) * percent / 100);
    [50, 99, 100].map(|percent| at(percent).map_or(0, Duration::as_nanos))
}
