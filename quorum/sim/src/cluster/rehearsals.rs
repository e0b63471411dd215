//! Drives the rehearsals of a takeover on every host, as the service's probes do.
//!
//! [`Rehearsal`] and [`Doubt`] are the production code, and so is the owner's timing of a change.
//! The stand-ins are models: they meet the faults that the commands of a takeover meet, and take
//! no time.

use super::World;
use super::disk_commands::nexus;
use super::transitions::NodeRole;
use super::write_faults::{Affected, WriteFault};
use quorum_core::Instant;
use quorum_core::arbitration::rehearsal::{
    Cause, Finding, Outcome, Reason, Rehearsal, Step, TRANSFER_BYTES_MIN,
};
use quorum_core::arbitration::{KeyParts, NodeNumber};
use quorum_core::conditions::Probe;
use quorum_core::disks::{Doubt, lacks_change_time, proves_takeover};
use quorum_core::membership::Role;
use quorum_core::node::{Findings, Rehearsed};
use quorum_core::placement::Gap;
use quorum_core::verdict::{REPORT_GAP_AFTER, unreached_members};
use quorum_disk_sim::san::Fate;
use scsi::reservation::{Answer, Refusal, Verb};
use scsi::wire::sense::key;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How many per thousand of the stand-ins are late although nothing is wrong.
const LATE_PER_MILLE: u64 = 5;

/// The state of all hosts' probes, by host and disk.
#[derive(Default)]
pub(super) struct Rehearsals {
    /// Whether a member only opens the disk, and an owner reports no change.
    pub(super) is_disabled: bool,
    /// The hosts to which the disks are mapped read-only.
    pub(super) write_protected: Vec<u8>,
    /// The hosts that had a condition in the last turn.
    pub(super) doubters: BTreeSet<u8>,
    /// Since when each member has missed another, if the members report that.
    unreached: Option<BTreeMap<(u8, NodeNumber), Instant>>,
    members: BTreeMap<(u8, usize), Rehearsal>,
    /// Since when an owner has lacked the time of a change.
    untimed_since: BTreeMap<(u8, usize), Instant>,
}

impl Rehearsals {
    /// Returns probes that also report the members which another member cannot reach.
    pub(super) fn with_peer_gaps() -> Self {
        Self {
            unreached: Some(BTreeMap::new()),
            ..Self::default()
        }
    }

    /// Takes one turn of every host's probes. Returns whether any of them has a condition.
    pub(super) fn poll(&mut self, world: &mut World) -> bool {
        self.doubters.clear();
        for number in world.host_numbers() {
            let node = world.hosts[&number].node.as_ref();
            let mut findings = Findings::default();
            let role = node.map(|node| node.role(world.local_time(number)));
            if let Some(Role::Member { owner }) = role {
                let known = node.and_then(|node| node.reports().get(&NodeNumber(number)));
                let known = known.and_then(|report| report.findings.rehearsed.clone());
                let disks = BTreeSet::new();
                let known = known.filter(|known| known.owner == owner);
                findings.rehearsed = known.or(Some(Rehearsed { owner, disks }));
            }
            let is_member = world.hosts[&number].standing == NodeRole::Member;
            self.members
                .retain(|(host, _), _| *host != number || is_member);
            for disk in world.voting_disks() {
                let has_condition = if is_member {
                    self.probe_as_member(world, (number, disk), &mut findings)
                } else {
                    self.probe_as_holder(world, (number, disk), &mut findings)
                };
                self.doubters.extend(has_condition.then_some(number));
            }
            self.probe_peers(world, number, &mut findings);
            let node = world.hosts[&number].node.as_ref();
            let reported = node.and_then(|node| node.reports().get(&NodeNumber(number)));
            if reported.is_some_and(|report| report.findings != findings) {
                world.trace(number, || format!("reports {findings:?}"));
                world.with_node(number, |node, now| node.set_findings(now, findings));
            }
        }
        !self.doubters.is_empty()
    }

    fn probe_peers(&mut self, world: &World, number: u8, findings: &mut Findings) {
        let Some(unreached) = &mut self.unreached else {
            return;
        };
        let (node, now) = (world.hosts[&number].node.as_ref(), world.local_time(number));
        let missed = Vec::from_iter(
            node.into_iter()
                .flat_map(|node| unreached_members(node, now)),
        );
        unreached.retain(|(host, peer), _| {
            *host != number || missed.iter().any(|one| one.number == *peer)
        });
        for peer in missed {
            if now >= *unreached.entry((number, peer.number)).or_insert(now) + REPORT_GAP_AFTER {
                findings
                    .gaps
                    .insert(Gap::Node(peer.name.clone()), "it does not reply".to_owned());
            }
        }
    }

