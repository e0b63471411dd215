//! The superblock. It records which owner has claimed the log, and recovery starts from it. See
//! `FORMAT.md`, "Superblock".
//!
//! This module only encodes and decodes superblocks. `recover::roots` selects which superblock copy
//! to use.

use crate::claim::Owner;
use crate::error::OpenError;
use crate::guards::{Guard, Guards};
use crate::ids::{Epoch, Generation, LogId, Lsn};
use crate::layout::{Format, Layout, MAX_SEGMENTS, RingSet, SUPERBLOCK_BYTES, SUPERBLOCK_SLOTS};
use crate::sum::{Seed, Sums};
use crate::words::{Le16, Le32, Le64, to_u32};
use bytemuck::{Pod, Zeroable, bytes_of, pod_read_unaligned};
use std::fmt;
use std::num::NonZeroU8;

/// The format version that this program writes.
pub(crate) const FORMAT_MAJOR_VERSION: u32 = 1;
const MAGIC: [u8; 8] = *b"QLOG-SB\0";
const NAME_BYTES: usize = 64;
const TIMES_BYTES: usize = 256;

/// Cluster information in the superblock. It is shown to operators, and used to detect another
/// cluster's log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Cluster {
    /// The cluster's name, at most 64 bytes.
    pub name: String,
    /// The timing parameters in force, as at most 256 bytes that are opaque to the log.
    pub times: Vec<u8>,
}

impl Cluster {
    pub(crate) fn fits_in_superblock(&self) -> bool {
        self.name.len() <= NAME_BYTES && self.times.len() <= TIMES_BYTES
    }
}

/// A hand-over record. It means that the epoch is over, and that the next owner may preempt the
/// disk's holder without waiting.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Parked {
    /// The epoch that was parked.
    pub epoch: Epoch,
    /// The owner that handed the log over. Its reservation key still holds the disk.
    pub owner: Owner,
}

/// Why a log accepts no owner. Of a log and its copy, at most one may have one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Inactive {
    /// The log has been moved.
    Retired {
        /// The id of the log that continues it.
        to: LogId,
    },
    /// The log is a copy whose source may still get an owner.
    Copy,
}

impl fmt::Display for Inactive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Retired { to } => write!(f, "this log is retired: it was moved to the log {to}"),
            Self::Copy => f.write_str(
                "this log is a copy that accepts no owner yet, because its source may still have one",
            ),
        }
    }
}

/// The written part of a segment, which may be complete or still growing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Extent {
    pub(crate) generation: Generation,
    pub(crate) epoch: Epoch,
    pub(crate) incarnation: u64,
    /// The LSN of the first record.
    pub(crate) first_lsn: Lsn,
    /// The LSN after the last record.
    pub(crate) end_lsn: Lsn,
    /// The end of the last frame, as an offset in the segment.
    pub(crate) end: u32,
    /// The chain sum of the last frame.
    pub(crate) sum: u32,
}

/// A reference to a catalogue, with the checksums that verify it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct CatalogueRef {
    pub(crate) slot: u8,
    pub(crate) bytes: u32,
    pub(crate) number: u64,
    pub(crate) sums: Sums,
}

