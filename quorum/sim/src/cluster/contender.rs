//! Drives arbitration on each host. The production [`Contention`] decides when to start a new
//! arbitration state machine. Each term of disk ownership has its own state machine.

use super::World;
use super::step::Step;
use crate::arbitration::disk::Nexus;
use quorum_core::Instant;
use quorum_core::arbitration::internal::{InternalGuards, PathTraits, Setup};
use quorum_core::arbitration::{
    Arbitration, CommandId, Config, Event, Input, KeyMarks, NodeNumber, Output, Stopped,
};
use quorum_core::disks::manager::{
    ArbiterOrder, Contention, Hold, Slot, SlotEvent, SlotTransition,
};
use quorum_core::internal::outputs::ContentionStep;
use scsi::reservation::{Answer, Exchange, Key, Uncertainty, Verb};
use std::time::Duration;

/// A command on its way to the disk.
pub(super) struct InFlightCommand {
    pub(super) number: u8,
    disk: usize,
    term: u64,
    id: CommandId,
    verb: Verb,
    /// The send time, by the node's clock.
    sent_at: Instant,
    /// Whether the command times out without a response.
    late: bool,
}

pub(super) const fn nexus(number: u8) -> Nexus {
    Nexus(number as u32)
}

impl World {
    pub(super) fn execute_arbiter_order(&mut self, number: u8, slot: Slot, order: ArbiterOrder) {
        if order == ArbiterOrder::Leave {
            self.close_log(number, slot);
        }
        self.drive_contention(number, slot, |contention, _| contention.handle_order(order));
    }

    /// Calls `act` on the `Contention` of one quorum disk, and executes the resulting steps.
    fn drive_contention(
        &mut self,
        number: u8,
        slot: Slot,
        act: impl FnOnce(&mut Contention, Instant),
    ) {
        let now = self.local_time(number);
        let Some(one) = self.slot(number, slot) else {
            return;
        };
        act(&mut one.contention, now);
        let steps: Vec<_> = std::iter::from_fn(|| one.contention.poll_step()).collect();
        if one.contention.is_over() {
            self.host(number).slots.all.remove(&slot);
        }
        for step in steps {
            match step.into() {
                ContentionStep::Start {
                    in_line,
                    asks_first,
                } => self.start_arbiter(number, slot, in_line, asks_first),
                ContentionStep::MayTake => {
                    self.drive_arbiter(number, slot, Arbitration::allow_contending);
                }
                ContentionStep::Permit => self.drive_arbiter(number, slot, Arbitration::permit),
                ContentionStep::AllowOpening => {}
                ContentionStep::Release => self.send_to_arbiter(number, slot, Input::Release),
                ContentionStep::Park => self.send_to_arbiter(number, slot, Input::Park),
                ContentionStep::LookForMark => {
                    self.send_to_arbiter(number, slot, Input::HandedOver);
                }
                ContentionStep::Report(turn) => self.report_turn(number, slot, turn),
            }
        }
    }

    fn report_turn(&mut self, number: u8, slot: Slot, turn: SlotTransition) {
        let news = match turn {
            SlotTransition::Held => self.current_hold(number, slot).map(SlotEvent::Held),
            SlotTransition::Owner => self.current_hold(number, slot).map(SlotEvent::Owner),
            SlotTransition::Ended(ended) => Some(SlotEvent::Ended(ended)),
            SlotTransition::CannotContend(why) => Some(SlotEvent::CannotContend(why)),
        };
        if let Some(news) = news {
            self.schedule_disk_update(number, slot, Duration::ZERO, news);
        }
    }

    fn current_hold(&self, number: u8, slot: Slot) -> Option<Hold> {
        let one = self.hosts[&number].slots.all.get(&slot)?;
        let succession = one.machine.as_ref()?.succession()?;
        Some(Hold {
            earlier_until: succession.earlier_owner_until,
            after_mark: succession.handed_over,
            proof: one.proved_until - self.times.arbitration.self_stop,
            wwid: Some(self.disks[one.disk].wwid.clone()),
        })
    }

