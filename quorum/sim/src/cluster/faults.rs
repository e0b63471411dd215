//! The faults and operator actions that are injected into a cluster.
//!
//! * Service exit or host death: only the process dies, or everything on the host.
//! * Restart: from the current replica file, an older one, or none.
//! * Stall: the service and its arbiter pause for up to two leases, and the monitors freeze their
//!   groups.
//! * Network cut: one direction of a link, both directions, or a partition into two parts.
//! * Unresponsive disk: for all hosts or for one.
//! * Reset or power loss of the quorum disk.
//! * Lost writes: the disk loses acknowledged records at the moment that their owner dies.
//! * Command without a response: it may take effect at any time.
//! * Spontaneous failure of a resource.
//! * Membership changes by an operator: join, leave and evict.
//!
//! Only some worlds have these:
//!
//! * Unplugged cables: a host loses all networks and its kernel reports that, but it still reaches
//!   the disks.
//! * Duplicate grant: another owner's last grant arrives again just before a node learns that it
//!   holds the disk.
//! * Memory corruption: a bit flips in an application value in a service's memory.
//! * One unresponsive disk: only the current quorum disk, or only the requested one.
//! * Failing writes: all writes or only large ones are refused or time out, on one host or all.
//! * Disk change: an operator requests another quorum disk, or reverts to the current one.
//!
//! The simulator does not suspend whole hosts. A host that resumes after its lease has expired runs
//! its groups for an instant, which only a watchdog can prevent.

use super::World;
use super::checkers::Excuse;
use super::initial_log::{GROUPS, admission, node_name};
use super::step::Step;
use super::transitions::NodeRole;
use quorum_core::change::Verb;
use quorum_core::database::{Key, Value};
use quorum_core::ids::Position;
use quorum_core::update::DatabaseReplica;
use quorum_core::views::DiskPlace;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

impl World {
    pub(super) fn host_numbers(&self) -> Vec<u8> {
        self.hosts.keys().copied().collect()
    }

    /// Injects one random fault, repair or request.
    pub(super) fn inject_random_event(&mut self, rng: &mut Rng) {
        let all = self.host_numbers();
        let mut pick = || all[usize::try_from(rng.below(all.len() as u64)).unwrap_or(0)];
        let (one, other) = (pick(), pick());
        self.inject_event_on(rng, one, other);
    }

    /// Injects a random event. If it concerns particular hosts, they are `one` and `other`.
    pub(super) fn inject_event_on(&mut self, rng: &mut Rng, one: u8, other: u8) {
        let all = self.host_numbers();
        let up = self.hosts[&one].node.is_some();
        let lease = u64::try_from(self.times.lease.as_millis()).unwrap_or(0);
        let until = |rng: &mut Rng, most: u64| Duration::from_millis(rng.below(most.max(1)));
        match rng.below(40) {
            0 if up => self.inject_fault("fault: service ends", |world| world.stop_service(one)),
            1 | 2 if up => self.inject_fault("fault: host dies", |world| world.kill(one)),
            3..=8 if !up => self.restart(rng, one),
            9 => {
                let span = until(rng, 2 * lease);
                self.inject_fault("fault: stall", |world| world.stall(one, span));
            }
            10 if one != other => self.inject_fault("fault: one way cut", |world| {
                world.network.cut(one, other);
                world.schedule_link_update(one, other);
            }),
            11 if one != other => self.inject_fault("fault: link cut", |world| {
                world.network.cut_between(&[one], &[other]);
                world.schedule_link_update(one, other);
            }),
            12 => {
                let (these, those): (Vec<u8>, Vec<u8>) = all.iter().partition(|_| rng.chance(500));
                self.inject_fault("fault: network split", |world| {
                    world.network.cut_between(&these, &those);
                    world.schedule_all_link_updates();
                });
            }
            13..=15 => self.repair_network(),
            16 => {
                let those = if rng.chance(500) { all } else { vec![one] };
                self.inject_fault("fault: silent disk", |world| world.silent.extend(those));
            }
            17..=19 => self.end_disk_outages(),
            20 => self.inject_fault("fault: reset of the disk", |world| world.reset_disk()),
            21 => self.inject_fault("fault: power loss of the disk", |world| {
                world.cut_disk_power();
            }),
            22 if rng.chance(300) && !self.keeps_writes => {
                self.lose_last_writes(1 + usize::try_from(rng.below(3)).unwrap_or(0));
            }
            23 => {
                let which = usize::try_from(rng.below(4)).unwrap_or(0);
                let update = self.host(one).monitors.fail(which);
                if update.is_some() {
                    self.inject_fault("fault: resource fails", |world| {
                        world.send_monitor_updates(one, update);
                    });
                }
            }
            24..=31 => self.run_operator_command(rng, one, other),
            _ => self.request_write(one),
        }
    }

