//! Catalogues, checkpoints, objects and the chunks that they are stored in.

use super::health::{RESTORE_ADVICE, STORE_AGAIN_ADVICE};
use super::{Health, Part};
use crate::catalogue::{Catalogue as List, Object};
use crate::error::OpenError;
use crate::guards::Guards;
use crate::ids::Lsn;
use crate::layout::CATALOGUE_SLOTS;
use crate::recover::state::{read_catalogue, read_object};
use crate::recover::{LogContext, heads, roots};
use crate::storage::{CheckedReads, Storage};
use crate::superblock::{CatalogueRef, Superblock};
use std::collections::BTreeSet;
use std::ops::Range;

/// One of the four catalogue places.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Catalogue {
    /// The index of the catalogue's location, 0 to 3. Even epochs alternate between locations 0 and
    /// 1, and odd epochs between 2 and 3.
    pub place: u64,
    /// The byte offset in the region.
    pub offset: u64,
    /// The catalogue's sequence number, if the superblock refers to it.
    pub number: Option<u64>,
    /// Whether this is the superblock's newest catalogue.
    pub newest: bool,
    /// The catalogue's health.
    pub health: Health,
}

impl Catalogue {
    pub(super) fn part(&self) -> Part {
        Part {
            name: format!("catalogue {}", self.place),
            range: self.offset..self.offset + 1,
            health: self.health.clone(),
        }
    }
}

/// A checkpoint or an object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Content {
    /// `checkpoint`, `previous checkpoint`, or an object's name.
    pub name: String,
    /// Whether this is a named object rather than a checkpoint.
    pub is_object: bool,
    /// For a checkpoint, the last record that it covers. For an object, the log's last record at
    /// the time the object was written.
    pub lsn: Lsn,
    /// The size in bytes.
    pub bytes: u32,
    /// The number of chunks used.
    pub chunks: usize,
    /// The byte offset of the first chunk in the region.
    pub offset: u64,
    /// The health of the stored data.
    pub health: Health,
}

impl Content {
    pub(super) fn part(&self) -> Part {
        let kind = if self.is_object { "object " } else { "" };
        Part {
            name: format!("{kind}{}", self.name),
            range: self.offset..self.offset + u64::from(self.bytes),
            health: self.health.clone(),
        }
    }
}

/// Usage of the space for checkpoints and objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Chunks {
    /// The total number of chunks.
    pub all: u32,
    /// The number of chunks referenced by the active catalogue.
    pub used: u32,
}

impl Chunks {
    /// Returns the number of chunks available to the next checkpoint.
    #[must_use]
    pub const fn free(self) -> u32 {
        self.all.saturating_sub(self.used)
    }
}

/// A readable catalogue, and which of its entries may be out of date.
pub(crate) struct LoadedCatalogue {
    shared: LogContext,
    list: List,
    /// Why the newest catalogue is unusable. Set only if `list` is an older catalogue.
    lost: Option<OpenError>,
    objects_changed: bool,
    checkpoint_changed: bool,
}

impl LoadedCatalogue {
    pub(crate) fn objects(&self) -> impl Iterator<Item = (&String, &Object)> {
        self.list.objects.iter()
    }

    /// Returns whether an object may be older than the version that was last stored.
    pub(crate) const fn objects_may_be_stale(&self) -> bool {
        self.objects_changed
    }
}

/// Suffix for a damage message when an older catalogue is used.
const STALE_SUFFIX: &str = "; the listed objects may be older than the last stored versions";

