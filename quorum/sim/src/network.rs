//! A simulated network with loss, delay, duplication and one-way cuts.
//!
//! A world uses one instance per network. The faults are:
//! * A datagram is lost, delayed or duplicated, so datagrams may be reordered.
//! * One direction of a link is cut for all later traffic, while the other direction works.
//! * One direction of a link drops datagrams, while streams still pass.
//!
//! Forged and corrupted datagrams are not simulated. The protocol layer above the network detects
//! both, and is tested separately.

use quorum_core::Instant;
use quorum_disk_sim::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Network fault rates, per thousand.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct NetworkChances {
    /// Rate of lost datagrams.
    pub loss: u64,
    /// Rate of datagrams that are delayed, by up to [`Network::late_max`].
    pub late: u64,
    /// Rate of duplicated datagrams.
    pub double: u64,
}

/// The links between hosts, which are identified by number.
#[derive(Clone, Debug)]
pub struct Network {
    /// The fault rates, initially zero.
    pub chances: NetworkChances,
    /// The minimum and maximum latency of a datagram that is not delayed.
    pub delay: (Duration, Duration),
    /// The maximum latency of a delayed datagram.
    pub late_max: Duration,
    cut: BTreeSet<(u8, u8)>,
    drops_datagrams: BTreeSet<(u8, u8)>,
    /// The pairs whose first host does not know the address of the second.
    undialled: BTreeSet<(u8, u8)>,
    /// Additional latency, by (sender, receiver).
    slow: BTreeMap<(u8, u8), Duration>,
    /// Additional latency of messages, but not of datagrams, by receiver.
    lags: BTreeMap<u8, Duration>,
    /// When the last message of each stream arrives.
    streams: BTreeMap<(u8, u8), Instant>,
}

impl Network {
    /// Creates a fault-free network with the given minimum and maximum latency.
    #[must_use]
    pub const fn new(delay: (Duration, Duration)) -> Self {
        Self {
            chances: NetworkChances {
                loss: 0,
                late: 0,
                double: 0,
            },
            delay,
            late_max: Duration::from_secs(1),
            cut: BTreeSet::new(),
            drops_datagrams: BTreeSet::new(),
            undialled: BTreeSet::new(),
            slow: BTreeMap::new(),
            lags: BTreeMap::new(),
            streams: BTreeMap::new(),
        }
    }

    /// Sends a datagram, and returns its arrival times: normally one, none if it is lost, and two
    /// if it is duplicated.
    pub fn send(&mut self, rng: &mut Rng, now: Instant, from: u8, to: u8) -> Vec<Instant> {
        let is_dropped = !self.passes(from, to) || self.drops_datagrams.contains(&(from, to));
        if is_dropped || rng.chance(self.chances.loss) {
            return Vec::new();
        }
        let copies = if rng.chance(self.chances.double) {
            2
        } else {
            1
        };
        let longer = self.extra_latency(from, to);
        (0..copies)
            .map(|_| now + longer + self.draw_latency(rng))
            .collect()
    }

    /// Sends a message on a reliable, ordered stream, and returns its arrival time.
    ///
    /// Returns `None` if either direction is cut. The stream then breaks, and each end detects that
    /// independently.
    pub fn stream(&mut self, rng: &mut Rng, now: Instant, from: u8, to: u8) -> Option<Instant> {
        if !self.passes(from, to) || !self.passes(to, from) {
            self.streams.remove(&(from, to));
            return None;
        }
        let lag = self.lags.get(&to).copied().unwrap_or_default();
        let mut arrives = now + lag + self.extra_latency(from, to) + self.draw_latency(rng);
        while rng.chance(self.chances.loss.min(LOSS_MAX)) {
            // A retransmission costs one round trip.
            arrives = arrives + self.draw_latency(rng) + self.draw_latency(rng);
        }
        let last = self.streams.entry((from, to)).or_insert(arrives);
        *last = arrives.max(*last);
        Some(*last)
    }

    /// Cuts the link from `from` to `to`. The reverse direction is unaffected.
    pub fn cut(&mut self, from: u8, to: u8) {
        self.cut.insert((from, to));
    }

    /// Drops all future datagrams from `from` to `to`, like a firewall rule for one port.
    pub(crate) fn drop_datagrams(&mut self, from: u8, to: u8) {
        self.drops_datagrams.insert((from, to));
    }

    /// Cuts all links between two sets of hosts, in both directions.
    pub(crate) fn cut_between(&mut self, these: &[u8], those: &[u8]) {
        for (this, that) in these
            .iter()
            .flat_map(|a| those.iter().map(move |b| (*a, *b)))
        {
            self.cut(this, that);
            self.cut(that, this);
        }
    }

