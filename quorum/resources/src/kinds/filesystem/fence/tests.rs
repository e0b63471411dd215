//! Runs the scripts in `testscripts/fence`, in which nodes take an emulated disk in turn, each
//! through its own nexus.
//!
//! * `a: take 7`, `keep 7`, `look 7`, `give-back 7`: the node acts for assignment 7 of the group
//!   `web`
//! * `a: take 7 group=db`: the same for another group
//! * `a: register 0xb2`, `reserve 0xb2`, `clear 0xb2`: an operator acts on that node
//! * `power-cycle`: the disk loses power
//!
//! Each command prints its messages and the resulting state of the disk.

use super::super::key::Assignment;
use super::keeping::Upkeep;
use super::{Fence, OpenDisk};
use goldenscript::{Command, Context};
use quorum_core::ids::{Epoch, Position};
use scsi::disk::Options;
use scsi::emulated;
use scsi::procedures::write_probe::{SessionMatch, is_shut_out, match_session};
use scsi::reservation::{
    Answer, Key, NexusId, PersistentState, RegisterOptions, Registration, Reply, ReservationType,
    Verb,
};
use scsi::wire::transport_id::TransportId;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;
use test_support::Scratch;

const TIMEOUT: Duration = Duration::from_secs(30);

struct Script {
    disk: Scratch,
    output: String,
}

impl Script {
    fn name(&self, nexus: &str) -> String {
        format!("emu:{}?nexus={nexus}&size=1M", self.disk.display())
    }

    fn send(&self, nexus: &str, verb: &Verb) -> Result<Answer, Box<dyn Error>> {
        let mut disk = scsi::disk::open(&self.name(nexus), &Options::default())?;
        let path = &mut disk.paths[0].reservations;
        Ok(loop {
            let answer = path.perform(verb, TIMEOUT).answer;
            if !matches!(answer, Answer::Attention(_)) {
                break answer;
            }
        })
    }

    fn state(&self) -> Result<String, Box<dyn Error>> {
        let Answer::Done(Reply::State(state)) = self.send("eye", &Verb::ReadState)? else {
            return Err("the disk does not tell its state".into());
        };
        Ok(format_state(&state))
    }
}

fn format_state(state: &PersistentState) -> String {
    let registrant = |entry: &Registration| {
        let nexus = match &entry.nexus {
            Some(NexusId::Scsi { initiator, .. }) => emulated::nexus_name(initiator),
            Some(NexusId::Nvme { .. }) | None => None,
        };
        format!(" {}={}", nexus.unwrap_or("?"), entry.key)
    };
    let registered: String = state.registrations.iter().map(registrant).collect();
    let held = state.reservation.map_or("free".to_owned(), |held| {
        let key = held.key.map_or("all".to_owned(), |key| key.to_string());
        format!("held by {key} {}", held.kind)
    });
    format!("disk:{registered}; {held}\n")
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Result<String, Box<dyn Error>> {
        self.output.clear();
        let mut arguments = command.consume_args();
        if command.name == "power-cycle" {
            arguments.reject_next()?;
            let mut unit = emulated::open(&self.name("eye"), TIMEOUT)?;
            unit.power_cycle(TIMEOUT)?;
            return self.state();
        }
        let node = context
            .prefix
            .as_deref()
            .ok_or("which node? write a: take 7")?;
        let number = arguments.next_pos().ok_or("which number?")?;
        let group = arguments.take_key("group").unwrap_or("web");
        arguments.reject_next()?;
        if let Some(digits) = number.strip_prefix("0x") {
            let key = Key::new(u64::from_str_radix(digits, 16)?).ok_or("a key is not 0")?;
            let kind = ReservationType::WriteExclusive;
            let verb = match command.name.as_str() {
                "register" => Verb::Register {
                    existing: None,
                    new: Some(key),
                    options: RegisterOptions::default(),
                },
                "reserve" => Verb::Reserve { key, kind },
                "clear" => Verb::Clear { key },
                other => return Err(format!("no operator does {other}").into()),
            };
            let answer = self.send(node, &verb)?;
            if !matches!(answer, Answer::Done(_)) {
                return Err(format!("{answer:?}").into());
            }
            return self.state();
        }
        let position = Position {
            epoch: Epoch(1),
            place: number.parse()?,
        };
        let assignment = Assignment::new("alpha", group, position);
        let fence = Fence::new(self.name(node), assignment, TIMEOUT);
        let output = &mut self.output;
        let mut report = |words: &str| output.push_str(&format!("{words}\n"));
        let outcome = match command.name.as_str() {
            "take" => fence.take(&mut report),
            "keep" => fence.check_and_repair(),
            "look" => fence.verify(),
            "give-back" => fence.release(),
            other => return Err(format!("no node does {other}").into()),
        };
        if let Err(trouble) = outcome {
            writeln!(self.output, "refused: {trouble}")?;
        }
        let disk = self.disk.display().to_string();
        Ok(self.output.replace(&disk, "DISK") + &self.state()?)
    }
}

