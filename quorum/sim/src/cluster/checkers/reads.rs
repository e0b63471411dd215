//! Checks for stale reads: once a change is acknowledged as applied everywhere, no node may serve
//! an older state.

use crate::cluster::World;

pub(super) fn check_not_stale(world: &World, number: u8) -> Option<String> {
    let everywhere = world.checkers.everywhere;
    let host = &world.hosts[&number];
    let node = host.node.as_ref().filter(|_| host.is_awake())?;
    let position = node.replica().position();
    if position >= everywhere {
        return None;
    }
    let answers = node.lease().acts(world.local_time(number));
    answers.then(|| format!("{number} answers from {position}, and {everywhere} is everywhere"))
}
