//! Short descriptions of events, for script output.

use quorum_core::membership::{MembershipEvent, Suspicion};

pub(crate) fn describe_event(event: &MembershipEvent) -> String {
    match event {
        MembershipEvent::Regroup(stage) => format!("regroup: {stage}"),
        MembershipEvent::Suspected { owner, why } => {
            let owner = owner.map_or_else(|| "nobody".into(), |owner| owner.0.to_string());
            let why = match why {
                Suspicion::Silent => "silent",
                Suspicion::OldProof => "its proof is old",
                Suspicion::Parked => "it has parked",
                Suspicion::DiskSilent => "the disk is silent",
                Suspicion::CannotWrite => "it cannot write",
            };
            format!("suspects {owner}: {why}")
        }
        MembershipEvent::Lost { node } => format!("lost {}", node.0),
        MembershipEvent::Joined { node } => format!("joined: {}", node.0),
    }
}
