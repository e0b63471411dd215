//! The events that an arbiter reports to operators and programs.

use super::io::{BarrierKind, PathId};
use crate::Instant;
use scsi::reservation::{Attention, Key, Registration, Reservation};
use std::time::Duration;

/// Why the state machine refuses to contend. Any change to the disk has been undone, with one
/// exception: if this node turned out to hold the reservation, it stays in place, as it would after
/// a crash. Releasing it would leave the disk unprotected.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Refused {
    /// The disk has keys of another cluster, or of nodes that use different timing parameters.
    Foreign {
        /// The foreign registrations.
        registrations: Vec<Registration>,
    },
    /// A power loss would clear the reservation: PTPL_A was 0 after REGISTER or while this node was
    /// winning the disk.
    NoAptpl,
    /// Neither a LUN reset nor PREEMPT AND ABORT works, so an earlier owner's queued writes could
    /// land during this node's term.
    NoBarrier,
    /// The disk lacks the named feature, which the mode requires.
    Unsupported(String),
    /// The disk is under an SPC-2 reservation while the mode is persistent, or the reverse.
    OtherProtocol,
    /// No path could be used; the text is the last reason.
    NoPath(String),
    /// The disk rejected REGISTER for every key that this nexus might currently have, or a
    /// registration would admit writes from an earlier term.
    CannotRegister(String),
    /// Another live arbiter is defending the disk under this node's number, or has the same key as
    /// this node.
    DuplicateNode {
        /// The other arbiter's key.
        key: Key,
    },
}

/// Returns the refusal of a host whose old writes could reach another owner's data.
pub(super) fn old_writes_refusal() -> Refused {
    let why = "this host no longer holds the disk, but may still have writes for it";
    Refused::CannotRegister(why.into())
}

/// Why the machine has stopped permanently.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Stopped {
    /// This node never owned the disk: another node holds it or won the race, and `Policy::wait` is
    /// off.
    NotTaken {
        /// The holder, if the disk reports one.
        holder: Option<Reservation>,
    },
    /// The machine refused to contend.
    Refused(Refused),
    /// The owner lost the disk to another node, or could not retake it after a power loss.
    Deposed {
        /// The holder, if the disk reports one.
        holder: Option<Reservation>,
    },
    /// The owner could not renew its proof of ownership before the self-stop deadline.
    SelfStop {
        /// The age of the last successful reservation check.
        age: Duration,
    },
    /// The owner has handed the disk over. It keeps the reservation, but no longer writes.
    Parked,
    /// This node released any reservation and registration that it may have had.
    Released {
        /// Whether a later read showed that this node left nothing behind. Otherwise the outcome is
        /// unknown.
        confirmed: bool,
    },
    /// This node was asked to stop while contending, and left nothing on the disk.
    Withdrawn,
}

