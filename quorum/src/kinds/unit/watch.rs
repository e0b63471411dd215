//! Checks a service's health through systemd and its processes.

use super::adopt::{parts_of, take};
use super::part::{Part, number_of};
use super::systemd::{Doing, Why};
use super::{Outcome, Service, Trouble, log, scope};
use nix::unistd::Pid;
use std::collections::BTreeSet;
use std::path::Path;

impl Service {
    fn part_is_active(&mut self, place: usize) -> Outcome {
        let name = self.parts[place].name.clone();
        if self.parts[place].is_scope() {
            return Ok(());
        }
        if self.parts[place].is_socket() {
            let asked = self.ask(|systemd| systemd.active(&systemd.load(&name)?));
            return match asked {
                Ok(active) if self.parts[place].is_needed && active != "active" => Err(Trouble(
                    format!("{name} is {active}, so nobody listens for {}", self.name),
                )),
                Ok(_) | Err(Why::Away(_)) => Ok(()),
                Err(why @ Why::Refused(_)) => Err(why.into()),
            };
        }
        let asked = self.ask(|systemd| systemd.doing(&systemd.load(&name)?));
        let part = &mut self.parts[place];
        let doing = match asked {
            Ok(doing) => doing,
            // A later check learns more, once systemd is back.
            Err(Why::Away(_)) if !part.had_process || part.has_processes() => return Ok(()),
            Err(Why::Away(_)) => return Err(Trouble(format!("{name} has no process any more"))),
            Err(why @ Why::Refused(_)) => return Err(why.into()),
        };
        let Doing { active, result, .. } = &doing;
        if !doing.is_up() {
            if place > 0 && !part.is_needed {
                return Ok(());
            }
            return Err(self.with_log(&name, &format!("{name} is {active} ({result})")));
        }
        part.had_process = doing.main_process.is_some();
        let lives = match doing.main_process {
            Some(pid) => Path::new("/proc").join(pid.to_string()).exists(),
            // Some services have no main process, and oneshots none at all.
            None => doing.is_oneshot || doing.sub != "exited" || part.has_processes(),
        };
        if lives {
            Ok(())
        } else {
            Err(self.with_log(&name, &format!("{name} has no process any more")))
        }
    }

    pub(super) fn is_active(&mut self) -> Outcome {
        (0..self.parts.len()).try_for_each(|place| self.part_is_active(place))
    }

    /// Returns `what` as an error, with the service's last log lines.
    pub(super) fn with_log(&mut self, name: &str, what: &str) -> Trouble {
        let began = self.ask(|systemd| systemd.began_at_s(&systemd.load(name)?));
        let lines = began.map(|began| log::last_lines(name, began));
        match lines {
            Ok(lines) if !lines.is_empty() => Trouble(format!("{what}; its last lines:\n{lines}")),
            Ok(_) | Err(_) => Trouble(format!("{what}: `journalctl -u {name}` may tell more")),
        }
    }

    /// Adopts units that have become part of the service since it started.
    pub(super) fn look_for_parts(&mut self) -> Outcome {
        let (name, group) = (self.name.clone(), self.group.clone());
        // If systemd does not reply, a later check retries.
        let Ok(parts) = self.ask(|systemd| parts_of(systemd, &name)) else {
            return Ok(());
        };
        if parts != self.drop_in().parts() {
            match self.ask(|systemd| take(systemd, &name, &group, &mut |_| {})) {
                Ok(()) | Err(Why::Away(_)) => {}
                Err(why @ Why::Refused(_)) => return Err(why.into()),
            }
            self.know_parts();
        }
        Ok(())
    }

    /// Finds the scopes that hold processes of the service. `by_mark` also finds processes whose
    /// parents have exited.
    pub(super) fn look_for_scopes(&mut self, by_mark: bool) {
        let services = self.parts.iter().filter(|part| !part.is_socket());
        let own: BTreeSet<Pid> = services.flat_map(Part::processes).collect();
        let mut found = scope::below(&own);
        if by_mark {
            found.extend(scope::marked(&self.name));
        }
        found.extend(
            self.parts
                .iter()
                .filter(|part| part.is_scope())
                .map(|part| part.name.clone()),
        );
        let numbered = found
            .into_iter()
            .filter_map(|scope| number_of(&scope).map(|number| (scope, number)));
        // If recording fails, the next check finds the scopes again.
        let _not_noted = self.drop_in().note_scopes(&numbered.collect::<Vec<_>>());
        self.know_parts();
    }
}
