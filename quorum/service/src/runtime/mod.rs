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
//! Code that a lease depends on never blocks on a disk, a name server or another program. Each of
//! those operations runs on its own thread.

mod dispatch;
mod events;
mod routine;
mod startup;

use crate::base::peer_query::PeerQueries;
use crate::base::store::StoreWriter;
use crate::base::{Context, Event, EventSender, ServeError, clock, event_text, inbox};
use crate::disks::Disks;
use crate::disks::hosting::Hosting;
use crate::groups::guests::{Guests, following};
use crate::groups::{Resources, copies};
use crate::history::Recorder;
use crate::http::{AdminServer, HttpsServer};
use crate::membership::beat_queue::BeatQueue;
use crate::membership::destroy::DestroyDriver;
use crate::membership::leaving::set_aside;
use crate::membership::links::Links;
use crate::membership::readdress::SeatSync;
use crate::membership::versions::Reports;
use crate::power::FenceAgents;
use crate::probes::gaps::ReachabilityGaps;
use crate::queries::check::SelfCheck;
use crate::queries::output;
use crate::queries::pulse::MachineFacts;
use crate::requests::access;
use crate::requests::pending::PendingRequests;
use crate::requests::watches::Watches;
use crate::status::alarms::AlarmDriver;
use crate::status::builder::Sources;
use crate::status::change_events::change_events_after;
use crate::status::onsets::Onsets;
use crate::status::{alerts, departures};
use crate::{history, power};
use alerts::Alerts;
use events::Input;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_arbiter::host::panics::abort_on_panic;
use quorum_arbiter::host::realtime::make_thread_preferred;
use quorum_core::database::{Effect, Key};
use quorum_core::ids::Position;
use quorum_core::internal::outputs::NodeOutput;
use quorum_core::internal::{PartReply, ServicePart, ServiceRequests};
use quorum_core::level::Level;
use quorum_core::node::Output;
use quorum_core::resource::internal::Stepping;
use quorum_net::comms::Outgoing;
use quorum_net::invite::Invitations;
use std::path::PathBuf;
use std::time::Duration;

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
    pub(crate) cx: Context,
    alerts: Alerts,
    pending: PendingRequests,
    links: Links,
    invitations: Invitations,
    secrets: crate::secrets::Secrets,
    resources: Resources,
    fence_agents: FenceAgents,
    guests: Guests,
    watchdog: crate::watchdog::KeeperLink,
    roll_worker: crate::roll::hook::RollWorker,
    history: Recorder,
    copies: copies::Replication,
    versions: Reports,
    /// The server of the administration socket. Dropping it closes the socket.
    admin: AdminServer,
    https: HttpsServer,
    self_check: SelfCheck,
    machine_facts: MachineFacts,
    watches: Watches,
    stored: StoredReplica,
    pub(crate) disks: Disks,
    gaps: ReachabilityGaps,
    disk_health: crate::probes::disk_health::DiskHealth,
    old_writes: crate::probes::old_writes::OldWrites,
    initiators: crate::probes::initiators::InitiatorCheck,
    host_rules: crate::probes::host_rules::HostRules,
    type_probes: crate::probes::kinds::TypeProbes,
    alarms: AlarmDriver,
    onsets: Onsets,
    hosting: Hosting,
    seat_sync: SeatSync,
    queries: PeerQueries,
    destroy: DestroyDriver,
    routine: routine::Routine,
}

