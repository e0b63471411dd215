//! Tests of which disk a node treats as the quorum disk. They reproduce, step by step, bugs found
//! in simulations of whole clusters.

use quorum_core::Instant;
use quorum_core::change::{Change, Verb};
use quorum_core::database::{Database, Effect, Key, Transaction, TransactionPayload};
use quorum_core::disks::selection::{Disks, Input, NodeView, Output};
use quorum_core::ids::{ClusterId, Epoch, NodeNumber, Position};
use quorum_core::membership::Role;
use quorum_core::placement::Facts;
use quorum_core::views::{Cluster, DiskPlace};
use std::time::Duration;

const OWNER: Role = Role::Owner { ordering: true };

fn place(wwid: &str) -> DiskPlace {
    DiskPlace::new(wwid.into(), format!("/dev/{wwid}"), None)
}

/// Returns `before` with one more change applied.
fn with_effects(before: &Database, effects: Vec<Effect>) -> Database {
    let previous = before.position();
    let mut database = before.clone();
    let what = if previous == Position::START {
        TransactionPayload::Epoch { mark: 1, effects }
    } else {
        TransactionPayload::Change(effects)
    };
    let transaction = Transaction {
        cluster: ClusterId([7; 16]),
        position: Position {
            epoch: Epoch(1),
            place: previous.place + 1,
        },
        previous,
        at_ms: 0,
        owner: NodeNumber(1),
        who: "somebody".into(),
        reason: String::new(),
        request: None,
        what,
    };
    database.follow(&transaction).expect("it comes next");
    database
}

/// Returns the effects that `verb` would have on `database`.
fn effects_of(database: &Database, verb: Verb) -> Vec<Effect> {
    let position = Position {
        epoch: Epoch(1),
        place: database.position().place + 1,
    };
    let change = Change::from(verb);
    let effects = change.validate(database, &Facts::default(), position);
    effects.expect("nothing is against it")
}

/// A node and its view of the cluster.
struct Host {
    disks: Disks,
    role: Role,
    acts: bool,
    replica: Database,
    at: Instant,
}

impl Host {
    /// Creates a node of a cluster that previously moved to the disk `old`.
    fn on_old_disk(role: Role) -> Self {
        let created = with_effects(&Database::new(), Vec::new());
        Self {
            disks: Disks::new(Some("old".into())),
            role,
            acts: role != Role::Seeking,
            replica: with_effects(&created, place("old").effects()),
            at: Instant::since_zero(Duration::from_secs(100)),
        }
    }

