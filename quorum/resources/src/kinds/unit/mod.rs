//! `unit`: a systemd service that the cluster starts and stops.
//!
//! | file | purpose |
//! |---|---|
//! | `name` | unit names and their cgroups |
//! | `adopt`, `boot` | taking control of a service, and releasing it |
//! | `stray` | a service that runs without its group |
//! | `part` | one of the units that make up a service |
//! | `scope` | processes that a service has moved into scopes |
//! | `drop_in` | systemd's settings while the service is a resource |
//! | `systemd` | the D-Bus client |
//! | `freeze` | freezing a service and keeping it frozen |
//! | `reload` | `group reload` |
//! | `timer` | the type `timer`: a service that a timer starts |
//! | `watch`, `log` | health checks, and the service's journal |
//!
//! A service's processes stay within its own cgroup, so systemd's view of them remains correct.
//!
//! Invariants:
//! * no code of a frozen service runs before `restore`, whatever job systemd runs on it;
//! * a cgroup in which systemd starts commands is never frozen, because PID 1, and thus the whole
//!   machine, would block;
//! * `silence` and `restore` do not contact systemd, and `clear` proceeds without a reply, so a
//!   hung systemd cannot block them;
//! * if systemd does not reply, the service's processes determine its health;
//! * systemd neither restarts the service nor kills it by watchdog, and starts it only on the
//!   group's node.

mod adopt;
mod boot;
mod declaration;
mod drop_in;
mod freeze;
mod log;
mod name;
mod part;
mod rehearsal;
mod reload;
mod scope;
pub(super) mod stamp;
pub(super) mod stray;
mod systemd;
mod timer;
mod watch;

pub(super) use name::runs_as;
pub(crate) use name::service_processes;

pub use adopt::detect_delegation;
pub use adopt::{adopt, exists, is_enabled, release};
pub(super) use declaration::{DECLARATION, TIMER_DECLARATION};
pub use name::full_service_name;
pub use reload::reload;
pub use stray::stop_stray_service;
pub use timer::TimerUnits;

use super::handed_on::Delegation;
use super::note::{Note, Stage};
use super::{Kind, Outcome, Place, Trouble};
use crate::launch::account::Account;
use adopt::{drop_in_error, try_adopt};
use drop_in::DropIn;
use part::{Part, freeze_parts, scope_inode};
use quorum_arbiter::host::now;
use std::thread::sleep;
use std::time::Duration;
use systemd::{Systemd, SystemdError};

/// The name of this resource type.
pub const TYPE: &str = quorum_core::kinds::UNIT.name;

/// Maximum delay between systemd's check that a service may start and the creation of the service's
/// cgroup.
const CGROUP_CREATION_DELAY: Duration = Duration::from_millis(10);
/// Timeout of a call to systemd. A call that times out is retried. Until it succeeds, health checks
/// rely on the service's processes.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a forced stop waits for systemd, which may be hung.
const FORCED_STOP_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Interval between attempts to reach an unresponsive systemd.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Number of health checks after a start that run a full search for systemd scopes. The service may
/// still be creating scopes during that time.
const EARLY_CHECKS: u32 = 12;

struct Service {
    name: String,
    /// The timer that starts the service, if the resource is a timer.
    timer: Option<String>,
    /// Records what starting the resource has changed on this host.
    note: Note,
    group: String,
    /// The main service, followed by the units that are part of it.
    parts: Vec<Part>,
    systemd: Option<Systemd>,
    /// The number of checks since the start.
    checks: u32,
    handed_on: Option<Delegation>,
    /// Why one of the parts failed to start.
    part_failure: Option<Trouble>,
}

/// Creates a resource for the service in the parameter `unit`.
///
/// # Errors
/// Fails if the parameters are invalid.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    if let Some(other) = place.parameters.keys().find(|name| *name != "unit") {
        let advice = super::spelling::advice(TYPE, other, &["unit"]);
        return Err(Trouble(format!("unknown parameter {other:?}; {advice}")));
    }
    let Some(unit) = place.parameters.get("unit") else {
        return Err(Trouble(
            "a systemd service is required, such as unit=nginx.service".to_owned(),
        ));
    };
    let name = full_service_name(unit.trim())?;
    Ok(Box::new(Service::new(name, None, place)))
}

/// Returns the account under which a service runs, unless the service sets no user or group.
pub(crate) fn account_of(unit: &str) -> Result<Option<Account>, Trouble> {
    let name = full_service_name(unit.trim())?;
    let systemd = Systemd::connect_with_timeout(REPLY_TIMEOUT)?;
    let (user, group, extra_groups) = systemd.account(&systemd.load(&name)?)?;
    Account::of_service(&user, &group, &extra_groups)
}

