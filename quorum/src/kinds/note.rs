//! What the starts of resources have done to this host, for whoever cleans up behind them: the same process, another one, or a
//! later monitor.
//!
//! A clean-up touches only what such a start has brought here. What was here before, or what somebody else has brought since, is
//! left alone, and nobody who uses it is killed. So a start notes that it only looks, until it is about to change something.
//!
//! The notes stand beside the locks of this host, and a reboot takes them away with what they tell of.

use super::{Outcome, Place, Trouble};
use crate::host::confined_runtime_dir;
use std::fs::{File, create_dir_all, read_dir, read_to_string, remove_file, rename, write};
use std::io;
use std::path::{Path, PathBuf};

/// How far a start has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// It has changed nothing here.
    Looks,
    /// What there is may be its own.
    Acts,
    /// The same, and at this moment it must not be here.
    Hidden,
}

/// What stands behind the owner. Earlier versions wrote a note only when something was theirs, without a word.
const WORDS: [(Stage, &str); 4] = [
    (Stage::Acts, "acts"),
    (Stage::Acts, ""),
    (Stage::Looks, "looks"),
    (Stage::Hidden, "hidden"),
];

/// The note of one resource about one thing on this host, such as a directory or an address.
#[derive(Clone, Debug)]
pub(super) struct Note {
    path: PathBuf,
    text: String,
}

impl Note {
    /// About what only one resource of this host can have. `folder` has the notes of one type.
    pub(super) fn of_one(folder: &str, thing: &str, place: &Place) -> Self {
        Self::named(folder, thing, thing, place)
    }

    /// About what another resource can have noted as well.
    pub(super) fn of_many(folder: &str, thing: &str, place: &Place) -> Self {
        let name = format!("{thing}\n{}", owner(place));
        Self::named(folder, &name, thing, place)
    }

    fn named(folder: &str, name: &str, thing: &str, place: &Place) -> Self {
        let name = format!("{:08x}", crc32fast::hash(name.as_bytes()));
        Self {
            path: folder_of(folder).join(name),
            text: format!("{thing}\n{}\n", owner(place)),
        }
    }

    /// What the last start has noted that was not cleaned up behind.
    fn read(&self) -> Option<Noted> {
        let text = read_to_string(&self.path).ok()?;
        Noted::parse(text.strip_prefix(&self.text).and(Some(&text))?)
    }

    pub(super) fn stage(&self) -> Option<Stage> {
        self.read().map(|noted| noted.stage)
    }

    /// What a start has noted of what it brought.
    pub(super) fn detail(&self) -> String {
        self.read().map(|noted| noted.detail).unwrap_or_default()
    }

    /// Is there something that a start may have brought?
    pub(super) fn has_acted(&self) -> bool {
        matches!(self.stage(), Some(Stage::Acts | Stage::Hidden))
    }

    /// Has the last start ended before it changed anything?
    pub(super) fn has_only_looked(&self) -> bool {
        self.stage() == Some(Stage::Looks)
    }

    /// A start begins, and changes nothing yet. What an earlier one has left stays noted.
    pub(super) fn begin(&self) -> Outcome {
        if self.has_acted() {
            return Ok(());
        }
        self.put(Stage::Looks, "")
    }

    /// Whoever reads it meanwhile finds the whole note, or the one before.
    pub(super) fn put(&self, stage: Stage, detail: &str) -> Outcome {
        let word = WORDS.iter().find(|(known, _)| *known == stage);
        let word = word.map_or("", |(_, word)| word);
        let new = self.path.with_extension(std::process::id().to_string());
        let folder = self.path.parent().map_or(Ok(()), create_dir_all);
        folder
            .and_then(|()| write(&new, format!("{}{word} {detail}\n", self.text)))
            .and_then(|()| rename(&new, &self.path))
            .map_err(|error| Trouble(format!("{}: {error}", self.path.display())))
    }

    pub(super) fn remove(&self) {
        // What comes there next has a note of its own.
        let _was_gone = remove_file(&self.path);
    }
}

/// What one note says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Noted {
    pub(super) thing: String,
    pub(super) owner: String,
    pub(super) stage: Stage,
    pub(super) detail: String,
}

impl Noted {
    fn parse(text: &str) -> Option<Self> {
        let (thing, rest) = text.split_once('\n')?;
        let (owner, rest) = rest.split_once('\n')?;
        let (word, detail) = rest
            .trim_end()
            .split_once(' ')
            .unwrap_or((rest.trim_end(), ""));
        let (stage, _) = WORDS.iter().find(|(_, known)| *known == word)?;
        Some(Self {
            thing: thing.to_owned(),
            owner: owner.to_owned(),
            stage: *stage,
            detail: detail.to_owned(),
        })
    }
}

/// What the starts of all resources of this type have noted here.
pub(super) fn all(folder: &str) -> Vec<Noted> {
    let entries = read_dir(folder_of(folder)).into_iter().flatten().flatten();
    let texts = entries.filter_map(|entry| read_to_string(entry.path()).ok());
    texts.filter_map(|text| Noted::parse(&text)).collect()
}

/// Which of them have brought this thing here.
pub(super) fn who_brought(folder: &str, thing: &str) -> Option<Noted> {
    let mut all = all(folder).into_iter();
    all.find(|noted| noted.thing == thing && noted.stage != Stage::Looks)
}

/// A file beside the notes that one start after the other locks.
pub(super) fn lock(folder: &str, name: &str) -> io::Result<File> {
    let folder = folder_of(folder);
    create_dir_all(&folder)?;
    File::create(folder.join(format!("{name}.lock")))
}

/// As `cluster/node/group/resource`.
pub(super) fn owner(place: &Place) -> String {
    format!("{}/{}", group(place), place.resource)
}

/// What the owners in one group begin with, before a slash.
pub(super) fn group(place: &Place) -> String {
    let Place {
        cluster,
        node,
        group,
        ..
    } = place;
    format!("{cluster}/{node}/{group}")
}

fn folder_of(folder: &str) -> PathBuf {
    confined_runtime_dir().join(Path::new(folder))
}

#[cfg(test)]
mod tests {
    use super::{Note, Stage, who_brought};
    use crate::kinds::Place;

    #[test]
    fn a_start_that_only_looked_has_brought_nothing() {
        let place = Place {
            group: format!("test-{}", std::process::id()),
            ..Place::default()
        };
        let note = Note::of_one("test-notes", &place.group, &place);
        assert_eq!(note.stage(), None);
        note.begin().unwrap();
        assert!(note.has_only_looked() && !note.has_acted());
        let noted = || who_brought("test-notes", &place.group).map(|noted| noted.detail);
        assert_eq!(noted(), None);
        note.put(Stage::Acts, "36 7:0").unwrap();
        assert_eq!(noted().as_deref(), Some("36 7:0"));
        note.begin().unwrap();
        assert_eq!((note.has_acted(), note.detail().as_str()), (true, "36 7:0"));
        let other = Place {
            resource: "other".to_owned(),
            ..place.clone()
        };
        assert_eq!(
            Note::of_one("test-notes", &place.group, &other).stage(),
            None
        );
        // As earlier versions have written it.
        std::fs::write(&note.path, &note.text).unwrap();
        assert_eq!(note.stage(), Some(Stage::Acts));
        note.remove();
        assert_eq!(note.stage(), None);
    }
}
