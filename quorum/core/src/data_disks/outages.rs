//! Keeps a group on its node after an outage of the whole array.
//!
//! Paths return to the nodes some seconds apart. If a standby is first, a move would discard queued
//! writes that are about to complete, and suspend a ZFS pool.

use super::chores::allows;
use super::{Reach, Record, lost_disk_wait};
use crate::Instant;
use crate::views::{Node, Views};
use std::collections::BTreeMap;

/// Since when another member has reached each disk that this node lacks, by WWID. A node without a
/// lease knows nothing about the others, and starts afresh.
#[derive(Clone, Debug, Default)]
pub struct Outages(BTreeMap<String, Instant>);

impl Outages {
    /// Returns what this node reports for a disk, given its `own` state and the other members. A
    /// loss is overdue only once one of them has reached the disk for half of the group's wait.
    pub fn reach_to_report(
        &mut self,
        now: Instant,
        views: &Views,
        record: &Record,
        own: Reach,
        others: &[&Node],
    ) -> Reach {
        let wwid = &record.disk.wwid;
        let since = self.0.remove(wwid).unwrap_or(now);
        let group = views.groups.get(&record.group);
        let Some(group) = group.filter(|_| own != Reach::Present) else {
            return own;
        };
        let reaches = |node: &&Node| allows(group, node) && record.reach(node) == Reach::Present;
        if !others.iter().any(reaches) {
            return Reach::Lost;
        }
        self.0.insert(wwid.clone(), since);
        if now < since + lost_disk_wait(group) / 2 {
            return Reach::Lost;
        }
        own
    }
}
