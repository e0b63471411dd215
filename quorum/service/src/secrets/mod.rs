//! Stores [secrets](quorum_core::secret), copies them among members, and gives them to resources.
//!
//! ```text
//!   qctl secret set ─► local file ─► the members' files ─► the log names the new version
//! ```
//!
//! Invariants:
//! * a value leaves this node only for a member, over the TLS connection between nodes;
//! * only the version that the database names is given to a resource or an agent;
//! * a node announces a version only after its file is durable.

mod delivery;
mod holdings;
pub(crate) mod log_key;
mod proposal;
mod store;

pub(crate) use delivery::rename_remarks;
pub(crate) use holdings::{conditions, read, show};
pub(crate) use proposal::remove_change;
pub(crate) use store::{StoreEvent, erase};

use crate::base::schedule::{Part, Topics, Wait};
use crate::base::secrets::SecretValue;
use crate::base::{Context, EventSender, event_text};
use delivery::Deliveries;
use proposal::Proposal;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::ids::NodeNumber;
use quorum_core::resource::{Spec, Unit};
use quorum_core::secret::{Action, SecretId};
use quorum_core::{Instant, Timed};
use quorum_net::log_keys::LogKeys;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use store::Store;

/// Shortest interval between two runs, each of which visits every secret and delivery.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// Interval at which one file after the other is compared with its value in memory.
const REPAIR_INTERVAL: Duration = Duration::from_secs(2);

/// A notification from one node to another. Each string is a [`SecretId`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SecretMessage {
    Stored(Vec<String>),
    Request(String),
    Value(String, SecretValue),
}

/// The wire form of a [`SecretMessage`].
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(tag = "question", rename = "secrets")]
pub(crate) struct Notification {
    pub(crate) message: SecretMessage,
}

impl SecretMessage {
    fn send(self, cx: &mut Context, to: NodeNumber) {
        cx.notify(&[to], &Notification { message: self });
    }

    /// Sends a value, if this node has it and the other node may receive secrets.
    fn send_value(cx: &mut Context, to: NodeNumber, id: &SecretId) {
        if let Some(value) = cx.secrets.values.get(id)
            && holdings::recipients(cx).contains(&to)
        {
            Self::Value(id.to_string(), value.clone()).send(cx, to);
        }
    }
}

/// The driver. The values are in [`Context::secrets`], where every part can read them.
pub(crate) struct Secrets {
    store: Store,
    /// The versions that are queued for writing.
    writing: BTreeSet<SecretId>,
    /// The last logged error of each secret, so that retries do not fill the journal.
    errors: BTreeMap<String, String>,
    proposals: Vec<Proposal>,
    deliveries: Deliveries,
    next_repair: Instant,
    /// The index of the value whose file was compared last.
    repair_index: usize,
    is_evicted: bool,
}

impl Secrets {
    pub(crate) fn start(
        places: &Places,
        cluster: String,
        inbox: EventSender<StoreEvent>,
    ) -> io::Result<Self> {
        Ok(Self {
            store: Store::start(places, cluster, inbox)?,
            writing: BTreeSet::new(),
            errors: BTreeMap::new(),
            proposals: Vec::new(),
            deliveries: Deliveries::open(places),
            next_repair: Instant::ZERO,
            repair_index: 0,
            is_evicted: false,
        })
    }

    pub(crate) fn on_reconnected(&mut self, cx: &mut Context, peer: NodeNumber) {
        cx.secrets.exchange.on_reconnected(peer);
    }

    pub(crate) fn on_message(
        &mut self,
        cx: &mut Context,
        from: NodeNumber,
        message: SecretMessage,
    ) {
        match message {
            SecretMessage::Stored(ids) => {
                let ids = ids.iter().filter_map(|id| SecretId::parse(id)).collect();
                cx.secrets.exchange.on_announcement(from, ids);
            }
            SecretMessage::Request(id) => {
                let database = cx.node.replica().database();
                if let Some(id) = SecretId::parse(&id).filter(|id| id.is_current(database)) {
                    SecretMessage::send_value(cx, from, &id);
                }
            }
            SecretMessage::Value(id, value) => {
                if let Some(id) = SecretId::parse(&id) {
                    self.accept(cx, id, value);
                }
            }
        }
    }

