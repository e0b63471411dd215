//! Handles a SCSI command: data transfer, fault injection and response.
//!
//! ```text
//!   data complete:  execute ─────────────────────────────────────► response
//!   otherwise:      accept ──► gather (R2T, Data-Out) ──► run ───► response
//!                      └── refused: respond at once, and discard later data
//! ```
//!
//! The logical unit decides whether to accept a command when the command arrives. An accepted
//! command may still be aborted during its data transfer.

use super::backend::Store;
use super::portal::{DEFERRED_WORK_MAX, DeferredWork, Work};
use super::quirks::{is_allowed_in_standby, rejection};
use super::session::{Context, Effect, Session, TASKS_MAX, Task};
use crate::device::schedule::{Action, truncated_write};
use crate::iscsi::negotiation::Parameters;
use crate::iscsi::pdu::{
    DataIn, DataInStatus, DataOut, NO_TAG, R2t, Residual, Response, ScsiCommand, ScsiResponse,
};
use crate::logical_unit::{
    Accepted, BLOCK_BYTES, COMPARE_BLOCKS_MAX, Outcome, TRANSFER_BLOCKS_MAX, Tag,
};
use crate::wire::cdb::{Cdb, Command};
use crate::wire::sense::Sense;
use crate::wire::status::Status;

/// Maximum parameter list length, enough for SPEC_I_PT with the maximum number of nexuses.
const PARAMETER_LIST_BYTES_MAX: u32 = 64 * 1024;

/// DATA PHASE ERROR (SPC-4 4.5.6): the data arrived out of order, or did not match what the target
/// requested.
const DATA_PHASE_ERROR: Sense = Sense::new(0x0b, 0x4b, 0x00);

/// LOGICAL UNIT NOT ACCESSIBLE, TARGET PORT IN STANDBY STATE (SPC-4 5.15.2.4.4).
const PORT_IN_STANDBY: Sense = Sense::new(0x02, 0x04, 0x0b);

/// LOGICAL UNIT NOT SUPPORTED (SPC-4 4.5.6).
const NO_SUCH_UNIT: Sense = Sense::new(0x05, 0x25, 0x00);

/// Protocol violated by the initiator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct OutOfOrder;

/// A command's outcome and transfer lengths.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CommandResult {
    pub outcome: Outcome,
    /// Expected Data Transfer Length.
    expected: u32,
    /// Number of Data-Out bytes that the CDB requires.
    needed: u32,
    /// Whether data flows to the initiator.
    read: bool,
}

/// A command that is still receiving its data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PendingWrite {
    pub tag: Tag,
    command: ScsiCommand,
    cdb: Cdb,
    /// Number of bytes that the CDB requires. The initiator will send `wanted` of these bytes.
    needed: u32,
    wanted: u32,
    data: Vec<u8>,
    /// Number of bytes received. Bytes beyond `wanted` are counted and discarded.
    received: u32,
    phase: Phase,
    r2t_sn: u32,
    data_sn: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Receiving unsolicited data, up to the first burst length.
    Unsolicited,
    /// No data has been requested.
    Idle,
    /// Receiving the data for an R2T, up to offset `end`.
    Solicited { transfer_tag: u32, end: u32 },
}

impl PendingWrite {
    /// Accepts a Data-Out PDU, which must be the next in sequence.
    pub(super) fn receive(
        &mut self,
        pdu: &DataOut,
        parameters: &Parameters,
    ) -> Result<(), OutOfOrder> {
        let (transfer_tag, end) = match self.phase {
            Phase::Unsolicited => (
                NO_TAG,
                parameters
                    .first_burst_bytes
                    .min(self.command.expected_bytes),
            ),
            Phase::Solicited { transfer_tag, end } => (transfer_tag, end),
            Phase::Idle => return Err(OutOfOrder),
        };
        let length = u32::try_from(pdu.data.len()).map_err(|_| OutOfOrder)?;
        let fits = length <= end.saturating_sub(self.received);
        if pdu.transfer_tag != transfer_tag
            || pdu.offset != self.received
            || pdu.data_sn != self.data_sn
            || !fits
        {
            return Err(OutOfOrder);
        }
        self.append_data(&pdu.data, length);
        self.data_sn += 1;
        let whole = self.received == end;
        match (self.phase, pdu.is_final) {
            (Phase::Solicited { .. }, true) if !whole => Err(OutOfOrder),
            (Phase::Solicited { .. }, false) if whole => Err(OutOfOrder),
            (_, true) => {
                self.phase = Phase::Idle;
                self.data_sn = 0;
                Ok(())
            }
            (_, false) => Ok(()),
        }
    }

