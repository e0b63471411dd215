//! Puts a systemd service under the cluster's control, and releases it again.

use super::super::handed_on::{self, Delegation, Search};
use super::super::{Outcome, Trouble};
use super::boot;
use super::drop_in::DropIn;
use super::freeze::UnitCgroup;
use super::name;
use super::systemd::{Systemd, SystemdError};
use std::fs::read_to_string;
use std::io;
use std::path::Path;
use std::time::Duration;

/// The directory of the system bus. Without it, systemd can never be reached.
const SYSTEM_BUS_DIR: &str = "/run/dbus";
/// How long a read-only query waits for a systemd that is restarting.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// A sanity limit on the number of units that make up a service.
const PARTS_MAX: usize = 64;

/// Returns whether this node has the service. While systemd is unreachable, the service is assumed
/// to exist. If it is missing, starting it will fail later.
///
/// # Errors
/// Fails if the service exists but cannot be started, or systemd can never be reached.
pub fn exists(unit: &str) -> Result<bool, Trouble> {
    let name = name::full_service_name(unit)?;
    let known = Systemd::connect_with_timeout(QUERY_TIMEOUT)
        .and_then(|systemd| unit_exists(&systemd, &name));
    match known {
        Err(SystemdError::Unreachable(_)) if Path::new(SYSTEM_BUS_DIR).exists() => Ok(true),
        known => Ok(known?),
    }
}

/// Returns whether the service starts at boot. Returns `false` if the service does not exist.
///
/// # Errors
/// Fails if that cannot be determined.
pub fn is_enabled(unit: &str) -> Result<bool, Trouble> {
    let (systemd, name) = (Systemd::connect()?, name::full_service_name(unit)?);
    Ok(unit_exists(&systemd, &name)? && boot::is_enabled(&systemd, &name)?)
}

/// Detects whether the service delegates its work to something that the cluster could not stop in
/// time.
pub fn detect_delegation(unit: &str) -> Option<Delegation> {
    let name = name::full_service_name(unit).ok()?;
    let known = handed_on::detect_in_unit(&name);
    known.or_else(|| {
        let systemd = Systemd::connect_with_timeout(QUERY_TIMEOUT).ok()?;
        let parts = parts_of(&systemd, &name, None).unwrap_or_default();
        [&name]
            .into_iter()
            .chain(&parts)
            .find_map(|unit| detect_in_commands(&systemd, unit))
    })
}

/// Searches the commands that start a unit. `Requires=docker.service` alone proves nothing, because
/// proxies and exporters only read Docker's socket.
fn detect_in_commands(systemd: &Systemd, unit: &str) -> Option<Delegation> {
    let files = systemd.files(&systemd.load(unit).ok()?).ok()?;
    let texts = Vec::from_iter(files.iter().filter_map(|file| read_to_string(file).ok()));
    let (_, instance) = unit
        .trim_end_matches(".service")
        .split_once('@')
        .unwrap_or_default();
    let text = texts.join("\n").replace("%i", instance);
    let values = |setting: &str| name::parse_setting(&text, setting);
    let directory = values("WorkingDirectory")
        .pop()
        .map(|words| words.join(" "));
    let mut search = Search::on_this_node(directory.as_deref()).of_service(unit);
    for variable in values("Environment").concat() {
        search.assign(&variable);
    }
    let found = values("ExecStart")
        .iter()
        .find_map(|argv| search.command(argv));
    let others = [values("ExecStartPre"), values("ExecStartPost")].concat();
    found.or_else(|| others.iter().find_map(|argv| search.preparation(argv)))
}

pub(super) fn unit_exists(systemd: &Systemd, name: &str) -> Result<bool, SystemdError> {
    let unit = systemd.load(name)?;
    match systemd.load_state(&unit)?.as_str() {
        "loaded" => {}
        "not-found" => return Ok(false),
        "masked" => {
            return Err(SystemdError::Refused(format!(
                "{name} is masked on this node: run `systemctl unmask {name}`"
            )));
        }
        other => {
            return Err(SystemdError::Refused(format!(
                "cannot use {name} ({other}); see `systemctl status {name}` for details"
            )));
        }
    }
    // Reject aliases, because the cgroup is named after the unit's primary name.
    let own = systemd.primary_name(&unit)?;
    if own == name {
        return Ok(true);
    }
    Err(SystemdError::Refused(format!(
        "{name} is an alias: use {own} instead"
    )))
}

/// Makes a service a resource of a group on this node. From then on only the cluster starts the
/// service, and it no longer starts at boot. A running service keeps running. `report` receives a
/// message for the operator about each change. Idempotent.
///
/// # Errors
/// Fails if the service does not exist, or another unit still starts it at boot.
pub fn adopt(unit: &str, group: &str, report: &mut dyn FnMut(&str)) -> Outcome {
    let name = name::full_service_name(unit)?;
    Ok(try_adopt(&Systemd::connect()?, &name, None, group, report)?)
}

