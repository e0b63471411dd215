//! `vm`: a virtual machine of libvirt and QEMU.
//!
//! ```text
//!   start:    reserve the disks ─► create the guest, paused ─► resume it
//!   continue: reserve the disks ─► resume the copy that a migration has left here
//!   silence:  freeze QEMU, which is libvirt's child and not in the worker's control group
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `definition`, `xml`, `storage`, `settings` | the parameters |
//! | `rules`, `conflicts` | the risks for which a change is refused |
//! | `fit` | what a node needs to run the guest |
//! | `fence` | which disks are reserved |
//! | `images` | whether an image has a newer overlay, or is locked |
//! | `census` | the guests of this host that the cluster has not started |
//! | `running`, `follower`, `hotplug` | keeps the stored definition and the running guest alike |
//! | `handover` | takes a guest from libvirt, and gives it back |
//! | `virsh`, `remote` | what libvirt is asked to do |
//! | `qemu`, `records` | the guest's process, found and frozen without libvirt's help |
//! | `notes` | what the workers of one guest share on this host |
//! | `guest` | the resource |
//! | `steps`, `send` | the steps of a live migration |
//!
//! Invariants:
//! * the guest is transient, so libvirt neither starts nor restarts it;
//! * it is created paused, so a request that libvirt carries out after the end of the lease runs no guest;
//! * only a guest with the group's mark is frozen or killed.

mod census;
mod conflicts;
mod definition;
mod fence;
mod fit;
mod follower;
mod guest;
mod handover;
mod hotplug;
mod images;
mod notes;
mod qemu;
mod records;
mod remote;
mod rules;
mod running;
mod send;
mod settings;
mod steps;
mod storage;
mod virsh;
mod xml;

pub(crate) use census::Census;
pub(crate) use conflicts::{ImageOwners, check_not_outdated};
pub use definition::Definition;
pub(crate) use fence::Claimed;
pub(crate) use follower::{Findings, Follower, Record, Task};
pub use guest::MOVED_LIVE;
pub use handover::HandOver;
pub(crate) use handover::give_back;
pub(crate) use records::Records;

use super::{Kind, Outcome, Place, Trouble};
use fence::Cover;
use nix::unistd::Pid;
use notes::Notes;
use qemu::Qemu;
use quorum_core::guest::{ADOPT, Notice, ORIGIN};
use quorum_core::migration::{GUEST, Step, group_of_side};
use running::Running;
use settings::Settings;
use std::collections::BTreeMap;
use storage::{Access, Medium};
use virsh::Virsh;

type Parameters = BTreeMap<String, String>;

/// One guest on this host.
pub(crate) struct Machine {
    place: Place,
    settings: Settings,
    uuid: String,
    qemu: Qemu,
    notes: Notes,
    virsh: Virsh,
}

impl Machine {
    pub(crate) fn new(place: Place) -> Result<Self, Trouble> {
        let settings = Settings::new(&place.parameters)?;
        let name = settings.definition.name();
        let group = group_of_side(&place.group).unwrap_or(&place.group);
        let owner = owner(&place.cluster, group);
        Ok(Self {
            uuid: settings.definition.uuid(&owner),
            qemu: Qemu::new(name, owner),
            notes: Notes::new(name),
            virsh: Virsh::new(&place, name),
            place,
            settings,
        })
    }

    pub(crate) const fn place(&self) -> &Place {
        &self.place
    }

    /// Whether this is the running guest that an operator is handing over.
    fn is_to_adopt(&self, pid: Pid) -> bool {
        self.parameter(ADOPT) == pid.to_string() && self.parameter(ORIGIN) == self.place.node
    }

    /// What libvirt on this host has of the guest outside the cluster's control.
    pub(crate) fn notices(
        &self,
        census: &Census,
    ) -> impl Iterator<Item = (Notice, String)> + use<> {
        let foreign = census.foreign(self).map(|text| (Notice::Foreign, text));
        let defined = census.defined(self).map(|text| (Notice::Warning, text));
        foreign.or(defined).into_iter()
    }

    /// The risks in its parameters.
    pub(crate) fn hazards(&self) -> impl Iterator<Item = (Notice, String)> + use<> {
        self.settings.hazards().into_iter().map(|one| {
            let notice = if one.is_fault {
                Notice::Fault
            } else {
                Notice::Warning
            };
            (notice, one.text)
        })
    }

    /// The disks and images that it writes or reserves.
    pub(crate) fn claims(&self) -> impl Iterator<Item = &String> {
        let storage = self.settings.definition.storage.iter();
        let own = storage.filter(|one| one.access == Access::Exclusive);
        let own = own.filter(|one| matches!(one.medium, Medium::Block | Medium::File));
        own.map(|one| &one.name).chain(&self.settings.named)
    }

