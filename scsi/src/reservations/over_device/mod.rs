//! Reservation operations as SCSI commands over any [`Device`].
//!
//! ```text
//!   Verb ──commands──> CDB, list ──Device──> Completion ──answer──> Answer
//!   ReadState ────────> read_state: repeats reads until the state is consistent
//!   ReadCapabilities ─> probe
//! ```
//!
//! Invariants:
//! * A mutating operation is one command, sent once. The exception is SPC-2 RESERVE and RELEASE,
//!   which fall back to the 6-byte form if the 10-byte form is unsupported.
//! * A read drains at most [`ATTENTIONS_MAX`] attentions and reports each of them.
//! * Observed support for a feature, or its absence, is recorded in the capabilities.
//!
//! This module does not retry changes, does not look up the holder after a conflict, and does not
//! read a clock. Its timeout applies to each command separately. `device::bounded` enforces one
//! timeout for a read that takes several commands.

mod answer;
mod commands;
mod probe;
mod read_state;
#[cfg(test)]
mod tests;

pub use answer::hint;

use super::Reservations;
use crate::device::attentions::ATTENTIONS_MAX;
use crate::device::{Completion, Data, Device};
use crate::reservation::{
    Answer, Attention, Capabilities, Exchange, Refusal, Reply, ResetScope, Support, Verb,
};
use crate::wire::cdb::Command;
use answer::{answer_of, reset_answer};
use std::time::Duration;

/// Which CDB length the disk supports for SPC-2 RESERVE and RELEASE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Spc2Form {
    Ten,
    Six,
}

/// Whether REPORT SUPPORTED OPERATION CODES still needs to be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OpcodeProbeState {
    Unasked,
    /// Send REPORT SUPPORTED OPERATION CODES only if the disk lacks persistent reservations, to
    /// check for SPC-2 support.
    OnlyWithoutPersistent,
    Asked,
}

/// Implements reservation operations on a SCSI device.
#[derive(Debug)]
pub struct OverDevice<D> {
    device: D,
    capabilities: Capabilities,
    spc2_form: Spc2Form,
    opcodes: OpcodeProbeState,
}

/// A read's per-command timeout, and the attentions drained so far.
struct ReadContext {
    bound: Duration,
    attentions: Vec<Attention>,
}

impl<D: Device> OverDevice<D> {
    /// Wraps a device whose capabilities are not known yet.
    pub fn new(device: D) -> Self {
        Self {
            device,
            capabilities: Capabilities {
                attentions: Support::Yes,
                ..Capabilities::default()
            },
            spc2_form: Spc2Form::Ten,
            opcodes: OpcodeProbeState::Unasked,
        }
    }

    /// Skips the operation code query on disks with persistent reservations. An arbiter finds out
    /// whether a command is supported by sending it.
    #[must_use]
    pub fn for_an_arbiter(self) -> Self {
        Self {
            opcodes: OpcodeProbeState::OnlyWithoutPersistent,
            ..self
        }
    }

    /// Sends a read command, and repeats it a limited number of times while the disk responds with
    /// a unit attention.
    ///
    /// Returns `Err` for any outcome other than GOOD.
    fn read(
        &mut self,
        verb: &Verb,
        command: &Command,
        buffer: &mut [u8],
        reading: &mut ReadContext,
    ) -> Result<Completion, Answer> {
        loop {
            let data = if buffer.is_empty() {
                Data::None
            } else {
                Data::In(buffer)
            };
            let result = self.device.execute(&command.cdb(), data, reading.bound);
            match answer_of(verb, result.clone()) {
                Answer::Done(_) => return result.map_err(answer::error_answer),
                Answer::Attention(attention) if reading.attentions.len() < ATTENTIONS_MAX => {
                    reading.attentions.push(attention);
                }
                Answer::Attention(attention) => {
                    let sense = crate::wire::sense::Sense::unit_attention(attention);
                    return Err(Answer::Refused(Refusal::Sense(sense)));
                }
                answer @ (Answer::Conflict { .. }
                | Answer::Refused(_)
                | Answer::Unsupported
                | Answer::OutcomeUnknown(_)
                | Answer::NotSent(_)) => return Err(answer),
            }
        }
    }

