//! What a crash may leave of the writes that were not flushed.
//!
//! Each sector of each of them is there or not, and the sectors that are not may be as they were, garbage, or
//! unreadable. A sector whose content the write does not change is the same either way.
//!
//! Of a superblock copy, which is 64 sectors, three cases can be told apart: none of it, all of it, and a part. A part is
//! never whole, for its sums cover every byte; without its first sector it is remains as any other, or nothing, as none of it.

use crate::sim::overlay::{Over, Patch, SECTOR};
use crate::sim::rng::Rng;
use std::ops::Range;
use std::sync::Arc;

/// The most states of one moment that are looked at; of more, so many by chance, and none and all.
pub(super) const MOST: usize = 4096;

/// What of the missing sectors is found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Missing {
    AsBefore,
    Garbage,
    Unreadable,
}

/// A part of a write that is there or not as a whole.
struct Unit {
    /// The sectors that it changes.
    sectors: Vec<Patch>,
    /// What each of them adds to the digest of the disk.
    digests: Vec<u64>,
    /// For each alternative, which of them are there.
    alternatives: Vec<Range<usize>>,
}

/// All states of one moment.
pub(super) struct States {
    /// The disk with everything that was flushed.
    pub(super) durable: Arc<Vec<u8>>,
    /// How that differs from what it was made from.
    digest: u64,
    units: Vec<Unit>,
    /// Of how many.
    pub(super) all: usize,
}

impl States {
    /// `is_superblock` tells by the offset.
    pub(super) fn of(
        base: &[u8],
        durable: &[Patch],
        pending: &[Patch],
        is_superblock: impl Fn(usize) -> bool,
    ) -> Self {
        let mut image = base.to_vec();
        let mut digest = 0_u64;
        for patch in durable {
            for sector in changed(&image, patch) {
                digest = digest.wrapping_add(difference(&image, &sector));
            }
            image[patch.offset..][..patch.bytes.len()].copy_from_slice(&patch.bytes);
        }
        let unit = |sectors: Vec<Patch>, alternatives| Unit {
            digests: sectors.iter().map(|it| difference(&image, it)).collect(),
            sectors,
            alternatives,
        };
        let mut units = Vec::new();
        for write in pending {
            let sectors = changed(&image, write);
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
            all: all.unwrap_or(usize::MAX),
        }
    }

    /// Which states are looked at.
    pub(super) fn chosen(&self, rng: &mut Rng) -> Vec<Vec<usize>> {
        let radix: Vec<usize> = self.units.iter().map(|it| it.alternatives.len()).collect();
        if self.all <= MOST {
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
            return (0..self.all).map(one).collect();
        }
        let mut chosen = vec![vec![0; radix.len()], vec![1; radix.len()]];
        chosen.extend((2..MOST).map(|_| radix.iter().map(|radix| rng.below(*radix)).collect()));
        chosen
    }

    /// What lies over `durable` in that state. What is there of the pending writes is not flushed: a process that was killed
    /// left it in the disk's cache.
    pub(super) fn over(&self, choice: &[usize], missing: Missing) -> Over {
        let mut over = Over::default();
        for (unit, choice) in self.units.iter().zip(choice) {
            let there = unit.alternatives[*choice].clone();
            over.patches
                .extend(self.write_of(&unit.sectors[there.clone()]));
            for (index, sector) in unit.sectors.iter().enumerate() {
                if there.contains(&index) {
                    continue;
                }
                match missing {
                    Missing::AsBefore => {}
                    Missing::Garbage => over.patches.push(Patch {
                        offset: sector.offset,
                        bytes: sector.bytes.iter().map(|byte| byte ^ 0xa5).collect(),
                    }),
                    Missing::Unreadable => {
                        over.broken.insert(sector.offset / SECTOR);
                    }
                }
            }
        }
        over
    }

    /// What the disk holds in that state, of all states that were made from the same disk.
    pub(super) fn digest(&self, choice: &[usize]) -> u64 {
        let there = self.units.iter().zip(choice);
        let there =
            there.flat_map(|(unit, choice)| &unit.digests[unit.alternatives[*choice].clone()]);
        there.fold(self.digest, |all, one| all.wrapping_add(*one))
    }

    /// These sectors as one write, with what lies between them: the next crash takes it for one, too.
    fn write_of(&self, sectors: &[Patch]) -> Option<Patch> {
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

    /// Is all of it there?
    pub(super) fn is_whole(&self, choice: &[usize]) -> bool {
        choice.iter().all(|choice| *choice == 1)
    }
}

/// The sectors that the write changes.
fn changed(before: &[u8], write: &Patch) -> Vec<Patch> {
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

/// What a digest of the whole disk changes by with this sector. Digests of sectors are added up, so the order of writes does
/// not count.
fn difference(before: &[u8], sector: &Patch) -> u64 {
    let old = &before[sector.offset..][..sector.bytes.len()];
    digest_at(sector.offset, &sector.bytes).wrapping_sub(digest_at(sector.offset, old))
}

fn digest_at(offset: usize, bytes: &[u8]) -> u64 {
    let words = bytes.chunks_exact(8);
    let words = words.map(|word| u64::from_le_bytes(word.try_into().expect("8 bytes")));
    words.fold(offset as u64, |digest, word| {
        Rng::new(digest ^ word).next().rotate_left(23)
    })
}
