//! Converts the arbiter's notices to printable events.

use super::record::{Holder, Registration, What, format_attention_codes, key_to_string};
use crate::common::clock::ms;
use quorum_arbiter::arbiter::{ArbiterEvent, Notice, Stall};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{BarrierKind, ClusterTag, Event, KeyParts, StopMark, Stopped};
use scsi::reservation::{self, Key};

/// Converts a notice from the arbiter of `cluster` to an event.
pub(super) fn from_notice(notice: &Notice, cluster: ClusterTag) -> What {
    match &notice.what {
        ArbiterEvent::Arbitration(event) => from_arbitration_event(event, notice.at, cluster),
        ArbiterEvent::Serials(serial_notice) => What::Serials {
            text: serial_notice.to_string(),
        },
        ArbiterEvent::Unprivileged { what, why } => What::Unprivileged {
            what: (*what).to_owned(),
            why: why.clone(),
        },
        ArbiterEvent::Stalled(stall) => stall_event(*stall),
        ArbiterEvent::Slow {
            path,
            took,
            allowed,
        } => What::Slow {
            path: path.0,
            took_ms: ms(*took),
            allowed_ms: ms(*allowed),
        },
        ArbiterEvent::PathHung { path, verb } => What::PathHung {
            path: path.0,
            verb: (*verb).to_owned(),
        },
        ArbiterEvent::PathBack { path, late_by } => What::PathBack {
            path: path.0,
            late_by_ms: ms(*late_by),
        },
        ArbiterEvent::SelfStopTimer { late_by } => What::Fenced {
            late_by_ms: ms(*late_by),
        },
        ArbiterEvent::WatchdogArmed { path, timeout, .. } => What::WatchdogArmed {
            path: path.display().to_string(),
            timeout_ms: ms(*timeout),
        },
        ArbiterEvent::WatchdogFailed { path, why } => What::WatchdogFailed {
            path: path.display().to_string(),
            why: why.clone(),
        },
        ArbiterEvent::WatchdogDisarmed => What::WatchdogDisarmed,
        ArbiterEvent::Missed(events) => What::Missed { events: *events },
    }
}

fn from_arbitration_event(event: &Event, at: Instant, cluster: ClusterTag) -> What {
    let age = |proved_at: &Instant| ms(at.saturating_since(*proved_at));
    let by = |held: &Option<reservation::Reservation>| {
        held.as_ref().map(|held| convert_holder(held, cluster))
    };
    match event {
        Event::Found {
            reservation,
            registrations,
        } => What::Found {
            holder: by(reservation),
            registrations: registrations
                .iter()
                .map(|entry| convert_registration(entry, cluster))
                .collect(),
        },
        Event::Reborn { old, was_holder } => What::Reborn {
            old_key: key_to_string(*old),
            was_holder: *was_holder,
        },
        Event::Registered { key, .. } if let Some(mark) = StopMark::decode(*key) => {
            let taker = mark.successor.map(|node| format!("node {}", node.0));
            What::Remark {
                text: format!(
                    "left a stop mark (key {key}), so {} need not wait",
                    taker.as_deref().unwrap_or("the next node")
                ),
            }
        }
        Event::Registered { path, key } => What::Registered {
            path: path.0,
            key: key_to_string(*key),
        },
        Event::ResetSent => What::ResetSent,
        Event::Waiting {
            holder: held,
            until,
        } => What::Waiting {
            holder: by(held),
            for_ms: ms(until.saturating_since(at)),
        },
        Event::WaitRestarted { attention } => What::WaitRestarted {
            attention: format_attention_codes(*attention),
        },
        Event::Lost {
            holder: held,
            again_at,
        } => What::Lost {
            holder: by(held),
            again_in_ms: again_at.map(|again| ms(again.saturating_since(at))),
        },
        Event::Taking {
            victim,
            handed_over,
        } => What::Taking {
            victim: victim.map(key_to_string),
            handed_over: *handed_over,
        },
        Event::Taken => What::Taken,
        Event::Barrier(kind) => What::Barrier {
            by: barrier_name(*kind).to_owned(),
        },
        Event::Held { key, .. } => What::Held {
            key: key.map(key_to_string),
        },
        Event::Owner { key } => What::Owner {
            key: key.map(key_to_string),
        },
        Event::Defended { proved_at } => What::Defended {
            age_ms: age(proved_at),
        },
        Event::Removed {
            registration: removed,
            foreign,
        } => What::Removed {
            registration: convert_registration(removed, cluster),
            foreign: *foreign,
        },
        Event::Contested { registration: last } => What::Contested {
            registration: convert_registration(last, cluster),
        },
        Event::Crowded { keys, covered } => What::Crowded {
            keys: *keys,
            covered: *covered,
        },
        Event::KeyShared { key, nexuses, sent } => What::KeyShared {
            key: key.to_string(),
            nexuses: *nexuses,
            sent: *sent,
        },
        Event::Aptpl { active } => What::Aptpl { active: *active },
        Event::RoundFailed { why, age } => What::RoundFailed {
            why: why.clone(),
            age_ms: ms(*age),
        },
        Event::Late { by } => What::Late { by_ms: ms(*by) },
        Event::Trouble { path, verb, why } => What::Trouble {
            path: path.0,
            verb: (*verb).to_owned(),
            why: why.clone(),
        },
        Event::Attention { path, attention } => What::Attention {
            path: path.0,
            attention: format_attention_codes(*attention),
            words: attention.describe().to_owned(),
        },
        Event::Exposed { at_most } => What::Exposed {
            at_most_ms: ms(*at_most),
        },
        Event::Retaken { key } => What::Retaken {
            key: key_to_string(*key),
        },
        Event::Path { path, usable } => What::Path {
            path: path.0,
            usable: *usable,
        },
        Event::Stopped(why) => stop_event(why, cluster),
    }
}