/// An arbitration event, as printed in a timeline.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Event {
    /// The state of the disk at the first read.
    Found {
        /// The reservation in force.
        reservation: Option<Reservation>,
        /// The registrations on the disk.
        registrations: Vec<Registration>,
    },
    /// This node found and replaced a registration left by one of its earlier processes or terms.
    Reborn {
        /// The key that was found.
        old: Key,
        /// Whether the old key's nexus was the holder.
        was_holder: bool,
    },
    /// This node is registered on a path.
    Registered {
        /// The path.
        path: PathId,
        /// The key.
        key: Key,
    },
    /// SCSI-2: a LUN reset was sent to challenge the owner.
    ResetSent,
    /// The challenge wait has started.
    Waiting {
        /// The challenged holder, if the disk reports one.
        holder: Option<Reservation>,
        /// When the wait ends and the disk is checked.
        until: Instant,
    },
    /// The challenge wait starts over.
    WaitRestarted {
        /// The reset attention that was seen.
        attention: Attention,
    },
    /// This node lost the race.
    Lost {
        /// The holder, if the disk reports one.
        holder: Option<Reservation>,
        /// When this node contends again, or `None` if it will not.
        again_at: Option<Instant>,
    },
    /// This node is reserving a free disk, or preempting a holder that has parked or did not defend
    /// during the whole wait.
    Taking {
        /// The key that is preempted.
        victim: Option<Key>,
        /// Whether the holder parked the disk. Otherwise it did not defend during the wait.
        handed_over: bool,
    },
    /// The command to take the disk returned GOOD. This node has not won until a read confirms it.
    Taken,
    /// The barrier against the previous owner's outstanding writes is complete.
    Barrier(BarrierKind),
    /// The disk refuses all other nodes, and the log may be read.
    Held {
        /// The key of this term.
        key: Option<Key>,
        /// The send time of the first successful reservation check.
        proved_at: Instant,
    },
    /// This node is now the owner. It may also start work that the reservation does not protect,
    /// such as serving an IP address.
    Owner {
        /// The key of this term.
        key: Option<Key>,
    },
    /// A defence round was clean.
    Defended {
        /// The send time of the round.
        proved_at: Instant,
    },
    /// A registration that is not this node's was removed.
    Removed {
        /// The removed registration.
        registration: Registration,
        /// Whether the key belongs to another cluster or to different timing parameters.
        foreign: bool,
    },
    /// Three foreign registrations appeared within a minute: another initiator is competing for
    /// this disk. With a key of this node's number, a second copy of this node has challenged it.
    Contested {
        /// The latest foreign registration.
        registration: Registration,
    },
    /// A round had more keys to remove than the timing parameters allow for (parameter m). With
    /// that many simultaneous challengers, a live owner may be too late in removing a challenger's
    /// key. Emitted once per round.
    Crowded {
        /// Number of keys so far in this round.
        keys: u32,
        /// Number of keys that the timing parameters allow for.
        covered: u32,
    },
    /// This node's key is registered on nexuses where this node never registered it. Either a clone
    /// with the same number and serials is running, or the key was copied.
    KeyShared {
        /// The key.
        key: Key,
        /// Number of initiator ports that have the key.
        nexuses: u32,
        /// Number of times that this node sent the key.
        sent: u32,
    },
    /// The owner found that persistence through power loss (PTPL_A) has been disabled or
    /// re-enabled. The last REGISTER from any nexus sets it for the whole logical unit.
    Aptpl {
        /// Whether PTPL_A reads 1.
        active: bool,
    },
    /// A reservation check was invalidated or could not finish, so the ownership deadline was not
    /// extended.
    RoundFailed {
        /// The reason.
        why: String,
        /// The age of the last successful reservation check.
        age: Duration,
    },
    /// A defence round started late.
    Late {
        /// The delay.
        by: Duration,
    },
    /// A command was refused or had no definite outcome.
    Trouble {
        /// The command's path.
        path: PathId,
        /// The name of the verb.
        verb: &'static str,
        /// A description of the failure.
        why: String,
    },
    /// The disk reported a unit attention.
    Attention {
        /// The path that received the attention.
        path: PathId,
        /// The unit attention.
        attention: Attention,
    },
    /// A reset (SCSI-2) or a power loss without APTPL cleared the reservation. This owner or
    /// another has since reserved the disk again.
    Exposed {
        /// Upper bound on how long the disk was unreserved.
        at_most: Duration,
    },
    /// The disk lost power and this owner has taken it again, under a new key.
    Retaken {
        /// The new key.
        key: Key,
    },
    /// A path failed, or is registered again.
    Path {
        /// The affected path.
        path: PathId,
        /// Whether the path is registered and usable.
        usable: bool,
    },
    /// The machine has stopped permanently.
    Stopped(Stopped),
}

impl Event {
    /// Returns the event for a node that is ready to take the disk. It is represented as a
    /// challenge wait that has already ended.
    pub(super) const fn ready(holder: Option<Reservation>) -> Self {
        let until = Instant::ZERO;
        Self::Waiting { holder, until }
    }

    /// Returns whether this event means that the disk could be taken now. A state machine that
    /// [asks first](super::Arbitration::ask_first) repeats this event twice per defend interval.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Waiting { until, .. } if *until == Instant::ZERO)
    }
}
