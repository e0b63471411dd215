//! Where a monitor is found, and what keeps two of them, or two generations of one group, apart.
//!
//! | beside the socket | it is locked by |
//! |---|---|
//! | `SOCKET.lock` | the monitor |
//! | `SOCKET.groups/GROUP` | the group's keeper, and every process that it started and that left it open |
//!
//! A group's file says what it is, so that the next monitor can clear it. In `SOCKET.ears` groups tell how far they are.
//!
//! Control groups belong to systemd where it runs. It leaves those below a unit with `Delegate=` alone, so the groups of a machine live
//! in such a unit, [`HOME`]. On a machine without it they are in `qctl` at the root.
//!
//! The locks belong to open files, so they end with whoever had them open, however that ended.

use super::ear::Ear;
use super::protocol::Refusal;
use crate::keeper::Cgroup;
use crate::keeper::family::Family;
use crate::kinds::Place;
use serde::{Deserialize, Serialize};
use std::fs::{DirBuilder, File, OpenOptions, TryLockError, read_dir, remove_dir_all, remove_file};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

/// A longer file than that of a group is none.
const NOTE_MAX: u64 = 512 * 1024;

/// Below a monitor's own control group.
const GROUPS: &str = "groups";

/// The control group of `qctl-groups.service`. Which journal a command writes to, and when a shutdown ends it, follow from it.
const HOME: &str = "system.slice/qctl-groups.service";

/// Where the sockets of this machine's own monitors are: those of hosts that are played are elsewhere.
const SOCKETS: &str = "/run/qctl";

/// What the file of a group says.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Note {
    pub(super) assignment: String,
    pub(super) place: Option<Place>,
}

pub(super) struct Places {
    socket: PathBuf,
    groups: PathBuf,
    ears: PathBuf,
    /// Where each group has a control group of its own, if the host lets us.
    pub(super) cgroup: Option<Cgroup>,
    /// Where earlier monitors at this socket may have had them.
    earlier: Vec<Cgroup>,
    /// Held as long as the monitor lives.
    _lock: File,
}

