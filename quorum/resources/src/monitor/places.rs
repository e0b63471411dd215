//! A monitor's files, cgroups and locks. The locks prevent a second monitor, or a second instance
//! of a group, from running.
//!
//! | file | locked by |
//! |---|---|
//! | `SOCKET.lock` | the monitor |
//! | `SOCKET.groups/GROUP` | the group's keeper, and every descendant that keeps the file open |
//!
//! Each group has a file that describes it, so that the next monitor can clean up the group. The
//! directory `SOCKET.ears` holds the groups' notify sockets.
//!
//! On a host with systemd, systemd owns the cgroups. However, it does not touch the cgroups below a
//! unit that sets `Delegate=`. A machine's groups therefore live in such a unit,
//! [`GROUPS_SERVICE_CGROUP`]. Without that unit they are in the top-level cgroup `qctl`.
//!
//! The locks belong to open files, so they are released no matter how their holders exit.

use super::notify_socket::NotifySocket;
use super::protocol::Refusal;
use crate::kinds::Place;
use quorum_arbiter::keeper::Cgroup;
use quorum_arbiter::keeper::family::Family;
use quorum_host::files::ignore_missing;
use quorum_host::files::with_suffix;
use scsi::host::files::{Readers, open_for, write_public};
use serde::{Deserialize, Serialize};
use std::fs::{
    self, DirBuilder, File, OpenOptions, Permissions, TryLockError, read_dir, remove_dir_all,
    remove_file,
};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

/// Maximum size of a group's file, in bytes.
const GROUP_FILE_BYTES_MAX: u64 = 512 * 1024;

/// The name of the cgroup that contains all the groups' cgroups. It is nested in the monitor's own
/// cgroup.
const GROUPS_CGROUP_NAME: &str = "groups";

/// The cgroup of `qctl-groups.service`. It determines which journal a command writes to, and when a
/// shutdown stops it.
const GROUPS_SERVICE_CGROUP: &str = "system.slice/qctl-groups.service";

/// The socket directory of this machine's real monitors. Simulated hosts use other directories.
const SOCKET_DIR: &str = "/run/qctl";

/// The contents of a group's file.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Note {
    pub(super) assignment: String,
    pub(super) place: Option<Place>,
}

pub(super) struct MonitorLocations {
    socket: PathBuf,
    groups: PathBuf,
    notify_directory: PathBuf,
    /// The parent of the groups' cgroups, if the host allows cgroups.
    pub(super) cgroup: Option<Cgroup>,
    /// The cgroups that earlier monitors on this socket may have used.
    earlier: Vec<Cgroup>,
    /// Held as long as the monitor lives.
    _lock: File,
}

