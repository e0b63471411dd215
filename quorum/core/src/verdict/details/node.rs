//! The conditions of a node. "This machine" is the node that responds.

use super::{Condition, Details};

use crate::conditions::{Kind, Subject};
use crate::{Advice, Step, advice};
use serde::Serialize;

const PROGRAM: &str = "qctl";

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub enum NodeDetails {
    HasLeft {
        cluster: String,
    },
    Evicted {
        cluster: String,
    },
    Rejects,
    /// The node rejects this machine although an owner vouches for it.
    Outdated,
    ChangeQueued {
        command: String,
        is_sent: bool,
        left_s: u64,
    },
    Isolated,
    NeverConnected,
    /// The node hosts the only voting disk, and has heard no other node since its boot.
    SoleVoterWaits,
    /// The node may be a clone, and has heard no other node since its boot.
    OtherHardware,
    Behind,
    Offline,
    /// The node is offline, and a recovery on this machine went without it.
    Excluded,
    Lagging {
        port: u16,
    },
    TooOld {
        level: u32,
    },
    OwnsWhileAbsent {
        left_s: u64,
    },
    MarkedAbsent {
        delay_s: u64,
    },
    PeerUnreachable {
        peer: String,
        why: String,
    },
    DiskUnreachable {
        disk: String,
        why: String,
    },
    StateDirectory {
        why: String,
    },
    Certificate {
        why: String,
    },
    HttpsNotServed {
        why: String,
    },
    MountMissing {
        path: String,
        why: String,
    },
    NoDataPath {
        group: String,
        disks: Vec<String>,
    },
    Fenced,
    FencingRequested,
    FencingBlocked {
        why: String,
    },
    PowerTestFailed {
        method: usize,
    },
    PowerUnproven {
        method: usize,
        is_used: bool,
        /// Whether a test would help. Otherwise, its agent takes a suspended machine for off.
        needs_test: bool,
    },
    PowerFeedOff {
        method: usize,
        why: String,
    },
    PowerUntrusted {
        method: usize,
        device: String,
    },
    PowerUnreachable {
        method: usize,
        nodes: Vec<String>,
        why: String,
    },
    WatchdogInTest,
    WatchdogUnchecked {
        why: String,
    },
    WatchdogUnusable {
        why: String,
        remedy: String,
    },
}

