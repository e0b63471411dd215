//! The names under which the released reports list notices and migration endpoints as groups.
//!
//! * A [`Notice`] is the reason why the node cannot run a pseudo-group named [`Notice::key`].
//! * An [`Endpoint`] also runs under its name, because monitors outlive an upgrade.
//!
//! No real group can have the name of a pseudo-group, so a version that does not know one ignores
//! its report.

use crate::guest::Notice;
use crate::node::internal::Endpoint;
use crate::placement::{ObservedGroup, Seen};
use std::collections::BTreeMap;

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

/// Returns the group and the kind of notice that a pseudo-group stands for.
pub(super) fn notice_named(name: &str) -> Option<(String, Notice)> {
    let mut all = [Notice::Foreign, Notice::Fault, Notice::Warning].into_iter();
    all.find_map(|notice| Some((notice.group_of(name)?.to_owned(), notice)))
}

/// Returns the texts of a notice by node, from the groups of a [`Seen`].
pub(crate) fn notices_in<'a>(
    groups: &'a BTreeMap<String, ObservedGroup>,
    notice: Notice,
    group: &str,
) -> Option<&'a BTreeMap<String, String>> {
    Some(&groups.get(&notice.key(group))?.unable)
}

impl Seen {
    /// Returns the nodes that report `notice` for the group's guest, each with its text. Lost nodes
    /// are excluded.
    #[must_use]
    pub fn notices(&self, notice: Notice, group: &str) -> Vec<(&str, &str)> {
        let all = notices_in(&self.groups, notice, group)
            .into_iter()
            .flatten();
        let all = all.filter(|(node, _)| !self.is_certainly_stopped(node));
        all.map(|(node, text)| (node.as_str(), text.as_str()))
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

/// Returns the migration endpoint that a pseudo-group stands for.
pub(crate) fn endpoint_named(name: &str) -> Option<Endpoint> {
    let group = |suffix| name.strip_suffix(suffix).map(str::to_owned);
    let source = group(SOURCE_SUFFIX).map(Endpoint::Source);
    source.or_else(|| group(TARGET_SUFFIX).map(Endpoint::Target))
}

pub(super) fn endpoint_name(endpoint: &Endpoint) -> String {
    match endpoint {
        Endpoint::Source(group) => source_side(group),
        Endpoint::Target(group) => target_side(group),
    }
}
