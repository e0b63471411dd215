//! The state machines that decide which node owns the quorum disk, and their inputs and outputs.
//!
//! | topic | module |
//! |---|---|
//! | challenging | `persistent::challenge`, `spc2::contention` |
//! | when a take is a win | `persistent::win`, `spc2::win` |
//! | defending, including after a reset | `persistent::defence`, `spc2::defence` |
//! | whether this node holds the disk | `persistent::verdict` |
//! | the maximum age of a proof of ownership | `term`, with [`crate::times`] |
//! | a write that is lost on one of several paths | `persistent::lost_writes` |
//! | a term that outlasts a pause of the disk | `persistent::pause` |
//! | a second copy of this node | `persistent::twins`, `persistent::canary_defence` |
//! | writes of an earlier term | `persistent::old_writes` |
//! | power loss of the disk | `persistent::power_loss` |
//! | cleanup after a loss, refusal or release; when the disk stays closed | `persistent::leave` |
//! | whether a takeover would work | `rehearsal`, `persistent::timed_change` |
//! | giving a log other times | `retime` |
//! | a hand-over to a named node | `persistent::successor`, `persistent::withdrawal` |
//! | a hand-over without a log | `persistent::marking`, `stop_mark` |
//! | a machine's options | `setup` |
//! | what an arbiter decides around its machine | `control` |
//!
//! [`Guard`] lists the safety conditions. `tests/arbitration/guards.rs` and
//! `quorum/sim/tests/searches/guards.rs` show which script and which checker covers each.
//!
//! Every behaviour has a script in `testscripts/arbitration`, named after its scenario. A script
//! that replays a counterexample from the model of the first design names the trace. The checkers
//! in `tests/arbitration` run on these scripts and on random schedules.
//!
//! This project's drivers leave the following duties to `control`. Any other driver must:
//!
//! * reply to each [`Output::Perform`] exactly once, within its timeout;
//! * send [`Input::Start`] only when no write from an earlier incarnation of this node is in
//!   flight, and no other copy of the node uses its nexuses;
//! * send [`Input::Fed`] while its client is alive, even before it owns the disk;
//! * stop all writers at the time in the last [`Output::ProvedUntil`], without consulting the
//!   machine;
//! * allow no write before `Held`.

mod config;
mod control;
mod dispatch;
mod event;
mod event_text;
mod guards;
mod io;
mod keys;
mod lineage;
mod paths;
mod persistent;
pub mod rehearsal;
pub mod retime;
mod setup;
mod spc2;
mod stage;
mod stop_mark;
mod take_method;
mod term;

pub use crate::ids::{ClusterTag, Mode, NodeNumber};
pub use config::{Config, ParkedMark, Policy, check_times};
pub use control::{
    Control, Extension, LogQuery, Message, Order, Request, Step, TermState, Terms, WriteAccess,
};
pub use event::{Event, Refused, Stopped};
#[doc(hidden)]
pub use guards::{Guard, Guards};
pub use io::{BarrierKind, CommandId, Input, Output, PathId};
pub use keys::{FIRST_CANARY_SERIAL, KeyMarks, KeyOwner, KeyParts, is_canary, log_name_with_id};
pub use lineage::Lineage;
pub use paths::{PathReport, Rivals};
pub use persistent::is_mark_for;
pub use setup::{PathTraits, Setup};
pub use stage::Stage;
pub use stop_mark::{StopMark, StopMarks};
pub use term::Succession;

use crate::Instant;
use persistent::Persistent;
use spc2::Spc2;

/// An arbitration machine for either protocol.
///
/// Its state can be cloned, compared and hashed, and [`Self::normalized`] moves its clock to a
/// fixed time, so that a model checker has a finite state space.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Arbitration(Machine);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Machine {
    Persistent(Box<Persistent>),
    Spc2(Box<Spc2>),
}

/// A summary of a machine's state.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Status {
    /// Not started.
    Idle,
    /// Competing for the disk: probing, registering, waiting, preempting, or backing off.
    Contending,
    /// The disk refuses all other nodes.
    Held,
    /// Work that the disk cannot fence may run.
    Owner,
    /// The owner lost its reservation in a power loss and is taking it again.
    Retaking,
    /// Removing this node's reservation and registrations.
    Leaving,
    /// Stopped permanently.
    Stopped(Stopped),
}