impl Service {
    fn new(name: String, timer: Option<String>, place: Place) -> Self {
        Self {
            note: Note::per_resource("units", &name, &place),
            name,
            timer,
            group: place.group,
            parts: Vec::new(),
            systemd: None,
            checks: 0,
            handed_on: None,
            part_failure: None,
        }
    }

    /// Calls systemd. Reconnects after an error, because the bus or systemd may have restarted.
    fn call<T>(
        &mut self,
        request: impl FnOnce(&Systemd) -> Result<T, SystemdError>,
    ) -> Result<T, SystemdError> {
        let systemd = match self.systemd.take() {
            Some(systemd) => systemd,
            None => Systemd::connect_with_timeout(REPLY_TIMEOUT)?,
        };
        let reply = request(&systemd)?;
        self.systemd = Some(systemd);
        Ok(reply)
    }

    /// Retries a call until systemd replies, since it may only be restarting.
    fn call_with_retry<T>(
        &mut self,
        report: &mut dyn FnMut(&str),
        mut request: impl FnMut(&Systemd, &mut dyn FnMut(&str)) -> Result<T, SystemdError>,
    ) -> Result<T, Trouble> {
        let mut is_reported = false;
        loop {
            match self.call(|systemd| request(systemd, report)) {
                Err(SystemdError::Unreachable(why)) => {
                    // Report progress only once, because each progress report extends the timeout.
                    if !std::mem::replace(&mut is_reported, true) {
                        report(&why);
                    }
                    sleep(RETRY_INTERVAL);
                }
                reply => return Ok(reply?),
            }
        }
    }

    /// Runs a job to completion. The job does nothing if the unit is already in the target state.
    fn run_job(&mut self, method: &str, name: &str, report: &mut dyn FnMut(&str)) -> Outcome {
        let ended = self.call_with_retry(report, |systemd, report| {
            systemd.run_job(method, name, report)
        })?;
        if ended == "done" {
            return Ok(());
        }
        let asked = if method == "StartUnit" {
            "start"
        } else {
            "stop"
        };
        Err(self.error_with_log(name, &format!("{name} did not {asked} ({ended})")))
    }

    /// Returns the drop-in of the main service.
    fn drop_in(&self) -> DropIn {
        DropIn::new(&self.name, &self.group)
    }

    /// Reloads the recorded list of units that make up the service. A process that only freezes or
    /// cleans up the service learns about the units this way.
    fn reload_parts(&mut self) {
        let mut known = std::mem::take(&mut self.parts);
        let whole = self.drop_in();
        let scopes = whole.scopes().into_iter().filter(|(scope, number)| {
            // The scope's name may have been reused.
            scope_inode(scope) == Some(*number)
        });
        let scopes: Vec<String> = scopes.map(|(scope, _)| scope).collect();
        // A removed or changed resource must stop its own timer, whatever the record says by then.
        let others = whole
            .parts()
            .into_iter()
            .filter(|part| !name::is_timer(part));
        let others = others.chain(self.timer.clone()).chain(scopes);
        for name in [self.name.clone()].into_iter().chain(others) {
            let drop_in =
                DropIn::of_part(&name, &self.name, &self.group).for_job(self.timer.is_some());
            let place = known.iter().position(|part| part.name == name);
            let part = place.map(|place| known.swap_remove(place));
            let mut part = part.unwrap_or_else(|| Part::new(name, drop_in.clone()));
            part.drop_in = drop_in;
            self.parts.push(part);
        }
    }

