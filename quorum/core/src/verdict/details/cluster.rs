//! The conditions of the cluster as a whole, and of its networks and secrets.

use super::{Condition, Details, ProfileChanging};
use crate::conditions::{Kind, Subject};
use crate::{Advice, Step, advice};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub enum ClusterDetails {
    QuorumLost {
        lost: Vec<String>,
        why: String,
    },
    NoMajority,
    NoOwner {
        groups_continue: bool,
        /// The node that defends the disk, but does not respond to this one.
        #[serde(skip_serializing_if = "Option::is_none")]
        defender: Option<String>,
    },
    NoSuccessor {
        owner: String,
    },
    /// One node hosts the only voting disk.
    NoWitness {
        node: String,
    },
    Unproven(Unproven),
    /// The same, in the first seconds, in which the evidence normally arrives.
    Pending(Unproven),
    DatabaseFull {
        why: String,
    },
    InvalidValue {
        key: String,
        why: String,
    },
    ProfileChanging(ProfileChanging),
    RollHalted {
        why: String,
    },
    ReferenceUnprobed {
        network: String,
        node: String,
        why: String,
    },
    ReferenceLost {
        network: String,
        nodes: Vec<String>,
        references: Vec<String>,
    },
    ReferenceDown {
        network: String,
        nodes: Vec<String>,
        references: Vec<String>,
    },
    SecretLost {
        secret: String,
    },
    SecretMissing {
        secret: String,
        nodes: Vec<String>,
    },
}

/// Why a failover cannot be promised, although no fault is known.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Unproven {
    /// These members have not rehearsed a takeover, or have not sent their faults.
    Members { nodes: Vec<String> },
    /// The responding node expects no quorum if this one fails, and no condition has the cause yet.
    Quorum { node: String, why: String },
}

impl ClusterDetails {
    pub fn into_condition(self) -> Condition {
        let subject = match &self {
            Self::ReferenceUnprobed { network, .. }
            | Self::ReferenceLost { network, .. }
            | Self::ReferenceDown { network, .. } => Subject::Network(network.clone()),
            Self::SecretLost { secret } | Self::SecretMissing { secret, .. } => {
                Subject::Secret(secret.clone())
            }
            Self::QuorumLost { .. }
            | Self::NoMajority
            | Self::NoOwner { .. }
            | Self::NoSuccessor { .. }
            | Self::NoWitness { .. }
            | Self::Unproven(_)
            | Self::Pending(_)
            | Self::DatabaseFull { .. }
            | Self::InvalidValue { .. }
            | Self::ProfileChanging(_)
            | Self::RollHalted { .. } => Subject::Cluster,
        };
        Condition::new(subject, Details::Cluster(self))
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a subject has each of the others only once"
    )]
    pub(super) fn object(&self) -> &str {
        match self {
            Self::InvalidValue { key, .. } => key,
            Self::ReferenceUnprobed { node, .. } => node,
            _ => "",
        }
    }

    pub(super) const fn kind(&self) -> Kind {
        match self {
            Self::QuorumLost { .. } | Self::NoMajority => Kind::NoQuorum,
            Self::NoOwner { .. } => Kind::NoOwner,
            Self::NoSuccessor { .. } => Kind::NoSuccessor,
            Self::NoWitness { .. } => Kind::NoWitness,
            Self::Unproven(_) | Self::Pending(_) => Kind::TakeoverUnproven,
            Self::DatabaseFull { .. } => Kind::DatabaseFull,
            Self::InvalidValue { .. } => Kind::InvalidSetting,
            Self::ProfileChanging(_) => Kind::ProfileChanging,
            Self::RollHalted { .. } => Kind::RollHalted,
            Self::ReferenceUnprobed { .. }
            | Self::ReferenceLost { .. }
            | Self::ReferenceDown { .. } => Kind::ReferenceLost,
            Self::SecretLost { .. } | Self::SecretMissing { .. } => Kind::SecretMissing,
        }
    }

    pub fn advice(&self) -> Advice {
        match self {
            Self::QuorumLost { why, .. } => why.into(),
            Self::NoMajority => {
                Advice::from("no quorum: no node holds a majority of the quorum disks")
            }
            Self::NoOwner {
                defender: Some(owner),
                ..
            } => advice!(
                "this node is cut off from {owner}, which owns the quorum disk and may be \
                 running the groups"
            ),
            Self::NoOwner {
                groups_continue, ..
            } => Advice::from(if *groups_continue {
                "nobody owns the quorum disk; running groups continue"
            } else {
                "nobody owns the quorum disk"
            }),
            Self::NoSuccessor { owner } => advice!(
                "no node could replace the owner {owner}, because all other members have \
                 disk=no"
            ),
            Self::NoWitness { node } => {
                advice!("nothing fails over if {node} fails, because the cluster has no witness")
            }
            Self::Unproven(what) | Self::Pending(what) => match what {
                Unproven::Members { nodes } => {
                    advice!("a takeover is not yet proven on {}", nodes.join(", "))
                }
                Unproven::Quorum { node, why } => advice!("if {node} fails, there is {why}"),
            },
            Self::DatabaseFull { why } => why.into(),
            Self::InvalidValue { key, why } => advice!("{key} {why}"),
            Self::ProfileChanging(change) => change.text().into(),
            Self::RollHalted { why } => advice!("the roll has halted: {why}"),
            Self::ReferenceUnprobed { network, node, why } => {
                advice!("{node} cannot probe the references of network {network}: {why}")
            }
            Self::ReferenceLost {
                network,
                nodes,
                references,
            } => advice!(
                "{} cannot reach {} on network {network}: check the switch port, the VLAN and \
                 the routes",
                nodes.join(", "),
                references.join(" or ")
            ),
            Self::ReferenceDown {
                network,
                references,
                ..
            } => advice!(
                "no node reaches {} on network {network}: repair the reference, or run {}",
                references.join(" or "),
                Step::set_network(network, "reference=ADDRESS")
            ),
            Self::SecretLost { secret } => advice!(
                "no online node has the secret {secret}; start a node that has it, or run: {}",
                Step::set_secret(secret)
            ),
            Self::SecretMissing { secret, nodes } => advice!(
                "the secret {secret} is missing on {}; if this persists, run {} there",
                nodes.join(", "),
                Step::events()
            ),
        }
    }
}
