//! Runs the demo's nodes and prints their events in chronological order.

use super::events::{DemoEvent, What};
use super::history::{CLUSTER, History, NODES, SentSignal, WriteOutcome};
use crate::arbitrate::record::{Holder, Record, What as Event};
use crate::arbitrate::timeline;
use crate::common::Context;
use crate::common::exit::Failure;
use crate::contest::contender::{Contender, ContenderConfig};
use crate::contest::nexus::Nexus;
use crate::contest::phases::Phases;
use crate::contest::served::ServedTarget;
use crate::contest::temp_dir::TempDir;
use crate::contest::{Contest, ContestMessage, pause};
use anstyle::{AnsiColor, Style};
use nix::sys::signal::Signal;
use quorum_protocol::times::Profile;
use scsi::wire::status::Status;
use std::collections::BTreeSet;
use std::time::Duration;

/// Time limit for the whole demo, which is as long as a new user will wait.
const DEMO_TIMEOUT: Duration = Duration::from_secs(28);

/// How long events are buffered for sorting, because they arrive through separate pipes.
pub(super) const REORDER_WINDOW: Duration = Duration::from_millis(25);

/// The state of a running demo.
pub(super) struct Harness<'a> {
    context: &'a mut Context,
    contest: Contest,
    dir: &'a TempDir,
    target: &'a ServedTarget,
    /// The last arguments of each node.
    options: Vec<String>,
    profile: Profile,
    nodes: [Option<Contender>; NODES as usize],
    /// The observations so far.
    pub(super) history: History,
    ends_at: Duration,
    /// Number of owners that `wait_for_owner` has already returned.
    owners: usize,
    /// The incarnation numbers of the processes that have exited but have not been waited for yet.
    exited: BTreeSet<u32>,
    /// The nodes that have been started at least once.
    started: BTreeSet<u8>,
    /// The lines waiting to be printed.
    waiting: Vec<QueuedLine>,
    /// The recurring events that this step of the demo has already printed. Events recur because a
    /// waiting contender retries every second.
    printed: BTreeSet<RecurringEventId>,
}

