//! The protocol between a node and a disk's host. Each request is followed by its reply. Both are
//! encoded as length-prefixed CBOR.

use minicbor::{Decode, Encode};
use quorum_core::ids::ClusterId;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

/// The protocol and its version, as TLS negotiates it.
pub(super) const PROTOCOL: &[u8] = b"qctl-disk/1";

/// Maximum data size of one command. It matches the log's largest write, and bounds a witness's
/// memory.
pub(super) const TRANSFER_BYTES_MAX: usize = 256 << 10;

const FRAME_BYTES_MAX: usize = TRANSFER_BYTES_MAX + 2048;

#[derive(Debug, Encode, Decode)]
pub(super) enum Request {
    /// The first request of a connection. Since version 0.1.6, the reply's data is the connection's
    /// number.
    #[n(0)]
    Hello {
        #[n(0)]
        cluster: ClusterId,
        /// The highest change count that this node has received from the disk.
        #[n(1)]
        seen: u64,
        /// Always set, because a host of version 0.1.6 uses [`RequestResult::omitted`] only then.
        #[n(2)]
        takes_sparse: Option<bool>,
    },
    #[n(1)]
    Command {
        #[cbor(n(0), with = "minicbor::bytes")]
        cdb: Vec<u8>,
        #[cbor(n(1), with = "minicbor::bytes")]
        data: Vec<u8>,
    },
    /// A reset of the logical unit.
    #[n(2)]
    Reset,
    #[n(3)]
    ClearTaskSet,
    /// The list of cluster nodes (the roster), as JSON. The reply carries the host's version and
    /// shows that the disk works.
    #[n(4)]
    Roster(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// Ends this node's connection with the given number, so that it begins no further request. The
    /// reply's data is the number of requests that it has begun, or empty if that is unknown.
    #[n(5)]
    Retire(#[n(0)] u64),
}

#[derive(Debug, Encode, Decode)]
pub(super) enum Reply {
    #[n(0)]
    Done(#[n(0)] RequestResult),
    /// The host did not execute the request, because the request may have been sent before a
    /// barrier.
    #[n(1)]
    Overtaken,
    /// Not executed, for the given reason.
    #[n(2)]
    Refused(#[n(0)] String),
    /// The disk's backing file has failed. The outcome of the request is unknown.
    #[n(3)]
    Failed(#[n(0)] String),
}

/// The result of an executed request. The default is GOOD without data.
#[derive(Debug, Default, Encode, Decode)]
pub(super) struct RequestResult {
    /// The disk's last flushed change count.
    #[n(0)]
    pub(super) count: u64,
    #[n(1)]
    pub(super) status: u8,
    #[cbor(n(2), with = "minicbor::bytes")]
    pub(super) sense: Vec<u8>,
    #[cbor(n(3), with = "minicbor::bytes")]
    pub(super) data: Vec<u8>,
    /// For each piece of the data, whether the host omitted the piece because it contains only
    /// zeros.
    #[n(4)]
    pub(super) omitted: Option<Vec<bool>>,
}

impl RequestResult {
    const PIECE_BYTES: usize = 256;

    /// Omits all-zero pieces from the data. A takeover reads the superblocks many times, and they
    /// are mostly zeros.
    pub(super) fn omit_zeros(&mut self) {
        let is_zero = |piece: &[u8]| piece == [0; Self::PIECE_BYTES];
        let pieces = self.data.chunks(Self::PIECE_BYTES);
        if pieces.clone().any(is_zero) {
            self.omitted = Some(pieces.clone().map(is_zero).collect());
            let kept: Vec<&[u8]> = pieces.filter(|piece| !is_zero(piece)).collect();
            self.data = kept.concat();
        }
    }

    pub(super) fn restore_zeros(&mut self) -> io::Result<()> {
        let Some(omitted) = self.omitted.take() else {
            return Ok(());
        };
        if omitted.len() > FRAME_BYTES_MAX / Self::PIECE_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let sent = std::mem::take(&mut self.data);
        let mut sent = sent.chunks(Self::PIECE_BYTES);
        for is_zero in omitted {
            let zeros = is_zero.then_some([0; Self::PIECE_BYTES].as_slice());
            let piece = zeros.or_else(|| sent.next());
            self.data
                .extend_from_slice(piece.ok_or(io::ErrorKind::InvalidData)?);
        }
        Ok(())
    }
}

pub(super) fn send(to: &mut impl Write, message: &impl Encode<()>) -> io::Result<()> {
    let mut frame = vec![0; 4];
    minicbor::encode(message, &mut frame).map_err(|why| io::Error::other(why.to_string()))?;
    let length = u32::try_from(frame.len() - 4).map_err(io::Error::other)?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    to.write_all(&frame)?;
    to.flush()
}

pub(super) fn receive<T: for<'a> Decode<'a, ()>>(from: &mut impl Read) -> io::Result<T> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::other("the message is too long"));
    }
    let mut frame = vec![0; length];
    from.read_exact(&mut frame)?;
    minicbor::decode(&frame).map_err(|why| io::Error::other(why.to_string()))
}

/// A connection with a single deadline for all reads and writes. A peer cannot extend the timeout
/// by transferring a few bytes at a time.
#[derive(Debug)]
pub(super) struct DeadlineStream {
    pub(super) stream: TcpStream,
    pub(super) until: Option<Instant>,
}

impl DeadlineStream {
    fn time_left(&self) -> io::Result<Option<std::time::Duration>> {
        let now = Instant::now();
        match self.until {
            Some(until) if until <= now => Err(io::ErrorKind::TimedOut.into()),
            until => Ok(until.map(|until| until - now)),
        }
    }
}

/// A blocking socket reports its timeout as `WouldBlock`, which TLS would retry.
fn would_block_to_timeout(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::WouldBlock {
        return io::ErrorKind::TimedOut.into();
    }
    error
}

impl Read for DeadlineStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(self.time_left()?)?;
        self.stream.read(buffer).map_err(would_block_to_timeout)
    }
}

impl Write for DeadlineStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[io::IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.stream.set_write_timeout(self.time_left()?)?;
        self.stream
            .write_vectored(parts)
            .map_err(would_block_to_timeout)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
