//! Tracks which key each of this node's paths may have registered.
//!
//! A nexus cannot be asked for its key, so the key is found by trial. Each path keeps a short list
//! of guesses, most likely first. A REGISTER with the wrong RESERVATION KEY conflicts without
//! changing anything, which eliminates that guess.
//!
//! Invariants:
//! * The guesses are updated before a REGISTER is sent, so they include the path's actual key
//!   whatever the outcome.
//! * A failed path is not used until the next challenge, until the driver reports it up, until an
//!   owner retries it a few rounds later, or until a waiting node has no other path.
//! * A path that lost a command is avoided while another is usable, so that a hung path delays
//!   nothing.
//! * A path on which a change conflicted is suspect. Changes use another path until a REGISTER
//!   reveals its key.

mod late_writes;

use super::super::PathId;
use late_writes::LateWrite;
use scsi::reservation::{Answer, Key, PersistentState, Verb};

/// Maximum number of guesses (keys that a path may have) per path. Each consecutive REGISTER
/// without a definite outcome adds a guess, and a contender gives up after this many such commands.
const POSSIBLE_KEYS_MAX: usize = 8;

/// Number of rounds after which an owner retries a failed path. It doubles with each consecutive
/// failure, at most [`RETRY_DOUBLINGS_MAX`] times, so that a dead path does not flood the log.
const RETRY_AFTER_ROUNDS: u32 = 4;
/// Caps the retry delay at 64 rounds, so a recovered path is used within that time.
const RETRY_DOUBLINGS_MAX: u32 = 4;

