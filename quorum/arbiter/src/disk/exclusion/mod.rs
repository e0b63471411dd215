//! Proves that a reserved disk refuses other nexuses. GOOD from RESERVE does not show that.
//!
//! | reservation | probe | sent by |
//! |---|---|---|
//! | SCSI-2 | [`ReadProbe`] | a member, a joiner, or a [second nexus](open_second_nexus) |
//! | persistent | [`probe_writes`] | a member |
//!
//! Invariants:
//! * a probe changes nothing if it is admitted, so it is never RESERVE or a reset;
//! * one refusal is a proof, but one admission is not, because the disk is open after a reset.

mod reads;
mod reserving;
#[cfg(test)]
mod tests;
mod writes;

pub use reads::ReadProbe;
pub use reserving::{PendingProof, prove_on_unused_disk, prove_while_reserving};
pub use writes::probe_writes;
pub(crate) use writes::{WriteProtected, probe_path};

use scsi::disk::{AccessMethod, Disk, Identity};

/// Number of consecutive admitted probes that show that a disk excludes nobody.
const ADMISSIONS_MAX: u32 = 3;

/// The suffix that turns this host's initiator name into that of its second nexus.
pub const SECOND_NAME_SUFFIX: &str = ":check";

/// The next step for a disk that excludes nobody.
pub const WITNESS_ADVICE: &str = "use a disk that enforces reservations, or a cluster with a witness, which needs no shared \
     disk: qctl witness --help";

/// What probes have shown about a reserved disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Exclusion {
    /// The disk refused a nexus that does not hold it.
    Proven,
    /// The disk repeatedly admitted such a nexus, or its model is known to.
    Disproven,
    /// The probes were inconclusive, for this reason.
    Unproven(String),
}

/// Recognises QEMU's `scsi-hd` and Linux's `scsi_debug`, which reply GOOD and do nothing.
#[must_use]
pub fn is_known_to_ignore_reserve(identity: &Identity) -> bool {
    let model = identity.vendor.as_deref().zip(identity.model.as_deref());
    matches!(
        model,
        Some(("QEMU", "QEMU HARDDISK") | ("Linux", "scsi_debug"))
    )
}

/// Opens `disk` as another initiator, because some targets treat all sessions of one initiator as
/// one nexus. `open` gets a disk's name and an initiator name.
///
/// # Errors
/// Returns why this host has no second nexus.
pub fn open_second_nexus(
    disk: &Disk,
    initiator: Option<&str>,
    open: impl FnOnce(&str, Option<String>) -> Result<Disk, String>,
) -> Result<Disk, String> {
    let second = match disk.paths[0].way {
        AccessMethod::Iscsi => open(
            &disk.name,
            initiator.map(|own| format!("{own}{SECOND_NAME_SUFFIX}")),
        ),
        AccessMethod::Emulated => {
            let own = scsi::emulated::Name::parse(&disk.name).map_err(|why| why.to_string())?;
            open(
                &format!(
                    "emu:{}?nexus={}{SECOND_NAME_SUFFIX}",
                    own.file.display(),
                    own.nexus
                ),
                None,
            )
        }
        AccessMethod::SgIo | AccessMethod::IocPr | AccessMethod::Nvme => {
            return Err("this host cannot reach a device node as another initiator".to_owned());
        }
    };
    let second = second.map_err(|why| format!("a second initiator cannot log in: {why}"))?;
    if !scsi::disk::is_same_unit(&disk.identity, &second.identity) {
        return Err("a second initiator does not find the same world-wide name".to_owned());
    }
    Ok(second)
}
