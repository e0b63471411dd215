//! Scripted worlds with a guest. Each command prints the resulting log records and guest events.
//!
//! ```text
//! guest N [other]         three nodes, with a as owner and the guest on N;
//!                         `other` adds a second resource to the group
//! guest N newest          the same, at the newest protocol level instead of the first
//! move N | stop | leave N operator requests
//! qctl NOUN VERB …        any other request
//! until PHASE             libvirt advances to PHASE and waits: copying, paused, taken
//! until left              runs until libvirt terminates the guest on the source
//! until WORD              runs until a log record contains WORD
//! go                      libvirt continues
//! break [paused]          the migration fails; libvirt resumes the source unless `paused`
//! power N | boot N        N loses power, or boots
//! stall N D | restart N   N's service stalls for D, or restarts
//! exit N                  N's service exits until `boot`
//! by-hand N on|off        an administrator starts or stops the guest on N with virsh
//! migrate N M             an administrator migrates the guest from N to M with virsh
//! crash N                 the cluster's guest process on N dies
//! disk silent|answers     whether the quorum disk responds
//! wait D                  advances time
//! ```

use super::GROUP;
use super::libvirt::Phase;
use crate::cluster::World;
use crate::cluster::initial_log::node_name;
use crate::typed::{Words, span};
use goldenscript::{Command, Context};
use quorum_core::change::Verb;
use quorum_core::node::{Answer, Guards};
use std::error::Error;
use std::fmt::Write as _;
use std::time::Duration;

const SCAN_INTERVAL: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(1);

/// The runner for a script with a guest.
#[derive(Default)]
pub struct GuestScript(Option<World>);

fn parse_node_number(name: &str) -> Result<u8, String> {
    let found = (1..=3).find(|number| node_name(*number) == name);
    found.ok_or_else(|| format!("there is no node {name}"))
}

impl World {
    /// Runs until `is_done` returns true for the world and the output so far, or until the timeout
    /// `most` expires.
    fn run_guest_until(
        &mut self,
        most: Duration,
        is_done: impl Fn(&Self, &str) -> bool,
    ) -> (String, bool) {
        let (end, mut text) = (self.now + most, String::new());
        loop {
            let records = self.truth.unread.replace(Vec::new()).unwrap_or_default();
            let records = records
                .iter()
                .filter(|one| one.who != "membership" && one.reason.contains(GROUP));
            for record in records {
                let _ = writeln!(text, "log: {}", record.reason);
            }
            for line in std::mem::take(&mut self.guests.trace) {
                let _ = writeln!(text, "{line}");
            }
            let is_done = is_done(self, &text);
            if is_done || self.now >= end || self.is_broken() {
                return (text, is_done);
            }
            self.run(STEP);
            if self.guests.next_scan.is_some_and(|due| self.now >= due) {
                self.guests.next_scan = Some(self.now + SCAN_INTERVAL);
                (1..=3).for_each(|number| self.scan_for_foreign_guest(number));
            }
        }
    }

    fn run_until_output(&mut self, word: &str) -> Result<String, String> {
        let phase = match word {
            "copying" => Some(Phase::Copying),
            "paused" => Some(Phase::Paused),
            "taken" => Some(Phase::Taken),
            _ => None,
        };
        self.guests.holds_at = phase;
        let (text, is_done) =
            self.run_guest_until(Duration::from_secs(30), |world, text| match phase {
                Some(phase) => world.guests.transfers.iter().any(|one| one.phase == phase),
                None if word == "left" => text.contains("libvirt ends"),
                None => text
                    .lines()
                    .any(|line| line.starts_with("log: ") && line.contains(word)),
            });
        if is_done {
            Ok(text)
        } else {
            Err(format!("{word} never comes: {text}"))
        }
    }

    fn set_foreign_guest(&mut self, number: u8, runs: bool) {
        self.guests.host_state_mut(number).has_foreign = runs;
        self.guests.next_scan = Some(self.now + SCAN_INTERVAL);
        self.scan_for_foreign_guest(number);
    }

