//! Finds and stops a service that runs on a node without its group. Only the cluster may start a
//! service that it manages, so the unit's name proves whose it is.

use super::drop_in::DropIn;
use super::systemd::Systemd;
use super::{Outcome, REPLY_TIMEOUT, Trouble, name};
use quorum_core::strays::{ProbeAction, Sighting};

/// Carries out a prober's action for the service with this full name.
///
/// # Errors
/// Fails if systemd does not reply, or the service does not stop.
pub fn probe_service(service: &str, action: ProbeAction) -> Result<Sighting, Trouble> {
    if action == ProbeAction::Stop {
        stop_stray_service(service, &mut |_progress| {})?;
    }
    let systemd = Systemd::connect_with_timeout(REPLY_TIMEOUT)?;
    for unit in units_of(service) {
        if is_running(&systemd, &unit)? {
            return Ok(Sighting::Own);
        }
    }
    Ok(Sighting::Absent)
}

/// Stops a service that is running on this node although its group is not. This happens if the
/// service was already running when it became a resource, or if another unit started it.
///
/// # Errors
/// Fails if the service does not stop.
pub fn stop_stray_service(unit: &str, report: &mut dyn FnMut(&str)) -> Outcome {
    let service = name::full_service_name(unit)?;
    let systemd = Systemd::connect()?;
    for one in units_of(&service) {
        // A service that may start belongs to a worker: its group is arriving or leaving.
        if !is_running(&systemd, &one)? || DropIn::new(&service, "").is_allowed() {
            continue;
        }
        report(&format!(
            "stopping {one}, which is running on this node without its group"
        ));
        let ended = systemd.run_job("StopUnit", &one, report)?;
        if ended != "done" {
            return Err(Trouble(format!("{one} did not stop ({ended})")));
        }
    }
    Ok(())
}

/// Returns the units of a service. Sockets and timers come first, because they would restart it.
fn units_of(service: &str) -> Vec<String> {
    let mut units = vec![service.to_owned()];
    // A part may have become a resource of another group since it was recorded.
    let parts = DropIn::new(service, "").parts().into_iter();
    units.extend(parts.filter(|part| !DropIn::new(part, "").is_standalone()));
    units.sort_by_key(|unit| !name::is_trigger(unit));
    units
}

fn is_running(systemd: &Systemd, unit: &str) -> Result<bool, Trouble> {
    let state = systemd.active_state(&systemd.load(unit)?)?;
    Ok(matches!(
        state.as_str(),
        "active" | "activating" | "reloading" | "refreshing"
    ))
}
