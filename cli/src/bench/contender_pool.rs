//! Starts, signals and replaces a benchmark's contenders, and collects their events.
//!
//! Each node has one process at a time. The pool keeps each event for as long as it may be needed
//! to analyse a takeover.

use super::events::Check;
use super::test_disk::{CLUSTER, TestDisk, interrupted_error};
use crate::arbitrate::record::{Record, What};
use crate::common::clock;
use crate::common::exit::{Exit, Failure};
use crate::contest::contender::{Contender, ContenderConfig};
use crate::contest::{Contest, ContestMessage, SentCommandKind};
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Timeout for every wait, long enough for any profile.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// How long the pool keeps events. The challenge that leads to a takeover starts at most this long
/// before the owner fails.
const RETENTION_NS: u64 = 60_000_000_000;

/// The maximum skew between two pipes of one process: lines written to both may arrive this far
/// apart.
const PIPE_SKEW: Duration = Duration::from_millis(40);

/// The options shared by all contenders.
pub(super) struct ContenderOptions {
    pub(super) mode: &'static str,
    pub(super) profile: &'static str,
    pub(super) options: Vec<String>,
    /// Whether the contenders use a quorum log.
    pub(super) has_log: bool,
}

/// How many commands a contender has sent.
#[derive(Clone, Copy, Default)]
pub(super) struct CommandCounts {
    /// Number of commands of any kind, including resets.
    pub(super) all: u32,
    /// Number of TEST UNIT READY commands.
    pub(super) polls: u32,
}

/// The running contenders and their events.
pub(super) struct ContenderPool<'a> {
    contest: &'a mut Contest,
    site: &'a TestDisk,
    options: &'a ContenderOptions,
    /// Per-node overrides of the disk's name.
    names: BTreeMap<u8, String>,
    nodes: BTreeMap<u8, Contender>,
    /// The received events, in order.
    pub(super) records: Vec<Record>,
    sent: BTreeMap<u8, CommandCounts>,
    /// The incarnation numbers of the contender processes whose output has closed.
    exited: BTreeSet<u32>,
}

impl<'a> ContenderPool<'a> {
    /// Creates an empty pool.
    pub(super) fn new(
        contest: &'a mut Contest,
        site: &'a TestDisk,
        options: &'a ContenderOptions,
    ) -> Self {
        Self {
            contest,
            site,
            options,
            names: BTreeMap::new(),
            nodes: BTreeMap::new(),
            records: Vec::new(),
            sent: BTreeMap::new(),
            exited: BTreeSet::new(),
        }
    }

    /// Sets the disk name that `node` uses from its next start.
    pub(super) fn set_disk_name(&mut self, node: u8, name: String) {
        self.names.insert(node, name);
    }

    /// Starts a node's process.
    pub(super) fn start(&mut self, node: u8, trace: bool) -> Result<(), Failure> {
        let files = self.site.host_files_dir(node);
        let initiator = self.site.initiator_of(node);
        let role = ContenderConfig {
            node,
            disk: self
                .names
                .get(&node)
                .map_or_else(|| self.site.name_of(node), String::as_str),
            initiator: &initiator,
            profile: self.options.profile,
            mode: self.options.mode,
            cluster: CLUSTER,
            host_files: files.as_deref(),
            options: &self.options.options,
            trace,
        };
        self.sent.insert(node, CommandCounts::default());
        let contender = self.contest.start(&role).map_err(|error| {
            Failure::new(
                Exit::CannotOpen,
                format!("a contender could not be started: {error}"),
                "check the resource limits of this process (ulimit -a)",
            )
        })?;
        self.nodes.insert(node, contender);
        Ok(())
    }

    /// Sends a signal, and returns the time just before it was sent.
    pub(super) fn signal(&self, node: u8, signal: Signal) -> u64 {
        let at_ns = clock::now().monotonic_ns;
        if let Some(contender) = self.nodes.get(&node) {
            contender.signal(signal);
        }
        at_ns
    }

    /// Returns a node's process ID.
    pub(super) fn pid(&self, node: u8) -> Option<u32> {
        self.nodes.get(&node).map(Contender::pid)
    }

    /// Waits for a node's process to exit and returns its exit code.
    pub(super) fn wait_for_exit(&mut self, node: u8) -> Result<Option<i32>, Failure> {
        let Some(incarnation) = self.nodes.get(&node).map(Contender::incarnation) else {
            return Ok(None);
        };
        // An earlier wait may already have seen this process exit.
        if !self.exited.remove(&incarnation) {
            self.wait_for("a contender to exit", |message| {
                matches!(message, ContestMessage::Exited(ended) if *ended == incarnation)
                    .then_some(())
            })?;
            self.exited.remove(&incarnation);
        }
        let ended = self.nodes.remove(&node);
        Ok(ended.and_then(|mut contender| contender.wait()))
    }

