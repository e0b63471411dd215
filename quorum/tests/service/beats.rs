//! Heartbeats between nodes.

use super::{Recorder, new_identity};
use quorum_core::ids::NodeNumber;
use quorum_net::comms::{BeatEvent, Beats, Outgoing, Peer, Peers};
use quorum_net::identity::Identity;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const HEARTBEAT: Duration = Duration::from_millis(20);

/// A node that sends heartbeats to all its peers.
struct Node {
    identity: Arc<Identity>,
    beats: Arc<Beats>,
    seen: Recorder<BeatEvent>,
    stop: Arc<AtomicBool>,
    sender: Option<JoinHandle<()>>,
}

impl Node {
    fn listening_on(listen: &[&str], identity: Arc<Identity>, payload: &'static [u8]) -> Self {
        let listen: Vec<SocketAddr> = listen.iter().map(|a| a.parse().unwrap()).collect();
        let seen = Recorder::new();
        let events = seen.clone();
        let beats = Beats::start(&identity, &listen, HEARTBEAT, move |event| {
            events.push(event);
        });
        let beats = Arc::new(beats.unwrap());
        let stop = Arc::new(AtomicBool::new(false));
        let (to, ends) = (beats.clone(), stop.clone());
        let sender = std::thread::spawn(move || {
            while !ends.load(Ordering::Relaxed) {
                for number in 1..=3 {
                    to.send(NodeNumber(number), payload.to_vec()).unwrap();
                }
                std::thread::sleep(HEARTBEAT);
            }
        });
        Self {
            identity,
            beats,
            seen,
            stop,
            sender: Some(sender),
        }
    }

    fn new(payload: &'static [u8]) -> Self {
        Self::listening_on(&["127.0.0.1:0"], new_identity(), payload)
    }

    fn peer(&self) -> Peer {
        Peer {
            fingerprint: self.identity.fingerprint(),
            addresses: self.beats.addresses().to_vec(),
        }
    }

    fn set_peers(&self, others: &[(u8, &Self)]) {
        let peer = |(number, node): &(u8, &Self)| (NodeNumber(*number), node.peer());
        self.beats
            .set_peers(others.iter().map(peer).collect())
            .unwrap();
    }

    fn wait_for_beat(&self, number: u8, what: &[u8]) {
        let from = NodeNumber(number);
        self.seen.wait_for("a heartbeat", |event| {
            matches!(event, BeatEvent::Received(beat) if beat.from == from && beat.bytes == what)
        });
    }

    fn send_turn(&self, to: u8, turn: u64) {
        let datagram = Outgoing {
            to: NodeNumber(to),
            bytes: turn.to_be_bytes().to_vec(),
            turn: Some(turn),
        };
        self.beats.send_all(vec![datagram]).unwrap();
    }

    /// Returns the source address of each received copy of the datagram that has the number `turn`.
    fn sources_of(&self, turn: u64) -> Vec<SocketAddr> {
        self.seen.wait("what has come", |events| {
            let ways = events.iter().filter_map(|event| match event {
                BeatEvent::Received(beat) if beat.bytes == turn.to_be_bytes() => Some(beat.address),
                _ => None,
            });
            Some(ways.collect())
        })
    }

    fn clear_events(&self) {
        self.seen.wait("nothing", |events| {
            events.clear();
            Some(())
        });
    }

    fn received_count(&self) -> usize {
        self.seen
            .count(|event| matches!(event, BeatEvent::Received(_)))
    }

    fn wait_for_refusal(&self) {
        self.seen.wait_for("a refusal", |event| {
            matches!(event, BeatEvent::Refused { .. })
        });
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.sender.take().unwrap().join().unwrap();
    }
}

fn network_state_matcher(wanted: bool, at: SocketAddr) -> impl Fn(&BeatEvent) -> bool {
    move |event| matches!(event, BeatEvent::Network { address, works, .. } if *works == wanted && *address == at)
}

#[test]
fn peers_exchange_heartbeats_over_every_network() {
    let a = Node::listening_on(&["127.0.1.1:0", "127.0.2.1:0"], new_identity(), b"a");
    let b = Node::listening_on(&["127.0.1.2:0", "127.0.2.2:0"], new_identity(), b"b");
    a.set_peers(&[(2, &b)]);
    b.set_peers(&[(1, &a)]);
    a.wait_for_beat(2, b"b");
    b.wait_for_beat(1, b"a");
    for address in b.beats.addresses() {
        a.seen
            .wait_for("a network", network_state_matcher(true, *address));
        a.seen.wait_for(
            "a heartbeat over it",
            |event| matches!(event, BeatEvent::Received(beat) if beat.address == *address),
        );
    }
}

