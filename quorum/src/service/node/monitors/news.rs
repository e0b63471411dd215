//! Translates a monitor's status reports on a unit into updates for the node.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a monitor of a later version has more states"
)]

use super::units::text_of;
use super::{Asked, HANGS, Heard, Supervisor, Tracked};
use crate::host::now;
use crate::kinds::CANNOT_RUN_HERE;
use crate::monitor::{State as Kept, Status};
use quorum_core::ids::Position;
use quorum_core::resource::News;
use std::path::Path;

/// The status of a command that was killed.
const KILLED: u8 = 128 + 9;

impl Supervisor {
    pub(super) fn changed(&mut self, status: &Status) {
        let Some(tracked) = self.units.get_mut(&status.group) else {
            return;
        };
        if tracked.pending.is_some() {
            if !status.state.is_there() {
                // The unit's previous incarnation is gone, so the pending start can proceed.
                let monitor = tracked.monitor.clone();
                self.begin_pending(&monitor);
            }
            return;
        }
        // Ignore reports about the unit's previous incarnation.
        if status.assignment.as_deref() != Some(&text_of(&tracked.unit)) {
            return;
        }
        if status.said != tracked.said {
            tracked.said.clone_from(&status.said);
            if let Some((within, until)) = &mut tracked.starting {
                *until = now() + *within;
            }
            let text = status.said.clone().unwrap_or_default();
            (self.tell)(Heard::News(News::Says(tracked.unit.clone(), text)));
        }
        let (group, assignment) = (tracked.unit.group.clone(), tracked.unit.assignment);
        let is_silent = status.is_silent != Some(false);
        let is_killed = match status.state {
            // The node may order the unit's termination as soon as it is frozen.
            Kept::Killing | Kept::Ended { status: KILLED } if tracked.asked == Asked::End => {
                std::mem::take(&mut tracked.is_forced)
            }
            // The unit was killed so quickly that the `Killing` state was never seen.
            Kept::Ended { status: KILLED } => tracked.asked == Asked::Stop && !tracked.left,
            _ => false,
        };
        if is_killed {
            let news = News::Silent(tracked.unit.clone(), HANGS.into());
            (self.tell)(Heard::ForPeople(news));
        }
        let program = tracked.program.clone();
        let why = || why(status, &program);
        match status.state {
            Kept::Running if tracked.frozen => {
                (tracked.frozen, tracked.thaws_until) = (false, None);
                // The unit may have reported readiness just before it was frozen.
                let is_ready = tracked.asked == Asked::Run && status.is_ready != Some(false);
                if is_ready && tracked.starting.take().is_some() {
                    (self.tell)(Heard::News(News::Online(tracked.unit.clone())));
                }
                self.thawed(group, assignment);
            }
            Kept::Running if tracked.asked == Asked::Run && status.is_ready != Some(false) => {
                tracked.starting = None;
                (self.tell)(Heard::News(News::Online(tracked.unit.clone())));
            }
            // The unit is about to be killed, while the rest of its group keeps running.
            Kept::Frozen if tracked.asked != Asked::Run || tracked.why.is_some() => {
                tracked.is_forced |= tracked.asked == Asked::Stop;
            }
            Kept::Frozen => {
                tracked.frozen = true;
                (self.tell)(Heard::News(News::Frozen(group, assignment)));
            }
            Kept::Killing if tracked.asked == Asked::Stop && is_silent => {
                (tracked.left, tracked.is_forced) = (true, false);
                let news = News::Silent(tracked.unit.clone(), HANGS.into());
                (self.tell)(Heard::News(news));
            }
            Kept::Clearing { .. } => self.fails(&status.group, &why(), is_unfit(status)),
            Kept::LeftOver => {
                self.fails(&status.group, &why(), false);
                self.is_left(&status.group, &why(), is_silent);
            }
            Kept::Ended { .. } | Kept::NotStarted { .. } => {
                if let Some(tracked) = self.units.remove(&status.group) {
                    let why = tracked.why.clone().unwrap_or_else(why);
                    self.ended(&tracked, &why, is_unfit(status));
                    self.leave_idle();
                }
            }
            _ => {}
        }
    }

