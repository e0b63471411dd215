//! Starts, signals and replaces a benchmark's contenders, and collects their events.
//!
//! Each node has one process at a time. The pool keeps each event for as long as it may be needed
//! to analyse a takeover. Every timestamp is on the clock of its node's host.
//!
//! A wait fails as soon as all nodes that could end it have exited, with the error of one of them.

use super::events::Check;
use super::node::{Action, ContenderOptions, Launch, LocalNode, SKIP_CUT_OFF};
use super::remote::{LOCAL_NODE, REMOTE_NODE, Remote};
use super::test_disk::{TestDisk, interrupted_error};
use crate::arbitrate::record::{Record, What};
use crate::common::exit::{Exit, Failure};
use crate::common::{clock, output};
use crate::contest::contender::Ending;
use crate::contest::{Contest, ContestMessage, SentCommandKind};
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for every wait, long enough for any profile.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Interval at which a long wait is reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(20);

/// Interval at which a wait checks the connection to the other host.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A node that still defends the disk this long after its link was cut does not use that link.
const BYPASS_NS: u64 = 3_000_000_000;

/// How long the pool keeps events. The challenge that leads to a takeover starts at most this long
/// before the owner fails.
const RETENTION_NS: u64 = 60_000_000_000;

/// The maximum skew between two pipes of one process: lines written to both may arrive this far
/// apart.
const PIPE_SKEW: Duration = Duration::from_millis(40);

/// When a fault was injected.
#[derive(Clone, Copy)]
pub(super) struct FaultTime {
    /// The time on the victim's clock.
    pub(super) victim_ns: u64,
    /// The earliest possible time on the clock of the other nodes.
    pub(super) survivor_ns: u64,
    /// How much later than `survivor_ns` it can have been, or `None` if all nodes share a clock.
    pub(super) uncertainty: Option<Duration>,
}

