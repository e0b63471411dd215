//! Checks a service's health through systemd and its processes.

use super::adopt::{parts_of, try_adopt};
use super::part::{Part, scope_inode};
use super::systemd::{ServiceState, SystemdError};
use super::{Outcome, Service, Trouble, log, scope};
use nix::unistd::Pid;
use std::collections::BTreeSet;
use std::path::Path;

/// Returns whether a service that systemd considers active has the processes that it needs.
fn is_alive(part: &Part, state: &ServiceState) -> bool {
    match state.main_process {
        Some(pid) => Path::new("/proc").join(pid.to_string()).exists(),
        // Some services have no main process, and oneshot services have no processes at all.
        None => state.is_oneshot || state.sub != "exited" || part.has_processes(),
    }
}

impl Service {
    /// Returns whether an earlier run is frozen, or is dead although systemd considers it active.
    pub(super) fn has_remains(&mut self, report: &mut dyn FnMut(&str)) -> Result<bool, Trouble> {
        if self.parts.iter().any(Part::is_frozen) {
            return Ok(true);
        }
        for index in 0..self.parts.len() {
            let name = self.parts[index].name.clone();
            if self.parts[index].is_service() {
                let state = self.call_with_retry(report, |systemd, _| {
                    systemd.service_state(&systemd.load(&name)?)
                })?;
                if state.is_up() && !is_alive(&self.parts[index], &state) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn check_part(&mut self, index: usize) -> Outcome {
        let name = self.parts[index].name.clone();
        if self.parts[index].is_scope() {
            return Ok(());
        }
        if self.parts[index].is_socket() {
            let reply = self.call(|systemd| systemd.active_state(&systemd.load(&name)?));
            return match reply {
                Ok(active) if self.parts[index].is_needed && active != "active" => {
                    Err(Trouble(format!(
                        "{name} is {active}, so connections to {} are not accepted",
                        self.name
                    )))
                }
                Ok(_) | Err(SystemdError::Unreachable(_)) => Ok(()),
                Err(why @ SystemdError::Refused(_)) => Err(why.into()),
            };
        }
        let reply = self.call(|systemd| systemd.service_state(&systemd.load(&name)?));
        let part = &mut self.parts[index];
        let state = match reply {
            Ok(state) => state,
            // systemd is unreachable. A later check will get the unit's state once systemd responds
            // again.
            Err(SystemdError::Unreachable(_)) if !part.had_process || part.has_processes() => {
                return Ok(());
            }
            Err(SystemdError::Unreachable(_)) => {
                return Err(Trouble(format!("{name} has no processes left")));
            }
            Err(why @ SystemdError::Refused(_)) => return Err(why.into()),
        };
        let ServiceState { active, result, .. } = &state;
        if !state.is_up() {
            if index > 0 && !part.is_needed {
                return Ok(());
            }
            return Err(self.error_with_log(&name, &format!("{name} is {active} ({result})")));
        }
        part.had_process = state.main_process.is_some();
        if is_alive(part, &state) {
            Ok(())
        } else {
            Err(self.error_with_log(&name, &format!("{name} has no processes left")))
        }
    }

    pub(super) fn check_active(&mut self) -> Outcome {
        (0..self.parts.len()).try_for_each(|index| self.check_part(index))
    }

    /// Returns `what` as an error, with the service's last log lines.
    pub(super) fn error_with_log(&mut self, name: &str, what: &str) -> Trouble {
        let began = self.call(|systemd| systemd.began_at_s(&systemd.load(name)?));
        let lines = began.map(|began| log::last_lines(name, began));
        match lines {
            Ok(lines) if !lines.is_empty() => Trouble(format!("{what}; last log lines:\n{lines}")),
            Ok(_) | Err(_) => Trouble(format!("{what}; see `journalctl -u {name}` for details")),
        }
    }

    /// Adopts units that have become part of the service since it started.
    pub(super) fn discover_parts(&mut self) -> Outcome {
        let (name, group) = (self.name.clone(), self.group.clone());
        let timer = self.timer.clone();
        // If systemd does not reply, a later check retries.
        let Ok(parts) = self.call(|systemd| parts_of(systemd, &name, timer.as_deref())) else {
            return Ok(());
        };
        if parts != self.drop_in().parts() {
            match self
                .call(|systemd| try_adopt(systemd, &name, timer.as_deref(), &group, &mut |_| {}))
            {
                Ok(()) | Err(SystemdError::Unreachable(_)) => {}
                Err(why @ SystemdError::Refused(_)) => return Err(why.into()),
            }
            self.reload_parts();
        }
        Ok(())
    }

    /// Finds the scopes that hold processes of the service. If `by_mark` is set, also searches for
    /// the service's marker in process environments. That finds processes whose parents have
    /// exited.
    pub(super) fn discover_scopes(&mut self, by_mark: bool) {
        let services = self.parts.iter().filter(|part| !part.is_socket());
        let own: BTreeSet<Pid> = services.flat_map(Part::processes).collect();
        let mut found = scope::of_descendants(&own);
        if by_mark {
            found.extend(scope::with_service_mark(&self.name));
        }
        found.extend(
            self.parts
                .iter()
                .filter(|part| part.is_scope())
                .map(|part| part.name.clone()),
        );
        let numbered = found
            .into_iter()
            .filter_map(|scope| scope_inode(&scope).map(|number| (scope, number)));
        // If recording fails, the next check finds the scopes again.
        let _not_noted = self.drop_in().note_scopes(&numbered.collect::<Vec<_>>());
        self.reload_parts();
    }
}
