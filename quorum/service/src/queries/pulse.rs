//! The pulse: a small response that the console page polls. It indicates whether anything has
//! changed, and includes the state of each machine.
//!
//! The cost of a pulse does not depend on the number of groups. Console pages therefore poll it
//! twice a second, and fetch the full status only after a change. This node asks the machines about
//! their memory only while a client is polling.

pub(crate) use quorum_api::documents::{Machine, Memory, Pulse};

use crate::base::client::Ask;
use crate::base::host::read_memory;
use crate::base::journal::time_text;
use crate::base::{Context, EventSender, clock};
use crate::disks::Disks;
use crate::disks::hosting::Hosting;
use crate::membership::versions::Reports;
use quorum_api::extensible::Fields;
use quorum_core::Instant;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;
use std::time::Duration;

/// The ticket of a [`Message::Look`] that asks only for [`Facts`].
pub(crate) const FACTS_TICKET: u64 = u64::MAX;

/// Minimum interval between two queries for the machines' memory.
const FACTS_QUERY_INTERVAL: Duration = Duration::from_secs(5);

/// What a machine reports about itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Facts {
    memory: Option<Memory>,
}

/// The memory of each machine.
#[derive(Debug)]
pub(crate) struct MachineFacts {
    inbox: EventSender<Facts>,
    facts: BTreeMap<NodeNumber, Facts>,
    refresh_at: Instant,
    /// The nodes that are waiting while this machine reads its memory.
    requesters: Vec<NodeNumber>,
}

impl MachineFacts {
    pub(crate) const fn new(inbox: EventSender<Facts>) -> Self {
        Self {
            inbox,
            facts: BTreeMap::new(),
            refresh_at: Instant::ZERO,
            requesters: Vec::new(),
        }
    }

    pub(crate) fn show_pulse(
        &mut self,
        cx: &mut Context,
        versions: &Reports,
        disks: &Disks,
        hosting: &Hosting,
        ask: Ask,
    ) {
        let now = clock();
        if now.at >= self.refresh_at {
            self.refresh_at = now.at + FACTS_QUERY_INTERVAL;
            self.request_facts(cx);
        }
        let others: BTreeMap<_, _> = cx.node.others().map(|one| (one.node, one)).collect();
        let versions = versions.document(cx, hosting);
        let nodes = cx.node.views().nodes.values();
        let machines = nodes.filter(|node| !node.evicted).map(|node| {
            let other = others.get(&node.number);
            let reachable = node.number == cx.me || other.is_some_and(|other| other.heard);
            let unreachable = other.filter(|other| !reachable && other.incarnation.is_some());
            let unreachable =
                unreachable.map(|other| now.at.saturating_since(other.since).as_millis());
            let facts = self.facts.get(&node.number);
            let mut programs = versions.machines.iter();
            let program = programs.find(|one| one.name == node.name && one.level.is_some());
            let machine = Machine::from(Fields::<Machine> {
                heard: reachable,
                silent_ms: unreachable.and_then(|ms| u64::try_from(ms).ok()),
                version: program.map(|one| one.version.clone().unwrap_or_else(|| one.label())),
                memory: facts.and_then(|facts| facts.memory.filter(|_| reachable)),
            });
            (node.name.clone(), machine)
        });
        ask.reply.answer(Pulse::from(Fields::<Pulse> {
            seen_by: cx.name_of(cx.me),
            time: time_text(now.clock.wall_ms),
            stamp: format!("{:016x}", hash_status_inputs(cx, disks, now.at)),
            last_event: cx.journal.last(),
            machines: machines.collect(),
            version_notes: versions.notes,
        }));
    }

    /// Queries the members for their memory.
    fn request_facts(&mut self, cx: &mut Context) {
        let asked = cx.node.others().filter(|other| other.heard);
        let asked: Vec<NodeNumber> = asked.map(|other| other.node).collect();
        cx.send(
            &asked,
            &Message::Look {
                ticket: FACTS_TICKET,
            },
        );
        self.read_facts(cx.me);
    }

    /// Reads this machine's memory for a requester, on a separate thread.
    pub(crate) fn read_facts(&mut self, requester: NodeNumber) {
        let requesters = &mut self.requesters;
        let is_reading = !requesters.is_empty();
        if !requesters.contains(&requester) {
            requesters.push(requester);
        }
        if is_reading {
            return;
        }
        let inbox = self.inbox.clone();
        let read = move || {
            let _ended = inbox.send(Facts {
                memory: read_memory(),
            });
        };
        let thread = std::thread::Builder::new().name("facts".into()).spawn(read);
        if thread.is_err() {
            requesters.clear();
        }
    }

    /// Sends this machine's memory to the nodes that asked for them.
    pub(crate) fn send_facts(&mut self, cx: &mut Context, facts: &Facts) {
        let look = serde_json::to_vec(facts).unwrap_or_default();
        self.record_facts(cx.me, &look);
        let mut requesters = std::mem::take(&mut self.requesters);
        requesters.retain(|requester| *requester != cx.me);
        let ticket = FACTS_TICKET;
        cx.send(&requesters, &Message::Looked { ticket, look });
    }

    /// Records the memory that a machine has reported.
    pub(crate) fn record_facts(&mut self, from: NodeNumber, bytes: &[u8]) {
        if let Ok(facts) = serde_json::from_slice::<Facts>(bytes) {
            self.facts.insert(from, facts);
        }
    }
}

/// Returns a hash of the inputs of the status, except the time.
fn hash_status_inputs(cx: &Context, disks: &Disks, now: Instant) -> u64 {
    let mut hash = DefaultHasher::new();
    (cx.me, cx.started, cx.journal.last()).hash(&mut hash);
    cx.node.replica().position().hash(&mut hash);
    for condition in disks.conditions(cx) {
        condition.text().hash(&mut hash);
    }
    discriminant(&cx.node.role(now)).hash(&mut hash);
    cx.node.lease().runs(now).hash(&mut hash);
    for other in cx.node.others() {
        (other.node, other.heard, other.member, other.waits).hash(&mut hash);
    }
    for state in cx.node.reports().values() {
        (state.incarnation, state.number).hash(&mut hash);
    }
    hash.finish()
}
