//! The record of the cluster-wide maintenance hold.
//!
//! `held_until_ms` exists during every hold. If there is also a [`Countdown`], that time of day is
//! only for display.

use super::read::{Broken, Reader};
use super::{Edit, key};
use crate::ids::Position;
use std::time::Duration;

const UNTIL: &str = "held_until_ms";
const SINCE: &str = "held_since";
const LEFT: &str = "held_for_ms";

/// The duration of a hold that was begun at level 6.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Countdown {
    /// The entry that began the hold.
    pub(crate) since: Position,
    /// The time that remained when the record was last written.
    pub(crate) left: Duration,
}

impl Countdown {
    pub(super) fn read(read: &Reader<'_>) -> Result<Option<Self>, Broken> {
        let left = read.timestamp_ms(LEFT)?.map(Duration::from_millis);
        let fields = read.position(SINCE)?.zip(left);
        Ok(fields.map(|(since, left)| Self { since, left }))
    }

    pub(crate) fn write(self, edit: &mut Edit<'_>) {
        let left_ms = i64::try_from(self.left.as_nanos().div_ceil(1_000_000));
        edit.set(key(&["cluster", SINCE]), self.since.to_string());
        edit.set(key(&["cluster", LEFT]), left_ms.unwrap_or(i64::MAX));
    }
}

pub(crate) fn write_end(edit: &mut Edit<'_>, until_ms: u64) {
    let until_ms = i64::try_from(until_ms).unwrap_or(i64::MAX);
    edit.set(key(&["cluster", UNTIL]), until_ms);
}

pub(crate) fn delete_countdown(edit: &mut Edit<'_>) {
    edit.delete(key(&["cluster", SINCE]));
    edit.delete(key(&["cluster", LEFT]));
}

pub(crate) fn delete(edit: &mut Edit<'_>) {
    edit.delete(key(&["cluster", UNTIL]));
    delete_countdown(edit);
}