#[test]
fn exit_and_return_of_a_peer_are_detected() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    a.set_peers(&[(2, &b)]);
    b.set_peers(&[(1, &a)]);
    a.wait_for_beat(2, b"b");
    let address = b.beats.addresses()[0];
    a.seen
        .wait_for("the network", network_state_matcher(true, address));
    let identity = b.identity.clone();
    drop(b);
    a.seen
        .wait_for("silence", network_state_matcher(false, address));
    a.clear_events();
    let b = Node::listening_on(&[&address.to_string()], identity, b"b again");
    b.set_peers(&[(1, &a)]);
    a.wait_for_beat(2, b"b again");
    a.seen
        .wait_for("the network", network_state_matcher(true, address));
}

#[test]
fn networks_that_work_carry_datagrams_in_turn() {
    let a = Node::listening_on(&["127.0.1.1:0", "127.0.2.1:0"], new_identity(), b"a");
    let b = Node::listening_on(&["127.0.1.2:0", "127.0.2.2:0"], new_identity(), b"b");
    a.set_peers(&[(2, &b)]);
    b.set_peers(&[(1, &a)]);
    // Retry, because a network can briefly seem down on a busy machine. The sender then sends every
    // datagram over every network.
    let came_in_turn = (0..500_u64).any(|pair| {
        let turns = [2 * pair, 2 * pair + 1];
        turns.iter().for_each(|turn| a.send_turn(2, *turn));
        std::thread::sleep(HEARTBEAT);
        let [one, other] = turns.map(|turn| b.sources_of(turn));
        one.len() == 1 && other.len() == 1 && one != other
    });
    assert!(came_in_turn);
}

/// A relay between two nodes, which the test can cut. It forwards packets to `node`, and forwards
/// the replies from `node` to the last sender.
struct Network {
    address: SocketAddr,
    is_cut: Arc<AtomicBool>,
    /// Whether packets from `node` are dropped.
    is_mute: Arc<AtomicBool>,
    has_ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Network {
    fn in_front_of(node: SocketAddr) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(HEARTBEAT)).unwrap();
        let address = socket.local_addr().unwrap();
        let is_cut = Arc::new(AtomicBool::new(false));
        let is_mute = Arc::new(AtomicBool::new(false));
        let has_ended = Arc::new(AtomicBool::new(false));
        let (cut, mute, ended) = (is_cut.clone(), is_mute.clone(), has_ended.clone());
        let thread = std::thread::spawn(move || {
            let mut caller = None;
            let mut packet = [0; 2048];
            while !ended.load(Ordering::Relaxed) {
                let Ok((length, from)) = socket.recv_from(&mut packet) else {
                    continue;
                };
                let to = if from == node { caller } else { Some(node) };
                if from != node {
                    caller = Some(from);
                }
                let is_lost =
                    cut.load(Ordering::Relaxed) || from == node && mute.load(Ordering::Relaxed);
                if let (Some(to), false) = (to, is_lost) {
                    socket.send_to(&packet[..length], to).unwrap();
                }
            }
        });
        Self {
            address,
            is_cut,
            is_mute,
            has_ended,
            thread: Some(thread),
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().unwrap();
    }
}

#[test]
fn cut_network_is_reported_and_recovers_when_restored() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    let network = Network::in_front_of(b.beats.addresses()[0]);
    let peer = |node: &Node, addresses: Vec<SocketAddr>| Peer {
        fingerprint: node.identity.fingerprint(),
        addresses,
    };
    let to_b = peer(&b, vec![network.address]);
    a.beats
        .set_peers(Peers::from([(NodeNumber(2), to_b)]))
        .unwrap();
    // Node b has no configured address for node a, so it replies to the source address of a's
    // datagrams.
    let to_a = peer(&a, Vec::new());
    b.beats
        .set_peers(Peers::from([(NodeNumber(1), to_a)]))
        .unwrap();
    // A stalled relay causes extra reports, so only the latest report counts.
    let is_report = |event: &BeatEvent| matches!(event, BeatEvent::Network { .. });
    let until_reported = |state: bool| {
        a.seen.wait("the network's state", |events| {
            events.retain(is_report);
            network_state_matcher(state, network.address)(events.last()?).then_some(())
        });
    };
    for _ in 0..3 {
        until_reported(true);
        a.wait_for_beat(2, b"b");
        b.wait_for_beat(1, b"a");
        network.is_cut.store(true, Ordering::Relaxed);
        until_reported(false);
        b.clear_events();
        network.is_cut.store(false, Ordering::Relaxed);
    }
    a.wait_for_beat(2, b"b");
    b.wait_for_beat(1, b"a");
}

#[test]
fn one_way_network_failure_is_reported_at_both_ends() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    let network = Network::in_front_of(b.beats.addresses()[0]);
    let to_b = Peer {
        addresses: vec![network.address],
        ..b.peer()
    };
    let to_a = Peer {
        addresses: Vec::new(),
        ..a.peer()
    };
    a.beats
        .set_peers(Peers::from([(NodeNumber(2), to_b)]))
        .unwrap();
    b.beats
        .set_peers(Peers::from([(NodeNumber(1), to_a)]))
        .unwrap();
    for node in [&a, &b] {
        node.seen
            .wait_for("the network", network_state_matcher(true, network.address));
    }
    a.wait_for_beat(2, b"b");
    b.wait_for_beat(1, b"a");
    network.is_mute.store(true, Ordering::Relaxed);
    for node in [&a, &b] {
        node.seen
            .wait_for("the silence", network_state_matcher(false, network.address));
    }
    // Node b still receives a's heartbeats.
    b.clear_events();
    b.wait_for_beat(1, b"a");
}