impl Arbitration {
    /// Creates an idle machine.
    ///
    /// # Panics
    /// If `config` has no path.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Setup::plain(config).build()
    }

    /// Handles one input. Drain [`Self::poll_output`] afterwards.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.handle(now, input),
            Machine::Spc2(machine) => machine.handle(now, input),
        }
    }

    /// Handles a kernel notification that this disk reported a reset attention. Any command on this
    /// host may have received it. Drain [`Self::poll_output`] afterwards.
    ///
    /// In SCSI-2 mode an owner reserves the disk again immediately and measures how long it may
    /// have been unreserved, and a challenger starts its wait over. Persistent reservations survive
    /// a reset.
    pub fn disk_was_reset(&mut self, now: Instant) {
        match &mut self.0 {
            Machine::Persistent(_) => {}
            Machine::Spc2(machine) => machine.disk_was_reset(now),
        }
    }

    /// Makes the machine register but not take the disk until [`Self::allow_contending`] is
    /// called. An owner removes the key, so a key that survives shows how long the disk has been
    /// undefended. Call this before starting. It has no effect in SCSI-2 mode.
    pub const fn stand_in_line(&mut self) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.stand_in_line(),
            Machine::Spc2(_) => {}
        }
    }

    /// Lets a machine contend normally after `stand_in_line`. Drain [`Self::poll_output`]
    /// afterwards.
    pub fn allow_contending(&mut self, now: Instant) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.stop_standing_in_line(now),
            Machine::Spc2(_) => {}
        }
    }

    /// Makes the state machine report that it [is ready](Event::is_ready) and wait for a
    /// [permit](Self::permit) before each take. This is needed when the disk is one of several.
    /// Call this before starting. It has no effect in SCSI-2 mode, which uses a single disk.
    pub const fn ask_first(&mut self) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.require_permit(),
            Machine::Spc2(_) => {}
        }
    }

    /// Allows the state machine to take the disk after its challenge wait has ended. Drain
    /// [`Self::poll_output`] afterwards.
    pub fn permit(&mut self, now: Instant) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.permit_take(now),
            Machine::Spc2(_) => {}
        }
    }

    /// Makes this node's future keys indicate whether it is reachable over a network: see
    /// [`KeyParts::is_reached`]. SCSI-2 has no keys.
    pub(crate) const fn set_reachable(&mut self, is_reached: bool) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.set_reached(is_reached),
            Machine::Spc2(_) => {}
        }
    }

    /// Sets the flags carried by this node's future keys. The call may move [`Self::next_deadline`]
    /// earlier. SCSI-2 has no keys.
    pub fn set_marks(&mut self, marks: KeyMarks) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.set_marks(marks),
            Machine::Spc2(_) => {}
        }
    }

    /// Records a keep-alive that the application sent at `at`. This is equivalent to
    /// [`Input::Fed`], but lets the caller report keep-alives later instead of waking up for each.
    pub fn record_client_alive(&mut self, at: Instant) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.record_healthy(at),
            Machine::Spc2(machine) => machine.record_healthy(at),
        }
    }

    /// Returns the next output, or `None` if there is none.
    pub fn poll_output(&mut self) -> Option<Output> {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.poll_output(),
            Machine::Spc2(machine) => machine.poll_output(),
        }
    }

    /// Returns when [`Input::Tick`] is due, unless another input arrives first.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        match &self.0 {
            Machine::Persistent(machine) => machine.next_deadline(),
            Machine::Spc2(machine) => machine.next_deadline(),
        }
    }

    /// Returns a summary of the machine's state.
    #[must_use]
    pub fn status(&self) -> Status {
        match &self.0 {
            Machine::Persistent(machine) => machine.status(),
            Machine::Spc2(machine) => machine.status(),
        }
    }

    /// Returns the machine's exact stage.
    #[must_use]
    pub fn stage(&self) -> Stage {
        match &self.0 {
            Machine::Persistent(machine) => machine.stage(),
            Machine::Spc2(machine) => machine.stage(),
        }
    }

    /// Returns what this owner knows about previous owners, or `None` if this node does not hold
    /// the disk.
    #[must_use]
    pub fn succession(&self) -> Option<Succession> {
        match &self.0 {
            Machine::Persistent(machine) => machine.succession(),
            Machine::Spc2(machine) => machine.succession(),
        }
    }

    /// Returns a clone with different guards. A simulation compares the clone's behaviour with the
    /// original's to find out whether a guard was needed.
    #[doc(hidden)]
    #[must_use]
    pub fn with_guards(&self, guards: Guards) -> Self {
        let mut machine = self.clone();
        match &mut machine.0 {
            Machine::Persistent(machine) => machine.set_guards(guards),
            Machine::Spc2(machine) => machine.set_guards(guards),
        }
        machine
    }

    /// Returns a clone whose clock is at [`Self::NORMAL_NOW`] and whose outstanding commands
    /// are renumbered from 1, with the pairs of old and new ids. Machines that would behave
    /// identically are equal after normalisation, except for their key serials. All outputs must
    /// have been drained.
    #[must_use]
    pub fn normalized(&self) -> (Self, Vec<(CommandId, CommandId)>) {
        match &self.0 {
            Machine::Persistent(machine) => {
                let (machine, renamed) = machine.normalized();
                (Self(Machine::Persistent(Box::new(machine))), renamed)
            }
            Machine::Spc2(machine) => {
                let (machine, renamed) = machine.normalized();
                (Self(Machine::Spc2(Box::new(machine))), renamed)
            }
        }
    }

    /// The current time of a normalised machine.
    pub const NORMAL_NOW: Instant = dispatch::NORMALIZED_NOW;
}
