//! The output queue of an arbitration machine, and its outstanding commands.
//!
//! Invariants: command ids are never reused; each path has at most one outstanding command, so that
//! a hung path blocks no other; this module makes no decisions.

use super::guards::Guard;
use super::{CommandId, Config, Event, Output, PathId};
use crate::Instant;
use scsi::reservation::{Answer, Verb};
use std::collections::{BTreeMap, VecDeque};

/// The fixed time to which a state machine's clock is moved for model checking. Older timestamps
/// are clamped, which is harmless because no rule looks back more than a minute.
pub(super) const NORMALIZED_NOW: Instant =
    Instant::since_zero(std::time::Duration::from_secs(3600));

/// An outstanding command.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct SentCommand {
    pub(super) path: PathId,
    pub(super) verb: Verb,
    pub(super) sent_at: Instant,
}

/// Queued outputs and outstanding commands.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Dispatch {
    pub(super) config: Config,
    pub(super) now: Instant,
    outbox: VecDeque<Output>,
    next_id: u64,
    outstanding: BTreeMap<CommandId, SentCommand>,
    /// The outstanding log query, if any.
    log_query: Option<CommandId>,
}

impl Dispatch {
    pub(super) fn new(config: Config) -> Self {
        Self {
            config,
            now: Instant::ZERO,
            outbox: VecDeque::new(),
            next_id: 1,
            outstanding: BTreeMap::new(),
            log_query: None,
        }
    }

    pub(super) fn is_enabled(&self, guard: Guard) -> bool {
        self.config.guards.stands(guard)
    }

    /// Asks the driver to perform `verb` on `path`.
    ///
    /// # Panics
    /// If the path is busy. The caller must check that first.
    pub(super) fn perform(&mut self, path: PathId, verb: Verb) -> CommandId {
        assert!(!self.is_busy(path), "one command at a time on a path");
        let id = self.fresh_id();
        let times = &self.config.times;
        // A reset takes as long as the target needs to recover from it.
        let bound = if matches!(verb, Verb::Reset { .. }) {
            times.command_bound + times.reset_recovery
        } else {
            times.command_bound
        };
        self.outstanding.insert(
            id,
            SentCommand {
                path,
                verb: verb.clone(),
                sent_at: self.now,
            },
        );
        self.outbox.push_back(Output::Perform {
            id,
            path,
            verb,
            bound,
        });
        id
    }

    /// Sends a log query, which supersedes any earlier one.
    pub(super) fn query_log(&mut self, output: impl FnOnce(CommandId) -> Output) {
        let id = self.fresh_id();
        self.log_query = Some(id);
        self.outbox.push_back(output(id));
    }

    /// Completes the outstanding log query if it has this id, and returns whether it did.
    pub(super) fn complete_log_query(&mut self, id: CommandId) -> bool {
        self.log_query.take_if(|question| *question == id).is_some()
    }

    fn fresh_id(&mut self) -> CommandId {
        let id = CommandId(self.next_id);
        self.next_id += 1;
        id
    }

    /// Removes a completed command. Returns `None` if the id is unknown or has already completed.
    pub(super) fn complete(&mut self, id: CommandId) -> Option<SentCommand> {
        self.outstanding.remove(&id)
    }

    pub(super) fn is_busy(&self, path: PathId) -> bool {
        self.outstanding.values().any(|sent| sent.path == path)
    }

    pub(super) fn push(&mut self, output: Output) {
        self.outbox.push_back(output);
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.outbox.push_back(Output::Event(event));
    }

    pub(super) fn poll(&mut self) -> Option<Output> {
        self.outbox.pop_front()
    }

    /// Moves the clock to [`NORMALIZED_NOW`] and renumbers the outstanding commands from 1. Returns
    /// the pairs of old and new ids.
    pub(super) fn normalize(&mut self) -> Vec<(CommandId, CommandId)> {
        assert!(self.outbox.is_empty(), "drain the outputs first");
        let now = self.now;
        let old = std::mem::take(&mut self.outstanding);
        let mut renamed = Vec::with_capacity(old.len());
        for (number, (id, mut sent)) in (1..).zip(old) {
            sent.sent_at = normalize_instant(sent.sent_at, now);
            renamed.push((id, CommandId(number)));
            self.outstanding.insert(CommandId(number), sent);
        }
        self.next_id = 1 + self.outstanding.len() as u64;
        if let Some(question) = self.log_query {
            let id = self.fresh_id();
            renamed.push((question, id));
            self.log_query = Some(id);
        }
        self.now = NORMALIZED_NOW;
        renamed
    }
}

/// Shifts `at` to a clock on which `now` is [`NORMALIZED_NOW`].
pub(super) fn normalize_instant(at: Instant, now: Instant) -> Instant {
    if at >= now {
        NORMALIZED_NOW + at.saturating_since(now)
    } else {
        NORMALIZED_NOW - now.saturating_since(at)
    }
}

/// The state of a sequence of commands that are sent one at a time.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct CommandSequence {
    pub(super) awaited: Option<CommandId>,
    /// When to resume the phase if a command had no definite outcome.
    pub(super) retry_at: Option<Instant>,
    /// Number of consecutive commands without a definite outcome.
    pub(super) failures: u32,
}

/// Describes a failed command for the operator. Returns `None` for a success, a conflict or a unit
/// attention.
pub(super) fn failure_text(answer: &Answer) -> Option<String> {
    match answer {
        Answer::Done(_) | Answer::Conflict { .. } | Answer::Attention(_) => None,
        Answer::Refused(_)
        | Answer::Unsupported
        | Answer::OutcomeUnknown(_)
        | Answer::NotSent(_) => Some(answer.to_string()),
    }
}
