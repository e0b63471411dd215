//! A pure state machine that schedules announcements of an address and handles address conflicts
//! (RFC 5227, 2.1.1 and 2.4).
//!
//! ```text
//!   taken ──2 s──► settled
//!     │              └─ a neighbour claims the address: defend it, and report the conflict
//!     └─ a neighbour claims the address: probe again ─► it replies again: give the address up
//! ```
//!
//! Clients are waiting for the address, so this host waits only briefly for neighbours to reply
//! before taking it. Late replies are handled afterwards. A machine that was frozen or stalled may
//! still claim an address that it has lost, so a claimant is probed again. This host may have
//! stalled too, so it drops any announcement that is overdue.

use super::frames::Mac;
use quorum_protocol::Instant;
use std::time::Duration;

/// When the announcement is repeated, in seconds after the first one.
const REANNOUNCE_AFTER_S: [u64; 4] = [1, 2, 5, 30];

/// Interval between announcements while a lost cluster node still claims the address.
const CONTESTED_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between two probes of whether a lost cluster node still claims the address.
const LOST_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of unanswered probes after which that node no longer claims the address.
const LOST_PROBES_MAX: u32 = 3;

/// Maximum delay of an announcement. Later announcements are dropped, because a stalled host may
/// have lost the address and must not attract traffic when it resumes.
const LATENESS_MAX: Duration = Duration::from_millis(500);

/// Time within which a previous holder of the address is expected to reply (`ANNOUNCE_WAIT`).
const PRIOR_HOLDER_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay before probing again, long enough for stale claims to stop.
const REPROBE_DELAY: Duration = Duration::from_millis(100);
/// Time within which a holder of the address replies to a probe.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay before defending the address. A host that has lost the address stops sending within this
/// time.
const DEFEND_AFTER: Duration = Duration::from_millis(200);
/// Minimum interval between two defences of the address (`DEFEND_INTERVAL`).
const DEFEND_INTERVAL: Duration = Duration::from_secs(10);

/// How long a conflict is still reported after the neighbour's last claim.
const REPORT_DURATION: Duration = Duration::from_mins(5);

/// The packet to send now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OutgoingPacket {
    /// "This address is here."
    Announcement,
    /// "Who has this address?"
    Probe,
}

/// The announcement and conflict state of an address that this host has taken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ConflictDetector {
    begun: Instant,
    /// When the last series of announcements began, and how many repetitions it has had.
    series_begun: Instant,
    announced: usize,
    next: Option<Instant>,
    /// The MAC of a lost cluster node that still claims the address.
    lost: Option<Mac>,
    /// The MAC of a lost node that has stopped claiming the address. It may only be unreachable.
    formerly_lost: Option<Mac>,
    /// When to probe the lost node next, and how many probes it has left unanswered.
    lost_probe: Option<(Instant, u32)>,
    suspect: Option<SuspectedHolder>,
    /// When to probe again because a reply had to be ignored.
    probes_at: Option<Instant>,
    defends_at: Option<Instant>,
    defended_at: Option<Instant>,
    /// The last other machine that claimed the address, and when.
    rival: Option<(Mac, Instant)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SuspectedHolder {
    mac: Mac,
    asked: bool,
    /// When to probe the suspected holder again. Once the probe has been sent, this holds the
    /// deadline for the reply.
    due: Instant,
}

impl ConflictDetector {
    /// Creates the state for an address that was just taken and announced. `lost` is the MAC of a
    /// lost cluster node that still claims the address.
    pub(super) fn new(begun: Instant, lost: Option<Mac>) -> Self {
        let mut detector = Self {
            begun,
            series_begun: begun,
            announced: 0,
            next: None,
            lost,
            formerly_lost: None,
            lost_probe: lost.map(|_| (begun + LOST_PROBE_INTERVAL, 0)),
            suspect: None,
            probes_at: None,
            defends_at: None,
            defended_at: None,
            rival: None,
        };
        detector.next = detector.next_announcement(begun);
        detector
    }

