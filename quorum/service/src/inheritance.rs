//! Keeps the state of the shell that started the service from the service's children.
//!
//! Groups, agents and checks then start alike on every node, as they do under systemd. Resource
//! limits, priorities and the environment are passed on, because operators set those on purpose.

use nix::sys::stat::{Mode, umask};
use quorum_host::process::pre_exec::{block_ignored_signals, withhold_inherited_descriptors};

/// The umask that systemd gives a service by default.
const UMASK: Mode = Mode::S_IWGRP.union(Mode::S_IWOTH);

/// Prepares the process of a service. Call this before any thread starts.
///
/// A signal that was ignored still has no effect on the service, so `nohup` keeps working.
pub fn shield_children() {
    block_ignored_signals();
    withhold_inherited_descriptors();
    if !is_main_process_of_unit() {
        umask(UMASK);
    }
}

/// Returns whether systemd has started this process, so that its umask is the unit's `UMask=`.
/// The children of another unit, such as a login shell, inherit the variables but not the PID.
fn is_main_process_of_unit() -> bool {
    match std::env::var("SYSTEMD_EXEC_PID") {
        Ok(pid) => pid == std::process::id().to_string(),
        // Before version 248, systemd does not name the process.
        Err(_) => {
            std::env::var_os("INVOCATION_ID").is_some()
                && std::env::var_os("NOTIFY_SOCKET").is_some()
        }
    }
}
