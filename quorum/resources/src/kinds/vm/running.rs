//! Compares the configuration of a running guest with its stored definition. Nothing here touches
//! the host.
//!
//! The guest and the definition can change independently. For example, an administrator may take a
//! snapshot of the guest, or an operator may store a new definition without a restart. [`Running`]
//! is the last state on which both agreed, so it shows which side has changed what.
//!
//! ```text
//!   the guest's disks differ from it ──► the definition follows the guest
//!   the definition differs from it   ──► the change is applied live, or is pending
//! ```
//!
//! The state at boot is stored in the ownership marker in the guest's XML, and survives a
//! migration. Later states are recorded in the log.

use super::definition::{Definition, MARK_NAMESPACE};
use super::file_roles::FileRoles;
use super::move_obstacle::MoveObstacle;
use super::rules::cookie_hazard;
use super::storage::{self, Medium};
use super::xml::Element;
use crate::kinds::Outcome;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The children of a `<disk>` that say where its data is.
const SOURCE_ELEMENTS: [&str; 5] = ["auth", "source", "backingStore", "mirror", "encryption"];

/// The last state on which a running guest and its stored definition agreed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Running {
    /// Identifies this boot. Empty for a guest that version 0.1.2 booted.
    pub(super) boot: String,
    /// The boot digest of the parameters with which the guest booted.
    pub(super) digest: String,
    /// The checksum of the last definition whose changes have all been tried on the running guest.
    pub(super) tried: u32,
    /// The target names of the disks whose files were switched while the guest was running, in this
    /// or any earlier boot.
    pub(super) exchanged: BTreeSet<String>,
    pub(super) files: FileRoles,
    pub(super) move_obstacle: Option<MoveObstacle>,
    /// The image chain of each disk, by target such as `vda`.
    disks: BTreeMap<String, Chain>,
    /// The checksum of each part of the definition that is in effect in the running guest.
    parts: BTreeMap<String, u32>,
}

/// Two checksums of a disk. The first covers its image and block job destination. The second covers
/// its backing files, and is `None` if the definition leaves them to libvirt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Chain(u32, Option<u32>);

impl Chain {
    fn of(disk: &Element) -> Self {
        let sum = |holders: &mut dyn Iterator<Item = &Element>| {
            let names = holders
                .filter_map(storage::source_of)
                .map(|(medium, name)| {
                    let pool = if let Medium::Volume(pool) = &medium {
                        pool.as_str()
                    } else {
                        ""
                    };
                    format!("{pool}/{name}\n")
                });
            crc32fast::hash(names.collect::<String>().as_bytes())
        };
        let backing = disk
            .has("backingStore")
            .then(|| sum(&mut storage::backing_stores_of(disk)));
        Self(
            sum(&mut [disk].into_iter().chain(disk.at("mirror"))),
            backing,
        )
    }

    fn matches(self, live: Self) -> bool {
        self.0 == live.0 && self.1.zip(live.1).is_none_or(|(own, live)| own == live)
    }
}

pub(super) fn target_of(disk: &Element) -> &str {
    disk.get_at("target", "dev").unwrap_or_default()
}

fn checksum(elements: &[Element]) -> u32 {
    let text: String = elements.iter().map(Element::to_string).collect();
    crc32fast::hash(text.as_bytes())
}

/// Splits a definition into independently changeable parts, named as `status` shows them.
pub(super) fn parts_of(definition: &Definition, owner: &str) -> BTreeMap<String, Vec<Element>> {
    let mut parts: BTreeMap<String, Vec<Element>> = BTreeMap::new();
    let mut put = |name: String, element| parts.entry(name).or_default().push(element);
    let domain = definition.domain_to_boot(owner);
    put(
        "type".into(),
        Element::new(
            "domain",
            &[("type", domain.get("type").unwrap_or_default())],
        ),
    );
    let processors = domain.get_at("vcpu", "current").or(domain.text_at("vcpu"));
    put(
        "current vcpu".into(),
        Element::with_text("vcpu", processors.unwrap_or("1")),
    );
    for mut element in domain.children {
        match element.name.as_str() {
            "metadata" => {}
            "devices" => {
                for device in element.children {
                    let name = match device.name.as_str() {
                        "disk" => format!("disk {}", target_of(&device)),
                        "interface" => {
                            format!(
                                "interface {}",
                                device.get_at("mac", "address").unwrap_or_default()
                            )
                        }
                        other => format!("{other} device"),
                    };
                    put(name, device);
                }
            }
            _ => {
                element.set("current", None);
                put(element.name.clone(), element);
            }
        }
    }
    parts
}

