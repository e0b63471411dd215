//! Measures this node's worst latencies, and compares those of all nodes with the profile `fast`.

use crate::base::Context;
use quorum_api::documents::Finding;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::history::{Latencies, LatencyLog};
use quorum_core::ids::{Incarnation, NodeNumber};
use quorum_core::times::text::span_text;
use quorum_core::times::text::whole_ms;
use quorum_core::times::{ClusterTimes, Profile};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The names of the latencies, in the order of [`in_ms`].
const NAMES: [&str; 3] = ["timer delay", "disk round", "heartbeat gap"];

pub(crate) struct LatencyMeter {
    pub(super) log: LatencyLog,
    woke_at: Instant,
    /// Each member's last datagram.
    heard: BTreeMap<NodeNumber, Arrival>,
}

#[derive(Clone, Copy)]
struct Arrival {
    /// The sender's incarnation before this datagram.
    incarnation: Incarnation,
    at: Instant,
    gap: Duration,
}

/// A node's worst latencies, as sent with its self-check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct WorstLatencies {
    observed_ms: u64,
    worst_ms: [u64; 3],
}

impl LatencyMeter {
    pub(super) fn new(log: LatencyLog) -> Self {
        Self {
            log,
            woke_at: now(),
            heard: BTreeMap::new(),
        }
    }

    /// Records that the node's thread has woken from a wait that should have ended by `due`.
    pub(crate) fn on_wake(&mut self, due: Instant, disk_round: Option<Duration>) {
        let at = now();
        let sample = Latencies {
            timer: at.saturating_since(due),
            disk_round: disk_round.unwrap_or_default(),
            ..Latencies::default()
        };
        self.log.record(at.saturating_since(self.woke_at), sample);
        self.woke_at = at;
    }

    /// Measures the gap before a member's datagram. It counts only at the next datagram, when the
    /// sender is known not to have restarted. A restart, or a gap that outlasts the lease, is a
    /// failure under the current profile too.
    pub(super) fn on_heartbeat(&mut self, cx: &Context, from: NodeNumber) {
        if !cx.node.expects_heartbeats_from(from) {
            self.heard.remove(&from);
            return;
        }
        let peer = cx.node.peer(from);
        let Some((incarnation, is_member)) =
            peer.and_then(|one| Some((one.incarnation?, one.member)))
        else {
            return;
        };
        let before = self
            .heard
            .remove(&from)
            .filter(|one| one.incarnation == incarnation);
        if is_member || before.is_some() {
            let at = now();
            let gap = before.map_or(Duration::ZERO, |one| at.saturating_since(one.at));
            self.heard.insert(
                from,
                Arrival {
                    incarnation,
                    at,
                    gap,
                },
            );
        }
        let gap = before.map(|one| one.gap);
        let sample = Latencies {
            heartbeat_gap: gap.filter(|gap| *gap < cx.times.lease).unwrap_or_default(),
            ..Latencies::default()
        };
        self.log.record(Duration::ZERO, sample);
    }

    pub(crate) fn worst(&self) -> WorstLatencies {
        let (observed, worst) = self.log.worst();
        WorstLatencies {
            observed_ms: whole_ms(observed),
            worst_ms: in_ms(worst),
        }
    }
}

/// Reports whether the observed latencies are within the limits of the `fast` profile. Returns
/// `None` if a node has not reported any, for example because it runs an older version.
///
/// A check has other samples than the history. If it `wants_slower` times, no success is reported.
pub(crate) fn fast_profile_finding<'a>(
    times: &ClusterTimes,
    wants_slower: bool,
    nodes: impl Iterator<Item = (&'a String, Option<WorstLatencies>)>,
) -> Option<Finding> {
    let nodes: Vec<_> = nodes
        .map(|(name, one)| Some((name, one?)))
        .collect::<Option<_>>()?;
    let fast = ClusterTimes::of(Profile::Fast, times.mode);
    let limits = in_ms(Latencies::tolerated(times, &fast));
    let (mut holds, mut parts) = (true, Vec::new());
    for (index, (what, limit)) in NAMES.into_iter().zip(limits).enumerate() {
        let values = nodes.iter().map(|(name, one)| (one.worst_ms[index], name));
        let (worst, node) = values.max()?;
        holds &= worst <= limit;
        parts.push(if worst <= limit {
            format!("{what} {worst} ms")
        } else {
            format!("{what} {worst} ms on {node} (limit {limit})")
        });
    }
    if holds && wants_slower {
        return None;
    }
    // Success is known only for the time that every node has observed.
    let spans = nodes.iter().map(|(_, one)| one.observed_ms);
    let span = span_text(if holds { spans.min()? } else { spans.max()? });
    let verdict = match (*times == fast, holds) {
        (true, true) => "has held",
        (true, false) => "has not always held",
        (false, true) => "would have held",
        (false, false) => "would not have held",
    };
    let worst = parts.join(", ");
    Some(Finding {
        about: "times".to_owned(),
        good: true,
        text: format!("profile \"fast\" {verdict} in the last {span}: worst {worst}"),
        next: None,
    })
}

/// Describes each latency whose worst value under `current` is too high for `candidate`.
pub(crate) fn excesses(
    current: &ClusterTimes,
    candidate: &ClusterTimes,
    nodes: &[(&String, WorstLatencies)],
) -> Vec<String> {
    let mut tolerated = Latencies::tolerated(current, candidate);
    // A command may have to wait for another on the same path.
    tolerated.disk_round /= 2;
    let limits = NAMES.into_iter().zip(in_ms(tolerated)).enumerate();
    let excesses = limits.filter_map(|(index, (what, limit))| {
        let values = nodes.iter().map(|(name, one)| (one.worst_ms[index], name));
        let (worst, node) = values.max()?;
        (worst > limit).then(|| format!("{what} {worst} ms on {node} (limit {limit})"))
    });
    excesses.collect()
}

fn in_ms(all: Latencies) -> [u64; 3] {
    [all.timer, all.disk_round, all.heartbeat_gap].map(whole_ms)
}