    fn start_arbiter(&mut self, number: u8, slot: Slot, in_line: bool, asks_first: bool) {
        let (now, marks) = (self.local_time(number), self.key_marks(number));
        let (times, mode) = (self.times.arbitration, self.mode);
        let slots = &mut self.host(number).slots;
        // A host has only one nexus per disk, and an arbiter keeps using that nexus while it
        // releases the disk.
        let disk = slots.all[&slot].disk;
        let mut others = slots.all.values();
        if others.any(|other| other.disk == disk && other.machine.is_some()) {
            return self.drive_contention(number, slot, |contention, now| {
                contention.on_start_failed(now, "the nexus is locked".into());
            });
        }
        let mut config = Config::new(mode, "sim", NodeNumber(number), times);
        config.policy.wait = true;
        config.policy.has_log = true;
        slots.terms += 1;
        let (term, serials) = (slots.terms, slots.allocate_serials());
        config.policy.accept_no_aptpl = self.disks[disk].lacks_aptpl;
        let setup = Setup {
            config,
            path_traits: PathTraits {
                may_grow: false,
                confuses_sessions: false,
            },
            lineage: None,
            has_old_writes: false,
            stands_in_line: in_line,
            asks_first,
            marks: Some(marks),
            outlasts_pauses: false,
            keeps_disk_closed: false,
            shortens_hand_over: true,
            guards: InternalGuards::ALL_ON,
        };
        let machine = setup.build();
        if let Some(one) = self.slot(number, slot) {
            (one.machine, one.fed_at, one.term) = (Some(machine), now, term);
        }
        self.send_to_arbiter(number, slot, Input::Start { serials });
        self.send_to_arbiter(number, slot, Input::Fed);
    }

    /// Passes the current reservation key flags to a node's arbiters, as the service does after
    /// each iteration.
    pub(super) fn update_key_marks(&mut self, number: u8) {
        let marks = self.key_marks(number);
        let slots = self.host(number).slots.all.values_mut();
        let machines = slots.filter_map(|one| one.machine.as_mut());
        machines.for_each(|machine| machine.set_marks(marks));
    }

    fn key_marks(&self, number: u8) -> KeyMarks {
        let node = self.hosts[&number].node.as_ref();
        node.map_or_else(KeyMarks::default, |node| {
            node.key_marks(self.local_time(number))
        })
    }

    fn slots_of(&self, number: u8) -> Vec<Slot> {
        self.hosts[&number].slots.all.keys().copied().collect()
    }

    /// Signals to a node's arbiters that the node is healthy, and fires their due timers.
    pub(super) fn poll_arbiters(&mut self, number: u8) {
        let now = self.local_time(number);
        let feed_interval = self.times.arbitration.self_stop / 4;
        for slot in self.slots_of(number) {
            let Some(one) = self.slot(number, slot) else {
                continue;
            };
            let Some(machine) = &one.machine else {
                self.drive_contention(number, slot, Contention::tick);
                continue;
            };
            let due = machine.next_deadline().is_some_and(|due| due <= now);
            if now.saturating_since(one.fed_at) >= feed_interval {
                one.fed_at = now;
                self.send_to_arbiter(number, slot, Input::Fed);
            }
            if due {
                self.send_to_arbiter(number, slot, Input::Tick);
            }
        }
    }

    /// Reports a host stall to a node's arbiters.
    pub(super) fn report_stall_to_arbiters(&mut self, number: u8) {
        for slot in self.slots_of(number) {
            self.send_to_arbiter(number, slot, Input::Stalled);
        }
    }

    fn send_to_arbiter(&mut self, number: u8, slot: Slot, input: Input) {
        self.drive_arbiter(number, slot, |machine, now| machine.handle(now, input));
    }

    fn drive_arbiter(
        &mut self,
        number: u8,
        slot: Slot,
        act: impl FnOnce(&mut Arbitration, Instant),
    ) {
        let now = self.local_time(number);
        let Some(machine) = self.slot(number, slot).and_then(|one| one.machine.as_mut()) else {
            return;
        };
        act(machine, now);
        let outputs: Vec<Output> = std::iter::from_fn(|| machine.poll_output()).collect();
        for output in outputs {
            self.handle_arbiter_output(number, slot, output);
        }
    }

    fn handle_arbiter_output(&mut self, number: u8, slot: Slot, output: Output) {
        let (trip, stop) = (
            self.draw_disk_round_trip(),
            self.times.arbitration.self_stop,
        );
        let Some(one) = self.slot(number, slot) else {
            return;
        };
        let (term, disk, key) = (one.term, one.disk, one.key);
        let reply = |input| Step::Arbiter {
            number,
            term,
            input,
        };
        match output {
            Output::Perform {
                id, verb, bound, ..
            } => self.send(number, slot, id, verb, bound),
            Output::ReadMark { id } => {
                if !self.is_unresponsive(disk, number) {
                    let mark = self.disks[disk].log.read_parked_mark();
                    self.schedule(trip, reply(Input::Mark { id, mark }));
                } else {
                    self.schedule(trip * 8, reply(Input::Mark { id, mark: None }));
                }
            }
            Output::ReadEpoch { id } => {
                let still_ours = key.is_some() && self.disks[disk].log.claimed_by() == key;
                self.schedule(trip, reply(Input::Epoch { id, still_ours }));
            }
            Output::NeedSerials => {
                let serials = self.host(number).slots.allocate_serials();
                self.schedule(Duration::from_millis(1), reply(Input::Serials { serials }));
            }
            Output::ProvedUntil(until) => {
                one.proved_until = until;
                if one.held {
                    self.schedule_disk_update(
                        number,
                        slot,
                        Duration::ZERO,
                        SlotEvent::Proved(until - stop),
                    );
                }
            }
            Output::Event(event) => self.handle_arbiter_event(number, slot, event),
        }
    }

