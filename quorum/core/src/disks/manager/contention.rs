//! Decides when to start a disk's arbiter, and handles the arbiter's exit. Each period of ownership
//! has its own arbiter.
//!
//! ```text
//!   idle ──wanted and due──► Start ──► running ──Stopped──► stopping ──exited──► idle
//! ```

use super::io::{ArbiterOrder, Ended};
use crate::Instant;
use crate::arbitration::{Event, Refused, Stopped};
use std::collections::VecDeque;
use std::time::Duration;

/// Delay before retrying a failed arbiter start. The previous arbiter's last command may still be
/// in flight.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Retry delay after a refusal, whose cause only an operator can fix.
const REFUSAL_RETRY_DELAY: Duration = Duration::from_secs(5);

/// An action for the driver to perform on a slot's arbiter. Steps are carried out in sequence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Open the disk and start an arbiter. On failure, call [`Contention::on_start_failed`].
    Start {
        /// Whether the arbiter only registers, without taking the disk.
        in_line: bool,
        /// Whether the arbiter needs a permit to take the disk.
        asks_first: bool,
    },
    /// Allow an arbiter that has only registered to take the disk.
    MayTake,
    /// Permit the arbiter to take the disk now that it is ready.
    Permit,
    /// Stop the arbiter and release the disk.
    Release,
    /// Stop the arbiter but keep the reservation.
    Park,
    /// Make the arbiter check whether the owner has written a hand-over marker.
    LookForMark,
    /// Report this transition to the quorum disk manager.
    Report(SlotTransition),
    /// Let the following [`Self::Release`] open even a disk that was found reserved.
    AllowOpening,
}

/// A state transition of a slot. The driver reports it together with details from the arbiter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SlotTransition {
    /// Reported as [`SlotEvent::Held`](super::SlotEvent::Held).
    Held,
    /// Reported as [`SlotEvent::Owner`](super::SlotEvent::Owner).
    Owner,
    /// Reported as [`SlotEvent::Ended`](super::SlotEvent::Ended).
    Ended(Ended),
    /// Reported as [`SlotEvent::CannotContend`](super::SlotEvent::CannotContend).
    CannotContend(String),
}

/// Manages the successive arbiters of one disk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Contention {
    wanted: bool,
    /// Whether the arbiter only registers, without taking the disk. The exit of a register-only
    /// arbiter is not reported.
    register_only: bool,
    /// Whether the current arbiter has reported holding the disk. If so, its exit is reported even
    /// if `register_only` has been set since.
    has_held: bool,
    needs_permit: bool,
    leaving: bool,
    running: bool,
    was_refused: bool,
    /// Whether the last arbiter stopped with commands in flight. If so, the next arbiter is delayed
    /// even if the node requests one.
    must_back_off: bool,
    /// When the next arbiter starts, unless the node asks for one earlier.
    retry_at: Instant,
    steps: VecDeque<Step>,
}

impl Contention {
    /// Returns the next step, or `None` if there are no more.
    pub fn poll_step(&mut self) -> Option<Step> {
        self.steps.pop_front()
    }

