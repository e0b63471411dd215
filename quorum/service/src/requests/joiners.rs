//! Turns the request of a joining machine into a change.

use crate::base::initiators::{Initiators, WithInitiators};
use crate::base::{Context, clock, node_faults};
use crate::disks::hosting::Hosting;
use crate::membership::joining::{JoinRequest, RejoinRequest, WithFormerKeys};
use crate::membership::versions;
use crate::requests::pending::{PendingChange, PendingRequests};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::{ADMISSION_REASON, Verb};
use quorum_core::database::{Refusal, RefusalKind};
use quorum_net::comms::InvitedJoiner;
use quorum_net::invite::Invitations;
use std::time::Duration;

/// Time within which the last lease of an evicted node expires.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(20);

/// A joiner that waits for its name to become free. The name still belongs to a node that was just
/// evicted, usually the same machine.
#[derive(Debug)]
pub(crate) struct WaitingJoiner {
    joiner: InvitedJoiner,
    request: JoinRequest,
    /// The fingerprints of the machine's other keys.
    former_keys: Vec<String>,
    /// Whether the machine still has its membership record, and so may run groups or host a disk.
    is_seated: bool,
    pub(super) until: Instant,
}

/// Handles a joiner that has presented a valid invitation.
pub(crate) fn on_join_request(
    cx: &mut Context,
    pending: &mut PendingRequests,
    invitations: &Invitations,
    hosting: &mut Hosting,
    joiner: InvitedJoiner,
) {
    let Some(joiner) = versions::refuse_if_too_old(cx, joiner) else {
        return;
    };
    if quorum_core::verdict::profile_change(&cx.node, now()).is_some() {
        let text =
            "the cluster's timing profile is changing; join when qctl status no longer shows that";
        return joiner.refuse(Refusal::of_kind(RefusalKind::ProfileChanging, text));
    }
    let Some(joiner) = hosting.intercept_witness(cx, invitations, joiner) else {
        return;
    };
    let WithFormerKeys {
        request:
            WithInitiators {
                request:
                    RejoinRequest {
                        request,
                        belongs_to,
                    },
                initiators,
            },
        former_keys,
    } = match serde_json::from_slice(joiner.request()) {
        Ok(request) => request,
        Err(why) => return joiner.refuse(format!("invalid request: {why}")),
    };
    let is_seated = belongs_to.is_some();
    if belongs_to.is_some_and(|cluster| cluster != cx.seat.cluster) {
        let cluster = &cx.seat.name;
        let text = format!(
            "this machine belongs to another cluster (not {cluster}), and cannot reach any of its \
             nodes"
        );
        return joiner.refuse(Refusal::of_kind(RefusalKind::OtherCluster, text));
    }
    if let Some(why) = shared_initiator(cx, &joiner, &former_keys, &request.name, &initiators) {
        return joiner.refuse(why);
    }
    let until = now() + EVICTION_TIMEOUT;
    pending.joiners.push(WaitingJoiner {
        joiner,
        request,
        former_keys,
        is_seated,
        until,
    });
    admit_waiting_joiners(cx, pending, invitations);
}

/// Returns the refusal of a joiner that would share a nexus with a node. It may keep the initiators
/// of the node that it was or replaces.
fn shared_initiator(
    cx: &Context,
    joiner: &InvitedJoiner,
    former_keys: &[String],
    name: &str,
    initiators: &Initiators,
) -> Option<String> {
    let presented = joiner.fingerprint().to_string();
    let is_own = |key: &String| *key == presented || former_keys.contains(key);
    let (node, initiator) = node_faults::sharers_of(cx, initiators)
        .find(|(node, _)| node.name != name && !node.fingerprint.as_ref().is_some_and(is_own))?;
    Some(format!(
        "{} already uses the initiator {initiator}, so a disk could not tell the two machines \
         apart; give this one its own initiator name or NVMe host ID",
        node.name
    ))
}

/// Asks the cluster's owner to admit each machine that is waiting to join, as soon as the requested
/// node name is free.
pub(crate) fn admit_waiting_joiners(
    cx: &mut Context,
    pending: &mut PendingRequests,
    invitations: &Invitations,
) {
    let nodes = &cx.node.views().nodes;
    let is_evicted = |name: &String| nodes.get(name).is_some_and(|node| node.evicted);
    let is_ready = |one: &mut WaitingJoiner| {
        let replaces = invitations.replaced_by(one.joiner.fingerprint());
        replaces.is_some() || !is_evicted(&one.request.name) || now() >= one.until
    };
    let early = &mut pending.joiners;
    for waiting in early.extract_if(.., is_ready).collect::<Vec<_>>() {
        submit_admission(cx, pending, invitations, waiting);
    }
}

/// Returns the change that admits a joiner. It brings in the key that the joiner has presented,
/// unless a listed node returns that must keep its old one.
fn admission_verb(cx: &Context, invitations: &Invitations, waiting: &WaitingJoiner) -> Verb {
    let (views, key) = (cx.node.views(), waiting.joiner.fingerprint());
    let node = waiting.request.name.clone();
    let addresses = waiting
        .request
        .addresses
        .iter()
        .map(ToString::to_string)
        .collect();
    let replaces = invitations.replaced_by(key).as_ref() == Some(&node);
    let others = views.nodes.values();
    let mut other_keys = others
        .filter(|other| other.name != node && !other.evicted)
        .filter_map(|other| other.fingerprint.as_ref());
    if let Some(shared) = other_keys.find(|key| waiting.former_keys.contains(key)) {
        // The owner refuses this key. A new one would pass, and leave the other node's key valid.
        return Verb::AdmitNode {
            node,
            fingerprint: shared.clone(),
            addresses,
            replaces,
        };
    }
    let listed = views
        .nodes
        .get(&node)
        .and_then(|old| old.fingerprint.clone());
    let former = listed.filter(|listed| !replaces && waiting.former_keys.contains(listed));
    let fingerprint = match former {
        Some(former) if !waiting.is_seated => {
            let fingerprint = key.to_string();
            return Verb::RenewKey {
                node,
                former,
                fingerprint,
                addresses,
            };
        }
        Some(former) => {
            if let Ok(kept) = former.parse() {
                invitations.note_kept_key(now(), key, kept);
            }
            former
        }
        None => key.to_string(),
    };
    Verb::AdmitNode {
        node,
        fingerprint,
        addresses,
        replaces,
    }
}

/// Submits a joiner's admission, which is an ordinary change.
fn submit_admission(
    cx: &mut Context,
    pending: &mut PendingRequests,
    invitations: &Invitations,
    waiting: WaitingJoiner,
) {
    let verb = admission_verb(cx, invitations, &waiting);
    let WaitingJoiner {
        joiner, request, ..
    } = waiting;
    let who = format!("{}@{}", request.name, joiner.address().ip());
    let reason = ADMISSION_REASON.to_owned();
    let waiting = PendingChange::for_joiner(joiner, request.name);
    let ticket = pending.insert(cx, waiting);
    let request = cx.new_request(verb, who, reason, true, None);
    cx.node.ask(clock(), ticket, request);
}
