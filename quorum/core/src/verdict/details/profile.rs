//! The condition of a cluster whose timing profile is changing.

use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct ProfileChanging {
    /// The profile in the database.
    pub from: String,
    pub to: &'static str,
    pub stage: Awaited,
    /// The nodes that the change waits for.
    pub nodes: Vec<String>,
    /// All unreachable nodes, because another change would need them.
    pub unreachable: Vec<String>,
    pub left_s: Option<u64>,
}

/// What a change waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Awaited {
    Agreement,
    Eviction,
    Restarts,
    Owner,
    Leases,
    OwnLeases,
}

impl ProfileChanging {
    /// Returns what the change waits for, as a noun phrase.
    pub fn awaited(&self) -> String {
        let (nodes, left) = (self.nodes.join(", "), self.left_s.unwrap_or_default());
        match self.stage {
            Awaited::Agreement => format!("the agreement of {nodes}"),
            Awaited::Eviction => "the end of the minute after an eviction".to_owned(),
            Awaited::Restarts => format!("the restart of the service on {nodes}"),
            Awaited::Owner => "an owner under the new times".to_owned(),
            Awaited::Leases | Awaited::OwnLeases => {
                format!("the old leases to expire, in {left} s")
            }
        }
    }

    pub(super) fn text(&self) -> String {
        let (to, awaited) = (self.to, self.awaited());
        format!(
            "nothing fails over while the profile changes to {to}; the change waits for {awaited}"
        )
    }
}
