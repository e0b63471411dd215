//! Tests heartbeats between nodes of an earlier version and this one, and in a large cluster.

use super::seal::is_sealed;
use super::{BeatEvent, Beats, tls, transport};
use crate::comms::firewall::{Firewall, OTHER, PATIENCE};
use crate::comms::{Peer, Peers};
use crate::identity::Identity;
use quorum_core::ids::NodeNumber;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use test_support::Scratch;

const LASTING_PROTOCOLS: &[&[u8]] = &[
    tls::ALPN_LASTING_BEATS,
    tls::ALPN_SEALED_BEATS,
    tls::ALPN_BEATS,
];

const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

struct Node {
    identity: Arc<Identity>,
    beats: Beats,
    received: Receiver<Vec<u8>>,
    link_states: Receiver<bool>,
}

impl Node {
    fn new(protocols: &'static [&'static [u8]]) -> Self {
        let directory = Scratch::vacant();
        let identity = Arc::new(Identity::open_or_make(&directory).unwrap());
        let (sender, received) = channel();
        let (states, link_states) = channel();
        let on_event = move |event| {
            if let BeatEvent::Received(beat) = event {
                let _over = sender.send(beat.bytes);
            } else if let BeatEvent::Network { works, .. } = event {
                let _over = states.send(works);
            }
        };
        let listen = ["127.0.0.1:0".parse().unwrap()];
        let interval = Duration::from_millis(20);
        let mut transport = transport();
        transport.max_idle_timeout(Some(IDLE_TIMEOUT.try_into().unwrap()));
        let beats = Beats::start_with_protocols(
            &Peers::new(),
            protocols,
            transport,
            &identity,
            &listen,
            interval,
            Arc::new(on_event),
        );
        Self {
            identity,
            beats: beats.unwrap(),
            received,
            link_states,
        }
    }

    fn wait_for_link(&self, works: bool) {
        while self.link_states.recv_timeout(PATIENCE).unwrap() != works {}
    }

    fn set_peer(&self, other: &Self) {
        let peer = Peer {
            fingerprint: other.identity.fingerprint(),
            addresses: other.beats.addresses().to_vec(),
        };
        let peers = Peers::from([(NodeNumber(1), peer)]);
        self.beats.set_peers(peers).unwrap();
    }
}

#[test]
fn old_and_new_nodes_keep_exchanging_heartbeats() {
    const OLD_PROTOCOLS: &[&[u8]] = &[tls::ALPN_BEATS];
    const NEW_PROTOCOLS: &[&[u8]] = &[tls::ALPN_SEALED_BEATS, tls::ALPN_BEATS];
    for versions in [
        [OLD_PROTOCOLS, NEW_PROTOCOLS],
        [NEW_PROTOCOLS, OLD_PROTOCOLS],
        [NEW_PROTOCOLS, NEW_PROTOCOLS],
        [NEW_PROTOCOLS, LASTING_PROTOCOLS],
        [LASTING_PROTOCOLS, OLD_PROTOCOLS],
        [LASTING_PROTOCOLS, LASTING_PROTOCOLS],
    ] {
        let [a, b] = versions.map(Node::new);
        a.set_peer(&b);
        b.set_peer(&a);
        let until = Instant::now() + Duration::from_secs(30);
        // After 20 datagrams, both nodes have switched to their best common protocol.
        let (mut to_a, mut to_b) = (0, 0);
        while to_a < 20 || to_b < 20 {
            assert!(Instant::now() < until, "{to_a} and {to_b} were heard");
            for node in [&a, &b] {
                node.beats.send(NodeNumber(1), b"I live".to_vec()).unwrap();
            }
            std::thread::sleep(Duration::from_millis(5));
            to_a += a.received.try_iter().count();
            to_b += b.received.try_iter().count();
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_session_outlives_its_connection_and_an_outage() {
    let [a, b] = [LASTING_PROTOCOLS; 2].map(Node::new);
    let firewall = Firewall::between(a.beats.addresses()[0], b.beats.addresses()[0]);
    for (node, other) in [(&a, &b), (&b, &a)] {
        let peers = firewall.large_cluster(other.identity.fingerprint());
        node.beats.set_peers(peers).unwrap();
    }
    a.wait_for_link(true);
    b.wait_for_link(true);
    firewall.wait_for_silence(IDLE_TIMEOUT + Duration::from_secs(1));

    firewall.drop_if(|packet| !is_sealed(packet));
    for (from, to) in [(&a, &b), (&b, &a)] {
        from.beats.send(OTHER, b"call".to_vec()).unwrap();
        assert_eq!(to.received.recv_timeout(PATIENCE).unwrap(), b"call");
    }
    firewall.wait_for_silence(Duration::from_secs(2));

    firewall.drop_if(|_| true);
    a.beats.send(OTHER, b"lost".to_vec()).unwrap();
    a.wait_for_link(false);
    firewall.drop_if(|packet| !is_sealed(packet));
    a.wait_for_link(true);

    // A session that stays unusable is replaced.
    firewall.drop_if(is_sealed);
    a.beats.send(OTHER, b"lost".to_vec()).unwrap();
    a.wait_for_link(false);
    a.wait_for_link(true);
}
