//! The parameters of a guest, checked without a look at the host.

use super::definition::{Definition, Medium, Storage};
use crate::kinds::Trouble;
use quorum_core::migration::{ADDRESS, ASSIGNMENT, CONTINUES, TARGET};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const URI: &str = "qemu+ssh://{address}/system?no_tty=1";
const MIGRATE_S: u64 = 1800;
const PARAMETERS: [&str; 9] = [
    "name",
    "memory",
    "fence",
    "within",
    "shared",
    "live",
    "uri",
    "migrate_s",
    "agent",
];
/// Names that a kernel gives in the order in which it finds disks.
const PASSING_NAMES: [&str; 5] = ["/dev/sd", "/dev/vd", "/dev/xvd", "/dev/nvme", "/dev/dm-"];

/// The parameters, checked.
pub(super) struct Settings {
    pub(super) definition: Definition,
    /// The disks that are reserved for the assignment.
    pub(super) reserved: Vec<String>,
    /// The directories that file systems of the group bring.
    within: Vec<PathBuf>,
    /// The operator confirms that all nodes see the same files, whatever their file system is.
    pub(super) is_shared: bool,
    pub(super) asks_agent: bool,
    /// libvirt on the target, with `{address}` and `{node}` still to be replaced.
    pub(super) uri: String,
    pub(super) migration_max: Duration,
}

fn wrong<T>(why: String) -> Result<T, Trouble> {
    Err(Trouble(why))
}

impl Settings {
    pub(super) fn new(parameters: &BTreeMap<String, String>) -> Result<Self, Trouble> {
        let is_known = |name: &str| {
            let of_cluster = [ADDRESS, ASSIGNMENT, CONTINUES, TARGET];
            PARAMETERS.contains(&name) || of_cluster.contains(&name) || Definition::is_part(name)
        };
        if let Some(other) = parameters.keys().find(|name| !is_known(name)) {
            let known = PARAMETERS.join(", ");
            return wrong(format!(
                "a guest has no parameter {other:?}; there are definition, {known}"
            ));
        }
        let given = |name: &str| parameters.get(name).map(String::as_str);
        let flag = |name: &str, default| match given(name) {
            None => Ok(default),
            Some(word @ ("yes" | "no")) => Ok(word == "yes"),
            Some(other) => wrong(format!("{name} is {other:?}, and can be yes or no")),
        };
        let list = |name| {
            let all = given(name).unwrap_or_default().split(',').map(str::trim);
            all.filter(|one| !one.is_empty())
        };
        let definition = Definition::of(parameters)?;
        if flag("live", true)? && definition.has_host_device {
            return wrong("a guest with a <hostdev> cannot move while it runs: add live=no".into());
        }
        let uri = given("uri").unwrap_or(URI);
        if !uri.starts_with("qemu") || !uri.contains("{address}") && !uri.contains("{node}") {
            return wrong(format!(
                "uri is {uri:?}, and has to lead to libvirt on {{address}} or {{node}}, as {URI} does"
            ));
        }
        let seconds = given("migrate_s").map_or(Some(MIGRATE_S), |text| text.parse().ok());
        let Some(seconds) = seconds.filter(|seconds| (1..=86_400).contains(seconds)) else {
            return wrong("migrate_s is a number of seconds from 1 to 86400".into());
        };
        let mut settings = Self {
            definition,
            reserved: list("fence")
                .filter(|disk| *disk != "none")
                .map(str::to_owned)
                .collect(),
            within: list("within").map(PathBuf::from).collect(),
            is_shared: flag("shared", false)?,
            asks_agent: flag("agent", false)?,
            uri: uri.to_owned(),
            migration_max: Duration::from_secs(seconds),
        };
        settings.fence(
            list("fence").next().is_none(),
            list("fence").any(|disk| disk == "none"),
        )?;
        Ok(settings)
    }

    /// What the guest uses, except for what its group brings.
    pub(super) fn storage(&self) -> impl Iterator<Item = &Storage> {
        let is_brought = |one: &Storage| {
            self.within
                .iter()
                .any(|at| Path::new(&one.name).starts_with(at))
        };
        let all = self.definition.storage.iter();
        all.filter(move |one| !is_brought(one))
    }

    /// Everything that the guest writes is reserved, or the operator has accepted that it is not.
    fn fence(&mut self, reserves_own: bool, is_waived: bool) -> Result<(), Trouble> {
        let mut own = Vec::new();
        for one in self.storage().filter(|one| one.is_exclusive) {
            let name = &one.name;
            match one.medium {
                Medium::Block
                    if PASSING_NAMES
                        .iter()
                        .any(|passing| name.starts_with(passing)) =>
                {
                    return wrong(format!(
                        "{name} is another disk on the next node, or after the next boot: use its name in /dev/disk/by-id"
                    ));
                }
                Medium::Block => own.push(name.clone()),
                Medium::File | Medium::State(_) | Medium::Other if is_waived => {}
                Medium::File | Medium::State(_) | Medium::Other => {
                    return wrong(format!(
                        "{name} cannot be reserved, so a host that wakes from a stall could write to it for a moment \
                         while the guest runs elsewhere. To accept that: --fence none"
                    ));
                }
            }
        }
        if reserves_own {
            self.reserved = own;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
