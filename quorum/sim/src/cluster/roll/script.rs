//! The commands for a roll in scripts.
//!
//! ```text
//! roll status                      each node's stage and what it waits for, as the owner sees it
//! roll until N STAGE | halt | end  advances time until then
//! roll fails N | needs-reboot N    the result of N's next command
//! roll unwell N | well N           whether N's check passes
//! roll stays-off N                 N does not come up after its reboot
//! roll inhibited N | free N        whether a program inhibits N's reboot
//! roll crash N G                   a resource of G on N fails once
//! roll busy N G | idle N G         whether G's first resource on N says that its job is running
//! ```

use super::POLL_INTERVAL;
use crate::cluster::World;
use crate::cluster::initial_log::node_name;
use crate::typed::Words;
use quorum_core::resource::{Job, ResourceUpdate};
use quorum_core::roll::{Outcome, Stage};
use std::time::Duration;

const WAIT_MAX: Duration = Duration::from_mins(10);

impl World {
    /// Executes a command on the world in `all`, which `run` advances.
    pub(in crate::cluster) fn run_roll_command<T>(
        all: &mut T,
        world: fn(&mut T) -> &mut Self,
        run: fn(&mut T, Duration),
        words: &Words,
    ) -> Result<String, String> {
        match words.at(0)? {
            "status" => {
                return world(all)
                    .describe_roll()
                    .ok_or_else(|| "there is no owner, or no roll".into());
            }
            "until" => {
                let end = world(all).now + WAIT_MAX;
                while !world(all).has_roll_reached(words)? && !world(all).is_broken() {
                    if world(all).now >= end {
                        return Err(format!("not reached: {:?}", world(all).describe_roll()));
                    }
                    run(all, POLL_INTERVAL);
                }
            }
            event @ ("crash" | "busy" | "idle") => {
                world(all).inject_resource_event(event, words.at(1)?, words.at(2)?)?;
            }
            behaviour => world(all).set_roll_behaviour(words.at(1)?, behaviour)?,
        }
        Ok(String::new())
    }

    fn host_named(&self, name: &str) -> Result<u8, String> {
        let mut numbers = self.host_numbers().into_iter();
        Ok(numbers
            .find(|one| node_name(*one) == name)
            .ok_or("which node?")?)
    }

    fn inject_resource_event(
        &mut self,
        event: &str,
        node: &str,
        group: &str,
    ) -> Result<(), String> {
        let number = self.host_named(node)?;
        let monitors = &mut self.host(number).monitors;
        let mut units = monitors.active_units().into_iter();
        let (unit, _) = units
            .find(|(unit, _)| unit.group == group)
            .ok_or("it does not run there")?;
        let update = match event {
            "busy" | "idle" => {
                let job = Job {
                    is_running: event == "busy",
                    failure: None,
                };
                ResourceUpdate::Says(unit, job.to_string())
            }
            _ => {
                monitors.forget(&unit);
                ResourceUpdate::Failed(unit, "it has ended".into())
            }
        };
        self.send_monitor_updates(number, Some(update));
        Ok(())
    }

    fn set_roll_behaviour(&mut self, name: &str, behaviour: &str) -> Result<(), String> {
        let host = self.roll_host(self.host_named(name)?);
        match behaviour {
            "fails" => {
                host.next_outcome = Some(Outcome::Failed("the command exited with 1".into()));
            }
            "needs-reboot" => host.next_outcome = Some(Outcome::NeedsReboot),
            "unwell" | "well" => host.fails_check = behaviour == "unwell",
            "inhibited" | "free" => host.is_inhibited = behaviour == "inhibited",
            "stays-off" => host.stays_off = true,
            other => return Err(format!("unknown command roll {other}")),
        }
        Ok(())
    }

    fn has_roll_reached(&self, words: &Words) -> Result<bool, String> {
        let views = self.truth.database.views();
        let roll = views.roll.as_ref().ok_or("there is no roll")?;
        Ok(match words.at(1)? {
            "end" => roll.ended.is_some(),
            "halt" => roll.halted.is_some(),
            name => {
                let stage = Stage::named(words.at(2)?).ok_or("which stage?")?;
                views.nodes.get(name).ok_or("which node?")?.roll_stage() >= Some(stage)
            }
        })
    }

    fn describe_roll(&self) -> Option<String> {
        let (owner, database) = (self.owner()?, &self.truth.database);
        let seen = self.hosts[&owner]
            .node
            .as_ref()?
            .facts(self.local_time(owner));
        let halted = &database.views().roll.as_ref()?.halted;
        let turns = seen
            .roll_progress(database, self.wall_clock())
            .into_iter()
            .map(|one| {
                let detail = one
                    .detail
                    .map(|text| format!(": {text}"))
                    .unwrap_or_default();
                format!("{} ({}){detail}", one.node, one.turn.stage.name())
            });
        Some(
            Vec::from_iter(
                halted
                    .iter()
                    .map(|why| format!("halted: {why}"))
                    .chain(turns),
            )
            .join("\n"),
        )
    }
}
