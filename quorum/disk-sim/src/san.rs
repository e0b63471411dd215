//! The faults of a storage network, which worlds of `arbitrate`, of elections and of clusters share.
//!
//! A world keeps one [`Array`] for each disk and one [`Link`] for each path of each host. It draws a
//! [`SanFault`] from time to time, and asks for the [`Fate`] of each command that it sends.
//!
//! A host's multipath queues its data writes without a limit while no link works, and whether or not
//! the process that issued them still runs. [`writes_wait_until`] says for how long.

use crate::rng::Rng;
use quorum_protocol::Instant;
use quorum_protocol::times::Times;
use scsi::procedures::transient::{ALUA_TRANSITION, BECOMING_READY};
use scsi::reservation::{Answer, Refusal, Unsent, Verb};
use scsi::wire::sense::{Sense, key};
use scsi::wire::status::Status;
use std::time::Duration;

/// Maximum number of paths of one host to one disk.
pub const PATHS_MAX: u16 = 4;

/// How a paused array treats a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Symptom {
    /// The command waits for the end of the pause.
    Hang,
    /// The command gets BUSY.
    Busy,
    /// The command gets NOT READY.
    NotReady,
    /// The command gets ABORTED COMMAND, and a change may have been executed nevertheless.
    Aborted,
}

/// How a failed link treats a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Breakage {
    /// The host knows that the link is down, and sends nothing.
    Down,
    /// The command times out. It may still arrive when the link returns.
    Silent,
    /// The command does not even time out, but returns only with the link.
    Stuck,
    /// The controller behind the link answers NOT READY.
    Transition,
}

/// One fault. The world chooses the host and the disk that it hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SanFault {
    /// One path of a host fails for a while.
    Path(u16, Breakage, Duration),
    /// One path of every host fails for a while, as behind a dead switch.
    Fabric(u16, Breakage, Duration),
    /// All paths of a host fail for a while.
    Cut(Breakage, Duration),
    /// The array pauses for all hosts.
    Pause(Symptom, Duration),
    /// For a while, each change of the reservations takes this much longer than a read.
    SlowChanges {
        /// The extra time.
        latency: Duration,
        /// How long the fault lasts.
        span: Duration,
    },
    /// An operator stops a node cleanly.
    Stop,
    /// An operator kills a node's `qctl`. The host keeps running, and keeps its queued writes.
    Kill,
    /// A host reboots, which discards its queued writes and the notes of its earlier arbiters.
    Reboot,
    /// A further machine runs for a while.
    Visitor(Visitor, Duration),
}

/// A machine that has something in common with a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Visitor {
    /// A twin, which has the node's number, and nexuses of its own.
    Twin,
    /// A twin that also has the node's nexuses.
    TwinOnSameNexus,
    /// Another node on the node's nexuses, as two guests of one hypervisor are.
    Neighbour,
}

/// Draws the number of paths of a world's hosts.
pub fn draw_paths(rng: &mut Rng) -> u16 {
    rng.pick(&[1, 1, 2, 2, 2, 3, PATHS_MAX])
}

impl SanFault {
    /// Draws a fault for hosts with `paths` paths.
    pub fn draw(rng: &mut Rng, times: &Times, paths: u16) -> Self {
        use {Breakage as B, Symptom as S, Visitor as V};
        let path = u16::try_from(rng.below(u64::from(paths))).unwrap_or(0);
        let breakage = rng.pick(&[B::Down, B::Silent, B::Silent, B::Stuck, B::Transition]);
        let symptom = rng.pick(&[S::Hang, S::Busy, S::NotReady, S::Aborted]);
        let visitor = rng.pick(&[V::Twin, V::TwinOnSameNexus, V::Neighbour]);
        // Spans are short, just short enough to be ridden out, or outlast one or several takeovers.
        let (wait, survived) = (
            times.challenge_wait,
            times.self_stop - times.defend_interval,
        );
        let (shortest, longest) = rng.pick(&[
            (Duration::ZERO, wait),
            (survived * 2 / 3, survived),
            (survived * 2 / 3, survived),
            (wait, wait * 4),
            (wait * 4, wait * 12),
        ]);
        let span = shortest + rng.up_to(longest - shortest);
        match rng.below(100) {
            0..=9 => Self::Path(path, breakage, span),
            10..=21 => Self::Fabric(path, breakage, span),
            22..=35 => Self::Cut(breakage, span),
            36..=67 => Self::Pause(symptom, span),
            68..=71 => Self::SlowChanges {
                latency: rng.up_to(times.command_bound * 3 / 2),
                span,
            },
            72..=85 => Self::Stop,
            86..=91 => Self::Kill,
            92..=95 => Self::Reboot,
            _ => Self::Visitor(visitor, span),
        }
    }

    /// Changes how long the fault lasts, if it is one that lasts.
    pub const fn set_span(&mut self, new: Duration) {
        match self {
            Self::Path(_, _, span)
            | Self::Fabric(_, _, span)
            | Self::Cut(_, span)
            | Self::Pause(_, span)
            | Self::SlowChanges { span, .. }
            | Self::Visitor(_, span) => *span = new,
            Self::Stop | Self::Kill | Self::Reboot => {}
        }
    }

