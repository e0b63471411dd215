//! The directories in which an arbiter keeps its files.
//!
//! The state directory is persistent and holds the serial numbers of reservation keys. The runtime
//! directory holds the nexus locks and is cleared at boot.
//!
//! * Root, and any process that may send reservation commands, uses `/var/lib/qctl` and
//!   `/run/qctl`.
//! * Other users have only emulated disks. They use `$XDG_STATE_HOME/qctl` or `~/.local/state/qctl`
//!   for state, and `$XDG_RUNTIME_DIR/qctl` or `/tmp/qctl-UID` for locks.
//!
//! Invariant: all processes on a host that can reach a real disk use the same runtime directory,
//! regardless of their environment. With two lock directories, a second arbiter would have to
//! disturb the first one to find out that it is alive. They share their state directory too,
//! except for `qctl-arbitrate@.service`.

use scsi::host::places;
use scsi::host::places::{Environment, User, dir_from_variable};
use std::path::PathBuf;

/// The state directory of `qctl-arbitrate@.service`, whose dynamic user owns it.
const UNIT_STATE_DIR: &str = "/var/lib/qctl-arbitrate";

/// Returns the default for [`crate::arbiter::Settings::state_dir`].
#[must_use]
pub fn state_dir() -> PathBuf {
    state_dir_of(user(), &|name| std::env::var_os(name))
}

/// Returns the default for [`crate::arbiter::Settings::runtime_dir`].
#[must_use]
pub fn runtime_dir() -> PathBuf {
    user().runtime_dir(&|name| std::env::var_os(name))
}

/// The environment variable that confines a program to the directory of a simulated host.
pub const HOST_FILES: &str = places::HOST_FILES;

/// Returns the directory named by `QCTL_HOST_FILES`. It replaces this host's configuration, state
/// and runtime directories, so that one machine can simulate several hosts.
#[must_use]
pub fn host_files() -> Option<PathBuf> {
    let root = std::env::var_os(HOST_FILES)?;
    (!root.is_empty()).then(|| root.into())
}

/// Returns the `run` directory in [`host_files`], or else [`runtime_dir`]. Do not use it for an
/// arbiter's lock on a real disk: that lock's location must not depend on the environment.
#[must_use]
pub fn confined_runtime_dir() -> PathBuf {
    user().confined_runtime_dir(&|name| std::env::var_os(name))
}

fn user() -> User {
    User::of_this_process(nix::unistd::geteuid().as_raw())
}

fn state_dir_of(user: User, environment: Environment<'_>) -> PathBuf {
    if user.reaches_disks {
        let is_unit = environment("STATE_DIRECTORY").is_some_and(|dir| dir == UNIT_STATE_DIR);
        return PathBuf::from(if is_unit {
            UNIT_STATE_DIR
        } else {
            "/var/lib/qctl"
        });
    }
    let state = dir_from_variable("XDG_STATE_HOME", environment)
        .or_else(|| dir_from_variable("HOME", environment).map(|home| home.join(".local/state")))
        .unwrap_or_else(|| user.temporary_dir());
    state.join("qctl")
}

#[cfg(test)]
mod tests {
    use super::{User, state_dir_of};
    use std::path::Path;

    const fn user(reaches_disks: bool) -> User {
        User {
            id: 1000,
            reaches_disks,
        }
    }

    #[test]
    fn privileged_process_ignores_the_environment() {
        let elsewhere = |_: &str| Some("/elsewhere".into());
        assert_eq!(user(true).runtime_dir(&elsewhere), Path::new("/run/qctl"));
        assert_eq!(
            state_dir_of(user(true), &elsewhere),
            Path::new("/var/lib/qctl")
        );
        assert_eq!(
            user(false).runtime_dir(&elsewhere),
            Path::new("/elsewhere/qctl")
        );
    }

    #[test]
    fn unit_with_a_dynamic_user_has_its_own_state_but_shares_the_locks() {
        let unit = |_: &str| Some("/var/lib/qctl-arbitrate".into());
        assert_eq!(
            state_dir_of(user(true), &unit),
            Path::new("/var/lib/qctl-arbitrate")
        );
        assert_eq!(user(true).runtime_dir(&unit), Path::new("/run/qctl"));
    }

    #[test]
    fn relative_directory_in_the_environment_is_ignored() {
        let relative = |_: &str| Some("here".into());
        assert!(user(false).runtime_dir(&relative).starts_with("/tmp"));
    }
}