fn convert_registration(entry: &reservation::Registration, cluster: ClusterTag) -> Registration {
    Registration {
        key: key_to_string(entry.key),
        nexus: entry.nexus.as_ref().map(ToString::to_string),
        node: node_of(entry.key, cluster),
    }
}

fn convert_holder(held: &reservation::Reservation, cluster: ClusterTag) -> Holder {
    Holder {
        key: held.key.map(key_to_string),
        kind: held.kind.to_string(),
        node: held.key.and_then(|key| node_of(key, cluster)),
    }
}

/// Returns the key's node number, if the key belongs to `cluster`.
fn node_of(key: Key, cluster: ClusterTag) -> Option<u8> {
    let parts = KeyParts::attribute(key).filter(|parts| parts.cluster == cluster);
    parts.map(|parts| parts.node.0)
}

const fn barrier_name(kind: BarrierKind) -> &'static str {
    match kind {
        BarrierKind::Abort => "abort",
        BarrierKind::LunReset => "lun-reset",
        BarrierKind::ClearTaskSet => "clear-task-set",
        BarrierKind::SettleOnly => "settle-only",
        BarrierKind::Nvme => "nvme",
    }
}

/// Builds the event that explains why the arbitration stopped.
pub(super) fn stop_event(why: &Stopped, cluster: ClusterTag) -> What {
    let (reason, held) = match why {
        Stopped::NotTaken { holder } => ("not-taken", holder.as_ref()),
        Stopped::Refused(_) => ("refused", None),
        Stopped::Deposed { holder } => ("deposed", holder.as_ref()),
        Stopped::SelfStop { .. } => ("self-stop", None),
        Stopped::Parked => ("parked", None),
        Stopped::Released { .. } => ("released", None),
        Stopped::Withdrawn => ("withdrawn", None),
    };
    What::Stopped {
        reason: reason.to_owned(),
        words: why.to_string(),
        kept_reserved: false,
        holder: held.map(|held| convert_holder(held, cluster)),
    }
}

fn stall_event(stall: Stall) -> What {
    let (cause, by_ms) = match stall {
        Stall::Suspended { span } => ("suspended", ms(span)),
        Stall::Late { by } => ("late", ms(by)),
        Stall::ClockSet { by, forward: true } => ("clock-set", ms(by)),
        Stall::ClockSet { by, forward: false } => ("clock-set", -ms(by)),
    };
    What::Stalled {
        cause: cause.to_owned(),
        by_ms,
    }
}

/// Builds the stop event for a disk that was lost after this node wrote the hand-over mark. Either
/// another node read the mark and took the disk, or the disk stopped responding.
pub(super) fn hand_over_event(lost: &Stopped, cluster: ClusterTag) -> What {
    let (words, held) = match lost {
        Stopped::Deposed { holder } => (
            "handed over; the next node already holds the disk",
            holder.as_ref(),
        ),
        Stopped::SelfStop { .. }
        | Stopped::NotTaken { .. }
        | Stopped::Refused(_)
        | Stopped::Parked
        | Stopped::Released { .. }
        | Stopped::Withdrawn => ("handed over; the disk has not responded since", None),
    };
    What::Stopped {
        reason: "parked".to_owned(),
        words: words.to_owned(),
        kept_reserved: false,
        holder: held.map(|held| convert_holder(held, cluster)),
    }
}
