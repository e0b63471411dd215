//! Remembers a disk's paths, because the kernel removes a path that stays down, and never creates
//! one that is down at boot.
//!
//! Names change when a path returns, so each new path replaces a missing one. Deleting the file
//! retires the paths that are missing.

use crate::base::conditions::reported::quorum_disk::Symptom;
use quorum_net::files;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Maximum size of a valid file.
const BYTES_MAX: u64 = 64 * 1024;

pub(super) struct KnownPaths {
    file: PathBuf,
    names: BTreeSet<String>,
    /// Whether `names` could not be written to the file.
    is_unsaved: bool,
}

impl KnownPaths {
    pub(super) fn new(state_dir: &Path, wwid: &str) -> Self {
        let wwid = wwid.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "_");
        Self {
            file: state_dir.join(format!("paths-{wwid}.json")),
            names: BTreeSet::new(),
            is_unsaved: false,
        }
    }

    /// Records the paths that exist now, and returns a symptom for each missing one.
    pub(super) fn update(&mut self, mut present: BTreeSet<String>) -> Vec<Symptom> {
        if !self.is_unsaved
            && let Ok(bytes) = files::read(&self.file, BYTES_MAX)
        {
            self.names = serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default();
        }
        let count = self.names.len().saturating_sub(present.len());
        let missing: Vec<String> = self
            .names
            .difference(&present)
            .take(count)
            .cloned()
            .collect();
        present.extend(missing.iter().cloned());
        if present.len() > 1 && (present != self.names || self.is_unsaved) {
            let bytes = serde_json::to_vec_pretty(&present).unwrap_or_default();
            self.is_unsaved = files::replace(&self.file, 0o644, &bytes).is_err();
            self.names = present;
        }
        let file = || self.file.display().to_string();
        missing
            .into_iter()
            .map(|path| Symptom::PathMissing { path, file: file() })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::Scratch;

    #[test]
    fn a_path_is_missed_across_restarts_until_it_is_replaced_or_retired() {
        let dir = Scratch::dir();
        let known = || KnownPaths::new(&dir, "naa.1");
        let missing = |present: &[&str]| {
            let found = known().update(present.iter().map(ToString::to_string).collect());
            found.iter().filter_map(Symptom::path).collect::<String>()
        };
        assert_eq!(missing(&["sda", "sdb"]), "");
        assert_eq!(missing(&["sda"]), "sdb");
        assert_eq!(missing(&["sda", "sdc"]), "");
        assert_eq!(missing(&["sdc"]), "sda");
        std::fs::remove_file(known().file).unwrap();
        assert_eq!(missing(&["sdc"]), "");
    }
}
