//! The file format of a replica.
//!
//! ```text
//!   "qctldb 1\n"
//!   length (4), checksum (4), snapshot
//!   length (4), checksum (4), transaction        zero or more times
//! ```
//!
//! Numbers are big-endian, and the checksum is CRC-32. A crash can leave an incomplete last record,
//! which the reader treats as the end of the file. The snapshot must be complete.

use quorum_core::database::{Database, Transaction};
use quorum_core::ids::ClusterId;
use quorum_core::update::{DatabaseReplica, Record};

/// The magic bytes, which identify the format and its version.
const MAGIC: &[u8; 9] = b"qctldb 1\n";

/// The magic bytes without the version.
const MAGIC_PREFIX: &[u8] = b"qctldb ";

/// Why a file is not a usable replica for this node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unusable {
    /// The file is not a replica.
    #[error("the file is not a copy of a cluster database")]
    Foreign,
    /// A later version of this program wrote the file.
    #[error("the file was written by a newer version of this program")]
    Newer,
    /// The snapshot is damaged.
    #[error("the file is damaged: {0}")]
    Damaged(String),
    /// The replica belongs to another cluster.
    #[error("the file belongs to cluster {0}")]
    OtherCluster(ClusterId),
}

/// Parses the contents of a replica's file.
///
/// # Errors
/// [`Unusable`].
pub fn read(bytes: &[u8], cluster: Option<ClusterId>) -> Result<DatabaseReplica, Unusable> {
    let Some(rest) = bytes.strip_prefix(MAGIC) else {
        return Err(if bytes.starts_with(MAGIC_PREFIX) {
            Unusable::Newer
        } else {
            Unusable::Foreign
        });
    };
    let mut frames = Frames(rest);
    let snapshot = frames.next();
    let snapshot = snapshot.ok_or_else(|| Unusable::Damaged("incomplete snapshot".into()))?;
    let database =
        Database::from_bytes(snapshot).map_err(|why| Unusable::Damaged(why.to_string()))?;
    let mut replica = DatabaseReplica::new(database);
    for record in frames {
        let Ok(record) = Record::from_bytes(record) else {
            break;
        };
        // The snapshot may already include some of the records that follow it.
        let is_new = record.position().place > replica.position().place;
        if is_new && replica.follow(record).is_err() {
            break;
        }
    }
    match (replica.database().cluster(), cluster) {
        (Some(found), Some(wanted)) if found != wanted => Err(Unusable::OtherCluster(found)),
        _ => Ok(replica),
    }
}

/// Encodes a new file that contains this database.
pub(super) fn encode_snapshot(database: &Database) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    push_frame(&mut bytes, &database.to_bytes());
    bytes
}

/// Encodes these records for appending.
pub(super) fn encode_records(records: &[Record]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for record in records {
        push_frame(&mut bytes, record.bytes());
    }
    bytes
}

fn push_frame(file: &mut Vec<u8>, bytes: &[u8]) {
    let length = u32::try_from(bytes.len());
    let length = length.unwrap_or_else(|_| unreachable!("snapshots and transactions are bounded"));
    file.extend(length.to_be_bytes());
    file.extend(crc32fast::hash(bytes).to_be_bytes());
    file.extend(bytes);
}

/// Iterates over the intact frames at the start of a byte slice.
pub(super) struct Frames<'a>(&'a [u8]);

impl Frames<'_> {
    /// Maximum file size: a snapshot, transactions up to the snapshot's size, and one more
    /// transaction.
    pub(super) const BYTES_MAX: u64 =
        2 * (Database::SNAPSHOT_BYTES_MAX + Transaction::BYTES_MAX) as u64;
}

impl<'a> Iterator for Frames<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = self.0.split_first_chunk()?;
        let (sum, rest) = rest.split_first_chunk()?;
        let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
        let (bytes, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        (crc32fast::hash(bytes) == u32::from_be_bytes(*sum)).then_some(bytes)
    }
}
