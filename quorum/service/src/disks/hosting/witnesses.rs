//! Inviting and admitting a witness. A witness is admitted once the database has its disk's name.

use super::hosts::{Hosts, WITNESSES_KEY};
use crate::base::Context;
use crate::base::client::Ask;
use crate::base::host::record_port_addresses;
use crate::base::schedule::Wait;
use crate::disks::hosting::{Hosting, submit_hosting_change};
use quorum_api::admin::Problem;
use quorum_api::requests::{Invitation, InviteWitness};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::{Verb, code};
use quorum_core::database::{Refusal, RefusalKind};
use quorum_core::views::check_name;
use quorum_core::{Step, advice};
use quorum_net::comms::InvitedJoiner;
use quorum_net::hosted::Roster;
use quorum_net::hosted::{DiskName, HostKind};
use quorum_net::identity::Fingerprint;
use quorum_net::invite::Invitations;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;

/// A set has five disks at most.
const WITNESSES_MAX: usize = 5;

/// Timeout for the owner to record a witness.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(50);

/// A joining witness that is waiting for the database to record it.
pub(super) struct PendingWitness {
    joiner: InvitedJoiner,
    disk: DiskName,
    until: Instant,
}

/// The join request of a witness. It has no `name` field, so that no version mistakes it for a
/// node's request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WitnessRequest {
    pub(crate) witness: String,
    pub(crate) addresses: Vec<SocketAddr>,
    /// The cluster of which the machine is already a witness, if any.
    pub(crate) belongs_to: Option<String>,
    /// The cluster of which the machine is a node, if any.
    pub(crate) node_of: Option<String>,
    /// The fingerprints of the machine's other keys.
    #[serde(default)]
    pub(crate) former_keys: Vec<String>,
}

/// The reply to a witness's join request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WitnessAdmission {
    pub(crate) cluster: String,
    pub(crate) id: String,
    pub(crate) profile: String,
    pub(crate) roster: Roster,
    /// The fingerprint under which the cluster lists the witness.
    #[serde(default)]
    pub(crate) key: Option<String>,
}

impl Hosting {
    pub(crate) fn invite_witness(
        &self,
        cx: &Context,
        invitations: &Invitations,
        ask: Ask,
        invite: &InviteWitness,
    ) {
        let cluster = &cx.node.views().cluster;
        if cluster.mode.as_deref() == Some("scsi2") {
            let what = "SCSI-2 mode supports only one quorum disk, so a witness would have no vote";
            let next = advice!(
                "{}   (to rebuild the cluster without a shared disk)",
                Step::export_config()
            );
            return ask.reply.fail(Problem::new(code::REFUSED, what, next));
        }
        let addresses = record_port_addresses(&cx.seat);
        let open_for = Duration::from_millis(invite.for_ms);
        match invitations.invite(now(), open_for, addresses, cx.identity.fingerprint()) {
            Ok(token) => {
                invitations.reserve_for_witness(&token);
                let token = token.to_string();
                ask.reply.answer(Invitation { token });
            }
            Err(why) => {
                let next = "qctl cluster invite --witness --for 15m";
                let problem = Problem::new(code::REFUSED, why.to_string(), next);
                ask.reply.fail(problem);
            }
        }
    }

    /// Handles a machine that joins as a witness. Rejects any machine whose invitation does not
    /// match its role (node or witness). A joining node is returned to the caller.
    pub(crate) fn intercept_witness(
        &mut self,
        cx: &mut Context,
        invitations: &Invitations,
        joiner: InvitedJoiner,
    ) -> Option<InvitedJoiner> {
        let request = serde_json::from_slice::<WitnessRequest>(joiner.request()).ok();
        let key = joiner.fingerprint();
        let is_invited = invitations.allows(now(), key, request.is_some());
        match (request, is_invited) {
            (None, true) => return Some(joiner),
            (None, false) => joiner.refuse("this invitation is for a witness: qctl witness join"),
            (Some(_), false) => joiner.refuse(
                "this invitation is for a node; to invite a witness, run: qctl cluster invite --witness",
            ),
            (Some(request), true) => {
                let key = self.listed_key(cx, &request).unwrap_or(key);
                let disk = DiskName::new(HostKind::Witness, &request.witness, &request.addresses, key);
                match self.witness_refusal(cx, &request, &disk) {
                    Some(why) => joiner.refuse(why),
                    None => self.record_witness(cx, joiner, disk),
                }
            }
        }
        None
    }

