//! Keeps the stored definition and the running guest in sync, on the node to which the group is
//! assigned.
//!
//! This module runs in the node service rather than the worker process, so it also covers guests
//! that an older qctl started. Its main input is the guest's status file, which libvirt rewrites at
//! every event.
//!
//! Invariants:
//! * nothing is recorded about a process that this assignment does not hold;
//! * a change to the guest is proposed repeatedly until it is in the log, even after the guest has
//!   terminated;
//! * a hot-plugged disk is reserved only if no other part of the cluster uses it.

use super::Machine;
use super::definition::Definition;
use super::fence::{COMMAND_TIMEOUT, ClaimedDisks, Protection};
use super::file_roles::backup_files;
use super::images;
use super::move_obstacle::ObstacleWatch;
use super::notes::{Current, Holder};
use super::rules;
use super::running::{Running, parts_of, target_of};
use super::stall::StallWatch;
use super::storage::{self, Access, Medium, Storage};
use super::xml::Element;
use crate::kinds::filesystem::ReservedDisk;
use crate::kinds::{Outcome, Place, Trouble};
use quorum_arbiter::host::now;
use quorum_core::guest::{ADOPT, BOOT_FROM, boot_digest, digest};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Number of earlier parameter versions to remember, in case a worker starts late.
const VERSIONS_MAX: usize = 16;

/// The database's view of a guest that is assigned to this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Task {
    /// The guest's resource definition and context.
    pub place: Place,
    /// The last recorded state.
    pub running: Option<String>,
    /// Whether the group is at rest: not held for maintenance, not stopping and not moving.
    pub is_at_rest: bool,
    /// The disks that the cluster already uses.
    pub claimed: ClaimedDisks,
}

/// A change for the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The digest of the parameters on which the change is based.
    pub seen: String,
    /// The parameters to set, as names and values.
    pub settings: Vec<(String, String)>,
    /// The state of the running guest to record.
    pub running: String,
}

/// The result of one inspection of the guest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Findings {
    /// The change to write to the log, if any.
    pub record: Option<Record>,
    /// The guest has shut itself down, and is to stay off.
    pub is_off: bool,
    /// The guest runs, and the log has its present images.
    pub is_settled: bool,
    /// Problems that make the group unhealthy.
    pub faults: Vec<String>,
    /// Other warnings for the operator.
    pub warnings: Vec<String>,
}

/// Follows one guest under one assignment.
#[derive(Default)]
pub struct Follower {
    /// libvirt's last record of the guest.
    live: Option<Element>,
    /// The files of the backup in that record.
    backup: Vec<String>,
    obstacles: ObstacleWatch,
    stalls: StallWatch,
    /// The assumed state of the running guest, used if the ownership marker in its XML records no
    /// state. Derived from the definition at the first inspection.
    assumed: Option<Running>,
    /// The parts of the definition that were applied since the guest booted. The cluster's log may
    /// not record them yet.
    applied: BTreeMap<String, Option<Vec<Element>>>,
    /// Identifies the guest boot to which `applied` and `tried` refer.
    boot: String,
    /// The checksum of the last definition that this node tried to apply to the running guest.
    tried: Option<u32>,
    /// libvirt's reason for each part that it refused when this node last tried to apply a
    /// definition.
    refused: BTreeMap<String, String>,
    /// The block devices that the guest writes to and whose fencing has already been decided.
    covered: BTreeMap<String, Protection>,
    /// The digest of each version of the parameters under this assignment, since the last change
    /// that required a restart.
    versions: Vec<String>,
    noted: Option<Current>,
}

impl Follower {
    /// Inspects the guest. If there is a change to record, it is passed to `propose` at once,
    /// because the remaining steps can be slow.
    pub fn inspect(&mut self, task: &Task, propose: &dyn Fn(&Record)) -> Findings {
        let mut findings = Findings::default();
        let inspected = Machine::new(task.place.clone())
            .and_then(|machine| self.inspect_machine(&machine, task, propose, &mut findings));
        if let Err(why) = inspected {
            findings
                .faults
                .push(format!("cannot record changes to the guest's disks: {why}"));
        }
        findings
    }

