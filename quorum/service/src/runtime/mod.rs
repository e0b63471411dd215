//! The service of one node: a thread that owns the pure `Node` and executes its outputs.
//!
//! ```text
//!   network ─┐                                   ┌─► network
//!   disk ────┤                                   ├─► contender, log writer
//!   monitor ─┼─► inbox ─► Node ─► outputs ───────┼─► monitor
//!   clients ─┤            (one thread)           ├─► clients
//!   time ────┘                                   └─► the local replica, the journal
//! ```
//!
//! The loop sleeps until an event arrives or the timer table has a
//! deadline, and then runs only the parts that have work ([`crate::base::schedule`]).
//!
//! | file | purpose |
//! |---|---|
//! | `events`, `dispatch` | route events and requests to the parts |
//! | `parts` | lists the parts, with what each uses |
//! | `outputs` | carries out the node's outputs |
//! | `replica` | stores the replica's changes, and passes them on |
//! | `node_watch` | finds what else has changed in the node |
//! | `startup`, `shutdown` | the first and the last steps |
//!
//! Code that a lease depends on never blocks on a disk, a name server or another program. Each of
//! those operations runs on its own thread.

mod dispatch;
mod events;
pub mod fuzzing;
mod lost_changes;
mod node_watch;
mod outputs;
mod parts;
mod replica;
mod shutdown;
mod startup;

use crate::base::changes::Proposals;
use crate::base::node_faults::FaultPublisher;
use crate::base::peer_query::PeerQueries;
use crate::base::schedule::{Scheduled, TimerTable, Topics};
use crate::base::{Context, Event, EventSender, ServeError, clock, inbox};
use crate::disks::hosting::Hosting;
use crate::disks::{Disks, Feeder};
use crate::groups::guests::Guests;
use crate::groups::{Resources, copies};
use crate::history::Recorder;
use crate::http::{AdminServer, HttpsServer};
use crate::membership::beat_queue::BeatQueue;
use crate::membership::destroy::DestroyDriver;
use crate::membership::links::Links;
use crate::membership::profile::ProfileDriver;
use crate::membership::readdress::SeatSync;
use crate::membership::versions::Reports;
use crate::power::FenceAgents;
use crate::probes::disk_health::DiskHealth;
use crate::probes::gaps::ReachabilityGaps;
use crate::probes::host_rules::HostRules;
use crate::probes::initiators::InitiatorCheck;
use crate::probes::kinds::TypeProbes;
use crate::probes::link_health::LinkHealth;
use crate::probes::old_writes::OldWrites;
use crate::probes::open_files::OpenFiles;
use crate::probes::overdue::OverdueProbes;
use crate::probes::packet_size::PacketSizes;
use crate::queries::check::SelfCheck;
use crate::queries::pulse::MachineFacts;
use crate::requests::access::TokenDeadline;
use crate::requests::pending::PendingRequests;
use crate::requests::watches::Watches;
use crate::roll::hook::RollWorker;
use crate::secrets::Secrets;
use crate::secrets::log_key::LogKeyKeeper;
use crate::status::alarms::AlarmDriver;
use crate::status::alerts::Alerts;
use crate::status::builder::Sources;
use crate::status::view::SharedOnsets;
use crate::watchdog::KeeperLink;
use events::Input;
use node_watch::NodeWatch;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_arbiter::host::panics::abort_on_panic;
use quorum_arbiter::host::realtime::make_thread_preferred;
use quorum_core::Instant;
use quorum_net::invite::Invitations;
use replica::StoredReplica;
use std::path::PathBuf;
use std::time::Duration;

/// Maximum number of events to handle before sending or writing anything. A full batch delays
/// heartbeats by at most two milliseconds.
const EVENT_BATCH_MAX: usize = 32;

/// A handle that stops the service from another thread, such as a signal handler's.
#[derive(Clone, Debug)]
pub struct Stopper(EventSender);

impl Stopper {
    /// Stops the service. Running groups continue under their lease.
    pub fn stop(&self) {
        let _ended = self.0.send(Event::Stop);
    }
}