/// Like `adopt`, for callers that retry when systemd does not reply. `timer` is the timer that
/// starts the service, if the resource is one.
pub(super) fn try_adopt(
    systemd: &Systemd,
    name: &str,
    timer: Option<&str>,
    group: &str,
    report: &mut dyn FnMut(&str),
) -> Result<(), SystemdError> {
    if let Some(timer) = timer {
        super::timer::verify(systemd, timer, name)?;
    } else if !unit_exists(systemd, name)? {
        return Err(SystemdError::Refused(format!(
            "{name} does not exist on this node"
        )));
    }
    let parts = parts_of(systemd, name, timer)?;
    let mut is_new = false;
    for service in [name].into_iter().chain(parts.iter().map(String::as_str)) {
        let mut drop_in = DropIn::of_part(service, name, group).for_job(timer.is_some());
        // Load the unit before removing the symlink through which systemd knows it.
        let loaded = systemd.load(service)?;
        if !drop_in.has_original_settings() && !name::is_trigger(service) {
            if systemd.is_outdated(&loaded)? {
                // The loaded unit may still include a deleted drop-in.
                systemd.reload()?;
            }
            drop_in.set_original_settings(systemd.original_settings(&loaded)?);
        }
        // A unit that is part of another service keeps the symlink that the parent service uses to
        // start it.
        let is_standalone =
            service == name || Some(service) == timer || boot::is_wanted(systemd, &loaded)?;
        if is_standalone && boot::disable(systemd, service)? {
            is_new = true;
            report(&format!(
                "{service} no longer starts at boot; the cluster now starts it"
            ));
        }
        if is_standalone && let Some(advice) = boot::disable_namesake_script(service) {
            report(&advice);
        }
        let put = drop_in.write_if_changed();
        is_new |= put.map_err(|error| SystemdError::Refused(drop_in_error(service, &error).0))?;
        is_new |= systemd.is_outdated(&loaded)?;
    }
    let whole = DropIn::new(name, group);
    let gone = whole
        .parts()
        .into_iter()
        .filter(|part| !parts.contains(part));
    for part in gone {
        let drop_in = DropIn::of_part(&part, name, group);
        if !drop_in.is_standalone() {
            is_new |= drop_in.remove().unwrap_or(false);
        }
    }
    let noted = whole.note_parts(&parts);
    noted.map_err(|error| SystemdError::Refused(drop_in_error(name, &error).0))?;
    // Reload systemd only if needed. A reload rereads every unit on the machine, which is too slow
    // to do on each start.
    if is_new {
        systemd.reload()?;
    }
    for service in [name].into_iter().chain(parts.iter().map(String::as_str)) {
        boot::check_not_started_at_boot(systemd, service)?;
    }
    Ok(())
}

/// Returns the services that are transitively part of `service`, and the sockets or the timer that
/// start them. systemd stops these services together with `service`.
pub(super) fn parts_of(
    systemd: &Systemd,
    service: &str,
    timer: Option<&str>,
) -> Result<Vec<String>, SystemdError> {
    let mut all = vec![service.to_owned()];
    let mut sockets = Vec::new();
    let mut next = 0;
    while let Some(unit) = all.get(next).cloned() {
        next += 1;
        let loaded = systemd.load(&unit)?;
        sockets.extend(socket_of(systemd, &unit)?);
        for part in systemd.parts(&loaded)? {
            let is_new = part.ends_with(".service") && !all.contains(&part);
            if is_new
                && all.len() <= PARTS_MAX
                && systemd.load_state(&systemd.load(&part)?)? == "loaded"
                && !DropIn::new(&part, "").is_standalone()
            {
                all.push(part);
            }
        }
    }
    let mut parts = all.split_off(1);
    parts.extend(timer.map_or(sockets, |timer| vec![timer.to_owned()]));
    Ok(parts)
}

/// Returns the service's socket unit if the service needs it. Only a purely socket-activated
/// service does, because it cannot listen on its own.
fn socket_of(systemd: &Systemd, service: &str) -> Result<Option<String>, SystemdError> {
    let socket = name::socket_of(service);
    let is_there = systemd.load_state(&systemd.load(&socket)?)? == "loaded";
    let is_needed = is_there
        && (systemd.is_static(service)?
            || systemd.wants(&systemd.load(service)?)?.contains(&socket));
    Ok(is_needed.then_some(socket))
}

/// Releases the unit from the cluster's control. A running service keeps running. It does not start
/// at boot until it is enabled again.
///
/// # Errors
/// Fails if the change cannot be applied to systemd.
pub fn release(unit: &str) -> Outcome {
    let name = name::full_service_name(unit)?;
    let parts = DropIn::new(&name, "").parts();
    let mut has_changed = false;
    for service in [name].into_iter().chain(parts) {
        let changed = DropIn::new(&service, "").remove();
        has_changed |= changed.map_err(|error| drop_in_error(&service, &error))?;
        if let Some(unit) = name::cgroup(&service) {
            UnitCgroup::new(unit).allow_commands();
        }
    }
    if has_changed {
        let systemd = Systemd::connect()?;
        // A node leaves its cluster at every shutdown, which a reload would only delay.
        if !systemd.is_shutting_down()? {
            systemd.reload()?;
        }
    }
    Ok(())
}

pub(super) fn drop_in_error(name: &str, error: &io::Error) -> Trouble {
    Trouble(format!(
        "cannot update the drop-in for {name} in /run: {error}"
    ))
}