    fn inspect_machine(
        &mut self,
        machine: &Machine,
        task: &Task,
        propose: &dyn Fn(&Record),
        findings: &mut Findings,
    ) -> Outcome {
        let (place, owner) = (&machine.place, &machine.qemu.owner);
        findings.is_off = machine.notes.is_off(&place.assignment);
        let is_held = machine
            .notes
            .is_held_by(&Holder::Guest(place.assignment.clone()));
        let status = machine.qemu.status().filter(|_| is_held);
        let runs = status
            .as_ref()
            .is_some_and(|status| status.state == "running");
        let pid = machine.qemu.unfrozen_pid().filter(|_| runs);
        let stall = self.stalls.update(now(), pid, &place.group);
        findings.faults.extend(stall);
        if status.is_some()
            && let Some(document) = machine.qemu.status_document()?
            && let Some(domain) = machine.qemu.own_domain(&document)
        {
            (self.live, self.backup) = (Some(domain.clone()), backup_files(&document));
        }
        let stored = &machine.settings.definition;
        let Some(live) = self.live.clone() else {
            return self.note_newest_parameters(machine, stored);
        };
        let (known, mut state) = self.last_state(machine, task, &live);
        let mut admit = |disk: &Element| self.admit_new_disk(machine, task, disk, status.is_some());
        let followed = state.follow_disk_changes(stored, owner, &live, &mut admit)?;
        for image in followed.new_images.iter().filter(|_| status.is_some()) {
            images::mark_newest(image);
        }
        let definition = &followed.definition;
        self.note_newest_parameters(machine, definition)?;

        let mut settings = definition.parameters();
        settings
            .retain(|(name, value)| place.parameters.get(name).map_or("", String::as_str) != value);
        let has_changed = !settings.is_empty();
        let devices = live.at("devices").into_iter();
        if has_changed {
            state.files.add_images(stored.devices("disk"));
        }
        state
            .files
            .add_images(devices.flat_map(|all| all.children_named("disk")));
        let used_up = [ADOPT, BOOT_FROM].into_iter();
        let used_up = used_up.filter(|name| runs && place.parameters.contains_key(*name));
        settings.extend(used_up.map(|name| (name.to_owned(), String::new())));
        let record = |state: &Running| Record {
            seen: digest(&place.parameters),
            settings: settings.clone(),
            running: state.text(),
        };
        if has_changed {
            propose(&record(&state));
        }
        findings.faults.extend(followed.refusals);
        let is_deleted = |file: &str| runs && matches!(Path::new(file).try_exists(), Ok(false));
        state.files.update_backups(&self.backup, is_deleted);
        findings.is_settled = runs && settings.is_empty();
        if let Some(status) = &status {
            self.update_reservations(machine, task, &live, findings);
            self.obstacles
                .update(machine, status, &mut state.move_obstacle);
        }

        let is_current = state.digest == boot_digest(&place.parameters);
        self.applied
            .iter()
            .for_each(|(name, part)| state.set_part(name, part.as_deref()));
        if runs && is_current && task.is_at_rest && !has_changed {
            self.apply_live_changes(machine, task, &mut state);
        }
        let pending = state.pending_parts(definition, owner);
        if status.is_some() && !pending.is_empty() {
            let refused = pending.iter().filter_map(|name| self.refused.get(name));
            let refused: String = refused.map(|why| format!(" ({why})")).collect();
            let pending = pending.join(", ");
            findings
                .warnings
                .push(format!("pending until the next boot: {pending}{refused}"));
        }
        let needs_record = !settings.is_empty() || known.as_ref() != Some(&state);
        findings.record = needs_record.then(|| record(&state));
        Ok(())
    }

