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
//! | `definition`, `xml`, `settings` | the parameters |
//! | `fit` | what a node needs to run the guest |
//! | `virsh` | what libvirt is asked to do |
//! | `qemu` | the guest's process, found and frozen without libvirt's help |
//! | `notes` | what the workers of one guest share on this host |
//! | `guest` | the resource |
//! | `steps`, `send` | the steps of a live migration |
//!
//! Invariants:
//! * the guest is transient, so libvirt neither starts nor restarts it;
//! * it is created paused, so a request that libvirt carries out after the end of the lease runs no guest;
//! * only a guest with the group's mark is frozen or killed.

mod definition;
mod fit;
mod guest;
mod notes;
mod qemu;
mod send;
mod settings;
mod steps;
mod virsh;
mod xml;

pub use definition::Definition;
pub use guest::MOVED_LIVE;

use super::{Kind, Place, Trouble};
use notes::Notes;
use qemu::Qemu;
use quorum_core::migration::{GUEST, Step, group_of_side};
use settings::Settings;
use virsh::Virsh;

/// One guest on this host.
struct Machine {
    place: Place,
    settings: Settings,
    qemu: Qemu,
    notes: Notes,
    virsh: Virsh,
}

/// A guest by its parameters, or one step of its migration.
///
/// # Errors
/// What is wrong with the parameters.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let settings = Settings::new(&place.parameters)?;
    let side = group_of_side(&place.group);
    let step = place.kind.split_once(':').filter(|_| side.is_some());
    let step = step.and_then(|(_, step)| Step::of(step));
    if step.is_none() && place.kind != GUEST {
        let kind = &place.kind;
        return Err(Trouble(format!(
            "there is no type {kind:?}; a guest has the type {GUEST}"
        )));
    }
    let name = settings.definition.name();
    let owner = format!("{}/{}", place.cluster, side.unwrap_or(&place.group));
    let machine = Machine {
        qemu: Qemu::new(name, owner),
        notes: Notes::new(name),
        virsh: Virsh::new(&place, name),
        place,
        settings,
    };
    Ok(match step {
        Some(step) => Box::new(steps::Worker::new(machine, step)),
        None => Box::new(guest::Guest::new(machine)),
    })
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
