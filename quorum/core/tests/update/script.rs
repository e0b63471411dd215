//! The scripts under `testscripts/update`: each is one behaviour, by its name. Three nodes `a`, `b` and `c` and their disk.
//!
//! ```text
//! cluster                a takes the disk and begins the first epoch; b and c have it all
//! take b                 b claims the disk, hears the others, and begins its epoch, all unseen
//! claim b    begin b [seen=EPOCH] [wait=D]      the same by hand
//! ask a ID set KEY VALUE | delete KEY | nothing | fill N   [with=KEY] [without=KEY] [content=N] [everywhere]
//!                        a request; the same ID is the same request. fill: N values of 1000 bytes below fill/
//! id ID                  the client makes this id now, and asks later
//! order a KEY VALUE [times=N]    a change of the cluster's own; the value N times as long
//! many a N               N of them, all durable
//! write a [landed|void|unheard]  its frame becomes durable; or its write fails, and it is there or not; or it is there, and
//!                        the owner has not heard of it yet
//! withdraw b             b gives the disk up
//! deliver                all that is on its way arrives, in order, until nothing is
//! mail                   all that was ever sent, by number
//! arrive N               that one comes, late or again
//! drop                   what is on its way is lost, and the connections with it
//! die b [older=N]        with a file that is N changes older than its memory;  start b
//! prove a                a clean round;   pass D
//! lease b D              b may answer with something older for so long
//! lose                   the disk loses its last record;   room N [tight]   so many records fit; tight: checkpoints do not help
//! keep-disk    put-back  somebody copies the disk; that copy takes its place
//! checkpoint a           the log wants one;   empty c   everything on that node is gone
//! seen a EPOCH           it hears that somebody has seen this epoch
//! wrong a KEY [noticed]  its memory goes wrong there; noticed: so does its digest
//! spoil c KEY            the same for a member, noticed
//! replay a    copies    watch b POSITION [KEY]    reached b POSITION
//! ```

use super::checker;
use super::words::{node, number, parcel, position};
use super::world::{Fate, Role, Wish, World};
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
    pub(crate) fn with(guards: Guards) -> Self {
        Self {
            world: World::new(guards),
        }
    }
}

/// The arguments of a command.
struct Words<'a> {
    plain: Vec<&'a str>,
    named: Vec<(&'a str, &'a str)>,
}

impl<'a> Words<'a> {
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

fn span(text: &str) -> Result<Duration, String> {
    quorum_sim::words::duration(text)
}

fn set(key: &str, value: impl Into<Value>) -> Result<Effect, String> {
    let key = key.parse().map_err(|why| format!("{key}: {why}"))?;
    Ok(Effect::Set(key, value.into()))
}

fn wish(words: &Words<'_>) -> Result<Wish, String> {
    let effects = match words.at(2)? {
        "set" => vec![set(words.at(3)?, words.at(4)?)?],
        "delete" => vec![Effect::Delete(
            words.at(3)?.parse().map_err(|_| "not a key")?,
        )],
        "nothing" => Vec::new(),
        "fill" => {
            let count: usize = words.at(3)?.parse().map_err(|_| "not a number")?;
            let prefix = words.at(1)?;
            let one = |n| set(&format!("fill/{prefix}/{n}"), "x".repeat(1000));
            (0..count).map(one).collect::<Result<_, _>>()?
        }
        other => return Err(format!("not a change: {other}")),
    };
    Ok(Wish {
        effects,
        only_with: words.named("with").map(str::to_owned),
        only_without: words.named("without").map(str::to_owned),
        everywhere: words.plain.contains(&"everywhere"),
        content: u32::try_from(words.count("content")?).unwrap_or_default(),
    })
}

impl World {
    /// Everything that is on its way arrives, and what that brings.
    pub(crate) fn deliver(&mut self) {
        // More than any script brings about: then two machines answer each other for ever.
        for _ in 0..2000 {
            let Some(at) = self.sent.iter().position(|message| !message.came) else {
                return;
            };
            self.arrive(at);
        }
        self.say("the network never rests".into());
    }

    fn take(&mut self, owner: quorum_core::ids::NodeNumber) -> Result<(), String> {
        let proof = Duration::from_secs(3600);
        self.claim(owner)?;
        self.deliver();
        self.begin(owner, 0, Duration::ZERO)?;
        self.write(owner, Fate::Durable);
        self.prove(owner, proof);
        self.deliver();
        Ok(())
    }

