//! Messages between nodes.

use super::{Recorder, new_identity};
use quorum_core::ids::NodeNumber;
use quorum_net::comms::{NotSent, Peer, Peers, RecordEvent, Records};
use quorum_net::identity::Identity;
use quorum_net::invite::Invitations;
use std::sync::{Arc, Mutex};

struct Node {
    identity: Arc<Identity>,
    records: Records,
    seen: Recorder<RecordEvent>,
    /// Holding this lock stalls the node's handling of received messages.
    gate: Arc<Mutex<()>>,
}

const A: NodeNumber = NodeNumber(1);
const B: NodeNumber = NodeNumber(2);

impl Node {
    fn with_identity(identity: Arc<Identity>) -> Self {
        Self::accepting(identity, &Peers::new())
    }

    fn accepting(identity: Arc<Identity>, known: &Peers) -> Self {
        let seen = Recorder::new();
        let gate = Arc::new(Mutex::new(()));
        let (events, entry) = (seen.clone(), gate.clone());
        let listen = ["127.0.0.1:0".parse().unwrap()];
        let on_event = move |event| {
            if matches!(event, RecordEvent::Received { .. }) {
                drop(entry.lock().unwrap());
            }
            events.push(event);
        };
        let records =
            Records::start_accepting(known, &identity, &listen, &Invitations::default(), on_event);
        Self {
            identity,
            records: records.unwrap(),
            seen,
            gate,
        }
    }

    fn pair() -> (Self, Self) {
        let (a, b) = (
            Self::with_identity(new_identity()),
            Self::with_identity(new_identity()),
        );
        a.set_peer(B, &b);
        b.set_peer(A, &a);
        a.wait_until_up(B);
        b.wait_until_up(A);
        (a, b)
    }

    fn set_peer(&self, number: NodeNumber, other: &Self) {
        let peer = Peer {
            fingerprint: other.identity.fingerprint(),
            addresses: other.records.addresses().to_vec(),
        };
        self.records
            .set_peers(Peers::from([(number, peer)]))
            .unwrap();
    }

    fn wait_until_up(&self, with: NodeNumber) {
        self.seen.wait("a link", |events| {
            let up = |event: &RecordEvent| matches!(event, RecordEvent::Up { to } if *to == with);
            let place = events.iter().position(up)?;
            events.remove(place);
            Some(())
        });
    }

    fn wait_until_down(&self) {
        self.seen.wait_for("the end of a link", |event| {
            matches!(event, RecordEvent::Down { .. })
        });
    }

    /// Waits for `count` messages, and takes them.
    fn receive(&self, count: usize) -> Vec<Vec<u8>> {
        self.seen.wait("messages", |events| {
            let is_message = |event: &RecordEvent| matches!(event, RecordEvent::Received { .. });
            if events.iter().filter(|event| is_message(event)).count() < count {
                return None;
            }
            let messages = events.extract_if(.., |event| is_message(event));
            let bytes = messages.filter_map(|event| match event {
                RecordEvent::Received { bytes, .. } => Some(bytes),
                _ => None,
            });
            Some(bytes.collect())
        })
    }
}

#[test]
fn messages_of_any_size_arrive_intact_and_in_order() {
    let (a, b) = Node::pair();
    let mut sent: Vec<Vec<u8>> = (0..2000_u32).map(|n| n.to_be_bytes().to_vec()).collect();
    // Larger than a whole outbox, like the snapshot of a large database.
    sent.insert(1000, vec![7; 9 << 20]);
    sent.insert(1500, Vec::new());
    for message in &sent {
        a.records.send(B, message.clone()).unwrap();
    }
    assert!(b.receive(sent.len()) == sent);
    b.records.send(A, b"thanks".to_vec()).unwrap();
    assert_eq!(a.receive(1), [b"thanks"]);
}

#[test]
fn oversized_or_unroutable_message_is_refused_at_once() {
    let (a, _b) = Node::pair();
    let too_long = vec![0; Records::BYTES_MAX + 1];
    let refused = a.records.send(B, too_long);
    assert_eq!(refused, Err(NotSent::TooLong(Records::BYTES_MAX + 1)));
    assert_eq!(
        a.records.send(NodeNumber(9), Vec::new()),
        Err(NotSent::Down)
    );
}

#[test]
fn outbox_for_a_slow_peer_is_bounded_and_reports_free_space() {
    let (a, b) = Node::pair();
    let message = vec![1; 1024 * 1024];
    let mut sent = 0;
    {
        let _slow = b.gate.lock().unwrap();
        // After refusing a message, the transport occasionally accepts a few more. The test
        // therefore relies only on the first refusal.
        let refused = loop {
            match a.records.send(B, message.clone()) {
                Ok(()) => sent += 1,
                Err(why) => break why,
            }
            assert!(sent < 100, "the outbox has no bound");
        };
        assert_eq!(refused, NotSent::Full);
    }
    a.seen
        .wait_for("room", |event| matches!(event, RecordEvent::Room { .. }));
    a.records.send(B, b"last".to_vec()).unwrap();
    let received = b.receive(sent + 1);
    assert_eq!(received.last().unwrap(), b"last");
}

#[test]
fn link_reconnects_on_request_and_after_a_peer_restart() {
    let (a, b) = Node::pair();
    a.records.redial(B);
    a.wait_until_down();
    a.wait_until_up(B);
    a.records.send(B, b"one".to_vec()).unwrap();
    assert_eq!(b.receive(1), [b"one"]);

    let identity = b.identity.clone();
    drop(b);
    a.wait_until_down();
    let b = Node::with_identity(identity);
    a.set_peer(B, &b);
    b.set_peer(A, &a);
    a.wait_until_up(B);
    a.records.send(B, b"two".to_vec()).unwrap();
    assert_eq!(b.receive(1), [b"two"]);
}

#[test]
fn a_node_that_was_removed_loses_its_links_and_is_refused() {
    let (a, b) = Node::pair();
    b.records.send(A, b"before".to_vec()).unwrap();
    a.receive(1);
    a.records.set_peers(Peers::new()).unwrap();
    b.seen.wait_for("a refusal", |event| {
        matches!(event, RecordEvent::Refused { node: A, .. })
    });
    assert_eq!(b.records.send(A, b"after".to_vec()), Err(NotSent::Down));
    a.seen
        .wait_for("the end", |event| matches!(event, RecordEvent::Down { .. }));
    assert_eq!(a.records.send(B, Vec::new()), Err(NotSent::Down));
    let received = |event: &RecordEvent| matches!(event, RecordEvent::Received { .. });
    assert_eq!(a.seen.count(received), 0);
}

#[test]
fn a_starting_node_accepts_a_known_peer_before_its_peers_are_set() {
    let a = Node::with_identity(new_identity());
    let peer = Peer {
        fingerprint: a.identity.fingerprint(),
        addresses: Vec::new(),
    };
    let b = Node::accepting(new_identity(), &Peers::from([(A, peer)]));
    a.set_peer(B, &b);
    a.wait_until_up(B);
}
