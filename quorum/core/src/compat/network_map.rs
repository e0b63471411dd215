//! A node's [`Findings`], as entries of [`NodeState::networks`].

use crate::node::internal::{Findings, NOT_SERVED};
use crate::node::{Interface, NodeState};
use crate::placement::{Gap, ObservedNode};
use crate::reach::Reach;
use std::collections::BTreeMap;

pub(super) const REACH_PREFIX: &str = "(reference) ";

pub(super) fn encode(findings: &Findings) -> BTreeMap<String, Interface> {
    let mut entries = findings.networks.clone();
    entries.extend(
        findings
            .gaps
            .iter()
            .map(|(gap, why)| gap.entry(why.clone())),
    );
    entries.extend(
        findings
            .references
            .iter()
            .map(|(name, one)| one.entry(name)),
    );
    entries
}

/// Decodes the entries. One that is not recognised stays a network, so an owner still forwards it.
pub(super) fn decode(entries: &BTreeMap<String, Interface>) -> Findings {
    let mut findings = Findings::default();
    for (key, entry) in entries {
        if let Some((gap, why)) = Gap::from_key(key).zip(entry.fault.as_ref()) {
            findings.is_https_down |= gap == Gap::Certificate && why.starts_with(NOT_SERVED);
            findings.gaps.insert(gap, why.clone());
        } else if let Some(network) = key.strip_prefix(REACH_PREFIX)
            && let Some(reach) = Reach::from_entry(entry)
        {
            findings.references.insert(network.to_owned(), reach);
        } else {
            findings.networks.insert(key.clone(), entry.clone());
        }
    }
    findings
}

impl Gap {
    /// Encodes the connectivity gap as an entry in a node's network map. The entry's name cannot
    /// clash with a real network. Owners of all versions forward the entry.
    #[must_use]
    pub fn entry(&self, why: String) -> (String, Interface) {
        let fault = Some(why);
        let interface = Interface {
            fault,
            ..Interface::default()
        };
        (self.key(), interface)
    }

    pub(super) fn key(&self) -> String {
        match self {
            Self::Disk(wwid) => format!("(disk) {wwid}"),
            Self::Node(name) => format!("(node) {name}"),
            Self::PowerDevice(id) => format!("(power) {id}"),
            Self::Fencing(name) => format!("(fencing) {name}"),
            Self::Mount(path) => format!("(mount) {path}"),
            Self::UncheckedGroup(name) => format!("(unchecked-group) {name}"),
            Self::UncheckedType(name) => format!("(unchecked-type) {name}"),
            Self::Remains(name) => format!("(remains) {name}"),
            Self::StateDirectory => "(state) directory".to_owned(),
            Self::Certificate => "(https) certificate".to_owned(),
        }
    }

    pub(super) fn from_key(key: &str) -> Option<Self> {
        match key.split_once(' ')? {
            ("(disk)", wwid) => Some(Self::Disk(wwid.to_owned())),
            ("(node)", name) => Some(Self::Node(name.to_owned())),
            ("(power)", id) => Some(Self::PowerDevice(id.to_owned())),
            ("(fencing)", name) => Some(Self::Fencing(name.to_owned())),
            ("(mount)", path) => Some(Self::Mount(path.to_owned())),
            ("(unchecked-group)", name) => Some(Self::UncheckedGroup(name.to_owned())),
            ("(unchecked-type)", name) => Some(Self::UncheckedType(name.to_owned())),
            ("(remains)", name) => Some(Self::Remains(name.to_owned())),
            ("(state)", "directory") => Some(Self::StateDirectory),
            ("(https)", "certificate") => Some(Self::Certificate),
            _ => None,
        }
    }
}

impl ObservedNode {
    /// Iterates over the quorum disks and members that the node cannot reach, each with the reason.
    pub fn gaps(&self) -> impl Iterator<Item = (Gap, &str)> {
        let faults = self.faults.iter();
        faults.filter_map(|(key, why)| Some((Gap::from_key(key)?, why.as_str())))
    }
}

impl Reach {
    /// Returns a node's report for `network`, if it has one.
    #[must_use]
    pub fn of(state: &NodeState, network: &str) -> Option<Self> {
        Self::from_entry(state.networks.get(&reach_key(network))?)
    }

    fn from_entry(entry: &Interface) -> Option<Self> {
        let detail = entry.address.as_deref()?;
        Some(match entry.name.as_deref()? {
            "reached" => Self::Reached(detail.split_whitespace().map(str::to_owned).collect()),
            "doubtful" => Self::Doubtful,
            "lost" => Self::Lost(detail.parse().ok()?),
            "unprobed" => Self::Unprobed(detail.to_owned()),
            _ => return None,
        })
    }

    /// Encodes the report as an entry of [`NodeState::networks`], like a [`Gap`].
    pub(super) fn entry(&self, network: &str) -> (String, Interface) {
        let (name, detail) = match self {
            Self::Reached(losses) => ("reached", losses.join(" ")),
            Self::Doubtful => ("doubtful", String::new()),
            Self::Lost(round) => ("lost", round.to_string()),
            Self::Unprobed(why) => ("unprobed", why.clone()),
        };
        let entry = Interface {
            name: Some(name.to_owned()),
            address: Some(detail),
            ..Interface::default()
        };
        (reach_key(network), entry)
    }
}

/// Returns the key of a report about `network`, which is not a valid network name.
pub(super) fn reach_key(network: &str) -> String {
    format!("{REACH_PREFIX}{network}")
}
