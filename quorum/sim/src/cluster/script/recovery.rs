//! The script commands about recovery and tolerance that take more than a line.

use crate::cluster::World;
use quorum_core::placement::{Advice, defeated_tolerances, suggested_tolerance};
use quorum_core::resource::{ResourceUpdate, Unit};

pub(super) fn report_progress(world: &mut World, host: u8, group: &str) -> Result<(), String> {
    let view = world.truth.database.views().groups.get(group);
    let present = view.and_then(|view| view.assignment.as_ref());
    let unit = Unit {
        group: group.to_owned(),
        assignment: present.ok_or("the group is not assigned")?.at,
        resource: "main".into(),
    };
    let update = ResourceUpdate::Says(unit, "replaying its log".into());
    world.send_monitor_updates(host, vec![update]);
    Ok(())
}

pub(super) fn describe_advice(world: &World) -> Result<String, String> {
    let (database, seen) = super::planner_inputs(world)?;
    let (views, clock) = (database.views(), world.wall_clock());
    let advice = defeated_tolerances(views).into_iter();
    let advice = advice.chain(suggested_tolerance(views, clock.wall_ms));
    let advice = advice.map(|Advice { text, next }| format!("{text}\n  {next}\n"));
    let retries = seen.next_retries(database, clock).into_iter();
    let retries = retries.map(|(group, retry)| format!("{group}: {retry}\n"));
    Ok(advice.chain(retries).collect())
}
