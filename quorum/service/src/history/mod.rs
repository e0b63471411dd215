//! Drives the history of outages: feeds the core's tracker, submits its updates to the owner, and
//! passes its snapshots to the other nodes and to a local file.

mod document;
pub(crate) mod events;
mod file;
pub(crate) mod latency;
mod own_losses;

use crate::base::question::Question;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, clock, event_text};
use crate::disks::hosting::Hosting;
use crate::groups::monitors::MonitorEvent;
use data_encoding::BASE64;
use file::StateFile;
use latency::LatencyMeter;
use own_losses::OwnLosses;
use quorum_arbiter::host::now;
use quorum_core::change::Verb;
use quorum_core::health_check::CheckOutput;
use quorum_core::history::{LossCause, ROOT, Scene, Tracker, Update, follow};
use quorum_core::ids::NodeNumber;
use quorum_core::node::{Answer, Message, Node, ServicePart, ServiceRequests};
use quorum_core::resource::is_process_exit;
use quorum_core::resource::{ResourceUpdate, Step, StepOutput};
use quorum_core::times::ClusterTimes;
use quorum_core::views::configured_name;
use quorum_core::{Instant, Timed, wire};
use quorum_net::seat::Seat;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Maximum number of updates in one request, so that their ledgers fit into one transaction.
const BATCH_MAX: usize = 16;

/// Maximum number of updates that wait for the owner.
const QUEUE_MAX: usize = 4096;

/// Delay before a refused request is repeated, as when the database is full.
const RETRY_DELAY: Duration = Duration::from_mins(10);

/// Longest interval between two stored snapshots. A power loss of the whole cluster is overstated
/// by at most this much.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// Minimum interval between two snapshots for each group, which limits their cost in a large
/// cluster.
const SNAPSHOT_DELAY_PER_GROUP: Duration = Duration::from_micros(500);

/// Interval at which a member notes that its owner reaches the peers that it does not hear itself.
const VOUCH_INTERVAL: Duration = Duration::from_millis(500);

/// This node's part in recording the history.
pub(crate) struct Recorder {
    tracker: Tracker,
    pub(crate) latency: LatencyMeter,
    file: StateFile,
    own_losses: OwnLosses,
    /// The updates that the owner has not acknowledged, oldest first.
    queue: Vec<(String, Update)>,
    /// The number of updates in the pending request.
    in_flight: Option<usize>,
    /// The nodes that need a snapshot.
    uninformed: BTreeSet<NodeNumber>,
    next_submit: Instant,
    next_snapshot: Instant,
    next_save: Instant,
    next_vouch: Instant,
}

impl Recorder {
    /// Continues from the file in the directory `state`. `lease_end` is the end of the previous
    /// incarnation's lease.
    pub(crate) fn open(
        state: &Path,
        seat: &Seat,
        node: &Node,
        times: ClusterTimes,
        lease_end: Instant,
    ) -> io::Result<Self> {
        let file = StateFile::open(state, &seat.cluster)?;
        let mut tracker = Tracker::new(times, lease_end);
        let stored = file.read();
        let downtime = stored.as_ref().map(|(_, downtime)| *downtime);
        let stored = stored.map(|(stored, downtime)| {
            tracker.restore(&scene(seat.number(), node), stored.snapshot, downtime);
            (stored.queue, stored.latencies)
        });
        let (queue, latencies) = stored.unwrap_or_default();
        Ok(Self {
            tracker,
            latency: LatencyMeter::new(latencies),
            file,
            own_losses: OwnLosses::new(node, seat.number(), downtime),
            queue,
            in_flight: None,
            uninformed: BTreeSet::new(),
            next_submit: Instant::ZERO,
            next_snapshot: Instant::ZERO,
            next_save: Instant::ZERO,
            next_vouch: Instant::ZERO,
        })
    }

    /// Records a datagram before the node handles it.
    pub(crate) fn on_heartbeat(&mut self, cx: &Context, from: NodeNumber) {
        self.tracker.on_heartbeat(now(), from);
        self.latency.on_heartbeat(cx, from);
    }