    fn accept(&mut self, cx: &Context, id: SecretId, value: SecretValue) {
        if cx
            .secrets
            .exchange
            .accepts(cx.node.replica().database(), &id)
            && self.writing.insert(id.clone())
        {
            self.store.write(id, value);
        }
    }

    pub(crate) fn on_store_event(&mut self, cx: &mut Context, event: StoreEvent) {
        match event {
            StoreEvent::Stored(id, value) => {
                self.writing.remove(&id);
                self.errors.remove(id.name());
                cx.secrets.insert(id, value);
                cx.changed |= Topics::SECRETS;
            }
            StoreEvent::Failed(id, why) => {
                self.writing.remove(&id);
                self.fail_proposals(&id, &why);
                if self
                    .errors
                    .insert(id.name().to_owned(), why.clone())
                    .as_ref()
                    != Some(&why)
                {
                    cx.journal
                        .log_event(event_text::trouble_event("secrets", why));
                }
            }
        }
    }

    /// Provides the secrets of a resource that is about to start.
    pub(crate) fn deliver(&mut self, cx: &Context, unit: &Unit, spec: &Spec) -> Result<(), String> {
        self.deliveries.prepare(cx, unit, spec)
    }

    /// Restores a file that was deleted or changed. Otherwise the next restart would lose a value
    /// that this node has announced as stored.
    fn repair_next_file(&mut self, cx: &Context, wait: &mut Wait<'_>) {
        let values = &cx.secrets.values;
        if values.is_empty() || !wait.is_due(&mut self.next_repair, REPAIR_INTERVAL) {
            return;
        }
        self.repair_index = (self.repair_index + 1) % values.len();
        if let Some((id, value)) = values.iter().nth(self.repair_index) {
            self.store.repair(id.clone(), value.clone());
        }
    }

    fn exchange(&self, cx: &mut Context, at: Instant) {
        let members = holdings::recipients(cx);
        for action in cx
            .secrets
            .exchange
            .poll(at, cx.node.replica().database(), &members)
        {
            match action {
                Action::Announce(to) => {
                    let ids = cx.secrets.values.keys().map(SecretId::to_string).collect();
                    SecretMessage::Stored(ids).send(cx, to);
                }
                Action::Request(to, id) => SecretMessage::Request(id.to_string()).send(cx, to),
                Action::Delete(id) => {
                    cx.secrets.values.remove(&id);
                    self.store.delete(id);
                }
            }
        }
    }

    /// Deletes all secrets, because this machine forgets its cluster.
    pub(crate) fn forget(self, cx: &Context) {
        self.store.close();
        if let Err(why) = erase(&cx.places) {
            let why = format!(
                "cannot delete them from {}: {why}",
                cx.places.config.display()
            );
            cx.journal
                .log_event(event_text::trouble_event("secrets", why));
        }
    }
}

impl Part for Secrets {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let at = now();
        let was_evicted = std::mem::replace(&mut self.is_evicted, cx.is_eviction_confirmed());
        if self.is_evicted {
            if !was_evicted {
                let state = cx.places.state.clone();
                let _detached = threads::spawn("log-key", move || drop(LogKeys::erase(&state)));
            }
            cx.secrets.exchange = Default::default();
            for id in std::mem::take(&mut cx.secrets.values).into_keys() {
                self.store.delete(id);
            }
        } else {
            self.exchange(cx, at);
            self.repair_next_file(cx, wait);
        }
        // A replica without a lease may not show the assignment of a running resource yet.
        let is_out = cx.is_out();
        if is_out || cx.node.lease().acts(at) {
            self.deliveries.prune(cx, is_out, wait);
        }
        self.advance_proposals(cx, wait);
        let unfit = holdings::unfit_groups(cx);
        cx.changed |= Topics::FITNESS.only_if(unfit != cx.secrets.unfit);
        cx.secrets.unfit = unfit;
        wait.until(cx.secrets.exchange.timers());
        wait.on(Topics::CLUSTER);
        wait.at_most_every(RUN_INTERVAL_MIN);
    }
}
