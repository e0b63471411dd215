//! Which program a process runs: an upgrade puts another file in its place.

use std::fmt;
use std::os::unix::fs::MetadataExt;

/// A program, told from others by its file. The file may have lost its name since.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Program {
    device: u64,
    file: u64,
}

impl Program {
    /// That of this process. None where the system does not tell.
    #[must_use]
    pub fn own() -> Option<Self> {
        Self::at("/proc/self/exe")
    }

    pub(super) fn of(process: nix::unistd::Pid) -> Option<Self> {
        Self::at(&format!("/proc/{process}/exe"))
    }

    fn at(path: &str) -> Option<Self> {
        let file = std::fs::metadata(path).ok()?;
        Some(Self {
            device: file.dev(),
            file: file.ino(),
        })
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}", self.device, self.file)
    }
}
