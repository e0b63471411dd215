//! The keys with which a node [encrypts its logs](quorum_core::disks::encryption), each in a file of
//! `log-keys` in the state directory.
//!
//! A value is encrypted with ChaCha20-Poly1305, and bound to its name. The nonce is an HMAC of both,
//! so the result reveals only the value's length, and whether that name had the value before.

use crate::{files, random};
use data_encoding::HEXLOWER;
use quorum_core::disks::encryption::Keys;
use quorum_host::files::ignore_missing;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};
use std::{fmt, io};

const DIRECTORY: &str = "log-keys";
const KEY_BYTES: usize = 32;

/// One key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogKey([u8; KEY_BYTES]);

impl LogKey {
    /// Generates a key.
    ///
    /// # Errors
    /// Fails if the OS provides no random numbers.
    pub fn generate() -> io::Result<Self> {
        random::bytes().map(Self)
    }

    /// Returns the key's public name.
    #[must_use]
    pub fn id(&self) -> String {
        format!("k{}", HEXLOWER.encode(&self.derive("id").as_ref()[..8]))
    }

    /// Returns a password for one purpose, from which the key cannot be computed.
    #[must_use]
    pub fn password(&self, purpose: &str) -> String {
        HEXLOWER.encode(&self.derive(&format!("password {purpose}")).as_ref()[..24])
    }

    fn derive(&self, purpose: &str) -> hmac::Tag {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        hmac::sign(&key, purpose.as_bytes())
    }

    fn cipher(&self) -> LessSafeKey {
        let key = UnboundKey::new(&CHACHA20_POLY1305, self.derive("cipher").as_ref());
        LessSafeKey::new(key.expect("SHA-256 has the length of a key"))
    }

    fn encrypt(&self, name: &str, plain: &[u8]) -> Option<Vec<u8>> {
        let for_nonces = hmac::Key::new(hmac::HMAC_SHA256, self.derive("nonce").as_ref());
        let tag = hmac::sign(&for_nonces, &[name.as_bytes(), b"\0", plain].concat());
        let nonce: [u8; NONCE_LEN] = *tag.as_ref().first_chunk()?;
        let (unique, mut bytes) = (Nonce::assume_unique_for_key(nonce), plain.to_vec());
        let cipher = self.cipher();
        let sealed = cipher.seal_in_place_append_tag(unique, Aad::from(name), &mut bytes);
        sealed.ok().map(|()| [&nonce[..], &bytes].concat())
    }

    fn decrypt(&self, name: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
        let (nonce, bytes) = encrypted.split_first_chunk()?;
        let (nonce, mut bytes) = (Nonce::assume_unique_for_key(*nonce), bytes.to_vec());
        let plain = (self.cipher()).open_in_place(nonce, Aad::from(name), &mut bytes);
        plain.ok().map(|plain| plain.to_vec())
    }
}

impl fmt::Debug for LogKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id())
    }
}

/// The keys that this node has stored. Using them reads no file.
#[derive(Debug)]
pub struct LogKeys {
    directory: PathBuf,
    by_id: RwLock<BTreeMap<String, LogKey>>,
}

impl LogKeys {
    /// Reads the keys in a state directory. A damaged file counts as missing.
    #[must_use]
    pub fn load(state: &Path) -> Self {
        let directory = state.join(DIRECTORY);
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
        let keys = entries.filter_map(|entry| {
            let bytes = files::read(&entry.path(), KEY_BYTES as u64).ok()??;
            let key = LogKey(bytes.try_into().ok()?);
            (entry.file_name() == *key.id()).then(|| (key.id(), key))
        });
        Self {
            by_id: RwLock::new(keys.collect()),
            directory,
        }
    }

    /// Makes a key durable, and then usable.
    ///
    /// # Errors
    /// Fails if its file cannot be written.
    pub fn store(&self, key: &LogKey) -> io::Result<()> {
        let directory = &self.directory;
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
        files::sync_parent_dir(directory)?;
        files::replace(&directory.join(key.id()), 0o600, &key.0)?;
        let mut keys = self.by_id.write().unwrap_or_else(PoisonError::into_inner);
        keys.insert(key.id(), key.clone());
        Ok(())
    }

    /// Returns the key with this id.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<LogKey> {
        self.read().get(id).cloned()
    }

    /// Returns all keys.
    #[must_use]
    pub fn all(&self) -> Vec<LogKey> {
        self.read().values().cloned().collect()
    }

    /// Deletes the keys in a state directory.
    ///
    /// # Errors
    /// Fails if a file cannot be deleted.
    pub fn erase(state: &Path) -> io::Result<()> {
        ignore_missing(fs::remove_dir_all(state.join(DIRECTORY)))
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<String, LogKey>> {
        self.by_id.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Keys for LogKeys {
    fn has(&self, id: &str) -> bool {
        self.read().contains_key(id)
    }

    fn encrypt(&self, id: &str, name: &str, plain: &[u8]) -> Option<Vec<u8>> {
        self.get(id)?.encrypt(name, plain)
    }

    fn decrypt(&self, name: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
        (self.all().iter()).find_map(|key| key.decrypt(name, encrypted))
    }
}

#[cfg(test)]
mod tests {
    use super::LogKey;

    #[test]
    fn a_value_opens_only_unchanged_under_its_name_and_key() {
        let (key, other) = (LogKey([1; 32]), LogKey([2; 32]));
        let mut stored = key.encrypt("apps/password", b"hunter2").unwrap();
        assert_eq!(key.encrypt("apps/password", b"hunter2").unwrap(), stored);
        assert_ne!(
            key.encrypt("apps/password", b"hunter3").unwrap()[..12],
            stored[..12]
        );
        assert_eq!(key.decrypt("apps/password", &stored).unwrap(), b"hunter2");
        assert_eq!(key.decrypt("apps/token", &stored), None);
        assert_eq!(other.decrypt("apps/password", &stored), None);
        stored[14] ^= 1;
        assert_eq!(key.decrypt("apps/password", &stored), None);
    }
}
