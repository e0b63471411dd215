//! Applies the rule for an owner that cannot write to a set of disks. Writes fail if the disks that
//! accept them are no majority.

use super::super::context::{Context, Intent};
use super::super::io::ArbiterOrder;
use super::MultiDisk;
use super::disk::{Disk, Log};
use super::log_choice::is_quorum;
use crate::views::DiskSet;

impl MultiDisk {
    fn deciding_set(&self) -> &DiskSet {
        self.term
            .as_ref()
            .map_or(&self.known.set, |term| &term.voters)
    }

    fn holds_majority_of(&self, cx: &Context<'_>, counts: impl Fn(&Disk) -> bool) -> bool {
        let counts = |disk: &Disk| disk.hold().is_some() && counts(disk);
        is_quorum(cx, self.deciding_set(), |wwid: &str| {
            self.disk(wwid).is_some_and(counts)
        })
    }

    pub(super) fn test_writes(&mut self, cx: &mut Context<'_>) {
        for disk in &mut self.disks {
            if disk.hold().is_some() && disk.has_whole_log() {
                disk.write_test.poll(cx, disk.slot, disk.ticket);
            }
        }
    }

    pub(super) fn on_test_passed(&mut self, cx: &mut Context<'_>, index: usize) {
        self.disks[index].write_test.on_passed();
        self.disks[index].report_problem(cx, None);
        if self.holds_majority_of(cx, |disk| disk.write_test.has_passed()) {
            cx.node.on_write_test_passed(cx.now);
        }
    }

    pub(super) fn on_write_failed(&mut self, cx: &mut Context<'_>, index: usize, why: &str) {
        self.disks[index].write_test.on_failed();
        let works = |disk: &Disk| !disk.write_test.has_failed();
        if self.holds_majority_of(cx, |_| true) && !self.holds_majority_of(cx, works) {
            let failing = self.disks.iter().filter(|disk| !works(disk));
            let names = failing.map(|disk| disk.place.short_name().to_owned());
            cx.node.on_write_failed(cx.now, names.collect(), why);
        }
    }

    /// Stops defending the disks if the node gives way. They stay reserved, so that a successor has
    /// to challenge and abort this node's writes.
    pub(super) fn give_way(&mut self, cx: &mut Context<'_>) {
        let proof = self.quorum_proof(cx, self.deciding_set());
        if !cx.node.give_way_if_due(cx.now, proof) {
            return;
        }
        self.clear_term(cx);
        for disk in self.disks.iter_mut().filter(|disk| disk.hold().is_some()) {
            disk.end_hold(cx);
            disk.intent = Intent::Nothing;
            cx.send_arbiter_order(disk.slot, ArbiterOrder::Park);
        }
    }

    /// Returns the voters if this node may begin a term although it has claimed too few logs. Every
    /// change of the set is logged on a majority of the old one, so one of these logs would show it.
    pub(super) fn voters_of_unclaimed_logs(&self, cx: &Context<'_>) -> Option<DiskSet> {
        let cluster = &cx.node.views().cluster;
        let set = cluster.disks.as_ref();
        let set = set.filter(|_| self.term.is_none() && cluster.disk_since >= self.since)?;
        let confirms = |wwid: &str| {
            let log = self.disk(wwid).and_then(|disk| {
                let claimed = disk.seen.as_ref().filter(|_| disk.log == Log::Read);
                claimed.map(|log| &log.database).or(disk.unclaimed.as_ref())
            });
            log.is_some_and(|log| cx.node.may_own_unclaimed(log))
        };
        is_quorum(cx, set, confirms).then(|| set.clone())
    }
}