/// The decoded contents of a superblock.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Superblock {
    pub(crate) id: LogId,
    pub(crate) format: Format,
    pub(crate) cluster: Cluster,
    /// The sequence number of this superblock within the log.
    pub(crate) number: u64,
    pub(crate) epoch: Epoch,
    pub(crate) owner: Owner,
    pub(crate) incarnation: u64,
    /// The epoch's first retained segment.
    pub(crate) start: Generation,
    /// The first LSN in the segment `start`. In the superblock that claims an epoch, this is also
    /// the LSN at which earlier epochs are cut off.
    pub(crate) start_lsn: Lsn,
    /// Segments that this epoch must not use, because the previous owner may have had a write in
    /// flight there.
    pub(crate) avoid: RingSet,
    /// Segments that this superblock frees. While the superblock was being written, the owner may
    /// have skipped them when choosing its next segment.
    pub(crate) freed: RingSet,
    /// The segments of earlier epochs that are still needed, in order.
    pub(crate) sealed: Vec<Extent>,
    /// The newest catalogue, and the one before it.
    pub(crate) catalogues: [Option<CatalogueRef>; 2],
    /// The number of the last catalogue that changed an object.
    pub(crate) objects: u64,
    /// The watermark: all records before this LSN were durable when the superblock was written.
    pub(crate) durable: Lsn,
    /// The end of the epoch, if its owner closed the log or handed it over.
    pub(crate) clean: Option<Extent>,
    pub(crate) parked: bool,
    /// The only node that should take a parked log at once, if one is named.
    pub(crate) successor: Option<NonZeroU8>,
    /// The encoded [terms](crate::terms), which each superblock passes on to the next.
    pub(crate) annex: Vec<u8>,
    /// The encoded details of those terms, which are passed on likewise.
    pub(crate) term_details: Vec<u8>,
    /// An epoch that may have had an owner although this log has no superblock of it, or 0.
    pub(crate) epoch_floor: Epoch,
    /// Why the log accepts no owner, if it does not.
    pub(crate) inactive: Option<Inactive>,
}

#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct ExtentBytes {
    generation: Le64,
    epoch: Le64,
    incarnation: Le64,
    first_lsn: Le64,
    end_lsn: Le64,
    end: Le32,
    sum: Le32,
}

#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct CatalogueRefBytes {
    number: Le64,
    bytes: Le32,
    /// The slot plus 1, or 0 if there is no catalogue.
    slot: Le32,
    crc32: Le32,
    crc32c: Le32,
}

#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct SuperblockBytes {
    magic: [u8; 8],
    crc32: Le32,
    crc32c: Le32,
    major: Le32,
    avoid: Le16,
    freed: Le16,
    features: Le64,
    id: [u8; 16],
    number: Le64,
    block_bytes: Le32,
    segments: Le32,
    segment_bytes: Le64,
    catalogue_bytes: Le32,
    chunk_bytes: Le32,
    chunks: Le32,
    region_bytes: Le64,
    sealed_count: Le16,
    flags: Le16,
    epoch: Le64,
    incarnation: Le64,
    key: Le64,
    node: Le32,
    name_bytes: Le16,
    times_bytes: Le16,
    start: Le64,
    start_lsn: Le64,
    clean: ExtentBytes,
    catalogues: [CatalogueRefBytes; 2],
    name: [u8; NAME_BYTES],
    times: [u8; TIMES_BYTES],
    sealed: [ExtentBytes; MAX_SEGMENTS as usize],
    objects: Le64,
    durable: Le64,
    epoch_floor: Le64,
    moved_to: [u8; 16],
}
/// The offset of the checksummed data, after the checksums.
const CHECKSUMMED_DATA_OFFSET: usize = 16;
/// The offset of the annex, which begins with its length.
const ANNEX_OFFSET: usize = 1408;
/// The offset of the terms' details, which begin with their length. The longest annex ends here.
const TERM_DETAILS_OFFSET: usize = 3688;
const FLAG_CLEAN: u16 = 1;
const FLAG_PARKED: u16 = 2;
/// Feature bits, so that the versions which do not know them refuse the log too.
const FEATURE_RETIRED: u64 = 1;
const FEATURE_COPY: u64 = 2;

/// The result of parsing a superblock place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ParsedSuperblock {
    /// Only zeros, as the creation of a log leaves them.
    Absent,
    /// Other data without the magic. That is damage within a log, but no sign of one.
    Overwritten,
    /// The magic is present, but the checksums or values are invalid.
    Damaged,
    /// An intact superblock in a newer format.
    Newer { major: u32, features: u64 },
    /// An intact superblock.
    Valid(Box<Superblock>),
}

/// Returns the checksum seed, which makes a superblock valid only at its own offset.
fn seed(offset: u64, guards: Guards) -> Seed {
    Seed {
        log: LogId::default(),
        generation: Generation(0),
        offset: if guards.on(Guard::SeedOfPlace) {
            offset
        } else {
            0
        },
    }
}

