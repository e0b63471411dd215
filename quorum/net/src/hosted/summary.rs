//! Log summaries: a disk's host replays the log locally and sends only the result to the requesting
//! node.
//!
//! Reading a log block by block transfers several megabytes in dozens of round trips. A summary
//! contains only the log's outline and the digest of its database. If the digest of the node's
//! replica differs, the host appends the database to the summary. The node then reads only [the
//! parts that it lacks](super::delta).
//!
//! SUMMARIZE and READ SUMMARY are vendor-specific SCSI commands. If a host does not support them,
//! it rejects them and the node reads the log's blocks instead. The node also reads blocks directly
//! from its own disk, and when the host cannot open the log.
//!
//! | byte | SUMMARIZE | READ SUMMARY |
//! |---|---|---|
//! | 0 | 0xc0 | 0xc1 |
//! | 1 | version | version |
//! | 2 | purpose | purpose |
//! | 8..16 | the digest of the node's replica | offset and length, 4 bytes each |
//!
//! SUMMARIZE returns a 4-byte length, followed by the start of the summary. READ SUMMARY returns
//! the rest.

use super::unit::HostedUnit;
use super::wire::{Request, RequestResult, TRANSFER_BYTES_MAX};
use super::{delta, lock};
use minicbor::{Decode, Encode};
use qlog::{OpenError, Recovered, Storage};
use quorum_arbiter::lun::Lun;
use quorum_core::database::Database;
use quorum_core::disks::encryption::{Keys, encrypt};
use quorum_core::disks::manager::Replayed;
use scsi::wire::cdb::Cdb;
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use std::io;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

const SUMMARIZE_OPCODE: u8 = 0xc0;
const READ_SUMMARY_OPCODE: u8 = 0xc1;

/// The version of the summary commands. It changes whenever an older host and the node would build
/// different databases from the same log.
const VERSION: u8 = 2;

/// Size of the first reply, which holds the summary and the first block of the database. That block
/// contains the log position, so it always differs from the node's copy. With zeros omitted, the
/// reply fits into the initial TCP window.
const FIRST_REPLY_BYTES: usize = 17 << 10;

const SUMMARY_BYTES_MAX: usize = 256 << 10;

/// Timeout for SUMMARIZE. A slow machine may need this long to replay a full log.
const SUMMARIZE_TIMEOUT: Duration = Duration::from_secs(3);

/// Allows only one log replay at a time, to limit a witness's memory use.
static REPLAY_LOCK: Mutex<()> = Mutex::new(());

/// Why a node reads a log. One read of each kind may be under way on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadPurpose {
    /// The node only examines the log.
    Inspect = 0,
    /// The node is about to claim the log as its owner.
    Claim = 1,
}

#[derive(Encode, Decode)]
pub(super) struct Summary {
    #[cbor(n(0), with = "minicbor::bytes")]
    outline: Vec<u8>,
    #[n(1)]
    digest: u64,
    /// The size of the database that follows the summary, or zero if the node already has an
    /// identical database.
    #[n(2)]
    database_bytes: usize,
    #[n(3)]
    block_hashes: Vec<u64>,
    #[cbor(skip)]
    database: Option<Vec<u8>>,
}

/// Opens the log on any kind of quorum disk. `storage` must belong to `lun`, and `replica` is this
/// node's database. The result is still [encrypted](quorum_core::disks::encryption).
pub fn open_log<S: Storage + Clone>(
    lun: &Lun,
    storage: S,
    reading: ReadPurpose,
    (replica, keys): (&Database, &dyn Keys),
) -> Result<(Recovered<S>, Replayed), OpenError> {
    let stored = lun.is_hosted().then(|| encrypt(replica, keys));
    let summary = match stored.as_ref().map(|stored| fetch(lun, reading, stored)) {
        Some(Ok(summary)) => summary,
        Some(Err(source)) if reading == ReadPurpose::Claim => {
            let what = "the summary of the log";
            return Err(OpenError::Read {
                what,
                offset: 0,
                source,
            });
        }
        Some(Err(_)) | None => None,
    };
    let summary = summary.zip(stored);
    let (log, mut replayed) =
        if let Some(opened) = summary.and_then(|(it, stored)| it.open(storage.clone(), &stored)) {
            opened
        } else {
            let mut replayed = Replayed::default();
            (qlog::open(storage, &mut replayed)?, replayed)
        };
    replayed.reuse_views_of(replica);
    Ok((log, replayed))
}

/// Fetches the summary. Returns `None` if the host does not provide one.
fn fetch(lun: &Lun, reading: ReadPurpose, replica: &Database) -> io::Result<Option<Summary>> {
    let command = |code: u8, argument: u64| {
        let mut bytes = [0; 16];
        bytes[..3].copy_from_slice(&[code, VERSION, reading as u8]);
        bytes[8..].copy_from_slice(&argument.to_be_bytes());
        Cdb::new(&bytes).expect("16 bytes is a valid CDB length")
    };
    let mut first = vec![0; FIRST_REPLY_BYTES];
    let moved = lun.query(
        &command(SUMMARIZE_OPCODE, replica.digest()),
        &mut first,
        SUMMARIZE_TIMEOUT,
    )?;
    first.truncate(moved.unwrap_or(0));
    let Some((length, start)) = first.split_first_chunk() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if length > SUMMARY_BYTES_MAX {
        return Ok(None);
    }
    // Offsets start after the length field. Bytes from the first reply are not fetched again.
    let read = |offset: usize, buffer: &mut [u8]| {
        let known = start.get(offset..).unwrap_or_default();
        let (head, rest) = buffer.split_at_mut(known.len().min(buffer.len()));
        head.copy_from_slice(&known[..head.len()]);
        lun.fetch(rest, |piece| {
            let offset = (size_of::<u32>() + offset + head.len() + piece.start) as u64;
            command(READ_SUMMARY_OPCODE, offset << 32 | piece.len() as u64)
        })
    };
    let mut bytes = vec![0; length];
    read(0, &mut bytes)?;
    let fits = |summary: &Summary| summary.database_bytes <= Database::SNAPSHOT_BYTES_MAX;
    let Some(mut summary) = minicbor::decode(&bytes).ok().filter(fits) else {
        return Ok(None);
    };
    if summary.database_bytes > 0 {
        let database = summary.database.insert(vec![0; summary.database_bytes]);
        for range in delta::fill_known_blocks(database, &summary.block_hashes, &replica.to_bytes())
        {
            read(length + range.start, &mut database[range])?;
        }
    }
    Ok(Some(summary))
}

