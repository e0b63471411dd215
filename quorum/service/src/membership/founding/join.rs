//! Joining a cluster with the token that one of its nodes has issued.

use super::{FoundingError, LocalNode, ensure_not_a_node};
use crate::base::initiators::{Initiators, WithInitiators};
use crate::membership::joining::{Admission, JoinRequest, RejoinRequest, Welcome, WithFormerKeys};
use crate::membership::leftovers;
use crate::membership::profile::replace_note;
use quorum_arbiter::host::node_files::Places;
use quorum_net::comms;
use quorum_net::invite::Token;
use quorum_net::invited_key::InvitedKey;
use quorum_net::log_keys::LogKeys;
use quorum_net::seat::Seat;
use quorum_net::version::WithBuild;
use quorum_resources::kinds::kernel_initiators;
use std::time::Duration;

/// Makes this machine a node of the cluster that issued the token. `disk` is this host's name for
/// the quorum disk, needed only if the inviting node uses a different name. When the service
/// starts, it fetches the database from the other nodes.
///
/// # Errors
/// When the machine is a node already, is not admitted within the time, or cannot write its files.
/// After [`FoundingError::NotExclusive`], the cluster lists the node until it is evicted.
pub fn join(
    places: &Places,
    token: &Token,
    node: &LocalNode,
    disk: Option<String>,
    within: Duration,
) -> Result<Seat, FoundingError> {
    ensure_not_a_node(places)?;
    let admission = request_admission(places, token, node, None, within)?;
    let wwid = admission.wwid.clone();
    let seat = node.seat(admission, disk);
    super::exclusion::require_for_joiner(places, node, &seat, &wwid)?;
    let written = seat.write(&places.state);
    written.map_err(FoundingError::from_state_io_error(places))?;
    Ok(seat)
}

/// Asks the cluster to admit this machine. The machine gets one new key for each token, and keeps
/// its old key until it is admitted. The admission also deletes what an earlier cluster has left,
/// and records the timing profile of a cluster that has changed it.
///
/// If the machine has a seat (membership record) that no longer works, pass that seat as `former`.
/// Only the cluster named in the seat will then admit the machine. If it still lists the machine,
/// and the token is not for a replacement, the machine keeps its key.
///
/// # Errors
/// When the key cannot be created, or the machine is not admitted within the time.
pub fn request_admission(
    places: &Places,
    token: &Token,
    node: &LocalNode,
    former: Option<&Seat>,
    within: Duration,
) -> Result<Admission, FoundingError> {
    let key = InvitedKey::open(&places.config, token)?;
    let request = RejoinRequest {
        request: JoinRequest {
            name: node.name.clone(),
            addresses: node.listen.clone(),
        },
        belongs_to: former.map(|seat| seat.cluster.clone()),
    };
    let initiators = Initiators {
        built_in: node.initiator.clone(),
        // The cluster's disks are not known yet, so all count.
        kernel: kernel_initiators(|_| true),
    };
    let request = WithInitiators {
        request,
        initiators,
    };
    let request = WithFormerKeys {
        request,
        former_keys: key.former_keys(),
    };
    let request = serde_json::to_vec(&WithBuild::own(request));
    let request = request.map_err(|why| FoundingError::Invalid(why.to_string()))?;
    let answer = comms::join(key.identity(), token, &request, within)?;
    let welcome: Welcome =
        serde_json::from_slice(&answer).map_err(|why| FoundingError::BadAnswer(why.to_string()))?;
    key.install(welcome.key.as_deref())?;
    if former.is_none() {
        let cleared = leftovers::clear(&places.state, &welcome.admission.cluster);
        cleared.map_err(FoundingError::from_state_io_error(places))?;
    }
    let written = replace_note(&places.state, welcome.profile_note.as_ref());
    written.map_err(FoundingError::from_state_io_error(places))?;
    let log_keys = LogKeys::load(&places.state);
    let stored = welcome
        .log_keys
        .iter()
        .try_for_each(|key| log_keys.store(key));
    stored.map_err(FoundingError::from_state_io_error(places))?;
    Ok(welcome.admission)
}
