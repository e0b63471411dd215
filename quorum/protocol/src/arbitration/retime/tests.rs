//! The plans for each state in which a run can find a disk. The simulator plays whole runs.

use super::*;
use crate::times::Choice;
use scsi::reservation::{Registration, Reservation, ReservationType};
use std::time::Duration;

const NEW: Times = Profile::Fast.times(Mode::Persistent);
const OLD: Times = Profile::Medium.times(Mode::Persistent);

fn solved() -> Times {
    let choice = Choice::Takeover(Duration::from_secs(10));
    choice.times(Mode::Persistent).unwrap()
}

fn goal() -> Goal {
    Goal {
        name: "x".into(),
        mode: Mode::Persistent,
        node: NodeNumber(1),
        times: NEW,
        old_times: None,
        guards: Guards::ALL_ON,
    }
}

fn key(times: Times, node: u8) -> Key {
    let (cluster, node) = (ClusterTag::new("x", &times), NodeNumber(node));
    let serial = 7;
    KeyParts {
        cluster,
        node,
        serial,
    }
    .encode()
}

/// Describes a disk whose holder is the first of `keys`.
fn survey(label: Option<Times>, claimed_by: Option<Key>, keys: &[Key]) -> Survey {
    let registration = |key: &Key| Registration {
        key: *key,
        nexus: None,
        holder: None,
        all_target_ports: false,
    };
    let reservation = keys.first().map(|key| Reservation {
        key: Some(*key),
        kind: ReservationType::WriteExclusive,
    });
    let state = PersistentState {
        registrations: keys.iter().map(registration).collect(),
        reservation,
        ..PersistentState::default()
    };
    Survey {
        label,
        claimed_by,
        state,
    }
}

fn preview(goal: Goal, survey: &Survey) -> Result<Vec<(Task, Times)>, Refusal> {
    Retime::new(goal).preview(survey)
}

#[test]
fn each_crash_leaves_a_state_from_which_the_rest_follows() {
    let (old, new) = (key(solved(), 2), key(NEW, 2));
    let both = vec![(Task::Relabel, solved()), (Task::Finish, NEW)];
    for (label, claimed_by, holder, rest) in [
        (solved(), old, old, both),
        (NEW, old, old, vec![(Task::Finish, NEW)]),
        (NEW, old, new, vec![(Task::Finish, NEW)]),
        (NEW, new, new, vec![]),
    ] {
        let found = survey(Some(label), Some(claimed_by), &[holder]);
        assert_eq!(preview(goal(), &found), Ok(rest));
    }
}

#[test]
fn holder_that_has_not_relabelled_is_challenged_only_under_its_own_times() {
    let (relabelling, rival) = (key(solved(), 2), key(solved(), 1));
    let found = survey(Some(NEW), Some(relabelling), &[rival]);
    assert_eq!(preview(goal(), &found), Err(Refusal::UnknownKey(rival)));
    let informed = Goal {
        old_times: Some(solved()),
        ..goal()
    };
    let stages = vec![(Task::Displace, solved()), (Task::Finish, NEW)];
    assert_eq!(preview(informed, &found), Ok(stages));
}

#[test]
fn log_without_times_has_those_of_its_keys() {
    let both = vec![(Task::Relabel, OLD), (Task::Finish, NEW)];
    let (old, unknown) = (key(OLD, 2), key(solved(), 2));
    assert_eq!(preview(goal(), &survey(None, Some(old), &[])), Ok(both));
    let found = survey(None, Some(unknown), &[unknown]);
    assert_eq!(preview(goal(), &found), Err(Refusal::UnknownKey(unknown)));
    let unused = survey(None, None, &[]);
    assert_eq!(preview(goal(), &unused), Ok(vec![(Task::Finish, NEW)]));
    let mode = Mode::Spc2;
    let refused = preview(Goal { mode, ..goal() }, &unused);
    assert_eq!(refused, Err(Refusal::UnknownTimes));
}

#[test]
fn only_this_nodes_leftover_key_is_replaced() {
    let keys = [key(NEW, 3), key(OLD, 1), key(OLD, 2), key(solved(), 1)];
    let found = survey(Some(NEW), Some(key(OLD, 3)), &keys);
    let stage = Retime::new(goal()).next_stage(&found).unwrap().unwrap();
    assert_eq!(stage.former_keys, [key(OLD, 1), key(OLD, 3)]);
}

#[test]
fn label_that_has_changed_since_the_plan_is_left_alone() {
    let mut retime = Retime::new(goal());
    retime.next_stage(&survey(Some(OLD), None, &[])).unwrap();
    assert!(retime.may_claim(Some(OLD)));
    assert!(!retime.may_claim(Some(solved())));
    assert_eq!(retime.after_claim(false), Action::Keep);
}

#[test]
fn run_whose_writes_have_no_effect_gives_up() {
    let (mut retime, found) = (Retime::new(goal()), survey(Some(OLD), None, &[]));
    let refusal = (0..=STAGES_MAX).find_map(|_| retime.next_stage(&found).err());
    assert_eq!(refusal, Some(Refusal::KeepsChanging));
}

#[test]
fn move_wins_the_disk_under_the_logs_times_and_leaves_it_reserved() {
    let (own, stale) = (key(OLD, 2), key(NEW, 3));
    let found = survey(Some(OLD), Some(own), &[stale]);
    let stages = vec![(Task::Displace, NEW), (Task::Move, OLD)];
    assert_eq!(Retime::for_move(goal()).preview(&found), Ok(stages));
    for label in [Some(OLD), None] {
        let (mut run, found) = (Retime::for_move(goal()), survey(label, Some(own), &[own]));
        let stage = run.next_stage(&found).unwrap().unwrap();
        assert_eq!((stage.task, stage.times), (Task::Move, OLD));
        assert_eq!(run.after_claim(true), Action::Keep);
        assert_eq!(run.next_stage(&found), Ok(None));
    }
}
