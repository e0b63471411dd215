//! `vm`: a virtual machine under libvirt and QEMU.
//!
//! ```text
//!   start:    reserve the disks ─► create the guest, paused ─► resume it
//!   continue: reserve the disks ─► resume the copy that a migration has left here
//!   silence:  freeze QEMU, which is libvirt's child and not in the worker's control group
//! ```
//!
//! | file | purpose |
//! |---|---|
//! | `definition`, `xml`, `storage`, `settings` | the parameters |
//! | `rules`, `conflicts` | the risks for which a change is refused |
//! | `prerequisites` | what a node needs to run the guest |
//! | `fence` | which disks are reserved |
//! | `images` | whether an image has a newer overlay, or is locked |
//! | `file_roles`, `image_history` | which files were images, and which belong to backups |
//! | `briefing` | what the log knows that a boot depends on |
//! | `census`, `foreign` | the guests on this host that the cluster did not start |
//! | `departure` | a guest that was migrated away by hand |
//! | `running`, `follower`, `hotplug` | syncs the stored definition with the running guest |
//! | `handover` | takes a guest from libvirt, and gives it back |
//! | `virsh`, `remote` | requests to libvirt |
//! | `qemu`, `records` | the guest's process, found and frozen without libvirt's help |
//! | `stall` | a process that does not run |
//! | `notes` | the state that a guest's workers share on this host |
//! | `guest` | the resource |
//! | `steps`, `send`, `tunnel`, `move_obstacle` | the steps of a live migration |
//!
//! Invariants:
//! * the guest is transient, so libvirt neither starts nor restarts it;
//! * the guest is created paused, so it does not run if libvirt carries out the request after the
//!   lease has expired;
//! * only a guest with the group's mark is frozen or killed.

mod briefing;
mod census;
mod conflicts;
mod declaration;
mod definition;
mod departure;
mod fence;
mod file_roles;
mod follower;
mod foreign;
mod guest;
mod handover;
mod hotplug;
mod image_history;
mod images;
mod move_obstacle;
mod notes;
mod prerequisites;
mod qemu;
mod records;
mod remote;
mod rules;
mod running;
mod send;
mod settings;
mod stall;
mod steps;
mod storage;
mod tunnel;
mod virsh;
mod xml;

pub use census::GuestUuidCache;
pub use conflicts::{ImageOwners, check_not_outdated};
pub(super) use declaration::DECLARATION;
pub use definition::Definition;
pub use departure::stop_tracking;
pub use fence::ClaimedDisks;
pub use follower::{Findings, Follower, Record, Task};
pub use handover::HandOver;
pub use handover::define_in_libvirt;
pub use image_history::{objection_to_images, remember_images};
pub use move_obstacle::recorded_move_obstacle;
pub use records::StatusFileWatch;

use super::{Kind, Outcome, Place, Trouble};
use fence::Protection;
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

/// The name of this resource type.
pub const TYPE: &str = quorum_core::kinds::VM.name;

type Parameters = BTreeMap<String, String>;

/// One guest on this host.
pub struct Machine {
    place: Place,
    settings: Settings,
    uuid: String,
    qemu: Qemu,
    notes: Notes,
    virsh: Virsh,
}

