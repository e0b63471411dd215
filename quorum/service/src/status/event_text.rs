//! The human-readable journal entries for a node's events.

use super::{change_text, failures};
use crate::groups::Resources;
use crate::groups::followed;
use crate::groups::guests;
use crate::runtime::Context;
use crate::runtime::journal::{NewJournalEvent, time_text};
use crate::runtime::store::StoreNotice;
use quorum_arbiter::host::now;
use quorum_core::arbitration::Event as DiskEvent;
use quorum_core::database::{Effect, Transaction, TransactionPayload};
use quorum_core::ids::{NodeNumber, Position};
use quorum_core::membership::{MembershipEvent, Stage, Suspicion};
use quorum_core::node::{Event, Node};
use quorum_core::resource::{News, State, Unit};
use quorum_core::update::{
    Contradiction, DatabaseReplica, Found, ReplicaMismatch, SetAsideReplica,
};
use std::net::SocketAddr;

/// Logs a state change of a local resource, with the operation that caused it and its duration.
pub(crate) fn report_resource_event(cx: &Context, resources: &mut Resources, news: &News) {
    let awaits_check = matches!(news, News::Online(unit) if cx.node.awaits_health_check(unit));
    if awaits_check || guests::report_migration(cx, news) {
        return;
    }
    let name = cx.name_of(cx.me);
    let Some((unit, mut happening)) = resource_event(news, &name) else {
        return;
    };
    let details = &mut happening.details;
    let ordered_at = resources
        .pending_since
        .remove(&(unit.group.clone(), unit.resource.clone()));
    // A monitor repeats `Online` with each new status message of the resource.
    let is_repeated = matches!(news, News::Online(_))
        && followed::local_resource_state(cx, unit) == Some(&State::Online);
    if is_repeated && ordered_at.is_none() {
        return;
    }
    if let Some(ordered_at) = ordered_at {
        let took = now().saturating_since(ordered_at).as_millis();
        details.insert(
            "took_ms".into(),
            u64::try_from(took).unwrap_or(u64::MAX).into(),
        );
    }
    let has_failed = happening.kind == "resource-failed";
    if has_failed && followed::local_resource_state(cx, unit) == Some(&State::Starting) {
        details.insert("task".into(), "start".into());
    } else if has_failed {
        let group = cx.node.views().groups.get(&unit.group);
        let resource = group.and_then(|group| group.resources.get(&unit.resource));
        let interval = resource.map_or(0, |resource| resource.looks_alive_interval.as_secs());
        details.insert("interval_ms".into(), (interval * 1000).into());
    }
    cx.journal.log_event(happening);
}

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
        StoreNotice::OlderCopy => {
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

pub(crate) fn set_aside_event(aside: &SetAsideReplica, node: &Node) -> NewJournalEvent {
    let only_here = aside.records_missing_from(node.copy().database()).count();
    let text = format!(
        "this node set its copy of the database aside and started a new copy, because {}; the last {only_here} changes exist only in the old copy",
        mismatch_text(aside.why)
    );
    new_event("copy-set-aside", &[], text)
}

/// Returns the event for a state change of a local resource. A search for the group's name also
/// finds the event.
pub(crate) fn resource_event<'a>(
    news: &'a News,
    node: &str,
) -> Option<(&'a Unit, NewJournalEvent)> {
    let (unit, kind, how) = match news {
        News::Online(unit) => (unit, "resource-online", "is online".to_owned()),
        News::Offline(unit) | News::Cleared(unit) => {
            (unit, "resource-offline", "has stopped".to_owned())
        }
        News::Failed(unit, why) | News::Failing(unit, why) => {
            (unit, "resource-failed", format!("has failed: {why}"))
        }
        News::Unfit(unit, why) => (unit, "resource-failed", format!("cannot run: {why}")),
        News::Silent(unit, what) if what.is_empty() => {
            (unit, "resource-left", "has not stopped cleanly".to_owned())
        }
        News::Silent(unit, what) => (
            unit,
            "resource-left",
            format!("has not stopped cleanly: {what}"),
        ),
        News::Says(..)
        | News::Frozen(..)
        | News::Thawed(..)
        | News::Ending(..)
        | News::Ended(..) => return None,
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
        _ => return None,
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
                _ => format!("{owner} may have failed"),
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
        _ => new_event("membership", &[], format!("{event:?}")),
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
        Found::WasOlder { log, copy } => {
            let text = format!(
                "the quorum disk held an outdated cluster state ({log}); continuing from the newest copy of the database ({copy})"
            );
            new_event("restored", &[], text)
        }
        Found::Contradicts(found) => new_event(
            "contradiction",
            &[&name(found.node)],
            describe_contradiction(found, &name(found.node)),
        ),
        Found::Unlike { node, why, .. } => {
            let node = name(*node);
            let text = format!(
                "the database copy on {node} was replaced: {}",
                mismatch_text(*why)
            );
            new_event("copy-replaced", &[&node], text)
        }
        _ => new_event("database", &[], format!("{found:?}")),
    }
}