    /// Returns the recorded state of this boot, if any, and the state to continue from.
    fn last_state(
        &mut self,
        machine: &Machine,
        task: &Task,
        live: &Element,
    ) -> (Option<Running>, Running) {
        let mut marked = Running::from_domain_mark(live);
        let logged = task.running.as_deref().and_then(Running::parse);
        if let Some((marked, logged)) = marked.as_mut().zip(logged.as_ref()) {
            marked.exchanged.clone_from(&logged.exchanged);
            marked.files.clone_from(&logged.files);
            marked.move_obstacle.clone_from(&logged.move_obstacle);
        }
        let first = marked.clone().unwrap_or_else(|| {
            let (stored, owner) = (&machine.settings.definition, &machine.qemu.owner);
            let digest = boot_digest(&machine.place.parameters);
            let assume = || Running::of(stored, owner, String::new(), digest);
            self.assumed.get_or_insert_with(assume).clone()
        });
        let known = logged.filter(|logged| logged.boot == first.boot).or(marked);
        let mut state = known.clone().unwrap_or(first);
        if state.files.is_empty() {
            state.files.is_complete = state.exchanged.is_empty();
        }
        if self.boot != state.boot {
            (self.boot, self.tried) = (state.boot.clone(), None);
            self.obstacles = ObstacleWatch::default();
            self.applied.clear();
            self.refused.clear();
            self.covered.clear();
        }
        (known, state)
    }

    /// Passes the latest parameters to the worker process. A restart can then use them even if the
    /// cluster's log does not record them yet.
    fn note_newest_parameters(&mut self, machine: &Machine, definition: &Definition) -> Outcome {
        let place = &machine.place;
        let before = self.noted.as_ref().map(|one| boot_digest(&one.stored));
        if before != Some(boot_digest(&place.parameters)) {
            self.versions.clear();
        }
        let version = digest(&place.parameters);
        if !self.versions.contains(&version) {
            self.versions.insert(0, version);
            self.versions.truncate(VERSIONS_MAX);
        }
        // If the guest has terminated, keep the guest state that an earlier run of the node service
        // recorded.
        if self.live.is_none()
            && self.noted.is_none()
            && machine.notes.current_parameters(place).is_some()
        {
            return Ok(());
        }
        let current = Current {
            assignment: place.assignment.clone(),
            versions: self.versions.clone(),
            stored: place.parameters.clone(),
            definition: definition.domain.to_string(),
        };
        if self.noted.as_ref() != Some(&current) {
            machine.notes.note_current_parameters(&current)?;
            self.noted = Some(current);
        }
        Ok(())
    }