    /// Records the current lease and owner, by which later outages are dated. Returns whether this
    /// part must run.
    pub(crate) fn follow_lease(&mut self, cx: &Context, at: Instant) -> bool {
        follow(&mut self.tracker, &cx.node, at);
        self.own_losses.observe(cx, at) || self.tracker.has_changed()
    }

    /// Records a monitor's event before the node handles it.
    pub(crate) fn on_monitor_event(&mut self, cx: &Context, event: &MonitorEvent) {
        if let MonitorEvent::ResourceUpdate(
            ResourceUpdate::Failed(unit, why)
            | ResourceUpdate::Failing(unit, why)
            | ResourceUpdate::Unfit(unit, why),
        ) = event
        {
            let is_exit = is_process_exit(why);
            let scene = scene(cx.me, &cx.node);
            self.tracker.on_failure(&scene, unit, why, is_exit);
        }
    }

    /// Records a resource's failure if its secrets could not be delivered.
    pub(crate) fn on_step_output(&mut self, cx: &Context, output: &StepOutput) {
        if let StepOutput::Failed(id, why) = output
            && id.step == Step::Secrets
        {
            let scene = scene(cx.me, &cx.node);
            self.tracker
                .on_check_failure(&scene, &id.unit, why, scene.at);
        }
    }

    /// Records a resource's failure if its health check has caused one.
    pub(crate) fn on_check_output(&mut self, cx: &Context, output: &CheckOutput) {
        if let CheckOutput::Failed {
            unit, why, since, ..
        } = output
        {
            let scene = scene(cx.me, &cx.node);
            self.tracker.on_check_failure(&scene, unit, why, *since);
        }
    }

    /// Records what a group that is starting on this node has left on its former node.
    pub(crate) fn on_data_loss(&mut self, group: &str, lost: &str) {
        self.tracker.on_data_loss(group, lost);
    }

    /// Returns the groups that have an unplanned outage, and their parents.
    pub(crate) fn interrupted_groups(&self, cx: &Context) -> BTreeSet<String> {
        let ongoing = self.tracker.all_ongoing(&scene(cx.me, &cx.node));
        let unplanned = ongoing
            .into_iter()
            .filter(|(_, one)| !one.kind.is_planned());
        unplanned
            .flat_map(|(name, _)| [configured_name(&name).to_owned(), name])
            .collect()
    }

    pub(crate) fn on_reconnected(&mut self, node: NodeNumber) {
        self.tracker.on_reconnected(node);
    }

    /// Handles another node's snapshot, which is CBOR in Base64.
    pub(crate) fn on_snapshot(&mut self, cx: &Context, from: NodeNumber, encoded: &str) {
        let bytes = BASE64.decode(encoded.as_bytes()).unwrap_or_default();
        if let Ok(snapshot) = minicbor::decode(&bytes) {
            self.tracker.merge(&scene(cx.me, &cx.node), from, snapshot);
        }
    }

    pub(crate) fn on_reply(&mut self, cx: &Context, answer: &Answer) {
        let count = self.in_flight.take().unwrap_or(0);
        match answer {
            Answer::Done { .. } => {
                self.queue.drain(..count);
                self.next_save = Instant::ZERO;
            }
            Answer::Refused { refusal } => {
                self.next_submit = now() + RETRY_DELAY;
                let why = format!("cannot record outages: {}", refusal.text);
                cx.journal.log_event(event_text::trouble_event(ROOT, why));
            }
            Answer::TooOld | Answer::Unknown { .. } => self.next_submit = now() + cx.times.lease,
        }
    }

    fn publish_snapshot(&mut self, cx: &mut Context) {
        let (at, views) = (now(), cx.node.views());
        let snapshot = self.tracker.snapshot(&scene(cx.me, &cx.node));
        let groups = u32::try_from(views.groups.len()).unwrap_or(u32::MAX);
        self.next_snapshot = at + SNAPSHOT_DELAY_PER_GROUP * groups;
        let to = Vec::from_iter(std::mem::take(&mut self.uninformed));
        if !to.is_empty() {
            let snapshot = BASE64.encode(&wire::to_bytes(&snapshot));
            let question = serde_json::to_vec(&Question::Outages { snapshot }).unwrap_or_default();
            cx.send(
                &to,
                &Message::Question {
                    ticket: 0,
                    question,
                },
            );
        }
        if at >= self.next_save {
            self.next_save = at + SAVE_INTERVAL;
            self.file.write(snapshot, &self.queue, &self.latency.log);
        }
    }

