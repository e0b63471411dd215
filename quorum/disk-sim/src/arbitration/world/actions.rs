//! External actions on the nodes and the disk: faults, foreign initiators and operator requests.

use super::{DiskOpenSince, Step, TimelineDetail, World};
use crate::arbitration::checkers::Property;
use crate::arbitration::disk::Nexus;
use crate::arbitration::faults::FaultKind;
use crate::arbitration::node::{Belief, TriggeredEvent};
use crate::arbitration::world::tenancies::Tenant;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Input, Mode, ParkedMark, PathId, Request};
use scsi::reservation::{Key, RegisterOptions, Verb};
use std::time::Duration;

/// The nexus from which an operator clears the disk.
const OPERATOR_NEXUS: Nexus = Nexus(800);
/// The first nexus number of the foreign initiators.
const FIRST_FOREIGN_NEXUS: u32 = 900;

impl World {
    // ------------------------------------------------------- process lifecycle

    /// Starts a new process on a node. Its sessions are reinstated first, so that nothing from an
    /// earlier process is still in flight on its nexuses.
    pub fn start(&mut self, number: u8) {
        let index = self.index_of(number);
        let first = self.nodes[index].incarnation == 0;
        self.kill_process(index);
        let nexuses = self.nodes[index].nexuses.clone();
        for nexus in nexuses.into_iter().filter(|_| !first) {
            self.drop_writes_of(nexus);
            let was_open = self.disk.is_open();
            self.disk.log_in_again(nexus);
            self.on_disk_change(was_open);
        }
        self.start_process(index, false);
    }

    /// Starts a process on a node that has none.
    pub(super) fn start_process(&mut self, index: usize, has_old_writes: bool) {
        let node = &mut self.nodes[index];
        node.tenant = Tenant::new(&node.config, &node.program);
        let (node, incarnation) = (node.number, node.incarnation);
        self.schedule(self.rhythm.feed, Step::Feed { node, incarnation });
        self.start_arbiter(index, has_old_writes);
    }

    /// Like `start`, but keeps the sessions until all of the old process's writes have completed.
    pub(crate) fn start_drained(&mut self, number: u8) {
        let index = self.index_of(number);
        self.kill_process(index);
        let nexuses = self.nodes[index].nexuses.clone();
        if nexuses.iter().any(|nexus| self.has_writes_of(*nexus)) {
            self.schedule(
                Duration::from_millis(50),
                Step::StartDrained { node: number },
            );
        } else {
            self.start(number);
        }
    }

    /// Starts a new process on a node, using new nexuses.
    pub(crate) fn start_on_new_nexus(&mut self, number: u8) {
        let index = self.index_of(number);
        self.kill_process(index);
        for path in 0..self.nodes[index].nexuses.len() {
            let nexus = self.new_nexus();
            self.nodes[index].nexuses[path] = nexus;
        }
        self.start(number);
    }

    /// Injects an event that one of the node's commands has triggered.
    pub(super) fn inject_triggered_event(&mut self, number: u8, what: TriggeredEvent) {
        let spared = self.spared == Some(number);
        match what {
            _ if spared || self.healed => {}
            TriggeredEvent::Pause(span) => {
                self.record_fault(FaultKind::PauseRunning, number);
                self.pause_for(number, span);
            }
            TriggeredEvent::Release => self.ask_to_release(number),
            TriggeredEvent::Park => self.ask_to_park(number),
            TriggeredEvent::Reset => {
                self.record_fault(FaultKind::StrangerReset, 0);
                self.reset();
            }
            TriggeredEvent::PowerLoss => {
                self.record_fault(FaultKind::PowerLoss, 0);
                self.lose_power();
            }
            TriggeredEvent::Die => {
                self.record_fault(FaultKind::Death, number);
                self.kill(number);
            }
        }
    }

