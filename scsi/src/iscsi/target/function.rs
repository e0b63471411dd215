//! Task management functions (RFC 7143 11.5, SAM-5 clause 7).
//!
//! | function | aborted tasks | other effects |
//! |---|---|---|
//! | ABORT TASK | one of this session | |
//! | ABORT TASK SET | all of this session | |
//! | CLEAR TASK SET | all | other nexuses get 2F/00 |
//! | LOGICAL UNIT RESET, TARGET WARM RESET | all | SPC-2 reservation released; all get 29/03 |
//! | TARGET COLD RESET | all | as above, and all sessions terminate |

use super::backend::Store;
use super::quirks::fails_resets;
use super::session::{Context, Effect, Session, Task};
use crate::device::schedule::{Action, Subject};
use crate::iscsi::pdu::{Response, TaskAnswer, TaskFunction, TaskRequest, TaskResponse};
use crate::reservation::ResetScope;

impl Session {
    /// Handles a task management request.
    pub(super) fn handle_task_request<S: Store>(
        &mut self,
        pdu: &TaskRequest,
        context: &mut Context<'_, S>,
    ) -> Effect {
        if let Some(subject) = reset_subject(pdu.function)
            && let Some(action) = context
                .backend
                .scheduled_fault(|rules| rules.next(&subject))
        {
            return self.handle_faulty_reset(pdu, action, context);
        }
        let (answer, effect) = self.perform_function(pdu, context);
        self.send_task_response(pdu, answer, context);
        effect
    }

    fn perform_function<S: Store>(
        &mut self,
        pdu: &TaskRequest,
        context: &mut Context<'_, S>,
    ) -> (TaskAnswer, Effect) {
        if reset_subject(pdu.function).is_some() && fails_resets(&context.backend.quirks) {
            // iSCSI has no response "failed". Our initiator treats this one like the kernel's EIO.
            return (TaskAnswer::NO_TASK, Effect::None);
        }
        let unit = &mut context.backend.unit;
        let lun_exists = pdu.lun.number() == Some(super::LUN);
        match pdu.function {
            TaskFunction::TargetWarmReset => {
                unit.reset(ResetScope::Target);
                (TaskAnswer::COMPLETE, Effect::ClearAllTasks)
            }
            TaskFunction::TargetColdReset => {
                unit.reset(ResetScope::Target);
                (TaskAnswer::COMPLETE, Effect::CloseAllSessions)
            }
            TaskFunction::AbortTask
            | TaskFunction::AbortTaskSet
            | TaskFunction::ClearTaskSet
            | TaskFunction::LogicalUnitReset
                if !lun_exists =>
            {
                (TaskAnswer::NO_LUN, Effect::None)
            }
            TaskFunction::AbortTask => (self.abort_task(pdu, context), Effect::None),
            TaskFunction::AbortTaskSet => {
                context.backend.abort_task_set(&self.nexus);
                self.tasks.clear();
                (TaskAnswer::COMPLETE, Effect::None)
            }
            TaskFunction::ClearTaskSet => {
                unit.clear_task_set(&self.nexus);
                (TaskAnswer::COMPLETE, Effect::ClearAllTasks)
            }
            TaskFunction::LogicalUnitReset => {
                unit.reset(ResetScope::Lun);
                (TaskAnswer::COMPLETE, Effect::ClearAllTasks)
            }
            TaskFunction::ClearAca | TaskFunction::Other(_) => {
                (TaskAnswer::NOT_SUPPORTED, Effect::None)
            }
        }
    }

    fn abort_task<S>(&mut self, pdu: &TaskRequest, context: &mut Context<'_, S>) -> TaskAnswer {
        match self.tasks.remove(&pdu.referenced_task_tag) {
            Some(Task::Receiving(gathering)) => {
                context.backend.unit.abort(gathering.tag);
                TaskAnswer::COMPLETE
            }
            Some(Task::Waiting(tag)) => {
                context.backend.unit.abort(tag);
                TaskAnswer::COMPLETE
            }
            Some(Task::ResponsePending) => TaskAnswer::COMPLETE,
            None => TaskAnswer::NO_TASK,
        }
    }

    fn send_task_response<S>(
        &mut self,
        pdu: &TaskRequest,
        answer: TaskAnswer,
        context: &mut Context<'_, S>,
    ) {
        let response = TaskResponse {
            answer,
            task_tag: pdu.task_tag,
            counters: self.status_counters(),
        };
        self.send(&Response::Task(response), context);
    }

    /// Handles a reset with an injected fault. If the fault makes sense only for commands, the
    /// reset fails.
    fn handle_faulty_reset<S: Store>(
        &mut self,
        pdu: &TaskRequest,
        action: Action,
        context: &mut Context<'_, S>,
    ) -> Effect {
        match action {
            Action::Drop => Effect::Drop,
            Action::TimeoutWithoutEffect | Action::Hang => Effect::None,
            Action::Transport => {
                self.perform_function(pdu, context);
                Effect::Drop
            }
            Action::TimeoutWithEffect => self.perform_function(pdu, context).1,
            Action::Lie => {
                self.send_task_response(pdu, TaskAnswer::COMPLETE, context);
                Effect::None
            }
            Action::Reset(scope) => {
                context.backend.unit.reset(scope);
                let (answer, effect) = self.perform_function(pdu, context);
                self.send_task_response(pdu, answer, context);
                effect
            }
            Action::LateEffect(_)
            | Action::Delay(_)
            | Action::Sense { .. }
            | Action::Status(_)
            | Action::Conflict
            | Action::Truncate(_)
            | Action::Clear { .. }
            | Action::NexusLoss
            | Action::PowerCycle => {
                self.send_task_response(pdu, TaskAnswer::REJECTED, context);
                Effect::None
            }
        }
    }
}

/// Returns the subject under which the fault schedule lists this reset, or `None` if the function
/// is not a reset.
const fn reset_subject(function: TaskFunction) -> Option<Subject> {
    match function {
        TaskFunction::LogicalUnitReset => Some(Subject::Reset(ResetScope::Lun)),
        TaskFunction::TargetWarmReset | TaskFunction::TargetColdReset => {
            Some(Subject::Reset(ResetScope::Target))
        }
        TaskFunction::AbortTask
        | TaskFunction::AbortTaskSet
        | TaskFunction::ClearAca
        | TaskFunction::ClearTaskSet
        | TaskFunction::Other(_) => None,
    }
}
