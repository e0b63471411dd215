//! State files (notes) that record what starting a resource has changed on this host. They let the
//! same process, another process or a later monitor clean up.
//!
//! A clean-up touches only what a start has added. Anything that existed before, or was added by
//! something else, is left alone, and its users are not killed. A start therefore first records
//! that it is only inspecting the host. It updates that record just before it changes anything.
//!
//! The state files are stored next to the host's lock files. A reboot therefore removes them, along
//! with the state that they describe.

use super::{Outcome, Place, Trouble};
use quorum_arbiter::host::confined_runtime_dir;
use quorum_host::files::publish;
use scsi::host::files::create_dirs;
use std::fs::{read_dir, read_to_string, remove_file};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The progress of a start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// The start has changed nothing on this host.
    Inspecting,
    /// The start may have added the object.
    Applied,
    /// Like `Applied`, but the object must currently be absent.
    Hidden,
}

/// The keyword for each stage, which follows the owner in a state file. Earlier versions wrote no
/// keyword, and wrote state files only for objects that they had added.
const STAGE_KEYWORDS: [(Stage, &str); 4] = [
    (Stage::Applied, "acts"),
    (Stage::Applied, ""),
    (Stage::Inspecting, "looks"),
    (Stage::Hidden, "hidden"),
];

/// A state file in which one resource records what it has done to one object on this host, such as
/// a directory or an address.
#[derive(Clone, Debug)]
pub(super) struct Note {
    path: PathBuf,
    text: String,
}

impl Note {
    /// Returns the state file for an object that only one resource on this host can own.
    /// `directory` holds the state files of one resource type.
    pub(super) fn exclusive(directory: &str, thing: &str, place: &Place) -> Self {
        Self::named(directory, thing, thing, place)
    }

    /// Returns this resource's state file for an object. Other resources may have their own state
    /// files for the same object.
    pub(super) fn per_resource(directory: &str, thing: &str, place: &Place) -> Self {
        let name = format!("{thing}\n{}", owner(place));
        Self::named(directory, &name, thing, place)
    }

    fn named(directory: &str, name: &str, thing: &str, place: &Place) -> Self {
        let name = format!("{:08x}", crc32fast::hash(name.as_bytes()));
        Self {
            path: notes_directory(directory).join(name),
            text: format!("{thing}\n{}\n", owner(place)),
        }
    }

    /// Reads the state file that the resource's last start wrote. Returns `None` if it has been
    /// cleaned up.
    fn read(&self) -> Option<NoteContents> {
        let text = read_to_string(&self.path).ok()?;
        NoteContents::parse(text.strip_prefix(&self.text).and(Some(&text))?)
    }

    pub(super) fn stage(&self) -> Option<Stage> {
        self.read().map(|noted| noted.stage)
    }

    /// Returns the state file's detail field, written when the resource started.
    pub(super) fn detail(&self) -> String {
        self.read().map(|noted| noted.detail).unwrap_or_default()
    }

    /// Returns how long ago the state file was written, if that is known.
    pub(super) fn age(&self) -> Option<Duration> {
        self.path.metadata().ok()?.modified().ok()?.elapsed().ok()
    }

    /// Returns whether starting the resource may have added the object to this host.
    pub(super) fn may_have_added_object(&self) -> bool {
        matches!(self.stage(), Some(Stage::Applied | Stage::Hidden))
    }

    /// Returns whether the last start ended before it changed anything.
    pub(super) fn has_only_inspected(&self) -> bool {
        self.stage() == Some(Stage::Inspecting)
    }

    /// Records that the resource is starting. Keeps any record of changes that an earlier start
    /// made.
    pub(super) fn begin(&self) -> Outcome {
        if self.may_have_added_object() {
            return Ok(());
        }
        self.put(Stage::Inspecting, "")
    }

