//! Finds and removes keys, by default the [test keys](crate::procedures::temporary_key).

use super::{CommandError, DiskSession};
use crate::procedures::own::Attribution;
use crate::procedures::temporary_key::{is_test_key, unused_key};
use crate::reservation::{Key, PersistentState, ReservationType, Verb};

/// Removes all test keys: unregisters this host's keys and preempts those of other nexuses. Returns
/// the keys that remain. `aptpl` is the APTPL setting that the disk should have afterwards.
pub fn clean_up(session: &mut DiskSession, aptpl: bool) -> Result<Vec<Key>, CommandError> {
    remove_matching(session, aptpl, &is_test_key)
}

/// Like [`clean_up`], for the keys that `matches` selects.
pub fn remove_matching(
    session: &mut DiskSession,
    aptpl: bool,
    matches: &dyn Fn(Key) -> bool,
) -> Result<Vec<Key>, CommandError> {
    unregister_matching(session, aptpl, matches)?;
    let state = session.read()?.state;
    let mut others: Vec<Key> = matching_keys(&state, matches);
    if others.is_empty() {
        return Ok(others);
    }
    let key = unused_key(&state);
    session.send(0, &Verb::register(None, Some(key), aptpl))?;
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
    session.send(0, &Verb::register(Some(key), None, aptpl))?;
    Ok(matching_keys(&session.read()?.state, matches))
}

/// Unregisters every path of this host that has a test key.
pub fn unregister_own(session: &mut DiskSession, aptpl: bool) -> Result<(), CommandError> {
    unregister_matching(session, aptpl, &is_test_key)
}

fn unregister_matching(
    session: &mut DiskSession,
    aptpl: bool,
    matches: &dyn Fn(Key) -> bool,
) -> Result<(), CommandError> {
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
        session.send(path, &Verb::register(Some(key), None, aptpl))?;
    }
    // The disk does not report who registered these keys, so try to unregister each one. For
    // another host's key, the attempt only causes a reservation conflict.
    unattributed.sort_unstable();
    unattributed.dedup();
    for key in unattributed {
        for path in session.working_paths() {
            drop(session.send(path, &Verb::register(Some(key), None, aptpl)));
        }
    }
    Ok(())
}

/// Returns the registered test keys.
pub fn test_keys(state: &PersistentState) -> Vec<Key> {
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
