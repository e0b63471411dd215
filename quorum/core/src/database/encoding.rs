//! The encoding of a whole replica, used for checkpoints, snapshots for lagging nodes, and each
//! node's local file.
//!
//! ```text
//!   [format, cluster, position, values, epochs, [forgotten, answers], digest]   CBOR
//!   checksum of the above                                        4 bytes, big-endian
//! ```
//!
//! The checksum detects corrupt bytes. The digest detects a replica that was already corrupt in
//! memory when it was written.

use super::epochs::{EpochStart, Epochs};
use super::reply_cache::{Entry, ReplyCache};
use super::tree::Tree;
use super::{Database, Key, Value, is_in_range};
use crate::ids::{ClusterId, Position};
use crate::views::ViewCache;
use minicbor::decode::Error;
use minicbor::{Decode, Decoder, Encode, Encoder};
use std::collections::BTreeMap;

/// The version of the encoding.
const FORMAT: u8 = 1;

/// An error from decoding a replica or a log record.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Damaged {
    /// The input is truncated.
    #[error("the data is truncated")]
    Cut,
    /// The input exceeds the maximum size.
    #[error("the data exceeds the maximum size")]
    TooLong,
    /// The trailing checksum does not match.
    #[error("checksum mismatch")]
    Checksum,
    /// The input is intact, but this version cannot parse it.
    #[error("cannot parse the data: {0}")]
    Form(String),
}

impl Database {
    /// Encodes the whole replica.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = crate::wire::to_bytes(self);
        let sum = crc32fast::hash(&bytes);
        bytes.extend(sum.to_be_bytes());
        bytes
    }

    /// Decodes a replica.
    ///
    /// # Errors
    /// If the input is truncated, too long, corrupt or malformed.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Damaged> {
        if bytes.len() > Self::SNAPSHOT_BYTES_MAX {
            return Err(Damaged::TooLong);
        }
        let (bytes, sum) = bytes.split_last_chunk::<4>().ok_or(Damaged::Cut)?;
        if crc32fast::hash(bytes) != u32::from_be_bytes(*sum) {
            return Err(Damaged::Checksum);
        }
        minicbor::decode(bytes).map_err(|why| Damaged::Form(why.to_string()))
    }
}

impl<C> Encode<C> for Database {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.array(7)?.u8(FORMAT)?;
        self.cluster.encode(e, context)?;
        self.position.encode(e, context)?;
        self.tree.values().encode(e, context)?;
        self.epochs.as_slice().encode(e, context)?;
        e.array(2)?.u64(self.replies.last_evicted_index())?;
        e.array(self.replies.entries().len() as u64)?;
        for entry in self.replies.entries() {
            entry.encode(e, context)?;
        }
        e.u64(self.digest())?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Database {
    fn decode(d: &mut Decoder<'b>, context: &mut C) -> Result<Self, Error> {
        let wrong = |what: &str| Error::message(what);
        let fields = d.array()?;
        let format = d.u8()?;
        if format != FORMAT {
            let text = format!("unsupported format {format}, expected {FORMAT}");
            return Err(Error::message(text));
        }
        if fields != Some(7) {
            return Err(wrong("a database must have seven fields"));
        }
        let cluster: Option<ClusterId> = Option::decode(d, context)?;
        let position = Position::decode(d, context)?;
        let values: BTreeMap<Key, Value> = BTreeMap::decode(d, context)?;
        let epochs: Vec<EpochStart> = Vec::decode(d, context)?;
        if d.array()? != Some(2) {
            return Err(wrong("the reply cache must have two fields"));
        }
        let forgotten = d.u64()?;
        let entries: Vec<Entry> = Vec::decode(d, context)?;
        let database = Self {
            cluster,
            position,
            tree: Tree::of(values),
            epochs: Epochs::from_starts(epochs)
                .ok_or_else(|| wrong("the epochs are out of order"))?,
            replies: ReplyCache::from_entries(forgotten, entries, position.place)
                .ok_or_else(|| wrong("the cached replies are out of order"))?,
            view_cache: ViewCache::default(),
        };
        let last = database.epochs().last();
        let fits = last.map_or(position == Position::START, |last| {
            last.number == position.epoch && last.first <= position.place
        });
        if !is_in_range(position) {
            return Err(wrong("the position is out of range"));
        }
        if !fits || cluster.is_none() != (position == Position::START) {
            return Err(wrong("the position is not in the last epoch"));
        }
        if d.u64()? != database.digest() {
            return Err(wrong("the content does not match the digest"));
        }
        Ok(database)
    }
}
