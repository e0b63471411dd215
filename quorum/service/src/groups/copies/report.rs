//! The report that a node sends to the other nodes about its copies of replicated data.

use super::contents::Contents;
use quorum_core::copies::MoveLosses;
use quorum_resources::kinds::standby::Facts;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Reports by group name.
pub(crate) type Reports = BTreeMap<String, Report>;

/// One node's copies of one group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// Whether the copies have been inspected, so that the next two fields are valid.
    pub(super) has_looked: bool,
    /// Whether at least one copy is complete.
    pub(super) has_data: bool,
    /// Whether all copies are complete.
    pub(super) is_whole: bool,
    /// Whether any copy is empty or only partly filled.
    pub(super) is_partial: bool,
    /// The assignment whose primary the copies follow. Set only if all of them follow the same one.
    pub(super) follows: Option<String>,
    /// The assignment under which the copies are primary.
    pub(super) leads: Option<String>,
    /// The passwords for standbys, by resource.
    pub(super) keys: Keys,
    pub(super) doing: Option<String>,
    pub(super) percent: Option<u8>,
    pub(super) left_s: Option<u64>,
    pub(super) trouble: Option<String>,

    /// Whether the node's qctl version replies to queries, and can resume replication from a
    /// primary that is not yet open to clients.
    pub(super) is_answering: bool,
    /// The assignment under which some of the node's copies run as primaries that are not yet open
    /// to clients.
    pub(super) closed: Option<String>,
    /// The replication passwords of primaries that are not yet open to clients. They are separate
    /// from `keys`, because an older version would start replicating from any primary listed there.
    pub(super) closed_keys: Keys,
    /// The histories of the node's primaries, by resource.
    pub(super) lineages: BTreeMap<String, String>,
    /// The id of the query in which the node asks for the other copies' positions. The id begins
    /// with the node's assignment.
    pub(super) asks: Option<String>,
    /// The id of the last query from another node, and the copies' histories as read after that
    /// query arrived.
    pub(super) answers: Option<(String, BTreeMap<String, String>)>,
    /// The key-value pairs that the node's copies publish to the other copies, by resource.
    pub(super) facts: BTreeMap<String, Facts>,
    /// On a primary: how many bytes each other copy is behind.
    pub(super) lags: BTreeMap<String, u64>,
    pub(super) timeline: Option<u32>,
    /// Whether any copy holds data unrelated to the data in the cluster's record of current copies.
    pub(super) is_foreign: bool,
    /// Why the node's copies must not be considered current.
    pub(super) flaw: Option<String>,
    pub(super) faults: Vec<String>,
    pub(super) warnings: Vec<String>,

    /// What the copies hold, or `None` if the node's qctl version does not report that.
    pub(super) contents: Option<Contents>,
    /// The first of the faults that clients would notice if the copies served them.
    pub(super) cannot_serve: Option<String>,
    /// Whether `cannot_serve` lacks the result of a recent check.
    pub(super) is_unchecked: bool,
    /// Why the copies cannot be filled anew.
    pub(super) refill_obstacle: Option<String>,

    /// Whether a copy was replaced while the group was stopped.
    pub(super) is_restored: bool,
    /// What a refill could lose, if the copies wait for one.
    pub(super) at_stake: Option<String>,
    /// On a primary: what a move would lose. The owner learns that from the node's findings.
    #[serde(skip)]
    pub(super) move_losses: MoveLosses,
    /// On a primary that is about to open: what only its predecessor had.
    #[serde(skip)]
    pub(super) lost: Vec<String>,
}

/// Passwords, which travel only between the nodes and are never printed.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Keys(pub(super) BTreeMap<String, String>);

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
