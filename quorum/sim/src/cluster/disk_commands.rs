//! Does the work of an arbiter's helper threads: sends commands, reads the log, supplies serials.

use super::World;
use super::arbiter::Arbiter;
use super::checkers::{leases, old_writes};
use super::step::Step;
use quorum_core::Instant;
use quorum_core::arbitration::{Input, LogQuery, Message, Order, PathId};
use quorum_disk_sim::arbitration::disk::Nexus;
use quorum_disk_sim::san::{Fate, PATHS_MAX, Visitor};
use scsi::reservation::{Answer, Exchange, Uncertainty, Verb};
use std::time::Duration;

/// The arbiter that has given an order.
#[derive(Clone, Copy)]
pub(super) struct Client {
    pub(super) number: u8,
    pub(super) disk: usize,
    /// The kind of twin, unless the arbiter is that of the node's own service.
    pub(super) twin: Option<Visitor>,
    id: u64,
    /// The link of each path.
    links: [u16; PATHS_MAX as usize],
    claimed: Option<u64>,
}

/// A command on its way to the disk.
pub(super) struct InFlightCommand {
    client: Client,
    path: PathId,
    verb: Verb,
    /// The send time, by the world's clock.
    sent_at: Instant,
    /// How long the response travels, or `None` if the sender gets none.
    returns_in: Option<Duration>,
}

/// Returns the nexus of one of a host's links.
pub(super) const fn nexus(number: u8, link: u16) -> Nexus {
    Nexus((link as u32) << 8 | number as u32)
}

impl Client {
    pub(super) fn of(number: u8, disk: usize, arbiter: &Arbiter, twin: Option<Visitor>) -> Self {
        Self {
            number,
            disk,
            twin,
            id: arbiter.id,
            links: arbiter.paths.links(),
            claimed: arbiter.claimed,
        }
    }

    fn link(&self, path: PathId) -> u16 {
        self.links[usize::from(path.0)]
    }

    fn nexus(&self, path: PathId) -> Nexus {
        let has_its_own = self.twin == Some(Visitor::Twin);
        let first = if has_its_own { PATHS_MAX } else { 0 };
        nexus(self.number, first + self.link(path))
    }

    /// Returns the event that delivers `message` to this arbiter.
    pub(super) fn reply(&self, message: Message) -> Step {
        let (number, id) = (self.number, self.id);
        match self.twin {
            Some(_) => Step::Twin(id, Some(message)),
            None => Step::Arbiter {
                number,
                id,
                message,
            },
        }
    }
}

impl World {
    /// Carries out an order for a helper thread.
    pub(super) fn serve_arbiter(&mut self, client: Client, order: Order) {
        match order {
            Order::Send {
                path,
                verb,
                timeout,
            } => self.send_command(client, path, verb, timeout),
            Order::ReadLog(query) => self.read_log_for(client, query),
            Order::NeedSerials => {
                let serials = self.host(client.number).slots.allocate_serials();
                let reply = client.reply(Message::Serials(serials));
                self.schedule(Duration::from_millis(1), reply);
            }
            // The arbiter's own thread carries these out.
            Order::StoreLineage
            | Order::SetWritablePaths(_)
            | Order::Proved { .. }
            | Order::Report(_)
            // The service uses no watchdog through its arbiters, and ignores slow commands.
            | Order::ArmWatchdog(_)
            | Order::DisarmWatchdog
            | Order::ReportHung { .. }
            | Order::ReportBack { .. }
            | Order::ReportSlow { .. } => {}
        }
    }

    fn read_log_for(&mut self, client: Client, query: LogQuery) {
        let trip = self.draw_disk_round_trip();
        let log = &self.disks[client.disk].log;
        let (after, input) = match query {
            _ if self.is_unresponsive(client.disk, client.number) => (trip * 8, query.unanswered()),
            LogQuery::Mark(id) | LogQuery::Poll(id) => {
                let mark = log.read_parked_mark();
                (trip, Input::Mark { id, mark })
            }
            LogQuery::Epoch(id) => {
                let still_ours = client.claimed.is_some() && log.incarnation() == client.claimed;
                (trip, Input::Epoch { id, still_ours })
            }
        };
        self.schedule(after, client.reply(Message::LogReply(input)));
    }

