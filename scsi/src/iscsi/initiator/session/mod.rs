//! A session in full feature phase, as a pure state machine: turns commands into PDUs, and PDUs
//! into results.
//!
//! ```text
//!   command ──► Request…              Response ──► Data, R2T served, Ended
//!   abandon ──► ABORT TASK            late responses to the task are discarded
//! ```
//!
//! Invariants:
//! * The caller has one task at a time. Up to [`ABANDONED_MAX`] abandoned tasks
//!   ([`Session::abandon`]) are tracked until the target completes them, and never touch a later
//!   caller's data.
//! * Data is accepted only in order and within the requested length. Anything else terminates the
//!   session.
//! * Requests never exceed the command window or the negotiated lengths.

use super::login::LoggedIn;
use crate::iscsi::negotiation::Parameters;
use crate::iscsi::pdu::{
    Async, AsyncEvent, Counters, DataIn, DataOut, LogoutReason, LogoutRequest, Lun, NO_TAG, NopIn,
    NopOut, R2t, Reject, RejectReason, Request, Residual, Response, ScsiCommand, ScsiResponse,
    TaskAnswer, TaskAttribute, TaskFunction, TaskRequest, TextRequest, TextResponse,
};
use crate::iscsi::serial::Serial;
use crate::wire::cdb::Cdb;
use crate::wire::status::Status;

/// Maximum number of abandoned tasks that the target has not completed. At this limit the target is
/// considered dead.
pub const ABANDONED_MAX: usize = 8;

/// The direction and length of a command's data transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// No data transfer.
    None,
    /// The target sends at most this many bytes to the initiator.
    In(u32),
    /// The initiator sends this many bytes to the target.
    Out(u32),
}

/// The result of handling a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// Nothing that concerns the caller.
    Nothing,
    /// Data has arrived for the caller's command.
    Data {
        /// The byte offset in the caller's buffer.
        offset: usize,
        /// The received bytes.
        data: Vec<u8>,
        /// The SAM status, if this PDU also completed the command.
        last: Option<Status>,
    },
    /// The caller's command completed.
    Ended {
        /// The SAM status.
        status: Status,
        /// The raw sense data.
        sense: Vec<u8>,
        /// Number of bytes transferred.
        transferred: usize,
    },
    /// The target rejected the caller's command or task management function.
    Rejected(RejectReason),
    /// The target failed the command without a SAM status.
    TargetFailure(u8),
    /// The target responded to the caller's task management function.
    Function(TaskAnswer),
    /// The target answered the caller's logout.
    LoggedOut,
    /// The target answered a ping.
    Pong,
    /// The target will end the session.
    Ending,
}

/// A protocol violation by the target, which makes the session unusable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the target violated the protocol: {0}")]
pub struct ProtocolViolation(pub &'static str);

/// The caller's outstanding request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PendingRequest {
    Command {
        tag: u32,
        direction: Direction,
        /// Number of bytes received or sent so far.
        moved: u32,
        data_sn: u32,
    },
    Function {
        tag: u32,
    },
    Logout {
        tag: u32,
    },
}

/// A request that the caller has abandoned and the target has not completed yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct AbandonedRequest {
    /// The tag of the task, function or logout.
    tag: u32,
    /// The tag of the unanswered ABORT TASK for the request.
    aborted_by: Option<u32>,
    /// Whether the request is a command that sends data.
    is_write: bool,
}

/// A session in full feature phase.
#[derive(Debug)]
pub struct Session {
    parameters: Parameters,
    lun: Lun,
    cmd_sn: Serial,
    max_cmd_sn: Serial,
    exp_stat_sn: Serial,
    next_tag: u32,
    waiting: Option<PendingRequest>,
    abandoned: Vec<AbandonedRequest>,
    ping: Option<u32>,
}

impl Session {
    /// Asks a discovery session for all targets, or with a response's `transfer_tag` for the rest.
    pub(super) fn send_targets(&self, transfer_tag: u32) -> Request {
        let text: &[u8] = if transfer_tag == NO_TAG {
            b"SendTargets=All\0"
        } else {
            b""
        };
        Request::Text(TextRequest {
            immediate: true,
            is_final: true,
            more: false,
            lun: self.lun,
            task_tag: self.next_tag,
            transfer_tag,
            cmd_sn: self.cmd_sn,
            exp_stat_sn: self.exp_stat_sn,
            text: text.to_vec(),
        })
    }