impl Superblock {
    /// Returns the epoch of the next claim. It skips whole rounds of slots to exceed the floor, so
    /// that its slot, catalogues and chunks are still those that the last owner does not write.
    pub(crate) fn next_epoch(&self) -> Epoch {
        let skipped = self.epoch_floor.0.saturating_sub(self.epoch.0);
        Epoch(self.epoch.0 + skipped.next_multiple_of(SUPERBLOCK_SLOTS) + 1)
    }

    /// Returns the generations that an owner may have started next, given generation `after` and
    /// the segments `in_use`. There are two candidates, because the owner may have chosen a segment
    /// either during or after the write of this superblock.
    pub(crate) fn possible_successors(
        &self,
        layout: &Layout,
        after: Generation,
        in_use: RingSet,
    ) -> [Option<Generation>; 2] {
        [in_use, in_use | self.freed].map(|used| layout.next_generation(after, used | self.avoid))
    }

    /// Encodes the superblock for storage at `offset`.
    ///
    /// # Panics
    /// Panics if a field exceeds its space, which would be a broken invariant.
    pub(crate) fn emit(&self, offset: u64, guards: Guards) -> Vec<u8> {
        let mut raw = SuperblockBytes {
            magic: MAGIC,
            major: Le32::new(FORMAT_MAJOR_VERSION),
            avoid: Le16::new(self.avoid.0),
            freed: Le16::new(self.freed.0),
            id: self.id.0,
            number: Le64::new(self.number),
            block_bytes: Le32::new(self.format.block_bytes),
            segments: Le32::new(self.format.segments),
            segment_bytes: Le64::new(self.format.segment_bytes),
            catalogue_bytes: Le32::new(self.format.catalogue_bytes),
            chunk_bytes: Le32::new(self.format.chunk_bytes),
            chunks: Le32::new(self.format.chunks),
            region_bytes: Le64::new(self.format.region_bytes),
            sealed_count: length_as_le16(self.sealed.len()),
            flags: Le16::new(self.flags()),
            epoch: Le64::new(self.epoch.0),
            incarnation: Le64::new(self.incarnation),
            key: Le64::new(self.owner.key),
            node: Le32::new(self.owner.node),
            name_bytes: length_as_le16(self.cluster.name.len()),
            times_bytes: length_as_le16(self.cluster.times.len()),
            start: Le64::new(self.start.0),
            start_lsn: Le64::new(self.start_lsn.0),
            objects: Le64::new(self.objects),
            durable: Le64::new(self.durable.0),
            epoch_floor: Le64::new(self.epoch_floor.0),
            clean: self.clean.unwrap_or_default().to_bytes(),
            catalogues: self.catalogues.map(catalogue_bytes),
            ..SuperblockBytes::zeroed()
        };
        match self.inactive {
            None => {}
            Some(Inactive::Retired { to }) => {
                (raw.features, raw.moved_to) = (Le64::new(FEATURE_RETIRED), to.0);
            }
            Some(Inactive::Copy) => raw.features = Le64::new(FEATURE_COPY),
        }
        raw.name[..self.cluster.name.len()].copy_from_slice(self.cluster.name.as_bytes());
        raw.times[..self.cluster.times.len()].copy_from_slice(&self.cluster.times);
        for (place, extent) in raw.sealed.iter_mut().zip(&self.sealed) {
            *place = extent.to_bytes();
        }
        assert!(
            self.sealed.len() <= raw.sealed.len(),
            "a ring has at most 16 segments"
        );
        let mut bytes = vec![0; SUPERBLOCK_BYTES];
        bytes[..size_of::<SuperblockBytes>()].copy_from_slice(bytes_of(&raw));
        write_counted(&mut bytes[ANNEX_OFFSET..TERM_DETAILS_OFFSET], &self.annex);
        write_counted(&mut bytes[TERM_DETAILS_OFFSET..], &self.term_details);
        let sums = Sums::of(seed(offset, guards), &bytes[CHECKSUMMED_DATA_OFFSET..]);
        bytes[8..12].copy_from_slice(&sums.crc32.to_le_bytes());
        bytes[12..16].copy_from_slice(&sums.crc32c.to_le_bytes());
        bytes
    }

