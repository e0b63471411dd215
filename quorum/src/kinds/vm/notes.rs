//! What the workers of one guest share on this host. A reboot removes the notes together with the guest.

use crate::host::confined_runtime_dir;
use crate::kinds::{Outcome, Trouble};
use quorum_core::ids::Position;
use quorum_core::migration::Verdict;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{File, create_dir_all, read, remove_file, rename, write};
use std::path::PathBuf;

/// Who may freeze, thaw and kill the guest's process here.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Holder {
    /// The resource, under this assignment.
    Guest(String),
    /// The target's side of this migration.
    Copy(String),
}

impl Holder {
    /// Its place in the log. The later of two holders has the right.
    pub(super) fn position(&self) -> Option<Position> {
        let (Self::Guest(text) | Self::Copy(text)) = self;
        text.parse().ok()
    }
}

/// The last migration that this host has been asked to begin.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Sent {
    pub(super) migration: String,
    /// The assignment under which the guest ran.
    pub(super) assignment: String,
    /// The length of the guest's log before it began.
    pub(super) log_length: u64,
    /// None until libvirt has ended it.
    pub(super) verdict: Option<String>,
}

#[derive(Clone)]
pub(super) struct Notes {
    guest: String,
}

impl Notes {
    pub(super) fn new(guest: &str) -> Self {
        Self {
            guest: guest.to_owned(),
        }
    }

    fn path(&self, what: &str) -> PathBuf {
        confined_runtime_dir().join(format!("guests/{}.{what}", self.guest))
    }

    fn with<T>(
        &self,
        what: &str,
        act: impl FnOnce(&PathBuf) -> std::io::Result<T>,
    ) -> Result<T, Trouble> {
        let path = self.path(what);
        let done = path
            .parent()
            .map_or(Ok(()), create_dir_all)
            .and_then(|()| act(&path));
        done.map_err(|why| Trouble(format!("{}: {why}", path.display())))
    }

    /// Keeps other workers from changing the holder as long as the file lives.
    pub(super) fn lock(&self) -> Result<File, Trouble> {
        self.with("lock", |path| {
            let file = File::create(path)?;
            file.lock()?;
            Ok(file)
        })
    }

    fn get<T: DeserializeOwned>(&self, what: &str) -> Option<T> {
        serde_json::from_slice(&read(self.path(what)).ok()?).ok()
    }

    fn put(&self, what: &str, value: &impl Serialize) -> Outcome {
        let new = self.path(&format!("{what}-new"));
        self.with(what, |path| {
            write(&new, serde_json::to_vec(value)?)?;
            rename(&new, path)
        })
    }

    pub(super) fn holder(&self) -> Option<Holder> {
        self.get("holder")
    }

    pub(super) fn is_held_by(&self, holder: &Holder) -> bool {
        self.holder().as_ref() == Some(holder)
    }

    pub(super) fn hold(&self, holder: &Holder) -> Outcome {
        self.put("holder", holder)
    }

    pub(super) fn let_go(&self) {
        let _was_gone = remove_file(self.path("holder"));
    }

    pub(super) fn sent(&self) -> Option<Sent> {
        self.get("sent")
    }

    pub(super) fn note_sent(&self, sent: &Sent) -> Outcome {
        self.put("sent", sent)
    }

    /// The guest is here again. A cluster that is created anew could give another migration the same position.
    pub(super) fn forget_departure(&self) {
        let verdict = self.sent().and_then(|sent| Verdict::of(&sent.verdict?));
        if verdict == Some(Verdict::Left) {
            let _was_gone = remove_file(self.path("sent"));
        }
    }

    pub(super) fn is_cancelled(&self, migration: &str) -> bool {
        self.get::<String>("cancelled").as_deref() == Some(migration)
    }

    pub(super) fn cancel(&self, migration: &str) -> Outcome {
        self.put("cancelled", &migration)
    }
}
