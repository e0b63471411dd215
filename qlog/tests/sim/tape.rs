//! A disk that records its operations and injects scripted faults. Used for scripted scenarios and
//! to enumerate the crashes of a workload.

use qlog::Storage;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// One write or flush.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Op {
    Write { offset: usize, bytes: Vec<u8> },
    Flush,
}

/// The outcome that the script chooses for an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScriptedOutcome {
    /// Performs the operation.
    Do,
    /// Reports success without performing the operation.
    Lose,
    /// Reports failure and writes nothing.
    Fail,
}

type Script = Box<dyn FnMut(&Op) -> ScriptedOutcome + Send>;

pub(crate) struct ScriptedDisk {
    block: u32,
    core: Mutex<ScriptedDiskState>,
    script: Mutex<Option<Script>>,
}

struct ScriptedDiskState {
    image: Vec<u8>,
    /// The flushed contents.
    durable: Vec<u8>,
    /// Unflushed writes, in order.
    pending: Vec<(usize, Vec<u8>)>,
    /// Blocks that cannot be read.
    unreadable: BTreeSet<usize>,
    ops: Vec<Op>,
}

impl std::fmt::Debug for ScriptedDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("tape")
    }
}

impl ScriptedDisk {
    pub(crate) fn new(image: Vec<u8>, block: u32) -> Arc<Self> {
        let core = ScriptedDiskState {
            durable: image.clone(),
            pending: Vec::new(),
            image,
            unreadable: BTreeSet::new(),
            ops: Vec::new(),
        };
        Arc::new(Self {
            block,
            core: Mutex::new(core),
            script: Mutex::new(None),
        })
    }

    fn lock(&self) -> MutexGuard<'_, ScriptedDiskState> {
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the disk's contents.
    pub(crate) fn image(&self) -> Vec<u8> {
        self.lock().image.clone()
    }

    /// Returns the contents that would survive a power cut now, and the writes that may or may not
    /// survive it.
    pub(crate) fn power_cut_state(&self) -> (Vec<u8>, Vec<(usize, Vec<u8>)>) {
        let core = self.lock();
        (core.durable.clone(), core.pending.clone())
    }

    /// Installs the script that decides each operation's outcome. The script runs with no lock
    /// held, so it may use the disk. Operations that it issues do not invoke it again.
    pub(crate) fn set_script(&self, script: impl FnMut(&Op) -> ScriptedOutcome + Send + 'static) {
        *self.script.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(script));
    }

    pub(crate) fn clear_script(&self) {
        *self.script.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the offset and data of each write after the first `ops` operations.
    pub(crate) fn writes_since(&self, ops: usize) -> Vec<(usize, Vec<u8>)> {
        let core = self.lock();
        let writes = core.ops[ops..].iter().filter_map(|op| match op {
            Op::Write { offset, bytes } => Some((*offset, bytes.clone())),
            Op::Flush => None,
        });
        writes.collect()
    }

    /// Returns the number of operations so far.
    pub(crate) fn op_count(&self) -> usize {
        self.lock().ops.len()
    }

    /// Writes bytes directly, without recording the write or consulting the script.
    pub(crate) fn write_unrecorded(&self, offset: usize, bytes: &[u8]) {
        let mut core = self.lock();
        core.image[offset..][..bytes.len()].copy_from_slice(bytes);
        core.durable[offset..][..bytes.len()].copy_from_slice(bytes);
    }

    /// Corrupts more than one bit of each sector in the range.
    pub(crate) fn garble(&self, range: Range<usize>) {
        for (index, byte) in self.lock().image[range].iter_mut().enumerate() {
            *byte ^= 0x5a ^ index.to_le_bytes()[0];
        }
    }

    /// Flips one bit.
    pub(crate) fn flip(&self, offset: usize, bit: u8) {
        self.lock().image[offset] ^= 1 << bit;
    }

    /// Makes the blocks in this byte range unreadable.
    pub(crate) fn make_unreadable(&self, range: Range<usize>) {
        let block = self.block as usize;
        let blocks = range.start / block..range.end.div_ceil(block);
        self.lock().unreadable.extend(blocks);
    }

    fn decide(&self, op: &Op) -> ScriptedOutcome {
        let slot = || self.script.lock().unwrap_or_else(PoisonError::into_inner);
        let taken = slot().take();
        self.lock().ops.push(op.clone());
        let Some(mut script) = taken else {
            return ScriptedOutcome::Do;
        };
        let act = script(op);
        slot().get_or_insert(script);
        act
    }
}

pub(super) fn checked_range(len: usize, offset: u64, count: usize) -> io::Result<Range<usize>> {
    let start = usize::try_from(offset).unwrap_or(usize::MAX);
    match start.checked_add(count) {
        Some(end) if end <= len => Ok(start..end),
        _ => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

impl Storage for ScriptedDisk {
    fn region_bytes(&self) -> u64 {
        self.lock().image.len() as u64
    }

    fn block_bytes(&self) -> u32 {
        self.block
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let core = self.lock();
        let range = checked_range(core.image.len(), offset, buffer.len())?;
        let block = self.block as usize;
        let blocks = range.start / block..range.end.div_ceil(block);
        if core.unreadable.range(blocks).next().is_some() {
            return Err(io::Error::other("medium error"));
        }
        buffer.copy_from_slice(&core.image[range]);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let range = checked_range(self.lock().image.len(), offset, bytes.len())?;
        let op = Op::Write {
            offset: range.start,
            bytes: bytes.to_vec(),
        };
        match self.decide(&op) {
            ScriptedOutcome::Do => {
                let mut core = self.lock();
                core.pending.push((range.start, bytes.to_vec()));
                core.image[range].copy_from_slice(bytes);
                Ok(())
            }
            ScriptedOutcome::Lose => Ok(()),
            ScriptedOutcome::Fail => Err(io::Error::other("EIO")),
        }
    }

    fn flush(&self) -> io::Result<()> {
        match self.decide(&Op::Flush) {
            ScriptedOutcome::Do => {
                let mut core = self.lock();
                for (offset, bytes) in std::mem::take(&mut core.pending) {
                    core.durable[offset..][..bytes.len()].copy_from_slice(&bytes);
                }
                Ok(())
            }
            ScriptedOutcome::Lose => Ok(()),
            ScriptedOutcome::Fail => Err(io::Error::other("EIO")),
        }
    }
}
