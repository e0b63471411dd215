//! Performs reservation operations by sending NVMe passthrough commands to the namespace's device
//! node.
//!
//! This module avoids `IOC_PR_*`, because older kernels send wrong RELEASE and CLEAR commands,
//! cannot unregister, and do not report the registrants.
//!
//! | file | responsibility |
//! |---|---|
//! | `namespace` | creates the handles for reservations and blocks |
//! | `topology`, `routes` | the controllers, and which device node takes a command |
//! | `names` | the identifiers that the namespace reports |
//! | `blocks` | block I/O for a log |
//! | `quiesce`, `write_record` | how long a lost write may land, and the host's record of one |
//!
//! Invariants:
//! * The registrant is the host identifier, not the path, so all of a host's controllers share one
//!   registration.
//! * Every command has the kernel's own timeout. Its expiry resets the controller for all its
//!   namespaces, and ends no command at the target, so a shorter one would gain no safety.
//! * A report is either complete or an error.
//! * A positive result is an NVMe status, never success.
//! * The node is opened read-only. As measured on Linux 7.3, that is enough to read the report,
//!   while changes need CAP_SYS_ADMIN.
//! * Unit attentions, SPC-2 reservations, resets and CLEAR TASK SET are unavailable.

mod blocks;
mod calls;
mod commands;
mod names;
mod namespace;
mod quiesce;
mod routes;
#[cfg(test)]
mod tests;
mod topology;
mod write_record;

pub(super) use calls::NamespaceNode;
pub(super) use namespace::{Namespace, User};
pub(super) use topology::host_id_of;

use super::abi::NvmePassthruCmd;
use super::errno;
use crate::procedures::transient::outcome_of;
use crate::reservation::{
    Answer, Capabilities, Exchange, PersistentState, Refusal, Reply, ResetSupport, Support,
    TypeMask, Uncertainty, Unsent, Verb,
};
use crate::reservations::Reservations;
use crate::wire::ParameterError;
use crate::wire::nvme::{
    IDENTIFY_LENGTH, IdentifyController, IdentifyNamespace, NvmeStatus, ReportForm,
    ReservationCommand, ReservationReport,
};
use nix::errno::Errno;
use std::time::Duration;

