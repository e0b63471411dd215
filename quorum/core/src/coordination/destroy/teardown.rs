//! A node's progress from accepting `End` to its exit.

use crate::Instant;
use crate::arbitration::Stopped;
use crate::disks::manager::Slot;
use crate::timers::Timed;
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout for releasing a disk, after which the disk counts as unresponsive.
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);

/// Additional time that the coordinator waits for replies. It then waits this long again for the
/// other nodes to exit.
pub(super) const PEERS_TIMEOUT: Duration = Duration::from_secs(10);

/// Delay between a service's last message and its exit, so that the message is delivered.
const EXIT_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// The node withdraws from its disks.
    Releasing,
    /// The coordinator waits for the replies to `End`.
    AwaitingReplies,
    /// The coordinator defers its response until the other nodes have exited.
    AwaitingExits,
    /// The node has sent its last message.
    Lingering { exit_at: Instant },
}

/// The actions that are due. Carry them out in field order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Due {
    /// Reply to `End` with whether all disks were released cleanly.
    pub reply: Option<bool>,
    /// Send the deferred response to the client.
    pub respond: bool,
    /// Forget the cluster and exit.
    pub exit: bool,
}

/// The state of a node that is leaving a destroyed cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Teardown {
    phase: Phase,
    is_coordinator: bool,
    /// The disks that this node held and has not finished releasing.
    held: BTreeSet<Slot>,
    /// Whether every disk release so far was confirmed by a read.
    is_clean: bool,
    /// Whether the response is due now, because the client cannot wait for the teardown.
    responds_early: bool,
    /// The deadline for releasing the disks. Later reused as the deadline for the other nodes to
    /// exit.
    deadline: Instant,
}

impl Teardown {
    pub(super) fn new(now: Instant, is_coordinator: bool, held: BTreeSet<Slot>) -> Self {
        Self {
            phase: Phase::Releasing,
            is_coordinator,
            held,
            is_clean: true,
            responds_early: false,
            deadline: now + RELEASE_TIMEOUT,
        }
    }

    pub(super) fn is_awaiting_replies(&self) -> bool {
        self.phase == Phase::AwaitingReplies
    }

    pub(super) fn await_exits(&mut self, now: Instant) {
        self.phase = Phase::AwaitingExits;
        self.deadline = now + PEERS_TIMEOUT;
    }

    pub(super) const fn respond_early(&mut self) {
        self.responds_early = true;
    }

    /// Records how the arbiter of a disk has stopped.
    pub fn on_arbiter_stopped(&mut self, slot: Slot, how: &Stopped) {
        if self.held.remove(&slot) {
            self.is_clean &= matches!(how, Stopped::Released { confirmed: true });
        }
    }

    /// Advances to `now`. The driver calls this regularly. The two flags say whether all arbiters
    /// have exited and whether all other nodes are unreachable.
    #[must_use]
    pub fn poll(&mut self, now: Instant, disks_are_idle: bool, is_last: bool) -> Due {
        let is_late = now >= self.deadline;
        let is_released = self.held.is_empty() && disks_are_idle;
        let lingering = Phase::Lingering {
            exit_at: now + EXIT_DELAY,
        };
        let mut due = Due::default();
        match self.phase {
            Phase::Releasing if is_released || is_late => {
                due.reply = Some(is_released && self.is_clean);
                self.phase = if self.is_coordinator {
                    Phase::AwaitingReplies
                } else {
                    lingering
                };
            }
            Phase::AwaitingExits if is_last || is_late => {
                due.respond = true;
                self.phase = lingering;
            }
            Phase::Lingering { exit_at } => due.exit = now >= exit_at,
            Phase::Releasing | Phase::AwaitingReplies | Phase::AwaitingExits => {}
        }
        due.respond |= std::mem::take(&mut self.responds_early);
        // If the client stopped waiting while the disks were being released, the query has ended
        // and no replies will arrive.
        due.exit |= now >= self.deadline + PEERS_TIMEOUT * 2;
        due
    }
}

impl Timed for Teardown {
    fn timers(&self) -> impl Iterator<Item = Instant> {
        let of_phase = match self.phase {
            Phase::Lingering { exit_at } => exit_at,
            Phase::Releasing | Phase::AwaitingReplies | Phase::AwaitingExits => self.deadline,
        };
        [of_phase, self.deadline + PEERS_TIMEOUT * 2].into_iter()
    }
}
