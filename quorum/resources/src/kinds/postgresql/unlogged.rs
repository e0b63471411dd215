//! Finds out from a data directory's files whether unlogged tables have rows. That needs no access
//! to the databases, and is cheap enough to be up to date when an operator asks for a move.
//!
//! Each unlogged table or index has a file `N_init`, with which PostgreSQL replaces the file `N`
//! after a promotion.

use quorum_host::stack::entries;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

/// The pause after a search, as a multiple of its duration. Temporary tables change a directory all
/// the time.
const PAUSE_FACTOR: u32 = 20;
/// The longest interval between searches, because two changes can have the same timestamp.
const SEARCH_INTERVAL_MAX: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct UnloggedTables {
    /// Each database's directory, and when it had last changed before the last search.
    directories: Vec<(PathBuf, Option<SystemTime>)>,
    /// The files `N_init`.
    templates: Vec<PathBuf>,
    /// When the last search began, and how long it took.
    searched: Option<(Instant, Duration)>,
}

/// Returns the file `N` if `template` is a file `N_init`.
fn main_file(template: &Path) -> Option<&str> {
    template.to_str()?.strip_suffix("_init")
}

impl UnloggedTables {
    /// Returns whether a table below `base` takes more space than when it is empty.
    pub(super) fn have_rows(&mut self, base: &Path) -> bool {
        let changed_at = |path: &Path| path.metadata().and_then(|one| one.modified()).ok();
        let directories =
            Vec::from_iter(entries(base).map(|path| (path.clone(), changed_at(&path))));
        let is_due = self.searched.is_none_or(|(at, took)| {
            let has_changed = directories != self.directories;
            at.elapsed() > SEARCH_INTERVAL_MAX || has_changed && at.elapsed() > took * PAUSE_FACTOR
        });
        if is_due {
            let began = Instant::now();
            let files = directories.iter().flat_map(|(path, _)| entries(path));
            self.templates = files.filter(|file| main_file(file).is_some()).collect();
            (self.directories, self.searched) = (directories, Some((began, began.elapsed())));
        }
        let size = |file: &Path| file.metadata().map_or(0, |one| one.len());
        let mut all = self.templates.iter();
        all.any(|one| main_file(one).is_some_and(|main| size(Path::new(main)) > size(one)))
    }
}
