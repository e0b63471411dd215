//! Finds the end of the write-ahead log in a data directory, without a server.
//!
//! The control file gives only a lower bound for the end of the WAL. `pg_waldump` is missing from
//! some packages, and does not print where the last record ends. The layout of pages and record
//! headers is the same in all supported versions.

#![expect(
    clippy::host_endian_bytes,
    reason = "PostgreSQL writes its log in the host's byte order"
)]

use quorum_host::pinned::Pinned;
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The flags of a page: it continues a record, has the long header, or replaces a lost
/// continuation.
const CONTINUATION_FLAG: u16 = 1;
const LONG_HEADER_FLAG: u16 = 2;
const OVERWRITE_FLAG: u16 = 8;
const SHORT_HEADER_BYTES: u64 = 24;
const LONG_HEADER_BYTES: u64 = 40;
/// The size of a record header, and the offsets of its back pointer, kind and checksum. The header
/// starts with the record's length.
const RECORD_HEADER_BYTES: usize = 24;
const PREVIOUS_RECORD_OFFSET: usize = 8;
const KIND_OFFSET: usize = 16;
const CHECKSUM_OFFSET: usize = 20;
/// The record after which the rest of a segment is unused.
const SWITCH_RECORD_KIND: u8 = 0x40;

/// The WAL page and segment sizes with which a database was created. Both are powers of two.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Sizes {
    pub(super) page: u64,
    pub(super) segment: u64,
}

impl Sizes {
    /// Parses a segment's file name into its timeline and first position.
    pub(super) fn parse_segment_name(self, name: &str) -> Option<(u32, u64)> {
        let part = |at: usize| u32::from_str_radix(name.get(at..at + 8)?, 16).ok();
        let (high, low) = (u64::from(part(8)?), u64::from(part(16)?));
        let position = (high << 32).checked_add(low * self.segment)?;
        (name.len() == 24).then_some((part(0)?, position))
    }

    /// The end of the last record, given the position at which the next one would begin.
    pub(super) const fn previous_record_end(self, position: u64) -> u64 {
        if position % self.segment == LONG_HEADER_BYTES {
            position - LONG_HEADER_BYTES
        } else if position % self.page == SHORT_HEADER_BYTES {
            position - SHORT_HEADER_BYTES
        } else {
            position
        }
    }
}

/// A position at the boundary of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Point {
    pub(super) position: u64,
    pub(super) timeline: u32,
}

/// Returns the end of the last complete record after `from`, on a timeline no higher than
/// `highest`. `is_record` means that a record is known to begin at `from`.
pub(super) fn find_last_record_end(
    directory: &Path,
    sizes: Sizes,
    from: Point,
    is_record: bool,
    highest: u32,
) -> Point {
    let mut segments: BTreeMap<(u64, u32), PathBuf> = BTreeMap::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let named = sizes.parse_segment_name(&entry.file_name().to_string_lossy());
        if let Some((timeline, position)) = named.filter(|(timeline, _)| *timeline <= highest) {
            segments.insert((position, timeline), entry.path());
        }
    }
    let mut log = Log {
        sizes,
        segments,
        open: None,
        timeline: from.timeline,
        page: vec![0; usize::try_from(sizes.page).unwrap_or_default()],
        page_at: None,
    };
    let (mut end, mut previous) = (from, None);
    while let Some(record) = log.read_record(end.position) {
        // Past the end of the WAL, a recycled segment still holds valid records from its earlier
        // use.
        let follows = match previous {
            Some(previous) => record.previous == previous,
            None => is_record || log.ends_at(record.previous, from),
        };
        if !follows {
            break;
        }
        (end.position, previous) = (record.end, Some(record.start));
    }
    end.timeline = log.timeline;
    end
}

/// Returns the first position of the oldest segment in `directory`.
pub(super) fn oldest_segment_start(directory: &Path, sizes: Sizes) -> Option<u64> {
    let entries = std::fs::read_dir(directory).ok()?.flatten();
    let named =
        entries.filter_map(|one| sizes.parse_segment_name(&one.file_name().to_string_lossy()));
    named.map(|(_, position)| position).min()
}

struct Record {
    start: u64,
    end: u64,
    /// The start of the previous record.
    previous: u64,
}