    /// Sets the additional latency of future traffic from `from` to `to`. That traffic may overtake
    /// earlier packets.
    pub fn slow(&mut self, from: u8, to: u8, longer: Duration) {
        self.slow.insert((from, to), longer);
    }

    /// Delays future messages to `to`, so that datagrams overtake them.
    pub(crate) fn delay_messages(&mut self, to: u8, longer: Duration) {
        self.lags.insert(to, longer);
    }

    fn extra_latency(&self, from: u8, to: u8) -> Duration {
        self.slow.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Reconnects two hosts, so that new messages do not queue behind earlier ones.
    pub fn connect(&mut self, one: u8, other: u8) {
        self.streams.remove(&(one, other));
        self.streams.remove(&(other, one));
    }

    /// Repairs the link from `from` to `to`.
    pub fn mend(&mut self, from: u8, to: u8) {
        self.cut.remove(&(from, to));
        self.drops_datagrams.remove(&(from, to));
    }

    /// Repairs all links and sets all fault rates to zero.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.drops_datagrams.clear();
        self.slow.clear();
        self.lags.clear();
        self.chances = NetworkChances::default();
    }

    /// Returns whether the link from `from` to `to` is intact.
    #[must_use]
    pub fn passes(&self, from: u8, to: u8) -> bool {
        let is_undialled = |pair| self.undialled.contains(&pair);
        !(self.cut.contains(&(from, to)) || is_undialled((from, to)) && is_undialled((to, from)))
    }

    /// Sets the pairs whose first host dials the second in vain, and returns whether they have
    /// changed. One direction is enough for datagrams. [`Self::heal`] does not repair this.
    pub(crate) fn set_undialled(&mut self, pairs: BTreeSet<(u8, u8)>) -> bool {
        std::mem::replace(&mut self.undialled, pairs) != self.undialled
    }

    /// Returns whether two hosts can connect for messages, which each has to dial.
    pub(crate) fn connects(&self, one: u8, other: u8) -> bool {
        let works = |from, to| self.passes(from, to) && !self.undialled.contains(&(from, to));
        works(one, other) && works(other, one)
    }

    fn draw_latency(&self, rng: &mut Rng) -> Duration {
        let (least, most) = if rng.chance(self.chances.late) {
            (self.delay.1, self.late_max)
        } else {
            self.delay
        };
        let room = most.saturating_sub(least).as_nanos();
        least + Duration::from_nanos(rng.below(u64::try_from(room).unwrap_or(u64::MAX)))
    }
}

/// Cap on a stream's loss rate, per thousand. With total loss a message would never arrive, so that
/// case is modelled as a cut link instead.
const LOSS_MAX: u64 = 900;

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn network() -> Network {
        Network::new((MS, MS * 3))
    }

    #[test]
    fn cut_blocks_only_one_direction() {
        let (mut network, mut rng) = (network(), Rng(1));
        network.cut(1, 2);
        assert!(network.send(&mut rng, Instant::ZERO, 1, 2).is_empty());
        assert_eq!(network.send(&mut rng, Instant::ZERO, 2, 1).len(), 1);
        assert_eq!(network.stream(&mut rng, Instant::ZERO, 2, 1), None);
        network.mend(1, 2);
        assert_eq!(network.send(&mut rng, Instant::ZERO, 1, 2).len(), 1);
        network.cut_between(&[1, 2], &[3]);
        assert!(network.passes(1, 2) && !network.passes(3, 1) && !network.passes(2, 3));
    }

    #[test]
    fn datagram_faults_match_the_configured_rates() {
        let (mut network, mut rng) = (network(), Rng(2));
        network.chances = NetworkChances {
            loss: 100,
            late: 100,
            double: 100,
        };
        let sent: Vec<Vec<Instant>> = (0..10_000)
            .map(|_| network.send(&mut rng, Instant::ZERO, 1, 2))
            .collect();
        let count = |is_meant: fn(&Vec<Instant>) -> bool| {
            sent.iter().filter(|arrivals| is_meant(arrivals)).count()
        };
        assert!((800..1200).contains(&count(Vec::is_empty)));
        assert!((700..1100).contains(&count(|arrivals| arrivals.len() == 2)));
        let late = |arrivals: &Vec<Instant>| arrivals.iter().any(|at| *at > Instant::ZERO + MS * 3);
        assert!((800..1300).contains(&count(late)));
    }

    #[test]
    fn a_stream_keeps_its_order_whatever_is_lost() {
        let (mut network, mut rng) = (network(), Rng(3));
        network.chances.loss = 300;
        network.chances.late = 300;
        let mut last = Instant::ZERO;
        for sent in 0..1000 {
            let now = Instant::ZERO + MS * sent;
            let arrives = network.stream(&mut rng, now, 1, 2).unwrap();
            assert!(arrives >= last && arrives > now);
            last = arrives;
        }
    }
}
