//! Tests of destroying a cluster and of giving up its disks. Each script in
//! `testscripts/coordination` is named after the behaviour it tests.
//!
//! A script runs on node `a` of a stopped cluster with the members `a`, `b` and `c`. `set` changes
//! the node's facts, and `at` advances to a time in milliseconds and polls. Replies are written as
//! `NODE=REPLY`, where `lost` means that the node did not reply in time.

use goldenscript::{Command, Context};
use quorum_core::Instant;
use quorum_core::arbitration::Stopped;
use quorum_core::change::code;
use quorum_core::coordination::destroy::{self, Destroy, Step};
use quorum_core::coordination::give_up::{self, RecoveryCoordinator};
use quorum_core::coordination::{Facts, Failure, Query, Replies};
use quorum_core::disks::manager::Slot;
use quorum_core::ids::{Epoch, NodeNumber, Position};
use std::error::Error;
use std::path::Path;
use std::time::Duration;

type Outcome<T> = Result<T, Box<dyn Error>>;

const NODES: [(&str, NodeNumber); 3] = [
    ("a", NodeNumber(1)),
    ("b", NodeNumber(2)),
    ("c", NodeNumber(3)),
];

/// How long a node must be unreachable before an operator may declare it switched off.
const STARTUP_GRACE: Duration = Duration::from_secs(3);

struct Harness {
    destroy: Destroy,
    give_up: RecoveryCoordinator,
    now: Instant,
    facts: Facts,
    disks_are_idle: bool,
    /// Whether the latest `destroy` command was confirmed with `yes`.
    confirmed: bool,
}

