//! A new node joins: what it says, and what it is told.

use super::looks::no_such;
use super::people::{Waiting, Whom};
use super::{Service, clock};
use crate::host::now;
use crate::service::admin::{Ask, Problem};
use crate::service::comms::Guest;
use crate::service::requests::{Invitation, Invite};
use quorum_core::Instant;
use quorum_core::change::{Verb, code};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;

/// What a new node says, beside its key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// Its name.
    pub name: String,
    /// Where it listens for heartbeats.
    pub addresses: Vec<SocketAddr>,
}

/// The same from a machine that has a place in a cluster, which does not work any more.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RejoinRequest {
    /// What every new node says.
    #[serde(flatten)]
    pub request: JoinRequest,
    /// The id of its cluster: no other one takes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub belongs_to: Option<String>,
}

/// How the refusal begins then.
pub const OTHER_CLUSTER: &str = "this machine belongs to another cluster";

/// What a new node is told.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Admission {
    /// The cluster's id.
    pub cluster: String,
    /// Its name.
    pub name: String,
    /// The new node's number.
    pub node: u8,
    /// The world-wide name of the quorum disk.
    pub wwid: String,
    /// How the node that was asked names the disk.
    pub disk: String,
    /// The bytes of the disk that the log has.
    #[serde(default)]
    pub log_bytes: Option<(u64, u64)>,
    /// `pr` or `scsi2`.
    pub mode: String,
    /// The set of times.
    pub profile: String,
    /// The other nodes.
    pub nodes: Vec<Known>,
}

/// Another node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Known {
    /// Its number.
    pub number: u8,
    /// What it is known by.
    pub fingerprint: String,
    /// Where it is reached.
    pub addresses: Vec<SocketAddr>,
}

/// The last lease of a node that was evicted is over by then.
const EVICTED_MAX: Duration = Duration::from_secs(20);

/// A new node whose name belongs still to one that was evicted a moment ago: mostly to itself.
#[derive(Debug)]
pub(super) struct Early {
    guest: Guest,
    request: JoinRequest,
    until: Instant,
}

impl Service {
    /// Makes an invitation. The others need not know of it.
    pub(super) fn invite(&mut self, ask: Ask, invite: Invite) {
        if let Some(node) = &invite.replaces
            && !self.node.views().nodes.contains_key(node)
        {
            return ask.reply.fail(no_such("node", node));
        }
        let addresses = super::network::records_addresses(&self.seat);
        let open_for = Duration::from_millis(invite.for_ms);
        let fingerprint = self.identity.fingerprint();
        let token = self
            .net
            .invitations
            .invite(now(), open_for, addresses, fingerprint);
        match token {
            Ok(token) => {
                if let Some(node) = invite.replaces {
                    self.net.invitations.replaces(&token, node);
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

    /// A new node has shown a good invitation.
    pub(super) fn welcome(&mut self, guest: Guest) {
        let guest = self.unless_too_old(guest);
        let Some(guest) = guest.and_then(|guest| self.unless_witness(guest)) else {
            return;
        };
        let RejoinRequest {
            request,
            belongs_to,
        } = match serde_json::from_slice(guest.request()) {
            Ok(request) => request,
            Err(why) => return guest.refuse(&format!("the request is not understood: {why}")),
        };
        if belongs_to.is_some_and(|cluster| cluster != self.seat.cluster) {
            let cluster = &self.seat.name;
            return guest.refuse(&format!(
                "{OTHER_CLUSTER} than {cluster}, and hears none of its nodes"
            ));
        }
        let until = now() + EVICTED_MAX;
        self.people.early.push(Early {
            guest,
            request,
            until,
        });
        self.admit();
    }

    /// Asks the owner for new nodes, as soon as their names are free.
    pub(super) fn admit(&mut self) {
        let nodes = &self.node.views().nodes;
        let is_evicted = |name: &String| nodes.get(name).is_some_and(|node| node.evicted);
        let may_come = |one: &mut Early| {
            let replaces = self.net.invitations.replaced_by(one.guest.fingerprint());
            replaces.is_some() || !is_evicted(&one.request.name) || now() >= one.until
        };
        let early = &mut self.people.early;
        for Early { guest, request, .. } in early.extract_if(.., may_come).collect::<Vec<_>>() {
            self.ask_to_admit(guest, request);
        }
    }

    /// It becomes a node by a change like any other.
    fn ask_to_admit(&mut self, guest: Guest, request: JoinRequest) {
        let replaced = self.net.invitations.replaced_by(guest.fingerprint());
        let verb = Verb::AdmitNode {
            node: request.name.clone(),
            fingerprint: guest.fingerprint().to_string(),
            addresses: request.addresses.iter().map(ToString::to_string).collect(),
            replaces: replaced.as_ref() == Some(&request.name),
        };
        let who = format!("{}@{}", request.name, guest.address().ip());
        let reason = "invited".to_owned();
        let waiting = Waiting::new(Whom::Guest(Box::new(guest), request.name), None, true);
        let ticket = self.people.take(waiting);
        let request = self.request(verb, who, reason, true, None);
        self.node.ask(clock(), ticket, request);
    }

    /// What a node that was just admitted has to know; none when this node's copy does not have it yet.
    pub(super) fn admission(&self, name: &str) -> Option<Admission> {
        let views = self.node.views();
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
        Some(Admission {
            cluster: self.seat.cluster.clone(),
            name: self.seat.name.clone(),
            node: node.0,
            wwid: super::disks::wwid_of(&self.seat, &views.cluster),
            disk: self.seat.disk.clone(),
            log_bytes: self.seat.log_bytes,
            mode: self.seat.mode.clone(),
            profile: self.seat.profile.clone(),
            nodes: nodes.collect(),
        })
    }
}