    /// Adapts a new state to a host that receives no claims, to which silence proves nothing.
    pub(super) const fn without_claims(mut self) -> Self {
        self.lost_probe = None;
        self
    }

    fn next_announcement(&self, at: Instant) -> Option<Instant> {
        if self.lost.is_some() {
            return Some(at + CONTESTED_INTERVAL);
        }
        let after = REANNOUNCE_AFTER_S.get(self.announced)?;
        Some(self.series_begun + Duration::from_secs(*after))
    }

    /// Schedules the repetitions of another announcement that was just sent.
    pub(super) fn repeat_announcement(&mut self, at: Instant) {
        (self.series_begun, self.announced) = (at, 0);
        self.next = self.next_announcement(at);
    }

    /// Handles a neighbour's claim to the address. Returns whether the neighbour held the address
    /// before this host did.
    pub(super) fn handle_claim(&mut self, at: Instant, mac: Mac) -> bool {
        if self.formerly_lost == Some(mac) {
            self.mark_lost(at, mac);
        }
        if let Some(lost) = self.lost {
            if let Some((_, unanswered)) = self.lost_probe.as_mut().filter(|_| lost == mac) {
                *unanswered = 0;
            }
            return false;
        }
        if let Some(suspect) = self.suspect {
            return suspect.asked && suspect.mac == mac;
        }
        if at < self.begun + PRIOR_HOLDER_TIMEOUT {
            self.suspect = Some(SuspectedHolder {
                mac,
                asked: false,
                due: at + REPROBE_DELAY,
            });
            return false;
        }
        self.rival = Some((mac, at));
        let is_time = self
            .defended_at
            .is_none_or(|last| at >= last + DEFEND_INTERVAL);
        if is_time {
            self.defends_at.get_or_insert(at + DEFEND_AFTER);
        }
        false
    }

    /// Schedules a new probe after ignoring a neighbour's claim to the address. The neighbour
    /// repeats its claim only when probed.
    pub(super) fn handle_ignored_claim(&mut self, at: Instant) {
        self.probes_at.get_or_insert(at + REPROBE_DELAY);
    }

    /// Records that the machine claiming the address is a lost cluster node.
    pub(super) fn mark_lost(&mut self, at: Instant, mac: Mac) {
        (self.suspect, self.next, self.lost) = (None, Some(at), Some(mac));
        (self.formerly_lost, self.lost_probe) = (None, Some((at + LOST_PROBE_INTERVAL, 0)));
    }

    /// Returns the MAC of a lost cluster node that still claims the address, if any.
    pub(super) const fn lost_claimant(&self) -> Option<Mac> {
        self.lost
    }

    /// Returns the neighbour that recently claimed the address too.
    pub(super) fn recent_claimant(&self, at: Instant) -> Option<Mac> {
        let rival = self.rival.filter(|(_, last)| at < *last + REPORT_DURATION);
        rival.map(|(mac, _)| mac)
    }

