//! The parameters of a guest, validated without inspecting the host.

use super::definition::Definition;
use super::storage::Storage;
use crate::kinds::{Trouble, spelling};
use quorum_core::guest::{ADOPT, BOOT_FROM, HOST_FENCED, NETWORK, ORIGIN, STRICT};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const DEFAULT_MIGRATION_URI: &str = "qemu+ssh://{address}/system?no_tty=1";
const DEFAULT_MIGRATE_TIMEOUT_S: u64 = 1800;
const PARAMETERS: [&str; 16] = [
    "name",
    "memory",
    "fence",
    "within",
    "shared",
    "live",
    "uri",
    "migrate_s",
    NETWORK,
    "bandwidth",
    "tls",
    "agent",
    "on_shutdown",
    BOOT_FROM,
    ORIGIN,
    ADOPT,
];

/// The validated parameters.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) definition: Definition,
    /// The disks that the operator has named to be reserved.
    pub(super) fence_disks: Vec<String>,
    /// The operator accepts storage that cannot be reserved.
    pub(super) is_waived: bool,
    /// The group's fencing method stops a hung host, so images and network disks need no waiver.
    pub(super) is_host_fenced: bool,
    /// False for a guest that keeps the rules of version 0.1.2.
    pub(super) is_strict: bool,
    /// The directories and devices that other resources of the group provide.
    within: Vec<PathBuf>,
    /// The operator confirms that all nodes see the same files, whatever their file system is.
    pub(super) is_shared: bool,
    pub(super) is_live: bool,
    pub(super) checks_agent: bool,
    /// A guest that shuts itself down stays off.
    pub(super) stays_off: bool,
    /// The images that the operator has chosen for the next boot.
    pub(super) boot_from: Vec<String>,
    /// The URI template for libvirt on the target, with the placeholders `{address}` and `{node}`.
    pub(super) uri: String,
    pub(super) migration_max: Duration,
    /// The migration bandwidth limit in MiB/s.
    pub(super) bandwidth: Option<u64>,
    pub(super) encryption: Encryption,
}

fn invalid<T>(why: String) -> Result<T, Trouble> {
    Err(Trouble(why))
}

/// How the memory of a migrating guest is protected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Encryption {
    Tunnel,
    Tls,
    None,
}

impl Settings {
    pub(super) fn new(parameters: &BTreeMap<String, String>) -> Result<Self, Trouble> {
        let is_known = |name: &str| {
            PARAMETERS.contains(&name) || name.starts_with("qctl-") || Definition::is_part(name)
        };
        if let Some(other) = parameters.keys().find(|name| !is_known(name)) {
            let known = [&["definition"][..], &PARAMETERS[..]].concat();
            let advice = spelling::advice(super::TYPE, other, &known);
            return invalid(format!("unknown guest parameter {other:?}; {advice}"));
        }
        let given = |name: &str| parameters.get(name).map(String::as_str);
        let choice = |name: &str, [on, off]: [&str; 2], default| match given(name) {
            None => Ok(default),
            Some(word) if word == on || word == off => Ok(word == on),
            Some(other) => invalid(format!("{name} must be {on} or {off}, not {other:?}")),
        };
        let flag = |name, default| choice(name, ["yes", "no"], default);
        let number = |name: &str, unit: &str, most: u64| {
            let number = given(name).map(|text| {
                let number = text
                    .parse()
                    .ok()
                    .filter(|number| (1..=most).contains(number));
                number.ok_or_else(|| {
                    Trouble(format!(
                        "{name} must be a number of {unit} from 1 to {most}"
                    ))
                })
            });
            number.transpose()
        };
        let list = |name| {
            let all = given(name).unwrap_or_default().split(',').map(str::trim);
            all.filter(|one| !one.is_empty())
        };
        let definition = Definition::of(parameters)?;
        let uri = given("uri").unwrap_or(DEFAULT_MIGRATION_URI);
        if !uri.starts_with("qemu") || !uri.contains("{address}") && !uri.contains("{node}") {
            return invalid(format!(
                "invalid uri {uri:?}; expected a libvirt URI that contains {{address}} or \
                 {{node}}, such as {DEFAULT_MIGRATION_URI}"
            ));
        }
        if let Some(path) = list(BOOT_FROM).find(|path| !path.starts_with('/')) {
            return invalid(format!(
                "{BOOT_FROM} needs the absolute path of an image, not {path:?}"
            ));
        }
        let seconds = number("migrate_s", "seconds", 86_400)?;
        Ok(Self {
            definition,
            fence_disks: list("fence")
                .filter(|disk| *disk != "none")
                .map(str::to_owned)
                .collect(),
            is_waived: list("fence").any(|disk| disk == "none"),
            is_host_fenced: parameters.contains_key(HOST_FENCED),
            is_strict: parameters.contains_key(STRICT),
            within: list("within").map(PathBuf::from).collect(),
            is_shared: flag("shared", false)?,
            is_live: flag("live", true)?,
            checks_agent: flag("agent", false)?,
            stays_off: choice("on_shutdown", ["stop", "restart"], false)?,
            boot_from: list(BOOT_FROM).map(str::to_owned).collect(),
            uri: uri.to_owned(),
            migration_max: Duration::from_secs(seconds.unwrap_or(DEFAULT_MIGRATE_TIMEOUT_S)),
            bandwidth: number("bandwidth", "MiB/s", 1 << 20)?,
            encryption: match given("tls") {
                None if uri.starts_with("qemu+ssh:") => Encryption::Tunnel,
                // Plain TCP for libvirt declares the network trusted.
                _ if flag("tls", !uri.starts_with("qemu+tcp:"))? => Encryption::Tls,
                _ => Encryption::None,
            },
        })
    }

    /// Returns whether another resource of the group provides and fences this path.
    pub(super) fn is_provided_by_group(&self, name: &str) -> bool {
        self.within.iter().any(|at| Path::new(name).starts_with(at))
    }

    /// Returns the guest's storage, except what its group provides.
    pub(super) fn storage(&self) -> impl Iterator<Item = &Storage> {
        let all = self.definition.storage.iter();
        all.filter(|one| !self.is_provided_by_group(&one.name))
    }
}

#[cfg(test)]
mod tests;