/// A node's current process.
#[derive(Default)]
struct Process {
    incarnation: u32,
    /// When its link was cut.
    cut_ns: Option<u64>,
    ending: Option<Ending>,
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
    /// Whether the nodes reach the disk through links that can be cut.
    proxied: bool,
    /// The nodes on this host.
    nodes: BTreeMap<u8, LocalNode>,
    /// The processes on both hosts, until their exit has been waited for.
    processes: BTreeMap<u8, Process>,
    /// The received events, in order.
    pub(super) records: Vec<Record>,
    sent: BTreeMap<u8, CommandCounts>,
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
            proxied: false,
            processes: BTreeMap::new(),
            nodes: BTreeMap::new(),
            records: Vec::new(),
            sent: BTreeMap::new(),
        }
    }

    /// Gives every node that starts from now on a link that can be cut.
    pub(super) const fn use_proxies(&mut self) {
        self.proxied = true;
    }

    /// Starts a node's process.
    pub(super) fn start(&mut self, node: u8, trace: bool) -> Result<(), Failure> {
        let incarnation = self.contest.next_incarnation();
        let launch = Launch {
            options: self.options.clone(),
            incarnation,
            trace,
            proxied: self.proxied,
        };
        self.sent.insert(node, CommandCounts::default());
        self.perform(node, Action::Start(launch))?;
        let process = Process {
            incarnation,
            ..Process::default()
        };
        self.processes.insert(node, process);
        Ok(())
    }

    /// Performs an action on a node of either host, and returns the time just before it.
    pub(super) fn perform(&mut self, node: u8, action: Action) -> Result<u64, Failure> {
        if let Some(remote) = self.remote_of(node) {
            return remote.perform(action);
        }
        let new = || LocalNode::new(node, self.contest.sender());
        let local = self.nodes.entry(node).or_insert_with(new);
        local.perform(&action, self.site)
    }

    /// Makes a node fail. With two hosts, the survivor's clock is read before and after the fault,
    /// so that the takeover can be timed on that clock alone.
    pub(super) fn inject(&mut self, victim: u8, fault: Action) -> Result<FaultTime, Failure> {
        let is_cut = matches!(fault, Action::Cut);
        let before_ns = self.read_other_clock(victim)?;
        let victim_ns = self.perform(victim, fault)?;
        let window = before_ns.zip(self.read_other_clock(victim)?);
        if let Some(process) = self.processes.get_mut(&victim) {
            process.cut_ns = is_cut.then_some(victim_ns);
        }
        Ok(FaultTime {
            victim_ns,
            survivor_ns: before_ns.unwrap_or(victim_ns),
            uncertainty: window.map(|(from, to)| Duration::from_nanos(to.saturating_sub(from))),
        })
    }

    /// Reads the clock of the host that does not run `node`, if there are two hosts.
    fn read_other_clock(&mut self, node: u8) -> Result<Option<u64>, Failure> {
        if self.site.remote.is_none() {
            return Ok(None);
        }
        let other = if node == LOCAL_NODE {
            REMOTE_NODE
        } else {
            LOCAL_NODE
        };
        self.perform(other, Action::ReadClock).map(Some)
    }

    fn remote_of(&self, node: u8) -> Option<&'a Remote> {
        self.site.remote.as_ref().filter(|_| node == REMOTE_NODE)
    }

    /// Sends a signal to a node on this host, and returns the time just before it was sent.
    pub(super) fn signal(&self, node: u8, signal: Signal) -> u64 {
        let at_ns = clock::now().monotonic_ns;
        if let Some(contender) = self.nodes.get(&node) {
            contender.signal(signal);
        }
        at_ns
    }

    /// Returns a node's process ID.
    pub(super) fn pid(&self, node: u8) -> Option<u32> {
        self.nodes.get(&node).and_then(LocalNode::pid)
    }

    /// Waits for a node's process to exit and returns its exit code.
    pub(super) fn wait_for_exit(&mut self, node: u8) -> Result<Option<i32>, Failure> {
        self.wait_until(
            "a contender to exit",
            |from| from == node,
            |pool, _| (!pool.running().any(|running| running == node)).then_some(()),
        )?;
        let ended = self.processes.remove(&node);
        Ok(ended.and_then(|process| process.ending?.code))
    }

    /// Sends SIGTERM to a node and waits for it to exit.
    pub(super) fn stop(&mut self, node: u8) -> Result<Option<i32>, Failure> {
        self.perform(node, Action::Terminate)?;
        self.wait_for_exit(node)
    }

    /// Stops the waiting nodes before the owner, so that none of them takes the disk.
    pub(super) fn stop_all(&mut self, owner: Option<u8>) -> Result<(), Failure> {
        let waiting: Vec<u8> = self
            .processes
            .keys()
            .copied()
            .filter(|node| Some(*node) != owner)
            .collect();
        for node in waiting.into_iter().chain(owner) {
            if let Some(failure) = self.exit_error(node) {
                output::print_warning(&failure.message);
            }
            self.stop(node)?;
        }
        Ok(())
    }

    /// Waits for a node other than `not` to become the disk's owner, and returns that node.
    pub(super) fn wait_for_new_owner(&mut self, not: Option<u8>) -> Result<u8, Failure> {
        self.wait_for(
            "an owner",
            |from| Some(from) != not,
            |message| {
                let record = event_record_of(message)?;
                let owner = matches!(record.what, What::Owner { .. });
                (owner && Some(record.node) != not).then_some(record.node)
            },
        )
    }

    /// Waits until a node is ready to start a service, and returns that node. A node is ready once
    /// it owns the disk and has claimed the quorum log, if there is one. Ignores events before
    /// `since_ns`, and the node given in `not`.
    pub(super) fn wait_until_ready(
        &mut self,
        not: Option<u8>,
        since_ns: u64,
    ) -> Result<u8, Failure> {
        self.wait_until(
            "an owner",
            |from| Some(from) != not,
            |pool, _| {
                let owners = pool.records.iter().filter(|record| {
                    record.monotonic_ns >= since_ns
                        && Some(record.node) != not
                        && matches!(record.what, What::Owner { .. })
                });
                // On a busy host, an owner may stop before it has claimed the log.
                let claims = |record: &Record| matches!(record.what, What::LogClaimed { .. });
                owners.map(|record| record.node).find(|node| {
                    pool.options.log.is_none() || pool.events_since(*node, since_ns).any(claims)
                })
            },
        )
    }

    /// Waits until every node has started to arbitrate, so that no run includes a node's login.
    pub(super) fn wait_until_all_started(&mut self) -> Result<(), Failure> {
        self.wait_until(
            "all contenders to start",
            |_| true,
            |pool, _| {
                let has_started = |node| pool.events_since(node, 0).next().is_some();
                pool.running().all(has_started).then_some(())
            },
        )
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
        self.wait_for(
            "the owner to record its hand-over in the log",
            |from| from == node,
            |message| {
                let record = event_record_of(message)?;
                let from_node = record.node == node;
                let parked = from_node && matches!(record.what, What::LogParked { .. });
                let ended =
                    from_node && matches!(record.what, What::Fenced { .. } | What::Stopped { .. });
                (parked || ended).then_some(parked)
            },
        )
    }

    /// If `node` has lost the disk since `since_ns`, returns the event that reported the loss.
    pub(super) fn find_loss_event(&self, node: u8, since_ns: u64) -> Option<&Record> {
        self.events_since(node, since_ns)
            .find(|record| matches!(record.what, What::Fenced { .. } | What::Stopped { .. }))
    }

    /// Waits until `node` holds the disk.
    pub(super) fn wait_until_held(&mut self, node: u8) -> Result<(), Failure> {
        self.wait_for(
            "the disk to be held",
            |from| from == node,
            |message| {
                let record = event_record_of(message)?;
                (record.node == node && matches!(record.what, What::Held { .. })).then_some(())
            },
        )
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
        self.wait_for(
            "a contender to challenge the holder",
            |from| from == node,
            |message| {
                let record = event_record_of(message)?;
                let waits = matches!(record.what, What::Waiting { .. } | What::Lost { .. });
                (waits && record.node == node).then_some(())
            },
        )
    }

    /// Collects events for `span`.
    pub(super) fn collect_events_for(&mut self, span: Duration) -> Result<(), Failure> {
        let end = clock::since_boot() + span;
        loop {
            let left = end.saturating_sub(clock::since_boot());
            if left.is_zero() {
                return Ok(());
            }
            self.receive(left)?;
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
        let times = self
            .records
            .iter()
            .map(|record| (record.node, record.monotonic_ns));
        let latest: BTreeMap<u8, u64> = times.collect();
        self.records.retain(|record| {
            latest[&record.node].saturating_sub(record.monotonic_ns) <= RETENTION_NS
                || matches!(record.what, What::Started { .. })
        });
    }

    fn running(&self) -> impl Iterator<Item = u8> {
        let running = self
            .processes
            .iter()
            .filter(|(_, process)| process.ending.is_none());
        running.map(|(node, _)| *node)
    }

    /// Waits for a message that only the nodes selected by `from` can cause.
    fn wait_for<T>(
        &mut self,
        what: &str,
        from: impl Fn(u8) -> bool,
        mut wanted: impl FnMut(&ContestMessage) -> Option<T>,
    ) -> Result<T, Failure> {
        self.wait_until(what, from, |_, message| wanted(message?))
    }

    /// Like [`Self::wait_for`], for a condition on the pool that may hold already.
    pub(super) fn wait_until<T>(
        &mut self,
        what: &str,
        from: impl Fn(u8) -> bool,
        mut wanted: impl FnMut(&Self, Option<&ContestMessage>) -> Option<T>,
    ) -> Result<T, Failure> {
        let (began, first_record) = (clock::since_boot(), self.records.len());
        let mut report_after = REPORT_INTERVAL;
        let mut message = None;
        loop {
            if let Some(found) = wanted(self, message.as_ref()) {
                return Ok(found);
            }
            if !self.running().any(&from) {
                let mut exited = self.processes.keys().filter(|node| from(**node));
                if let Some(failure) = exited.find_map(|node| self.exit_error(*node)) {
                    // Ctrl-C ends the contenders too, and their exit can arrive first.
                    self.collect_events_for(PIPE_SKEW)?;
                    return Err(failure);
                }
            }
            let waited = clock::since_boot().saturating_sub(began);
            if waited >= report_after {
                let trouble = describe_last_trouble(&self.records[first_record..]);
                let text = format!("waiting for {what} after {} s{trouble}", waited.as_secs());
                if waited >= WAIT_TIMEOUT {
                    let next = "qctl arbitrate --wait DISK   (shows the cause)";
                    return Err(Failure::new(
                        Exit::TimedOut,
                        format!("timed out {text}"),
                        next,
                    ));
                }
                output::print_warning(&format!("still {text}"));
                report_after += REPORT_INTERVAL;
            }
            message = self.receive(POLL_INTERVAL)?;
        }
    }

    /// Explains why `node` has exited, if it has.
    fn exit_error(&self, node: u8) -> Option<Failure> {
        let ending = self.processes.get(&node)?.ending.clone()?;
        Some(ending.into_failure(&match self.remote_of(node) {
            Some(remote) => format!("the contender on {}", remote.host.name),
            None => format!("contender {node}"),
        }))
    }

    /// Receives and records one message. May return `None` before the timeout.
    fn receive(&mut self, timeout: Duration) -> Result<Option<ContestMessage>, Failure> {
        let message = self.contest.receive(timeout.min(POLL_INTERVAL));
        if let Some(message) = &message {
            self.record_message(message)?;
        }
        if let Some(remote) = &self.site.remote {
            remote.ensure_connected()?;
        }
        Ok(message)
    }

    fn record_exit(&mut self, incarnation: u32) -> Result<(), Failure> {
        let mut processes = self.processes.iter_mut();
        if let Some((node, process)) = processes.find(|(_, it)| it.incarnation == incarnation) {
            process.ending = match self.nodes.get_mut(node) {
                Some(local) => Some(local.reap()),
                None => self.site.remote.as_ref().map(Remote::reap).transpose()?,
            };
        }
        Ok(())
    }

    /// Fails if `record` shows that a node reaches the disk although its link is cut.
    fn ensure_cut_works(&self, record: &Record) -> Result<(), Failure> {
        let cut_ns = self
            .processes
            .get(&record.node)
            .and_then(|process| process.cut_ns);
        let is_cut = cut_ns.is_some_and(|ns| record.monotonic_ns.saturating_sub(ns) > BYPASS_NS);
        if is_cut && matches!(record.what, What::Defended { .. }) {
            return Err(Failure::new(
                Exit::Unsupported,
                "the owner still reaches the disk after its link was cut; the target probably \
                 redirects logins",
                format!("specify the portal to which it redirects, or {SKIP_CUT_OFF}"),
            ));
        }
        Ok(())
    }

    fn record_message(&mut self, message: &ContestMessage) -> Result<(), Failure> {
        match message {
            ContestMessage::Event(record) => {
                self.ensure_cut_works(record)?;
                self.records.push((**record).clone());
            }
            ContestMessage::Sent(node, sent) => {
                let counted = self.sent.entry(*node).or_default();
                counted.all += 1;
                counted.polls += u32::from(*sent == SentCommandKind::TestUnitReady);
            }
            ContestMessage::Exited(incarnation) => self.record_exit(*incarnation)?,
            ContestMessage::Interrupted => return Err(interrupted_error()),
        }
        Ok(())
    }
}

/// Returns a clause about the last command that failed, or an empty string.
fn describe_last_trouble(records: &[Record]) -> String {
    let clause = records.iter().rev().find_map(|record| {
        let What::Trouble { verb, why, .. } = &record.what else {
            return None;
        };
        Some(format!(
            "; {verb} of contender {} failed: {why}",
            record.node
        ))
    });
    clause.unwrap_or_default()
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
