//! The probe for persistent reservations, which refuse only writes.
//!
//! It is a WRITE of no blocks, or a flush on NVMe. Linux's target admits every command without
//! data, so an admission is confirmed by a COMPARE AND WRITE. That command's two halves are equal,
//! so it changes nothing even if the block matches.
//!
//! Neither command can pause a guest. QEMU completes a WRITE of no blocks itself, and passes the
//! status of COMPARE AND WRITE on without applying its error policy.

use super::{ADMISSIONS_MAX, Exclusion};
use crate::disk::block_commands::{BlockCommands, CommandError};
use quorum_protocol::arbitration::{KeyParts, NodeNumber};
use scsi::device::{Completion, Data};
use scsi::disk::{AccessMethod, Disk, Path};
use scsi::procedures::read_state;
use scsi::wire::cdb::{Access, BlockRange, Command};
use scsi::wire::sense::key;
use scsi::wire::status::Status;
use std::time::Duration;

/// A byte that fills neither a partition table nor a superblock.
const UNLIKELY_BYTE: u8 = 0xa5;

/// The disk has answered a probe with DATA PROTECT.
pub(crate) struct WriteProtected;

/// Why a probe was not admitted.
enum Obstacle {
    Command(CommandError),
    WriteProtected,
}

impl From<CommandError> for Obstacle {
    fn from(error: CommandError) -> Self {
        Self::Command(error)
    }
}

/// Probes every path of `node` to a disk that another node holds. One open path disproves the disk,
/// and a path that does not work is left out.
pub fn probe_writes(disk: &mut Disk, node: NodeNumber, timeout: Duration) -> Exclusion {
    let paths = disk.paths.chunks_mut(1);
    let protected = |WriteProtected| Exclusion::Unproven("it is write-protected".to_owned());
    let verdicts = paths.map(|path| probe_path(path, node, timeout).unwrap_or_else(protected));
    let weightiest = verdicts.max_by_key(|verdict| match verdict {
        Exclusion::Unproven(_) => 0,
        Exclusion::Proven => 1,
        Exclusion::Disproven => 2,
    });
    weightiest.unwrap_or_else(|| Exclusion::Unproven("the disk has no path".to_owned()))
}

/// Like [`probe_writes`], for the one path in `path`.
pub(crate) fn probe_path(
    path: &mut [Path],
    node: NodeNumber,
    timeout: Duration,
) -> Result<Exclusion, WriteProtected> {
    for _ in 0..ADMISSIONS_MAX {
        return match expect_admission(path, node, timeout) {
            Ok(()) => continue,
            Err(Obstacle::Command(CommandError::Conflict)) => Ok(Exclusion::Proven),
            Err(Obstacle::Command(CommandError::Failed(why))) => Ok(Exclusion::Unproven(why)),
            Err(Obstacle::WriteProtected) => Err(WriteProtected),
        };
    }
    Ok(Exclusion::Disproven)
}

/// Succeeds if the path can write although nothing entitles it to.
fn expect_admission(
    path: &mut [Path],
    node: NodeNumber,
    timeout: Duration,
) -> Result<(), Obstacle> {
    let inconclusive = |why: &str| Obstacle::from(CommandError::Failed(why.to_owned()));
    let state = |path: &mut [Path]| {
        read_state(path, timeout)
            .map_err(|why| inconclusive(&format!("its reservation cannot be read: {why}")))
    };
    let before = state(path)?;
    // Without a reservation there is nothing to probe. A gateway with its own state looks like this.
    let is_admitted = before.reservation.is_none() || send_probes(path, timeout)?;
    let mut keys = before
        .registrations
        .iter()
        .filter_map(|entry| KeyParts::attribute(entry.key));
    if keys.any(|key| key.node == node) || state(path)? != before {
        return Err(inconclusive("nodes are registered to contend for it"));
    }
    if !is_admitted {
        return Err(inconclusive(
            "it does not refuse commands without data, and lacks COMPARE AND WRITE",
        ));
    }
    Ok(())
}

/// Returns whether the disk executed a write command that carried data.
fn send_probes(path: &mut [Path], timeout: Duration) -> Result<bool, Obstacle> {
    let (range, access) = (BlockRange::new(0, 0), Access::default());
    let without_data = if path[0].way == AccessMethod::Nvme {
        Command::SynchronizeCache {
            range,
            immediate: false,
        }
    } else {
        Command::Write { range, access }
    };
    let mut commands = BlockCommands::new(path, timeout);
    check_writable(&commands.send(&without_data, Data::None)?)?;
    let halves = vec![UNLIKELY_BYTE; 2 * commands.geometry()?.block_bytes as usize];
    let done = commands.send(
        &Command::CompareAndWrite {
            lba: 0,
            blocks: 1,
            access,
        },
        Data::Out(&halves),
    )?;
    check_writable(&done)?;
    Ok(done.status == Status::GOOD || done.sense.is_some_and(|sense| sense.key == key::MISCOMPARE))
}

fn check_writable(done: &Completion) -> Result<(), Obstacle> {
    if done.sense.is_some_and(|it| it.key == key::DATA_PROTECT) {
        return Err(Obstacle::WriteProtected);
    }
    Ok(())
}