    /// Replaces a node's queue of triggered events. The events fire in order. Each event fires on
    /// the next command whose name contains the string paired with that event.
    pub(crate) fn set_triggered_events(
        &mut self,
        number: u8,
        triggers: &[(&'static str, TriggeredEvent)],
    ) {
        let index = self.index_of(number);
        self.nodes[index].ambushes = triggers.iter().copied().collect();
    }

    /// Schedules an event, which is skipped if the fault phase has ended by then.
    pub(crate) fn schedule_triggered_event(
        &mut self,
        after: Duration,
        number: u8,
        what: TriggeredEvent,
    ) {
        self.schedule(after, Step::Ambush { node: number, what });
    }

    /// Kills a node's process immediately. Its commands stay in flight.
    pub fn kill(&mut self, number: u8) {
        let index = self.index_of(number);
        self.kill_process(index);
    }

    pub(super) fn kill_process(&mut self, index: usize) {
        let now = self.now;
        let node = &mut self.nodes[index];
        node.die(now);
        node.clock_resumed_at = None;
        let number = node.number;
        if let Some(log) = &mut self.log {
            log.drop_handle(number);
        }
        self.checkers.one_owner.dies(number);
        self.checkers.live_owner.on_node_fault(now, number);
    }

    // --------------------------------------------------------------- the path

    /// Takes a path down or brings it up.
    pub fn path(&mut self, number: u8, path: u16, up: bool) {
        let now = self.now;
        let index = self.index_of(number);
        let Some(was) = self.nodes[index].path_up.get_mut(usize::from(path)) else {
            return;
        };
        let comes = up && !*was;
        *was = up;
        if comes {
            // When the driver reports a path as usable again, it also guarantees that nothing is in
            // flight on that path.
            let nexus = self.nodes[index].nexuses[usize::from(path)];
            self.drop_writes_of(nexus);
        }
        self.checkers.live_owner.on_node_fault(now, number);
        let path = PathId(path);
        let node = &self.nodes[index];
        let shows = node.clock.to_local_time(now);
        let must_reserve = comes
            && node.config.mode == Mode::Spc2
            && node.runs()
            && node.belief != Belief::Nothing
            && !node.tenant.is_leaving()
            && node.outstanding.is_empty()
            && shows < node.proved_until
            && shows.saturating_since(node.fed_at) < node.config.times.self_stop;
        if node.machine.is_some() {
            let changed = Input::PathChanged { path, usable: up };
            self.nodes[index].foreign_inputs.push_back(changed);
            self.run_arbiter(index);
        }
        let node = &self.nodes[index];
        let reserves = node
            .outstanding
            .iter()
            .any(|out| out.verb == Verb::Spc2Reserve);
        if must_reserve && !reserves {
            let what = format!("n{number} has logged in again, and does not reserve first");
            self.record_unless_hostile(Property::Terms, Err(what));
        }
    }

    /// Takes a path down for `span`.
    pub(crate) fn path_down_for(&mut self, number: u8, path: u16, span: Duration) {
        self.path(number, path, false);
        self.schedule(span, Step::PathUp { node: number, path });
    }

    /// Drops and restores a path's session on the same nexus, without notifying the node.
    pub(crate) fn log_in_again(&mut self, number: u8, path: u16) {
        let index = self.index_of(number);
        let nexus = self.nodes[index].nexuses[usize::from(path)];
        let was_open = self.disk.is_open();
        self.checkers.live_owner.on_node_fault(self.now, number);
        self.disk.log_in_again(nexus);
        self.on_disk_change(was_open);
    }

    // --------------------------------------------------------------- the disk

    /// Power-cycles the disk.
    pub(crate) fn lose_power(&mut self) {
        let was_open = self.disk.is_open();
        self.checkers.live_owner.disk_trouble(self.now);
        self.disk.lose_power();
        if self.mode() == Mode::Persistent && self.disk.state().registrations.is_empty() {
            // Once a node registers again, the disk accepts that node's pending writes. Without
            // APTPL, nothing prevents this.
            self.excuse_writes();
            (self.opened_by_operator, self.was_ever_cleared) = (true, true);
        }
        self.on_disk_change(was_open);
    }

    /// Makes the disk unresponsive for `span`.
    pub fn outage(&mut self, span: Duration) {
        self.checkers.live_owner.disk_trouble(self.now);
        self.outage_until = self.now + span;
        self.checkers.live_owner.disk_trouble(self.outage_until);
    }

    /// Resets the logical unit from a foreign initiator.
    pub fn reset(&mut self) {
        let was_open = self.disk.is_open();
        if self.mode() == Mode::Spc2 {
            self.note_reset();
        }
        self.disk.reset();
        self.on_disk_change(was_open);
    }

    pub(super) fn note_reset(&mut self) {
        let covered = self
            .nodes
            .first()
            .map_or(0, |node| node.config.times.removable_keys);
        let covered = usize::try_from(covered).unwrap_or(usize::MAX);
        self.checkers.live_owner.reset(self.now, covered);
    }

    /// Simulates an operator who registers from another host and sends CLEAR.
    pub fn clear(&mut self, key: Key) {
        let was_open = self.disk.is_open();
        self.checkers.live_owner.disk_trouble(self.now);
        (self.opened_by_operator, self.was_ever_cleared) = (true, true);
        let aptpl = self.disk.keeps_through_power_loss();
        self.register_foreign_key(OPERATOR_NEXUS, key, aptpl);
        let _answer = self.disk.perform(OPERATOR_NEXUS, &Verb::Clear { key });
        self.on_disk_change(was_open);
    }

    /// Registers `key` from a foreign initiator's nexus.
    pub(crate) fn register_stranger(&mut self, which: u32, key: Key) {
        let aptpl = self.disk.keeps_through_power_loss();
        self.register_foreign_key(Nexus(FIRST_FOREIGN_NEXUS + which), key, aptpl);
    }

    /// Like `register_stranger`, but without APTPL. The last REGISTER sets APTPL for the whole
    /// unit.
    pub(crate) fn register_careless_stranger(&mut self, which: u32, key: Key) {
        let kept = self.disk.keeps_through_power_loss();
        self.register_foreign_key(Nexus(FIRST_FOREIGN_NEXUS + which), key, false);
        if kept && !self.disk.keeps_through_power_loss() {
            self.aptpl_off_since = Some(self.now);
        }
    }

    fn register_foreign_key(&mut self, nexus: Nexus, key: Key, aptpl: bool) {
        self.disk.log_in(nexus);
        self.disk.drain_attentions(nexus);
        let register = Verb::Register {
            existing: self.disk.key_of(nexus),
            new: Some(key),
            options: RegisterOptions {
                aptpl,
                ..RegisterOptions::default()
            },
        };
        let _answer = self.disk.perform(nexus, &register);
    }

    /// Releases the reservation from the holding nexus without the node's knowledge, as a tool on
    /// its host could.
    #[cfg(any(test, feature = "script"))]
    pub(crate) fn release_externally(&mut self, number: u8) {
        let index = self.index_of(number);
        let was_open = self.disk.is_open();
        self.checkers.live_owner.disk_trouble(self.now);
        let nexuses = self.nodes[index].nexuses.clone();
        let held = self.disk.state().reservation;
        let holder = nexuses.into_iter().find(|nexus| self.disk.holds(*nexus));
        if let Some(nexus) = holder
            && let (Some(key), Some(held)) = (self.disk.key_of(nexus), held)
        {
            let kind = held.kind;
            let _answer = self.disk.perform(nexus, &Verb::Release { key, kind });
        }
        self.on_disk_change(was_open);
    }

    /// Reserves the disk for a registered foreign initiator.
    #[cfg(feature = "script")]
    pub(crate) fn reserve_stranger(&mut self, which: u32, verb: &Verb) {
        let was_open = self.disk.is_open();
        self.checkers.live_owner.disk_trouble(self.now);
        let _answer = self.disk.perform(Nexus(FIRST_FOREIGN_NEXUS + which), verb);
        self.on_disk_change(was_open);
    }

    /// Removes the foreign initiators' registrations, as an operator would.
    pub fn evict_strangers(&mut self, upto: u32) {
        for which in 0..=upto {
            let nexus = Nexus(FIRST_FOREIGN_NEXUS + which);
            if let Some(key) = self.disk.key_of(nexus) {
                self.disk.drain_attentions(nexus);
                let unregister = Verb::Register {
                    existing: Some(key),
                    new: None,
                    options: RegisterOptions {
                        aptpl: self.disk.keeps_through_power_loss(),
                        ..RegisterOptions::default()
                    },
                };
                let _answer = self.disk.perform(nexus, &unregister);
            }
        }
    }

    // -------------------------------------------------------- the open window

    fn on_disk_change(&mut self, was_open: bool) {
        if was_open != self.disk.is_open() {
            self.on_holder_change();
        }
    }

    /// Handles a change in whether the disk has a holder.
    pub(super) fn on_holder_change(&mut self) {
        if self.disk.is_open() {
            self.check_not_opened_by_retime();
            self.opened_since_held = true;
            let owner = self.nodes.iter().position(|node| {
                node.belief != Belief::Nothing
                    && node.clock.to_local_time(self.now) < node.proved_until
            });
            let owner = owner.filter(|index| self.has_been_healthy(*index));
            self.open_since = Some(DiskOpenSince {
                at: self.now,
                owner: owner.map(|index| self.nodes[index].number),
            });
        } else {
            self.check_unreserved_time();
        }
    }

    /// If the disk has a holder again, checks how long the disk was unreserved while its owner was
    /// healthy.
    pub(super) fn check_unreserved_time(&mut self) {
        if self.disk.is_open() {
            return;
        }
        let Some(DiskOpenSince {
            at,
            owner: Some(number),
        }) = self.open_since.take()
        else {
            return;
        };
        let index = self.index_of(number);
        let node = &self.nodes[index];
        if node.belief == Belief::Nothing || !self.has_been_healthy(index) {
            return;
        }
        let open = self.now.saturating_since(at);
        self.counts.open_longest = self.counts.open_longest.max(open);
        let bound = node.config.times.self_stop;
        if open > bound {
            let found = Err(format!(
                "the disk was open for {open:?} under n{number}, a live owner"
            ));
            self.checkers
                .record_if_violated(Property::DeposedWrites, found);
        }
    }

    /// Returns whether a node has been healthy for the duration of a challenge.
    pub(super) fn has_been_healthy(&self, index: usize) -> bool {
        let number = self.nodes[index].number;
        self.is_healthy_now(index) && self.checkers.live_owner.is_well(self.now, number)
    }

    /// Returns whether a node is healthy at this moment.
    pub(super) fn is_healthy_now(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let times = &node.config.times;
        node.runs()
            && !node.hungry
            && node.clock.runs()
            && node.late <= times.lateness
            && node.round_trip <= times.round_trip
            && node.path_up.iter().all(|up| *up)
            && self.reaches_the_disk(index)
    }

    /// Returns whether a node has silently lost its session on a target that binds registrations to
    /// sessions.
    #[must_use]
    pub fn is_cut_off(&self, number: u8) -> bool {
        !self.reaches_the_disk(self.index_of(number))
    }

    /// Returns whether the disk still recognizes the node. On a target that binds registrations to
    /// sessions, the key of a lost session stays listed but belongs to no nexus.
    fn reaches_the_disk(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let lost = |nexus: &Nexus| self.disk.is_listed_without(*nexus, node.key);
        node.config.mode == Mode::Spc2 || !node.nexuses.iter().any(lost)
    }

    // ------------------------------------------------------------- operator requests

    /// Makes the owner hand the disk over immediately, as if it had drained its writes, stopped its
    /// workload and written the hand-over marker.
    pub fn park(&mut self, number: u8) {
        let index = self.index_of(number);
        self.checkers.one_owner.dies(number);
        let key = self.nodes[index].key;
        self.mark = key.map(|holder| ParkedMark { epoch: 1, holder });
        self.nodes[index].belief = Belief::Nothing;
        self.request(index, Request::Park);
    }

    /// Makes a node release whatever it holds immediately, as if its writes were drained.
    pub fn release(&mut self, number: u8) {
        let index = self.index_of(number);
        self.nodes[index].belief = Belief::Nothing;
        let unresolved_write = None;
        self.request(index, Request::Release { unresolved_write });
    }

    /// Stops feeding a node's arbiter for `span`.
    pub(crate) fn starve_for(&mut self, number: u8, span: Duration) {
        let index = self.index_of(number);
        self.nodes[index].hungry = true;
        self.checkers.live_owner.on_node_fault(self.now, number);
        self.schedule(span, Step::Fed { node: number });
    }

    /// Lets other users of a node's nexuses consume its unit attentions for `span`.
    pub(crate) fn consume_attentions_for(&mut self, number: u8, span: Duration) {
        let index = self.index_of(number);
        self.nodes[index].eats_attentions = true;
        self.schedule(span, Step::NotEating { node: number });
    }

    // --------------------------------------------------------------- reporting

    /// Records a fault on a node, or on the disk if `node` is 0.
    pub(crate) fn record_fault(&mut self, kind: FaultKind, node: u8) {
        self.count_and_trace_fault(kind, || {
            if node == 0 {
                "the disk".into()
            } else {
                format!("n{node}")
            }
        });
    }

    /// Returns the last lines of the timeline, for a report.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn timeline_tail(&self) -> String {
        self.timeline.join("\n")
    }

    /// Truncates the timeline to its last `keep` lines.
    pub(crate) fn forget_old_lines(&mut self, keep: usize) {
        if self.trace_level != TimelineDetail::Nothing && self.timeline.len() > keep {
            self.timeline.drain(..self.timeline.len() - keep);
        }
    }

    /// Returns the world time.
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.now
    }
}
