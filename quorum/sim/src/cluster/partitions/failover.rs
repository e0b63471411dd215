//! Measures a failover without a partition, which the rules for partitions must not delay.

use super::{Duration, GROUPS, Level, Rng, World, build_cluster};
use crate::phases::run_recovery_phase;

/// Returns the simulated time from the owner's death until all groups run again, in heartbeats.
#[must_use]
pub fn measure_failover(seed: u64, level: Level) -> Option<f64> {
    let mut rng = Rng(seed);
    let mut world = build_cluster(&mut rng, None, level, false);
    let (lease, heartbeat) = (world.times.lease, world.times.heartbeat);
    // If only some hosts had the cgroup freezer, the failover time would depend on which
    // surviving node takes the disk.
    for number in world.host_numbers() {
        world.host(number).by_signals = false;
        world.with_node(number, |node, now| node.set_has_freezer(now, true));
    }
    world.run(lease * 2 + heartbeat.mul_f64((seed as f64 + 0.5) * 0.37 % 3.0));
    let runs = |world: &World, group| world.hosts.values().any(|one| one.monitors.runs(group));
    world.kill(world.owner()?);
    let began = world.now;
    let all_run = |world: &World| GROUPS.iter().all(|one| runs(world, one)).then_some(());
    run_recovery_phase(&mut world, lease * 4, Duration::from_millis(2), all_run)?;
    let took = world.now.saturating_since(began);
    Some(took.div_duration_f64(heartbeat))
}