impl Places {
    /// Takes the place of the monitor at this socket.
    ///
    /// # Errors
    /// `ResourceBusy` when another one lives.
    pub(super) fn take(socket: &Path, with_cgroup: bool) -> io::Result<(Self, UnixListener)> {
        let lock = locked(&beside(socket, "lock")).map_err(|why| match why {
            TryLockError::WouldBlock => io::Error::new(
                io::ErrorKind::ResourceBusy,
                "another monitor has this socket",
            ),
            TryLockError::Error(error) => error,
        })?;
        let [groups, ears] = [groups_folder(socket), beside(socket, "ears")];
        for folder in [&groups, &ears] {
            match DirBuilder::new().mode(0o700).create(folder) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        let possible = possible_cgroups(socket);
        let settled = possible.iter().filter(|_| with_cgroup).find_map(settle_in);
        match remove_file(socket) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        // For this user alone, from the first moment on.
        let before = nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o177));
        let listener = UnixListener::bind(socket);
        nix::sys::stat::umask(before);
        let listener = listener?;
        listener.set_nonblocking(true)?;
        let places = Self {
            socket: socket.to_owned(),
            groups,
            ears,
            cgroup: settled,
            earlier: possible,
            _lock: lock,
        };
        Ok((places, listener))
    }

    /// A control group and a lock for this group, unless something of its earlier life is there.
    pub(super) fn room(&self, group: &str, note: &Note) -> Result<(Option<Cgroup>, File), Refusal> {
        let refused = |error: io::Error| Refusal::System {
            errno: error.raw_os_error().unwrap_or(libc::EIO),
        };
        let is_there = Refusal::IsThere { assignment: None };
        let mut lock = locked(&self.groups.join(group)).map_err(|why| match why {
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
        let noted = lock.set_len(0).and_then(|()| lock.write_all(&text));
        noted.map_err(refused)?;
        Ok((cgroup, lock))
    }

    /// Where a group tells how far it is: a number that no group of an earlier monitor has.
    pub(super) fn ear(&self, number: u64) -> io::Result<Ear> {
        let name = format!("{}.{number}", std::process::id());
        Ear::open(self.ears.join(name))
    }

    /// Where the last output of a resource is kept when it fails.
    pub(super) fn output(&self, group: &str, resource: &str) -> Option<PathBuf> {
        super::output::file(&super::output::folder(&self.socket), group, resource)
    }

    /// What earlier monitors have started here, and not seen to its end.
    pub(super) fn left(&self) -> Vec<(String, Note)> {
        notes(&self.groups)
    }

    /// Kills what an earlier monitor's group has left, as far as it is known. Its keeper, if that lives, does the same. Is
    /// nothing left?
    pub(super) fn bury(&self, group: &str) -> bool {
        let mut is_empty = true;
        for ours in &self.earlier {
            let cgroup = Cgroup::at(ours.directory().join(GROUPS).join(group));
            is_empty &= Family::new(None, Some(cgroup)).end();
        }
        let lock = locked(&self.groups.join(group));
        is_empty && !matches!(lock, Err(TryLockError::WouldBlock))
    }

    /// Nothing of the group is left.
    pub(super) fn forget(&self, group: &str) {
        // Nobody but the monitor opens it.
        let _gone = remove_file(self.groups.join(group));
    }

    /// Leaves nothing behind: for a monitor that keeps nothing any more.
    pub(super) fn leave(&self) {
        let _gone = remove_file(&self.socket);
        let _gone = remove_dir_all(&self.groups);
        let _gone = remove_dir_all(&self.ears);
        let groups = self.cgroup.as_ref().map(Cgroup::directory);
        let ours = groups.and_then(Path::parent);
        if let (Some(ours), Some(above)) = (ours, ours.and_then(Path::parent)) {
            let left = Cgroup::at(above.to_owned()).enter();
            let _as_it_is = left.and_then(|()| Cgroup::at(ours.to_owned()).remove());
        }
    }
}

/// The folder with the files of the groups of the monitor at this socket.
pub(super) fn groups_folder(socket: &Path) -> PathBuf {
    beside(socket, "groups")
}

/// The directories in which those groups may have their control groups, the best first.
pub(super) fn groups_cgroups(socket: &Path) -> Vec<PathBuf> {
    let possible = possible_cgroups(socket).into_iter();
    possible.map(|ours| ours.directory().join(GROUPS)).collect()
}

/// The name and the note of each file in the folder of groups.
pub(super) fn notes(folder: &Path) -> Vec<(String, Note)> {
    let entries = read_dir(folder).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let noted = |name: String| {
        let mut text = Vec::new();
        let file = File::open(folder.join(&name)).ok()?;
        let read = file.take(NOTE_MAX).read_to_end(&mut text);
        let note = read.ok().and_then(|_| serde_json::from_slice(&text).ok());
        Some((name, note.unwrap_or_default()))
    };
    names.filter_map(noted).collect()
}

/// A file beside the socket, named after it.
fn beside(socket: &Path, what: &str) -> PathBuf {
    let mut name = socket.as_os_str().to_owned();
    name.push(".");
    name.push(what);
    PathBuf::from(name)
}

fn locked(path: &Path) -> Result<File, TryLockError> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o600);
    let file = options.open(path).map_err(TryLockError::Error)?;
    file.try_lock()?;
    Ok(file)
}

/// Does this machine have a unit of systemd for its groups?
#[must_use]
pub fn has_home() -> bool {
    let root = Cgroup::root();
    root.is_some_and(|root| root.directory().join(HOME).is_dir())
}

/// The control groups that a monitor at this socket may have, the best first.
fn possible_cgroups(socket: &Path) -> Vec<Cgroup> {
    let name: String = socket.to_string_lossy().replace('/', "-");
    let root = Cgroup::root();
    let root = root.iter().map(Cgroup::directory);
    let below = |above: PathBuf| Cgroup::at(above.join(name.trim_matches('-')));
    let is_of_host = socket.parent() == Some(Path::new(SOCKETS));
    let all = root.flat_map(|root| {
        let home = root.join(HOME);
        let home = Some(home).filter(|home| is_of_host && home.is_dir());
        home.into_iter().chain([root.join("qctl")])
    });
    all.map(below).collect()
}

/// Moves this process out of the control group of whoever started it, whose end would be its own; the groups are beside it.
/// None where this is not allowed: then groups are frozen by signals.
fn settle_in(ours: &Cgroup) -> Option<Cgroup> {
    ours.child("monitor").ok()?.enter().ok()?;
    ours.child(GROUPS).ok()
}