    /// Counts a response to [`Self::send_targets`].
    pub(super) fn acknowledge_text(&mut self, response: &TextResponse) {
        self.exp_stat_sn = response.counters.stat_sn.next();
    }

    /// Creates a session from a completed login.
    #[must_use]
    pub fn new(logged_in: &LoggedIn, lun: Lun) -> Self {
        Self {
            parameters: logged_in.parameters,
            lun,
            cmd_sn: logged_in.cmd_sn,
            max_cmd_sn: logged_in.max_cmd_sn,
            exp_stat_sn: logged_in.exp_stat_sn,
            next_tag: 1,
            waiting: None,
            abandoned: Vec::new(),
            ping: None,
        }
    }

    /// Returns whether the target can accept another command.
    #[must_use]
    pub fn is_window_open(&self) -> bool {
        !self.max_cmd_sn.is_before(self.cmd_sn)
    }

    /// Returns whether enough tasks have been abandoned to consider the target dead.
    #[must_use]
    pub const fn has_too_many_abandoned_tasks(&self) -> bool {
        self.abandoned.len() >= ABANDONED_MAX
    }

    /// Returns whether an abandoned write may still take effect.
    pub(super) fn has_abandoned_write(&self) -> bool {
        self.abandoned.iter().any(|one| one.is_write)
    }

    /// Returns whether the target has refused to abort such a write.
    pub(super) fn has_unabortable_write(&self) -> bool {
        self.abandoned
            .iter()
            .any(|one| one.is_write && one.aborted_by.is_none())
    }

    fn allocate_task_tag(&mut self) -> u32 {
        let tag = self.next_tag;
        self.next_tag = match tag.wrapping_add(1) {
            NO_TAG => 0,
            next => next,
        };
        tag
    }

    /// Starts a command. The caller must keep the outgoing `data` for later R2Ts.
    ///
    /// # Panics
    /// Panics if a task is in progress or the window is closed. The caller must check first.
    pub fn command(
        &mut self,
        cdb: &Cdb,
        direction: Direction,
        data: &[u8],
        mut send: impl FnMut(Request),
    ) {
        assert!(self.waiting.is_none(), "one task at a time");
        assert!(self.is_window_open(), "the window is open");
        let tag = self.allocate_task_tag();
        let (expected_bytes, immediate) = match direction {
            Direction::None => (0, 0),
            Direction::In(bytes) => (bytes, 0),
            Direction::Out(bytes) if self.parameters.immediate_data => {
                let most = self
                    .parameters
                    .send_bytes_max
                    .min(self.parameters.first_burst_bytes);
                (bytes, bytes.min(most))
            }
            Direction::Out(bytes) => (bytes, 0),
        };
        let unsolicited = match direction {
            Direction::Out(bytes) if !self.parameters.initial_r2t => {
                bytes.min(self.parameters.first_burst_bytes)
            }
            Direction::Out(_) | Direction::In(_) | Direction::None => immediate,
        };
        let mut padded = cdb.as_bytes().to_vec();
        padded.resize(padded.len().max(16), 0);
        send(Request::ScsiCommand(ScsiCommand {
            immediate: false,
            is_final: unsolicited <= immediate,
            read: matches!(direction, Direction::In(_)),
            write: matches!(direction, Direction::Out(_)),
            attribute: TaskAttribute::Simple,
            lun: self.lun,
            task_tag: tag,
            expected_bytes,
            cmd_sn: self.cmd_sn,
            exp_stat_sn: self.exp_stat_sn,
            cdb: padded,
            data: data[..immediate as usize].to_vec(),
        }));
        self.cmd_sn = self.cmd_sn.next();
        self.send_data(tag, NO_TAG, data, immediate..unsolicited, &mut send);
        self.waiting = Some(PendingRequest::Command {
            tag,
            direction,
            moved: unsolicited.max(immediate),
            data_sn: 0,
        });
    }

    /// Sends `part` of the data, in segments of at most the negotiated size.
    fn send_data(
        &self,
        task_tag: u32,
        transfer_tag: u32,
        data: &[u8],
        part: std::ops::Range<u32>,
        send: &mut impl FnMut(Request),
    ) {
        let (mut offset, mut data_sn) = (part.start, 0);
        while offset < part.end {
            let end = part
                .end
                .min(offset.saturating_add(self.parameters.send_bytes_max));
            send(Request::DataOut(DataOut {
                is_final: end == part.end,
                lun: self.lun,
                task_tag,
                transfer_tag,
                exp_stat_sn: self.exp_stat_sn,
                data_sn,
                offset,
                data: data[offset as usize..end as usize].to_vec(),
            }));
            offset = end;
            data_sn += 1;
        }
    }

