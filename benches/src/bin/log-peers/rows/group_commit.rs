//! Group commit: eight threads append, and each waits for its own record.
//!
//! Between two writes, every thread has to wake up, append and sleep again. To measure that cost on
//! this machine, one contender runs the threads without a log or any other work. A log can beat
//! this contender only if some of its threads are awake before the write completes. It is
//! therefore the reference for the goal, instead of the raw write by a single thread.

use std::{
    sync::{
        Barrier, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};

use crate::{
    engine::Log,
    engines::raw::{BLOCK_BYTES, RawFile},
    goals::{Goal, Reference},
    payload,
    report::{Row, Unit},
    rounds::Contender,
    rows::{Bench, NamedLog, RAW_LABEL, RENDEZVOUS_LABEL},
};

const THREADS: usize = 8;
const RECORD_BYTES: usize = 256;
const TURN_DURATION: Duration = Duration::from_millis(400);
const GOALS: &[Goal] = &[
    Goal::SpeedAtLeast(0.85, Reference::Rendezvous),
    Goal::SpeedAtLeast(1.8, Reference::BestPeer),
];

pub(super) fn measure(bench: &mut Bench<'_>) -> Result<Vec<Row>> {
    let dir = bench.row_dir("group-commit")?;
    let records = payload::records(bench.seed, THREADS, RECORD_BYTES);
    let block = payload::records(bench.seed, 1, BLOCK_BYTES).concat();
    let mut raw = RawFile::create(&dir.join(RAW_LABEL), 64 << 20)?;
    let mut rendezvous_file = RawFile::create(&dir.join(RENDEZVOUS_LABEL), 64 << 20)?;
    let logs = bench.create_logs(&dir)?;

    let mut contenders = vec![
        Contender {
            name: RAW_LABEL.into(),
            turn: Box::new(|| measure_raw_rate(&mut raw, &block)),
        },
        Contender {
            name: RENDEZVOUS_LABEL.into(),
            turn: Box::new(|| measure_rendezvous_rate(&mut rendezvous_file, &block)),
        },
    ];
    for NamedLog { name, log } in &logs {
        contenders.push(Contender {
            name: (*name).into(),
            turn: Box::new(|| measure_log_rate(log.as_ref(), &records)),
        });
    }
    let samples = bench.rounds.run(contenders)?;
    let title = format!(
        "group commit, {THREADS} threads, {RECORD_BYTES} B, each waits for its own: turns of {} ms \
         (raw: one thread, {THREADS} records a write)",
        TURN_DURATION.as_millis()
    );
    Ok(vec![Row::new(
        "group-commit",
        title,
        Unit::RecordsPerSecond,
        samples,
        GOALS,
    )])
}

/// Measures `log` for one round and returns its rate in records per second.
fn measure_log_rate(log: &dyn Log, records: &[Vec<u8>]) -> Result<f64> {
    let stop = AtomicBool::new(false);
    let start = Barrier::new(records.len() + 1);
    thread::scope(|scope| {
        let append = |record: &[u8]| -> Result<u32> {
            let mut appended = 0;
            start.wait();
            while !stop.load(Ordering::Relaxed) {
                log.append(record)?;
                appended += 1;
            }
            Ok(appended)
        };
        let spawn = |record| scope.spawn(move || append(record));
        let threads: Vec<_> = records.iter().map(|record| spawn(record)).collect();
        start.wait();
        let began = Instant::now();
        thread::sleep(TURN_DURATION);
        stop.store(true, Ordering::Relaxed);
        let mut appended = 0.0;
        for thread in threads {
            appended += f64::from(
                thread
                    .join()
                    .map_err(|_| anyhow!("an appender panicked"))??,
            );
        }
        Ok(appended / began.elapsed().as_secs_f64())
    })
}

/// Measures the best possible rate, by using raw writes that each carry one record per thread.
fn measure_raw_rate(raw: &mut RawFile, block: &[u8]) -> Result<f64> {
    let began = Instant::now();
    let mut appended = 0.0;
    while began.elapsed() < TURN_DURATION {
        raw.write_and_flush(&block[..THREADS * RECORD_BYTES])?;
        appended += THREADS as f64;
    }
    Ok(appended / began.elapsed().as_secs_f64())
}

struct Rendezvous<'a> {
    file: &'a mut RawFile,
    present: usize,
    writes: u32,
    is_over: bool,
}

/// Measures a baseline that only synchronises the threads. The last thread to arrive writes for all
/// of them and wakes the others.
fn measure_rendezvous_rate(file: &mut RawFile, block: &[u8]) -> Result<f64> {
    let state = Mutex::new(Rendezvous {
        file,
        present: 0,
        writes: 0,
        is_over: false,
    });
    let written = Condvar::new();
    let began = Instant::now();
    let lock = || state.lock().unwrap_or_else(PoisonError::into_inner);
    let worker = || -> Result<()> {
        let mut state: MutexGuard<'_, Rendezvous<'_>> = lock();
        while !state.is_over {
            state.present += 1;
            if state.present < THREADS {
                let writes = state.writes;
                let woken = written.wait_while(state, |state| state.writes == writes);
                state = woken.unwrap_or_else(PoisonError::into_inner);
                continue;
            }
            let result = state.file.write_and_flush(&block[..THREADS * RECORD_BYTES]);
            state.present = 0;
            state.writes += 1;
            state.is_over = result.is_err() || began.elapsed() >= TURN_DURATION;
            drop(state);
            written.notify_all();
            result?;
            state = lock();
        }
        Ok(())
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(worker)).collect();
        threads.into_iter().try_for_each(|thread| {
            thread
                .join()
                .map_err(|_| anyhow!("a thread that met others panicked"))?
        })
    })?;
    let records = f64::from(lock().writes) * THREADS as f64;
    Ok(records / began.elapsed().as_secs_f64())
}
