//! What a superblock adds to the terms in its annex. See `FORMAT.md`, "Details of terms".
//!
//! Version 0.1.5 takes everything behind the annex's terms for the advertised value, and drops an
//! annex of another version. The details therefore have a place of their own, which it zeroes.

use crate::words::{Le32, Le64};
use bytemuck::{Pod, Zeroable, bytes_of, pod_read_unaligned};

const VERSION: u8 = 1;

const IS_RETIME: u8 = 1;
const WAS_PARKED: u8 = 2;
const WAS_SALVAGED: u8 = 4;
const HAS_STATUS: u8 = 8;
const HAS_PAUSES: u8 = 16;

/// Why a term ended. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// The next claim found the log neither closed nor parked.
    Interrupted = 1,
    /// The owner closed or parked the log, and gave no reason.
    Clean = 2,
    /// The owner was asked to stop.
    Stopped = 3,
    /// The owner was asked to hand the disk over.
    HandOver = 4,
    /// The owner's command exited without being asked to.
    Exited = 5,
    /// The owner gave the disk up because of an error, such as a command that did not start.
    Failed = 6,
    /// The leader of an election resigned.
    Resigned = 7,
}

/// The end of a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct End {
    /// Why it ended.
    pub ending: Ending,
    /// The exit status of the owner's command, if it had one.
    pub status: Option<u8>,
    /// When the owner's work stopped, in milliseconds since 1970. After [`Ending::Interrupted`],
    /// when its successor last found the owner alive.
    pub wall_ms: Option<u64>,
}

/// The times at which an owner could not confirm its ownership, and continued afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Pauses {
    /// Their number.
    pub count: u32,
    /// Their total length, in milliseconds.
    pub total_ms: u32,
}

/// The details of one term. The default stands for a term about which nothing more is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Details {
    /// Whether the term only served to change the log's times.
    pub is_retime: bool,
    /// The pauses that it has survived.
    pub pauses: Option<Pauses>,
    /// Its end.
    pub end: Option<End>,
    /// Whether a salvage claimed the epoch after this term.
    pub was_salvaged: bool,
    /// Whether the term left the log parked.
    pub(crate) was_parked: bool,
}

/// Decodes the details of `count` terms. Bytes that are not exactly that count as empty.
pub(super) fn parse(bytes: &[u8], count: usize) -> Vec<Details> {
    match bytes.split_first() {
        Some((&VERSION, rest)) if rest.len() == count * size_of::<DetailsBytes>() => rest
            .as_chunks::<{ size_of::<DetailsBytes>() }>()
            .0
            .iter()
            .map(|bytes| pod_read_unaligned::<DetailsBytes>(bytes).decode())
            .collect(),
        Some(_) | None => vec![Details::default(); count],
    }
}

pub(super) fn emit(all: impl Iterator<Item = Details>) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    for details in all {
        bytes.extend(bytes_of(&DetailsBytes::of(details)));
    }
    bytes
}

#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct DetailsBytes {
    flags: u8,
    ending: u8,
    status: u8,
    pauses: Le32,
    paused_ms: Le32,
    end_wall_ms: Le64,
}

impl DetailsBytes {
    fn of(details: Details) -> Self {
        let (end, pauses) = (details.end, details.pauses.unwrap_or_default());
        let status = end.and_then(|end| end.status);
        let flags = [
            (details.is_retime, IS_RETIME),
            (details.was_parked, WAS_PARKED),
            (details.was_salvaged, WAS_SALVAGED),
            (status.is_some(), HAS_STATUS),
            (details.pauses.is_some(), HAS_PAUSES),
        ];
        Self {
            flags: flags.iter().filter(|it| it.0).map(|it| it.1).sum(),
            ending: end.map_or(0, |end| end.ending as u8),
            status: status.unwrap_or(0),
            pauses: Le32::new(pauses.count),
            paused_ms: Le32::new(pauses.total_ms),
            end_wall_ms: Le64::new(end.and_then(|end| end.wall_ms).unwrap_or(0)),
        }
    }

    fn decode(&self) -> Details {
        use Ending::{Clean, Exited, Failed, HandOver, Interrupted, Resigned, Stopped};
        let has = |flag: u8| self.flags & flag != 0;
        let endings = [
            Interrupted,
            Clean,
            Stopped,
            HandOver,
            Exited,
            Failed,
            Resigned,
        ];
        let ending = endings.into_iter().find(|it| *it as u8 == self.ending);
        Details {
            is_retime: has(IS_RETIME),
            pauses: has(HAS_PAUSES).then(|| Pauses {
                count: self.pauses.get(),
                total_ms: self.paused_ms.get(),
            }),
            end: ending.map(|ending| End {
                ending,
                status: has(HAS_STATUS).then_some(self.status),
                wall_ms: Some(self.end_wall_ms.get()).filter(|ms| *ms != 0),
            }),
            was_salvaged: has(WAS_SALVAGED),
            was_parked: has(WAS_PARKED),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_details_keep_their_meaning_and_broken_ones_are_ignored() {
        let image = b"\x01\x1a\x05\x8b\x02\0\0\0\xb8\x0b\0\0\xe8\x03\0\0\0\0\0\0";
        let details = Details {
            is_retime: false,
            pauses: Some(Pauses {
                count: 2,
                total_ms: 3000,
            }),
            end: Some(End {
                ending: Ending::Exited,
                status: Some(139),
                wall_ms: Some(1000),
            }),
            was_salvaged: false,
            was_parked: true,
        };
        assert_eq!(parse(image, 1), [details]);
        assert_eq!(emit([details].into_iter()), image);
        assert_eq!(parse(image, 2), [Details::default(); 2]);
        assert!((0..image.len()).all(|cut| parse(&image[..cut], 1) == [Details::default()]));
    }
}
