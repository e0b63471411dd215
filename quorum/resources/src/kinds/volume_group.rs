//! `volume-group`: an LVM volume group that is active on one node at a time.
//!
//! The service has reserved all physical volumes and removed old mappings before this starts. The
//! system ID only guards against mistakes, and is never the fence.

mod declaration;
pub(super) mod rehearsal;

pub(super) use declaration::DECLARATION;

use super::data_disks::mappings::{mappings_of, remove_all, volumes_with_uuid};
use super::data_disks::mounted::wait_until_unmounted;
use super::data_disks::scan::Devices;
use super::data_disks::stack::block_of;
use super::data_disks::store::holdings_at;
use super::data_disks::{Phase, run};
use super::note::{Note, Stage};
use super::{Kind, Outcome, Place, Trouble};
use quorum_core::data_disks::{Disk, Source, VOLUME_GROUP};
use quorum_host::stack::Block;

/// Separates the columns of a report. No name and no warning of LVM contains it.
const SEPARATOR: &str = "|";

struct VolumeGroup {
    name: String,
    place: Place,
    note: Note,
    has_volumes: bool,
    /// What the start has changed in the metadata.
    changes: Vec<String>,
}

/// Creates the resource from the parameters `name` and `uuid`.
fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let name = place.parameters.get("name").cloned().unwrap_or_default();
    let known = ["name", "uuid"];
    if let Some(other) = place
        .parameters
        .keys()
        .find(|key| !known.contains(&key.as_str()))
    {
        let advice = super::spelling::advice(&place.kind, other, &known);
        return Err(Trouble(format!("unknown parameter {other:?}; {advice}")));
    }
    if !is_name(&name) {
        let text = "a volume group has the parameters name, as `vgs` lists it, and optionally uuid";
        return Err(Trouble(text.to_owned()));
    }
    Ok(Box::new(VolumeGroup {
        note: Note::exclusive("volume-groups", &name, &place),
        name,
        place,
        has_volumes: false,
        changes: Vec::new(),
    }))
}

impl VolumeGroup {
    /// Returns the active volumes. The UUID that the start has noted outlasts a `vgrename`.
    fn volumes(&self) -> Vec<Block> {
        match self.note.detail().trim() {
            "" => mappings_of(&Source::VolumeGroup(self.name.clone())),
            uuid => volumes_with_uuid(uuid),
        }
    }

    fn change(&self, options: &[&str]) -> Outcome {
        let arguments = [&["vgchange", "--yes"], options, &[&self.name]].concat();
        lvm(&arguments, &held_devices(&self.place)).map(drop)
    }

    fn take_system_id(&mut self, present: &str) -> Outcome {
        let own = own_system_id(&self.name, present)?;
        if own == present {
            return Ok(());
        }
        self.changes
            .push(format!("changed the system ID from {present} to {own}"));
        let access = format!("local/extra_system_ids=[\"{present}\"]");
        self.change(&["--config", &access, "--systemid", &own])
    }
}

impl Kind for VolumeGroup {
    /// Checks only that LVM is installed. What `rehearsal` finds does not forbid a start.
    fn fits(&mut self) -> Outcome {
        let found = run("lvm", &["systemid"]).map(drop);
        found.map_err(|why| Trouble(format!("{why}; install lvm2")))
    }

    fn start(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        let columns = ["vg_systemid", "vg_autoactivation", "vg_uuid"];
        let found = query(&["vgs"], columns, &self.name, &held_devices(&self.place))?;
        let [system_id, autoactivation, uuid] = &found[0];
        check_uuid(&self.name, uuid, &self.place)?;
        if !system_id.is_empty() {
            self.take_system_id(system_id)?;
        }
        if !autoactivation.is_empty() {
            self.changes.push("turned autoactivation off".to_owned());
            self.change(&["--setautoactivation", "n"])?;
        }
        self.note.put(Stage::Applied, uuid)?;
        // Two nodes could each continue on one leg of a mirror that starts incomplete.
        self.change(&["--activate", "y", "--activationmode", "complete"])?;
        self.has_volumes = !self.volumes().is_empty();
        Ok(())
    }

    fn check(&mut self, _thorough: bool) -> Outcome {
        if self.has_volumes && self.volumes().is_empty() {
            return Err(Trouble(format!("{} is no longer active", self.name)));
        }
        Ok(())
    }

