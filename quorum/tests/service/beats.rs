//! Heartbeats between nodes.

use super::{Seen, new_identity};
use quorum::service::comms::{BeatEvent, Beats, Outgoing, Peer, Peers};
use quorum::service::identity::Identity;
use quorum_core::ids::NodeNumber;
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
    seen: Seen<BeatEvent>,
    stop: Arc<AtomicBool>,
    sender: Option<JoinHandle<()>>,
}

impl Node {
    fn at(listen: &[&str], identity: Arc<Identity>, says: &'static [u8]) -> Self {
        let listen: Vec<SocketAddr> = listen.iter().map(|a| a.parse().unwrap()).collect();
        let seen = Seen::new();
        let events = seen.clone();
        let beats = Beats::start(&identity, &listen, HEARTBEAT, move |event| {
            events.tell(event);
        });
        let beats = Arc::new(beats.unwrap());
        let stop = Arc::new(AtomicBool::new(false));
        let (to, ends) = (beats.clone(), stop.clone());
        let sender = std::thread::spawn(move || {
            while !ends.load(Ordering::Relaxed) {
                for number in 1..=3 {
                    to.send(NodeNumber(number), says.to_vec()).unwrap();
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

    fn new(says: &'static [u8]) -> Self {
        Self::at(&["127.0.0.1:0"], new_identity(), says)
    }

    fn peer(&self) -> Peer {
        Peer {
            fingerprint: self.identity.fingerprint(),
            addresses: self.beats.addresses().to_vec(),
        }
    }

    fn knows(&self, others: &[(u8, &Self)]) {
        let peer = |(number, node): &(u8, &Self)| (NodeNumber(*number), node.peer());
        self.beats
            .set_peers(others.iter().map(peer).collect())
            .unwrap();
    }

    fn hears(&self, number: u8, what: &[u8]) {
        let from = NodeNumber(number);
        self.seen.wait_for("a heartbeat", |event| {
            matches!(event, BeatEvent::Received(beat) if beat.from == from && beat.bytes == what)
        });
    }

    fn tells(&self, to: u8, turn: u64) {
        let datagram = Outgoing {
            to: NodeNumber(to),
            bytes: turn.to_be_bytes().to_vec(),
            turn: Some(turn),
        };
        self.beats.send_all(vec![datagram]).unwrap();
    }

    /// Returns the source address of each received copy of the datagram with this turn.
    fn heard_over(&self, turn: u64) -> Vec<SocketAddr> {
        self.seen.wait("what has come", |events| {
            let ways = events.iter().filter_map(|event| match event {
                BeatEvent::Received(beat) if beat.bytes == turn.to_be_bytes() => Some(beat.address),
                _ => None,
            });
            Some(ways.collect())
        })
    }

    fn forget(&self) {
        self.seen.wait("nothing", |events| {
            events.clear();
            Some(())
        });
    }

    fn heard(&self) -> usize {
        self.seen
            .count(|event| matches!(event, BeatEvent::Received(_)))
    }

    fn is_refused(&self) {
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

fn works(wanted: bool, at: SocketAddr) -> impl Fn(&BeatEvent) -> bool {
    move |event| matches!(event, BeatEvent::Network { address, works, .. } if *works == wanted && *address == at)
}

#[test]
fn nodes_that_know_each_other_hear_each_other_over_every_network() {
    let a = Node::at(&["127.0.1.1:0", "127.0.2.1:0"], new_identity(), b"a");
    let b = Node::at(&["127.0.1.2:0", "127.0.2.2:0"], new_identity(), b"b");
    a.knows(&[(2, &b)]);
    b.knows(&[(1, &a)]);
    a.hears(2, b"b");
    b.hears(1, b"a");
    for address in b.beats.addresses() {
        a.seen.wait_for("a network", works(true, *address));
        a.seen.wait_for(
            "a heartbeat over it",
            |event| matches!(event, BeatEvent::Received(beat) if beat.address == *address),
        );
    }
}

#[test]
fn a_node_that_ends_is_noticed_and_one_that_comes_back_is_heard() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    a.knows(&[(2, &b)]);
    b.knows(&[(1, &a)]);
    a.hears(2, b"b");
    let address = b.beats.addresses()[0];
    a.seen.wait_for("the network", works(true, address));
    let identity = b.identity.clone();
    drop(b);
    a.seen.wait_for("silence", works(false, address));
    a.forget();
    let b = Node::at(&[&address.to_string()], identity, b"b again");
    b.knows(&[(1, &a)]);
    a.hears(2, b"b again");
    a.seen.wait_for("the network", works(true, address));
}

#[test]
fn networks_that_work_carry_datagrams_in_turn() {
    let a = Node::at(&["127.0.1.1:0", "127.0.2.1:0"], new_identity(), b"a");
    let b = Node::at(&["127.0.1.2:0", "127.0.2.2:0"], new_identity(), b"b");
    a.knows(&[(2, &b)]);
    b.knows(&[(1, &a)]);
    // Retry, because on a busy machine a network can briefly seem down, and then every network
    // carries every datagram.
    let came_in_turn = (0..500_u64).any(|pair| {
        let turns = [2 * pair, 2 * pair + 1];
        turns.iter().for_each(|turn| a.tells(2, *turn));
        std::thread::sleep(HEARTBEAT);
        let [one, other] = turns.map(|turn| b.heard_over(turn));
        one.len() == 1 && other.len() == 1 && one != other
    });
    assert!(came_in_turn);
}

/// A relay between two nodes that can be cut. It forwards packets to `node`, and that node's
/// replies to the last sender.
struct Network {
    address: SocketAddr,
    is_cut: Arc<AtomicBool>,
    /// Whether packets from `node` are dropped.
    is_mute: Arc<AtomicBool>,
    has_ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Network {
    fn before(node: SocketAddr) -> Self {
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
fn a_network_that_was_cut_is_told_and_works_again_when_it_is_whole() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    let network = Network::before(b.beats.addresses()[0]);
    let peer = |node: &Node, addresses: Vec<SocketAddr>| Peer {
        fingerprint: node.identity.fingerprint(),
        addresses,
    };
    let to_b = peer(&b, vec![network.address]);
    a.beats
        .set_peers(Peers::from([(NodeNumber(2), to_b)]))
        .unwrap();
    // Node b has no address for a, and replies to the source address.
    let to_a = peer(&a, Vec::new());
    b.beats
        .set_peers(Peers::from([(NodeNumber(1), to_a)]))
        .unwrap();
    // A stalled relay adds reports, so only the latest one counts.
    let is_report = |event: &BeatEvent| matches!(event, BeatEvent::Network { .. });
    let until_reported = |state: bool| {
        a.seen.wait("the network's state", |events| {
            events.retain(is_report);
            works(state, network.address)(events.last()?).then_some(())
        });
    };
    for _ in 0..3 {
        until_reported(true);
        a.hears(2, b"b");
        b.hears(1, b"a");
        network.is_cut.store(true, Ordering::Relaxed);
        until_reported(false);
        b.forget();
        network.is_cut.store(false, Ordering::Relaxed);
    }
    a.hears(2, b"b");
    b.hears(1, b"a");
}

#[test]
fn a_network_that_works_in_one_direction_is_told_at_both_ends() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    let network = Network::before(b.beats.addresses()[0]);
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
            .wait_for("the network", works(true, network.address));
    }
    a.hears(2, b"b");
    b.hears(1, b"a");
    network.is_mute.store(true, Ordering::Relaxed);
    for node in [&a, &b] {
        node.seen
            .wait_for("the silence", works(false, network.address));
    }
    // Node b still receives a's heartbeats.
    b.forget();
    b.hears(1, b"a");
}

#[test]
fn a_stranger_is_refused_and_nothing_of_it_is_heard() {
    let (a, b, stranger) = (Node::new(b"a"), Node::new(b"b"), Node::new(b"stranger"));
    a.knows(&[(2, &b)]);
    b.knows(&[(1, &a)]);
    stranger.knows(&[(1, &a)]);
    stranger.is_refused();
    a.hears(2, b"b");
    let strange =
        |event: &BeatEvent| matches!(event, BeatEvent::Received(beat) if beat.bytes != b"b");
    assert_eq!(a.seen.count(strange), 0);
}

#[test]
fn who_answers_at_a_peers_address_with_another_key_is_told_and_gets_nothing() {
    let (a, other) = (Node::new(b"a"), Node::new(b"other"));
    let peer = Peer {
        fingerprint: new_identity().fingerprint(),
        addresses: other.beats.addresses().to_vec(),
    };
    a.beats
        .set_peers(Peers::from([(NodeNumber(2), peer)]))
        .unwrap();
    other.knows(&[(1, &a)]);
    a.is_refused();
    assert_eq!(other.heard(), 0);
}

#[test]
fn a_node_that_was_removed_is_not_heard_until_it_is_a_member_again() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    a.knows(&[(2, &b)]);
    b.knows(&[(1, &a)]);
    a.hears(2, b"b");
    b.hears(1, b"a");
    b.forget();
    a.beats.set_peers(Peers::new()).unwrap();
    let heard = a.heard();
    // Node b reconnects with the same key. A resumed session would wrongly let it in.
    b.is_refused();
    b.forget();
    b.is_refused();
    assert_eq!(a.heard(), heard);
    a.forget();
    a.knows(&[(2, &b)]);
    a.hears(2, b"b");
}

#[test]
fn two_machines_under_one_key_are_told_apart_by_their_addresses() {
    let a = Node::new(b"a");
    let b = Node::new(b"b");
    let clone = Node::at(&["127.0.0.1:0"], b.identity.clone(), b"clone");
    a.knows(&[(2, &b)]);
    b.knows(&[(1, &a)]);
    clone.knows(&[(1, &a)]);
    a.hears(2, b"b");
    a.hears(2, b"clone");
    let from_clone = clone.beats.addresses()[0];
    a.seen.wait_for("the clone's address", |event| {
        matches!(event, BeatEvent::Received(beat) if beat.address == from_clone && beat.bytes == b"clone")
    });
    // The clone must not divert any turn's datagram from the original.
    let mut whole = 0;
    let hears_all = (0..500_u64).any(|round| {
        let mut turns = 4 * round..4 * round + 4;
        turns.clone().for_each(|turn| a.tells(2, turn));
        std::thread::sleep(HEARTBEAT);
        let is_whole = turns.all(|turn| !b.heard_over(turn).is_empty());
        whole = if is_whole { whole + 1 } else { 0 };
        whole == 40
    });
    assert!(hears_all);
}

#[test]
fn a_list_with_one_key_twice_is_refused_and_the_one_before_it_stays() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    a.knows(&[(2, &b)]);
    b.knows(&[(1, &a)]);
    let twice = Peers::from([(NodeNumber(2), b.peer()), (NodeNumber(3), b.peer())]);
    let refused = a.beats.set_peers(twice).unwrap_err();
    assert_eq!((refused.0, refused.1), (NodeNumber(2), NodeNumber(3)));
    a.hears(2, b"b");
}

#[test]
fn a_datagram_that_no_packet_holds_is_refused_and_the_longest_one_arrives() {
    let (a, b) = (Node::new(b"a"), Node::new(b"b"));
    a.knows(&[(2, &b)]);
    b.knows(&[(1, &a)]);
    assert!(
        a.beats
            .send(NodeNumber(2), vec![0; Beats::BYTES_MAX + 1])
            .is_err()
    );
    b.hears(1, b"a");
    let longest = vec![7; Beats::BYTES_MAX];
    b.seen.wait("the longest datagram", |events| {
        // Datagrams may be lost.
        a.beats.send(NodeNumber(2), longest.clone()).unwrap();
        let is_it =
            |event: &BeatEvent| matches!(event, BeatEvent::Received(beat) if beat.bytes == longest);
        events.iter().any(is_it).then_some(())
    });
}