    /// Calls `act` with the disk state machine and the node's current view.
    fn with_disks_and_view<R>(&mut self, act: impl FnOnce(&mut Disks, &NodeView<'_>) -> R) -> R {
        let cluster = Cluster::of(&self.replica).expect("it is whole");
        let sight = NodeView {
            at: self.at,
            role: self.role,
            acts: self.acts,
            replica: &self.replica,
            cluster: &cluster,
        };
        act(&mut self.disks, &sight)
    }

    fn handle(&mut self, input: Input) -> Vec<Output> {
        self.with_disks_and_view(|disks, sight| disks.handle(sight, input));
        std::iter::from_fn(|| self.disks.poll_output()).collect()
    }

    fn carried_database(&mut self) -> Option<Database> {
        self.with_disks_and_view(|disks, sight| disks.state_to_carry_over(sight).cloned())
    }

    fn request(&mut self, verb: Verb) {
        self.replica = with_effects(&self.replica, effects_of(&self.replica, verb));
    }

    /// Requests the disk `new` and lets the owner contend for it.
    fn contend_for_new_disk(&mut self) {
        self.request(Verb::WantDisk { disk: place("new") });
        assert_eq!(self.handle(Input::Tick), []);
        assert_eq!(self.handle(Input::Tick), [Output::FindNext(place("new"))]);
        let found = self.handle(Input::NextFound(place("new"), true));
        assert_eq!(found, [Output::TakeNext(place("new"))]);
    }

    /// Starts writing the record that points to the new disk. The write may or may not reach the
    /// log.
    fn start_writing_mark(&mut self) -> Position {
        let since = Cluster::of(&self.replica).expect("it is whole");
        let since = since.next_disk_since.expect("somebody wants it");
        let wwid = "new".to_owned();
        let marked = with_effects(
            &self.replica,
            effects_of(&self.replica, Verb::MoveToDisk { wwid, since }),
        );
        let position = marked.position();
        let moves_to = Some("new".into());
        assert_eq!(self.handle(Input::Writes { position, moves_to }), []);
        position
    }

    /// Writes the record that points to the new disk, and makes the record durable.
    fn commit_mark(&mut self) -> Vec<Output> {
        let upto = self.start_writing_mark();
        self.record_move_to("new");
        self.handle(Input::Durable(upto))
    }

    fn record_move_to(&mut self, wwid: &str) {
        self.replica = with_effects(&self.replica, place(wwid).effects());
    }
}

fn log_opened_input(wwid: &str, log: &Database) -> Input {
    Input::Opened {
        wwid: wwid.into(),
        log: Box::new(log.clone()),
        claims: 1,
    }
}

#[test]
fn owner_switches_to_the_new_disk_once_the_mark_is_durable() {
    let mut host = Host::on_old_disk(OWNER);
    host.contend_for_new_disk();
    assert_eq!(host.handle(Input::NextHeld), []);
    let asks = host.handle(Input::NextOwned);
    let [Output::Ask { number, .. }] = asks[..] else {
        panic!("it asks whether all know: {asks:?}")
    };
    let asks = host.handle(Input::Everywhere(number));
    let [Output::Ask { verb, .. }] = &asks[..] else {
        panic!("it asks for the mark: {asks:?}")
    };
    assert!(matches!(verb, Verb::MoveToDisk { wwid, .. } if wwid == "new"));
    assert_eq!(host.commit_mark(), [Output::UseNext(place("new"))]);
    assert_eq!(host.carried_database(), Some(host.replica.clone()));
}

#[test]
fn disk_searched_for_in_two_terms_is_taken_once() {
    let mut host = Host::on_old_disk(OWNER);
    host.request(Verb::WantDisk { disk: place("new") });
    for _term in 0..2 {
        assert_eq!(host.handle(Input::Over), [Output::CloseLog]);
        assert_eq!(host.handle(Input::Tick), []);
        assert_eq!(host.handle(Input::Tick), [Output::FindNext(place("new"))]);
    }
    let found = Input::NextFound(place("new"), true);
    assert_eq!(host.handle(found.clone()), [Output::TakeNext(place("new"))]);
    assert_eq!(host.handle(found), []);
}

#[test]
fn owner_does_not_revive_a_cancelled_request() {
    let mut host = Host::on_old_disk(OWNER);
    host.contend_for_new_disk();
    host.handle(Input::NextHeld);
    let asks = host.handle(Input::NextOwned);
    let [Output::Ask { verb, .. }] = &asks[..] else {
        panic!("it asks whether all know: {asks:?}")
    };
    // An operator cancels the request first.
    host.request(Verb::KeepDisk);
    assert_eq!(effects_of(&host.replica, verb.clone()), []);
}

#[test]
fn memory_corruption_does_not_reach_the_new_disk() {
    let mut host = Host::on_old_disk(OWNER);
    host.contend_for_new_disk();
    host.handle(Input::NextHeld);
    let upto = host.start_writing_mark();
    host.record_move_to("new");
    let log = host.replica.clone();
    let key: Key = "apps/shop".parse().expect("it is a key");
    host.replica.inject_corruption(&key, false);
    let outputs = host.handle(Input::Durable(upto));
    assert!(matches!(outputs[..], [Output::EndLog(_)]), "{outputs:?}");
    assert_eq!(
        host.handle(log_opened_input("old", &log)),
        [Output::UseNext(place("new"))]
    );
    assert_eq!(host.carried_database(), Some(log));
}

#[test]
fn challenge_started_before_the_mark_is_restarted() {
    let mut host = Host::on_old_disk(OWNER);
    host.contend_for_new_disk();
    let outputs = host.commit_mark();
    assert!(outputs.contains(&Output::LeaveNext), "{outputs:?}");
    assert!(outputs.contains(&Output::ReportLost), "{outputs:?}");
    host.role = Role::Orphan;
    assert!(
        host.handle(Input::Tick)
            .contains(&Output::Find(place("new")))
    );
}

#[test]
fn log_that_names_a_new_disk_overrides_an_older_replica() {
    let mut host = Host::on_old_disk(Role::Orphan);
    host.acts = false;
    assert_eq!(host.handle(Input::Contend), [Output::Contend]);
    assert_eq!(host.handle(Input::Held), [Output::ClaimLog]);
    let log = with_effects(&host.replica, place("new").effects());
    host.handle(log_opened_input("old", &log));
    assert!(
        host.handle(Input::Tick)
            .contains(&Output::Find(place("new")))
    );
    let found = host.handle(Input::Found(place("new"), true));
    assert_eq!(found, [Output::Use(place("new")), Output::Contend]);
    host.at = host.at + Duration::from_secs(10);
    assert_eq!(host.handle(Input::Tick), [], "it stays there");
    assert_eq!(host.handle(Input::Held), [Output::ClaimLog]);
    assert_eq!(host.carried_database(), Some(log));
}

#[test]
fn disk_without_a_cluster_log_is_not_owned_or_saved_in_the_seat() {
    let mut host = Host::on_old_disk(Role::Member {
        owner: NodeNumber(2),
    });
    host.record_move_to("new");
    assert!(
        host.handle(Input::Tick)
            .contains(&Output::Find(place("new")))
    );
    let found = host.handle(Input::Found(place("new"), true));
    assert_eq!(found, [Output::Use(place("new"))]);
    // The owner died before writing to the new disk, and this node's replica is unusable.
    let key: Key = "apps/shop".parse().expect("it is a key");
    let sound = host.replica.clone();
    host.replica.inject_corruption(&key, false);
    assert_eq!(host.carried_database(), None);
    (host.role, host.acts) = (Role::Orphan, false);
    assert_eq!(host.handle(Input::Held), [Output::ClaimLog]);
    let outputs = host.handle(log_opened_input("new", &Database::new()));
    assert!(outputs.contains(&Output::Withdraw), "{outputs:?}");
    let proceeds = |output: &Output| matches!(output, Output::KeepSeat | Output::Open(..));
    assert!(!outputs.iter().any(proceeds), "{outputs:?}");
    // Another node has since written the log to the new disk.
    assert_eq!(host.handle(Input::Held), [Output::ClaimLog]);
    let outputs = host.handle(log_opened_input("new", &sound));
    assert_eq!(outputs, [Output::KeepSeat, Output::ReportHeld]);
}

#[test]
fn member_saves_its_seat_once_its_lease_must_be_from_the_new_disk() {
    let mut host = Host::on_old_disk(Role::Member {
        owner: NodeNumber(2),
    });
    host.record_move_to("new");
    host.handle(Input::Tick);
    host.handle(Input::Found(place("new"), true));
    assert_eq!(host.handle(Input::Tick), []);
    host.at = host.at + Duration::from_mins(1);
    assert_eq!(host.handle(Input::Tick), [Output::KeepSeat]);
    assert_eq!(host.handle(Input::Tick), []);
}

#[test]
fn mark_rejected_by_a_full_log_does_not_switch_disks() {
    let mut host = Host::on_old_disk(OWNER);
    host.contend_for_new_disk();
    host.handle(Input::NextHeld);
    let upto = host.start_writing_mark();
    // The log was too full for the record that points to the new disk. Before retrying the write,
    // the owner rereads the log for an unrelated reason.
    let log = host.replica.clone();
    let outputs = host.handle(log_opened_input("old", &log));
    let again = |output: &Output| {
        matches!(
            output,
            Output::Ask {
                verb: Verb::MoveToDisk { .. },
                ..
            }
        )
    };
    assert!(outputs.iter().any(again), "{outputs:?}");
    assert_eq!(host.handle(Input::Durable(upto)), []);
}

#[test]
fn retaken_disk_proves_nothing_while_the_mark_is_in_doubt() {
    let mut host = Host::on_old_disk(OWNER);
    host.contend_for_new_disk();
    host.start_writing_mark();
    let ended = Input::LogEnded {
        why: "the disk has lost power".into(),
        last_proof: host.at,
    };
    host.handle(ended);
    let outputs = host.handle(Input::Held);
    assert!(!outputs.contains(&Output::ReportHeld), "{outputs:?}");
}
