//! The owner's rounds: one RESERVE every defend interval.
//!
//! ```text
//!   every d, and immediately after a re-login: RESERVE
//!        |
//!        +-- GOOD ---------------------------> clean: proved as of its send time
//!        +-- reset, power-on, nexus loss ----> RESERVE again at once; then Exposed, as the
//!        |                                     disk was unprotected since the last clean round
//!        +-- another attention --------------> RESERVE again at once
//!        +-- conflict -----------------------> Exposed, deposed
//!        +-- no definite response -----------> round failed; the proof keeps ageing
//! ```
//!
//! An owner that is asked to release the disk immediately runs one more round, and only then sends
//! RELEASE. As in any round, a conflict deposes the owner. If the round has no definite outcome by
//! the self-stop age, the owner stops and reports the disk as lost.
//!
//! Settling completes only with a successful reservation check sent after the settle time. During
//! that time a reset may have cleared the reservation, and a previous owner may have reserved
//! again, unaware that its term was over. By the end of the settle time that owner has either
//! stopped itself or is the holder, in which case the round conflicts.
//!
//! If the kernel notifies the driver of resets, the disk is reserved again immediately, even when
//! another process on this host consumed the attention. Otherwise the disk stays unreserved until
//! the next round, and that is not reported.
//!
//! If the reservation vanished and another process consumed the attention, the regular RESERVE
//! silently restores it. Safety depends on the winner's settle time, not on detecting the gap.

use super::super::guards::Guard;
use super::super::term::{Term, is_stale};
use super::{
    AfterRelease, Answer, Event, Instant, PATH, Phase, Spc2, Stopped, Verb, failure_text,
    normalize_instant,
};

/// Maximum number of attentions drained per round, which is about as many as a target queues.
const ATTENTIONS_MAX: u32 = 8;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Owning {
    pub(super) term: Term,
    /// Whether a RESERVE is outstanding.
    in_round: bool,
    attentions: u32,
    /// Whether another round must follow this one, for example because this host stalled during it.
    round_pending: bool,
    /// Whether the reservation was lost since the last successful reservation check.
    exposed: bool,
    /// When a command of this node got a reset attention. The kernel reports the same reset too.
    reset_seen_at: Option<Instant>,
    /// When a release was requested, if at all. The release follows a successful reservation check
    /// sent after that time.
    release_requested_at: Option<Instant>,
}

impl Owning {
    pub(super) const fn new(term: Term) -> Self {
        Self {
            term,
            in_round: false,
            attentions: 0,
            round_pending: false,
            exposed: false,
            reset_seen_at: None,
            release_requested_at: None,
        }
    }

    pub(super) const fn is_releasing(&self) -> bool {
        self.release_requested_at.is_some()
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        self.term.normalize(now);
        self.release_requested_at = self
            .release_requested_at
            .map(|at| normalize_instant(at, now));
        self.reset_seen_at = self.reset_seen_at.map(|at| normalize_instant(at, now));
    }
}

impl Spc2 {
    pub(super) fn defend_when_due(&mut self) {
        let fed_at = self.fed_at;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let mut due = false;
        if self.dispatch.is_enabled(Guard::Spc2OwnerNeedsARound) {
            due = owning.term.settling_is_over(&self.dispatch) && !self.dispatch.is_busy(PATH);
        } else {
            owning.term.settle(&mut self.dispatch, None);
        }
        due |= owning.term.round_is_due(&mut self.dispatch);
        if !due {
            return;
        }
        if owning.in_round {
            self.on_round_failed(
                "the reservation check did not finish before the next one was due",
            );
        }
        if Term::may_defend(&self.dispatch, fed_at) {
            self.start_round();
        } else {
            self.on_round_failed("no keepalive from the application");
        }
    }

    /// Proves ownership again after a stall, which may have invalidated the last proof. A round
    /// that is already due starts automatically.
    pub(super) fn renew_ownership_proof(&mut self) {
        let fed_at = self.fed_at;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if self.dispatch.now >= owning.term.next_round_at() {
            return;
        }
        if owning.in_round {
            owning.round_pending = true;
        } else if Term::may_defend(&self.dispatch, fed_at) {
            self.start_round();
        }
    }

    /// Records that a reset cleared the reservation.
    pub(super) fn record_reservation_cleared(&mut self) {
        if let Phase::Owning(owning) = &mut self.phase {
            owning.exposed = true;
            owning.reset_seen_at = Some(self.dispatch.now);
        }
    }

