//! Finds and removes test keys, which checks create with [`temporary_key`].

use crate::disk::own::Own;
use crate::disk::session::Session;
use crate::disk::temporary_key::{self, fresh, register};
use crate::exit::Failure;
use scsi::reservation::{Key, PersistentState, ReservationType, Verb};

fn is_ours(key: Key) -> bool {
    temporary_key::is_mark(key) || temporary_key::is_temporary(key)
}

/// Removes all test keys, by unregistering this host's and preempting those of other nexuses.
/// Returns the keys that remain. `aptpl` is the APTPL state to leave the disk in.
pub(super) fn clean_up(session: &mut Session, aptpl: bool) -> Result<Vec<Key>, Failure> {
    unregister_own(session, aptpl)?;
    let state = session.read()?.state;
    let mut others: Vec<Key> = ours(&state);
    if others.is_empty() {
        return Ok(others);
    }
    let key = fresh(&state);
    send(session, 0, register(None, Some(key), aptpl))?;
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
        session.perform(0, &preempt);
    }
    send(session, 0, register(Some(key), None, aptpl))?;
    Ok(ours(&session.read()?.state))
}

/// Unregisters every path of this host that has a test key.
pub(super) fn unregister_own(session: &mut Session, aptpl: bool) -> Result<(), Failure> {
    let reading = session.read()?;
    let mut mine = Vec::new();
    let mut perhaps = Vec::new();
    for (entry, own) in reading.entries().filter(|(entry, _)| is_ours(entry.key)) {
        match own {
            Own::Path(path) => mine.push((path, entry.key)),
            Own::Unknown => perhaps.push(entry.key),
            Own::Other => {}
        }
    }
    for (path, key) in mine {
        send(session, path, register(Some(key), None, aptpl))?;
    }
    // The disk does not report who registered these keys, so try each. Another host's key only
    // causes a conflict.
    perhaps.sort_unstable();
    perhaps.dedup();
    for key in perhaps {
        for path in session.working() {
            drop(send(session, path, register(Some(key), None, aptpl)));
        }
    }
    Ok(())
}

/// Returns the registered test keys.
pub(super) fn ours(state: &PersistentState) -> Vec<Key> {
    state
        .registrations
        .iter()
        .map(|entry| entry.key)
        .filter(|key| is_ours(*key))
        .collect()
}

/// Sends one command, and fails if the disk refuses it.
pub(super) fn send(session: &mut Session, path: usize, verb: Verb) -> Result<(), Failure> {
    // Releasing through one path raises an attention on the others.
    let drained = session.perform(path, &Verb::TestUnitReady);
    let mut met = Vec::new();
    session.note(path, &drained, &mut met);
    session.carry_over(met);
    let answer = session.perform(path, &verb).answer;
    match Failure::of_answer(&verb, &answer, session.name()) {
        None => Ok(()),
        Some(failure) => Err(failure),
    }
}
