//! Hands over WAL files that a primary had not archived when the group moved away.
//!
//! As a standby, the old primary would delete such files, while the new primary assumes that its
//! own copies are already archived. The old primary's node therefore publishes a list of them. The
//! new primary queues each listed file for archiving if it still has a copy. Until then, the old
//! node keeps the files in a directory next to the data directory.

#![expect(clippy::disallowed_methods, reason = "moves PostgreSQL's files")]

use super::copy::DatabaseCopy;
use super::history::ControlData;
use crate::kinds::Outcome;
use crate::kinds::standby::{CopyObservation, Site, Stand, files};
use quorum_host::pinned::Pinned;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The key for the list of this node's unarchived WAL files. The node stores the list durably and
/// publishes it to the other copies.
const UNARCHIVED_FILES_KEY: &str = "unarchived";
/// The keys of two lists of WAL files: the files that the primary has queued for archiving on
/// behalf of other nodes, and the files that the primary lacks.
const QUEUED_FILES_KEY: &str = "queued";
const LACKING_FILES_KEY: &str = "lacking";
/// Maximum number of WAL files that a node lists at a time.
const LISTED_FILES_MAX: usize = 256;

fn parse_file_list(text: &str) -> BTreeSet<String> {
    let is_name = |name: &&str| {
        let number = name.strip_suffix(".history").unwrap_or(name);
        [8, 24].contains(&number.len()) && number.bytes().all(|c| c.is_ascii_hexdigit())
    };
    text.split(' ').filter(is_name).map(str::to_owned).collect()
}

fn format_file_list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(names.into_iter().map(String::as_str)).join(" ")
}

impl DatabaseCopy {
    fn unarchived_directory(&self) -> PathBuf {
        let mut directory = self.server.settings.data.clone().into_os_string();
        directory.push(".unarchived");
        directory.into()
    }

    fn read_file_list(&self, note: &str) -> BTreeSet<String> {
        parse_file_list(&files::read(&self.notes.join(note)).unwrap_or_default())
    }

    fn write_file_list(&self, note: &str, all: &BTreeSet<String>) -> Outcome {
        match all.is_empty() {
            _ if self.read_file_list(note) == *all => Ok(()),
            true => files::remove_durably(&self.notes.join(note)),
            false => files::put_durably(&self.notes.join(note), &format_file_list(all)),
        }
    }

    fn status_file(&self, name: &str, state: &str) -> PathBuf {
        self.server
            .file(&format!("pg_wal/archive_status/{name}.{state}"))
    }

    /// Returns the files that are waiting for the archiver.
    pub(super) fn unarchived_files(&self) -> BTreeSet<String> {
        let entries = fs::read_dir(self.server.file("pg_wal/archive_status"));
        let entries = entries.into_iter().flatten().flatten();
        let entries = entries.filter_map(|entry| entry.file_name().into_string().ok());
        entries
            .flat_map(|name| parse_file_list(name.strip_suffix(".ready").unwrap_or_default()))
            .collect()
    }

    /// Saves and lists the unarchived files that end before `shared`, where the histories diverge.
    pub(super) fn keep_unarchived(&self, control: &ControlData, shared: u64) -> Outcome {
        let (sizes, redo) = (control.sizes, control.redo);
        let mut waiting = self.unarchived_files();
        waiting.retain(|name| match sizes.parse_segment_name(name) {
            Some((_, first)) => first.saturating_add(sizes.segment) <= shared,
            None => shared > 0,
        });
        if waiting.is_empty() {
            return Ok(());
        }
        let directory = self.unarchived_directory();
        let create = |at: &Path| fs::DirBuilder::new().mode(0o700).create(at);
        let _may_exist = Pinned::in_parent(&directory, create);
        let failed = files::error_with_path(&directory);
        let pinned = Pinned::open(&directory).map_err(&failed)?;
        for name in &waiting {
            let file = self.server.file(&format!("pg_wal/{name}"));
            // Copy the files that recovery still needs. A hard link would change when the file is
            // recycled.
            let is_needed = sizes
                .parse_segment_name(name)
                .is_none_or(|(_, first)| first + sizes.segment > redo);
            let kept = pinned.join(name);
            let rename = || Pinned::in_parent(&file, |at| fs::rename(at, &kept));
            // A rename fails if the data directory is a mount point.
            if kept.exists() || !file.exists() || !is_needed && rename().is_ok() {
                continue;
            }
            self.copy_log(&file, &kept).map_err(&failed)?;
        }
        self.write_file_list(
            UNARCHIVED_FILES_KEY,
            &(&self.read_file_list(UNARCHIVED_FILES_KEY) | &waiting),
        )?;
        for name in &waiting {
            let (ready, done) = (
                self.status_file(name, "ready"),
                self.status_file(name, "done"),
            );
            let renamed = self.server.as_user(|| fs::rename(&ready, done));
            renamed.map_err(files::error_with_path(&ready))?;
        }
        Ok(())
    }