    /// Returns the flags. A successor, in the high byte, replaces [`FLAG_PARKED`], so that version
    /// 0.1.5 finds a closed log and does not race for it.
    fn flags(&self) -> u16 {
        let clean = if self.clean.is_some() { FLAG_CLEAN } else { 0 };
        match self.successor {
            _ if !self.parked => clean,
            None => clean | FLAG_PARKED,
            Some(node) => clean | u16::from_le_bytes([0, node.get()]),
        }
    }

    /// Parses `bytes`, which were read from `offset`.
    pub(crate) fn parse(bytes: &[u8], offset: u64, guards: Guards) -> ParsedSuperblock {
        let Some(bytes) = bytes.get(..SUPERBLOCK_BYTES) else {
            return ParsedSuperblock::Absent;
        };
        let raw: SuperblockBytes = pod_read_unaligned(&bytes[..size_of::<SuperblockBytes>()]);
        if bytes == [0; SUPERBLOCK_BYTES] {
            return ParsedSuperblock::Absent;
        }
        if raw.magic != MAGIC {
            return ParsedSuperblock::Overwritten;
        }
        let sums = Sums {
            crc32: raw.crc32.get(),
            crc32c: raw.crc32c.get(),
        };
        if Sums::of(seed(offset, guards), &bytes[CHECKSUMMED_DATA_OFFSET..]) != sums {
            return ParsedSuperblock::Damaged;
        }
        let (major, features) = (raw.major.get(), raw.features.get());
        if major != FORMAT_MAJOR_VERSION || !matches!(features, 0 | FEATURE_RETIRED | FEATURE_COPY)
        {
            return ParsedSuperblock::Newer { major, features };
        }
        let annex = read_counted(&bytes[ANNEX_OFFSET..TERM_DETAILS_OFFSET]);
        raw.decode_superblock(annex, read_counted(&bytes[TERM_DETAILS_OFFSET..]))
            .map_or(ParsedSuperblock::Damaged, |all| {
                ParsedSuperblock::Valid(Box::new(all))
            })
    }

    /// Fails unless the log accepts an owner.
    pub(crate) fn check_active(&self) -> Result<(), OpenError> {
        self.inactive
            .map_or(Ok(()), |why| Err(OpenError::Inactive(why)))
    }

    /// Returns the hand-over record, if the owner handed the log over.
    pub(crate) fn parked(&self) -> Option<Parked> {
        self.parked.then_some(Parked {
            epoch: self.epoch,
            owner: self.owner,
        })
    }
}

/// Writes the length of `value`, and then `value`.
fn write_counted(place: &mut [u8], value: &[u8]) {
    let (length, rest) = place.split_at_mut(size_of::<Le16>());
    length.copy_from_slice(bytes_of(&length_as_le16(value.len())));
    rest[..value.len()].copy_from_slice(value);
}

/// Returns what [`write_counted`] wrote, or nothing if the length exceeds the place.
fn read_counted(place: &[u8]) -> &[u8] {
    let (length, rest) = place.split_at(size_of::<Le16>());
    let value = rest.get(..usize::from(pod_read_unaligned::<Le16>(length).get()));
    value.unwrap_or_default()
}