    /// Starts a task management function.
    ///
    /// # Panics
    /// Panics if a task is in progress.
    pub fn start_task_function(&mut self, function: TaskFunction, mut send: impl FnMut(Request)) {
        assert!(self.waiting.is_none(), "one task at a time");
        let tag = self.allocate_task_tag();
        send(self.task_request(function, tag, NO_TAG));
        self.waiting = Some(PendingRequest::Function { tag });
    }

    fn task_request(&self, function: TaskFunction, task_tag: u32, referenced: u32) -> Request {
        Request::Task(TaskRequest {
            // Use immediate delivery, because the task being aborted may have filled the command
            // window.
            immediate: true,
            function,
            lun: match function {
                TaskFunction::TargetWarmReset | TaskFunction::TargetColdReset => Lun::default(),
                TaskFunction::AbortTask
                | TaskFunction::AbortTaskSet
                | TaskFunction::ClearAca
                | TaskFunction::ClearTaskSet
                | TaskFunction::LogicalUnitReset
                | TaskFunction::Other(_) => self.lun,
            },
            task_tag,
            referenced_task_tag: referenced,
            cmd_sn: self.cmd_sn,
            exp_stat_sn: self.exp_stat_sn,
            ref_cmd_sn: self.cmd_sn,
        })
    }

    /// Stops waiting for the outstanding request. For a command, sends ABORT TASK; whether the
    /// command took effect stays unknown.
    pub fn abandon(&mut self, mut send: impl FnMut(Request)) {
        match self.waiting.take() {
            Some(PendingRequest::Command { tag, direction, .. }) => {
                let abort = self.allocate_task_tag();
                self.abandoned.push(AbandonedRequest {
                    tag,
                    aborted_by: Some(abort),
                    is_write: matches!(direction, Direction::Out(_)),
                });
                let mut request = self.task_request(TaskFunction::AbortTask, abort, tag);
                if let Request::Task(task) = &mut request {
                    // The command used the previous CmdSN.
                    task.ref_cmd_sn = self.cmd_sn.plus(u32::MAX);
                }
                send(request);
            }
            Some(PendingRequest::Function { tag } | PendingRequest::Logout { tag }) => {
                self.abandoned.push(AbandonedRequest {
                    tag,
                    aborted_by: None,
                    is_write: false,
                });
            }
            None => {}
        }
    }

    /// Starts to log out.
    pub fn logout(&mut self, mut send: impl FnMut(Request)) {
        let tag = self.allocate_task_tag();
        send(Request::Logout(LogoutRequest {
            immediate: true,
            reason: LogoutReason::CloseSession,
            task_tag: tag,
            connection: 0,
            cmd_sn: self.cmd_sn,
            exp_stat_sn: self.exp_stat_sn,
        }));
        self.waiting = Some(PendingRequest::Logout { tag });
    }

    /// Sends a ping unless one is outstanding. Returns whether a ping was sent.
    pub fn ping(&mut self, mut send: impl FnMut(Request)) -> bool {
        if self.ping.is_some() {
            return false;
        }
        let tag = self.allocate_task_tag();
        self.ping = Some(tag);
        send(self.nop_out(tag, NO_TAG, Lun::default(), Vec::new()));
        true
    }

    /// Sends a ping with as much of `data` as one PDU may carry, in place of any outstanding one.
    /// Returns the number of bytes sent.
    pub(super) fn ping_with(&mut self, data: &[u8], mut send: impl FnMut(Request)) -> usize {
        let data = &data[..data.len().min(self.parameters.send_bytes_max as usize)];
        let tag = self.allocate_task_tag();
        self.ping = Some(tag);
        send(self.nop_out(tag, NO_TAG, Lun::default(), data.to_vec()));
        data.len()
    }

    fn nop_out(&self, task_tag: u32, transfer_tag: u32, lun: Lun, data: Vec<u8>) -> Request {
        Request::NopOut(NopOut {
            immediate: true,
            lun,
            task_tag,
            transfer_tag,
            cmd_sn: self.cmd_sn,
            exp_stat_sn: self.exp_stat_sn,
            data,
        })
    }

