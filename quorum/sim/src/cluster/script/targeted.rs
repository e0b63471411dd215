//! Script commands that test specific protocol rules. They inject inputs and faults that random
//! simulations produce too rarely.

use super::{Script, parse_node_number};
use crate::cluster::World;
use crate::cluster::checkers::watches;
use crate::typed::{self, Words};
use quorum_core::Instant;
use quorum_core::change::{Change, Verb};
use quorum_core::database::{Database, Key, Value};
use quorum_core::disks::manager::Slot;
use quorum_core::ids::{Position, RequestId};
use quorum_core::level::Level;
use quorum_core::node::{Answer, Node, Request};
use quorum_core::update::Watched;
use quorum_disk_sim::phases::run_recovery_phase;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

/// The state that a script keeps between commands.
#[derive(Default)]
pub(super) struct ScriptState {
    /// The tickets of the requests that the script sent without waiting for a reply.
    asked: Vec<u64>,
    /// The position at which the watch resumes.
    watched: Position,
    /// The state that the client of the watch has seen.
    seen: Database,
    /// When the stopwatch was last restarted.
    lap: Instant,
}

impl Script {
    /// Executes one of this module's script commands. Returns `None` if `name` is not one of them.
    pub(super) fn run_targeted_command(
        &mut self,
        name: &str,
        on: Option<u8>,
        words: &Words,
    ) -> Result<Option<String>, String> {
        let place = |at| words.at(at).and_then(parse_node_number);
        let span = |at| words.at(at).and_then(typed::span);
        let count = |at| -> Result<u64, String> {
            let word = words.at(at)?;
            word.parse().map_err(|_| format!("{word} is no number"))
        };
        let Self { world, memory, .. } = self;
        let world = world.as_mut().ok_or("begin with cluster")?;
        let on = || on.map_or_else(|| super::default_node(world), Ok);
        match name {
            "slow" => world.network.slow(place(0)?, place(1)?, span(2)?),
            "lags" => world.network.delay_messages(place(0)?, span(1)?),
            "drops" => world.network.drop_datagrams(place(0)?, place(1)?),
            "blocks" => world.block_replication_port(place(0)?),
            "loss" => world.network.chances.loss = count(0)?,
            "promises-alone" => {
                world.promises_only.insert((place(0)?, place(1)?));
            }
            "terms" => {
                for _ in 0..count(1)? {
                    world.stop_service(place(0)?);
                    world.start_again(place(0)?);
                    world.with_node(place(0)?, Node::start_alone);
                    world.run(Duration::from_secs(5));
                }
            }
            "writes" => world.write_delay = Some(span(0)?),
            "reads" => world.read_delay = span(0)?,
            "monitors" => world.host(place(0)?).monitors.order_delay = Some(span(1)?),
            "ask" | "late" => {
                let (on, verb) = (on()?, typed::verb(words)?);
                let ticket = if name == "late" {
                    world.request_late_change(on, verb)
                } else {
                    world.request_change(on, verb)
                };
                memory
                    .asked
                    .push(ticket.ok_or("nobody is there to be asked")?);
            }
            "fill" => {
                let (on, text) = (on()?, "x".repeat(usize::try_from(count(1)?).unwrap_or(0)));
                let keys = count(2).unwrap_or(8);
                let prefix = words.at(3).unwrap_or("fill");
                for index in 0..count(0)? {
                    let entries = vec![(
                        format!("apps/{prefix}/{}", index % keys),
                        Value::Text(format!("{index} {text}")),
                    )];
                    let ticket = world.request_change(on, Verb::SetConfig { entries });
                    memory
                        .asked
                        .push(ticket.ok_or("nobody is there to be asked")?);
                }
            }
            "busy" => {
                let (on, end) = (on()?, world.now + span(0)?);
                while world.now < end && !world.is_broken() {
                    world.request_write(on);
                    world.run(span(1)?);
                }
            }
            "again" => {
                let on = on()?;
                let asked = if words.has("--first") {
                    memory.asked.first()
                } else {
                    memory.asked.last()
                };
                let asked = asked.ok_or("nothing was asked")?;
                let mut request = world.operators.asked.get(asked).cloned();
                let request = request.as_mut().ok_or("nothing was asked")?;
                if words.at(0).is_ok() {
                    request.change = Change::from(typed::verb(words)?).to_bytes();
                }
                let ticket = world.submit_request(on, request.clone());
                memory
                    .asked
                    .push(ticket.ok_or("nobody is there to be asked")?);
            }
            "unmarks" => return wait_for_mark_removal(world, words.at(0)?).map(Some),
            "heard" => return Ok(Some(format_replies(world, &memory.asked))),
            "rots" => {
                let of = place(0)?;
                let key = words.at(1)?.parse::<Key>().map_err(|why| why.to_string())?;
                let noticed = words.has("--noticed");
                let node = world
                    .host(of)
                    .node
                    .as_mut()
                    .ok_or("its service does not run")?;
                node.inject_corruption(&key, noticed);
                (
                    world.host(of).is_visibly_corrupt,
                    world.host(of).has_bit_flip,
                ) = (noticed, true);
            }
            "watch" => return memory.watch(world, place(0)?, words.at(1).ok()).map(Some),
            "wants" => {
                let wants = world.hosts.iter().filter(|(_, host)| {
                    host.slots
                        .all
                        .values()
                        .any(|disk| disk.contention.is_wanted())
                });
                let wants = wants.map(|(number, _)| super::node_name(*number));
                return Ok(Some(wants.collect::<Vec<_>>().join(" ")));
            }
            "mesh" => {
                let hosts = words.plain.iter().map(|word| parse_node_number(word));
                world.mesh_hosts = hosts.collect::<Result<_, _>>()?;
            }
            "keys" => {
                let (end, mut most) = (world.now + span(0)?, 0);
                while world.now < end && !world.is_broken() {
                    world.run(Duration::from_millis(1));
                    most = most.max(world.disks[0].unit.state().registrations.len());
                }
                return Ok(Some(format!("at most {most} keys")));
            }
            "checked" => {
                let node = world.host(place(0)?).node.as_ref();
                let node = node.ok_or("its service does not run")?;
                return Ok(Some(node.has_checked_unreachable_peers().to_string()));
            }
            "level" => {
                let level = words
                    .at(1)
                    .ok()
                    .map(str::parse)
                    .transpose()
                    .map_err(|_| "which level?")?;
                world.host(place(0)?).level = level.map_or(Level::NEWEST, Level::new);
            }
            "belongs" => world.host(place(0)?).belongs = true,
            "log-fails" => {
                let at_once = world.fail_log_handle(place(0)?, Slot::FIRST);
                return Ok(Some(format!("claims at once: {at_once}")));
            }
            "leased" => {
                return Ok(Some(describe_each(world, |node, now| {
                    node.lease().runs(now).to_string()
                })));
            }
            "lagging" => {
                return Ok(Some(describe_each(world, |node, now| {
                    let names =
                        Vec::from_iter(node.lagging(now).map(|one| super::node_name(one.0)));
                    format!("[{}]", names.join(" "))
                })));
            }
            "latest" => return read_latest(world, place(0)?).map(Some),
            "starts" => {
                let group = words.at(0)?;
                let host = wait_for(world, |world| {
                    let runs =
                        |host: &u8| world.hosts[host].monitors.running().any(|one| one == group);
                    world.host_numbers().into_iter().find(runs)
                })?;
                return Ok(Some(format!("{group} runs on {}", super::node_name(host))));
            }
            "everywhere" => {
                let Some((_, &Answer::Done { position, .. })) =
                    world.operators.answers.last_key_value()
                else {
                    return Err("no change was made".into());
                };
                wait_for(world, |world| {
                    (world.checkers.everywhere >= position).then_some(())
                })?;
            }
            "lap" => {
                let began = std::mem::replace(&mut memory.lap, world.now);
                if let Ok(limit) = words.at(0) {
                    let is_over = world.now > began + span(0)?;
                    let relation = if is_over { "after" } else { "within" };
                    return Ok(Some(format!("{relation} {limit}")));
                }
            }
            "roles" => return Ok(Some(count_roles(world))),
            "views" => return Ok(Some(format_views(world))),
            "traffic" => return measure_traffic(world, words.at(0).unwrap_or("30")).map(Some),
            "copies" => {
                let copies = world.hosts.iter().filter_map(|(number, host)| {
                    let at = host.node.as_ref()?.replica().position();
                    Some(format!("{}: {at}\n", super::node_name(*number)))
                });
                return Ok(Some(copies.collect()));
            }
            "count" => {
                let mut text = String::new();
                for what in &words.plain {
                    let count = world.counts.get(what.as_str()).copied().unwrap_or(0);
                    let _ = writeln!(text, "{what}: {count}");
                }
                return Ok(Some(text));
            }
            _ => return Ok(None),
        }
        Ok(Some(String::new()))
    }
}

