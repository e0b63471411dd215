//! Replication messages. The channel loses nothing while it stays connected, but a message may
//! still arrive late, twice, or from a deposed owner.

use super::record::Record;
use crate::database::{Damaged, Database, Standing};
use crate::ids::Position;
use crate::wire;
use minicbor::decode::Error;
use minicbor::{Decode, Decoder, Encode, Encoder};
use std::sync::Arc;

/// A replication message.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum ReplicationMessage {
    /// The next records from the owner, or the records that a new owner requested.
    #[n(0)]
    Records(#[n(0)] Records),
    /// From the owner: the whole database, for a replica that is far behind.
    #[n(1)]
    Snapshot(#[n(0)] Snapshot),
    /// From the owner: the replica has data that the log lacks.
    #[n(2)]
    SetAside(#[n(0)] SetAside),
    /// From a new owner, whose log may have lost records: a request for all records after this
    /// point.
    #[n(3)]
    Want(#[n(0)] Standing),
    /// To the owner: a replica's progress.
    #[n(4)]
    Report(#[n(0)] Report),
    /// From the owner: the replica and the log have diverged. Released versions do not understand
    /// this message, so nodes that run them are not notified.
    #[n(5)]
    Contradicts(#[n(0)] ContradictionNotice),
}

/// Consecutive records, in log order.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Records {
    /// Sequence number. The owner counts its messages from 1; 0 marks a message outside that
    /// sequence.
    #[n(0)]
    pub number: u64,
    /// The point in the history just before the first record.
    #[n(1)]
    pub after: Standing,
    /// The records.
    #[n(2)]
    pub records: Batch,
    /// The digest of the database after the last record.
    #[n(3)]
    pub digest: u64,
}

/// Records whose total size is at most [`Batch::BYTES_MAX`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Batch(pub Vec<Record>);

/// The whole database at one position.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Snapshot {
    /// Sequence number, as in [`Records`].
    #[n(0)]
    pub number: u64,
    /// The output of [`Database::to_bytes`].
    #[n(1)]
    pub database: Bytes,
}

/// A buffer shared by several messages.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Bytes(pub Arc<Vec<u8>>);

/// A request to set a replica aside, keeping its data, and to start a new one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct SetAside {
    /// The request applies only if the replica is at this point in the history.
    #[n(0)]
    pub standing: Standing,
    /// The reason for the order.
    #[n(1)]
    pub why: ReplicaMismatch,
}

/// A notice that a replica and the log each have records that the other lacks.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct ContradictionNotice {
    /// The notice applies only if the replica is at this point in the history.
    #[n(0)]
    pub standing: Standing,
    /// The position of the log.
    #[n(1)]
    pub log: Position,
}

/// The kind of mismatch between a replica and the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum ReplicaMismatch {
    /// The log lacks records that the replica has: the disk has lost acknowledged writes.
    #[n(0)]
    LogHasLost,
    /// The contents differ at the same position, because of a memory fault or a bug on this host.
    #[n(1)]
    Differs,
}

/// A replica's progress report.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Report {
    /// The sequence number of the message that this report answers. It is 0 for an unsolicited
    /// report, such as the one sent on a new connection.
    #[n(0)]
    pub about: u64,
    /// The point in the history that the replica has reached.
    #[n(1)]
    pub standing: Standing,
    /// Whether there is a gap between `standing` and the records received.
    #[n(2)]
    pub missing: bool,
    /// Whether the replica's digest differed from the owner's at `standing`.
    #[n(3)]
    pub differs: bool,
}

impl ReplicationMessage {
    /// Size of the largest message, a snapshot, in bytes.
    pub const BYTES_MAX: usize = Database::SNAPSHOT_BYTES_MAX + 64;

    /// Encodes the message for the wire.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        wire::to_bytes(self)
    }

    /// Decodes a received message.
    ///
    /// # Errors
    /// Fails if the input is too long or malformed.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Damaged> {
        if bytes.len() > Self::BYTES_MAX {
            return Err(Damaged::TooLong);
        }
        minicbor::decode(bytes).map_err(|why| Damaged::Form(why.to_string()))
    }
}

impl Batch {
    /// Maximum total size of a batch's records, in bytes.
    pub const BYTES_MAX: usize = 1024 * 1024;
}

impl<C> Encode<C> for Batch {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut Encoder<W>,
        _context: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.array(self.0.len() as u64)?;
        for record in &self.0 {
            e.bytes(record.bytes())?;
        }
        Ok(())
    }
}

impl<'b, C> Decode<'b, C> for Batch {
    fn decode(d: &mut Decoder<'b>, _context: &mut C) -> Result<Self, Error> {
        let (mut records, mut left) = (Vec::new(), Self::BYTES_MAX);
        for bytes in d.array_iter::<&minicbor::bytes::ByteSlice>()? {
            let bytes: &[u8] = bytes?;
            left = left
                .checked_sub(bytes.len())
                .ok_or_else(|| Error::message("too many records in one batch"))?;
            let record = Record::from_bytes(bytes);
            records.push(record.map_err(|why| Error::message(why.to_string()))?);
        }
        Ok(Self(records))
    }
}

impl<C> Encode<C> for Bytes {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut Encoder<W>,
        _context: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.bytes(&self.0)?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Bytes {
    fn decode(d: &mut Decoder<'b>, _context: &mut C) -> Result<Self, Error> {
        Ok(Self(Arc::new(d.bytes()?.to_vec())))
    }
}
