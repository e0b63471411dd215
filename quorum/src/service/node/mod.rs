//! The service of one node: a thread that owns the pure [`Node`] and executes its outputs.
//!
//! ```text
//!   network ─┐                                   ┌─► network
//!   disk ────┤                                   ├─► contender, log writer
//!   monitor ─┼─► inbox ─► Node ─► outputs ───────┼─► monitor
//!   clients ─┤            (one thread)           ├─► clients
//!   time ────┘                                   └─► the local replica, the journal
//! ```
//!
//! Nothing that a lease depends on blocks on a disk, a name server or another program: each of
//! those is handled by its own thread.

mod access;
mod adoption;
mod alerts;
mod beforehand;
mod canvass;
mod changes;
mod check;
mod clock;
mod company;
mod configuring;
mod copies;
mod destroy;
mod disks;
mod dry_run;
mod duplicates;
mod failures;
mod fitness;
mod followed;
mod gaps;
mod guests;
mod held;
mod hosting;
mod inquiries;
mod joining;
mod late;
mod leaving;
mod lives;
mod looks;
mod metrics;
mod monitors;
mod moving;
mod network;
mod networks;
mod opening;
mod output;
mod parts;
mod people;
mod prospects;
mod pulse;
mod reads;
mod refusals;
mod repeated;
mod report;
mod rights;
mod seat;
mod secrets;
mod sentences;
mod telling;
mod units;
mod unsent;
mod versions;
mod view;
mod watches;

pub use crate::host::node_files::Places;
pub use check::{Check, Finding};
pub use disks::DiskNames;
pub use documents::{
    Changed, Disk, DiskSet, Fate, Group, Hold, Interface, Network, Node as NodeStatus, Plan,
    Resource, Room, SetDisk, Status,
};
pub use joining::{Admission, JoinRequest, Known, OTHER_CLUSTER, RejoinRequest};
pub use leaving::{SetAside, forget_if_left, is_out, set_aside};
pub use metrics::Metrics;
pub use opening::ServeError;
pub use pulse::{Machine, Memory, Pulse};
pub use seat::Seat;
pub use secrets::is_secret;
pub use watches::Seen;

use super::admin::Ask;
use super::comms::{BeatEvent, Outgoing, RecordEvent};
use super::documents;
use super::events::Journal;
use super::identity::Identity;
use crate::arbiter::Ownership;
use crate::host::now;
use crate::host::panics::end_with_any_thread;
use crate::kinds::address::OnHost;
use adoption::Adoption;
use alerts::Alerts;
use beforehand::Had;
use check::Look;
use clock::clock;
use disks::{Disks, Sights};
use followed::Noticed;
use monitors::Heard;
use parts::{Callers, Net, Resources, Stored};
use people::People;
use quorum_core::Instant;
use quorum_core::arbitration::NodeNumber;
use quorum_core::level::Level;
use quorum_core::node::{Node, Output};
use quorum_core::resource::{News, Order};
use quorum_core::tenancy::custody::{self, Slot};
use quorum_core::times::ClusterTimes;
use quorum_core::views::DiskPlace;
use repeated::Repeated;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

/// An event for the node's thread.
enum Letter {
    Beat(BeatEvent),
    Record(RecordEvent),
    /// An update from a quorum disk's slot. An update that the disk is held comes with the right to
    /// write.
    Disk(Slot, Box<custody::News>, Option<Ownership>),
    /// The result of searching for a slot's disk: its name on this host, or the error.
    DiskFound(Slot, Box<DiskPlace>, Result<String, String>),
    /// The result of a visibility query, with its requester and ticket: why the disk is not visible
    /// here, if it is not.
    DiskSeen(NodeNumber, u64, Option<String>),
    /// The result of a probe of the quorum disk, with the time at which it started.
    QuorumDisk {
        asked: Instant,
        answers: bool,
    },
    Monitor(Heard),
    /// The groups that this node cannot run, each with its reason.
    Unfit(BTreeMap<String, String>),
    Files(Noticed),
    Guests(Box<guests::Report>),
    /// An event from the thread that manages this node's copies of the named group.
    Copies(String, Box<copies::Note>),
    /// The addresses from this host's own network configuration.
    Interfaces(Vec<OnHost>),
    /// A resource's followed files have been restored, so it may start.
    Laid(Box<Order>, Result<Option<String>, String>),
    Ask(Box<Ask>),
    /// An alert has failed with this error.
    NotAlerted(String),
    /// This node's self-check has finished.
    Looked(Box<Look>),
    /// The version and the memory of this machine have been read.
    Facts(pulse::Facts),
    /// The result of this node's preflight check, with its requester and ticket.
    Had(NodeNumber, u64, Had),
    /// This node's reply to a peer query is ready.
    Replies(canvass::Asker, Vec<u8>),
    Stop,
}

