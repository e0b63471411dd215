//! Compares a guest that the cluster did not start with the stored definition.

use super::Machine;
use super::census::GuestUuidCache;
use super::definition::plain_uuid;
use super::file_roles::backup_files;
use super::qemu::Qemu;
use super::rules::cookie_hazard;
use super::running::{target_of, to_definition_disk};
use super::storage::{self, Storage};
use super::xml::Element;
use quorum_core::foreign_guests::{Image, Process};

fn written_image(disk: &Element) -> Option<Storage> {
    storage::of_disk(disk).into_iter().find(Storage::is_written)
}

/// Returns the image of a running disk, and the destination of its block job.
fn images_of(live: &Element) -> Vec<Image> {
    let disk = to_definition_disk(live);
    let image = |holder: &Element| {
        let kind = holder.get("type").unwrap_or("file");
        let mut xml = Element::new("backingStore", &[("type", kind)]);
        xml.children.extend(holder.at("source").cloned());
        let format = holder
            .get_at("format", "type")
            .or(holder.get_at("driver", "type"));
        xml.child_mut("format").set("type", format);
        if cookie_hazard(&disk).is_some() {
            xml.edit_all(&|one| one.children.retain(|child| child.name != "cookies"));
        }
        Some(Image {
            target: target_of(&disk).to_owned(),
            name: storage::source_of(holder)?.1,
            xml: xml.to_string(),
            is_backup: false,
        })
    };
    [&disk]
        .into_iter()
        .chain(disk.at("mirror"))
        .filter_map(image)
        .collect()
}

impl Machine {
    /// Returns the process that runs this guest outside the cluster's control. `last` is the
    /// previous result, which stays valid while libvirt replaces the process.
    pub fn foreign_process(
        &self,
        census: &GuestUuidCache,
        last: Option<Process>,
    ) -> Option<Process> {
        let Some((name, pid)) = census.find_foreign_process(self) else {
            // A process that has appeared since the census is found by the next one.
            return last.filter(|_| self.qemu.is_reverting() || self.has_foreign_namesake());
        };
        let mut process = Process {
            id: pid.as_raw(),
            ..Process::default()
        };
        let qemu = Qemu::new(name, self.qemu.owner.clone());
        let status = qemu.status_document().ok().flatten();
        let Some(domain) = status.as_ref().and_then(|status| status.at("domain")) else {
            process.objection = Some("cannot be inspected: shut it down with virsh".to_owned());
            return last.or(Some(process));
        };
        let definition = &self.settings.definition;
        let uuid = plain_uuid(domain.text_at("uuid").unwrap_or_default());
        let mut difference = (name != definition.name() || uuid != self.uuid)
            .then(|| "has another name or UUID".to_owned());
        for disk in definition.devices("disk") {
            let (target, Some(stored)) = (target_of(disk), written_image(disk)) else {
                continue;
            };
            let devices = domain.at("devices").into_iter();
            let mut disks = devices.flat_map(|all| all.children_named("disk"));
            let Some(live) = disks.find(|one| target_of(one) == target) else {
                difference = Some(format!("lacks the disk {target}"));
                continue;
            };
            if written_image(live).is_some_and(|one| one.is_cached && !stored.is_cached) {
                difference = Some(format!("uses the host's cache for {target}"));
            }
            let images = images_of(live).into_iter();
            process
                .images
                .extend(images.filter(|one| one.name != stored.name));
        }
        let backups = status.iter().flat_map(backup_files);
        process.images.extend(backups.map(|name| Image {
            target: String::new(),
            name,
            xml: String::new(),
            is_backup: true,
        }));
        process.objection = difference.map(|what| format!("{what}: shut it down with virsh"));
        if qemu
            .read_status_file()
            .is_some_and(|status| status.is_migrating)
        {
            process.objection = Some("is migrating: wait for that to end".to_owned());
        }
        Some(process)
    }
}