struct Log {
    sizes: Sizes,
    segments: BTreeMap<(u64, u32), PathBuf>,
    /// The open segment and its first position.
    open: Option<(u64, File)>,
    timeline: u32,
    page: Vec<u8>,
    page_at: Option<u64>,
}

fn bytes<const N: usize>(of: &[u8], at: usize) -> Option<[u8; N]> {
    of.get(at..)?.first_chunk().copied()
}

impl Log {
    /// Loads the page that contains `position`. Pages in a recycled segment still carry the
    /// addresses from the segment's earlier use.
    fn load(&mut self, position: u64) -> Option<()> {
        let at = position - position % self.sizes.page;
        if self.page_at == Some(at) {
            return Some(());
        }
        self.page_at = None;
        let first = at - at % self.sizes.segment;
        let mut read = |file: &File, at: u64| {
            file.read_exact_at(&mut self.page, at - first).ok()?;
            (u64::from_ne_bytes(bytes(&self.page, 8)?) == at).then_some(())
        };
        if self.open.as_ref().is_none_or(|(open, _)| *open != first) {
            let all = self
                .segments
                .range((first, self.timeline)..=(first, u32::MAX));
            let (timeline, file) = all.rev().find_map(|((_, timeline), path)| {
                let file = Pinned::open_through_any_link(path)
                    .ok()?
                    .read_regular()
                    .ok()?;
                read(&file, first).map(|()| (*timeline, file))
            })?;
            (self.timeline, self.open) = (timeline, Some((first, file)));
        }
        read(&self.open.as_ref()?.1, at)?;
        self.page_at = Some(at);
        Some(())
    }

    /// Returns the loaded page's flags, its header length, and the remaining length of the record
    /// that it continues.
    fn header(&self) -> Option<(u16, u64, u32)> {
        let flags = u16::from_ne_bytes(bytes(&self.page, 2)?);
        let is_long = flags & LONG_HEADER_FLAG != 0;
        let length = if is_long {
            LONG_HEADER_BYTES
        } else {
            SHORT_HEADER_BYTES
        };
        Some((flags, length, u32::from_ne_bytes(bytes(&self.page, 16)?)))
    }

    /// Returns whether the record at `start` can be the one that ends at `end`. A record from an
    /// earlier use of a segment points back by more than a segment.
    fn ends_at(&mut self, start: u64, end: Point) -> bool {
        let Some(distance) = end.position.checked_sub(start) else {
            return false;
        };
        if distance + LONG_HEADER_BYTES < self.sizes.segment {
            return true;
        }
        let timeline = std::mem::take(&mut self.timeline);
        let record = self.read_record(start);
        (self.timeline, self.open, self.page_at) = (timeline, None, None);
        record.is_some_and(|record| record.end == end.position)
    }

    /// Reads the record at position `at`, if it is complete and valid.
    fn read_record(&mut self, mut at: u64) -> Option<Record> {
        let page = self.sizes.page;
        'record: loop {
            self.load(at)?;
            if at.is_multiple_of(page) {
                at += self.header()?.1;
            }
            let start = at;
            let offset = |at: u64| usize::try_from(at % page).unwrap_or_default();
            let length = u32::from_ne_bytes(bytes(&self.page, offset(at))?);
            let mut left = usize::try_from(length).ok()?;
            let (mut head, mut has, mut checksum) = ([0; RECORD_HEADER_BYTES], 0, 0);
            loop {
                let part = self.page.get(offset(at)..)?;
                let part = &part[..left.min(part.len())];
                let (of_head, body) = part.split_at(part.len().min(RECORD_HEADER_BYTES - has));
                head[has..has + of_head.len()].copy_from_slice(of_head);
                checksum = crc32c::crc32c_append(checksum, body);
                (has, left) = (has + of_head.len(), left - part.len());
                at = at.checked_add(part.len() as u64)?;
                if left == 0 {
                    break;
                }
                self.load(at)?;
                let (flags, header, rest) = self.header()?;
                if flags & OVERWRITE_FLAG != 0 {
                    continue 'record;
                }
                if flags & CONTINUATION_FLAG == 0 || usize::try_from(rest) != Ok(left) {
                    return None;
                }
                at += header;
            }
            let checksum = crc32c::crc32c_append(checksum, &head[..CHECKSUM_OFFSET]);
            let previous = u64::from_ne_bytes(bytes(&head, PREVIOUS_RECORD_OFFSET)?);
            let is_whole = has == RECORD_HEADER_BYTES
                && checksum == u32::from_ne_bytes(bytes(&head, CHECKSUM_OFFSET)?);
            let is_switch =
                (head[KIND_OFFSET] & 0xf0, head[KIND_OFFSET + 1]) == (SWITCH_RECORD_KIND, 0);
            let unit = if is_switch { self.sizes.segment } else { 8 };
            let end = at.checked_next_multiple_of(unit)?;
            return is_whole.then_some(Record {
                start,
                end,
                previous,
            });
        }
    }
}

