//! New nodes and their invitations.

use super::{Seen, new_identity};
use quorum::arbiter::now;
use quorum::service::comms::{JoinError, RecordEvent, Records, join};
use quorum::service::identity::Identity;
use quorum::service::invite::{Invitations, Token};
use std::sync::Arc;
use std::time::Duration;

const QUARTER: Duration = Duration::from_secs(900);
const BOUND: Duration = super::BOUND;

/// A member that admits any invited joiner whose request is "please".
struct Member {
    identity: Arc<Identity>,
    records: Records,
    invitations: Invitations,
    guests: Seen<String>,
}

impl Member {
    fn new() -> Self {
        let identity = new_identity();
        let invitations = Invitations::default();
        let guests = Seen::new();
        let seen = guests.clone();
        let listen = ["127.0.0.1:0".parse().unwrap()];
        let records = Records::start(&identity, &listen, &invitations, move |event| {
            if let RecordEvent::Guest(guest) = event {
                seen.tell(guest.fingerprint().to_string());
                if guest.request() == b"please" {
                    guest.welcome(b"welcome".to_vec());
                } else {
                    guest.refuse("say please");
                }
            }
        });
        Self {
            identity,
            records: records.unwrap(),
            invitations,
            guests,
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

/// The maximum number of nodes join concurrently, as under a playbook. One more has to wait for its
/// turn.
#[test]
fn all_nodes_of_a_cluster_join_at_once() {
    const ALL: usize = 64;
    let identity = new_identity();
    let invitations = Invitations::default();
    let (guests, came) = std::sync::mpsc::channel();
    let listen = ["127.0.0.1:0".parse().unwrap()];
    let records = Records::start(&identity, &listen, &invitations, move |event| {
        if let RecordEvent::Guest(guest) = event {
            let _ended = guests.send(guest);
        }
    });
    let records = records.unwrap();
    let joins = |within: Duration| {
        let addresses = records.addresses().to_vec();
        let token = invitations.invite(now(), QUARTER, addresses, identity.fingerprint());
        let (node, token) = (new_identity(), token.unwrap());
        move || join(&node, &token, b"please", within)
    };
    std::thread::scope(|scope| {
        let patient = || {
            let join = joins(BOUND);
            // A failure would otherwise show only as a joiner that never arrived.
            scope.spawn(move || join().expect("it is let in"))
        };
        let all: Vec<_> = (0..ALL).map(|_| patient()).collect();
        let waiting: Vec<_> = (0..ALL)
            .map(|_| came.recv_timeout(BOUND).unwrap())
            .collect();
        let last = patient();
        // A joiner learns that it has to wait only if its timeout outlasts one handshake.
        let mut patiences = (0..6).map(|doublings| Duration::from_millis(300 << doublings));
        let is_crowded = |within| matches!(joins(within)().unwrap_err(), JoinError::Crowded);
        assert!(patiences.any(is_crowded));
        for guest in waiting {
            guest.welcome(b"welcome".to_vec());
        }
        came.recv_timeout(BOUND)
            .unwrap()
            .welcome(b"welcome".to_vec());
        for one in all.into_iter().chain([last]) {
            assert_eq!(one.join().unwrap(), b"welcome");
        }
    });
}

#[track_caller]
fn refused(result: Result<Vec<u8>, JoinError>, why: &str) {
    let error = result.unwrap_err();
    assert!(matches!(error, JoinError::Refused(_)), "{error:?}");
    assert!(error.to_string().contains(why), "{error}");
}

#[test]
fn an_invited_node_gets_one_answer_and_the_member_learns_its_key() {
    let member = Member::new();
    let token = member.invite(QUARTER);
    let node = new_identity();
    assert_eq!(join(&node, &token, b"please", BOUND).unwrap(), b"welcome");
    let fingerprint = node.fingerprint().to_string();
    member
        .guests
        .wait_for("the guest", |guest| *guest == fingerprint);
    refused(join(&node, &token, b"now", BOUND), "say please");
}

#[test]
fn an_invitation_that_is_used_or_too_old_lets_nobody_in() {
    let member = Member::new();
    let used = member.invite(QUARTER);
    join(&new_identity(), &used, b"please", BOUND).unwrap();
    refused(
        join(&new_identity(), &used, b"please", BOUND),
        "another node",
    );
    let old = member.invite(Duration::ZERO);
    refused(join(&new_identity(), &old, b"please", BOUND), "too old");
    assert_eq!(member.guests.count(|_| true), 1);
}

#[test]
fn a_member_that_has_invited_nobody_lets_no_stranger_through_its_handshake() {
    let (inviting, other) = (Member::new(), Member::new());
    let elsewhere = inviting
        .invitations
        .invite(
            now(),
            QUARTER,
            other.records.addresses().to_vec(),
            other.identity.fingerprint(),
        )
        .unwrap();
    refused(
        join(&new_identity(), &elsewhere, b"please", BOUND),
        "make a new one",
    );
    other.invite(QUARTER);
    refused(
        join(&new_identity(), &elsewhere, b"please", BOUND),
        "no such invitation",
    );
    assert_eq!(other.guests.count(|_| true), 0);
}

#[test]
fn the_secret_is_shown_to_nobody_but_the_node_that_invited() {
    let (inviting, other) = (Member::new(), Member::new());
    let addresses = other.records.addresses().to_vec();
    other.invite(QUARTER);
    let fingerprint = inviting.identity.fingerprint();
    let token = inviting
        .invitations
        .invite(now(), QUARTER, addresses, fingerprint);
    let error = join(&new_identity(), &token.unwrap(), b"please", BOUND).unwrap_err();
    assert!(matches!(error, JoinError::WrongNode(_)), "{error:?}");
    assert_eq!(other.guests.count(|_| true), 0);
}

#[test]
fn a_request_that_is_too_long_is_refused_before_anybody_is_called() {
    let member = Member::new();
    let token = member.invite(QUARTER);
    let error = join(&new_identity(), &token, &[0; 100_000], BOUND).unwrap_err();
    assert!(matches!(error, JoinError::TooLong), "{error:?}");
}

#[test]
fn a_cluster_that_does_not_answer_is_named_by_its_addresses() {
    let member = Member::new();
    let token = member.invite(QUARTER);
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
