//! Tracks each node's ownership events and proofs of disk ownership, and reports them to the
//! checkers for owners and writes.

use super::{TimelineDetail, World};
use crate::arbitration::checkers::{Excuse, Property};
use crate::arbitration::disk::Nexus;
use crate::arbitration::node::Belief;
use crate::arbitration::words::{event_word, stopped_word};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Arbitration, Event, Mode, Stopped};
use quorum_protocol::tenancy::Input;
use scsi::reservation::Key;

impl World {
    pub(super) fn record_event(&mut self, index: usize, event: &Event) {
        self.note_path(index, event);
        if self.trace_level >= TimelineDetail::Events && !matches!(event, Event::Defended { .. }) {
            let number = self.nodes[index].number;
            self.append_to_timeline(&format!("n{number} {}", event_word(event)));
        }
        match event {
            Event::Barrier(kind) => {
                self.nodes[index].weak_barrier = Self::is_weak_barrier(*kind);
            }
            // A clock that stops while the node waits for the disk only lengthens the wait, which
            // is harmless.
            Event::Waiting { .. } => self.nodes[index].clock_stopped_in_term = false,
            Event::Held { key, .. } => {
                self.on_disk_held(index, *key);
                self.send_to_tenancy(index, Input::Held);
            }
            Event::Owner { key } => {
                self.checkers.stop_marks.on_settled(*key);
                self.on_became_owner(index);
                self.maybe_plan_hand_over(index);
                self.send_to_tenancy(index, Input::Owner);
            }
            Event::Retaken { key } => {
                let node = &mut self.nodes[index];
                node.key = Some(*key);
                self.check_unreserved_time();
                self.send_to_tenancy(index, Input::Retaken);
            }
            Event::Defended { proved_at } => {
                let proved_at = *proved_at;
                self.send_to_tenancy(index, Input::Defended { proved_at });
            }
            Event::Removed { .. } => self.counts.defences += 1,
            Event::Crowded { .. } => {
                let number = self.nodes[index].number;
                self.checkers.live_owner.on_node_fault(self.now, number);
            }
            Event::Stopped(stopped) => {
                self.watch_end(index, stopped);
                self.on_stopped(index, stopped);
                let at = self.nodes[index].clock.to_local_time(self.now);
                let why = stopped.clone();
                self.send_to_tenancy(index, Input::Stopped { at, why });
                // In other worlds the process lingers, and its adversary replaces it.
                if self.is_san {
                    self.send_to_tenancy(index, Input::ArbiterOver);
                }
            }
            _ => {}
        }
        self.report_to_retime(index, event);
    }

    /// Tracks the paths on which a node may write.
    fn note_path(&mut self, index: usize, event: &Event) {
        let node = &mut self.nodes[index];
        let (path, usable) = match event {
            Event::Registered { path, key } => {
                // A new key starts a new attempt, in which every path must register again.
                if node.registered_as.replace(*key) != Some(*key) {
                    node.path_good.fill(false);
                }
                (path, true)
            }
            Event::Path { path, usable } => (path, *usable),
            _ => return,
        };
        if let Some(good) = node.path_good.get_mut(usize::from(path.0)) {
            *good = usable;
        }
    }

    pub(super) fn on_ownership_proved(&mut self, index: usize, until: Instant) {
        let now = self.now;
        let node = &mut self.nodes[index];
        assert!(until > node.proved_until, "proof only ever moves on");
        node.proved_until = until;
        if node.proof_is_fresh() {
            node.clock_resumed_at = None;
        }
        let fresh = self.has_trusted_clock(index);
        let node = &self.nodes[index];
        let sent_at = node
            .clock
            .to_world_time(until - node.config.times.self_stop);
        if node.proof_is_fresh() {
            self.checkers.earlier_owners.proved(node.number, sent_at);
        }
        let revived = node.clock_resumed_at.is_none()
            && node.belief != Belief::Nothing
            && sent_at > self.held_at;
        if revived && node.term < self.checkers.deposed_writes.term() {
            self.on_owner_revived(index);
        }
        let node = &self.nodes[index];
        if node.belief == Belief::Owner {
            let (number, until) = (node.number, node.acts_until());
            let found = self.checkers.one_owner.proved(now, number, until, fresh);
            self.record_one_owner(number, found);
        }
    }

    /// Returns whether a node's deadlines can be trusted. After a node's clock has stopped, they
    /// are trusted again only after a new proof of disk ownership. They stay untrusted for the rest
    /// of the term if the node may have regained an unreserved disk. That is possible under SCSI-2,
    /// or once a later term has begun.
    pub(super) fn has_trusted_clock(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let over = node.term < self.checkers.deposed_writes.term();
        let doubtful = over || node.config.mode == Mode::Spc2;
        node.proof_is_fresh() && !(node.clock_stopped_in_term && doubtful)
    }

    /// Handles an old owner that has proved ownership again with a round sent after another node
    /// received `Held`. Under SCSI-2, this can happen if the old owner is the first to reserve
    /// after a reset. In persistent mode, it requires an open disk and a stopped clock.
    pub(super) fn on_owner_revived(&mut self, index: usize) {
        let node = &self.nodes[index];
        let (number, term) = (node.number, node.term);
        let may_be =
            node.config.mode == Mode::Spc2 || node.clock_stopped_in_term && self.opened_since_held;
        if may_be {
            if self.checkers.deposed_writes.on_deposed_owner_reserved(term) {
                self.counts.revived += 1;
                self.counts.count_excuse(Excuse::Revived);
            }
            self.checkers.live_owner.disk_trouble(self.now);
        } else {
            let found = Err(format!(
                "n{number} proves its term {term} after a later one began"
            ));
            self.record_unless_hostile(Property::DeposedWrites, found);
        }
    }

