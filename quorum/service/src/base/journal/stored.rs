//! Reads the journal's files one event at a time.

use super::{BATCH_MAX, Event, FILE, LINE_BYTES_MAX, ROTATE_AT_BYTES, rotated_file_path};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Take};
use std::iter::Peekable;
use std::ops::Range;
use std::path::Path;

/// The size of a file to which a full batch was appended just before its rotation.
const FILE_BYTES_MAX: u64 = ROTATE_AT_BYTES + (BATCH_MAX * LINE_BYTES_MAX) as u64;

/// The valid events in one file.
#[derive(Debug, Default)]
pub(super) struct FileEvents(Option<BufReader<Take<File>>>);

impl FileEvents {
    /// Opens a file. A missing one has no events, and an oversized one is `InvalidData`.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self(None)),
            opened => opened?,
        };
        let bytes = file.metadata()?.len();
        if bytes > FILE_BYTES_MAX {
            let why = format!("the file is larger than {FILE_BYTES_MAX} bytes");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        Ok(Self(Some(BufReader::new(file.take(bytes)))))
    }

    /// Returns the number of the last event.
    pub(super) fn last_number(mut self) -> io::Result<Option<u64>> {
        let mut last = None;
        while let Some(event) = self.read_event()? {
            last = Some(event.number);
        }
        Ok(last)
    }

    fn read_event(&mut self) -> io::Result<Option<Event>> {
        let mut line = Vec::new();
        while let Some(file) = &mut self.0 {
            line.clear();
            let mut limited = file.take(LINE_BYTES_MAX as u64 + 1);
            if limited.read_until(b'\n', &mut line)? == 0 {
                break;
            }
            if let Ok(event) = serde_json::from_slice(&line) {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }
}

impl Iterator for FileEvents {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        self.read_event().ok()?
    }
}

/// A range of events from both files. An unreadable file shows as a gap in their numbers.
#[derive(Debug)]
pub(super) struct StoredEvents {
    pub(super) wanted: Range<u64>,
    older: FileEvents,
    newer: Peekable<FileEvents>,
}

impl StoredEvents {
    pub(super) fn open(dir: &Path, wanted: Range<u64>) -> Self {
        // Open the newer file first, so that a rotation in between hides no event.
        let newer = FileEvents::open(&dir.join(FILE)).unwrap_or_default();
        let older = FileEvents::open(&rotated_file_path(dir)).unwrap_or_default();
        Self {
            wanted,
            older,
            newer: newer.peekable(),
        }
    }
}

impl Iterator for StoredEvents {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        let newer_from = self.newer.peek().map_or(u64::MAX, |event| event.number);
        let in_older = self.wanted.start..self.wanted.end.min(newer_from);
        if !in_older.is_empty()
            && let Some(event) = self.older.find(|one| in_older.contains(&one.number))
        {
            return Some(event);
        }
        self.older = FileEvents::default();
        self.newer.find(|one| self.wanted.contains(&one.number))
    }
}
