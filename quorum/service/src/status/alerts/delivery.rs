//! Delivers events to each alert's program and URL, and retries the urgent ones.
//!
//! Each program and URL has its own thread, so one that hangs delays no other.

use super::{
    Agent, AlertConfig, AlertOrigin, SHUTDOWN_POLL_INTERVAL, environment, episode_detail, webhook,
};
use crate::base::clock;
use crate::base::journal::{Event, unix_micros};
use quorum_arbiter::host::now;
use quorum_core::alarms::{Failure, Loss, Outbox, Step};
use quorum_core::ids::NodeNumber;
use quorum_core::views::Alert;
use quorum_core::views::Content;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// Maximum number of events that wait for their first attempt at one destination.
const BACKLOG_MAX: usize = 16_384;

const QUEUE_IS_FULL: &str = "too many events are waiting";

/// The age in milliseconds from which an alert's text includes the time of its event.
const LATE_MS: i128 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Channel {
    Program,
    Url,
}

impl Channel {
    /// Returns for how long an event is retried. Agents written for Pacemaker expect one run for
    /// each of its alerts, and a program that fails may have delivered the event nevertheless.
    fn retry_period(self, kind: &str) -> Option<Duration> {
        match self {
            _ if !Alert::is_urgent(kind) && Step::of_event(kind).is_none() => None,
            Self::Url => Some(Duration::from_hours(24)),
            Self::Program => (Alert::of(kind) == Alert::Cluster).then_some(Duration::from_hours(1)),
        }
    }

    /// Returns the name of the outbox in which an event waits for its retries. A program may fail
    /// for one event only, so events about different things do not wait for each other.
    fn outbox_name(self, event: &Event) -> String {
        match (self, event.kind.as_str()) {
            (Self::Url, _) => String::new(),
            (Self::Program, "quorum-lost" | "quorum-restored") => "quorum".to_owned(),
            (Self::Program, "cluster-at-risk" | "cluster-safe") => "risk".to_owned(),
            (Self::Program, kind) => match episode_detail(event, "cause") {
                Some(cause) => format!("episode {cause}"),
                None => format!("{kind} {}", event.of.join(" ")),
            },
        }
    }
}

impl Agent {
    pub(super) fn channels(&self) -> impl Iterator<Item = Channel> {
        let all = [
            (Channel::Program, &self.program),
            (Channel::Url, &self.url_file),
        ];
        all.into_iter()
            .filter(|(_, path)| !path.is_empty())
            .map(|(channel, _)| channel)
    }

    /// Makes one attempt at a delivery.
    pub(super) fn deliver(
        &self,
        channel: Channel,
        event: &Event,
        origin: &AlertOrigin,
        nodes: &BTreeMap<String, i64>,
    ) -> Result<(), (Failure, String)> {
        match channel {
            Channel::Program => self.run(&environment(event, origin, nodes)).map_err(|why| {
                let program = Content::Command.harmless_part(&self.program);
                (Failure::Temporary, format!("{program}: {why}"))
            }),
            Channel::Url => webhook::post(&self.url_file, &origin.cluster, &origin.node, event),
        }
    }
}

/// What all delivering threads use.
pub(super) struct Shared {
    pub(super) config: Weak<Mutex<AlertConfig>>,
    pub(super) origin: AlertOrigin,
    pub(super) me: NodeNumber,
    pub(super) on_error: Box<dyn Fn(String) + Send + Sync>,
}

impl Shared {
    /// Returns the current configuration, which is empty once the service has ended.
    fn config(&self) -> AlertConfig {
        self.config
            .upgrade()
            .map(|config| {
                config
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .clone()
            })
            .unwrap_or_default()
    }

    /// Returns the origin with the node's current name.
    fn origin(&self, config: &AlertConfig) -> AlertOrigin {
        let own = config
            .nodes
            .iter()
            .find(|(_, number)| **number == i64::from(self.me.0));
        AlertOrigin {
            cluster: self.origin.cluster.clone(),
            node: own.map_or(&self.origin.node, |(name, _)| name).clone(),
        }
    }
}

/// The queues of all destinations.
pub(super) struct Deliveries {
    shared: Arc<Shared>,
    queues: BTreeMap<(String, Channel), SyncSender<Arc<Event>>>,
}

impl Deliveries {
    pub(super) fn new(shared: Shared) -> Self {
        Self {
            shared: Arc::new(shared),
            queues: BTreeMap::new(),
        }
    }

    pub(super) fn is_needed(&self) -> bool {
        self.shared.config.strong_count() > 0
    }