/// A node's service, ready to run.
pub struct Service {
    inbox: inbox::Inbox<Input>,
    beat_queue: BeatQueue,
    timers: TimerTable,
    node_watch: NodeWatch,
    pub(crate) cx: Context,
    alerts: Alerts,
    pending: Scheduled<PendingRequests>,
    proposals: Scheduled<Proposals>,
    links: Scheduled<Links>,
    invitations: Invitations,
    secrets: Scheduled<Secrets>,
    log_key: Scheduled<LogKeyKeeper>,
    token_deadline: Scheduled<TokenDeadline>,
    resources: Resources,
    fence_agents: Scheduled<FenceAgents>,
    guests: Scheduled<Guests>,
    watchdog: Scheduled<KeeperLink>,
    roll_worker: Scheduled<RollWorker>,
    history: Scheduled<Recorder>,
    copies: Scheduled<copies::Replication>,
    versions: Scheduled<Reports>,
    /// The server of the administration socket. Dropping it closes the socket.
    admin: AdminServer,
    https: HttpsServer,
    self_check: Scheduled<SelfCheck>,
    machine_facts: MachineFacts,
    watches: Scheduled<Watches>,
    stored: Scheduled<StoredReplica>,
    disks: Scheduled<Disks>,
    feeder: Scheduled<Feeder>,
    gaps: Scheduled<ReachabilityGaps>,
    overdue: Scheduled<OverdueProbes>,
    disk_health: Scheduled<DiskHealth>,
    link_health: Scheduled<LinkHealth>,
    old_writes: Scheduled<OldWrites>,
    initiators: Scheduled<InitiatorCheck>,
    packet_sizes: Scheduled<PacketSizes>,
    host_rules: Scheduled<HostRules>,
    open_files: Scheduled<OpenFiles>,
    type_probes: Scheduled<TypeProbes>,
    fault_publisher: Scheduled<FaultPublisher>,
    alarms: Scheduled<AlarmDriver>,
    onsets: SharedOnsets,
    hosting: Scheduled<Hosting>,
    seat_sync: Scheduled<SeatSync>,
    profile: Scheduled<ProfileDriver>,
    queries: Scheduled<PeerQueries>,
    destroy: Scheduled<DestroyDriver>,
}

impl std::fmt::Debug for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "the service of node {} of {}",
            self.cx.me.0, self.cx.seat.name
        )
    }
}

impl Service {
    /// Opens everything that a node needs. `program` is the executable that monitors run.
    ///
    /// # Errors
    /// [`ServeError`].
    pub fn open(places: &Places, program: PathBuf) -> Result<Self, ServeError> {
        startup::open(places, program)
    }

    /// Returns a handle that stops the service.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        Stopper(self.cx.inbox_tx.clone())
    }

    /// Runs the service until it is stopped. Returns `true` if it should be restarted immediately.
    #[must_use]
    pub fn run(mut self) -> bool {
        abort_on_panic();
        // Leases depend on this thread. The heartbeat thread reports a missing privilege.
        let _unprivileged = make_thread_preferred();
        self.apply_stored_replica();
        while !self.cx.exit.requested {
            let received = self.wait();
            self.take_turn(received);
        }
        self.shut_down()
    }

    /// Sleeps until an event arrives or a deadline comes.
    fn wait(&mut self) -> Option<Input> {
        let at = now();
        let due = self.next_deadline().map_or(at, |due| due.max(at));
        let received = self.inbox.recv_timeout(due.saturating_since(at));
        let latency = &mut self.history.without_waking().latency;
        latency.on_wake(due, self.disks.slowest_round());
        received.ok()
    }

    /// Returns the earliest deadline. There always is one, because of the heartbeats.
    fn next_deadline(&mut self) -> Option<Instant> {
        let deadlines = [
            self.timers
                .next_deadline(std::mem::take(&mut self.cx.changed)),
            self.cx.node.next_deadline(),
            self.node_watch.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn take_turn(&mut self, received: Option<Input>) {
        // Feed first, because any lease granted now counts from the latest proof of ownership.
        self.feeder.wake();
        let disks = self.disks.without_waking();
        self.timers
            .run(now(), &mut self.cx, &mut self.feeder, disks);
        if let Some(first) = received {
            self.handle_event_batch(first);
        }
        if self.cx.node.next_deadline().is_some_and(|due| now() >= due) {
            self.cx.node.tick(clock());
        }
        crate::membership::versions::stop_in_earlier_cluster(&mut self.cx);
        self.cx.changed |= Topics::INPUT;
        self.follow_node();
        if self.run_parts(now()) {
            self.follow_node();
        }
    }

    /// Carries out the node's outputs, and announces its changes to the parts.
    fn follow_node(&mut self) {
        self.execute_outputs();
        self.persist_replica();
        let at = now();
        self.node_watch.announce_changes(&mut self.cx, at);
        if self.history.without_waking().follow_lease(&self.cx, at) {
            self.history.wake();
        }
    }

    fn sources(&self) -> Sources<'_> {
        Sources {
            cx: &self.cx,
            copies: &self.copies,
            disks: &self.disks,
            hosting: &self.hosting,
            history: &self.history,
            onsets: &self.onsets,
        }
    }

    /// Handles `first` and the events that have arrived since, so that they share one log write and
    /// one message to each member.
    fn handle_event_batch(&mut self, first: Input) {
        let mut only_requests = matches!(first, Input::Common(Event::Request(_)));
        self.handle_event(first);
        for _ in 1..EVENT_BATCH_MAX {
            // Wait for more clients only if the batch has nothing but client requests. Other events
            // are never delayed.
            let delay = if only_requests {
                self.pending.batch_delay()
            } else {
                Duration::ZERO
            };
            let Ok(received) = self.inbox.recv_timeout(delay) else {
                return;
            };
            only_requests &= matches!(received, Input::Common(Event::Request(_)));
            self.handle_event(received);
        }
        // Datagrams overtake a backlog of other events.
        self.handle_queued_beats();
    }
}

#[cfg(test)]
mod tests;
