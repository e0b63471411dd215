//! One unit of systemd among those that a service is: its processes are watched, frozen and killed without asking anybody.
//!
//! Most services are one unit. Others only start what does the work: `postgresql.service` runs `/bin/true`, and the servers are
//! `postgresql@15-main.service` and its like, which say `PartOf=postgresql.service`. So they are what has to stand still. A socket that
//! starts a service is part of it, and so is a scope into which it has put processes.

use super::super::{Outcome, Trouble};
use super::drop_in::DropIn;
use super::name;
use super::still::{Still, Tree};
use crate::host::now;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

/// A group stands still within milliseconds. One that does not by then is told of.
const SILENCE_MAX: Duration = Duration::from_millis(250);
/// A process that is forked while others are looked at can be missed once, not twice.
const SILENT_LOOKS: u32 = 2;
/// So long processes that were killed or signalled may take to end.
const END_MAX: Duration = Duration::from_secs(5);
const LOOK_AGAIN: Duration = Duration::from_millis(1);
const LOOK_AGAIN_AFTER_STOP: Duration = Duration::from_millis(10);

pub(super) struct Part {
    pub(super) name: String,
    pub(super) drop_in: DropIn,
    /// It was started with the service, and has to be up.
    pub(super) is_needed: bool,
    /// Did it have a main process when systemd was last asked?
    pub(super) had_process: bool,
    still: Option<Still>,
}

impl Part {
    pub(super) fn new(name: String, drop_in: DropIn) -> Self {
        Self {
            name,
            drop_in,
            is_needed: false,
            had_process: false,
            still: None,
        }
    }

    pub(super) fn is_service(&self) -> bool {
        self.name.ends_with(".service")
    }

    pub(super) fn is_socket(&self) -> bool {
        name::is_socket(&self.name)
    }

    pub(super) fn is_scope(&self) -> bool {
        name::is_scope(&self.name)
    }

    /// Its control group, if it has one.
    pub(super) fn tree(&self) -> Option<Tree> {
        let unit = Some(&self.name).filter(|_| !self.is_socket());
        name::cgroup(unit?).map(Tree::new)
    }

    /// Is it a service that has no control group yet?
    pub(super) fn may_begin(&self) -> bool {
        self.is_service() && self.tree().is_none()
    }

    /// Has nobody told it to stand still?
    pub(super) fn is_free(&self) -> bool {
        self.still.is_none() && self.tree().is_some()
    }

    pub(super) fn processes(&self) -> BTreeSet<Pid> {
        let tree = self.tree();
        tree.map(|tree| tree.family().members()).unwrap_or_default()
    }

    pub(super) fn has_processes(&self) -> bool {
        !self.processes().is_empty()
    }

    /// Moves its processes to where they can stand still.
    pub(super) fn gather(&self) -> Outcome {
        // One that divides its group itself has put them where it wants them, and in a scope process 1 starts nothing.
        let tree = self.tree().filter(|_| self.drop_in.divides_group());
        let gathered = tree.map_or(Ok(()), |tree| tree.gather());
        gathered.map_err(|error| {
            Trouble(format!(
                "the processes of {} cannot be moved to a control group of their own: {error}",
                self.name
            ))
        })
    }

    /// Makes a control group for a service that is up without a process, so that systemd can be kept from running its commands.
    pub(super) fn settle(&self, slice: &str) -> Outcome {
        let home = name::home(slice, &self.name).filter(|_| self.tree().is_none());
        home.map_or(Ok(()), std::fs::create_dir_all)
            .map_err(|error| Trouble(format!("{} gets no control group: {error}", self.name)))
    }

    /// Takes away the control group of a service that has ended, unless systemd has.
    pub(super) fn leave_nothing(&self) {
        if let Some(tree) = self.tree() {
            let _not_empty = tree.remove();
        }
    }

    /// Nothing of an earlier life is in the way of the next one.
    pub(super) fn make_room(&mut self) -> Outcome {
        self.still = None;
        self.end_what_is_frozen()?;
        if let Some(tree) = self.tree() {
            tree.open();
        }
        Ok(())
    }

