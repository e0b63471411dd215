//! Decides when the command is told that it leads, and when its keeper must kill it. It reads no
//! clock.
//!
//! ```text
//!   Standby ──won──► Arming ──keeper confirms──► Leading ──lost, or silent──► Stopping
//!      ▲               │ lost                      │ resign                      │ resign
//!      └───────────────┴───────────────────────────┴─────────────────────────────┘
//! ```
//!
//! Invariants:
//! * From the announcement of a term until the command resigns from that very term, the keeper has
//!   a deadline of at most half the stop time after the last proof of ownership expires.
//! * The election resigns, which lets another node lead at once, only if the command has resigned
//!   or was never told. The session does the same once the command is dead.

use quorum_arbiter::keeper::NO_DEADLINE;
use quorum_protocol::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// How long a keeper may take to confirm its deadline. After that it counts as broken.
const ARMING_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Order {
    /// Replace the keeper's deadline.
    Arm(Instant),
    /// Extend the keeper's deadline.
    Prolong(Instant),
    /// Kill the keeper, and with it the command.
    KillKeeper,
    Announce {
        term: u64,
    },
    Ping,
    ReportLoss {
        term: u64,
        reason: String,
    },
    /// End the election's term.
    Resign,
    /// Repeat a campaign whose term has ended before it was announced.
    CampaignAgain,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Arming { until: Instant, give_up_at: Instant },
    Leading { silence: Silence },
    Stopping { kill_keeper_at: Option<Instant> },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Silence {
    Since(Instant),
    PingedAt(Instant),
}

#[derive(Clone, Copy, Debug)]
struct Term {
    number: u64,
    proved_until: Instant,
    stage: Stage,
}

/// What the command knows about its lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Follower,
    Leader {
        term: u64,
    },
    /// It has been told of the loss, and has not resigned yet.
    Deposed {
        term: u64,
    },
}

pub(super) struct Lead {
    stop_time: Duration,
    health_timeout: Option<Duration>,
    term: Option<Term>,
    orders: VecDeque<Order>,
}

impl Lead {
    pub(super) const fn new(stop_time: Duration, health_timeout: Option<Duration>) -> Self {
        Self {
            stop_time,
            health_timeout,
            term: None,
            orders: VecDeque::new(),
        }
    }

    /// Returns how long after a loss the keeper kills. The rest of the stop time is for a keeper
    /// that has failed, and for the kill itself.
    pub(super) fn time_to_resign(&self) -> Duration {
        self.stop_time / 2
    }

    pub(super) fn role(&self) -> Role {
        match self.term.map(|it| (it.number, it.stage)) {
            None | Some((_, Stage::Arming { .. })) => Role::Follower,
            Some((term, Stage::Leading { .. })) => Role::Leader { term },
            Some((term, Stage::Stopping { .. })) => Role::Deposed { term },
        }
    }

    pub(super) fn next_order(&mut self) -> Option<Order> {
        self.orders.pop_front()
    }

    pub(super) fn on_won(&mut self, now: Instant, number: u64, proved_until: Instant) {
        // An expired deadline would kill a command that has done nothing.
        if now >= proved_until {
            return self.orders.extend([Order::Resign, Order::CampaignAgain]);
        }
        let until = proved_until + self.time_to_resign();
        let give_up_at = now + ARMING_TIMEOUT;
        self.term = Some(Term {
            number,
            proved_until,
            stage: Stage::Arming { until, give_up_at },
        });
        self.orders.push_back(Order::Arm(until));
    }

    /// Handles the keeper's confirmation of a deadline, which may belong to an earlier term.
    pub(super) fn on_armed(&mut self, now: Instant, confirmed: Instant) {
        if let Some(term) = &mut self.term
            && matches!(term.stage, Stage::Arming { until, .. } if until == confirmed)
            && now < term.proved_until
        {
            let silence = Silence::Since(now);
            term.stage = Stage::Leading { silence };
            self.orders.push_back(Order::Announce { term: term.number });
        }
    }

    pub(super) fn on_request(&mut self, now: Instant) {
        if let Some(Stage::Leading { silence }) = self.term.as_mut().map(|it| &mut it.stage) {
            *silence = Silence::Since(now);
        }
    }

    /// Lets a command that has received TERM be silent, because the grace period limits that.
    pub(super) const fn on_shutdown(&mut self) {
        self.health_timeout = None;
    }

    pub(super) fn on_lost(&mut self, now: Instant, reason: String) {
        let Some(term) = self.term else { return };
        match term.stage {
            Stage::Arming { .. } => {
                self.end_term();
                self.orders.push_back(Order::CampaignAgain);
            }
            Stage::Leading { .. } => {
                let lost_at = term.proved_until.min(now);
                let kill_keeper_at = Some(lost_at + self.stop_time * 3 / 4);
                let stage = Stage::Stopping { kill_keeper_at };
                self.term = Some(Term { stage, ..term });
                let (term, until) = (term.number, lost_at + self.time_to_resign());
                self.orders
                    .extend([Order::ReportLoss { term, reason }, Order::Arm(until)]);
            }
            Stage::Stopping { .. } => {}
        }
    }

    /// Handles the command's statement that its work in `term` has stopped. Returns `false` if that
    /// is not its present term, as for a request that was repeated.
    pub(super) fn on_resign(&mut self, term: u64) -> bool {
        let is_own = [Role::Leader { term }, Role::Deposed { term }].contains(&self.role());
        if is_own {
            self.end_term();
        }
        is_own
    }

