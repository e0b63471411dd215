//! The stored history of one group: its newest entries, and daily totals of the older ones.

use super::{DAY_MS, Entry, Kind, PERIOD_DAYS, Precision, ROOT, Update};
use crate::database::{Database, Value};
use crate::wire;
use minicbor::{Decode, Encode};

/// How long a group must run between two outages to count as having recovered, in milliseconds.
const RECOVERY_MS_MIN: u64 = 5000;

/// The history of one group. Entries are dropped by size and never by date, so a wrong clock cannot
/// erase them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Ledger {
    /// When recording began, in milliseconds since 1970.
    #[n(0)]
    since_ms: Option<u64>,
    /// The totals of dropped entries, in the order of recording.
    #[n(1)]
    days: Vec<Day>,
    #[n(2)]
    entries: Vec<Entry>,
    /// The number of entries that the last transaction added.
    #[n(3)]
    added: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
struct Day {
    /// Days since 1970.
    #[n(0)]
    number: u64,
    #[n(1)]
    down_ms: u64,
    #[n(2)]
    outages: u32,
    #[n(3)]
    moves: u32,
}

/// A group's totals over the reporting period.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Totals {
    /// The length of the period in milliseconds.
    pub period_ms: u64,
    /// The downtime in milliseconds, planned or not.
    pub down_ms: u64,
    /// The number of unplanned outages.
    pub outages: u64,
    /// The number of planned moves.
    pub moves: u64,
}

impl Totals {
    /// Returns the share of the period without an outage, in percent.
    #[must_use]
    pub fn availability(&self) -> f64 {
        100.0 * (1.0 - self.down_ms as f64 / self.period_ms.max(1) as f64)
    }
}

impl Day {
    /// Returns the totals of a single entry.
    fn of(entry: &Entry) -> Self {
        Self {
            number: entry.end_ms() / DAY_MS,
            down_ms: entry.length_ms(),
            outages: (!entry.kind.is_planned()).into(),
            moves: (entry.kind == Kind::Move).into(),
        }
    }
}

impl Ledger {
    /// Maximum encoded size of one ledger in bytes.
    pub(crate) const BYTES_MAX: usize = 8 * 1024;

    /// Reads a group's ledger. A missing or unreadable one is empty.
    #[must_use]
    pub fn of(database: &Database, group: &str) -> Self {
        let value = database.get(&format!("{ROOT}/{group}"));
        value.map(Self::from_value).unwrap_or_default()
    }

    /// Decodes a ledger. An unreadable one is empty.
    #[must_use]
    pub fn from_value(value: &Value) -> Self {
        let Value::Bytes(bytes) = value else {
            return Self::default();
        };
        minicbor::decode(bytes).unwrap_or_default()
    }

    /// Reads a group's ledger in order to change it in a new transaction.
    pub(crate) fn reopen(database: &Database, group: &str) -> Self {
        Self {
            added: 0,
            ..Self::of(database, group)
        }
    }

    /// Returns the retained entries, oldest first.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns since when a group is down whose present outage began at `start_ms`. A program that
    /// exits right after each start is online for moments, and those are no recovery.
    #[must_use]
    pub fn down_since(&self, mut start_ms: u64) -> u64 {
        for entry in self.entries.iter().rev() {
            if entry.kind.is_planned() || entry.end_ms() + RECOVERY_MS_MIN <= start_ms {
                break;
            }
            start_ms = start_ms.min(entry.start_ms);
        }
        start_ms
    }

    /// Returns the entries that the last transaction added.
    #[must_use]
    pub fn added(&self) -> &[Entry] {
        &self.entries[self.entries.len().saturating_sub(self.added)..]
    }

    /// Applies an update.
    pub fn apply(&mut self, update: Update) {
        match update {
            Update::Begin(at_ms) => self.since_ms = self.since_ms.or(Some(at_ms)),
            Update::Outage(entry) => self.append(entry),
            Update::Survived(assignment) => {
                for entry in &mut self.entries {
                    if entry.assignment == assignment && entry.kind == Kind::NodeLost {
                        entry.precision = Precision::AtMost;
                    }
                }
            }
        }
    }

    fn append(&mut self, mut entry: Entry) {
        let identity = |entry: &Entry| (entry.end_ms(), entry.assignment, entry.kind);
        if (self.entries.iter()).any(|known| identity(known) == identity(&entry)) {
            return;
        }
        // A node that was away does not know of the outages that others recorded meanwhile.
        if let Some(last) = self.entries.last()
            && entry.precision == Precision::AtMost
            && last.assignment >= entry.assignment
            && last.end_ms() < entry.end_ms()
        {
            entry.cut_before(last.end_ms());
        }
        self.since_ms.get_or_insert(entry.start_ms);
        self.entries.push(entry);
        self.added = self.added.saturating_add(1);
    }