    fn remark(&self) -> Option<String> {
        Some(self.changes.join(", and ")).filter(|text| !text.is_empty())
    }

    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        if self.note.may_have_added_object() {
            wait_until_unmounted(&self.volumes(), report)?;
        }
        // LVM also ends its monitoring of the volumes, but fails without the disks.
        let _checked_next = self.change(&["--activate", "n"]);
        self.clear()
    }

    fn clear(&mut self) -> Outcome {
        if self.note.may_have_added_object() {
            remove_all(self.volumes())?;
            self.note.remove();
        }
        Ok(())
    }
}

/// Returns whether this type activates the volume group, rather than an agent.
pub(super) fn is_builtin(place: &Place) -> bool {
    place.kind == VOLUME_GROUP.name
}

/// Returns this node's system ID, which it needs because the volume group has the ID `present`.
fn own_system_id(name: &str, present: &str) -> Result<String, Trouble> {
    let output = run("lvm", &["systemid"])?;
    let own = output
        .lines()
        .find_map(|line| line.trim().strip_prefix("system ID: "));
    own.map(str::to_owned).ok_or_else(|| {
        Trouble(format!(
            "{name} has the system ID {present}, and this node has none; set system_id_source = \
             \"uname\" in /etc/lvm/lvm.conf"
        ))
    })
}

/// Returns the devices on a resource's reserved disks. There are none if fencing is turned off.
fn held_devices(place: &Place) -> Vec<String> {
    let held = holdings_at(place).unwrap_or_default();
    devices_on(held.disks_of(&place.resource))
}

fn devices_on<'a>(disks: impl Iterator<Item = &'a Disk>) -> Vec<String> {
    let blocks = disks.filter_map(|disk| match disk.is_in_sysfs {
        true => block_of(disk),
        false => Block::named(&disk.name),
    });
    blocks
        .flat_map(|disk| disk.and_above())
        .map(|one| one.node())
        .collect()
}

/// Returns the physical volumes of a volume group. A missing one has a name that is no device.
///
/// LVM keeps all devices open while it waits for any one of them, which would block the cleanup of
/// other groups. A running group therefore reads only its own disks, unless they name another one.
/// A start likewise begins with the recorded disks, so that neither a copy nor the host's devices
/// file matters. An agent activates whatever the host sees, so its start must not do that.
pub(super) fn physical_volumes(
    name: &str,
    place: &Place,
    phase: Phase,
    recorded: &[Disk],
) -> Result<Vec<String>, Trouble> {
    let is_pinned = phase == Phase::Starting && is_builtin(place) && !recorded.is_empty();
    let (mut known, mut readable) = (Vec::new(), Vec::new());
    if is_pinned {
        (known, readable) = (devices_on(recorded.iter()), Devices::list().readable);
        known.retain(|device| readable.contains(device));
    } else if phase == Phase::Running {
        known = held_devices(place);
    }
    let search = |devices: &[String]| {
        let (uuid, found) = find_on(name, devices, phase)?;
        check_uuid(name, &uuid, place).map(|()| found)
    };
    let find_all_on = |devices: &[String]| {
        let found = (!devices.is_empty()).then(|| search(devices))?;
        found.ok().filter(|found| is_complete(found))
    };
    if let Some(found) = find_all_on(&known) {
        return Ok(found);
    }
    match search(&host_scope()) {
        Ok(found) if is_complete(&found) => Ok(found),
        // The previous node may have died right after a `vgextend`.
        incomplete => find_all_on(&readable).map_or(incomplete, Ok),
    }
}

/// LVM lists a missing physical volume as `[unknown]`.
fn is_complete(devices: &[String]) -> bool {
    devices.iter().all(|one| one.contains('/'))
}

fn check_uuid(name: &str, found: &str, place: &Place) -> Outcome {
    match place.parameters.get("uuid").filter(|uuid| *uuid != found) {
        Some(uuid) => Err(Trouble(format!(
            "the volume group {name} on this node has the UUID {found} instead of {uuid}; check \
             the LUN mapping, or set uuid= if you have replaced it"
        ))),
        None => Ok(()),
    }
}

