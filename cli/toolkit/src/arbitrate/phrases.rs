//! Message fragments that several events share, and messages with several forms.

use super::record::{Holder, Registration};
use quorum_protocol::times::text::brief;

/// Describes the mode's kind of reservation and the source of the timings.
pub(super) fn describe_start(
    mode: &str,
    profile: Option<&str>,
    takeover_ms: Option<f64>,
) -> (&'static str, String) {
    let reservations = match mode {
        "pr" => "persistent reservations",
        _ => "SCSI-2 reservations",
    };
    let times = match (profile, takeover_ms) {
        (Some(profile), _) => format!("profile {profile}"),
        (None, Some(takeover)) => format!("takeover within {}", brief(takeover)),
        (None, None) => "custom timings".to_owned(),
    };
    (reservations, times)
}

pub(super) fn describe_disk_state(
    holder: Option<&Holder>,
    registrations: &[Registration],
) -> String {
    let held = match holder {
        Some(holder) => format!("held by {}", describe_holder(holder)),
        None => "no persistent reservation".to_owned(),
    };
    match registrations {
        [] => format!("{held}; no keys are registered"),
        [only] => format!("{held}; registered: {}", describe_registration(only)),
        several => {
            let list: Vec<String> = several.iter().map(describe_registration).collect();
            format!("{held}; registered: {}", list.join(", "))
        }
    }
}

pub(super) fn describe_loss(holder: Option<&Holder>, again_in_ms: Option<f64>) -> String {
    let to = match holder {
        Some(holder) => format!("to {}", describe_holder(holder)),
        None => "to another node".to_owned(),
    };
    match again_in_ms {
        Some(ms) if ms >= 1.0 => format!("{to}; retrying in {}", brief(ms)),
        Some(_) => format!("{to}; retrying immediately"),
        None => to,
    }
}

pub(super) fn describe_stop(words: &str, holder: Option<&Holder>) -> String {
    match holder {
        Some(holder) => format!("{words}: {}", describe_holder(holder)),
        None => words.to_owned(),
    }
}

pub(super) fn describe_holder(holder: &Holder) -> String {
    match (&holder.key, holder.node) {
        (Some(key), Some(node)) => format!("node {node} ({key})"),
        (Some(key), None) => format!("{key} ({})", holder.kind),
        (None, _) => format!("a {} reservation", holder.kind),
    }
}

/// Describes a registration by its node if it belongs to this cluster, and otherwise by its nexus.
pub(super) fn describe_registration(registration: &Registration) -> String {
    match (registration.node, &registration.nexus) {
        (Some(node), _) => format!("node {node} ({})", registration.key),
        (None, Some(nexus)) => format!("{} (foreign, {nexus})", registration.key),
        (None, None) => format!("{} (foreign)", registration.key),
    }
}

/// Describes a stall, attributing it to this host rather than to a peer.
pub(super) fn describe_stall(cause: &str, by_ms: f64) -> String {
    let what = match cause {
        "suspended" => format!("this host was suspended for {}", brief(by_ms)),
        "late" => format!(
            "this process did not run for {}: it was suspended, or the host is too busy",
            brief(by_ms)
        ),
        _ => format!(
            "the wall clock was set {} by {}, which can mean that this virtual machine was paused",
            if by_ms < 0.0 { "back" } else { "forward" },
            brief(by_ms.abs())
        ),
    };
    format!("{what}; this node will confirm that it still owns the disk before writing again")
}

pub(super) fn describe_barrier(by: &str) -> String {
    let how = match by {
        "abort" => "was aborted when its key was preempted",
        "lun-reset" => "was aborted by a LUN reset",
        "clear-task-set" => "was aborted by CLEAR TASK SET",
        "nvme" => "was aborted when its key was preempted (NVMe)",
        _ => "cannot be aborted on this disk; relying on a delay instead (best effort)",
    };
    format!("any I/O queued by a previous owner {how}")
}

pub(super) fn key_suffix(key: Option<&str>) -> String {
    key.map(|key| format!(" (key {key})")).unwrap_or_default()
}
