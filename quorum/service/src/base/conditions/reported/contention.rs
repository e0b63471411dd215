//! What keeps a node from taking or keeping the quorum disk, and its wording.

use super::Describe;
use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use quorum_arbiter::text::advice::unmount_caution;
use quorum_core::conditions::Kind;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "symptom", rename_all = "kebab-case")]
pub(crate) enum Fault {
    /// The node's attempts to take the disk keep failing.
    Waits {
        why: String,
        /// The node that has defended the disk against the last attempt.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        defender: Option<String>,
    },
    /// The node must not register, because of this source of writes.
    OldWrites {
        writer: String,
    },
    TermsEnd,
    /// Another copy of the reporting node was there first.
    IsTwin,
    /// Another copy of the reporting node has challenged it on the disk.
    HasTwin,
    /// A second copy of `peer` sends heartbeats from `address`.
    PeerHasTwin {
        peer: String,
        address: String,
    },
    SharedInitiator {
        peer: String,
        initiator: String,
    },
    /// The node has taken this disk from another, and could neither abort nor reset.
    NoBarrier {
        disk: String,
    },
}

impl Fault {
    pub(super) const fn kind(&self) -> Kind {
        match self {
            Self::Waits { .. } | Self::OldWrites { .. } => Kind::CannotContend,
            Self::TermsEnd => Kind::OwnerUnstable,
            Self::IsTwin => Kind::Withdrawn,
            Self::HasTwin | Self::PeerHasTwin { .. } => Kind::DuplicateNode,
            Self::SharedInitiator { .. } => Kind::SharedInitiator,
            Self::NoBarrier { .. } => Kind::NoBarrier,
        }
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "disk"
    }

    fn describe(&self, node: &str) -> String {
        match self {
            Self::Waits { why, .. } => format!("{node} cannot take the quorum disk: {why}"),
            Self::OldWrites { writer } => format!(
                "{node} does not contend for the quorum disk until its old writes have ended: \
                 {writer}"
            ),
            Self::TermsEnd => format!("{node} keeps losing the quorum disk and taking it again"),
            Self::IsTwin => {
                format!("this machine has withdrawn, because another copy of {node} is running")
            }
            Self::HasTwin => format!("a second copy of {node} has tried to take the quorum disk"),
            Self::PeerHasTwin { peer, address } => {
                format!("{node} ignores a second copy of {peer} at {address}")
            }
            Self::SharedInitiator { peer, initiator } => format!(
                "{node} and {peer} share the initiator {initiator}, so a disk cannot tell them apart"
            ),
            Self::NoBarrier { disk } => format!(
                "the quorum disk {disk} gives {node} neither a LUN reset nor PREEMPT AND ABORT, so \
                 a lost owner's queued write can damage the log"
            ),
        }
    }

    fn next_step(&self, node: &str) -> String {
        match self {
            Self::Waits {
                defender: Some(owner),
                ..
            } => {
                format!("check the network between {node} and {owner} in both directions")
            }
            Self::Waits { .. } => format!("inspect it with `qctl disk show` on {node}"),
            Self::OldWrites { .. } => format!(
                "if this lasts, end that use of the disk; {}",
                unmount_caution(node)
            ),
            Self::TermsEnd => format!("`qctl why disk` on {node} shows the reasons"),
            Self::IsTwin | Self::HasTwin | Self::PeerHasTwin { .. } => String::from(
                "stop the service on the clone, move its /etc/qctl and /var/lib/qctl aside, and \
                 join it as a new node",
            ),
            Self::SharedInitiator { .. } => {
                String::from("give one of them its own initiator name or NVMe host ID")
            }
            Self::NoBarrier { .. } => String::from(
                "replace the disk with `qctl cluster disk`, or accept that: qctl cluster set \
                 accept_no_barrier=yes",
            ),
        }
    }

    fn problem(&self, node: &str) -> String {
        format!("{}; {}", self.describe(node), self.next_step(node))
    }

    fn event(&self, node: &str) -> NewJournalEvent {
        new_event("quorum-disk", &["disk", node], self.problem(node))
    }
}
