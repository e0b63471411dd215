//! Compares copies about which the record says nothing: all copies of a new group, and the copy of
//! a node that is added later.
//!
//! Any write on such a copy may have been acknowledged. A group therefore first starts only on a
//! copy that contains all others, and a copy follows only a primary that contains it.

use super::Lineage;
use std::collections::BTreeMap;

/// What a copy holds.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    /// Nothing that could be lost.
    Unused,
    /// Data whose history is unknown.
    Opaque,
    /// The generations of a mirrored volume, oldest first.
    Generations(Vec<u64>),
    /// The log of a database.
    Log(LogHistory),
}

/// The history of a database's log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LogHistory {
    /// The starts that a cluster has made.
    pub starts: Lineage,
    /// The promotions that the database itself has recorded, including those outside a cluster.
    pub timelines: Lineage,
    /// How the copy last ran.
    pub last_run: LastRun,
}

/// How a database last ran.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum LastRun {
    /// As a standby, which wrote no log of its own.
    Standby,
    /// As a primary under its last listed start.
    ClusterPrimary,
    /// As a primary outside a cluster. No start marks where its own writes began.
    ManualPrimary,
}

impl Content {
    /// Returns whether this copy is known to have every write of `other`.
    #[must_use]
    pub fn contains(&self, other: &Self) -> bool {
        match (self, other) {
            (_, Self::Unused) => true,
            (Self::Generations(own), Self::Generations(theirs)) => {
                theirs.last().is_some_and(|last| own.contains(last))
            }
            (Self::Log(own), Self::Log(theirs)) => own.contains(theirs),
            (_, Self::Opaque | Self::Generations(_) | Self::Log(_)) => false,
        }
    }
}

impl LogHistory {
    fn contains(&self, other: &Self) -> bool {
        let (own_end, their_end) = (self.starts.position, other.starts.position);
        let reaches_end = match other.last_run {
            LastRun::Standby => own_end >= their_end,
            LastRun::ClusterPrimary => own_end > their_end,
            LastRun::ManualPrimary => false,
        };
        // A primary and its standby that no cluster has run are taken for a working pair.
        let is_adopted =
            other.last_run == LastRun::Standby && other.starts.starts == [(Lineage::FIRST, 0)];
        reaches_end
            && (is_adopted || their_end <= self.certain_until())
            && other.starts.is_prefix_of(&self.starts)
            && other.timelines.is_prefix_of(&self.timelines)
    }

    /// Returns the position up to which the starts and timelines identify the log. A manual primary
    /// may be a backup or a snapshot from any time after the last of them.
    fn certain_until(&self) -> u64 {
        let last_began = |of: &Lineage| of.starts.last().map_or(0, |(_, began)| *began);
        match self.last_run {
            LastRun::Standby | LastRun::ClusterPrimary => self.starts.position,
            LastRun::ManualPrimary => last_began(&self.starts).max(last_began(&self.timelines)),
        }
    }
}

/// The content of this node's copy, and that of the others.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Comparison {
    /// This node's copy.
    pub own: Content,
    /// For each other node with a copy, what it held before the group's first start and what it
    /// holds as the primary. The list is empty until the node has reported.
    pub others: BTreeMap<String, Vec<Content>>,
}

/// Why a group's first start cannot use this node's copy.
pub(super) enum Objection<'a> {
    /// This node has a copy that contains all others.
    Newer(&'a str),
    /// This node may have writes that the local copy lacks, and no copy contains all others.
    Diverged(&'a str),
    /// This node has not reported its copy.
    Unreported(&'a str),
}

impl Comparison {
    /// Returns whether the copy on `node` has every write of this node's copy.
    #[must_use]
    pub(crate) fn is_contained_in(&self, node: &str) -> bool {
        let mut theirs = self.others.get(node).into_iter().flatten();
        self.own == Content::Unused || theirs.any(|one| one.contains(&self.own))
    }

    pub(super) fn objection(&self) -> Option<Objection<'_>> {
        let mut all = Vec::new();
        for (node, contents) in &self.others {
            let Some(content) = contents.first() else {
                return Some(Objection::Unreported(node));
            };
            all.push((node.as_str(), content));
        }
        let &(lacked, _) = all.iter().find(|(_, one)| !self.own.contains(one))?;
        let newest = all.iter().find(|(node, content)| {
            let mut rest = all.iter().filter(|(other, _)| other != node);
            content.contains(&self.own) && rest.all(|(_, one)| content.contains(one))
        });
        Some(match newest {
            Some(&(node, _)) => Objection::Newer(node),
            None => Objection::Diverged(lacked),
        })
    }
}