    fn probe_as_member(
        &mut self,
        world: &mut World,
        (number, disk): (u8, usize),
        findings: &mut Findings,
    ) -> bool {
        let (now, wwid) = (world.local_time(number), world.disks[disk].wwid.clone());
        if world.is_unresponsive(disk, number) || world.san.misnamed == Some(number) {
            findings
                .gaps
                .insert(Gap::Disk(wwid), "it does not open".to_owned());
            return true;
        }
        let is_protected = self.write_protected.contains(&number);
        let new = || Rehearsal::new(world.mode);
        let rehearsal = self.members.entry((number, disk)).or_insert_with(new);
        if !self.is_disabled && rehearsal.due_at().is_some_and(|due| due <= now) {
            let mut pass = Vec::new();
            for link in 0..world.san.paths {
                for &step in rehearsal.stand_ins() {
                    let outcome = world.play_stand_in((number, disk), link, step, is_protected);
                    let (path, is_last) = (link.to_string(), matches!(outcome, Outcome::Failed(_)));
                    pass.push(Finding {
                        path,
                        step,
                        outcome,
                    });
                    if is_last {
                        break;
                    }
                }
            }
            rehearsal.record(now, pass);
        }
        if let Some(rehearsed) = &mut findings.rehearsed
            && proves_takeover(rehearsal, now)
        {
            rehearsed.disks.insert(wwid.clone());
        }
        let doubt = Doubt::of_member(rehearsal, now);
        doubt
            .inspect(|doubt| doubt.add_to(findings, &wwid))
            .is_some()
    }

    fn probe_as_holder(
        &mut self,
        world: &World,
        (number, disk): (u8, usize),
        findings: &mut Findings,
    ) -> bool {
        let (now, since) = (
            world.local_time(number),
            self.untimed_since.remove(&(number, disk)),
        );
        let mut slots = world.hosts[&number].slots.all.values();
        let held = slots.find(|one| one.disk == disk && one.term().is_some());
        let arbiter = held.and_then(|one| one.arbiter.as_ref());
        let Some(changes) = arbiter
            .filter(|_| !self.is_disabled)
            .map(|it| it.change_evidence())
        else {
            return false;
        };
        if lacks_change_time(&changes, now) {
            let since = *self
                .untimed_since
                .entry((number, disk))
                .or_insert(since.unwrap_or(now));
            return now >= since + Probe::QuorumDisk.limit();
        }
        let doubt = Doubt::of_owner(&changes, now);
        doubt
            .inspect(|doubt| doubt.add_to(findings, &world.disks[disk].wwid))
            .is_some()
    }
}

impl World {
    /// Returns the disks that vote.
    pub(super) fn voting_disks(&self) -> Vec<usize> {
        let Some(set) = &self.truth.database.views().cluster.disks else {
            return vec![self.quorum_disk()];
        };
        set.voters()
            .filter_map(|one| self.disk_named(&one.wwid))
            .collect()
    }

    fn play_stand_in(
        &mut self,
        (number, disk): (u8, usize),
        link: u16,
        step: Step,
        is_write_protected: bool,
    ) -> Outcome {
        let bound = self.times_of(number).arbitration.command_bound;
        let mut took = self.draw_disk_round_trip();
        if self.rng.chance(LATE_PER_MILLE) {
            self.count("late stand-in");
            took += bound;
        }
        let fault = self.write_fault(disk, number);
        let lost = Cause::LargeTransfers {
            bytes: TRANSFER_BYTES_MIN,
        };
        let cause = match (
            step,
            fault.map(
                |WriteFault {
                     affects, stalls, ..
                 }| (affects, stalls),
            ),
        ) {
            (Step::ReadState, _) => self.obstacle_to_read((number, disk), link, bound),
            (Step::Nexus, _) if self.disks[disk].unit.is_open() => {
                return Outcome::Unproven(Reason::NotHeld);
            }
            (Step::Nexus, _) => {
                let (unit, own) = (
                    &self.disks[disk].unit,
                    self.san.nexus_behind(nexus(number, link)),
                );
                let key = unit.key_of(own).map(KeyParts::decode);
                let is_foreign = key
                    .flatten()
                    .is_some_and(|key| key.node != NodeNumber(number));
                is_foreign.then_some(Cause::SharedNexus)
            }
            (Step::Read, Some((Affected::Transfers, _))) => Some(Cause::Refused("READ".into())),
            (Step::Read, Some((Affected::LargeReads, _))) => Some(lost),
            (Step::Writable, _) if is_write_protected => Some(Cause::WriteProtected),
            // The stand-in's data travels like a write's, but the disk is not asked to store it.
            (Step::Write, Some((Affected::LargeWrites | Affected::Writes, true))) => Some(lost),
            (
                Step::Read
                | Step::Writable
                | Step::Write
                | Step::Change
                | Step::Barrier
                | Step::Flush,
                _,
            ) => None,
        };
        let slow = (took > bound).then_some(Cause::Slow { took, bound });
        cause
            .or(slow)
            .map_or(Outcome::Proven { took }, Outcome::Failed)
    }

    fn obstacle_to_read(
        &mut self,
        route: (u8, usize),
        link: u16,
        bound: Duration,
    ) -> Option<Cause> {
        let answer = match self.fate(route, link, &Verb::ReadState, bound) {
            Fate::Delayed(delay) if delay <= bound => return None,
            Fate::Refused { answer, .. } => answer,
            Fate::Delayed(_) | Fate::Lost | Fate::Stuck(_) => {
                return Some(Cause::Unreachable("timed out".into()));
            }
        };
        let why = answer.to_string();
        Some(if let Answer::Refused(refusal) = answer {
            let is_not_ready =
                matches!(refusal, Refusal::Sense(sense) if sense.key == key::NOT_READY);
            if is_not_ready {
                Cause::NotReady(why)
            } else {
                Cause::Refused(why)
            }
        } else {
            Cause::Unreachable(why)
        })
    }
}
