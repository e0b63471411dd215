//! Runs the scripts in `testscripts/update` on three nodes, `a`, `b` and `c`, and their disk. Each
//! script is named after the behaviour it tests.
//!
//! ```text
//! cluster            a takes the disk and starts the first epoch; b and c catch up
//! take b             b claims the disk, collects reports and starts its epoch, quietly
//! claim b    begin b [seen=EPOCH] [wait=D]      the same, step by step
//! ask a ID set KEY VALUE | delete KEY | nothing | fill N
//!          [with=KEY] [without=KEY] [content=N] [everywhere]
//!                    sends a request; reusing an ID retries it;
//!                    `fill` writes N values of 1000 bytes below fill/
//! id ID              creates a request ID now, for later use
//! order a KEY VALUE [times=N]    a change by the cluster itself, with VALUE repeated N times
//! many a N           N such changes, all durable
//! write a [landed|void|unheard]
//!                    a's frame becomes durable; or the write fails and the frame is on the
//!                    disk (landed) or not (void); or it is on the disk but not yet confirmed
//! withdraw b         b gives up the disk
//! deliver            delivers messages in order until none is in flight
//! mail               lists all messages ever sent, by number
//! arrive N           delivers message N, late or again
//! drop               drops all messages in flight, and the connections
//! die b [older=N]    b crashes with a file that is N changes behind its memory
//! start b            b starts again
//! prove a            a completes a clean round
//! pass D             advances time
//! lease b D          b may serve older state for D
//! lose               the disk loses its last record
//! room N [tight]     N more records fit; with `tight`, checkpoints free no space
//! keep-disk          saves an image of the disk
//! put-back           restores that image
//! checkpoint a       the log requests a checkpoint
//! empty c            erases all of c's state
//! seen a EPOCH       a learns that another node has seen EPOCH
//! wrong a KEY [noticed]    corrupts KEY in a's memory; with `noticed`, its digest too
//! spoil c KEY        the same for a member, including the digest
//! replay a    copies    watch b POSITION [KEY]    reached b POSITION
//! ```

use super::checker;
use super::words::{describe_replication, node_letter, parse_node_number, parse_position};
use super::world::{ClientRequest, Role, World, WriteOutcome};
use goldenscript::{Argument, Command, Context};
use quorum_core::database::{Effect, Value};
use quorum_core::ids::Epoch;
use quorum_core::update::{Guards, Watched};
use std::error::Error;
use std::path::Path;
use std::time::Duration;

pub(crate) struct Script {
    world: World,
}

impl Script {
    pub(crate) fn with_guards(guards: Guards) -> Self {
        Self {
            world: World::new(guards),
        }
    }
}

/// The arguments of a command.
struct Arguments<'a> {
    plain: Vec<&'a str>,
    named: Vec<(&'a str, &'a str)>,
}

impl<'a> Arguments<'a> {
    fn of(command: &'a Command) -> Self {
        let (mut plain, mut named) = (Vec::new(), Vec::new());
        for argument in &command.args {
            match argument {
                Argument::Positional(word) => plain.push(word.as_str()),
                Argument::KeyValue(key, value) => named.push((key.as_str(), value.as_str())),
                _ => {}
            }
        }
        Self { plain, named }
    }

    fn at(&self, place: usize) -> Result<&'a str, String> {
        let missing = || format!("argument {} is missing", place + 1);
        self.plain.get(place).copied().ok_or_else(missing)
    }

    fn named(&self, name: &str) -> Option<&'a str> {
        self.named
            .iter()
            .find(|(key, _)| *key == name)
            .map(|(_, value)| *value)
    }

    fn count(&self, name: &str) -> Result<usize, String> {
        self.named(name).map_or(Ok(0), |n| {
            n.parse().map_err(|_| format!("not a number: {n}"))
        })
    }
}

fn parse_duration(text: &str) -> Result<Duration, String> {
    quorum_disk_sim::arbitration::words::duration(text)
}

fn set_effect(key: &str, value: impl Into<Value>) -> Result<Effect, String> {
    let key = key.parse().map_err(|why| format!("{key}: {why}"))?;
    Ok(Effect::Set(key, value.into()))
}

