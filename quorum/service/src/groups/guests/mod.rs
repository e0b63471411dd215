//! What the service reports about guests: its machine's capacity, the progress of migrations, and
//! the nodes' notices.
//!
//! | file | purpose |
//! |---|---|
//! | `watch` | the threads that watch libvirt on this host |
//! | `following` | forwards the findings of those threads |
//! | `image_history` | keeps the record of a guest's images beyond its deletion |
//! | `returning` | gives a deleted guest back to libvirt |

pub(crate) mod following;
mod image_history;
mod returning;
mod watch;

pub(crate) use following::Guests;
pub(crate) use watch::Report;

use crate::base::Context;
use crate::base::event_text::new_event;
use quorum_api::documents::{Resource, Room};
use quorum_api::extensible::Fields;
use quorum_core::guest::Notice;
use quorum_core::migration::group_of_side;
use quorum_core::node::Node;
use quorum_core::placement::{Facts, used_capacity};
use quorum_core::resource::GuestRemark;
use quorum_core::resource::ResourceUpdate;
use quorum_core::views::{self, Group, Size};
use std::collections::BTreeMap;

/// Memory reserved for the host, in MiB, in addition to a sixteenth of its total.
const RESERVED_MIB: u64 = 512;
/// Interval in seconds between a migration's progress events, once the first few seconds have
/// passed.
const PROGRESS_EVENT_INTERVAL_S: u64 = 10;

/// Returns this machine's default capacity for groups, which an operator can override.
pub(crate) fn host_capacity() -> Size {
    let total = quorum_host::proc::memory_bytes("MemTotal").map(|bytes| bytes >> 20);
    let processors = std::thread::available_parallelism();
    Size {
        memory: total.map_or(0, |total| {
            total.saturating_sub(total / 16 + RESERVED_MIB).max(1)
        }),
        processors: processors.map_or(0, |count| count.get() as u64),
    }
}

/// Returns whether any group specifies memory or processors.
pub(crate) fn tracks_capacity(node: &Node) -> bool {
    let mut groups = node.views().groups.values();
    groups.any(|group| group.size != Size::default())
}

pub(crate) fn node_capacity_usage(node: &Node, seen: &Facts, one: &views::Node) -> Room {
    let (all, taken) = (seen.capacity(one), used_capacity(node.views(), &one.name));
    Room::from(Fields::<Room> {
        memory_mib: all.memory,
        memory_taken_mib: taken.memory,
        processors: all.processors,
        processors_taken: taken.processors,
    })
}

/// Appends the nodes' warnings to the status message of the group's first guest.
pub(crate) fn add_warnings(
    seen: &Facts,
    group: &Group,
    resources: &mut BTreeMap<String, Resource>,
) {
    let Some(guest) = group
        .guests()
        .next()
        .and_then(|one| resources.get_mut(&one.name))
    else {
        return;
    };
    let warnings = seen.notices(Notice::Warning, &group.name).into_iter();
    let all: Vec<&str> = guest
        .why
        .as_deref()
        .into_iter()
        .chain(warnings.map(|(_, text)| text))
        .collect();
    guest.why = (!all.is_empty()).then(|| all.join("; "));
}

/// Logs the events of a migration. Returns `false` if the update is not about a migration
/// endpoint.
pub(crate) fn report_migration(cx: &Context, update: &ResourceUpdate) -> bool {
    let endpoint = group_of_side(update.group());
    let (group, node) = (endpoint.unwrap_or(update.group()), cx.name_of(cx.me));
    let text = if let ResourceUpdate::Says(unit, text) = update {
        let leaving = || endpoint.map(|_| format!("{group} is leaving {node}: {text}"));
        let is_due = |seconds: u64| {
            seconds < PROGRESS_EVENT_INTERVAL_S || seconds.is_multiple_of(PROGRESS_EVENT_INTERVAL_S)
        };
        match GuestRemark::of(text) {
            GuestRemark::Progress(elapsed) if is_due(elapsed.as_secs()) => leaving(),
            GuestRemark::Other => leaving(),
            GuestRemark::MovedLive => {
                let mut guests = cx
                    .node
                    .views()
                    .groups
                    .get(group)
                    .into_iter()
                    .flat_map(Group::guests);
                let is_guest = guests.any(|one| one.name == unit.resource);
                is_guest.then(|| format!("{group} on {node} {text}"))
            }
            GuestRemark::Progress(_) | GuestRemark::Finished | GuestRemark::Cleared => None,
        }
    } else if let (Some(_), ResourceUpdate::Failed(_, why) | ResourceUpdate::Failing(_, why)) =
        (endpoint, update)
    {
        Some(format!(
            "a migration step of {group} failed on {node} and is being retried: {why}"
        ))
    } else {
        None
    };
    if let Some(text) = text {
        cx.journal
            .log_event(new_event("migration", &[group, &node], text));
    }
    endpoint.is_some()
}
