//! Checks that no right outlives the reservation from which it derives.
//!
//! The rights are measured from the last command that a disk really executed for its holder. That
//! is never earlier than the holder's proof. A clock that stops lengthens every right, so a run
//! that pauses a host is judged only until then.

use crate::cluster::World;
use crate::cluster::transitions::NodeRole;
use quorum_core::Instant;
use quorum_core::ids::Position;
use std::collections::BTreeMap;

/// When the hosts really held a disk.
#[derive(Default)]
pub(super) struct Reservations {
    /// When a disk last executed a command of each host while that host held it.
    confirmed_at: BTreeMap<u8, Instant>,
    /// The end of each node's right to act at the last check, on its own clock.
    checked_until: BTreeMap<u8, Instant>,
}

/// Records that `disk` has executed a command of a host.
pub(in crate::cluster) fn note_command(world: &mut World, disk: usize, number: u8) {
    if world.holds_disk(number, disk) {
        let reservations = &mut world.checkers.reservations;
        reservations.confirmed_at.insert(number, world.now);
    }
}

/// Checks that a node's right to start groups and serve reads ends within one lease.
pub(super) fn check_right_to_act(world: &mut World, number: u8) -> Option<String> {
    let host = &world.hosts[&number];
    let until = host.node.as_ref()?.lease().acts_until;
    let reservations = &mut world.checkers.reservations;
    if until == Instant::ZERO || reservations.checked_until.insert(number, until) == Some(until) {
        return None;
    }
    let confirmed_at = reservations.confirmed_at.values().max().copied();
    // An owner with slower times sends proofs that are older than this node's lease. Such a grant
    // ends when its heartbeat was sent, so it gives no right.
    if world.has_changed_profile() && until <= world.local_time(number) {
        return None;
    }
    let end = host.clock.to_world_time(until);
    let span = end.saturating_since(confirmed_at.unwrap_or(Instant::ZERO));
    let times = world.times_of(number);
    let is_too_long = span > times.with_drift_margin(times.lease);
    (is_too_long && have_all_clocks_run(world)).then(|| {
        let ms = span.as_millis();
        format!("{number} may act until {ms} ms after a disk last confirmed an owner")
    })
}

/// Checks that an owner acknowledges a change of its own epoch only within its self-stop time.
pub(super) fn check_right_to_answer(world: &World, number: u8, done: Position) -> Option<String> {
    let host = &world.hosts[&number];
    let epoch = host.node.as_ref()?.replica().position().epoch;
    if host.standing != NodeRole::Owner || done.epoch != epoch {
        return None;
    }
    let confirmed_at = *world.checkers.reservations.confirmed_at.get(&number)?;
    let (span, times) = (
        world.now.saturating_since(confirmed_at),
        world.times_of(number),
    );
    let is_too_late = span > times.with_drift_margin(times.arbitration.self_stop);
    (is_too_late && have_all_clocks_run(world)).then(|| {
        let ms = span.as_millis();
        format!("{number} acknowledges a change {ms} ms after a disk last confirmed it as owner")
    })
}

fn have_all_clocks_run(world: &World) -> bool {
    world.hosts.values().all(|host| host.clock.has_always_run())
}