/// A handle that stops the service from another thread, such as a signal handler's.
#[derive(Clone, Debug)]
pub struct Stopper(Sender<Letter>);

impl std::fmt::Debug for Letter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a letter to the node")
    }
}

impl Stopper {
    /// Stops the service. Running groups continue under their lease.
    pub fn stop(&self) {
        let _ended = self.0.send(Letter::Stop);
    }
}

/// A node's service, ready to run.
pub struct Service {
    mailbox: Receiver<Letter>,
    letters: Sender<Letter>,
    node: Node,
    journal: Journal,
    alerts: Alerts,
    /// The change requests that have not been answered yet.
    people: People,

    net: Net,
    resources: Resources,
    copies: copies::Replication,
    versions: versions::Reports,
    callers: Callers,
    stored: Stored,

    // This node's identity.
    seat: Seat,
    me: NodeNumber,
    identity: Arc<Identity>,
    times: ClusterTimes,
    started: Instant,
    /// The state directory.
    state: PathBuf,

    // The quorum disks.
    disks: Disks,
    sights: Sights,
    gaps: gaps::Gaps,
    hosting: hosting::Hosting,

    // Address changes.
    /// Nodes whose address is changing, with the start time.
    moving: BTreeMap<NodeNumber, Instant>,
    /// Whether the other nodes still have to be notified of this node's new addresses.
    is_moved: bool,
    looks_at_seat: Instant,
    seat_trouble: Repeated,

    // How this incarnation of the service exits.
    canvass: canvass::Canvass,
    /// Set while the cluster is being destroyed.
    ending: Option<destroy::Ending>,
    /// Whether the machine forgets its cluster when the service exits.
    forgets: bool,
    /// The seat for the next incarnation, if it differs from the current one.
    next_seat: Option<Seat>,
    /// Whether to restart after stopping, so that a node that has left rejoins as a new
    /// incarnation.
    starts_again: bool,
    asked_to_stop: bool,
}

impl std::fmt::Debug for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the service of node {} of {}", self.me.0, self.seat.name)
    }
}