    /// Handles a unit that no longer runs but has not been cleaned up yet.
    pub(super) fn fails(&mut self, name: &str, why: &str, is_unfit: bool) {
        let Some(tracked) = self.units.get_mut(name) else {
            return;
        };
        let stood_still = std::mem::take(&mut tracked.frozen);
        tracked.starting = None;
        let unit = tracked.unit.clone();
        if tracked.asked == Asked::Run {
            tracked.asked = Asked::Fail;
            let why = tracked.why.clone().unwrap_or_else(|| why.to_owned());
            let unit = unit.clone();
            (self.tell)(Heard::News(if is_unfit {
                News::Unfit(unit, why)
            } else {
                News::Failing(unit, why)
            }));
        }
        if stood_still {
            self.thawed(unit.group, unit.assignment);
        }
    }

    /// Reports leftovers of a unit that cannot be cleaned up.
    fn is_left(&mut self, name: &str, what: &str, is_silent: bool) {
        let Some(tracked) = self.units.get_mut(name) else {
            return;
        };
        let (unit, what) = (tracked.unit.clone(), what.to_owned());
        tracked.left |= is_silent;
        let news = if is_silent {
            News::Silent(unit, what)
        } else {
            // While clients can still reach the unit here, it must not start elsewhere.
            News::Says(unit, what)
        };
        (self.tell)(Heard::News(news));
    }

    /// Handles a unit that is no longer frozen, because it runs again or is dead. Reports the group
    /// as thawed once none of its units is frozen.
    fn thawed(&self, group: String, assignment: Position) {
        let names = self.names_of(&group, assignment);
        let mut units = names.iter().filter_map(|name| self.units.get(name));
        if !units.any(|tracked| tracked.frozen) {
            (self.tell)(Heard::News(News::Thawed(group, assignment)));
        }
    }

    /// Handles a unit that is completely gone.
    pub(super) fn ended(&self, tracked: &Tracked, why: &str, is_unfit: bool) {
        let unit = tracked.unit.clone();
        let (group, assignment) = (unit.group.clone(), unit.assignment);
        let is_last = self.names_of(&group, assignment).is_empty();
        let stood_still = tracked.frozen && tracked.asked != Asked::End;
        if tracked.asked == Asked::Run && is_unfit {
            let news = News::Unfit(unit.clone(), why.to_owned());
            (self.tell)(Heard::News(news));
            return (self.tell)(Heard::News(News::Cleared(unit)));
        }
        let news = match tracked.asked {
            Asked::Run => News::Failed(unit, why.to_owned()),
            Asked::Fail => News::Cleared(unit),
            Asked::Stop => News::Offline(unit),
            Asked::End if is_last => News::Ended(group.clone(), assignment),
            Asked::End => return,
        };
        (self.tell)(Heard::News(news));
        if stood_still {
            self.thawed(group.clone(), assignment);
        }
        if tracked.left && is_last {
            // The group may already have acknowledged its release, and needs only this event to
            // start here again.
            (self.tell)(Heard::News(News::Ended(group, assignment)));
        }
    }
}

/// Returns whether the unit reports that it cannot run on this node, or its program is missing.
fn is_unfit(status: &Status) -> bool {
    match status.state {
        Kept::Ended { status } | Kept::Clearing { status } => status == CANNOT_RUN_HERE,
        Kept::NotStarted { errno } => errno == libc::ENOENT,
        _ => false,
    }
}

/// Returns a human-readable reason why a unit no longer runs.
fn why(status: &Status, program: &str) -> String {
    if let Some(why) = &status.why {
        return why.clone();
    }
    match status.state {
        Kept::Ended { status } | Kept::Clearing { status } if status > 128 => {
            format!("it was ended by signal {}", status - 128)
        }
        Kept::Ended { status } | Kept::Clearing { status } => {
            format!("it ended with status {status}")
        }
        Kept::NotStarted { errno } => {
            let why = std::io::Error::from_raw_os_error(errno);
            // For a script that exists, ENOENT refers to the interpreter in its first line.
            let why = if errno == libc::ENOENT && Path::new(program).is_file() {
                "its first line names no program, or ends as on Windows".to_owned()
            } else {
                why.to_string()
            };
            format!("{program} cannot be started: {why}")
        }
        // During a clean stop, the unit's last message has named what blocked it.
        _ => {
            let said = status.said.clone();
            said.unwrap_or_else(|| "something of it is left".into())
        }
    }
}