    /// Unplugs a host's cables, or plugs them back in.
    pub(super) fn toggle_cables(&mut self, number: u8) {
        if self.unplugged.contains(&number) {
            self.plug_in(number);
        } else {
            self.inject_fault("fault: cables out", |world| world.unplug(number));
        }
    }

    /// Occasionally requests another quorum disk, requests the current quorum disk again, or makes
    /// a single disk unresponsive.
    pub(super) fn inject_disk_change(&mut self, rng: &mut Rng) {
        let all = self.host_numbers();
        let on = all[usize::try_from(rng.below(all.len() as u64)).unwrap_or(0)];
        let present = self.quorum_disk();
        match rng.below(200) {
            0..=3 => {
                let wwid = format!("wwid-{}", self.disks.len() + 1);
                self.request_quorum_disk(on, wwid);
            }
            4 => {
                let wwid = self.disks[present].wwid.clone();
                self.request_quorum_disk(on, wwid);
            }
            5 | 6 => {
                let newest = self.disks.len() - 1;
                let disk = if rng.chance(500) { present } else { newest };
                let those = if rng.chance(500) { all } else { vec![on] };
                self.inject_fault("fault: one silent disk", |world| {
                    world.disks[disk].silent.extend(those);
                });
            }
            _ => {}
        }
    }

    fn request_quorum_disk(&mut self, on: u8, wwid: String) {
        let name = format!("/dev/{wwid}");
        self.trace(on, || format!("somebody wants the disk {wwid}"));
        let disk = DiskPlace::new(wwid.clone(), name, None);
        if self.request_change(on, Verb::WantDisk { disk }).is_some() {
            self.count("operator: another disk");
        }
    }

    pub(super) fn inject_fault(&mut self, name: &'static str, fault: impl FnOnce(&mut Self)) {
        self.count(name);
        self.trace(0, || name.into());
        fault(self);
    }

    /// Flips a bit in a service's memory, and then writes to the same key to expose the corruption.
    pub(super) fn corrupt_memory(&mut self, number: u8) {
        let key = Key::of(&["apps", "memory"]).expect("these are names");
        let Some(node) = &mut self.host(number).node else {
            return;
        };
        node.inject_corruption(&key, false);
        self.host(number).has_bit_flip = true;
        self.inject_fault("fault: memory goes wrong", |_| ());
        let written = self.counts["fault: memory goes wrong"];
        let value = Value::Number(u32::try_from(written).unwrap_or(0).into());
        let entries = vec![(key.to_string(), value)];
        self.request_change(number, Verb::SetConfig { entries });
    }

    /// Randomly redelivers a node's last lease grant, just before the node learns that it holds the
    /// disk. The node then accepts the old owner again and stops contending.
    pub(super) fn maybe_repeat_grant(&mut self, number: u8) {
        let chance = self.chances.grant_again;
        if chance == 0 || !self.rng.chance(chance) {
            return;
        }
        if let Some((from, grant)) = self.host(number).granted.take() {
            self.inject_fault("fault: grant comes again", |world| {
                world.dispatch(Step::Datagram(from, number, Box::new(grant.into())));
            });
        }
    }

    pub(super) fn repair_network(&mut self) {
        let chances = self.network.chances;
        self.network.heal();
        self.plug_all_in();
        self.promises_only.clear();
        self.blocked.clear();
        self.network.chances = chances;
        self.schedule_all_link_updates();
    }