    /// Sends SIGTERM to a node and waits for it to exit.
    pub(super) fn stop(&mut self, node: u8) -> Result<Option<i32>, Failure> {
        self.signal(node, Signal::SIGTERM);
        self.wait_for_exit(node)
    }

    /// Takes and releases a disk that the last owner left reserved for a hand-over.
    pub(super) fn release_parked_disk(&mut self) -> Result<(), Failure> {
        self.start(1, false)?;
        self.wait_for_new_owner(None)?;
        self.stop(1).map(|_code| ())
    }

    /// Stops the waiting nodes before the owner, so that none of them takes the disk.
    pub(super) fn stop_all(&mut self, owner: Option<u8>) -> Result<(), Failure> {
        let waiting: Vec<u8> = self
            .nodes
            .keys()
            .copied()
            .filter(|node| Some(*node) != owner)
            .collect();
        for node in waiting.into_iter().chain(owner) {
            self.stop(node)?;
        }
        Ok(())
    }

    /// Waits for a node other than `not` to become the disk's owner, and returns that node.
    pub(super) fn wait_for_new_owner(&mut self, not: Option<u8>) -> Result<u8, Failure> {
        self.wait_for("an owner", |message| {
            let record = event_record_of(message)?;
            let owner = matches!(record.what, What::Owner { .. });
            (owner && Some(record.node) != not).then_some(record.node)
        })
    }

    /// Waits until a node is ready to start a service, and returns that node. A node is ready once
    /// it owns the disk and has claimed the quorum log, if there is one. Ignores events before
    /// `since_ns`, and the node given in `not`.
    pub(super) fn wait_until_ready(
        &mut self,
        not: Option<u8>,
        since_ns: u64,
    ) -> Result<u8, Failure> {
        // Use one deadline for the whole wait. A timeout per event would never expire, because the
        // owner emits an event for every reservation check.
        let end = clock::since_boot() + WAIT_TIMEOUT;
        loop {
            let owners = self.records.iter().filter(|record| {
                record.monotonic_ns >= since_ns
                    && Some(record.node) != not
                    && matches!(record.what, What::Owner { .. })
            });
            // On a busy host, an owner may stop before it has claimed the log.
            let claims = |record: &Record| matches!(record.what, What::LogClaimed { .. });
            let ready = owners.map(|record| record.node).find(|node| {
                !self.options.has_log || self.events_since(*node, since_ns).any(claims)
            });
            if let Some(node) = ready {
                return Ok(node);
            }
            self.wait_with_deadline(end, "an owner", |_| Some(()))?;
        }
    }

    /// Notifies every node except `by` of a hand-over.
    pub(super) fn notify_hand_over(&self, by: u8) {
        for (_, contender) in self.nodes.iter().filter(|(node, _)| **node != by) {
            contender.signal(Signal::SIGUSR1);
        }
    }

    /// Waits until the owner `node` has sent the hand-over mark to the log. Returns false if `node`
    /// lost the disk instead.
    pub(super) fn wait_until_parked(&mut self, node: u8) -> Result<bool, Failure> {
        self.wait_for("the owner to record its hand-over in the log", |message| {
            let record = event_record_of(message)?;
            let from_node = record.node == node;
            let parked = from_node && matches!(record.what, What::LogParked { .. });
            let ended =
                from_node && matches!(record.what, What::Fenced { .. } | What::Stopped { .. });
            (parked || ended).then_some(parked)
        })
    }

    /// If `node` has lost the disk since `since_ns`, returns the event that reported the loss.
    pub(super) fn find_loss_event(&self, node: u8, since_ns: u64) -> Option<&Record> {
        self.events_since(node, since_ns)
            .find(|record| matches!(record.what, What::Fenced { .. } | What::Stopped { .. }))
    }

    /// Waits until `node` holds the disk.
    pub(super) fn wait_until_held(&mut self, node: u8) -> Result<(), Failure> {
        self.wait_for("the disk to be held", |message| {
            let record = event_record_of(message)?;
            (record.node == node && matches!(record.what, What::Held { .. })).then_some(())
        })
    }

    /// Returns the last node that became the owner after `after_ns`, if any.
    pub(super) fn owner_since(&self, after_ns: u64) -> Option<u8> {
        let mut owners = self.records.iter().filter(|record| {
            record.monotonic_ns > after_ns && matches!(record.what, What::Owner { .. })
        });
        owners.next_back().map(|record| record.node)
    }

