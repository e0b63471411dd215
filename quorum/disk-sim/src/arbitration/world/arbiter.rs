//! Drives a node's [`Control`] and machine, as the real arbiter's thread does, and lets the checkers
//! observe every step.

use super::{Step, World};
use crate::arbitration::checkers::Property;
use crate::arbitration::node::TimedChanges;
use crate::arbitration::turns::Turn;
use quorum_protocol::arbitration::{
    Control, Input, LogQuery, Message, Order, Output, Request, Setup, Stage, Step as ControlStep,
    TermState, Terms as _,
};
use quorum_protocol::tenancy;
use std::time::Duration;

/// An arbiter that takes more steps than this at one instant will never come to rest.
const STEPS_AT_ONCE_MAX: u32 = 10_000;

impl World {
    /// Builds a node's arbiter, and runs its first step.
    pub(super) fn start_arbiter(&mut self, index: usize, has_old_writes: bool) {
        let node = &mut self.nodes[index];
        let program = node.program;
        let freezes = program.freeze_for.is_some() && node.retiming.is_none();
        let (control, machine) = Control::new(Setup {
            config: node.config.clone(),
            path_traits: program.path_traits,
            lineage: Some(node.lineage.clone()),
            has_old_writes,
            stands_in_line: false,
            asks_first: false,
            marks: None,
            outlasts_pauses: freezes,
            keeps_disk_closed: program.keeps_disk_closed,
            announces_withdrawal: program.announces_withdrawal,
            stop_marks: program.stop_marks,
            former_keys: node.seen.former_keys.clone(),
            rehearses_changes: program.timed_changes != TimedChanges::Never,
        });
        (node.control, node.machine) = (Some(control), Some(machine));
        node.timed_changes.clear();
        self.run_arbiter(index);
    }

    /// Passes a message to a node's arbiter. A paused process handles it when it resumes.
    pub(super) fn deliver(&mut self, index: usize, message: Message) {
        if !self.nodes[index].paused {
            self.notice_lateness(index);
        }
        self.nodes[index].post(self.now, message);
        self.run_arbiter(index);
    }

    pub(super) fn request(&mut self, index: usize, request: Request) {
        self.deliver(index, Message::Request(request));
    }

    /// Runs a node's arbiter until it has nothing to do, or its process is paused.
    pub(super) fn run_arbiter(&mut self, index: usize) {
        // An order may lead to a request, which this loop then finds.
        if std::mem::replace(&mut self.nodes[index].is_arbiter_busy, true) {
            return;
        }
        let mut steps = 0;
        while self.nodes[index].runs() {
            steps += 1;
            if steps > STEPS_AT_ONCE_MAX {
                let found = Err("takes steps without end".into());
                self.record_for_node(index, Property::Progress, found);
                self.kill(self.nodes[index].number);
                break;
            }
            self.fire_self_stop_timer(index);
            let Some(step) = self.nodes[index].next_step(self.now) else {
                self.execute_orders(index, false);
                break;
            };
            self.apply_step(index, step);
        }
        let node = &mut self.nodes[index];
        node.is_arbiter_busy = false;
        node.arm_timer();
    }

    fn fire_self_stop_timer(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        if node.latest_term.at(shows).update(TermState::expire) == Some(true) {
            self.send_to_tenancy(index, tenancy::Input::Fenced);
        }
    }

    fn apply_step(&mut self, index: usize, step: ControlStep) {
        let mut input = None;
        if let ControlStep::Input(plain) = &step {
            self.watch_input(index, plain);
            input = Some(plain.clone());
        }
        let node = &mut self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        let (Some(control), Some(machine)) = (&mut node.control, &mut node.host.machine) else {
            return;
        };
        self.counts.inputs += 1;
        let from = machine.stage();
        let trials = self.trials.as_mut().zip(input.as_ref());
        let before = trials.and_then(|(trials, input)| trials.sample(from, input));
        let before = before.map(|()| machine.clone());
        control.apply(machine, node.latest_term.at(shows), shows, step);
        let outputs: Vec<Output> = control.pending_outputs().cloned().collect();
        let to = machine.stage();
        if let (Some(trials), Some(before), Some(input)) = (&self.trials, before, &input) {
            trials.try_each_guard(&before, shows, input, machine, &outputs, &mut self.counts);
        }
        if from != to {
            self.counts.count_transition(node.config.mode, from, to);
        }
        self.watch_outputs(index, from, to, &outputs);
        self.watch_rehearsal(index, to, &outputs);
        let owns = |stage| matches!(stage, Stage::Held | Stage::Owner);
        if owns(from) && owns(to) {
            self.watch_owner(index, input.as_ref().unwrap_or(&Input::Tick));
        }
        self.maybe_stall(index, &outputs);
        self.execute_orders(index, true);
        self.check_self_stop(index);
        self.watch_lapse(index);
    }

