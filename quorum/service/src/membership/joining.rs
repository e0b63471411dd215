//! Handles join requests: what a new node sends, and what it gets in reply.

use crate::base::Context;
use crate::base::client::{Ask, not_found_error};
use crate::base::host::record_port_addresses;
use crate::membership::profile::StoredNote;
use quorum_api::admin::Problem;
use quorum_api::requests::{Invitation, Invite};
use quorum_arbiter::host::now;
use quorum_core::change::code;
use quorum_core::node::ProfileChanges;
use quorum_net::invite::Invitations;
use quorum_net::log_keys::LogKey;
use quorum_net::seat::Known;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;

/// What a new node sends in addition to its key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The node's name.
    pub name: String,
    /// The addresses on which the node listens for heartbeats.
    pub addresses: Vec<SocketAddr>,
}

/// The join request of a machine whose existing cluster membership no longer works.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RejoinRequest {
    /// The fields that every new node sends.
    #[serde(flatten)]
    pub request: JoinRequest,
    /// The id of the machine's cluster. Any other cluster refuses the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub belongs_to: Option<String>,
}

/// A request to join, with the fingerprints of the sender's other keys. Earlier versions send and
/// read none. They only prevent accidents, because an invited machine gets all rights anyway.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WithFormerKeys<T> {
    #[serde(flatten)]
    pub(crate) request: T,
    #[serde(default)]
    pub(crate) former_keys: Vec<String>,
}

/// The reply to an accepted join request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Admission {
    /// The cluster's id.
    pub cluster: String,
    /// The cluster's name.
    pub name: String,
    /// The new node's number.
    pub node: u8,
    /// The world-wide name of the quorum disk.
    pub wwid: String,
    /// The disk's name on the inviting node.
    pub disk: String,
    /// The byte range of the log on the disk.
    #[serde(default)]
    pub log_bytes: Option<(u64, u64)>,
    /// `pr` or `scsi2`.
    pub mode: String,
    /// The timing profile with which the cluster was created.
    pub profile: String,
    /// The other nodes.
    pub nodes: Vec<Known>,
}

/// An admission with the note that gives the joiner the cluster's present times.
#[derive(Serialize, Deserialize)]
pub(crate) struct Welcome {
    #[serde(flatten)]
    pub(crate) admission: Admission,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) profile_note: Option<StoredNote>,
    /// The fingerprint under which the cluster lists the joiner.
    #[serde(default)]
    pub(crate) key: Option<String>,
    /// The keys of the logs, without which the joiner could not replace the owner.
    #[serde(default)]
    pub(crate) log_keys: Vec<LogKey>,
}

/// Creates an invitation. The other nodes need not know about it.
pub(crate) fn invite(cx: &Context, invitations: &Invitations, ask: Ask, invite: Invite) {
    if let Some(node) = &invite.replaces
        && !cx.node.views().nodes.contains_key(node)
    {
        return ask.reply.fail(not_found_error("node", node));
    }
    let addresses = record_port_addresses(&cx.seat);
    let open_for = Duration::from_millis(invite.for_ms);
    let fingerprint = cx.identity.fingerprint();
    let token = invitations.invite(now(), open_for, addresses, fingerprint);
    match token {
        Ok(token) => {
            if let Some(node) = invite.replaces {
                invitations.set_node_to_replace(&token, node);
            }
            let token = token.to_string();
            ask.reply.answer(Invitation { token });
        }
        Err(why) => {
            let next = "qctl cluster invite --for 15m";
            ask.reply
                .fail(Problem::new(code::REFUSED, why.to_string(), next));
        }
    }
}

/// Returns the reply for a newly admitted node, or `None` if the local replica does not list it
/// yet.
pub(crate) fn admission(cx: &Context, name: &str) -> Option<Welcome> {
    let views = cx.node.views();
    let node = views.nodes.get(name)?.number;
    let others = views.nodes.values().filter(|one| one.number != node);
    let nodes = others.filter_map(|one| {
        let addresses = one.addresses.iter().filter_map(|text| text.parse().ok());
        Some(Known {
            number: one.number.0,
            fingerprint: one.fingerprint.clone()?,
            addresses: addresses.collect(),
        })
    });
    let admission = Admission {
        cluster: cx.seat.cluster.clone(),
        name: cx.seat.name.clone(),
        node: node.0,
        wwid: crate::disks::wwid_of(&cx.seat, &views.cluster),
        disk: cx.seat.disk.clone(),
        log_bytes: cx.seat.log_bytes,
        mode: cx.seat.mode.clone(),
        profile: cx.seat.profile.clone(),
        nodes: nodes.collect(),
    };
    let note = cx.node.profile_note_for_joiner();
    Some(Welcome {
        admission,
        key: views.nodes.get(name)?.fingerprint.clone(),
        log_keys: cx.log_keys.all(),
        profile_note: note.map(|note| StoredNote::new(&cx.seat, note)),
    })
}