/// Returns the list of devices for a command that should see what the host sees. A list overrides
/// the host's devices file, so it is empty unless a scan would block.
fn host_scope() -> Vec<String> {
    let devices = Some(Devices::list()).filter(|all| all.has_blocking);
    devices.map(|all| all.readable).unwrap_or_default()
}

/// Returns the UUID and the physical volumes of a volume group. Before a start, they include the
/// copies that LVM happens not to prefer.
fn find_on(name: &str, devices: &[String], phase: Phase) -> Result<(String, Vec<String>), Trouble> {
    let report: &[&str] = match phase {
        Phase::Starting => &["pvs", "--all"],
        Phase::Running => &["pvs"],
    };
    let rows = query(
        report,
        ["pv_name", "vg_uuid", "vg_lock_type"],
        name,
        devices,
    )?;
    let [_, uuid, lock_type] = &rows[0];
    if rows.iter().any(|[_, other, _]| other != uuid) {
        return Err(Trouble(format!(
            "several volume groups are named {name}; use vgrename"
        )));
    }
    if !["", "none"].contains(&lock_type.as_str()) {
        return Err(Trouble(format!(
            "{name} is shared through lvmlockd; change its lock type to none"
        )));
    }
    Ok((
        uuid.clone(),
        rows.iter().map(|[device, ..]| device.clone()).collect(),
    ))
}

/// Returns the name and UUID of a logical volume's group, if this host can see it.
#[must_use]
pub fn volume_group_of(device: &str) -> Option<(String, String)> {
    let is_other = Block::named(device).is_some_and(|one| !one.read("dm/uuid").starts_with("LVM-"));
    let name = group_in_path(device).filter(|_| !is_other)?;
    let (uuid, _) = find_on(&name, &host_scope(), Phase::Running).ok()?;
    Some((name, uuid))
}

/// Parses `/dev/GROUP/VOLUME`, or `/dev/mapper/GROUP-VOLUME` with the names' own hyphens doubled.
fn group_in_path(device: &str) -> Option<String> {
    match device.strip_prefix("/dev/")?.split_once('/')? {
        ("mapper", both) => Some(both.replace("--", "/").split_once('-')?.0.replace('/', "-")),
        (group, volume) => is_name(volume).then(|| group.to_owned()),
    }
}

/// Runs a command that sees only `devices`, unless there are none.
fn lvm(arguments: &[&str], devices: &[String]) -> Result<String, Trouble> {
    let limits = devices.iter().flat_map(|one| ["--devices", one.as_str()]);
    run(
        "lvm",
        &Vec::from_iter(arguments.iter().copied().chain(limits)),
    )
}

/// Returns at least one row of a report about a volume group, whichever node has it.
fn query<const N: usize>(
    report: &[&str],
    columns: [&str; N],
    name: &str,
    devices: &[String],
) -> Result<Vec<[String; N]>, Trouble> {
    let missing = || {
        Trouble(format!(
            "the volume group {name} is not visible on this node; check `vgs --foreign`"
        ))
    };
    if !is_name(name) {
        return Err(missing());
    }
    let (columns, selection) = (columns.join(","), format!("vg_name={name}"));
    let scope = [
        "--foreign",
        "--shared",
        "--readonly",
        "--select",
        &selection,
    ];
    let form = [
        "--noheadings",
        "--separator",
        SEPARATOR,
        "--options",
        &columns,
    ];
    let output = lvm(&[report, &scope, &form].concat(), devices)?;
    let row = |line: &str| {
        Vec::from_iter(line.trim().split(SEPARATOR).map(str::to_owned))
            .try_into()
            .ok()
    };
    let rows = Vec::from_iter(output.lines().filter_map(row));
    Some(rows)
        .filter(|rows| !rows.is_empty())
        .ok_or_else(missing)
}

fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "+_.-".contains(c);
    !name.is_empty() && !name.starts_with('-') && name.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    #[test]
    fn both_names_of_a_volume_lead_to_its_group() {
        for (device, group) in [
            ("/dev/my-vg/web", Some("my-vg")),
            ("/dev/mapper/my--vg-web--1", Some("my-vg")),
            ("/dev/mapper/mpatha", None),
            ("/dev/disk/by-id/wwn-1", None),
        ] {
            assert_eq!(super::group_in_path(device).as_deref(), group);
        }
    }
}