/// Loads the newest readable catalogue.
pub(crate) fn load_newest_catalogue<S: Storage>(storage: &S) -> Result<LoadedCatalogue, OpenError> {
    let superblock = roots::read_newest_superblock(storage, Guards::ALL_ON, &mut Vec::new())?;
    let shared = LogContext::of(&superblock, Guards::ALL_ON);
    let whole = |list| LoadedCatalogue {
        shared,
        list,
        lost: None,
        objects_changed: false,
        checkpoint_changed: false,
    };
    let heads = heads::read_heads(storage, &shared);
    let mut stored = match superblock.catalogues {
        [None, _] => whole(List::default()),
        [Some(newest), previous] => match (read_catalogue(storage, &shared, newest), previous) {
            (Ok(list), _) => whole(list),
            (Err(error), None) => return Err(error),
            (Err(error), Some(previous)) => LoadedCatalogue {
                lost: Some(error),
                // Each catalogue is written for either a checkpoint or an object.
                objects_changed: previous.number < superblock.objects,
                checkpoint_changed: newest.number != superblock.objects,
                ..whole(read_catalogue(storage, &shared, previous)?)
            },
        },
    };
    if let Some(ahead) = heads::unknown_epoch_error(&shared, &superblock, &heads) {
        (stored.objects_changed, stored.checkpoint_changed) = (true, true);
        stored.lost.get_or_insert(ahead.into());
    }
    Ok(stored)
}

/// Selects a checkpoint or object to extract.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContentSelector<'a> {
    /// The newest checkpoint.
    Checkpoint,
    /// The previous checkpoint.
    Previous,
    /// The object of this name.
    Object(&'a str),
}

/// Reads a checkpoint or object with its LSN. Returns `None` if it does not exist. Unlike opening
/// the log, this ignores the records and never falls back to an older version.
///
/// # Errors
/// Fails if there is no valid superblock, or if the requested data is damaged, unreadable, or may
/// have been replaced by a newer version that is lost.
pub fn extract<S: Storage>(
    storage: &S,
    which: ContentSelector<'_>,
) -> Result<Option<(Lsn, Vec<u8>)>, OpenError> {
    CheckedReads::run_checked_pass(storage, |storage| read_content(storage, which))
}

fn read_content(
    storage: &CheckedReads<'_>,
    which: ContentSelector<'_>,
) -> Result<Option<(Lsn, Vec<u8>)>, OpenError> {
    let stored = load_newest_catalogue(storage)?;
    let (object, changed) = match which {
        ContentSelector::Checkpoint => (stored.list.state.as_ref(), stored.checkpoint_changed),
        ContentSelector::Previous => (stored.list.previous.as_ref(), stored.checkpoint_changed),
        ContentSelector::Object(name) => (stored.list.objects.get(name), stored.objects_changed),
    };
    if let (true, Some(mut lost)) = (changed, stored.lost) {
        if let OpenError::Corrupt(corrupt) = &mut lost {
            corrupt.what.push_str(STALE_SUFFIX);
        }
        return Err(lost);
    }
    let Some(object) = object else {
        return Ok(None);
    };
    let bytes = read_object(storage, &stored.shared, object, "the requested data")?;
    Ok(Some((object.lsn, bytes.to_vec())))
}

pub(super) struct Contents {
    pub(super) catalogues: Vec<Catalogue>,
    pub(super) contents: Vec<Content>,
    pub(super) chunks: Chunks,
    pub(super) kept_from: Option<Lsn>,
    /// The last record that a good checkpoint covers.
    pub(super) covered: Lsn,
}

