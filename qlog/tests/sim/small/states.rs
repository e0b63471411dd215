//! The states in which a crash may leave unflushed writes.
//!
//! Each written sector either survives or does not. A missing sector may keep its old content, hold
//! garbage, or be unreadable. A sector that the write does not change is the same either way.
//!
//! A superblock copy has 64 sectors but only three distinguishable outcomes: absent, complete and
//! partial. A partial copy is never valid, because its checksums cover every byte. A copy that
//! lacks its first sector looks like any other partial copy, or like an absent copy.

use crate::sim::overlay::{Layer, Patch, SECTOR};
use crate::sim::rng::Rng;
use std::ops::Range;
use std::sync::Arc;

/// Maximum number of states explored per crash point. Larger sets are sampled at random, but the
/// sample always includes the two extremes: all writes lost and all writes kept.
pub(super) const MAX_STATES: usize = 4096;

/// The result of reading a sector whose write was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LostSectorRead {
    AsBefore,
    Garbage,
    Unreadable,
}

/// A part of a write. A single choice decides the outcome of the whole part.
struct WritePart {
    /// The sectors that this unit changes.
    sectors: Vec<Patch>,
    /// Each sector's contribution to the disk's digest.
    digests: Vec<u64>,
    /// The surviving sectors for each alternative.
    alternatives: Vec<Range<usize>>,
}

/// All states of one crash point.
pub(super) struct States {
    /// The disk with everything that was flushed.
    pub(super) durable: Arc<Vec<u8>>,
    /// Digest of the difference between `durable` and the base image.
    digest: u64,
    units: Vec<WritePart>,
    /// Total number of states.
    pub(super) total: usize,
}

impl States {
    /// Builds the states for the `pending` writes. `is_superblock` classifies a write by its
    /// offset.
    pub(super) fn of(
        base: &[u8],
        durable: &[Patch],
        pending: &[Patch],
        is_superblock: impl Fn(usize) -> bool,
    ) -> Self {
        let mut image = base.to_vec();
        let mut digest = 0_u64;
        for patch in durable {
            for sector in changed_sectors(&image, patch) {
                digest = digest.wrapping_add(digest_delta(&image, &sector));
            }
            image[patch.offset..][..patch.bytes.len()].copy_from_slice(&patch.bytes);
        }
        let unit = |sectors: Vec<Patch>, alternatives| WritePart {
            digests: sectors.iter().map(|it| digest_delta(&image, it)).collect(),
            sectors,
            alternatives,
        };
        let mut units = Vec::new();
        for write in pending {
            let sectors = changed_sectors(&image, write);
            if is_superblock(write.offset) && sectors.len() > 1 {
                let count = sectors.len();
                let alternatives = vec![0..0, 0..count, 0..count / 2];
                units.push(unit(sectors, alternatives));
            } else {
                let each = sectors.into_iter();
                units.extend(each.map(|sector| unit(vec![sector], vec![0..0, 0..1])));
            }
        }
        let all = units.iter().try_fold(1_usize, |all, unit| {
            all.checked_mul(unit.alternatives.len())
        });
        Self {
            durable: Arc::new(image),
            digest,
            units,
            total: all.unwrap_or(usize::MAX),
        }
    }

    /// Selects the states to explore.
    pub(super) fn select_states(&self, rng: &mut Rng) -> Vec<Vec<usize>> {
        let radix: Vec<usize> = self.units.iter().map(|it| it.alternatives.len()).collect();
        if self.total <= MAX_STATES {
            let one = |mut number: usize| {
                radix
                    .iter()
                    .map(|radix| {
                        let digit = number % radix;
                        number /= radix;
                        digit
                    })
                    .collect()
            };
            return (0..self.total).map(one).collect();
        }
        let mut chosen = vec![vec![0; radix.len()], vec![1; radix.len()]];
        chosen
            .extend((2..MAX_STATES).map(|_| radix.iter().map(|radix| rng.below(*radix)).collect()));
        chosen
    }

    /// Returns the changes on top of `durable` that make up the crash state `choice`. The surviving
    /// writes are unflushed, as if a killed process had left them in the disk's cache.
    pub(super) fn layer(&self, choice: &[usize], missing: LostSectorRead) -> Layer {
        let mut layer = Layer::default();
        for (unit, choice) in self.units.iter().zip(choice) {
            let surviving = unit.alternatives[*choice].clone();
            layer
                .patches
                .extend(self.merge_sectors(&unit.sectors[surviving.clone()]));
            for (index, sector) in unit.sectors.iter().enumerate() {
                if surviving.contains(&index) {
                    continue;
                }
                match missing {
                    LostSectorRead::AsBefore => {}
                    LostSectorRead::Garbage => layer.patches.push(Patch {
                        offset: sector.offset,
                        bytes: sector.bytes.iter().map(|byte| byte ^ 0xa5).collect(),
                    }),
                    LostSectorRead::Unreadable => {
                        layer.broken.insert(sector.offset / SECTOR);
                    }
                }
            }
        }
        layer
    }

    /// Returns a digest that identifies the disk's contents among all states with the same base
    /// image.
    pub(super) fn digest(&self, choice: &[usize]) -> u64 {
        let surviving = self.units.iter().zip(choice);
        let surviving =
            surviving.flat_map(|(unit, choice)| &unit.digests[unit.alternatives[*choice].clone()]);
        surviving.fold(self.digest, |all, one| all.wrapping_add(*one))
    }

    /// Merges the sectors and the gaps between them, so that the next crash also treats them as one
    /// write.
    fn merge_sectors(&self, sectors: &[Patch]) -> Option<Patch> {
        let (first, last) = (sectors.first()?, sectors.last()?);
        if sectors.len() == 1 {
            return Some(first.clone());
        }
        let mut bytes = self.durable[first.offset..last.offset + SECTOR].to_vec();
        for sector in sectors {
            bytes[sector.offset - first.offset..][..SECTOR].copy_from_slice(&sector.bytes);
        }
        Some(Patch {
            offset: first.offset,
            bytes: bytes.into(),
        })
    }

    /// Returns whether all pending writes survive in the state `choice`.
    pub(super) fn is_complete(&self, choice: &[usize]) -> bool {
        choice.iter().all(|choice| *choice == 1)
    }
}

/// Returns the sectors that the write changes.
fn changed_sectors(before: &[u8], write: &Patch) -> Vec<Patch> {
    let before = &before[write.offset..][..write.bytes.len()];
    let sectors = write.bytes.chunks(SECTOR).zip(before.chunks(SECTOR));
    let changed = sectors.enumerate().filter(|(_, (new, old))| new != old);
    changed
        .map(|(index, (new, _))| Patch {
            offset: write.offset + index * SECTOR,
            bytes: new.into(),
        })
        .collect()
}

/// Returns the amount by which this sector changes the disk's digest. Sector digests are summed, so
/// the order of writes does not matter.
fn digest_delta(before: &[u8], sector: &Patch) -> u64 {
    let old = &before[sector.offset..][..sector.bytes.len()];
    digest_at(sector.offset, &sector.bytes).wrapping_sub(digest_at(sector.offset, old))
}

fn digest_at(offset: usize, bytes: &[u8]) -> u64 {
    let words = bytes.as_chunks::<8>().0.iter();
    let words = words.map(|word| u64::from_le_bytes(*word));
    words.fold(offset as u64, |digest, word| {
        Rng::new(digest ^ word).next().rotate_left(23)
    })
}