/// Describes a conflict between the log and a replica that only an operator can resolve. Includes
/// instructions for resolving it.
pub(crate) fn describe_contradiction(found: &Contradiction, node: &str) -> String {
    let Contradiction { log, copy, .. } = found;
    format!(
        "the quorum disk (at {log}) and the database copy on {node} (at {copy}) each \
         have changes that the other lacks, possibly because the disk was restored from \
         an older image. To keep the disk's changes, run on {node}: qctl cluster start \
         --from-disk. To keep the changes on {node}, stop the service on every machine \
         (systemctl stop qctl), then run on {node}: qctl cluster recover --yes"
    )
}

/// Returns events for the cluster changes that were logged after a position. Application keys are
/// skipped, because they may change thousands of times a second and would bury events such as a
/// lost node.
pub(crate) fn change_events_after(
    copy: &DatabaseReplica,
    after: Position,
    wall_ms: u64,
) -> Vec<NewJournalEvent> {
    let records = copy.records_after(after).into_iter().flatten();
    let mut events = Vec::new();
    for record in records {
        let transaction = record.transaction();
        if let TransactionPayload::Change(effects) = &transaction.what
            && transaction.concerns_cluster()
        {
            events.extend(change_event(transaction, effects, wall_ms));
            let failed = |effect| failures::failure_event_of_effect(transaction, effect);
            events.extend(effects.iter().filter_map(failed));
        }
    }
    events
}

fn change_event(
    transaction: &Transaction,
    effects: &[Effect],
    wall_ms: u64,
) -> Option<NewJournalEvent> {
    let Transaction { who, reason, .. } = transaction;
    let first = effects.first()?;
    if who == quorum_core::views::DiskSet::ORDERED_BY {
        return Some(quorum_disk_event(reason.clone()));
    }
    let is_of_marks = |(Effect::Set(key, _) | Effect::Delete(key)): &Effect| {
        matches!(key.names().nth(2), Some("marks" | "current_at"))
    };
    // Log no event when only a replicated group's marks (points in its data's history) advance.
    // That happens every minute.
    if who == crate::groups::copies::AUTHOR && effects.len() == 2 && effects.iter().all(is_of_marks)
    {
        return None;
    }
    if let Some(text) = hold_text(first) {
        let text = format!("{text} (by {who})");
        return Some(new_event("hold", &["cluster"], text));
    }
    let mut of: Vec<&str> = Vec::new();
    for Effect::Set(key, _) | Effect::Delete(key) in effects {
        // There is only one roll, so its keys contain no name.
        let is_of_roll = key.names().next() == Some(quorum_core::roll::ROOT);
        let name = key
            .names()
            .nth(usize::from(!is_of_roll))
            .unwrap_or_default();
        if of.len() < OBJECTS_MAX && !of.contains(&name) {
            of.push(name);
        }
    }
    let mut text = change_text::describe_change(who, reason, effects);
    // A node that was offline learns of changes late, so include their original time.
    if wall_ms.abs_diff(transaction.at_ms) >= LATE_EVENT_THRESHOLD_MS {
        text += &format!(", which was at {}", time_text(transaction.at_ms));
    }
    let kind = crate::roll::events::kind_of(who, effects).unwrap_or("change");
    let mut change = new_event(kind, &of, text);
    let details = &mut change.details;
    details.insert("by".into(), who.as_str().into());
    details.insert("made_at".into(), time_text(transaction.at_ms).into());
    if !reason.is_empty() {
        details.insert("reason".into(), reason.as_str().into());
    }
    Some(change)
}

/// Returns the event for the cluster's destruction.
pub(crate) fn cluster_destroyed_event(who: &str) -> NewJournalEvent {
    let (user, node) = who.rsplit_once('@').unwrap_or((who, "this node"));
    let text = format!("{user}@{node} destroyed the cluster");
    new_event("change", &["cluster"], text)
}

/// An event names at most this many of the objects that one change affects.
const OBJECTS_MAX: usize = 64;

/// Describes the start or the end of a cluster-wide hold.
fn hold_text(effect: &Effect) -> Option<String> {
    let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
    if key.as_str() != "cluster/held_until_ms" {
        return None;
    }
    Some(match effect {
        Effect::Set(_, until) => {
            let until = until.number().and_then(|until| u64::try_from(until).ok());
            let until = time_text(until.unwrap_or_default());
            format!("the cluster is held until {until}: no group is checked, restarted or moved")
        }
        Effect::Delete(_) => {
            "the cluster is no longer held; its groups are managed again".to_owned()
        }
    })
}

/// If an event is logged at least this many milliseconds after its change, it includes the time of
/// the change.
const LATE_EVENT_THRESHOLD_MS: u64 = 10_000;