    fn submit(&mut self, cx: &mut Context) {
        let updates: Vec<_> = self.queue.iter().take(BATCH_MAX).cloned().collect();
        self.in_flight = Some(updates.len());
        let verb = Verb::RecordHistory { updates };
        let request = cx.new_request(verb, ROOT.to_owned(), String::new(), false, None);
        cx.node.ask_for_part(clock(), ServicePart::History, request);
    }

    fn submit_loss_cause(&mut self, cx: &mut Context, at_ms: u64, cause: LossCause) {
        self.in_flight = Some(0);
        let node = cx.name_of(cx.me);
        let reason = format!("{node} reports why it was lost: {}", cause.text());
        let cause = cause.name().to_owned();
        let verb = Verb::RecordLossCause { node, at_ms, cause };
        let request = cx.new_request(verb, "membership".to_owned(), reason, false, None);
        cx.node.ask_for_part(clock(), ServicePart::History, request);
    }

    /// Stores the final state, or removes it if the machine forgets its cluster.
    pub(crate) fn close(mut self, cx: &Context) {
        let scene = scene(cx.me, &cx.node);
        self.tracker.observe(&scene);
        self.queue.extend(self.tracker.take_updates());
        let snapshot = self.tracker.snapshot(&scene);
        self.file.write(snapshot, &self.queue, &self.latency.log);
        self.file.close(cx.exit.forget_cluster);
    }
}

impl Part for Recorder {
    type Uses<'a> = &'a Hosting;

    /// Observes the node, and sends and stores whatever is due.
    fn handle(&mut self, cx: &mut Context, hosting: Self::Uses<'_>, wait: &mut Wait<'_>) {
        let scene = scene(cx.me, &cx.node);
        let at = scene.at;
        self.tracker.observe(&scene);
        let freezes = self.tracker.take_freezes();
        // The lease may have returned before the freeze is reported.
        let has_new_freeze = freezes.iter().any(|(_, is_frozen)| *is_frozen);
        let has_lease = scene.lease.runs(at);
        // A service that has just started has not heard from anybody yet.
        if (has_new_freeze || !has_lease) && cx.node.has_been_member() {
            self.tracker
                .on_unreachable(&hosting.unreachable_machines(cx));
        }
        for (group, is_frozen) in freezes {
            events::log_freeze(cx, &group, is_frozen);
        }
        self.uninformed
            .extend(self.tracker.take_recipients(&cx.node));
        if self.tracker.take_should_save() {
            self.next_save = at;
        }
        self.queue.extend(self.tracker.take_updates());
        self.queue.truncate(QUEUE_MAX);
        if (at >= self.next_save || !self.uninformed.is_empty())
            && wait.has_passed(self.next_snapshot)
        {
            self.publish_snapshot(cx);
        }
        if !self.queue.is_empty() && self.in_flight.is_none() && wait.has_passed(self.next_submit) {
            self.submit(cx);
        }
        if self.in_flight.is_none()
            && let Some((at_ms, cause)) = self.own_losses.unrecorded.take()
        {
            self.submit_loss_cause(cx, at_ms, cause);
        }
        if cx.node.relies_on_rosters() || cx.node.others().any(|peer| !peer.heard) {
            wait.is_due(&mut self.next_vouch, VOUCH_INTERVAL);
        }
        wait.until(self.tracker.timers().chain([self.next_save]));
        wait.on(Topics::CLUSTER | Topics::REPORTS | Topics::HOSTS.only_if(!has_lease));
    }
}

fn scene(me: NodeNumber, node: &Node) -> Scene<'_> {
    quorum_core::history::scene(me, node, clock())
}
