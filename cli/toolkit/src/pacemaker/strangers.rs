//! Decides which nodes and keys are of this cluster.
//!
//! A derived key is a hash, so only a list of the nodes shows whose it is. The list is the
//! parameter `nodes`, or else Pacemaker's. Without that parameter:
//!
//! * a key in another format than this node's is a stranger's;
//! * a key that is set with the parameter `key` may be the victim's, unless the victim is known to
//!   have used its proper key. If Pacemaker lists no nodes, the same holds for derived keys.

use super::parameters::Args;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use quorum_arbiter::disk::classify::KeyFormat;
use quorum_host::process::children;
use scsi::reservation::{Key, PersistentState};
use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

/// Timeout for listing Pacemaker's nodes. Fencing must not wait for a controller that hangs.
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);

/// The keys of this cluster's nodes.
pub(super) enum Members {
    /// All keys, from the parameter `nodes`.
    Listed(Vec<Key>),
    /// The keys that follow from the names that Pacemaker knows.
    Derived(Vec<Key>),
    /// Neither source names a node.
    Unknown,
}

impl Members {
    /// Reads the parameter `nodes`, or else asks Pacemaker.
    pub(super) fn find(args: &Args) -> Result<Self, Failure> {
        if let Some(keys) = args.listed_keys()? {
            return Ok(Self::Listed(keys));
        }
        let names = pacemaker_nodes();
        if names.is_empty() {
            return Ok(Self::Unknown);
        }
        let keys = names.iter().map(|name| args.key_of(name));
        Ok(Self::Derived(keys.collect()))
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        match self {
            Self::Listed(keys) | Self::Derived(keys) => keys.contains(&key),
            Self::Unknown => false,
        }
    }

    /// Fails unless `plug` names a known node, because the absence of a key that never existed
    /// proves nothing. `was_seen` says whether the victim's key has been on one of the disks.
    pub(super) fn refuse_unknown_victim(&self, args: &Args, was_seen: bool) -> Result<(), Failure> {
        let Some(name) = args.plug.as_deref() else {
            return Ok(());
        };
        let given = args.given_key()?;
        let is_known = self.contains(args.key_of(name))
            || given.is_some_and(|key| was_seen || self.contains(key));
        let (why, next) = match self {
            _ if is_known => return Ok(()),
            Self::Unknown if was_seen => return Ok(()),
            Self::Listed(_) => (
                "the parameter `nodes` does not list it",
                "spell the name exactly as in `nodes`, or add the node there",
            ),
            Self::Derived(_) => (
                "Pacemaker does not list it",
                "spell the name exactly as `crm_node --list` does, or list all nodes in the \
                 parameter `nodes`",
            ),
            Self::Unknown => (
                "this host has never seen its key, and `crm_node --list` names no nodes",
                "list all nodes in the parameter `nodes`",
            ),
        };
        Err(Failure::new(
            Exit::NoSuch,
            format!("{name} is no known node, so it may still write under another name: {why}"),
            next,
        ))
    }
}

/// What is known about the keys of this cluster on one disk.
pub(super) struct ClusterKeys<'a> {
    pub(super) args: &'a Args,
    pub(super) members: &'a Members,
    pub(super) disk: &'a str,
    /// This node's key, if it has been unfenced.
    pub(super) own: Option<Key>,
}

impl ClusterKeys<'_> {
    /// Returns whether `key` counts as that of a node of this cluster.
    pub(super) fn includes(&self, key: Key) -> bool {
        let given = self.args.given_key().ok().flatten();
        let derived = Some(KeyFormat::FenceQctl.software());
        let software = |key| KeyFormat::of(key).map(KeyFormat::software);
        let is_usual = software(key) == self.own.or(given).map_or(derived, software);
        match self.members {
            _ if Some(key) == self.own => true,
            Members::Listed(keys) => keys.contains(&key),
            _ if Some(key) == given => true,
            Members::Derived(keys) if software(key) == derived => keys.contains(&key),
            Members::Derived(_) | Members::Unknown => is_usual,
        }
    }

    /// Fails if a key is registered that is not of this cluster.
    pub(super) fn refuse_strangers(&self, state: &PersistentState) -> Result<(), Failure> {
        let strangers = self.others(state, |key| self.includes(key));
        self.refuse(&strangers, "that are not of this cluster")
    }

    /// Fails if the node whose key is absent may write under one of the remaining keys. `was_seen`
    /// says whether its key has been on this disk.
    pub(super) fn refuse_other_keys_of_victim(
        &self,
        state: &PersistentState,
        was_seen: bool,
    ) -> Result<(), Failure> {
        self.refuse_strangers(state)?;
        // The parameter `key` may have been set after the node was unfenced.
        let derived = self.args.plug.as_deref().map(|name| self.args.key_of(name));
        if let Some(key) = derived.filter(|key| state.has_key(*key)) {
            return self.refuse(&[key].into(), "that follow from the node's name");
        }
        if was_seen {
            return Ok(());
        }
        let unattributed = self.others(state, |key| self.members.contains(key));
        self.refuse(&unattributed, "that belong to no known node")
    }

    fn others(&self, state: &PersistentState, is_ours: impl Fn(Key) -> bool) -> BTreeSet<Key> {
        let keys = state.registrations.iter().map(|entry| entry.key);
        keys.filter(|key| Some(*key) != self.own && !is_ours(*key))
            .collect()
    }

    fn refuse(&self, keys: &BTreeSet<Key>, which: &str) -> Result<(), Failure> {
        let Some(first) = keys.first() else {
            return Ok(());
        };
        let described = Vec::from_iter(keys.iter().map(|key| match KeyFormat::of(*key) {
            Some(format) => format!("{key} ({format})"),
            None => key.to_string(),
        }));
        Err(Failure::new(
            Exit::Foreign,
            format!(
                "{} has keys {which}, so a fenced node may still write: {}",
                self.disk,
                described.join(", ")
            ),
            format!(
                "run action=on on each key's node, or remove the key: fence_qctl -o off -k {first} -d {}\n\
                 if the keys are in order, list all nodes or their keys in the parameter `nodes`",
                quoted(self.disk)
            ),
        ))
    }
}

/// Returns the nodes that Pacemaker knows, from its lines `ID NAME STATE`.
fn pacemaker_nodes() -> Vec<String> {
    let output = children::output(Command::new("crm_node").arg("--list"), b"", LISTING_TIMEOUT);
    let listing = output.map(|output| output.stdout).unwrap_or_default();
    let name = |line: &str| line.split_whitespace().nth(1).map(str::to_owned);
    String::from_utf8_lossy(&listing)
        .lines()
        .filter_map(name)
        .collect()
}
