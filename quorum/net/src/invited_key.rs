//! The key that a machine generates for an invitation.
//!
//! ```text
//!   /etc/qctl/node.key                 the present key, until the machine is admitted
//!   /etc/qctl/invited/TAG/node.key     the key for one invitation; TAG is a hash of its secret
//!   /etc/qctl/invited/TAG/installed    that key has become the present one
//! ```
//!
//! An invitation admits only the first key that presents it, so a repeated join must use the same
//! key. The reply to an earlier invitation may have been lost, so a joiner also names all its other
//! keys, and installs the one that the cluster then lists.

#![expect(clippy::disallowed_methods, reason = "moves complete keys")]

use crate::files;
use crate::identity::{Fingerprint, Identity, IdentityError, KEY_FILE_NAME};
use crate::invite::Token;
use crate::random;
use data_encoding::HEXLOWER;
use quorum_host::files::ignore_missing;
use std::path::{Path, PathBuf};
use std::{fs, io};

const INVITED_DIR: &str = "invited";
const INSTALLED_FILE: &str = "installed";

/// Maximum number of keys of unfinished joins that a request names.
const UNFINISHED_MAX: usize = 16;

/// The key with which a machine presents one invitation, and the machine's other keys.
#[derive(Debug)]
pub struct InvitedKey {
    identity: Identity,
    config: PathBuf,
    /// The directory of this invitation.
    own_dir: PathBuf,
    /// The directory and fingerprint of each key, including `identity`.
    keys: Vec<(PathBuf, Fingerprint)>,
}

impl InvitedKey {
    /// Loads or generates the key for `token`. A node up to version 0.1.5 recognises a returning
    /// machine only by the key that it presents, so its invitations use the present key.
    pub fn open(config: &Path, token: &Token) -> Result<Self, IdentityError> {
        let tag = HEXLOWER.encode(&random::sha256(&token.secret.0)[..8]);
        let own_dir = config.join(INVITED_DIR).join(tag);
        let present = Identity::open(config)?;
        let is_installed = present.is_some()
            && own_dir.join(INSTALLED_FILE).exists()
            && !own_dir.join(KEY_FILE_NAME).exists();
        let dir = if is_installed || !token.takes_new_key {
            config
        } else {
            &own_dir
        };
        let identity = Identity::open_or_make(dir)?;
        let mut keys = vec![(dir.to_owned(), identity.fingerprint())];
        keys.extend(present.map(|key| (config.to_owned(), key.fingerprint())));
        let unfinished = invitation_dirs(config).filter_map(|dir| {
            let key = Identity::open(&dir).ok()??;
            Some((dir, key.fingerprint()))
        });
        keys.extend(unfinished.take(UNFINISHED_MAX));
        Ok(Self {
            identity,
            config: config.to_owned(),
            own_dir,
            keys,
        })
    }

    /// Returns the key that presents the invitation.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the fingerprints of the machine's other keys.
    #[must_use]
    pub fn former_keys(&self) -> Vec<String> {
        let all = self.keys.iter().map(|(_, key)| *key);
        let others = all.filter(|key| *key != self.identity.fingerprint());
        others.map(|key| key.to_string()).collect()
    }

    /// Returns the directory of the key that the cluster lists. A reply that names none means the
    /// key that was presented.
    fn dir_of(&self, listed: Option<&str>) -> Option<&Path> {
        let mut keys = self.keys.iter();
        let found = keys.find(|(_, key)| listed.is_none_or(|text| key.to_string() == text));
        found.map(|(dir, _)| dir.as_path())
    }

    /// Returns whether [`Self::install`] would leave the present key in place.
    #[must_use]
    pub fn is_kept(&self, listed: Option<&str>) -> bool {
        self.dir_of(listed) == Some(self.config.as_path())
    }

    /// Makes the key that the cluster lists this machine's key, and deletes those of other
    /// invitations.
    pub fn install(self, listed: Option<&str>) -> Result<(), IdentityError> {
        let path = self.config.join(KEY_FILE_NAME);
        let installed = match self.dir_of(listed) {
            Some(dir) if dir == self.config => Ok(()),
            Some(dir) => files::replace(&dir.join(INSTALLED_FILE), 0o600, b"")
                .and_then(|()| fs::rename(dir.join(KEY_FILE_NAME), &path))
                .and_then(|()| files::sync_parent_dir(&path)),
            None => Err(io::Error::other(
                "the cluster lists a key that this machine lacks",
            )),
        };
        installed.map_err(|source| IdentityError::File { path, source })?;
        for dir in invitation_dirs(&self.config).filter(|dir| *dir != self.own_dir) {
            // The cluster lists none of these keys.
            let _best_effort = fs::remove_dir_all(dir);
        }
        Ok(())
    }
}

/// Renames the key of a machine whose cluster has ended, so that the next cluster gets another.
pub fn retire(config: &Path) -> io::Result<()> {
    let path = config.join(KEY_FILE_NAME);
    ignore_missing(fs::rename(&path, files::with_suffix(&path, "left")))
}

fn invitation_dirs(config: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(config.join(INVITED_DIR)).into_iter().flatten();
    entries.flatten().map(|entry| entry.path())
}