/// Converts a disk from libvirt's status file to its form in a definition.
pub(super) fn to_definition_disk(live: &Element) -> Element {
    let mut disk = live.clone();
    disk.edit_all(&|element| {
        let is_internal = |one: &Element| {
            let is_alias =
                one.name == "alias" && !one.get("name").is_some_and(|name| name.starts_with("ua-"));
            is_alias || ["privateData", "diskSecretsPlacement"].contains(&one.name.as_str())
        };
        element.children.retain(|one| !is_internal(one));
        for name in ["index", "ready", "tlsFromConfig"] {
            element.set(name, None);
        }
    });
    // A missing installation medium must not keep the guest from failing over.
    if disk.get("device") == Some("cdrom") && disk.get_at("source", "file").is_some() {
        disk.child_mut("source")
            .set("startupPolicy", Some("optional"));
    }
    disk
}

/// Returns whether libvirt omitted this disk's source at boot, as the disk's startup policy allows.
fn was_left_out(stored: &Element) -> bool {
    let is_optional = stored.get_at("source", "startupPolicy") == Some("optional");
    is_optional && storage::source_of(stored).is_some_and(|(_, name)| !Path::new(&name).exists())
}

fn take_source(stored: &mut Element, live: &Element) {
    let is_source = |one: &Element| SOURCE_ELEMENTS.contains(&one.name.as_str());
    let at = stored
        .children
        .iter()
        .position(is_source)
        .unwrap_or_default();
    stored.children.retain(|one| !is_source(one));
    let source = live.children.iter().filter(|one| is_source(one)).cloned();
    stored.children.splice(at..at, source);
    stored.set("type", live.get("type"));
    if let Some(format) = live.get_at("driver", "type") {
        stored.child_mut("driver").set("type", Some(format));
    }
}

/// The result of [`Running::follow_disk_changes`].
pub(super) struct FollowedDiskChanges {
    pub(super) definition: Definition,
    /// The images of the disks whose files have changed.
    pub(super) new_images: Vec<String>,
    /// Why hot-plugged disks were left out.
    pub(super) refusals: Vec<String>,
}