    fn answer_to(&mut self, ticket: Option<u64>) -> String {
        let answer =
            |world: &Self| ticket.and_then(|ticket| world.operators.answers.get(&ticket).cloned());
        let (text, _) =
            self.run_guest_until(Duration::from_secs(10), |world, _| answer(world).is_some());
        match answer(self) {
            Some(Answer::Refused { refusal }) => format!("{text}refused: {refusal}\n"),
            Some(_) | None => text,
        }
    }

    fn run_guest_command(&mut self, name: &str, words: &Words) -> Result<String, String> {
        let node = || parse_node_number(words.at(0)?);
        match name {
            "move" => {
                let ticket = self.move_guest(Some(words.at(0)?.to_owned()));
                return Ok(self.answer_to(ticket));
            }
            "stop" => {
                let ticket = self.ask_anywhere(Verb::StopGroup {
                    group: GROUP.into(),
                });
                return Ok(self.answer_to(ticket));
            }
            "leave" => {
                let node = words.at(0)?.to_owned();
                let ticket = self.ask_anywhere(Verb::LeaveNode { node });
                return Ok(self.answer_to(ticket));
            }
            "qctl" => {
                let ticket = self.ask_anywhere(crate::typed::verb(words)?);
                return Ok(self.answer_to(ticket));
            }
            "until" => return self.run_until_output(words.at(0)?),
            "wait" => {
                let (text, _) = self.run_guest_until(span(words.at(0)?)?, |_, _| false);
                let on: Vec<String> = self.guests.running().into_iter().map(node_name).collect();
                let on = on.first().map_or("no node", String::as_str);
                return Ok(format!(
                    "{text}=> runs on {on}; boots: {}\n",
                    self.guests.boots
                ));
            }
            "go" => self.guests.holds_at = None,
            "break" => self.break_migration(words.at(0).is_ok()),
            "by-hand" => self.set_foreign_guest(node()?, words.at(1)? == "on"),
            "migrate" => {
                self.set_foreign_guest(parse_node_number(words.at(1)?)?, true);
                self.guests.host_state_mut(node()?).has_departure = true;
                self.set_foreign_guest(node()?, false);
                // The worker delays its report of the exit.
                self.run(SCAN_INTERVAL);
                return self.run_guest_command("crash", words);
            }
            "crash" => {
                self.guests.host_state_mut(node()?).qemu = None;
                self.poll_guest_workers();
            }
            "power" => self.kill(node()?),
            "exit" => self.stop_service(node()?),
            "boot" => self.start_again(node()?),
            "stall" => self.stall(node()?, span(words.at(1)?)?),
            "restart" => {
                self.stop_service(node()?);
                self.start_again(node()?);
            }
            "disk" if words.at(0)? == "silent" => self.silent.extend([1, 2, 3]),
            "disk" => self.end_disk_outages(),
            other => return Err(format!("unknown command {other}")),
        }
        Ok(String::new())
    }
}

impl goldenscript::Runner for GuestScript {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let words = Words::of(command);
        if command.name == "guest" {
            let (on, has_other) = (parse_node_number(words.at(0)?)?, words.at(1) == Ok("other"));
            // The seed chooses the protocol level.
            let seed = 1 + u64::from(words.at(1) == Ok("newest"));
            let mut world = World::with_guest(on, has_other, seed, Guards::default(), false);
            world.truth.unread = Some(Vec::new());
            world.guests.trace.clear();
            self.0 = Some(world);
            return Ok(String::new());
        }
        let world = self.0.as_mut().ok_or("a script begins with \"guest\"")?;
        let text = world.run_guest_command(&command.name, &words)?;
        match world.checkers.violations.first() {
            Some(violation) => Err(violation.clone().into()),
            None => Ok(text),
        }
    }
}
