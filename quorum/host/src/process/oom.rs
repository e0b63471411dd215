//! Protects a process from the OOM killer, but not its children.
//!
//! Children inherit the score adjustment, so `OOMScoreAdjust=` in the service's unit would protect
//! every group too. Instead, each process lowers its own, and restores it for its children.

use super::pre_exec::set_oom_adjustment;
use std::os::unix::fs::MetadataExt;
use std::process::{Child, Command};
use std::sync::OnceLock;
use std::{fs, io};

pub(super) const OWN_FILE: &str = "/proc/self/oom_score_adj";

/// With this adjustment, a process is chosen first only if it has nearly all memory itself.
const PROTECTED: i32 = -900;

/// The adjustment for children, if it differs from this process's.
static FOR_CHILDREN: OnceLock<String> = OnceLock::new();

/// Lowers this process's adjustment. Without CAP_SYS_RESOURCE, it can only drop a positive one.
pub fn protect() {
    let text = fs::read_to_string(OWN_FILE).unwrap_or_default();
    let Ok(inherited) = text.trim().parse::<i32>() else {
        return;
    };
    let mut lower = [PROTECTED, 0].into_iter().filter(|one| *one < inherited);
    if lower.any(|one| fs::write(OWN_FILE, one.to_string()).is_ok()) || inherited < 0 {
        FOR_CHILDREN.get_or_init(|| inherited.max(0).to_string());
    }
}

/// Spawns a child without this process's protection.
///
/// # Errors
/// Returns the errors of [`Command::spawn`].
pub(super) fn spawn_unprotected(command: &mut Command) -> io::Result<Child> {
    unprotect(command);
    let child = command.spawn()?;
    if let Some(adjustment) = FOR_CHILDREN.get() {
        // A child that has changed its user before `exec` could not open its own file.
        let process = format!("/proc/{}", child.id());
        let user = nix::unistd::geteuid().as_raw();
        if fs::metadata(&process).is_ok_and(|found| found.uid() != user) {
            let _gone = fs::write(format!("{process}/oom_score_adj"), adjustment);
        }
    }
    Ok(child)
}

/// Makes a child of the same user drop this process's protection before `exec`.
pub fn unprotect(command: &mut Command) {
    if let Some(adjustment) = FOR_CHILDREN.get() {
        set_oom_adjustment(command, adjustment);
    }
}