    /// Gives up a term that has not been announced.
    pub(super) fn on_withdraw(&mut self) {
        if self.term.is_some() && self.role() == Role::Follower {
            self.end_term();
        }
    }

    /// Advances the time. `proved_until` must have been read after `now`.
    pub(super) fn on_tick(&mut self, now: Instant, proved_until: Instant) {
        let time_to_resign = self.time_to_resign();
        let is_due = self.stage_deadline().is_some_and(|at| now >= at);
        let Some(term) = &mut self.term else { return };
        if let Stage::Stopping { kill_keeper_at } = &mut term.stage {
            let overdue = kill_keeper_at.take_if(|_| is_due);
            return self.orders.extend(overdue.map(|_| Order::KillKeeper));
        }
        if proved_until > term.proved_until {
            term.proved_until = proved_until;
            self.orders
                .push_back(Order::Prolong(proved_until + time_to_resign));
        }
        if now >= term.proved_until {
            return self.on_lost(
                now,
                "the disk has not confirmed the lead in time".to_owned(),
            );
        }
        match &mut term.stage {
            Stage::Arming { give_up_at, .. } if is_due => {
                *give_up_at = NO_DEADLINE;
                self.orders.push_back(Order::KillKeeper);
            }
            Stage::Leading {
                silence: silence @ Silence::Since(_),
            } if is_due => {
                *silence = Silence::PingedAt(now);
                self.orders.push_back(Order::Ping);
            }
            Stage::Leading { .. } if is_due => {
                self.on_lost(now, "the command has not replied to a ping".to_owned());
            }
            Stage::Arming { .. } | Stage::Leading { .. } | Stage::Stopping { .. } => {}
        }
    }

    /// Returns when [`Self::on_tick`] is due, even if no new proof arrives.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let running = (self.term).filter(|it| !matches!(it.stage, Stage::Stopping { .. }));
        let expiry = running.map(|it| it.proved_until);
        expiry.into_iter().chain(self.stage_deadline()).min()
    }

    fn stage_deadline(&self) -> Option<Instant> {
        match self.term?.stage {
            Stage::Arming { give_up_at, .. } => Some(give_up_at),
            // The reply's time counts from the ping, which a stalled `qctl` sends late.
            Stage::Leading { silence } => Some(match silence {
                Silence::Since(at) => at + self.health_timeout? / 4,
                Silence::PingedAt(at) => at + self.health_timeout? / 4 * 3,
            }),
            Stage::Stopping { kill_keeper_at } => kill_keeper_at,
        }
    }

    fn end_term(&mut self) {
        self.term = None;
        self.orders.extend([Order::Arm(NO_DEADLINE), Order::Resign]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(ms: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(ms))
    }

    fn orders(lead: &mut Lead) -> Vec<Order> {
        Vec::from_iter(std::iter::from_fn(|| lead.next_order()))
    }

    /// Returns a node that has won term 7 at 0 ms, with a proof until 800 ms.
    fn arming() -> Lead {
        let mut lead = Lead::new(Duration::from_millis(400), Some(Duration::from_secs(4)));
        lead.on_won(at(0), 7, at(800));
        assert_eq!(orders(&mut lead), [Order::Arm(at(1000))]);
        lead
    }

    fn leading() -> Lead {
        let mut lead = arming();
        lead.on_armed(at(0), at(1000));
        assert_eq!(orders(&mut lead), [Order::Announce { term: 7 }]);
        lead
    }

    #[test]
    fn lead_is_announced_only_under_its_own_confirmed_and_valid_deadline() {
        let mut lead = arming();
        lead.on_armed(at(1), NO_DEADLINE);
        lead.on_armed(at(800), at(1000));
        assert!(!lead.on_resign(7));
        assert_eq!(orders(&mut lead), []);
        lead.on_tick(at(800), at(800));
        let unannounced = [Order::Arm(NO_DEADLINE), Order::Resign, Order::CampaignAgain];
        assert_eq!(orders(&mut lead), unannounced);
    }

    #[test]
    fn late_notice_of_a_loss_does_not_postpone_the_kill() {
        let mut lead = leading();
        lead.on_tick(at(950), at(800));
        assert_eq!(orders(&mut lead)[1], Order::Arm(at(1000)));
        lead.on_tick(at(1099), at(5000));
        lead.on_withdraw();
        assert!(!lead.on_resign(6));
        assert_eq!(orders(&mut lead), []);
        lead.on_tick(at(1100), at(5000));
        assert_eq!(orders(&mut lead), [Order::KillKeeper]);
    }

    #[test]
    fn silent_command_loses_the_lead_and_is_spared_if_it_resigns() {
        let mut lead = leading();
        lead.on_tick(at(1000), at(9000));
        assert_eq!(orders(&mut lead), [Order::Prolong(at(9200)), Order::Ping]);
        lead.on_request(at(3999));
        lead.on_tick(at(5000), at(9000));
        assert_eq!(orders(&mut lead), [Order::Ping]);
        assert_eq!(lead.next_deadline(), Some(at(8000)));
        lead.on_tick(at(8000), at(9000));
        assert_eq!(lead.role(), Role::Deposed { term: 7 });
        assert_eq!(orders(&mut lead)[1..], [Order::Arm(at(8200))]);
        assert!(lead.on_resign(7));
        assert_eq!(orders(&mut lead), [Order::Arm(NO_DEADLINE), Order::Resign]);
    }
}
