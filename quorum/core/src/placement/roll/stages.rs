//! The entries that advance, halt and finish a roll.

use super::Fault;
use super::jobs::ended_jobs_note;
use super::{AUTHOR, Coordinator, FAULTS_SHOWN_MAX};
use crate::database::Value;
use crate::ids::Position;
use crate::placement::Order;
use crate::placement::board::Board;
use crate::views::roll::{
    End, Outcome, ROOT, Reboot, Stage, Turn, begin_stage, roll_key, turn_key,
};
use crate::views::{Edit, Node, Subset, key, one_line};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often an owner tries to hand over the quorum disk in one stage. Each attempt interrupts the
/// groups on that disk.
const HAND_OVERS_MAX: u32 = 3;

/// The factor by which a stage's time limit grows while it waits only for copies of data.
const COPY_TIMEOUT_FACTOR: u32 = 4;

/// Asks the owner to hand the quorum disk to `successor`.
pub(super) fn request_hand_over(edit: &mut Edit<'_>, successor: &Node, since: Position) {
    edit.set(key(&["cluster", "disk_to"]), successor.name.as_str());
    edit.set(key(&["cluster", "disk_to_since"]), since.to_string());
}

/// Returns whether a halt puts the node back in service. A node that is to repeat its command stays
/// out: it may be half patched.
fn is_only_drained(turn: &Turn) -> bool {
    turn.stage == Stage::Drain && turn.incarnation.is_none()
}

impl Board<'_> {
    /// Returns the roll's next entry, if one is due.
    pub(in crate::placement) fn order_for_roll(&self) -> Option<Order> {
        let coordinator = Coordinator::new(self)?;
        let turns = self.current_turns();
        let is_alone = turns.len() == 1;
        coordinator
            .halt_on_failure()
            .or_else(|| coordinator.end_drains())
            .or_else(|| coordinator.forget_repaired_faults())
            .or_else(|| {
                turns
                    .iter()
                    .find_map(|(node, turn)| coordinator.advance(node, turn, is_alone))
            })
            .or_else(|| turns.is_empty().then(|| coordinator.finish())?)
    }
}

impl<'a> Coordinator<'a> {
    /// Returns the stage that follows, or `None` until the node has reported a success.
    pub(super) fn next_stage(&self, turn: &Turn) -> Option<Stage> {
        let spec = &self.roll.spec;
        if turn.is_executing() || turn.failure().is_some() {
            return None;
        }
        let reboots = match spec.reboot {
            Reboot::Never => false,
            Reboot::Always => true,
            Reboot::IfNeeded => turn.outcome == Some(Outcome::NeedsReboot),
        };
        Some(match turn.stage {
            Stage::Pending => Stage::Drain,
            Stage::Drain if !spec.command.is_empty() => Stage::Run,
            Stage::Drain | Stage::Run if reboots => Stage::Reboot,
            Stage::Drain | Stage::Run | Stage::Reboot => Stage::Return,
            Stage::Return if spec.failback => Stage::Failback,
            Stage::Return | Stage::Failback => Stage::Done,
            Stage::Done | Stage::Skipped => return None,
        })
    }

    /// Returns the entry that is due for one node. `is_alone` is set if no other turn is current.
    fn advance(&self, node: &'a Node, turn: &Turn, is_alone: bool) -> Option<Order> {
        let Some(next) = self.next_stage(turn) else {
            return self.enforce_time_limit(node, turn, &[]);
        };
        // A halted roll still makes a node available again, because a failover may need it.
        if self.roll.halted.is_some() && next != Stage::Return {
            return self.interrupt_settling(node, turn, "the roll has halted");
        }
        let blockers = self.blockers(node, turn, next);
        match &blockers[..] {
            [] if turn.stage == Stage::Return => self.settle(node, turn, next),
            [] => self.enter(node, next),
            _ if turn.stage == Stage::Pending && !is_alone => None,
            _ if turn.stage == Stage::Return && self.board.needs_disk_back(node) => {
                self.hand_over(node, turn, node)
            }
            [Fault::OwnsDisk] => self
                .board
                .roll_successor(node)
                .and_then(|to| self.hand_over(node, turn, to))
                .or_else(|| self.enforce_time_limit(node, turn, &blockers)),
            [first, ..] => self
                .interrupt_settling(node, turn, &first.to_string())
                .or_else(|| self.enforce_time_limit(node, turn, &blockers)),
        }
    }