impl Service {
    /// Returns a handle that stops the service.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        Stopper(self.letters.clone())
    }

    /// Runs the service until it is stopped. Returns `true` if it should be restarted immediately.
    #[must_use]
    pub fn run(mut self) -> bool {
        end_with_any_thread();
        if self.seat.without_disk {
            self.ask_quorum_disk();
        }
        self.apply_access();
        self.begin_to_watch_guests();
        self.carry_out();
        while !self.asked_to_stop {
            let letter = self.mailbox.recv_timeout(self.idle());
            // Poll the disks first, because leases that are granted now count from the latest
            // proof.
            self.look_at_disk();
            match letter {
                Ok(letter) => self.take_with_others(letter),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return false,
            }
            self.ask_node();
            self.mind_seat();
            self.mind_hosted_disks();
            self.mind_gaps();
            let clock = clock();
            if self.node.next_deadline().is_some_and(|due| clock.at >= due) {
                self.node.tick(clock);
            }
            self.carry_out();
            self.mind_copies();
            self.judge_deferred_changes();
            self.answer_people();
            self.finish_reads();
            self.finish_surveys();
            self.finish_canvass();
            self.finish_sights();
            self.mind_giving_up();
            self.go_on_with_changes();
            self.callers.watches.go_on(self.node.copy());
        }
        self.leave_late();
        if self.forgets {
            if self.ending.is_some() {
                self.give_guests_back();
            }
            self.resources
                .adoption
                .into_iter()
                .for_each(Adoption::give_back);
            // Dropping the writer flushes its queue and stops its thread.
            drop(self.stored.writer);
            if let Err(why) = set_aside(&self.state) {
                let trouble = telling::trouble("state", why.to_string());
                self.journal.tell(trouble);
            }
        }
        // Stop serving first, so that a client that sees the new seat waits for the new
        // incarnation.
        drop((self.callers.https, self.callers.admin));
        if let Some(Err(why)) = self.next_seat.map(|seat| seat.write(&self.state)) {
            let trouble = telling::trouble("state", why.to_string());
            self.journal.tell(trouble);
        }
        self.starts_again
    }

    /// Returns how long the thread may sleep if no event arrives.
    fn idle(&self) -> Duration {
        if !self.people.asked.is_empty() {
            return self.patience();
        }
        let due = self.node.next_deadline();
        let left = due.map_or(Duration::MAX, |due| due.saturating_since(now()));
        let somebody_waits =
            !self.people.is_empty() || !self.callers.surveys.is_empty() || !self.sights.is_empty();
        left.min(if somebody_waits {
            PEOPLE_AT_LEAST
        } else {
            self.disks.feed_every()
        })
    }

    /// Handles `first` and the events that have arrived since, so that they share one log write and
    /// one message to each member.
    fn take_with_others(&mut self, first: Letter) {
        let mut is_asked = matches!(first, Letter::Ask(_));
        self.take(first);
        for _ in 1..LETTERS_AT_ONCE {
            // Events other than client requests are never delayed to wait for more clients.
            let patience = if is_asked {
                self.patience()
            } else {
                Duration::ZERO
            };
            let Ok(letter) = self.mailbox.recv_timeout(patience) else {
                break;
            };
            is_asked &= matches!(letter, Letter::Ask(_));
            self.take(letter);
        }
    }

    /// Returns how long the queued changes should wait for further requests that are expected.
    fn patience(&self) -> Duration {
        if self.people.asked.is_empty() {
            return Duration::ZERO;
        }
        let now = now();
        let until = self.callers.company.waits(now);
        until.map_or(Duration::ZERO, |until| until.saturating_since(now))
    }

    /// Submits the queued changes to the node, unless further requests are expected.
    fn ask_node(&mut self) {
        if self.people.asked.is_empty() || !self.patience().is_zero() {
            return;
        }
        self.callers.company.go();
        let asked = std::mem::take(&mut self.people.asked);
        self.node.ask_all(clock(), asked);
    }

    fn take(&mut self, letter: Letter) {
        match letter {
            Letter::Beat(event) => self.beat(event),
            Letter::Record(event) => self.record(event),
            Letter::Disk(slot, news, ownership) => {
                self.note_release(slot, &news);
                self.disk_news(slot, *news, ownership);
            }
            Letter::DiskFound(slot, place, found) => self.disk_found(slot, &place, found),
            Letter::DiskSeen(whom, ticket, why) => self.disk_seen(whom, ticket, why),
            Letter::QuorumDisk { asked, answers } => self.quorum_disk_asked(asked, answers),
            Letter::Monitor(Heard::Freezer(has_freezer)) => {
                self.node.freezer(clock(), has_freezer);
            }
            Letter::Monitor(Heard::FoundSome(found)) => self.node.found_some(clock(), found),
            Letter::Monitor(Heard::Found(found)) => self.node.found(clock(), found),
            Letter::Monitor(Heard::News(news)) => {
                self.tell_of_resource(&news);
                if let News::Failed(unit, _) | News::Failing(unit, _) | News::Unfit(unit, _) = &news
                {
                    self.resources.fitness.has_failed(&unit.group);
                }
                let has_files = self.has_files(news.group());
                let group = news.group().to_owned();
                let had_failed = self.failure_here(&group).is_some();
                self.node.news(clock(), news);
                if let Some(failure) = self.failure_here(&group).filter(|_| !had_failed) {
                    self.journal.tell(failure);
                }
                if has_files {
                    self.follow_files();
                }
            }
            Letter::Monitor(Heard::ForPeople(news)) => self.tell_of_resource(&news),
            Letter::Monitor(Heard::Hung(units, why)) => {
                self.journal.tell(telling::hung(&units, why));
            }
            Letter::Monitor(Heard::OldMonitorGroups(groups)) => {
                self.versions.set_old_monitor_groups(groups);
            }
            Letter::Monitor(Heard::Trouble(why)) => {
                self.journal.tell(telling::trouble("monitor", why));
            }
            Letter::Unfit(groups) => self.report_unfit(groups),
            Letter::Guests(report) => self.guests_reported(*report),
            Letter::Files(seen) => self.files_seen(seen),
            Letter::Copies(group, note) => self.copies_noted(group, *note),
            Letter::Interfaces(on_host) => self.interfaces_seen(on_host),
            Letter::Laid(order, laid) => self.laid(*order, laid),
            Letter::Ask(ask) => self.ask(*ask),
            Letter::NotAlerted(why) => {
                self.journal.tell(telling::trouble(alerts::PART, why));
            }
            Letter::Looked(look) => self.looked(*look),
            Letter::Facts(facts) => self.send_facts(&facts),
            Letter::Had(for_whom, ticket, had) => self.has_looked(for_whom, ticket, had),
            Letter::Replies(asker, reply) => self.reply(asker, reply),
            Letter::Stop => self.asked_to_stop = true,
        }
    }

    fn carry_out(&mut self) {
        let mut datagrams = Vec::new();
        self.disks.custody.settle(&mut self.node, clock());
        while let Some(output) = self.next_output() {
            match output {
                Output::Datagram(to, datagram) => {
                    datagrams.push(Outgoing {
                        to,
                        bytes: datagram.to_bytes_with_level(Level::NEWEST),
                        turn: datagram.turn(),
                    });
                }
                Output::Message(to, message) => self.send(&to, &message),
                Output::Monitor(order) => self.order_monitor(order),
                Output::Answer { ticket, answer } if copies::Replication::owns(ticket) => {
                    self.copies.answered(ticket, &answer);
                }
                Output::Answer { ticket, answer } => self.people.answered(ticket, answer),
                Output::Everywhere { ticket, .. } => self.people.everywhere(ticket),
                Output::SetAside(aside) => {
                    self.stored.writer.set_aside(telling::unlike(aside.why));
                    self.journal.tell(telling::set_aside(&aside, &self.node));
                }
                Output::Event(event) => {
                    if let Some(happening) = telling::of_node(&event, &self.node) {
                        self.journal.tell(happening);
                    }
                }
                // `next_output` has already passed disk and log orders to the quorum disk manager.
                Output::Disk(_) | Output::Log(_) | _ => {}
            }
        }
        // Our longest datagram is far below the size limit.
        let _too_long = self.net.beats.send_all(datagrams);
        self.keep_copy();
        self.publish_rights();
    }

    /// Persists the replica's new records, and updates the network layer's list of cluster members.
    fn keep_copy(&mut self) {
        let copy = self.node.copy();
        let position = copy.position();
        if position == self.stored.position {
            if self.net.peers.is_empty() {
                self.know_peers();
            }
            return;
        }
        let mut concerns_cluster = false;
        match copy.records_after(self.stored.position) {
            Some(records) => {
                for record in records {
                    self.stored.writer.follow(record, copy.database());
                    concerns_cluster |= record.transaction().concerns_cluster();
                    output::forget_deleted(&self.canvass.places, record.transaction());
                }
            }
            None => {
                self.stored.writer.replace(copy.database());
                concerns_cluster = true;
            }
        }
        if !concerns_cluster {
            self.stored.position = position;
            return;
        }
        for happening in telling::of_records(copy, self.stored.position, clock().clock.wall_ms) {
            self.journal.tell(happening);
        }
        let before = std::mem::replace(&mut self.stored.position, position);
        self.resources.rights.outdate();
        self.alerts.know(copy.database());
        if let Some(name) = self.node.name_of(self.me) {
            let views = self.node.views();
            self.resources.fitness.know(&self.seat.name, name, views);
        }
        self.apply_access();
        self.follow_files();
        self.watch_guests(before);
        let groups = self.node.views().groups.values();
        let held = groups.filter(|group| group.held).map(|group| &group.name);
        if let Err(why) = self.resources.held.keep(held.cloned().collect()) {
            let why = format!("the checks of a held group go on: {why}");
            self.journal.tell(telling::trouble("monitor", why));
        }
        self.know_peers();
    }

    fn name_of(&self, node: NodeNumber) -> String {
        let name = self.node.name_of(node);
        name.map_or_else(|| format!("node {}", node.0), str::to_owned)
    }
}

/// Maximum number of events that are handled before anything is sent or written. Heartbeats are
/// delayed by at most two milliseconds.
const LETTERS_AT_ONCE: usize = 32;

/// Longest interval between two polls of pending requests.
const PEOPLE_AT_LEAST: Duration = Duration::from_millis(20);
