//! The script commands for power devices.
//!
//! * `bmc PLUG works|dead|stuck|reports-off|unwired [slow=D] [late=D] [result=D]`: sets a device's
//!   defect, and delays its agents, the effect of `off`, or the delivery of results.
//! * `bmc journal`: prints the commands that reached a device, and the nodes' events.
//! * `bmc switches`: prints only the commands `off` and `on` among them.
//! * `bmc forget`: discards those lines.
//! * `bmc tests`: prints the test result of each method.
//! * `bmc until ACTION PLUG`: runs until that command has reached the device.
//! * `bmc running`: prints the number of running agents on the owner.
//! * `bmc hosts-disk N…`: makes the running nodes believe that each N in turn hosts a quorum disk.
//! * `bmc expect-late-off`: journals the next `off` that hits a running group, instead of failing.

use super::{Behaviour, Defect, host_of};
use crate::cluster::World;
use crate::typed::{Words, span};
use quorum_core::ids::NodeNumber;
use quorum_core::views::Node;
use std::time::Duration;

/// How long `bmc until` waits.
const WAIT_MAX: Duration = Duration::from_mins(10);

impl World {
    pub(in crate::cluster) fn run_power_command(
        &mut self,
        words: &Words,
    ) -> Result<String, String> {
        match words.at(0)? {
            "journal" => return Ok(std::mem::take(&mut self.power.journal).concat()),
            "switches" => {
                let lines = self.power.journal.drain(..);
                return Ok(lines
                    .filter(|line| line.contains(": off ") || line.contains(": on "))
                    .collect());
            }
            "tests" => {
                let nodes = self.truth.database.views().nodes.values();
                let lines = nodes.flat_map(|Node { name, power, .. }| {
                    let results = power.methods.iter().map(|one| power.test_result(one));
                    results.map(move |result| format!("{name}: {result:?}\n"))
                });
                return Ok(lines.collect());
            }
            "forget" => self.power.journal.clear(),
            "expect-late-off" => self.power.expects_late_off = true,
            "until" => self.run_until_command(&format!(": {} {}", words.at(1)?, words.at(2)?))?,
            "running" => {
                let agents = self.power.agents.keys();
                return Ok(agents
                    .filter(|id| Some(id.0) == self.owner())
                    .count()
                    .to_string());
            }
            "hosts-disk" => {
                let hosts = words.plain[1..]
                    .iter()
                    .map(|name| NodeNumber(host_of(name)));
                let disks = self.disks.iter().map(|disk| disk.wwid.clone()).zip(hosts);
                for node in self
                    .hosts
                    .values_mut()
                    .filter_map(|host| host.node.as_mut())
                {
                    node.set_disk_hosts(disks.clone().collect());
                }
            }
            plug => {
                self.power
                    .behaviours
                    .insert(plug.into(), parse_behaviour(words)?);
            }
        }
        Ok(String::new())
    }

    fn run_until_command(&mut self, command: &str) -> Result<(), String> {
        let (from, end) = (self.power.journal.len(), self.now + WAIT_MAX);
        while !self.is_broken()
            && !self.power.journal[from..]
                .iter()
                .any(|line| line.contains(command))
        {
            if self.now >= end {
                return Err(format!("no node has sent{command}"));
            }
            self.run(Duration::from_millis(10));
        }
        Ok(())
    }
}

fn parse_behaviour(words: &Words) -> Result<Behaviour, String> {
    let delay = |name: &str| {
        let setting = words.settings.iter().find(|setting| setting.name == name);
        setting.map_or(Ok(Duration::ZERO), |setting| span(&setting.value))
    };
    Ok(Behaviour {
        defect: match words.at(1)? {
            "works" => Defect::None,
            "dead" => Defect::Dead,
            "stuck" => Defect::Stuck,
            "reports-off" => Defect::ReportsOff,
            "unwired" => Defect::Unwired,
            other => return Err(format!("unknown defect {other}")),
        },
        agent_delay: delay("slow")?,
        off_delay: delay("late")?,
        result_delay: delay("result")?,
    })
}
