//! What there is to say to the neighbours about an address, and what it means that one of them has it, too: a value without a
//! clock.
//!
//! ```text
//!   taken ──2 s──► settled                                            RFC 5227, 2.1.1 and 2.4
//!     │              └─ a neighbour has it: defended, and reported
//!     └─ a neighbour has it: asked once more ─► it answers again: the address is its own, and given up here
//! ```
//!
//! Neighbours have little time to answer before an address is taken: clients wait for it. So who answers late is heard afterwards.
//! A machine that was frozen, or stood still, may say a last word before it notices that the address is not its own any more. So
//! it is asked again; and a word that is due is not said much later, when it could be this host that stood still.

use super::frames::Mac;
use quorum_core::Instant;
use std::time::Duration;

/// When the neighbours are told after the first time.
const AGAIN_AFTER_S: [u64; 4] = [1, 2, 5, 30];

/// From one time to the next while a machine answers that the cluster has lost.
const CONTESTED_AGAIN: Duration = Duration::from_secs(1);

/// A host that stood still may have lost the address to another meanwhile: it calls nobody to itself when it wakes up.
const LATE: Duration = Duration::from_millis(500);

/// Whoever had the address before has said so by then: `ANNOUNCE_WAIT`.
const SETTLED_AFTER: Duration = Duration::from_secs(2);

/// A last word is over by then.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Who has it answers within this time.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// A defence waits so long: a host that has lost the address is silent by then.
const DEFEND_AFTER: Duration = Duration::from_millis(200);
/// From one defence to the next: `DEFEND_INTERVAL`.
const DEFEND_AGAIN: Duration = Duration::from_secs(10);

/// So long after its last word a neighbour is still reported.
const REPORTED: Duration = Duration::from_mins(5);

/// What is to be sent now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Say {
    /// "This address is here."
    Here,
    /// "Who has this address?"
    Who,
}

/// An address that this host has taken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Contest {
    begun: Instant,
    /// So often it was announced since.
    announced: usize,
    next: Option<Instant>,
    /// A machine that the cluster has lost, and that answers for it as well.
    lost: Option<Mac>,
    suspect: Option<Suspect>,
    /// An answer had to be ignored, so the neighbours are asked again then.
    asks_at: Option<Instant>,
    defends_at: Option<Instant>,
    defended_at: Option<Instant>,
    /// Who had it last beside this host, and when.
    rival: Option<(Mac, Instant)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Suspect {
    mac: Mac,
    asked: bool,
    /// When it is asked again, and then when that is over.
    due: Instant,
}

impl Contest {
    /// It was taken and announced now, although a machine that the cluster has lost may answer for it.
    pub(super) fn new(begun: Instant, lost: Option<Mac>) -> Self {
        let mut contest = Self {
            begun,
            announced: 0,
            next: None,
            lost,
            suspect: None,
            asks_at: None,
            defends_at: None,
            defended_at: None,
            rival: None,
        };
        contest.next = contest.next_announcement(begun);
        contest
    }

    fn next_announcement(&self, at: Instant) -> Option<Instant> {
        if self.lost.is_some() {
            return Some(at + CONTESTED_AGAIN);
        }
        let after = AGAIN_AFTER_S.get(self.announced)?;
        Some(self.begun + Duration::from_secs(*after))
    }

    /// A neighbour says that it has the address. Was that so before this host took it?
    pub(super) fn hear(&mut self, at: Instant, mac: Mac) -> bool {
        if self.lost.is_some() {
            return false;
        }
        if let Some(suspect) = self.suspect {
            return suspect.asked && suspect.mac == mac;
        }
        if at < self.begun + SETTLED_AFTER {
            self.suspect = Some(Suspect {
                mac,
                asked: false,
                due: at + ASK_AGAIN_AFTER,
            });
            return false;
        }
        self.rival = Some((mac, at));
        let is_time = self
            .defended_at
            .is_none_or(|last| at >= last + DEFEND_AGAIN);
        if is_time {
            self.defends_at.get_or_insert(at + DEFEND_AFTER);
        }
        false
    }

    /// A neighbour's claim had to be ignored. It repeats that only when it is asked.
    pub(super) fn has_ignored(&mut self, at: Instant) {
        self.asks_at.get_or_insert(at + ASK_AGAIN_AFTER);
    }

    /// It is a machine that the cluster has lost.
    pub(super) fn is_lost(&mut self, at: Instant, mac: Mac) {
        (self.suspect, self.next, self.lost) = (None, Some(at), Some(mac));
    }

    /// The machine that the cluster has lost, if it answers for the address.
    pub(super) const fn lost(&self) -> Option<Mac> {
        self.lost
    }

    /// Who has it as well.
    pub(super) fn rival(&self, at: Instant) -> Option<Mac> {
        let rival = self.rival.filter(|(_, last)| at < *last + REPORTED);
        rival.map(|(mac, _)| mac)
    }

    /// When there is something to do.
    pub(super) fn due(&self) -> Option<Instant> {
        let suspect = self.suspect.map(|suspect| suspect.due);
        let dues = [self.next, suspect, self.asks_at, self.defends_at];
        dues.into_iter().flatten().min()
    }

