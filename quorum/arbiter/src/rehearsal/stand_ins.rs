//! One pass over the stand-ins on one path.

use super::Plan;
use crate::disk::block_commands::Geometry;
use crate::disk::exclusion::{Exclusion, WriteProtected, probe_path};
use quorum_protocol::arbitration::NodeNumber;
use quorum_protocol::arbitration::rehearsal::{Cause, Finding, Outcome, Reason, Step};
use scsi::disk::{Identity, Path};
use scsi::procedures::busy;
use scsi::procedures::transient::{Transient, sense_of};
use scsi::reservation::{Answer, Exchange, Reply, Verb};
use scsi::wire::sense::key;
use std::time::{Duration, Instant};

/// The shortest wait for a stand-in. It separates a command that is slow from one that is lost.
const PATIENCE_MIN: Duration = Duration::from_secs(2);

pub(super) struct PathPass<'a> {
    pub(super) path: &'a mut Path,
    pub(super) plan: &'a Plan,
    pub(super) identity: &'a Identity,
    /// The first blocks of the disk, as this pass has read them.
    pub(super) blocks: Vec<u8>,
    /// Whether the disk had a reservation at the start of the pass.
    is_held: bool,
    /// The disk's size, and the time of that short query.
    pub(super) size: Option<(Geometry, Duration)>,
    /// Whether a transfer has had no response.
    pub(super) is_wedged: bool,
}

impl<'a> PathPass<'a> {
    pub(super) const fn new(path: &'a mut Path, plan: &'a Plan, identity: &'a Identity) -> Self {
        Self {
            path,
            plan,
            identity,
            blocks: Vec::new(),
            is_held: false,
            size: None,
            is_wedged: false,
        }
    }

    /// Takes the steps in order, up to the first failure.
    pub(super) fn run(&mut self, steps: &[Step]) -> Vec<Finding> {
        let mut findings = Vec::new();
        for &step in steps {
            let outcome = match (step, self.plan.node) {
                (Step::ReadState, _) => self.read_state(),
                (Step::Nexus, Some(node)) => self.test_nexus(node),
                (Step::Read, _) => self.read_blocks(),
                (Step::Writable, _) => self.test_writable(),
                (Step::Write, _) => self.send_blocks(),
                (Step::Nexus, None) | (Step::Change | Step::Barrier | Step::Flush, _) => continue,
            };
            let is_last = self.is_wedged || matches!(outcome, Outcome::Failed(_));
            findings.push(Finding {
                path: self.path.name.clone(),
                step,
                outcome,
            });
            if is_last {
                break;
            }
        }
        findings
    }

    pub(super) fn patience(&self) -> Duration {
        self.plan.transfer_bound.max(PATIENCE_MIN)
    }

    fn read_state(&mut self) -> Outcome {
        let (patience, bound) = (self.patience(), self.plan.times.command_bound);
        let mut took = Duration::ZERO;
        let mut read = |left| {
            let began = Instant::now();
            let exchange = self.path.reservations.perform(&Verb::ReadState, left);
            took = began.elapsed();
            exchange
        };
        let is_busy =
            |it: &Exchange| Transient::of(&Verb::ReadState, &it.answer) == Some(Transient::Busy);
        let mut exchange = busy::repeat(patience, &mut read, is_busy, || true);
        // Each attention has cost a further command.
        if !exchange.attentions.is_empty() {
            exchange = read(patience);
        }
        let why = exchange.answer.to_string();
        Outcome::Failed(match exchange.answer {
            Answer::Done(_) if took > bound => Cause::Slow { took, bound },
            Answer::Done(reply) => {
                self.is_held = matches!(reply, Reply::State(state) if state.reservation.is_some());
                return Outcome::Proven { took };
            }
            ref answer if sense_of(answer).is_some_and(|sense| sense.key == key::NOT_READY) => {
                Cause::NotReady(why)
            }
            Answer::OutcomeUnknown(_) | Answer::NotSent(_) => Cause::Unreachable(why),
            Answer::Conflict { .. }
            | Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::Unsupported => Cause::Refused(why),
        })
    }

    fn test_nexus(&mut self, node: NodeNumber) -> Outcome {
        if !self.is_held {
            return Outcome::Unproven(Reason::NotHeld);
        }
        let (began, patience) = (Instant::now(), self.patience());
        match probe_path(std::slice::from_mut(self.path), node, patience) {
            Ok(Exclusion::Proven) => Outcome::Proven {
                took: began.elapsed(),
            },
            Ok(Exclusion::Disproven) => Outcome::Failed(Cause::SharedNexus),
            Ok(Exclusion::Unproven(why)) => Outcome::Unproven(Reason::Inconclusive(why)),
            Err(WriteProtected) => Outcome::Failed(Cause::WriteProtected),
        }
    }
}
