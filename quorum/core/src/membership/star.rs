//! The exchange of heartbeats in a large cluster, where members talk only to the owner.
//!
//! ```text
//!   owner ──beat: request for a promise, roster, grant for the last reply──► member
//!         ◄─────────────────── reply: heartbeat, promise ───────────────────
//! ```
//!
//! Small clusters use a full mesh instead: every node sends heartbeats to every other, and
//! grants and promises are separate datagrams.
//!
//! Each node chooses by its own replica, so both kinds can be in one cluster. A node in a star
//! treats a peer whose heartbeats have no trailer as in a mesh. Leases follow the same rules in
//! both, so the nodes need not switch at the same time.

use super::datagram::{AnnouncedState, Body, Heartbeat, HeartbeatId, Promise};
use super::listen_clock::ListenTime;
use super::packet::{Packet, Purpose, Trailer};
use super::peers::Peer;
use super::roster::NodeSet;
use super::sweep::Sweep;
use super::{Membership, Output};
use crate::Instant;
use crate::ids::NodeNumber;

/// Maximum number of nodes in a full mesh. Up to this size a mesh is cheap, and it shows a broken
/// link at once.
const MESH_NODES_MAX: usize = 5;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Star {
    /// Whether the driver delivers trailers.
    has_packets: bool,
    /// When this node began to send to all peers, as the owner or as a caller.
    pub(super) hub_since: Option<ListenTime>,
    /// When a roster last arrived from the owner that this node followed.
    pub(super) owner_roster_at: Option<ListenTime>,
    /// Where the rotation of [silent peers](super::silent_peers) continues.
    pub(super) last_silent_recipient: Option<NodeNumber>,
    pub(super) lagging: NodeSet,
    pub(super) sweep: Sweep,
}

impl Membership {
    /// Records that the driver delivers trailers, without which there is no star.
    pub(crate) const fn enable_packets(&mut self) {
        self.star.has_packets = true;
    }

    pub(crate) fn is_star(&self) -> bool {
        self.star.has_packets && self.nodes.len() > MESH_NODES_MAX
    }

    /// Returns whether this node exchanges heartbeats with every peer that it reaches.
    pub(super) const fn is_hub(&self) -> bool {
        self.term.is_some() || self.calls.is_calling()
    }

    /// Returns whether this node has just become a hub, and a peer that it knows from a roster may
    /// still reply. Until then it does not know that peer's epoch and position.
    pub(crate) fn awaits_first_replies(&self) -> bool {
        let is_awaited = |peer: &Peer| peer.listing.is_some() && !peer.reachable;
        self.is_new_hub() && self.peers.values().any(is_awaited)
    }

    pub(super) fn is_new_hub(&self) -> bool {
        let timeout = self.times.member_loss_timeout();
        let is_recent = |since| self.listen_clock.time().since(since) <= timeout;
        self.star.hub_since.is_none_or(is_recent)
    }

    /// Handles a heartbeat with a trailer, when this node is in a star too.
    pub(super) fn on_star_heartbeat(
        &mut self,
        now: Instant,
        packet: &Packet,
        heartbeat: &Heartbeat,
        trailer: &Trailer,
    ) {
        let from = packet.datagram.from;
        let answers = HeartbeatId {
            incarnation: packet.datagram.incarnation,
            number: heartbeat.number,
        };
        let is_new = self.record_heartbeat(packet, heartbeat);
        // The heartbeat has the more recent age of the owner's proof, so it is handled second.
        if let Some(grant) = &trailer.grant {
            self.on_grant(now, from, grant);
        }
        self.on_peer_state(now, from, heartbeat.says);
        self.observe_tries(trailer.tries);
        if let Some(promise) = &trailer.promise {
            self.on_promise(now, &packet.datagram, promise);
        }
        if let Some(roster) = trailer.roster.as_ref().filter(|_| is_new) {
            self.on_roster(from, roster);
        }
        if self.term.is_none() {
            let is_due = if heartbeat.asks {
                is_new
            } else {
                self.needs_reply(from, trailer)
            };
            if is_due {
                self.reply(
                    now,
                    from,
                    heartbeat.asks.then_some(Promise { answers }),
                    trailer,
                );
            }
            return;
        }
        // An owner's next beat is its reply. Two owners would otherwise answer each other forever.
        if heartbeat.asks {
            self.send_promise(now, from, answers);
        }
        let leaves = heartbeat.says == AnnouncedState::Leaves;
        if leaves {
            self.on_node_left(from, answers.incarnation);
        } else if trailer.purpose != Purpose::Renewal {
            self.grant_lease(now, from, answers);
        }
        let peer = self.peers.get_mut(&from);
        if let Some(peer) = peer.filter(|peer| peer.last() == Some(answers)) {
            peer.awaits_grant_since = (!leaves).then_some(now);
        }
    }

