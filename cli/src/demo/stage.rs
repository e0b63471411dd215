//! Runs the demo's nodes and prints their events in chronological order.

use super::played::{CLUSTER, NODES, Played, Struck, Written};
use super::told::{Told, What};
use crate::Context;
use crate::arbitrate::record::{Holder, Record, What as Event};
use crate::arbitrate::timeline;
use crate::contest::contender::{Contender, Role};
use crate::contest::folder::Folder;
use crate::contest::nexus::Nexus;
use crate::contest::phases::Phases;
use crate::contest::served::Served;
use crate::contest::{Contest, Heard};
use crate::exit::Failure;
use anstyle::{AnsiColor, Style};
use nix::sys::signal::Signal;
use quorum_core::times::Profile;
use scsi::wire::status::Status;
use std::collections::BTreeSet;
use std::time::Duration;

/// Time limit for the whole demo, which is as long as a new user will wait.
const PLAY_MAX: Duration = Duration::from_secs(28);

/// How long events are buffered for sorting, because they arrive through separate pipes.
pub(super) const REORDER: Duration = Duration::from_millis(25);

/// The state of a running demo.
pub(super) struct Stage<'a> {
    context: &'a mut Context,
    contest: Contest,
    folder: &'a Folder,
    target: &'a Served,
    profile: Profile,
    nodes: [Option<Contender>; NODES as usize],
    /// The observations so far.
    pub(super) played: Played,
    ends_at: Duration,
    /// Number of owners that have already been waited for.
    owners: usize,
    /// Incarnations that have exited but have not been waited for yet.
    silent: BTreeSet<u32>,
    /// The nodes that have been started at least once.
    started: BTreeSet<u8>,
    /// The lines waiting to be printed.
    waiting: Vec<Shown>,
    /// The recurring events already printed in this step. A waiting contender retries every second.
    read: BTreeSet<Repeated>,
}