/// A key that a nexus may have, or `None` for not registered.
type PossibleKey = Option<Key>;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Paths {
    list: Vec<Path>,
    /// Whether each of several paths has lost a command in this challenge.
    have_all_failed: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Path {
    /// Whether the driver reports the path as up.
    up: bool,
    /// Whether a command could not be sent on the path.
    failed: bool,
    /// Number of consecutive failures, capped at [`RETRY_DOUBLINGS_MAX`].
    failures: u32,
    /// Number of defence rounds until the failed path is retried.
    retry_in: u32,
    /// Whether the path's last command had no definite outcome.
    avoided: bool,
    /// Whether a change on this path got a conflict. The path may have lost its registration even
    /// though the disk still shows the key, since another path has the same key.
    suspect: bool,
    /// Whether the path shares another path's registration. Some disks keep one registration per
    /// initiator port, regardless of the target port.
    shares: bool,
    /// Whether the path was found to have the key without a REGISTER of its own succeeding.
    may_share: bool,
    /// Whether the path's last read of the state failed.
    is_unresponsive: bool,
    late_write: LateWrite,
    /// Whether the operator has been notified that the path is not registered.
    left_out: bool,
    /// Whether the key in the last REGISTER was in `guesses` before that command was sent.
    guessed_before: bool,
    /// The keys that the path may have registered, most likely first.
    guesses: Vec<PossibleKey>,
    /// The guesses that were ruled out since the last success.
    tried: Vec<PossibleKey>,
}

impl Paths {
    pub(super) fn new(count: u16) -> Self {
        Self {
            list: vec![Path::new(); usize::from(count)],
            have_all_failed: false,
        }
    }

    pub(super) fn add(&mut self) {
        self.list.push(Path::new());
    }

    pub(super) const fn count(&self) -> usize {
        self.list.len()
    }

    fn get(&mut self, path: PathId) -> Option<&mut Path> {
        self.list.get_mut(usize::from(path.0))
    }

    fn iter_with_ids(&self) -> impl Iterator<Item = (PathId, &Path)> {
        (0..).map(PathId).zip(&self.list)
    }

    /// Makes failed paths eligible again for a new challenge.
    pub(super) fn clear_failures(&mut self) {
        self.have_all_failed = false;
        for path in &mut self.list {
            path.failed = false;
            path.avoided = false;
            path.tried.clear();
        }
    }

    pub(super) fn fail(&mut self, path: PathId) {
        if let Some(path) = self.get(path) {
            path.failed = true;
            path.retry_in = RETRY_AFTER_ROUNDS << path.failures;
            path.failures = (path.failures + 1).min(RETRY_DOUBLINGS_MAX);
        }
    }

    /// Ends a failed path's wait for its next retry.
    pub(super) fn retry_now(&mut self, path: PathId) {
        if let Some(path) = self.get(path).filter(|path| path.failed) {
            (path.failed, path.failures) = (false, 0);
            path.tried.clear();
        }
    }

    /// Returns whether neither `path` nor some other usable path has failed a command yet.
    pub(super) fn has_untried_alternative(&self, path: PathId) -> bool {
        let untried = || {
            let paths = self.iter_with_ids();
            paths.filter(|(_, path)| path.is_usable() && !path.avoided)
        };
        untried().any(|(id, _)| id == path) && untried().count() > 1
    }

    /// Advances the retry timers of failed paths at the start of a defence round.
    pub(super) fn count_down_to_retry(&mut self) {
        for path in self.list.iter_mut().filter(|path| path.failed) {
            path.retry_in = path.retry_in.saturating_sub(1);
            if path.retry_in == 0 {
                path.failed = false;
                path.tried.clear();
            }
        }
    }

    /// Deprioritises a path because its command had no definite outcome, or because it is still
    /// busy with an earlier command. If that would leave every path deprioritised, the other paths
    /// return to normal priority.
    pub(super) fn avoid(&mut self, lost: PathId) {
        if let Some(path) = self.get(lost) {
            path.avoided = true;
        }
        if !self
            .iter_with_ids()
            .any(|(_, path)| path.is_usable() && !path.avoided)
        {
            for (number, path) in (0..).zip(&mut self.list) {
                path.avoided = PathId(number) == lost;
            }
            self.have_all_failed = self.list.len() > 1;
        }
    }

    /// Trusts every path again if all of them have lost a command, because the disk has paused.
    pub(super) fn forget_common_failure(&mut self) {
        if std::mem::take(&mut self.have_all_failed) {
            self.list.iter_mut().for_each(|path| path.avoided = false);
        }
    }

    /// Deprioritises a path on which a change conflicted. If that applies to all paths, only the
    /// latest remains suspect. (A change also conflicts on a registered path if the victim has
    /// changed its key.)
    pub(super) fn mark_suspect(&mut self, suspect: PathId) {
        if let Some(path) = self.get(suspect) {
            path.suspect = true;
        }
        if !self
            .iter_with_ids()
            .any(|(_, path)| path.is_usable() && !path.suspect)
        {
            for (number, path) in (0..).zip(&mut self.list) {
                path.suspect = PathId(number) == suspect;
            }
        }
    }

    /// Records the path state that the driver reports, and returns whether it changed. A recovered
    /// path may still be registered, or may be a new nexus without a registration.
    pub(super) fn set_usable(&mut self, path: PathId, usable: bool) -> bool {
        let Some(path) = self.get(path) else {
            return false;
        };
        let changed = path.up != usable;
        if !changed && !path.failed {
            return false;
        }
        path.up = usable;
        path.failed = false;
        path.failures = 0;
        path.avoided = false;
        path.tried.clear();
        if usable && !path.guesses.contains(&None) {
            path.guesses.insert(0, None);
        }
        changed
    }

    /// Returns the usable paths in order. Paths whose last command had an unknown outcome come
    /// last.
    pub(super) fn usable(&self) -> Vec<PathId> {
        let mut usable: Vec<_> = self
            .iter_with_ids()
            .filter(|(_, path)| path.is_usable())
            .collect();
        usable.sort_by_key(|(_, path)| path.avoided);
        usable.into_iter().map(|(id, _)| id).collect()
    }

    /// Returns the usable paths. Paths whose last command had an unknown outcome are included only
    /// if there are no others.
    pub(super) fn trusted(&self) -> Vec<PathId> {
        let usable = || self.iter_with_ids().filter(|(_, path)| path.is_usable());
        let mut trusted: Vec<_> = usable().filter(|(_, path)| !path.avoided).collect();
        if trusted.is_empty() {
            trusted = usable().collect();
        }
        trusted.into_iter().map(|(id, _)| id).collect()
    }

    /// Returns a usable, idle path for a read. Prefers one whose last command had a known outcome,
    /// and then one that is registered.
    pub(super) fn best_for_read(&self, is_free: impl Fn(PathId) -> bool) -> Option<PathId> {
        let usable = self
            .iter_with_ids()
            .filter(|(id, path)| path.is_usable() && is_free(*id));
        let best = usable.min_by_key(|(_, path)| (path.avoided, path.confirmed_key().is_none()));
        best.map(|(id, _)| id)
    }

    /// Returns the paths that are up and known to have `key`, most reliable first.
    pub(super) fn registered_with(&self, key: Key) -> Vec<PathId> {
        let registered = self
            .iter_with_ids()
            .filter(|(_, path)| path.up && path.confirmed_key() == Some(key));
        let mut registered: Vec<_> = registered.collect();
        registered.sort_by_key(|(_, path)| path.penalty());
        registered.into_iter().map(|(id, _)| id).collect()
    }

    /// Returns the paths on which an owner reads the state: the registered ones, or all paths once
    /// none of those responds. Any path can prove ownership, after which it can be registered.
    pub(super) fn paths_for_defence(&self, key: Key) -> Vec<PathId> {
        let paths = self.most_surely_registered(key);
        let is_unresponsive = |path: &PathId| self.is_unresponsive(*path);
        if paths.is_empty() || !paths.iter().all(is_unresponsive) {
            return paths;
        }
        let up = self.iter_with_ids().filter(|(_, path)| path.up);
        up.map(|(id, _)| id).collect()
    }

    /// Returns the paths known to have `key`. Suspect paths are included only if there are no
    /// others. Falls back to the paths that may have the key.
    fn most_surely_registered(&self, key: Key) -> Vec<PathId> {
        let mut paths = self.registered_with(key);
        if paths.is_empty() {
            let may =
                |(_, path): &(PathId, &Path)| path.is_usable() && path.guesses.contains(&Some(key));
            return self.iter_with_ids().filter(may).map(|(id, _)| id).collect();
        }
        let suspect = |path: &PathId| self.is_suspect(*path);
        if !paths.iter().all(suspect) {
            paths.retain(|path| !suspect(path));
        }
        paths.sort();
        paths
    }

    /// Returns the best path for a change with `key`: one known to have the key, or else one that
    /// may. A change from an unregistered nexus conflicts and has no effect.
    pub(super) fn best_for_change(
        &self,
        key: Key,
        is_free: impl Fn(PathId) -> bool,
    ) -> Option<PathId> {
        let able = self
            .iter_with_ids()
            .filter(|(id, path)| path.up && path.guesses.contains(&Some(key)) && is_free(*id));
        let best = able.min_by_key(|(_, path)| (path.confirmed_key().is_none(), path.penalty()));
        best.map(|(id, _)| id)
    }

    /// Returns whether a REGISTER has shown that the path does not have `key`.
    pub(super) fn has_ruled_out(&self, path: PathId, key: Key) -> bool {
        let path = self.list.get(usize::from(path.0));
        path.is_some_and(|path| path.tried.contains(&Some(key)))
    }

    /// Returns whether the path's last read of the state has failed.
    pub(super) fn is_unresponsive(&self, path: PathId) -> bool {
        let path = self.list.get(usize::from(path.0));
        path.is_some_and(|path| path.is_unresponsive)
    }

    pub(super) fn is_suspect(&self, path: PathId) -> bool {
        let path = self.list.get(usize::from(path.0));
        path.is_some_and(|path| path.suspect)
    }

    /// Returns the usable paths that may lack `key`, except those with a lost write.
    pub(super) fn paths_lacking_key(&self, key: Key) -> Vec<PathId> {
        let lacking = self
            .iter_with_ids()
            .filter(|(_, path)| path.is_usable() && path.late_write == LateWrite::None)
            .filter(|(_, path)| path.suspect || path.confirmed_key() != Some(key));
        lacking.map(|(id, _)| id).collect()
    }

    /// Returns the path's key, if it is known for certain.
    pub(super) fn confirmed_key(&self, path: PathId) -> Option<Key> {
        self.list
            .get(usize::from(path.0))
            .and_then(Path::confirmed_key)
    }

    /// Returns every key that this node may have registered on any path.
    pub(super) fn own_keys(&self) -> Vec<Key> {
        let guesses = self.list.iter().flat_map(|path| path.guesses.iter());
        guesses.copied().flatten().collect()
    }

    /// Returns the next RESERVATION KEY to try on this path: first the guesses that the state does
    /// not rule out, then the `further` keys, which may be from another incarnation. Returns `None`
    /// once all have been tried.
    ///
    /// The guesses of paths whose key is uncertain come last. An earlier incarnation gave its key
    /// to all paths, and some disks keep one registration for all.
    pub(super) fn next_reservation_key(
        &self,
        path: PathId,
        state: Option<&PersistentState>,
        further: &[Key],
    ) -> Option<PossibleKey> {
        let path = self.list.get(usize::from(path.0))?;
        let possible = |guess: &PossibleKey| match (guess, state) {
            (Some(key), Some(state)) => state.has_key(*key),
            (Some(_) | None, _) => true,
        };
        let guesses = path.guesses.iter().copied().filter(possible);
        let further = further.iter().copied().map(Some);
        let uncertain = self.list.iter().filter(|one| one.confirmed_key().is_none());
        let of_others = uncertain.flat_map(|one| one.guesses.iter().copied());
        guesses
            .chain(further)
            .chain([None])
            .chain(of_others.filter(possible))
            .find(|guess| !path.tried.contains(guess))
    }

    /// Returns the next key to unregister from this path: first the guesses that the state does not
    /// rule out, then the `further` keys. Returns `None` if no untried key is left.
    pub(super) fn next_to_remove(
        &self,
        path: PathId,
        state: Option<&PersistentState>,
        further: &[Key],
    ) -> Option<Key> {
        let path = self.list.get(usize::from(path.0))?;
        if path.guesses == [None] {
            return None;
        }
        let guesses = path.guesses.iter().copied().flatten();
        guesses
            .filter(|key| state.is_none_or(|state| state.has_key(*key)))
            .chain(further.iter().copied())
            .find(|key| !path.tried.contains(&Some(*key)))
    }

    /// Stops counting `key` as this node's.
    pub(super) fn forget(&mut self, key: Key) {
        for path in &mut self.list {
            path.guesses.retain(|guess| *guess != Some(key));
            if path.guesses.is_empty() {
                path.guesses.push(None);
            }
        }
    }

    /// Records that no key of this node is registered.
    pub(super) fn set_none_registered(&mut self) {
        for path in &mut self.list {
            path.guesses = vec![None];
            path.tried.clear();
            path.suspect = false;
        }
    }

    /// Returns whether the path is known to share another path's registration.
    pub(super) fn shares_registration(&self, path: PathId) -> bool {
        let path = self.list.get(usize::from(path.0));
        path.is_some_and(|path| path.shares)
    }

    pub(super) fn set_shares_registration(&mut self, path: PathId, shares: bool) {
        if let Some(path) = self.get(path) {
            path.shares = shares;
        }
    }

    /// Returns the paths that are up but lack `key`. Each is returned only once until it is
    /// registered again.
    pub(super) fn newly_left_out(&mut self, key: Key) -> Vec<PathId> {
        let mut left_out = Vec::new();
        for (number, path) in (0..).map(PathId).zip(&mut self.list) {
            if path.up && !path.left_out && path.confirmed_key() != Some(key) {
                path.left_out = true;
                left_out.push(number);
            }
        }
        left_out
    }

    /// Makes all of the path's candidate keys eligible again. If the disk rejected every one, the
    /// registration must have changed in the meantime.
    pub(super) fn allow_all_guesses(&mut self, path: PathId) {
        if let Some(path) = self.get(path) {
            path.tried.clear();
        }
    }

    /// Records that preempting this node's own key removed it from every path except `holder`.
    pub(super) fn set_only_registered(&mut self, holder: PathId) {
        for (number, path) in (0..).zip(&mut self.list) {
            if PathId(number) != holder {
                path.guesses.insert(0, None);
            }
        }
    }

    /// Records one registration that covers all paths (NVMe).
    pub(super) fn set_all_registered(&mut self, key: Key) {
        for path in &mut self.list {
            path.confirm(Some(key));
        }
    }

    /// Adds the new key to the path's guesses before a REGISTER is sent.
    pub(super) fn record_pending_register(&mut self, path: PathId, verb: &Verb) {
        let Some((existing, new)) = old_and_new_keys(verb) else {
            return;
        };
        if let Some(path) = self.get(path) {
            let older = std::mem::take(&mut path.guesses);
            path.guessed_before = older.contains(&new);
            path.guesses = vec![new, existing];
            for guess in older {
                if !path.guesses.contains(&guess) && path.guesses.len() < POSSIBLE_KEYS_MAX {
                    path.guesses.push(guess);
                }
            }
        }
    }

    /// Updates the path's guesses from a response.
    pub(super) fn update_possible_keys(&mut self, id: PathId, verb: &Verb, answer: &Answer) {
        let several = self.list.len() > 1;
        let Some(path) = self.get(id) else {
            return;
        };
        if let Answer::Done(_) = answer {
            path.avoided = false;
        }
        if several && *verb == Verb::ReadState {
            path.is_unresponsive = !matches!(answer, Answer::Done(_));
        }
        let Some((existing, new)) = old_and_new_keys(verb) else {
            // With a single path, the state already shows whether its registration is gone.
            if several && !verb.is_read() {
                match answer {
                    Answer::Done(_) => path.suspect = false,
                    Answer::Conflict { .. } => self.mark_suspect(id),
                    Answer::Attention(_)
                    | Answer::Refused(_)
                    | Answer::Unsupported
                    | Answer::OutcomeUnknown(_)
                    | Answer::NotSent(_) => {}
                }
            }
            return;
        };
        match answer {
            Answer::Done(_) => path.confirm(new),
            Answer::Conflict { .. } => {
                // The nexus does not have `existing`. This command did not register the new key,
                // but an earlier one may have.
                let guessed_before = path.guessed_before;
                path.guesses
                    .retain(|guess| *guess != existing && (*guess != new || guessed_before));
                path.tried.push(existing);
                // The nexus may also be unregistered.
                if guessed_before && !path.tried.contains(&None) && !path.guesses.contains(&None) {
                    path.guesses.push(None);
                }
            }
            Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::Unsupported
            | Answer::NotSent(_) => {
                // Not performed, but the nexus may already have had the new key.
                let guessed_before = path.guessed_before;
                path.guesses.retain(|guess| *guess != new || guessed_before);
            }
            // The nexus may have either key, now or later.
            Answer::OutcomeUnknown(_) => {}
        }
    }

    /// Returns whether `key` is among the path's guesses.
    pub(super) fn may_have(&self, path: PathId, key: Key) -> bool {
        let path = self.list.get(usize::from(path.0));
        path.is_some_and(|path| path.guesses.contains(&Some(key)))
    }

    /// Counts the paths whose guesses include `key`.
    pub(super) fn count_that_may_have(&self, key: Key) -> usize {
        let may_have = |path: &&Path| path.guesses.contains(&Some(key));
        self.list.iter().filter(may_have).count()
    }

    /// Returns the next RESERVATION KEY to try when registering the owner's key on a path. The
    /// path's own candidate keys come first, and then the `further` keys.
    pub(super) fn next_guess_for_join(
        &self,
        path: PathId,
        key: Key,
        further: &[Key],
    ) -> Option<PossibleKey> {
        let path = self.list.get(usize::from(path.0))?;
        let further = further.iter().copied().map(Some);
        let guesses = path.guesses.iter().copied();
        guesses
            .filter(|guess| *guess != Some(key))
            .chain([None])
            .chain(further)
            .find(|guess| !path.tried.contains(guess))
    }

    /// Records that the path has the term's key.
    pub(super) fn accept_term_key(&mut self, path: PathId, key: Key) {
        if let Some(path) = self.get(path) {
            path.confirm(Some(key));
            path.may_share = true;
        }
    }
}

impl Path {
    fn new() -> Self {
        Self {
            up: true,
            failed: false,
            failures: 0,
            retry_in: 0,
            avoided: false,
            suspect: false,
            shares: false,
            may_share: false,
            is_unresponsive: false,
            late_write: LateWrite::None,
            left_out: false,
            guessed_before: false,
            guesses: vec![None],
            tried: Vec::new(),
        }
    }

    const fn is_usable(&self) -> bool {
        self.up && !self.failed && !matches!(self.late_write, LateWrite::Fenced)
    }

    /// Ranks the path for sending a state-changing command. Lower is better.
    const fn penalty(&self) -> (bool, bool, bool) {
        (self.failed, self.suspect, self.avoided)
    }

    /// Records the path's confirmed registration.
    fn confirm(&mut self, has: PossibleKey) {
        self.guesses = vec![has];
        self.tried.clear();
        self.suspect = false;
        self.may_share = false;
        self.left_out = false;
        self.failures = 0;
    }

    fn confirmed_key(&self) -> Option<Key> {
        match self.guesses.as_slice() {
            [only] => *only,
            _ => None,
        }
    }
}

/// Returns the existing and the new key of a REGISTER.
fn old_and_new_keys(verb: &Verb) -> Option<(PossibleKey, PossibleKey)> {
    match verb {
        // Re-registering the same key only sets APTPL. The registration is unchanged whatever the
        // outcome.
        Verb::Register { existing, new, .. } if existing == new => None,
        Verb::Register { existing, new, .. } => Some((*existing, *new)),
        Verb::RegisterIgnoringExisting { new, .. } => Some((None, *new)),
        Verb::TestUnitReady
        | Verb::ReadState
        | Verb::ReadCapabilities
        | Verb::Spc2Reserve
        | Verb::Spc2Release
        | Verb::Reserve { .. }
        | Verb::Release { .. }
        | Verb::Clear { .. }
        | Verb::Preempt { .. }
        | Verb::Move { .. }
        | Verb::ReplaceLost { .. }
        | Verb::ClearTaskSet
        | Verb::Reset { .. } => None,
    }
}
