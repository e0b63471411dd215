//! Discovers the quorum disks, and decides how far to trust a log that this node has read but not
//! claimed.
//!
//! A node that was offline may know only disks that have since been replaced. The log of a replaced
//! disk lists its successors. The node therefore inspects every disk listed in any log, until no
//! new disk appears.
//!
//! A single disk may have records that were never committed. A replica therefore accepts a log only
//! if a majority of the disks has all of it. The log must also be in the epoch that was last
//! claimed on those disks.

use super::super::context::{Context, Intent};
use super::super::guards::Guard;
use super::super::io::{ArbiterOrder, LogState, Output};
use super::MultiDisk;
use super::disk::{Disk, Log, Presence};
use super::log_choice::{KnownSet, is_quorum};
use crate::database::Database;
use crate::ids::Position;
use crate::membership::{DiskStatusUpdate, Role};
use crate::views::DiskPlace;
use std::time::Duration;

/// Interval between searches for a missing disk.
pub(super) const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

/// Additional pause between searches on a node that is not about to need the disk.
const RELAXED_SEARCH_DELAY: Duration = Duration::from_secs(20);

/// Maximum number of disks that a node tracks, regardless of how many the logs name.
const DISKS_MAX: usize = 32;

impl MultiDisk {
    /// Maintains a slot for each named disk, and for no others.
    pub(super) fn poll_disks(&mut self, cx: &mut Context<'_>) {
        self.sync_from_replica(cx);
        if std::mem::take(&mut self.is_stale) {
            self.update_slots(cx);
        }
        let (now, acts) = (cx.at(), cx.may_act());
        let is_idle = self.intent == Intent::Nothing && self.term.is_none();
        for disk in &mut self.disks {
            disk.is_ours |= acts && self.known.set.place(&disk.place.wwid).is_some();
            if is_search_due(cx, disk) {
                disk.presence = Presence::Searching;
                cx.push(Output::Find(disk.slot, disk.place.clone()));
            }
            if !is_idle && !disk.is_ours && now >= disk.next_inspection_at {
                inspect_log(cx, disk);
            }
        }
        if acts && (is_idle || cx.node.has_started_epoch()) {
            self.forget_logs();
        }
    }

    fn sync_from_replica(&mut self, cx: &Context<'_>) {
        let (views, position) = (cx.node.views(), cx.node.replica().position());
        let Some(set) = &views.cluster.disks else {
            return;
        };
        // While the node has a lease, its replica is current. The disk set in `self.known`, in
        // contrast, may have come from a log with uncommitted records.
        if (views.cluster.disk_since, position) < self.known.rank() && !cx.may_act() {
            return;
        }
        if *set != self.known.set {
            self.is_stale = true;
            self.known.set = set.clone();
        }
        (self.known.since, self.known.position) = (views.cluster.disk_since, position);
        self.since = self.since.max(self.known.since);
    }

    fn update_slots(&mut self, cx: &mut Context<'_>) {
        let of_term = self.term.iter().flat_map(|term| term.voters.voters());
        let logs = self.disks.iter().filter_map(|disk| disk.seen.as_ref());
        let sets = logs.filter_map(|log| log.database.views().cluster.disks.as_ref());
        let of_logs = sets.flat_map(|set| set.voters());
        let named = self
            .known
            .set
            .all()
            .into_iter()
            .chain(of_term)
            .chain(of_logs);
        let named: Vec<DiskPlace> = named.cloned().collect();
        // A disk that was removed and added again may have its log elsewhere.
        let first = |wwid: &str| named.iter().find(|place| place.wwid == wwid);
        let is_named = |disk: &Disk| {
            first(&disk.place.wwid).is_some_and(|place| place.log_bytes == disk.place.log_bytes)
        };
        for disk in self.disks.extract_if(.., |disk| !is_named(disk)) {
            cx.send_arbiter_order(disk.slot, ArbiterOrder::Leave);
        }
        for place in &named {
            if self.disk(&place.wwid).is_none() && self.disks.len() < DISKS_MAX {
                self.disks.push(Disk::new(cx.new_slot(), place.clone()));
            }
        }
        self.disks
            .sort_by(|one, other| one.place.wwid.cmp(&other.place.wwid));
        let present = self.known.set.present.iter();
        let present = present.filter_map(|place| self.disk(&place.wwid));
        let found = present.filter(|disk| disk.is_found());
        let voters: Vec<_> = found.map(|disk| (disk.slot, disk.place.clone())).collect();
        let slots: Vec<_> = voters.iter().map(|(slot, _)| *slot).collect();
        if slots != self.voters {
            self.voters = slots;
            cx.push(Output::Voters(voters));
        }
    }

    /// Discards the cached contents of the logs that this node has not claimed. An owner has
    /// written to those logs since they were read.
    pub(super) fn forget_logs(&mut self) {
        let is_claimed = |disk: &Disk| matches!(disk.log, Log::Read | Log::Written(_));
        for disk in self.disks.iter_mut().filter(|disk| !is_claimed(disk)) {
            self.is_stale |= disk.seen.take().is_some();
        }
    }

