//! Finds and disables units that start at boot, outside the cluster's control.

use super::name;
use super::systemd::{LoadedUnit, Systemd, SystemdError};
use quorum_host::process::children::{self, TOOL_TIMEOUT};
use std::fs::read_dir;
use std::path::Path;
use std::process::Command;

/// The helper that `systemctl` calls for SysV scripts in /etc/init.d.
const SYSV_INSTALL_HELPER: &str = "/lib/systemd/systemd-sysv-install";
/// The directories with symlinks to the SysV scripts that start at boot.
const SYSV_LINKS: [&str; 5] = [
    "/etc/rcS.d",
    "/etc/rc2.d",
    "/etc/rc3.d",
    "/etc/rc4.d",
    "/etc/rc5.d",
];
const SYSV_SCRIPTS: &str = "/etc/init.d/";

pub(super) fn is_enabled(systemd: &Systemd, unit: &str) -> Result<bool, SystemdError> {
    if let Some(script) = script_of(systemd, unit)? {
        return Ok(has_sysv_boot_link(&script));
    }
    systemd.is_enabled(unit)
}

/// Returns whether a target wants this unit directly.
pub(super) fn is_wanted(systemd: &Systemd, unit: &LoadedUnit) -> Result<bool, SystemdError> {
    let wanted_by = systemd.wanted_by(unit)?;
    Ok(wanted_by.iter().any(|wanting| wanting.ends_with(".target")))
}

/// Disables the unit, and returns whether it was enabled.
pub(super) fn disable(systemd: &Systemd, unit: &str) -> Result<bool, SystemdError> {
    let Some(script) = script_of(systemd, unit)? else {
        return systemd.disable(unit);
    };
    if !has_sysv_boot_link(&script) {
        return Ok(false);
    }
    if disable_script(&script) {
        return Ok(true);
    }
    Err(SystemdError::Refused(format!(
        "{SYSV_SCRIPTS}{script} starts at boot, outside the cluster's control: run \
         `update-rc.d {script} disable` first"
    )))
}

/// Disables the SysV script that a package ships next to its unit, as `systemctl disable` does.
/// systemd ignores that script, but while it is enabled, an upgrade of the package tries to start
/// the unit, and fails where the group is not. Returns advice if the script stays enabled.
pub(super) fn disable_namesake_script(unit: &str) -> Option<String> {
    let script = unit.strip_suffix(".service")?;
    let is_enabled = Path::new(SYSV_SCRIPTS).join(script).exists() && has_sysv_boot_link(script);
    (is_enabled && !disable_script(script)).then(|| {
        format!("an upgrade of {unit} may fail on this node: run `systemctl disable {unit}`")
    })
}

/// Disables a SysV script, and returns whether that has succeeded.
fn disable_script(script: &str) -> bool {
    let mut command = Command::new(SYSV_INSTALL_HELPER);
    children::run(command.args(["disable", script]), TOOL_TIMEOUT).is_ok()
}

/// Returns the script in /etc/init.d from which the unit was generated.
fn script_of(systemd: &Systemd, unit: &str) -> Result<Option<String>, SystemdError> {
    let source = systemd.source(&systemd.load(unit)?)?;
    Ok(source.strip_prefix(SYSV_SCRIPTS).map(str::to_owned))
}

fn has_sysv_boot_link(script: &str) -> bool {
    let links = SYSV_LINKS.iter().flat_map(read_dir).flatten().flatten();
    let mut names = links.filter_map(|link| link.file_name().into_string().ok());
    names.any(|name| name.starts_with('S') && name.get(3..) == Some(script))
}

/// Checks that nothing starts the service at boot.
pub(super) fn check_not_started_at_boot(
    systemd: &Systemd,
    service: &str,
) -> Result<(), SystemdError> {
    let Some(starter) = find_starting_unit(systemd, service)? else {
        return Ok(());
    };
    let beside = format!("{starter} starts {service} at boot, outside the cluster's control");
    Err(SystemdError::Refused(if starter.ends_with(".target") {
        format!("{beside}, although the service is disabled: remove its link in {starter}.wants")
    } else if name::is_socket(&starter) {
        // Without `Sockets=` the service would run with no listening socket.
        let directory = Path::new("/etc/systemd/system").join(format!("{service}.d"));
        format!(
            "{beside}: run `systemctl disable {starter}` first, and add [Service] and \
             Sockets={starter} to {}/socket.conf on each node",
            directory.display()
        )
    } else {
        format!("{beside}: run `systemctl disable {starter}` first")
    }))
}

/// Returns the unit that pulls in `name` at boot, if any: a target, or a unit that a target wants.
fn find_starting_unit(systemd: &Systemd, name: &str) -> Result<Option<String>, SystemdError> {
    /// A sanity limit on the number of units searched.
    const VISITED_MAX: usize = 64;
    let mut visited = vec![name.to_owned()];
    let mut next = 0;
    while let Some(unit) = visited.get(next).cloned() {
        next += 1;
        for wanting in systemd.wanted_by(&systemd.load(&unit)?)? {
            if wanting.ends_with(".target") {
                return Ok(Some(if unit == name { wanting } else { unit }));
            }
            if !visited.contains(&wanting) && visited.len() < VISITED_MAX {
                visited.push(wanting);
            }
        }
    }
    Ok(None)
}