    /// Copies a WAL file atomically.
    fn copy_log(&self, file: &Path, kept: &Path) -> std::io::Result<()> {
        let part = kept.with_added_extension("part");
        drop(fs::remove_file(&part));
        let mut from = self.server.as_user(|| fs::File::open(file))?;
        let mut to = fs::File::create_new(&part)?;
        let copied = std::io::copy(&mut from, &mut to).and_then(|_| to.sync_all());
        let renamed = copied.and_then(|()| fs::rename(&part, kept));
        renamed.inspect_err(|_| drop(fs::remove_file(&part)))
    }

    /// On the primary, queues the files that other nodes list as unarchived. Every node forgets a
    /// file once the primary has queued it for archiving.
    pub(super) fn hand_over_log(&self, site: &Site, sight: &mut CopyObservation) {
        let of_peers = |fact: &str| -> BTreeSet<String> {
            let facts = site
                .peers
                .iter()
                .filter_map(|peer| peer.fact(&self.resource, fact));
            facts.flat_map(parse_file_list).collect()
        };
        let mut own = self.read_file_list(UNARCHIVED_FILES_KEY);
        let (mut queued, mut lacking) = (of_peers(QUEUED_FILES_KEY), of_peers(LACKING_FILES_KEY));
        if sight.stand == Stand::Primary {
            let wanted = &own | &of_peers(UNARCHIVED_FILES_KEY);
            let before = self.read_file_list(QUEUED_FILES_KEY);
            let is_queued = |name: &String| before.contains(name) || self.queue_for_archiver(name);
            (queued, lacking) = wanted.into_iter().partition(is_queued);
            // An offline node may still list a WAL file as unarchived. That file must not be
            // archived twice.
            let is_kept = |name: &&String| self.server.file(&format!("pg_wal/{name}")).exists();
            let remembered = before.iter().filter(is_kept).chain(&queued).cloned();
            let _is_tried_again = self.write_file_list(QUEUED_FILES_KEY, &remembered.collect());
            sight.facts.set(QUEUED_FILES_KEY, format_file_list(&queued));
            sight
                .facts
                .set(LACKING_FILES_KEY, format_file_list(&lacking));
        }
        let directory = self.unarchived_directory();
        for name in own.intersection(&queued) {
            let _was_not_kept = files::remove(&directory.join(name));
        }
        own.retain(|name| !queued.contains(name) && !lacking.contains(name));
        let _is_tried_again = self.write_file_list(UNARCHIVED_FILES_KEY, &own);
        sight.facts.set(
            UNARCHIVED_FILES_KEY,
            format_file_list(own.iter().take(LISTED_FILES_MAX)),
        );
        let remove = || Pinned::in_parent(&directory, |at| fs::remove_dir(at));
        if own.is_empty() && directory.exists() && remove().is_err() {
            let directory = directory.display();
            sight.warnings.push(format!(
                "{directory} contains WAL files that were never archived; archive them, then delete them"
            ));
        }
    }

    /// Queues a file for the archiver if the primary has it. Returns whether it was queued.
    fn queue_for_archiver(&self, name: &str) -> bool {
        let ready = self.status_file(name, "ready");
        self.server.file(&format!("pg_wal/{name}")).exists()
            && self.server.as_user(|| {
                let renamed = fs::rename(self.status_file(name, "done"), &ready);
                renamed.or_else(|_| fs::write(&ready, "")).is_ok()
            })
    }
}