    fn on_disk_held(&mut self, index: usize, key: Option<Key>) {
        let now = self.now;
        let node = &mut self.nodes[index];
        node.belief = Belief::Held;
        node.key = key;
        node.next_write = now;
        let fresh = node.proof_is_fresh();
        // Under SCSI-2, the node may already have lost the disk by the time it learns that it has
        // won.
        node.clock_stopped_in_term =
            !fresh || node.clock_stopped_in_term && node.config.mode == Mode::Spc2;
        if !fresh && node.clock_stopped_at <= self.held_at {
            // The node's `Held` event is stale: another node has held the disk since this node's
            // clock stopped.
            node.term = 0;
            self.counts.count_excuse(Excuse::LateWin);
            return;
        }
        self.detect_revived_owner(index);
        if self.mode() == Mode::Persistent {
            self.check_succession(index);
        }
        let node = &mut self.nodes[index];
        // An unnoticed reset may have cleared the reservation after the barrier aborted old writes.
        let reserved_at = if node.blind {
            node.cleared_at
        } else {
            node.reserve_took_effect_at
        };
        self.checkers
            .deposed_writes
            .on_disk_held(!node.weak_barrier, reserved_at);
        node.weak_barrier = false;
        node.term = self.checkers.deposed_writes.term();
        self.counts.terms += 1;
        self.held_at = now;
        self.opened_by_operator &= self.disk.is_open();
        self.opened_since_held = self.disk.is_open();
        let found = self.checkers.acknowledged.read_by_next_owner();
        self.checkers
            .record_if_violated(Property::Acknowledged, found);
        self.check_unreserved_time();
    }

    /// Checks a new owner's estimate of when an earlier owner last proved ownership.
    fn check_succession(&mut self, index: usize) {
        let node = &self.nodes[index];
        let known = node.machine.as_ref().and_then(Arbitration::succession);
        let Some(known) = known else {
            return;
        };
        let until = node.clock.to_world_time(known.earlier_owner_until);
        let found = self
            .checkers
            .earlier_owners
            .check_no_proof_after(node.number, until);
        self.record_unless_hostile(Property::EarlierOwners, found);
    }

    fn on_became_owner(&mut self, index: usize) {
        // Under SCSI-2, a reset may let an earlier owner back in at any time until this node
        // becomes `Owner`.
        if self.mode() == Mode::Spc2 {
            self.check_succession(index);
        }
        let node = &mut self.nodes[index];
        node.belief = Belief::Owner;
        let number = node.number;
        self.counts.owners += 1;
        if self.last_owner.replace(number) != Some(number) {
            self.counts.changes += 1;
        }
    }

    fn on_stopped(&mut self, index: usize, stopped: &Stopped) {
        let now = self.now;
        let node = &mut self.nodes[index];
        let number = node.number;
        let was_owner = node.belief != Belief::Nothing;
        node.belief = Belief::Nothing;
        let stop_time = node.config.times.stop_time;
        let proof_ends = node.clock.to_world_time(node.proved_until);
        self.checkers
            .one_owner
            .stops(number, now.min(proof_ends) + stop_time);
        let wanted = matches!(stopped, Stopped::Parked | Stopped::Released { .. });
        let by_foreign = matches!(stopped, Stopped::Deposed { .. } | Stopped::SelfStop { .. });
        let protected = self.checkers.live_owner.protected == Some(number);
        if !wanted && (protected || (was_owner && by_foreign)) {
            if !self.is_healthy_now(index) {
                self.checkers.live_owner.on_node_fault(now, number);
            }
            let how = stopped_word(stopped);
            let found = self
                .checkers
                .live_owner
                .check_loss_is_excused(now, number, &how);
            let has_expired = matches!(stopped, Stopped::SelfStop { .. });
            if found.is_err() && has_expired && !protected && self.waits_for_silent_guarantor(index)
            {
                return self.counts.count_excuse(Excuse::UnansweredRegister);
            }
            if found.is_ok() {
                self.counts.count_excuse(if self.is_hostile() {
                    Excuse::HostileDisk
                } else if self.checkers.live_owner.disk_was_troubled(now) {
                    Excuse::DiskInTrouble
                } else {
                    Excuse::OwnerInTrouble
                });
            }
            self.checkers.record_if_violated(Property::LiveOwner, found);
        }
    }

    /// Detects this sequence when a node wins the disk under SCSI-2: the node reserved the disk,
    /// the disk was reset, and then an earlier owner whose clock had stopped reserved the disk
    /// again.
    fn detect_revived_owner(&mut self, winner: usize) {
        if self.mode() != Mode::Spc2 {
            return;
        }
        let revived = (0..self.nodes.len()).find(|index| {
            let node = &self.nodes[*index];
            let believes = node.belief != Belief::Nothing;
            let reserved = |nexus: &Nexus| self.disk.is_reserved_by(*nexus);
            *index != winner && believes && node.nexuses.iter().any(reserved)
        });
        if let Some(index) = revived {
            self.on_owner_revived(index);
        }
    }
}
