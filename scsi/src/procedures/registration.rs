//! Keeps one key on all paths of a host, and acts with it.
//!
//! Invariant: registering switches APTPL on, and no REGISTER switches it off, because the last one
//! decides for all hosts (SPC-4 5.13.5).

use super::fence::{FenceError, Fenced, Fencing, reset_unit};
use super::own::{self, Attribution};
use super::sending::{
    Route, is_path_failure, is_rejected_request, read_capabilities, send, send_if,
};
use super::write_probe::{SessionMatch, match_session};
use crate::disk::Path;
use crate::reservation::{
    Answer, Capabilities, Key, PersistentState, RegisterOptions, Registration, ReservationType,
    Support, Verb,
};
use crate::{DiskError, FenceOutcome};
use std::collections::BTreeMap;
use std::time::Duration;

/// A host's paths to one disk, and its key.
#[derive(Debug)]
pub struct Host<'a> {
    /// The paths. Every operation may reorder them, to start with one that works.
    pub paths: &'a mut [Path],
    /// The host's key.
    pub key: Key,
    /// The timeout for each command.
    pub timeout: Duration,
}

/// What to do with a path that has another key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExistingKey {
    /// Fail.
    Refuse,
    /// Replace it atomically, so that the path always has a key.
    Replace,
}

/// A path that did not deliver a command.
#[derive(Debug)]
pub struct FailedPath {
    /// The path's name.
    pub path: String,
    /// The command.
    pub verb: Verb,
    /// How it failed.
    pub answer: Answer,
}

/// Registers each path of `plan` in turn, and yields those that fail, with their last attempt.
/// Nothing is sent on the paths after the last failure that the caller takes.
///
/// A path's attempts are sent until one meets no reservation conflict. A REGISTER conflicts unless
/// it names the key that the path has, which many disks do not report.
pub fn register_paths<P, A: IntoIterator<Item = Verb>>(
    plan: impl IntoIterator<Item = (P, A)>,
    mut send: impl FnMut(&mut P, &Verb) -> Answer,
) -> impl Iterator<Item = (P, Verb, Answer)> {
    plan.into_iter().filter_map(move |(mut path, attempts)| {
        let mut conflict = None;
        for verb in attempts {
            let answer = send(&mut path, &verb);
            if matches!(answer, Answer::Done(_)) {
                return None;
            }
            if !matches!(answer, Answer::Conflict { .. }) {
                return Some((path, verb, answer));
            }
            conflict = Some((verb, answer));
        }
        conflict.map(|(verb, answer)| (path, verb, answer))
    })
}

/// Returns the attempt that follows a conflict of `verb` if the path may have the new key already,
/// as when the paths of a host share one registration. It replaces that key with itself, which
/// succeeds only on such a path, and sets APTPL.
#[must_use]
pub fn confirmation(verb: &Verb) -> Option<Verb> {
    let Verb::Register {
        existing,
        new: new @ Some(_),
        options,
    } = verb
    else {
        return None;
    };
    (existing != new && options.also.is_empty()).then(|| Verb::Register {
        existing: *new,
        new: *new,
        options: options.clone(),
    })
}

