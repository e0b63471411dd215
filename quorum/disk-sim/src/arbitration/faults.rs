//! The fault model: which faults are simulated, which are not, and why.
//!
//! # Simulated faults
//!
//! **A command** is issued by a machine, leaves its host, takes effect on the disk, and gets a
//! response. It may:
//! * be lost on the way to the disk ([`FaultKind::RequestLost`]) or back
//!   ([`FaultKind::ReplyLost`]), both of which the sender sees as a timeout;
//! * take effect long after it timed out ([`FaultKind::LateEffect`]), even if the sender is paused,
//!   dead or restarted;
//! * get a late response, before or after its timeout ([`FaultKind::SlowReply`]);
//! * stay in its host because the process stalled between issuing and sending it
//!   ([`FaultKind::Stalled`]);
//! * fail in the transport ([`FaultKind::TransportFailed`]), get BUSY ([`FaultKind::Busy`]), or
//!   find its path down ([`FaultKind::NoPath`]).
//!
//! **A data write** is issued while the node believes that it owns the disk. It may wait in the
//! host for any time ([`FaultKind::WriteHeldInHost`]) before the target checks access and accepts
//! it. It may then wait in the task set for any time ([`FaultKind::WriteQueuedInTarget`]) and lands
//! without another check. Both waits can outlast the loss of the disk, and another process's
//! re-registration of the nexus. Like the kernel's disk driver, a host may retry a write after a
//! unit attention ([`FaultKind::WriteRepeated`]).
//!
//! **A node** may pause at any instant for any time, with its clock running
//! ([`FaultKind::PauseRunning`]) or stopped ([`FaultKind::PauseStanding`]). Its timers may fire
//! late ([`FaultKind::LateTimer`]), and its clock may drift up to the configured limit. It may die
//! ([`FaultKind::Death`]) and restart on the same nexus ([`FaultKind::Rebirth`]) or another
//! ([`FaultKind::RebirthElsewhere`]). Its application may stop feeding it ([`FaultKind::Unfed`]).
//! As with the real driver, a detectable pause or a late timer is reported to the machine before
//! any other input ([`Input::Stalled`], `world/stalls.rs`).
//!
//! **A path** may fail and recover ([`FaultKind::PathDown`]). A session may drop and reconnect,
//! with notice to the node ([`FaultKind::NexusLoss`]) or without ([`FaultKind::SilentNexusLoss`]).
//!
//! **The disk** may be reset by a foreign initiator ([`FaultKind::StrangerReset`]), lose power with
//! or without APTPL ([`FaultKind::PowerLoss`]), or stop responding for a while
//! ([`FaultKind::Outage`]). Other users of a nexus may consume its unit attentions
//! ([`FaultKind::AttentionsEaten`]), a foreign initiator may register
//! ([`FaultKind::ForeignRegistration`]), and an operator may send CLEAR
//! ([`FaultKind::OperatorClear`]). The disk follows the standard, LIO, tgt or hostile behaviour,
//! and may lack LUN RESET, CLEAR TASK SET or PREEMPT AND ABORT.
//!
//! **The storage network** has further faults in SAN worlds (`crate::san`): paths that fail without
//! a report to the machine, a host that queues writes without a limit, pauses of the array, slow
//! changes, twins, and machines that share a nexus.
//!
//! **Operator requests** to park or release the disk are not faults, but are simulated too.
//!
//! # Excluded faults
//!
//! * *A state read returns false data.* Arbitration is impossible on such a disk. A false GOOD is
//!   covered by `hostile`.
//! * *A node acts while its clock is stopped.* No timeout could limit that. A node whose clock
//!   stopped is exempt from "one owner at a time" until it proves ownership again. Only the disk
//!   fences it, which is checked.
//! * *A resumed node acts before its timers fire.* The self-stop timer has its own thread, and
//!   every write checks it first.
//! * *A process's writes survive the start of the next process on the same nexus.* The driver rules
//!   this out ([`Input::Start`]). Either it reinstates the session, which discards the commands in
//!   the host and the target, or it waits for the old commands to finish. A node that restarts on
//!   another nexus gives no such guarantee for the old one.
//!
//! # Exceptions that the checkers accept
//!
//! This section lists every exception, each with its reason and shortest trace. `O` is the owner
//! and `C` is a challenger.
//!
//! A live owner is not deposed ([`crate::arbitration::checkers::live_owner`]). Each exception lasts
//! for the maximum duration of a challenge:
//! * *Two of the owner's commands are lost or late in one challenge.* The inequalities cover only
//!   one: `O` loses two reads, and `C`'s key survives the wait.
//! * *The owner is paused, has a timer later than allowed, loses its path or session, gets BUSY, is
//!   not fed, or has just restarted.* Such an owner does not count as reaching the disk: `O` is
//!   paused; `C` registers, waits and takes the disk.
//! * *A round finds more keys than the timings cover* (reported as `Crowded`): `O` removes m keys,
//!   but removes the next one too late.
//! * *Power loss, outage or CLEAR.* All registrations are gone, or the disk responds to no node:
//!   `O` reads no keys and reacts too late.
//! * *SCSI-2: a challenge has more resets than the timings cover, or unit attentions are consumed,
//!   possibly by the node's own late command.* With three contenders, one of which misses resets:
//!   `C1` resets; `C2` keeps waiting, unaware, and reserves before `O` can reserve again. No SCSI-2
//!   protocol can prevent this, but two nodes are still never `Owner` at once.
//! * *SCSI-2: a RESERVE takes effect late, or comes from an owner whose clock stopped.* It takes
//!   the disk right after another node's reset: `C1` resets; `C2`'s late RESERVE takes effect; `O`
//!   gets a conflict.
//! * *The disk is hostile.* It returns GOOD for commands that it ignores, so nothing protects `O`.
//! * *The owner's session is silently lost on a target that binds registrations to sessions (tgt).*
//!   The key stays listed but belongs to no nexus, so every round looks clean and a PREEMPT of the
//!   key succeeds.
//!
//! A conflict on the owner's PREEMPT is no longer an exception. The exception covered a challenger
//! that re-registers while the owner is removing its key, but it also hid a bug. An owner with two
//! paths kept sending changes over the path that had lost its registration (script
//! `changes_that_conflict_on_every_path_take_turns`).
//!
//! No write of a deposed owner lands ([`crate::arbitration::checkers::deposed_writes`]). Each
//! exception is counted:
//! * *Exposed*: the write was accepted while the disk had no holder, after a SCSI-2 reset or nexus
//!   loss, a power loss without APTPL, a CLEAR, or a RELEASE after one of those. `O` is paused; a
//!   reset occurs; `O`'s write arrives; `C` reserves; the write lands. Under SCSI-2 this can also happen
//!   before the next owner learns of its win, or after its barrier if it misses resets: `C` clears
//!   the task set; a reset goes unnoticed; the write arrives; `C` reserves; the write lands. The
//!   reset may also come between `C`'s first RESERVE and its barrier.
//! * *Revived*: an owner that is unaware that its term is over reserves the open disk again. Under
//!   SCSI-2: `O` is paused; `C` wins; another node resets; `O` resumes and reserves before `C`
//!   does, or before a paused `C` learns of its win. In persistent mode this requires a CLEAR or a
//!   power loss without APTPL, and an owner whose clock stopped. That owner retakes the disk,
//!   possibly by a RESERVE that takes effect after it has stopped. Its pending writes land, and it
//!   then reads another node's epoch and releases the disk.
//! * *Late RESERVE (SCSI-2)*: a RESERVE that no node remembers admits the pending writes of its
//!   nexus.
//! * *In flight during a power loss without APTPL*: a node that registers again admits its own
//!   pending writes.
//! * *Let in*: in persistent mode with several paths, the reservation type admits every registrant.
//!   An abandoned REGISTER may take effect after its sender has become owner through another
//!   REGISTER and been deposed, and then admits a write that is still in the host. `O`'s REGISTER 1
//!   times out; REGISTER 2 returns GOOD; `O` takes the disk, writes and is paused; `C` takes the
//!   disk; REGISTER 1 takes effect; the write is accepted. **Not fixed**: the machine has no
//!   command that cancels one in flight. The driver must close the sessions of a node that has lost
//!   the disk, which `qctl` does by exiting, whereas the simulated process keeps running. So does a
//!   process whose clock stopped: writes that it issues after the late REGISTER are also admitted,
//!   until it reads that it was deposed.
//! * *Unbarred*: the winner reported that it had no barrier covering every earlier owner. It had
//!   only the settle time, or a PREEMPT AND ABORT of one holder where no reset can be sent.
//! * *Shared nexus*: another machine has registered the nexus of the write. A disk cannot
//!   distinguish two machines on one nexus.
//! * *Hostile disk*: its ABORT does not abort.
//!
//! There is one owner ([`crate::arbitration::checkers::one_owner`]):
//! * *A node's clock stopped.* The node cannot know that time has passed. It is exempt until it
//!   proves ownership with a later read, or until its term ends if it may have regained an open
//!   disk. `O`'s virtual machine is suspended with its clock; `C` takes the disk and becomes
//!   `Owner`; `O` resumes and trusts the rest of its proof.
//! * *A win is reported after it has been superseded.* The response waited in a stalled process
//!   while another node took the disk.
//!
//! The owner keeps its key ([`crate::arbitration::checkers::own_key`]): an owner with one of the
//! faults above may lose the key, and an owner that was asked to release the disk removes the key
//! itself.
//!
//! Acknowledged records survive ([`crate::arbitration::checkers::acknowledged`],
//! `crate::arbitration::log`): an earlier owner may write a record to an unreserved disk after the
//! next owner has read the log. It may acknowledge that record if its proof of ownership has not
//! expired. From then on, the simulator no longer checks the real log.
//!
//! A frozen command survives a pause (`checkers::survival`): not if a path lacks the key or every
//! path has had a REGISTER without an answer, because nothing then shows that no rival has run.
//!
//! Takes and terms ([`crate::arbitration::checkers::takes`],
//! [`crate::arbitration::checkers::terms`]) are not checked on the hostile disk. "Holds at `Held`"
//! is not checked within one challenge of a power loss, outage or CLEAR. "Has read that the disk is
//! not its own" ignores a read whose round has since failed, because that response is discarded.
//! Either the next round reads again, or the self-stop age is reached.
//!
//! [`Input::Start`]: quorum_protocol::arbitration::Input::Start
//! [`Input::Stalled`]: quorum_protocol::arbitration::Input::Stalled

