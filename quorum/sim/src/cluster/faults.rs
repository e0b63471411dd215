//! What may go wrong in a cluster, and what people do to it meanwhile.
//!
//! | fault | what it is |
//! |---|---|
//! | service ends, host dies | the process alone, or with everything that runs on the host |
//! | restart | from the file as it is, from an older one, or without one |
//! | stall | the service and its arbiter do nothing for up to two leases; their monitors freeze what they run |
//! | one way cut, link cut, network split | nothing passes one way, both ways, between two parts |
//! | cables out | in some worlds: no network leads to a host, whose kernel says so; it reaches the disks |
//! | silent disk | for all hosts, or for one |
//! | reset, power loss | of the quorum disk |
//! | lost writes | the disk loses records that it had acknowledged, in the instant in which their owner dies |
//! | command without an end | it takes effect at any point, and nobody hears of it |
//! | resource fails | by itself |
//! | grant comes again | in some worlds: the last one of another owner, just before a node hears that the disk is its own |
//! | memory goes wrong | in some worlds: a bit of what a service has in memory turns over, in a value of an application |
//! | one silent disk | in some worlds: the present quorum disk alone, or the one that is wanted |
//! | another quorum disk | in some worlds: somebody wants one, or the present one after all |
//! | machine joins, node leaves, node is evicted | as people want it |
//!
//! What does not happen: a whole host that stands still with everything on it. Past its lease it runs its groups for an
//! instant when it wakes, and only a watchdog keeps it from that.

use super::World;
use super::checkers::Excuse;
use super::first::{GROUPS, admission, node_name};
use super::step::Step;
use super::transitions::Standing;
use crate::rng::Rng;
use quorum_core::change::Verb;
use quorum_core::database::{Key, Value};
use quorum_core::ids::Position;
use quorum_core::update::Copy;
use quorum_core::views::DiskPlace;
use std::time::Duration;

impl World {
    pub(super) fn all(&self) -> Vec<u8> {
        self.hosts.keys().copied().collect()
    }

    /// One thing goes wrong, or is mended, or is asked for.
    pub(super) fn strike(&mut self, rng: &mut Rng) {
        let all = self.all();
        let mut pick = || all[usize::try_from(rng.below(all.len() as u64)).unwrap_or(0)];
        let (one, other) = (pick(), pick());
        let up = self.hosts[&one].node.is_some();
        let lease = u64::try_from(self.times.lease.as_millis()).unwrap_or(0);
        let until = |rng: &mut Rng, most: u64| Duration::from_millis(rng.below(most.max(1)));
        match rng.below(40) {
            0 if up => self.befalls("fault: service ends", |world| world.end(one)),
            1 | 2 if up => self.befalls("fault: host dies", |world| world.kill(one)),
            3..=8 if !up => self.restart(rng, one),
            9 => {
                let span = until(rng, 2 * lease);
                self.befalls("fault: stall", |world| world.stall(one, span));
            }
            10 if one != other => self.befalls("fault: one way cut", |world| {
                world.network.cut(one, other);
                world.relink_soon(one, other);
            }),
            11 if one != other => self.befalls("fault: link cut", |world| {
                world.network.cut_between(&[one], &[other]);
                world.relink_soon(one, other);
            }),
            12 => {
                let (these, those): (Vec<u8>, Vec<u8>) = all.iter().partition(|_| rng.chance(500));
                self.befalls("fault: network split", |world| {
                    world.network.cut_between(&these, &those);
                    world.relink_all_soon();
                });
            }
            13..=15 => self.mend_network(),
            16 => {
                let those = if rng.chance(500) { all } else { vec![one] };
                self.befalls("fault: silent disk", |world| world.silent.extend(those));
            }
            17..=19 => self.all_disks_answer(),
            20 => self.befalls("fault: reset of the disk", |world| world.reset_disk()),
            21 => self.befalls("fault: power loss of the disk", |world| {
                world.cut_disk_power();
            }),
            22 if rng.chance(300) && !self.keeps_writes => {
                self.lose_last_writes(1 + usize::try_from(rng.below(3)).unwrap_or(0));
            }
            23 => {
                let which = usize::try_from(rng.below(4)).unwrap_or(0);
                let news = self.host(one).monitors.fail(which);
                if news.is_some() {
                    self.befalls("fault: resource fails", |world| {
                        world.monitors_say(one, news);
                    });
                }
            }
            24..=31 => self.operate(rng, one, other),
            _ => self.ask(one),
        }
    }

    /// The cables of a host are pulled out, or plugged in again.
    pub(super) fn pull_cables(&mut self, number: u8) {
        if self.unplugged.contains(&number) {
            self.plug_in(number);
        } else {
            self.befalls("fault: cables out", |world| world.unplug(number));
        }
    }

    /// Somebody wants another quorum disk now and then, or the present one after all; and one disk alone falls silent.
    pub(super) fn wander(&mut self, rng: &mut Rng) {
        let all = self.all();
        let on = all[usize::try_from(rng.below(all.len() as u64)).unwrap_or(0)];
        let present = self.quorum_disk();
        match rng.below(200) {
            0..=3 => {
                let wwid = format!("wwid-{}", self.disks.len() + 1);
                self.want_disk(on, wwid);
            }
            4 => {
                let wwid = self.disks[present].wwid.clone();
                self.want_disk(on, wwid);
            }
            5 | 6 => {
                let newest = self.disks.len() - 1;
                let disk = if rng.chance(500) { present } else { newest };
                let those = if rng.chance(500) { all } else { vec![on] };
                self.befalls("fault: one silent disk", |world| {
                    world.disks[disk].silent.extend(those);
                });
            }
            _ => {}
        }
    }