    /// Why this guest must not be created, as far as only this node can tell.
    pub(crate) fn objection(&self) -> Option<String> {
        let mut cached = self.settings.storage().filter(|one| one.is_cached);
        Census::take().foreign(self).or_else(|| {
            let unfenced = cached.find(|one| {
                let device = self.device_of(one).ok().flatten();
                device.is_some_and(|device| self.cover(&device) == Ok(Cover::Nothing))
            });
            unfenced.map(|one| rules::cached(&one.name).text)
        })
    }
}

/// The text in the mark of this group's guest.
pub(crate) fn owner(cluster: &str, group: &str) -> String {
    format!("{cluster}/{group}")
}

/// A guest by its parameters, or one step of its migration.
///
/// # Errors
/// What is wrong with the parameters.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let is_side = group_of_side(&place.group).is_some();
    let step = place.kind.split_once(':').filter(|_| is_side);
    let step = step.and_then(|(_, step)| Step::of(step));
    if step.is_none() && place.kind != GUEST {
        let kind = &place.kind;
        return Err(Trouble(format!(
            "there is no type {kind:?}; a guest has the type {GUEST}"
        )));
    }
    let machine = Machine::new(place)?;
    Ok(match step {
        Some(step) => Box::new(steps::Worker::new(machine, step)),
        None => Box::new(guest::Guest::new(machine)),
    })
}

/// Refuses parameters with which no version accepts a new guest.
pub(super) fn check(parameters: &Parameters) -> Outcome {
    let mut hazards = Settings::new(parameters)?.hazards().into_iter();
    hazards
        .find(|one| one.is_fault)
        .map_or(Ok(()), |one| Err(Trouble(one.text)))
}

/// Checks the parameters of a new guest, or a change from the parameters `before`.
///
/// # Errors
/// What is wrong with them, or a risk to the guest's data that it did not have before.
pub fn check_change(before: Option<&Parameters>, after: &Parameters) -> Outcome {
    let before = before.and_then(|before| Settings::new(before).ok());
    let known = before.map(|before| before.hazards()).unwrap_or_default();
    let mut hazards = Settings::new(after)?.hazards().into_iter();
    hazards
        .find(|one| !known.contains(one))
        .map_or(Ok(()), |one| Err(Trouble(one.text)))
}

/// Whether the guest writes something that only `fence=none` accepts.
#[must_use]
pub fn needs_waiver(parameters: &Parameters) -> bool {
    Settings::new(parameters).is_ok_and(|settings| settings.unfenced().next().is_some())
}

/// The parts of this definition that the guest of this group gets only at its next boot. `running`
/// is the key `running` of its resource. Returns `None` until its node has tried to apply them.
#[must_use]
pub fn pending(
    definition: &Definition,
    running: &str,
    cluster: &str,
    group: &str,
) -> Option<Vec<String>> {
    let running = Running::parse(running).filter(|one| one.tried == definition.checksum())?;
    Some(running.pending(definition, &owner(cluster, group)))
}

/// The definition of a guest that libvirt has on this host, and that does not run.
///
/// # Errors
/// When there is no such guest, or it runs.
pub fn defined_here(name: &str) -> Result<String, Trouble> {
    let virsh = Virsh::new(&Place::default(), name);
    let state = virsh.on_guest("domstate", &[])?;
    if state.trim() != "shut off" {
        let state = state.trim();
        return Err(Trouble(format!(
            "libvirt's guest {name} is {state}: shut it down first, so that the cluster can start it"
        )));
    }
    virsh.on_guest("dumpxml", &["--inactive", "--security-info"])
}

/// Does libvirt on this host start its guest of this name with the machine?
#[must_use]
pub fn has_autostart(name: &str) -> bool {
    let link = format!("/etc/libvirt/qemu/autostart/{name}.xml");
    std::path::Path::new(&link).exists()
}

/// Undoes [`disable_autostart`].
///
/// # Errors
/// When libvirt refuses.
pub fn enable_autostart(name: &str) -> Result<(), Trouble> {
    let virsh = Virsh::new(&Place::default(), name);
    virsh.on_guest("autostart", &[]).map(drop)
}

/// Keeps libvirt on this host from starting its guest of this name with the machine.
///
/// # Errors
/// When libvirt refuses.
pub fn disable_autostart(name: &str) -> Result<(), Trouble> {
    let virsh = Virsh::new(&Place::default(), name);
    virsh.on_guest("autostart", &["--disable"]).map(drop)
}