    /// Handles a PDU from the target. `data_out` is the data of the caller's command.
    ///
    /// # Errors
    /// [`ProtocolViolation`].
    pub fn handle(
        &mut self,
        response: Response,
        data_out: &[u8],
        send: impl FnMut(Request),
    ) -> Result<Event, ProtocolViolation> {
        let (counters, advances_stat_sn) = response.counters();
        self.update_counters(counters, advances_stat_sn);
        match response {
            Response::Scsi(pdu) => self.handle_scsi_response(&pdu),
            Response::DataIn(pdu) => self.handle_data_in(pdu),
            Response::R2t(pdu) => self.handle_r2t(&pdu, data_out, send),
            Response::Task(pdu) => Ok(self.handle_task_response(pdu.task_tag, pdu.answer)),
            Response::NopIn(pdu) => Ok(self.handle_nop_in(pdu, send)),
            Response::Reject(pdu) => self.handle_reject(&pdu),
            Response::Async(pdu) => Ok(Self::async_event(&pdu)),
            Response::Logout(pdu) => match self.waiting {
                Some(PendingRequest::Logout { tag }) if tag == pdu.task_tag => {
                    self.waiting = None;
                    Ok(Event::LoggedOut)
                }
                Some(_) | None => Err(ProtocolViolation("an unsolicited logout response")),
            },
            Response::Login(_) => Err(ProtocolViolation("a login response after the login")),
            Response::Text(_) => Err(ProtocolViolation("an unsolicited text response")),
        }
    }

    fn update_counters(&mut self, counters: Counters, advances_stat_sn: bool) {
        // Adopt the target's StatSN. With one connection and no error recovery, no status can be
        // lost, so a mismatch only means that the number is wrong.
        if advances_stat_sn {
            self.exp_stat_sn = counters.stat_sn.next();
        }
        // RFC 7143 4.2.2.1: ignore the new command window if it ends before it begins, or if it has
        // shrunk.
        let valid = !counters
            .max_cmd_sn
            .is_before(counters.exp_cmd_sn.plus(u32::MAX));
        if valid && self.max_cmd_sn.is_before(counters.max_cmd_sn) {
            self.max_cmd_sn = counters.max_cmd_sn;
        }
    }

    fn is_abandoned(&self, tag: u32) -> bool {
        self.abandoned.iter().any(|one| one.tag == tag)
    }

    fn handle_scsi_response(&mut self, pdu: &ScsiResponse) -> Result<Event, ProtocolViolation> {
        let Some(PendingRequest::Command {
            tag,
            direction,
            moved,
            ..
        }) = self.waiting
        else {
            return self.handle_stray_response(pdu.task_tag);
        };
        if tag != pdu.task_tag {
            return self.handle_stray_response(pdu.task_tag);
        }
        self.waiting = None;
        Ok(match pdu.completed() {
            None => Event::TargetFailure(pdu.response),
            Some(status) => Event::Ended {
                status,
                sense: pdu.sense.clone(),
                transferred: bytes_transferred(direction, moved, pdu.residual),
            },
        })
    }

    /// Handles a response that the caller is not waiting for.
    fn handle_stray_response(&mut self, tag: u32) -> Result<Event, ProtocolViolation> {
        if self.is_abandoned(tag) {
            self.abandoned.retain(|one| one.tag != tag);
            Ok(Event::Nothing)
        } else {
            Err(ProtocolViolation("a response for an unknown task"))
        }
    }

    fn handle_data_in(&mut self, pdu: DataIn) -> Result<Event, ProtocolViolation> {
        let Some(PendingRequest::Command {
            tag,
            direction: direction @ Direction::In(expected),
            moved,
            data_sn,
        }) = self.waiting
        else {
            return self.handle_stray_data(&pdu);
        };
        if tag != pdu.task_tag {
            return self.handle_stray_data(&pdu);
        }
        let length = u32::try_from(pdu.data.len()).unwrap_or(u32::MAX);
        if pdu.data_sn != data_sn || pdu.offset != moved || length > expected - moved {
            return Err(ProtocolViolation(
                "data that is out of order or longer than requested",
            ));
        }
        let last = pdu.status.map(|end| Status(end.status));
        self.waiting = match last {
            Some(_) => None,
            None => Some(PendingRequest::Command {
                tag,
                direction,
                moved: moved + length,
                data_sn: data_sn.wrapping_add(1),
            }),
        };
        Ok(Event::Data {
            offset: moved as usize,
            data: pdu.data,
            last,
        })
    }

    fn handle_stray_data(&mut self, pdu: &DataIn) -> Result<Event, ProtocolViolation> {
        if !self.is_abandoned(pdu.task_tag) {
            return Err(ProtocolViolation("data for an unknown task"));
        }
        if pdu.status.is_some() {
            return self.handle_stray_response(pdu.task_tag);
        }
        Ok(Event::Nothing)
    }

