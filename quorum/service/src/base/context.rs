//! The state that every part of the service may use.

use super::journal::Journal;
use super::schedule::Topics;
use super::unsent::UnsentMessages;
use super::{EventSender, clock};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::{Change, Verb};
use quorum_core::coordination::Facts;
use quorum_core::ids::{NodeNumber, Position, RequestId};
use quorum_core::node::{Message, Node, Request};
use quorum_core::times::ClusterTimes;
use quorum_net::comms::{NotSent, Payload, Records};
use quorum_net::identity::Identity;
use quorum_net::log_keys::LogKeys;
use quorum_net::seat::Seat;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

/// The node's state machine, its identity, and the handles for reporting events and sending
/// messages. Every other piece of state belongs to a single part of the service.
pub(crate) struct Context {
    pub(crate) node: Node,
    pub(crate) journal: Journal,
    /// Worker threads send their results to the node's thread through clones of this sender.
    pub(crate) inbox_tx: EventSender,
    /// The changes of which the parts have yet to learn.
    pub(crate) changed: Topics,
    /// When this node's right to act last expired.
    pub(crate) lease_lapsed_at: Instant,
    pub(crate) records: Records,
    pub(crate) unsent: UnsentMessages,
    /// The nodes that have replied that this node is not in their cluster.
    pub(crate) refused_by: super::refusals::Refusals,
    pub(crate) excluded: super::excluded::Excluded,
    /// Whether the operator has made this machine leave while it was shut out. A lease ends that.
    pub(crate) has_left_alone: bool,
    pub(crate) exit: Exit,
    pub(crate) changes: crate::base::changes::Changes,
    pub(crate) secrets: crate::base::secrets::Holdings,
    pub(crate) log_keys: Arc<LogKeys>,
    pub(crate) probes: crate::base::evidence::Probes,
    pub(crate) node_faults: crate::base::node_faults::NodeFaults,
    /// The groups that this node should not get because of its standbys, each with the reason.
    pub(crate) unfit_for_copies: std::collections::BTreeMap<String, String>,
    /// The same for a node that has taken the cluster's profile late.
    pub(crate) unfit_for_profile: std::collections::BTreeMap<String, String>,

    pub(crate) seat: Seat,
    pub(crate) me: NodeNumber,
    pub(crate) identity: Arc<Identity>,
    pub(crate) times: ClusterTimes,
    pub(crate) started: Instant,
    pub(crate) places: Places,
    /// The executable that runs the hidden roles.
    pub(crate) program: PathBuf,
    /// Random bits for the next request ids, fetched from the OS in bulk.
    pub(crate) random: Vec<[u8; 16]>,
}

/// Whether and how this incarnation of the service exits.
#[derive(Default)]
pub(crate) struct Exit {
    pub(crate) requested: bool,
    /// Whether the machine forgets its cluster when the service exits.
    pub(crate) forget_cluster: bool,
    /// The membership record to use when the service restarts, if it differs from the current
    /// record.
    pub(crate) next_seat: Option<Seat>,
    /// Whether the service restarts after stopping. A node that has left the cluster needs a
    /// restart to rejoin as a new incarnation.
    pub(crate) restart: bool,
}

impl Context {
    /// Returns the name of a node, or `node N` if the database does not list it.
    pub(crate) fn name_of(&self, node: NodeNumber) -> String {
        let name = self.node.name_of(node);
        name.map_or_else(|| format!("node {}", node.0), str::to_owned)
    }

    /// Returns the current members, as this node sees them.
    pub(crate) fn members(&self) -> BTreeSet<NodeNumber> {
        let others = self.node.others().filter(|other| other.member);
        others.map(|other| other.node).collect()
    }

    /// Returns the current input for the state machines that coordinate all nodes.
    pub(crate) fn facts(&self) -> Facts {
        let (seat, name) = (&self.seat, self.name_of(self.me));
        Facts::new(self.me, &name, &seat.name, &seat.disk, seat.without_disk)
            .with_node(&self.node, now())
    }

    /// Wraps a change in a request with a fresh id.
    pub(crate) fn new_request(
        &mut self,
        verb: Verb,
        who: String,
        reason: String,
        everywhere: bool,
        only_at: Option<Position>,
    ) -> Request {
        let random = self.random();
        Request {
            id: RequestId {
                known: self.node.replica().position(),
                random,
            },
            who,
            reason,
            change: Change { verb, only_at }.to_bytes(),
            everywhere,
        }
    }

    fn random(&mut self) -> [u8; 16] {
        if self.random.is_empty()
            && let Ok(bytes) = quorum_net::random::bytes::<1024>()
        {
            self.random.extend(bytes.as_chunks().0);
        }
        self.random.pop().unwrap_or_default()
    }

    /// Sends a message, or drops it if there is no connection. The caller is expected to resend it.
    pub(crate) fn send(&mut self, to: &[NodeNumber], message: &Message) {
        let payload = Payload::from(message);
        for to in to {
            self.send_bytes(*to, payload.clone());
        }
    }

    /// Sends a notification, which gets no reply. Programs that do not know it ignore it.
    pub(crate) fn notify(&mut self, to: &[NodeNumber], notification: &impl serde::Serialize) {
        let question = serde_json::to_vec(notification).unwrap_or_default();
        self.send(
            to,
            &Message::Question {
                ticket: 0,
                question,
            },
        );
    }

    /// Sends a query or a reply. It is queued briefly if the connection is still being established.
    pub(crate) fn send_or_queue(&mut self, to: &[NodeNumber], message: &Message) {
        let bytes = message.to_bytes();
        for to in to {
            if !self.send_bytes(*to, bytes.clone()) {
                self.unsent.push(now(), *to, bytes.clone());
            }
        }
    }

    /// Returns whether the bytes were accepted for sending.
    pub(crate) fn send_bytes(&mut self, to: NodeNumber, bytes: impl Into<Payload>) -> bool {
        match self.records.send_payload(to, bytes.into()) {
            Ok(()) => return true,
            Err(NotSent::Down) => {}
            // Report the link as down. The node restarts the link once the connection accepts
            // messages again.
            Err(_) => self.node.link(clock(), to, false),
        }
        false
    }
}