impl ScriptState {
    /// Starts a watch on a node, or polls it for the changes of `key`.
    fn watch(&mut self, world: &mut World, on: u8, key: Option<&str>) -> Result<String, String> {
        let node = world.hosts[&on].node.as_ref();
        let copy = node.ok_or("its service does not run")?.replica();
        let Some(key) = key else {
            (self.watched, self.seen) = (copy.position(), copy.database().clone());
            return Ok(String::new());
        };
        let reply = copy.watch(self.watched, key, usize::MAX);
        if let Some(violation) = watches::check_reply(&self.seen, copy.database(), key, &reply) {
            world.checkers.record_violation(world.now, violation);
        }
        let Watched::Shown { records, upto } = reply else {
            return Ok("start anew".into());
        };
        let next = if upto == self.watched {
            "waits"
        } else {
            self.seen = copy.database().clone();
            "goes on"
        };
        self.watched = upto;
        Ok(format!("{} transactions, and {next}", records.len()))
    }
}

fn wait_for<T>(world: &mut World, found: impl FnMut(&World) -> Option<T>) -> Result<T, String> {
    run_recovery_phase(world, super::TIMEOUT, Duration::from_millis(1), found)
        .ok_or_else(|| format!("it does not happen: {:?}", world.checkers.violations))
}