    fn append_data(&mut self, data: &[u8], length: u32) {
        let room = (self.wanted as usize).saturating_sub(self.data.len());
        self.data.extend_from_slice(&data[..data.len().min(room)]);
        self.received += length;
    }
}

/// Returns whether the command is COMPARE AND WRITE. Its data length must match the CDB exactly,
/// because the length separates the compare half from the write half.
fn is_compare_and_write(cdb: &Cdb) -> bool {
    matches!(
        Command::parse(cdb.as_bytes()),
        Ok(Command::CompareAndWrite { .. })
    )
}

/// Returns the number of Data-Out bytes that a command requires. Returns 0 for an oversized
/// transfer, because the logical unit will reject the command.
fn data_out_bytes(cdb: &Cdb) -> u32 {
    match Command::parse(cdb.as_bytes()) {
        Ok(Command::Write { range, .. }) if range.blocks() <= TRANSFER_BLOCKS_MAX => {
            range.blocks() * BLOCK_BYTES
        }
        Ok(Command::CompareAndWrite { blocks, .. }) if blocks <= COMPARE_BLOCKS_MAX => {
            2 * u32::from(blocks) * BLOCK_BYTES
        }
        Ok(Command::PersistentReserveOut {
            parameter_list_length,
            ..
        }) => parameter_list_length.min(PARAMETER_LIST_BYTES_MAX),
        Ok(_) | Err(_) => 0,
    }
}

impl Session {
    /// Handles a SCSI Command PDU.
    pub(super) fn handle_command<S: Store>(
        &mut self,
        mut command: ScsiCommand,
        context: &mut Context<'_, S>,
    ) -> Effect {
        let immediate = std::mem::take(&mut command.data);
        let received = u32::try_from(immediate.len()).unwrap_or(u32::MAX);
        let first_burst = self
            .parameters
            .first_burst_bytes
            .min(command.expected_bytes);
        let unsolicited = command.write && !command.is_final;
        let allowed = (received == 0 || self.parameters.immediate_data && command.write)
            && received <= first_burst
            && !(unsolicited && self.parameters.initial_r2t);
        if !allowed {
            return Effect::Drop;
        }
        let Some(cdb) = Cdb::from_padded(&command.cdb) else {
            let outcome = check_condition(Sense::new(0x05, 0x20, 0x00));
            return self.complete_command(&command, 0, outcome, context);
        };
        if command.lun.number() != Some(super::LUN) {
            let outcome = missing_lun_outcome(&cdb);
            return self.complete_command(&command, 0, outcome, context);
        }
        let needed = data_out_bytes(&cdb);
        if self.in_standby && !is_allowed_in_standby(command.cdb[0]) {
            return self.complete_command(
                &command,
                needed,
                check_condition(PORT_IN_STANDBY),
                context,
            );
        }
        if let Some(sense) = rejection(&context.backend.quirks, context.now, &cdb) {
            return self.complete_command(&command, needed, check_condition(sense), context);
        }
        if command.write && command.expected_bytes != needed && is_compare_and_write(&cdb) {
            let outcome = match context.backend.accept(&self.nexus, &cdb, &[]) {
                Accepted::Ended(outcome) => outcome,
                Accepted::Waits(tag) => {
                    context.backend.unit.abort(tag);
                    check_condition(Sense::new(0x05, 0x24, 0x00))
                }
            };
            return self.complete_command(&command, needed, outcome, context);
        }
        let wanted = if command.write {
            needed.min(command.expected_bytes)
        } else {
            0
        };
        if !unsolicited && wanted <= received {
            let data = &immediate[..wanted as usize];
            return self.perform_command(&command, &cdb, needed, data, context);
        }
        if self.tasks.len() >= TASKS_MAX {
            let outcome = status_only_outcome(Status::TASK_SET_FULL);
            return self.complete_command(&command, needed, outcome, context);
        }
        match context.backend.accept(&self.nexus, &cdb, &[]) {
            Accepted::Ended(outcome) => self.complete_command(&command, needed, outcome, context),
            Accepted::Waits(tag) => {
                let task_tag = command.task_tag;
                let mut pending = PendingWrite {
                    tag,
                    cdb,
                    needed,
                    wanted,
                    data: Vec::new(),
                    received: 0,
                    phase: if unsolicited {
                        Phase::Unsolicited
                    } else {
                        Phase::Idle
                    },
                    r2t_sn: 0,
                    data_sn: 0,
                    command,
                };
                pending.append_data(&immediate, received);
                self.tasks.insert(task_tag, Task::Receiving(pending));
                self.advance_write(task_tag, context)
            }
        }
    }