    fn send_command(&mut self, client: Client, path: PathId, verb: Verb, timeout: Duration) {
        let (number, trip) = (client.number, self.draw_disk_round_trip());
        let fate = self.fate((number, client.disk), client.link(path), &verb, timeout);
        let timed_out = || Some(Answer::OutcomeUnknown(Uncertainty::TimedOut));
        // When it reaches the disk, when it returns, and the answer unless that is the disk's.
        let (arrives_in, takes, answer) = match fate {
            Fate::Lost => (None, timeout, timed_out()),
            Fate::Stuck(span) => (None, span, timed_out()),
            Fate::Refused {
                answer,
                is_executed,
            } => (is_executed.then_some(trip / 2), trip, Some(answer)),
            Fate::Delayed(delay) if self.is_reply_lost(number) => {
                self.count("fault: command without an end");
                // The command may take effect at any time, even long after its timeout.
                let late = Duration::from_millis(self.rng.below(1500));
                (Some(delay + late), timeout, timed_out())
            }
            Fate::Delayed(delay) if delay + trip > timeout => {
                (Some(delay + trip / 2), timeout, timed_out())
            }
            Fate::Delayed(delay) => (Some(delay + trip / 2), delay + trip, None),
        };
        let sent = InFlightCommand {
            client,
            path,
            verb,
            sent_at: self.now,
            returns_in: answer.is_none().then_some(trip / 2),
        };
        if client.twin.is_none() {
            let (until, slots) = (self.now + takes, &mut self.host(number).slots);
            let notes = slots.notes.entry(client.disk).or_default();
            notes.locked_until = notes.locked_until.max(until);
        }
        if let Some(answer) = answer {
            self.return_command(&sent, takes, answer.into());
        }
        if let Some(after) = arrives_in {
            self.schedule(after, Step::Effect(sent));
        }
    }

    fn is_reply_lost(&mut self, number: u8) -> bool {
        let spoilt = self.loses_next_reply.take_if(|spoilt| *spoilt == number);
        spoilt.is_some() || self.rng.chance(self.chances.reply_lost)
    }

    /// Executes a command that has reached the disk.
    pub(super) fn execute_disk_command(&mut self, sent: InFlightCommand) {
        let (client, nexus) = (sent.client, sent.client.nexus(sent.path));
        let nexus = self.san.nexus_behind(nexus);
        let exchange = self.disks[client.disk].unit.perform(nexus, &sent.verb);
        if client.twin.is_none() {
            leases::note_command(self, client.disk, client.number);
        }
        if !sent.verb.is_read() && matches!(exchange.answer, Answer::Done(_)) {
            if matches!(sent.verb, Verb::Register { .. }) {
                old_writes::note_register(self, client, nexus, sent.sent_at);
            }
            self.flush_superseded_mounts();
        }
        if let Some(after) = sent.returns_in {
            self.return_command(&sent, after, exchange);
        }
    }

    fn return_command(&mut self, sent: &InFlightCommand, after: Duration, exchange: Exchange) {
        let clock = self.hosts[&sent.client.number].clock;
        let sent_at = clock.to_local_time(sent.sent_at);
        let returned = Message::Returned {
            path: sent.path,
            sent_at,
            // The path's thread reads the clock when it runs again.
            at: sent_at,
            exchange,
        };
        self.schedule(after, sent.client.reply(returned));
    }

    /// Draws the round-trip time of a disk command.
    pub(super) fn draw_disk_round_trip(&mut self) -> Duration {
        let most = u64::try_from(self.times.arbitration.round_trip.as_micros()).unwrap_or(0);
        Duration::from_micros(200 + self.rng.below(most * 9 / 10)) + self.profiles.disk_delay
    }
}
