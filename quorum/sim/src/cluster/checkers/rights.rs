//! Checks that a node contends for the disk, suspects the disk's owner or gives orders only when
//! the protocol allows it.

use super::Excuse;
use crate::cluster::World;
use crate::cluster::initial_log::{fingerprint, node_name};
use quorum_core::Instant;
use quorum_core::database::{Effect, Transaction, TransactionPayload, Value};
use quorum_core::disks::manager::OWNER;
use quorum_core::ids::{DiskSince, Incarnation, NodeNumber};
use quorum_core::level::plain_fingerprint;
use quorum_core::membership::{AnnouncedState, Body, Datagram};
use std::time::Duration;

/// Number of its own heartbeats whose send times a node remembers.
const REMEMBERED_HEARTBEATS: u64 = 128;

/// Tracks how long a running host has received nothing from an owner.
#[derive(Clone, Copy, Default)]
pub(crate) struct Silence {
    heard_at: Instant,
    /// The start of the silence.
    since: Instant,
    /// The owner that last reached this host.
    from: u8,
    /// How long the host has been stalled since it last heard from an owner.
    stalled: Duration,
    /// The latest quorum disk change known to the host.
    disk_since: DiskSince,
    /// The number of the host's last heartbeat.
    last_heartbeat: u64,
}

impl Silence {
    /// Handles a datagram. Resets the silence timer if the sender is an owner that has recently
    /// proved disk ownership.
    ///
    /// Ignores grants for an earlier incarnation of this node, or for a heartbeat that it has
    /// forgotten. Also ignores a sender if this node knows of a quorum disk change that the sender
    /// missed. A heartbeat does not end the
    /// silence.
    pub(crate) fn on_datagram(
        &mut self,
        now: Instant,
        datagram: &Datagram,
        old: Duration,
        incarnation: Incarnation,
    ) {
        self.note_disk_change(datagram.disk_since.unwrap_or_default());
        if datagram
            .disk_since
            .is_some_and(|since| since < self.disk_since)
        {
            return;
        }
        let forgotten = self.last_heartbeat.saturating_sub(REMEMBERED_HEARTBEATS);
        let proof = match datagram.body {
            Body::Heartbeat(heartbeat) => match heartbeat.says {
                AnnouncedState::Owns(age) => Some(age),
                _ => None,
            },
            Body::Grant(grant)
                if grant.answers.incarnation == incarnation && grant.answers.number > forgotten =>
            {
                grant.proof
            }
            _ => None,
        };
        if proof.is_none_or(|age| age.span() > old) {
            return;
        }
        self.heard_at = now;
        if matches!(datagram.body, Body::Grant(_)) {
            (self.since, self.stalled) = (now, Duration::ZERO);
            self.from = datagram.from.0;
        }
    }

    /// Records that the host has sent `datagram`.
    pub(crate) const fn note_sent(&mut self, datagram: &Datagram) {
        if let Body::Heartbeat(heartbeat) = datagram.body {
            self.last_heartbeat = heartbeat.number;
        }
    }

    /// Records that the host knows of this quorum disk change.
    pub(crate) fn note_disk_change(&mut self, since: DiskSince) {
        self.disk_since = self.disk_since.max(since);
    }

    /// Resets the silence timer, because this node has taken the disk itself.
    pub(crate) const fn on_disk_taken(&mut self, now: Instant) {
        (self.heard_at, self.stalled, self.from) = (now, Duration::ZERO, 0);
        self.since = now;
    }

    /// Records a stall that lasts for `span`. `counts` limits how much of the stall is treated as
    /// time without contact with the owner.
    pub(crate) fn note_stall(&mut self, span: Duration, counts: Duration) {
        self.stalled += span.saturating_sub(counts);
    }
}

/// Checks that a node has waited long enough before suspecting its owner.
pub(super) fn check_suspicion_due(world: &mut World, number: u8, owner: u8) -> Option<String> {
    let silence = world.hosts[&number].silence;
    if silence.from != owner {
        return None;
    }
    let listened = world.now.saturating_since(silence.since);
    let listened = listened.saturating_sub(silence.stalled);
    let times = world.times_of(number);
    // Allow for clock drift, and for the small part of a stall that the node counts as time without
    // contact with the owner.
    let least = times.suspicion() * 9 / 10;
    let least = least.saturating_sub(times.heartbeat + times.arbitration.lateness);
    if listened >= least {
        return None;
    }
    // Datagrams from a removed machine still arrive, but the node drops them.
    let node = world.hosts[&number].node.as_ref();
    let drops_them = node.is_none_or(|node| node.name_of(NodeNumber(owner)).is_none());
    let is_removed = world.checkers.history.was_removed(owner) && drops_them;
    let ms = listened.as_millis();
    world.violation_unless_excused(
        is_removed.then_some(Excuse::OwnerWasRemoved),
        format!("{number} suspects an owner that it has missed for {ms} ms"),
    )
}

/// Checks that a node is allowed to start contending.
pub(super) fn check_may_contend(world: &mut World, number: u8) -> Option<String> {
    let host = &world.hosts[&number];
    let since = world.now.saturating_since(host.started_at);
    let knows_nobody = host.silence.heard_at <= host.started_at;
    if knows_nobody && since < world.times_of(number).discovery * 9 / 10 {
        let ms = since.as_millis();
        return Some(format!("{number} contends {ms} ms after its start"));
    }
    let nodes = &world.truth.database.views().nodes;
    let admitted = nodes.get(&node_name(number))?.admitted?;
    let history = &world.checkers.history;
    let excuse = if history.was_declared_known(number, admitted) {
        Some(Excuse::KnownOnOneDisk)
    } else if history.has_read_earlier_membership(number, admitted) {
        Some(Excuse::LogOfEarlierMembership)
    } else {
        None
    };
    let violation = format!("{number} contends, and not all know it yet; admitted at {admitted}");
    world.violation_unless_excused(excuse, violation)
}

/// Checks that a record's author was allowed to write it.
pub(super) fn check_record_author(world: &World, transaction: &Transaction) -> Option<String> {
    let wants = |effect: &Effect| matches!(effect, Effect::Set(key, _) if key.as_str() == "cluster/next_disk");
    if transaction.who == OWNER && transaction.effects().iter().any(wants) {
        return Some("the owner wants a disk that nobody wants any more".into());
    }
    let owner = transaction.owner.0;
    let orders = matches!(
        transaction.what,
        TransactionPayload::Change(_) | TransactionPayload::Refusal(_)
    );
    let database = &world.truth.database;
    // The node number may now belong to another machine. An evicted node has no fingerprint.
    let own = fingerprint(owner);
    let is_other = |name: &str| {
        let of = |what: &str| database.get(&format!("nodes/{name}/{what}"));
        let stored = of("fingerprint")
            .and_then(Value::text)
            .map(plain_fingerprint);
        of("number") == Some(&Value::Number(owner.into())) && stored != Some(&own)
    };
    let is_other = orders && database.names_below("nodes").any(is_other);
    is_other.then(|| format!("{owner} gives orders, and is no node any more"))
}