    /// Checks that the guest could boot with the new disk on any node. Reserves the disk if it is a
    /// block device.
    fn admit_new_disk(
        &mut self,
        machine: &Machine,
        task: &Task,
        disk: &Element,
        is_there: bool,
    ) -> Outcome {
        if let Some(hazard) = rules::cookie_hazard(disk) {
            return Err(Trouble(hazard.text));
        }
        let all = storage::of_disk(disk);
        for one in all
            .iter()
            .filter(|one| !machine.settings.is_provided_by_group(&one.name))
        {
            machine.check_storage(one)?;
            match machine.device_of(one)? {
                Some(device) if is_there => drop(self.ensure_protected(machine, task, &device)?),
                Some(device) if !self.covered.contains_key(&device) => {
                    return Err(Trouble(format!("{device} was not reserved")));
                }
                None if one.access == Access::Exclusive => task.claimed.check(&one.name, false)?,
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    fn ensure_protected(
        &mut self,
        machine: &Machine,
        task: &Task,
        device: &str,
    ) -> Result<Protection, Trouble> {
        if let Some(cover) = self.covered.get(device) {
            return Ok(*cover);
        }
        let (notes, assignment) = (&machine.notes, &machine.place.assignment);
        let reserved = || {
            let is_held = notes.is_held_by(&Holder::Guest(assignment.clone()));
            let disks = is_held.then(|| notes.reserved_disks(assignment).unwrap_or_default());
            disks.ok_or_else(|| Trouble("the guest has stopped".into()))
        };
        let mut cover = Protection::Own;
        if !reserved()?.iter().any(|one| one == device) {
            let mut known = machine.settings.definition.storage.iter();
            let is_known = known.any(|one| one.name == device && one.access == Access::Exclusive);
            cover = machine.protection(device)?;
            if cover == Protection::Own || !is_known {
                task.claimed.check(device, true)?;
            }
            if cover == Protection::Own {
                machine.request_disk(device)?;
                let _lock = notes.lock()?;
                let mut reserved = reserved()?;
                ReservedDisk::new(&machine.place, device, COMMAND_TIMEOUT)?.take(&mut |_| {})?;
                reserved.push(device.to_owned());
                notes.record_reserved_disks(assignment, &reserved)?;
            }
        }
        self.covered.insert(device.to_owned(), cover);
        Ok(cover)
    }

    /// Reserves the block devices that the guest has begun to write, and releases those that were
    /// unplugged.
    fn update_reservations(
        &mut self,
        machine: &Machine,
        task: &Task,
        live: &Element,
        findings: &mut Findings,
    ) {
        let disks = || {
            live.at("devices")
                .into_iter()
                .flat_map(|all| all.children_named("disk"))
        };
        let stored: BTreeSet<&str> = machine
            .settings
            .definition
            .devices("disk")
            .map(target_of)
            .collect();
        // Consider only the disks in the stored definition. A rejected hot-plugged disk is reported
        // separately.
        let followed = disks().filter(|disk| stored.contains(target_of(disk)));
        let jobs = followed.clone().filter_map(|disk| disk.at("mirror"));
        let written: Vec<Storage> = followed.chain(jobs).flat_map(storage::of_disk).collect();
        let devices = written.iter().filter(|one| one.medium == Medium::Block);
        for device in devices.filter_map(|one| machine.device_of(one).ok().flatten()) {
            match self.ensure_protected(machine, task, &device) {
                Ok(Protection::Nothing) if !machine.settings.is_strict => findings.warnings.push(format!(
                    "{device} is not reserved: add it, or its underlying disk, to the fence parameter"
                )),
                Ok(_) => {}
                Err(why) => findings.faults.push(format!("the guest is writing to a disk that is not reserved: {why}")),
            }
        }
        let present = disks().chain(disks().filter_map(|disk| disk.at("mirror")));
        let present: Vec<Storage> = present.flat_map(storage::of_disk).collect();
        let is_gone = |device: &String| present.iter().all(|one| one.name != *device);
        let gone: Vec<String> = self
            .covered
            .keys()
            .filter(|one| is_gone(one))
            .cloned()
            .collect();
        // A volume in a storage pool is not named by its device path, so its device could wrongly
        // appear unplugged.
        let has_volumes = present
            .iter()
            .any(|one| matches!(one.medium, Medium::Volume(_)));
        if !has_volumes && let Err(why) = machine.withdraw_requests(is_gone) {
            findings.warnings.push(why.0);
        }
        // A version 0.1.2 worker would treat the release of one of its disks as a failure.
        let is_old = self.boot.is_empty();
        for device in gone.iter().filter(|_| !has_volumes && !is_old) {
            if let Err(why) = machine.release_disk(device) {
                findings
                    .warnings
                    .push(format!("{device} is unplugged but still reserved: {why}"));
                continue;
            }
            self.covered.remove(device);
        }
    }

    /// Applies the changes in a new definition to the running guest. Tries each change once.
    fn apply_live_changes(&mut self, machine: &Machine, task: &Task, state: &mut Running) {
        let (definition, owner) = (&machine.settings.definition, &machine.qemu.owner);
        let checksum = definition.checksum();
        if state.tried != checksum && self.tried != Some(checksum) {
            self.refused.clear();
            let parts = parts_of(definition, owner);
            for name in state.pending_parts(definition, owner) {
                let part = parts.get(&name);
                let new = part.and_then(|part| part.first());
                let is_new_disk = name.starts_with("disk ") && !state.has_part(&name);
                let admitted = match new.filter(|_| is_new_disk) {
                    Some(disk) => self.admit_new_disk(machine, task, disk, true),
                    None => Ok(()),
                };
                match admitted
                    .and_then(|()| machine.hotplug_part(&name, state.has_part(&name), new))
                {
                    Ok(true) => {
                        state.set_part(&name, part.map(Vec::as_slice));
                        self.applied.insert(name, part.cloned());
                    }
                    Ok(false) => {}
                    Err(why) => drop(self.refused.insert(name, why.0)),
                }
            }
            self.tried = Some(checksum);
        } else {
            // Record the attempt one inspection later, when the hot-plugged disks are visible.
            state.tried = checksum;
        }
    }
}

impl Machine {
    /// Releases the reservation of an unplugged disk.
    fn release_disk(&self, device: &str) -> Outcome {
        let assignment = &self.place.assignment;
        let _lock = self.notes.lock()?;
        let mut reserved = self.notes.reserved_disks(assignment).unwrap_or_default();
        let is_own = |one: &String| one == device;
        if !reserved.iter().any(is_own) || self.settings.fence_disks.iter().any(is_own) {
            return Ok(());
        }
        ReservedDisk::new(&self.place, device, COMMAND_TIMEOUT)?.release()?;
        reserved.retain(|one| !is_own(one));
        self.notes.record_reserved_disks(assignment, &reserved)
    }
}

#[cfg(test)]
mod tests {
    use super::{
        COMMAND_TIMEOUT, ClaimedDisks, Definition, Follower, Holder, Machine, Place, Protection,
        ReservedDisk, Task,
    };
    use test_support::Scratch;

    #[test]
    fn a_hot_plugged_lun_is_reserved_only_if_nothing_else_has_it() {
        let folder = Scratch::dir();
        let lun =
            |name: &str, nexus: &str| format!("emu:{}/{name}?nexus={nexus}", folder.display());
        let xml = "<domain type='kvm'><name>web</name><memory>4096</memory></domain>";
        let place = |group: &str| Place {
            group: group.into(),
            assignment: "1.5".into(),
            parameters: Definition::parse(xml)
                .unwrap()
                .parameters()
                .into_iter()
                .collect(),
            ..Place::default()
        };
        let reserved =
            |group, disk: &str| ReservedDisk::new(&place(group), disk, COMMAND_TIMEOUT).unwrap();
        reserved("unknown", &lun("keyed", "b"))
            .take(&mut |_| {})
            .unwrap();
        let task = Task {
            place: place("web"),
            running: None,
            is_at_rest: true,
            claimed: ClaimedDisks {
                quorum_disks: vec![
                    ReservedDisk::identity(&lun("spare", "b"), COMMAND_TIMEOUT)
                        .and_then(|it| it.wwid)
                        .unwrap(),
                ],
                of_groups: vec![(lun("stopped", "b"), "db".into())],
            },
        };
        let mut machine = Machine::new(place("web")).unwrap();
        machine.notes.directory.clone_from(&folder);
        let mut follower = Follower::default();
        let mut plug = |name| {
            follower
                .ensure_protected(&machine, &task, &lun(name, "a"))
                .map_err(|why| why.0)
        };
        assert_eq!(plug("free"), Err("the guest has stopped".to_owned()));
        machine
            .notes
            .set_holder(&Holder::Guest("1.5".into()))
            .unwrap();
        for (name, why) in [
            ("spare", "quorum disk"),
            ("stopped", "the group db"),
            ("keyed", "is in use by"),
        ] {
            assert!(plug(name).unwrap_err().contains(why), "{name}");
            assert!(reserved("web", &lun(name, "a")).verify().is_err(), "{name}");
        }
        assert_eq!(plug("free"), Ok(Protection::Own));
        assert_eq!(reserved("web", &lun("free", "a")).verify(), Ok(()));
        machine.release_disk(&lun("free", "a")).unwrap();
        assert!(reserved("web", &lun("free", "a")).verify().is_err());
        assert_eq!(machine.notes.reserved_disks("1.5"), Some(Vec::new()));
    }
}
