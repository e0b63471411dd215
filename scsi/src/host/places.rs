//! The directory of a host's locks, on which `qctl`, arbiters and registrants must agree.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Permits reservation commands through SG_IO.
pub(crate) const CAP_SYS_RAWIO: u32 = 17;
/// Permits them through `IOC_PR_*` and NVMe.
pub(crate) const CAP_SYS_ADMIN: u32 = 21;

/// The environment variable that confines a program to the directory of a simulated host.
pub const HOST_FILES: &str = "QCTL_HOST_FILES";

/// What precedes the user ID in the name of a user's temporary directory.
const TEMPORARY_PREFIX: &str = "/tmp/qctl-";

/// Looks up an environment variable.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// The user that a process runs as.
#[derive(Clone, Copy, Debug)]
pub struct User {
    /// The effective user ID.
    pub id: u32,
    /// Whether the process may send reservation commands to a device.
    pub reaches_disks: bool,
}

impl User {
    /// Describes this process, whose effective user ID is `id`.
    #[must_use]
    pub fn of_this_process(id: u32) -> Self {
        let reaches_disks =
            id == 0 || has_capability(CAP_SYS_RAWIO) || has_capability(CAP_SYS_ADMIN);
        Self { id, reaches_disks }
    }

    /// Returns the directory of locks. It ignores the environment if the user reaches real disks.
    #[must_use]
    pub fn runtime_dir(self, environment: Environment<'_>) -> PathBuf {
        if self.reaches_disks {
            return PathBuf::from("/run/qctl");
        }
        dir_from_variable("XDG_RUNTIME_DIR", environment)
            .map_or_else(|| self.temporary_dir(), |dir| dir.join("qctl"))
    }

    /// Like [`Self::runtime_dir`], unless [`HOST_FILES`] is set.
    #[must_use]
    pub fn confined_runtime_dir(self, environment: Environment<'_>) -> PathBuf {
        match environment(HOST_FILES).filter(|root| !root.is_empty()) {
            Some(root) => PathBuf::from(root).join("run"),
            None => self.runtime_dir(environment),
        }
    }

    /// Returns the directory to use if the environment names none.
    #[must_use]
    pub fn temporary_dir(self) -> PathBuf {
        PathBuf::from(format!("{TEMPORARY_PREFIX}{}", self.id))
    }
}

/// Returns the [`User::temporary_dir`] that contains `path`, with the ID of its user.
#[must_use]
pub fn temporary_dir_above(path: &Path) -> Option<(&Path, u32)> {
    let user = |dir: &Path| dir.to_str()?.strip_prefix(TEMPORARY_PREFIX)?.parse().ok();
    path.ancestors().find_map(|dir| Some((dir, user(dir)?)))
}

/// Returns the value of a variable, if it is an absolute path.
#[must_use]
pub fn dir_from_variable(name: &str, environment: Environment<'_>) -> Option<PathBuf> {
    let path = PathBuf::from(environment(name)?);
    path.is_absolute().then_some(path)
}

/// Returns whether this process has the capability with this number.
#[must_use]
pub fn has_capability(bit: u32) -> bool {
    effective_capabilities(Path::new("/proc")) >> bit & 1 == 1
}

/// Returns this process's capabilities as a mask, or none if the procfs at `proc` lacks them.
pub(crate) fn effective_capabilities(proc: &Path) -> u64 {
    // The file has the name of the process, which need not be UTF-8.
    let status = std::fs::read(proc.join("self/status")).unwrap_or_default();
    String::from_utf8_lossy(&status)
        .lines()
        .find_map(|line| line.strip_prefix("CapEff:"))
        .and_then(|set| u64::from_str_radix(set.trim(), 16).ok())
        .unwrap_or(0)
}
