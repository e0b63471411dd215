//! `volume-group`: an LVM volume group that is active on one node at a time.
//!
//! The service has reserved all physical volumes and removed old mappings before this starts. The
//! system ID only guards against mistakes, and is never the fence.

use super::data_disks::mappings::mappings_of;
use super::data_disks::{remove_mappings, run};
use super::note::{Note, Stage};
use super::{Kind, Outcome, Place, Trouble};
use quorum_core::resource::internal::Source;

/// Separates the columns of a report. No name and no warning of LVM contains it.
const SEPARATOR: &str = "|";

struct VolumeGroup {
    name: String,
    note: Note,
    has_volumes: bool,
    /// What the start has changed in the metadata.
    changes: Vec<String>,
}

/// Creates the resource from the parameter `name`.
pub(super) fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let name = place.parameters.get("name").cloned().unwrap_or_default();
    if !is_name(&name) || place.parameters.len() > 1 {
        let text = "a volume group has one parameter, its name as `vgs` lists it: name=vg";
        return Err(Trouble(text.to_owned()));
    }
    Ok(Box::new(VolumeGroup {
        note: Note::exclusive("volume-groups", &name, &place),
        name,
        has_volumes: false,
        changes: Vec::new(),
    }))
}

impl VolumeGroup {
    fn source(&self) -> Source {
        Source::VolumeGroup(self.name.clone())
    }

    fn change(&self, options: &[&str]) -> Outcome {
        run(
            "lvm",
            &[&["vgchange", "--yes"], options, &[&self.name]].concat(),
        )
        .map(drop)
    }

    fn take_system_id(&mut self, present: &str) -> Outcome {
        let (name, output) = (&self.name, run("lvm", &["systemid"])?);
        let own = output
            .lines()
            .find_map(|line| line.trim().strip_prefix("system ID: "));
        let own = own.ok_or_else(|| {
            Trouble(format!(
                "{name} has the system ID {present}, and this node has none; set system_id_source \
                 in lvm.conf"
            ))
        })?;
        if own == present {
            return Ok(());
        }
        self.changes
            .push(format!("changed the system ID from {present} to {own}"));
        let access = format!("local/extra_system_ids=[\"{present}\"]");
        self.change(&["--config", &access, "--systemid", own])
    }
}

impl Kind for VolumeGroup {
    /// Checks only the tools, because a scan of the disks can block.
    fn fits(&mut self) -> Outcome {
        let found = run("lvm", &["systemid"]).map(drop);
        found.map_err(|why| Trouble(format!("{why}; install lvm2")))
    }

    fn start(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        let name = &self.name;
        let found = query("vgs", ["vg_systemid", "vg_autoactivation"], name)?;
        let [system_id, autoactivation] = &found[0];
        if !system_id.is_empty() {
            self.take_system_id(system_id)?;
        }
        if !autoactivation.is_empty() {
            self.changes.push("turned autoactivation off".to_owned());
            self.change(&["--setautoactivation", "n"])?;
        }
        self.note.put(Stage::Applied, "")?;
        // Two nodes could each continue on one leg of a mirror that starts incomplete.
        self.change(&["--activate", "y", "--activationmode", "complete"])?;
        self.has_volumes = !mappings_of(&self.source()).is_empty();
        Ok(())
    }

    fn check(&mut self, _thorough: bool) -> Outcome {
        if self.has_volumes && mappings_of(&self.source()).is_empty() {
            return Err(Trouble(format!("{} is no longer active", self.name)));
        }
        Ok(())
    }

    fn remark(&self) -> Option<String> {
        Some(self.changes.join(", and ")).filter(|text| !text.is_empty())
    }

    fn stop(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        // LVM also ends its monitoring of the volumes, but fails without the disks.
        let _checked_next = self.change(&["--activate", "n"]);
        self.clear()
    }

    fn clear(&mut self) -> Outcome {
        if self.note.may_have_added_object() {
            remove_mappings([&self.source()])?;
            self.note.remove();
        }
        Ok(())
    }
}

/// Returns the physical volumes of a volume group. A missing one has a name that is no device.
pub(super) fn physical_volumes(name: &str) -> Result<Vec<String>, Trouble> {
    let rows = query("pvs", ["pv_name", "vg_uuid", "vg_lock_type"], name)?;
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
    Ok(rows.into_iter().map(|[device, ..]| device).collect())
}

/// Returns the volume group of a device named `/dev/GROUP/VOLUME`, if this host can see it.
#[must_use]
pub fn volume_group_of(device: &str) -> Option<&str> {
    let (group, volume) = device.strip_prefix("/dev/")?.split_once('/')?;
    (group != "mapper" && is_name(volume) && physical_volumes(group).is_ok()).then_some(group)
}

/// Returns at least one row of a report about a volume group, whichever node has it.
fn query<const N: usize>(
    report: &str,
    columns: [&str; N],
    name: &str,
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
        report,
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
    let output = run("lvm", &[&scope[..], &form].concat())?;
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
