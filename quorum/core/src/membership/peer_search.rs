//! Decides where else to dial a peer whose configured addresses do not respond.
//!
//! A node learns of new addresses from the database, which it receives over the connection that
//! needs them. It therefore also dials the address from which the peer has proven its key, and
//! those that an operator or another node has named.
//!
//! Invariants:
//! * nothing else is dialled until all configured addresses have been silent for longer than a
//!   lease, or after one of them has responded. A clone therefore never displaces a living node;
//! * an address is proven only by a working link, which takes a handshake from that address and
//!   replies to this node's own packets. A replayed packet provides neither;
//! * the database is never changed here: only the node itself announces its addresses.

use crate::Instant;
use crate::ids::NodeNumber;
use crate::times::ClusterTimes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// Maximum number of named addresses for one peer.
const NAMED_MAX: usize = 8;

/// The addresses to dial in addition to the configured ones.
pub type FoundAddresses = BTreeMap<NodeNumber, BTreeSet<SocketAddr>>;

/// The peers whose configured addresses are silent. A `Key` identifies a machine.
#[derive(Debug)]
pub struct PeerSearch<Key>(BTreeMap<NodeNumber, SilentPeer<Key>>);

impl<Key> Default for PeerSearch<Key> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

#[derive(Debug)]
struct SilentPeer<Key> {
    key: Key,
    since: Instant,
    proven: Option<SocketAddr>,
    named: Vec<SocketAddr>,
}

impl<Key: PartialEq> PeerSearch<Key> {
    /// Takes the configured peers and the links that work. `source_of` returns the address from
    /// which a peer's accepted incarnation last sent.
    pub fn observe<'a>(
        &mut self,
        at: Instant,
        peers: impl IntoIterator<Item = (NodeNumber, Key, &'a [SocketAddr])>,
        working: &BTreeSet<(NodeNumber, SocketAddr)>,
        source_of: impl Fn(NodeNumber) -> Option<SocketAddr>,
    ) {
        let mut before = std::mem::take(&mut self.0);
        for (node, key, configured) in peers {
            let works = |address: &SocketAddr| working.contains(&(node, *address));
            if configured.iter().any(works) {
                continue;
            }
            let known = before.remove(&node);
            let known = known.filter(|known| known.key == key);
            let mut silent = known.unwrap_or(SilentPeer {
                key,
                since: at,
                proven: None,
                named: Vec::new(),
            });
            // A peer with several new addresses sends from each in turn.
            if !silent.proven.as_ref().is_some_and(works) {
                silent.proven = source_of(node).filter(works).or(silent.proven);
            }
            self.0.insert(node, silent);
        }
    }

    /// Records where a silent peer is said to be.
    pub fn name(&mut self, node: NodeNumber, addresses: &[SocketAddr]) {
        if let Some(silent) = self.0.get_mut(&node) {
            silent.named = addresses.iter().copied().take(NAMED_MAX).collect();
        }
    }

    /// Returns what to dial for the peers that have been silent for long enough. `has_passed` is
    /// asked about the end of each such wait.
    pub fn found(
        &self,
        times: &ClusterTimes,
        mut has_passed: impl FnMut(Instant) -> bool,
    ) -> FoundAddresses {
        // By then, a peer that needs a lease from this node has frozen its groups.
        let patience = times.lease + times.freeze_by_signals;
        let found = self.0.iter().filter_map(|(node, silent)| {
            let addresses = BTreeSet::from_iter(silent.named.iter().copied().chain(silent.proven));
            (!addresses.is_empty() && has_passed(silent.since + patience))
                .then_some((*node, addresses))
        });
        found.collect()
    }
}
