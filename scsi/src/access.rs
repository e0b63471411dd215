//! How this host identifies itself to a disk, and how long it waits for an answer.

use crate::disk::{Options, Purpose};
#[cfg(feature = "initiator")]
use crate::host::places::User;
use std::env;
use std::path::PathBuf;
use std::time::Duration;

/// How this host reaches its disks. Only `iscsi://` names need more than the default.
///
/// ```
/// let access = scsi::Access::new()
///     .initiator("iqn.2026-01.com.example:a")
///     .chap_file("/etc/example/chap");
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct Access {
    initiator: Option<String>,
    chap_file: Option<PathBuf>,
    lock_dir: Option<PathBuf>,
    pub(crate) timeout: Duration,
}

impl Access {
    /// Returns the default: no initiator name, no CHAP, and a timeout of five seconds.
    pub fn new() -> Self {
        Self {
            initiator: None,
            chap_file: None,
            lock_dir: None,
            timeout: Options::default().bound,
        }
    }

    /// Reads `QCTL_INITIATOR` and `QCTL_CHAP_FILE`, and finds the [lock directory](Self::lock_dir),
    /// as `qctl` does. An empty variable is ignored.
    pub fn from_env() -> Self {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        Self {
            initiator: variable("QCTL_INITIATOR").map(|name| name.to_string_lossy().into_owned()),
            chap_file: variable("QCTL_CHAP_FILE").map(PathBuf::from),
            #[cfg(feature = "initiator")]
            lock_dir: Some(user().confined_runtime_dir(&|name| env::var_os(name))),
            ..Self::new()
        }
    }

    /// Sets the iSCSI initiator name, which no other host may use. Opening a disk validates it.
    pub fn initiator(mut self, name: impl Into<String>) -> Self {
        self.initiator = Some(name.into());
        self
    }

    /// Sets the file with CHAP names and secrets. `qctl target serve --help` gives its format.
    pub fn chap_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.chap_file = Some(file.into());
        self
    }

    /// Sets where a [`Registrant`](crate::Registrant) locks its iSCSI session. All programs with one
    /// initiator name must agree on it. The default is `/run/qctl` for a privileged process, and
    /// otherwise `/tmp/qctl-UID`, to which [`Self::from_env`] prefers `$XDG_RUNTIME_DIR/qctl`.
    pub fn lock_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.lock_dir = Some(dir.into());
        self
    }

    #[cfg(feature = "initiator")]
    pub(crate) fn lock_dir_or_default(&self) -> PathBuf {
        (self.lock_dir.clone()).unwrap_or_else(|| user().runtime_dir(&|_| None))
    }

    /// Sets the timeout for opening a disk, and for each command.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Returns these settings as options for [`disk::open`](crate::disk::open).
    #[must_use]
    pub fn options(&self, purpose: Purpose) -> Options<'_> {
        Options {
            bound: self.timeout,
            purpose,
            initiator: self.initiator.as_deref(),
            chap_file: self.chap_file.as_deref(),
            ..Options::default()
        }
    }
}

#[cfg(feature = "initiator")]
fn user() -> User {
    User::of_this_process(nix::unistd::geteuid().as_raw())
}

impl Default for Access {
    fn default() -> Self {
        Self::new()
    }
}