    fn with_read_context(
        &mut self,
        bound: Duration,
        read: impl FnOnce(&mut Self, &mut ReadContext) -> Answer,
    ) -> Exchange {
        let mut reading = ReadContext {
            bound,
            attentions: Vec::new(),
        };
        let answer = read(self, &mut reading);
        Exchange {
            answer,
            attentions: reading.attentions,
        }
    }

    /// RESERVE or RELEASE of SPC-2.
    fn send_spc2_command(
        &mut self,
        verb: &Verb,
        ten: Command,
        six: Command,
        bound: Duration,
    ) -> Answer {
        let mut send = |command: Command| {
            let result = self.device.execute(&command.cdb(), Data::None, bound);
            answer_of(verb, result)
        };
        let mut answer = match self.spc2_form {
            Spc2Form::Ten => send(ten),
            Spc2Form::Six => send(six),
        };
        if answer == Answer::Unsupported && self.spc2_form == Spc2Form::Ten {
            self.spc2_form = Spc2Form::Six;
            answer = send(six);
        }
        record_support(&mut self.capabilities.spc2, &answer);
        answer
    }

    /// One PERSISTENT RESERVE OUT.
    fn send_pr_out(&mut self, verb: &Verb, bound: Duration) -> Answer {
        let Some(out) = commands::pr_out(verb) else {
            return Answer::Unsupported;
        };
        let result = self
            .device
            .execute(&out.command.cdb(), Data::Out(&out.list), bound);
        let answer = answer_of(verb, result);
        if matches!(answer, Answer::Done(_)) {
            self.capabilities.persistent = Support::Yes;
        }
        if matches!(verb, Verb::Preempt { abort: true, .. }) {
            record_support(&mut self.capabilities.preempt_and_abort, &answer);
        }
        if matches!(verb, Verb::ReplaceLost { .. }) {
            record_support(&mut self.capabilities.replace_lost, &answer);
        }
        answer
    }

    fn reset(&mut self, scope: ResetScope, escalate: bool, bound: Duration) -> Answer {
        let answer = reset_answer(self.device.reset(scope, escalate, bound));
        let resets = &mut self.capabilities.resets;
        let support = match scope {
            ResetScope::Lun => &mut resets.lun,
            ResetScope::Target => &mut resets.target,
            ResetScope::Bus => &mut resets.bus,
            ResetScope::Host => &mut resets.host,
        };
        record_support(support, &answer);
        answer
    }
}

/// Marks a feature as supported after a success, and as unsupported after `Unsupported`. Other
/// outcomes prove nothing.
fn record_support(support: &mut Support, answer: &Answer) {
    match answer {
        Answer::Done(_) => *support = Support::Yes,
        Answer::Unsupported => *support = Support::No,
        Answer::Conflict { .. }
        | Answer::Attention(_)
        | Answer::Refused(_)
        | Answer::OutcomeUnknown(_)
        | Answer::NotSent(_) => {}
    }
}

impl<D: Device> Reservations for OverDevice<D> {
    fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        match verb {
            Verb::TestUnitReady => self.with_read_context(bound, |this, reading| {
                match this.read(verb, &Command::TestUnitReady, &mut [], reading) {
                    Ok(_) => Answer::Done(Reply::Good),
                    Err(answer) => answer,
                }
            }),
            Verb::ReadState => {
                self.with_read_context(bound, |this, reading| this.read_state(reading))
            }
            Verb::ReadCapabilities => {
                self.with_read_context(bound, |this, reading| this.probe(reading))
            }
            Verb::Spc2Reserve => self
                .send_spc2_command(verb, Command::Reserve10, Command::Reserve6, bound)
                .into(),
            Verb::Spc2Release => self
                .send_spc2_command(verb, Command::Release10, Command::Release6, bound)
                .into(),
            Verb::Register { .. }
            | Verb::RegisterIgnoringExisting { .. }
            | Verb::Reserve { .. }
            | Verb::Release { .. }
            | Verb::Clear { .. }
            | Verb::Preempt { .. }
            | Verb::Move { .. }
            | Verb::ReplaceLost { .. } => self.send_pr_out(verb, bound).into(),
            Verb::ClearTaskSet => {
                let answer = reset_answer(self.device.clear_task_set(bound));
                record_support(&mut self.capabilities.clear_task_set, &answer);
                answer.into()
            }
            Verb::Reset { scope, escalate } => self.reset(*scope, *escalate, bound).into(),
        }
    }
}
