//! Seeds for the datagrams, invitations and replicas of a two-node cluster.

use super::{Seeds, named_seeds};
use quorum_core::database::{Database, Effect, Transaction, TransactionPayload, Value};
use quorum_core::ids::{ClusterId, DiskSince, Epoch, Incarnation, NodeNumber, Position};
use quorum_core::membership::{AnnouncedState, Body, Datagram, Heartbeat, HeartbeatId};
use quorum_core::wire;

const CLUSTER: ClusterId = ClusterId([7; 16]);

fn position(place: u64) -> Position {
    let epoch = Epoch(u64::from(place > 0));
    Position { epoch, place }
}

pub(super) fn cluster_datagram() -> Seeds {
    let heartbeat = |heard, says, disk_since| {
        let body = Body::Heartbeat(Heartbeat {
            number: 1000,
            heard,
            says,
            applied: position(9),
            asks: true,
        });
        Datagram {
            cluster: CLUSTER,
            from: NodeNumber(2),
            incarnation: Incarnation(0x1234_5678_9abc_def0),
            epoch: Epoch(1),
            body,
            disk_since,
        }
        .to_bytes()
    };
    let heard = HeartbeatId {
        incarnation: Incarnation(5),
        number: 999,
    };
    let disk_since = DiskSince {
        position: position(7),
        recovered_ms: 1_700_000_000_000,
    };
    named_seeds(vec![
        ("first", heartbeat(None, AnnouncedState::Seeks, None)),
        (
            "later",
            heartbeat(Some(heard), AnnouncedState::Follows(NodeNumber(1)), None),
        ),
        (
            "another_disk",
            heartbeat(Some(heard), AnnouncedState::Seeks, Some(disk_since)),
        ),
    ])
}

pub(super) fn cluster_invitation() -> Seeds {
    // A three-element CBOR array: addresses, a 32-byte fingerprint and a 16-byte secret.
    let mut fields = vec![0x83, 0x82];
    for address in ["10.0.0.1:3344", "[fd00::1]:3344"] {
        fields.push(0x60 + u8::try_from(address.len()).unwrap_or_default());
        fields.extend(address.bytes());
    }
    fields.extend([0x58, 32]);
    fields.extend([7; 32]);
    fields.push(0x50);
    fields.extend([9; 16]);
    named_seeds(vec![("two_networks", fields)])
}

pub(super) fn cluster_copy() -> Seeds {
    let transaction = |place: u64, what| Transaction {
        cluster: CLUSTER,
        position: position(place),
        previous: position(place - 1),
        at_ms: 1_797_500_000_000,
        owner: NodeNumber(1),
        who: "anna@a".into(),
        reason: "first".into(),
        request: None,
        what,
    };
    let effects = |text: &str| {
        let key = "cluster/name".parse();
        let set = key.map(|key| Effect::Set(key, Value::Text(text.into())));
        set.into_iter().collect()
    };
    let first = TransactionPayload::Epoch {
        mark: 1,
        effects: effects("alpha"),
    };
    let mut database = Database::new();
    let mut copy = |transaction: &Transaction| {
        let bytes = database.to_bytes();
        // Omit the trailing checksum, which the harness computes.
        let snapshot = bytes
            .split_last_chunk::<4>()
            .map_or(&[][..], |(all, _)| all);
        let length = u16::try_from(snapshot.len()).unwrap_or_default();
        let mut copy = length.to_be_bytes().to_vec();
        copy.extend(snapshot);
        copy.extend(wire::to_bytes(transaction));
        assert_eq!(database.follow(transaction), Ok(()));
        copy
    };
    let created = copy(&transaction(1, first));
    let changed = copy(&transaction(2, TransactionPayload::Change(effects("beta"))));
    named_seeds(vec![("created", created), ("changed", changed)])
}
