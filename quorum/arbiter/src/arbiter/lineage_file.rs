//! Stores a [`Lineage`] next to the nexus locks, for this host's next arbiter.
//!
//! ```text
//!   BOOT-ID/DEVICE/INODE [unrecorded] KEY...
//! ```
//!
//! The first word ties the line to this boot and this very file, so a copy of the directory proves
//! nothing. Whatever is missing or unreadable only costs the next arbiter a challenge wait.

use super::names::file_name;
use super::{LockError, Settings};
use crate::host::boot_id;
use quorum_protocol::arbitration::Lineage;
use scsi::host::files::{Readers, open_for};
use scsi::reservation::Key;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The constant length of the file, so that one write replaces all of it.
const FILE_BYTES: u16 = 2048;

const UNRECORDED: &str = "unrecorded";

#[derive(Debug)]
pub(super) struct LineageFile {
    file: File,
    stamp: String,
    pub(super) stored: Lineage,
}

impl LineageFile {
    pub(super) fn path(settings: &Settings) -> PathBuf {
        let (cluster, node) = (settings.config.cluster, settings.config.node.0);
        let names = [&cluster.to_string(), &node.to_string(), &settings.wwid];
        settings
            .runtime_dir
            .join(file_name("keys", &names.map(String::as_str)))
    }

    /// Opens or creates the file. The nexuses must be locked.
    pub(super) fn open(path: PathBuf) -> Result<Self, LockError> {
        Self::read(&path).map_err(|source| LockError::File { path, source })
    }

    fn read(path: &Path) -> io::Result<Self> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = open_for(Readers::Writers, &mut options, path)?;
        let (found, boot) = (file.metadata()?, boot_id().unwrap_or_default());
        let stamp = format!("{}/{}/{}", boot.trim(), found.dev(), found.ino());
        let text = io::read_to_string((&file).take(FILE_BYTES.into())).unwrap_or_default();
        let stored = parse(&text, &stamp)
            .filter(|_| !boot.is_empty())
            .unwrap_or_default();
        Ok(Self {
            file,
            stamp,
            stored,
        })
    }

    /// Writes `lineage` if it has changed. Nothing is synced, since it ends with this boot.
    pub(super) fn store(&mut self, lineage: &Lineage) {
        if self.stored == *lineage {
            return;
        }
        self.stored.clone_from(lineage);
        let mut words = vec![self.stamp.clone()];
        words.extend(lineage.is_unrecorded.then(|| UNRECORDED.to_owned()));
        words.extend(lineage.keys.iter().map(|key| format!("{:x}", key.get())));
        let (line, width) = (words.join(" "), usize::from(FILE_BYTES) - 1);
        if self
            .file
            .write_all_at(format!("{line:<width$}\n").as_bytes(), 0)
            .is_err()
        {
            // The old line may list a key that has been revoked.
            let _best_effort = self.file.set_len(0);
        }
    }
}

fn parse(text: &str, stamp: &str) -> Option<Lineage> {
    let mut words = text
        .strip_prefix(stamp)?
        .strip_prefix(' ')?
        .split_whitespace()
        .peekable();
    let is_unrecorded = words.next_if_eq(&UNRECORDED).is_some();
    let keys = words.map(|word| Key::new(u64::from_str_radix(word, 16).ok()?));
    let keys = keys.take(Lineage::KEYS_MAX).collect::<Option<_>>()?;
    Some(Lineage {
        keys,
        is_unrecorded,
    })
}

#[cfg(test)]
mod tests {
    use super::{Lineage, LineageFile, parse};
    use crate::test_dir::TestDir;

    const IMAGE: &str = "5c1e/25/907 unrecorded a712345601000080 a712345601000081  \n";

    #[test]
    fn keys_count_only_in_their_own_boot_and_file() {
        let lineage = parse(IMAGE, "5c1e/25/907").unwrap();
        assert!(lineage.is_unrecorded);
        assert_eq!(lineage.keys[1].get(), 0xa712_3456_0100_0081);
        assert_eq!(parse(IMAGE, "77aa/25/907"), None);
        assert_eq!(parse(IMAGE, "5c1e/25/90"), None);

        let dir = TestDir::new("lineage");
        let open = |name| LineageFile::open(dir.path().join(name)).unwrap();
        open("own").store(&lineage);
        assert_eq!(open("own").stored, lineage);
        std::fs::copy(dir.path().join("own"), dir.path().join("copy")).unwrap();
        assert_eq!(open("copy").stored, Lineage::default());
    }
}
