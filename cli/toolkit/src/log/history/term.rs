//! One term of a log's history: how it began and ended, as JSON and in words.

use super::report::format_time;
use nix::sys::signal::Signal;
use qlog::maintenance::{Beginning, End, Ending, Term as StoredTerm};
use quorum_protocol::times::text::span_text;
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub(super) struct Term {
    pub(super) first_epoch: u64,
    /// Larger than the first if the owner claimed the log again, after a failed write or a pause.
    pub(super) last_epoch: u64,
    node: u32,
    host: String,
    /// The host's clock at the start, in RFC 3339, or null if it was out of range.
    pub(super) start: Option<String>,
    /// Whether the same node had the previous term, or else whether another had parked the log.
    /// `cause` also considers why that term ended.
    #[schemars(extend("enum" = ["first", "hand-over", "takeover", "restart"]))]
    began: &'static str,
    /// Why the term began.
    #[schemars(extend("enum" = [
        "first", "hand-over", "failover", "takeover", "restart", "recovery", "retime"
    ]))]
    cause: &'static str,
    /// The time from the end of the previous owner's work to this start, by the clocks of both
    /// hosts. Null if that end is unknown.
    gap_ms: Option<u64>,
    /// After an interrupted term, the time since this node last found its owner alive, if it did.
    gap_at_most_ms: Option<u64>,
    /// The number of pauses that the term has survived, or null if they were not recorded.
    pauses: Option<u32>,
    /// For how long those pauses kept the work frozen, until the log was read again.
    paused_ms: Option<u32>,
    /// Why the term ended. Null if it may still last, or if its end was not recorded.
    #[schemars(extend("enum" = [
        "interrupted", "clean", "stopped", "hand-over", "exited", "failed", "resigned", null
    ]))]
    ended: Option<&'static str>,
    /// The host's clock when its work stopped, in RFC 3339, if that is known.
    pub(super) end: Option<String>,
    /// The exit status of the command of `qctl arbitrate`, which is 128 + n for signal n.
    exit_status: Option<u8>,
    #[serde(skip)]
    ending: Option<Ending>,
}

impl Term {
    /// Describes `term`, which follows the terms in `earlier`.
    pub(super) fn new(term: &StoredTerm, earlier: &[StoredTerm]) -> Self {
        let (details, claimant) = (term.details, &term.claimant);
        let ending = details.end.map(|end| end.ending);
        let is_timed = |end: &End| end.ending != Ending::Interrupted;
        let previous_end = previous_owner(term, earlier).and_then(|it| it.details.end);
        let since = |end: End| claimant.wall_ms.checked_sub(end.wall_ms?);
        let previous_end = previous_end.filter(|_| !details.is_retime);
        Self {
            first_epoch: term.first_epoch.0,
            last_epoch: term.last_epoch.0,
            node: claimant.node,
            host: claimant.host.clone(),
            start: format_time(claimant.wall_ms),
            began: beginning_name(term.beginning),
            cause: cause(term, earlier.last().filter(|last| follows(term, last))),
            gap_ms: previous_end.filter(is_timed).and_then(since),
            gap_at_most_ms: previous_end.filter(|end| !is_timed(end)).and_then(since),
            pauses: details.pauses.map(|it| it.count),
            paused_ms: details.pauses.map(|it| it.total_ms),
            ended: ending.map(|ending| ending_texts(ending).0),
            end: (details.end.filter(is_timed)).and_then(|end| format_time(end.wall_ms?)),
            exit_status: details.end.and_then(|end| end.status),
            // A change of times runs nothing, so its clean end is not worth a line.
            ending: ending.filter(|ending| !details.is_retime || *ending != Ending::Clean),
        }
    }

    pub(super) fn describe_start(&self) -> String {
        let gap = match (self.gap_ms, self.gap_at_most_ms) {
            (Some(ms), _) => format!(", after a gap of {}", span_text(ms)),
            (None, Some(ms)) => format!(", after a gap of at most {}", span_text(ms)),
            (None, None) => String::new(),
        };
        format!("node {} on {}: {}{gap}", self.node, self.host, self.cause)
    }

    pub(super) fn describe_pauses(&self) -> Option<String> {
        let total = span_text(self.paused_ms?.into());
        match self.pauses? {
            0 => None,
            1 => Some(format!("  survived a pause, frozen for {total}")),
            count => Some(format!(
                "  survived {count} pauses, frozen for {total} in all"
            )),
        }
    }

    pub(super) fn describe_end(&self) -> Option<String> {
        let words = ending_texts(self.ending?).1;
        let Some(status) = self.exit_status else {
            return Some(format!("  {words}"));
        };
        let signal = status.checked_sub(128).map(i32::from);
        let signal = signal.and_then(|number| Signal::try_from(number).ok());
        let signal = signal.map_or_else(String::new, |signal| format!(" ({signal})"));
        Some(format!("  {words}; exit status {status}{signal}"))
    }
}

/// Returns whether no unrecorded owner lies between the two terms.
const fn follows(term: &StoredTerm, last: &StoredTerm) -> bool {
    let epochs_between = term.first_epoch.0.saturating_sub(last.last_epoch.0);
    epochs_between == if last.details.was_salvaged { 2 } else { 1 }
}

/// Returns the last term before `term` that ran something, if all terms between them are known.
fn previous_owner<'a>(term: &'a StoredTerm, earlier: &'a [StoredTerm]) -> Option<&'a StoredTerm> {
    let (last, rest) = earlier.split_last().filter(|it| follows(term, it.0))?;
    if last.details.is_retime {
        previous_owner(last, rest)
    } else {
        Some(last)
    }
}

fn cause(term: &StoredTerm, last: Option<&StoredTerm>) -> &'static str {
    let is_same_node = term.beginning == Beginning::Restart;
    match last.and_then(|it| it.details.end).map(|end| end.ending) {
        _ if term.details.is_retime => "retime",
        None | Some(Ending::Clean) => beginning_name(term.beginning),
        Some(Ending::Interrupted) if is_same_node => "recovery",
        Some(Ending::Interrupted) => "takeover",
        Some(_) if is_same_node => "restart",
        Some(Ending::Exited | Ending::Failed) => "failover",
        Some(Ending::Stopped | Ending::HandOver | Ending::Resigned) => "hand-over",
    }
}

const fn beginning_name(beginning: Beginning) -> &'static str {
    match beginning {
        Beginning::First => "first",
        Beginning::HandOver => "hand-over",
        Beginning::Takeover => "takeover",
        Beginning::Restart => "restart",
    }
}

/// Returns the name in JSON, and the words in the text.
const fn ending_texts(ending: Ending) -> (&'static str, &'static str) {
    match ending {
        Ending::Interrupted => ("interrupted", "ended without recording a clean stop"),
        Ending::Clean => ("clean", "ended cleanly"),
        Ending::Stopped => ("stopped", "was asked to stop"),
        Ending::HandOver => ("hand-over", "was asked to hand over"),
        Ending::Exited => ("exited", "its command exited unasked"),
        Ending::Failed => ("failed", "gave the disk up after an error"),
        Ending::Resigned => ("resigned", "resigned"),
    }
}
