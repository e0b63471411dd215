//! What a node reports about a resource in addition to its state.

use super::update_texts::JOB_RUNNING;
use super::{Spec, State};
use crate::health_check::{FAILING_PREFIX, WAITING_PREFIX};
use crate::kinds::TypeFacts;
use crate::migration::Verdict;
use crate::migration::group_of_side;
use minicbor::{Decode, Encode};
use std::fmt;

/// A resource's latest message. Decisions depend on the variant, never on a text.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Remark {
    /// A message for operators, such as a service's own `STATUS=`.
    #[n(0)]
    Text(#[n(0)] String),
    /// The resource has started, but its health check has not passed yet, for this reason.
    #[n(1)]
    CheckAwaited(#[n(0)] String),
    /// The health check of a running resource is failing, for this reason.
    #[n(2)]
    CheckFailing(#[n(0)] String),
    /// The state of a timer's job.
    #[n(3)]
    Job(#[n(0)] Job),
    /// The result of a migration step.
    #[n(4)]
    Verdict(#[n(0)] Verdict),
}

/// The state of a timer's job.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Job {
    /// Whether the job is running.
    #[n(0)]
    pub is_running: bool,
    /// Why the last run has failed, or why no run is scheduled.
    #[n(1)]
    pub failure: Option<String>,
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::CheckAwaited(why) => write!(f, "{WAITING_PREFIX}{why}"),
            Self::CheckFailing(why) => write!(f, "{FAILING_PREFIX}{why}"),
            Self::Job(job) => job.fmt(f),
            Self::Verdict(verdict) => verdict.fmt(f),
        }
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.failure, self.is_running) {
            (Some(why), true) => write!(f, "{why}; {JOB_RUNNING}"),
            (Some(why), false) => f.write_str(why),
            (None, true) => f.write_str(JOB_RUNNING),
            (None, false) => Ok(()),
        }
    }
}

impl Remark {
    /// Interprets a monitor's update. Only the workers of timers and of migration steps state
    /// facts, so no text of a user's program is ever parsed.
    pub(crate) fn from_worker(group: &str, spec: &Spec, state: &State, text: &str) -> Self {
        let is_step_done = group_of_side(group).is_some() && *state == State::Online;
        let is_timer = TypeFacts::of(&spec.kind).is_timer();
        let verdict = is_step_done.then(|| Verdict::of(text)).flatten();
        let fact = verdict
            .map(Self::Verdict)
            .or_else(|| is_timer.then(|| Job::of(text))?.map(Self::Job));
        fact.unwrap_or_else(|| Self::Text(text.to_owned()))
    }
}