    /// Returns whether a heartbeat from a node other than an owner needs a reply. Two nodes that
    /// already send to each other in every interval need none, so a star never costs more than a mesh.
    fn needs_reply(&self, from: NodeNumber, trailer: &Trailer) -> bool {
        match trailer.purpose {
            Purpose::Reply | Purpose::Renewal => false,
            Purpose::Probe => true,
            Purpose::Request => {
                let is_uncovered = |peer| !trailer.is_calling && !self.is_covered_by_roster(peer);
                let sends_anyway = self.is_hub() || self.peers.get(&from).is_some_and(is_uncovered);
                !(sends_anyway && self.is_heard_by(from))
            }
        }
    }

    fn reply(&mut self, now: Instant, to: NodeNumber, promise: Option<Promise>, request: &Trailer) {
        let asks = promise.is_some();
        let mut trailer = self.trailer(match request.grant {
            Some(_) => Purpose::Renewal,
            None => Purpose::Reply,
        });
        // Replies to calls and probes repeat the last number. A burst of them would otherwise push
        // heartbeats that still await their grants out of the history.
        if asks || self.beats.latest().is_none() {
            self.number_heartbeat(now);
        }
        if asks {
            self.promised = Some(now);
            trailer.promise = promise;
        }
        self.send_packet(now, to, &trailer);
        if asks && self.last_owner() == Some(to) && !self.is_hub() {
            self.postpone_heartbeat(now);
            self.send_to_uncovered_peers(now, Some(to));
        }
    }

    /// Sends the heartbeats that are due in every interval.
    pub(super) fn send_periodic_heartbeats(&mut self, now: Instant) {
        // The announcement of a hand-over is repeated, in case the heir has missed it.
        let has_just_parked =
            self.succession.parked && self.time_without_owner() <= self.times.suspicion();
        if !self.is_star() || has_just_parked {
            return self.send_heartbeats(now, None);
        }
        self.number_heartbeat(now);
        if self.is_hub() {
            let mut recipients = self.peers.keys().copied().collect();
            self.limit_silent_recipients(&mut recipients);
            self.send_requests(now, &recipients);
        } else {
            self.send_to_uncovered_peers(now, None);
        }
    }

    /// Sends the current heartbeat to the owner, to the peers in a mesh, to the peers that no roster
    /// covers, and to those that are due for a probe.
    fn send_to_uncovered_peers(&mut self, now: Instant, except: Option<NodeNumber>) {
        let owner = self.last_owner();
        let peers = self.peers.iter().filter(|(node, peer)| {
            let is_in_mesh = peer.reachable && !peer.is_in_star;
            let is_due = Some(**node) == owner || is_in_mesh || !self.is_covered_by_roster(peer);
            is_due && Some(**node) != except
        });
        let mut recipients = peers.map(|(node, _)| *node).collect();
        self.limit_silent_recipients(&mut recipients);
        for to in recipients {
            self.send_packet(now, to, &self.trailer(Purpose::Request));
        }
        for to in self.take_due_probes() {
            self.send_packet(now, to, &self.trailer(Purpose::Probe));
        }
    }

    /// Sends the current heartbeat to `recipients`. A hub adds its roster, and an owner its grants.
    pub(super) fn send_requests(&mut self, now: Instant, recipients: &[NodeNumber]) {
        self.update_peers(now);
        let roster = self.is_hub().then(|| self.roster());
        let promised = self.promised_by_all();
        if let Some(since) = promised {
            self.use_promises(since);
        }
        for &to in recipients {
            let mut trailer = self.trailer(Purpose::Request);
            // An older program would reject the longer packet.
            if let Some(peer) = self.peers.get_mut(&to).filter(|peer| peer.is_in_star) {
                let awaited = peer.awaits_grant_since.take().zip(peer.last());
                trailer.grant = awaited.and_then(|(arrived, answers)| {
                    self.issue_grant(arrived, to, answers, promised)
                });
                trailer.roster = roster;
            }
            self.send_packet(now, to, &trailer);
        }
    }

    fn trailer(&self, purpose: Purpose) -> Trailer {
        Trailer {
            purpose,
            tries: self.tries(),
            is_calling: self.calls.is_calling(),
            ..Trailer::default()
        }
    }

    fn send_packet(&mut self, now: Instant, to: NodeNumber, trailer: &Trailer) {
        let packet = Packet {
            datagram: self.datagram(Body::Heartbeat(self.heartbeat_for(now, to))),
            trailer: Some(*trailer),
        };
        self.push(Output::SendPacket { to, packet });
    }
}
