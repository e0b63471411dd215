//! What a node reports about the content of its copies, so that the others can compare theirs.

use quorum_core::copies::{Content, LastRun, LogHistory};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The contents of one node's copies, by resource.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Contents {
    /// What the copies held before the group's first start.
    pub(super) initial: BTreeMap<String, ReportedContent>,
    /// What the open primaries hold.
    pub(super) leading: BTreeMap<String, ReportedContent>,
}

impl Contents {
    pub(super) fn of(&self, resource: &str) -> Vec<Content> {
        let both = [self.initial.get(resource), self.leading.get(resource)];
        let parse = |one: &ReportedContent| one.parse().unwrap_or(Content::Opaque);
        both.into_iter().flatten().map(parse).collect()
    }
}

/// The wire form of [`Content`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum ReportedContent {
    Unused,
    Generations {
        generations: Vec<u64>,
    },
    Log {
        starts: String,
        timelines: String,
        #[serde(with = "ReportedRun")]
        last_run: LastRun,
    },
    #[serde(other)]
    Opaque,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "LastRun", rename_all = "snake_case")]
enum ReportedRun {
    Standby,
    ClusterPrimary,
    ManualPrimary,
}

impl From<Content> for ReportedContent {
    fn from(content: Content) -> Self {
        match content {
            Content::Unused => Self::Unused,
            Content::Opaque => Self::Opaque,
            Content::Generations(generations) => Self::Generations { generations },
            Content::Log(log) => Self::Log {
                starts: log.starts.to_string(),
                timelines: log.timelines.to_string(),
                last_run: log.last_run,
            },
        }
    }
}

impl ReportedContent {
    fn parse(&self) -> Option<Content> {
        Some(match self {
            Self::Unused => Content::Unused,
            Self::Opaque => Content::Opaque,
            Self::Generations { generations } => Content::Generations(generations.clone()),
            Self::Log {
                starts,
                timelines,
                last_run,
            } => Content::Log(LogHistory {
                starts: starts.parse().ok()?,
                timelines: timelines.parse().ok()?,
                last_run: *last_run,
            }),
        })
    }
}
