//! A group runs on one node at any instant. What is frozen does not run.

use crate::cluster::World;

pub(super) fn run_on_one_node(world: &World) -> Option<String> {
    let mut seen: Vec<(&str, u8)> = Vec::new();
    for (number, host) in &world.hosts {
        for group in host.monitors.serving() {
            if let Some((_, other)) = seen.iter().find(|(name, _)| *name == group) {
                return Some(format!("{group} runs on {other} and on {number}"));
            }
            seen.push((group, *number));
        }
    }
    None
}
