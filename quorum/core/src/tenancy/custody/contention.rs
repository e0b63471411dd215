//! When a slot starts an arbiter, and what the end of one means. Each term has an arbiter of its own.
//!
//! ```text
//!   resting ──wanted, and due──► Start ──► running ──Stopped──► ending ──gone──► resting
//! ```

use super::io::{ArbiterOrder, Ended};
use crate::Instant;
use crate::arbitration::{Event, Stopped};
use std::collections::VecDeque;
use std::time::Duration;

/// How soon a start that failed is tried again: the last command of the term before may still be under way.
const AGAIN: Duration = Duration::from_millis(100);

/// How soon after a refusal: only people change its cause.
const AFTER_REFUSAL: Duration = Duration::from_secs(5);

/// What a driver does with the arbiter of a slot, in this order.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Step {
    /// Open the disk and start an arbiter. If that fails: [`Contention::has_not_started`].
    Start {
        /// It only stands in line.
        in_line: bool,
        /// It takes nothing without a permit.
        asks_first: bool,
    },
    /// It stands in line no more.
    MayTake,
    /// It may take the disk for which it is ready.
    Permit,
    /// It ends, and gives the disk back.
    Release,
    /// It ends, and stays the holder.
    Park,
    /// It looks for the mark of a hand-over.
    LookForMark,
    /// Report this to the custody.
    Report(Turn),
}

/// A turn in the life of a slot, which the driver reports with what its arbiter knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Turn {
    /// [`News::Held`](super::News::Held).
    Held,
    /// [`News::Owner`](super::News::Owner).
    Owner,
    /// [`News::Ended`](super::News::Ended).
    Ended(Ended),
    /// [`News::CannotContend`](super::News::CannotContend).
    CannotContend(String),
}

/// The arbiters of one slot, one after the other.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Contention {
    wanted: bool,
    /// It only stands in line: how that ends is nobody's news.
    in_line: bool,
    /// The present arbiter has reported a hold, so its end is news even if the node only stands in line by now.
    has_held: bool,
    asks_first: bool,
    leaves: bool,
    runs: bool,
    was_refused: bool,
    /// The last arbiter stopped with commands under way, so the next one waits even when the node asks for it.
    must_rest: bool,
    /// The next arbiter starts then, unless the node asks for one before.
    rests_until: Instant,
    steps: VecDeque<Step>,
}

impl Contention {
    /// What is to be done next; none when all is.
    pub fn poll_step(&mut self) -> Option<Step> {
        self.steps.pop_front()
    }

    /// When [`Self::tick`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        (self.wanted && !self.runs).then_some(self.rests_until)
    }

    /// Does the node want the disk, or a place in line?
    #[must_use]
    pub const fn is_wanted(&self) -> bool {
        self.wanted
    }

    /// The slot was left, and its last arbiter is gone.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.leaves && !self.runs
    }

    /// The custody has an order.
    pub fn order(&mut self, order: ArbiterOrder) {
        let step = match order {
            ArbiterOrder::AskFirst => return self.asks_first = true,
            ArbiterOrder::StandInLine => {
                (self.wanted, self.in_line) = (true, true);
                return self.start();
            }
            ArbiterOrder::Contend => {
                (self.wanted, self.in_line) = (true, false);
                if !self.runs && !self.must_rest {
                    return self.start();
                }
                Step::MayTake
            }
            ArbiterOrder::Permit => Step::Permit,
            ArbiterOrder::LookForMark => Step::LookForMark,
            ArbiterOrder::Withdraw | ArbiterOrder::Leave => {
                self.wanted = false;
                self.leaves |= order == ArbiterOrder::Leave;
                Step::Release
            }
            ArbiterOrder::Park => {
                self.wanted = false;
                Step::Park
            }
        };
        if self.runs {
            self.steps.push_back(step);
        }
    }

    /// Time has passed.
    pub fn tick(&mut self, now: Instant) {
        if self.next_deadline().is_some_and(|due| now >= due) {
            self.start();
        }
    }

    fn start(&mut self) {
        if !self.leaves && !std::mem::replace(&mut self.runs, true) {
            self.must_rest = false;
            self.steps.push_back(Step::Start {
                in_line: self.in_line,
                asks_first: self.asks_first,
            });
        }
    }

    /// The disk could not be opened, or an earlier arbiter still has the way to it.
    pub fn has_not_started(&mut self, now: Instant, why: String) {
        self.is_gone(now);
        if !self.in_line {
            self.report(Turn::CannotContend(why));
        }
    }

    /// The arbiter has an event.
    pub fn hear(&mut self, event: &Event) {
        if matches!(event, Event::Held { .. } | Event::Retaken { .. }) {
            (self.in_line, self.has_held) = (false, true);
            self.report(Turn::Held);
        } else if matches!(event, Event::Owner { .. }) {
            self.report(Turn::Owner);
        } else if let Event::Stopped(why) = event {
            self.was_refused = matches!(why, Stopped::Refused(_));
            self.must_rest = matches!(why, Stopped::SelfStop { .. });
            if std::mem::take(&mut self.has_held) || !self.in_line {
                self.report(Turn::Ended(ended(why)));
            }
        }
    }

    /// The arbiter has stopped, and has reported all its events.
    pub fn is_gone(&mut self, now: Instant) {
        self.runs = false;
        self.rests_until = now
            + if self.was_refused {
                AFTER_REFUSAL
            } else {
                AGAIN
            };
    }

    fn report(&mut self, turn: Turn) {
        self.steps.push_back(Step::Report(turn));
    }
}

fn ended(why: &Stopped) -> Ended {
    match why {
        Stopped::NotTaken { .. } => Ended::Lost("another node has the disk".into()),
        Stopped::Refused(refused) => Ended::Lost(format!("refused: {refused:?}")),
        Stopped::Deposed { .. } => Ended::Lost("another node has taken the disk".into()),
        Stopped::SelfStop { age } => {
            Ended::Silent(format!("the disk has not answered for {age:.1?}"))
        }
        Stopped::Parked => Ended::GivenAway("the disk was handed over".into()),
        Stopped::Released { .. } => Ended::GivenAway("the disk was given back".into()),
        Stopped::Withdrawn => Ended::GivenAway("this node contends no more".into()),
    }
}