    /// Returns the name under which the fault is counted.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Path(..) => "one path fails",
            Self::Fabric(..) => "one path of every host fails",
            Self::Cut(..) => "all paths of a host fail",
            Self::Pause(Symptom::Hang, _) => "pause: commands hang",
            Self::Pause(Symptom::Busy, _) => "pause: BUSY",
            Self::Pause(Symptom::NotReady, _) => "pause: NOT READY",
            Self::Pause(Symptom::Aborted, _) => "pause: ABORTED COMMAND",
            Self::SlowChanges { .. } => "slow reservation changes",
            Self::Stop => "clean stop",
            Self::Kill => "qctl is killed",
            Self::Reboot => "reboot",
            Self::Visitor(Visitor::Twin, _) => "twin",
            Self::Visitor(Visitor::TwinOnSameNexus, _) => "twin on the same nexus",
            Self::Visitor(Visitor::Neighbour, _) => "another node on the same nexus",
        }
    }
}

/// One path between a host and an array.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    broken: Option<(Breakage, Instant)>,
    stuck_until: Option<Instant>,
}

impl Link {
    /// Breaks the link until `until`, in place of any earlier fault.
    pub fn break_until(&mut self, breakage: Breakage, until: Instant) {
        self.broken = Some((breakage, until));
        if matches!(breakage, Breakage::Stuck) {
            self.stuck_until = self.stuck_until.max(Some(until));
        }
    }

    /// Returns whether the link carries commands at `now`.
    pub fn works(&self, now: Instant) -> bool {
        self.fault(now).is_none()
    }

    /// Returns whether a command may still be stuck on the link at `now`. A later fault replaces
    /// the link's state, but does not free that command.
    pub fn may_be_stuck(&self, now: Instant) -> bool {
        self.stuck_until.is_some_and(|until| now < until)
    }

    fn fault(&self, now: Instant) -> Option<(Breakage, Instant)> {
        self.broken.filter(|(_, until)| now < *until)
    }
}

/// The faults of an array that concern all hosts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Array {
    pause: Option<(Symptom, Instant)>,
    slow_changes: Option<(Duration, Instant)>,
}

/// What happens to one try of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fate {
    /// It is executed after this extra delay. If that exceeds its timeout, the sender has given up.
    Delayed(Duration),
    /// It gets this answer after a round trip.
    Refused {
        /// The answer.
        answer: Answer,
        /// Whether the command takes effect nevertheless.
        is_executed: bool,
    },
    /// It times out and is never executed.
    Lost,
    /// It is never executed, and its thread is blocked for this long, whatever its timeout.
    Stuck(Duration),
}

impl Array {
    /// Pauses the array for all hosts.
    pub const fn pause_until(&mut self, symptom: Symptom, until: Instant) {
        self.pause = Some((symptom, until));
    }

    /// Adds `latency` to each change of the reservations.
    pub const fn slow_changes_until(&mut self, latency: Duration, until: Instant) {
        self.slow_changes = Some((latency, until));
    }

    fn pause(&self, now: Instant) -> Option<(Symptom, Instant)> {
        self.pause.filter(|(_, until)| now < *until)
    }

    /// Returns whether a read or a write that is sent on `link` now gets through.
    pub fn is_reachable(&self, link: &Link, now: Instant) -> bool {
        link.works(now) && self.pause(now).is_none()
    }

    /// Decides the fate of a command with this timeout that is sent on `link` now.
    pub fn fate(
        &self,
        link: &Link,
        now: Instant,
        verb: &Verb,
        timeout: Duration,
        rng: &mut Rng,
    ) -> Fate {
        let refused = |refusal, is_executed| Fate::Refused {
            answer: Answer::Refused(refusal),
            is_executed,
        };
        match (link.fault(now), self.pause(now)) {
            (Some((Breakage::Down, _)), _) => Fate::Refused {
                answer: Answer::NotSent(Unsent::NoPath("the link is down".into())),
                is_executed: false,
            },
            (Some((Breakage::Stuck, until)), _) => Fate::Stuck(until.saturating_since(now)),
            (Some((Breakage::Transition, _)), _) => refused(Refusal::Sense(ALUA_TRANSITION), false),
            (Some((Breakage::Silent, until)), _) | (None, Some((Symptom::Hang, until))) => {
                let delay = until.saturating_since(now);
                // An initiator aborts a command that has timed out, but that may be lost as well.
                if delay < timeout || rng.chance(LATE_ARRIVALS_PER_MILLE) {
                    Fate::Delayed(delay)
                } else {
                    Fate::Lost
                }
            }
            (None, Some((Symptom::Busy, _))) => refused(Refusal::Status(Status::BUSY.0), false),
            (None, Some((Symptom::NotReady, _))) => {
                let sense = rng.pick(&[ALUA_TRANSITION, BECOMING_READY]);
                refused(Refusal::Sense(sense), false)
            }
            (None, Some((Symptom::Aborted, _))) => {
                let sense = Sense::new(key::ABORTED_COMMAND, 0x00, 0x00);
                refused(Refusal::Sense(sense), !verb.is_read() && rng.chance(500))
            }
            (None, None) => {
                let slow = self.slow_changes.filter(|(_, until)| now < *until);
                let slow = slow.filter(|_| !verb.is_read());
                Fate::Delayed(slow.map_or(Duration::ZERO, |(latency, _)| latency))
            }
        }
    }
}

/// How many per thousand of the commands that have timed out still arrive.
const LATE_ARRIVALS_PER_MILLE: u64 = 100;

/// Returns until when a host with these links must queue a write at least, or `None` if it can send
/// it now. A further fault may extend the wait, so ask again at that time.
pub fn writes_wait_until(array: &Array, links: &[Link], now: Instant) -> Option<Instant> {
    let returns = |link: &Link| link.fault(now).map_or(now, |(_, until)| until);
    let first_link = links.iter().map(returns).min()?;
    let until = first_link.max(array.pause(now).map_or(now, |(_, until)| until));
    (until > now).then_some(until)
}
