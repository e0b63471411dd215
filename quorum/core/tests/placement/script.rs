//! Runs the scripts in `testscripts/placement` and `testscripts/change`.
//!
//! ```text
//! cluster a b c                  three members, up for an hour; the first is the owner
//! group G [kind=K] [disk=D] [SETTING=V]…   creates a group with one resource
//! qctl NOUN VERB …               a request; prints its effects, "unchanged" or the refusal
//! run                            repeats `plan` and `obey` until there are no more orders
//! plan                           runs the planner once, without executing its orders
//! obey                           every member acts on the database and reports back
//! cut N | end N | up N           N is unreachable; its leases expire; N is back
//! fails N…                       `cut`, then `end`
//! breaks G N WHY                 G fails whenever it starts on N
//! brief G N WHY                  G starts on N and fails at the next `obey`
//! unable G N WHY | able G N      N reports that it cannot run G, or can again
//! gap N KIND NAME WHY | no-gap … N reports a missing `mount` or an `unchecked-group`, or no longer
//! unplug N NET WHY | plug N NET  N becomes unreachable or reachable on NET
//! probe D [NET=N,N…]…            all probe the references for D; the listed nodes get no replies
//! power-fault N M K              N reports that the Kth power device of M fails its check
//! cold yes|no                    whether the whole cluster has just started
//! owner N                        N becomes the owner of the quorum disk
//! disk                           performs a pending hand-over of the disk, if allowed
//! diskless N                     N cannot take the quorum disk
//! data …                         see `data_disks.rs`
//! wait D                         advances time, such as by 5m or 2h
//! clock-back D                   sets the clock back
//! clock-at HH:MM                 changes only the local time, as daylight saving does
//! show                           prints each group's node and failover target
//! what-if N                      forecasts the placement after a failure of N
//! what-if network W [N] | disk   the same for a network (all nodes or N), or the quorum disk
//! ```
//!
//! `mends G N` undoes `breaks` and `brief`.

use super::followed::Host;
use super::world::World;
use goldenscript::{Command, Context};
use quorum_core::change::{Change, Verb};
use quorum_core::placement::Votes;
use quorum_core::placement::{Gap, Guards, WhatIf};
use quorum_sim::typed::{self, Words, effect, format_order, format_refusal, span, verb};
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

pub(crate) struct Script(World, Host);

impl Script {
    pub(crate) fn with_guards(guards: Guards) -> Self {
        Self(World::new(guards), Host::new())
    }
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let words = Words::of(command);
        let text = self.run_command(&command.name, &words)?;
        let violations = std::mem::take(&mut self.0.violations);
        let violations = violations.iter().map(|line| format!("VIOLATION: {line}\n"));
        Ok(text + &violations.collect::<String>())
    }
}

impl Script {
    fn run_command(&mut self, name: &str, words: &Words) -> Result<String, String> {
        let world = &mut self.0;
        let node = || words.at(0);
        match name {
            "cluster" => {
                world.make_owner(words.at(0)?);
                for (number, node) in words.plain.iter().enumerate() {
                    self.add_node(number, node)?;
                }
                self.0.wait(Duration::from_hours(1));
                self.0.plan();
            }
            "group" => return self.run_group_command(words),
            "qctl" => return self.run_ask_command(words),
            "run" => return Ok(self.settle()),
            "plan" => return Ok(world.plan().iter().map(format_order).collect()),
            "obey" => world.apply_on_members(),
            "fails" => {
                for node in &words.plain {
                    world.disconnect_node(node);
                    world.expire_leases(node);
                }
            }
            "cut" => world.disconnect_node(node()?),
            "end" => world.expire_leases(node()?),
            "up" => world.start_service(node()?),
            "breaks" | "brief" => {
                let place = (words.at(0)?.to_owned(), words.at(1)?.to_owned());
                let which = if name == "breaks" {
                    &mut world.broken
                } else {
                    &mut world.brief
                };
                which.insert(place, words.at(2)?.to_owned());
            }
            "mends" => {
                let place = (words.at(0)?.to_owned(), words.at(1)?.to_owned());
                world.broken.remove(&place);
                world.brief.remove(&place);
            }
            "unable" => {
                let report = world
                    .seen
                    .groups
                    .entry(words.at(0)?.to_owned())
                    .or_default();
                report
                    .unable
                    .insert(words.at(1)?.to_owned(), words.at(2)?.to_owned());
            }
            "able" => {
                let report = world.seen.groups.get_mut(words.at(0)?);
                report.ok_or("which group?")?.unable.remove(words.at(1)?);
            }
            "unplug" => {
                let node = world.seen.nodes.entry(node()?.to_owned()).or_default();
                let (network, why) = (words.at(1)?.to_owned(), words.at(2)?.to_owned());
                node.faults.networks.insert(network, why);
            }
            "plug" => {
                let node = world.seen.nodes.entry(node()?.to_owned()).or_default();
                node.faults.networks.remove(words.at(1)?);
            }
            "gap" | "no-gap" => self.report_gap(words)?,
            "data" => return super::data_disks::run(world, words),
            "files" => return self.1.run(world, words),
            "probe" => world.probe(words)?,
            "power-fault" => self.report_power_fault(words)?,
            "cold" => world.seen.cold = words.at(0)? == "yes",
            "owner" => world.make_owner(words.at(0)?),
            "disk" => {
                let to = world.hand_over();
                return Ok(to.map_or("it stays".into(), |to| format!("it is with {to}")));
            }
            "diskless" => {
                world.diskless.insert(words.at(0)?.to_owned());
            }
            "wait" => world.wait(span(words.at(0)?)?),
            "clock-back" => {
                let ms = u64::try_from(span(words.at(0)?)?.as_millis());
                world.clock.wall_ms -= ms.map_err(|_| "that is too long")?;
            }
            "clock-at" => {
                let (hour, minute) = words.at(0)?.split_once(':').ok_or("when?")?;
                let number = |text: &str| text.parse::<u16>().map_err(|why| why.to_string());
                world.clock.minute = number(hour)? * 60 + number(minute)?;
            }
            "show" => return Ok(self.describe_world()),
            "avoided" => {
                let avoided = world.seen.quarantined_nodes(&world.database, world.clock);
                return Ok(avoided.join(" "));
            }
            "what-if" => return self.what_if(words),
            other => return Err(format!("unknown command {other}")),
        }
        Ok(String::new())
    }

