//! The history of a copy: the identity of its data, the primary starts that it has seen, and its
//! end position.
//!
//! Each time a primary starts, that start gets a random name. Two starts can write different data
//! at the same position. Positions in two copies are therefore comparable only if they belong to
//! the same start.

use crate::views::marks::{Mark, parse_hex_numbers};
use std::fmt;
use std::str::FromStr;

/// Maximum number of starts in a lineage.
const STARTS_MAX: usize = 32;

/// The history of one copy.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Lineage {
    /// Distinguishes this data from unrelated data.
    pub identity: u64,
    /// The name of each primary start and the position at which it began to write, oldest first. A
    /// standby may list starts that it has not reached yet.
    pub starts: Vec<(u64, u64)>,
    /// The end position of the copy's data.
    pub position: u64,
}

/// Why a copy does not contain a mark.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MissingMarkReason {
    /// The copy has a different identity.
    OtherData,
    /// The copy's history does not include the primary start that the mark refers to.
    OtherHistory,
    /// The copy ends before the marked position.
    RolledBack,
}

/// Formats the rest of a sentence that begins with "the copy".
impl fmt::Display for MissingMarkReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OtherData => "holds a different data set from the one the group last used",
            Self::OtherHistory => "predates the group's last start, or has diverged",
            Self::RolledBack => "was rolled back to an earlier state",
        })
    }
}

impl Lineage {
    /// The ID of an unknown primary start. It matches no start, not even another unknown start.
    pub const UNKNOWN: u64 = 0;
    /// The primary start ID for all data that was written before starts had IDs.
    pub const FIRST: u64 = 1;

    /// Creates a lineage. An empty `starts` means that the data was written before primary starts
    /// had IDs.
    #[must_use]
    pub fn new(identity: u64, mut starts: Vec<(u64, u64)>, position: u64) -> Self {
        if starts.is_empty() {
            starts.push((Self::FIRST, 0));
        }
        Self {
            identity,
            starts,
            position,
        }
    }

    /// Records a new start at the end of the data. Old starts may be dropped from the list, except
    /// for the start that `kept` refers to.
    pub fn begin(&mut self, name: u64, kept: Option<&Mark>) {
        let end = self.position;
        self.starts.retain(|(_, began)| *began <= end);
        self.starts.push((name, end));
        while self.starts.len() > STARTS_MAX {
            if kept.is_some_and(|mark| mark.start == self.starts[0].0) {
                // Keep the second entry's position, because it records where the first entry ends.
                self.starts[1].0 = Self::UNKNOWN;
                self.starts.remove(2);
            } else {
                self.starts.remove(0);
            }
        }
    }

    /// Returns the position at which the next start began, or `None` if `start` is not listed.
    fn end_of(&self, start: u64) -> Option<u64> {
        let mut from = self.starts.iter().skip_while(|(name, _)| *name != start);
        from.next().filter(|_| start != Self::UNKNOWN)?;
        Some(from.next().map_or(u64::MAX, |(_, began)| *began))
    }

    /// Returns the position that the copy reached during `start`, or `None` if that start is not in
    /// its history.
    #[must_use]
    pub fn reach(&self, start: u64) -> Option<u64> {
        Some(self.end_of(start)?.min(self.position))
    }

    /// Returns why the copy does not contain `mark`, or `None` if it does.
    #[must_use]
    pub fn lacks(&self, mark: &Mark) -> Option<MissingMarkReason> {
        match self.reach(mark.start) {
            _ if self.identity != mark.identity => Some(MissingMarkReason::OtherData),
            None => Some(MissingMarkReason::OtherHistory),
            Some(reach) => (reach < mark.position).then_some(MissingMarkReason::RolledBack),
        }
    }

    /// Returns the position up to which this copy and `primary` are known to be identical.
    #[must_use]
    pub fn shared_with(&self, primary: &Self) -> Option<u64> {
        let shared = |(name, _): &(u64, u64)| Some(self.reach(*name)?.min(primary.end_of(*name)?));
        let shared = self.starts.iter().filter_map(shared).max();
        shared.filter(|_| self.identity == primary.identity)
    }

