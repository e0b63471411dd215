//! The replication slots of the database's own clients, as PostgreSQL stores them on disk.

use super::server::Server;
use super::slots::is_standby_slot;
use crate::kinds::Outcome;
use crate::kinds::standby::files;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};

/// The offsets of fields in a slot's file `state`, which are the same in versions 15 to 18.
const NAME_AT: usize = 16;
const PERSISTENCY_AT: usize = 84;
const RESTART_POSITION_AT: usize = 96;
const PLUGIN_AT: usize = 129;
/// The size of a field that holds a name.
const NAME_BYTES: usize = 64;
/// A file `state` is far shorter than this many bytes.
const STATE_BYTES_MAX: u64 = 1024;

/// A persistent slot.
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

impl UserSlot {
    /// Returns the slots in a data directory, except for those of the cluster's standbys.
    pub(super) fn read_all(server: &Server) -> Vec<Self> {
        let read = |entry: fs::DirEntry| {
            let directory = Some(entry.path()).filter(|path| !is_standby_slot(path))?;
            let mut state = Vec::new();
            let file = File::open(directory.join("state")).ok()?;
            file.take(STATE_BYTES_MAX).read_to_end(&mut state).ok()?;
            Self::parse(state).filter(|slot| entry.file_name() == *slot.name)
        };
        let mut slots: Vec<Self> = server.as_user(|| {
            let entries = fs::read_dir(server.file("pg_replslot")).into_iter();
            entries.flatten().flatten().filter_map(read).collect()
        });
        slots.sort_by(|one, other| one.name.cmp(&other.name));
        slots
    }

    fn parse(state: Vec<u8>) -> Option<Self> {
        let text = |at: usize| {
            let bytes = state
                .get(at..at + NAME_BYTES)?
                .split(|byte| *byte == 0)
                .next()?;
            String::from_utf8(bytes.to_vec()).ok()
        };
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let name = text(NAME_AT).filter(|name| !name.is_empty() && name.bytes().all(is_plain))?;
        let position: [u8; 8] = *state.get(RESTART_POSITION_AT..)?.first_chunk()?;
        let position: u64 = bytemuck::cast(position);
        let plugin = text(PLUGIN_AT)?;
        let is_persistent = state.get(PERSISTENCY_AT..)?.starts_with(&[0; 4]);
        is_persistent.then(|| Self {
            name,
            plugin: (!plugin.is_empty()).then_some(plugin),
            needs_log_from: (position != 0).then_some(position),
            state,
        })
    }

    /// Adds the slot to the data directory of a server that is not running.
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
mod tests {
    use super::{NAME_AT, PERSISTENCY_AT, PLUGIN_AT, UserSlot};

    fn state(name: &str, persistency: u8) -> Vec<u8> {
        let mut state = vec![0; 200];
        state[NAME_AT..][..name.len()].copy_from_slice(name.as_bytes());
        state[PLUGIN_AT..][..8].copy_from_slice(b"pgoutput");
        state[PERSISTENCY_AT] = persistency;
        state
    }

    #[test]
    fn only_a_whole_persistent_slot_with_a_plain_name_is_accepted() {
        let slot = UserSlot::parse(state("feed", 0)).unwrap();
        assert_eq!(slot.plugin.as_deref(), Some("pgoutput"));
        assert_eq!(UserSlot::try_from(String::from(slot.clone())), Ok(slot));
        let cut = state("feed", 0)[..150].to_vec();
        for bad in [state("feed", 2), state("../base", 0), state("", 0), cut] {
            assert_eq!(UserSlot::parse(bad), None);
        }
    }
}
