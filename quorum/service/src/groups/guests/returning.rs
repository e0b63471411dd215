//! Returns a guest to libvirt when its group is deleted, if the guest had been handed over to that
//! group.
//!
//! A node acts on a deletion only if it has seen the log record. After a long absence, a node
//! receives the whole database instead of records. Its old definition of the guest could then name
//! outdated disks.

use super::watch::{Report, Reporter, Snapshot};
use quorum_core::database::{Database, Effect};
use quorum_core::guest::ORIGIN;
use quorum_core::update::Record;
use quorum_core::views::Group;
use quorum_resources::kinds::vm::{self, Definition};
use scsi::host::files::{Readers, create_dirs, create_for};
use std::io::Write;
use std::path::{Path, PathBuf};

/// The subdirectory of a node's state directory that stores the definitions of deleted guests.
const DELETED_GUESTS_DIR: &str = "deleted-guests";

fn groups_deleted_by(record: &Record) -> impl Iterator<Item = &str> {
    record
        .transaction()
        .effects()
        .iter()
        .filter_map(|effect| match effect {
            Effect::Delete(key) => key.below("groups").filter(|name| !name.contains('/')),
            Effect::Set(..) => None,
        })
}

/// Returns the groups that contain guests and are deleted by these records. Each is returned as it
/// was just before the deletion.
pub(super) fn deleted_guest_groups<'a>(
    before: &Database,
    records: impl Iterator<Item = &'a Record>,
) -> Vec<Group> {
    let records: Vec<&Record> = records.collect();
    let last = records
        .iter()
        .rposition(|record| groups_deleted_by(record).count() > 0);
    let (mut database, mut groups) = (before.reader_snapshot(), Vec::new());
    for record in last.map_or(&[][..], |last| &records[..=last]) {
        let gone = groups_deleted_by(record).filter_map(|name| database.views().groups.get(name));
        groups.extend(gone.filter(|group| group.guests().count() > 0).cloned());
        database = database.with(record.transaction().effects());
    }
    groups
}

/// Runs [`return_to_libvirt`] on a separate thread.
pub(super) fn spawn_return_to_libvirt(
    groups: Vec<Group>,
    snapshot: Snapshot,
    state: PathBuf,
    report: Reporter,
) {
    let work = move || {
        for group in groups {
            for text in return_to_libvirt(&group, &snapshot, Some(&state)) {
                report(Report::Event(group.name.clone(), text));
            }
        }
    };
    // A failure to spawn is tolerable, because the other nodes store the definition too.
    let _begun = std::thread::Builder::new()
        .name("returning".into())
        .spawn(work);
}

/// Defines this group's guests in libvirt if an operator had handed them over to the cluster and
/// they last ran on this node. Also saves the guests' definitions under `state`, because the node
/// that last ran them may be off. Returns the events.
pub(super) fn return_to_libvirt(
    group: &Group,
    snapshot: &Snapshot,
    state: Option<&Path>,
) -> Vec<String> {
    let (mut events, node) = (Vec::new(), &snapshot.node);
    for guest in group.guests() {
        if let Some(name) = guest.parameters.get("name") {
            vm::stop_tracking(name);
        }
        let origin = guest.parameters.get(ORIGIN);
        let Some((origin, definition)) = origin.zip(Definition::of(&guest.parameters).ok()) else {
            continue;
        };
        let name = definition.name();
        if let Some(dir) = state.map(|state| state.join(DELETED_GUESTS_DIR)) {
            let file = dir.join(format!("{name}.xml"));
            let kept = create_dirs(&dir).and_then(|()| {
                create_for(Readers::Owner, &file)?.write_all(definition.indented().as_bytes())
            });
            events.extend(
                kept.err()
                    .map(|why| format!("cannot write {}: {why}", file.display())),
            );
        }
        if group.node().or(group.last.as_deref()).unwrap_or(origin) == node {
            events.push(
                match vm::define_in_libvirt(&definition, &vm::owner(&snapshot.cluster, &group.name)) {
                    Ok(()) => {
                        format!("the guest {name} was returned to libvirt on {node}, with autostart disabled")
                    }
                    Err(why) => {
                        format!("libvirt on {node} failed to redefine the guest {name}: {why}")
                    }
                },
            );
        }
    }
    events
}