    pub(super) fn restart(&mut self, rng: &mut Rng, number: u8) {
        // An invited machine runs no service until it is admitted. Otherwise it would search the
        // disks of its former membership.
        if self.changes_disks && self.operators.invited.values().any(|one| *one == number) {
            return;
        }
        let files = &self.hosts[&number].files;
        let old = usize::try_from(rng.below(files.len() as u64)).unwrap_or(0);
        let (name, file) = match rng.below(10) {
            draw if draw < 6 || self.awaits_the_recovered_log(number) => {
                ("fault: restart", files.back().cloned())
            }
            6..=8 => ("fault: restart with an older copy", files.get(old).cloned()),
            _ => ("fault: restart without a copy", None),
        };
        let file = file.unwrap_or_else(DatabaseReplica::default);
        self.inject_fault(name, |world| world.start(number, file));
    }

    /// Cuts power to the disk and its owner before the disk has persisted all acknowledged writes.
    pub(super) fn lose_last_writes(&mut self, writes: usize) {
        let owner = self.host_numbers().into_iter().find_map(|number| {
            let host = &self.hosts[&number];
            let held = host.single_disk()?;
            // A node may hold a former quorum disk just to look up the new quorum disk. In that
            // case it writes nothing to the former disk.
            let is_at_it = held.disk == self.quorum_disk();
            let is_owner = matches!(host.standing, NodeRole::Gathering | NodeRole::Owner);
            let proved = held.is_proved(self.local_time(number));
            (proved && (is_at_it || is_owner)).then_some((number, held.disk))
        });
        // The faults for disk sets are in `sets`.
        let Some((owner, disk)) = owner.filter(|_| !self.has_set) else {
            return;
        };
        self.inject_fault("fault: lost writes", |world| {
            world.kill(owner);
            world.disks[disk].log.lose_last_appends(writes);
            let Some(left) = world.disks[disk].log.read() else {
                let text = "the log cannot be read any more".to_owned();
                return world.checkers.record_violation(world.now, text);
            };
            let last = left.position();
            // The cluster has only just moved to this disk, so there is nothing to lose yet.
            if last == Position::START || world.quorum_disk_of(&left) != disk {
                return;
            }
            if last < world.checkers.everywhere {
                world.checkers.everywhere = last;
                world.excuse(Excuse::ReadsGoBack);
            }
            world.truth.roll_back_to(left);
        });
    }

    /// Runs a random operator command on node `on`, usually concerning node `about`.
    fn run_operator_command(&mut self, rng: &mut Rng, on: u8, about: u8) {
        let group = GROUPS[usize::try_from(rng.below(GROUPS.len() as u64)).unwrap_or(0)].to_owned();
        let node = node_name(about);
        let (what, verb) = match rng.below(40) {
            0 | 1 => ("operator: evict", Verb::EvictNode { node, yes: true }),
            2 | 3 => ("operator: leave", Verb::LeaveNode { node }),
            4..=7 => return self.invite(on),
            8 | 9 => {
                let keep = rng.chance(300);
                ("operator: pause", Verb::PauseNode { node, keep })
            }
            10..=15 => {
                let failback = rng.chance(500);
                ("operator: resume", Verb::ResumeNode { node, failback })
            }
            16 | 17 => ("operator: stop", Verb::StopGroup { group }),
            18..=22 => ("operator: start", Verb::StartGroup { group }),
            23..=27 => ("operator: clear", Verb::ClearNode { node }),
            _ => {
                let to = rng.chance(700).then_some(node);
                ("operator: move", Verb::MoveGroup { group, to })
            }
        };
        if self.request_change(on, verb).is_some() {
            self.count(what);
        }
    }

    /// Invites the first machine that is not in the cluster. The machine gets the lowest free node
    /// number, which equals its host number.
    pub(super) fn invite(&mut self, on: u8) {
        let outside = self
            .host_numbers()
            .into_iter()
            .find(|number| !self.is_cluster_node(*number));
        let Some(number) = outside else { return };
        if self.operators.invited.values().any(|one| *one == number) || self.needs_disk_of(number) {
            return;
        }
        // Erase the machine's earlier state.
        self.kill(number);
        if let Some(disk) = self
            .disk_of(number)
            .filter(|disk| !self.would_look_new_if_wiped(*disk))
        {
            self.wipe(disk);
        }
        self.host(number).files = [DatabaseReplica::default()].into();
        let own = &mut self.host(number).profile;
        (own.note, own.backup, own.is_invited) = (None, None, true);
        if let Some(ticket) = self.request_change(on, admission(number)) {
            self.count("operator: invite");
            self.operators.invited.insert(ticket, number);
        }
    }
}