    /// Returns the key of a joiner that is still a witness. It keeps that key, which identifies its
    /// disk.
    fn listed_key(&self, cx: &Context, request: &WitnessRequest) -> Option<Fingerprint> {
        let hosts = self.hosts(cx);
        let mut keys = hosts.all.iter().map(|host| host.disk.fingerprint);
        keys.find(|key| request.former_keys.contains(&key.to_string()))
    }

    /// Notifies the witnesses that the cluster has been destroyed. Blocks for up to two seconds for
    /// each that does not respond.
    pub(crate) fn release_witnesses(&self, cx: &Context) {
        let hosts = self.hosts(cx);
        for host in hosts.all.iter().filter(|host| host.node.is_none()) {
            let roster = Roster {
                is_destroyed: true,
                ..hosts.roster(host.disk.fingerprint)
            };
            self.probes.send_roster(host.disk.clone(), &roster);
        }
    }

    fn witness_refusal(
        &self,
        cx: &Context,
        request: &WitnessRequest,
        disk: &DiskName,
    ) -> Option<Refusal> {
        let (cluster, id, name) = (&cx.seat.name, &cx.seat.cluster, &disk.host);
        if let Err(why) = check_name(name) {
            return Some(format!("the name of the witness {why}").into());
        }
        if request.belongs_to.as_ref().is_some_and(|other| other != id) {
            let text = format!("this machine is a witness of a cluster other than {cluster}");
            return Some(Refusal::of_kind(RefusalKind::OtherWitness, text));
        }
        if request.node_of.as_ref() == Some(id) {
            return Some(
                format!(
                    "this machine is a node of {cluster}, and already hosts a quorum disk for it"
                )
                .into(),
            );
        }
        if DiskName::parse(&disk.to_string()).as_ref() != Some(disk) {
            return Some("a witness needs an address that the nodes can reach".into());
        }
        let hosts = self.hosts(cx);
        for other in hosts.all.iter().map(|host| &host.disk) {
            let (same_name, same_key) =
                (other.host == *name, other.fingerprint == disk.fingerprint);
            let machine = other.machine();
            if same_key && (!same_name || other.kind != disk.kind) {
                return Some(
                    format!("this machine is already registered in {cluster} as {machine}").into(),
                );
            }
            if same_name && !same_key {
                let remedy = match other.kind {
                    HostKind::Witness => {
                        format!(". To replace it, first run on a node: qctl witness remove {name}")
                    }
                    HostKind::Node => String::new(),
                };
                return Some(format!("{machine} already exists in {cluster}{remedy}").into());
            }
        }
        let others = hosts.all.iter().filter(|host| host.node.is_none());
        let is_full = others.filter(|host| host.disk.host != *name).count() >= WITNESSES_MAX;
        is_full.then(|| format!("a cluster can have at most {WITNESSES_MAX} witnesses").into())
    }

    fn record_witness(&mut self, cx: &mut Context, joiner: InvitedJoiner, disk: DiskName) {
        let key = format!("{WITNESSES_KEY}/{}/disk", disk.host);
        let entries = vec![(key, disk.to_string().into())];
        submit_hosting_change(cx, Verb::SetConfig { entries }, "a witness was invited");
        let until = now() + ADMISSION_TIMEOUT;
        self.pending_witnesses.push(PendingWitness {
            joiner,
            disk,
            until,
        });
    }

    /// Replies to the pending witnesses that are now recorded or have timed out.
    pub(super) fn poll_pending_witnesses(
        &mut self,
        cx: &Context,
        hosts: &Hosts,
        wait: &mut Wait<'_>,
    ) {
        for pending in std::mem::take(&mut self.pending_witnesses) {
            if hosts.all.iter().any(|host| host.disk == pending.disk) {
                let admission = WitnessAdmission {
                    cluster: cx.seat.name.clone(),
                    id: cx.seat.cluster.clone(),
                    profile: cx.seat.profile.clone(),
                    roster: hosts.roster(pending.disk.fingerprint),
                    key: Some(pending.disk.fingerprint.to_string()),
                };
                let answer = serde_json::to_vec(&admission).unwrap_or_default();
                pending.joiner.welcome(answer);
            } else if wait.has_passed(pending.until) {
                let why = "timed out registering the witness; check that the cluster has an owner";
                pending.joiner.refuse(why);
            } else {
                self.pending_witnesses.push(pending);
            }
        }
    }
}
