//! Lists the libvirt guests on this host by reading libvirt's files, without contacting libvirt.

use super::Machine;
use super::definition::plain_uuid;
use super::notes::Notes;
use super::qemu::{Qemu, STATUS_DIRECTORY};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const DEFINITIONS_DIRECTORY: &str = "/etc/libvirt/qemu";
/// How long libvirt may still carry out a worker's request after the worker has exited.
const LATE_REQUEST_WINDOW: Duration = Duration::from_secs(30);

fn uuid_in(file: &Path) -> Option<String> {
    let text = read_to_string(file).ok()?;
    let (_, rest) = text.split_once("<uuid>")?;
    Some(plain_uuid(rest.split_once('<')?.0))
}

/// Returns the UUID of the guest that is defined in libvirt under `name`.
pub(super) fn defined_uuid(name: &str) -> Option<String> {
    uuid_in(&Path::new(DEFINITIONS_DIRECTORY).join(format!("{name}.xml")))
}

/// Caches the guest UUID from each of libvirt's files. Rereads a file only when it has changed.
#[derive(Default)]
pub struct GuestUuidCache(BTreeMap<PathBuf, (Option<SystemTime>, String)>);

impl GuestUuidCache {
    /// Reads the UUIDs of libvirt's running and defined guests.
    pub fn take() -> Self {
        let mut census = Self::default();
        census.update();
        census
    }

    /// Reads libvirt's new or changed files, and drops the cache entries of deleted files.
    pub fn update(&mut self) {
        let mut before = std::mem::take(&mut self.0);
        let entries = [STATUS_DIRECTORY, DEFINITIONS_DIRECTORY]
            .into_iter()
            .flat_map(read_dir)
            .flatten();
        for entry in entries.flatten() {
            let file = entry.path();
            if file.extension().is_none_or(|ending| ending != "xml") {
                continue;
            }
            let at = entry.metadata().and_then(|found| found.modified()).ok();
            let known = before.remove(&file).filter(|(known, _)| *known == at);
            let found = known.or_else(|| Some((at, uuid_in(&file)?)));
            self.0.extend(found.map(|found| (file, found)));
        }
    }

    /// Returns the names of the guests in `directory` that share this guest's name or UUID.
    fn duplicates<'a>(
        &'a self,
        directory: &'a str,
        machine: &'a Machine,
    ) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter_map(move |(file, (_, uuid))| {
            let name = file.file_stem()?.to_str()?;
            let is_twin = name == machine.settings.definition.name() || *uuid == machine.uuid;
            (is_twin && file.starts_with(directory)).then_some(name)
        })
    }

    /// Returns the name and the process of a guest that was started outside the cluster.
    pub(super) fn find_foreign_process<'a>(
        &'a self,
        machine: &'a Machine,
    ) -> Option<(&'a str, Pid)> {
        let mut names = self.duplicates(STATUS_DIRECTORY, machine);
        names.find_map(|name| Some((name, foreign_pid(machine, name)?)))
    }

    /// Describes a process that runs this guest but was started outside the cluster.
    pub(super) fn describe_foreign_process(&self, machine: &Machine) -> Option<String> {
        let (name, _) = self.find_foreign_process(machine)?;
        let node = &machine.place.node;
        Some(format!(
            "the guest {name} is running on {node}, but the cluster did not start it. To stop \
             it, run on {node}: virsh shutdown {name}"
        ))
    }

    /// Describes libvirt's own definition of this guest.
    pub(super) fn describe_libvirt_definition(&self, machine: &Machine) -> Option<String> {
        let (name, node) = (
            self.duplicates(DEFINITIONS_DIRECTORY, machine).next()?,
            &machine.place.node,
        );
        Some(format!(
            "libvirt on {node} also defines {name}, so it can be started twice. On {node}: virsh undefine --keep-nvram {name}"
        ))
    }
}

impl Machine {
    pub(super) fn has_foreign_namesake(&self) -> bool {
        foreign_pid(self, self.settings.definition.name()).is_some()
    }
}

/// Returns the guest's process if the cluster did not start it. The ownership marker in its XML is
/// not sufficient evidence, because `dumpxml`, `save` and `migrate` copy the marker.
fn foreign_pid(machine: &Machine, name: &str) -> Option<Pid> {
    let qemu = Qemu::new(name, machine.qemu.owner.clone());
    let notes = Notes::new(name);
    // The worker in charge of the guest (its holder) is recorded before the guest's process starts,
    // and stays recorded until after it exits. So check for a holder both before and after looking
    // up the process.
    let was_held = notes.holder().is_some();
    let (pid, status) = (qemu.pid()?, qemu.read_status_file()?);
    if machine.should_adopt(pid) {
        return None;
    }
    if !status.is_ours {
        return Some(pid);
    }
    let started = qemu.started_at()?;
    if was_held || notes.holder().is_some() || qemu.pid() != Some(pid) {
        return None;
    }
    let has_run = notes.foreign_start() == Some(started);
    let runs = status.state == "running";
    if runs && !has_run {
        let _repeated_at_the_next_scan = notes.note_foreign_start(started);
    }
    // If libvirt finishes a boot or a migration too late, it leaves a paused guest behind. The
    // resource's next start destroys that guest.
    let is_late = notes
        .released_at()
        .is_some_and(|let_go| started < let_go + LATE_REQUEST_WINDOW);
    (runs || has_run || !is_late).then_some(pid)
}
