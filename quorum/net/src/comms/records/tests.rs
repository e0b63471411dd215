//! Tests of protocol violations by a member, and of network outages.

use super::probe::PROBE_INTERVAL;
use super::sender::DIAL_TIMEOUT;
use super::{HELLO, RecordEvent, Records};
use crate::comms::firewall::{Firewall, OTHER, PATIENCE};
use crate::comms::{Peer, Peers, host, tls};
use crate::identity::{Fingerprint, Identity, SERVER_NAME};
use crate::invite::Invitations;
use quorum_core::ids::NodeNumber;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use test_support::Scratch;

fn new_identity() -> Arc<Identity> {
    Arc::new(Identity::open_or_make(&Scratch::dir()).unwrap())
}

/// Connects as a member, and sends the hello and `bytes`. Returns why the connection closed, and
/// the messages that the node received.
fn send_raw(bytes: Vec<u8>) -> (quinn::ConnectionError, Vec<Vec<u8>>) {
    let (node, member) = (new_identity(), new_identity());
    let (events, seen) = channel();
    let listen = ["127.0.0.1:0".parse().unwrap()];
    let records = Records::start(&node, &listen, &Invitations::default(), move |event| {
        events.send(event).unwrap();
    });
    let records = records.unwrap();
    let peer = Peer {
        fingerprint: member.fingerprint(),
        addresses: Vec::new(),
    };
    let peers = Peers::from([(NodeNumber(2), peer)]);
    records.set_peers(peers).unwrap();
    let crypto =
        tls::quic_client_config(&member, &[tls::ALPN_RECORDS], node.fingerprint()).unwrap();
    let caller = quinn::ClientConfig::new(Arc::new(crypto));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let why = runtime.block_on(async {
        let endpoint = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
        let call = endpoint.connect_with(caller, records.addresses()[0], SERVER_NAME);
        let connection = call.unwrap().await.unwrap();
        let (mut stream, _answers) = connection.open_bi().await.unwrap();
        stream.write_all(&HELLO).await.unwrap();
        stream.write_all(&bytes).await.unwrap();
        connection.closed().await
    });
    drop(records);
    let received = seen.iter().filter_map(|event| match event {
        RecordEvent::Received { bytes, .. } => Some(bytes),
        RecordEvent::Up { .. }
        | RecordEvent::Down { .. }
        | RecordEvent::Room { .. }
        | RecordEvent::Refused { .. }
        | RecordEvent::Guest(_) => None,
    });
    (why, received.collect())
}

#[test]
fn oversized_message_closes_the_connection_after_earlier_ones_arrive() {
    let too_long = u32::try_from(Records::BYTES_MAX).unwrap() + 1;
    for length in [too_long, u32::MAX] {
        let mut bytes = vec![0, 0, 0, 2, b'o', b'k'];
        bytes.extend(length.to_be_bytes());
        bytes.extend(vec![0; usize::from(length == u32::MAX)]);
        let (why, received) = send_raw(bytes);
        let quinn::ConnectionError::ApplicationClosed(close) = &why else {
            panic!("{why}");
        };
        assert_eq!(
            close.error_code,
            host::CloseReason::ProtocolViolation.code()
        );
        assert_eq!(received, [b"ok"]);
    }
}

fn start() -> (Fingerprint, Records, Receiver<RecordEvent>) {
    let identity = new_identity();
    let (events, seen) = channel();
    let listen = ["127.0.0.1:0".parse().unwrap()];
    let report = move |event| drop(events.send(event));
    let records = Records::start(&identity, &listen, &Invitations::default(), report);
    (identity.fingerprint(), records.unwrap(), seen)
}

/// Connects two nodes through a firewall. Returns the nodes, the first node's subsequent events,
/// and the firewall.
fn behind_firewall() -> ([Records; 2], Receiver<RecordEvent>, Firewall) {
    let ((key_a, a, seen), (key_b, b, _)) = (start(), start());
    let firewall = Firewall::between(a.addresses()[0], b.addresses()[0]);
    let via = firewall.address;
    for (records, fingerprint, addresses) in [(&b, key_a, Vec::new()), (&a, key_b, vec![via])] {
        let peer = Peer {
            fingerprint,
            addresses,
        };
        records
            .set_peers(Peers::from([(NodeNumber(2), peer)]))
            .unwrap();
    }
    let next = || seen.recv_timeout(Duration::from_secs(60)).unwrap();
    while !matches!(next(), RecordEvent::Up { .. }) {}
    ([a, b], seen, firewall)
}

/// Gives each node its peer's key and a firewall, which opens when both know each other.
fn connect(nodes: [(&Records, Fingerprint, &Firewall); 2]) {
    for (records, fingerprint, via) in nodes {
        via.drop_if(|_| true);
        let peer = Peer {
            fingerprint,
            addresses: vec![via.address],
        };
        records.set_peers(Peers::from([(OTHER, peer)])).unwrap();
    }
    for (_, _, via) in nodes {
        via.drop_if(|_| false);
    }
}

