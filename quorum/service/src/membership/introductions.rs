//! Feeds the [`PeerSearch`], and passes its results on.
//!
//! An operator names one peer. That peer then reports where it reaches the others, so that one
//! address is enough even if all nodes have moved.
//!
//! A clone proves its original's key too, and its copy of a hosted disk would vote a second time.
//! An address that is only proven therefore serves heartbeats and records, and is never passed on.

use super::links::Links;
use crate::base::client::Ask;
use crate::base::schedule::{Results, Topics, Wait};
use crate::base::{Context, event_text};
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_api::requests::FoundPeer;
use quorum_arbiter::host::now;
use quorum_core::ids::NodeNumber;
use quorum_core::membership::{FoundAddresses, PeerSearch};
use quorum_net::comms::{Peer, Peers, find_running_peer};
use quorum_net::identity::Fingerprint;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

/// The addresses at which the sender reaches other nodes. Earlier versions ignore it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "question", rename = "addresses")]
pub(crate) struct Notification {
    reached: Vec<(u8, Vec<SocketAddr>)>,
}

#[derive(Default)]
pub(super) struct Introductions {
    search: PeerSearch<Fingerprint>,
    /// The same search without proofs.
    named_search: PeerSearch<Fingerprint>,
    pub(super) found: FoundAddresses,
    /// The part of `found` that stems from an operator or from another node's database.
    named: FoundAddresses,
    /// The last notification to each peer that has moved.
    sent: BTreeMap<NodeNumber, Notification>,
    /// The requests that name a peer, each with the node that has responded at that address.
    identified: Results<(Ask, SocketAddr, io::Result<Option<NodeNumber>>)>,
}

impl Introductions {
    fn name(&mut self, node: NodeNumber, addresses: &[SocketAddr]) {
        self.search.name(node, addresses);
        self.named_search.name(node, addresses);
    }
}

impl Links {
    /// Returns where hosted disks may be dialled in addition to their configured addresses.
    pub(crate) const fn named_addresses(&self) -> &FoundAddresses {
        &self.introductions.named
    }

    /// Handles a request that names a peer's address. A handshake shows which node is there.
    pub(crate) fn find_peer(&self, cx: &Context, ask: Ask, address: SocketAddr) {
        if cx.node.views().nodes.len() == 1 {
            let what = format!("{} has no other node", cx.seat.name);
            let next = "start this node without --peer";
            ask.reply
                .fail(Problem::new(Exit::NoSuch.code(), what, next));
            return;
        }
        let at_address = |peer: &Peer| Peer {
            fingerprint: peer.fingerprint,
            addresses: vec![address],
        };
        let peers = self.peers.iter();
        let peers: Peers = peers.map(|(node, one)| (*node, at_address(one))).collect();
        let identity = Arc::clone(&cx.identity);
        let results = self.introductions.identified.sender();
        let identify = move || results.send((ask, address, find_running_peer(&identity, &peers)));
        // Without a thread the request is dropped, which fails it.
        drop(
            std::thread::Builder::new()
                .name("peer".into())
                .spawn(identify),
        );
    }

    pub(crate) fn on_addresses(&mut self, notification: &Notification) {
        for (node, addresses) in &notification.reached {
            self.introductions.name(NodeNumber(*node), addresses);
        }
    }

    pub(crate) fn on_reconnected(&mut self, peer: NodeNumber) {
        self.introductions.sent.remove(&peer);
    }

    /// Dials the silent peers wherever they have been found.
    pub(super) fn search_peers(&mut self, cx: &mut Context, wait: &mut Wait<'_>) {
        let own = &mut self.introductions;
        let source_of = |node| self.incarnations.source_of(node);
        let peers = self.peers.iter();
        let peers = peers.map(|(node, peer)| (*node, peer.fingerprint, &peer.addresses[..]));
        let (at, working) = (now(), &self.reachable);
        own.search.observe(at, peers.clone(), working, source_of);
        own.named_search.observe(at, peers, working, |_| None);
        for (ask, address, outcome) in own.identified.take(wait) {
            if let Ok(Some(node)) = outcome {
                own.name(node, &[address]);
                let node = cx.name_of(node);
                ask.reply.answer(FoundPeer::new(node));
            } else {
                ask.reply.fail(no_peer_error(cx, address, outcome.err()));
            }
        }
        let [found, named] = [&own.search, &own.named_search].map(|search| {
            let mut found = search.found(&cx.times, |time| wait.has_passed(time));
            for addresses in found.values_mut() {
                addresses.retain(|one| cx.node.views().serves_cluster(one.ip()));
            }
            found
        });
        cx.changed |= Topics::PEERS.only_if(named != own.named);
        own.named = named;
        if found != self.introductions.found {
            self.log_new_addresses(cx, &found);
            self.introductions.found = found;
            self.dial_peers(cx);
            cx.changed |= Topics::PEERS;
        }
        self.introduce_peers(cx);
    }

    fn log_new_addresses(&self, cx: &Context, found: &FoundAddresses) {
        for (node, addresses) in found {
            let before = self.introductions.found.get(node);
            let is_new = |one: &&SocketAddr| before.is_none_or(|before| !before.contains(*one));
            for address in addresses.iter().filter(is_new) {
                let event = event_text::moved_peer_event(&cx.name_of(*node), *address);
                cx.journal.log_event(event);
            }
        }
    }

    /// Reports to each peer that has moved the configured and named addresses that work.
    fn introduce_peers(&mut self, cx: &mut Context) {
        let Introductions {
            found, named, sent, ..
        } = &mut self.introductions;
        sent.retain(|node, _| found.contains_key(node));
        if found.is_empty() {
            return;
        }
        let reached = self.peers.iter().filter_map(|(node, peer)| {
            let works = |address: &SocketAddr| self.reachable.contains(&(*node, *address));
            let named = named.get(node).into_iter().flatten();
            let addresses = peer.addresses.iter().chain(named).copied();
            let addresses = Vec::from_iter(addresses.filter(works));
            (!addresses.is_empty()).then_some((node.0, addresses))
        });
        let notification = Notification {
            reached: reached.collect(),
        };
        for node in found.keys() {
            if sent.get(node) != Some(&notification) {
                cx.notify(&[*node], &notification);
                sent.insert(*node, notification.clone());
            }
        }
    }
}

fn no_peer_error(cx: &Context, address: SocketAddr, why: Option<io::Error>) -> Problem {
    let cluster = &cx.seat.name;
    let why = why.map(|why| format!(": {why}")).unwrap_or_default();
    let what = format!("no other node of {cluster} responds at {address}{why}");
    let own = cx.seat.listen.first().map(ToString::to_string);
    let next = format!(
        "on that machine: qctl cluster start --address {address} --peer {}   (with one --address \
         for each network; UDP ports {} and {} must be open)",
        own.unwrap_or_default(),
        address.port(),
        address.port().saturating_add(1),
    );
    Problem::new(Exit::NotReady.code(), what, next)
}
