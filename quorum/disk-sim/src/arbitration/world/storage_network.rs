//! Applies the [faults of a storage network](crate::san) to a world, and promises what must survive
//! them.

use super::{Step, World};
use crate::arbitration::checkers::survival::{Promise, longest_plain_pause, recovery_time};
use crate::arbitration::checkers::{Excuse, Property};
use crate::san::{Breakage, Fate, SanFault, Symptom};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::PathId;
use scsi::reservation::Verb;
use std::time::Duration;

impl World {
    /// Counts and traces a fault that lasts for `span`.
    pub(crate) fn record_san_fault(&mut self, fault: SanFault, node: u8, span: Duration) {
        self.counts.count_san_fault(fault.name());
        self.survival.on_fault(self.now + span);
        self.trace_detail(|| format!("!! {fault:?} (n{node})"));
    }

    /// Records that a fault which was counted elsewhere lasts for `span`.
    pub(crate) fn extend_fault(&mut self, span: Duration) {
        self.survival.on_fault(self.now + span);
    }

    /// Returns when the last fault has ended, or will end.
    pub(crate) const fn calm_since(&self) -> Instant {
        self.survival.calm_since()
    }

    pub(super) fn draw_fate(
        &mut self,
        index: usize,
        path: PathId,
        verb: &Verb,
        timeout: Duration,
    ) -> Fate {
        let link = &self.nodes[index].links[usize::from(path.0)];
        let is_broken = !link.works(self.now);
        let fate = (self.array).fate(link, self.now, verb, timeout, &mut self.rng);
        if is_broken && !self.has_working_registration(index) {
            let number = self.nodes[index].number;
            self.checkers.live_owner.on_node_fault(self.now, number);
        }
        fate
    }

    /// Returns whether a path works on which the disk has the key of the node's term.
    fn has_working_registration(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let mut paths = node.links.iter().zip(&node.nexuses);
        paths.any(|(link, nexus)| {
            link.works(self.now)
                && !link.may_be_stuck(self.now)
                && node.key.is_some()
                && self.disk.key_of(*nexus) == node.key
        })
    }

    /// Returns whether a read or a write of a node gets through on this path now.
    pub(super) fn is_reachable(&self, index: usize, path: usize) -> bool {
        let link = &self.nodes[index].links[path];
        self.array.is_reachable(link, self.now)
    }

    /// Breaks one of a node's links. That costs an owner one command, if another path is left.
    pub(crate) fn break_link(&mut self, number: u8, path: u16, how: Breakage, span: Duration) {
        let (index, until) = (self.index_of(number), self.now + span);
        self.nodes[index].links[usize::from(path)].break_until(how, until);
        if self.has_working_registration(index) {
            self.checkers.live_owner.lost_command(self.now, number);
        } else {
            self.checkers.live_owner.on_node_fault(until, number);
        }
    }

    /// Slows the changes of reservations down. The times no longer protect a live owner meanwhile.
    pub(crate) fn slow_changes(&mut self, latency: Duration, span: Duration) {
        self.array.slow_changes_until(latency, self.now + span);
        self.checkers.live_owner.disk_trouble(self.now + span);
    }

    /// Pauses the array. If the manual promises that the service survives, that is checked.
    pub(crate) fn pause_array(&mut self, symptom: Symptom, span: Duration) {
        // A node that starts during a pause does not defer to the holder.
        let is_starting = |step: &Step| matches!(step, Step::Again { .. });
        let was_calm = self.now >= self.calm_since() + self.checkers.live_owner.window()
            && !self.queue.iter().any(is_starting);
        let service = self.running_service();
        self.record_san_fault(SanFault::Pause(symptom, span), 0, span);
        self.array.pause_until(symptom, self.now + span);
        self.checkers.live_owner.disk_trouble(self.now + span);
        let Some(service) = service.filter(|_| was_calm) else {
            return;
        };
        let index = self.index_of(service.0);
        if self.is_promised(index, span) {
            let after = span + recovery_time(&self.nodes[index].config.times);
            self.survival.promise(Promise {
                service,
                due: self.now + after,
                may_lack_guarantor: span > self.longest_plain_pause(index)
                    && self.may_lack_guarantor(index),
                pause: format!("a pause of {span:?} ({symptom:?})"),
            });
            self.schedule(after, Step::PromiseDue);
        }
    }