#[test]
fn an_unacknowledged_message_moves_the_link_to_the_other_network() {
    let ((key_a, a, seen), (key_b, b, _)) = (start(), start());
    let networks = [(); 2].map(|()| Firewall::between(a.addresses()[0], b.addresses()[0]));
    let via = networks.iter().map(|network| network.address).collect();
    networks[1].drop_if(|_| true);
    for (records, fingerprint, addresses) in [(&b, key_a, Vec::new()), (&a, key_b, via)] {
        let peer = Peer {
            fingerprint,
            addresses,
        };
        records.set_peers(Peers::from([(OTHER, peer)])).unwrap();
    }
    let next = || seen.recv_timeout(PATIENCE).unwrap();
    while !matches!(next(), RecordEvent::Up { .. }) {}
    networks[0].drop_if(|_| true);
    networks[1].drop_if(|_| false);
    // A late acknowledgement may hide the loss of one message, so more follow.
    let why = loop {
        let _down_already = a.send(OTHER, b"lost".to_vec());
        if let Ok(RecordEvent::Down { why, .. }) = seen.recv_timeout(Duration::from_millis(200)) {
            break why;
        }
    };
    assert_eq!(why, "changed to another network");
    assert!(matches!(next(), RecordEvent::Up { .. }));
    let address = super::connected_address(&a, OTHER);
    assert_eq!(address, Some(networks[1].address));
}

#[test]
fn an_idle_connection_goes_down_during_a_short_outage_and_returns() {
    // The outage is shorter than the idle timeout that the accepting end offers.
    const OUTAGE: Duration = Duration::from_secs(18);
    let (_nodes, seen, firewall) = behind_firewall();
    firewall.drop_if(|_| true);
    assert!(matches!(
        seen.recv_timeout(OUTAGE),
        Ok(RecordEvent::Down { .. })
    ));
    firewall.drop_if(|_| false);
    let next = seen.recv_timeout(Duration::from_secs(60));
    assert!(matches!(next, Ok(RecordEvent::Up { .. })));
}

#[test]
#[ignore = "slow"]
fn an_idle_link_goes_down_while_the_peers_large_packets_are_dropped() {
    let ((key_a, a, seen), (key_b, b, _)) = (start(), start());
    let firewall = Firewall::between(a.addresses()[0], b.addresses()[0]);
    connect([(&a, key_b, &firewall), (&b, key_a, &firewall)]);
    let next = || seen.recv_timeout(PATIENCE).unwrap();
    while !matches!(next(), RecordEvent::Up { .. }) {}
    // The first probe passes, so that it is a later one which finds the fault.
    std::thread::sleep(PROBE_INTERVAL + Duration::from_secs(1));
    seen.try_iter().for_each(drop);
    firewall.drop_large_from(b.addresses()[0]);
    assert!(matches!(next(), RecordEvent::Down { .. }));
    firewall.drop_if(|_| false);
    assert!(matches!(next(), RecordEvent::Up { .. }));
}

#[test]
fn a_node_that_only_receives_notices_that_large_packets_are_dropped() {
    let ((key_a, a, at_a), (key_b, b, at_b)) = (start(), start());
    // Each connection has a firewall of its own.
    let firewalls = [(); 2].map(|()| Firewall::between(a.addresses()[0], b.addresses()[0]));
    connect([(&a, key_b, &firewalls[0]), (&b, key_a, &firewalls[1])]);
    let next = |events: &Receiver<RecordEvent>| events.recv_timeout(PATIENCE).unwrap();
    for events in [&at_a, &at_b] {
        while !matches!(next(events), RecordEvent::Up { .. }) {}
    }

    firewalls[0].drop_if(|packet| packet.len() > 1000);
    // The connection from b times out, as it does once it has to send a large message.
    firewalls[1].drop_if(|_| true);
    assert!(matches!(next(&at_a), RecordEvent::Down { .. }));
    firewalls[0].drop_if(|_| false);
    assert!(matches!(next(&at_a), RecordEvent::Up { .. }));
}

#[test]
fn a_redial_that_fails_is_repeated() {
    let ([a, _b], seen, firewall) = behind_firewall();
    let next = || seen.recv_timeout(Duration::from_secs(60)).unwrap();
    // Only handshakes have long headers, so the old connection stays open.
    firewall.drop_if(|packet| packet[0] & 0x80 != 0);
    a.redial(NodeNumber(2));
    std::thread::sleep(DIAL_TIMEOUT + Duration::from_millis(500));
    firewall.drop_if(|_| false);
    // Only a further dial ends the old connection.
    assert!(matches!(next(), RecordEvent::Down { .. }));
    assert!(matches!(next(), RecordEvent::Up { .. }));
}

#[test]
#[ignore = "slow"]
fn a_quiet_connection_stays_open_and_a_probe_finds_a_blocked_port() {
    let ((key_a, a, at_a), (key_b, b, at_b)) = (start(), start());
    let firewall = Firewall::between(a.addresses()[0], b.addresses()[0]);
    // A connection is quiet only if the accepting node already lists the other.
    firewall.drop_if(|_| true);
    a.set_peers(firewall.large_cluster(key_b)).unwrap();
    b.set_peers(firewall.large_cluster(key_a)).unwrap();
    firewall.drop_if(|_| false);
    let next = |events: &Receiver<RecordEvent>| events.recv_timeout(PATIENCE).unwrap();
    while !matches!(next(&at_a), RecordEvent::Up { .. }) {}
    // This exceeds the keep-alive intervals of both ends, and a small cluster's idle timeout.
    firewall.wait_for_silence(Duration::from_secs(6));
    at_a.try_iter().for_each(drop);
    a.send(OTHER, b"record".to_vec()).unwrap();
    while !matches!(next(&at_b), RecordEvent::Received { .. }) {}

    firewall.drop_if(|_| true);
    a.watch([OTHER].into());
    assert!(matches!(next(&at_a), RecordEvent::Down { .. }));
    firewall.drop_if(|_| false);
    assert!(matches!(next(&at_a), RecordEvent::Up { .. }));
}