impl Harness {
    fn new() -> Self {
        let mut facts = Facts::new(NodeNumber(1), "a", "alpha", "/dev/quorum", false);
        facts.nodes = NODES.map(|(name, node)| (name.to_owned(), node)).into();
        facts.members = [2, 3].map(NodeNumber).into();
        facts.reachable = facts.members.clone();
        facts.has_owner = true;
        facts.is_stopped = true;
        Self {
            destroy: Destroy::default(),
            give_up: RecoveryCoordinator::default(),
            now: Instant::ZERO,
            facts,
            disks_are_idle: false,
            confirmed: false,
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Outcome<()> {
        let facts = &mut self.facts;
        match key {
            "owner" => facts.has_owner = value.parse()?,
            "left" => facts.has_left = value.parse()?,
            "stopped" => facts.is_stopped = value.parse()?,
            "held" => facts.is_held = value.parse()?,
            "without-disk" => facts.without_disk = value.parse()?,
            "held-group" => facts.held_group = Some(value.into()),
            "running-group" => facts.running_group = Some(value.into()),
            "disks-idle" => self.disks_are_idle = value.parse()?,
            "off" => {
                facts.members.remove(&number(value)?);
                facts.reachable.remove(&number(value)?);
                facts.last_loss = Some(self.now);
            }
            "evicted" => {
                facts.nodes.remove(value);
                facts.evicted.insert(value.into());
            }
            _ => return Err(format!("unknown fact {key}").into()),
        }
        Ok(())
    }

    fn poll(&mut self) -> String {
        let Some(teardown) = self.destroy.teardown() else {
            return String::new();
        };
        let is_last = self.facts.reachable.is_empty();
        let due = teardown.poll(self.now, self.disks_are_idle, is_last);
        let reply = |is_clean| {
            if is_clean {
                "reply clean"
            } else {
                "reply unclean"
            }
        };
        let orders = [
            due.reply.map(reply),
            due.respond.then_some("respond"),
            due.exit.then_some("exit"),
        ];
        let line = |order| format!("{}: {order}\n", self.now);
        orders.into_iter().flatten().map(line).collect()
    }
}

impl goldenscript::Runner for Harness {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Outcome<String> {
        let mut args = command.consume_args();
        let words: Vec<_> = std::iter::from_fn(|| args.next_pos()).collect();
        let pairs: Vec<_> = std::iter::from_fn(|| args.next_key()).collect();
        let (now, facts) = (self.now, &self.facts);
        let result = match (command.name.as_str(), words.as_slice()) {
            ("set", []) => {
                for (key, value) in pairs {
                    self.set(key, value)?;
                }
                Ok(String::new())
            }
            ("at", [ms]) => {
                self.now = Instant::since_zero(Duration::from_millis(ms.parse()?));
                Ok(self.poll())
            }
            ("destroy", [] | ["yes"]) => {
                self.confirmed = !words.is_empty();
                let query = self.destroy.on_request(facts, self.confirmed);
                query.map(|query| describe_query("MayEnd", &query))
            }
            ("destroy-replies", []) => {
                let replies = parse_replies(&pairs, parse_destroy_reply)?;
                let step = self
                    .destroy
                    .on_replies(now, facts, self.confirmed, &replies);
                step.map(describe_step)
            }
            ("may-end", [] | ["yes"]) => {
                let consent = self.destroy.may_end(facts, !words.is_empty());
                consent.map(|()| "consent".into())
            }
            ("end-from", [coordinator, held @ ..]) => {
                let held = held.iter().map(|disk| slot(disk)).collect::<Outcome<_>>()?;
                let accepts = self.destroy.on_end(now, facts, number(coordinator)?, held);
                Ok(if accepts {
                    "release the disks"
                } else {
                    "reply empty"
                }
                .into())
            }
            ("arbiter-stopped", [disk, how]) => {
                let teardown = self.destroy.teardown().ok_or("no teardown")?;
                teardown.on_arbiter_stopped(slot(disk)?, &parse_stopped(how)?);
                Ok(String::new())
            }
            ("give-up", without @ [] | ["without", without @ ..]) => {
                let without: Vec<_> = without.iter().copied().map(String::from).collect();
                let query =
                    self.give_up
                        .on_request(now, facts, Instant::ZERO, STARTUP_GRACE, &without);
                query.map(|query| describe_query("GiveUp", &query))
            }
            ("give-up-replies", []) => {
                let positions = self
                    .give_up
                    .on_replies(parse_replies(&pairs, parse_give_up_reply)?);
                positions.map(|positions| format!("agreed: {positions:?}"))
            }
            (name, _) => return Err(format!("invalid command {name}").into()),
        };
        Ok(result.unwrap_or_else(describe_failure))
    }
}

fn number(name: &str) -> Outcome<NodeNumber> {
    let node = NODES.iter().find(|(known, _)| *known == name);
    Ok(node.ok_or("unknown node")?.1)
}

fn slot(disk: &str) -> Outcome<Slot> {
    Ok(Slot(disk.trim_start_matches("disk").parse()?))
}

fn parse_stopped(word: &str) -> Outcome<Stopped> {
    Ok(match word {
        "released" => Stopped::Released { confirmed: true },
        "unconfirmed" => Stopped::Released { confirmed: false },
        "withdrawn" => Stopped::Withdrawn,
        _ => return Err(format!("unknown outcome {word}").into()),
    })
}

fn parse_replies<T>(pairs: &[(&str, &str)], parse: fn(&str) -> Outcome<T>) -> Outcome<Replies<T>> {
    let (mut answers, mut unresponsive) = (Vec::new(), Vec::new());
    for &(node, reply) in pairs {
        match reply {
            "lost" => unresponsive.push(node.to_owned()),
            _ => answers.push((node.to_owned(), parse(reply)?)),
        }
    }
    Ok(Replies::new(answers, unresponsive))
}

fn parse_destroy_reply(word: &str) -> Outcome<destroy::Reply> {
    use destroy::Reply;
    Ok(match word {
        "consents" | "declines" => Reply::Empty,
        "objects" => Reply::Objection(Failure::new(code::REFUSED, "(objection)", "(advice)")),
        "clean" => Reply::Ended { is_clean: true },
        "unclean" => Reply::Ended { is_clean: false },
        "invalid" => Reply::Invalid,
        _ => return Err(format!("unknown reply {word}").into()),
    })
}

/// Parses a node's reply: either `refuses` or, if the node agrees, the log index of its replica.
fn parse_give_up_reply(word: &str) -> Outcome<give_up::Reply> {
    Ok(match word {
        "refuses" => Err("(reason)".into()),
        _ => Ok(Position {
            epoch: Epoch(1),
            place: word.parse()?,
        }),
    })
}

fn describe_query(question: &str, query: &Query) -> String {
    let asked = NODES.iter().filter(|(_, node)| query.nodes.contains(node));
    let names: Vec<_> = asked.map(|(name, _)| *name).collect();
    format!(
        "ask {}: {question}, timeout {:?}",
        names.join(" "),
        query.timeout
    )
}

fn describe_step(step: Step) -> String {
    match step {
        Step::Preview => "respond with a preview".into(),
        Step::End(query) => describe_query("End", &query),
        Step::DeferResponse(outcome) => match outcome {
            Ok(()) => "defer success".into(),
            Err(failure) => format!("defer {}", describe_failure(failure)),
        },
    }
}

fn describe_failure(failure: Failure) -> String {
    format!(
        "error {}: {}\n  next: {}",
        failure.code, failure.message, failure.next
    )
}

fn run(path: &Path) {
    goldenscript::run(&mut Harness::new(), path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/coordination" => run }