impl MonitorLocations {
    /// Becomes the monitor for `socket`.
    ///
    /// # Errors
    /// Returns `ResourceBusy` if another monitor is running.
    pub(super) fn claim_socket(
        socket: &Path,
        with_cgroup: bool,
    ) -> io::Result<(Self, UnixListener)> {
        let lock = open_locked(&with_suffix(socket, "lock")).map_err(|why| match why {
            TryLockError::WouldBlock => io::Error::new(
                io::ErrorKind::ResourceBusy,
                "another monitor is using this socket",
            ),
            TryLockError::Error(error) => error,
        })?;
        let [groups, notify_directory] = [groups_directory(socket), with_suffix(socket, "ears")];
        for directory in [&groups, &notify_directory] {
            match DirBuilder::new().mode(0o700).create(directory) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        // A command that runs as another user must be able to reach its own socket.
        fs::set_permissions(&notify_directory, Permissions::from_mode(0o711))?;
        let possible = possible_cgroups(socket)?;
        let settled = possible
            .iter()
            .filter(|_| with_cgroup)
            .find_map(enter_own_cgroup);
        ignore_missing(remove_file(socket))?;
        // Create the socket with owner-only permissions from the start.
        let before = nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o177));
        let listener = UnixListener::bind(socket);
        nix::sys::stat::umask(before);
        let listener = listener?;
        listener.set_nonblocking(true)?;
        let places = Self {
            socket: socket.to_owned(),
            groups,
            notify_directory,
            cgroup: settled,
            earlier: possible,
            _lock: lock,
        };
        Ok((places, listener))
    }

    /// Creates the cgroup and lock for a group. Fails if anything remains from the group's previous
    /// run.
    pub(super) fn allocate(
        &self,
        group: &str,
        note: &Note,
    ) -> Result<(Option<Cgroup>, File), Refusal> {
        let refused = |error: io::Error| Refusal::System {
            errno: error.raw_os_error().unwrap_or(libc::EIO),
        };
        let is_there = Refusal::IsThere { assignment: None };
        let lock = open_locked(&self.groups.join(group)).map_err(|why| match why {
            TryLockError::WouldBlock => is_there.clone(),
            TryLockError::Error(error) => refused(error),
        })?;
        let cgroup = self.cgroup.as_ref().map(|parent| parent.child(group));
        let cgroup = cgroup.transpose().map_err(refused)?;
        if cgroup
            .as_ref()
            .is_some_and(|cgroup| !cgroup.processes().is_empty())
        {
            return Err(is_there);
        }
        let text = serde_json::to_vec(note).unwrap_or_default();
        write_public(self.groups.join(group), text).map_err(refused)?;
        Ok((cgroup, lock))
    }

    /// Returns the file that describes a group.
    pub(super) fn group_file(&self, group: &str) -> PathBuf {
        self.groups.join(group)
    }

    /// Opens a group's notify socket, under a name that no earlier monitor has used.
    pub(super) fn open_notify_socket(&self, number: u64) -> io::Result<NotifySocket> {
        let name = format!("{}.{number}", std::process::id());
        NotifySocket::open(self.notify_directory.join(name))
    }

    /// Returns the file for a failed resource's last output.
    pub(super) fn output_path(&self, group: &str, resource: &str) -> Option<PathBuf> {
        super::output::file(&super::output::directory(&self.socket), group, resource)
    }

    /// Returns the groups that earlier monitors started and did not clean up.
    pub(super) fn leftovers(&self) -> io::Result<Vec<(String, Note)>> {
        read_group_files(&self.groups)
    }

    /// Kills the known processes of a group left behind by an earlier monitor. The group's keeper
    /// process, if still alive, also kills them. Returns `true` if no process remains.
    pub(super) fn kill_leftovers(&self, group: &str) -> bool {
        let mut is_empty = true;
        for ours in &self.earlier {
            let cgroup = Cgroup::at(ours.directory().join(GROUPS_CGROUP_NAME).join(group));
            is_empty &= Family::new(None, Some(cgroup)).destroy();
        }
        let lock = open_locked(&self.groups.join(group));
        match lock {
            Ok(_) => is_empty,
            Err(TryLockError::WouldBlock) => false,
            Err(TryLockError::Error(error)) => is_empty && error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// Removes the file of a group that is completely gone.
    pub(super) fn remove_group_file(&self, group: &str) {
        // Only the monitor opens this file.
        let _gone = remove_file(self.groups.join(group));
    }

    /// Removes the socket, directories and cgroups of a monitor that has no groups left.
    pub(super) fn clean_up(&self) {
        let _gone = remove_file(&self.socket);
        let _gone = remove_dir_all(&self.groups);
        let _gone = remove_dir_all(&self.notify_directory);
        let groups = self.cgroup.as_ref().map(Cgroup::directory);
        let ours = groups.and_then(Path::parent);
        if let (Some(ours), Some(above)) = (ours, ours.and_then(Path::parent)) {
            let left = Cgroup::at(above.to_owned()).enter();
            let _best_effort = left.and_then(|()| Cgroup::at(ours.to_owned()).remove());
        }
    }
}

/// Returns the directory of the group files of the monitor at `socket`.
pub(super) fn groups_directory(socket: &Path) -> PathBuf {
    with_suffix(socket, "groups")
}

/// Returns the possible parent directories of the groups' cgroups, in order of preference.
pub(super) fn cgroup_parent_candidates(socket: &Path) -> io::Result<Vec<PathBuf>> {
    let possible = possible_cgroups(socket)?.into_iter();
    Ok(possible
        .map(|ours| ours.directory().join(GROUPS_CGROUP_NAME))
        .collect())
}

/// Returns the name and contents of each group file in `directory`.
///
/// # Errors
/// Fails if the directory or a file exists but cannot be opened, for example for lack of
/// descriptors. Those groups may be running.
pub(super) fn read_group_files(directory: &Path) -> io::Result<Vec<(String, Note)>> {
    let mut notes = Vec::new();
    for entry in unless_missing(read_dir(directory))?.into_iter().flatten() {
        let Ok(name) = entry?.file_name().into_string() else {
            continue;
        };
        if let Some(note) = unless_missing(read_group_file(&directory.join(&name)))? {
            notes.push((name, note));
        }
    }
    Ok(notes)
}

/// Returns the contents of a group's file. Fails if it cannot be opened.
pub(super) fn read_group_file(path: &Path) -> io::Result<Note> {
    let mut text = Vec::new();
    let read = (File::open(path)?.take(GROUP_FILE_BYTES_MAX)).read_to_end(&mut text);
    let note = read.ok().and_then(|_| serde_json::from_slice(&text).ok());
    Ok(note.unwrap_or_default())
}

fn unless_missing<T>(opened: io::Result<T>) -> io::Result<Option<T>> {
    match opened {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Creates and locks a file. The descriptor is read-only, because commands of any user inherit it,
/// and the next monitor acts on the file's contents as root.
fn open_locked(path: &Path) -> Result<File, TryLockError> {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(libc::O_CREAT);
    let file = open_for(Readers::Owner, &mut options, path).map_err(TryLockError::Error)?;
    file.try_lock()?;
    Ok(file)
}

/// Returns whether this machine is known to have the systemd unit for its groups.
#[must_use]
pub fn has_groups_systemd_unit() -> bool {
    let root = Cgroup::root().ok().flatten();
    root.is_some_and(|root| root.directory().join(GROUPS_SERVICE_CGROUP).is_dir())
}

/// Returns the cgroups that a monitor at `socket` may use, in order of preference.
fn possible_cgroups(socket: &Path) -> io::Result<Vec<Cgroup>> {
    let name: String = socket.to_string_lossy().replace('/', "-");
    let root = Cgroup::root()?;
    let root = root.iter().map(Cgroup::directory);
    let below = |above: PathBuf| Cgroup::at(above.join(name.trim_matches('-')));
    let is_of_host = socket.parent() == Some(Path::new(SOCKET_DIR));
    let all = root.flat_map(|root| {
        let home = root.join(GROUPS_SERVICE_CGROUP);
        let home = Some(home).filter(|home| is_of_host && home.is_dir());
        home.into_iter().chain([root.join("qctl")])
    });
    Ok(all.map(below).collect())
}

/// Moves this process out of its parent's cgroup, so that it is not killed with the parent. Returns
/// a sibling cgroup in which to run the groups. Returns `None` if the move is not allowed, and the
/// monitor then freezes groups with signals.
fn enter_own_cgroup(ours: &Cgroup) -> Option<Cgroup> {
    ours.child("monitor").ok()?.enter().ok()?;
    ours.child(GROUPS_CGROUP_NAME).ok()
}