    fn run(&mut self, command: &Command) -> Result<(), String> {
        let words = Words::of(command);
        let proof = Duration::from_secs(3600);
        let who = || number(words.at(0)?);
        match command.name.as_str() {
            "cluster" => {
                self.take(number("a")?)?;
                self.told.clear();
            }
            "take" => {
                self.take(who()?)?;
                self.told
                    .retain(|line| line.contains("people") || line.contains("aside"));
            }
            "claim" => self.claim(who()?)?,
            "begin" => {
                let wait = words.named("wait").map_or(Ok(Duration::ZERO), span)?;
                self.begin(who()?, words.count("seen")? as u64, wait)?;
            }
            "ask" => self.ask(who()?, words.at(1)?, &wish(&words)?)?,
            "order" => {
                let value = words.at(2)?.repeat(words.count("times")?.max(1));
                let effects = vec![set(words.at(1)?, value)?];
                if let Role::Ordering(ordering) = &mut self.node(who()?).role {
                    let _position = ordering.order(0, "failover", "an order".into(), effects);
                }
                self.drain(who()?);
            }
            "id" => self.make_id(words.at(0)?),
            "many" => {
                let count: usize = words.at(1)?.parse().map_err(|_| "not a number")?;
                for _ in 0..count {
                    if let Role::Ordering(ordering) = &mut self.node(who()?).role {
                        let _position =
                            ordering.order(0, "failover", "one of many".into(), Vec::new());
                    }
                }
                self.drain(who()?);
                self.write(who()?, Fate::Durable);
                self.told.clear();
            }
            "checkpoint" => {
                if let Role::Ordering(ordering) = &mut self.node(who()?).role {
                    ordering.checkpoint();
                }
                self.drain(who()?);
            }
            "empty" => self.empty(who()?),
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
                    ordering.go_wrong(&key, words.plain.contains(&"noticed"));
                }
                self.checker.stop();
            }
            "spoil" => {
                let key = words.at(1)?.parse().map_err(|_| "not a key")?;
                if let Role::Member(copy) = &mut self.node(who()?).role {
                    copy.go_wrong(&key, true);
                }
                self.checker.stop();
            }
            "write" => {
                let fate = match words.plain.get(1) {
                    None => Fate::Durable,
                    Some(&"landed") => Fate::Landed,
                    Some(&"void") => Fate::Void,
                    Some(&"unheard") => Fate::Unheard,
                    Some(other) => return Err(format!("not a fate: {other}")),
                };
                self.write(who()?, fate);
            }
            "deliver" => self.deliver(),
            "mail" => {
                let lines: Vec<String> = (self.sent.iter().enumerate())
                    .map(|(at, m)| {
                        format!(
                            "{at}: {} to {}: {}",
                            node(m.from),
                            node(m.to),
                            parcel(&m.parcel)
                        )
                    })
                    .collect();
                self.told.extend(lines);
            }
            "arrive" => {
                let at: usize = words.at(0)?.parse().map_err(|_| "not a number")?;
                if at >= self.sent.len() {
                    return Err("there is no such message".into());
                }
                self.arrive(at);
            }
            "drop" => {
                self.sent.iter_mut().for_each(|message| message.came = true);
                let owners: Vec<_> = self.owners().collect();
                for owner in owners {
                    self.greet(owner);
                }
            }
            "die" => self.die(who()?, words.count("older")?),
            "start" => self.start(who()?),
            "prove" => self.prove(who()?, proof),
            "pass" => self.pass(span(words.at(0)?)?),
            "lease" => {
                let end = self.now + span(words.at(1)?)?;
                self.book.insert(who()?, end);
            }
            "lose" => {
                let lost = self
                    .lose()
                    .ok_or("the log has nothing but its checkpoint")?;
                self.say(format!("the disk loses {lost}"));
            }
            "keep-disk" => self.keep_disk(),
            "put-back" => self.put_back(),
            "room" => {
                self.disk.room = Some(words.at(0)?.parse().map_err(|_| "not a number")?);
                self.disk.tight = words.plain.contains(&"tight");
            }
            "withdraw" => self.end(who()?, "it withdraws"),
            "replay" => self.replay(who()?),
            "copies" => self.copies(),
            "watch" => {
                let from = position(words.at(1)?)?;
                let below = words.plain.get(2).copied().unwrap_or_default();
                let text = match self.node(who()?).copy().watch(from, below, 100) {
                    Watched::StartAnew => "start anew".into(),
                    Watched::Shown { records, upto } => {
                        let shown: Vec<String> = records
                            .iter()
                            .map(|r| r.transaction().reason.clone())
                            .collect();
                        format!("{shown:?}, go on from {upto}")
                    }
                };
                self.say(text);
            }
            "reached" => {
                let reached = self.node(who()?).copy().reached(position(words.at(1)?)?);
                self.say(format!("{reached:?}"));
            }
            other => return Err(format!("unknown command {other}")),
        }
        Ok(())
    }

    fn copies(&mut self) {
        let mut lines = Vec::new();
        for (number, node) in &self.nodes {
            let role = match &node.role {
                Role::Down(_) => "down",
                Role::Member(_) => "member",
                Role::Claimed(_) | Role::Opening(_) => "begins",
                Role::Ordering(_) => "owner",
            };
            let database = node.copy().database();
            let values: Vec<String> = (database.below(""))
                .filter(|(key, _)| !key.as_str().starts_with("fill"))
                .map(|(key, value)| format!("{key}={value}"))
                .collect();
            let name = super::words::node(*number);
            lines.push(format!(
                "{name} {role} at {}: {}",
                database.position(),
                values.join(" ")
            ));
        }
        self.told.extend(lines);
    }
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        self.world.run(command)?;
        let mut text = std::mem::take(&mut self.world.told).join("\n");
        if let Err(why) = checker::check(&mut self.world) {
            text = format!("{text}\nBROKEN: {why}");
        }
        Ok(text)
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Script::with(Guards::ALL_ON), path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/update" => run }