/// This node's replica of the database on its local disk.
struct StoredReplica {
    writer: StoreWriter,
    /// The last transaction that was handed to `writer`.
    position: Position,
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
        self.disks.ensure_quorum_disk_probe(&self.cx);
        access::apply_access(&self.cx, &self.links, &self.https);
        self.guests.start_watching(&mut self.cx);
        self.execute_outputs();
        while !self.cx.exit.requested {
            let timeout = self.idle_timeout();
            let due = now() + timeout;
            let received = self.inbox.recv_timeout(timeout);
            self.history
                .latency
                .on_wake(due, self.disks.slowest_round());
            // Poll the disks first, because any lease granted now counts from the latest proof of
            // disk ownership.
            self.disks.poll(&mut self.cx);
            if let Ok(received) = received {
                self.handle_event_batch(received);
            }
            if self.secrets.poll(&mut self.cx) {
                self.guests.republish_unfit(&mut self.cx);
            }
            self.pending.submit_prepared(&mut self.cx);
            self.pending.submit_batch(&mut self.cx);
            let at = now();
            let checks = self.routine.take_due(&self.cx.node, at)
                || self
                    .gaps
                    .references
                    .next_deadline()
                    .is_some_and(|due| at >= due);
            if checks {
                self.run_periodic_checks();
            }
            let clock = clock();
            if self
                .cx
                .node
                .next_deadline()
                .is_some_and(|due| clock.at >= due)
            {
                self.cx.node.tick(clock);
            }
            self.execute_outputs();
            let observes = self.routine.take_news() || checks;
            self.history.follow_lease(&self.cx);
            while observes && self.history.poll(&mut self.cx, &self.hosting) {
                self.execute_outputs();
            }
            if observes || self.copies.has_workers() {
                self.copies.poll(&mut self.cx, &mut self.guests);
            }
            self.links.complete_evictions(&self.cx, &self.invitations);
            self.retry_deferred_changes();
            self.cx.poll_proposals();
            self.pending
                .poll(&mut self.cx, &self.invitations, &self.hosting);
            for ask in self.pending.take_ready_reads(&mut self.cx) {
                self.dispatch(ask);
            }
            self.self_check
                .send_self_check(&mut self.cx, &self.links, &mut self.queries);
            self.poll_queries();
            self.destroy
                .poll(&mut self.cx, &self.disks, &mut self.queries);
            self.watches.poll(self.cx.node.copy());
            self.pending.submit_prepared(&mut self.cx);
        }
        self.pending.abandon_late_changes(&self.cx);
        self.history.close(&self.cx);
        if self.cx.exit.forget_cluster {
            if self.destroy.is_ending() {
                following::give_guests_back(&self.cx);
            }
            self.resources.release_units();
            crate::groups::unfenced::drain_before_leaving(&self.cx);
            self.watchdog.release(&self.cx);
            self.secrets.forget(&self.cx);
            // Dropping the writer flushes its queue and stops its thread.
            drop(self.stored.writer);
            if let Err(why) = set_aside(&self.cx.places.state) {
                let trouble = event_text::trouble_event("state", why.to_string());
                self.cx.journal.log_event(trouble);
            }
        }
        // Stop serving before writing the new membership record. A client that sees the new record
        // then waits for the restarted service.
        drop((self.https, self.admin));
        if let Some(Err(why)) = self
            .cx
            .exit
            .next_seat
            .map(|seat| seat.write(&self.cx.places.state))
        {
            let trouble = event_text::trouble_event("state", why.to_string());
            self.cx.journal.log_event(trouble);
        }
        self.cx.exit.restart
    }

    fn run_periodic_checks(&mut self) {
        self.seat_sync
            .poll(&mut self.cx, &mut self.links, !self.pending.is_empty());
        self.links.watch_connections(&self.cx);
        self.versions.report_to_listed_peers(&mut self.cx);
        self.hosting.poll(&mut self.cx);
        self.watchdog.poll(&mut self.cx, &self.hosting);
        self.roll_worker.poll(&mut self.cx);
        self.fence_agents.watch_secrets(&mut self.cx);
        self.gaps.poll(
            &mut self.cx,
            &mut self.links,
            &self.disks,
            &self.hosting,
            &self.resources.strays,
            || self.https.fault(clock().clock.wall_ms),
        );
        self.links
            .report_changed_links(&mut self.cx, self.gaps.findings());
        self.disk_health.poll(&mut self.cx, &self.disks);
        self.old_writes.poll(&mut self.cx, &self.disks);
        self.initiators.poll(&mut self.cx, &self.disks);
        self.links.poll_twins(&mut self.cx, &mut self.disks);
        self.host_rules.poll(&mut self.cx);
        self.type_probes.poll(&mut self.cx);
        self.resources
            .strays
            .poll(&mut self.cx, self.resources.adoption.as_ref());
        crate::base::node_faults::poll(&mut self.cx);
        self.alarms.poll(
            &mut self.cx,
            &self.hosting,
            &self.alerts,
            &self.history,
            |cx| {
                let sources = Sources {
                    cx,
                    copies: &self.copies,
                    disks: &self.disks,
                    hosting: &self.hosting,
                    history: &self.history,
                    onsets: &self.onsets,
                };
                sources.assessment(clock())
            },
        );
    }

    const fn sources(&self) -> Sources<'_> {
        Sources {
            cx: &self.cx,
            copies: &self.copies,
            disks: &self.disks,
            hosting: &self.hosting,
            history: &self.history,
            onsets: &self.onsets,
        }
    }

    /// Returns how long the thread may sleep if no event arrives.
    pub(crate) fn idle_timeout(&self) -> Duration {
        if !self.pending.batch.is_empty() {
            return self.pending.batch_delay();
        }
        let deadlines = [
            self.cx.node.next_deadline(),
            self.gaps.references.next_deadline(),
        ];
        let due = deadlines.into_iter().flatten().min();
        let left = due.map_or(Duration::MAX, |due| due.saturating_since(now()));
        let has_pending = !self.pending.is_empty()
            || self.cx.changes.has_proposals()
            || self.self_check.has_result()
            || !self.queries.is_empty();
        left.min(if has_pending {
            PENDING_POLL_INTERVAL
        } else {
            self.disks.feed_interval()
        })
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

    pub(crate) fn execute_outputs(&mut self) {
        let mut datagrams = Vec::new();
        self.disks.custody.settle(&mut self.cx.node, clock());
        while let Some(output) = self.next_output() {
            let datagrams_before = datagrams.len();
            match output.into() {
                NodeOutput::Datagram(to, datagram) => {
                    datagrams.push(Outgoing {
                        to,
                        bytes: datagram.to_bytes_with_level(Level::NEWEST),
                        turn: datagram.heartbeat_number(),
                    });
                }
                NodeOutput::Packet(to, packet) => datagrams.push(Outgoing {
                    to,
                    bytes: packet.to_bytes(Level::NEWEST),
                    turn: packet.turn(),
                }),
                NodeOutput::Message(to, message) => self.cx.send(&to, &message),
                NodeOutput::HealthCheck(output) => {
                    self.history.on_check_output(&self.cx, &output);
                    self.resources.on_check_output(&self.cx, *output);
                }
                NodeOutput::Power(output) => self.fence_agents.execute(&self.cx, *output),
                NodeOutput::Monitor(order) => self.resources.execute(&self.cx, order),
                NodeOutput::Answer { ticket, answer } => self.pending.on_reply(ticket, answer),
                NodeOutput::Everywhere { ticket, .. } => self.pending.on_applied_everywhere(ticket),
                NodeOutput::SetAside(aside) => {
                    self.stored
                        .writer
                        .set_aside(event_text::mismatch_text(aside.why));
                    self.cx
                        .journal
                        .log_event(event_text::set_aside_event(&aside, &self.cx.node));
                }
                NodeOutput::Event(quorum_core::node::Event::TermEnded { .. })
                    if self.disks.refuses_log(&self.cx) => {}
                NodeOutput::Event(event) => {
                    if let Some(happening) = event_text::node_event(&event, &self.cx.node) {
                        self.cx.journal.log_event(happening);
                    }
                }
                // `next_output` has already passed disk and log commands to the quorum disk
                // manager.
                NodeOutput::Disk(_) | NodeOutput::Log(_) => {}
            }
            if datagrams.len() == datagrams_before {
                self.routine.interrupt();
            }
        }
        while let Some(reply) = self.cx.node.poll_part_reply() {
            self.routine.interrupt();
            self.deliver_reply(reply);
        }
        self.links.send_datagrams(datagrams);
        self.persist_replica();
        self.resources.publish_rights(&self.cx);
        if self.resources.poll_storage(&mut self.cx) {
            self.execute_outputs();
        }
    }

    fn deliver_reply(&mut self, reply: PartReply) {
        let PartReply { ticket, answer, .. } = reply;
        match reply.part {
            ServicePart::Proposals => self.cx.changes.on_reply(ticket, answer),
            ServicePart::Copies => self.copies.on_reply(ticket, &answer),
            ServicePart::History => self.history.on_reply(&self.cx, &answer),
            ServicePart::FollowedFiles => {
                let follower = &mut self.resources.follower;
                follower.on_reply(&mut self.cx, ticket, answer);
            }
        }
    }

    /// Returns the node's next output. If there is none, performs the steps that orders wait for.
    fn next_output(&mut self) -> Option<Output> {
        loop {
            if let Some(output) = self.disks.next_output(&mut self.cx) {
                return Some(output);
            }
            let mut next = Some(self.cx.node.poll_step()?);
            self.routine.interrupt();
            while let Some(output) = next {
                self.history.on_step_output(&self.cx, &output);
                self.resources
                    .on_step_output(&mut self.cx, &mut self.secrets, output);
                next = self.cx.node.poll_step();
            }
        }
    }

    /// Persists the replica's new records, and updates the network layer's list of cluster members.
    pub(crate) fn persist_replica(&mut self) {
        let replica = self.cx.node.copy();
        let position = replica.position();
        if position == self.stored.position {
            self.stored.writer.catch_up(replica.database());
            if !self.links.has_peers() {
                self.resources.update_adoption(&self.cx);
                self.links.update_peers(&self.cx);
            }
            return;
        }
        let (mut concerns_cluster, mut only_application_keys) = (false, true);
        match replica.records_after(self.stored.position) {
            Some(records) => {
                for record in records {
                    self.stored.writer.follow(record, replica.database());
                    concerns_cluster |= record.transaction().concerns_cluster();
                    let effects = record.transaction().effects();
                    only_application_keys &=
                        !effects.is_empty() && effects.iter().all(changes_application_key);
                    history::events::log_outages(&self.cx, record.transaction());
                    self.alarms
                        .on_transaction(&self.cx, &self.alerts, record.transaction());
                    power::events::report_power_off(&self.cx, record.transaction());
                    output::prune_deleted_output(&self.cx.places, record.transaction());
                }
            }
            None => {
                self.stored.writer.replace(replica.database());
                (concerns_cluster, only_application_keys) = (true, false);
            }
        }
        self.routine.on_change(now(), only_application_keys);
        if !concerns_cluster {
            self.stored.position = position;
            return;
        }
        departures::report_after(&self.cx, self.stored.position);
        for happening in change_events_after(replica, self.stored.position, clock().clock.wall_ms) {
            self.cx.journal.log_event(happening);
        }
        let before = std::mem::replace(&mut self.stored.position, position);
        self.alerts.reload(replica.database());
        self.secrets.poll_soon();
        access::apply_access(&self.cx, &self.links, &self.https);
        self.resources.on_database_change(&self.cx);
        self.guests.watch_guests(&mut self.cx, before);
        self.resources.update_adoption(&self.cx);
        self.links.update_peers(&self.cx);
    }
}

fn changes_application_key(effect: &Effect) -> bool {
    let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
    Key::is_application_change(key.as_str())
}

/// Maximum number of events to handle before sending or writing anything. A full batch delays
/// heartbeats by at most two milliseconds.
const EVENT_BATCH_MAX: usize = 32;

/// Longest interval between two polls of pending requests.
const PENDING_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests;
