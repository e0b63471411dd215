//! Tests in advance whether a user may enter a directory and run programs.
//!
//! A helper process takes on the user's identity and asks the kernel, so that supplementary groups,
//! ACLs and `noexec` mounts all count.

use super::account::Account;
use crate::kinds::{Outcome, Trouble};
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, faccessat, geteuid};
use quorum_host::process::children;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

/// The hidden first argument that makes a program run as the helper.
pub const ROLE: &str = "keep-permissions";

/// Time after which the helper is killed.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The executable that knows [`ROLE`]. A program that embeds the service does not know it.
static HELPER: OnceLock<PathBuf> = OnceLock::new();

/// Names the `qctl` executable for this process. Until then, no permissions are tested.
pub fn set_helper(program: &Path) {
    HELPER.get_or_init(|| program.to_owned());
}

pub(super) fn verify(user: &str, paths: &[PathBuf]) -> Outcome {
    // Root needs no permissions, and only root can take on another identity.
    if !geteuid().is_root() || Account::find(user, "")?.uid().is_root() {
        return Ok(());
    }
    HELPER.get().map_or(Ok(()), |program| {
        let mut helper = Command::new(program);
        run_helper(helper.args([ROLE, "--", user]).args(paths), user, TIMEOUT)
    })
}

/// Runs the helper, which prints its objection. A helper that cannot run proves nothing about the
/// paths, so that does not rule out the node. One that hangs does, because a start would hang too.
fn run_helper(helper: &mut Command, user: &str, timeout: Duration) -> Outcome {
    let objection = match children::output(helper, b"", timeout) {
        Ok(ended) if ended.status.success() => String::from_utf8(ended.stdout).ok(),
        Err(why) if why.kind() == ErrorKind::TimedOut => Some(format!(
            "testing the permissions of the user {user} timed out after {timeout:?}"
        )),
        Ok(_) | Err(_) => None,
    };
    objection
        .filter(|text| !text.is_empty())
        .map_or(Ok(()), |text| Err(Trouble(text.trim().to_owned())))
}

/// Tests the paths as the user. Call this in a dedicated process.
///
/// # Errors
/// Names the first directory or program that the user cannot use.
pub fn test_as(user: &str, paths: &[PathBuf]) -> Outcome {
    let needs: Vec<_> = paths.iter().map(|path| required_access(path)).collect();
    Account::find(user, "")?.impersonate()?;
    paths
        .iter()
        .zip(needs)
        .try_for_each(|(path, (action, access))| {
            faccessat(AT_FDCWD, path, access, AtFlags::AT_EACCESS).map_err(|why| {
                let (path, why) = (path.display(), why.desc());
                Trouble(format!("the user {user} cannot {action} {path}: {why}"))
            })
        })
}

fn required_access(path: &Path) -> (&'static str, AccessFlags) {
    if path.is_dir() {
        return ("enter", AccessFlags::X_OK);
    }
    let mut magic = [0; 2];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut magic));
    if read.is_ok() && magic == *b"#!" {
        ("run", AccessFlags::X_OK | AccessFlags::R_OK)
    } else {
        ("run", AccessFlags::X_OK)
    }
}

#[cfg(test)]
mod tests {
    use super::{Command, Duration, run_helper};

    #[test]
    fn helper_that_hangs_rules_out_the_node() {
        let timeout = Duration::from_millis(10);
        let why = run_helper(Command::new("sleep").arg("1000"), "ann", timeout).unwrap_err();
        assert!(
            why.0.ends_with("the user ann timed out after 10ms"),
            "{why}"
        );
    }
}
