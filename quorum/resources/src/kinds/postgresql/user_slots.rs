//! The replication slots of the database's own clients, as PostgreSQL stores them on disk.

use super::server::Server;
use super::slots::is_standby_slot;
use crate::kinds::Outcome;
use crate::kinds::standby::files;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

/// The first field of a slot's file `state`.
const MAGIC: u32 = 0x0105_1ca1;
/// The formats of that file in PostgreSQL 15, 16, and 17 and 18. They have the same size in bytes,
/// and the same offsets of the following fields.
const KNOWN_FORMATS: [u32; 3] = [2, 3, 5];
const STATE_BYTES: usize = 200;
const FORMAT_AT: usize = 8;
const NAME_AT: usize = 16;
const PERSISTENCY_AT: usize = 84;
const RESTART_POSITION_AT: usize = 96;
const PLUGIN_AT: usize = 129;
/// The size of a field that holds a name.
const NAME_BYTES: usize = 64;

/// A slot whose file has a known format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct UserSlot {
    pub(super) name: String,
    /// The output plugin, or `None` for a physical slot.
    pub(super) plugin: Option<String>,
    /// The oldest WAL position that the slot needs, if any.
    pub(super) needs_log_from: Option<u64>,
    state: Vec<u8>,
}

/// The slots in a data directory, except for those of the cluster's standbys.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct UserSlots {
    pub(super) known: Vec<UserSlot>,
    /// The names of the slots whose files are unreadable or have an unknown format.
    pub(super) unknown: Vec<String>,
}

impl UserSlots {
    pub(super) fn read(server: &Server) -> Self {
        server.as_user(|| Self::read_from(&server.file("pg_replslot")))
    }

    fn read_from(directory: &Path) -> Self {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let mut entries = Vec::from_iter(entries.filter(|one| !is_standby_slot(&one.path())));
        entries.sort_by_key(fs::DirEntry::file_name);
        let mut slots = Self::default();
        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            let mut state = Vec::new();
            let read = File::open(entry.path().join("state"))
                .and_then(|file| file.take(STATE_BYTES as u64 + 1).read_to_end(&mut state));
            // PostgreSQL renames the directory while it creates or drops a slot.
            if !is_plain(&name) || read.is_err_and(|why| why.kind() == ErrorKind::NotFound) {
                continue;
            }
            match UserSlot::parse(state).filter(|slot| slot.name == name) {
                Some(slot) => slots.known.extend(slot.is_persistent().then_some(slot)),
                None => slots.unknown.push(name),
            }
        }
        slots
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        let known = self.known.iter().map(|slot| &slot.name);
        known.chain(&self.unknown)
    }
}

fn is_plain(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    !name.is_empty() && name.bytes().all(is_allowed)
}

impl UserSlot {
    fn parse(state: Vec<u8>) -> Option<Self> {
        let number = |at: usize| {
            Some(bytemuck::cast::<[u8; 4], u32>(
                *state.get(at..)?.first_chunk()?,
            ))
        };
        let is_known = number(0)? == MAGIC && KNOWN_FORMATS.contains(&number(FORMAT_AT)?);
        if !is_known || state.len() != STATE_BYTES {
            return None;
        }
        let text = |at: usize| {
            let bytes = state
                .get(at..at + NAME_BYTES)?
                .split(|byte| *byte == 0)
                .next()?;
            String::from_utf8(bytes.to_vec()).ok()
        };
        let name = text(NAME_AT).filter(|name| is_plain(name))?;
        let position: [u8; 8] = *state.get(RESTART_POSITION_AT..)?.first_chunk()?;
        let position: u64 = bytemuck::cast(position);
        let plugin = text(PLUGIN_AT)?;
        Some(Self {
            name,
            plugin: (!plugin.is_empty()).then_some(plugin),
            needs_log_from: (position != 0).then_some(position),
            state,
        })
    }

    fn is_persistent(&self) -> bool {
        self.state[PERSISTENCY_AT..].starts_with(&[0; 4])
    }

