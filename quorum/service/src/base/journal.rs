//! The journal: one line for each event on this node and in its cluster, for operators to read
//! later.
//!
//! ```text
//!   tell(happening) ──► recent events in memory ──thread──► events, events.last
//!                              │                            (JSON Lines, 4 MiB each)
//!   reader(after number) ◄─────┴───────────────────────────────────┘
//! ```
//!
//! Events are numbered consecutively across restarts of the service, so a disconnected reader can
//! resume after the last number it received. No decision depends on the journal.
//!
//! Invariants:
//! * logging an event never waits for the disk, and a full disk stops nothing;
//! * files, memory and lines are bounded; the oldest events are dropped first.

mod stored;

pub use quorum_api::documents::Event;

use quorum_api::extensible::Fields;
use quorum_net::files;
use scsi::host::files::{Readers, append_for, create_dirs};
use serde_json::{Map, Value};
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use stored::{FileEvents, StoredEvents};
use time::OffsetDateTime;
use time::macros::format_description;

/// The name of the current journal file.
const FILE: &str = "events";

/// Size above which the journal file is rotated. Rotation replaces the previously rotated file.
const ROTATE_AT_BYTES: u64 = 4 * 1024 * 1024;

/// Number of events kept in memory for readers that follow the journal.
const RECENT_MAX: usize = 1024;

/// Maximum number of events in memory while the disk hangs.
const UNWRITTEN_MAX: usize = 8 * RECENT_MAX;

/// Maximum number of events per write, so that no file grows far beyond its limit.
const BATCH_MAX: usize = 64;

/// Maximum line length. A longer event loses its details and the end of its text.
const LINE_BYTES_MAX: usize = 16 * 1024;

/// [`Event::time`] in microseconds since 1970.
pub(crate) fn unix_micros(event: &Event) -> Option<i128> {
    let number = |part: std::ops::Range<usize>| event.time.get(part)?.parse::<u16>().ok();
    let part = |part| u8::try_from(number(part)?).ok();
    let month = time::Month::try_from(part(5..7)?).ok()?;
    let date = time::Date::from_calendar_date(number(0..4)?.into(), month, part(8..10)?).ok()?;
    let time = date.with_hms_milli(part(11..13)?, part(14..16)?, part(17..19)?, number(20..23)?);
    Some(time.ok()?.assume_utc().unix_timestamp_nanos() / 1000)
}

/// An event to be logged.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NewJournalEvent {
    /// See [`Event::kind`].
    pub kind: &'static str,
    /// See [`Event::of`].
    pub of: Vec<String>,
    /// See [`Event::text`].
    pub text: String,
    /// See [`Event::details`].
    pub details: Map<String, Value>,
}

/// A node's journal. Clones share one journal, which is flushed and closed when the last clone is
/// dropped.
#[derive(Clone, Debug)]
pub struct Journal {
    shared: Arc<Shared>,
    _writer: Arc<WriterGuard>,
}

#[derive(Debug)]
struct Shared {
    dir: PathBuf,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    recent: VecDeque<Arc<Event>>,
    last: u64,
    written: u64,
    is_closed: bool,
    write_error: Option<String>,
}

impl State {
    /// Drops old events from memory, starting with those already written to the files.
    fn trim(&mut self) {
        while self.recent.len() > RECENT_MAX {
            let is_written = |event: &Arc<Event>| event.number <= self.written;
            if self.recent.len() <= UNWRITTEN_MAX && !self.recent.front().is_some_and(is_written) {
                return;
            }
            self.recent.pop_front();
        }
    }
}

