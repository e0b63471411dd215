//! A pure state machine that schedules announcements of an address and handles address conflicts
//! (RFC 5227, 2.1.1 and 2.4).
//!
//! ```text
//!   taken ──2 s──► settled
//!     │              └─ a neighbour claims the address: defend it, and report the conflict
//!     └─ a neighbour claims the address: probe again ─► it replies again: give the address up
//! ```
//!
//! Clients are waiting for the address, so neighbours get little time to reply before it is taken,
//! and late replies are handled afterwards. A machine that was frozen or stalled may send a stale
//! claim before it notices that it has lost the address, so it is probed again. Likewise, an
//! overdue announcement is dropped, because this host may be the one that stalled.

use super::frames::Mac;
use quorum_core::Instant;
use std::time::Duration;

/// When the announcement is repeated, in seconds after the first one.
const AGAIN_AFTER_S: [u64; 4] = [1, 2, 5, 30];

/// Interval between announcements while a machine that the cluster has lost still claims the
/// address.
const CONTESTED_AGAIN: Duration = Duration::from_secs(1);

/// An announcement that is this late is dropped: a stalled host may have lost the address, and must
/// not attract traffic when it resumes.
const LATE: Duration = Duration::from_millis(500);

/// Time within which a previous holder of the address has replied (`ANNOUNCE_WAIT`).
const SETTLED_AFTER: Duration = Duration::from_secs(2);

/// Delay before probing again, long enough for stale claims to stop.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Time within which a holder of the address replies to a probe.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Delay before defending the address. A host that has lost the address stops sending within this
/// time.
const DEFEND_AFTER: Duration = Duration::from_millis(200);
/// Minimum interval between two defences (`DEFEND_INTERVAL`).
const DEFEND_AGAIN: Duration = Duration::from_secs(10);

/// How long a conflict is still reported after the neighbour's last claim.
const REPORTED: Duration = Duration::from_mins(5);

/// The packet to send now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Say {
    /// "This address is here."
    Here,
    /// "Who has this address?"
    Who,
}

/// The announcement and conflict state of an address that this host has taken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Contest {
    begun: Instant,
    /// The number of repeated announcements so far.
    announced: usize,
    next: Option<Instant>,
    /// A machine that the cluster has lost, but that still claims the address.
    lost: Option<Mac>,
    suspect: Option<Suspect>,
    /// When to probe again because a reply had to be ignored.
    asks_at: Option<Instant>,
    defends_at: Option<Instant>,
    defended_at: Option<Instant>,
    /// The last other machine that claimed the address, and when.
    rival: Option<(Mac, Instant)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Suspect {
    mac: Mac,
    asked: bool,
    /// When to probe the suspect again or, once probed, when the probe times out.
    due: Instant,
}

impl Contest {
    /// Creates the state for an address that was just taken and announced. `lost` is a machine that
    /// the cluster has lost and that still claims the address.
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

    /// Handles a neighbour's claim. Returns whether the neighbour had the address before this host
    /// took it.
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

    /// Schedules a probe after a claim had to be ignored, because the neighbour repeats its claim
    /// only when asked.
    pub(super) fn has_ignored(&mut self, at: Instant) {
        self.asks_at.get_or_insert(at + ASK_AGAIN_AFTER);
    }

    /// Records that the claimant is a machine that the cluster has lost.
    pub(super) fn is_lost(&mut self, at: Instant, mac: Mac) {
        (self.suspect, self.next, self.lost) = (None, Some(at), Some(mac));
    }

    /// Returns the machine that the cluster has lost, if it still claims the address.
    pub(super) const fn lost(&self) -> Option<Mac> {
        self.lost
    }

    /// Returns the neighbour that recently claimed the address too.
    pub(super) fn rival(&self, at: Instant) -> Option<Mac> {
        let rival = self.rival.filter(|(_, last)| at < *last + REPORTED);
        rival.map(|(mac, _)| mac)
    }

    /// Returns when the next action is due.
    pub(super) fn due(&self) -> Option<Instant> {
        let suspect = self.suspect.map(|suspect| suspect.due);
        let dues = [self.next, suspect, self.asks_at, self.defends_at];
        dues.into_iter().flatten().min()
    }

    /// Returns the next packet that is due. Call repeatedly until it returns `None`.
    pub(super) fn act(&mut self, at: Instant) -> Option<Say> {
        loop {
            let due = self.due().filter(|due| at >= *due)?;
            let is_late = at.saturating_since(due) >= LATE;
            let say = self.act_on(at, due);
            // A probe attracts no clients, so it is safe however late it is.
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
            // The suspect did not reply, so it no longer has the address.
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
        // This host stalled in the meantime.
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

        // The lost machine replied before the address was taken.
        let mut contest = Contest::new(at(0), Some(ONE));
        assert!(!contest.hear(at(50), ONE));
        assert_eq!(contest.lost(), Some(ONE));
        assert_eq!(said(&mut contest, 1000), [Say::Here]);
        assert_eq!(said(&mut contest, 2000), [Say::Here]);
    }
}