fn run(path: &Path) {
    let disk = Scratch::vacant();
    let mut script = Script {
        disk,
        output: String::new(),
    };
    let ended = goldenscript::run(&mut script, path);
    ended.unwrap();
}

#[test]
fn disk_without_aptpl_is_released_while_another_host_is_registered() {
    let disk = Scratch::vacant();
    let script = Script {
        disk,
        output: String::new(),
    };
    let position = Position {
        epoch: Epoch(1),
        place: 7,
    };
    let assignment = Assignment::new("alpha", "web", position);
    let fence = Fence::new(script.name("a&behaviour=tgt"), assignment, TIMEOUT);
    fence.take(&mut |_| {}).unwrap();
    let register = Verb::Register {
        existing: None,
        new: Key::new(0xb2),
        options: RegisterOptions::default(),
    };
    let _answer = script.send("b", &register).unwrap();
    let given_back = fence.release();
    let state = script.state().unwrap();
    given_back.unwrap();
    assert_eq!(state, "disk: ?=0xb2; free\n");
}

#[test]
fn disk_without_preempt_and_abort_is_taken_over() {
    let disk = Scratch::vacant();
    let fences = [("a", 7), ("b", 8)].map(|(nexus, place)| {
        let name = format!("emu:{}?nexus={nexus}&size=1M&behaviour=tgt", disk.display());
        let epoch = Epoch(1);
        let assignment = Assignment::new("alpha", "web", Position { epoch, place });
        Fence::new(name, assignment, TIMEOUT)
    });
    let taken = fences.each_ref().map(|one| one.take(&mut |_| {}).is_ok());
    let held = fences.map(|one| one.verify().is_ok());
    assert_eq!((taken, held), ([true, true], [false, true]));
}

/// Returns a disk and the fence of its nexus `a`.
fn fenced_disk() -> (Script, Fence) {
    let disk = Scratch::vacant();
    let script = Script {
        disk,
        output: String::new(),
    };
    let assignment = Assignment::new(
        "alpha",
        "web",
        Position {
            epoch: Epoch(1),
            place: 7,
        },
    );
    let fence = Fence::new(script.name("a"), assignment, TIMEOUT);
    (script, fence)
}

#[test]
fn a_new_session_that_looks_like_the_old_one_is_asked_and_registered() {
    let (script, mut fence) = fenced_disk();
    fence.take(&mut |_| {}).unwrap();
    let mut opened = OpenDisk::open(&script.name("new"), TIMEOUT).unwrap();
    let mut initiator = emulated::initiator("a");
    if let TransportId::Iscsi { isid, .. } = &mut initiator {
        *isid = None;
    }
    opened.disk.paths[0].nexus = Some(NexusId::Scsi {
        initiator,
        relative_target_port: Some(1),
    });
    for (has_lease, expected) in [
        (false, SessionMatch::Stale),
        (true, SessionMatch::Confirmed),
    ] {
        fence.permit = std::sync::Arc::new(move || has_lease);
        let found = fence.keep_open(&mut opened, Upkeep::Everything).unwrap();
        assert_eq!(found.unregistered.is_empty(), has_lease);
        let (state, paths) = (opened.state().unwrap(), &mut opened.disk.paths);
        assert_eq!(
            match_session(paths, 0, &state, TIMEOUT, &mut Vec::new()),
            expected
        );
        assert_eq!(is_shut_out(paths, 0, &state, TIMEOUT), !has_lease);
    }
    let conflict = |nexus| quorum_host::conflict::describe(&script.name(nexus));
    assert!(conflict("b").unwrap().contains("reservation conflict"));
    assert_eq!(conflict("a"), None);
}

#[test]
fn a_disk_with_another_wwid_is_left_alone_and_fails_its_check() {
    let (script, mut fence) = fenced_disk();
    fence.wwid = Some("naa.1".to_owned());
    for outcome in [
        fence.take(&mut |_| {}),
        fence.check_and_repair(),
        fence.release(),
    ] {
        assert!(outcome.unwrap_err().0.contains("instead of naa.1"));
    }
    assert_eq!(script.state().unwrap(), "disk:; free\n");
}

test_each_file::test_each_path! { in "./quorum/testscripts/fence" => run }
