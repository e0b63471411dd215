//! Tests of which disk a node treats as the quorum disk. They reproduce, step by step, bugs found
//! in simulations of whole clusters.

use quorum_core::Instant;
use quorum_core::change::{Change, Verb};
use quorum_core::database::{Database, Effect, Key, Transaction, What};
use quorum_core::ids::{ClusterId, Epoch, NodeNumber, Position};
use quorum_core::membership::Role;
use quorum_core::placement::Seen;
use quorum_core::tenancy::disks::{Disks, Input, Output, Sight};
use quorum_core::views::{Cluster, DiskPlace};
use std::time::Duration;

const OWNER: Role = Role::Owner { ordering: true };

fn place(wwid: &str) -> DiskPlace {
    DiskPlace::new(wwid.into(), format!("/dev/{wwid}"), None)
}

/// Returns `before` with one more change applied.
fn changed(before: &Database, effects: Vec<Effect>) -> Database {
    let previous = before.position();
    let mut database = before.clone();
    let what = if previous == Position::START {
        What::Epoch { mark: 1, effects }
    } else {
        What::Change(effects)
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
fn judged(database: &Database, verb: Verb) -> Vec<Effect> {
    let position = Position {
        epoch: Epoch(1),
        place: database.position().place + 1,
    };
    let change = Change::from(verb);
    let effects = change.judge(database, &Seen::default(), position);
    effects.expect("nothing is against it")
}

/// A node and its view of the cluster.
struct Host {
    disks: Disks,
    role: Role,
    acts: bool,
    copy: Database,
    at: Instant,
}

impl Host {
    /// Creates a node of a cluster that previously moved to the disk `old`.
    fn at_old(role: Role) -> Self {
        let created = changed(&Database::new(), Vec::new());
        Self {
            disks: Disks::new(Some("old".into())),
            role,
            acts: role != Role::Seeking,
            copy: changed(&created, place("old").effects()),
            at: Instant::since_zero(Duration::from_secs(100)),
        }
    }

    /// Calls `act` with the disk state machine and the node's current view.
    fn with_sight<R>(&mut self, act: impl FnOnce(&mut Disks, &Sight<'_>) -> R) -> R {
        let cluster = Cluster::of(&self.copy).expect("it is whole");
        let sight = Sight {
            at: self.at,
            role: self.role,
            acts: self.acts,
            copy: &self.copy,
            cluster: &cluster,
        };
        act(&mut self.disks, &sight)
    }

    fn does(&mut self, input: Input) -> Vec<Output> {
        self.with_sight(|disks, sight| disks.handle(sight, input));
        std::iter::from_fn(|| self.disks.poll_output()).collect()
    }

    fn brings(&mut self) -> Option<Database> {
        self.with_sight(|disks, sight| disks.brought(sight).cloned())
    }

    fn wants(&mut self, verb: Verb) {
        self.copy = changed(&self.copy, judged(&self.copy, verb));
    }

    /// Requests the disk `new` and lets the owner contend for it.
    fn takes_new(&mut self) {
        self.wants(Verb::WantDisk { disk: place("new") });
        assert_eq!(self.does(Input::Tick), []);
        assert_eq!(self.does(Input::Tick), [Output::FindNext(place("new"))]);
        let found = self.does(Input::NextFound(place("new"), true));
        assert_eq!(found, [Output::TakeNext(place("new"))]);
    }

    /// Starts writing the mark, which may or may not reach the log.
    fn writes_mark(&mut self) -> Position {
        let since = Cluster::of(&self.copy).expect("it is whole");
        let since = since.next_disk_since.expect("somebody wants it");
        let wwid = "new".to_owned();
        let marked = changed(
            &self.copy,
            judged(&self.copy, Verb::MoveToDisk { wwid, since }),
        );
        let position = marked.position();
        let moves_to = Some("new".into());
        assert_eq!(self.does(Input::Writes { position, moves_to }), []);
        position
    }

    /// Writes the mark and makes it durable.
    fn has_marked(&mut self) -> Vec<Output> {
        let upto = self.writes_mark();
        self.goes_in_the_log("new");
        self.does(Input::Durable(upto))
    }

    fn goes_in_the_log(&mut self, wwid: &str) {
        self.copy = changed(&self.copy, place(wwid).effects());
    }
}

fn opened(wwid: &str, log: &Database) -> Input {
    Input::Opened {
        wwid: wwid.into(),
        log: Box::new(log.clone()),
        claims: 1,
    }
}

#[test]
fn an_owner_that_has_taken_the_other_disk_goes_there_with_the_mark() {
    let mut host = Host::at_old(OWNER);
    host.takes_new();
    assert_eq!(host.does(Input::NextHeld), []);
    let asks = host.does(Input::NextOwned);
    let [Output::Ask { number, .. }] = asks[..] else {
        panic!("it asks whether all know: {asks:?}")
    };
    let asks = host.does(Input::Everywhere(number));
    let [Output::Ask { verb, .. }] = &asks[..] else {
        panic!("it asks for the mark: {asks:?}")
    };
    assert!(matches!(verb, Verb::MoveToDisk { wwid, .. } if wwid == "new"));
    assert_eq!(host.has_marked(), [Output::UseNext(place("new"))]);
    assert_eq!(host.brings(), Some(host.copy.clone()));
}

#[test]
fn a_disk_that_two_terms_have_looked_for_is_taken_once() {
    let mut host = Host::at_old(OWNER);
    host.wants(Verb::WantDisk { disk: place("new") });
    for _term in 0..2 {
        assert_eq!(host.does(Input::Over), [Output::CloseLog]);
        assert_eq!(host.does(Input::Tick), []);
        assert_eq!(host.does(Input::Tick), [Output::FindNext(place("new"))]);
    }
    let found = Input::NextFound(place("new"), true);
    assert_eq!(host.does(found.clone()), [Output::TakeNext(place("new"))]);
    assert_eq!(host.does(found), []);
}

#[test]
fn a_wish_that_was_taken_back_is_not_brought_back_by_the_owner() {
    let mut host = Host::at_old(OWNER);
    host.takes_new();
    host.does(Input::NextHeld);
    let asks = host.does(Input::NextOwned);
    let [Output::Ask { verb, .. }] = &asks[..] else {
        panic!("it asks whether all know: {asks:?}")
    };
    // An operator cancels the request first.
    host.wants(Verb::KeepDisk);
    assert_eq!(judged(&host.copy, verb.clone()), []);
}

#[test]
fn what_went_wrong_in_memory_stays_behind() {
    let mut host = Host::at_old(OWNER);
    host.takes_new();
    host.does(Input::NextHeld);
    let upto = host.writes_mark();
    host.goes_in_the_log("new");
    let log = host.copy.clone();
    let key: Key = "apps/shop".parse().expect("it is a key");
    host.copy.go_wrong(&key, false);
    let says = host.does(Input::Durable(upto));
    assert!(matches!(says[..], [Output::EndLog(_)]), "{says:?}");
    assert_eq!(
        host.does(opened("old", &log)),
        [Output::UseNext(place("new"))]
    );
    assert_eq!(host.brings(), Some(log));
}

#[test]
fn a_challenge_from_before_the_mark_is_begun_anew() {
    let mut host = Host::at_old(OWNER);
    host.takes_new();
    let says = host.has_marked();
    assert!(says.contains(&Output::LeaveNext), "{says:?}");
    assert!(says.contains(&Output::TellLost), "{says:?}");
    host.role = Role::Orphan;
    assert!(host.does(Input::Tick).contains(&Output::Find(place("new"))));
}

#[test]
fn a_log_that_leads_on_knows_better_than_an_older_copy() {
    let mut host = Host::at_old(Role::Orphan);
    host.acts = false;
    assert_eq!(host.does(Input::Contend), [Output::Contend]);
    assert_eq!(host.does(Input::Held), [Output::ClaimLog]);
    let log = changed(&host.copy, place("new").effects());
    host.does(opened("old", &log));
    assert!(host.does(Input::Tick).contains(&Output::Find(place("new"))));
    let found = host.does(Input::Found(place("new"), true));
    assert_eq!(found, [Output::Use(place("new")), Output::Contend]);
    host.at = host.at + Duration::from_secs(10);
    assert_eq!(host.does(Input::Tick), [], "it stays there");
    assert_eq!(host.does(Input::Held), [Output::ClaimLog]);
    assert_eq!(host.brings(), Some(log));
}

#[test]
fn a_disk_without_a_log_of_the_cluster_is_nobodys_and_no_seat_names_it() {
    let mut host = Host::at_old(Role::Member {
        owner: NodeNumber(2),
    });
    host.goes_in_the_log("new");
    assert!(host.does(Input::Tick).contains(&Output::Find(place("new"))));
    let found = host.does(Input::Found(place("new"), true));
    assert_eq!(found, [Output::Use(place("new"))]);
    // The owner died before writing to the new disk, and this node's replica is unusable.
    let key: Key = "apps/shop".parse().expect("it is a key");
    let sound = host.copy.clone();
    host.copy.go_wrong(&key, false);
    assert_eq!(host.brings(), None);
    (host.role, host.acts) = (Role::Orphan, false);
    assert_eq!(host.does(Input::Held), [Output::ClaimLog]);
    let says = host.does(opened("new", &Database::new()));
    assert!(says.contains(&Output::Withdraw), "{says:?}");
    let goes_on = |said: &Output| matches!(said, Output::KeepSeat | Output::Open(..));
    assert!(!says.iter().any(goes_on), "{says:?}");
    // Another node has since written the log to the new disk.
    assert_eq!(host.does(Input::Held), [Output::ClaimLog]);
    let says = host.does(opened("new", &sound));
    assert_eq!(says, [Output::KeepSeat, Output::TellHeld]);
}

#[test]
fn a_member_keeps_its_seat_when_only_the_owner_of_that_disk_can_have_granted_its_lease() {
    let mut host = Host::at_old(Role::Member {
        owner: NodeNumber(2),
    });
    host.goes_in_the_log("new");
    host.does(Input::Tick);
    host.does(Input::Found(place("new"), true));
    assert_eq!(host.does(Input::Tick), []);
    host.at = host.at + Duration::from_mins(1);
    assert_eq!(host.does(Input::Tick), [Output::KeepSeat]);
    assert_eq!(host.does(Input::Tick), []);
}

#[test]
fn a_mark_that_had_no_room_takes_nobody_anywhere() {
    let mut host = Host::at_old(OWNER);
    host.takes_new();
    host.does(Input::NextHeld);
    let upto = host.writes_mark();
    // The log was full. Before the mark is retried, the log is read again for an unrelated reason.
    let log = host.copy.clone();
    let says = host.does(opened("old", &log));
    let again = |said: &Output| {
        matches!(
            said,
            Output::Ask {
                verb: Verb::MoveToDisk { .. },
                ..
            }
        )
    };
    assert!(says.iter().any(again), "{says:?}");
    assert_eq!(host.does(Input::Durable(upto)), []);
}

#[test]
fn a_disk_that_is_taken_again_proves_nothing_while_the_mark_may_be_there() {
    let mut host = Host::at_old(OWNER);
    host.takes_new();
    host.writes_mark();
    let ended = Input::LogEnded {
        why: "the disk has lost power".into(),
        last_proof: host.at,
    };
    host.does(ended);
    let says = host.does(Input::Held);
    assert!(!says.contains(&Output::TellHeld), "{says:?}");
}
