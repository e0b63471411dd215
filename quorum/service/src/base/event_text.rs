//! The human-readable journal entries for a node's events.

use crate::base::journal::NewJournalEvent;
use crate::base::store::StoreNotice;
use quorum_core::arbitration::Event as DiskEvent;
use quorum_core::ids::NodeNumber;
use quorum_core::membership::{MembershipEvent, Stage, Suspicion};
use quorum_core::node::{Event, Node};
use quorum_core::resource::{ResourceUpdate, Unit};
use quorum_core::update::{Found, ReplicaMismatch};
use quorum_core::verdict::DiskDetails;
use std::net::SocketAddr;

pub(crate) fn new_event(kind: &'static str, of: &[&str], text: String) -> NewJournalEvent {
    NewJournalEvent {
        kind,
        of: of.iter().map(|name| (*name).to_owned()).collect(),
        text,
        details: serde_json::Map::new(),
    }
}

pub(crate) fn trouble_event(part: &str, why: String) -> NewJournalEvent {
    new_event("trouble", &[part], format!("{part}: {why}"))
}

/// Returns the event for an error in handling the files that move with a resource between nodes.
pub(crate) fn followed_files_event(group: &str, resource: &str, why: &str) -> NewJournalEvent {
    let name = format!("{group}.{resource}");
    let text = format!("files of {name}: {why}");
    new_event("trouble", &["files", &name, group], text)
}

/// Returns the event for a hung monitor. It concerns each of the monitor's resources and their
/// groups.
pub(crate) fn hung_monitor_event(units: &[Unit], text: String) -> NewJournalEvent {
    let mut of = vec!["monitor".to_owned()];
    for Unit {
        group, resource, ..
    } in units
    {
        of.extend((!of.contains(group)).then(|| group.clone()));
        of.push(format!("{group}.{resource}"));
    }
    NewJournalEvent {
        kind: "monitor-hung",
        of,
        text,
        ..NewJournalEvent::default()
    }
}

/// Returns an event about a systemd service that is a resource.
pub(crate) fn systemd_unit_event(text: String) -> NewJournalEvent {
    new_event("unit", &[], text)
}

pub(crate) fn store_event(notice: &StoreNotice) -> NewJournalEvent {
    let text = match notice {
        StoreNotice::SetAside { path, why } => {
            format!(
                "this node's copy of the database was unusable and has been set aside as {}: {why}",
                path.display()
            )
        }
        StoreNotice::OlderReplica => {
            "this node's latest copy of the database was damaged; using the previous copy"
                .to_owned()
        }
        StoreNotice::NotKept { path, why } => {
            format!(
                "cannot update {}: {why}. The cluster is not blocked; free up space there, and \
                 the file will be rewritten within seconds",
                path.display()
            )
        }
        StoreNotice::KeptAgain => "this node's copy of the database is up to date again".to_owned(),
    };
    new_event("copy", &[], text)
}

/// Describes a mismatch between a replica and the log.
pub(crate) const fn mismatch_text(why: ReplicaMismatch) -> &'static str {
    match why {
        ReplicaMismatch::LogHasLost => "the disk has lost changes that it had acknowledged",
        ReplicaMismatch::Differs => {
            "the database copy and the log have different contents at the same position"
        }
    }
}

pub(crate) fn unreadable_message_event(from: &str, why: &str) -> NewJournalEvent {
    let text = format!("cannot decode a message from {from}: {why}");
    new_event("unreadable", &[from], text)
}

pub(crate) fn refusal_event(node: &str, why: &str) -> NewJournalEvent {
    new_event(
        "refused",
        &[node],
        format!("{node} rejected this node: {why}"),
    )
}

/// Returns the event for two machines that use one node's key. The second machine is ignored.
pub(crate) fn cloned_node_event(
    node: &str,
    here: SocketAddr,
    there: SocketAddr,
) -> NewJournalEvent {
    let text = format!(
        "two machines claim to be {node}, at {here} and {there}; the second is a clone \
         and is being ignored. On the clone, stop the service, move /etc/qctl and \
         /var/lib/qctl aside, and join the cluster as a new node"
    );
    new_event("twin", &[node], text)
}

pub(crate) fn network_event(node: &str, address: SocketAddr, works: bool) -> NewJournalEvent {
    let how = if works {
        "is reachable"
    } else {
        "is unreachable"
    };
    new_event("network", &[node], format!("{node} {how} at {address}"))
}

/// Returns the event for a peer that is dialled at an address which the database does not list.
pub(crate) fn moved_peer_event(node: &str, address: SocketAddr) -> NewJournalEvent {
    let text = format!("{node} does not respond at its known addresses; also trying {address}");
    new_event("network", &[node], text)
}

