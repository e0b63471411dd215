//! Starts, signals and replaces a benchmark's contenders, and collects their events.
//!
//! Each node has one process at a time. Events are kept as long as the analysis of a takeover may
//! need them.

use super::site::{CLUSTER, Site, interrupted};
use super::told::Check;
use crate::arbitrate::record::{Record, What};
use crate::clock;
use crate::contest::contender::{Contender, Role};
use crate::contest::{Contest, Heard, Sent};
use crate::exit::{Exit, Failure};
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Timeout for every wait, long enough for any profile.
const PATIENCE: Duration = Duration::from_secs(120);

/// How long events are kept. A challenge starts at most this long before the owner is lost.
const MEMORY_NS: u64 = 60_000_000_000;

/// Maximum skew between lines on two pipes of the same process.
const SETTLE: Duration = Duration::from_millis(40);

/// The options shared by all contenders.
pub(super) struct Terms {
    pub(super) mode: &'static str,
    pub(super) profile: &'static str,
    pub(super) options: Vec<String>,
    /// Whether the contenders use a quorum log.
    pub(super) has_log: bool,
}

/// How many commands a contender has sent.
#[derive(Clone, Copy, Default)]
pub(super) struct Counted {
    /// Number of commands of any kind, including resets.
    pub(super) all: u32,
    /// Number of TEST UNIT READY commands.
    pub(super) polls: u32,
}

/// The running contenders and their events.
pub(super) struct Field<'a> {
    contest: &'a mut Contest,
    site: &'a Site,
    terms: &'a Terms,
    /// Per-node overrides of the disk's name.
    names: BTreeMap<u8, String>,
    nodes: BTreeMap<u8, Contender>,
    /// The received events, in order.
    pub(super) records: Vec<Record>,
    sent: BTreeMap<u8, Counted>,
    /// The incarnations of the processes whose output has closed.
    silent: BTreeSet<u32>,
}

impl<'a> Field<'a> {
    /// Creates an empty pool.
    pub(super) fn new(contest: &'a mut Contest, site: &'a Site, terms: &'a Terms) -> Self {
        Self {
            contest,
            site,
            terms,
            names: BTreeMap::new(),
            nodes: BTreeMap::new(),
            records: Vec::new(),
            sent: BTreeMap::new(),
            silent: BTreeSet::new(),
        }
    }

    /// Sets the disk name that `node` uses from its next start.
    pub(super) fn rename(&mut self, node: u8, name: String) {
        self.names.insert(node, name);
    }

