//! A network between the hosts of a world: what is sent may be lost, late, doubled, or go one way only.
//!
//! A world with several networks has several of these. What may go wrong:
//! * a datagram is lost, arrives much later, or arrives twice; so datagrams may overtake each other;
//! * a way from one host to another is cut, for datagrams that are sent from then on, while the way back works;
//! * the same for datagrams alone, while streams pass.
//!
//! What does not happen: a datagram that nobody has sent, or one whose bytes are changed. The protocol above checks both,
//! and its own tests see to that.

use crate::rng::Rng;
use quorum_core::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often what goes wrong, in a thousand.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct NetworkChances {
    /// A datagram is lost.
    pub loss: u64,
    /// It arrives late, up to [`Network::late_max`].
    pub late: u64,
    /// It arrives twice.
    pub double: u64,
}

/// The ways between hosts, each by its number.
#[derive(Clone, Debug)]
pub struct Network {
    /// How often what goes wrong. Nothing does in a new network.
    pub chances: NetworkChances,
    /// How long a datagram takes at least and at most, if it is not late.
    pub delay: (Duration, Duration),
    /// How long a late one takes at most.
    pub late_max: Duration,
    cut: BTreeSet<(u8, u8)>,
    drops_datagrams: BTreeSet<(u8, u8)>,
    /// What is sent there takes so much longer.
    slow: BTreeMap<(u8, u8), Duration>,
    /// When the last message of each stream arrives.
    streams: BTreeMap<(u8, u8), Instant>,
}

impl Network {
    /// A network on which all is well: a datagram takes so long, at least and at most.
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
            slow: BTreeMap::new(),
            streams: BTreeMap::new(),
        }
    }

    /// Somebody sends a datagram: when it arrives, never, once, or twice.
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
        let longer = self.longer(from, to);
        (0..copies)
            .map(|_| now + longer + self.takes(rng))
            .collect()
    }

    /// Somebody sends a message on a stream, which repeats what was lost and keeps the order: when it arrives. None when the
    /// way there or back is cut: the stream breaks, and its two ends hear of that in their own time.
    pub fn stream(&mut self, rng: &mut Rng, now: Instant, from: u8, to: u8) -> Option<Instant> {
        if !self.passes(from, to) || !self.passes(to, from) {
            self.streams.remove(&(from, to));
            return None;
        }
        let mut arrives = now + self.longer(from, to) + self.takes(rng);
        while rng.chance(self.chances.loss.min(LOSS_MAX)) {
            // Missed there, asked for, sent again.
            arrives = arrives + self.takes(rng) + self.takes(rng);
        }
        let last = self.streams.entry((from, to)).or_insert(arrives);
        *last = arrives.max(*last);
        Some(*last)
    }

    /// Nothing passes from one to the other from now on; the way back is as it was.
    pub fn cut(&mut self, from: u8, to: u8) {
        self.cut.insert((from, to));
    }

    /// No datagram passes from one to the other from now on, as behind a firewall rule for one port.
    pub fn drop_datagrams(&mut self, from: u8, to: u8) {
        self.drops_datagrams.insert((from, to));
    }

    /// Nothing passes between these hosts and those.
    pub fn cut_between(&mut self, these: &[u8], those: &[u8]) {
        for (this, that) in these
            .iter()
            .flat_map(|a| those.iter().map(move |b| (*a, *b)))
        {
            self.cut(this, that);
            self.cut(that, this);
        }
    }

    /// What is sent from one to the other from now on takes so much longer. What was sent before may come later than it.
    pub fn slow(&mut self, from: u8, to: u8, longer: Duration) {
        self.slow.insert((from, to), longer);
    }

    fn longer(&self, from: u8, to: u8) -> Duration {
        self.slow.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Two hosts connect anew: nothing that is sent from now on waits for what was sent before.
    pub fn connect(&mut self, one: u8, other: u8) {
        self.streams.remove(&(one, other));
        self.streams.remove(&(other, one));
    }

    /// The way works again.
    pub fn mend(&mut self, from: u8, to: u8) {
        self.cut.remove(&(from, to));
        self.drops_datagrams.remove(&(from, to));
    }

    /// Every way works, and nothing goes wrong any more.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.drops_datagrams.clear();
        self.slow.clear();
        self.chances = NetworkChances::default();
    }

    /// Does anything that is sent now pass?
    #[must_use]
    pub fn passes(&self, from: u8, to: u8) -> bool {
        !self.cut.contains(&(from, to))
    }

    fn takes(&self, rng: &mut Rng) -> Duration {
        let (least, most) = if rng.chance(self.chances.late) {
            (self.delay.1, self.late_max)
        } else {
            self.delay
        };
        let room = most.saturating_sub(least).as_nanos();
        least + Duration::from_nanos(rng.below(u64::try_from(room).unwrap_or(u64::MAX)))
    }
}

/// A stream on which everything is lost would never arrive; what takes that long is a cut.
const LOSS_MAX: u64 = 900;

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn network() -> Network {
        Network::new((MS, MS * 3))
    }

    #[test]
    fn a_way_that_is_cut_lets_nothing_pass_and_the_way_back_works() {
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
    fn datagrams_are_lost_doubled_and_late_as_often_as_asked_for() {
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