    fn want_disk(&mut self, on: u8, wwid: String) {
        let name = format!("/dev/{wwid}");
        self.tell(on, || format!("somebody wants the disk {wwid}"));
        let disk = DiskPlace::new(wwid.clone(), name, None);
        if self.ask_for(on, Verb::WantDisk { disk }).is_some() {
            self.count("operator: another disk");
        }
    }

    pub(super) fn befalls(&mut self, name: &'static str, fault: impl FnOnce(&mut Self)) {
        self.count(name);
        self.tell(0, || name.into());
        fault(self);
    }

    /// A bit of what this service has in memory turns over. Somebody writes to the same key, and so meets it.
    pub(super) fn spoil_memory(&mut self, number: u8) {
        let key = Key::of(&["apps", "memory"]).expect("these are names");
        let Some(node) = &mut self.host(number).node else {
            return;
        };
        node.go_wrong(&key, false);
        self.host(number).is_spoilt = true;
        self.befalls("fault: memory goes wrong", |_| ());
        let written = self.counts["fault: memory goes wrong"];
        let value = Value::Number(u32::try_from(written).unwrap_or(0).into());
        let entries = vec![(key.to_string(), value)];
        self.ask_for(number, Verb::SetConfig { entries });
    }

    /// This node is about to hear that the disk is its own, and its last grant may come once more just before that. Then it follows
    /// that owner again, and wants the disk no more.
    pub(super) fn grant_again(&mut self, number: u8) {
        let chance = self.chances.grant_again;
        if chance == 0 || !self.rng.chance(chance) {
            return;
        }
        if let Some((from, grant)) = self.host(number).granted.take() {
            self.befalls("fault: grant comes again", |world| {
                world.take(Step::Datagram(from, number, grant));
            });
        }
    }

    pub(super) fn mend_network(&mut self) {
        let chances = self.network.chances;
        self.network.heal();
        self.plug_all_in();
        self.promises_alone.clear();
        self.blocked.clear();
        self.network.chances = chances;
        self.relink_all_soon();
    }

    fn restart(&mut self, rng: &mut Rng, number: u8) {
        // A machine that was invited has no service before it is admitted. It would look for its old life on the disks of that.
        if self.goes_places && self.people.invited.values().any(|one| *one == number) {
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
        let file = file.unwrap_or_else(Copy::default);
        self.befalls(name, |world| world.start(number, file));
    }

    /// The power of the disk and of its owner goes, and the disk had not written everything that it had acknowledged.
    pub(super) fn lose_last_writes(&mut self, writes: usize) {
        let owner = self.all().into_iter().find_map(|number| {
            let host = &self.hosts[&number];
            let held = host.single_disk()?;
            // Whoever reads where the cluster has gone writes nothing there.
            let is_at_it = held.disk == self.quorum_disk();
            let is_owner = matches!(host.standing, Standing::Gathering | Standing::Owner);
            let proved = held.is_proved(self.shows(number));
            (proved && (is_at_it || is_owner)).then_some((number, held.disk))
        });
        // The set's own faults are in `sets`.
        let Some((owner, disk)) = owner.filter(|_| !self.has_set) else {
            return;
        };
        self.befalls("fault: lost writes", |world| {
            world.kill(owner);
            world.disks[disk].log.lose(writes);
            let Some(left) = world.disks[disk].log.read() else {
                let text = "the log cannot be read any more".to_owned();
                return world.checkers.blame(world.now, text);
            };
            let last = left.position();
            // The cluster has come to this disk a moment ago, and there is nothing to lose on it yet.
            if last == Position::START || world.quorum_disk_of(&left) != disk {
                return;
            }
            if last < world.checkers.everywhere {
                world.checkers.everywhere = last;
                world.excuse(Excuse::ReadsGoBack);
            }
            world.truth.lose(left);
        });
    }

    /// An operator does something on one node, mostly about another.
    fn operate(&mut self, rng: &mut Rng, on: u8, about: u8) {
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
        if self.ask_for(on, verb).is_some() {
            self.count(what);
        }
    }

    /// The first machine that belongs to no cluster is invited: it gets the first free number, which is its own.
    pub(super) fn invite(&mut self, on: u8) {
        let outside = self.all().into_iter().find(|number| !self.belongs(*number));
        let Some(number) = outside else { return };
        if self.people.invited.values().any(|one| *one == number) || self.needs_disk_of(number) {
            return;
        }
        // Whatever it was before, it has been cleared away.
        self.kill(number);
        if let Some(disk) = self
            .disk_of(number)
            .filter(|disk| !self.is_still_the_first(*disk))
        {
            self.wipe(disk);
        }
        self.host(number).files = [Copy::default()].into();
        if let Some(ticket) = self.ask_for(on, admission(number)) {
            self.count("operator: invite");
            self.people.invited.insert(ticket, number);
        }
    }
}