pub(super) fn inspect_contents<S: Storage>(
    storage: &S,
    shared: &LogContext,
    superblock: &Superblock,
) -> Contents {
    let [newest, previous] = superblock.catalogues;
    let read = |reference: Option<CatalogueRef>| {
        reference.map(|reference| read_catalogue(storage, shared, reference))
    };
    let (first, second) = (read(newest), read(previous));
    let objects_changed = previous.is_some_and(|previous| previous.number < superblock.objects);
    let older_is_usable = matches!(&second, Some(Ok(_))) && !objects_changed;
    let heads = heads::read_heads(storage, shared);
    let unknown_epoch = heads::unknown_epoch_error(shared, superblock, &heads);
    let lost = match (&first, &unknown_epoch) {
        (_, Some(ahead)) => Some(ahead.what.as_str()),
        (Some(Err(_)), None) if objects_changed => Some("the newest catalogue is damaged"),
        _ => None,
    };
    let mut catalogues: Vec<Catalogue> = (0..CATALOGUE_SLOTS)
        .map(|place| Catalogue {
            place,
            offset: shared.layout.catalogue(place),
            number: None,
            newest: false,
            health: Health::Good,
        })
        .collect();
    for (reference, found, is_newest) in [(newest, &first, true), (previous, &second, false)] {
        let (Some(reference), Some(found)) = (reference, found) else {
            continue;
        };
        let catalogue = &mut catalogues[usize::from(reference.slot)];
        catalogue.number = Some(reference.number);
        catalogue.newest = is_newest;
        if let Err(error) = found {
            let range = catalogue.offset..catalogue.offset + u64::from(reference.bytes);
            catalogue.health = damage(error, range, older_is_usable || !is_newest, RESTORE_ADVICE);
        }
    }
    let list = match (first, second) {
        (Some(Ok(list)), _) | (_, Some(Ok(list))) => Some(list),
        (None, _) => Some(List {
            kept_from: Lsn(1),
            ..List::default()
        }),
        (Some(Err(_)), _) => None,
    };
    let Some(list) = list else {
        return Contents {
            catalogues,
            contents: Vec::new(),
            chunks: Chunks::default(),
            kept_from: None,
            covered: Lsn(0),
        };
    };
    let used: BTreeSet<u32> = list.chunks().collect();
    let mut contents = Vec::new();
    let mut covered = Lsn(0);
    let previous_is_whole = list
        .previous
        .as_ref()
        .is_some_and(|object| read_object(storage, shared, object, "the checkpoint").is_ok());
    for (object, is_newest) in [(&list.state, true), (&list.previous, false)] {
        let Some(object) = object else { continue };
        let has_fallback = if is_newest {
            previous_is_whole || list.kept_from == Lsn(1)
        } else {
            true
        };
        let name = if is_newest {
            "checkpoint"
        } else {
            "previous checkpoint"
        };
        let content = inspect_object(storage, shared, object, name, has_fallback, RESTORE_ADVICE);
        if content.health.is_good() {
            covered = covered.max(object.lsn);
        }
        contents.push(content);
    }
    for (name, object) in &list.objects {
        let mut content = inspect_object(storage, shared, object, name, false, STORE_AGAIN_ADVICE);
        content.is_object = true;
        if let Some(lost) = &lost {
            content.health.degrade(format!("{lost}{STALE_SUFFIX}"));
        }
        contents.push(content);
    }
    Contents {
        catalogues,
        contents,
        chunks: Chunks {
            all: shared.layout.format().chunks,
            used: crate::words::to_u32(used.len()),
        },
        kept_from: Some(list.kept_from),
        covered,
    }
}

fn inspect_object<S: Storage>(
    storage: &S,
    shared: &LogContext,
    object: &Object,
    name: &str,
    has_fallback: bool,
    advice: &'static str,
) -> Content {
    let first = object.chunks.first().map_or(0, |chunk| chunk.index);
    let offset = shared.layout.chunk(first);
    let health = match read_object(storage, shared, object, "it") {
        Ok(_) => Health::Good,
        Err(error) => damage(
            &error,
            offset..offset + u64::from(object.bytes),
            has_fallback,
            advice,
        ),
    };
    Content {
        name: name.to_owned(),
        is_object: false,
        lsn: object.lsn,
        bytes: object.bytes,
        chunks: object.chunks.len(),
        offset,
        health,
    }
}

fn damage(
    error: &OpenError,
    otherwise: Range<u64>,
    has_fallback: bool,
    advice: &'static str,
) -> Health {
    let (why, range) = match error {
        OpenError::Corrupt(corrupt) => (corrupt.what.clone(), corrupt.range.clone()),
        OpenError::Read { .. }
        | OpenError::NotALog
        | OpenError::NoSuperblock { .. }
        | OpenError::NewerFormat { .. }
        | OpenError::Inactive(_)
        | OpenError::TwoOwners { .. }
        | OpenError::Region(_) => (error.to_string(), otherwise),
    };
    if has_fallback {
        return Health::Degraded {
            why: format!("{why}; no data is lost"),
        };
    }
    Health::from_data_loss(why, range, advice)
}
