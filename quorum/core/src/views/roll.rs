//! The record of a roll, and each node's turn in it.

use super::fields::ROLL_FIELDS;
use super::read::Reader;
use super::{Edit, Node, ReadResult, Views, key};
use crate::database::{Database, Key};
use crate::ids::{Incarnation, Position};
use minicbor::{Decode, Encode};
use std::collections::BTreeSet;

/// The parent key of the roll's record.
pub const ROOT: &str = "roll";

/// The current or the last roll.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Roll {
    /// The position of the entry that started the roll.
    pub id: Position,
    /// What the operator has asked for.
    pub spec: Spec,
    /// The faults that the operator has accepted, each as its [ID](crate::roll::Fault::id).
    pub accepted: BTreeSet<String>,
    /// Why the roll has halted.
    pub halted: Option<String>,
    /// How the roll has ended.
    pub ended: Option<End>,
}

/// What a roll does on each node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Spec {
    /// The program and its arguments; empty if the roll only reboots.
    #[n(0)]
    pub command: Vec<String>,
    /// The program and arguments that must succeed on a returned node; may be empty.
    #[n(1)]
    pub check: Vec<String>,
    /// Whether nodes reboot after the command.
    #[n(2)]
    pub reboot: Reboot,
    /// Maximum number of nodes that take their turns at the same time.
    #[n(3)]
    pub at_once: u32,
    /// Whether groups go back to the node that they left.
    #[n(4)]
    pub failback: bool,
    /// The time limit of each stage, in seconds.
    #[n(5)]
    pub timeout_s: u32,
    /// How long a returned node must stay healthy, in seconds.
    #[n(6)]
    pub settle_s: u32,
    /// How long a group must run on a node that has had its turn, before the roll takes the last
    /// other node that could run it, in seconds.
    #[cbor(n(7), default)]
    pub group_settle_s: u32,
}

impl Default for Spec {
    fn default() -> Self {
        Self {
            command: Vec::new(),
            check: Vec::new(),
            reboot: Reboot::Never,
            at_once: 1,
            failback: true,
            timeout_s: 30 * 60,
            settle_s: 30,
            group_settle_s: 60,
        }
    }
}

/// Defines the words under which the variants of an enum are stored and shown.
macro_rules! stored_names {
    ($type:ident { $($variant:ident => $name:literal),* $(,)? }) => {
        impl $type {
            /// The names of all variants.
            pub const NAMES: &[&str] = &[$($name),*];

            /// Returns the variant's name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Looks up a variant by its name.
            #[must_use]
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

/// When a node reboots.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Reboot {
    /// Not at all.
    #[n(0)]
    Never,
    /// After the command has succeeded.
    #[n(1)]
    Always,
    /// If the node reports [`Outcome::NeedsReboot`].
    #[n(2)]
    IfNeeded,
}

stored_names!(Reboot { Never => "never", Always => "always", IfNeeded => "if-needed" });

/// How a roll has ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum End {
    /// Every node is done or was skipped.
    Finished,
    /// An operator has ended the roll early.
    Cancelled,
}

stored_names!(End { Finished => "finished", Cancelled => "cancelled" });

/// How far a node has got. The stages are ordered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Stage {
    /// The node's turn has not begun.
    Pending,
    /// The groups and the quorum disk leave the node.
    Drain,
    /// The node runs the command.
    Run,
    /// The node reboots.
    Reboot,
    /// The node catches up, and shows that it is healthy.
    Return,
    /// The groups that left the node go back.
    Failback,
    /// The node's turn is complete.
    Done,
    /// The node was left out, or its turn was ended early.
    Skipped,
}

stored_names!(Stage {
    Pending => "pending",
    Drain => "drain",
    Run => "run",
    Reboot => "reboot",
    Return => "return",
    Failback => "failback",
    Done => "done",
    Skipped => "skipped",
});

impl Stage {
    /// Returns whether the node's turn has begun and not ended.
    #[must_use]
    pub const fn is_active(self) -> bool {
        !matches!(self, Self::Pending | Self::Done | Self::Skipped)
    }
}

/// A node's result of its command, its reboot or its latest check.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Outcome {
    /// The step has succeeded.
    #[n(0)]
    Succeeded,
    /// The command has succeeded and asks for a reboot, or the node has put off its reboot.
    #[n(1)]
    NeedsReboot,
    /// The step has failed for this reason.
    #[n(2)]
    Failed(#[n(0)] String),
}

/// One node's part in a roll.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Turn {
    /// The current stage.
    pub stage: Stage,
    /// The position of the entry that began the stage.
    pub at: Position,
    /// What the node has reported for this stage.
    pub outcome: Option<Outcome>,
    /// The start of the stage's time limit, in milliseconds since 1970.
    pub since_ms: Option<u64>,
    /// What the node has reported to keep it from running the command or rebooting.
    pub waits_for: Option<String>,
    /// The node's place in the requested order.
    pub(crate) rank: u32,
    /// The position of the entry that began the turn. Groups that leave the node refer to it.
    pub(crate) began: Option<Position>,
    /// Since when the returned node has been healthy, in milliseconds since 1970.
    pub(crate) healthy_ms: Option<u64>,
    /// The incarnation of the node that was last told to run the command.
    pub(crate) incarnation: Option<Incarnation>,
    /// How often the node was asked to hand over the quorum disk in this stage.
    pub(crate) hand_overs: u32,
}

impl Turn {
    /// The keys that count towards the limits of a stage.
    pub(crate) const LIMIT_KEYS: [&str; 2] = ["roll_since_ms", "roll_hand_overs"];
    /// The keys of a stage's results.
    pub(crate) const RESULT_KEYS: [&str; 4] = [
        "roll_outcome",
        "roll_failure",
        "roll_healthy_ms",
        "roll_waits_for",
    ];

