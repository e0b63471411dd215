//! New nodes and their invitations.

use super::{Recorder, new_identity};
use quorum::arbiter::now;
use quorum_net::comms::{JoinError, RecordEvent, Records, join};
use quorum_net::identity::Identity;
use quorum_net::invite::{Invitations, Token};
use std::sync::Arc;
use std::time::Duration;

const QUARTER_HOUR: Duration = Duration::from_secs(900);
const TIMEOUT: Duration = super::TIMEOUT;

/// A cluster member that admits any invited node whose join request is "please".
struct Member {
    identity: Arc<Identity>,
    records: Records,
    invitations: Invitations,
    joiners: Recorder<String>,
}

impl Member {
    fn new() -> Self {
        let identity = new_identity();
        let invitations = Invitations::default();
        let joiners = Recorder::new();
        let seen = joiners.clone();
        let listen = ["127.0.0.1:0".parse().unwrap()];
        let records = Records::start(&identity, &listen, &invitations, move |event| {
            if let RecordEvent::Guest(joiner) = event {
                seen.push(joiner.fingerprint().to_string());
                if joiner.request() == b"please" {
                    joiner.welcome(b"welcome".to_vec());
                } else {
                    joiner.refuse("say please");
                }
            }
        });
        Self {
            identity,
            records: records.unwrap(),
            invitations,
            joiners,
        }
    }

    fn invite(&self, open_for: Duration) -> Token {
        let addresses = self.records.addresses().to_vec();
        let fingerprint = self.identity.fingerprint();
        let token = self
            .invitations
            .invite(now(), open_for, addresses, fingerprint);
        // Round-trip the token through text, as a pipe would.
        token.unwrap().to_string().parse().unwrap()
    }
}

#[test]
fn a_node_joins_from_an_async_task() {
    let member = Member::new();
    let token = member.invite(QUARTER_HOUR);
    let task = quorum_net::runtime::thread("application", move || async move {
        let reply = join(&new_identity(), &token, b"please", TIMEOUT);
        assert_eq!(reply.unwrap(), b"welcome");
    });
    task.unwrap().join().unwrap();
}

/// As many nodes as a cluster allows join concurrently, as they would from a playbook. One
/// additional joiner has to wait for its turn.
#[test]
fn all_nodes_of_a_cluster_join_at_once() {
    const JOINER_COUNT: usize = 64;
    let identity = new_identity();
    let invitations = Invitations::default();
    let (joiners, arrivals) = std::sync::mpsc::channel();
    let listen = ["127.0.0.1:0".parse().unwrap()];
    let records = Records::start(&identity, &listen, &invitations, move |event| {
        if let RecordEvent::Guest(joiner) = event {
            let _ended = joiners.send(joiner);
        }
    });
    let records = records.unwrap();
    let joins = |within: Duration| {
        let addresses = records.addresses().to_vec();
        let token = invitations.invite(now(), QUARTER_HOUR, addresses, identity.fingerprint());
        let (node, token) = (new_identity(), token.unwrap());
        move || join(&node, &token, b"please", within)
    };
    std::thread::scope(|scope| {
        let spawn_join = || {
            let join = joins(TIMEOUT);
            // Panic on failure. Otherwise the only symptom would be a node that never joins.
            scope.spawn(move || join().expect("it is let in"))
        };
        let all: Vec<_> = (0..JOINER_COUNT).map(|_| spawn_join()).collect();
        let waiting: Vec<_> = (0..JOINER_COUNT)
            .map(|_| arrivals.recv_timeout(TIMEOUT).unwrap())
            .collect();
        let last = spawn_join();
        // A joining node learns that it has to wait only if its timeout is longer than one
        // handshake.
        let mut timeouts = (0..6).map(|doublings| Duration::from_millis(300 << doublings));
        let is_crowded = |within| matches!(joins(within)().unwrap_err(), JoinError::Crowded);
        assert!(timeouts.any(is_crowded));
        for joiner in waiting {
            joiner.welcome(b"welcome".to_vec());
        }
        arrivals
            .recv_timeout(TIMEOUT)
            .unwrap()
            .welcome(b"welcome".to_vec());
        for one in all.into_iter().chain([last]) {
            assert_eq!(one.join().unwrap(), b"welcome");
        }
    });
}

