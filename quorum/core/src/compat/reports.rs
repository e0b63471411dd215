//! The facts that travel in the names and texts of a node's group reports.
//!
//! * A [`Notice`] is the reason why the node cannot run a pseudo-group named [`Notice::key`].
//! * A migration endpoint is a pseudo-group, and each [`Verdict`] is the text of a resource in it.
//! * The reason of a failed group begins with the resource that has failed.
//!
//! No real group can have the name of a pseudo-group, so a version that does not know one ignores
//! its report.

use crate::guest::Notice;
use crate::migration::Verdict;
use crate::placement::{Facts, Seen};
use crate::resource::Report;
use std::fmt;

impl Notice {
    const fn suffix(self) -> &'static str {
        match self {
            Self::Foreign => "+foreign",
            Self::Fault => "+fault",
            Self::Warning => "+warning",
        }
    }

    /// Returns the name under which this notice is reported for `group`.
    #[must_use]
    pub fn key(self, group: &str) -> String {
        format!("{group}{}", self.suffix())
    }

    /// Returns the group that `key` refers to, if it is a key of this kind of notice.
    #[must_use]
    pub fn group_of(self, key: &str) -> Option<&str> {
        key.strip_suffix(self.suffix())
    }
}

impl Seen {
    /// Returns the nodes that report `notice` for the group's guest, each with its text. Lost nodes
    /// are excluded.
    #[must_use]
    pub fn notices(&self, notice: Notice, group: &str) -> Vec<(&str, &str)> {
        let seen = self.groups.get(&notice.key(group)).into_iter();
        let all = seen.flat_map(|seen| &seen.unable);
        let all = all.filter(|(node, _)| !self.is_certainly_stopped(node));
        all.map(|(node, text)| (node.as_str(), text.as_str()))
            .collect()
    }
}

impl Facts<'_> {
    /// Like [`Seen::notices`]. Notices are decoded on demand, because finding all of them would
    /// mean reading every group's report.
    pub(crate) fn notices(&self, notice: Notice, group: &str) -> Vec<(&str, &str)> {
        let report = self.groups.get(&notice.key(group)).into_iter();
        let all = report.flat_map(|report| &report.unable);
        all.filter(|(node, _)| !self.is_certainly_stopped(node))
            .map(|(node, text)| (node.as_str(), text.as_str()))
            .collect()
    }
}

const SOURCE_SUFFIX: &str = "+out";
const TARGET_SUFFIX: &str = "+in";

/// Returns the name of a group's migration endpoint on the source. No real group can have such a
/// name.
#[must_use]
pub fn source_side(group: &str) -> String {
    format!("{group}{SOURCE_SUFFIX}")
}

/// Returns the name of a group's migration endpoint on the target.
#[must_use]
pub fn target_side(group: &str) -> String {
    format!("{group}{TARGET_SUFFIX}")
}

/// If `name` is a migration endpoint, returns the group that it belongs to.
#[must_use]
pub fn group_of_side(name: &str) -> Option<&str> {
    name.strip_suffix(SOURCE_SUFFIX)
        .or_else(|| name.strip_suffix(TARGET_SUFFIX))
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

impl Report {
    /// Returns the resource that a failed group's reason names.
    pub(crate) fn failed_resource(&self) -> Option<&String> {
        let why = self.why.as_deref()?;
        self.resources.keys().find(|name| {
            let rest = why.strip_prefix(name.as_str());
            rest.is_some_and(|rest| rest.starts_with(": "))
        })
    }
}
