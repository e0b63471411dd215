//! The catalogue, which lists the chunks of the newest checkpoint, the previous checkpoint and the
//! named objects. See `FORMAT.md`, "Checkpoint".
//!
//! A catalogue is always written in full to an unused slot. Its checksum is stored in the
//! superblock that refers to it, not in the catalogue itself.

use crate::ids::Lsn;
use crate::layout::{Layout, MAX_OBJECTS};
use crate::sum::Sums;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const NAME_BYTES_MAX: usize = 64;
/// The catalogue format version, stored in the first field.
const VERSION: u32 = 1;

/// A checkpoint or named object, stored in chunks.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Object {
    /// For a checkpoint, the last record that it covers. For an object, the log's last record at
    /// the time the object was written.
    pub(crate) lsn: Lsn,
    pub(crate) bytes: u32,
    pub(crate) chunks: Vec<Chunk>,
}

/// A chunk and the checksums of its used bytes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Chunk {
    pub(crate) index: u32,
    pub(crate) sums: Sums,
}

/// The index of all stored checkpoints and objects.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Catalogue {
    /// The sequence number of this catalogue within the log.
    pub(crate) number: u64,
    /// The first record that the log still holds.
    pub(crate) kept_from: Lsn,
    /// The newest checkpoint.
    pub(crate) state: Option<Object>,
    /// The previous checkpoint, unless its records were dropped to free space.
    pub(crate) previous: Option<Object>,
    pub(crate) objects: BTreeMap<String, Object>,
}

impl Catalogue {
    /// Returns the index of every referenced chunk.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = u32> + '_ {
        self.all_objects()
            .flat_map(|object| object.chunks.iter().map(|chunk| chunk.index))
    }

    /// Returns the index of every referenced chunk, and how many of its `size` bytes are in use.
    pub(crate) fn chunk_fills(&self, size: u32) -> impl Iterator<Item = (u32, u32)> + '_ {
        self.all_objects().flat_map(move |object| {
            let chunks = object.chunks.iter().zip(0..);
            chunks.map(move |(chunk, n)| (chunk.index, size.min(object.bytes - n * size)))
        })
    }

    fn all_objects(&self) -> impl Iterator<Item = &Object> {
        let states = self.state.iter().chain(&self.previous);
        states.chain(self.objects.values())
    }

    pub(crate) fn emit(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put32(&mut out, VERSION);
        put64(&mut out, self.number);
        put64(&mut out, self.kept_from.0);
        for state in [&self.state, &self.previous] {
            out.push(u8::from(state.is_some()));
            if let Some(state) = state {
                put_object(&mut out, state);
            }
        }
        put32(&mut out, crate::words::to_u32(self.objects.len()));
        for (name, object) in &self.objects {
            out.push(u8::try_from(name.len()).expect("at most 64 bytes"));
            out.extend_from_slice(name.as_bytes());
            put_object(&mut out, object);
        }
        out
    }

    /// Parses bytes whose checksums have been verified. Returns `None` if the catalogue is invalid
    /// for `layout`.
    pub(crate) fn parse(bytes: &[u8], layout: &Layout) -> Option<Self> {
        let mut input = Input(bytes);
        if input.u32()? != VERSION {
            return None;
        }
        let (number, kept_from) = (input.u64()?, Lsn(input.u64()?));
        if !Lsn(number).is_possible() || !kept_from.is_possible() {
            return None;
        }
        let mut state = || match input.u8()? {
            0 => Some(None),
            1 => Some(Some(input.read_object(layout)?)),
            _ => None,
        };
        let (state, previous) = (state()?, state()?);
        let count = input.u32()? as usize;
        if count > MAX_OBJECTS {
            return None;
        }
        let mut objects = BTreeMap::new();
        for _ in 0..count {
            let length = usize::from(input.u8()?);
            let name = String::from_utf8(input.take(length)?.to_vec()).ok()?;
            objects.insert(name, input.read_object(layout)?);
        }
        let catalogue = Self {
            number,
            kept_from,
            state,
            previous,
            objects,
        };
        let is_possible = input.0.is_empty()
            && catalogue.objects.len() == count
            && catalogue.has_each_chunk_once();
        is_possible.then_some(catalogue)
    }

    /// Returns whether every chunk is listed at most once. This property bounds the cost of reading
    /// all objects.
    fn has_each_chunk_once(&self) -> bool {
        let mut seen = BTreeSet::new();
        self.chunks().all(|index| seen.insert(index))
    }
}

fn put32(out: &mut Vec<u8>, value: u32) {
    out.extend_from_slice(&value.to_le_bytes());
}

fn put64(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&value.to_le_bytes());
}