    /// Requests more of a command's data, or executes the command if the data is complete.
    pub(super) fn advance_write<S: Store>(
        &mut self,
        task_tag: u32,
        context: &mut Context<'_, S>,
    ) -> Effect {
        let counters = self.counters();
        let Some(Task::Receiving(pending)) = self.tasks.get_mut(&task_tag) else {
            return Effect::None;
        };
        if pending.phase != Phase::Idle {
            return Effect::None;
        }
        if pending.received < pending.wanted {
            let left = pending.wanted - pending.received;
            let desired_bytes = left.min(self.parameters.max_burst_bytes);
            let transfer_tag = self.next_transfer_tag;
            self.next_transfer_tag = (transfer_tag + 1) % NO_TAG;
            let ask = R2t {
                lun: pending.command.lun,
                task_tag,
                transfer_tag,
                counters,
                r2t_sn: pending.r2t_sn,
                offset: pending.received,
                desired_bytes,
            };
            pending.r2t_sn += 1;
            pending.phase = Phase::Solicited {
                transfer_tag,
                end: pending.received + desired_bytes,
            };
            self.send(&Response::R2t(ask), context);
            return Effect::None;
        }
        let Some(Task::Receiving(pending)) = self.tasks.remove(&task_tag) else {
            return Effect::None;
        };
        self.run(pending, context)
    }

    /// Fails a command whose data transfer violates the protocol. The target discards any further
    /// data for that command.
    pub(super) fn fail_data_phase<S: Store>(
        &mut self,
        task_tag: u32,
        context: &mut Context<'_, S>,
    ) -> Effect {
        match self.tasks.remove(&task_tag) {
            Some(Task::Receiving(PendingWrite {
                tag,
                command,
                needed,
                ..
            })) => {
                context.backend.unit.abort(tag);
                self.complete_command(&command, needed, check_condition(DATA_PHASE_ERROR), context)
            }
            Some(Task::Waiting(_) | Task::ResponsePending) | None => Effect::None,
        }
    }

    /// Executes a command that arrived together with its data.
    fn perform_command<S: Store>(
        &mut self,
        command: &ScsiCommand,
        cdb: &Cdb,
        needed: u32,
        data: &[u8],
        context: &mut Context<'_, S>,
    ) -> Effect {
        let Some(action) = context.backend.command_fault(cdb) else {
            let outcome = context.backend.execute(&self.nexus, cdb, data);
            return self.complete_command(command, needed, outcome, context);
        };
        if let Action::LateEffect(span) = action {
            return match context.backend.accept(&self.nexus, cdb, data) {
                Accepted::Ended(_) => self.withhold_response(command),
                Accepted::Waits(tag) => {
                    self.defer_effect(command, tag, cdb, data.to_vec(), span, context);
                    Effect::None
                }
            };
        }
        if let Action::Truncate(bytes) = action
            && let Some(part) = truncated_write(cdb, data, bytes)
        {
            return self.write_part(command, part, context);
        }
        let nexus = self.nexus.clone();
        self.handle_faulty_command(command, cdb, needed, action, context, |context| {
            Some(context.backend.execute(&nexus, cdb, data))
        })
    }

    /// Performs a command that waited for its data.
    fn run<S: Store>(&mut self, pending: PendingWrite, context: &mut Context<'_, S>) -> Effect {
        let PendingWrite {
            tag,
            command,
            cdb,
            needed,
            data,
            ..
        } = pending;
        let Some(action) = context.backend.command_fault(&cdb) else {
            // An aborted command gets no response.
            return match context.backend.run(tag, &cdb, data) {
                Some(outcome) => self.complete_command(&command, needed, outcome, context),
                None => Effect::None,
            };
        };
        if let Action::LateEffect(span) = action {
            self.defer_effect(&command, tag, &cdb, data, span, context);
            return Effect::None;
        }
        if let Action::Truncate(bytes) = action
            && let Some(part) = truncated_write(&cdb, &data, bytes)
        {
            context.backend.unit.abort(tag);
            return self.write_part(&command, part, context);
        }
        let performs = matches!(
            action,
            Action::Transport
                | Action::TimeoutWithEffect
                | Action::Delay(_)
                | Action::Truncate(_)
                | Action::Clear { .. }
                | Action::Reset(_)
                | Action::NexusLoss
                | Action::PowerCycle
        );
        if !performs {
            context.backend.unit.abort(tag);
        }
        self.handle_faulty_command(&command, &cdb, needed, action, context, |context| {
            context.backend.run(tag, &cdb, data)
        })
    }