    /// Returns when [`Self::tick`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        (self.wanted && !self.running).then_some(self.retry_at)
    }

    /// Returns whether the node wants to take the disk or to register with it.
    #[must_use]
    pub const fn is_wanted(&self) -> bool {
        self.wanted
    }

    /// Returns whether the slot was closed and its last arbiter has exited.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.leaving && !self.running
    }

    /// Handles a command from the quorum disk manager.
    pub fn handle_order(&mut self, order: ArbiterOrder) {
        let step = match order {
            ArbiterOrder::AskFirst => return self.needs_permit = true,
            ArbiterOrder::StandInLine => {
                (self.wanted, self.register_only) = (true, true);
                return self.start();
            }
            ArbiterOrder::Contend => {
                (self.wanted, self.register_only) = (true, false);
                if !self.running && !self.must_back_off {
                    return self.start();
                }
                Step::MayTake
            }
            ArbiterOrder::Permit => Step::Permit,
            ArbiterOrder::LookForMark => Step::LookForMark,
            ArbiterOrder::Withdraw | ArbiterOrder::Leave => {
                self.wanted = false;
                self.leaving |= order == ArbiterOrder::Leave;
                let opens = self.running.then_some(Step::AllowOpening);
                self.steps.extend(opens);
                Step::Release
            }
            ArbiterOrder::StandDown => {
                self.wanted = false;
                Step::Release
            }
            ArbiterOrder::Park => {
                self.wanted = false;
                Step::Park
            }
        };
        if self.running {
            self.steps.push_back(step);
        }
    }

    /// Starts an arbiter if one is due.
    pub fn tick(&mut self, now: Instant) {
        if self.next_deadline().is_some_and(|due| now >= due) {
            self.start();
        }
    }

    fn start(&mut self) {
        if !self.leaving && !std::mem::replace(&mut self.running, true) {
            self.must_back_off = false;
            self.steps.push_back(Step::Start {
                in_line: self.register_only,
                asks_first: self.needs_permit,
            });
        }
    }

    /// Handles a failure to start the arbiter. Either the disk could not be opened, or an earlier
    /// arbiter still uses the disk's path.
    pub fn on_start_failed(&mut self, now: Instant, why: String) {
        self.on_arbiter_exited(now);
        if !self.register_only {
            self.report(SlotTransition::CannotContend(why));
        }
    }

    /// Handles an event from the arbiter.
    pub fn on_arbiter_event(&mut self, event: &Event) {
        if matches!(event, Event::Held { .. } | Event::Retaken { .. }) {
            (self.register_only, self.has_held) = (false, true);
            self.report(SlotTransition::Held);
        } else if matches!(event, Event::Owner { .. }) {
            self.report(SlotTransition::Owner);
        } else if let Event::Stopped(why) = event {
            self.was_refused = matches!(why, Stopped::Refused(_));
            self.must_back_off = matches!(why, Stopped::SelfStop { .. });
            if std::mem::take(&mut self.has_held) || !self.register_only {
                self.report(SlotTransition::Ended(end_reason(why)));
            }
        }
    }

    /// Records that the arbiter has stopped and has reported all its events.
    pub fn on_arbiter_exited(&mut self, now: Instant) {
        self.running = false;
        self.retry_at = now
            + if self.was_refused {
                REFUSAL_RETRY_DELAY
            } else {
                RETRY_DELAY
            };
    }

    fn report(&mut self, turn: SlotTransition) {
        self.steps.push_back(Step::Report(turn));
    }
}

/// Describes the refusal for the journal.
fn refusal_reason(refused: &Refused) -> String {
    match refused {
        Refused::Foreign { .. } => {
            "the disk has keys from another cluster, or from a node with a different timing profile"
                .to_owned()
        }
        Refused::NoAptpl => "the disk would lose its reservation in a power loss".to_owned(),
        Refused::NoBarrier => "the disk cannot end an earlier owner's writes".to_owned(),
        Refused::Unsupported(feature) => format!("the disk lacks a required feature ({feature})"),
        Refused::OtherProtocol => {
            "the disk has the other kind of reservation (SCSI-2 versus persistent)".to_owned()
        }
        Refused::NoPath(why) => format!("no path to the disk works ({why})"),
        Refused::CannotRegister(why) => format!("cannot register with the disk ({why})"),
        Refused::DuplicateNode { key } => {
            format!("another host uses this node's number, with the key {key}")
        }
    }
}

fn end_reason(why: &Stopped) -> Ended {
    match why {
        Stopped::NotTaken { .. } => Ended::Lost("another node holds the disk".into()),
        Stopped::Refused(refused) => Ended::Lost(format!("refused: {}", refusal_reason(refused))),
        Stopped::Deposed { .. } => Ended::Lost("another node has taken the disk".into()),
        Stopped::SelfStop { age } => {
            Ended::Silent(format!("the disk has not responded for {age:.1?}"))
        }
        Stopped::Parked => Ended::GivenAway("the disk was handed over".into()),
        Stopped::Released { confirmed: true } => Ended::GivenAway("the disk was released".into()),
        Stopped::Released { confirmed: false } => {
            Ended::GivenAway("the disk was given up, and may still be reserved".into())
        }
        Stopped::Withdrawn => {
            Ended::GivenAway("this node is no longer contending for the disk".into())
        }
    }
}