    /// Emits `Exposed` if the disk was left unreserved. This is always the case when an owner is
    /// deposed, since only a reset or power loss can remove its reservation.
    pub(super) fn report_exposure(&mut self, stopped: &Stopped) {
        let Phase::Owning(owning) = &self.phase else {
            return;
        };
        if owning.exposed || matches!(stopped, Stopped::Deposed { .. }) {
            let at_most = owning.term.age(&self.dispatch);
            self.dispatch.emit(Event::Exposed { at_most });
        }
    }

    /// Handles a reset reported by the kernel, regardless of which process received the attention.
    pub(super) fn on_kernel_reset_notice(&mut self) {
        let now = self.dispatch.now;
        let soon = self.dispatch.config.times.defend_interval;
        let may_defend = Term::may_defend(&self.dispatch, self.fed_at);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let seen_at = owning.reset_seen_at.take();
        let known = seen_at.is_some_and(|at| now.saturating_since(at) < soon);
        owning.exposed |= !known;
        if owning.in_round {
            owning.round_pending = true;
        } else if may_defend {
            self.start_round();
        }
    }

    /// Handles a re-login. The old session's reservation was dropped without notice.
    pub(super) fn defend_after_login(&mut self) {
        let at_once = self.dispatch.is_enabled(Guard::Spc2ReservesAfterLogin);
        let may_defend = Term::may_defend(&self.dispatch, self.fed_at);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.exposed = true;
        if at_once && may_defend && !self.dispatch.is_busy(PATH) {
            self.start_round();
        }
    }

    /// Handles a release request by first running one more round. Another node may have reset and
    /// reserved the disk since the last round, and RELEASE would not reveal that.
    pub(super) fn request_release(&mut self) {
        let proves_first = self.dispatch.is_enabled(Guard::Spc2ReleaseIsProved);
        let now = self.dispatch.now;
        let may_defend = Term::may_defend(&self.dispatch, self.fed_at);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if !proves_first {
            self.leave(AfterRelease::Stop(Stopped::Released { confirmed: true }));
            return;
        }
        if owning.release_requested_at.is_none() {
            owning.release_requested_at = Some(now);
            if !owning.in_round && may_defend {
                self.start_round();
            }
        }
    }

    fn start_round(&mut self) {
        let usable = self.path_is_up && !self.dispatch.is_busy(PATH);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if usable {
            owning.in_round = true;
            owning.round_pending = false;
            owning.attentions = 0;
            self.send(Verb::Spc2Reserve);
        } else {
            self.on_round_failed("no path is free");
        }
    }

    fn on_round_failed(&mut self, why: &str) {
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.in_round = false;
        self.sequence.awaited = None;
        let age = owning.term.age(&self.dispatch);
        self.dispatch.emit(Event::RoundFailed {
            why: why.into(),
            age,
        });
    }

    pub(super) fn on_round_response(&mut self, sent_at: Instant, answer: &Answer) {
        match answer {
            Answer::Done(_) if is_stale(&self.dispatch, sent_at) => {
                self.on_round_failed("the disk's reply came too late to confirm ownership");
            }
            Answer::Done(_) => self.on_clean_round(sent_at),
            Answer::Conflict { .. } => self.stop(Stopped::Deposed { holder: None }),
            Answer::Attention(_) => self.reserve_again(),
            Answer::Refused(_)
            | Answer::Unsupported
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => {
                let why = failure_text(answer).unwrap_or_default();
                self.on_round_failed(&why);
            }
        }
    }

    fn on_clean_round(&mut self, sent_at: Instant) {
        let now = self.dispatch.now;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.in_round = false;
        if std::mem::take(&mut owning.exposed) {
            self.dispatch.emit(Event::Exposed {
                at_most: owning.term.age(&self.dispatch),
            });
        }
        let release_requested_at = owning.release_requested_at;
        owning
            .term
            .record_clean_round(&mut self.dispatch, sent_at, now);
        owning.term.others_may_have_held(&self.dispatch);
        match release_requested_at {
            None => {
                owning
                    .term
                    .settle_by_round(&mut self.dispatch, sent_at, None);
                if owning.round_pending {
                    self.start_round();
                }
            }
            Some(since) if sent_at >= since => {
                self.leave(AfterRelease::Stop(Stopped::Released { confirmed: true }));
            }
            // This round was already in flight when the release was requested.
            Some(_) => self.start_round(),
        }
    }

    /// Retries a RESERVE that only consumed an attention.
    fn reserve_again(&mut self) {
        let at_once = self.dispatch.is_enabled(Guard::Spc2ReservesAgainAtOnce);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.attentions += 1;
        if owning.attentions > ATTENTIONS_MAX || !at_once {
            self.on_round_failed("too many consecutive unit attentions");
        } else {
            self.send(Verb::Spc2Reserve);
        }
    }
}
