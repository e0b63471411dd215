//! Converts between a [`Remark`] and the plain text that released reports, status documents and a
//! monitor's updates have in its place.

use super::pseudo_groups::group_of_side;
use crate::health_check::{FAILING_PREFIX, WAITING_PREFIX};
use crate::kinds::{NO_RUN_PREFIX, RUN_FAILED_PREFIX, TypeFacts};
use crate::migration::Verdict;
use crate::resource::internal::{Job, Remark};
use crate::resource::{JOB_RUNNING, Spec, State};
use std::fmt;

/// Interprets a monitor's update. Only the workers of timers and of migration steps state facts, so
/// no text of a user's program is ever parsed.
pub(crate) fn from_worker(group: &str, spec: &Spec, state: &State, text: &str) -> Remark {
    let is_timer = TypeFacts::of(&spec.kind).is_timer();
    let fact = verdict(group, Some(state), text).or_else(|| is_timer.then(|| job(text))?);
    fact.unwrap_or_else(|| Remark::Text(text.to_owned()))
}

/// Interprets the text in a released report, which does not say who wrote it.
pub(super) fn from_report(group: &str, state: Option<&State>, text: &str) -> Remark {
    let after = |prefix| text.strip_prefix(prefix).map(unquote);
    verdict(group, state, text)
        .or_else(|| after(WAITING_PREFIX).map(Remark::CheckAwaited))
        .or_else(|| after(FAILING_PREFIX).map(Remark::CheckFailing))
        .or_else(|| job(text))
        .unwrap_or_else(|| Remark::Text(unquote(text)))
}

/// Returns the text for a released report or status document. A message that their readers would
/// mistake for a fact is put in quotation marks.
#[must_use]
pub fn released_text(remark: &Remark) -> String {
    match remark {
        Remark::Text(text) => quote(text),
        Remark::CheckAwaited(why) => Remark::CheckAwaited(quote(why)).to_string(),
        Remark::CheckFailing(why) => Remark::CheckFailing(quote(why)).to_string(),
        Remark::Job(_) | Remark::Verdict(_) => remark.to_string(),
    }
}

/// Ignores quotation marks that the text has already, so that [`unquote`] can undo [`quote`].
fn reads_like_a_fact(text: &str) -> bool {
    let text = text.trim_matches('"');
    let prefixes = [
        WAITING_PREFIX,
        FAILING_PREFIX,
        RUN_FAILED_PREFIX,
        NO_RUN_PREFIX,
    ];
    text.ends_with(JOB_RUNNING) || prefixes.iter().any(|prefix| text.starts_with(prefix))
}

fn quote(text: &str) -> String {
    let mark = if reads_like_a_fact(text) { "\"" } else { "" };
    format!("{mark}{text}{mark}")
}

fn unquote(text: &str) -> String {
    let inner = text
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    inner
        .filter(|inner| reads_like_a_fact(inner))
        .unwrap_or(text)
        .to_owned()
}

fn job(text: &str) -> Option<Remark> {
    let before = text.strip_suffix(JOB_RUNNING);
    let is_running = before.is_some();
    let why = before.map_or(text, |rest| rest.strip_suffix("; ").unwrap_or(rest));
    let has_failed = why.starts_with(RUN_FAILED_PREFIX) || why.starts_with(NO_RUN_PREFIX);
    let failure = has_failed.then(|| why.to_owned());
    (has_failed || text == JOB_RUNNING).then_some(Remark::Job(Job {
        is_running,
        failure,
    }))
}

fn verdict(group: &str, state: Option<&State>, text: &str) -> Option<Remark> {
    let is_done = group_of_side(group).is_some() && state == Some(&State::Online);
    is_done.then(|| Verdict::of(text))?.map(Remark::Verdict)
}

impl Verdict {
    /// Parses a status text. Returns `None` for a progress message.
    #[must_use]
    pub fn of(text: &str) -> Option<Self> {
        let (word, why) = text.split_once(':').unwrap_or((text, ""));
        let why = why.trim().to_owned();
        Some(match word {
            "ready" => Self::Ready,
            "refused" => Self::Refused(why),
            "runs" => Self::Runs(why),
            "stands" => Self::Stands(why),
            "left" => Self::Left,
            "lost" => Self::Lost,
            _ => return None,
        })
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => f.write_str("ready"),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::Runs(why) => write!(f, "runs: {why}"),
            Self::Stands(why) => write!(f, "stands: {why}"),
            Self::Left => f.write_str("left"),
            Self::Lost => f.write_str("lost"),
        }
    }
}