fn parse_request(words: &Arguments<'_>) -> Result<ClientRequest, String> {
    let effects = match words.at(2)? {
        "set" => vec![set_effect(words.at(3)?, words.at(4)?)?],
        "delete" => vec![Effect::Delete(
            words.at(3)?.parse().map_err(|_| "not a key")?,
        )],
        "nothing" => Vec::new(),
        "fill" => {
            let count: usize = words.at(3)?.parse().map_err(|_| "not a number")?;
            let prefix = words.at(1)?;
            let one = |n| set_effect(&format!("fill/{prefix}/{n}"), "x".repeat(1000));
            (0..count).map(one).collect::<Result<_, _>>()?
        }
        other => return Err(format!("not a change: {other}")),
    };
    Ok(ClientRequest {
        effects,
        only_with: words.named("with").map(str::to_owned),
        only_without: words.named("without").map(str::to_owned),
        everywhere: words.plain.contains(&"everywhere"),
        content: u32::try_from(words.count("content")?).unwrap_or_default(),
    })
}

impl World {
    /// Delivers all messages in flight, and those that they trigger.
    pub(crate) fn deliver(&mut self) {
        // No script needs this many messages, unless two machines reply to each other forever.
        for _ in 0..2000 {
            let Some(at) = self.sent.iter().position(|message| !message.delivered) else {
                return;
            };
            self.deliver_message(at);
        }
        self.add_trace("the network never rests".into());
    }

    fn take_disk(&mut self, owner: quorum_core::ids::NodeNumber) -> Result<(), String> {
        let proof = Duration::from_secs(3600);
        self.claim(owner)?;
        self.deliver();
        self.begin_epoch(owner, 0, Duration::ZERO)?;
        self.write_log_frame(owner, WriteOutcome::Durable);
        self.complete_clean_round(owner, proof);
        self.deliver();
        Ok(())
    }

