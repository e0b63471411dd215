//! Models the file systems of the groups with `disk=quorum`, and the service's guard against their
//! old writes.
//!
//! A mounted file system always has something to write, even while its group is frozen or the
//! service has gone. Multipath queues that while no link works, which also delays the unmount.

use super::World;
use super::checkers::old_writes;
use super::disk_commands::nexus;
use super::initial_log::node_name;
use super::monitors::is_on_quorum_disk;
use super::plan::pick;
use super::step::Step;
use super::transitions::NodeRole;
use quorum_core::Instant;
use quorum_core::kinds::FILESYSTEM;
use quorum_core::resource::{Order, ResourceUpdate};
use std::time::Duration;

/// The interval at which the service looks for old writes.
pub(super) const GUARD_INTERVAL: Duration = Duration::from_secs(2);

/// A host's file systems on a quorum disk.
#[derive(Clone, Copy)]
pub(super) struct Mount {
    pub(super) disk: usize,
    /// The first other machine that has held the disk since they were mounted.
    pub(super) successor: Option<u8>,
    id: u64,
    is_queueing: bool,
    /// Whether the service has failed the queued writes, and shut the file systems down.
    is_shut_down: bool,
    next_guard_at: Instant,
}

impl World {
    /// Returns the failure of a start that would mount a quorum disk which the host does not hold.
    pub(super) fn refuse_mount(&self, number: u8, order: &Order) -> Option<ResourceUpdate> {
        let Order::Start(unit, spec) = order else {
            return None;
        };
        let mounts = spec.kind == FILESYSTEM.name && is_on_quorum_disk(spec);
        let refuses = mounts && !self.holds_disk(number, self.disk_to_mount(number));
        refuses.then(|| {
            ResourceUpdate::Failed(unit.clone(), "this node no longer owns the disk".into())
        })
    }

    fn disk_to_mount(&self, number: u8) -> usize {
        let host = &self.hosts[&number];
        host.single_disk().map_or(host.seat.disk, |one| one.disk)
    }

    /// Mounts the quorum disk on a host that has started a group on it.
    pub(super) fn mount_quorum_disk(&mut self, number: u8) {
        let host = &self.hosts[&number];
        let is_used = host.monitors.groups_on_quorum_disk().next().is_some();
        if !is_used || host.mount.is_some_and(|mount| !mount.is_shut_down) {
            return;
        }
        let disk = self.disk_to_mount(number);
        self.tokens += 1;
        let mount = Mount {
            disk,
            successor: None,
            id: self.tokens,
            is_queueing: false,
            is_shut_down: false,
            next_guard_at: self.now + self.san.rng.up_to(GUARD_INTERVAL),
        };
        self.host(number).mount = Some(mount);
        self.schedule(Duration::ZERO, Step::Mount(number, mount.id));
    }

    /// Lets the mount with this id write, and runs the service's guard if that is due.
    pub(super) fn poll_mount(&mut self, number: u8, id: u64) {
        let now = self.now;
        let Some(mount) = self.host(number).mount.as_mut().filter(|it| it.id == id) else {
            return;
        };
        if mount.next_guard_at <= now {
            mount.next_guard_at = now + GUARD_INTERVAL;
            self.end_old_writes(number);
        }
        self.flush_mount(number);
        let interval = self.times.arbitration.defend_interval;
        self.schedule(interval, Step::Mount(number, id));
    }

    /// Sends the writes that a change of the reservations may have admitted.
    pub(super) fn flush_superseded_mounts(&mut self) {
        let hosts = self.hosts.iter();
        let old = hosts.filter(|(_, host)| host.mount.is_some_and(|it| it.successor.is_some()));
        for number in Vec::from_iter(old.map(|(number, _)| *number)) {
            self.flush_mount(number);
        }
    }

    /// Sends a host's writes if a link works, and then unmounts what no group uses any more.
    pub(super) fn flush_mount(&mut self, number: u8) {
        let host = &self.hosts[&number];
        let Some(mut mount) = host.mount.filter(|_| host.hung_at.is_none()) else {
            return;
        };
        let is_used = host.monitors.groups_on_quorum_disk().next().is_some();
        let mut links = Vec::from_iter(self.working_links(number, mount.disk));
        let was_queueing = mount.is_queueing;
        mount.is_queueing = links.is_empty() && !mount.is_shut_down;
        self.host(number).mount = (is_used || mount.is_queueing).then_some(mount);
        if mount.is_queueing || mount.is_shut_down {
            return;
        }
        if mount.successor.is_none() {
            links = vec![pick(&mut self.san.rng, &links)];
        } else if was_queueing {
            self.count("queued writes are sent after a takeover");
        }
        for nexus in links.into_iter().map(|link| nexus(number, link)) {
            if self.write_block(mount.disk, nexus) {
                old_writes::check_landed(self, number, &mount, nexus);
            }
        }
    }

    /// Terminates the groups on a disk that the node has lost, and discards their writes.
    fn end_old_writes(&mut self, number: u8) {
        let host = &self.hosts[&number];
        let Some(node) = host.node.as_ref().filter(|_| host.is_awake()) else {
            return;
        };
        let is_shut_out = node.views().uses_disk(&node_name(number))
            && host.slots.all.values().all(|one| one.term().is_none())
            && (host.standing == NodeRole::Member || host.slots.obstacles.cannot_register);
        if !is_shut_out {
            return;
        }
        let groups = Vec::from_iter(host.monitors.groups_on_quorum_disk().map(str::to_owned));
        if let Some(mount) = &mut self.host(number).mount {
            mount.is_shut_down = true;
        }
        self.count("old writes discarded");
        self.trace(number, || "discards its old writes".into());
        for group in groups {
            self.with_node(number, |node, now| {
                node.on_writes_lost(now, &group);
            });
        }
    }
}