    /// Kills what stands still: a job would wait for it.
    pub(super) fn end_what_is_frozen(&self) -> Outcome {
        match self.tree() {
            Some(tree) if tree.is_frozen() => self.kill(),
            Some(_) | None => Ok(()),
        }
    }

    /// None of its code runs, and systemd starts none.
    pub(super) fn shut(&self) {
        if let Some(tree) = self.tree() {
            let _gone = tree.close();
            tree.freeze();
        }
    }

    /// Kills every process of it, frozen or not.
    pub(super) fn kill(&self) -> Outcome {
        let until = now() + END_MAX;
        while let Some(tree) = self.tree() {
            if tree.kill() {
                break;
            }
            if now() >= until {
                return Err(Trouble(format!(
                    "{} was killed, and processes of it are left that wait for a device: {}",
                    self.name,
                    named(&tree)
                )));
            }
            sleep(LOOK_AGAIN);
        }
        Ok(())
    }

    /// Units may leave processes behind when they are told to stop the main one alone.
    /// An init script's stop often only sends a signal, so they get a moment to act on it.
    pub(super) fn has_ended(&self) -> Outcome {
        let until = now() + END_MAX;
        while self.has_processes() && now() < until {
            sleep(LOOK_AGAIN_AFTER_STOP);
        }
        match self.tree().filter(|_| self.has_processes()) {
            None => Ok(()),
            Some(tree) => Err(Trouble(format!(
                "{} has stopped and left processes behind: {}",
                self.name,
                named(&tree)
            ))),
        }
    }

    /// Tells it to stand still, and sees to it that it does so from now on.
    fn hold(&mut self) -> Outcome {
        let Some(tree) = self.tree().filter(|_| self.still.is_none()) else {
            return Ok(());
        };
        let signal = self.drop_in.ends_by().unwrap_or(Signal::SIGTERM as i32);
        let held = Still::hold(tree.clone(), signal);
        tree.freeze();
        let held =
            held.map_err(|error| Trouble(format!("{} cannot be kept still: {error}", self.name)))?;
        self.still = Some(held);
        Ok(())
    }

    pub(super) fn restore(&mut self) {
        self.still = None;
        if let Some(tree) = self.tree() {
            tree.open();
            tree.thaw();
        }
    }
}

/// What tells a scope apart from later ones of the same name. None when it is gone.
pub(super) fn number_of(scope: &str) -> Option<u64> {
    Tree::new(name::cgroup(scope)?).number()
}

/// All of them stand still when it returns.
pub(super) fn silence(parts: &mut [Part]) -> Outcome {
    // Each of them, whatever becomes of the others, and none waits for another.
    let mut held = Ok(());
    for part in parts.iter_mut() {
        held = held.and(part.hold());
    }
    let trees: Vec<(&str, Tree)> = parts
        .iter()
        .filter_map(|part| Some((part.name.as_str(), part.tree()?)))
        .collect();
    let until = now() + SILENCE_MAX;
    let mut silent_looks = 0;
    while silent_looks < SILENT_LOOKS {
        let stands = trees.iter().map(|(_, tree)| tree.freeze());
        let stands: Vec<bool> = stands.collect();
        let moving = stands.iter().position(|stands| !stands);
        silent_looks = if moving.is_none() {
            silent_looks + 1
        } else {
            0
        };
        if let Some((name, tree)) = moving.and_then(|place| trees.get(place))
            && now() >= until
        {
            return Err(Trouble(format!(
                "{name} does not stand still: {}",
                named(tree)
            )));
        }
        sleep(LOOK_AGAIN);
    }
    held
}

fn named(tree: &Tree) -> String {
    let name = |pid: &Pid| {
        let comm = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        format!("{pid} ({})", comm.trim())
    };
    let names: Vec<String> = tree.family().members().iter().take(4).map(name).collect();
    names.join(", ")
}
