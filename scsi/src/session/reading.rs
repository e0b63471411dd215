//! Reads the reservation state, and attributes its registrations to this host's paths.

use super::{CommandError, DiskSession, PathAttention};
use crate::procedures::own::{self, Attribution};
use crate::procedures::write_probe::{SessionMatch, match_session};
use crate::reservation::{Key, NexusId, PersistentState, Registration, Reply, Verb};

/// The persistent-reservation state, and how it was read.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The state that the disk reported.
    pub state: PersistentState,
    /// For each registration, in the disk's order, whether it belongs to a path of this host.
    pub own: Vec<Attribution>,
    /// The names of this host's paths, for [`Attribution::Path`].
    pub paths: Vec<String>,
    /// The key of an earlier session that an unregistered path has replaced.
    pub earlier_key: Option<Key>,
    /// The paths whose registration may be that of an earlier session.
    pub unconfirmed: Vec<usize>,
    /// The nexus of each entry in `paths`, unless it is unknown or matches only earlier sessions.
    nexuses: Vec<Option<NexusId>>,
    /// The attentions that the read drained.
    pub attentions: Vec<PathAttention>,
}

impl Reading {
    /// Returns each registration with the nexus that it belongs to.
    pub fn entries(&self) -> impl Iterator<Item = (&Registration, Attribution)> {
        self.state
            .registrations
            .iter()
            .zip(self.own.iter().copied())
    }

    /// Returns the registrations that cover `path`: its own, and those it shares with other paths.
    pub fn registrations_covering(&self, path: usize) -> impl Iterator<Item = &Registration> {
        let nexus = self.nexuses[path].as_ref();
        let covering = self
            .entries()
            .filter(move |(entry, own)| own::covers(entry, *own, path, nexus));
        covering.map(|(entry, _)| entry)
    }

    /// Returns whether `path` has `key`, or the disk does not report who has it.
    pub fn may_have_key(&self, path: usize, key: Key) -> bool {
        (self.entries()).any(|(entry, own)| entry.key == key && own == Attribution::Unknown)
            || (self.registrations_covering(path)).any(|entry| entry.key == key)
    }
}

impl DiskSession {
    /// Reads the registrations and the reservation.
    pub fn read(&mut self) -> Result<Reading, CommandError> {
        let (Reply::State(state), mut attentions) = self.perform_read(&Verb::ReadState)? else {
            unreachable!("ReadState is answered with a state")
        };
        let (mut stale, mut unconfirmed) = (Vec::<usize>::new(), Vec::new());
        for index in self.working_paths() {
            let (paths, mut drained) = (&mut self.disk.paths, Vec::new());
            match match_session(paths, index, &state, self.timeout, &mut drained) {
                SessionMatch::Confirmed => {}
                SessionMatch::Stale => stale.push(index),
                SessionMatch::Unknown => unconfirmed.push(index),
            }
            attentions.extend(self.attribute(index, drained));
        }
        let is_earlier = |entry: &&Registration| {
            stale
                .iter()
                .any(|path| own::may_cover(&self.disk.paths[*path], entry))
        };
        let earlier_key = state
            .registrations
            .iter()
            .find(is_earlier)
            .map(|entry| entry.key);
        let own = own::attribute_except(&state, &self.disk.paths, &stale);
        let paths = self
            .disk
            .paths
            .iter()
            .map(|path| path.name.clone())
            .collect();
        let nexuses = (self.disk.paths.iter().enumerate())
            .map(|(index, path)| path.nexus.clone().filter(|_| !stale.contains(&index)));
        Ok(Reading {
            state,
            own,
            paths,
            earlier_key,
            unconfirmed,
            nexuses: nexuses.collect(),
            attentions,
        })
    }

    /// Returns whether `path` may be unregistered even though a registration matches it. The
    /// registration could belong to a session from before a reboot.
    pub fn may_be_unregistered(&self, reading: &Reading, path: usize) -> bool {
        let mut entries = reading.registrations_covering(path).peekable();
        entries.peek().is_some()
            && entries.all(|entry| own::may_be_earlier_session(&self.disk.paths[path], entry))
    }
}