    fn is_promised(&self, index: usize, span: Duration) -> bool {
        let times = &self.nodes[index].config.times;
        let nodes = self.nodes.iter().filter(|node| node.machine.is_some());
        // `--freeze-for` protects only if every contender has it.
        let limit = nodes.map(|node| node.program.freeze_for).min().flatten();
        span <= self.longest_plain_pause(index)
            || limit.is_some_and(|limit| span + recovery_time(times) < limit)
    }

    fn longest_plain_pause(&self, index: usize) -> Duration {
        let nodes = self.nodes.iter().filter(|node| node.machine.is_some());
        let count = u32::try_from(nodes.count()).unwrap_or(u32::MAX);
        let owner = &self.nodes[index];
        longest_plain_pause(&owner.config.times, count, owner.round_trip)
    }

    pub(super) fn check_promise(&mut self) {
        let Some(promise) = self.survival.take_due(self.now) else {
            return;
        };
        let found = promise.check(self.running_service());
        if found.is_err() && promise.may_lack_guarantor {
            return self.counts.count_excuse(Excuse::UnansweredRegister);
        }
        self.counts.pauses_survived += u64::from(found.is_ok());
        self.checkers.record_if_violated(Property::Progress, found);
    }

    /// Lets two rounds pass in a calm world, and checks that `--freeze-for` protects the service if
    /// that is provably safe.
    pub(crate) fn require_protection(&mut self) {
        let service = self.running_service();
        let Some(index) = service.map(|(number, _)| self.index_of(number)) else {
            return;
        };
        let node = &self.nodes[index];
        if node.program.freeze_for.is_none() || self.may_lack_guarantor(index) {
            return;
        }
        let number = node.number;
        self.run(node.config.times.defend_interval * 2);
        if self.running_service() == service && self.nodes[index].lapse.is_unprotected {
            let what =
                format!("--freeze-for does not protect n{number}, although all its paths work");
            (self.checkers).record_if_violated(Property::Progress, Err(what));
        }
    }

    /// Returns whether, by what the world has seen, no path can show that the owner's key has never
    /// left the disk. This does not ask the machine, whose answer is what is being checked.
    fn may_lack_guarantor(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let is_in_doubt = |path: usize| self.is_register_in_doubt(index, path);
        let paths = 0..node.nexuses.len();
        // The pause may also meet the REGISTER of a path that is joining.
        let lacks_key =
            |path: usize| !node.path_good[path] || self.disk.key_of(node.nexuses[path]) != node.key;
        paths.clone().any(lacks_key)
            || paths.clone().all(is_in_doubt)
            || node.program.path_traits.confuses_sessions && paths.clone().any(is_in_doubt)
    }

    /// Returns whether the node's term has lapsed, and only a path that is down could resume it.
    pub(super) fn waits_for_silent_guarantor(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let (doubtful, guarantors): (Vec<_>, Vec<_>) =
            (0..node.nexuses.len()).partition(|path| self.is_register_in_doubt(index, *path));
        let are_silent = guarantors
            .iter()
            .all(|path| !node.links[*path].works(self.now));
        node.lapse.is_lapsed && !doubtful.is_empty() && are_silent
    }

    fn is_register_in_doubt(&self, index: usize, path: usize) -> bool {
        let node = &self.nodes[index];
        let mut unanswered = node.lapse.unanswered.iter();
        unanswered.any(|(key, on)| Some(*key) == node.key && usize::from(on.0) == path)
    }
}