    /// Returns when the next action is due.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let suspect = self.suspect.map(|suspect| suspect.due);
        let lost_probe = self.lost_probe.map(|(due, _)| due);
        let dues = [
            self.next,
            suspect,
            self.probes_at,
            self.defends_at,
            lost_probe,
        ];
        dues.into_iter().flatten().min()
    }

    /// Returns the next packet that is due. Call repeatedly until it returns `None`.
    pub(super) fn next_due_packet(&mut self, at: Instant) -> Option<OutgoingPacket> {
        loop {
            let due = self.next_deadline().filter(|due| at >= *due)?;
            let is_late = at.saturating_since(due) >= LATENESS_MAX;
            let packet = self.handle_deadline(at, due);
            // Sending a probe late is always safe, because a probe does not attract client traffic.
            if let Some(packet) =
                packet.filter(|packet| !is_late || *packet == OutgoingPacket::Probe)
            {
                return Some(packet);
            }
        }
    }

    fn handle_deadline(&mut self, at: Instant, due: Instant) -> Option<OutgoingPacket> {
        if self.next == Some(due) {
            self.announced += 1;
            self.next = self.next_announcement(at);
            return Some(OutgoingPacket::Announcement);
        }
        if self.defends_at == Some(due) {
            (self.defends_at, self.defended_at) = (None, Some(at));
            return Some(OutgoingPacket::Announcement);
        }
        if self.probes_at == Some(due) {
            self.probes_at = None;
            return Some(OutgoingPacket::Probe);
        }
        if let Some((_, unanswered)) = self.lost_probe.take_if(|(next, _)| *next == due) {
            if unanswered >= LOST_PROBES_MAX {
                (self.formerly_lost, self.next) = (self.lost.take(), None);
                return None;
            }
            self.lost_probe = Some((at + LOST_PROBE_INTERVAL, unanswered + 1));
            return Some(OutgoingPacket::Probe);
        }
        let suspect = self.suspect.take()?;
        if suspect.asked {
            // The suspected holder did not reply, so it no longer has the address.
            return None;
        }
        self.suspect = Some(SuspectedHolder {
            asked: true,
            due: at + REPLY_TIMEOUT,
            ..suspect
        });
        Some(OutgoingPacket::Probe)
    }
}

#[cfg(test)]
mod tests {
    use super::{ConflictDetector, OutgoingPacket};
    use quorum_protocol::Instant;
    use std::time::Duration;

    const FIRST_MAC: [u8; 6] = [2, 0, 0, 0, 0, 1];
    const SECOND_MAC: [u8; 6] = [2, 0, 0, 0, 0, 2];