impl SuperblockBytes {
    /// Decodes the fields, or returns `None` if any is invalid.
    fn decode_superblock(&self, annex: &[u8], term_details: &[u8]) -> Option<Superblock> {
        let format = Format {
            block_bytes: self.block_bytes.get(),
            segments: self.segments.get(),
            segment_bytes: self.segment_bytes.get(),
            catalogue_bytes: self.catalogue_bytes.get(),
            chunk_bytes: self.chunk_bytes.get(),
            chunks: self.chunks.get(),
            region_bytes: self.region_bytes.get(),
        };
        format.layout().ok()?;
        let flags = self.flags.get();
        let successor = NonZeroU8::new(flags.to_le_bytes()[1]);
        let name = self.name.get(..usize::from(self.name_bytes.get()))?;
        let [newest, previous] = self.catalogues;
        let superblock = Superblock {
            id: LogId(self.id),
            format,
            cluster: Cluster {
                name: String::from_utf8(name.to_vec()).ok()?,
                times: self
                    .times
                    .get(..usize::from(self.times_bytes.get()))?
                    .to_vec(),
            },
            number: self.number.get(),
            epoch: Epoch(self.epoch.get()),
            owner: Owner {
                node: self.node.get(),
                key: self.key.get(),
            },
            incarnation: self.incarnation.get(),
            start: Generation(self.start.get()),
            start_lsn: Lsn(self.start_lsn.get()),
            avoid: RingSet(self.avoid.get()),
            freed: RingSet(self.freed.get()),
            objects: self.objects.get(),
            durable: Lsn(self.durable.get()),
            sealed: self
                .sealed
                .get(..usize::from(self.sealed_count.get()))?
                .iter()
                .map(ExtentBytes::decode_extent)
                .collect(),
            catalogues: [
                newest.decode_catalogue_ref()?,
                previous.decode_catalogue_ref()?,
            ],
            clean: (flags & FLAG_CLEAN != 0).then(|| self.clean.decode_extent()),
            parked: flags & FLAG_PARKED != 0 || successor.is_some(),
            successor,
            annex: annex.to_vec(),
            term_details: term_details.to_vec(),
            epoch_floor: Epoch(self.epoch_floor.get()),
            inactive: match self.features.get() {
                FEATURE_RETIRED => Some(Inactive::Retired {
                    to: LogId(self.moved_to),
                }),
                FEATURE_COPY => Some(Inactive::Copy),
                _ => None,
            },
        };
        superblock.is_possible().then_some(superblock)
    }
}

impl Superblock {
    /// Returns whether an owner could have written these values. Checks only what recovery relies
    /// on.
    fn is_possible(&self) -> bool {
        let mut extents = self.sealed.iter().chain(&self.clean);
        let catalogues = self.catalogues.iter().flatten();
        let mut counted = catalogues
            .map(|it| it.number)
            .chain([self.number, self.objects]);
        let in_the_ring = |set: RingSet| u32::from(set.0) >> self.format.segments == 0;
        self.epoch.is_possible()
            && self.epoch_floor.is_possible()
            && in_the_ring(self.avoid)
            && in_the_ring(self.freed)
            && self.start.is_possible()
            && self.start_lsn.is_possible()
            && self.start_lsn > Lsn(0)
            && extents.all(|extent| extent.is_possible(self.format.segment_bytes))
            && counted.all(|number| Lsn(number).is_possible())
    }
}

impl Extent {
    pub(crate) fn is_possible(&self, segment: u64) -> bool {
        self.generation.is_possible()
            && self.epoch.is_possible()
            && self.end_lsn.is_possible()
            && (Lsn(1)..=self.end_lsn).contains(&self.first_lsn)
            && u64::from(self.end) <= segment
    }

    pub(crate) fn to_bytes(self) -> ExtentBytes {
        ExtentBytes {
            generation: Le64::new(self.generation.0),
            epoch: Le64::new(self.epoch.0),
            incarnation: Le64::new(self.incarnation),
            first_lsn: Le64::new(self.first_lsn.0),
            end_lsn: Le64::new(self.end_lsn.0),
            end: Le32::new(self.end),
            sum: Le32::new(self.sum),
        }
    }
}

impl ExtentBytes {
    pub(crate) fn decode_extent(&self) -> Extent {
        Extent {
            generation: Generation(self.generation.get()),
            epoch: Epoch(self.epoch.get()),
            incarnation: self.incarnation.get(),
            first_lsn: Lsn(self.first_lsn.get()),
            end_lsn: Lsn(self.end_lsn.get()),
            end: self.end.get(),
            sum: self.sum.get(),
        }
    }
}