    /// Executes the first part of a write, and reports the rest as its residual.
    fn write_part<S: Store>(
        &mut self,
        command: &ScsiCommand,
        (cdb, data): (Cdb, &[u8]),
        context: &mut Context<'_, S>,
    ) -> Effect {
        let outcome = context.backend.execute(&self.nexus, &cdb, data);
        let moved = u32::try_from(data.len()).unwrap_or(u32::MAX);
        self.complete_command(command, moved, outcome, context)
    }

    /// Schedules a command to take effect later, without a response.
    fn defer_effect<S>(
        &mut self,
        command: &ScsiCommand,
        tag: Tag,
        cdb: &Cdb,
        data: Vec<u8>,
        span: std::time::Duration,
        context: &mut Context<'_, S>,
    ) {
        self.tasks.insert(command.task_tag, Task::Waiting(tag));
        defer(context, span, command.task_tag, Work::Run(tag, *cdb, data));
    }

    /// Records a command that will never get a response.
    fn withhold_response(&mut self, command: &ScsiCommand) -> Effect {
        if self.tasks.len() < TASKS_MAX {
            self.tasks.insert(command.task_tag, Task::ResponsePending);
        }
        Effect::None
    }

    /// Handles a command with an injected fault.
    fn handle_faulty_command<'a, S: Store>(
        &mut self,
        command: &ScsiCommand,
        cdb: &Cdb,
        needed: u32,
        action: Action,
        context: &mut Context<'a, S>,
        perform: impl FnOnce(&mut Context<'a, S>) -> Option<Outcome>,
    ) -> Effect {
        let outcome = match action {
            Action::Drop => return Effect::Drop,
            Action::Transport => {
                perform(context);
                return Effect::Drop;
            }
            Action::TimeoutWithoutEffect | Action::Hang | Action::LateEffect(_) => {
                return self.withhold_response(command);
            }
            Action::TimeoutWithEffect => {
                perform(context);
                return self.withhold_response(command);
            }
            Action::Delay(span) => {
                let Some(outcome) = perform(context) else {
                    return Effect::None;
                };
                let answer = command_result(command, needed, outcome);
                self.tasks.insert(command.task_tag, Task::ResponsePending);
                defer(context, span, command.task_tag, Work::Answer(answer));
                return Effect::None;
            }
            Action::Sense { key, asc, ascq } => Some(check_condition(Sense::new(key, asc, ascq))),
            Action::Status(status) => Some(status_only_outcome(Status(status))),
            Action::Conflict => Some(status_only_outcome(Status::RESERVATION_CONFLICT)),
            Action::Lie => Some(Outcome {
                status: Status::GOOD,
                sense: None,
                data_in: vec![0; fake_data_len(cdb, command.expected_bytes)],
            }),
            Action::Truncate(bytes) => perform(context).map(|mut outcome| {
                outcome.data_in.truncate(bytes);
                outcome
            }),
            Action::Clear { byte, mask } => perform(context).map(|mut outcome| {
                if let Some(value) = outcome.data_in.get_mut(byte) {
                    *value &= !mask;
                }
                outcome
            }),
            Action::Reset(scope) => {
                context.backend.unit.reset(scope);
                perform(context)
            }
            Action::NexusLoss => {
                context.backend.nexus_loss(&self.nexus);
                perform(context)
            }
            Action::PowerCycle => {
                context.backend.unit.power_cycle();
                perform(context)
            }
        };
        match outcome {
            Some(outcome) => self.complete_command(command, needed, outcome, context),
            None => Effect::None,
        }
    }

    fn complete_command<S: Store>(
        &mut self,
        command: &ScsiCommand,
        needed: u32,
        outcome: Outcome,
        context: &mut Context<'_, S>,
    ) -> Effect {
        let answer = command_result(command, needed, outcome);
        self.send_command_result(command.task_tag, &answer, context);
        Effect::None
    }

