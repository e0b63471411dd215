//! Freezes a monitor's resources from another process, in case the monitor and its keepers all
//! hang.
//!
//! This module needs no help from the monitor. It finds control groups by name, and keepers by the
//! lock files that they hold. The contents of those files describe the resources. This module never
//! thaws anything; that remains the keeper's job.

use super::places::{self, Note};
use crate::kinds::{Outcome, Trouble, open};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;
use quorum_arbiter::host::now;
use quorum_arbiter::keeper::{Cgroup, Family, Freezing, Process, children};
use quorum_arbiter::process::{descriptors, threads};
use quorum_core::kinds::TypeFacts;
use socket2::{Domain, SockAddr, Socket, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{read_dir, read_link};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The pause between two passes over processes that are not frozen yet.
const FREEZE_RETRY_INTERVAL: Duration = Duration::from_millis(1);

/// How long to wait for processes to freeze. After this time, addresses are removed even if a
/// process is still running.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(50);

/// A resource that a monitor has started and not yet cleaned up.
pub struct StartedResource {
    /// The monitor's name for the resource.
    pub name: String,
    note: Note,
    family: Family,
    /// Whether the keeper or the cgroup was found. Otherwise an empty `family` proves nothing.
    are_processes_known: bool,
}

/// Lists the resources of the monitor at `socket`. The list is empty if it cannot be read.
pub fn names(socket: &Path) -> Vec<String> {
    let notes = places::read_group_files(&places::groups_directory(socket));
    notes.into_iter().flatten().map(|(name, _)| name).collect()
}

/// Returns whether it is certain that none of the node's monitors has a resource.
pub(crate) fn is_node_empty(common_socket: &Path) -> bool {
    let is_empty = |socket: &PathBuf| {
        let notes = places::read_group_files(&places::groups_directory(socket));
        notes.is_ok_and(|notes| notes.is_empty())
    };
    super::siblings::try_siblings(common_socket).is_ok_and(|sockets| sockets.iter().all(is_empty))
}

/// Finds the monitor's resources that have one of these names. Finds none if the search fails.
pub fn find(socket: &Path, names: &BTreeSet<String>) -> Vec<StartedResource> {
    try_find(socket, names).unwrap_or_default()
}

/// Like [`find`], but a resource that is not in the result does not exist.
///
/// # Errors
/// Fails if the monitor's files or a socket cannot be opened, for example for lack of descriptors.
pub fn try_find(socket: &Path, names: &BTreeSet<String>) -> io::Result<Vec<StartedResource>> {
    let directory = places::groups_directory(socket);
    let mut notes = places::read_group_files(&directory)?;
    notes.retain(|(name, _)| names.contains(name));
    if notes.is_empty() {
        return Ok(Vec::new());
    }
    let keepers = listener_pid(socket)?.map(|monitor| find_keepers(monitor, &directory));
    let keepers = keepers.unwrap_or_default();
    let cgroups = places::cgroup_parent_candidates(socket)?;
    let found = notes.into_iter().map(|(name, note)| {
        let keeper = keepers.get(&name).copied();
        let mut possible = cgroups.iter().map(|above| above.join(&name));
        let cgroup = possible.find(|one| one.is_dir()).map(Cgroup::at);
        StartedResource {
            are_processes_known: keeper.is_some() || cgroup.is_some(),
            family: Family::new(keeper, cgroup),
            name,
            note,
        }
    });
    Ok(found.collect())
}

/// Moves this process into the cgroup of a running resource, under whichever monitor runs it. Does
/// nothing if the monitors have no cgroups.
pub(crate) fn enter_cgroup_of(common_socket: &Path, name: &str) -> io::Result<()> {
    let mut parents = Vec::new();
    for socket in super::siblings(common_socket) {
        parents.extend(places::cgroup_parent_candidates(&socket)?);
    }
    parents.retain(|parent| parent.is_dir());
    let mut cgroups = parents.iter().map(|parent| Cgroup::at(parent.join(name)));
    match cgroups.find(|cgroup| !cgroup.processes().is_empty()) {
        Some(cgroup) => cgroup.enter(),
        None if parents.is_empty() => Ok(()),
        None => Err(io::Error::other("the resource has exited")),
    }
}

/// Sends a signal such as `HUP` to the main process of a command, under whichever monitor runs it.
///
/// # Errors
/// Fails if the command is not running.
pub fn signal_command(common_socket: &Path, name: &str, signal: &str) -> Outcome {
    let main = super::siblings(common_socket)
        .into_iter()
        .find_map(|socket| {
            let monitor = listener_pid(&socket).ok()??;
            let keepers = find_keepers(monitor, &places::groups_directory(&socket));
            // The keeper's other children are orphans of the command, and so are younger.
            let children = children(*keepers.get(name)?).into_iter();
            children.filter_map(Process::of).min()?.pid()
        });
    let main = main.ok_or_else(|| Trouble("its process was not found".into()))?;
    let sent = format!("SIG{signal}")
        .parse()
        .and_then(|signal: Signal| kill(main, signal));
    sent.map_err(|why| Trouble(format!("cannot send {signal}: {why}")))
}

/// Freezes all resources, and then hides each from its clients. Returns the outcomes in the same
/// order.
pub fn freeze(resources: &[StartedResource]) -> Vec<Outcome> {
    let until = now() + FREEZE_TIMEOUT;
    let mut unfrozen: Vec<_> = resources
        .iter()
        .map(|one| (one, Freezing::default()))
        .collect();
    loop {
        unfrozen.retain_mut(|(one, freezing)| !freezing.advance(&one.family));
        if unfrozen.is_empty() || now() >= until {
            break;
        }
        std::thread::sleep(FREEZE_RETRY_INTERVAL);
    }
    // Hide the resources in parallel, so that a slow resource does not delay the removal of an
    // address.
    threads::map_concurrently(resources, |one| {
        silence(&one.note)?;
        if !one.are_processes_known {
            return Err(Trouble("its processes were not found".into()));
        }
        let is_unfrozen = unfrozen.iter().any(|(other, _)| other.name == one.name);
        if is_unfrozen && !one.family.freeze() {
            return Err(Trouble("some of its processes are still running".into()));
        }
        Ok(())
    })
}

impl StartedResource {
    /// Returns the name for operators, as `GROUP.RESOURCE`.
    pub fn title(&self) -> String {
        let place = self.note.place.as_ref();
        place.map_or_else(
            || self.name.clone(),
            |place| format!("{}.{}", place.group, place.resource),
        )
    }

    pub(crate) const fn place(&self) -> Option<&crate::kinds::Place> {
        self.note.place.as_ref()
    }

    pub(crate) fn processes(&self) -> BTreeSet<Pid> {
        self.family.members()
    }
}

/// Hides the resource that a group's file describes, and returns whether that worked. The guard
/// calls this for a monitor that is stopped or dead.
#[must_use]
pub fn silence_for_guard(group_file: &Path) -> bool {
    descriptors::make_room();
    places::read_group_file(group_file).is_ok_and(|note| silence(&note).is_ok())
}

fn silence(note: &Note) -> Outcome {
    descriptors::make_room();
    let place = note.place.clone();
    let place = place.filter(|place| !TypeFacts::of(&place.kind).is_command());
    place.map_or(Ok(()), |place| open(place)?.silence())
}

/// Returns the PID of the process that listens on this socket. The kernel reports the PID even if
/// the process hangs.
fn listener_pid(path: &Path) -> io::Result<Option<Pid>> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    let connected = SockAddr::unix(path).and_then(|address| socket.connect(&address));
    let peer = connected
        .ok()
        .and_then(|()| getsockopt(&socket, PeerCredentials).ok());
    // A process outside this PID namespace has PID 0.
    Ok(peer
        .map(|peer| peer.pid())
        .filter(|pid| *pid > 0)
        .map(Pid::from_raw))
}

/// Returns the monitor's children that have a file in `directory` open, keyed by file name.
fn find_keepers(monitor: Pid, directory: &Path) -> BTreeMap<String, Pid> {
    let directory = directory
        .canonicalize()
        .unwrap_or_else(|_| directory.to_owned());
    let lock_of = |child: Pid| {
        let files = read_dir(format!("/proc/{child}/fd")).ok()?.flatten();
        let mut files = files.filter_map(|file| read_link(file.path()).ok());
        let lock = files.find(|file: &PathBuf| file.parent() == Some(&directory))?;
        Some((lock.file_name()?.to_str()?.to_owned(), child))
    };
    children(monitor).into_iter().filter_map(lock_of).collect()
}