impl Journal {
    /// Opens the journal in this directory and continues it.
    ///
    /// # Errors
    /// When the thread cannot be spawned. An unreadable journal is not an error: its file is set
    /// aside and a new one is started.
    pub fn open(dir: &Path) -> io::Result<Self> {
        let (last, trouble) = match prepare_for_append(dir) {
            Ok(last) => (last, None),
            Err(error) => (0, Some(error.to_string())),
        };
        let shared = Arc::new(Shared {
            dir: dir.to_owned(),
            state: Mutex::new(State {
                last,
                written: last,
                write_error: trouble,
                ..State::default()
            }),
            changed: Condvar::new(),
        });
        let for_thread = shared.clone();
        let thread = std::thread::Builder::new()
            .name("qctl-events".to_owned())
            .spawn(move || for_thread.run_writer(last))?;
        let writer = WriterGuard {
            shared: shared.clone(),
            thread: Some(thread),
        };
        Ok(Self {
            shared,
            _writer: Arc::new(writer),
        })
    }

    /// Logs an event and returns its number, without blocking.
    pub fn log_event(&self, happening: NewJournalEvent) -> u64 {
        let mut state = self.shared.state();
        state.last += 1;
        let number = state.last;
        let event = Event::from(Fields::<Event> {
            number,
            time: format_time(OffsetDateTime::now_utc()),
            kind: happening.kind.to_owned(),
            of: happening.of,
            text: happening.text,
            details: happening.details,
        });
        state.recent.push_back(Arc::new(event));
        state.trim();
        drop(state);
        self.shared.changed.notify_all();
        number
    }

    /// Returns a reader of the events numbered higher than `after`. Pass 0 to read all events. If
    /// `after` is beyond this journal's last event, it must come from another journal, and the
    /// reader also returns all events.
    #[must_use]
    pub fn reader(&self, after: u64) -> Reader {
        let after = Some(after).filter(|after| *after <= self.shared.state().last);
        Reader {
            shared: self.shared.clone(),
            after: after.unwrap_or(0),
            old: None,
        }
    }

    /// Returns a reader of the events that are logged from now on.
    #[must_use]
    pub(crate) fn reader_from_now(&self) -> Reader {
        let after = self.shared.state().last;
        self.reader(after)
    }

    /// The number of the last event; 0 before the first one.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.shared.state().last
    }

    /// Returns the error that currently keeps recent events from being written to disk, if any.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.shared.state().write_error.clone()
    }
}

