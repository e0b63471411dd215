//! Runs `qctl log retime` on a host, with the shipped [`Retime`] in place of a tenancy, and checks
//! what a log with times in its label promises.
//!
//! * No leader acts when the label changes, and none starts with other times than the label's.
//! * Each leader's epoch, which is its fencing number, exceeds the previous leader's.
//! * Once the command has held the disk, only an operator opens it.

use super::World;
use crate::arbitration::checkers::Property;
use crate::arbitration::log::{LOG_NAME, QuorumLog};
use crate::arbitration::node::Belief;
use quorum_protocol::arbitration::retime::{Action, Goal, Refusal, Retime, Survey, Task};
use quorum_protocol::arbitration::{Arbitration, ClusterTag, Event, Request, Stage};
use quorum_protocol::log_writer::LogKind;
use quorum_protocol::tenancy::Input;
use quorum_protocol::times::Times;
use scsi::reservation::Key;
use std::collections::BTreeMap;

/// How many starts per thousand get past the first check of the label, because the process pauses
/// after it or cannot read the log.
const UNCHECKED_STARTS_PER_MILLE: u64 = 500;

/// A running command.
#[derive(Debug)]
pub(crate) struct Retiming {
    retime: Retime,
    task: Task,
    must_claim: bool,
}

/// What a world knows about its changes of times.
#[derive(Debug, Default)]
pub(crate) struct Retimes {
    /// How many commands per thousand crash, and how many pause, before a stage.
    pub(crate) interrupted_per_mille: u64,
    /// The result of each host's last command, unless that has failed or crashed in a stage.
    pub(crate) results: BTreeMap<u8, Result<(), Refusal>>,
    /// How often each notable thing has happened.
    pub(crate) reached: BTreeMap<&'static str, u64>,
    has_held_disk: bool,
    last_epoch: u64,
}

impl Retimes {
    pub(crate) fn count(&mut self, what: &'static str) {
        *self.reached.entry(what).or_default() += 1;
    }
}

impl World {
    /// Replaces the log by one whose label has these times, or admits any.
    pub(crate) fn keep_a_log_with(&mut self, times: Option<Times>) {
        self.log = Some(QuorumLog::with_times(times));
    }

    /// Returns the times in the log's label.
    pub(crate) fn label(&self) -> Option<Times> {
        self.log.as_ref()?.times()
    }

    /// Returns the key that has claimed the last epoch.
    pub(crate) fn last_claim(&self) -> Option<Key> {
        self.log.as_ref()?.claimed_by()
    }

    pub(crate) const fn was_ever_cleared(&self) -> bool {
        self.was_ever_cleared
    }

    /// Ends a host's process, and sets the times of its next one.
    pub(crate) fn set_times(&mut self, number: u8, times: Times) {
        let index = self.index_of(number);
        self.kill_process(index);
        let node = &mut self.nodes[index];
        // A host keeps one lineage for each tag.
        let tag = ClusterTag::new(LOG_NAME, &times);
        let lineage = std::mem::take(&mut node.lineage);
        node.other_lineages.insert(node.config.cluster, lineage);
        node.lineage = node.other_lineages.remove(&tag).unwrap_or_default();
        (node.config.cluster, node.config.times) = (tag, times);
        node.config.policy.wait = true;
        // The last proof under slower times may end after the first one under these.
        node.proved_until = node.proved_until.min(node.clock.to_local_time(self.now));
    }

    /// Ends a host's process, and runs the command there.
    pub(crate) fn start_retime(&mut self, goal: Goal) {
        let number = goal.node.0;
        self.retimes.results.remove(&number);
        self.kill(number);
        self.begin_stage(self.index_of(number), Retime::new(goal));
    }

    pub(crate) fn is_retiming(&self, number: u8) -> bool {
        self.nodes[self.index_of(number)].retiming.is_some()
    }

    fn begin_stage(&mut self, index: usize, mut retime: Retime) {
        let number = self.nodes[index].number;
        // The guard against old writes refuses to start.
        if self.has_writes_from(number) {
            return;
        }
        let survey = Survey {
            label: self.label(),
            claimed_by: self.last_claim(),
            state: self.disk.state(),
        };
        let stage = match retime.next_stage(&survey) {
            Ok(Some(stage)) => stage,
            result => {
                self.trace_detail(|| format!("   n{number} retime ends: {result:?}"));
                self.retimes.results.insert(number, result.map(drop));
                return;
            }
        };
        let (task, wait) = (stage.task, stage.times.challenge_wait);
        self.trace_detail(|| format!("   n{number} retime: {task:?} with a wait of {wait:?}"));
        self.set_times(number, stage.times);
        // The command reads the state on each path before it contends.
        for (path, nexus) in self.nodes[index].nexuses.clone().into_iter().enumerate() {
            if self.is_reachable(index, path) {
                self.disk.drain_attentions(nexus);
            }
        }
        let node = &mut self.nodes[index];
        node.config.policy.wait = false;
        node.seen.former_keys = stage.former_keys;
        node.retiming = Some(Retiming {
            retime,
            task,
            must_claim: false,
        });
        if self.rng.chance(self.retimes.interrupted_per_mille) {
            let span = self.rng.up_to(self.checkers.live_owner.window() * 4);
            self.pause_for(number, span);
            self.extend_fault(span);
        }
        self.start_process(index, false);
    }