    /// Adopts the service, removes the leftovers of its last run, and allows it to start.
    fn prepare_start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.note.begin()?;
        self.fits()?;
        let (name, group) = (self.name.clone(), self.group.clone());
        let timer = self.timer.clone();
        self.call_with_retry(report, |systemd, report| {
            try_adopt(systemd, &name, timer.as_deref(), &group, report)
        })?;
        self.reload_parts();
        self.note.put(Stage::Applied, "")?;
        // If systemd has missed a forced cleanup, it takes the unit for active and ignores a start.
        if self.has_remains(report)? {
            self.ensure_cgroups(report)?;
            self.parts.iter().for_each(Part::block_and_freeze);
            self.stop_parts(report)?;
        }
        for place in 0..self.parts.len() {
            self.parts[place].prepare_start()?;
            let name = self.parts[place].name.clone();
            if self.parts[place].is_service() {
                let signal = self.call_with_retry(report, |systemd, _| {
                    systemd.kill_signal(&systemd.load(&name)?)
                })?;
                let noted = self.parts[place].drop_in.record_kill_signal(signal);
                noted.map_err(|error| drop_in_error(&name, &error))?;
            }
        }
        let allowed = self.drop_in().allow_start();
        allowed.map_err(|error| drop_in_error(&self.name, &error))
    }

    /// Rewrites drop-ins that were changed or removed, and adopts new parts.
    fn refresh_drop_ins(&mut self) -> Outcome {
        let mut has_changed = false;
        for part in self.parts.iter().filter(|part| !part.is_scope()) {
            let put = part.drop_in.write_if_changed();
            has_changed |= put.map_err(|error| drop_in_error(&part.name, &error))?;
        }
        if has_changed {
            // Ignore errors: an unresponsive systemd reads the drop-in files later.
            let _next_time = self.call(Systemd::reload);
        }
        self.discover_parts()
    }

    /// Starts the sockets, the service, and the parts that the service wants. The parts are started
    /// explicitly, because systemd would skip them if the service is already active.
    fn start_parts(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let whole = self.name.clone();
        for place in 0..self.parts.len() {
            let socket = self.parts[place].name.clone();
            if !self.parts[place].is_socket() {
                continue;
            }
            let service = name::service_of(&socket);
            let (listens, is_up) = self.call_with_retry(report, |systemd, _| {
                let active = systemd.active_state(&systemd.load(&socket)?)?;
                let state = systemd.service_state(&systemd.load(&service)?)?;
                Ok((active == "active", state.is_up()))
            })?;
            if !listens && is_up {
                // Stop the service first, because systemd cannot pass the listening socket to a
                // running service.
                self.run_job("StopUnit", &service, report)?;
            }
            self.run_job("StartUnit", &socket, report)?;
            self.parts[place].is_needed = true;
        }
        report(&format!("systemd is starting {whole}"));
        self.run_job("StartUnit", &whole, report)?;
        let wanted =
            self.call_with_retry(report, |systemd, _| systemd.wants(&systemd.load(&whole)?))?;
        self.part_failure = None;
        for place in 1..self.parts.len() {
            let part = self.parts[place].name.clone();
            if self.parts[place].is_service() && wanted.contains(&part) {
                report(&format!("systemd is starting {part}"));
                match self.run_job("StartUnit", &part, report) {
                    // A unit of the service stays inactive if it has nothing to do on this node.
                    Ok(()) => {
                        let active = self.call_with_retry(report, |systemd, _| {
                            systemd.active_state(&systemd.load(&part)?)
                        })?;
                        self.parts[place].is_needed = active != "inactive";
                    }
                    Err(why) => self.part_failure = Some(why),
                }
            }
        }
        // Tolerate a failed unit if other units of the service are running. An example is one
        // broken database among several.
        let runs = |part: &Part| part.is_service() && part.is_needed;
        match &self.part_failure {
            Some(why) if !self.parts.iter().any(runs) => Err(why.clone()),
            Some(_) | None => Ok(()),
        }
    }

    /// Gives each service a cgroup, without which its commands cannot be blocked.
    fn ensure_cgroups(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        for place in 0..self.parts.len() {
            let name = self.parts[place].name.clone();
            if self.parts[place].is_service() {
                let slice = self
                    .call_with_retry(report, |systemd, _| systemd.slice(&systemd.load(&name)?))?;
                self.parts[place].ensure_cgroup(&slice)?;
            }
        }
        Ok(())
    }

    /// Forcibly stops all parts of the service on this node.
    fn clear_parts(&mut self) -> Outcome {
        self.drop_in().forbid_start();
        self.reload_parts();
        self.discover_scopes(true);
        self.parts.iter().for_each(Part::block_and_freeze);
        // Queue the stop jobs first. Otherwise a waiting service could start when we kill the
        // service that it waits for. Also, a service without processes would stay active forever.
        let systemd = Systemd::connect_with_timeout(FORCED_STOP_TIMEOUT).ok();
        let systemd = systemd.as_ref();
        for part in &self.parts {
            let _killed_anyway = systemd.map(|systemd| systemd.begin_stop(&part.name));
        }
        self.parts.iter().try_for_each(Part::kill)?;
        if let Some(systemd) = systemd {
            self.remove_cgroups(systemd);
        }
        Ok(())
    }

    /// Stops all parts of the service through systemd.
    fn stop_parts(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.drop_in().forbid_start();
        self.reload_parts();
        self.parts.iter().try_for_each(Part::kill_if_frozen)?;
        // Stop triggers first, since they would restart their services. systemd stops the other
        // parts together with the main service, so each remaining job just waits for one part to
        // stop.
        let (triggers, others): (Vec<&Part>, Vec<&Part>) = self
            .parts
            .iter()
            .partition(|part| name::is_trigger(&part.name));
        let names = triggers.into_iter().chain(others);
        let names: Vec<String> = names.map(|part| part.name.clone()).collect();
        for name in &names {
            // A scope disappears as soon as it is empty.
            let is_over = name::is_scope(name) && scope_inode(name).is_none();
            if !is_over {
                report(&format!("systemd is stopping {name}"));
                let stopped = self.run_job("StopUnit", name, report);
                if !name::is_scope(name) {
                    stopped?;
                }
            }
        }
        self.parts.iter().try_for_each(Part::wait_for_exit)?;
        for name in &names {
            // Being killed should not leave the unit marked as failed.
            let _had_not_failed = self.call(|systemd| systemd.reset_failed(name));
        }
        let is_left = |part: &Part| part.is_service() && part.unit_cgroup().is_some();
        if self.parts.iter().any(is_left)
            && let Ok(systemd) = Systemd::connect_with_timeout(FORCED_STOP_TIMEOUT)
        {
            self.remove_cgroups(&systemd);
        }
        Ok(())
    }

    /// Waits briefly until systemd has given up the cgroups of the services, and removes them.
    ///
    /// systemd keeps a cgroup whose processes outlast the stop, until it sees that it is empty. If
    /// we removed it earlier, systemd would not create it again, and the next start would fail.
    fn remove_cgroups(&self, systemd: &Systemd) {
        let services = || self.parts.iter().filter(|part| part.is_service());
        let is_given_up = |part: &Part| -> Result<bool, SystemdError> {
            let unit = systemd.load(&part.name)?;
            let is_down = systemd.service_state(&unit)?.is_down();
            Ok(is_down && (part.unit_cgroup().is_none() || !systemd.has_cgroup(&unit)?))
        };
        let until = now() + FORCED_STOP_TIMEOUT;
        while !services().all(|part| is_given_up(part).unwrap_or(false)) {
            if now() >= until {
                // The leftover cgroup blocks the unit's commands until the service starts again.
                return;
            }
            sleep(POLL_INTERVAL);
        }
        services().for_each(Part::remove_cgroup);
    }
}