    /// Reads the disks' logs without claiming them. Used when no owner is reachable, or when this
    /// node is the owner and its replica differs from the members' replicas.
    pub(super) fn inspect_logs(&mut self, cx: &mut Context<'_>) {
        if self.term.is_none() {
            return self.disks.iter_mut().for_each(|disk| inspect_log(cx, disk));
        }
        if let Some(disk) = self.disks.iter_mut().find(|disk| disk.is_current()) {
            inspect_log(cx, disk);
        }
    }

    pub(super) fn on_log_inspected(
        &mut self,
        cx: &mut Context<'_>,
        index: usize,
        log: Option<LogState>,
    ) {
        let disk = &mut self.disks[index];
        disk.inspecting = false;
        disk.next_inspection_at = cx.at() + cx.times().defend_interval;
        if let Some(log) = log {
            disk.is_ours = true;
            if self.term.is_some() {
                if disk.is_current() && cx.node.has_started_epoch() {
                    cx.node.log_seen(cx.now, *log.database);
                }
                return;
            }
            if disk.log != Log::Read {
                self.record_log(cx, index, log);
            }
        }
        let is_blank = cx.node.replica().position() == Position::START;
        if let Some(log) = self.latest_log(cx, |disk| self.is_committed(cx, disk)) {
            cx.node.log_seen(cx.now, log);
        } else if is_blank
            && self.disks.iter().all(|disk| !disk.inspecting)
            && let Some(log) = self.latest_log(cx, |_| true)
        {
            cx.node.on_unconfirmed_log(cx.now, log);
        }
    }

    /// Records a log's contents, whether or not the log was claimed.
    pub(super) fn record_log(&mut self, cx: &mut Context<'_>, index: usize, log: LogState) {
        let (views, position) = (log.database.views(), log.database.position());
        self.highest = self.highest.max(position.epoch);
        if cx.is_enabled(Guard::EpochIsAboveClaims) {
            self.highest = self.highest.max(log.claimed);
        }
        if views.cluster.disk_since > self.since {
            // The cluster was recovered without this node's knowledge.
            self.since = views.cluster.disk_since;
            self.end_term(
                cx,
                DiskStatusUpdate::Lost,
                "the cluster was recovered elsewhere",
            );
            match KnownSet::from_views(views, position) {
                Some(lead) => self.known = lead,
                None => cx.node.log_seen(cx.now, (*log.database).clone()),
            }
        }
        let is_empty = position == Position::START;
        self.disks[index].empty_at = is_empty.then(|| cx.node.replica().position());
        self.disks[index].seen = Some(log);
        self.is_stale = true;
    }

    /// Returns whether every later owner will have the records that were read from this disk.
    fn is_committed(&self, cx: &Context<'_>, disk: &Disk) -> bool {
        let Some(vote) = self.vote(cx, disk) else {
            return false;
        };
        let has = |wwid: &str| {
            let seen = self.disk(wwid).and_then(|other| other.seen.as_ref());
            seen.is_some_and(|other| {
                let has = other.database.position();
                let epoch = vote.position.epoch;
                has.epoch == epoch && has >= vote.position && other.claimed <= epoch
            })
        };
        vote.set.is_some_and(|set| is_quorum(cx, set, has))
            || !cx.is_enabled(Guard::LooksNeedAMajority)
    }

    /// Returns the latest log of the selected disks, if it is ahead of this node's replica.
    fn latest_log(&self, cx: &Context<'_>, selects: impl Fn(&Disk) -> bool) -> Option<Database> {
        let disks = self.disks.iter().filter(|disk| selects(disk));
        let votes = disks.filter_map(|disk| Some((self.vote(cx, disk)?.position, disk)));
        let (_, disk) = votes
            .filter(|(position, _)| *position > cx.node.replica().position())
            .max_by_key(|(position, disk)| (*position, disk.slot))?;
        Some((*disk.seen.as_ref()?.database).clone())
    }
}

fn is_search_due(cx: &Context<'_>, disk: &Disk) -> bool {
    let (Presence::Missing(retry_at), now) = (&disk.presence, cx.at()) else {
        return false;
    };
    // Without an owner, even a node with `disk=no` reads the logs: its replica may be outdated.
    let is_exempt = !cx.node.uses_disk() && matches!(cx.node.role(now), Role::Member { .. });
    if now < *retry_at || is_exempt {
        return false;
    }
    let may_relax = disk.place.is_hosted() && disk.problem.is_some();
    !may_relax || now >= *retry_at + RELAXED_SEARCH_DELAY || cx.node.may_need_disks_soon(now)
}

fn inspect_log(cx: &mut Context<'_>, disk: &mut Disk) {
    if disk.is_found() && !std::mem::replace(&mut disk.inspecting, true) {
        cx.push(Output::Look(disk.slot));
    }
}
