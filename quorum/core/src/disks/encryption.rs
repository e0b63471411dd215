//! Encrypts passwords and followed files on their way to a quorum disk, and decrypts them when a log
//! is read. Nothing else in the cluster ever sees an encrypted value.
//!
//! A log with encrypted values is an ordinary log, which a witness can replay. Equal values encrypt
//! to equal bytes, so a node can still compare a log with its replica by their digests.
//!
//! Invariant: a value is encrypted only with the key that the database names, which every node had
//! [stored](super::key_exchange) by then.

use crate::database::{Database, Effect, Key, Transaction, TransactionPayload, Value};
use crate::update::Record;
use crate::views::is_private;
use crate::wire;
use std::borrow::Cow;
use std::fmt::Debug;

/// The database key that names the key in use.
const KEY_ID: &str = "cluster/log_key";

/// The first bytes of an encrypted value. Packed files, which are CBOR, cannot begin like this.
const MAGIC: &[u8] = b"\xff\x01";

/// The keys that a node has stored. `name` is the database key of the value.
pub trait Keys: Debug {
    /// Returns whether the key with this id is among them.
    fn has(&self, id: &str) -> bool;

    /// Encrypts deterministically with the key `id`, or returns `None` if that is missing.
    fn encrypt(&self, id: &str, name: &str, plain: &[u8]) -> Option<Vec<u8>>;

    /// Decrypts with whichever key fits, or returns `None` if none does.
    fn decrypt(&self, name: &str, encrypted: &[u8]) -> Option<Vec<u8>>;
}

/// The keys of a machine that has none, such as a witness.
#[derive(Debug)]
pub struct NoKeys;

impl Keys for NoKeys {
    fn has(&self, _: &str) -> bool {
        false
    }

    fn encrypt(&self, _: &str, _: &str, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn decrypt(&self, _: &str, _: &[u8]) -> Option<Vec<u8>> {
        None
    }
}

/// A log has a value that none of the node's keys decrypts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this node lacks the key for the passwords and files in it")]
pub struct MissingKey;

/// Returns the id of the key that `database` names.
#[must_use]
pub fn named_key(database: &Database) -> Option<&str> {
    database.get(KEY_ID)?.text()
}

/// Returns the id of the key that `transaction` names from now on.
pub(super) fn key_named_by(transaction: &Transaction) -> Option<&str> {
    transaction
        .effects()
        .iter()
        .find_map(|effect| match effect {
            Effect::Set(key, id) if key.as_str() == KEY_ID => id.text(),
            Effect::Set(..) | Effect::Delete(_) => None,
        })
}

/// Returns whether `transaction` sets a value that is to be encrypted.
pub(super) fn has_private_value(transaction: &Transaction) -> bool {
    let mut effects = transaction.effects().iter();
    effects.any(|effect| matches!(effect, Effect::Set(key, _) if is_private(key)))
}

/// Returns `database` as a quorum disk stores it.
#[must_use]
pub fn encrypt<'a>(database: &'a Database, keys: &dyn Keys) -> Cow<'a, Database> {
    let Some(id) = named_key(database).filter(|id| keys.has(id)) else {
        return Cow::Borrowed(database);
    };
    let encrypted = database.below("").filter_map(|(key, value)| {
        let value = encrypt_value(keys, id, key, value)?;
        Some(Effect::Set(key.clone(), value))
    });
    let mut stored = database.clone();
    stored.apply_effects(&Vec::from_iter(encrypted));
    Cow::Owned(stored)
}

/// Decrypts a database that was read from a quorum disk. After an error, it is unchanged.
pub(super) fn decrypt(database: &mut Database, keys: &dyn Keys) -> Result<(), MissingKey> {
    let mut plain = Vec::new();
    for (key, value) in database.below("") {
        plain.extend(decrypt_value(keys, key, value)?.map(|it| Effect::Set(key.clone(), it)));
    }
    database.apply_effects(&plain);
    Ok(())
}

/// Returns the bytes of `record` as a quorum disk stores them under the key `id`.
pub(super) fn encrypt_record(record: &Record, id: &str, keys: &dyn Keys) -> Vec<u8> {
    let mut transaction = record.transaction().clone();
    for (key, value) in values_of(&mut transaction) {
        if let Some(encrypted) = encrypt_value(keys, id, key, value) {
            *value = encrypted;
        }
    }
    wire::to_bytes(&transaction)
}

/// Returns the record that a quorum disk stores as `bytes`.
pub(super) fn decrypt_record(bytes: &[u8], keys: &dyn Keys) -> Option<Record> {
    let mut transaction = minicbor::decode(bytes).ok()?;
    for (key, value) in values_of(&mut transaction) {
        if let Some(plain) = decrypt_value(keys, key, value).ok()? {
            *value = plain;
        }
    }
    Record::of(transaction)
}

fn values_of(transaction: &mut Transaction) -> impl Iterator<Item = (&Key, &mut Value)> {
    let effects = match &mut transaction.what {
        TransactionPayload::Change(effects) | TransactionPayload::Epoch { effects, .. } => {
            &mut effects[..]
        }
        TransactionPayload::Refusal(_) => &mut [],
    };
    effects.iter_mut().filter_map(|effect| match effect {
        Effect::Set(key, value) => Some((&*key, value)),
        Effect::Delete(_) => None,
    })
}

fn encrypted_bytes<'a>(key: &Key, value: &'a Value) -> Option<&'a [u8]> {
    let Value::Bytes(bytes) = value else {
        return None;
    };
    bytes.strip_prefix(MAGIC).filter(|_| is_private(key))
}

/// Returns `None` if the value stays as it is.
fn encrypt_value(keys: &dyn Keys, id: &str, key: &Key, value: &Value) -> Option<Value> {
    if !is_private(key) || encrypted_bytes(key, value).is_some() {
        return None;
    }
    let encrypted = keys.encrypt(id, key.as_str(), &wire::to_bytes(value))?;
    Some(Value::Bytes([MAGIC, &encrypted].concat()))
}

/// Returns `None` if the value is not encrypted.
fn decrypt_value(keys: &dyn Keys, key: &Key, value: &Value) -> Result<Option<Value>, MissingKey> {
    let decrypt = |bytes| {
        let plain = keys.decrypt(key.as_str(), bytes).ok_or(MissingKey)?;
        minicbor::decode(&plain).map_err(|_| MissingKey)
    };
    encrypted_bytes(key, value).map(decrypt).transpose()
}
