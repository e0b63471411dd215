//! Finds and removes test keys: the keys that a disk check creates with [`temporary_key`].

use crate::common::exit::Failure;
use crate::disk::session::Session;
use crate::disk::temporary_key::{self, register_verb, unused_key};
use scsi::procedures::own::Attribution;
use scsi::reservation::{Key, PersistentState, ReservationType, Verb};

fn is_test_key(key: Key) -> bool {
    temporary_key::is_marker_key(key) || temporary_key::is_temporary(key)
}

/// Removes all test keys: unregisters this host's keys and preempts those of other nexuses. Returns
/// the keys that remain. `aptpl` is the APTPL setting that the disk should have afterwards.
pub(super) fn clean_up(session: &mut Session, aptpl: bool) -> Result<Vec<Key>, Failure> {
    remove_matching(session, aptpl, &is_test_key)
}

/// Like [`clean_up`], for the keys that `matches` selects.
pub(crate) fn remove_matching(
    session: &mut Session,
    aptpl: bool,
    matches: &dyn Fn(Key) -> bool,
) -> Result<Vec<Key>, Failure> {
    unregister_matching(session, aptpl, matches)?;
    let state = session.read()?.state;
    let mut others: Vec<Key> = matching_keys(&state, matches);
    if others.is_empty() {
        return Ok(others);
    }
    let key = unused_key(&state);
    send(session, 0, register_verb(None, Some(key), aptpl))?;
    others.sort_unstable();
    others.dedup();
    for victim in others {
        let kind = state
            .reservation
            .map_or(ReservationType::WriteExclusive, |held| held.kind);
        let preempt = Verb::Preempt {
            key,
            victim: Some(victim),
            kind,
            abort: false,
        };
        // Preempting a key that has since disappeared causes a conflict. Ignore it, because the
        // remaining keys are read below.
        let _read_below = session.perform(0, &preempt);
    }
    send(session, 0, register_verb(Some(key), None, aptpl))?;
    Ok(matching_keys(&session.read()?.state, matches))
}

/// Unregisters every path of this host that has a test key.
pub(super) fn unregister_own(session: &mut Session, aptpl: bool) -> Result<(), Failure> {
    unregister_matching(session, aptpl, &is_test_key)
}

fn unregister_matching(
    session: &mut Session,
    aptpl: bool,
    matches: &dyn Fn(Key) -> bool,
) -> Result<(), Failure> {
    let reading = session.read()?;
    let mut mine = Vec::new();
    let mut unattributed = Vec::new();
    for (entry, own) in reading.entries().filter(|(entry, _)| matches(entry.key)) {
        match own {
            Attribution::Path(path) => mine.push((path, entry.key)),
            Attribution::Unknown => unattributed.push(entry.key),
            Attribution::Other => {}
        }
    }
    for (path, key) in mine {
        send(session, path, register_verb(Some(key), None, aptpl))?;
    }
    // The disk does not report who registered these keys, so try to unregister each one. For
    // another host's key, the attempt only causes a reservation conflict.
    unattributed.sort_unstable();
    unattributed.dedup();
    for key in unattributed {
        for path in session.working_paths() {
            drop(send(session, path, register_verb(Some(key), None, aptpl)));
        }
    }
    Ok(())
}

/// Returns the registered test keys.
pub(super) fn test_keys(state: &PersistentState) -> Vec<Key> {
    matching_keys(state, &is_test_key)
}

fn matching_keys(state: &PersistentState, matches: &dyn Fn(Key) -> bool) -> Vec<Key> {
    state
        .registrations
        .iter()
        .map(|entry| entry.key)
        .filter(|key| matches(*key))
        .collect()
}

/// Sends one command, and fails if the disk refuses it.
pub(crate) fn send(session: &mut Session, path: usize, verb: Verb) -> Result<(), Failure> {
    // Releasing the reservation through one path raises a unit attention on the other paths.
    let drained = session.perform(path, &Verb::TestUnitReady);
    let mut attentions = Vec::new();
    session.collect_attentions(path, &drained, &mut attentions);
    session.carry_over_attentions(attentions);
    let answer = session.perform(path, &verb).answer;
    match Failure::from_answer(&verb, &answer, session.name()) {
        None => Ok(()),
        Some(failure) => Err(failure),
    }
}
