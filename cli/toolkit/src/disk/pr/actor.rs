//! Chooses the local path and key with which a command is sent.

use super::own_key;
use crate::common::args::KeyArg;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::session::Session;
use scsi::procedures::own::Attribution;
use scsi::reservation::Key;
use scsi::session::Reading;

/// A path of this host and the key that it has registered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Actor {
    /// The path's index.
    pub(super) path: usize,
    /// The path's key.
    pub(super) key: Key,
}

/// Chooses a working path of this host. Prefers the path that holds the reservation, and otherwise
/// uses the first registered path. Does not check a key that the user gave, because the disk
/// validates it.
pub(super) fn find(
    session: &Session,
    reading: &Reading,
    key: Option<&KeyArg>,
) -> Result<Actor, Failure> {
    let given = key
        .map(|key| key.resolve(&reading.state, session.name()))
        .transpose()?;
    let mine: Vec<(Actor, bool)> = reading
        .entries()
        .filter(|(entry, _)| given.is_none_or(|key| key == entry.key))
        .filter_map(|(entry, own)| match own {
            Attribution::Path(path) if session.working_paths().contains(&path) => Some((
                Actor {
                    path,
                    key: entry.key,
                },
                entry.holder == Some(true),
            )),
            Attribution::Path(_) | Attribution::Other | Attribution::Unknown => None,
        })
        .collect();
    let holder = mine.iter().find(|(_, holds)| *holds);
    if let Some((actor, _)) = holder.or_else(|| mine.first()) {
        return Ok(*actor);
    }
    let dead = reading.entries().find(|(entry, own)| {
        given.is_none_or(|key| key == entry.key) && own_key::is_dead_path(session, entry, *own)
    });
    if let Some((entry, _)) = dead {
        return Err(Failure::new(
            Exit::No,
            format!(
                "this host is registered on {} only through a path that is down",
                session.name()
            ),
            format!(
                "qctl disk pr register {} --key {}   (then repeat the command)",
                quoted(session.name()),
                entry.key
            ),
        ));
    }
    match given {
        Some(key) => Ok(Actor { path: 0, key }),
        None if reading.own.contains(&Attribution::Unknown) => {
            Err(unknown_registrant_error(session.name()))
        }
        None => Err(Failure::new(
            Exit::Conflict,
            format!("this host is not registered on {}", session.name()),
            format!(
                "qctl disk pr register {} --key 0x...",
                quoted(session.name())
            ),
        )),
    }
}

/// Returns the working paths that have the same key as the sending path. Some disks do not report
/// which nexus has which key. For those disks, assumes that every path has the key if the key has
/// at least as many registrations as there are paths.
pub(super) fn paths_with_key(session: &Session, reading: &Reading, actor: Actor) -> Vec<usize> {
    let with_key = || {
        reading
            .entries()
            .filter(|(entry, _)| entry.key == actor.key)
    };
    let known: Vec<usize> = (session.working_paths())
        .filter(|path| with_key().any(|(_, own)| own == Attribution::Path(*path)))
        .collect();
    let unknown = with_key()
        .filter(|(_, own)| *own == Attribution::Unknown)
        .count();
    if !known.is_empty() {
        known
    } else if unknown >= session.working_paths().len() {
        session.working_paths().collect()
    } else {
        vec![actor.path]
    }
}

/// Returns the error for a disk that does not report each key's registrant.
pub(super) fn unknown_registrant_error(disk: &str) -> Failure {
    Failure::usage(
        format!(
            "{disk} does not report which nexus registered which key, so this host's key is unknown"
        ),
        "use --key to specify the key that this host registered",
    )
}
