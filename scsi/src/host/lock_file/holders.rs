//! Finds the processes that hold a lock. `/proc/locks` names only the process that took it, which
//! may have passed its descriptor on and exited.

use std::path::Path;
use std::{fmt, fs};

/// A process with a locked descriptor of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holder {
    /// Its process ID.
    pub pid: u32,
    /// Its real user ID.
    pub user: u32,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} of user {}", self.pid, self.user)
    }
}

/// Returns the holders that this process may inspect.
#[must_use]
pub fn holders(path: &Path) -> Vec<Holder> {
    let (Ok(path), Ok(processes)) = (path.canonicalize(), fs::read_dir("/proc")) else {
        return Vec::new();
    };
    let pids = processes.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    pids.filter_map(|pid| as_holder(pid, &path)).collect()
}

fn as_holder(pid: u32, path: &Path) -> Option<Holder> {
    let process = Path::new("/proc").join(pid.to_string());
    // Compare names, because `stat` would hang on a file of an unreachable server.
    let descriptors = fs::read_dir(process.join("fd")).ok()?.flatten();
    descriptors
        .filter(|one| fs::read_link(one.path()).is_ok_and(|target| target == path))
        .flat_map(|one| fs::read_to_string(process.join("fdinfo").join(one.file_name())))
        .find(|details| details.contains(" FLOCK "))?;
    let status = fs::read(process.join("status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    let user = users.split_whitespace().next()?.parse().ok()?;
    Some(Holder { pid, user })
}
