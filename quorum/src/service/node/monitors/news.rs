//! What the monitors tell of a unit, as the node hears it.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a monitor of a later version has more states"
)]

use super::units::text_of;
use super::{Asked, Desk, HANGS, Heard, Kind};
use crate::host::now;
use crate::kinds::CANNOT_RUN_HERE;
use crate::monitor::{State as Kept, Status};
use quorum_core::ids::Position;
use quorum_core::resource::News;
use std::path::Path;

/// The status of a command that was killed.
const KILLED: u8 = 128 + 9;

impl Desk {
    pub(super) fn changed(&mut self, status: &Status) {
        let Some(kind) = self.units.get_mut(&status.group) else {
            return;
        };
        if kind.pending.is_some() {
            if !status.state.is_there() {
                // Its last life has made room.
                let monitor = kind.monitor.clone();
                self.begin_pending(&monitor);
            }
            return;
        }
        // News of the unit's last life.
        if status.assignment.as_deref() != Some(&text_of(&kind.unit)) {
            return;
        }
        if status.said != kind.said {
            kind.said.clone_from(&status.said);
            if let Some((within, until)) = &mut kind.starting {
                *until = now() + *within;
            }
            let text = status.said.clone().unwrap_or_default();
            (self.tell)(Heard::News(News::Says(kind.unit.clone(), text)));
        }
        let (group, assignment) = (kind.unit.group.clone(), kind.unit.assignment);
        let is_silent = status.is_silent != Some(false);
        let is_killed = match status.state {
            // The node may have it ended as soon as it stands still.
            Kept::Killing | Kept::Ended { status: KILLED } if kind.asked == Asked::End => {
                std::mem::take(&mut kind.is_forced)
            }
            // So quickly that nobody has seen it being killed.
            Kept::Ended { status: KILLED } => kind.asked == Asked::Stop && !kind.left,
            _ => false,
        };
        if is_killed {
            let news = News::Silent(kind.unit.clone(), HANGS.into());
            (self.tell)(Heard::ForPeople(news));
        }
        let program = kind.program.clone();
        let why = || why(status, &program);
        match status.state {
            Kept::Running if kind.frozen => {
                (kind.frozen, kind.thaws_until) = (false, None);
                // It may have said so just before it stood still.
                let is_ready = kind.asked == Asked::Run && status.is_ready != Some(false);
                if is_ready && kind.starting.take().is_some() {
                    (self.tell)(Heard::News(News::Online(kind.unit.clone())));
                }
                self.thawed(group, assignment);
            }
            Kept::Running if kind.asked == Asked::Run && status.is_ready != Some(false) => {
                kind.starting = None;
                (self.tell)(Heard::News(News::Online(kind.unit.clone())));
            }
            // It is about to be killed, and the others of its group go on.
            Kept::Frozen if kind.asked != Asked::Run || kind.why.is_some() => {
                kind.is_forced |= kind.asked == Asked::Stop;
            }
            Kept::Frozen => {
                kind.frozen = true;
                (self.tell)(Heard::News(News::Frozen(group, assignment)));
            }
            Kept::Killing if kind.asked == Asked::Stop && is_silent => {
                (kind.left, kind.is_forced) = (true, false);
                let news = News::Silent(kind.unit.clone(), HANGS.into());
                (self.tell)(Heard::News(news));
            }
            Kept::Clearing { .. } => self.fails(&status.group, &why(), is_unfit(status)),
            Kept::LeftOver => {
                self.fails(&status.group, &why(), false);
                self.is_left(&status.group, &why(), is_silent);
            }
            Kept::Ended { .. } | Kept::NotStarted { .. } => {
                if let Some(kind) = self.units.remove(&status.group) {
                    let why = kind.why.clone().unwrap_or_else(why);
                    self.ended(&kind, &why, is_unfit(status));
                    self.leave_idle();
                }
            }
            _ => {}
        }
    }

    /// The unit does not run any more, and something of it is still there.
    pub(super) fn fails(&mut self, name: &str, why: &str, is_unfit: bool) {
        let Some(kind) = self.units.get_mut(name) else {
            return;
        };
        let stood_still = std::mem::take(&mut kind.frozen);
        kind.starting = None;
        let unit = kind.unit.clone();
        if kind.asked == Asked::Run {
            kind.asked = Asked::Fail;
            let why = kind.why.clone().unwrap_or_else(|| why.to_owned());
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

    /// What is there of the unit does not go away.
    fn is_left(&mut self, name: &str, what: &str, is_silent: bool) {
        let Some(kind) = self.units.get_mut(name) else {
            return;
        };
        let (unit, what) = (kind.unit.clone(), what.to_owned());
        kind.left |= is_silent;
        let news = if is_silent {
            News::Silent(unit, what)
        } else {
            // While clients reach it here, it must not start elsewhere.
            News::Says(unit, what)
        };
        (self.tell)(Heard::News(news));
    }

    /// One of the group's units stands still no more: it runs again, or is dead. The group does not when none does.
    fn thawed(&self, group: String, assignment: Position) {
        let names = self.names_of(&group, assignment);
        let mut units = names.iter().filter_map(|name| self.units.get(name));
        if !units.any(|kind| kind.frozen) {
            (self.tell)(Heard::News(News::Thawed(group, assignment)));
        }
    }

    /// Nothing of the unit is left.
    pub(super) fn ended(&self, kind: &Kind, why: &str, is_unfit: bool) {
        let unit = kind.unit.clone();
        let (group, assignment) = (unit.group.clone(), unit.assignment);
        let is_last = self.names_of(&group, assignment).is_empty();
        let stood_still = kind.frozen && kind.asked != Asked::End;
        if kind.asked == Asked::Run && is_unfit {
            let news = News::Unfit(unit.clone(), why.to_owned());
            (self.tell)(Heard::News(news));
            return (self.tell)(Heard::News(News::Cleared(unit)));
        }
        let news = match kind.asked {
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
        if kind.left && is_last {
            // The group may have answered its release already, and waits only for this to start here again.
            (self.tell)(Heard::News(News::Ended(group, assignment)));
        }
    }
}

/// Does it say that it cannot run on this node, or is its program not even here?
fn is_unfit(status: &Status) -> bool {
    match status.state {
        Kept::Ended { status } | Kept::Clearing { status } => status == CANNOT_RUN_HERE,
        Kept::NotStarted { errno } => errno == libc::ENOENT,
        _ => false,
    }
}

/// Why a unit does not run any more, for people.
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
            // Of a script the kernel means the program in its first line.
            let why = if errno == libc::ENOENT && Path::new(program).is_file() {
                "its first line names no program, or ends as on Windows".to_owned()
            } else {
                why.to_string()
            };
            format!("{program} cannot be started: {why}")
        }
        // While it was stopped in good order it has named who was in the way.
        _ => {
            let said = status.said.clone();
            said.unwrap_or_else(|| "something of it is left".into())
        }
    }
}