    /// Returns whether the copy can become a standby of `primary` without discarding data.
    #[must_use]
    pub fn is_prefix_of(&self, primary: &Self) -> bool {
        self.shared_with(primary) == Some(self.position)
    }

    /// Returns the history mark for `position` within the most recent primary start.
    #[must_use]
    pub fn mark(&self, position: u64) -> Mark {
        Mark {
            identity: self.identity,
            start: self.starts.last().map_or(Self::FIRST, |(name, _)| *name),
            position,
        }
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}/{:x}", self.identity, self.position)?;
        let mut starts = self.starts.iter();
        starts.try_for_each(|(name, began)| write!(f, " {name:x}/{began:x}"))
    }
}

impl FromStr for Lineage {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split(' ');
        let [identity, position] = parse_hex_numbers(words.next().unwrap_or_default())?;
        let starts = words.take(4 * STARTS_MAX);
        let starts = starts.map(|word| parse_hex_numbers::<2>(word).map(Into::into));
        let starts: Vec<(u64, u64)> = starts.collect::<Result<_, _>>()?;
        if !starts.is_sorted_by_key(|(_, began)| *began) || starts.len() > 2 * STARTS_MAX {
            return Err("has too many starts, or has them in the wrong order".into());
        }
        Ok(Self::new(identity, starts, position))
    }
}

#[cfg(test)]
mod tests {
    use super::{Lineage, MissingMarkReason, STARTS_MAX};

    fn parse_lineage(text: &str) -> Lineage {
        text.parse().unwrap()
    }

    #[test]
    fn copy_is_a_prefix_only_up_to_the_next_start_of_the_primary() {
        let primary = parse_lineage("7/90 a/0 b/50");
        for (copy, shared, is_beginning) in [
            ("7/50 a/0", Some(0x50), true),
            ("7/51 a/0", Some(0x50), false),
            ("7/60 a/0 b/50", Some(0x60), true),
            ("7/60 a/0 c/50", Some(0x50), false),
            ("7/40 a/0 c/50", Some(0x40), true),
            ("7/60 a/0 0/20", Some(0x20), false),
            ("7/10 d/0", None, false),
            ("8/10 a/0", None, false),
        ] {
            assert_eq!(parse_lineage(copy).to_string(), copy);
            assert_eq!(parse_lineage(copy).shared_with(&primary), shared, "{copy}");
            assert_eq!(
                parse_lineage(copy).is_prefix_of(&primary),
                is_beginning,
                "{copy}"
            );
        }
    }

    #[test]
    fn mark_checks_identity_start_and_position() {
        let mark = parse_lineage("7/90 a/0 b/50").mark(0x60);
        for (copy, lack) in [
            ("7/60 a/0 b/50", None),
            ("8/60 a/0 b/50", Some(MissingMarkReason::OtherData)),
            ("7/99 a/0 c/50", Some(MissingMarkReason::OtherHistory)),
            ("7/5f a/0 b/50", Some(MissingMarkReason::RolledBack)),
            ("7/99 a/0 b/50 0/55", Some(MissingMarkReason::RolledBack)),
        ] {
            assert_eq!(parse_lineage(copy).lacks(&mark), lack, "{copy}");
        }
    }

    #[test]
    fn repeated_failed_starts_do_not_evict_the_marked_start() {
        let mut lineage = parse_lineage("7/60 a/0 b/50");
        let mark = lineage.mark(0x60);
        for name in 100..200 {
            lineage.begin(name, Some(&mark));
            lineage.position += 1;
        }
        assert_eq!(lineage.starts.len(), STARTS_MAX);
        assert_eq!(lineage.lacks(&mark), None);
        assert!(!parse_lineage("7/61 a/0 b/50").is_prefix_of(&lineage));
        assert!(!parse_lineage("7/70 a/0 b/50 64/60").is_prefix_of(&lineage));
    }

    #[test]
    fn malformed_texts_are_errors() {
        for text in ["", "7", "7/1/2", "7/1 a", "7/1 a/5 b/4", "x/y"] {
            assert!(text.parse::<Lineage>().is_err(), "{text}");
        }
    }
}