    /// Continues after a stage's arbiter has stopped. Returns `false` for an ordinary process.
    pub(super) fn tick_retime(&mut self, index: usize) -> bool {
        let node = &mut self.nodes[index];
        let stage = node.machine.as_ref().map(Arbitration::stage);
        let is_over = !node.paused && stage.is_some_and(Stage::is_final);
        let Some(Retiming { retime, task, .. }) = node.retiming.take_if(|_| is_over) else {
            return node.retiming.is_some();
        };
        self.kill_process(index);
        if stage != Some(Stage::Parked) {
            self.retimes.count("a stage does not get the disk");
        } else if !self.rng.chance(self.retimes.interrupted_per_mille) {
            self.begin_stage(index, retime);
        } else if task == Task::Relabel {
            self.retimes.count("a crash before the swap");
        }
        true
    }

    pub(super) fn report_to_retime(&mut self, index: usize, event: &Event) {
        let Some(retiming) = &mut self.nodes[index].retiming else {
            return;
        };
        self.retimes.has_held_disk |= matches!(event, Event::Held { .. });
        if let Some(action) = retiming.retime.on_event(event) {
            if retiming.task == Task::Displace {
                self.retimes.count("a stale key is displaced");
            }
            self.execute_retime_action(index, action);
        }
    }

    fn execute_retime_action(&mut self, index: usize, action: Action) {
        let node = &mut self.nodes[index];
        match action {
            Action::Claim => {
                node.retiming.iter_mut().for_each(|it| it.must_claim = true);
                return;
            }
            Action::Park if self.may_write(index) => self.park_log(index),
            Action::Park | Action::Keep => {}
            Action::Release => unreachable!("these worlds have persistent reservations"),
        }
        self.nodes[index].belief = Belief::Nothing;
        self.request(index, Request::Park);
    }

    /// Claims the log with the new label, if that is due. After a failed write it tries again.
    pub(super) fn write_as_retime(&mut self, index: usize) {
        let is_due = |retiming: &Retiming| retiming.must_claim;
        if !self.nodes[index].retiming.as_ref().is_some_and(is_due)
            || self.log_must_wait(index, true)
        {
            return;
        }
        let (found, node) = (self.label(), &self.nodes[index]);
        let retime = &node.retiming.as_ref().expect("checked above").retime;
        let (may_claim, times) = (retime.may_claim(found), retime.goal().times);
        if !may_claim {
            self.retimes.count("the label has changed under a stage");
        } else if !self.claim_with_label(index, times) {
            return;
        }
        let retiming = self.nodes[index].retiming.as_mut().expect("checked above");
        retiming.must_claim = false;
        let action = retiming.retime.after_claim(may_claim);
        self.execute_retime_action(index, action);
    }

    /// Returns whether the claim has succeeded.
    fn claim_with_label(&mut self, index: usize, times: Times) -> bool {
        let before = self.label();
        self.begin_log_write(index);
        let (number, key) = (self.nodes[index].number, self.nodes[index].key);
        let log = self.log.as_mut().expect("these worlds have a log");
        let done = match log.claim((number, key), LogKind::Plain, Some(times), &mut self.rng) {
            Ok(done) => done,
            Err(what) => {
                (self.checkers).record_if_violated(Property::Acknowledged, Err(what));
                return false;
            }
        };
        if self.label() != before {
            self.retimes.count("the label changes");
            self.trace_detail(|| format!("   n{number} changes the label"));
            let checker = &mut self.checkers.one_owner;
            let found = checker.on_ownership_reported(self.now, number, self.now, true);
            checker.dies(number);
            let found = found.map_err(|what| format!("the label changes: {what}"));
            self.checkers.record_if_violated(Property::OneOwner, found);
        }
        let succeeded = done.succeeded;
        self.send_abandoned_writes(index, done);
        succeeded
    }

    fn has_other_times(&self, index: usize) -> bool {
        let own = self.nodes[index].config.times;
        self.label().is_some_and(|times| times != own)
    }

    /// Returns whether a contender exits before it contends, because of the label.
    pub(super) fn is_refused_at_start(&mut self, index: usize) -> bool {
        self.has_other_times(index) && !self.rng.chance(UNCHECKED_STARTS_PER_MILLE)
    }

    /// Fails a contender's claim if the label has other times, and returns whether it has.
    pub(super) fn is_refused_at_claim(&mut self, index: usize) -> bool {
        let is_refused = self.nodes[index].tenant.must_claim && self.has_other_times(index);
        if is_refused {
            self.retimes.count("a contender holds the disk in vain");
            self.nodes[index].tenant.must_claim = false;
            self.send_to_tenancy(index, Input::LogFailed { fenced: false });
        }
        is_refused
    }

    /// Checks a leader that starts on a log with times.
    pub(super) fn check_new_leader(&mut self, index: usize) {
        let log = self.log.as_ref();
        let Some(log) = log.filter(|log| log.times().is_some() && !log.is_exposed()) else {
            return;
        };
        let epoch = log.epoch_of(self.nodes[index].number);
        let found = match epoch {
            _ if self.has_other_times(index) => Err("leads with other times than the log's".into()),
            Some(epoch) if epoch <= self.retimes.last_epoch => {
                Err(format!("leads with the used fencing number {epoch}"))
            }
            Some(_) | None => Ok(()),
        };
        self.retimes.last_epoch = epoch.unwrap_or(self.retimes.last_epoch);
        self.record_for_node(index, Property::Terms, found);
    }

    /// Checks a disk that has just lost its reservation.
    pub(super) fn check_not_opened_by_retime(&mut self) {
        if self.retimes.has_held_disk && !self.was_ever_cleared {
            let found = Err("the disk is open, although the command has held it".into());
            (self.checkers).record_if_violated(Property::DeposedWrites, found);
        }
    }
}