#[track_caller]
fn assert_refused(result: Result<Vec<u8>, JoinError>, why: &str) {
    let error = result.unwrap_err();
    assert!(matches!(error, JoinError::Refused(_)), "{error:?}");
    assert!(error.to_string().contains(why), "{error}");
}

#[test]
fn an_invited_node_gets_one_answer_and_the_member_learns_its_key() {
    let member = Member::new();
    let token = member.invite(QUARTER_HOUR);
    let node = new_identity();
    assert_eq!(join(&node, &token, b"please", TIMEOUT).unwrap(), b"welcome");
    let fingerprint = node.fingerprint().to_string();
    member
        .joiners
        .wait_for("the guest", |joiner| *joiner == fingerprint);
    assert_refused(join(&node, &token, b"now", TIMEOUT), "say please");
}

#[test]
fn used_or_expired_invitation_is_refused() {
    let member = Member::new();
    let used = member.invite(QUARTER_HOUR);
    join(&new_identity(), &used, b"please", TIMEOUT).unwrap();
    assert_refused(
        join(&new_identity(), &used, b"please", TIMEOUT),
        "another node",
    );
    let old = member.invite(Duration::ZERO);
    assert_refused(
        join(&new_identity(), &old, b"please", TIMEOUT),
        "has expired",
    );
    assert_eq!(member.joiners.count(|_| true), 1);
}

#[test]
fn member_without_invitations_rejects_unknown_keys_in_the_handshake() {
    let (inviting, other) = (Member::new(), Member::new());
    let elsewhere = inviting
        .invitations
        .invite(
            now(),
            QUARTER_HOUR,
            other.records.addresses().to_vec(),
            other.identity.fingerprint(),
        )
        .unwrap();
    assert_refused(
        join(&new_identity(), &elsewhere, b"please", TIMEOUT),
        "create a new",
    );
    other.invite(QUARTER_HOUR);
    assert_refused(
        join(&new_identity(), &elsewhere, b"please", TIMEOUT),
        "unknown invitation",
    );
    assert_eq!(other.joiners.count(|_| true), 0);
}

#[test]
fn secret_is_sent_only_to_the_inviting_node() {
    let (inviting, other) = (Member::new(), Member::new());
    let addresses = other.records.addresses().to_vec();
    other.invite(QUARTER_HOUR);
    let fingerprint = inviting.identity.fingerprint();
    let token = inviting
        .invitations
        .invite(now(), QUARTER_HOUR, addresses, fingerprint);
    let error = join(&new_identity(), &token.unwrap(), b"please", TIMEOUT).unwrap_err();
    assert!(matches!(error, JoinError::WrongNode(_)), "{error:?}");
    assert_eq!(other.joiners.count(|_| true), 0);
}

#[test]
fn oversized_request_is_refused_before_connecting() {
    let member = Member::new();
    let token = member.invite(QUARTER_HOUR);
    let error = join(&new_identity(), &token, &[0; 100_000], TIMEOUT).unwrap_err();
    assert!(matches!(error, JoinError::TooLong), "{error:?}");
}

#[test]
fn error_for_an_unreachable_cluster_names_its_addresses() {
    let member = Member::new();
    let token = member.invite(QUARTER_HOUR);
    let address = member.records.addresses()[0].to_string();
    drop(member);
    let error = join(
        &new_identity(),
        &token,
        b"please",
        Duration::from_millis(300),
    )
    .unwrap_err();
    assert!(matches!(error, JoinError::Silence(_)), "{error:?}");
    assert!(error.to_string().contains(&address), "{error}");
}