impl CatalogueRefBytes {
    /// Decodes the reference. Returns `Some(None)` if it is unset, and `None` if it is invalid.
    fn decode_catalogue_ref(&self) -> Option<Option<CatalogueRef>> {
        let slot = match self.slot.get() {
            0 => return Some(None),
            slot @ 1..=4 => u8::try_from(slot - 1).expect("below 4"),
            _ => return None,
        };
        Some(Some(CatalogueRef {
            slot,
            bytes: self.bytes.get(),
            number: self.number.get(),
            sums: Sums {
                crc32: self.crc32.get(),
                crc32c: self.crc32c.get(),
            },
        }))
    }
}

fn catalogue_bytes(reference: Option<CatalogueRef>) -> CatalogueRefBytes {
    reference.map_or_else(CatalogueRefBytes::zeroed, |reference| CatalogueRefBytes {
        number: Le64::new(reference.number),
        bytes: Le32::new(reference.bytes),
        slot: Le32::new(u32::from(reference.slot) + 1),
        crc32: Le32::new(reference.sums.crc32),
        crc32c: Le32::new(reference.sums.crc32c),
    })
}

fn length_as_le16(length: usize) -> Le16 {
    Le16::new(u16::try_from(to_u32(length)).expect("bounded below 64 KiB"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Superblock {
        let extent = Extent {
            generation: Generation(4),
            epoch: Epoch(2),
            incarnation: 3,
            first_lsn: Lsn(1),
            end_lsn: Lsn(9),
            end: 500,
            sum: 77,
        };
        Superblock {
            id: LogId([8; 16]),
            format: Format::for_region(4 << 20, 4096).unwrap(),
            cluster: Cluster {
                name: "alpha".into(),
                times: vec![1, 2, 3],
            },
            number: 12,
            epoch: Epoch(3),
            owner: Owner { node: 5, key: 0xa7 },
            incarnation: 99,
            start: Generation(7),
            start_lsn: Lsn(9),
            avoid: RingSet(0b101),
            freed: RingSet(0b1000),
            objects: 4,
            durable: Lsn(12),
            sealed: vec![extent; 2],
            catalogues: [
                Some(CatalogueRef {
                    slot: 1,
                    bytes: 100,
                    number: 4,
                    sums: Sums {
                        crc32: 1,
                        crc32c: 2,
                    },
                }),
                None,
            ],
            clean: Some(extent),
            parked: true,
            successor: None,
            annex: vec![1, 0, 7],
            term_details: vec![1],
            epoch_floor: Epoch(6),
            inactive: Some(Inactive::Retired { to: LogId([9; 16]) }),
        }
    }

    #[test]
    fn superblock_round_trips_only_at_its_own_offset() {
        let bytes = example().emit(4096, Guards::ALL_ON);
        assert_eq!(
            Superblock::parse(&bytes, 4096, Guards::ALL_ON),
            ParsedSuperblock::Valid(Box::new(example()))
        );
        assert_eq!(
            Superblock::parse(&bytes, 8192, Guards::ALL_ON),
            ParsedSuperblock::Damaged
        );
        assert_eq!(
            Superblock::parse(&[0; SUPERBLOCK_BYTES], 0, Guards::ALL_ON),
            ParsedSuperblock::Absent
        );
        assert_eq!(
            Superblock::parse(&bytes[..100], 4096, Guards::ALL_ON),
            ParsedSuperblock::Absent
        );
    }

    #[test]
    fn successor_is_stored_in_place_of_the_parked_flag() {
        let named = Superblock {
            successor: NonZeroU8::new(200),
            ..example()
        };
        let bytes = named.emit(0, Guards::ALL_ON);
        assert_eq!(bytes[94..96], [1, 200]);
        assert_eq!(
            Superblock::parse(&bytes, 0, Guards::ALL_ON),
            ParsedSuperblock::Valid(Box::new(named))
        );
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        let bytes = example().emit(0, Guards::ALL_ON);
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let expected = if bit / 8 < 8 {
                ParsedSuperblock::Overwritten
            } else {
                ParsedSuperblock::Damaged
            };
            assert_eq!(
                Superblock::parse(&bad, 0, Guards::ALL_ON),
                expected,
                "bit {bit}"
            );
        }
    }
}