    /// Queues the event for the alerts that want it, and ends the threads of removed alerts.
    pub(super) fn submit(&mut self, event: Event) {
        let (agents, event) = (self.shared.config().agents, Arc::new(event));
        self.queues
            .retain(|(name, _), _| agents.iter().any(|agent| agent.name == *name));
        for agent in agents.iter().filter(|agent| agent.wants(&event.kind)) {
            for channel in agent.channels() {
                if let Err(why) = self.enqueue(&agent.name, channel, event.clone()) {
                    let loss = Loss::Dropped(event.clone());
                    (self.shared.on_error)(describe(&agent.name, &loss, &why));
                }
            }
        }
    }

    fn enqueue(&mut self, alert: &str, channel: Channel, event: Arc<Event>) -> Result<(), String> {
        let queue = match self.queues.entry((alert.to_owned(), channel)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let (queue, events) = sync_channel(BACKLOG_MAX);
                let destination = Destination {
                    shared: self.shared.clone(),
                    alert: alert.to_owned(),
                    channel,
                };
                std::thread::Builder::new()
                    .name("qctl-alert".into())
                    .spawn(move || destination.run(&events))
                    .map_err(|why| format!("cannot start a thread: {why}"))?;
                entry.insert(queue)
            }
        };
        queue
            .try_send(event)
            .map_err(|_full| QUEUE_IS_FULL.to_owned())
    }
}

/// The program or the URL of one alert.
struct Destination {
    shared: Arc<Shared>,
    alert: String,
    channel: Channel,
}

impl Destination {
    /// Delivers events until their queue is closed. New events take precedence over retries.
    fn run(&self, events: &Receiver<Arc<Event>>) {
        let mut outboxes = BTreeMap::<String, Outbox<Arc<Event>>>::new();
        loop {
            match events.recv_timeout(SHUTDOWN_POLL_INTERVAL) {
                Ok(event) => {
                    let outbox = outboxes.entry(self.channel.outbox_name(&event));
                    self.deliver_new(event, outbox.or_default());
                }
                Err(RecvTimeoutError::Timeout) => {
                    if let Some(outbox) = outboxes.values_mut().min_by_key(|one| one.retry_at()) {
                        self.flush(outbox);
                    }
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
            outboxes.retain(|_, outbox| outbox.retry_at().is_some());
        }
    }

    fn deliver_new(&self, event: Arc<Event>, outbox: &mut Outbox<Arc<Event>>) {
        if let Some(period) = self.channel.retry_period(&event.kind) {
            if self.channel == Channel::Program {
                outbox.end_retries();
            }
            self.report(outbox.push(event, now() + period), QUEUE_IS_FULL);
            self.flush(outbox);
        } else if let Err((_, why)) = self.attempt(&event) {
            (self.shared.on_error)(why);
        }
    }

    /// Delivers the events that are due.
    fn flush(&self, outbox: &mut Outbox<Arc<Event>>) {
        // One time for the whole pass, so that slow failures cannot keep it going.
        let began = now();
        while let Some(event) = outbox.due(began) {
            let (failure, why) = self.attempt(&with_time_if_late(event)).err().unzip();
            let loss = outbox.on_result(now(), failure.map_or(Ok(()), Err));
            self.report(loss, &why.unwrap_or_default());
        }
    }

    /// Makes one attempt with the current settings. Does nothing if they have been removed.
    fn attempt(&self, event: &Event) -> Result<(), (Failure, String)> {
        let config = self.shared.config();
        let agent = config.agents.iter().find(|agent| {
            agent.name == self.alert && agent.channels().any(|one| one == self.channel)
        });
        agent.map_or(Ok(()), |agent| {
            agent.deliver(
                self.channel,
                event,
                &self.shared.origin(&config),
                &config.nodes,
            )
        })
    }

    fn report(&self, loss: Option<Loss<Arc<Event>>>, why: &str) {
        if let Some(loss) = loss {
            (self.shared.on_error)(describe(&self.alert, &loss, why));
        }
    }
}

fn with_time_if_late(event: &Event) -> Event {
    let mut event = event.clone();
    let now_ms = i128::from(clock().clock.wall_ms);
    if unix_micros(&event).is_some_and(|at| now_ms - at / 1000 >= LATE_MS) {
        event.text = format!("(delayed, from {}) {}", event.time, event.text);
    }
    event
}

fn describe(alert: &str, loss: &Loss<Arc<Event>>, why: &str) -> String {
    let (event, fate) = match loss {
        Loss::Delayed(event) => (event, "will be retried"),
        Loss::Dropped(event) => (event, "was dropped"),
    };
    format!(
        "{why}. Event {} ({}) for {alert} {fate}",
        event.number, event.kind
    )
}
