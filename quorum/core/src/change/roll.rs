//! Starts, halts, resumes and cancels a roll, and records the results of its nodes.

use super::code;
use super::moves::group_key;
use super::validator::{Validated, Validator, refuse};
use crate::database::{Refusal, Value};
use crate::ids::Position;
use crate::placement::roll::Fault;
use crate::placement::{Clock, faults_to_accept};
use crate::views::roll::{
    End, Outcome, ROOT, Reboot, Roll, Spec, Stage, Turn, begin_stage, is_roll_key, roll_key,
    turn_key,
};
use crate::views::{Edit, Node, form_of, is_label, key, one_line};
use quorum_advice::{Step, advice};
use std::collections::BTreeSet;

/// Maximum number of faults that a refusal lists.
const FAULTS_SHOWN_MAX: usize = 12;

impl Validator<'_> {
    pub(super) fn start_roll(
        &self,
        spec: &Spec,
        nodes: &[String],
        yes: bool,
        at_ms: u64,
    ) -> Validated {
        if self.views().open_roll().is_some() {
            let text = advice!(
                "another roll has not ended. See {}, or end it: {}",
                Step::roll_status(),
                Step::cancel_roll()
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.delete(key(&[ROOT]));
        for (key, _) in self
            .database
            .below("nodes")
            .filter(|(key, _)| is_roll_key(key))
        {
            edit.delete(key.clone());
        }
        edit.set(roll_key("id"), self.position.to_string());
        write_spec(&mut edit, spec)?;
        for (rank, node) in (0_i64..).zip(self.nodes_to_roll(nodes)?) {
            let is_online = self.seen.is_member(&node.name);
            let stage = if is_online {
                Stage::Pending
            } else {
                Stage::Skipped
            };
            begin_stage(&mut edit, node, stage, self.position);
            edit.set(turn_key(node, "roll_rank"), rank);
        }
        let mut effects = edit.into_effects();
        let started = self.database.with(&effects);
        let started = Validator::new(&started, self.seen, self.position);
        let faults = started.roll_faults(at_ms);
        check_acceptable(&faults, yes)?;
        let mut edit = started.edit();
        accept(&mut edit, BTreeSet::new(), &faults)?;
        effects.extend(edit.into_effects());
        Ok(effects)
    }

    /// Returns the named nodes in the given order, or all nodes in the order of their numbers.
    fn nodes_to_roll(&self, names: &[String]) -> Validated<Vec<&Node>> {
        let mut nodes: Vec<&Node> = Vec::new();
        if names.is_empty() {
            nodes.extend(self.views().nodes.values().filter(|node| !node.evicted));
            nodes.sort_by_key(|node| node.number);
        }
        for name in self.views().resolve_nodes(names) {
            if is_label(&name) {
                let text = advice!("no node has the label {name:?}: see {}", Step::list_nodes());
                return Err(refuse(code::NO_SUCH, text));
            }
            nodes.push(self.node(&name)?);
        }
        if !nodes.iter().any(|node| self.seen.is_member(&node.name)) {
            return Err(refuse(
                code::REFUSED,
                advice!("none of these nodes is online: see {}", Step::status()),
            ));
        }
        Ok(nodes)
    }

    fn roll_faults(&self, wall_ms: u64) -> Vec<Fault> {
        faults_to_accept(self.database, self.seen, Clock { wall_ms, minute: 0 })
    }

    fn open_roll(&self) -> Validated<&Roll> {
        self.views().open_roll().ok_or_else(|| {
            let text = advice!(
                "no roll is in progress. To start one: {}",
                Step::start_roll_help()
            );
            refuse(code::NO_SUCH, text)
        })
    }

    pub(super) fn halt_roll(&self) -> Validated {
        let mut edit = self.edit();
        if self.open_roll()?.halted.is_none() {
            edit.set(roll_key("halted"), "an operator asked for it");
        }
        Ok(edit.into_effects())
    }

    /// Resumes the roll and repeats what has failed. A command that is merely late keeps running.
    pub(super) fn retry_roll(&self, yes: bool, at_ms: u64) -> Validated {
        let (roll, mut edit) = (self.open_roll()?, self.edit());
        self.resume_roll(&mut edit, roll);
        // Go back one stage, so that the planner checks again that the node can be spared.
        for (node, turn) in self
            .views()
            .turns()
            .filter(|(_, turn)| turn.failure().is_some())
        {
            if turn.stage == Stage::Reboot {
                begin_stage(&mut edit, node, Stage::Run, self.position);
                write_outcome(&mut edit, node, &Outcome::NeedsReboot);
            } else {
                begin_stage(&mut edit, node, Stage::Drain, self.position);
            }
        }
        if yes {
            accept(&mut edit, roll.accepted.clone(), &self.roll_faults(at_ms))?;
        }
        Ok(edit.into_effects())
    }

    fn resume_roll(&self, edit: &mut Edit<'_>, roll: &Roll) {
        if roll.halted.is_none() {
            return;
        }
        edit.delete(roll_key("halted"));
        for (node, _) in self
            .views()
            .turns()
            .filter(|(_, turn)| turn.stage < Stage::Done)
        {
            for field in Turn::LIMIT_KEYS {
                edit.delete(turn_key(node, field));
            }
        }
    }

    /// Leaves a node out. If its turn has begun, a halted roll also resumes.
    pub(super) fn skip_in_roll(&self, name: &str, yes: bool) -> Validated {
        let (roll, node, mut edit) = (self.open_roll()?, self.node(name)?, self.edit());
        let Some(turn) = &node.turn else {
            let text = advice!(
                "{name} is not part of the roll: see {}",
                Step::roll_status()
            );
            return Err(refuse(code::NO_SUCH, text));
        };
        if turn.stage < Stage::Done {
            self.end_turn(&mut edit, node, turn, yes)?;
        }
        if turn.stage.is_active() || turn.is_suspended() {
            self.resume_roll(&mut edit, roll);
        }
        Ok(edit.into_effects())
    }

    /// Ends the turn of a replaced node. The new machine has no notes, and so would repeat the
    /// command or the reboot.
    pub(super) fn skip_replaced_node(&self, edit: &mut Edit<'_>, node: &Node) {
        if node.roll_stage().is_some_and(|stage| stage < Stage::Done) {
            begin_stage(edit, node, Stage::Skipped, self.position);
        }
    }

    pub(super) fn cancel_roll(&self, yes: bool) -> Validated {
        let mut edit = self.edit();
        if self.views().open_roll().is_some() {
            for (node, turn) in self
                .views()
                .turns()
                .filter(|(_, turn)| turn.stage < Stage::Done)
            {
                self.end_turn(&mut edit, node, turn, yes)?;
            }
            edit.delete(roll_key("halted"));
            edit.set(roll_key("ended"), End::Cancelled.name());
        }
        Ok(edit.into_effects())
    }

    fn end_turn(&self, edit: &mut Edit<'_>, node: &Node, turn: &Turn, yes: bool) -> Validated<()> {
        if turn.is_executing() && !yes {
            let activity = if turn.stage == Stage::Run {
                "running the command"
            } else {
                "rebooting"
            };
            let text = advice!(
                "{} may still be {activity}, and could get groups meanwhile. To avoid that, run \
                 {} and wait for it",
                node.name,
                Step::halt_roll()
            );
            return Err(Refusal::unconfirmed(text));
        }
        begin_stage(edit, node, Stage::Skipped, self.position);
        Ok(())
    }

    /// Records a node's result. Only the result of a check can change, and a report for an earlier
    /// stage is ignored.
    pub(super) fn record_roll(&self, name: &str, at: Position, outcome: &Outcome) -> Validated {
        let (node, mut edit) = (self.node(name)?, self.edit());
        let is_awaited =
            |turn: &Turn| turn.at == at && (turn.is_executing() || turn.stage == Stage::Return);
        let Some(turn) = node.turn.as_ref().filter(|turn| is_awaited(turn)) else {
            return Ok(Vec::new());
        };
        if turn.stage == Stage::Reboot && *outcome == Outcome::NeedsReboot {
            // Go back one stage, so that the planner checks again that the node can be spared.
            begin_stage(&mut edit, node, Stage::Run, self.position);
            write_outcome(&mut edit, node, outcome);
            let what = "a program inhibits the reboot";
            edit.set(turn_key(node, "roll_waits_for"), what);
        } else {
            write_outcome(&mut edit, node, outcome);
            edit.delete(turn_key(node, "roll_waits_for"));
        }
        Ok(edit.into_effects())
    }

    pub(super) fn record_roll_wait(
        &self,
        name: &str,
        at: Position,
        what: Option<&str>,
    ) -> Validated {
        let (node, mut edit) = (self.node(name)?, self.edit());
        if node.is_rolling() && node.turn.as_ref().is_some_and(|turn| turn.at == at) {
            match what {
                Some(what) => edit.set(turn_key(node, "roll_waits_for"), one_line(what)),
                None => edit.delete(turn_key(node, "roll_waits_for")),
            }
        }
        Ok(edit.into_effects())
    }

    /// Halts the roll and the group's update, unless they began after the failure.
    pub(super) fn record_failure(&self, name: &str, node: &str, at: Position) -> Validated {
        let (views, mut edit) = (self.views(), self.edit());
        let Some(group) = views.groups.get(name) else {
            return Ok(Vec::new());
        };
        if views.failure_halts_roll(name, node) && self.open_roll()?.id <= at {
            let why = format!("{name} has failed on {node} after that node's return");
            edit.set(roll_key("halted"), why);
        }
        if views.failure_halts_update(group) && group.update.copied <= Some(at) {
            edit.set(group_key(group, "update_failed"), true);
        }
        Ok(edit.into_effects())
    }
}

fn write_outcome(edit: &mut Edit<'_>, node: &Node, outcome: &Outcome) {
    let success = match outcome {
        Outcome::Succeeded => "succeeded",
        Outcome::NeedsReboot => "needs-reboot",
        Outcome::Failed(why) => {
            edit.delete(turn_key(node, "roll_outcome"));
            edit.delete(turn_key(node, "roll_healthy_ms"));
            return edit.set(turn_key(node, "roll_failure"), one_line(why));
        }
    };
    edit.delete(turn_key(node, "roll_failure"));
    edit.set(turn_key(node, "roll_outcome"), success);
}

fn write_spec(edit: &mut Edit<'_>, spec: &Spec) -> Validated<()> {
    if spec.command.is_empty() && spec.reboot != Reboot::Always {
        let text = "the roll has nothing to do: give a command after --, or a plain --reboot";
        return Err(refuse(code::USAGE, text));
    }
    if spec
        .command
        .first()
        .into_iter()
        .chain(spec.check.first())
        .any(String::is_empty)
    {
        return Err(refuse(code::USAGE, "the name of a program is empty"));
    }
    let fields = [
        ("command", Value::from(spec.command.clone())),
        ("check", spec.check.clone().into()),
        ("group_settle_s", i64::from(spec.group_settle_s).into()),
        ("reboot", spec.reboot.name().into()),
        ("at_once", i64::from(spec.at_once).into()),
        ("failback", spec.failback.into()),
        ("timeout_s", i64::from(spec.timeout_s).into()),
        ("settle_s", i64::from(spec.settle_s).into()),
    ];
    for (field, value) in fields {
        set_checked(edit, field, value)
            .map_err(|why| refuse(code::USAGE, format!("the roll's {field} {why}")))?;
    }
    Ok(())
}

fn set_checked(edit: &mut Edit<'_>, field: &str, value: Value) -> Result<(), String> {
    let key = roll_key(field);
    form_of(key.as_str())
        .expect("only known keys are set")
        .form
        .check(&value)?;
    edit.set(key, value);
    Ok(())
}

fn check_acceptable(faults: &[Fault], yes: bool) -> Validated<()> {
    let fatal = Vec::from_iter(faults.iter().filter(|fault| fault.id().is_none()).cloned());
    if !fatal.is_empty() {
        let faults = Fault::describe_all(&fatal, FAULTS_SHOWN_MAX);
        let text = advice!(
            "the roll could not finish: {faults}. Resolve that first; see {}",
            Step::status()
        );
        return Err(refuse(code::REFUSED, text));
    }
    if !faults.is_empty() && !yes {
        let faults = Fault::describe_all(faults, FAULTS_SHOWN_MAX);
        let risk = format!("the cluster is not ready for a roll: {faults}");
        return Err(Refusal::unconfirmed(risk));
    }
    Ok(())
}

fn accept(edit: &mut Edit<'_>, mut ids: BTreeSet<String>, faults: &[Fault]) -> Validated<()> {
    ids.extend(faults.iter().filter_map(Fault::id));
    if ids.is_empty() {
        return Ok(());
    }
    set_checked(edit, "accepted", Vec::from_iter(ids).into()).map_err(|why| {
        let text = format!("the list of faults {why}: repair some, or stop the affected groups");
        refuse(code::REFUSED, text)
    })
}