/// Describes each running node at its local time.
fn describe_each(world: &World, describe: fn(&Node, Instant) -> String) -> String {
    let nodes = world.hosts.iter().filter_map(|(number, host)| {
        let text = describe(host.node.as_ref()?, world.local_time(*number));
        Some(format!("{}={text}", super::node_name(*number)))
    });
    nodes.collect::<Vec<_>>().join(" ")
}

/// Sends the empty change with which a node learns the latest position.
fn read_latest(world: &mut World, on: u8) -> Result<String, String> {
    let node = world.hosts[&on]
        .node
        .as_ref()
        .ok_or("its service does not run")?;
    let (known, random) = (
        node.replica().position(),
        u128::from(world.moment).to_be_bytes(),
    );
    let entries = Vec::new();
    let request = Request {
        id: RequestId { known, random },
        who: "sim".into(),
        reason: String::new(),
        change: Change::from(Verb::SetConfig { entries }).to_bytes(),
        everywhere: false,
    };
    let ticket = world.submit_request(on, request);
    match wait_for(world, |world| {
        world.operators.answers.get(&ticket?).cloned()
    })? {
        Answer::Done { position, changed } => Ok(format!("{position}, changed: {changed}")),
        other => Err(format!("{other:?}")),
    }
}

/// Counts the nodes by role, which does not depend on who wins a race for the disk.
fn count_roles(world: &World) -> String {
    let mut counts = BTreeMap::<String, u32>::new();
    for host in world.hosts.values() {
        let frozen = host
            .monitors
            .frozen()
            .next()
            .map_or("", |_| " with frozen groups");
        *counts
            .entry(format!("{:?}{frozen}", host.standing).to_lowercase())
            .or_default() += 1;
    }
    let counts = counts
        .iter()
        .map(|(role, count)| format!("{role}: {count}"));
    counts.collect::<Vec<_>>().join(", ")
}

/// Formats each problem that a node sees with a peer, followed by all nodes that see it.
fn format_views(world: &World) -> String {
    let mut observers = BTreeMap::<_, Vec<String>>::new();
    for (number, host) in &world.hosts {
        for problem in host
            .node
            .iter()
            .flat_map(|node| world.peer_problems(*number, node))
        {
            observers
                .entry(problem)
                .or_default()
                .push(super::node_name(*number));
        }
    }
    if observers.is_empty() {
        return "all nodes see each other as members".into();
    }
    let mut text = String::new();
    for ((peer, problem), names) in observers {
        let _ = writeln!(
            text,
            "{} {problem} for {}",
            super::node_name(peer),
            names.join(" ")
        );
    }
    text
}

/// Formats the number of packets that each running node sends and receives per heartbeat interval.
fn measure_traffic(world: &mut World, heartbeats: &str) -> Result<String, String> {
    let heartbeats = heartbeats.parse::<u32>().ok().filter(|count| *count > 0);
    let heartbeats = heartbeats.ok_or("expected a number of heartbeats")?;
    let before: Vec<u64> = world.hosts.values().map(|host| host.packets).collect();
    world.run(world.times.heartbeat * heartbeats);
    let hosts = world.hosts.iter().zip(before);
    let rates =
        hosts
            .filter(|((_, host), _)| host.node.is_some())
            .map(|((number, host), before)| {
                let rate =
                    (host.packets - before + u64::from(heartbeats / 2)) / u64::from(heartbeats);
                format!("{}={rate}", super::node_name(*number))
            });
    let rates = rates.collect::<Vec<_>>().join(" ");
    Ok(format!("packets per heartbeat: {rates}"))
}

/// Runs until the log has no absence mark of `node`, which must be off. From then on the node would
/// wait only for leases that the owner's last proof covers.
fn wait_for_mark_removal(world: &mut World, node: &str) -> Result<String, String> {
    let (key, end) = (format!("nodes/{node}/absent"), world.now + super::TIMEOUT);
    while world.truth.database.get(&key).is_some() {
        if world.now >= end || world.is_broken() {
            return Err("the mark stays".into());
        }
        world.run(Duration::from_millis(1));
    }
    let owner = world
        .owner()
        .and_then(|owner| world.hosts[&owner].node.as_ref());
    let lease = owner.ok_or("there is no owner")?.lease();
    let relation = if lease.runs_until > lease.acts_until {
        "outlasts"
    } else {
        "is covered by"
    };
    Ok(format!("the owner's lease {relation} its proof"))
}

/// Formats the replies to the requests that were sent without waiting.
fn format_replies(world: &World, asked: &[u64]) -> String {
    let mut text = String::new();
    for ticket in asked {
        let reply = match world.operators.answers.get(ticket) {
            None => "no answer yet".into(),
            Some(Answer::Done { changed: true, .. }) => "done".into(),
            Some(Answer::Done { .. }) => "unchanged".into(),
            Some(Answer::Refused { refusal }) => typed::format_refusal(refusal),
            Some(other) => format!("{other:?}"),
        };
        if !text.ends_with(&format!("{reply}\n")) {
            let _ = writeln!(text, "{reply}");
        }
    }
    text
}
