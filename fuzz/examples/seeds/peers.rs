//! Seeds for what a node gets from other machines: sealed packets, messages, and the frames of a
//! hosted disk.

use super::{Seeds, log_image, named_seeds};
use minicbor::bytes::ByteVec;
use quorum_core::change::{Change, NewResource, Setting, Verb};
use quorum_core::database::Database;
use quorum_core::ids::{ClusterId, Incarnation, NodeNumber, Position};
use quorum_core::node::{Answer, Findings, Interface, Message, NodeReport};
use quorum_core::placement::Gap;
use quorum_core::resource::{GroupReport, GroupStage, State};
use quorum_core::update::ReplicationMessage;
use quorum_core::wire::to_bytes;
use std::collections::BTreeMap;

pub(super) fn heartbeat_seal() -> Seeds {
    let packet = |number: u64, datagrams: &[u8]| {
        let plaintext = [&7_u64.to_be_bytes()[..], datagrams].concat();
        let count = u8::try_from(plaintext.len()).expect("a short text");
        [&number.to_be_bytes()[..], &[count], &plaintext].concat()
    };
    let reordered = [1, 3, 2, 3, 70, 4].map(|number| packet(number, b""));
    named_seeds(vec![
        ("two_datagrams", packet(1, b"\0\x04beat\0\x05grant")),
        ("reordered", reordered.concat()),
    ])
}

/// The types of this protocol are private, so tuples with the same encoding stand in for them.
pub(super) fn hosted_disk() -> Seeds {
    let bytes = |bytes: &[u8]| ByteVec::from(bytes.to_vec());
    let read = bytes(&[0x28, 0, 0, 0, 0, 0, 0, 0, 1, 0]);
    let roster = br#"{"position":[1,2],"nodes":[{"name":"a","fingerprint":"x"}],"votes":true,"is_only_disk":false}"#;
    let sparse = (9, 0, bytes(b""), bytes(b"data"), [true, true, false]);
    let probed = (9, 0, bytes(b""), bytes(br#"{"level":6,"version":"0.1.6"}"#));
    let (outline, digest) = (bytes(&log_image::outline()), Database::new().digest());
    named_seeds(vec![
        ("hello", to_bytes(&(0, (ClusterId([7; 16]), 9, true)))),
        ("read", to_bytes(&(1, (read, bytes(b""))))),
        ("roster", to_bytes(&(4, (bytes(roster),)))),
        ("sparse_reply", to_bytes(&(0, (sparse,)))),
        ("probe_reply", to_bytes(&(0, (probed,)))),
        ("summary", to_bytes(&(outline, digest, 0, [0; 0]))),
    ])
}

pub(super) fn node_message() -> Seeds {
    let group = GroupReport {
        resources: [("main".into(), State::Online)].into(),
        ..GroupReport::new(Position::START, GroupStage::Online)
    };
    let report = NodeReport {
        groups: BTreeMap::from([("web".to_owned(), group)]).into(),
        findings: Findings {
            networks: [("lan".into(), Interface::default())].into(),
            gaps: [(Gap::Disk("naa.1".into()), "gone".into())].into(),
            ..Findings::default()
        },
        ..NodeReport::new(Incarnation(2), 1)
    };
    let states = Message::Reports(quorum_core::node::Reports::own(report.clone()));
    // The content of `Message::Reports` is private.
    let reports = (344, ((2, (BTreeMap::from([(NodeNumber(2), report)]),)),));
    let message = include_bytes!("../../corpus/update_parcel/records-1");
    let message = ReplicationMessage::from_bytes(message).expect("a valid seed");
    let answer = Message::Answer {
        ticket: 1,
        answer: Answer::Done {
            position: Position::START,
            changed: true,
        },
    };
    let create = Verb::CreateGroup {
        group: "db".into(),
        settings: vec![Setting::new("prefer", "a,b")],
        resources: vec![NewResource {
            name: "ip".into(),
            kind: "address".into(),
            settings: vec![Setting::new("address", "10.0.0.50/24")],
        }],
    };
    let pause = Verb::PauseNode {
        node: "a".into(),
        keep: false,
    };
    let change = |verb| Change::from(verb).to_bytes();
    let group = "web".into();
    named_seeds(vec![
        ("states", states.to_bytes()),
        ("reports", [vec![1], to_bytes(&reports)].concat()),
        ("records", Message::Replication(message).to_bytes()),
        ("answer", answer.to_bytes()),
        ("create_group", change(create)),
        ("pause_node", change(pause)),
        ("start_group", change(Verb::StartGroup { group })),
    ])
}
