//! Monitor and keeper processes must never starve other processes of CPU time.

use super::world::{World, distant_deadline, parent};
use std::fs::{read_dir, read_to_string};

/// The value of the normal scheduling policy in `/proc`.
const NORMAL_SCHEDULING_POLICY: &str = "0";

/// Returns the scheduling policy of each thread of a process.
fn scheduling_policies(pid: i32) -> Vec<String> {
    let threads = read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let stats = threads.filter_map(|thread| read_to_string(thread.path().join("stat")).ok());
    // The policy is field 41. Field 2 may contain anything, and ends at the last parenthesis.
    let policy = |stat: String| {
        let (_, fields) = stat.rsplit_once(") ")?;
        fields.split(' ').nth(38).map(str::to_owned)
    };
    stats.filter_map(policy).collect()
}

#[test]
fn monitor_and_keeper_threads_have_normal_priority() {
    let world = World::new(&[]);
    let service = world.service();
    service.start_group(&world.looping_start_request("web", distant_deadline()));
    let shell = service.shell("web");
    let guards = [world.monitor.id().cast_signed(), parent(shell).as_raw()];
    for guard in guards {
        let policies = scheduling_policies(guard);
        assert!(!policies.is_empty());
        assert!(
            policies
                .iter()
                .all(|policy| policy == NORMAL_SCHEDULING_POLICY),
            "{policies:?}"
        );
    }
}
