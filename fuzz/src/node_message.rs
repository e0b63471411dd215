//! Harnesses for the messages between nodes, and for the documents inside them.

use crate::sample_cluster::try_change;
use minicbor::{Decode, Encode};
use quorum_core::change::Change;
use quorum_core::database::{Database, Effect, Transaction};
use quorum_core::ids::{ClusterId, Epoch, Incarnation, Mode, NodeNumber};
use quorum_core::level::Level;
use quorum_core::node::{Message, Node, Now, Origin};
use quorum_core::placement::Clock;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::update::DatabaseReplica;
use quorum_core::{Instant, alarms, history, wire};
use quorum_service::runtime::fuzzing::{PEER_DOCUMENTS, Reencode};

const NOW: Now = Now {
    at: Instant::ZERO,
    clock: Clock {
        wall_ms: 0,
        minute: 0,
    },
};

const PEER: NodeNumber = NodeNumber(2);

/// Fuzzes the parsers for a message, and for the change request inside one. An accepted value must
/// round-trip. A node must be able to handle the message, and an owner to validate the change.
pub fn node_message(data: &[u8]) -> bool {
    if let Ok(change) = Change::from_bytes(data) {
        assert_eq!(Change::from_bytes(&change.to_bytes()).as_ref(), Ok(&change));
        try_change(change.verb);
        return true;
    }
    let Ok(message) = Message::from_bytes(data) else {
        return false;
    };
    let bytes = message.to_bytes();
    assert_eq!(Message::from_bytes(&bytes).as_ref(), Ok(&message));
    let (mut parts, database) = message.to_parts();
    parts.extend(database.iter().flat_map(|bytes| bytes.iter()));
    assert_eq!(parts, bytes);
    let mut node = new_node();
    node.message(NOW, PEER, message);
    node.tick(NOW);
    assert!(node.replica().database().is_sound());
    true
}

/// Fuzzes the parsers for the JSON in questions and replies, and for the CBOR in that JSON. What a
/// node would send for an accepted document must be accepted too, and must not change again.
pub fn node_question(data: &[u8]) -> bool {
    let cbor: [Reencode; 3] = [
        reencode_cbor::<alarms::Ledger>,
        reencode_cbor::<alarms::Record>,
        reencode_cbor::<history::Snapshot>,
    ];
    let mut accepted = false;
    for reencode in PEER_DOCUMENTS.iter().chain(&cbor) {
        if let Some(encoded) = reencode(data) {
            assert_eq!(reencode(&encoded), Some(encoded));
            accepted = true;
        }
    }
    accepted
}

fn reencode_cbor<T: Encode<()> + for<'a> Decode<'a, ()>>(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(wire::to_bytes(&minicbor::decode::<T>(bytes).ok()?))
}

/// Returns the node `a`, which has just started and has a link to `b`.
fn new_node() -> Node {
    let cluster = ClusterId([7; 16]);
    let values = [
        ("cluster/level", i64::from(Level::NEWEST.number())),
        ("nodes/a/number", 1),
        ("nodes/b/number", 2),
    ];
    let set = |(key, number): (&str, i64)| Effect::Set(key.parse().expect("a key"), number.into());
    let first = Transaction {
        owner: PEER,
        ..Transaction::first(cluster, Epoch(1), 1, values.map(set).into())
    };
    let mut database = Database::new();
    database.follow(&first).expect("the first transaction");
    let origin = Origin {
        cluster,
        me: NodeNumber(1),
        fingerprint: String::new(),
        incarnation: Incarnation(1),
        times: ClusterTimes::of(Profile::Default, Mode::Persistent),
        by_signals: false,
        replica: DatabaseReplica::new(database),
        known: Vec::new(),
        belongs: true,
    };
    let mut node = Node::new(origin, NOW);
    node.on_final_inventory(NOW, Vec::new());
    node.link(NOW, PEER, true);
    node
}
