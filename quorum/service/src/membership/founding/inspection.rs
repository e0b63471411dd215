//! Identifies what a machine already has: a key, or the log of its cluster.

use crate::disks::driver::recognition::check_log_name;
use quorum_arbiter::lun::Lun;
use quorum_arbiter::setup::OPEN_TIMEOUT;
use quorum_core::arbitration::log_name_with_id;
use quorum_net::seat::Seat;
use scsi::disk::Disk;

/// Returns the fingerprint of the key in the directory `config`, if it has a usable one.
#[must_use]
pub fn present_key(config: &std::path::Path) -> Option<String> {
    let identity = quorum_net::identity::Identity::open(config).ok()??;
    Some(identity.fingerprint().to_string())
}

/// Checks that the disk holds the log of the cluster in `seat`.
///
/// # Errors
/// Returns why it does not, or why that is unknown.
pub fn check_cluster_log(mut disk: Disk, seat: &Seat) -> Result<(), String> {
    let (id, mode) = (seat.id().zip(seat.mode())).ok_or("the membership record is invalid")?;
    let lun = Lun::on_disk(&mut disk, OPEN_TIMEOUT).and_then(|whole| match seat.log_bytes {
        Some((from, end)) => whole.part(from..end),
        None => Ok(whole),
    });
    let lun = lun.map_err(|why| format!("{}: {why}", disk.name))?;
    let log_name = log_name_with_id(&seat.name, u128::from_be_bytes(id.0));
    check_log_name(&disk.name, &lun, &log_name, mode)
}