    fn enter(&self, node: &'a Node, stage: Stage) -> Option<Order> {
        let action = match stage {
            Stage::Drain => "is being drained for the roll",
            Stage::Run => "runs the roll's command",
            Stage::Reboot => "reboots for the roll",
            Stage::Return => "is returning to service",
            Stage::Failback => "gets its groups back",
            Stage::Done => "has completed its turn in the roll",
            Stage::Pending | Stage::Skipped => return None,
        };
        let note = (stage == Stage::Drain).then(|| ended_jobs_note(self.board.jobs_to_drain(node)));
        let reason = format!("{} {action}{}", node.name, note.unwrap_or_default());
        self.order(reason, |edit| {
            begin_stage(edit, node, stage, self.board.next);
            let seen = self.board.seen.nodes.get(&node.name);
            if let (Stage::Run, Some(incarnation)) = (stage, seen.and_then(|seen| seen.incarnation))
            {
                let incarnation = format!("{:016x}", incarnation.0);
                edit.set(turn_key(node, "roll_incarnation"), incarnation);
            }
            if stage == Stage::Drain {
                // The groups that left before a halt refer to the first beginning.
                let began = node.turn.as_ref().and_then(|turn| turn.began);
                let began = began.unwrap_or(self.board.next);
                edit.set(turn_key(node, "roll_began"), began.to_string());
                // Another node may have been next before the owner changed.
                for (other, _) in self
                    .board
                    .views
                    .turns()
                    .filter(|(_, turn)| turn.stage == Stage::Pending)
                {
                    edit.delete(turn_key(other, "roll_since_ms"));
                }
            }
            edit.set(turn_key(node, "roll_since_ms"), self.timestamp());
        })
    }

    /// Enters `next` once the node has been healthy for long enough.
    fn settle(&self, node: &'a Node, turn: &Turn, next: Stage) -> Option<Order> {
        let (name, seconds) = (&node.name, self.roll.spec.settle_s);
        let period = Duration::from_secs(seconds.into());
        if turn.healthy_ms.is_none() && seconds > 0 {
            return self.order(
                format!("{name} is healthy, and must stay so for {seconds} s"),
                |edit| {
                    edit.set(turn_key(node, "roll_healthy_ms"), self.timestamp());
                },
            );
        }
        let is_early = turn
            .healthy_ms
            .is_some_and(|since| self.board.is_recent(since, period));
        // The uptime is measured on a monotonic clock, so a step of the wall clock cannot skip it.
        if is_early || self.board.seen.nodes.get(name)?.up_for < period {
            return None;
        }
        self.enter(node, next)
    }

    fn interrupt_settling(&self, node: &Node, turn: &Turn, why: &str) -> Option<Order> {
        turn.healthy_ms?;
        self.order(
            format!("{} has to settle again: {why}", node.name),
            |edit| {
                edit.delete(turn_key(node, "roll_healthy_ms"));
            },
        )
    }

    fn hand_over(&self, node: &Node, turn: &Turn, successor: &Node) -> Option<Order> {
        let (from, to) = (&self.board.seen.owner, &successor.name);
        if turn.hand_overs >= HAND_OVERS_MAX {
            return self.halt(&format!("{from} could not hand the quorum disk to {to}"));
        }
        self.order(
            format!("{from} hands the quorum disk to {to} for the roll"),
            |edit| {
                request_hand_over(edit, successor, self.board.next);
                edit.set(
                    turn_key(node, "roll_hand_overs"),
                    i64::from(turn.hand_overs + 1),
                );
            },
        )
    }

    /// Starts the stage's time limit if necessary, and halts the roll when it has expired.
    fn enforce_time_limit(&self, node: &Node, turn: &Turn, blockers: &[Fault]) -> Option<Order> {
        if self.roll.halted.is_some() {
            return None;
        }
        let name = &node.name;
        let why = match (blockers, &turn.waits_for) {
            ([], Some(what)) => what.clone(),
            ([], None) if turn.stage == Stage::Reboot => {
                "it has not returned from its reboot".to_owned()
            }
            ([], None) => "it has not reported the end of the command".to_owned(),
            _ => Fault::describe_all(blockers, FAULTS_SHOWN_MAX),
        };
        let Some(since) = turn.since_ms else {
            return self.order(format!("the roll waits at {name}: {why}"), |edit| {
                edit.set(turn_key(node, "roll_since_ms"), self.timestamp());
            });
        };
        let mut seconds = self.roll.spec.timeout_s;
        if !blockers.is_empty()
            && blockers
                .iter()
                .all(|one| matches!(one, Fault::StaleCopy { .. }))
        {
            seconds *= COPY_TIMEOUT_FACTOR;
        }
        if matches!(blockers, [Fault::GroupSettling { .. }, ..]) {
            seconds += self.roll.spec.group_settle_s;
        }
        if self
            .board
            .is_recent(since, Duration::from_secs(seconds.into()))
        {
            return None;
        }
        self.halt(&format!("{name} timed out after {seconds} s: {why}"))
    }

    fn halt_on_failure(&self) -> Option<Order> {
        if self.roll.halted.is_some() {
            return None;
        }
        let why = self.board.views.turns().find_map(|(node, turn)| {
            let own = turn.failure().map(|why| format!("{}: {why}", node.name));
            own.or_else(|| self.loss_during_reboot(node, turn))
                .or_else(|| self.group_failure_after_return(turn))
                .or_else(|| self.outage_during_drain(node, turn))
        })?;
        self.halt(&why)
    }