    /// Returns the outages that all `ledgers` share, since the time from which each is complete.
    #[must_use]
    pub fn intersection(ledgers: &[Self]) -> Self {
        let ledgers = ledgers.iter().filter(|one| one.since_ms.is_some());
        let since_ms = ledgers.clone().filter_map(Self::listed_since).max();
        let shared = ledgers
            .map(|one| one.entries.clone())
            .reduce(|ours, theirs| {
                let pairs = ours
                    .iter()
                    .flat_map(|one| theirs.iter().map(move |other| (one, other)));
                let overlaps = pairs.filter_map(|(one, other)| overlap(one, other));
                // Wrong clocks can make every entry overlap with every other.
                overlaps.take(Self::BYTES_MAX).collect()
            });
        let mut entries = shared.unwrap_or_default();
        entries.retain(|entry| Some(entry.end_ms()) > since_ms);
        Self {
            since_ms,
            entries,
            ..Self::default()
        }
    }

    /// Returns the time from which no entry has been dropped.
    fn listed_since(&self) -> Option<u64> {
        let Some(day) = self.days.last() else {
            return self.since_ms;
        };
        let midnight = day.number.saturating_add(1).saturating_mul(DAY_MS);
        let first = self.entries.first();
        Some(first.map_or(midnight, |first| first.start_ms.min(midnight)))
    }

    /// Encodes the ledger, after folding old entries into daily totals until it fits into
    /// `bytes_max` or has no entries left.
    pub(crate) fn encode_within(&mut self, bytes_max: usize) -> Vec<u8> {
        loop {
            let bytes = wire::to_bytes(self);
            let mut excess = bytes.len().saturating_sub(bytes_max);
            if excess == 0 || self.entries.is_empty() {
                return bytes;
            }
            while excess > 0 && !self.entries.is_empty() {
                let oldest = self.entries.remove(0);
                excess = excess.saturating_sub(wire::to_bytes(&oldest).len());
                self.fold(&oldest);
            }
        }
    }

    /// Spreads an entry's length over its days, and counts it on the last one.
    fn fold(&mut self, entry: &Entry) {
        let whole = Day::of(entry);
        let first = (entry.start_ms / DAY_MS).max(whole.number.saturating_sub(PERIOD_DAYS));
        for number in first..=whole.number {
            let midnight = number * DAY_MS;
            let until = entry.end_ms().min(midnight.saturating_add(DAY_MS));
            let down_ms = until - entry.start_ms.max(midnight);
            let day = self.day_mut(number);
            day.down_ms = day.down_ms.saturating_add(down_ms);
        }
        let last = self.day_mut(whole.number);
        last.outages = last.outages.saturating_add(whole.outages);
        last.moves = last.moves.saturating_add(whole.moves);
    }

    fn day_mut(&mut self, number: u64) -> &mut Day {
        let known = self.days.iter().position(|day| day.number == number);
        let index = known.unwrap_or_else(|| {
            if self.days.len() as u64 > PERIOD_DAYS {
                self.days.remove(0);
            }
            self.days.push(Day {
                number,
                ..Day::default()
            });
            self.days.len() - 1
        });
        &mut self.days[index]
    }

    /// Returns the totals of the 30 days before `now_ms`, or since recording began.
    #[must_use]
    pub fn totals(&self, now_ms: u64) -> Totals {
        let from = now_ms.saturating_sub(PERIOD_DAYS * DAY_MS);
        let since = self.since_ms.unwrap_or(now_ms);
        let days = self.days.iter();
        let days = days.map(|day| (day.number.saturating_mul(DAY_MS), DAY_MS, *day));
        let entries = self.entries.iter();
        let entries = entries.map(|entry| (entry.start_ms, entry.length_ms(), Day::of(entry)));
        let mut totals = Totals::default();
        // Whatever was recorded after something in the period is in it too, whatever its date.
        let mut is_inside = (from..=now_ms).contains(&since);
        for (start, length, part) in days.chain(entries) {
            is_inside |= (from..=now_ms).contains(&start);
            let outside = from.saturating_sub(start);
            let down_ms = if is_inside || outside == 0 {
                part.down_ms
            } else if outside < length {
                let share = u128::from(part.down_ms) * u128::from(length - outside);
                u64::try_from(share / u128::from(length)).unwrap_or(u64::MAX)
            } else {
                continue;
            };
            totals.down_ms = totals.down_ms.saturating_add(down_ms);
            totals.outages += u64::from(part.outages);
            totals.moves += u64::from(part.moves);
        }
        // A beginning in the future was dated by a wrong clock, so the true one is unknown.
        let period_ms = now_ms.abs_diff(since).min(PERIOD_DAYS * DAY_MS);
        totals.period_ms = period_ms.max(totals.down_ms);
        totals
    }
}

/// Returns the period in which two groups were both down, with the cause of the later outage.
fn overlap(one: &Entry, other: &Entry) -> Option<Entry> {
    let (earlier, later) = if one.start_ms <= other.start_ms {
        (one, other)
    } else {
        (other, one)
    };
    if later.start_ms >= earlier.end_ms() {
        return None;
    }
    let mut both = match (earlier.precision, later.precision) {
        // Only the earlier outage limits how soon both can have been down.
        (Precision::AtMost, Precision::AtLeast) => earlier.clone(),
        (Precision::AtMost, _) => Entry {
            precision: Precision::AtMost,
            ..later.clone()
        },
        (Precision::Exact | Precision::AtLeast, _) => later.clone(),
    };
    both.cut_after(earlier.end_ms().min(later.end_ms()));
    Some(both)
}