    /// Waits until `node` has challenged the node that holds the disk.
    pub(super) fn wait_until_contending(&mut self, node: u8) -> Result<(), Failure> {
        self.wait_for("a contender to challenge the holder", |message| {
            let record = event_record_of(message)?;
            let waits = matches!(record.what, What::Waiting { .. } | What::Lost { .. });
            (waits && record.node == node).then_some(())
        })
    }

    /// Collects events for `span`.
    pub(super) fn collect_events_for(&mut self, span: Duration) -> Result<(), Failure> {
        let end = clock::since_boot() + span;
        loop {
            let left = end.saturating_sub(clock::since_boot());
            if left.is_zero() {
                return Ok(());
            }
            if let Some(message) = self.contest.receive(left) {
                self.record_message(&message)?;
            }
        }
    }

    /// Returns how many commands `node` has sent since it started. The count includes every command
    /// sent before the node's latest event.
    pub(super) fn count_sent_commands(&mut self, node: u8) -> Result<CommandCounts, Failure> {
        self.collect_events_for(PIPE_SKEW)?;
        Ok(self.sent.get(&node).copied().unwrap_or_default())
    }

    /// Returns the events of `node` since `after_ns`.
    pub(super) fn events_since(&self, node: u8, after_ns: u64) -> impl Iterator<Item = &Record> {
        self.records
            .iter()
            .filter(move |record| record.node == node && record.monotonic_ns >= after_ns)
    }

    /// Drops events that are too old to belong to any takeover.
    pub(super) fn prune_events(&mut self) {
        let before = clock::now().monotonic_ns.saturating_sub(RETENTION_NS);
        self.records.retain(|record| {
            record.monotonic_ns >= before || matches!(record.what, What::Started { .. })
        });
    }

    fn wait_for<T>(
        &mut self,
        what: &str,
        wanted: impl FnMut(&ContestMessage) -> Option<T>,
    ) -> Result<T, Failure> {
        self.wait_with_deadline(clock::since_boot() + WAIT_TIMEOUT, what, wanted)
    }

    fn wait_with_deadline<T>(
        &mut self,
        end: Duration,
        what: &str,
        mut wanted: impl FnMut(&ContestMessage) -> Option<T>,
    ) -> Result<T, Failure> {
        loop {
            let left = end.saturating_sub(clock::since_boot());
            let Some(message) = self.contest.receive(left) else {
                return Err(Failure::new(
                    Exit::TimedOut,
                    format!(
                        "timed out waiting for {what} after {} s",
                        WAIT_TIMEOUT.as_secs()
                    ),
                    "qctl arbitrate --wait DISK   (shows the cause)",
                ));
            };
            self.record_message(&message)?;
            if let Some(found) = wanted(&message) {
                return Ok(found);
            }
        }
    }

    fn record_message(&mut self, message: &ContestMessage) -> Result<(), Failure> {
        match message {
            ContestMessage::Event(record) => self.records.push((**record).clone()),
            ContestMessage::Sent(node, sent) => {
                let counted = self.sent.entry(*node).or_default();
                counted.all += 1;
                counted.polls += u32::from(*sent == SentCommandKind::TestUnitReady);
            }
            ContestMessage::Exited(incarnation) => {
                self.exited.insert(*incarnation);
            }
            ContestMessage::Interrupted => return Err(interrupted_error()),
        }
        Ok(())
    }
}

fn event_record_of(message: &ContestMessage) -> Option<&Record> {
    if let ContestMessage::Event(record) = message {
        Some(record)
    } else {
        None
    }
}

/// Checks that a node that lost the disk did not act as the owner after its successor took over.
/// Also checks that the node exited with code 106.
pub(super) fn check_stepped_down(
    check: &mut Check,
    pool: &ContenderPool<'_>,
    loser: u8,
    since_ns: u64,
    code: Option<i32>,
) {
    let acted = pool.events_since(loser, since_ns).find(|record| {
        matches!(
            record.what,
            What::Held { .. } | What::Owner { .. } | What::Defended { .. } | What::Retaken { .. }
        )
    });
    check.record_run(match (acted, code) {
        (Some(record), _) => Err(format!("node {loser} reported {:?}", record.what)),
        (None, Some(106)) => Ok(()),
        (None, code) => Err(format!(
            "node {loser} exited with status {}, expected 106",
            code.unwrap_or(-1)
        )),
    });
}