    /// Adds the slot to the data directory of a server that is not running.
    #[expect(clippy::disallowed_methods, reason = "moves a directory")]
    pub(super) fn install(&self, server: &Server) -> Outcome {
        let all = server.file("pg_replslot");
        // PostgreSQL removes a directory with this extension when it starts.
        let (staged, target) = (all.join(format!("{}.tmp", self.name)), all.join(&self.name));
        let write = || {
            for leftover in [&staged, &target] {
                let _was_absent = fs::remove_dir_all(leftover);
            }
            DirBuilder::new().mode(0o700).create(&staged)?;
            let mut options = OpenOptions::new();
            options.write(true).create_new(true).mode(0o600);
            let mut file = options.open(staged.join("state"))?;
            file.write_all(&self.state)?;
            file.sync_all()?;
            File::open(&staged)?.sync_all()?;
            fs::rename(&staged, &target)
        };
        server.as_user(|| {
            write().map_err(files::error_with_path(&target))?;
            files::sync(&all)
        })
    }
}

impl TryFrom<String> for UserSlot {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let state = BASE64.decode(text.as_bytes()).ok();
        state.and_then(Self::parse).ok_or("not a replication slot")
    }
}

impl From<UserSlot> for String {
    fn from(slot: UserSlot) -> Self {
        BASE64.encode(&slot.state)
    }
}

#[cfg(test)]
#[cfg(target_endian = "little")]
mod tests {
    use super::{BASE64, FORMAT_AT, NAME_AT, UserSlot, UserSlots, fs};
    use test_support::Scratch;

    /// Each line has a version, a slot's name, its `restart_lsn` as that server showed it, and the
    /// file that the server wrote.
    const WRITTEN: &str = include_str!("user_slots.txt");

    fn written_by(version: &str) -> Vec<(&'static str, Option<u64>, Vec<u8>)> {
        let lines = WRITTEN.lines().map(|line| Vec::from_iter(line.split(' ')));
        let slot = |words: Vec<&'static str>| {
            let position = words[2].strip_prefix("0/");
            let position = position.map(|hex| u64::from_str_radix(hex, 16).unwrap());
            (
                words[1],
                position,
                BASE64.decode(words[3].as_bytes()).unwrap(),
            )
        };
        lines
            .filter(|words| words[0] == version)
            .map(slot)
            .collect()
    }

    fn read<'a>(files: impl IntoIterator<Item = (&'a str, Vec<u8>)>) -> UserSlots {
        let directory = Scratch::vacant();
        for (name, state) in files {
            fs::create_dir_all(directory.join(name)).unwrap();
            fs::write(directory.join(name).join("state"), state).unwrap();
        }
        UserSlots::read_from(&directory)
    }

    #[test]
    fn persistent_slots_of_each_version_are_read_as_its_server_shows_them() {
        for version in ["15", "16", "17", "18"] {
            let written = written_by(version);
            let slots = read(
                written
                    .iter()
                    .map(|(name, _, state)| (*name, state.clone())),
            );
            assert_eq!(Vec::from_iter(slots.names()), ["backup", "feed", "idle"]);
            assert_eq!((slots.unknown.len(), written[3].0), (0, "temp"));
            for (slot, (name, position, _)) in slots.known.into_iter().zip(written) {
                let plugin = (name == "feed").then_some("pgoutput");
                assert_eq!(
                    (slot.plugin.as_deref(), slot.needs_log_from),
                    (plugin, position)
                );
                assert_eq!(UserSlot::try_from(String::from(slot.clone())), Ok(slot));
            }
        }
    }

    #[test]
    fn file_of_an_unknown_format_is_listed_but_not_interpreted() {
        let (name, _, state) = written_by("18").remove(1);
        let with = |at: usize, byte: u8| [&state[..at], &[byte], &state[at + 1..]].concat();
        let (cut, longer) = (state[..150].to_vec(), [&state[..], &[0; 8]].concat());
        for other in [
            with(FORMAT_AT, 6),
            with(0, 0),
            with(NAME_AT, b'/'),
            cut,
            longer,
        ] {
            let slots = read([(name, other), ("feed.tmp", state.clone())]);
            assert_eq!(
                (slots.known, slots.unknown),
                (vec![], vec![name.to_owned()])
            );
        }
    }
}