/// Parses a position as PostgreSQL prints it, such as `1/A0000D8`.
pub(super) fn parse_position(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    let part = |text| u32::from_str_radix(text, 16).ok().map(u64::from);
    Some(part(high)? << 32 | part(low)?)
}

#[cfg(test)]
mod tests {
    use super::{Point, Sizes, find_last_record_end};
    use test_support::Scratch;

    const SIZES: Sizes = Sizes {
        page: 128,
        segment: 512,
    };

    /// Builds a segment at position 512 with records of these lengths. Also returns the end of
    /// each.
    fn segment(lengths: &[usize]) -> (Vec<u8>, Vec<u64>) {
        let (mut log, mut ends, mut previous) = (Vec::new(), Vec::new(), 0u64);
        for length in lengths {
            let mut record = vec![7; *length];
            record[..4].copy_from_slice(&u32::try_from(*length).unwrap().to_ne_bytes());
            record[8..16].copy_from_slice(&previous.to_ne_bytes());
            let checksum = crc32c::crc32c_append(crc32c::crc32c(&record[24..]), &record[..20]);
            record[20..24].copy_from_slice(&checksum.to_ne_bytes());
            for (done, byte) in record.iter().enumerate() {
                if log.len().is_multiple_of(128) {
                    let mut header = vec![0; if log.is_empty() { 40 } else { 24 }];
                    let flags = u16::from(done > 0) | u16::from(log.is_empty()) << 1;
                    let rest = u32::try_from(length - done).unwrap();
                    header[2..4].copy_from_slice(&flags.to_ne_bytes());
                    header[8..16].copy_from_slice(&(512 + log.len() as u64).to_ne_bytes());
                    header[16..20].copy_from_slice(&rest.to_ne_bytes());
                    log.extend(header);
                }
                if done == 0 {
                    previous = 512 + log.len() as u64;
                }
                log.push(*byte);
            }
            log.resize(log.len().next_multiple_of(8), 0);
            ends.push(512 + log.len() as u64);
        }
        log.resize(512, 0);
        (log, ends)
    }

    #[test]
    fn the_log_ends_before_the_first_damaged_record() {
        let directory = Scratch::dir();
        let (log, ends) = segment(&[88, 90, 150, 30]);
        let end_of = |log: &[u8]| {
            std::fs::write(directory.join("000000020000000000000001"), log).unwrap();
            let from = Point {
                position: 512,
                timeline: 1,
            };
            find_last_record_end(&directory, SIZES, from, true, u32::MAX).position
        };
        assert_eq!((end_of(&log), ends[0]), (ends[3], 640));
        for at in 0..log.len() {
            let mut damaged = log.clone();
            damaged[at] ^= 0xff;
            let found = end_of(&damaged);
            assert!(found == 512 || ends.contains(&found), "byte {at}: {found}");
            assert!(
                log[at] != 7 || found <= 512 + at as u64,
                "byte {at}: {found}"
            );
        }
        // The first record points back to position 0, so it looks like a leftover from an earlier
        // use of the file.
        end_of(&log);
        let from = |position| Point {
            position,
            timeline: 2,
        };
        let unchecked = [512, ends[0]]
            .map(|at| find_last_record_end(&directory, SIZES, from(at), false, 2).position);
        assert_eq!(unchecked, [512, ends[3]]);
        assert_eq!(SIZES.previous_record_end(664), 640);
    }
}
