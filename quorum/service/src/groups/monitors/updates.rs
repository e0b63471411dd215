//! Translates a monitor's status reports on a unit into updates for the node.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a newer monitor can report additional states"
)]

use super::units::tag_of;
use super::{LastOrder, MonitorEvent, STOP_TIMED_OUT, Supervisor, TrackedUnit};
use quorum_arbiter::host::now;
use quorum_core::ids::Position;
use quorum_core::resource::ResourceUpdate;
use quorum_core::resource::describe_exit;
use quorum_core::views::Content;
use quorum_resources::kinds::CANNOT_RUN_HERE;
use quorum_resources::monitor::{State as MonitorState, Status};
use std::path::Path;

/// The status of a command that was killed.
const KILLED_EXIT_STATUS: u8 = 128 + 9;

impl Supervisor {
    pub(super) fn on_status(&mut self, status: &Status) {
        let Some(tracked) = self.units.get_mut(&status.group) else {
            return;
        };
        if tracked.pending.is_some() {
            if !status.state.is_there() {
                // The resource's previous instance is gone, so the pending start can proceed.
                let monitor = tracked.monitor.clone();
                self.start_pending_units(&monitor);
            }
            return;
        }
        // Ignore reports about the resource's previous instance.
        if status.assignment.as_deref() != Some(&tag_of(&tracked.unit)) {
            return;
        }
        if status.said != tracked.last_message {
            tracked.last_message.clone_from(&status.said);
            if let Some((within, until)) = &mut tracked.starting {
                *until = now() + *within;
            }
            let text = status.said.clone().unwrap_or_default();
            (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Says(
                tracked.unit.clone(),
                text,
            )));
        }
        let (group, assignment) = (tracked.unit.group.clone(), tracked.unit.assignment);
        let is_silent = status.is_silent != Some(false);
        let is_killed = match status.state {
            // The node may order the unit's termination as soon as it is frozen.
            MonitorState::Killing
            | MonitorState::Ended {
                status: KILLED_EXIT_STATUS,
            } if tracked.last_order == LastOrder::End => std::mem::take(&mut tracked.is_forced),
            // The unit was killed so quickly that the `Killing` state was never seen.
            MonitorState::Ended {
                status: KILLED_EXIT_STATUS,
            } => tracked.last_order == LastOrder::Stop && !tracked.has_leftovers,
            _ => false,
        };
        if is_killed {
            let update = ResourceUpdate::Silent(tracked.unit.clone(), STOP_TIMED_OUT.into());
            (self.emit)(MonitorEvent::LogOnly(update));
        }
        let was_dying =
            std::mem::replace(&mut tracked.is_dying, status.state == MonitorState::Killing);
        let program = tracked.program.clone();
        let why = || exit_reason(status, &program);
        match status.state {
            MonitorState::Running if tracked.frozen => {
                (tracked.frozen, tracked.thaw_deadline) = (false, None);
                // The unit may have reported readiness just before it was frozen.
                let is_ready =
                    tracked.last_order == LastOrder::Run && status.is_ready != Some(false);
                if is_ready && tracked.starting.take().is_some() {
                    (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Online(
                        tracked.unit.clone(),
                    )));
                }
                self.on_unit_thawed(group, assignment);
            }
            MonitorState::Running
                if tracked.last_order == LastOrder::Run && status.is_ready != Some(false) =>
            {
                tracked.starting = None;
                (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Online(
                    tracked.unit.clone(),
                )));
            }
            // The unit is about to be killed, while the rest of its group keeps running.
            MonitorState::Frozen
                if tracked.last_order != LastOrder::Run || tracked.why.is_some() =>
            {
                tracked.is_forced |= tracked.last_order == LastOrder::Stop;
            }
            MonitorState::Frozen => {
                tracked.frozen = true;
                (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Frozen(
                    group, assignment,
                )));
            }
            MonitorState::Killing if tracked.last_order == LastOrder::Stop && is_silent => {
                // A command that exits in time can leave helpers behind, as podman does.
                let is_in_time = !tracked.is_forced && tracked.stop_by.is_some_and(|at| now() < at);
                (tracked.has_leftovers, tracked.is_forced) = (true, false);
                let update = ResourceUpdate::Silent(tracked.unit.clone(), STOP_TIMED_OUT.into());
                (self.emit)(if is_in_time {
                    MonitorEvent::Unlogged(update)
                } else {
                    MonitorEvent::ResourceUpdate(update)
                });
            }
            MonitorState::Clearing { .. } => {
                self.on_failure(&status.group, &why(), is_unfit(status));
            }
            MonitorState::LeftOver => {
                // A restart on this node would wait for the process that has survived the kill.
                self.on_failure(&status.group, &why(), was_dying);
                self.report_leftovers(&status.group, &why(), is_silent);
            }
            MonitorState::Ended { .. } | MonitorState::NotStarted { .. } => {
                if let Some(tracked) = self.units.remove(&status.group) {
                    let why = tracked.why.clone().unwrap_or_else(why);
                    self.on_unit_gone(&tracked, &why, is_unfit(status));
                    self.disconnect_idle();
                }
            }
            MonitorState::Starting
            | MonitorState::Running
            | MonitorState::Freezing
            | MonitorState::Stopping
            | MonitorState::Killing
            | MonitorState::Other => {}
        }
    }

    /// Handles a unit that no longer runs but has not been cleaned up yet.
    pub(super) fn on_failure(&mut self, name: &str, why: &str, is_unfit: bool) {
        let Some(tracked) = self.units.get_mut(name) else {
            return;
        };
        let was_frozen = std::mem::take(&mut tracked.frozen);
        tracked.starting = None;
        let unit = tracked.unit.clone();
        if tracked.last_order == LastOrder::Run {
            tracked.last_order = LastOrder::Fail;
            let why = tracked.why.clone().unwrap_or_else(|| why.to_owned());
            let unit = unit.clone();
            (self.emit)(MonitorEvent::ResourceUpdate(if is_unfit {
                ResourceUpdate::Unfit(unit, why)
            } else {
                ResourceUpdate::Failing(unit, why)
            }));
        }
        if was_frozen {
            self.on_unit_thawed(unit.group, unit.assignment);
        }
    }

    /// Reports leftovers of a unit that cannot be cleaned up.
    fn report_leftovers(&mut self, name: &str, what: &str, is_silent: bool) {
        let Some(tracked) = self.units.get_mut(name) else {
            return;
        };
        let (unit, what) = (tracked.unit.clone(), what.to_owned());
        tracked.has_leftovers |= is_silent;
        let update = if is_silent {
            ResourceUpdate::Silent(unit, what)
        } else {
            // While clients can still reach the unit here, it must not start elsewhere.
            ResourceUpdate::Says(unit, what)
        };
        (self.emit)(MonitorEvent::ResourceUpdate(update));
    }

    /// Handles a resource that is no longer frozen, because it is running again or has died.
    /// Reports the group as thawed once none of its resources is frozen.
    fn on_unit_thawed(&self, group: String, assignment: Position) {
        let names = self.unit_names_of(&group, assignment);
        let mut units = names.iter().filter_map(|name| self.units.get(name));
        if !units.any(|tracked| tracked.frozen) {
            (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Thawed(
                group, assignment,
            )));
        }
    }

    /// Handles a unit that is completely gone.
    pub(super) fn on_unit_gone(&self, tracked: &TrackedUnit, why: &str, is_unfit: bool) {
        let unit = tracked.unit.clone();
        let (group, assignment) = (unit.group.clone(), unit.assignment);
        let is_last = self.unit_names_of(&group, assignment).is_empty();
        let was_frozen = tracked.frozen && tracked.last_order != LastOrder::End;
        if tracked.last_order == LastOrder::Run && is_unfit {
            let update = ResourceUpdate::Unfit(unit.clone(), why.to_owned());
            (self.emit)(MonitorEvent::ResourceUpdate(update));
            return (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Cleared(unit)));
        }
        let update = match tracked.last_order {
            LastOrder::Run => ResourceUpdate::Failed(unit, why.to_owned()),
            LastOrder::Fail => ResourceUpdate::Cleared(unit),
            LastOrder::Stop => ResourceUpdate::Offline(unit),
            LastOrder::End if is_last => ResourceUpdate::Ended(group.clone(), assignment),
            LastOrder::End => return,
        };
        (self.emit)(MonitorEvent::ResourceUpdate(update));
        if was_frozen {
            self.on_unit_thawed(group.clone(), assignment);
        }
        if tracked.has_leftovers && is_last {
            // The group may already have acknowledged its release, and needs only this event to
            // start here again.
            (self.emit)(MonitorEvent::ResourceUpdate(ResourceUpdate::Ended(
                group, assignment,
            )));
        }
    }
}