    /// Replaces the note atomically.
    pub(super) fn put(&self, stage: Stage, detail: &str) -> Outcome {
        let word = STAGE_KEYWORDS.iter().find(|(known, _)| *known == stage);
        let word = word.map_or("", |(_, word)| word);
        let directory = self.path.parent().map_or(Ok(()), create_dirs);
        directory
            .and_then(|()| publish(&self.path, format!("{}{word} {detail}\n", self.text)))
            .map_err(|error| Trouble(format!("{}: {error}", self.path.display())))
    }

    pub(super) fn remove(&self) {
        // Ignore errors: the next start writes its own state file.
        let _was_gone = remove_file(&self.path);
    }
}

/// The contents of a note.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct NoteContents {
    pub(super) thing: String,
    pub(super) owner: String,
    pub(super) stage: Stage,
    pub(super) detail: String,
}

impl NoteContents {
    fn parse(text: &str) -> Option<Self> {
        let (thing, rest) = text.split_once('\n')?;
        let (owner, rest) = rest.split_once('\n')?;
        let (word, detail) = rest
            .trim_end()
            .split_once(' ')
            .unwrap_or((rest.trim_end(), ""));
        let (stage, _) = STAGE_KEYWORDS.iter().find(|(_, known)| *known == word)?;
        Some(Self {
            thing: thing.to_owned(),
            owner: owner.to_owned(),
            stage: *stage,
            detail: detail.to_owned(),
        })
    }
}

/// Reads the state files of all resources of one type.
pub(super) fn read_all_notes(directory: &str) -> Vec<NoteContents> {
    let entries = read_dir(notes_directory(directory))
        .into_iter()
        .flatten()
        .flatten();
    let texts = entries.filter_map(|entry| read_to_string(entry.path()).ok());
    texts
        .filter_map(|text| NoteContents::parse(&text))
        .collect()
}

/// Returns the state file of the resource that added `thing`, if any.
pub(super) fn find_owner(directory: &str, thing: &str) -> Option<NoteContents> {
    let mut all = read_all_notes(directory).into_iter();
    all.find(|noted| noted.thing == thing && noted.stage != Stage::Inspecting)
}

/// Returns the lock file that serializes resource starts. It is next to the state files.
pub(super) fn lock_path(directory: &str, name: &str) -> PathBuf {
    notes_directory(directory).join(format!("{name}.lock"))
}

/// Formats a state file's owner as `cluster/node/group/resource`.
pub(super) fn owner(place: &Place) -> String {
    format!("{}/{}", group_prefix(place), place.resource)
}

/// Returns the owner prefix that all state files of a group share, without the trailing slash.
pub(super) fn group_prefix(place: &Place) -> String {
    let Place {
        cluster,
        node,
        group,
        ..
    } = place;
    format!("{cluster}/{node}/{group}")
}

fn notes_directory(directory: &str) -> PathBuf {
    confined_runtime_dir().join(Path::new(directory))
}

#[cfg(test)]
mod tests {
    use super::{Note, Stage, find_owner};
    use crate::kinds::Place;

    #[test]
    fn start_that_only_inspected_owns_nothing() {
        let place = Place {
            group: format!("test-{}", std::process::id()),
            ..Place::default()
        };
        let note = Note::exclusive("test-notes", &place.group, &place);
        assert_eq!(note.stage(), None);
        note.begin().unwrap();
        assert!(note.has_only_inspected() && !note.may_have_added_object());
        let noted = || find_owner("test-notes", &place.group).map(|noted| noted.detail);
        assert_eq!(noted(), None);
        note.put(Stage::Applied, "36 7:0").unwrap();
        assert_eq!(noted().as_deref(), Some("36 7:0"));
        note.begin().unwrap();
        assert_eq!(
            (note.may_have_added_object(), note.detail().as_str()),
            (true, "36 7:0")
        );
        let other = Place {
            resource: "other".to_owned(),
            ..place.clone()
        };
        assert_eq!(
            Note::exclusive("test-notes", &place.group, &other).stage(),
            None
        );
        // The format of earlier versions.
        std::fs::write(&note.path, &note.text).unwrap();
        assert_eq!(note.stage(), Some(Stage::Applied));
        note.remove();
        assert_eq!(note.stage(), None);
    }
}