/// Returns the event for the failure or recovery of this node's interface on a network.
pub(crate) fn interface_event(node: &str, network: &str, fault: Option<&str>) -> NewJournalEvent {
    let (kind, text) = match fault {
        Some(why) => (
            "interface-failed",
            format!("{node} is disconnected from network {network}: {why}"),
        ),
        None => (
            "interface-up",
            format!("{node} has reconnected to network {network}"),
        ),
    };
    new_event(kind, &[network, node], text)
}

/// Returns the event for a node that has lost the references of a network, or reaches one again.
pub(crate) fn reference_event(node: &str, network: &str, is_lost: bool) -> NewJournalEvent {
    let (kind, text) = if is_lost {
        (
            "reference-lost",
            format!("{node} reaches no reference of network {network}"),
        )
    } else {
        (
            "reference-restored",
            format!("{node} reaches a reference of network {network} again"),
        )
    };
    new_event(kind, &[network, node], text)
}

/// Returns the event for the outcome of a change whose client has timed out.
pub(crate) fn late_change_event(command: &str, outcome: &str) -> NewJournalEvent {
    let text = format!("{command}, which had timed out, {outcome}");
    new_event("late-change", &[], text)
}

/// Returns an event about the choice or the availability of the quorum disk.
pub(crate) fn quorum_disk_event(text: String) -> NewJournalEvent {
    new_event("quorum-disk", &["disk"], text)
}

pub(crate) fn term_ended_event(why: &str) -> NewJournalEvent {
    new_event("disk-ended", &[], format!("quorum disk: {why}"))
}

/// Converts only the disk events that affect who holds the disk. `qctl disk watch` shows the rest.
pub(crate) fn disk_event(event: &DiskEvent) -> Option<NewJournalEvent> {
    if matches!(event, DiskEvent::Held { .. }) {
        return Some(new_event(
            "disk-held",
            &[],
            "this node holds the quorum disk".into(),
        ));
    }
    if let DiskEvent::Exposed { at_most } = event {
        let text = format!("the quorum disk was writable by any host for up to {at_most:.1?}");
        return Some(new_event("disk-exposed", &[], text));
    }
    None
}

/// Returns the event for a former owner that was fenced because it did not defend the disk.
pub(crate) fn fenced_event(node: &str) -> NewJournalEvent {
    let text = format!("{node} was fenced because it failed to defend the quorum disk");
    new_event("node-fenced", &[node], text)
}

pub(crate) fn set_aside_event(why: ReplicaMismatch) -> NewJournalEvent {
    let text = format!(
        "this node set its copy of the database aside and started a new copy, because {}",
        mismatch_text(why)
    );
    new_event("copy-set-aside", &[], text)
}

/// Returns the event for a state change of a local resource. A search for the group's name also
/// finds the event.
pub(crate) fn resource_event<'a>(
    update: &'a ResourceUpdate,
    node: &str,
) -> Option<(&'a Unit, NewJournalEvent)> {
    let (unit, kind, how) = match update {
        ResourceUpdate::Online(unit) => (unit, "resource-online", "is online".to_owned()),
        ResourceUpdate::Offline(unit) | ResourceUpdate::Cleared(unit) => {
            (unit, "resource-offline", "has stopped".to_owned())
        }
        ResourceUpdate::Failed(unit, why) | ResourceUpdate::Failing(unit, why) => {
            (unit, "resource-failed", format!("has failed: {why}"))
        }
        ResourceUpdate::Unfit(unit, why) => (unit, "resource-failed", format!("cannot run: {why}")),
        ResourceUpdate::Silent(unit, what) if what.is_empty() => {
            (unit, "resource-left", "has not stopped cleanly".to_owned())
        }
        ResourceUpdate::Silent(unit, what) => (
            unit,
            "resource-left",
            format!("has not stopped cleanly: {what}"),
        ),
        ResourceUpdate::Says(..)
        | ResourceUpdate::Frozen(..)
        | ResourceUpdate::Thawed(..)
        | ResourceUpdate::Ending(..)
        | ResourceUpdate::Ended(..) => return None,
    };
    let name = format!("{}.{}", unit.group, unit.resource);
    let text = format!("{name} on {node} {how}");
    Some((unit, new_event(kind, &[&name, &unit.group, node], text)))
}