    fn run(&mut self, command: &Command) -> Result<(), String> {
        let words = Arguments::of(command);
        let proof = Duration::from_secs(3600);
        let who = || parse_node_number(words.at(0)?);
        match command.name.as_str() {
            "cluster" => {
                self.take_disk(parse_node_number("a")?)?;
                self.trace.clear();
            }
            "take" => {
                self.take_disk(who()?)?;
                self.trace
                    .retain(|line| line.contains("people") || line.contains("aside"));
            }
            "claim" => self.claim(who()?)?,
            "begin" => {
                let wait = words
                    .named("wait")
                    .map_or(Ok(Duration::ZERO), parse_duration)?;
                self.begin_epoch(who()?, words.count("seen")? as u64, wait)?;
            }
            "ask" => self.ask(who()?, words.at(1)?, &parse_request(&words)?)?,
            "order" => {
                let value = words.at(2)?.repeat(words.count("times")?.max(1));
                let effects = vec![set_effect(words.at(1)?, value)?];
                if let Role::Ordering(ordering) = &mut self.node(who()?).role {
                    let _position =
                        ordering.append_automatic_change(0, "failover", "an order".into(), effects);
                }
                self.drain(who()?);
            }
            "id" => self.make_id(words.at(0)?),
            "many" => {
                let count: usize = words.at(1)?.parse().map_err(|_| "not a number")?;
                for _ in 0..count {
                    if let Role::Ordering(ordering) = &mut self.node(who()?).role {
                        let _position = ordering.append_automatic_change(
                            0,
                            "failover",
                            "one of many".into(),
                            Vec::new(),
                        );
                    }
                }
                self.drain(who()?);
                self.write_log_frame(who()?, WriteOutcome::Durable);
                self.trace.clear();
            }
            "checkpoint" => {
                if let Role::Ordering(ordering) = &mut self.node(who()?).role {
                    ordering.checkpoint();
                }
                self.drain(who()?);
            }
            "empty" => self.wipe_node(who()?),
            "seen" => {
                let epoch = words.at(1)?.parse().map_err(|_| "not a number")?;
                let now = self.now;
                if let Role::Ordering(ordering) = &mut self.node(who()?).role {
                    ordering.seen_epoch(now, Epoch(epoch));
                }
                self.drain(who()?);
            }
            "wrong" => {
                let key = words.at(1)?.parse().map_err(|_| "not a key")?;
                if let Role::Ordering(ordering) = &mut self.node(who()?).role {
                    ordering.inject_corruption(&key, words.plain.contains(&"noticed"));
                }
                self.checker.stop();
            }
            "spoil" => {
                let key = words.at(1)?.parse().map_err(|_| "not a key")?;
                if let Role::Member(replica) = &mut self.node(who()?).role {
                    replica.inject_corruption(&key, true);
                }
                self.checker.stop();
            }
            "write" => {
                let fate = match words.plain.get(1) {
                    None => WriteOutcome::Durable,
                    Some(&"landed") => WriteOutcome::Landed,
                    Some(&"void") => WriteOutcome::Void,
                    Some(&"unheard") => WriteOutcome::Unheard,
                    Some(other) => return Err(format!("not a fate: {other}")),
                };
                self.write_log_frame(who()?, fate);
            }
            "deliver" => self.deliver(),
            "mail" => {
                let lines: Vec<String> = (self.sent.iter().enumerate())
                    .map(|(at, m)| {
                        format!(
                            "{at}: {} to {}: {}",
                            node_letter(m.from),
                            node_letter(m.to),
                            describe_replication(&m.message)
                        )
                    })
                    .collect();
                self.trace.extend(lines);
            }
            "arrive" => {
                let at: usize = words.at(0)?.parse().map_err(|_| "not a number")?;
                if at >= self.sent.len() {
                    return Err("there is no such message".into());
                }
                self.deliver_message(at);
            }
            "drop" => {
                self.sent
                    .iter_mut()
                    .for_each(|message| message.delivered = true);
                let owners: Vec<_> = self.owners().collect();
                for owner in owners {
                    self.send_reports(owner);
                }
            }
            "die" => self.crash_node(who()?, words.count("older")?),
            "start" => self.start(who()?),
            "prove" => self.complete_clean_round(who()?, proof),
            "pass" => self.advance_time(parse_duration(words.at(0)?)?),
            "lease" => {
                let end = self.now + parse_duration(words.at(1)?)?;
                self.book.insert(who()?, end);
            }
            "lose" => {
                let lost = self
                    .lose_last_record()
                    .ok_or("the log has nothing but its checkpoint")?;
                self.add_trace(format!("the disk loses {lost}"));
            }
            "keep-disk" => self.save_disk(),
            "put-back" => self.restore_disk(),
            "room" => {
                self.disk.room = Some(words.at(0)?.parse().map_err(|_| "not a number")?);
                self.disk.tight = words.plain.contains(&"tight");
            }
            "withdraw" => self.end_term(who()?, "it withdraws"),
            "replay" => self.replay(who()?),
            "copies" => self.print_replicas(),
            "watch" => {
                let from = parse_position(words.at(1)?)?;
                let below = words.plain.get(2).copied().unwrap_or_default();
                let text = match self.node(who()?).replica().watch(from, below, 100) {
                    Watched::StartAnew => "start anew".into(),
                    Watched::Shown { records, upto } => {
                        let shown: Vec<String> = records
                            .iter()
                            .map(|r| r.transaction().reason.clone())
                            .collect();
                        format!("{shown:?}, go on from {upto}")
                    }
                };
                self.add_trace(text);
            }
            "reached" => {
                let reached = self
                    .node(who()?)
                    .replica()
                    .reached(parse_position(words.at(1)?)?);
                self.add_trace(format!("{reached:?}"));
            }
            other => return Err(format!("unknown command {other}")),
        }
        Ok(())
    }

    fn print_replicas(&mut self) {
        let mut lines = Vec::new();
        for (number, node) in &self.nodes {
            let role = match &node.role {
                Role::Down(_) => "down",
                Role::Member(_) => "member",
                Role::Claimed(_) | Role::Opening(_) => "begins",
                Role::Ordering(_) => "owner",
            };
            let database = node.replica().database();
            let values: Vec<String> = (database.below(""))
                .filter(|(key, _)| !key.as_str().starts_with("fill"))
                .map(|(key, value)| format!("{key}={value}"))
                .collect();
            let name = node_letter(*number);
            lines.push(format!(
                "{name} {role} at {}: {}",
                database.position(),
                values.join(" ")
            ));
        }
        self.trace.extend(lines);
    }
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        self.world.run(command)?;
        let mut text = std::mem::take(&mut self.world.trace).join("\n");
        if let Err(why) = checker::check(&mut self.world) {
            text = format!("{text}\nBROKEN: {why}");
        }
        Ok(text)
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Script::with_guards(Guards::ALL_ON), path)
        .expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/update" => run }