    fn check_self_stop(&mut self, index: usize) {
        let node = &self.nodes[index];
        let Some(machine) = &node.machine else {
            return;
        };
        // A lapsed term keeps its stage, but must grant nothing.
        let owns = match machine.stage() {
            Stage::Owner if node.program.freeze_for.is_some() => self.may_write(index),
            stage => matches!(stage, Stage::Held | Stage::Owner),
        };
        let shows = node.clock.to_local_time(self.now);
        let checker = &self.checkers.self_stop;
        let found = checker.after_input(node.number, owns, shows, node.proved_until);
        self.checkers.record_if_violated(Property::SelfStop, found);
    }

    /// Carries out all orders. Without a step before them, a command is a further try.
    fn execute_orders(&mut self, index: usize, follows_step: bool) {
        while let Some(order) = self.nodes[index].poll_order(self.now) {
            if !follows_step && matches!(order, Order::Send { .. }) {
                self.counts.count_turn(Turn::CommandRepeated);
            }
            self.execute_order(index, order);
        }
    }

    fn execute_order(&mut self, index: usize, order: Order) {
        let node = &mut self.nodes[index];
        match order {
            Order::StoreLineage => {
                if let Some(lineage) = node
                    .host
                    .machine
                    .as_ref()
                    .and_then(quorum_protocol::arbitration::Arbitration::lineage)
                {
                    node.lineage.clone_from(lineage);
                }
            }
            Order::SetWritablePaths(paths) => node.writable_paths = paths.unwrap_or_default(),
            Order::Send {
                path,
                verb,
                timeout,
            } => self.send(index, path, verb, timeout),
            Order::ReadLog(query) => {
                let (after, input) = self.read_log(index, query);
                self.reply(index, after, Message::LogReply(input));
            }
            Order::NeedSerials => {
                let serials = node.allocate_serials();
                self.reply(index, Duration::ZERO, Message::Serials(serials));
            }
            Order::Proved { until, .. } => self.on_ownership_proved(index, until),
            Order::Report(event) => self.record_event(index, &event),
            Order::ReportHung { .. } => self.counts.count_turn(Turn::PathHung),
            Order::ReportBack { .. } => self.counts.count_turn(Turn::PathBack),
            // These worlds have no watchdog.
            Order::ArmWatchdog(_) | Order::DisarmWatchdog | Order::ReportSlow { .. } => {}
        }
    }

    /// Returns the reply to a log query, and how long it takes.
    fn read_log(&self, index: usize, query: LogQuery) -> (Duration, Input) {
        let node = &self.nodes[index];
        if !(0..node.links.len()).any(|path| self.is_reachable(index, path)) {
            return (node.config.times.command_bound, query.unanswered());
        }
        let input = match query {
            LogQuery::Mark(id) | LogQuery::Poll(id) => {
                let log = self.log.as_ref();
                let mark = log.map_or(self.mark, |log| log.read_parked_mark());
                let mark = mark.filter(|mark| self.accepts_mark(index, *mark));
                Input::Mark { id, mark }
            }
            LogQuery::Epoch(id) => {
                // The epoch was claimed under the term's old key, from before the power loss.
                let epoch = self.log.as_ref().map_or(self.epoch, |log| log.claimed_by());
                let still_ours = epoch.is_some() && epoch == node.key;
                Input::Epoch { id, still_ours }
            }
        };
        (node.round_trip, input)
    }

    /// Schedules a message for the node's current process.
    pub(super) fn reply(&mut self, index: usize, after: Duration, message: Message) {
        let node = &self.nodes[index];
        let (node, incarnation) = (node.number, node.incarnation);
        let reply = Step::Reply {
            node,
            incarnation,
            message,
        };
        self.schedule(after, reply);
    }
}
