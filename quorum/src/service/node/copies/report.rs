//! What a node reports of its copies to the other nodes.

use crate::kinds::standby::Facts;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// By the names of the groups.
pub(in crate::service::node) type Reports = BTreeMap<String, Report>;

/// One node's copies of one group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::service::node) struct Report {
    /// The two fields below are known.
    pub(super) has_looked: bool,
    /// One of the copies is whole.
    pub(super) has_data: bool,
    /// All are.
    pub(super) is_whole: bool,
    /// One is empty, or only partly filled.
    pub(super) is_partial: bool,
    /// The assignment whose primary all of them follow.
    pub(super) follows: Option<String>,
    /// The assignment under which they are primary.
    pub(super) leads: Option<String>,
    /// The passwords for standbys, by resource.
    pub(super) keys: Keys,
    pub(super) doing: Option<String>,
    pub(super) percent: Option<u8>,
    pub(super) left_s: Option<u64>,
    pub(super) trouble: Option<String>,

    /// Its program answers questions, and can continue with a closed primary.
    pub(super) is_answering: bool,
    /// The assignment under which some of the copies are closed primaries.
    pub(super) closed: Option<String>,
    /// Their passwords. An older program would begin to follow if they were among the others.
    pub(super) closed_keys: Keys,
    /// The histories of its primaries, by resource.
    pub(super) lineages: BTreeMap<String, String>,
    /// It wants to know how far the other copies are. The text begins with its assignment.
    pub(super) asks: Option<String>,
    /// The last such question of another node, and the histories that were found after it.
    pub(super) answers: Option<(String, BTreeMap<String, String>)>,
    /// What its copies let the others know, by resource.
    pub(super) facts: BTreeMap<String, Facts>,
    /// Of a primary: how many bytes each other copy is behind.
    pub(super) lags: BTreeMap<String, u64>,
    pub(super) timeline: Option<u32>,
    /// One of the copies is other data than the record speaks of.
    pub(super) is_foreign: bool,
    /// Why its copies are not to be called current.
    pub(super) flaw: Option<String>,
    pub(super) faults: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// Passwords, which travel only between the nodes and are never printed.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(in crate::service::node) struct Keys(pub(super) BTreeMap<String, String>);

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