impl Machine {
    /// Validates a guest's parameters.
    ///
    /// # Errors
    /// Fails if they are invalid.
    pub fn new(place: Place) -> Result<Self, Trouble> {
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

    /// Returns the guest's definition and context.
    #[must_use]
    pub const fn place(&self) -> &Place {
        &self.place
    }

    /// Returns whether `pid` is the running guest that an operator is handing over.
    fn should_adopt(&self, pid: Pid) -> bool {
        self.parameter(ADOPT) == pid.to_string() && self.parameter(ORIGIN) == self.place.node
    }

    /// Reports whether the local libvirt runs or defines this guest outside the cluster's control.
    pub fn notices(
        &self,
        census: &GuestUuidCache,
    ) -> impl Iterator<Item = (Notice, String)> + use<> {
        let foreign = census
            .describe_foreign_process(self)
            .map(|text| (Notice::Foreign, text));
        let defined = census
            .describe_libvirt_definition(self)
            .map(|text| (Notice::Warning, text));
        foreign.or(defined).into_iter()
    }

    /// Reports the risks in the guest's parameters.
    pub fn hazards(&self) -> impl Iterator<Item = (Notice, String)> + use<> {
        self.settings.hazards().into_iter().map(|one| {
            let notice = if one.is_fault {
                Notice::Fault
            } else {
                Notice::Warning
            };
            (notice, one.text)
        })
    }

    /// Returns the disks and images that the guest writes or reserves.
    pub fn claims(&self) -> impl Iterator<Item = &String> {
        let storage = self.settings.definition.storage.iter();
        let own = storage.filter(|one| one.access == Access::Exclusive);
        let own = own.filter(|one| matches!(one.medium, Medium::Block | Medium::File));
        own.map(|one| &one.name).chain(&self.settings.fence_disks)
    }

    /// Returns a reason not to create the guest. Covers the problems that only this node can
    /// detect.
    pub fn objection(&self) -> Option<String> {
        let mut cached = self.settings.storage().filter(|one| one.is_cached);
        GuestUuidCache::take()
            .describe_foreign_process(self)
            .or_else(|| {
                let unfenced = cached.find(|one| {
                    let device = self.device_of(one).ok().flatten();
                    device.is_some_and(|device| self.protection(&device) == Ok(Protection::Nothing))
                });
                unfenced.map(|one| rules::cached_disk_hazard(&one.name).text)
            })
    }
}

/// Returns the owner string stored in the XML marker of this group's guest.
pub fn owner(cluster: &str, group: &str) -> String {
    format!("{cluster}/{group}")
}

/// Creates a guest resource, or the worker for one step of its migration.
///
/// # Errors
/// Fails if the parameters are invalid.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let is_side = group_of_side(&place.group).is_some();
    let step = place.kind.split_once(':').filter(|_| is_side);
    let step = step.and_then(|(_, step)| Step::of(step));
    if step.is_none() && place.kind != GUEST {
        let kind = &place.kind;
        return Err(Trouble(format!(
            "unknown type {kind:?}; use type {GUEST} for a guest"
        )));
    }
    let machine = Machine::new(place)?;
    Ok(match step {
        Some(step) => Box::new(steps::Worker::new(machine, step)),
        None => Box::new(guest::Guest::new(machine)),
    })
}

/// Validates the parameters of a new guest against the rules common to all qctl versions.
fn check(parameters: &Parameters) -> Outcome {
    let mut hazards = Settings::new(parameters)?.hazards().into_iter();
    hazards
        .find(|one| one.is_fault)
        .map_or(Ok(()), |one| Err(Trouble(one.text)))
}

/// Validates the parameters of a new guest, or a change from the parameters `before`.
///
/// # Errors
/// Fails if the parameters are invalid, or add a risk to the guest's data.
pub fn check_change(before: Option<&Parameters>, after: &Parameters) -> Outcome {
    let before = before.and_then(|before| Settings::new(before).ok());
    let known = before.map(|before| before.hazards()).unwrap_or_default();
    let mut hazards = Settings::new(after)?.hazards().into_iter();
    hazards
        .find(|one| !known.contains(one))
        .map_or(Ok(()), |one| Err(Trouble(one.text)))
}

/// Returns whether the guest writes storage that requires `fence=none`.
#[must_use]
pub fn needs_waiver(parameters: &Parameters) -> bool {
    Settings::new(parameters).is_ok_and(|settings| settings.unfenced_storage().next().is_some())
}

/// Returns the paths that a guest writes outside its group's own volumes, and the servers of its
/// network disks as `HOST` or `HOST:PORT`. Pool volumes are omitted: only libvirt can locate them.
#[must_use]
pub fn unfenced_locations(parameters: &Parameters) -> (Vec<String>, Vec<String>) {
    let Ok(settings) = Settings::new(parameters) else {
        return (Vec::new(), Vec::new());
    };
    let files = settings
        .unfenced_storage()
        .filter(|one| matches!(one.medium, Medium::File | Medium::State(_)));
    (
        files.map(|one| one.name.clone()).collect(),
        storage::servers_of(&settings.definition.domain),
    )
}

/// Returns the parts of `definition` that take effect only at the guest's next boot. Returns `None`
/// until the guest's node has tried to apply them. `running` is the value of the resource's
/// `running` key.
#[must_use]
pub fn parts_pending_reboot(
    definition: &Definition,
    running: &str,
    cluster: &str,
    group: &str,
) -> Option<Vec<String>> {
    let running = Running::parse(running).filter(|one| one.tried == definition.checksum())?;
    Some(running.pending_parts(definition, &owner(cluster, group)))
}

/// Returns whether libvirt starts the guest `name` when this host boots.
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
    virsh.run_on_guest("autostart", &[]).map(drop)
}

/// Keeps libvirt from starting the guest `name` when this host boots.
///
/// # Errors
/// Fails if libvirt refuses.
pub fn disable_autostart(name: &str) -> Result<(), Trouble> {
    let virsh = Virsh::new(&Place::default(), name);
    virsh.run_on_guest("autostart", &["--disable"]).map(drop)
}