/// Stops the writer thread when the last handle is dropped.
#[derive(Debug)]
struct WriterGuard {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for WriterGuard {
    fn drop(&mut self) {
        self.shared.state().is_closed = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take() {
            // A panic has already been printed, and there is nowhere else to report it.
            drop(thread.join());
        }
    }
}

/// Reads events in order.
#[derive(Debug)]
pub struct Reader {
    shared: Arc<Shared>,
    after: u64,
    /// The next events, if they are no longer in memory.
    old: Option<StoredEvents>,
}

impl Reader {
    /// Returns the next event, or `None` if none arrives in time or the journal is closed.
    pub fn next(&mut self, within: Duration) -> Option<Event> {
        let until = Instant::now() + within;
        loop {
            if let Some(old) = &mut self.old {
                if let Some(event) = old.next() {
                    self.after = event.number;
                    return Some(event);
                }
                self.after = old.wanted.end - 1;
                self.old = None;
            }
            let mut state = self.shared.state();
            if state.last > self.after {
                let first = state
                    .recent
                    .front()
                    .map_or(state.last + 1, |event| event.number);
                if first > self.after + 1 {
                    drop(state);
                    self.old = Some(StoredEvents::open(&self.shared.dir, self.after + 1..first));
                    continue;
                }
                let place = usize::try_from(self.after + 1 - first).ok()?;
                let event = state.recent.get(place).map(|event| (**event).clone())?;
                self.after = event.number;
                return Some(event);
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || state.is_closed {
                return None;
            }
            let waited = self.shared.changed.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            drop(state);
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes events until the journal is closed.
    fn run_writer(&self, mut written: u64) {
        let mut file = None;
        loop {
            let mut state = self.state();
            while state.last == written && !state.is_closed {
                state = self
                    .changed
                    .wait(state)
                    .unwrap_or_else(PoisonError::into_inner);
            }
            if state.last == written {
                return;
            }
            let is_new = |event: &&Arc<Event>| event.number > written;
            let events = state.recent.iter().filter(is_new).take(BATCH_MAX);
            let events: Vec<_> = events.cloned().collect();
            let has_ended = state.is_closed;
            drop(state);
            let result = append(&self.dir, &mut file, &events);
            let failed = result.is_err();
            let mut state = self.state();
            state.write_error = result.err().map(|error| error.to_string());
            if !failed {
                written = events.last().map_or(written, |event| event.number);
                state.written = written;
                state.trim();
            } else if has_ended {
                return;
            } else {
                file = None;
                // Retry on the next event; retrying sooner would only waste CPU time.
                let seen = state.last;
                let is_idle = |state: &mut State| state.last == seen && !state.is_closed;
                drop(self.changed.wait_while(state, is_idle));
            }
        }
    }
}

/// Appends a line for each event.
#[expect(clippy::disallowed_methods, reason = "rotates the journal")]
fn append(dir: &Path, open: &mut Option<File>, events: &[Arc<Event>]) -> io::Result<()> {
    let path = dir.join(FILE);
    let file = match open {
        Some(file) => file,
        None => open.insert(append_for(Readers::Everyone, &path)?),
    };
    let before = file.metadata()?.len();
    let mut lines = Vec::new();
    for event in events {
        lines.extend(encode_line(event)?);
    }
    if let Err(error) = file.write_all(&lines) {
        // Remove the partial line, which would corrupt the next line once the disk has space again.
        file.set_len(before)?;
        return Err(error);
    }
    if before + lines.len() as u64 > ROTATE_AT_BYTES {
        *open = None;
        std::fs::rename(&path, rotated_file_path(dir))?;
    }
    Ok(())
}

fn encode_line(event: &Event) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(event)?;
    if line.len() > LINE_BYTES_MAX {
        let mut short = event.clone();
        // A character takes at most six bytes as JSON, and names may be long, too.
        short.text = event.text.chars().take(LINE_BYTES_MAX / 16).collect();
        short.of = event.of.iter().take(16).cloned().collect();
        short.details = Map::new();

        line = serde_json::to_vec(&short)?;
    }
    line.push(b'\n');
    Ok(line)
}

fn rotated_file_path(dir: &Path) -> PathBuf {
    files::with_suffix(&dir.join(FILE), "last")
}

/// Prepares the directory and the file for appending, and returns the last event number.
fn prepare_for_append(dir: &Path) -> io::Result<u64> {
    create_dirs(dir)?;
    let path = dir.join(FILE);
    let newest = match FileEvents::open(&path) {
        Ok(events) => events.last_number()?,
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            files::set_aside(&path, "unusable")?;
            None
        }
        Err(error) => return Err(error),
    };
    // A crash can leave a partial line. Terminate it, so that the next event starts on a new line.
    if has_partial_line(&path) {
        OpenOptions::new()
            .append(true)
            .open(&path)?
            .write_all(b"\n")?;
    }
    match newest {
        Some(number) => Ok(number),
        None => Ok(FileEvents::open(&rotated_file_path(dir))?
            .last_number()?
            .unwrap_or(0)),
    }
}

fn has_partial_line(path: &Path) -> bool {
    let mut last = [0];
    let read = File::open(path)
        .and_then(|file| file.read_exact_at(&mut last, file.metadata()?.len().saturating_sub(1)));
    read.is_ok() && last != *b"\n"
}

/// Formats milliseconds since 1970 like `format_time`.
pub(crate) fn time_text(ms: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000);
    time.map(format_time).unwrap_or_default()
}

/// Formats a time as RFC 3339 in UTC with milliseconds.
fn format_time(time: OffsetDateTime) -> String {
    let format =
        format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
    time.format(format).unwrap_or_default()
}
