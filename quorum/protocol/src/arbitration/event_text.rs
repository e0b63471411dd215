//! The text of arbitration events, for a program's log.

use super::keys::is_canary;
use super::{BarrierKind, Event, PathId, Refused, Stopped};
use scsi::reservation::Reservation;
use std::fmt;

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Foreign { registrations } => {
                let whose = registrations.iter().map(|entry| match &entry.nexus {
                    Some(nexus) => format!("{} of {nexus}", entry.key),
                    None => entry.key.to_string(),
                });
                write!(
                    f,
                    "keys from another cluster, or with different timings, are registered: {}",
                    Vec::from_iter(whose).join(", ")
                )
            }
            Self::NoAptpl => f.write_str(
                "the target does not keep reservations through a power loss (PTPL_A reads 0)",
            ),
            Self::NoBarrier => f.write_str(
                "the disk has no barrier: neither a LUN reset nor PREEMPT AND ABORT can end the \
                 queued writes of an earlier owner",
            ),
            Self::Unsupported(what) => write!(
                f,
                "the disk lacks a feature that this mode requires: {what}"
            ),
            Self::OtherProtocol => f.write_str(
                "the disk is reserved with the other protocol (SCSI-2 versus persistent \
                 reservations)",
            ),
            Self::NoPath(why) => write!(f, "no usable path to the disk: {why}"),
            Self::CannotRegister(why) => {
                write!(f, "cannot register this nexus with the disk: {why}")
            }
            Self::DuplicateNode { key } => write!(
                f,
                "another host is using this node's number, or a second copy of this node is \
                 running, with key {key}"
            ),
        }
    }
}

impl fmt::Display for Stopped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotTaken { .. } => "another node holds the disk",
            Self::Refused(refused) => return refused.fmt(f),
            Self::Deposed { .. } => "another node took the disk",
            Self::SelfStop { age } => {
                let ms = age.as_secs_f64() * 1e3;
                return write!(
                    f,
                    "ownership of the disk could not be confirmed for {ms:.0} ms"
                );
            }
            Self::Parked => "handed over; this node still holds the reservation",
            Self::Released { confirmed: true } => {
                "the disk was released; this node has no key or reservation left on it"
            }
            Self::Released { confirmed: false } => {
                "cannot confirm the release; this node may still have a key or reservation on the \
                 disk"
            }
            Self::Withdrawn => {
                "this node stopped contending and has no key or reservation left on the disk"
            }
        })
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Found { reservation, .. } => write!(f, "read the disk{}", held_by(*reservation)),
            Self::Reborn { old, .. } => write!(f, "replaced this node's earlier key {old}"),
            Self::Registered { path, key } => write!(f, "registered {key} on path {}", path.0),
            Self::ResetSent => f.write_str("challenged the owner with a LUN reset"),
            Self::Waiting { holder, .. } => write!(f, "waiting for the disk{}", held_by(*holder)),
            Self::WaitRestarted { .. } => f.write_str("the disk was reset; the wait starts again"),
            Self::Lost { holder, .. } => write!(f, "did not win the disk{}", held_by(*holder)),
            Self::Taking { victim: None, .. } => f.write_str("reserving the disk"),
            Self::Taking {
                victim: Some(key), ..
            } => write!(f, "taking the disk from {key}"),
            Self::Taken => f.write_str("took the disk; confirming that"),
            Self::Barrier(BarrierKind::SettleOnly) => {
                f.write_str("cannot abort a previous owner's I/O; relying on a delay")
            }
            Self::Barrier(_) => f.write_str("aborted any I/O of a previous owner"),
            Self::Held { .. } => f.write_str("the disk refuses all other nodes"),
            Self::Owner { .. } => f.write_str("this node is the owner"),
            Self::Defended { .. } => f.write_str("confirmed ownership"),
            Self::Removed { registration, .. } => write!(f, "removed the key {}", registration.key),
            Self::Contested { registration } if is_canary(registration.key) => {
                f.write_str("a second copy of this node has challenged it over the same nexus")
            }
            Self::Contested { registration } => write!(
                f,
                "a foreign host keeps registering, as {}",
                registration.key
            ),
            Self::Crowded { keys, covered } => write!(
                f,
                "{keys} keys challenge, but the times allow for {covered}"
            ),
            Self::KeyShared { key, .. } => write!(f, "another host uses this node's key {key}"),
            Self::Aptpl { active: true } => f.write_str("APTPL is on again"),
            Self::Aptpl { active: false } => f.write_str("APTPL was switched off"),
            Self::RoundFailed { why, .. } => write!(f, "could not confirm ownership: {why}"),
            Self::Late { by } => write!(f, "a reservation check started {by:.0?} late"),
            Self::Trouble { path, verb, why } => write!(f, "{verb} on path {}: {why}", path.0),
            Self::Attention { path, attention } => {
                write!(f, "unit attention on path {}: {attention:?}", path.0)
            }
            Self::Exposed { at_most } => {
                write!(f, "the disk was unreserved for at most {at_most:.0?}")
            }
            Self::Retaken { key } => write!(f, "took the disk again after a power loss, as {key}"),
            Self::Path {
                path: PathId(path),
                usable,
            } => write!(f, "path {path} is {}", if *usable { "up" } else { "down" }),
            Self::Stopped(why) => why.fmt(f),
        }
    }
}

fn held_by(holder: Option<Reservation>) -> String {
    let key = holder.and_then(|holder| holder.key);
    key.map_or_else(String::new, |key| format!(", which {key} holds"))
}