use crate::rng::Rng;
use std::time::Duration;

macro_rules! kinds {
    ($($(#[doc = $doc:literal])* $name:ident,)*) => {
        /// A kind of simulated fault.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum FaultKind { $($(#[doc = $doc])* $name,)* }

        impl FaultKind {
            /// All kinds, in declaration order.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the variant's name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

kinds! {
    /// A command is lost before it takes effect.
    RequestLost,
    /// The response is lost after the command took effect.
    ReplyLost,
    /// A command takes effect after it timed out.
    LateEffect,
    /// The response takes longer than normal.
    SlowReply,
    /// The process stalls between issuing a command and sending it.
    Stalled,
    /// The transport fails, leaving the outcome unknown.
    TransportFailed,
    /// The disk returns BUSY.
    Busy,
    /// The path is gone when a command is sent.
    NoPath,
    /// A write stays in its host.
    WriteHeldInHost,
    /// A write stays in the target's queue.
    WriteQueuedInTarget,
    /// The host retries a write after a unit attention.
    WriteRepeated,
    /// A node pauses while its clock runs.
    PauseRunning,
    /// A node pauses, and its clock stops too.
    PauseStanding,
    /// A node's timers fire late.
    LateTimer,
    /// A node dies.
    Death,
    /// A node restarts on the same nexus.
    Rebirth,
    /// A node restarts on another nexus.
    RebirthElsewhere,
    /// A node's application stops signalling to its arbiter that it is healthy.
    Unfed,
    /// A path fails and recovers.
    PathDown,
    /// A session drops and reconnects, and the node is notified.
    NexusLoss,
    /// A session drops and reconnects without the node's knowledge.
    SilentNexusLoss,
    /// A foreign initiator resets the logical unit.
    StrangerReset,
    /// The disk loses power.
    PowerLoss,
    /// The disk stops responding for a while.
    Outage,
    /// Other users of a nexus consume its unit attentions.
    AttentionsEaten,
    /// A foreign initiator registers.
    ForeignRegistration,
    /// An operator clears the disk.
    OperatorClear,
}

/// A fault that affects one command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The command is lost before it takes effect.
    LoseRequest,
    /// The response is lost.
    LoseReply,
    /// The command times out, and takes effect after this delay.
    Zombie(Duration),
    /// The response has this delay, which may exceed the timeout.
    Slow(Duration),
    /// The path is gone.
    NoPath,
    /// The transport fails, before or after the command takes effect.
    Transport {
        /// Whether the command took effect.
        took_effect: bool,
    },
    /// The disk returns BUSY.
    Busy,
}

impl Fault {
    /// Returns the kind under which this fault is counted.
    #[must_use]
    pub const fn kind(self) -> FaultKind {
        match self {
            Self::LoseRequest => FaultKind::RequestLost,
            Self::LoseReply => FaultKind::ReplyLost,
            Self::Zombie(_) => FaultKind::LateEffect,
            Self::Slow(_) => FaultKind::SlowReply,
            Self::NoPath => FaultKind::NoPath,
            Self::Transport { .. } => FaultKind::TransportFailed,
            Self::Busy => FaultKind::Busy,
        }
    }
}

/// Fault rates for commands and writes, per thousand. All are zero in scripts.
#[derive(Clone, Copy, Default, Debug)]
pub struct Chances {
    /// Rate of commands lost before they take effect.
    pub lose_request: u64,
    /// Rate of lost responses.
    pub lose_reply: u64,
    /// Rate of commands that take effect late.
    pub late_effect: u64,
    /// Rate of late responses.
    pub slow: u64,
    /// Rate of transport failures.
    pub transport: u64,
    /// Rate of BUSY responses.
    pub busy: u64,
    /// Rate of stalls between issuing and sending a command.
    pub stall: u64,
    /// Rate of writes delayed in the host or the target.
    pub hold_write: u64,
    /// Rate of writes that the host retries after a unit attention.
    pub repeat_write: u64,
}

/// Maximum time that an abandoned command or write stays in flight.
pub(crate) const ABANDONED_IN_FLIGHT_MAX: Duration = Duration::from_millis(3000);

impl Chances {
    /// Draws the fault, if any, for the next command.
    pub(crate) fn draw(&self, rng: &mut Rng) -> Option<Fault> {
        let mut at = rng.below(1000);
        let mut hit = |chance: u64| {
            let here = at < chance;
            at = at.saturating_sub(chance);
            // After the first hit, no later fault can match.
            if here {
                at = u64::MAX;
            }
            here
        };
        let late = |rng: &mut Rng| Duration::from_millis(20 + rng.below(late_max_ms() - 20));
        if hit(self.lose_request) {
            Some(Fault::LoseRequest)
        } else if hit(self.lose_reply) {
            Some(Fault::LoseReply)
        } else if hit(self.late_effect) {
            Some(Fault::Zombie(late(rng)))
        } else if hit(self.slow) {
            Some(Fault::Slow(late(rng)))
        } else if hit(self.transport) {
            let took_effect = rng.chance(500);
            Some(Fault::Transport { took_effect })
        } else if hit(self.busy) {
            Some(Fault::Busy)
        } else {
            None
        }
    }
}

pub(crate) fn late_max_ms() -> u64 {
    u64::try_from(ABANDONED_IN_FLIGHT_MAX.as_millis()).unwrap_or(u64::MAX)
}