#[test]
fn unknown_node_is_refused_and_its_heartbeats_are_dropped() {
    let (a, b, stranger) = (Node::new(b"a"), Node::new(b"b"), Node::new(b"stranger"));
    a.set_peers(&[(2, &b)]);
    b.set_peers(&[(1, &a)]);
    stranger.set_peers(&[(1, &a)]);
    stranger.wait_for_refusal();
    a.wait_for_beat(2, b"b");
    let strange =
        |event: &BeatEvent| matches!(event, BeatEvent::Received(beat) if beat.bytes != b"b");
    assert_eq!(a.seen.count(strange), 0);
}

#[test]
fn wrong_key_at_a_peer_address_is_reported_and_gets_no_data() {
    let (a, other) = (Node::new(b"a"), Node::new(b"other"));
    let peer = Peer {
        fingerprint: new_identity().fingerprint(),
        addresses: other.beats.addresses().to_vec(),
    };
    a.beats
        .set_peers(Peers::from([(NodeNumber(2), peer)]))
        .unwrap();
    other.set_peers(&[(1, &a)]);
    a.wait_for_refusal();
    assert_eq!(other.received_count(), 0);
}

#[test]
fn removed_node_is_ignored_until_it_is_a_member_again() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    a.set_peers(&[(2, &b)]);
    b.set_peers(&[(1, &a)]);
    a.wait_for_beat(2, b"b");
    b.wait_for_beat(1, b"a");
    b.clear_events();
    a.beats.set_peers(Peers::new()).unwrap();
    let received = a.received_count();
    // Node b reconnects with the same key. Resuming its old session would wrongly admit it.
    b.wait_for_refusal();
    b.clear_events();
    b.wait_for_refusal();
    assert_eq!(a.received_count(), received);
    a.clear_events();
    a.set_peers(&[(2, &b)]);
    a.wait_for_beat(2, b"b");
}

#[test]
fn two_machines_with_one_key_are_distinguished_by_address() {
    let a = Node::new(b"a");
    let b = Node::new(b"b");
    let clone = Node::listening_on(&["127.0.0.1:0"], b.identity.clone(), b"clone");
    a.set_peers(&[(2, &b)]);
    b.set_peers(&[(1, &a)]);
    clone.set_peers(&[(1, &a)]);
    a.wait_for_beat(2, b"b");
    a.wait_for_beat(2, b"clone");
    let from_clone = clone.beats.addresses()[0];
    a.seen.wait_for("the clone's address", |event| {
        matches!(event, BeatEvent::Received(beat) if beat.address == from_clone && beat.bytes == b"clone")
    });
    // In every turn, the datagram must still go to the original node rather than be diverted to the
    // clone.
    let mut whole = 0;
    let receives_all = (0..500_u64).any(|round| {
        let mut turns = 4 * round..4 * round + 4;
        turns.clone().for_each(|turn| a.send_turn(2, turn));
        std::thread::sleep(HEARTBEAT);
        let is_whole = turns.all(|turn| !b.sources_of(turn).is_empty());
        whole = if is_whole { whole + 1 } else { 0 };
        whole == 40
    });
    assert!(receives_all);
}

#[test]
fn peer_list_with_a_duplicate_key_is_refused_and_the_old_list_stays() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    a.set_peers(&[(2, &b)]);
    b.set_peers(&[(1, &a)]);
    let twice = Peers::from([(NodeNumber(2), b.peer()), (NodeNumber(3), b.peer())]);
    let refused = a.beats.set_peers(twice).unwrap_err();
    assert_eq!((refused.0, refused.1), (NodeNumber(2), NodeNumber(3)));
    a.wait_for_beat(2, b"b");
}

#[test]
fn oversized_datagram_is_refused_and_the_longest_valid_one_arrives() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    a.set_peers(&[(2, &b)]);
    b.set_peers(&[(1, &a)]);
    assert!(
        a.beats
            .send(NodeNumber(2), vec![0; Beats::BYTES_MAX + 1])
            .is_err()
    );
    b.wait_for_beat(1, b"a");
    let longest = vec![7; Beats::BYTES_MAX];
    b.seen.wait("the longest datagram", |events| {
        // Datagrams may be lost.
        a.beats.send(NodeNumber(2), longest.clone()).unwrap();
        let is_it =
            |event: &BeatEvent| matches!(event, BeatEvent::Received(beat) if beat.bytes == longest);
        events.iter().any(is_it).then_some(())
    });
}