/// Identifies a recurring event by its node, its action and the holder's key.
type RecurringEventId = (u8, &'static str, Option<String>);

/// A line that is queued for printing.
enum QueuedLine {
    Node(Box<Record>),
    Demo(DemoEvent),
}

impl QueuedLine {
    fn at_ns(&self) -> u64 {
        match self {
            Self::Node(record) => record.monotonic_ns,
            Self::Demo(event) => event.at_ns(),
        }
    }
}

/// Why a step was aborted.
pub(super) enum Abort {
    /// An expected event did not happen.
    Failed(String),
    /// The operator interrupted the demo.
    Interrupted,
    /// The output could not be written.
    Output(Failure),
}

impl From<Failure> for Abort {
    fn from(failure: Failure) -> Self {
        Self::Output(failure)
    }
}

impl From<std::io::Error> for Abort {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl<'a> Harness<'a> {
    /// Creates a harness with no running nodes.
    pub(super) fn new(
        context: &'a mut Context,
        contest: Contest,
        dir: &'a TempDir,
        target: &'a ServedTarget,
        profile: Profile,
        disk_pause: Option<Duration>,
    ) -> Self {
        let mut options = vec![String::from("--log=disk")];
        options.extend(disk_pause.into_iter().flat_map(pause::arguments));
        Self {
            context,
            contest,
            dir,
            target,
            options,
            profile,
            nodes: [const { None }; NODES as usize],
            history: History {
                began_ns: crate::common::clock::now().monotonic_ns,
                ..History::default()
            },
            ends_at: crate::common::clock::since_boot() + DEMO_TIMEOUT,
            owners: 0,
            exited: BTreeSet::new(),
            started: BTreeSet::new(),
            waiting: Vec::new(),
            printed: BTreeSet::new(),
        }
    }

    /// Returns the URL that initiators use for the disk.
    pub(super) fn url(&self) -> &'a str {
        self.target.url()
    }

    /// Stops any remaining nodes and returns the history.
    pub(super) fn into_history(self) -> History {
        self.history
    }

    // ----------------------------------------------------------------- actions

    /// Starts a node's process, or restarts it after it has exited.
    pub(super) fn start(&mut self, node: u8) -> Result<(), Abort> {
        let files = self.dir.path().join(format!("host{node}"));
        let initiator = initiator(node);
        let contender = self.contest.start(&ContenderConfig {
            node,
            disk: self.target.url(),
            initiator: &initiator,
            chap_file: None,
            profile: self.profile.name(),
            mode: "pr",
            cluster: CLUSTER,
            host_files: Some(&files),
            options: &self.options,
            trace: false,
        })?;
        *self.contender_slot(node) = Some(contender);
        if self.started.insert(node) {
            return Ok(());
        }
        self.emit(What::Restarted { node })
    }

    /// Returns the running nodes.
    pub(super) fn running_nodes(&self) -> Vec<u8> {
        let is_running = |node: &u8| self.nodes[usize::from(*node - 1)].is_some();
        (1..=NODES).filter(is_running).collect()
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub(super) fn kill(&mut self, node: u8) -> Result<SentSignal, Abort> {
        let sent = self.signal(node, Signal::SIGKILL)?;
        self.wait_for_exit(node)?;
        Ok(sent)
    }

    /// Sends a signal, and returns the time just before it was sent.
    pub(super) fn signal(&mut self, node: u8, signal: Signal) -> Result<SentSignal, Abort> {
        let event = DemoEvent::now(What::Signal {
            node,
            signal: signal.as_str().to_owned(),
        });
        let at_ns = event.at_ns();
        // Send the signal after taking its timestamp, so that the signal sorts before its effects.
        self.contender(node)?.signal(signal);
        self.waiting.push(QueuedLine::Demo(event));
        Ok(SentSignal { node, at_ns })
    }

    /// Stops a node cleanly and waits for it to exit.
    pub(super) fn stop(&mut self, node: u8) -> Result<(), Abort> {
        self.contender(node)?.signal(Signal::SIGTERM);
        let code = self.wait_for_exit(node)?;
        self.history.codes.push((node, code));
        Ok(())
    }

    /// Waits for a node to exit and returns its exit code.
    pub(super) fn wait_for_exit(&mut self, node: u8) -> Result<Option<i32>, Abort> {
        let incarnation = self.contender(node)?.incarnation();
        // An earlier wait may already have seen this process exit.
        while !self.exited.remove(&incarnation) {
            self.receive_next()?;
        }
        let ended = self.contender_slot(node).take();
        Ok(ended.and_then(|mut contender| contender.wait()))
    }

    /// Waits for the next node to become the disk's owner, and returns that node. An earlier wait
    /// may already have received the node's event.
    pub(super) fn wait_for_owner(&mut self) -> Result<u8, Abort> {
        loop {
            let records = self.history.records.iter();
            let mut owners = records.filter(|record| matches!(record.what, Event::Owner { .. }));
            if let Some(owner) = owners.nth(self.owners) {
                self.owners += 1;
                return Ok(owner.node);
            }
            self.receive_next()?;
        }
    }

    /// Suspends the target for `length`, and waits for what becomes of the owner's command.
    pub(super) fn pause_disk(&mut self, owner: u8, length: Duration) -> Result<(), Abort> {
        let now_ns = || crate::common::clock::now().monotonic_ns;
        let began_ns = now_ns();
        self.ends_at += length;
        self.target.set_paused(true);
        self.collect_events_for(length)?;
        self.begin_step("The disk responds again.")?;
        let ended_ns = now_ns();
        self.target.set_paused(false);
        while self.history.fate.is_none() {
            self.receive_next()?;
            self.history.fate = pause::fate(&self.history.records, owner, began_ns, ended_ns);
        }
        Ok(())
    }

    /// Collects events for `span`.
    pub(super) fn collect_events_for(&mut self, span: Duration) -> Result<(), Abort> {
        let end = crate::common::clock::since_boot() + span;
        while self.receive_until(end)?.is_some() {}
        Ok(())
    }

    /// Opens the nexus of a node whose process has exited.
    pub(super) fn nexus_of_exited(&self, node: u8) -> Result<Nexus, Abort> {
        Ok(Nexus::of_exited_arbiter(self.url(), &initiator(node))?)
    }

    /// Opens a nexus that belongs to no node.
    pub(super) fn open_unregistered_nexus(&self) -> Result<Nexus, Abort> {
        Ok(Nexus::open_unregistered(self.url(), &initiator(0))?)
    }

    /// Writes the test block through a node's nexus.
    pub(super) fn write(
        &mut self,
        nexus: &mut Nexus,
        node: u8,
        text: &str,
    ) -> Result<WriteOutcome, Abort> {
        self.report_write(nexus.write(text)?, format!("node {node}'s nexus"))
    }

    /// Writes the test block through a nexus that belongs to no node.
    pub(super) fn write_as_stranger(&mut self, text: &str) -> Result<WriteOutcome, Abort> {
        let status = self.open_unregistered_nexus()?.write(text)?;
        self.report_write(status, "a stranger's nexus".to_owned())
    }

    fn report_write(&mut self, status: Status, over: String) -> Result<WriteOutcome, Abort> {
        let event = DemoEvent::now(What::Write {
            over,
            status: status.to_string(),
            performed: status == Status::GOOD,
        });
        let at_ns = event.at_ns();
        self.waiting.push(QueuedLine::Demo(event));
        self.print_settled_lines()?;
        Ok(WriteOutcome { at_ns, status })
    }

    fn contender_slot(&mut self, node: u8) -> &mut Option<Contender> {
        &mut self.nodes[usize::from(node - 1)]
    }

    fn contender(&mut self, node: u8) -> Result<&mut Contender, Abort> {
        let contender = self.contender_slot(node).as_mut();
        contender.ok_or_else(|| Abort::Failed(format!("node {node} has exited")))
    }

    // ----------------------------------------------------------------- receiving

    fn receive_next(&mut self) -> Result<(), Abort> {
        if self.receive_until(self.ends_at)?.is_some() {
            return Ok(());
        }
        let seconds = DEMO_TIMEOUT.as_secs();
        Err(Abort::Failed(format!(
            "the demo timed out after {seconds} s"
        )))
    }

    /// Receives the next message, or returns `None` at the deadline `end`.
    fn receive_until(&mut self, end: Duration) -> Result<Option<ContestMessage>, Abort> {
        loop {
            self.print_settled_lines()?;
            let left = end.saturating_sub(crate::common::clock::since_boot());
            match self.contest.receive(left.min(REORDER_WINDOW)) {
                Some(message) => {
                    self.record_message(&message)?;
                    return Ok(Some(message));
                }
                None if left > REORDER_WINDOW => {}
                None => return Ok(None),
            }
        }
    }

    fn record_message(&mut self, message: &ContestMessage) -> Result<(), Abort> {
        match message {
            ContestMessage::Event(record) => {
                if self.context.global.json || belongs_in_the_timeline(&record.what) {
                    self.waiting.push(QueuedLine::Node(record.clone()));
                }
                self.history.records.push((**record).clone());
                Ok(())
            }
            ContestMessage::Exited(incarnation) => {
                self.exited.insert(*incarnation);
                Ok(())
            }
            ContestMessage::Sent(..) => Ok(()),
            ContestMessage::Interrupted => Err(Abort::Interrupted),
        }
    }

    // ----------------------------------------------------------------- printing

    /// Prints all earlier events, and then the heading of a new step.
    pub(super) fn begin_step(&mut self, text: &str) -> Result<(), Abort> {
        self.collect_events_for(REORDER_WINDOW)?;
        let text = text.to_owned();
        self.emit(What::Act { text })?;
        Ok(self.print_all()?)
    }

    /// Queues one of the demo's own events for printing.
    pub(super) fn emit(&mut self, what: What) -> Result<(), Abort> {
        self.waiting.push(QueuedLine::Demo(DemoEvent::now(what)));
        Ok(self.print_settled_lines()?)
    }

    /// Reports the phases of the takeover by `node`.
    pub(super) fn report_takeover(&mut self, node: u8, from: SentSignal) -> Result<(), Abort> {
        let phases = Phases::of(&self.history.records, node, from.at_ns);
        let phases = phases.ok_or_else(|| {
            Abort::Failed(format!(
                "node {node} became the owner without reporting its takeover events"
            ))
        })?;
        self.history.takeovers.push(phases);
        self.emit(What::Takeover {
            from: from.node,
            by: node,
            phases,
        })
    }

    /// Prints each queued line once it is so old that no earlier event can still arrive.
    fn print_settled_lines(&mut self) -> Result<(), Failure> {
        let before = crate::common::clock::since_boot().saturating_sub(REORDER_WINDOW);
        self.print_before(u64::try_from(before.as_nanos()).unwrap_or(u64::MAX))
    }

    /// Prints all queued lines.
    pub(super) fn print_all(&mut self) -> Result<(), Failure> {
        self.print_before(u64::MAX)
    }

    fn print_before(&mut self, before_ns: u64) -> Result<(), Failure> {
        self.waiting.sort_by_key(QueuedLine::at_ns);
        let old = self
            .waiting
            .partition_point(|shown| shown.at_ns() < before_ns);
        for shown in self.waiting.drain(..old) {
            let began_ns = self.history.began_ns;
            match &shown {
                QueuedLine::Demo(event) => {
                    if event.begins_step() {
                        self.printed.clear();
                    }
                    self.context.output.event(&event.line(began_ns))?;
                }
                QueuedLine::Node(record) => {
                    let again =
                        recurring_event_id(record).is_some_and(|what| !self.printed.insert(what));
                    if again && !self.context.global.json {
                        continue;
                    }
                    let (name, style) = styled_node_name(record.node);
                    self.context.output.event(&timeline::Line {
                        record,
                        time: timeline::TimeColumn::Since(began_ns),
                        who: Some((&name, style)),
                    })?;
                }
            }
        }
        Ok(())
    }
}

/// Returns whether an event is about the competition for the disk. Only `qctl arbitrate` prints
/// details about a node and its host.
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

/// Identifies an event that keeps recurring while one node owns the disk, so that the demo prints
/// the event only once per step.
fn recurring_event_id(record: &Record) -> Option<RecurringEventId> {
    let against = |holder: &Option<Holder>| holder.as_ref().and_then(|holder| holder.key.clone());
    if let Event::Waiting { holder, .. } = &record.what {
        Some((record.node, "waiting", against(holder)))
    } else if let Event::Lost { holder, .. } = &record.what {
        Some((record.node, "lost", against(holder)))
    } else if let Event::Removed { .. } = &record.what {
        Some((record.node, "removed", None))
    } else if let Event::Trouble { .. } = &record.what {
        Some((record.node, "trouble", None))
    } else if let Event::RoundFailed { .. } = &record.what {
        Some((record.node, "unproved", None))
    } else {
        None
    }
}

fn styled_node_name(node: u8) -> (String, Style) {
    let colour = match node % 3 {
        1 => AnsiColor::Cyan,
        2 => AnsiColor::Magenta,
        _ => AnsiColor::Blue,
    };
    (format!("node {node}"), colour.on_default())
}

/// Returns a node's iSCSI name. Passing 0 returns a name that no node uses.
fn initiator(node: u8) -> String {
    format!("iqn.2026-01.local.qctl:demo-{node}")
}