/// Identifies a recurring event by its node, its action and the holder's key.
type Repeated = (u8, &'static str, Option<String>);

/// A line that is queued for printing.
enum Shown {
    Node(Box<Record>),
    Demo(Told),
}

impl Shown {
    fn at_ns(&self) -> u64 {
        match self {
            Self::Node(record) => record.monotonic_ns,
            Self::Demo(told) => told.at_ns(),
        }
    }
}

/// Why a step was aborted.
pub(super) enum Cut {
    /// An expected event did not happen.
    Failed(String),
    /// The operator interrupted the demo.
    Interrupted,
    /// The output could not be written.
    Output(Failure),
}

impl From<Failure> for Cut {
    fn from(failure: Failure) -> Self {
        Self::Output(failure)
    }
}

impl From<std::io::Error> for Cut {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl<'a> Stage<'a> {
    /// Creates a harness with no running nodes.
    pub(super) fn new(
        context: &'a mut Context,
        contest: Contest,
        folder: &'a Folder,
        target: &'a Served,
        profile: Profile,
    ) -> Self {
        Self {
            context,
            contest,
            folder,
            target,
            profile,
            nodes: [const { None }; NODES as usize],
            played: Played {
                began_ns: crate::clock::now().monotonic_ns,
                ..Played::default()
            },
            ends_at: crate::clock::since_boot() + PLAY_MAX,
            owners: 0,
            silent: BTreeSet::new(),
            started: BTreeSet::new(),
            waiting: Vec::new(),
            read: BTreeSet::new(),
        }
    }

    /// Returns the URL that initiators use for the disk.
    pub(super) fn url(&self) -> &'a str {
        self.target.url()
    }

    /// Stops any remaining nodes and returns the history.
    pub(super) fn into_played(self) -> Played {
        self.played
    }

    // ----------------------------------------------------------------- actions

    /// Starts a node's process, or restarts it after it has exited.
    pub(super) fn start(&mut self, node: u8) -> Result<(), Cut> {
        let files = self.folder.path().join(format!("host{node}"));
        let initiator = initiator(node);
        let contender = self.contest.start(&Role {
            node,
            disk: self.target.url(),
            initiator: &initiator,
            profile: self.profile.name(),
            mode: "pr",
            cluster: CLUSTER,
            host_files: Some(&files),
            options: &[String::from("--log=disk")],
            trace: false,
        })?;
        *self.slot(node) = Some(contender);
        if self.started.insert(node) {
            return Ok(());
        }
        self.tell(What::Restarted { node })
    }

    /// Returns the running nodes.
    pub(super) fn players(&self) -> Vec<u8> {
        let plays = |node: &u8| self.nodes[usize::from(*node - 1)].is_some();
        (1..=NODES).filter(plays).collect()
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub(super) fn kill(&mut self, node: u8) -> Result<Struck, Cut> {
        let struck = self.signal(node, Signal::SIGKILL)?;
        self.until_ended(node)?;
        Ok(struck)
    }

    /// Sends a signal, and returns the time just before it was sent.
    pub(super) fn signal(&mut self, node: u8, signal: Signal) -> Result<Struck, Cut> {
        let told = Told::now(What::Signal {
            node,
            signal: signal.as_str().to_owned(),
        });
        let at_ns = told.at_ns();
        // The timestamp is taken first, so that the signal's effects sort after it.
        self.contender(node)?.signal(signal);
        self.waiting.push(Shown::Demo(told));
        Ok(Struck { node, at_ns })
    }

    /// Stops a node cleanly and waits for it to exit.
    pub(super) fn stop(&mut self, node: u8) -> Result<(), Cut> {
        self.contender(node)?.signal(Signal::SIGTERM);
        let code = self.until_ended(node)?;
        self.played.codes.push((node, code));
        Ok(())
    }

    /// Waits for a node to exit and returns its exit code.
    pub(super) fn until_ended(&mut self, node: u8) -> Result<Option<i32>, Cut> {
        let life = self.contender(node)?.life();
        // The exit may already have been seen during another wait.
        while !self.silent.remove(&life) {
            self.hear_more()?;
        }
        let ended = self.slot(node).take();
        Ok(ended.and_then(|mut contender| contender.wait()))
    }

    /// Waits for the next owner and returns it. Its event may already have arrived during another
    /// wait.
    pub(super) fn until_owner(&mut self) -> Result<u8, Cut> {
        loop {
            let records = self.played.records.iter();
            let mut owners = records.filter(|record| matches!(record.what, Event::Owner { .. }));
            if let Some(owner) = owners.nth(self.owners) {
                self.owners += 1;
                return Ok(owner.node);
            }
            self.hear_more()?;
        }
    }

    /// Collects events for `span`.
    pub(super) fn watch(&mut self, span: Duration) -> Result<(), Cut> {
        let end = crate::clock::since_boot() + span;
        while self.hear_until(end)?.is_some() {}
        Ok(())
    }

    /// Opens the nexus of a node whose process has exited.
    pub(super) fn nexus_of_the_dead(&self, node: u8) -> Result<Nexus, Cut> {
        Ok(Nexus::of_the_dead(self.url(), &initiator(node))?)
    }

    /// Opens a nexus that belongs to no node.
    pub(super) fn stranger(&self) -> Result<Nexus, Cut> {
        Ok(Nexus::of_a_stranger(self.url(), &initiator(0))?)
    }

    /// Writes the test block through a node's nexus.
    pub(super) fn write(
        &mut self,
        nexus: &mut Nexus,
        node: u8,
        text: &str,
    ) -> Result<Written, Cut> {
        self.written(nexus.write(text)?, format!("node {node}'s nexus"))
    }

    /// Writes the test block through a nexus that belongs to no node.
    pub(super) fn write_as_stranger(&mut self, text: &str) -> Result<Written, Cut> {
        let status = self.stranger()?.write(text)?;
        self.written(status, "a stranger's nexus".to_owned())
    }

    fn written(&mut self, status: Status, over: String) -> Result<Written, Cut> {
        let told = Told::now(What::Write {
            over,
            status: status.to_string(),
            performed: status == Status::GOOD,
        });
        let at_ns = told.at_ns();
        self.waiting.push(Shown::Demo(told));
        self.print_old()?;
        Ok(Written { at_ns, status })
    }

    fn slot(&mut self, node: u8) -> &mut Option<Contender> {
        &mut self.nodes[usize::from(node - 1)]
    }

    fn contender(&mut self, node: u8) -> Result<&mut Contender, Cut> {
        let contender = self.slot(node).as_mut();
        contender.ok_or_else(|| Cut::Failed(format!("node {node} has ended")))
    }

    // ----------------------------------------------------------------- receiving

    fn hear_more(&mut self) -> Result<(), Cut> {
        if self.hear_until(self.ends_at)?.is_some() {
            return Ok(());
        }
        let seconds = PLAY_MAX.as_secs();
        Err(Cut::Failed(format!(
            "the play did not end within {seconds} s"
        )))
    }

    /// Receives the next message, or returns `None` at the deadline `end`.
    fn hear_until(&mut self, end: Duration) -> Result<Option<Heard>, Cut> {
        loop {
            self.print_old()?;
            let left = end.saturating_sub(crate::clock::since_boot());
            match self.contest.hear(left.min(REORDER)) {
                Some(heard) => {
                    self.take(&heard)?;
                    return Ok(Some(heard));
                }
                None if left > REORDER => {}
                None => return Ok(None),
            }
        }
    }

    fn take(&mut self, heard: &Heard) -> Result<(), Cut> {
        match heard {
            Heard::Event(record) => {
                if self.context.global.json || belongs_in_the_timeline(&record.what) {
                    self.waiting.push(Shown::Node(record.clone()));
                }
                self.played.records.push((**record).clone());
                Ok(())
            }
            Heard::Silent(life) => {
                self.silent.insert(*life);
                Ok(())
            }
            Heard::Sent(..) => Ok(()),
            Heard::Interrupted => Err(Cut::Interrupted),
        }
    }

    // ----------------------------------------------------------------- printing

    /// Prints all earlier events, and then the heading of a new step.
    pub(super) fn act(&mut self, text: &str) -> Result<(), Cut> {
        self.watch(REORDER)?;
        let text = text.to_owned();
        self.tell(What::Act { text })?;
        Ok(self.print_all()?)
    }

    /// Queues one of the demo's own events for printing.
    pub(super) fn tell(&mut self, what: What) -> Result<(), Cut> {
        self.waiting.push(Shown::Demo(Told::now(what)));
        Ok(self.print_old()?)
    }

    /// Reports the phases of the takeover by `node`.
    pub(super) fn tell_takeover(&mut self, node: u8, from: Struck) -> Result<(), Cut> {
        let phases = Phases::of(&self.played.records, node, from.at_ns);
        let phases = phases.ok_or_else(|| {
            Cut::Failed(format!("node {node} does not tell how it became the owner"))
        })?;
        self.played.takeovers.push(phases);
        self.tell(What::Takeover {
            from: from.node,
            by: node,
            phases,
        })
    }

    /// Prints the lines that are old enough that no earlier event can still arrive.
    fn print_old(&mut self) -> Result<(), Failure> {
        let before = crate::clock::since_boot().saturating_sub(REORDER);
        self.print_before(u64::try_from(before.as_nanos()).unwrap_or(u64::MAX))
    }

    /// Prints all queued lines.
    pub(super) fn print_all(&mut self) -> Result<(), Failure> {
        self.print_before(u64::MAX)
    }

    fn print_before(&mut self, before_ns: u64) -> Result<(), Failure> {
        self.waiting.sort_by_key(Shown::at_ns);
        let old = self
            .waiting
            .partition_point(|shown| shown.at_ns() < before_ns);
        for shown in self.waiting.drain(..old) {
            let began_ns = self.played.began_ns;
            match &shown {
                Shown::Demo(told) => {
                    if told.begins_an_act() {
                        self.read.clear();
                    }
                    self.context.output.event(&told.line(began_ns))?;
                }
                Shown::Node(record) => {
                    let again = repeated(record).is_some_and(|what| !self.read.insert(what));
                    if again && !self.context.global.json {
                        continue;
                    }
                    let (name, style) = name(record.node);
                    self.context.output.event(&timeline::Line {
                        record,
                        began_ns,
                        who: Some((&name, style)),
                    })?;
                }
            }
        }
        Ok(())
    }
}

/// Returns whether an event concerns the contest. Details about a node and its host are left to
/// `qctl arbitrate`.
fn belongs_in_the_timeline(what: &Event) -> bool {
    !matches!(
        what,
        Event::Started { .. }
            | Event::Remark { .. }
            | Event::Serials { .. }
            | Event::Unprivileged { .. }
            | Event::Attention { .. }
            | Event::Found { .. }
            | Event::Registered { .. }
            | Event::Taken
            | Event::Ended { .. }
            | Event::Path { .. }
    )
}

/// Identifies an event that recurs throughout a term, so that it is printed only once per step.
fn repeated(record: &Record) -> Option<Repeated> {
    let against = |holder: &Option<Holder>| holder.as_ref().and_then(|holder| holder.key.clone());
    if let Event::Waiting { holder, .. } = &record.what {
        Some((record.node, "waiting", against(holder)))
    } else if let Event::Lost { holder, .. } = &record.what {
        Some((record.node, "lost", against(holder)))
    } else if let Event::Removed { .. } = &record.what {
        Some((record.node, "removed", None))
    } else {
        None
    }
}

fn name(node: u8) -> (String, Style) {
    let colour = match node % 3 {
        1 => AnsiColor::Cyan,
        2 => AnsiColor::Magenta,
        _ => AnsiColor::Blue,
    };
    (format!("node {node}"), colour.on_default())
}

/// Returns a node's iSCSI name. The name for 0 belongs to no node.
fn initiator(node: u8) -> String {
    format!("iqn.2026-01.local.qctl:demo-{node}")
}
