//! Brings the database of a cluster below [`Level::OLDEST`] to that level.
//!
//! The replica follows the log, so no node can migrate its own files. An owner appends the
//! migration as the first records of its epoch, and the other nodes receive it like any change.
//!
//! Invariants:
//! * The content decides, at every claim. A recovery or a restored disk can bring an old level
//!   back.
//! * No decision comes between the start of the epoch and the migration, and no node starts a group
//!   from a replica that needs it.
//! * The level is in the last record, so after a crash the next owner writes the rest.

use crate::data_disks::{asks_for_format, mark_mounted};
use crate::database::{Database, Effect};
use crate::level::{FINGERPRINT_PREFIX, Level};
use crate::views::{Edit, Group, Views, key};
use quorum_advice::Step;

/// The first level that records the first mount of a file system.
const LEVEL_WITH_MOUNTS: Level = Level::new(5);

/// Maximum number of file systems in one record, which is then far below the limit of its size.
const MOUNTS_PER_RECORD: usize = 256;

/// Returns what an operator does about a cluster that still runs below [`Level::OLDEST`].
#[must_use]
pub fn next_step() -> String {
    format!(
        "install version 0.1.6 on every machine and run: {}. Or stop all nodes, and install this \
         version everywhere",
        Step::upgrade_cluster_confirmed()
    )
}

impl Views {
    /// Returns whether this is the database of a cluster below [`Level::OLDEST`].
    #[must_use]
    pub fn needs_migration(&self) -> bool {
        !self.cluster.name.is_empty() && !self.cluster.has_level(Level::OLDEST)
    }
}

/// Returns the effects of the migration's next record, or `None` if the database needs none.
#[must_use]
pub fn next_record(database: &Database) -> Option<Vec<Effect>> {
    let views = database.views();
    if !views.needs_migration() {
        return None;
    }
    let mut edit = Edit::new(database);
    let mounts = Vec::from_iter(unrecorded_mounts(views).take(MOUNTS_PER_RECORD));
    for (group, resource) in &mounts {
        mark_mounted(&mut edit, group, resource);
    }
    if mounts.is_empty() {
        for node in views.nodes.values() {
            if let Some(fingerprint) = &node.fingerprint {
                let stored = format!("{FINGERPRINT_PREFIX}{fingerprint}");
                edit.set(key(&["nodes", &node.name, "fingerprint"]), stored);
            }
        }
        edit.set(
            key(&["cluster", "level"]),
            i64::from(Level::OLDEST.number()),
        );
    }
    Some(edit.into_effects())
}

/// Returns the file systems that may have data although no mount is recorded, each with its group.
/// Without that record, an emptied or wrong disk would be formatted again.
fn unrecorded_mounts(views: &Views) -> impl Iterator<Item = (&str, &str)> {
    let has_records = views.cluster.has_level(LEVEL_WITH_MOUNTS);
    let has_run = |group: &Group| group.assignment.is_some() || group.last.is_some();
    let groups = views.groups.values();
    groups
        .filter(move |group| !has_records && has_run(group))
        .flat_map(|group| {
            let resources = group.resources.values();
            resources
                .filter(|one| asks_for_format(one) && !one.was_mounted)
                .map(move |one| (group.name.as_str(), one.name.as_str()))
        })
}