fn put_object(out: &mut Vec<u8>, object: &Object) {
    put64(out, object.lsn.0);
    put32(out, object.bytes);
    for chunk in &object.chunks {
        put32(out, chunk.index);
        put32(out, chunk.sums.crc32);
        put32(out, chunk.sums.crc32c);
    }
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn u8(&mut self) -> Option<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    fn u32(&mut self) -> Option<u32> {
        self.take(4)
            .map(|bytes| u32::from_le_bytes(bytes.try_into().expect("4 bytes")))
    }

    fn u64(&mut self) -> Option<u64> {
        self.take(8)
            .map(|bytes| u64::from_le_bytes(bytes.try_into().expect("8 bytes")))
    }

    fn read_object(&mut self, layout: &Layout) -> Option<Object> {
        let lsn = Lsn(self.u64()?);
        let bytes = self.u32()?;
        if bytes > layout.max_large_checkpoint_bytes() || !lsn.is_possible() {
            return None;
        }
        let count = bytes.div_ceil(layout.format().chunk_bytes);
        let chunks = (0..count)
            .map(|_| {
                let index = self.u32()?;
                let sums = Sums {
                    crc32: self.u32()?,
                    crc32c: self.u32()?,
                };
                (index < layout.format().chunks).then_some(Chunk { index, sums })
            })
            .collect::<Option<_>>()?;
        Some(Object { lsn, bytes, chunks })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Format;
    use crate::words::to_u32;
    use proptest::prelude::*;

    fn layout() -> Layout {
        Format::for_region(4 << 20, 4096).unwrap().layout().unwrap()
    }

    /// Builds an object of `bytes` bytes in consecutive chunks, starting at `first`.
    fn object(lsn: u64, bytes: u32, first: u32) -> Object {
        let count = bytes.div_ceil(layout().format().chunk_bytes);
        let chunk = |index| Chunk {
            index,
            sums: Sums {
                crc32: index,
                crc32c: !index,
            },
        };
        Object {
            lsn: Lsn(lsn),
            bytes,
            chunks: (first..first + count).map(chunk).collect(),
        }
    }

    #[test]
    fn catalogue_round_trips() {
        let mut catalogue = Catalogue {
            number: 9,
            state: Some(object(7, 50_000, 0)),
            ..Catalogue::default()
        };
        assert_eq!(
            Catalogue::parse(&catalogue.emit(), &layout()),
            Some(catalogue.clone())
        );
        catalogue.previous = Some(object(3, 0, 0));
        catalogue
            .objects
            .insert("disk-1".into(), object(5, 20_000, 9));
        assert_eq!(
            Catalogue::parse(&catalogue.emit(), &layout()),
            Some(catalogue)
        );
    }

    #[test]
    fn duplicate_chunk_is_rejected() {
        let catalogue = Catalogue {
            state: Some(object(7, 50_000, 0)),
            previous: Some(object(3, 50_000, 2)),
            ..Catalogue::default()
        };
        assert_eq!(Catalogue::parse(&catalogue.emit(), &layout()), None);
    }

    #[test]
    fn largest_catalogue_fits_its_slot() {
        let layout = Format::for_region(1 << 30, 4096).unwrap().layout().unwrap();
        let largest = layout.max_object_bytes();
        let chunks = largest.div_ceil(layout.format().chunk_bytes);
        // Use all chunks, filling one object after another.
        let mut indexes = 0..layout.format().chunks;
        let mut object = || Object {
            lsn: Lsn(1),
            bytes: largest.min(to_u32(indexes.len()) * layout.format().chunk_bytes),
            chunks: indexes
                .by_ref()
                .take(chunks as usize)
                .map(|index| Chunk {
                    index,
                    sums: Sums::default(),
                })
                .collect(),
        };
        let catalogue = Catalogue {
            number: 1,
            kept_from: Lsn(1),
            state: Some(object()),
            previous: Some(object()),
            objects: (0..MAX_OBJECTS)
                .map(|number| (format!("{number:064}"), object()))
                .collect(),
        };
        let bytes = catalogue.emit();
        assert!(
            bytes.len() <= layout.format().catalogue_bytes as usize,
            "{} bytes",
            bytes.len()
        );
        assert_eq!(Catalogue::parse(&bytes, &layout), Some(catalogue));
    }

    proptest! {
        #[test]
        fn parsing_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _parsed = Catalogue::parse(&bytes, &layout());
        }

        #[test]
        fn truncated_catalogue_is_rejected(at in 0_usize..60) {
            let catalogue = Catalogue { number: 9, state: Some(object(7, 50_000, 0)), ..Catalogue::default() };
            prop_assert_eq!(Catalogue::parse(&catalogue.emit()[..at], &layout()), None);
        }
    }
}
