//! The messages between the thread of a replicated group and the service.

use super::one_line;
use crate::base::evidence::Evidence;
use crate::groups::copies::CopyEvent;
use crate::groups::copies::report::Report;
use crate::groups::copies::worker_input::{WorkerInput, WorkerMessage};
use quorum_core::ids::Position;
use quorum_resources::kinds::{Outcome, Trouble};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Leave,
    Retire,
}

/// The thread's connection to the service.
pub(super) struct ServiceLink {
    /// Renewed after each step, and whenever a long action reports progress.
    evidence: Evidence,
    inbox: Receiver<WorkerMessage>,
    pub(super) emit: Box<dyn Fn(CopyEvent)>,
    pub(super) input: WorkerInput,
    pub(super) answer: Option<(u64, Option<Position>)>,
    pub(super) end: Option<End>,
    pub(super) report: Report,
    sent: Option<Report>,
    /// When this copy was first seen receiving the primary's data, and its progress at that time.
    filling: Option<(Instant, u16)>,
}

impl ServiceLink {
    pub(super) fn new(
        evidence: Evidence,
        inbox: Receiver<WorkerMessage>,
        emit: Box<dyn Fn(CopyEvent)>,
        input: WorkerInput,
    ) -> Self {
        Self {
            evidence,
            inbox,
            emit,
            input,
            answer: None,
            end: None,
            report: Report {
                is_answering: true,
                ..Report::default()
            },
            sent: None,
            filling: None,
        }
    }

    /// Drains the inbox, waiting at most `within` for the first message. Returns whether there was
    /// any.
    pub(super) fn drain_inbox(&mut self, mut within: Duration) -> bool {
        self.evidence.renew(within);
        let mut has_message = false;
        while self.end.is_none() {
            match self.inbox.recv_timeout(std::mem::take(&mut within)) {
                Ok(WorkerMessage::Input(input)) => self.input = *input,
                Ok(WorkerMessage::Reply(number, entry)) => self.answer = Some((number, entry)),
                Ok(WorkerMessage::Retire) => self.end = Some(End::Retire),
                Err(RecvTimeoutError::Disconnected) => self.end = Some(End::Leave),
                Err(RecvTimeoutError::Timeout) => return has_message,
            }
            has_message = true;
        }
        true
    }

    pub(super) fn send_report(&mut self) {
        if self.sent.as_ref() != Some(&self.report) {
            self.sent = Some(self.report.clone());
            (self.emit)(CopyEvent::Report(Box::new(self.report.clone())));
        }
    }

    /// Records the progress of copying the primary's data, in thousandths, and estimates the
    /// remaining time.
    pub(super) fn record_fill_progress(&mut self, filled: Option<u16>) {
        let first = filled.map(|filled| {
            let earlier = self.filling.filter(|(_, first)| *first <= filled);
            earlier.unwrap_or((Instant::now(), filled))
        });
        self.filling = first;
        self.report.percent = filled.and_then(|filled| u8::try_from(filled / 10).ok());
        self.report.left_s = first.zip(filled).and_then(|((since, first), filled)| {
            let rest = since.elapsed() * u32::from(1000u16.saturating_sub(filled));
            Some(rest.checked_div(u32::from(filled - first))?.as_secs())
        });
    }

    /// Reports the progress of a long action, and aborts the action if the group has moved.
    pub(super) fn report_progress(
        &mut self,
        began: Option<Position>,
        doing: &str,
        filled: Option<u16>,
    ) -> Outcome {
        self.drain_inbox(Duration::ZERO);
        self.report.doing = Some(one_line(doing));
        self.record_fill_progress(filled);
        self.send_report();
        match self.end.is_none() && self.input.assignment() == began {
            true => Ok(()),
            false => Err(Trouble("the group has moved in the meantime".into())),
        }
    }
}
