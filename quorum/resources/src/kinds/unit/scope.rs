//! Finds processes that a service has put into scopes, which systemd does not count as part of the
//! service.
//!
//! `su -` opens a session, and `systemd-run --scope` and podman create their own scopes. The
//! processes in such a scope either descend from a process of the service, or have an environment
//! variable that names the service.

use super::drop_in::environment_mark;
use nix::unistd::Pid;
use quorum_arbiter::keeper;
use quorum_host::proc::{self, pids};
use std::collections::BTreeSet;

/// Returns the systemd scopes that contain descendants of the processes in `own`.
pub(super) fn of_descendants(own: &BTreeSet<Pid>) -> BTreeSet<String> {
    let all = own.iter().flat_map(|pid| keeper::descendants(*pid));
    all.filter(|pid| !own.contains(pid))
        .filter_map(scope_of)
        .collect()
}

/// Returns the scopes that contain a process with this service's marker in its environment.
pub(super) fn with_service_mark(service: &str) -> BTreeSet<String> {
    let mark = environment_mark(service);
    let has_mark = |pid: Pid| proc::words(pid, "environ").contains(&mark);
    let all = pids().into_iter().filter_map(|pid| i32::try_from(pid).ok());
    let scopes = all
        .map(Pid::from_raw)
        .filter_map(|pid| scope_of(pid).filter(|_| has_mark(pid)));
    scopes.collect()
}

fn scope_of(pid: Pid) -> Option<String> {
    parse_scope_name(&proc::cgroup(pid)?).map(str::to_owned)
}

/// Returns the scope that directly follows the slices in a cgroup path. A more deeply nested scope
/// belongs to another unit.
fn parse_scope_name(path: &str) -> Option<&str> {
    /// The scope of PID 1.
    const INIT_SCOPE: &str = "init.scope";
    let unit = path.split('/').find(|name| !name.ends_with(".slice"))?;
    (unit.ends_with(".scope") && unit != INIT_SCOPE).then_some(unit)
}

#[cfg(test)]
mod tests {
    use super::parse_scope_name;

    #[test]
    fn a_scope_is_right_below_the_slices() {
        let session = "user.slice/user-0.slice/session-c1.scope";
        assert_eq!(parse_scope_name(session), Some("session-c1.scope"));
        let container = "machine.slice/libpod-1.scope/container";
        assert_eq!(parse_scope_name(container), Some("libpod-1.scope"));
        for other in ["system.slice/a.service/b.scope", "init.scope", ""] {
            assert_eq!(parse_scope_name(other), None, "{other}");
        }
    }
}