    /// Starts a node's process.
    pub(super) fn start(&mut self, node: u8, trace: bool) -> Result<(), Failure> {
        let files = self.site.files_of(node);
        let initiator = self.site.initiator_of(node);
        let role = Role {
            node,
            disk: self
                .names
                .get(&node)
                .map_or_else(|| self.site.name_of(node), String::as_str),
            initiator: &initiator,
            profile: self.terms.profile,
            mode: self.terms.mode,
            cluster: CLUSTER,
            host_files: files.as_deref(),
            options: &self.terms.options,
            trace,
        };
        self.sent.insert(node, Counted::default());
        let contender = self.contest.start(&role).map_err(|error| {
            Failure::new(
                Exit::CannotOpen,
                format!("a contender could not be started: {error}"),
                "see the limits of this process (ulimit -a)",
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
    pub(super) fn until_ended(&mut self, node: u8) -> Result<Option<i32>, Failure> {
        let Some(life) = self.nodes.get(&node).map(Contender::life) else {
            return Ok(None);
        };
        // The exit may already have been seen during another wait.
        if !self.silent.remove(&life) {
            self.hear("a contender to end", |heard| {
                matches!(heard, Heard::Silent(ended) if *ended == life).then_some(())
            })?;
            self.silent.remove(&life);
        }
        let ended = self.nodes.remove(&node);
        Ok(ended.and_then(|mut contender| contender.wait()))
    }

    /// Sends SIGTERM to a node and waits for it to exit.
    pub(super) fn stop(&mut self, node: u8) -> Result<Option<i32>, Failure> {
        self.signal(node, Signal::SIGTERM);
        self.until_ended(node)
    }

    /// Takes a disk that the last owner has parked, and releases it.
    pub(super) fn leave_it_free(&mut self) -> Result<(), Failure> {
        self.start(1, false)?;
        self.until_owner_but(None)?;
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

    /// Waits until a node other than `not` becomes the owner, and returns that node.
    pub(super) fn until_owner_but(&mut self, not: Option<u8>) -> Result<u8, Failure> {
        self.hear("an owner", |heard| {
            let record = event(heard)?;
            let owner = matches!(record.what, What::Owner { .. });
            (owner && Some(record.node) != not).then_some(record.node)
        })
    }

    /// Waits until a node other than `not` has become the owner since `since_ns` and has claimed
    /// the log, if any. A service would start at that point. Returns the node.
    pub(super) fn until_ready(&mut self, not: Option<u8>, since_ns: u64) -> Result<u8, Failure> {
        // One deadline for the whole wait: an owner reports every round of its defence.
        let end = clock::since_boot() + PATIENCE;
        loop {
            let owners = self.records.iter().filter(|record| {
                record.monotonic_ns >= since_ns
                    && Some(record.node) != not
                    && matches!(record.what, What::Owner { .. })
            });
            // On a busy host, an owner may stop before it has claimed the log.
            let claims = |record: &Record| matches!(record.what, What::LogClaimed { .. });
            let ready = owners
                .map(|record| record.node)
                .find(|node| !self.terms.has_log || self.told(*node, since_ns).any(claims));
            if let Some(node) = ready {
                return Ok(node);
            }
            self.hear_until(end, "an owner", |_| Some(()))?;
        }
    }

    /// Notifies every node except `by` of a hand-over.
    pub(super) fn tell_of_hand_over(&self, by: u8) {
        for (_, contender) in self.nodes.iter().filter(|(node, _)| **node != by) {
            contender.signal(Signal::SIGUSR1);
        }
    }

    /// Waits until the owner `node` has sent the hand-over mark. Returns false if it lost the disk
    /// instead.
    pub(super) fn until_parked(&mut self, node: u8) -> Result<bool, Failure> {
        self.hear("the owner to park", |heard| {
            let record = event(heard)?;
            let of_it = record.node == node;
            let parked = of_it && matches!(record.what, What::LogParked { .. });
            let ended = of_it && matches!(record.what, What::Fenced { .. } | What::Stopped { .. });
            (parked || ended).then_some(parked)
        })
    }

    /// Returns the event with which `node` lost the disk since `since_ns`, if any.
    pub(super) fn loss(&self, node: u8, since_ns: u64) -> Option<&Record> {
        self.told(node, since_ns)
            .find(|record| matches!(record.what, What::Fenced { .. } | What::Stopped { .. }))
    }

    /// Waits until `node` holds the disk.
    pub(super) fn until_held(&mut self, node: u8) -> Result<(), Failure> {
        self.hear("the disk to be held", |heard| {
            let record = event(heard)?;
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

    /// Waits until `node` has challenged the holder.
    pub(super) fn until_contending(&mut self, node: u8) -> Result<(), Failure> {
        self.hear("a contender to wait", |heard| {
            let record = event(heard)?;
            let waits = matches!(record.what, What::Waiting { .. } | What::Lost { .. });
            (waits && record.node == node).then_some(())
        })
    }

    /// Collects events for `span`.
    pub(super) fn listen(&mut self, span: Duration) -> Result<(), Failure> {
        let end = clock::since_boot() + span;
        loop {
            let left = end.saturating_sub(clock::since_boot());
            if left.is_zero() {
                return Ok(());
            }
            if let Some(heard) = self.contest.hear(left) {
                self.take(&heard)?;
            }
        }
    }

    /// Returns the number of commands that `node` has sent since its start, including all that
    /// preceded its latest event.
    pub(super) fn sent(&mut self, node: u8) -> Result<Counted, Failure> {
        self.listen(SETTLE)?;
        Ok(self.sent.get(&node).copied().unwrap_or_default())
    }

    /// Returns the events of `node` since `after_ns`.
    pub(super) fn told(&self, node: u8, after_ns: u64) -> impl Iterator<Item = &Record> {
        self.records
            .iter()
            .filter(move |record| record.node == node && record.monotonic_ns >= after_ns)
    }

    /// Drops events that are too old to belong to any takeover.
    pub(super) fn forget(&mut self) {
        let before = clock::now().monotonic_ns.saturating_sub(MEMORY_NS);
        self.records.retain(|record| {
            record.monotonic_ns >= before || matches!(record.what, What::Started { .. })
        });
    }

    fn hear<T>(
        &mut self,
        what: &str,
        wanted: impl FnMut(&Heard) -> Option<T>,
    ) -> Result<T, Failure> {
        self.hear_until(clock::since_boot() + PATIENCE, what, wanted)
    }

    fn hear_until<T>(
        &mut self,
        end: Duration,
        what: &str,
        mut wanted: impl FnMut(&Heard) -> Option<T>,
    ) -> Result<T, Failure> {
        loop {
            let left = end.saturating_sub(clock::since_boot());
            let Some(heard) = self.contest.hear(left) else {
                return Err(Failure::new(
                    Exit::TimedOut,
                    format!("waited for {what} for {} s", PATIENCE.as_secs()),
                    "qctl arbitrate --wait DISK   (tells what keeps it)",
                ));
            };
            self.take(&heard)?;
            if let Some(found) = wanted(&heard) {
                return Ok(found);
            }
        }
    }

    fn take(&mut self, heard: &Heard) -> Result<(), Failure> {
        match heard {
            Heard::Event(record) => self.records.push((**record).clone()),
            Heard::Sent(node, sent) => {
                let counted = self.sent.entry(*node).or_default();
                counted.all += 1;
                counted.polls += u32::from(*sent == Sent::TestUnitReady);
            }
            Heard::Silent(life) => {
                self.silent.insert(*life);
            }
            Heard::Interrupted => return Err(interrupted()),
        }
        Ok(())
    }
}

fn event(heard: &Heard) -> Option<&Record> {
    if let Heard::Event(record) = heard {
        Some(record)
    } else {
        None
    }
}

/// Checks that a deposed node did not act as the owner after its successor took over, and that it
/// exited with 106.
pub(super) fn stood_down(
    check: &mut Check,
    field: &Field<'_>,
    loser: u8,
    since_ns: u64,
    code: Option<i32>,
) {
    let acted = field.told(loser, since_ns).find(|record| {
        matches!(
            record.what,
            What::Held { .. } | What::Owner { .. } | What::Defended { .. } | What::Retaken { .. }
        )
    });
    check.count(match (acted, code) {
        (Some(record), _) => Err(format!("node {loser} told of {:?}", record.what)),
        (None, Some(106)) => Ok(()),
        (None, code) => Err(format!("node {loser} ended with {code:?} and not with 106")),
    });
}