/// Returns whether the unit reports that it cannot run on this node, or its program is missing.
fn is_unfit(status: &Status) -> bool {
    match status.state {
        MonitorState::Ended { status } | MonitorState::Clearing { status } => {
            status == CANNOT_RUN_HERE
        }
        MonitorState::NotStarted { errno } => errno == libc::ENOENT,
        _ => false,
    }
}

/// Returns a human-readable reason why a unit no longer runs.
fn exit_reason(status: &Status, program: &str) -> String {
    if let Some(why) = &status.why {
        return why.clone();
    }
    match status.state {
        MonitorState::Ended { status } | MonitorState::Clearing { status } => describe_exit(status),
        MonitorState::NotStarted { errno } => {
            let why = std::io::Error::from_raw_os_error(errno);
            // For a script that exists, ENOENT refers to the interpreter in its first line.
            let why = if errno == libc::ENOENT && Path::new(program).is_file() {
                "the interpreter in its #! line does not exist, or the file has Windows line endings".to_owned()
            } else {
                why.to_string()
            };
            let program = Content::Command.harmless_part(program);
            format!("cannot start {program}: {why}")
        }
        // If a clean stop was in progress, the unit's last message says what blocked the stop.
        _ => {
            let said = status.said.clone().filter(|text| !text.is_empty());
            said.unwrap_or_else(|| "it was not fully cleaned up".into())
        }
    }
}
