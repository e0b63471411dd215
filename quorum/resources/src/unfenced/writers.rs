//! Compares who writes to this host's network file systems with what the groups have declared.
//!
//! This only reports. A gate blocks a server for the whole host, so none is installed unasked.

use super::mounts::{NETWORK_TYPES, volumes_of};
use super::record::{Locations, Record};
use crate::kinds::unit::service_processes;
use crate::monitor::{outside, siblings};
use quorum_core::kinds::{Runtime, TypeFacts};
use quorum_host::mounts::{Mount, Table};
use quorum_host::open_files::written_file_systems;
use quorum_host::proc::{describe_process, pids};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

/// Writes that a failover could lose.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ExposedWrites {
    /// The group.
    pub group: String,
    /// The mount point of the network file system.
    pub path: String,
    /// The process outside all groups whose writes the group's gate would discard. `None` if the
    /// group itself writes there, without having declared that.
    pub stranger: Option<String>,
}

/// What one group has on this host.
#[derive(Default)]
struct Usage {
    processes: BTreeSet<u32>,
    /// Whether systemd or a hypervisor may run further processes for it.
    may_have_more: bool,
    /// The numbers of its declared file systems.
    declared: BTreeSet<u64>,
    /// Those of them that are behind its gate.
    gated: BTreeSet<u64>,
}

/// Inspects the open files of all processes. `socket` is the monitor's, and `declared` has the
/// storage of each group that runs here.
///
/// # Errors
/// Fails if a mount table, a record or the monitors' files cannot be read.
pub fn exposed_writes(
    socket: &Path,
    declared: &BTreeMap<String, Locations>,
) -> io::Result<BTreeSet<ExposedWrites>> {
    let table = Table::own()?;
    let mounts = Vec::from_iter(network_mounts(&table));
    if mounts.is_empty() {
        return Ok(BTreeSet::new());
    }
    // Only a process that writes both before and after the groups are listed is surely in that
    // list if it belongs to one.
    let before = writers_among(pids(), &mounts)?;
    let usages = usages(socket, declared)?;
    let writers = writers_among(before.into_keys(), &mounts)?;
    Ok(compare(&mounts, &usages, &writers))
}

/// Returns the first writable mount of each network file system.
fn network_mounts(table: &Table) -> impl Iterator<Item = &Mount> {
    let mut seen = BTreeSet::new();
    table.iter().filter(move |mount| {
        NETWORK_TYPES.contains(&mount.driver.as_str())
            && !mount.is_read_only
            // A diskless host shares its root with no other one.
            && mount.at != Path::new("/")
            && seen.insert(mount.file_system)
    })
}

/// Returns the processes that write to one of `mounts`, each with the file systems that it writes.
fn writers_among(
    processes: impl IntoIterator<Item = u32>,
    mounts: &[&Mount],
) -> io::Result<BTreeMap<u32, BTreeSet<u64>>> {
    let mut writers = BTreeMap::new();
    for process in processes {
        let written = written_file_systems(process)?;
        if mounts.iter().any(|one| written.contains(&one.file_system)) {
            writers.insert(process, written);
        }
    }
    Ok(writers)
}

fn usages(
    socket: &Path,
    declared: &BTreeMap<String, Locations>,
) -> io::Result<BTreeMap<String, Usage>> {
    let mut usages = BTreeMap::<String, Usage>::new();
    for socket in siblings(socket) {
        let names = BTreeSet::from_iter(outside::names(&socket));
        for resource in outside::try_find(&socket, &names)? {
            let Some(place) = resource.place() else {
                continue;
            };
            let usage = usages.entry(place.group.clone()).or_default();
            let mut processes = resource.processes();
            let runtime = TypeFacts::of(&place.kind).runtime;
            if runtime == Runtime::Systemd {
                processes.extend(service_processes(place));
            }
            let processes = processes.iter().map(|pid| pid.as_raw().unsigned_abs());
            usage.processes.extend(processes);
            usage.may_have_more |= [Runtime::Systemd, Runtime::Timer, Runtime::Hypervisor]
                .contains(&runtime)
                || TypeFacts::of(&place.kind).works_outside_group();
        }
    }
    let run_dir = socket.parent().unwrap_or(socket);
    for (group, usage) in &mut usages {
        let volumes = declared.get(group).map_or(Ok(Vec::new()), volumes_of)?;
        usage.declared.extend(volumes.iter().map(|one| one.number));
        if let Some(record) = Record::read(run_dir, group)? {
            usage
                .gated
                .extend(record.gated_volumes().map(|one| one.number));
        }
    }
    Ok(usages)
}

fn compare(
    mounts: &[&Mount],
    usages: &BTreeMap<String, Usage>,
    writers: &BTreeMap<u32, BTreeSet<u64>>,
) -> BTreeSet<ExposedWrites> {
    let mut found = BTreeSet::new();
    for mount in mounts {
        let number = &mount.file_system;
        let writers = writers.iter().filter(|(_, all)| all.contains(number));
        let writers = BTreeSet::from_iter(writers.map(|(process, _)| *process));
        let is_in_group = |process| usages.values().any(|one| one.processes.contains(process));
        let is_uncertain = |one: &Usage| one.may_have_more && one.declared.contains(number);
        let stranger = writers.iter().find(|process| !is_in_group(*process));
        let stranger = stranger.filter(|_| !usages.values().any(is_uncertain));
        for (group, usage) in usages {
            let exposed = |stranger| ExposedWrites {
                group: group.clone(),
                path: mount.at.display().to_string(),
                stranger,
            };
            if !usage.declared.contains(number) && !usage.processes.is_disjoint(&writers) {
                found.insert(exposed(None));
            }
            if let Some(process) = stranger.filter(|_| usage.gated.contains(number)) {
                found.insert(exposed(Some(describe_process(*process))));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:40 / /nfs rw - nfs4 s:/a rw
3 1 0:40 /x /bound rw - nfs4 s:/a rw
4 1 0:41 / /smb rw - cifs //s/e rw
";

    /// The group has process 1, and has declared and gated `/nfs`.
    fn find(writes: &[(u32, u64)], may_have_more: bool) -> Vec<(String, bool)> {
        let table = Table::parse(MOUNTS);
        let usage = Usage {
            processes: [1].into(),
            may_have_more,
            declared: [40].into(),
            gated: [40].into(),
        };
        let writers = writes.iter().map(|(process, on)| (*process, [*on].into()));
        let mounts = Vec::from_iter(network_mounts(&table));
        let found = compare(
            &mounts,
            &[("mail".into(), usage)].into(),
            &writers.collect(),
        );
        Vec::from_iter(
            found
                .into_iter()
                .map(|one| (one.path, one.stranger.is_some())),
        )
    }

    #[test]
    fn a_group_may_write_only_to_the_network_mounts_that_it_has_declared() {
        assert_eq!(find(&[(1, 40)], false), []);
        assert_eq!(find(&[(1, libc::makedev(8, 1))], false), []);
        assert_eq!(find(&[(1, 41)], false), [("/smb".to_owned(), false)]);
    }

    #[test]
    fn a_stranger_counts_only_behind_a_gate_and_if_it_is_surely_no_part_of_the_group() {
        assert_eq!(find(&[(2, 40)], false), [("/nfs".to_owned(), true)]);
        assert_eq!(find(&[(2, 41)], false), []);
        assert_eq!(find(&[(2, 40)], true), []);
    }
}
