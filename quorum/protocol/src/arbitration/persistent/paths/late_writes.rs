//! Tracks which paths have lost a write, and whether their registrations can be removed.

use super::super::verdict::count_registrations;
use super::{Key, Path, PathId, Paths, PersistentState};

/// Whether an unanswered write on a path can still land.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum LateWrite {
    None,
    MayLand,
    /// The disk rejects the write as long as the path stays unregistered.
    Fenced,
}

impl Paths {
    pub(crate) fn record_lost_write(&mut self, path: PathId) {
        if let Some(path) = self.get(path) {
            path.late_write = LateWrite::MayLand;
        }
    }

    pub(crate) fn record_drained(&mut self, id: PathId) {
        if let Some(path) = self.get(id) {
            path.late_write = LateWrite::None;
        }
        self.retry_now(id);
    }

    /// Marks all lost writes as fenced, and returns their paths.
    pub(crate) fn record_fenced(&mut self) -> Vec<PathId> {
        let mut fenced = Vec::new();
        for (id, path) in (0..).map(PathId).zip(&mut self.list) {
            if path.late_write == LateWrite::MayLand {
                path.late_write = LateWrite::Fenced;
                fenced.push(id);
            }
        }
        fenced
    }

    pub(crate) fn is_drained(&self, path: PathId) -> bool {
        let path = self.list.get(usize::from(path.0));
        path.is_some_and(|path| path.late_write == LateWrite::None)
    }

    pub(crate) fn has_unfenced_write(&self) -> bool {
        self.with(LateWrite::MayLand).next().is_some()
    }

    pub(crate) fn has_lost_write(&self) -> bool {
        self.with(LateWrite::None).count() < self.list.len()
    }

    /// Returns whether every path with an unfenced write is known to have `key`.
    pub(crate) fn lost_paths_have(&self, key: Key) -> bool {
        self.with(LateWrite::MayLand)
            .all(|path| path.confirmed_key() == Some(key))
    }

    /// Returns whether a PREEMPT on `path` would shut out the lost writes for good. It would not if
    /// a registration is shared, or if an unanswered REGISTER could restore one.
    pub(crate) fn can_fence_from(&self, path: PathId, key: Key) -> bool {
        self.is_drained(path)
            && !self.is_suspect(path)
            && self.confirmed_key(path) == Some(key)
            && !self.list.iter().any(|path| path.may_share)
            && self
                .with(LateWrite::MayLand)
                .all(|path| path.guesses.len() == 1)
    }

    /// Returns whether the state lists `key` once for each path that may have it. If so, no two
    /// paths share a registration.
    pub(crate) fn compare_with_registrations(&mut self, state: &PersistentState, key: Key) -> bool {
        let lists_all = count_registrations(state, key) >= self.count_that_may_have(key);
        for path in &mut self.list {
            path.may_share &= !lists_all;
        }
        lists_all
    }

    /// Records that preempting this node's own key on `sender` has succeeded.
    pub(crate) fn remove_key_from_others(&mut self, sender: PathId, key: Key) {
        for path in self.others(sender) {
            if path.confirmed_key() == Some(key) {
                path.confirm(None);
            }
        }
    }

    /// Records that preempting this node's own key on `sender` has an unknown outcome.
    pub(crate) fn suspect_others(&mut self, sender: PathId) {
        self.others(sender).for_each(|path| path.suspect = true);
    }

    fn with(&self, late_write: LateWrite) -> impl Iterator<Item = &Path> {
        let paths = self.list.iter();
        paths.filter(move |path| path.late_write == late_write)
    }

    fn others(&mut self, than: PathId) -> impl Iterator<Item = &mut Path> {
        let paths = (0..).map(PathId).zip(&mut self.list);
        paths.filter_map(move |(id, path)| (id != than).then_some(path))
    }
}