    /// Describes the loss of another node while `node` reboots. If that cost the quorum, the only
    /// trace is a new incarnation that the log does not have yet.
    fn loss_during_reboot(&self, node: &Node, turn: &Turn) -> Option<String> {
        if turn.stage != Stage::Reboot {
            return None;
        }
        let seen = self.board.seen;
        let lost = self.board.views.nodes.values().find(|other| {
            let observed = seen.nodes.get(&other.name).and_then(|one| one.incarnation);
            let is_gone = observed.map_or(seen.is_certainly_stopped(&other.name), |_| {
                observed != other.incarnation
            });
            is_gone && other.incarnation.is_some() && !other.is_rolling() && !other.evicted
        })?;
        Some(format!(
            "{} went down while {} was rebooting",
            lost.name, node.name
        ))
    }

    /// Describes a group that has failed on any returned node during the current stage of `turn`.
    /// The command may have broken it, which an idle node shows only when a later one is drained.
    fn group_failure_after_return(&self, turn: &Turn) -> Option<String> {
        let since = turn.since_ms.filter(|_| turn.stage < Stage::Done)?;
        let views = self.board.views;
        let returned_ms = |name: &str| {
            let turn = views.nodes.get(name)?.turn.as_ref()?;
            turn.since_ms.filter(|_| turn.is_patched())
        };
        views.groups_in(Subset::WithFailures).find_map(|group| {
            let failure = group.failures.iter().find(|one| {
                returned_ms(&one.node).is_some_and(|returned| one.at_ms > since.max(returned))
            })?;
            let (name, node) = (&group.name, &failure.node);
            (!self.roll.accepts(&Fault::GroupDown(name.clone())))
                .then(|| format!("{name} has failed on {node} after that node's return"))
        })
    }

    /// Describes a group that has no node left to try while `node` is drained. The turn would wait
    /// for the group, which may work only on that node.
    fn outage_during_drain(&self, node: &Node, turn: &Turn) -> Option<String> {
        if !is_only_drained(turn) {
            return None;
        }
        self.unexpected_faults().find_map(|fault| {
            let Fault::GroupDown(name) = fault else {
                return None;
            };
            let group = self.board.views.groups.get(&name)?;
            let has_failed = group.failed.is_some() && !group.is_released();
            (has_failed && group.bound_node().is_none())
                .then(|| format!("{name} has failed while {} was drained", node.name))
        })
    }

    fn halt(&self, why: &str) -> Option<Order> {
        let why = one_line(why);
        self.order(format!("the roll has halted: {why}"), |edit| {
            edit.set(roll_key("halted"), why);
        })
    }

    /// Puts the drained nodes of a halted roll back in service, because a group may work only
    /// there.
    fn end_drains(&self) -> Option<Order> {
        self.roll.halted.as_ref()?;
        let turns = self.board.views.turns();
        let drained = turns.filter(|(_, turn)| is_only_drained(turn));
        let nodes = Vec::from_iter(drained.map(|(node, _)| node));
        let names = Vec::from_iter(nodes.iter().map(|node| node.name.as_str())).join(", ");
        let reason = format!("the drain of {names} ends, because the roll has halted");
        self.order(reason, |edit| {
            for node in nodes {
                begin_stage(edit, node, Stage::Pending, self.board.next);
            }
        })
    }

    /// Withdraws the acceptance of faults that have ended, so that they count if they recur.
    fn forget_repaired_faults(&self) -> Option<Order> {
        let accepted = &self.roll.accepted;
        accepted.first()?;
        let present: BTreeSet<String> = self
            .faults
            .iter()
            .filter_map(|(fault, _)| fault.id())
            .collect();
        let kept = accepted
            .iter()
            .filter(|id| Fault::is_predicted(id) || present.contains(*id));
        self.order(
            "a fault that was accepted for the roll has ended".to_owned(),
            |edit| {
                edit.set(roll_key("accepted"), Vec::from_iter(kept.cloned()));
            },
        )
    }

    fn finish(&self) -> Option<Order> {
        let count = |stage| {
            self.board
                .views
                .turns()
                .filter(|(_, turn)| turn.stage == stage)
                .count()
        };
        let (done, skipped) = (count(Stage::Done), count(Stage::Skipped));
        self.order(
            format!("the roll has finished: {done} done, {skipped} skipped"),
            |edit| {
                edit.delete(roll_key("halted"));
                edit.set(roll_key("ended"), End::Finished.name());
            },
        )
    }

    fn timestamp(&self) -> Value {
        i64::try_from(self.board.clock.wall_ms)
            .unwrap_or(i64::MAX)
            .into()
    }

    /// Builds an entry, or returns `None` if `write` changes nothing.
    fn order(&self, reason: String, write: impl FnOnce(&mut Edit<'_>)) -> Option<Order> {
        let mut edit = Edit::new(self.board.database);
        write(&mut edit);
        let effects = edit.into_effects();
        (!effects.is_empty()).then(|| Order {
            about: key(&[ROOT]),
            effects,
            who: AUTHOR,
            reason,
        })
    }
}
