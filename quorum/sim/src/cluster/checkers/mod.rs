//! The invariants of a cluster, with one file per property.
//!
//! Some checks run only in scripts. They allow no exception, and random runs combine faults and
//! requests that justify one, such as an operator who changes a group while it starts.

mod answers;
mod excuses;
mod groups;
mod history;
mod instances;
pub(super) mod leases;
mod lost_changes;
pub(super) mod old_writes;
pub(super) mod ordering;
pub(super) mod outages;
mod placement;
mod quiescence;
mod reads;
mod recovery;
mod replicas;
mod retries;
mod rights;
pub(super) mod roll;
mod sets;
pub(super) mod states;
mod steps;
#[cfg(test)]
mod tests;
mod unfenced_writes;
#[cfg(feature = "script")]
pub(super) mod watches;

pub(super) use excuses::Excuse;
pub use excuses::excuses;
pub(super) use rights::Silence;

use super::World;
use quorum_core::Instant;
use quorum_core::database::{Standing, Transaction};
use quorum_core::ids::{Position, RequestId};
use quorum_core::node::Answer;
use quorum_core::resource::Unit;
use std::collections::{BTreeMap, BTreeSet};

/// The checkers' state and findings.
#[derive(Default)]
pub struct Checkers {
    /// The violations found so far.
    pub violations: Vec<String>,
    /// The highest position acknowledged to a client as applied everywhere.
    pub(super) everywhere: Position,
    /// The tickets of the requests that each write a unique key.
    pub(super) writes: BTreeSet<u64>,
    /// The log position of each acknowledged request in `writes`.
    done: BTreeMap<u64, Position>,
    /// The replica digest seen at each position and epoch mark.
    digests: BTreeMap<(Position, u64), u64>,
    /// The corrupted replicas that the checker tolerated, by host and position.
    corrupted: BTreeSet<(u8, Position)>,
    /// The groups that write to unfenced storage even if their settings do not declare it.
    pub(super) unfenced_groups: BTreeSet<String>,
    pub(super) history: history::History,
    /// The starts so far, in a run that checks order and priority.
    pub(super) starts: Option<ordering::Starts>,
    pub(super) steps: steps::PerformedSteps,
    event_rate: quiescence::EventRate,
    reservations: leases::Reservations,
    limits: old_writes::Limits,
    /// The content of each request that was refused.
    refused: BTreeMap<RequestId, Vec<u8>>,
    /// The hosts that have set their replica aside since it last moved.
    pub(super) set_aside: BTreeSet<u8>,
    /// Whether the checks for scripts run too.
    pub(super) is_scripted: bool,
}

impl Checkers {
    pub(super) fn record_violation(&mut self, now: Instant, violation: String) {
        let at = now.elapsed_since_zero().as_millis();
        self.violations.push(format!("{violation} ({at} ms)"));
    }

    /// Counts an event, and reports a violation if the event rate is excessive.
    pub(super) fn check_event_rate(
        &mut self,
        now: Instant,
        hosts: usize,
        what: impl Fn() -> String,
    ) {
        if self.event_rate.count_event(now, hosts) {
            let mut what = what();
            what.truncate(what.floor_char_boundary(300));
            self.record_violation(now, format!("the cluster does not come to rest: {what}"));
        }
    }

    /// Runs the checks that follow any input to a node.
    pub(super) fn check_node(world: &mut World, number: u8) {
        let reads = reads::check_not_stale(world, number);
        let copies = replicas::is_equal_at_its_position(world, number);
        let sets = sets::check_single_owner(world, number);
        let moved = replicas::check_move(world, number);
        let done = sets::check_replica_is_committed(world, number);
        let lease = leases::check_right_to_act(world, number);
        let lost = lost_changes::check_named(world, number);
        let found = [reads, copies, sets, done, moved, lease, lost];
        Self::record_violations(world, found.into_iter().flatten());
    }

    /// Checks the final reply that a node gives to a request.
    pub(super) fn check_answer(world: &mut World, number: u8, ticket: u64, answer: &Answer) {
        let found = retries::check_same_answer(world, ticket, answer);
        Self::record_violations(world, found);
        if let Answer::Done { position, .. } = answer {
            let found = leases::check_right_to_answer(world, number, *position);
            Self::record_violations(world, found);
        }
    }

