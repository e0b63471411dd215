//! The workers of the guest and of its migration. A frozen worker does nothing.

use super::libvirt::Qemu;
use super::{GROUP, HostGuestState};
use crate::cluster::World;
use crate::cluster::initial_log::node_name;
use crate::cluster::step::Step as Happening;
use quorum_core::foreign_guests::process_to_adopt;
use quorum_core::migration::{GUEST, MIGRATION_ID_PARAMETER, Step, TARGET, Verdict, group_of_side};
use quorum_core::resource::{ResourceUpdate, Spec, Unit};
use std::time::Duration;

fn is_guest_unit(unit: &Unit) -> bool {
    unit.resource == GUEST || group_of_side(&unit.group).is_some()
}

impl World {
    /// Returns whether `update` is a premature `Online`. The simulated monitors report a start at
    /// once, but guest workers need time.
    pub(in crate::cluster) fn is_premature_online(&self, update: &ResourceUpdate) -> bool {
        self.guests.enabled && matches!(update, ResourceUpdate::Online(unit) if is_guest_unit(unit))
    }

    /// Returns whether all that the host has of the group is the worker of a guest that has left.
    pub(in crate::cluster) fn has_migrated_away(&self, group: &str, number: u8) -> bool {
        let site = self.guests.sites.get(&number);
        let has_left = site.is_some_and(|site| site.has_left && site.qemu.is_none());
        group == GROUP && has_left && self.hosts[&number].monitors.has_only_guests_of(group)
    }

    /// Resends the outcomes of the migration steps to a service that has just started.
    pub(in crate::cluster) fn repeat_verdicts(&mut self, number: u8) {
        let online = self
            .guests
            .sites
            .get(&number)
            .map(|site| site.online.clone());
        for (unit, text) in online.into_iter().flatten() {
            self.send_worker_update(number, ResourceUpdate::Says(unit, text));
        }
    }

    fn send_worker_update(&mut self, number: u8, update: ResourceUpdate) {
        self.trace(number, || format!("{update:?}"));
        let incarnation = self.hosts[&number].incarnation;
        self.schedule(
            Duration::ZERO,
            Happening::Monitors(number, incarnation, update),
        );
    }

    /// Advances every worker as far as possible.
    pub(in crate::cluster) fn poll_guest_workers(&mut self) {
        if !self.guests.enabled {
            return;
        }
        let numbers: Vec<u8> = self.hosts.keys().copied().collect();
        for number in &numbers {
            self.sync_guest_with_worker(*number);
        }
        self.check_guest();
        for number in numbers {
            for (unit, spec) in self.hosts[&number].monitors.active_units() {
                if is_guest_unit(&unit) {
                    self.run_worker(number, &unit, &spec);
                    self.check_guest();
                }
            }
        }
    }

    /// Freezes, thaws or terminates the guest's process along with the worker that controls it.
    fn sync_guest_with_worker(&mut self, number: u8) {
        let monitors = &self.hosts[&number].monitors;
        let site = self.guests.host_state_mut(number);
        if site.boot != monitors.boot {
            *site = HostGuestState {
                boot: monitors.boot,
                ..HostGuestState::default()
            };
            self.guests.transfers.retain(|one| one.from != number);
            return;
        }
        site.online
            .retain(|unit, _| monitors.is_frozen(unit).is_some());
        site.sending
            .retain(|unit| monitors.is_frozen(unit).is_some());
        let Some(holder) = &site.holder else { return };
        let what = match (monitors.is_frozen(holder), &mut site.qemu) {
            (None, qemu) => {
                site.holder = None;
                qemu.take().map(|_| "ends what it has of the guest")
            }
            (Some(is_frozen), Some(qemu)) => {
                let changes = std::mem::replace(&mut qemu.is_frozen, is_frozen) != is_frozen;
                changes.then_some(if is_frozen { "freezes" } else { "thaws" })
            }
            (Some(_), None) => None,
        };
        if let Some(what) = what {
            self.guests.note(number, what);
        }
    }

    fn run_worker(&mut self, number: u8, unit: &Unit, spec: &Spec) {
        let site = self.guests.host_state_mut(number);
        if site.online.contains_key(unit) {
            let is_away = matches!(site.sent, Some((since, None | Some(Verdict::Left))) if since > unit.assignment);
            if unit.group == GROUP && site.qemu.is_none() && !is_away {
                site.online.remove(unit);
                self.host(number).monitors.forget(unit);
                self.send_worker_update(
                    number,
                    ResourceUpdate::Failed(unit.clone(), "the guest has crashed".into()),
                );
            }
            return;
        }
        let status = match Step::of(&unit.resource) {
            None => {
                self.start_guest(number, unit, spec);
                String::new()
            }
            Some(step) => match self.run_migration_step(number, unit, spec, step) {
                Some(verdict) => verdict.to_string(),
                None => return,
            },
        };
        self.guests
            .host_state_mut(number)
            .online
            .insert(unit.clone(), status.clone());
        self.send_worker_update(number, ResourceUpdate::Says(unit.clone(), status));
        self.send_worker_update(number, ResourceUpdate::Online(unit.clone()));
    }