    /// Sends a command's data and status.
    pub(super) fn send_command_result<S: Store>(
        &mut self,
        task_tag: u32,
        answer: &CommandResult,
        context: &mut Context<'_, S>,
    ) {
        let CommandResult {
            outcome,
            expected,
            needed,
            read,
        } = answer;
        let bytes = u32::try_from(outcome.data_in.len()).unwrap_or(u32::MAX);
        let would_move = match outcome.status {
            Status::GOOD if *read => bytes,
            Status::GOOD => *needed,
            _ => 0,
        };
        let residual = match expected.checked_sub(would_move) {
            Some(0) => Residual::None,
            Some(less) => Residual::Underflow(less),
            None => Residual::Overflow(would_move - expected),
        };
        let data = if *read {
            &outcome.data_in[..bytes.min(*expected) as usize]
        } else {
            &[]
        };
        let status_in_data = outcome.status == Status::GOOD && !data.is_empty();
        let count = self.send_data(task_tag, data, residual, status_in_data, context);
        if status_in_data {
            return;
        }
        let response = ScsiResponse {
            task_tag,
            response: ScsiResponse::COMPLETED,
            status: outcome.status.0,
            sense: outcome
                .sense
                .as_ref()
                .map(|sense| sense.fixed().to_vec())
                .unwrap_or_default(),
            residual,
            exp_data_sn: count,
            counters: self.status_counters(),
        };
        self.send(&Response::Scsi(response), context);
    }

    /// Sends data in the negotiated segment and burst sizes. Returns the number of PDUs.
    fn send_data<S>(
        &mut self,
        task_tag: u32,
        data: &[u8],
        residual: Residual,
        with_status: bool,
        context: &mut Context<'_, S>,
    ) -> u32 {
        let segment = self.parameters.send_bytes_max as usize;
        let burst = self.parameters.max_burst_bytes as usize;
        let (mut offset, mut data_sn) = (0, 0);
        while offset < data.len() {
            let burst_end = (offset / burst + 1) * burst;
            let end = (offset + segment).min(burst_end).min(data.len());
            let last = end == data.len();
            let status = (last && with_status).then_some(DataInStatus {
                status: Status::GOOD.0,
                residual,
            });
            let pdu = DataIn {
                is_final: last || end == burst_end,
                task_tag,
                transfer_tag: NO_TAG,
                counters: if status.is_some() {
                    self.status_counters()
                } else {
                    self.counters()
                },
                data_sn,
                offset: u32::try_from(offset).unwrap_or(u32::MAX),
                status,
                ..DataIn::default()
            };
            pdu.emit_with(&data[offset..end], self.parameters.digests, context.out);
            offset = end;
            data_sn += 1;
        }
        data_sn
    }
}

/// Queues work to run after `span`. If the queue is full, the work is dropped and its command gets
/// no response.
fn defer<S>(context: &mut Context<'_, S>, span: std::time::Duration, task_tag: u32, work: Work) {
    if context.later.len() < DEFERRED_WORK_MAX {
        context.later.push(DeferredWork {
            due: context.now.saturating_add(span),
            connection: context.id,
            task_tag,
            work,
        });
    }
}

fn command_result(command: &ScsiCommand, needed: u32, outcome: Outcome) -> CommandResult {
    CommandResult {
        outcome,
        expected: command.expected_bytes,
        needed,
        read: command.read,
    }
}

/// Returns the data length of a response faked by an injected fault. This is the initiator's buffer
/// size, capped at the maximum transfer size.
fn fake_data_len(cdb: &Cdb, expected: u32) -> usize {
    match Command::parse(cdb.as_bytes()) {
        Ok(Command::Write { .. } | Command::PersistentReserveOut { .. }) => 0,
        Ok(_) | Err(_) => expected.min(TRANSFER_BLOCKS_MAX * BLOCK_BYTES) as usize,
    }
}

const fn status_only_outcome(status: Status) -> Outcome {
    Outcome {
        status,
        sense: None,
        data_in: Vec::new(),
    }
}

const fn check_condition(sense: Sense) -> Outcome {
    Outcome {
        status: Status::CHECK_CONDITION,
        sense: Some(sense),
        data_in: Vec::new(),
    }
}

/// Responds to a command for a LUN that has no logical unit (SPC-4 6.6.1, SAM-5 4.8). For a
/// standard INQUIRY, the first byte of the response says that there is no unit. Other commands are
/// rejected.
fn missing_lun_outcome(cdb: &Cdb) -> Outcome {
    const NO_UNIT_AT_LUN: u8 = 0x7f;
    match Command::parse(cdb.as_bytes()) {
        Ok(Command::Inquiry {
            vpd: None,
            allocation_length,
        }) => {
            let mut data_in = vec![0; 36];
            data_in[0] = NO_UNIT_AT_LUN;
            data_in[2] = 6;
            data_in[4] = 31;
            data_in.truncate(allocation_length.into());
            Outcome {
                status: Status::GOOD,
                sense: None,
                data_in,
            }
        }
        Ok(_) | Err(_) => check_condition(NO_SUCH_UNIT),
    }
}