    /// Checks an owner that marks the disk as handed over.
    pub(super) fn check_hand_over(world: &mut World, number: u8) {
        if world.checkers.is_scripted {
            world.count("parks");
            let found = placement::check_hand_over(world, number);
            Self::record_violations(world, found);
        }
    }

    /// Checks the states of `subjects` that a node has just rebuilt from deltas.
    pub(super) fn check_states(world: &mut World, number: u8, subjects: &[u8]) {
        let check = |subject: &u8| states::check_same_content(world, number, *subject);
        let found = subjects.iter().find_map(check);
        Self::record_violations(world, found);
    }

    /// Checks all nodes for stale reads after a change was acknowledged as applied everywhere.
    pub(super) fn check_all_reads(world: &mut World) {
        for number in 1..=u8::try_from(world.hosts.len()).unwrap_or(u8::MAX) {
            let found = reads::check_not_stale(world, number);
            Self::record_violations(world, found);
        }
    }

    /// Checks the groups after a start, stop, freeze or thaw.
    pub(super) fn check_groups(world: &mut World) {
        let found = groups::run_on_one_node(world)
            .or_else(|| instances::check_nodes(world))
            .or_else(|| unfenced_writes::check_no_late_write(world));
        Self::record_violations(world, found);
    }

    /// Checks a resource that a host is about to start.
    pub(super) fn check_start_order(world: &mut World, number: u8, boot: u64, unit: &Unit) {
        let found = ordering::check_start(world, number, boot, unit);
        Self::record_violations(world, found);
        if world.checkers.is_scripted {
            let found = placement::check_start_order(world, &unit.group);
            Self::record_violations(world, found);
        }
    }

    /// Checks a node that suspects an unreachable owner.
    pub(super) fn check_suspicion(world: &mut World, number: u8, owner: u8) {
        let found = rights::check_suspicion_due(world, number, owner);
        Self::record_violations(world, found);
    }

    /// Checks a node that starts to contend.
    pub(super) fn check_contender(world: &mut World, number: u8) {
        let found = rights::check_may_contend(world, number);
        Self::record_violations(world, found);
    }

    /// Checks a record just before it is added to the log.
    pub(super) fn check_record(world: &mut World, transaction: &Transaction) {
        let found = rights::check_record_author(world, transaction)
            .or_else(|| instances::check_turn(world, transaction))
            .or_else(|| retries::check_id_is_known(world, transaction));
        Self::record_violations(world, found);
        let found = ordering::check_record(world, transaction);
        Self::record_violations(world, found);
        if world.checkers.is_scripted {
            let found = placement::check_record(world, transaction);
            Self::record_violations(world, found);
        }
    }

    fn record_violations(world: &mut World, found: impl IntoIterator<Item = String>) {
        for violation in found {
            world.checkers.record_violation(world.now, violation);
        }
    }

    /// Returns whether the cluster has fully recovered and runs all wanted groups.
    pub(super) fn is_healthy(world: &World) -> bool {
        recovery::check_recovered(world).is_none()
    }

    /// Checks that the cluster has recovered, and that every replica follows the log.
    #[cfg(feature = "script")]
    pub(super) fn check_healed(world: &mut World) {
        let found =
            recovery::check_recovered(world).or_else(|| replicas::check_all_follow_log(world));
        Self::record_violations(world, found);
    }

    /// Checks that each acknowledged change is in the log, or in the replica of one of `hosts`.
    #[cfg(feature = "script")]
    pub(super) fn check_changes_kept(world: &mut World, hosts: &[u8]) {
        let found = answers::check_all_kept(world, hosts);
        Self::record_violations(world, found);
    }

    /// Runs the final checks, after the cluster has had time to recover from all faults.
    pub(super) fn finish(world: &mut World) {
        let found = [
            answers::check_acked_writes_kept(world),
            recovery::check_recovered(world),
        ];
        Self::record_violations(world, found.into_iter().flatten());
    }

    fn key(standing: Standing) -> (Position, u64) {
        (standing.position, standing.mark)
    }
}