/// The data phase of a passthrough command.
pub(super) enum Transfer<'a> {
    In(&'a mut [u8]),
    Out(&'a [u8]),
}

/// Abstracts the ioctls, so that result handling can be tested without a disk.
pub(super) trait Calls: Send {
    /// Starts an operation. A call that cannot be sent within `bound` may fail with EBUSY.
    fn begin(&mut self, _bound: Duration) {}
    /// Returns the node's namespace ID.
    fn namespace_id(&mut self) -> Result<u32, Errno>;
    /// An I/O command; a positive result is its NVMe status.
    fn io(&mut self, command: NvmePassthruCmd, data: Transfer<'_>) -> Result<i32, Errno>;
    /// An admin command; a positive result is its NVMe status.
    fn admin(&mut self, command: NvmePassthruCmd, data: Transfer<'_>) -> Result<i32, Errno>;
}

/// Status code type 3: path related.
const PATH_STATUS_TYPE: u16 = 0x300;
/// The opcode of the IDENTIFY admin command, followed by its CNS values.
const IDENTIFY: u8 = 0x06;
const CNS_NAMESPACE: u32 = 0;
const CNS_CONTROLLER: u32 = 1;

/// The result of a call that was not sent, because another namespace has the ID now.
const REPLACED: Errno = Errno::EREMCHG;

/// Number of registrants that fit in the buffer for the first Reservation Report.
const INITIAL_REGISTRANT_CAPACITY: u16 = 32;
/// Maximum size of a Reservation Report in bytes. This fits about 4,000 controllers, far more than
/// any cluster has.
const REPORT_BYTES_MAX: usize = 256 * 1024;
/// Maximum number of attempts to read a Reservation Report. Each attempt uses a larger buffer.
const REPORT_ATTEMPTS_MAX: usize = 4;

/// A namespace accessed through NVMe passthrough.
pub(super) struct Nvme<C = NamespaceNode> {
    calls: C,
    name: String,
    namespace: Option<u32>,
    /// The form of host identifiers that the controller last accepted.
    form: ReportForm,
    capabilities: Capabilities,
}

impl Nvme<NamespaceNode> {
    /// Creates a backend for this device node. `name` is used in messages.
    pub(super) fn new(node: NamespaceNode, name: String) -> Self {
        Self::with_calls(node, name)
    }
}

impl<C: Calls> Nvme<C> {
    fn with_calls(calls: C, name: String) -> Self {
        let capabilities = Capabilities {
            spc2: Support::No,
            all_target_ports: Support::No,
            specify_initiator_ports: Support::No,
            replace_lost: Support::No,
            full_status: Support::Yes,
            host_registration: true,
            clear_task_set: Support::No,
            attentions: Support::No,
            resets: ResetSupport {
                lun: Support::No,
                target: Support::No,
                bus: Support::No,
                host: Support::No,
            },
            ..Capabilities::default()
        };
        Self {
            calls,
            name,
            namespace: None,
            form: ReportForm::Extended,
            capabilities,
        }
    }

    fn namespace(&mut self) -> Result<u32, Answer> {
        if let Some(id) = self.namespace {
            return Ok(id);
        }
        let id = self
            .calls
            .namespace_id()
            .map_err(|error| error_answer(error, &self.name))?;
        self.namespace = Some(id);
        Ok(id)
    }

    fn prepare_command(&mut self, command: NvmePassthruCmd) -> Result<NvmePassthruCmd, Answer> {
        Ok(NvmePassthruCmd {
            nsid: self.namespace()?,
            ..command
        })
    }

    fn check_result(&self, called: Result<i32, Errno>) -> Result<(), Answer> {
        let status = called.map_err(|error| error_answer(error, &self.name))?;
        status_answer(status, &self.name).map_or(Ok(()), Err)
    }

    fn change_reservation(&mut self, verb: &Verb) -> Result<(), Answer> {
        let wanted = commands::command_of(verb).ok_or(Answer::Unsupported)?;
        let data = wanted.data_out().unwrap_or_default();
        let command = self.prepare_command(to_passthrough_command(&wanted))?;
        let called = self.calls.io(command, Transfer::Out(&data));
        let result = (self.check_result(called)).map_err(|answer| outcome_of(verb, answer));
        // The standard requires the abort, but SPDK's target rejects it up to version 25.09.
        // Without a victim, the invalid field may be the missing key instead.
        if let Verb::Preempt {
            abort: true,
            victim: Some(_),
            ..
        } = verb
        {
            if result.is_ok() {
                self.capabilities.preempt_and_abort = Support::Yes;
            } else if result == Err(Answer::Refused(Refusal::Nvme(NvmeStatus::INVALID_FIELD.0))) {
                self.capabilities.preempt_and_abort = Support::No;
                return Err(Answer::Unsupported);
            }
        }
        result
    }

    fn read_state(&mut self) -> Result<PersistentState, Answer> {
        let mut room = self.form.length(INITIAL_REGISTRANT_CAPACITY);
        for _ in 0..REPORT_ATTEMPTS_MAX {
            let bytes = self.read_report(&mut room)?;
            match ReservationReport::parse(self.form, &bytes) {
                Ok(report) => {
                    self.capabilities.persistent = Support::Yes;
                    self.capabilities.aptpl_active = if report.persists {
                        Support::Yes
                    } else {
                        Support::No
                    };
                    return Ok(report.into_state());
                }
                Err(ParameterError::Incomplete { needed }) if needed > REPORT_BYTES_MAX => break,
                // Leave room for hosts that register in the meantime.
                Err(ParameterError::Incomplete { needed }) => room += needed,
                Err(error) => return Err(malformed_answer(format!("reservation report: {error}"))),
            }
        }
        Err(malformed_answer(
            "the reservation report kept outgrowing its buffer".to_owned(),
        ))
    }

    /// Reads one Reservation Report, in the host identifier format that the controller accepts.
    fn read_report(&mut self, room: &mut usize) -> Result<Vec<u8>, Answer> {
        let other = match self.form {
            ReportForm::Extended => ReportForm::Short,
            ReportForm::Short => ReportForm::Extended,
        };
        match self.read_report_in_form(self.form, *room) {
            Err(Answer::Refused(Refusal::Nvme(status)))
                if NvmeStatus(status) == NvmeStatus::HOST_ID_INCONSISTENT =>
            {
                self.form = other;
                *room = other.length(INITIAL_REGISTRANT_CAPACITY).max(*room);
                self.read_report_in_form(other, *room)
            }
            report => report,
        }
    }

    fn read_report_in_form(&mut self, form: ReportForm, room: usize) -> Result<Vec<u8>, Answer> {
        let mut bytes = vec![0; room];
        let report = ReservationCommand::Report {
            form,
            bytes: u32::try_from(room).unwrap_or(u32::MAX),
        };
        let command = self.prepare_command(to_passthrough_command(&report))?;
        let called = self.calls.io(command, Transfer::In(&mut bytes));
        self.check_result(called).map(|()| bytes)
    }

    fn probe(&mut self) -> Result<Capabilities, Answer> {
        let broken = |error: ParameterError| malformed_answer(format!("identify: {error}"));
        let controller = self.identify(CNS_CONTROLLER)?;
        let controller = IdentifyController::parse(&controller).map_err(broken)?;
        controller.record_capabilities(&mut self.capabilities);
        let namespace = self.identify(CNS_NAMESPACE)?;
        let namespace = IdentifyNamespace::parse(&namespace).map_err(broken)?;
        namespace.record_capabilities(&mut self.capabilities);
        // A RESCAP of zero means that the namespace lacks reservations, even if its controller
        // supports them.
        if !controller.reservations || namespace.types == TypeMask::default() {
            self.capabilities.persistent = Support::No;
            return Ok(self.capabilities);
        }
        self.read_state()?;
        Ok(self.capabilities)
    }

    fn identify(&mut self, cns: u32) -> Result<Vec<u8>, Answer> {
        let mut data = vec![0; IDENTIFY_LENGTH];
        let mut command = self.prepare_command(NvmePassthruCmd {
            opcode: IDENTIFY,
            cdw10: cns,
            ..bytemuck::Zeroable::zeroed()
        })?;
        if cns == CNS_CONTROLLER {
            // Identifying the controller does not involve a namespace, so set the namespace ID to
            // 0.
            command.nsid = 0;
        }
        let called = self.calls.admin(command, Transfer::In(&mut data));
        self.check_result(called).map(|()| data)
    }
}

fn to_passthrough_command(command: &ReservationCommand) -> NvmePassthruCmd {
    NvmePassthruCmd {
        opcode: command.opcode(),
        cdw10: command.cdw10(),
        cdw11: command.cdw11(),
        ..bytemuck::Zeroable::zeroed()
    }
}

/// Maps an ioctl result to an `Answer`, or to `None` on success.
fn status_answer(result: i32, name: &str) -> Option<Answer> {
    if result == 0 {
        return None;
    }
    let status = NvmeStatus(u16::try_from(result & 0x7fff).unwrap_or(u16::MAX)).code();
    Some(if status == NvmeStatus::RESERVATION_CONFLICT {
        Answer::Conflict { holder: None }
    } else if status == NvmeStatus::INVALID_OPCODE {
        Answer::Unsupported
    } else if status.scsi_failure().is_none() {
        Answer::OutcomeUnknown(Uncertainty::Transport(format!("{name}: {status}")))
    } else {
        Answer::Refused(Refusal::Nvme(status.0))
    })
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "errno values are open-ended, and an unknown one means an unknown outcome"
)]
fn error_answer(error: Errno, name: &str) -> Answer {
    match error {
        Errno::EPERM | Errno::EACCES => Answer::NotSent(Unsent::NotPermitted(format!(
            "{name}: CAP_SYS_ADMIN (NVMe passthrough)"
        ))),
        Errno::ENOTTY | Errno::EOPNOTSUPP => Answer::Unsupported,
        Errno::ENODEV | Errno::ENXIO | Errno::EINVAL => Answer::NotSent(Unsent::NoPath(format!(
            "{name}: {}",
            errno::describe(error)
        ))),
        // Native multipath has found no path.
        Errno::EAGAIN => {
            Answer::NotSent(Unsent::NoPath(format!("{name} has no usable controller")))
        }
        REPLACED => Answer::NotSent(Unsent::NoPath(format!(
            "{name} now leads to a different namespace, which is left alone; attach the original \
             again, or run `nvme ns-rescan` if the change is intended"
        ))),
        Errno::EBUSY => Answer::NotSent(Unsent::Busy),
        Errno::ETIMEDOUT => Answer::OutcomeUnknown(Uncertainty::TimedOut),
        // EINTR means that the command was cancelled, or the controller was reset, while the
        // command was in flight.
        other => Answer::OutcomeUnknown(Uncertainty::Transport(format!(
            "{name}: {}",
            errno::describe(other)
        ))),
    }
}

fn malformed_answer(what: String) -> Answer {
    Answer::Refused(Refusal::Malformed(what))
}

impl<C: Calls> Reservations for Nvme<C> {
    fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        self.calls.begin(bound);
        let reply = match verb {
            Verb::ReadState => self.read_state().map(Reply::State),
            Verb::ReadCapabilities => self.probe().map(Reply::Capabilities),
            Verb::TestUnitReady
            | Verb::Spc2Reserve
            | Verb::Spc2Release
            | Verb::Register { .. }
            | Verb::RegisterIgnoringExisting { .. }
            | Verb::Reserve { .. }
            | Verb::Release { .. }
            | Verb::Clear { .. }
            | Verb::Preempt { .. }
            | Verb::Move { .. }
            | Verb::ReplaceLost { .. }
            | Verb::ClearTaskSet
            | Verb::Reset { .. } => self.change_reservation(verb).map(|()| Reply::Good),
        };
        match reply {
            Ok(reply) => Answer::Done(reply).into(),
            Err(answer) => answer.into(),
        }
    }
}