    fn send(&mut self, number: u8, slot: Slot, id: CommandId, verb: Verb, bound: Duration) {
        let trip = self.draw_disk_round_trip();
        let sent_at = self.local_time(number);
        let Some(one) = self.slot(number, slot) else {
            return;
        };
        let mut sent = InFlightCommand {
            number,
            disk: one.disk,
            term: one.term,
            id,
            verb,
            sent_at,
            late: false,
        };
        let lost = self.is_unresponsive(sent.disk, number);
        let spoilt = self
            .loses_next_reply
            .take_if(|spoilt| *spoilt == number)
            .is_some();
        let reply_is_lost = !lost && (spoilt || self.rng.chance(self.chances.reply_lost));
        sent.late = reply_is_lost;
        if lost || reply_is_lost {
            let timed_out = Answer::OutcomeUnknown(Uncertainty::TimedOut);
            let answer = sent.answer(timed_out.into());
            self.schedule(bound, answer);
        }
        if reply_is_lost {
            self.count("fault: command without an end");
            // The command may take effect at any time, even long after its timeout.
            let late = self.rng.below(1500);
            self.schedule(Duration::from_millis(late), Step::Effect(sent));
        } else if !lost {
            self.schedule(trip / 2, Step::Effect(sent));
        }
    }

    /// Executes a command that has reached the disk.
    pub(super) fn execute_disk_command(&mut self, sent: InFlightCommand) {
        let unit = &mut self.disks[sent.disk].unit;
        let exchange = unit.perform(nexus(sent.number), &sent.verb);
        super::checkers::leases::note_command(self, sent.disk, sent.number);
        if !sent.late {
            let trip = self.draw_disk_round_trip();
            self.schedule(trip / 2, sent.answer(exchange));
        }
    }

    pub(super) fn answer_arbiter(&mut self, number: u8, term: u64, input: Input) {
        let mut all = self.hosts[&number].slots.all.iter();
        let found = all.find(|(_, one)| one.term == term && one.machine.is_some());
        if let Some((slot, _)) = found {
            self.send_to_arbiter(number, *slot, input);
        }
    }

    fn handle_arbiter_event(&mut self, number: u8, slot: Slot, event: Event) {
        match &event {
            // Ignore `Defended` events. They do not wake the real service either.
            Event::Defended { .. } => return,
            Event::Held { key, .. } => self.on_disk_held(number, slot, *key),
            Event::Retaken { key } => self.on_disk_held(number, slot, Some(*key)),
            Event::Stopped(why) => self.on_arbiter_stopped(number, slot, why),
            _ => {}
        }
        self.drive_contention(number, slot, |contention, now| {
            contention.on_arbiter_event(&event);
            if matches!(event, Event::Stopped(_)) {
                contention.on_arbiter_exited(now);
            }
        });
        self.schedule_disk_update(number, slot, Duration::ZERO, SlotEvent::Event(event));
    }

    fn on_arbiter_stopped(&mut self, number: u8, slot: Slot, why: &Stopped) {
        if let Some(one) = self.slot(number, slot) {
            (one.machine, one.held) = (None, false);
        }
        self.count(match why {
            Stopped::NotTaken { .. } => "term: not taken",
            Stopped::Refused(_) => "term: refused",
            Stopped::Deposed { .. } => "term: deposed",
            Stopped::SelfStop { .. } => "term: silent disk",
            Stopped::Parked => "term: parked",
            Stopped::Released { .. } => "term: released",
            Stopped::Withdrawn => "term: withdrawn",
        });
        self.trace(number, || format!("its arbiter stops: {why:?}"));
    }

    fn on_disk_held(&mut self, number: u8, slot: Slot, key: Option<Key>) {
        self.count("held");
        let Some(one) = self.slot(number, slot) else {
            return;
        };
        (one.held, one.key) = (true, key);
        let disk = one.disk;
        let wwid = self.disks[disk].wwid.clone();
        self.trace(number, || format!("holds the disk {wwid}"));
        let now = self.now;
        let host = self.host(number);
        if host.custody.single().is_none_or(|single| single == slot) {
            host.silence.on_disk_taken(now);
        }
    }

    /// Draws the round-trip time of a disk command.
    fn draw_disk_round_trip(&mut self) -> Duration {
        let most = u64::try_from(self.times.arbitration.round_trip.as_micros()).unwrap_or(0);
        Duration::from_micros(200 + self.rng.below(most * 9 / 10))
    }
}

impl InFlightCommand {
    fn answer(&self, exchange: Exchange) -> Step {
        Step::Arbiter {
            number: self.number,
            term: self.term,
            input: Input::Answer {
                id: self.id,
                sent_at: self.sent_at,
                exchange,
            },
        }
    }
}
