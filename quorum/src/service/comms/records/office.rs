//! Keeps the connections in line with the peer list: runs a sender for each node, and accepts
//! incoming connections.

use super::courier::Route;
use super::{Outlook, reader};
use crate::service::comms::host::{self, Ending};
use crate::service::comms::{Peer, Peers, guest, tls};
use crate::service::identity::Identity;
use quorum_core::ids::NodeNumber;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio::task::AbortHandle;

/// The handle of one node's sender task.
pub(super) struct Courier {
    peer: Peer,
    nudge: Arc<Notify>,
    task: AbortHandle,
}

/// All senders and readers of this node, owned by the records thread.
pub(super) struct Office {
    pub(super) identity: Arc<Identity>,
    pub(super) transport: Arc<quinn::TransportConfig>,
    pub(super) own: Vec<SocketAddr>,
    pub(super) endpoints: Vec<quinn::Endpoint>,
    pub(super) couriers: BTreeMap<NodeNumber, Courier>,
    pub(super) outlook: Outlook,
}

impl Office {
    pub(super) async fn run(
        mut self,
        mut peers: watch::Receiver<Peers>,
        mut redials: mpsc::Receiver<NodeNumber>,
    ) {
        let handshakes = Arc::new(Semaphore::new(host::HANDSHAKES_MAX));
        let guests = Arc::new(Semaphore::new(guest::GUESTS_MAX));
        for endpoint in &self.endpoints {
            let (endpoint, outlook) = (endpoint.clone(), self.outlook.clone());
            tokio::spawn(reader::answer(
                endpoint,
                handshakes.clone(),
                guests.clone(),
                outlook,
            ));
        }
        loop {
            tokio::select! {
                node = redials.recv() => match node {
                    Some(node) => {
                        if let Some(courier) = self.couriers.get(&node) {
                            courier.nudge.notify_one();
                        }
                    }
                    None => break,
                },
                Ok(()) = peers.changed() => {
                    let peers = peers.borrow_and_update().clone();
                    self.know(&peers);
                }
            }
        }
        host::close(&self.endpoints).await;
    }

    /// Applies a new list of peers.
    fn know(&mut self, peers: &Peers) {
        let gone = self.couriers.extract_if(.., |number, courier| {
            peers.get(number) != Some(&courier.peer)
        });
        for (number, courier) in gone {
            courier.task.abort();
            let why = "the list of nodes has changed";
            self.outlook.down(number, why.to_owned());
        }
        let strangers: Vec<_> = self
            .outlook
            .callers()
            .extract_if(.., |number, connection| {
                let who = tls::who(connection).and_then(|(who, _)| self.outlook.roster.number(who));
                who != Some(*number)
            })
            .collect();
        for (_, connection) in strangers {
            connection.close(Ending::Stranger.code(), b"not a member");
        }
        for (number, peer) in peers {
            if peer.fingerprint == self.identity.fingerprint() || self.couriers.contains_key(number)
            {
                continue;
            }
            // Cannot fail: TLS accepted the same key at startup.
            let Ok(crypto) = tls::client(&self.identity, &[tls::RECORDS], peer.fingerprint) else {
                continue;
            };
            let mut caller = quinn::ClientConfig::new(Arc::new(crypto));
            caller.transport_config(self.transport.clone());
            let ways = peer.addresses.iter().filter_map(|address| {
                let from = host::nearest(&self.own, *address)?;
                Some((self.endpoints.get(from)?.clone(), *address))
            });
            let nudge = Arc::new(Notify::new());
            let route = Route {
                to: *number,
                ways: ways.collect(),
                caller,
                nudge: nudge.clone(),
                outlook: self.outlook.clone(),
            };
            let courier = Courier {
                peer: peer.clone(),
                nudge,
                task: tokio::spawn(route.serve()).abort_handle(),
            };
            self.couriers.insert(*number, courier);
        }
    }
}
