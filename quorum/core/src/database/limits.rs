//! How large the database may grow, which depends on the smallest of the cluster's logs.
//!
//! A checkpoint at the limit fills less than a quarter of the log's space for checkpoints. That
//! leaves room for the last two, the next, and a late write of an earlier owner. The log accepts up
//! to a third, because the cluster's own entries, such as assignments, are never refused.

use super::RefusalKind;
use super::{Database, Effect, Refusal, code};
use crate::views::DiskPlace;
use quorum_advice::{Advice, Step, advice};

/// Size in bytes of a new log, unless its disk is smaller or has [`LARGE_DISK_BYTES`].
pub const STANDARD_LOG_BYTES: u64 = 64 << 20;
/// Size in bytes of a new log on a large disk.
pub const LARGE_LOG_BYTES: u64 = 256 << 20;
/// Minimum size in bytes of a disk that gets a large log.
pub const LARGE_DISK_BYTES: u64 = 1 << 30;

/// The database's limit in bytes with standard logs or hosted disks.
const STANDARD_LIMIT: usize = 6 << 20;
/// The database's limit in bytes with large logs.
const LARGE_LIMIT: usize = 48 << 20;

/// The free space in bytes below which the database is reported as nearly full.
const LOW_SPACE_BYTES: usize = 64 << 10;

/// Returns the limit for a log in this byte range. The size of a log that fills its disk is not
/// recorded.
fn limit_of_range(range: Option<(u64, u64)>) -> usize {
    match range.map_or(0, |(from, end)| end.saturating_sub(from)) {
        LARGE_LOG_BYTES.. => LARGE_LIMIT,
        STANDARD_LOG_BYTES.. => STANDARD_LIMIT,
        _ => Database::BYTES_MAX,
    }
}

fn limit_of_disk(disk: &DiskPlace) -> usize {
    if disk.is_hosted() {
        return STANDARD_LIMIT;
    }
    limit_of_range(disk.log_bytes)
}

/// Returns whether the effect changes the quorum disks or the level. A full database must accept
/// that, or its limit could never be raised.
pub(crate) fn may_raise_limit(effect: &Effect) -> bool {
    let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
    crate::views::is_disk_key(key) || key.as_str() == "cluster/level"
}

/// Returns whether the effect records unstored files. A full database must accept that, because it
/// may be the reason.
pub(crate) fn records_unstored_files(effect: &Effect) -> bool {
    let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
    let names = Vec::from_iter(key.names());
    matches!(names[..], ["groups", _, "resources", _, "unstored"])
}

/// Returns whether the effect only removes something, or sets a small value with which an operator
/// stops, drains, holds or fences an existing object. A full database must accept that. Each object
/// has a fixed number of these values, so they fit into the log's reserve.
pub(crate) fn is_operational(database: &Database, effect: &Effect) -> bool {
    let Effect::Set(key, _) = effect else {
        return true;
    };
    match key.names().collect::<Vec<_>>()[..] {
        ["cluster", field] => {
            let holds = ["held_until_ms", "held_since", "held_for_ms"].contains(&field);
            holds || ["stopped", "disk_to", "disk_to_since"].contains(&field)
        }
        [
            "groups",
            name,
            "wanted" | "released" | "hold" | "freed" | "deleting",
        ] => database.views().configured_group(name).is_some(),
        ["nodes", name, field] => {
            let drains = ["paused", "keep", "leaving", "life", "evicted"].contains(&field);
            let fences = ["off", "off_by_hand", "off_confirmed", "off_demand"].contains(&field);
            (drains || fences) && database.views().nodes.contains_key(name)
        }
        _ => false,
    }
}

impl Database {
    /// Returns the size in bytes up to which requests may grow this database.
    #[must_use]
    pub fn bytes_limit(&self) -> usize {
        let cluster = &self.views().cluster;
        let present = match &cluster.disks {
            Some(set) => set.all().into_iter().map(limit_of_disk).min(),
            None => cluster.came_to.as_ref().map(limit_of_disk),
        };
        let present = present.unwrap_or_else(|| limit_of_range(cluster.log_bytes));
        cluster
            .next_disk
            .iter()
            .map(limit_of_disk)
            .fold(present, usize::min)
    }

    /// Returns whether the log on `disk` can hold this database.
    #[must_use]
    pub fn fits_on(&self, disk: &DiskPlace) -> bool {
        self.bytes().min(self.bytes_limit()) <= limit_of_disk(disk)
    }

    /// Checks that the database may grow to `bytes`.
    ///
    /// # Errors
    /// A refusal that names the command which raises the limit.
    pub fn check_room_for(&self, bytes: usize) -> Result<(), Refusal> {
        // The first comparison saves most changes from reading the views.
        if bytes <= Self::BYTES_MAX || bytes <= self.bytes_limit() {
            return Ok(());
        }
        let (limit, cluster) = (self.bytes_limit(), &self.views().cluster);
        let limit_kib = limit / 1024;
        let disks = cluster.disks.iter().flat_map(|set| set.all());
        let remedy = match disks.min_by_key(|disk| limit_of_disk(disk)) {
            _ if limit == LARGE_LIMIT => Advice::default(),
            Some(disk) if !disk.is_hosted() => advice!(
                ", or move each log to a disk of 1 GiB or more: {}",
                Step::replace_quorum_disk(&disk.wwid, "DISK")
            ),
            Some(_) | None => {
                advice!(
                    ", or move the log to a shared disk of 1 GiB or more: {}",
                    Step::move_log_to("DISK")
                )
            }
        };
        Err(Refusal::of_kind(
            RefusalKind::DatabaseFull,
            advice!(
                "the database would exceed {limit_kib} KiB; delete something first{}",
                remedy
            ),
        ))
    }

    /// Returns a warning if the database is so full that even a move or a join may soon be refused.
    #[must_use]
    pub fn low_space_warning(&self) -> Option<String> {
        let refusal = self.check_room_for(self.bytes() + LOW_SPACE_BYTES).err()?;
        Some(format!(
            "changes, moves and joins may be refused because {}",
            refusal.text
        ))
    }

    /// Refuses a change that adds a quorum disk whose log cannot hold the database.
    pub(crate) fn check_new_logs(&self, after: &Self) -> Result<(), Refusal> {
        let limit = after.bytes_limit();
        if self.bytes().min(self.bytes_limit()) <= limit {
            return Ok(());
        }
        Err(Refusal::new(
            code::REFUSED,
            format!(
                "the database has {} KiB, but the new log would hold only {} KiB; delete something \
                 first, or use a shared disk of 1 GiB or more",
                self.bytes().div_ceil(1024),
                limit / 1024
            ),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::super::ReplyCache;
    use super::*;

    #[test]
    fn each_log_has_room_for_four_checkpoints_at_its_limit() {
        let hosted_log_bytes = 63 << 20;
        for (log_bytes, limit) in [
            (hosted_log_bytes, STANDARD_LIMIT),
            (STANDARD_LOG_BYTES, STANDARD_LIMIT),
            (LARGE_LOG_BYTES, LARGE_LIMIT),
        ] {
            let format = qlog::Format::for_region(log_bytes, 4096).unwrap();
            let checkpoint = limit + ReplyCache::BYTES_MAX;
            assert!(4 * checkpoint < (format.chunks * format.chunk_bytes) as usize);
            let largest = format.layout().unwrap().max_large_checkpoint_bytes() as usize;
            assert!((checkpoint + (3 << 20)..=Database::SNAPSHOT_BYTES_MAX).contains(&largest));
        }
    }
}
