//! Drives arbitration on each host, as the service's contender does. The production [`Contention`]
//! decides when to start an [`Arbiter`], of which each term of disk ownership has its own.

use super::World;
use super::arbiter::Arbiter;
use super::checkers::old_writes;
use super::disk_commands::Client;
use super::log_paths::LogPaths;
use super::san_runs::SanMistake;
use super::transitions::NodeRole;
use quorum_core::Instant;
use quorum_core::arbitration::{
    ClusterTag, Config, Event, KeyMarks, Lineage, Message, NodeNumber, Order, PathTraits, Refused,
    Request, Setup, StopMarks, Stopped,
};
use quorum_core::disks::manager::{
    ArbiterOrder, Contention, Hold, Slot, SlotEvent, SlotTransition, Step,
};
use scsi::reservation::Key;
use std::time::Duration;

/// How long a service keeps off the disks after it has met another copy of its node there.
pub(super) const TWIN_PAUSE: Duration = Duration::from_mins(1);

/// What a service remembers of its arbiters' refusals.
#[derive(Clone, Copy, Default)]
pub(super) struct Obstacles {
    /// Whether an arbiter has refused to register since this node last held a disk.
    pub(super) cannot_register: bool,
    is_twin_until: Instant,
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
            let request = match step {
                Step::Start {
                    in_line,
                    asks_first,
                } => {
                    self.begin_term(number, slot, in_line, asks_first);
                    continue;
                }
                Step::Report(turn) => {
                    self.report_turn(number, slot, turn);
                    continue;
                }
                Step::MayTake => Request::AllowContending,
                Step::Permit => Request::Permit,
                Step::AllowOpening => Request::AllowOpening,
                Step::Release => Request::Release {
                    unresolved_write: self.unresolved_write(number, slot),
                },
                Step::Park => Request::Park,
                Step::LookForMark => Request::HandedOver,
            };
            self.run_arbiter(number, slot, Some(Message::Request(request)));
        }
    }

    fn report_turn(&mut self, number: u8, slot: Slot, turn: SlotTransition) {
        let update = match turn {
            SlotTransition::Held => self.current_hold(number, slot).map(SlotEvent::Held),
            SlotTransition::Owner => self.current_hold(number, slot).map(SlotEvent::Owner),
            SlotTransition::Ended(ended) => Some(SlotEvent::Ended(ended)),
            SlotTransition::CannotContend(why) => Some(SlotEvent::CannotContend(why)),
        };
        if let Some(update) = update {
            self.schedule_disk_update(number, slot, Duration::ZERO, update);
        }
    }

    fn current_hold(&self, number: u8, slot: Slot) -> Option<Hold> {
        let one = self.hosts[&number].slots.all.get(&slot)?;
        let term = one.term()?;
        Some(Hold {
            earlier_until: term.succession.earlier_owner_until,
            after_mark: term.succession.handed_over,
            proof: term.last_proof(),
            wwid: Some(self.disks[one.disk].wwid.clone()),
        })
    }

    fn begin_term(&mut self, number: u8, slot: Slot, in_line: bool, asks_first: bool) {
        let disk = self.hosts[&number].slots.all[&slot].disk;
        match self.start_arbiter(number, disk, in_line, asks_first) {
            Ok(arbiter) => {
                let now = self.local_time(number);
                if let Some(one) = self.slot(number, slot) {
                    (one.arbiter, one.fed_at) = (Some(Box::new(arbiter)), now);
                }
                self.run_arbiter(number, slot, None);
            }
            Err(why) => self.drive_contention(number, slot, |contention, now| {
                contention.on_start_failed(now, why.into());
            }),
        }
    }

    fn start_arbiter(
        &mut self,
        number: u8,
        disk: usize,
        in_line: bool,
        asks_first: bool,
    ) -> Result<Arbiter, &'static str> {
        let (host, times) = (&self.hosts[&number], self.times_of(number).arbitration);
        if self.now < host.slots.obstacles.is_twin_until {
            return Err("another copy of this node is running");
        }
        // An arbiter keeps its locks while it releases the disk, and until its commands return.
        let notes = host.slots.notes.get(&disk).cloned().unwrap_or_default();
        let mut others = host.slots.all.values();
        if others.any(|other| other.disk == disk && other.arbiter.is_some())
            || notes.locked_until > self.now + times.command_bound + times.lateness
        {
            return Err("the nexus is locked");
        }
        let starts_at = host.clock.to_local_time(notes.locked_until.max(self.now));
        let may_mount = host
            .node
            .as_ref()
            .is_some_and(quorum_core::node::Node::may_mount_quorum_disk)
            && self.san.mistake != Some(SanMistake::IgnoresPendingMounts);
        let has_old_writes = (may_mount || host.mount.is_some_and(|mount| mount.disk == disk))
            && self.san.mistake != Some(SanMistake::IgnoresOldWrites);
        let paths = self.open_paths(number, disk)?;
        self.check_drained(number, disk)?;
        let setup = self.service_setup(
            (number, disk),
            &paths,
            (notes.lineage, has_old_writes),
            (in_line, asks_first),
        );
        self.tokens += 1;
        Ok(Arbiter::new(self.tokens, setup, paths, starts_at))
    }

    /// Returns the setup that the service gives an arbiter.
    pub(super) fn service_setup(
        &self,
        (number, disk): (u8, usize),
        paths: &LogPaths,
        (lineage, has_old_writes): (Lineage, bool),
        (stands_in_line, asks_first): (bool, bool),
    ) -> Setup {
        let times = self.times_of(number).arbitration;
        let mut config = Config::new(self.mode, "sim", NodeNumber(number), times);
        // The keys keep the tag of the times with which the cluster was created.
        config.cluster = ClusterTag::from_bits(self.founding_tag().bits());
        config.paths = paths.count();
        config.policy.wait = true;
        config.policy.has_log = true;
        config.policy.accept_no_barrier = true;
        config.policy.accept_no_aptpl = self.disks[disk].lacks_aptpl;
        Setup {
            config,
            path_traits: PathTraits {
                may_grow: self.san.is_map,
                confuses_sessions: false,
                may_hide_paths: false,
            },
            lineage: Some(lineage),
            has_old_writes,
            stands_in_line,
            asks_first,
            marks: Some(self.key_marks(number)),
            outlasts_pauses: false,
            keeps_disk_closed: self.san.mistake != Some(SanMistake::AlwaysReleases),
            announces_withdrawal: false,
            stop_marks: StopMarks::Ignored,
            former_keys: Vec::new(),
            rehearses_changes: true,
        }
    }

    /// Signals to a node's arbiters that the node is healthy, and passes on the flags of its keys,
    /// as the service does in each iteration.
    pub(super) fn feed_arbiters(&mut self, number: u8) {
        let (now, marks) = (self.local_time(number), self.key_marks(number));
        let (host, mut changed) = (self.host(number), Vec::new());
        if host.standing == NodeRole::Member {
            host.slots.obstacles.is_twin_until = Instant::ZERO;
        }
        for (slot, one) in &mut host.slots.all {
            one.fed_at = now;
            let before = one.arbiter.as_mut().and_then(|it| it.marks.replace(marks));
            changed.extend(before.filter(|before| *before != marks).map(|_| *slot));
        }
        for slot in changed {
            let message = Message::Request(Request::SetMarks(marks));
            self.run_arbiter(number, slot, Some(message));
        }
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

    /// Fires the due timers of a node's arbiters and their path watchers.
    pub(super) fn poll_arbiters(&mut self, number: u8) {
        let now = self.local_time(number);
        for slot in self.slots_of(number) {
            let Some(one) = self.slot(number, slot) else {
                continue;
            };
            one.fed_at = now;
            let Some(arbiter) = &one.arbiter else {
                self.drive_contention(number, slot, Contention::tick);
                continue;
            };
            let is_due = |due: Option<Instant>| due.is_some_and(|due| due <= now);
            let (runs, watches) = (arbiter.next_deadline(), arbiter.paths.watch_at);
            if is_due(runs) {
                self.run_arbiter(number, slot, None);
            }
            if is_due(watches) {
                self.watch_paths(number, slot);
            }
        }
    }

    /// Wakes a node's arbiters after a stall. If the host's clock stood still, they see the wall
    /// clock jump.
    pub(super) fn resume_arbiters(&mut self, number: u8) {
        let was_clock_set = !self.hosts[&number].clock.has_always_run();
        for slot in self.slots_of(number) {
            if let Some(arbiter) = self.arbiter(number, slot) {
                arbiter.was_clock_set = was_clock_set;
            }
            self.run_arbiter(number, slot, None);
        }
    }

    pub(super) fn arbiter(&mut self, number: u8, slot: Slot) -> Option<&mut Arbiter> {
        self.slot(number, slot)?.arbiter.as_deref_mut()
    }

    /// Passes a message to the arbiter with this id, unless it has ended.
    pub(super) fn answer_arbiter(&mut self, number: u8, id: u64, message: Message) {
        let mut all = self.hosts[&number].slots.all.iter();
        let found = all.find(|(_, one)| one.arbiter.as_ref().is_some_and(|it| it.id == id));
        if let Some((slot, _)) = found {
            self.run_arbiter(number, *slot, Some(message));
        }
    }

    /// Wakes an arbiter, and carries out its orders.
    pub(super) fn run_arbiter(&mut self, number: u8, slot: Slot, message: Option<Message>) {
        let now = self.local_time(number);
        let slots = &mut self.host(number).slots;
        let Some(one) = slots.all.get_mut(&slot) else {
            return;
        };
        let Some(arbiter) = &mut one.arbiter else {
            return;
        };
        arbiter.receive(now, Message::Request(Request::Fed(one.fed_at)));
        let orders = arbiter.run(now, message);
        if let Some(lineage) = arbiter.lineage()
            && orders.contains(&Order::StoreLineage)
        {
            let stored = &mut slots.notes.entry(one.disk).or_default().lineage;
            stored.keys.clone_from(&lineage.keys);
        }
        let client = Client::of(number, one.disk, arbiter, None);
        let proof = arbiter.term().filter(|term| !term.is_fenced(now));
        let proof = proof.map(|term| SlotEvent::Proved(term.last_proof()));
        for order in orders {
            if let Order::Proved { extends_term, .. } = order
                && let Some(proof) = proof.clone().filter(|_| extends_term)
            {
                self.schedule_disk_update(number, slot, Duration::ZERO, proof);
            }
            if let Order::Report(event) = order {
                self.handle_arbiter_event(client, slot, event);
            } else {
                self.serve_arbiter(client, order);
            }
        }
    }

    fn handle_arbiter_event(&mut self, client: Client, slot: Slot, event: Event) {
        let number = client.number;
        match &event {
            // Ignore `Defended` events. They do not wake the real service either.
            Event::Defended { .. } => return,
            Event::Held { key, .. } => self.on_disk_held(client, slot, *key),
            Event::Retaken { key } => self.on_disk_held(client, slot, Some(*key)),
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
            one.arbiter = None;
        }
        let (now, obstacles) = (self.now, &mut self.host(number).slots.obstacles);
        match why {
            Stopped::Refused(Refused::CannotRegister(_)) => obstacles.cannot_register = true,
            Stopped::Refused(Refused::DuplicateNode { .. }) => {
                obstacles.is_twin_until = now + TWIN_PAUSE;
            }
            _ => {}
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

    fn on_disk_held(&mut self, client: Client, slot: Slot, key: Option<Key>) {
        self.count("held");
        old_writes::note_holder(self, client, key);
        let wwid = self.disks[client.disk].wwid.clone();
        self.trace(client.number, || format!("holds the disk {wwid}"));
        let now = self.now;
        let host = self.host(client.number);
        host.slots.obstacles.cannot_register = false;
        if host.custody.single().is_none_or(|single| single == slot) {
            host.silence.on_disk_taken(now);
        }
    }
}