impl NodeDetails {
    pub fn about(self, node: &str) -> Condition {
        Condition::new(Subject::Node(node.to_owned()), Details::Node(self))
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a subject has each of the others only once"
    )]
    pub(super) fn object(&self) -> String {
        match self {
            Self::PeerUnreachable { peer: object, .. }
            | Self::DiskUnreachable { disk: object, .. }
            | Self::MountMissing { path: object, .. }
            | Self::NoDataPath { group: object, .. } => object.clone(),
            Self::PowerTestFailed { method }
            | Self::PowerUnproven { method, .. }
            | Self::PowerFeedOff { method, .. }
            | Self::PowerUntrusted { method, .. }
            | Self::PowerUnreachable { method, .. } => method.to_string(),
            _ => String::new(),
        }
    }

    pub(super) const fn kind(&self) -> Kind {
        match self {
            Self::HasLeft { .. } | Self::Evicted { .. } => Kind::HasLeft,
            Self::Rejects | Self::Outdated => Kind::Rejected,
            Self::ChangeQueued { .. } => Kind::ChangeQueued,
            Self::Isolated | Self::NeverConnected => Kind::Isolated,
            Self::SoleVoterWaits | Self::OtherHardware => Kind::AwaitsPeer,
            Self::Behind => Kind::Behind,
            Self::Offline | Self::Excluded => Kind::NodeOffline,
            Self::Lagging { .. } => Kind::NodeLagging,
            Self::TooOld { .. } => Kind::NodeTooOld,
            Self::OwnsWhileAbsent { .. } | Self::MarkedAbsent { .. } => Kind::MarkedAbsent,
            Self::PeerUnreachable { .. } | Self::DiskUnreachable { .. } => Kind::ConnectionMissing,
            Self::StateDirectory { .. } => Kind::StateDirectory,
            Self::Certificate { .. } | Self::HttpsNotServed { .. } => Kind::Certificate,
            Self::MountMissing { .. } => Kind::MountMissing,
            Self::NoDataPath { .. } => Kind::DataDiskUnreachable,
            Self::Fenced | Self::FencingRequested => Kind::NodeFenced,
            Self::FencingBlocked { .. } => Kind::FencingBlocked,
            Self::PowerTestFailed { .. }
            | Self::PowerUnproven { .. }
            | Self::PowerFeedOff { .. }
            | Self::PowerUntrusted { .. }
            | Self::PowerUnreachable { .. } => Kind::PowerMethod,
            Self::WatchdogInTest
            | Self::WatchdogUnchecked { .. }
            | Self::WatchdogUnusable { .. } => Kind::WatchdogUnusable,
        }
    }

    pub fn advice(&self, name: &str) -> Advice {
        match self {
            Self::HasLeft { cluster } => {
                advice!("this machine has left {cluster}, and shows the last known state")
            }
            Self::Evicted { cluster } => {
                advice!("this machine was evicted from {cluster}, and shows the last known state")
            }
            Self::Rejects => {
                advice!("{name} is running but rejects this machine, which may have been evicted")
            }
            Self::ChangeQueued {
                command,
                is_sent,
                left_s,
            } => {
                let state = if *is_sent { "sent" } else { "not sent" };
                advice!("{command}: {state}, expires in {left_s} s")
            }
            Self::Isolated => Advice::from(
                "no network leads to this machine, so it cannot reach the other nodes: check its \
                 cables and its switch",
            ),
            Self::NeverConnected => advice!(
                "no network leads to this machine: it has been disconnected since boot, and will \
                 not start groups because another machine may be running them. If all other \
                 machines are off and will stay off: {}",
                Step::start_cluster_alone()
            ),
            Self::SoleVoterWaits => advice!(
                "{name} has heard no other node since its boot, and starts no group because the \
                 cluster may have continued without it. Start another node. If all other nodes \
                 are off and were not recovered, and no other copy of {name} runs: {}",
                Step::start_cluster_alone()
            ),
            Self::OtherHardware => advice!(
                "{name} has booted on other hardware, and starts no group before it hears \
                 another node, because it may be a clone. If the original machine is off and will \
                 stay off: {}",
                Step::start_cluster_alone()
            ),
            Self::Behind => {
                "this machine has not caught up with the cluster yet, and may show an earlier \
                 state"
                    .into()
            }
            Self::Offline => advice!("{name} is offline"),
            Self::Excluded => advice!("{name} is offline and was excluded from a recovery"),
            Self::Outdated => {
                advice!("{name} is running with an outdated key or database, as after a restore")
            }
            Self::Lagging { port } => advice!(
                "{name} is not receiving changes, so it cannot be assigned new groups: check the \
                 MTU, and that UDP port {port} is open between that node and the owner"
            ),
            Self::TooOld { level } => advice!(
                "{name} runs a {PROGRAM} too old for the cluster's protocol level {level}, and is \
                 excluded until it is upgraded"
            ),
            Self::OwnsWhileAbsent { left_s } => advice!(
                "{name} took the quorum disk while marked absent, so the previous owner may \
                 still be running groups. Failovers wait for up to {left_s} s more, or until all \
                 nodes are online"
            ),
            Self::MarkedAbsent { delay_s } => advice!(
                "{name} is still marked absent, so it would need {delay_s} s longer to replace \
                 the owner. The mark is removed automatically"
            ),
            Self::PeerUnreachable { peer, why } => {
                advice!("{name} cannot reach {peer}, which a failover may need: {why}")
            }
            Self::DiskUnreachable { disk, why } => advice!(
                "{name} cannot reach the quorum disk {disk}, which a failover may need: {why}"
            ),
            Self::StateDirectory { why } => advice!("{name} cannot store its state: {why}"),
            Self::Certificate { why } | Self::HttpsNotServed { why } => {
                advice!("the HTTPS certificate of {name} {why}")
            }
            Self::MountMissing { path, why } => advice!(
                "the unfenced storage {path} {why} on {name}; mount it, or correct the group's \
                 setting unfenced_storage"
            ),
            Self::NoDataPath { group, disks } => advice!(
                "{name} has no path to {}, which {group} needs: check its cables and the LUN \
                 mapping",
                disks.join(", ")
            ),
            Self::Fenced => {
                advice!("{name} is fenced, and rejoins within a minute of being reachable again")
            }
            Self::FencingRequested => {
                advice!("{name} gets no lease while a request to switch it off is open")
            }
            Self::FencingBlocked { why } => advice!(
                "{name} is not fenced yet: {why}. If you have made sure that it is off: {}",
                Step::declare_off(name)
            ),
            Self::PowerTestFailed { method } => advice!(
                "power method {method} of {name} has failed its test: correct it, then run {}",
                Step::test_power_method(name, method)
            ),
            Self::PowerUnproven {
                method,
                is_used,
                needs_test,
            } => {
                let effect = if *is_used {
                    "is used, although"
                } else {
                    "is not used, because"
                };
                let accept = Step::set_config(format!("nodes/{name}/power_trust=yes"));
                let reason = if *needs_test {
                    advice!(
                        "it is untested and may switch another machine: run {}, or accept that with {}",
                        Step::test_power_method(name, method),
                        accept
                    )
                } else {
                    advice!(
                        "its agent reports a suspended machine as off: if you never suspend {name}, run \
                 {}",
                        accept
                    )
                };
                advice!("power method {method} of {name} {effect} {}", reason)
            }
            Self::PowerFeedOff { why, .. } => {
                advice!("{why} while {name} is running: switch it on, or check its wiring")
            }
            Self::PowerUntrusted { method, device } => advice!(
                "power method {method} of {name} is not trusted, because {device} reported \
                 \"off\" while {name} was running, may switch another machine, or the machine was \
                 replaced: correct it, or run {}",
                Step::test_fencing(name)
            ),
            Self::PowerUnreachable { method, nodes, why } => advice!(
                "power method {method} of {name} does not work from {}: {why}",
                nodes.join(", ")
            ),
            Self::WatchdogInTest => advice!("{name} is being reset to test its watchdog"),
            Self::WatchdogUnchecked { why } => advice!("the watchdog of {name} is not used: {why}"),
            Self::WatchdogUnusable { why, remedy } => {
                advice!("the watchdog of {name} is not used: {why}; {remedy}")
            }
        }
    }
}
