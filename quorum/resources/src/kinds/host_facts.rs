//! The host-local properties of a resource type: its stop order, its restore order, and how to
//! check its prerequisites. Each type's declaration has its values.

use super::table::declaration_of;
use super::{Place, look_up_type, ocf};
use std::path::{Path, PathBuf};

/// How a host handles one resource type. There are no defaults, so each type must state every fact.
#[derive(Clone, Copy, Debug)]
pub struct HostFacts {
    pub(crate) restore_stage: RestoreStage,
    pub(crate) shutdown_stage: ShutdownStage,
    /// What a node must have to run the resource.
    pub prerequisite: Prerequisite,
    /// The directories to watch. A change in them may add or remove the resource's prerequisite.
    pub(super) watches: &'static [PrerequisiteDirs],
    /// Whether the resource's prerequisite may be missing until its dependencies are online.
    pub may_use_group_files: bool,
    /// Whether the resource may provide files or devices to dependent resources.
    pub may_provide_files: bool,
    /// Whether parameter names in a configuration file are validated against the table of resource
    /// types. If not, the type validates them itself.
    pub is_checked_by_table: bool,
}

/// The order in which the resources of a frozen group are restored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RestoreStage {
    /// Disks are restored first, because another node may have taken them while the group was
    /// frozen.
    Disks,
    /// Resources that clients connect to are restored after the disks.
    Clients,
    /// Restored last: resources that start running their own code as soon as they are restored.
    Code,
}

/// The order in which resources stop when no node service is coordinating the shutdown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ShutdownStage {
    Programs,
    Addresses,
    Disks,
    Volumes,
}

/// What a node must have to run a resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Prerequisite {
    /// A network interface. The check needs only the kernel.
    Network,
    /// The disk that the parameter `disk` names. The check needs only the kernel.
    Disk,
    /// Anything else, such as installed software. The check may be slow.
    Other,
}

/// Directories in which a resource finds its prerequisites.
#[derive(Clone, Copy, Debug)]
pub(super) enum PrerequisiteDirs {
    Fixed(&'static [&'static str]),
    /// The parent directory of the absolute path at the start of this parameter's value.
    ParentOf(&'static str),
    /// The directory of the OCF agent's provider.
    Provider,
}

impl PrerequisiteDirs {
    /// Where systemd searches for units that administrators and packages install.
    pub(super) const UNITS: Self = Self::Fixed(&[
        "/etc/systemd/system",
        "/usr/local/lib/systemd/system",
        "/usr/lib/systemd/system",
        "/lib/systemd/system",
    ]);

    /// Where libvirt keeps its active networks and pools, its secrets, and its autostart links.
    pub(super) const LIBVIRT: Self = Self::Fixed(&[
        "/run/libvirt/network",
        "/run/libvirt/storage",
        "/etc/libvirt/secrets",
        "/etc/libvirt/qemu/autostart",
    ]);

    /// Where agents and third-party types search for the programs that they need.
    pub(super) const PROGRAMS: Self =
        Self::Fixed(&["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"]);

    fn dirs(self, place: &Place) -> Option<Vec<PathBuf>> {
        match self {
            Self::Fixed(dirs) => Some(dirs.iter().map(PathBuf::from).collect()),
            Self::ParentOf(parameter) => {
                let path = place.parameters.get(parameter)?.split(' ').next()?;
                let dir = Path::new(path).parent()?;
                dir.is_absolute().then(|| vec![dir.to_owned()])
            }
            Self::Provider => {
                let provider = place.kind.split(':').nth(1)?;
                Some(vec![Path::new(ocf::ROOT).join("resource.d").join(provider)])
            }
        }
    }
}

/// The facts assumed for a type that this version does not know.
const UNKNOWN_TYPE_FACTS: HostFacts = HostFacts {
    restore_stage: RestoreStage::Clients,
    shutdown_stage: ShutdownStage::Programs,
    prerequisite: Prerequisite::Other,
    watches: &[],
    may_use_group_files: false,
    may_provide_files: true,
    is_checked_by_table: false,
};

impl HostFacts {
    /// Looks up a type by the rules of [`quorum_core::kinds::TypeFacts::of`].
    #[must_use]
    pub fn of(kind: &str) -> Self {
        declaration_of(kind).map_or(UNKNOWN_TYPE_FACTS, |about| about.host)
    }
}

/// Returns the directories in which a resource finds its prerequisites.
#[must_use]
pub fn prerequisite_dirs(place: &Place) -> Vec<PathBuf> {
    let facts = look_up_type(&place.kind).map_or(UNKNOWN_TYPE_FACTS, |about| about.host);
    let dirs = facts.watches.iter().filter_map(|watch| watch.dirs(place));
    dirs.flatten().collect()
}
