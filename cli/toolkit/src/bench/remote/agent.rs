//! `qctl bench agent`: runs the other host's node.
//!
//! The agent ends when its input closes or stays silent, and on a signal. It then kills its
//! contender and cleans the disk. Its main thread never writes to the connection, so a connection
//! that hangs cannot prevent that.

use super::wire::{FromAgent, Open, Opened, PREFIX, Performed, Request, SILENCE_MAX, nexuses_of};
use super::{REMOTE_NODE, SAME_VERSION};
use crate::bench::conditions::Conditions;
use crate::bench::node::LocalNode;
use crate::bench::plan;
use crate::bench::test_disk::TestDisk;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{Colour, Output};
use crate::common::timer_probe::TimerProbe;
use crate::common::{Context, Global};
use crate::contest::contender::each_line;
use crate::contest::{Contest, ContestMessage};
use crate::disk::condition::{Admission, Condition};
use crate::disk::{opening, wanted};
use scsi::reservation::Key;
use serde_json::{Value, json};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::{io, thread};

/// Capacity of each queue, in messages.
const QUEUE_CAPACITY: usize = 4096;

enum Input {
    Line(String),
    End,
}

struct Agent {
    /// Declared before the disk, so that the contender is dead when the disk is cleaned.
    node: LocalNode,
    site: Option<TestDisk>,
    probe: TimerProbe,
    global: Global,
}

/// Serves requests from standard input.
pub(in crate::bench) fn serve(context: &Context) -> Exit {
    let contest = Contest::with_hangup();
    let mut agent = Agent {
        node: LocalNode::new(REMOTE_NODE, contest.sender()),
        site: None,
        probe: TimerProbe::start(),
        global: context.global.clone(),
    };
    let (inputs_tx, inputs) = sync_channel(QUEUE_CAPACITY);
    let outbox = start_writer();
    start_forwarder(contest, outbox.clone(), inputs_tx.clone());
    thread::spawn(move || {
        each_line(io::stdin(), |line| {
            inputs_tx.send(Input::Line(line.to_owned())).is_ok()
        });
        drop(inputs_tx.send(Input::End));
    });
    while let Ok(Input::Line(line)) = inputs.recv_timeout(SILENCE_MAX) {
        if line.trim().is_empty() {
            continue;
        }
        let response = agent.handle(&line).map_err(|failure| failure.document());
        if outbox.try_send(FromAgent::Response(response)).is_err() {
            break;
        }
    }
    Exit::Done
}

fn start_writer() -> SyncSender<FromAgent> {
    let (outbox, messages) = sync_channel::<FromAgent>(QUEUE_CAPACITY);
    thread::spawn(move || {
        let mut output = Output::new(true, Colour::Always);
        for message in messages {
            // The reader of the input detects a lost connection.
            drop(output.print_raw(format!("{PREFIX}{}\n", json!(message)).as_bytes()));
        }
    });
    outbox
}

fn start_forwarder(contest: Contest, outbox: SyncSender<FromAgent>, inputs: SyncSender<Input>) {
    thread::spawn(move || {
        loop {
            let message = match contest.receive(SILENCE_MAX) {
                Some(ContestMessage::Event(record)) => FromAgent::Event(record),
                Some(ContestMessage::Exited(incarnation)) => FromAgent::Exited(incarnation),
                Some(ContestMessage::Sent(..)) | None => continue,
                Some(ContestMessage::Interrupted) => break,
            };
            if outbox.try_send(message).is_err() {
                break;
            }
        }
        drop(inputs.send(Input::End));
    });
}

impl Agent {
    fn handle(&mut self, line: &str) -> Result<Value, Failure> {
        let invalid = |why: &str| Failure::usage(format!("invalid request: {why}"), SAME_VERSION);
        let request = serde_json::from_str(line).map_err(|error| invalid(&error.to_string()))?;
        Ok(match (request, &mut self.site) {
            (Request::Open(open), None) => json!(self.open(open)?),
            (Request::Open(_), Some(_)) | (_, None) => return Err(invalid("out of order")),
            (Request::Sees(key), Some(site)) => json!(sees(site, key.and_then(Key::new))?),
            (Request::Admit(options), Some(site)) => {
                site.admit(&options)?;
                Value::Null
            }
            (Request::Perform(action), Some(site)) => {
                let at_ns = self.node.perform(&action, site)?;
                json!(Performed { at_ns })
            }
            (Request::Reap, Some(_)) => json!(self.node.reap()),
            (Request::TakeWorstDelay, Some(_)) => json!(self.probe.take_worst_delay()),
        })
    }

    fn open(&mut self, open: Open) -> Result<Opened, Failure> {
        let name = wanted::find(open.name.as_deref(), &open.wwid)?.remove(0);
        opening::reject_missing_disk(&name)?;
        let mut global = self.global.clone();
        global.initiator = global.initiator.or(open.initiator);
        global.chap_file = global.chap_file.or(open.chap_file);
        let site = TestDisk::open_on_one_of_two_hosts(&name, REMOTE_NODE, &global)?;
        wanted::verify(&name, &site.identity, &open.wwid)?;
        let mut session = site.inspect(&name)?;
        let condition = Condition::with_admission(&mut session, 0);
        let opened = Opened {
            conditions: Conditions::now(&name, site.way.name(), &site.identity, None),
            nexuses: nexuses_of(&session),
            refusals: plan::refusals(&session, &condition, open.options.mode()),
        };
        self.site = Some(site);
        Ok(opened)
    }
}

fn sees(site: &TestDisk, key: Option<Key>) -> Result<bool, Failure> {
    let mut session = site.inspect(site.name())?;
    Ok(match key {
        Some(key) => session.read()?.state.has_key(key),
        None => Condition::with_admission(&mut session, 0).admission == Some(Admission::ShutOut),
    })
}