impl Kind for Service {
    fn fits(&mut self) -> Outcome {
        if name::cgroup_root()?.is_none() {
            return Err(Trouble(format!(
                "this machine has no cgroup2, which is required to stop {} in time when the node's lease expires",
                self.name
            )));
        }
        if exists(&self.name)? {
            return Ok(());
        }
        Err(Trouble(format!(
            "{} does not exist on this node: install it here too, or restrict the group to other nodes",
            self.name
        )))
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        name::cgroup_root()?;
        self.prepare_start(report)?;
        self.start_parts(report)?;
        self.parts
            .iter()
            .try_for_each(Part::move_into_child_cgroup)?;
        (self.checks, self.handed_on) = (0, detect_delegation(&self.name));
        self.discover_scopes(true);
        report("");
        self.check_active()?;
        self.ensure_cgroups(report)
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        if thorough {
            self.refresh_drop_ins()?;
        }
        // Any processes that systemd has started in the meantime are still in the unit's top-level
        // cgroup.
        self.parts
            .iter()
            .try_for_each(Part::move_into_child_cgroup)?;
        self.checks = self.checks.saturating_add(1);
        self.discover_scopes(thorough || self.checks <= EARLY_CHECKS);
        self.check_active()
    }

    fn remark(&self) -> Option<String> {
        let failure = self.part_failure.as_ref().map(Trouble::to_string);
        failure.or_else(|| self.handed_on.as_ref().map(Delegation::to_string))
    }

    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        name::cgroup_root()?;
        self.stop_parts(report)?;
        self.note.remove();
        Ok(())
    }

    fn silence(&mut self) -> Outcome {
        if self.note.has_only_inspected() {
            // We did not start the service, which may be running for another purpose.
            return Ok(());
        }
        // Forbid new starts, and wait briefly for a start in progress to become visible.
        let may_have_begun = self.drop_in().is_allowed();
        self.drop_in().forbid_start();
        name::cgroup_root()?;
        self.reload_parts();
        if may_have_begun && self.parts.iter().any(Part::may_be_starting) {
            sleep(CGROUP_CREATION_DELAY);
        }
        let silenced = freeze_parts(&mut self.parts);
        // Find processes that have moved into systemd scopes since the last check. No more can move
        // now that the service is frozen.
        self.discover_scopes(false);
        if self.parts.iter().any(Part::needs_freezing) {
            return silenced.and(freeze_parts(&mut self.parts));
        }
        silenced
    }

    fn restore(&mut self) -> Outcome {
        name::cgroup_root()?;
        let allowed = self.drop_in().allow_start();
        allowed.map_err(|error| drop_in_error(&self.name, &error))?;
        self.reload_parts();
        self.parts.iter_mut().for_each(Part::restore);
        Ok(())
    }

    fn clear(&mut self) -> Outcome {
        if !self.note.has_only_inspected() {
            name::cgroup_root()?;
            self.clear_parts()?;
        }
        self.note.remove();
        Ok(())
    }
}