pub(crate) fn node_event(event: &Event, node: &Node) -> Option<NewJournalEvent> {
    let name = |number| {
        let name = node.name_of(number);
        name.map_or_else(|| format!("node {}", number.0), str::to_owned)
    };
    let is_leaving = |number| {
        node.views()
            .nodes
            .values()
            .any(|one| one.number == number && one.leaving)
    };
    Some(match event {
        Event::Membership(MembershipEvent::Lost { node }) if is_leaving(*node) => return None,
        Event::Membership(event) => membership_event(event, name),
        Event::Found(found) => database_event(found, name),
        Event::Orders { position, .. } => {
            let text = format!(
                "this node is now the owner, starting epoch {}",
                position.epoch
            );
            new_event("epoch", &[], text)
        }
        Event::TermEnded { why } => new_event(
            "term-ended",
            &[],
            format!("this node is no longer the owner: {why}"),
        ),
        Event::GivesWay => new_event(
            "gives-way",
            &[],
            "this node has lost all networks, and is handing the quorum disk to a node that \
             clients can reach"
                .into(),
        ),
        Event::GivesWayToMajority { to } => {
            let to = name(*to);
            let text = format!(
                "this node is cut off from most nodes, and is handing the quorum disk to the network partition that contains {to}"
            );
            new_event("gives-way", &[], text)
        }
        Event::GivesWayToWork { to } => {
            let to = name(*to);
            let text = format!(
                "no node in this network partition can run a group, so this node is handing the quorum disk to the partition that contains {to}"
            );
            new_event("gives-way", &[], text)
        }
        Event::GaveWayInVain => {
            let text = "no other node took the quorum disk, so this node took it back and will keep it \
                for ten minutes. Check that the other nodes can reach the disk: qctl cluster \
                check";
            new_event("gives-way", &[], text.into())
        }
        Event::DiskIsOld => quorum_disk_event(
            "another node reports that the cluster has moved to a different quorum disk; \
             this node is releasing the old disk and stopping its groups"
                .into(),
        ),
        Event::Unreadable { from, why } => unreadable_message_event(&name(*from), why),
    })
}

fn membership_event(
    event: &MembershipEvent,
    name: impl Fn(NodeNumber) -> String,
) -> NewJournalEvent {
    match event {
        MembershipEvent::Regroup(stage) => {
            let text = match stage {
                Stage::Suspect => "the nodes are regrouping because the owner may have failed",
                Stage::Contend => "this node is contending for the quorum disk",
                Stage::Gather => "the new owner is contacting the nodes and reading the log",
                Stage::Settle => "the owner is waiting for every node to join or stop",
                Stage::Stable => "the membership is stable",
            };
            let mut regroup = new_event("regroup", &[], text.to_owned());
            regroup
                .details
                .insert("stage".into(), stage.to_string().into());
            regroup
        }
        MembershipEvent::Suspected { owner, why } => {
            let owner = owner.map_or_else(|| "the owner".to_owned(), name);
            let text = match why {
                Suspicion::Silent => format!("{owner} is unreachable"),
                Suspicion::OldProof => format!("the quorum disk is not responding to {owner}"),
                Suspicion::CannotWrite => format!("{owner} cannot write the log and gives way"),
                Suspicion::Parked => format!("{owner} has handed over the quorum disk"),
                Suspicion::DiskSilent => {
                    "the quorum disk is not responding to this node".to_owned()
                }
            };
            new_event("suspected", &[&owner], text)
        }
        MembershipEvent::Lost { node } => {
            let node = name(*node);
            let text = format!(
                "{node} is unreachable; its groups will start elsewhere when its lease expires"
            );
            new_event("node-unreachable", &[&node], text)
        }
        MembershipEvent::Joined { node } => {
            let node = name(*node);
            new_event("node-joined", &[&node], format!("{node} is a member"))
        }
    }
}

fn database_event(found: &Found, name: impl Fn(NodeNumber) -> String) -> NewJournalEvent {
    match found {
        Found::Restored { first, last } if first.place > 1 => {
            let text = format!(
                "the quorum disk had lost changes {first} to {last} after acknowledging them; they have been restored to the disk's log"
            );
            new_event("restored", &[], text)
        }
        Found::Restored { .. } => new_event("created", &[], "the cluster was created".into()),
        Found::WasOlder { log, .. } if log.place == 0 => {
            new_event("created", &[], "the cluster was created".into())
        }
        Found::WasOlder { log, replica } => {
            let text = format!(
                "the quorum disk held an outdated cluster state ({log}); continuing from the newest copy of the database ({replica})"
            );
            new_event("restored", &[], text)
        }
        Found::Contradicts(found) => new_event(
            "contradiction",
            &[&name(found.node)],
            DiskDetails::contradiction(found, &name(found.node))
                .advice("")
                .text,
        ),
        Found::Unlike { node, why, .. } => {
            let node = name(*node);
            let text = format!(
                "the database copy on {node} was replaced: {}",
                mismatch_text(*why)
            );
            new_event("copy-replaced", &[&node], text)
        }
    }
}

/// Returns the event for the cluster's destruction.
pub(crate) fn cluster_destroyed_event(who: &str) -> NewJournalEvent {
    let (user, node) = who.rsplit_once('@').unwrap_or((who, "this node"));
    let text = format!("{user}@{node} destroyed the cluster");
    new_event("change", &["cluster"], text)
}
