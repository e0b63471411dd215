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
//! An owner that is asked to release the disk first runs one more round, immediately, and only then
//! sends RELEASE. As in any round, a conflict deposes it, and it stops as having lost the disk if
//! there is no definite outcome by the self-stop age.
//!
//! Settling completes only with a clean round sent after the settle time. During that time a reset
//! may have cleared the reservation, and a previous owner may have reserved again, unaware that its
//! term was over. By the end of the settle time that owner has either stopped itself or is the
//! holder, in which case the round conflicts.
//!
//! If the kernel notifies the driver of resets, the disk is reserved again immediately, even when
//! another process on this host consumed the attention. Otherwise the disk stays unreserved until
//! the next round, and that is not reported.
//!
//! If the reservation vanished and another process consumed the attention, the regular RESERVE
//! silently restores it. Safety depends on the winner's settle time, not on detecting the gap.

use super::super::guards::Guard;
use super::super::tenure::{Tenure, is_stale};
use super::{After, Answer, Event, Instant, PATH, Phase, Spc2, Stopped, Verb, normal, trouble};

/// Maximum number of attentions drained per round, which is about as many as a target queues.
const ATTENTIONS_MAX: u32 = 8;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Owning {
    pub(super) tenure: Tenure,
    /// Whether a RESERVE is outstanding.
    in_round: bool,
    attentions: u32,
    /// Whether another round must follow this one, for example because this host stalled during it.
    again: bool,
    /// Whether the reservation was lost since the last clean round.
    exposed: bool,
    /// When a command of this node got a reset attention. The kernel reports the same reset too.
    met_at: Option<Instant>,
    /// When a release was requested, if at all. The release follows a clean round sent after that
    /// time.
    give_back: Option<Instant>,
}

impl Owning {
    pub(super) const fn new(tenure: Tenure) -> Self {
        Self {
            tenure,
            in_round: false,
            attentions: 0,
            again: false,
            exposed: false,
            met_at: None,
            give_back: None,
        }
    }

    pub(super) const fn gives_back(&self) -> bool {
        self.give_back.is_some()
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        self.tenure.normalize(now);
        self.give_back = self.give_back.map(|at| normal(at, now));
        self.met_at = self.met_at.map(|at| normal(at, now));
    }
}

impl Spc2 {
    pub(super) fn defend_when_due(&mut self) {
        let fed_at = self.fed_at;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let mut due = false;
        if self.dispatch.stands(Guard::Spc2OwnerNeedsARound) {
            due = owning.tenure.settling_is_over(&self.dispatch) && !self.dispatch.is_busy(PATH);
        } else {
            owning.tenure.settle(&mut self.dispatch, None);
        }
        due |= owning.tenure.round_is_due(&mut self.dispatch);
        if !due {
            return;
        }
        if owning.in_round {
            self.round_failed("not finished before the next round");
        }
        if Tenure::may_defend(&self.dispatch, fed_at) {
            self.start_round();
        } else {
            self.round_failed("not fed: whoever is served has gone silent");
        }
    }

    /// Proves ownership again after a stall, which may have invalidated the last proof. A round
    /// that is already due starts automatically.
    pub(super) fn prove_again(&mut self) {
        let fed_at = self.fed_at;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if self.dispatch.now >= owning.tenure.next_round_at() {
            return;
        }
        if owning.in_round {
            owning.again = true;
        } else if Tenure::may_defend(&self.dispatch, fed_at) {
            self.start_round();
        }
    }

    /// Records that a reset cleared the reservation.
    pub(super) fn expose(&mut self) {
        if let Phase::Owning(owning) = &mut self.phase {
            owning.exposed = true;
            owning.met_at = Some(self.dispatch.now);
        }
    }

    /// Emits `Exposed` if the disk was unreserved. That is true for any deposed owner, since only a
    /// reset or power loss can remove its reservation.
    pub(super) fn tell_if_it_was_open(&mut self, stopped: &Stopped) {
        let Phase::Owning(owning) = &self.phase else {
            return;
        };
        if owning.exposed || matches!(stopped, Stopped::Deposed { .. }) {
            let at_most = owning.tenure.age(&self.dispatch);
            self.dispatch.tell(Event::Exposed { at_most });
        }
    }

