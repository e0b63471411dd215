//! Follows this node's arbiters, to name what keeps it from taking or keeping the quorum disk.

use super::Disks;
use crate::base::Context;
use crate::base::conditions::reported::contention::Fault;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::Wait;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::arbitration::{Event, KeyParts, Refused, Stopped, is_canary};
use quorum_core::disks::manager::{Ended, Slot, SlotEvent};
use quorum_core::membership::Role;
use std::collections::VecDeque;
use std::time::Duration;

/// How long a twin keeps off a disk on which it has met the original. The original reports the twin
/// for twice as long, so that its report lasts until the next attempt.
const TWIN_PAUSE: Duration = Duration::from_secs(60);

/// Number of lost terms in a row that make an owner unstable.
const LOST_TERMS_MAX: usize = 3;

/// Number of leases after which a lost term no longer counts.
const LOST_TERM_LEASES: u32 = 6;

#[derive(Debug, Default)]
pub(super) struct Obstacles {
    /// Since when the attempts on a single disk have failed, and the last reason.
    failure: Option<(Instant, String)>,
    /// The node whose defence was that reason.
    defender: Option<String>,
    /// Whether an arbiter has refused to register since this node last held the disk.
    cannot_register: bool,
    holds: bool,
    lost_terms: VecDeque<Instant>,
    is_twin_until: Instant,
    has_twin_until: Instant,
}

impl Obstacles {
    fn fail(&mut self, why: String) {
        let since = self.failure.take().map_or_else(now, |(since, _)| since);
        (self.failure, self.defender) = (Some((since, why)), None);
    }

    pub(super) fn on_term_began(&mut self) {
        (self.holds, self.failure) = (true, None);
    }

    pub(super) fn on_term_ended(&mut self, at: Instant) {
        if std::mem::take(&mut self.holds) {
            self.lost_terms.push_front(at);
            self.lost_terms.truncate(LOST_TERMS_MAX);
        }
    }

    fn unstable_until(&self, lease: Duration) -> Instant {
        let oldest = self.lost_terms.get(LOST_TERMS_MAX - 1);
        oldest.map_or(Instant::ZERO, |oldest| *oldest + lease * LOST_TERM_LEASES)
    }

    fn on_single_disk_event(&mut self, cx: &Context, event: &SlotEvent) {
        if let SlotEvent::CannotContend(why) = event {
            self.fail(why.clone());
        } else if let SlotEvent::Held(_) = event {
            (self.cannot_register, self.failure) = (false, None);
        } else if let SlotEvent::Ended(Ended::GivenAway(_)) = event {
            self.holds = false;
        } else if let SlotEvent::Event(Event::Stopped(Stopped::Refused(refused))) = event {
            self.cannot_register |= matches!(refused, Refused::CannotRegister(_));
            self.fail(refused.to_string());
        } else if let SlotEvent::Event(Event::Lost { holder, .. }) = event {
            let parts = holder.and_then(|held| KeyParts::decode(held.key?));
            let peer = parts.map(|parts| parts.node).filter(|node| *node != cx.me);
            let defender = peer.map(|node| cx.name_of(node));
            self.fail(match &defender {
                Some(name) => format!("{name} still defends it"),
                None => "it does not respond, or another node holds it".to_owned(),
            });
            self.defender = defender;
        }
    }
}

impl Disks {
    pub(super) fn note_obstacle(&mut self, cx: &Context, slot: Slot, event: &SlotEvent) {
        if let SlotEvent::Event(event) = event {
            if matches!(event, Event::Contested { registration } if is_canary(registration.key)) {
                self.obstacles.has_twin_until = now() + TWIN_PAUSE * 2;
            } else if let Event::Stopped(Stopped::Refused(Refused::DuplicateNode { .. })) = event {
                self.withdraw_as_twin(now() + TWIN_PAUSE);
            }
        }
        // The manager of a set reports each disk's trouble itself.
        if self.custody.single() == Some(slot) {
            self.obstacles.on_single_disk_event(cx, event);
        }
    }

    /// Keeps this node off all quorum disks until `until`, because another copy of it runs.
    pub(crate) fn withdraw_as_twin(&mut self, until: Instant) {
        self.obstacles.is_twin_until = self.obstacles.is_twin_until.max(until);
    }

    /// Returns whether another node may have held the quorum disk since this one last did.
    pub(crate) fn is_shut_out(&self, cx: &Context) -> bool {
        let is_member = matches!(cx.node.role(now()), Role::Member { .. });
        let holds = self.slots.values().any(|one| one.ownership.is_some());
        let uses_disk = cx.node.views().uses_disk(&cx.seat.own_name);
        uses_disk && !holds && (is_member || self.obstacles.cannot_register)
    }

    pub(super) fn report_obstacles(&mut self, cx: &mut Context, wait: &mut Wait<'_>) {
        let (at, obstacles) = (now(), &mut self.obstacles);
        if matches!(cx.node.role(at), Role::Member { .. }) || cx.node.has_left() {
            (obstacles.failure, obstacles.is_twin_until) = (None, Instant::ZERO);
            obstacles.lost_terms.clear();
        }
        let is_twin = !wait.has_passed(obstacles.is_twin_until);
        for one in self.slots.values() {
            one.contender.set_twin(is_twin);
        }
        // A single failure is part of any takeover with two contenders.
        let lasting = obstacles
            .failure
            .as_ref()
            .filter(|(since, _)| wait.has_passed(*since + cx.times.turn()));
        let waits = lasting.map(|(_, why)| Fault::Waits {
            why: why.clone(),
            defender: obstacles.defender.clone(),
        });
        let faults = [
            is_twin.then_some(Fault::IsTwin).or(waits),
            (!wait.has_passed(obstacles.has_twin_until)).then_some(Fault::HasTwin),
            (!wait.has_passed(obstacles.unstable_until(cx.times.lease))).then_some(Fault::TermsEnd),
        ];
        let faults = faults.into_iter().flatten().map(NodeFault::Contention);
        cx.node_faults.set(Reporter::Contention, faults);
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Instant, Obstacles};

    #[test]
    fn an_owner_is_unstable_while_three_recent_terms_have_ended() {
        let at = |seconds| Instant::since_zero(Duration::from_secs(seconds));
        let (mut obstacles, lease) = (Obstacles::default(), Duration::from_secs(2));
        for second in 1..=3 {
            assert_eq!(obstacles.unstable_until(lease), Instant::ZERO);
            obstacles.on_term_began();
            obstacles.on_term_ended(at(second));
            // An arbiter that never held the disk ends no term.
            obstacles.on_term_ended(at(second));
        }
        assert_eq!(obstacles.unstable_until(lease), at(13));
    }
}
