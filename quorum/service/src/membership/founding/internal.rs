//! Options of founding and recovery that only `qctl` uses. They may change in any release.

pub use super::disk::new_log_bytes;
pub use crate::membership::profile::profile_in_force;
pub use quorum_net::seat::profile_of;

use super::{Founding, FoundingError, LocalNode, LogOnDisk, Recovery};
use quorum_arbiter::host::node_files::Places;
use quorum_core::arbitration::Mode;
use quorum_core::times::internal::Profile;
use quorum_core::views::Cluster;
use quorum_net::seat::Seat;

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