    fn handle_r2t(
        &mut self,
        pdu: &R2t,
        data_out: &[u8],
        mut send: impl FnMut(Request),
    ) -> Result<Event, ProtocolViolation> {
        let Some(PendingRequest::Command {
            tag,
            direction: direction @ Direction::Out(expected),
            moved,
            data_sn,
        }) = self.waiting
        else {
            return self.handle_stray_r2t(pdu.task_tag);
        };
        if tag != pdu.task_tag {
            return self.handle_stray_r2t(pdu.task_tag);
        }
        let fits = pdu.desired_bytes <= expected - moved
            && pdu.desired_bytes <= self.parameters.max_burst_bytes;
        if pdu.offset != moved || !fits || pdu.transfer_tag == NO_TAG {
            return Err(ProtocolViolation(
                "a data request that is out of order or out of range",
            ));
        }
        let end = moved + pdu.desired_bytes;
        self.send_data(tag, pdu.transfer_tag, data_out, moved..end, &mut send);
        self.waiting = Some(PendingRequest::Command {
            tag,
            direction,
            moved: end,
            data_sn,
        });
        Ok(Event::Nothing)
    }

    /// Ignores an R2T for an abandoned task, which is already being aborted.
    fn handle_stray_r2t(&self, tag: u32) -> Result<Event, ProtocolViolation> {
        if self.is_abandoned(tag) {
            Ok(Event::Nothing)
        } else {
            Err(ProtocolViolation("a data request for an unknown task"))
        }
    }

    fn handle_task_response(&mut self, tag: u32, answer: TaskAnswer) -> Event {
        match self.waiting {
            Some(PendingRequest::Function { tag: waiting }) if waiting == tag => {
                self.waiting = None;
                Event::Function(answer)
            }
            Some(_) | None => {
                let is_gone = matches!(answer, TaskAnswer::COMPLETE | TaskAnswer::NO_TASK);
                self.abandoned.retain_mut(|one| {
                    match one.aborted_by.take_if(|abort| *abort == tag) {
                        Some(_) => one.is_write && !is_gone,
                        None => one.tag != tag,
                    }
                });
                Event::Nothing
            }
        }
    }

    fn handle_nop_in(&mut self, pdu: NopIn, mut send: impl FnMut(Request)) -> Event {
        if pdu.transfer_tag != NO_TAG {
            let mut data = pdu.data;
            data.truncate(self.parameters.send_bytes_max as usize);
            send(self.nop_out(NO_TAG, pdu.transfer_tag, pdu.lun, data));
            return Event::Nothing;
        }
        if self.ping.is_some_and(|tag| tag == pdu.task_tag) {
            self.ping = None;
            return Event::Pong;
        }
        Event::Nothing
    }

    fn handle_reject(&mut self, pdu: &Reject) -> Result<Event, ProtocolViolation> {
        let refused = pdu.task_tag();
        let ours = match self.waiting {
            Some(
                PendingRequest::Command { tag, .. }
                | PendingRequest::Function { tag }
                | PendingRequest::Logout { tag },
            ) => tag == refused,
            None => false,
        };
        if ours {
            self.waiting = None;
            Ok(Event::Rejected(pdu.reason))
        } else {
            self.handle_stray_response(refused)
        }
    }

    const fn async_event(pdu: &Async) -> Event {
        match pdu.event {
            AsyncEvent::LogoutRequest { .. }
            | AsyncEvent::ConnectionDropped { .. }
            | AsyncEvent::SessionDropped
            // This initiator does not support renegotiation. A target that requires it will end the
            // session (RFC 7143 11.9.1).
            | AsyncEvent::Negotiate => Event::Ending,
            AsyncEvent::Scsi(_) | AsyncEvent::Other(_) => Event::Nothing,
        }
    }
}

/// Returns the number of bytes transferred. For a read, this is the number received. For a write,
/// it is the number reported by the target.
fn bytes_transferred(direction: Direction, moved: u32, residual: Residual) -> usize {
    (match direction {
        Direction::None => 0,
        Direction::In(_) => moved,
        Direction::Out(expected) => match residual {
            Residual::None => moved,
            // The target expected more data, so it is unknown what it has stored.
            Residual::Overflow(_) => 0,
            Residual::Underflow(count) => expected.saturating_sub(count).min(moved),
        },
    }) as usize
}

#[cfg(test)]
mod tests;