    fn start_guest(&mut self, number: u8, unit: &Unit, spec: &Spec) {
        let should_adopt = self.should_adopt(number);
        let guests = &mut self.guests;
        let fresh = guests.newest + 1;
        let site = guests.host_state_mut(number);
        let holder = site
            .holder
            .replace(unit.clone())
            .filter(|one| one.group != GROUP);
        let holder = holder.map(|one| one.assignment.to_string());
        let is_named =
            holder.is_some() && holder.as_ref() == spec.parameters.get(MIGRATION_ID_PARAMETER);
        if let Some(copy) = site
            .qemu
            .as_mut()
            .filter(|copy| is_named && !copy.is_incoming)
        {
            (copy.is_paused, copy.is_frozen) = (false, false);
            guests.note(number, "resumes the copy");
            return self.count("guest has moved live");
        }
        site.qemu = Some(Qemu {
            is_paused: false,
            is_frozen: false,
            is_incoming: false,
            memory: fresh,
        });
        if should_adopt && std::mem::take(&mut site.has_foreign) {
            guests.newest = fresh;
            return guests.note(number, "adopts the guest");
        }
        // Replacing the QEMU process breaks any migration that it was receiving.
        guests
            .transfers
            .iter_mut()
            .for_each(|one| one.is_broken = true);
        (guests.newest, guests.boots) = (fresh, guests.boots + 1);
        guests.note(number, "boots the guest");
        if let Some((on, _)) = guests.sites.iter().find(|(_, site)| site.has_foreign) {
            let violation = format!("the guest boots on {number}, and runs by hand on {on}");
            self.checkers.record_violation(self.now, violation);
        }
    }

    /// Returns whether the node's log tells it to take over its foreign guest.
    fn should_adopt(&self, number: u8) -> bool {
        let process = self.hosts[&number].node.as_ref().and_then(|node| {
            let me = node.views().nodes.get(&node_name(number))?;
            process_to_adopt(node.views().groups.get(GROUP)?, GUEST, me)
        });
        process.is_some()
    }

    /// Runs a migration step. Returns `None` while the step is in progress.
    fn run_migration_step(
        &mut self,
        number: u8,
        unit: &Unit,
        spec: &Spec,
        step: Step,
    ) -> Option<Verdict> {
        let site = self.guests.host_state_mut(number);
        let runs = site.qemu.as_ref().is_some_and(|qemu| !qemu.is_paused);
        Some(match step {
            Step::Receive => {
                let is_late = site
                    .holder
                    .as_ref()
                    .is_some_and(|one| one.assignment > unit.assignment);
                if !is_late || site.qemu.is_none() {
                    (site.holder, site.qemu) = (Some(unit.clone()), None);
                }
                Verdict::Ready
            }
            Step::Check if !runs => Verdict::Refused("the guest does not run".into()),
            Step::Check | Step::Quiet => Verdict::Ready,
            Step::Cancel => {
                site.cancelled = Some(unit.assignment);
                Verdict::Ready
            }
            Step::Resume => {
                let verdict = site.qemu.as_mut().map_or(Verdict::Lost, |qemu| {
                    qemu.is_paused = false;
                    Verdict::Runs(String::new())
                });
                site.sent = Some((unit.assignment, Some(verdict.clone())));
                self.guests
                    .note(number, "resumes the guest that never left");
                self.count("guest is resumed in place");
                verdict
            }
            Step::Send => self.send_guest(number, unit, spec, runs)?,
        })
    }

    fn send_guest(&mut self, number: u8, unit: &Unit, spec: &Spec, runs: bool) -> Option<Verdict> {
        if self.guests.transfers.iter().any(|one| one.from == number) {
            return None;
        }
        let site = self.guests.host_state_mut(number);
        match site
            .sent
            .clone()
            .filter(|(since, _)| *since == unit.assignment)
        {
            Some((_, Some(verdict))) => return Some(verdict),
            Some((_, None)) => {}
            None => {
                (site.sent, site.has_left) = (Some((unit.assignment, None)), false);
                if runs {
                    site.sending.insert(unit.clone());
                    let to = spec.parameters.get(TARGET)?.bytes().next()? - b'a' + 1;
                    self.begin_transfer(number, to, unit.clone());
                    return None;
                }
            }
        }
        let why = "the migration has failed".to_owned();
        let verdict = match &site.qemu {
            _ if site.has_left => Verdict::Left,
            None => Verdict::Lost,
            Some(qemu) if qemu.is_paused => Verdict::Stands(why),
            Some(_) => Verdict::Runs(why),
        };
        site.sent = Some((unit.assignment, Some(verdict.clone())));
        self.guests.note(number, &format!("reports \"{verdict}\""));
        Some(verdict)
    }
}