    /// Handles a reset reported by the kernel, regardless of which process received the attention.
    pub(super) fn heard_of_reset(&mut self) {
        let now = self.dispatch.now;
        let soon = self.dispatch.config.times.defend_interval;
        let may_defend = Tenure::may_defend(&self.dispatch, self.fed_at);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let met = owning.met_at.take();
        let known = met.is_some_and(|at| now.saturating_since(at) < soon);
        owning.exposed |= !known;
        if owning.in_round {
            owning.again = true;
        } else if may_defend {
            self.start_round();
        }
    }

    /// Handles a re-login. The old session's reservation was dropped without notice.
    pub(super) fn defend_after_login(&mut self) {
        let at_once = self.dispatch.stands(Guard::Spc2ReservesAfterLogin);
        let may_defend = Tenure::may_defend(&self.dispatch, self.fed_at);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.exposed = true;
        if at_once && may_defend && !self.dispatch.is_busy(PATH) {
            self.start_round();
        }
    }

    /// Handles a release request. One more round comes first, because another node may have reset
    /// and reserved the disk since the last one, and RELEASE would not reveal that.
    pub(super) fn give_back(&mut self) {
        let proves_first = self.dispatch.stands(Guard::Spc2ReleaseIsProved);
        let now = self.dispatch.now;
        let may_defend = Tenure::may_defend(&self.dispatch, self.fed_at);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if !proves_first {
            self.leave(After::Stop(Stopped::Released { confirmed: true }));
            return;
        }
        if owning.give_back.is_none() {
            owning.give_back = Some(now);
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
            owning.again = false;
            owning.attentions = 0;
            self.ask(Verb::Spc2Reserve);
        } else {
            self.round_failed("no path is free");
        }
    }

    fn round_failed(&mut self, why: &str) {
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.in_round = false;
        self.errand.awaited = None;
        let age = owning.tenure.age(&self.dispatch);
        self.dispatch.tell(Event::RoundFailed {
            why: why.into(),
            age,
        });
    }

    pub(super) fn round_answer(&mut self, sent_at: Instant, answer: &Answer) {
        match answer {
            Answer::Done(_) if is_stale(&self.dispatch, sent_at) => {
                self.round_failed("the reply is older than the self-stop age");
            }
            Answer::Done(_) => self.clean_round(sent_at),
            Answer::Conflict { .. } => self.stop(Stopped::Deposed { holder: None }),
            Answer::Attention(_) => self.reserve_again(),
            Answer::Refused(_)
            | Answer::Unsupported
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => {
                let why = trouble(answer).unwrap_or_default();
                self.round_failed(&why);
            }
        }
    }

    fn clean_round(&mut self, sent_at: Instant) {
        let now = self.dispatch.now;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.in_round = false;
        if std::mem::take(&mut owning.exposed) {
            self.dispatch.tell(Event::Exposed {
                at_most: owning.tenure.age(&self.dispatch),
            });
        }
        let give_back = owning.give_back;
        owning.tenure.prove(&mut self.dispatch, sent_at, now);
        owning.tenure.others_may_have_held(&self.dispatch);
        match give_back {
            None => {
                owning
                    .tenure
                    .settle_by_round(&mut self.dispatch, sent_at, None);
                if owning.again {
                    self.start_round();
                }
            }
            Some(since) if sent_at >= since => {
                self.leave(After::Stop(Stopped::Released { confirmed: true }));
            }
            // This round was already in flight when the release was requested.
            Some(_) => self.start_round(),
        }
    }

    /// Retries a RESERVE that only consumed an attention.
    fn reserve_again(&mut self) {
        let at_once = self.dispatch.stands(Guard::Spc2ReservesAgainAtOnce);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.attentions += 1;
        if owning.attentions > ATTENTIONS_MAX || !at_once {
            self.round_failed("attentions do not end");
        } else {
            self.ask(Verb::Spc2Reserve);
        }
    }
}