    /// Adds a gap to a node's report, or removes it if no reason is given.
    fn report_gap(&mut self, words: &Words) -> Result<(), String> {
        let gap = match words.at(1)? {
            "mount" => Gap::Mount(words.at(2)?.into()),
            "unchecked-group" => Gap::UncheckedGroup(words.at(2)?.into()),
            other => return Err(format!("unknown gap {other}")),
        };
        let node = self.0.seen.nodes.entry(words.at(0)?.into()).or_default();
        match words.at(3) {
            Ok(why) => node.faults.gaps.insert(gap, why.into()),
            Err(_) => node.faults.gaps.remove(&gap),
        };
        Ok(())
    }

    fn report_power_fault(&mut self, words: &Words) -> Result<(), String> {
        let node = self.0.database.views().nodes.get(words.at(1)?);
        let methods = &node.ok_or("which node?")?.power.methods;
        let number: usize = words.at(2)?.parse().map_err(|_| "which device?")?;
        let device = methods.iter().flat_map(|one| &one.devices).nth(number - 1);
        let gap = Gap::PowerDevice(device.ok_or("which device?")?.id());
        let reporter = self.0.seen.nodes.entry(words.at(0)?.into()).or_default();
        reporter.faults.gaps.insert(gap, "timed out".into());
        Ok(())
    }

    fn add_node(&mut self, number: usize, node: &str) -> Result<(), String> {
        let fingerprint = format!("key-of-{node}");
        let verb = if number == 0 {
            Verb::CreateCluster {
                name: "alpha".into(),
                disk: "wwn-1".into(),
                mode: "pr".into(),
                profile: "default".into(),
                node: node.into(),
                fingerprint,
                addresses: Vec::new(),
            }
        } else {
            Verb::AdmitNode {
                node: node.into(),
                fingerprint,
                addresses: Vec::new(),
                replaces: false,
            }
        };
        self.0
            .ask(&verb.into())
            .map_err(|refusal| refusal.to_string())?;
        self.0.start_service(node);
        Ok(())
    }

    fn run_group_command(&mut self, words: &Words) -> Result<String, String> {
        let verb = typed::new_group(words)?;
        Ok(match self.0.ask(&verb.into()) {
            Ok(effects) if effects.is_empty() => "unchanged".into(),
            Ok(_) => String::new(),
            Err(refusal) => format_refusal(&refusal),
        })
    }

    fn run_ask_command(&mut self, words: &Words) -> Result<String, String> {
        let mut change = Change::from(verb(words)?);
        if let Some(at) = words.option("if") {
            change.only_at = Some(at.parse().map_err(|_| format!("{at} is no position"))?);
        }
        Ok(match self.0.ask(&change) {
            Ok(effects) if effects.is_empty() => "unchanged".into(),
            Ok(effects) => effects.iter().map(effect).collect(),
            Err(refusal) => format_refusal(&refusal),
        })
    }

    /// Plans and executes orders until none are left.
    fn settle(&mut self) -> String {
        let mut text = String::new();
        for _ in 0..32 {
            self.0.apply_on_members();
            let orders = self.0.plan();
            text.extend(orders.iter().map(format_order));
            let disk = self.0.hand_over();
            if let Some(owner) = &disk {
                let _ = writeln!(text, "({owner} owns the quorum disk)");
            }
            if orders.is_empty() && disk.is_none() {
                return text;
            }
        }
        text + "IT NEVER ENDS"
    }

    fn describe_world(&self) -> String {
        let world = &self.0;
        typed::groups(&world.database, &world.seen, world.clock)
    }

    fn what_if(&self, words: &Words) -> Result<String, String> {
        let world = &self.0;
        let what = match words.at(0)? {
            "network" => WhatIf::NetworkFails {
                network: words.at(1)?.into(),
                node: words.at(2).ok().map(str::to_owned),
            },
            "disk" => WhatIf::DiskFails,
            node => WhatIf::NodeFails(node.into()),
        };
        let forecast = world
            .seen
            .forecast(&Votes::default(), &world.database, world.clock, &what);
        let mut text: String = forecast.orders.iter().map(format_order).collect();
        for fate in forecast.fates {
            let to = fate.to.or(fate.why).unwrap_or_default();
            let _ = writeln!(text, "=> {}: {to}", fate.group);
        }
        Ok(text)
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Script::with_guards(Guards::ALL_ON), path)
        .expect("the script runs as written");
}

mod placement {
    test_each_file::test_each_path! { in "./quorum/core/testscripts/placement" => super::run }
}

mod change {
    test_each_file::test_each_path! { in "./quorum/core/testscripts/change" => super::run }
}
