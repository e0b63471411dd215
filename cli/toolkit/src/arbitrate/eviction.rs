//! Fits `--evict-foreign` to the times of the nodes that it evicts.

use super::Args;
use crate::common::exit::{Exit, Failure};
use quorum_arbiter::disk::classify::find_log;
use quorum_arbiter::setup::OPEN_TIMEOUT;
use quorum_protocol::arbitration::{Config, KeyParts, Mode};
use scsi::disk::Disk;
use scsi::procedures::read_state;
use scsi::reservation::{Key, Verb};

/// Sets the eviction wait for the foreign keys that are on the disk now. Without such keys nothing
/// is evicted, because the times of a later arrival are unknown.
pub(super) fn plan(args: &Args, disk: &mut Disk, config: &mut Config) -> Result<(), Failure> {
    if !args.evict_foreign || config.mode == Mode::Spc2 {
        return Ok(());
    }
    let state = read_state(&mut disk.paths, OPEN_TIMEOUT).map_err(|answer| {
        Failure::from_answer(&Verb::ReadState, &answer, &disk.name).unwrap_or_else(|| {
            Failure::new(Exit::Transport, "cannot read the disk's keys", "try again")
        })
    })?;
    let tag = config.cluster;
    let is_ours = |key: Key| KeyParts::decode(key).is_some_and(|parts| parts.cluster == tag);
    let holder = state.reservation.and_then(|held| held.key);
    let keys = state.registrations.iter().map(|entry| entry.key);
    let foreign = Vec::from_iter(keys.filter(|key| !is_ours(*key)));
    let policy = &mut config.policy;
    policy.evict_foreign = !foreign.is_empty() && !holder.is_some_and(is_ours);
    if !policy.evict_foreign {
        return Ok(());
    }
    let log = find_log(disk, OPEN_TIMEOUT);
    for key in foreign {
        let wait = (args.holder_times).wait_for(key, Some(&args.cluster), log.as_ref())?;
        policy.eviction_wait = policy.eviction_wait.max(wait);
    }
    Ok(())
}