    fn at(ms: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(ms))
    }

    fn drain_due_packets(detector: &mut ConflictDetector, now: u64) -> Vec<OutgoingPacket> {
        std::iter::from_fn(|| detector.next_due_packet(at(now))).collect()
    }

    #[test]
    fn announcements_are_repeated_on_schedule() {
        let mut detector = ConflictDetector::new(at(0), None);
        for due in [1000, 2000, 5000, 30_000] {
            assert_eq!(detector.next_deadline(), Some(at(due)));
            assert_eq!(drain_due_packets(&mut detector, due - 1), []);
            assert_eq!(
                drain_due_packets(&mut detector, due),
                [OutgoingPacket::Announcement]
            );
        }
        assert_eq!(detector.next_deadline(), None);
        let mut slept = ConflictDetector::new(at(0), None);
        assert_eq!(
            drain_due_packets(&mut slept, 9000),
            [],
            "another one may have it by now"
        );
        assert_eq!(slept.next_deadline(), Some(at(30_000)));
    }

    #[test]
    fn previous_holder_wins_but_a_stale_claim_does_not() {
        let mut detector = ConflictDetector::new(at(0), None);
        assert!(!detector.handle_claim(at(50), FIRST_MAC));
        assert!(
            !detector.handle_claim(at(75), FIRST_MAC),
            "two questions were asked before"
        );
        assert_eq!(
            drain_due_packets(&mut detector, 150),
            [OutgoingPacket::Probe]
        );
        let mut frozen = detector.clone();
        assert!(!detector.handle_claim(at(200), SECOND_MAC));
        assert!(detector.handle_claim(at(250), FIRST_MAC));
        assert_eq!(
            drain_due_packets(&mut frozen, 1150),
            [OutgoingPacket::Announcement],
            "the first announcement"
        );
        assert!(!frozen.handle_claim(at(1200), FIRST_MAC), "a new suspicion");
    }

    #[test]
    fn probes_follow_ignored_claims_and_are_sent_even_when_late() {
        let mut detector = ConflictDetector::new(at(0), None);
        detector.handle_ignored_claim(at(10));
        assert_eq!(
            drain_due_packets(&mut detector, 110),
            [OutgoingPacket::Probe]
        );
        assert!(!detector.handle_claim(at(150), FIRST_MAC));
        assert_eq!(
            drain_due_packets(&mut detector, 900),
            [OutgoingPacket::Probe],
            "650 ms too late"
        );
        assert!(detector.handle_claim(at(950), FIRST_MAC));
    }

    #[test]
    fn later_claim_is_reported_and_defence_is_rate_limited() {
        let mut detector = ConflictDetector::new(at(0), None);
        for due in [1000, 2000, 5000] {
            drain_due_packets(&mut detector, due);
        }
        assert!(!detector.handle_claim(at(6000), FIRST_MAC));
        assert!(!detector.handle_claim(at(6100), FIRST_MAC));
        assert_eq!(drain_due_packets(&mut detector, 6199), []);
        assert_eq!(
            drain_due_packets(&mut detector, 6200),
            [OutgoingPacket::Announcement]
        );
        assert!(!detector.handle_claim(at(7000), FIRST_MAC));
        assert_eq!(drain_due_packets(&mut detector, 16_000), []);
        assert_eq!(detector.recent_claimant(at(16_000)), Some(FIRST_MAC));
        assert!(!detector.handle_claim(at(17_000), FIRST_MAC));
        // This host stalled in the meantime.
        assert_eq!(drain_due_packets(&mut detector, 18_000), []);
        assert_eq!(detector.recent_claimant(at(600_000)), None);
    }

    #[test]
    fn a_lost_node_is_reported_only_while_it_answers() {
        let mut detector = ConflictDetector::new(at(0), Some(FIRST_MAC));
        let mut deaf = detector.clone().without_claims();
        for now in (1000..=60_000).step_by(1000) {
            if drain_due_packets(&mut detector, now).contains(&OutgoingPacket::Probe) {
                detector.handle_claim(at(now), FIRST_MAC);
            }
            drain_due_packets(&mut deaf, now);
        }
        assert_eq!(detector.lost_claimant(), Some(FIRST_MAC));
        assert_eq!(deaf.lost_claimant(), Some(FIRST_MAC));
        for now in (61_000..=80_000).step_by(1000) {
            drain_due_packets(&mut detector, now);
        }
        assert_eq!(detector.lost_claimant(), None);
        assert_eq!(detector.next_deadline(), None);

        // Only its cable was out.
        assert!(!detector.handle_claim(at(90_000), FIRST_MAC));
        assert_eq!(detector.lost_claimant(), Some(FIRST_MAC));
        assert_eq!(
            drain_due_packets(&mut detector, 90_000),
            [OutgoingPacket::Announcement]
        );
    }

    #[test]
    fn announcements_continue_while_a_lost_node_claims_the_address() {
        let mut detector = ConflictDetector::new(at(0), None);
        assert!(!detector.handle_claim(at(50), FIRST_MAC));
        assert_eq!(
            drain_due_packets(&mut detector, 150),
            [OutgoingPacket::Probe]
        );
        assert!(detector.handle_claim(at(250), FIRST_MAC));
        detector.mark_lost(at(260), FIRST_MAC);
        assert_eq!(
            drain_due_packets(&mut detector, 260),
            [OutgoingPacket::Announcement]
        );
        assert!(!detector.handle_claim(at(300), FIRST_MAC));
        assert_eq!(
            drain_due_packets(&mut detector, 1260),
            [OutgoingPacket::Announcement]
        );
        assert_eq!(detector.next_deadline(), Some(at(2260)));

        // The lost machine replied before the address was taken.
        let mut detector = ConflictDetector::new(at(0), Some(FIRST_MAC));
        assert!(!detector.handle_claim(at(50), FIRST_MAC));
        assert_eq!(detector.lost_claimant(), Some(FIRST_MAC));
        assert_eq!(
            drain_due_packets(&mut detector, 1000),
            [OutgoingPacket::Announcement]
        );
        assert_eq!(
            drain_due_packets(&mut detector, 2000),
            [OutgoingPacket::Announcement]
        );
    }
}