impl Host<'_> {
    /// Registers the key on each path that may lack it, switches APTPL on if the disk has it, and
    /// returns the paths that are down. The caller reads the registrations back.
    ///
    /// # Errors
    /// The disk refuses, all paths are down, or the disk lacks APTPL and that is not accepted.
    pub fn register(
        &mut self,
        existing: ExistingKey,
        accepts_no_aptpl: bool,
    ) -> Result<Vec<FailedPath>, DiskError> {
        let can = self.capabilities()?;
        let may_have_aptpl = can.aptpl_capable != Support::No;
        if !may_have_aptpl && !accepts_no_aptpl {
            return Err(DiskError::NoAptpl);
        }
        let registered = self.register_missing(existing, &can, may_have_aptpl);
        let may_reject_aptpl = may_have_aptpl && registered.as_ref().is_err_and(rejects_register);
        if may_reject_aptpl && accepts_no_aptpl {
            return self.register_missing(existing, &can, false);
        }
        if may_reject_aptpl && can.aptpl_capable == Support::Unknown {
            return Err(DiskError::NoAptpl);
        }
        let failed = registered?;
        // Some disks accept the bit and ignore it.
        if !accepts_no_aptpl
            && self.capabilities()?.aptpl_active == Support::No
            && self.state()?.has_key(self.key)
        {
            return Err(DiskError::NoAptpl);
        }
        Ok(failed)
    }

    fn register_missing(
        &mut self,
        existing: ExistingKey,
        can: &Capabilities,
        enable_aptpl: bool,
    ) -> Result<Vec<FailedPath>, DiskError> {
        let state = self.state()?;
        let is_active = can.aptpl_active == Support::Yes;
        let switches_on = enable_aptpl && !is_active && can.aptpl_capable == Support::Yes;
        let mut todo = BTreeMap::new();
        for (index, path) in self.paths.iter().enumerate() {
            let entries = self.registrations_of(&state, index);
            let certain = entries
                .iter()
                .find(|entry| !own::may_be_earlier_session(path, entry));
            match certain.map(|entry| entry.key == self.key) {
                Some(true) if !switches_on => continue,
                Some(false) if existing == ExistingKey::Refuse => {
                    return Err(DiskError::OtherKey(path.name.clone()));
                }
                Some(_) | None => {}
            }
            let mut options = options_keeping(can, &entries);
            options.aptpl |= enable_aptpl;
            todo.insert(index, self.attempts(&state, &entries, existing, &options));
        }
        let (count, timeout) = (self.paths.len(), self.timeout);
        let plan = self.paths.iter_mut().enumerate();
        let plan = plan.filter_map(|(index, path)| Some((path, todo.remove(&index)?)));
        let send = |path: &mut &mut Path, verb: &Verb| {
            send_if(path, count == 1, verb, timeout, &|| Ok(()))
        };
        let mut failed = Vec::new();
        for (path, verb, answer) in register_paths(plan, send) {
            if !is_path_failure(&answer) || failed.len() + 1 == count {
                return Err(DiskError::command(verb, answer));
            }
            let path = path.name.clone();
            failed.push(FailedPath { path, verb, answer });
        }
        Ok(failed)
    }

    /// Returns the REGISTER for a path, and the one to send after a conflict. The path may have a
    /// key that the disk does not attribute to it, or its `entries` may be an earlier session's.
    fn attempts(
        &self,
        state: &PersistentState,
        entries: &[&Registration],
        existing: ExistingKey,
        options: &RegisterOptions,
    ) -> [Verb; 2] {
        let new = Some(self.key);
        let from = |existing| Verb::Register {
            existing,
            new,
            options: options.clone(),
        };
        match existing {
            ExistingKey::Replace => [
                from(entries.first().map(|entry| entry.key)),
                Verb::RegisterIgnoringExisting {
                    new,
                    options: options.clone(),
                },
            ],
            ExistingKey::Refuse if state.has_key(self.key) => [from(new), from(None)],
            ExistingKey::Refuse => [from(None), from(new)],
        }
    }

    /// Checks that every path except the `failed` ones has the key, as far as the disk tells.
    pub(crate) fn verify_registered(&mut self, failed: &[FailedPath]) -> Result<(), DiskError> {
        let state = self.state()?;
        let is_complete = self.paths.iter().enumerate().all(|(index, path)| {
            self.may_have_key(&state, index) || failed.iter().any(|one| one.path == path.name)
        });
        if !is_complete {
            return Err(DiskError::NoEffect("PR REGISTER"));
        }
        Ok(())
    }

    /// Reserves the disk if it is free, and checks that the reservation admits the key.
    ///
    /// # Errors
    /// See [`Registrant::reserve`](crate::Registrant::reserve).
    pub fn reserve(&mut self, kind: ReservationType) -> Result<(), DiskError> {
        let key = self.key;
        let verb = Verb::Reserve { key, kind };
        let (mut state, mut failure) = (self.state()?, None);
        if state.reservation.is_none() && state.has_key(key) {
            // Another host may reserve at the same time, so only the state tells the outcome.
            failure = Route::new(self.paths, self.timeout)
                .send_on_any(&verb, |_| true)
                .err();
            state = self.state()?;
        }
        let admits_key = kind.admits_registrants() || state.is_held_by(key);
        match (state.reservation, failure) {
            _ if !state.has_key(key) => Err(DiskError::NotRegistered(key)),
            (Some(held), _) if held.kind == kind && admits_key => Ok(()),
            (Some(held), _) => Err(DiskError::Reserved(held)),
            (None, Some(answer)) => Err(DiskError::command(verb, answer)),
            (None, None) => Err(DiskError::NoEffect(verb.name())),
        }
    }

    /// Removes `victim`'s registrations and ends its queued commands.
    ///
    /// Until a correction of late 2022, LIO's PREEMPT AND ABORT ended only the commands of the
    /// holder. A disk does not report its kernel, so on LIO a reset follows for any other victim.
    ///
    /// # Errors
    /// See [`Registrant::fence`](crate::Registrant::fence).
    pub fn fence(&mut self, victim: Key, is_lio: bool) -> Result<FenceOutcome, DiskError> {
        let key = self.key;
        if victim == key {
            return Err(DiskError::OwnKey);
        }
        let before = self.registered_state()?;
        let held = before.reservation;
        let kind = held.map_or(ReservationType::WriteExclusiveRegistrantsOnly, |held| {
            held.kind
        });
        // This reveals a declared lack of PREEMPT AND ABORT. Fencing also works without it.
        let _optional = self.capabilities();
        let fencing = Fencing { key, victim, kind };
        let needs_reset = is_lio && held.and_then(|held| held.key) != Some(victim);
        let fenced = fencing.run(self.paths, self.timeout).and_then(|how| {
            if needs_reset && how != Fenced::Reset {
                reset_unit(self.paths, self.timeout).map_err(FenceError::NotAborted)?;
            }
            Ok(())
        });
        match fenced {
            Ok(()) if before.has_key(victim) => Ok(FenceOutcome::Removed),
            Ok(()) => Ok(FenceOutcome::Absent),
            Err(FenceError::CallerFenced) => Err(DiskError::NotRegistered(key)),
            Err(error) => Err(DiskError::NotFenced(error.into())),
        }
    }

    pub(crate) fn unregister(&mut self) -> Result<(), DiskError> {
        let state = self.state()?;
        let can = self.capabilities()?;
        let mut error = DiskError::StillRegistered(self.key);
        for index in 0..self.paths.len() {
            let verb = Verb::Register {
                existing: Some(self.key),
                new: None,
                options: options_keeping(&can, &self.registrations_of(&state, index)),
            };
            let answer = send(self.paths, index, &verb, self.timeout);
            // A conflict means that this path does not have the key.
            if !matches!(answer, Answer::Done(_) | Answer::Conflict { .. }) {
                error = DiskError::command(verb, answer);
            }
        }
        if self.state()?.has_key(self.key) {
            return Err(error);
        }
        Ok(())
    }

    /// Reads the state, and fails if no path has the key.
    pub(crate) fn registered_state(&mut self) -> Result<PersistentState, DiskError> {
        let state = self.state()?;
        let mut indices = 0..self.paths.len();
        let has_key = |index| {
            self.may_have_key(&state, index)
                && match_session(self.paths, index, &state, self.timeout, &mut Vec::new())
                    != SessionMatch::Stale
        };
        if !indices.any(has_key) {
            return Err(DiskError::NotRegistered(self.key));
        }
        Ok(state)
    }

    fn may_have_key(&self, state: &PersistentState, path: usize) -> bool {
        let owners = own::attribute_registrations(state, self.paths);
        let entries = state.registrations.iter().zip(owners);
        entries
            .filter(|(entry, _)| entry.key == self.key)
            .any(|(entry, owner)| {
                owner == Attribution::Unknown
                    || own::covers(entry, owner, path, self.paths[path].nexus.as_ref())
            })
    }

    fn registrations_of<'s>(
        &self,
        state: &'s PersistentState,
        path: usize,
    ) -> Vec<&'s Registration> {
        let owners = own::attribute_registrations(state, self.paths);
        let nexus = self.paths[path].nexus.as_ref();
        let entries = state.registrations.iter().zip(owners);
        let covering = entries.filter(|(entry, owner)| own::covers(entry, *owner, path, nexus));
        covering.map(|(entry, _)| entry).collect()
    }

    fn state(&mut self) -> Result<PersistentState, DiskError> {
        read_and_prefer(self.paths, self.timeout)
    }

    fn capabilities(&mut self) -> Result<Capabilities, DiskError> {
        match read_capabilities(self.paths, self.timeout) {
            // A disk may accept registrations without reporting its capabilities.
            Err(answer) if is_rejected_request(&answer) => Ok(Capabilities::default()),
            read => read.map_err(|answer| DiskError::command(Verb::ReadCapabilities, answer)),
        }
    }
}

/// Reads the state, and puts the path that responded first, so that a silent one is awaited once.
pub(crate) fn read_and_prefer(
    paths: &mut [Path],
    timeout: Duration,
) -> Result<PersistentState, DiskError> {
    let mut route = Route::new(paths, timeout);
    let state = route.state();
    route.put_current_first();
    state.map_err(|answer| DiskError::command(Verb::ReadState, answer))
}

/// Returns whether the disk lacks REGISTER or one of the options that were sent with it.
fn rejects_register(error: &DiskError) -> bool {
    matches!(error, DiskError::Command { verb, answer }
        if **verb != Verb::ReadState && is_rejected_request(answer))
}

/// Returns the options that keep APTPL, and ALL_TG_PT, which LIO requires to be repeated.
fn options_keeping(can: &Capabilities, entries: &[&Registration]) -> RegisterOptions {
    RegisterOptions {
        aptpl: can.aptpl_active == Support::Yes,
        all_target_ports: !can.host_registration
            && entries.iter().any(|entry| entry.all_target_ports),
        also: Vec::new(),
    }
}