    /// Returns why the command or the reboot has failed.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        match (self.stage, &self.outcome) {
            (Stage::Run | Stage::Reboot, Some(Outcome::Failed(why))) => Some(why),
            _ => None,
        }
    }

    /// Returns whether the node has returned from its command and its reboot.
    pub(crate) const fn is_patched(&self) -> bool {
        matches!(self.stage, Stage::Return | Stage::Failback | Stage::Done)
    }

    /// Returns whether the node is in service, and the roll has not changed it.
    pub(crate) fn is_unpatched(&self) -> bool {
        self.stage == Stage::Pending || self.stage == Stage::Skipped && self.began.is_none()
    }

    /// Returns whether a halt has ended the node's drain.
    pub(crate) fn is_suspended(&self) -> bool {
        self.stage == Stage::Pending && self.began.is_some()
    }

    /// Returns whether the command may be running, or the reboot may be due.
    pub(crate) const fn is_executing(&self) -> bool {
        matches!(self.stage, Stage::Run | Stage::Reboot) && self.outcome.is_none()
    }
}

impl Node {
    /// Returns the node's stage in the current or the last roll.
    #[must_use]
    pub fn roll_stage(&self) -> Option<Stage> {
        self.turn.as_ref().map(|turn| turn.stage)
    }

    /// Returns whether a roll keeps groups off the node.
    #[must_use]
    pub fn is_rolling(&self) -> bool {
        matches!(
            self.roll_stage(),
            Some(Stage::Drain | Stage::Run | Stage::Reboot)
        )
    }

    /// Returns whether a pause or a roll keeps new groups off the node.
    #[must_use]
    pub fn is_withdrawn(&self) -> bool {
        self.paused || self.is_rolling()
    }

    /// Returns whether a pause or a roll moves the node's groups away.
    #[must_use]
    pub(crate) fn is_draining(&self) -> bool {
        self.paused && !self.keeps || self.is_rolling()
    }
}

impl Views {
    /// Returns the roll, unless it has ended.
    #[must_use]
    pub fn open_roll(&self) -> Option<&Roll> {
        self.roll.as_ref().filter(|roll| roll.ended.is_none())
    }

    /// Returns the nodes of the current or the last roll.
    pub fn turns(&self) -> impl Iterator<Item = (&Node, &Turn)> {
        let nodes = self.nodes.values().filter(|node| !node.evicted);
        nodes.filter_map(|node| Some((node, node.turn.as_ref()?)))
    }
}

pub(crate) fn roll_key(field: &str) -> Key {
    key(&[ROOT, field])
}

pub(crate) fn turn_key(node: &Node, field: &str) -> Key {
    key(&["nodes", &node.name, field])
}

/// Returns whether `key` belongs to the roll or to a node's turn.
pub(crate) fn is_roll_key(key: &Key) -> bool {
    let mut names = key.names();
    match names.next() {
        Some("nodes") => names.nth(1).is_some_and(|field| field.starts_with("roll_")),
        first => first == Some(ROOT),
    }
}

/// Writes that `node` enters `stage` with the entry at position `at`.
pub(crate) fn begin_stage(edit: &mut Edit<'_>, node: &Node, stage: Stage, at: Position) {
    edit.set(turn_key(node, "roll_stage"), stage.name());
    edit.set(turn_key(node, "roll_at"), at.to_string());
    for field in Turn::LIMIT_KEYS.into_iter().chain(Turn::RESULT_KEYS) {
        edit.delete(turn_key(node, field));
    }
}

pub(super) fn read(database: &Database) -> ReadResult<Roll> {
    let Some(read) = Reader::of(database, ROOT, ROLL_FIELDS)? else {
        return Ok(None);
    };
    let Some(id) = read.position("id")? else {
        return Err(read.field_error("id", "is missing"));
    };
    let default = Spec::default();
    let reboot = read.text("reboot")?.and_then(|name| Reboot::named(&name));
    Ok(Some(Roll {
        id,
        spec: Spec {
            command: read.list("command")?,
            check: read.list("check")?,
            reboot: reboot.unwrap_or(default.reboot),
            at_once: read.number("at_once", default.at_once)?,
            failback: read.flag_or_true("failback")?,
            timeout_s: read.number("timeout_s", default.timeout_s)?,
            settle_s: read.number("settle_s", default.settle_s)?,
            group_settle_s: read.number("group_settle_s", 0)?,
        },
        accepted: read.list("accepted")?.into_iter().collect(),
        halted: read.text("halted")?,
        ended: read.text("ended")?.and_then(|name| End::named(&name)),
    }))
}

pub(super) fn read_turn(read: &Reader<'_>) -> ReadResult<Turn> {
    let stage = read
        .text("roll_stage")?
        .and_then(|name| Stage::named(&name));
    let Some((stage, at)) = stage.zip(read.position("roll_at")?) else {
        return Ok(None);
    };
    let success = read.text("roll_outcome")?.map(|name| match name.as_str() {
        "needs-reboot" => Outcome::NeedsReboot,
        _ => Outcome::Succeeded,
    });
    Ok(Some(Turn {
        stage,
        at,
        outcome: read.text("roll_failure")?.map(Outcome::Failed).or(success),
        since_ms: read.timestamp_ms("roll_since_ms")?,
        waits_for: read.text("roll_waits_for")?,
        rank: read.number("roll_rank", 0)?,
        began: read.position("roll_began")?,
        healthy_ms: read.timestamp_ms("roll_healthy_ms")?,
        incarnation: read.incarnation("roll_incarnation")?,
        hand_overs: read.number("roll_hand_overs", 0)?,
    }))
}
