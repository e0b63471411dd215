//! Options of founding and recovery that only `qctl` uses. They may change in any release.

pub use super::disk::new_log_bytes;
pub use crate::disks::driver::recognition::is_wwid;
pub use crate::membership::profile::profile_in_force;
pub use quorum_net::seat::profile_of;

use super::{Founding, FoundingError, LocalNode, LogOnDisk, Recovery};
use crate::disks::driver::recognition::check_log_name;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::internal::setup::OPEN_TIMEOUT;
use quorum_arbiter::lun::Lun;
use quorum_core::arbitration::{Mode, log_name_with_id};
use quorum_core::times::internal::Profile;
use quorum_core::views::Cluster;
use quorum_net::seat::Seat;
use scsi::disk::Disk;

/// Like [`Founding::new`], for any profile.
///
/// # Errors
/// See there.
pub fn found_with_profile(
    places: &Places,
    name: &str,
    mode: Mode,
    profile: Profile,
    node: LocalNode,
) -> Result<Founding, FoundingError> {
    Founding::with_profile(places, name, mode, profile, node)
}

/// Like [`Founding::finish`], for a caller that has already tested the disk's reservations.
///
/// # Errors
/// When the node's files cannot be written.
pub fn finish_on_tested_disk(founding: Founding, log: &LogOnDisk) -> Result<Seat, FoundingError> {
    founding.write_files(log)
}

/// Lets the new cluster use the disk `wwid` although it lacks APTPL.
///
/// # Errors
/// When the cluster's level is too low.
pub fn found_without_aptpl(founding: &mut Founding, wwid: String) -> Result<(), FoundingError> {
    founding.accept_no_aptpl(wwid)
}

/// Lets the recovered cluster use the disk `wwid` although it lacks APTPL.
///
/// # Errors
/// When the cluster's level is too low.
pub fn recover_without_aptpl(recovery: &mut Recovery, wwid: String) -> Result<(), FoundingError> {
    recovery.accept_no_aptpl(wwid)
}

/// Records in the new cluster that its disks may lack a barrier.
pub const fn found_without_barrier(founding: &mut Founding) {
    founding.accepts_no_barrier = true;
}

/// Records in the recovered cluster that its disks may lack a barrier.
pub fn recover_without_barrier(recovery: &mut Recovery) {
    recovery.accept_no_barrier();
}

/// Records that the recovery goes without `nodes`, so that this machine does not advise starting
/// them.
///
/// # Errors
/// When the state directory cannot be written.
pub fn record_excluded(recovery: &Recovery, nodes: &[String]) -> Result<(), FoundingError> {
    recovery.exclude(nodes)
}

/// Returns the cluster's settings in the replica that is being recovered.
#[must_use]
pub fn recovered_cluster(recovery: &Recovery) -> &Cluster {
    recovery.cluster()
}

/// Returns the name of another node of the replica whose service answers a handshake.
///
/// # Errors
/// When this node's key is unusable, or a socket cannot be created.
pub fn running_peer(recovery: &Recovery) -> std::io::Result<Option<String>> {
    recovery.running_peer()
}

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