impl Running {
    /// Returns the state of a running guest that exactly matches `definition`.
    pub(super) fn of(definition: &Definition, owner: &str, boot: String, digest: String) -> Self {
        let disks = definition.devices("disk");
        let parts = parts_of(definition, owner).into_iter();
        Self {
            boot,
            digest,
            tried: definition.checksum(),
            exchanged: BTreeSet::new(),
            files: FileRoles::default(),
            move_obstacle: None,
            disks: disks
                .map(|disk| (target_of(disk).to_owned(), Chain::of(disk)))
                .collect(),
            parts: parts.map(|(name, part)| (name, checksum(&part))).collect(),
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    pub(super) fn text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The state in the mark of this domain.
    pub(super) fn from_domain_mark(domain: &Element) -> Option<Self> {
        let mut metadata = domain.at("metadata")?.children.iter();
        let mark = metadata.find(|one| one.namespace.as_deref() == Some(MARK_NAMESPACE))?;
        Self::parse(mark.get("running")?)
    }

    /// The names of the parts in which the guest differs from this definition.
    pub(super) fn pending_parts(&self, definition: &Definition, owner: &str) -> Vec<String> {
        let parts = parts_of(definition, owner);
        let names: BTreeSet<&String> = parts.keys().chain(self.parts.keys()).collect();
        let differs = |name: &&String| {
            parts.get(*name).map(|part| checksum(part)).as_ref() != self.parts.get(*name)
        };
        names.into_iter().filter(differs).cloned().collect()
    }

    pub(super) fn has_part(&self, name: &str) -> bool {
        self.parts.contains_key(name)
    }

    /// Records that a part of the definition is now in effect in the guest. If `part` is `None`,
    /// records its removal.
    pub(super) fn set_part(&mut self, name: &str, part: Option<&[Element]>) {
        match part {
            Some(part) => self.parts.insert(name.to_owned(), checksum(part)),
            None => self.parts.remove(name),
        };
    }

    /// Updates the definition to match changes to the running guest's disks. If an existing disk
    /// has switched to other files, the definition is always updated. A new disk is added only if
    /// `admit` accepts it.
    ///
    /// # Errors
    /// When the result cannot be stored.
    pub(super) fn follow_disk_changes(
        &mut self,
        definition: &Definition,
        owner: &str,
        live: &Element,
        admit: &mut dyn FnMut(&Element) -> Outcome,
    ) -> Result<FollowedDiskChanges, crate::kinds::Trouble> {
        let live = live
            .at("devices")
            .into_iter()
            .flat_map(|all| all.children_named("disk"));
        let live: Vec<Element> = live.map(to_definition_disk).collect();
        let mut domain = definition.domain.clone();
        let devices = &mut domain.child_mut("devices").children;
        let find = |devices: &[Element], target: &str| {
            devices
                .iter()
                .position(|one| one.name == "disk" && target_of(one) == target)
        };
        let (mut new_images, mut refusals, mut changed) = (Vec::new(), Vec::new(), Vec::new());
        // The image of a transient disk is a temporary overlay.
        for disk in live.iter().filter(|disk| !disk.has("transient")) {
            let (target, chain) = (target_of(disk), Chain::of(disk));
            let known = self.disks.get(target);
            if known.is_some_and(|known| known.matches(chain)) {
                continue;
            }
            match find(devices, target).map(|index| &mut devices[index]) {
                Some(stored) if Chain::of(stored).matches(chain) => {}
                Some(stored) if storage::source_of(disk).is_none() && was_left_out(stored) => {
                    continue;
                }
                Some(stored)
                    if cookie_hazard(disk).is_some() && cookie_hazard(stored).is_none() =>
                {
                    refusals.push(format!(
                        "the new source of {target} was not recorded because its <cookie> is a secret"
                    ));
                    continue;
                }
                Some(stored) => {
                    new_images.extend(super::images::image_of(disk));
                    take_source(stored, disk);
                    self.exchanged.insert(target.to_owned());
                }
                // The operator has removed the disk from the definition, but the running guest
                // still has it.
                None if known.is_some() => {
                    self.disks.insert(target.to_owned(), chain);
                    continue;
                }
                None => {
                    if let Err(why) = admit(disk) {
                        refusals.push(format!(
                            "the hot-plugged disk {target} will be missing after the next boot: {why}"
                        ));
                        continue;
                    }
                    let last = devices.iter().rposition(|one| one.name == "disk");
                    devices.insert(last.map_or(devices.len(), |last| last + 1), disk.clone());
                }
            }
            self.disks.insert(target.to_owned(), chain);
            changed.push(target.to_owned());
        }
        let is_live = |target: &String| live.iter().any(|disk| target_of(disk) == target);
        let gone: Vec<String> = self
            .disks
            .keys()
            .filter(|one| !is_live(one))
            .cloned()
            .collect();
        for target in gone {
            match find(devices, &target) {
                Some(index) if was_left_out(&devices[index]) => continue,
                Some(index) => drop(devices.remove(index)),
                None => {}
            }
            self.disks.remove(&target);
            changed.push(target);
        }
        let definition = if changed.is_empty() {
            definition.clone()
        } else {
            Definition::from_domain(domain)?
        };
        let parts = parts_of(&definition, owner);
        for name in changed.iter().map(|target| format!("disk {target}")) {
            self.set_part(&name, parts.get(&name).map(Vec::as_slice));
        }
        Ok(FollowedDiskChanges {
            definition,
            new_images,
            refusals,
        })
    }
}

#[cfg(test)]
mod tests;