    /// What is to be said now, if anything is: to be called until there is nothing.
    pub(super) fn act(&mut self, at: Instant) -> Option<Say> {
        loop {
            let due = self.due().filter(|due| at >= *due)?;
            let is_late = at.saturating_since(due) >= LATE;
            let say = self.act_on(at, due);
            // A question leads no client here, however late it is.
            if let Some(say) = say.filter(|say| !is_late || *say == Say::Who) {
                return Some(say);
            }
        }
    }

    fn act_on(&mut self, at: Instant, due: Instant) -> Option<Say> {
        if self.next == Some(due) {
            self.announced += 1;
            self.next = self.next_announcement(at);
            return Some(Say::Here);
        }
        if self.defends_at == Some(due) {
            (self.defends_at, self.defended_at) = (None, Some(at));
            return Some(Say::Here);
        }
        if self.asks_at == Some(due) {
            self.asks_at = None;
            return Some(Say::Who);
        }
        let suspect = self.suspect.take()?;
        if suspect.asked {
            // It has it no more.
            return None;
        }
        self.suspect = Some(Suspect {
            asked: true,
            due: at + ANSWER_WITHIN,
            ..suspect
        });
        Some(Say::Who)
    }
}

#[cfg(test)]
mod tests {
    use super::{Contest, Say};
    use quorum_core::Instant;
    use std::time::Duration;

    const ONE: [u8; 6] = [2, 0, 0, 0, 0, 1];
    const OTHER: [u8; 6] = [2, 0, 0, 0, 0, 2];

    fn at(ms: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(ms))
    }

    fn said(contest: &mut Contest, now: u64) -> Vec<Say> {
        std::iter::from_fn(|| contest.act(at(now))).collect()
    }

    #[test]
    fn it_is_announced_again_for_a_while() {
        let mut contest = Contest::new(at(0), None);
        for due in [1000, 2000, 5000, 30_000] {
            assert_eq!(contest.due(), Some(at(due)));
            assert_eq!(said(&mut contest, due - 1), []);
            assert_eq!(said(&mut contest, due), [Say::Here]);
        }
        assert_eq!(contest.due(), None);
        let mut slept = Contest::new(at(0), None);
        assert_eq!(said(&mut slept, 9000), [], "another one may have it by now");
        assert_eq!(slept.due(), Some(at(30_000)));
    }

    #[test]
    fn who_had_it_before_keeps_it_and_a_last_word_does_not_count() {
        let mut contest = Contest::new(at(0), None);
        assert!(!contest.hear(at(50), ONE));
        assert!(
            !contest.hear(at(75), ONE),
            "two questions were asked before"
        );
        assert_eq!(said(&mut contest, 150), [Say::Who]);
        let mut frozen = contest.clone();
        assert!(!contest.hear(at(200), OTHER));
        assert!(contest.hear(at(250), ONE));
        assert_eq!(
            said(&mut frozen, 1150),
            [Say::Here],
            "the first announcement"
        );
        assert!(!frozen.hear(at(1200), ONE), "a new suspicion");
    }

    #[test]
    fn a_busy_host_asks_late_and_asks_again_for_what_it_has_ignored() {
        let mut contest = Contest::new(at(0), None);
        contest.has_ignored(at(10));
        assert_eq!(said(&mut contest, 110), [Say::Who]);
        assert!(!contest.hear(at(150), ONE));
        assert_eq!(said(&mut contest, 900), [Say::Who], "650 ms too late");
        assert!(contest.hear(at(950), ONE));
    }

    #[test]
    fn who_takes_it_later_is_reported_and_told_so_now_and_then() {
        let mut contest = Contest::new(at(0), None);
        for due in [1000, 2000, 5000] {
            said(&mut contest, due);
        }
        assert!(!contest.hear(at(6000), ONE));
        assert!(!contest.hear(at(6100), ONE));
        assert_eq!(said(&mut contest, 6199), []);
        assert_eq!(said(&mut contest, 6200), [Say::Here]);
        assert!(!contest.hear(at(7000), ONE));
        assert_eq!(said(&mut contest, 16_000), []);
        assert_eq!(contest.rival(at(16_000)), Some(ONE));
        assert!(!contest.hear(at(17_000), ONE));
        // This host stood still meanwhile.
        assert_eq!(said(&mut contest, 18_000), []);
        assert_eq!(contest.rival(at(600_000)), None);
    }

    #[test]
    fn a_machine_that_the_cluster_has_lost_is_outdone() {
        let mut contest = Contest::new(at(0), None);
        assert!(!contest.hear(at(50), ONE));
        assert_eq!(said(&mut contest, 150), [Say::Who]);
        assert!(contest.hear(at(250), ONE));
        contest.is_lost(at(260), ONE);
        assert_eq!(said(&mut contest, 260), [Say::Here]);
        assert!(!contest.hear(at(300), ONE));
        assert_eq!(said(&mut contest, 1260), [Say::Here]);
        assert_eq!(contest.due(), Some(at(2260)));

        // It has answered in time.
        let mut contest = Contest::new(at(0), Some(ONE));
        assert!(!contest.hear(at(50), ONE));
        assert_eq!(contest.lost(), Some(ONE));
        assert_eq!(said(&mut contest, 1000), [Say::Here]);
        assert_eq!(said(&mut contest, 2000), [Say::Here]);
    }
}