impl HostedUnit {
    /// Returns the database in the log as it is stored, or `None` if the log cannot be read.
    pub fn stored_database(&self) -> Option<Database> {
        self.replay().map(|(_, database)| database)
    }

    fn replay(&self) -> Option<(Recovered<impl Storage + use<>>, Database)> {
        let mut replayed = Replayed::default();
        let log = qlog::open(self.blocks(), &mut replayed).ok()?;
        Some((log, replayed.into_database()?))
    }
}

impl Summary {
    fn of(unit: &HostedUnit, known: u64) -> Option<Self> {
        let _alone = lock(&REPLAY_LOCK);
        let (log, database) = unit.replay()?;
        let bytes = (database.digest() != known).then(|| database.to_bytes());
        Some(Self {
            outline: log.outline(),
            digest: database.digest(),
            database_bytes: bytes.as_ref().map_or(0, Vec::len),
            block_hashes: delta::block_hashes(bytes.as_deref().unwrap_or_default()),
            database: bytes,
        })
    }

    pub(super) fn open<S: Storage>(
        self,
        storage: S,
        replica: &Database,
    ) -> Option<(Recovered<S>, Replayed)> {
        let database = match &self.database {
            Some(bytes) => Database::from_bytes(bytes).ok()?,
            None => replica.is_sound().then(|| replica.clone())?,
        };
        let log = Recovered::from_outline(storage, &self.outline)?;
        let is_right = database.digest() == self.digest;
        let replayed = Replayed::from_remote_replay(&log, database);
        is_right.then_some((log, replayed))
    }
}

/// A SUMMARIZE or READ SUMMARY command, as received by the host.
pub(super) struct SummaryCommand {
    code: u8,
    reading: usize,
    argument: u64,
}

impl SummaryCommand {
    pub(super) fn from_request(request: &Request) -> Option<Self> {
        let Request::Command { cdb, .. } = request else {
            return None;
        };
        let ([code, version, reading, ..], argument) = cdb.split_first_chunk::<8>()?;
        let argument = u64::from_be_bytes(argument.try_into().ok()?);
        let is_known =
            matches!(*code, SUMMARIZE_OPCODE | READ_SUMMARY_OPCODE) && *version == VERSION;
        (is_known && *reading <= ReadPurpose::Claim as u8).then_some(Self {
            code: *code,
            reading: usize::from(*reading),
            argument,
        })
    }
}

/// The summaries that one connection has not finished reading.
#[derive(Default)]
pub(super) struct Summaries([Vec<u8>; 2]);

impl Summaries {
    pub(super) fn handle_command(
        &mut self,
        unit: &HostedUnit,
        question: &SummaryCommand,
    ) -> RequestResult {
        let kept = &mut self.0[question.reading];
        let range = if question.code == SUMMARIZE_OPCODE {
            *kept = summarize(unit, question.argument).unwrap_or_default();
            0..kept.len().min(FIRST_REPLY_BYTES)
        } else {
            decode_piece_range(question.argument)
        };
        let Some(data) = kept.get(range.clone()).filter(|data| !data.is_empty()) else {
            return RequestResult {
                status: Status::CHECK_CONDITION.0,
                sense: Sense::INVALID_FIELD_IN_CDB.fixed().to_vec(),
                ..RequestResult::default()
            };
        };
        let data = data.to_vec();
        if range.end == kept.len() {
            *kept = Vec::new();
        }
        RequestResult {
            data,
            ..RequestResult::default()
        }
    }
}

fn decode_piece_range(argument: u64) -> Range<usize> {
    let [offset, length] = [argument >> 32, argument & u64::from(u32::MAX)]
        .map(|number| usize::try_from(number).unwrap_or(usize::MAX));
    offset..offset.saturating_add(length.min(TRANSFER_BYTES_MAX))
}

/// Encodes the summary's length, the summary and the database. Runs on a new thread with normal
/// priority, because connection threads have a raised priority.
fn summarize(unit: &HostedUnit, known: u64) -> Option<Vec<u8>> {
    std::thread::scope(|threads| {
        let thread = std::thread::Builder::new().name("qctl-summary".into());
        let summary = thread.spawn_scoped(threads, || {
            let mut bytes = Vec::new();
            let summary = Summary::of(unit, known)?;
            super::wire::send(&mut bytes, &summary).ok()?;
            bytes.extend(summary.database.unwrap_or_default());
            Some(bytes)
        });
        summary.ok()?.join().ok()?
    })
}
