//! Performs the steps that the runner puts before a start or a stop.

use super::Resources;
use crate::base::{Context, Event, clock, event_text};
use crate::secrets::Secrets;
use quorum_arbiter::host::now;
use quorum_core::resource::{ResourceUpdate, Spec, Step, StepAnswer, StepId, StepOutput, Stepping};

impl Resources {
    /// Executes or logs one output of the runner.
    pub(crate) fn on_step_output(
        &mut self,
        cx: &mut Context,
        secrets: &mut Secrets,
        output: StepOutput,
    ) {
        match output {
            StepOutput::Perform(id, spec) => {
                match self.perform(cx, secrets, &id, spec.as_deref()) {
                    // The start may be repeated at once, and must not keep this thread from its inbox.
                    Some(StepAnswer::Failed(why)) => {
                        let _ended = cx.inbox_tx.send(Event::StepFailed(Box::new(id), why));
                    }
                    Some(answer) => {
                        cx.node.answer_step(clock(), &id, answer);
                    }
                    None => {}
                }
            }
            // Disks and gates belong to the group's run, and end with it.
            StepOutput::Cancel(id) => self.follower.end_restore(&id),
            StepOutput::Failed(id, why) => match id.step {
                Step::Secrets | Step::Disks => self.log_failed_start(cx, id, why),
                Step::Gate | Step::Files | Step::Release => {}
            },
        }
    }

    /// Begins a step. Returns `None` if its driver answers later.
    fn perform(
        &mut self,
        cx: &Context,
        secrets: &mut Secrets,
        id: &StepId,
        spec: Option<&Spec>,
    ) -> Option<StepAnswer> {
        let unit = &id.unit;
        match id.step {
            Step::Secrets => {
                // A new start ends the group's last failure, so that another one is logged.
                self.failures.update(cx, &unit.group);
                let written = spec.map_or(Ok(()), |spec| secrets.deliver(cx, unit, spec));
                Some(written.map_or_else(StepAnswer::Failed, |()| StepAnswer::Done))
            }
            Step::Disks => self.data_disks.begin_reserving(cx, unit),
            Step::Gate => self.storage.begin_preparing(cx, unit),
            Step::Files => {
                let name = (unit.group.clone(), unit.resource.clone());
                self.pending_since.insert(name, now());
                Some(self.follower.begin_restore(cx, id))
            }
            Step::Release => self.data_disks.begin_releasing(cx, unit),
        }
    }

    fn log_failed_start(&mut self, cx: &Context, id: StepId, why: String) {
        let update = ResourceUpdate::Failed(id.unit, why);
        if !super::guests::report_migration(cx, &update)
            && let Some((_, mut event)) = event_text::resource_event(&update, &cx.name_of(cx.me))
        {
            event.details.insert("task".into(), "start".into());
            cx.journal.log_event(event);
        }
        self.data_disks.on_monitor_event(cx);
        self.fitness.on_group_failure(update.group());
        self.failures.update(cx, update.group());
    }
}
