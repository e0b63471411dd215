//! The database's view of a group: its desired state and its placement.

use super::data_disks::GroupDisks;
use super::fencing_wait::FencingWait;
use super::guest::{self, Size};
use super::instances::{self, InstanceUpdate, Instances, configured_name};
use super::migration::{self, Migration};
use super::unfenced_storage::UnfencedStorage;
use super::{
    Cluster, Days, Measurement, Patience, RESOURCES_MAX, ReadResult, Resource, check_name,
};
use crate::SharedMap;
use crate::database::Database;
use crate::fencing_method::FencingMethod;
use crate::ids::Position;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// A group of resources that move together.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Group {
    /// The group's name.
    pub name: String,

    /// Whether the group should run.
    pub wanted: bool,
    /// The preferred nodes, best first.
    pub prefer: Vec<String>,
    /// The nodes that may run the group; empty means all.
    pub only: Vec<String>,
    /// The stored text of `only`, if an eviction has left it a single node.
    pub(crate) narrowed: Option<Box<str>>,
    /// Set if [`Views`](super::Views) has replaced labels in the group's lists of nodes.
    pub(crate) label_use: Option<super::labels::LabelUse>,
    /// The key of the label over whose values the group's instances and `apart` groups are spread.
    pub spread: Option<String>,
    /// The networks whose references the group's node should reach, in addition to those in which
    /// the group has an address.
    pub reaches: Vec<String>,
    /// When the group returns to a preferred node.
    pub failback: Failback,
    /// The days on which a failback window opens.
    pub failback_days: Days,
    /// The groups that start before this group.
    pub after: Vec<String>,
    /// The groups that must be online, on any node, before this group starts.
    pub needs: Vec<String>,
    /// The groups of which an instance must be online on this group's node.
    pub needs_here: Vec<String>,
    /// Like `needs`, but this group also restarts after each new start of these groups.
    pub restart_with: Vec<String>,
    /// The configured priority. A group can displace groups with a lower one.
    pub priority: i16,
    /// The groups that this group avoids sharing a node with.
    pub apart: Vec<String>,
    /// The groups that this group is colocated with. This group moves with the first group in the
    /// list.
    pub with: Vec<String>,
    /// The capacity that the group uses on a node.
    pub size: Size,
    /// The live migration in progress.
    pub migration: Option<Migration>,
    /// The migration that led to the current assignment.
    pub continues: Option<Position>,
    /// The targets of recently failed migrations, oldest first.
    pub stayed: Vec<Failure>,
    /// Why the last migration failed.
    pub stayed_why: Option<String>,
    /// Maximum number of automatic moves in six hours, after which the group counts as failed.
    pub moves_max: u32,
    pub(crate) patience: Patience,
    /// Whether the group is on a maintenance hold, so that the cluster does not check, restart or
    /// move it. A cluster-wide hold covers every group that is not already stopping or moving.
    pub held: bool,
    /// Whether an operator has put this group or its parent on hold, and not only the cluster.
    pub(crate) has_own_hold: bool,
    /// The fencing method that the operator has set, or `None` to choose one for each assignment.
    pub fencing_method: Option<FencingMethod>,
    /// Whether the operator accepts that the automatic choice can be the lease.
    pub(crate) may_fall_back_to_lease: bool,
    /// The unfenced storage that the operator has declared.
    pub(crate) declared_storage: Vec<UnfencedStorage>,
    pub(crate) disks: GroupDisks,
    pub(crate) foreign: Option<Box<super::foreign_guests::Record>>,

    /// The group's assignment. Only the assigned node may run the group.
    pub assignment: Option<Assignment>,
    /// What a failover of the current assignment waits for, in addition to the lease.
    pub fencing_wait: Option<FencingWait>,
    /// Whether the release is a failover. Set only for groups that leave files or data behind.
    pub(crate) fails_over: bool,
    /// The target of a move requested by an operator.
    pub target: Option<String>,
    /// The source of a planned move. The group returns there if it fails to come online.
    pub back: Option<String>,
    /// The node that last ran the group, while the group is unassigned.
    pub last: Option<String>,
    /// The data without a log that a stop has left on the group's node, as a noun phrase.
    pub(crate) unlogged_on_last: Option<String>,
    /// Whether a stop has left replication slots on the group's node.
    pub(crate) has_slots_on_last: bool,
    /// The node where the group would be running if the cluster had not moved it automatically. A
    /// failback undoes that move.
    pub displaced: Option<String>,
    /// The nodes that the cluster has moved the group away from since the last manual move or
    /// failback.
    pub away_from: Vec<String>,
    /// The entry that began the turn in a roll for which the group has left its node.
    pub(crate) left_for: Option<Position>,
    /// The node on which room is reserved for the group.
    pub awaits: Option<String>,
    /// The group for which this group was stopped, until it gets a node again.
    pub(crate) displaced_by: Option<String>,
    /// The assignment that started the group, if it has migrated live since.
    pub(crate) started: Option<Position>,
    /// When `restart_with` was last changed, if that was after the group's start.
    pub(crate) restart_with_since: Option<Position>,
    /// The position of an assignment that an operator has confirmed as stopped: its node no longer
    /// runs any part of the group.
    pub freed: Option<Position>,
    /// A human-readable reason for the group's failure.
    pub failed: Option<String>,
    /// Whether an operator has changed the failed part of the group or cleared its failure. The
    /// failure history is reset when the node retries the group.
    pub mended: bool,
    /// The nodes and times of the most recent failures.
    pub failures: Vec<Failure>,
    /// The times of the most recent automatic moves, in milliseconds since 1970.
    pub moves: Vec<u64>,
    /// How often the group was tried again since it failed everywhere. `None` unless that failure
    /// was recorded at level 4, and once the group is stable again.
    pub(crate) retries: Option<u32>,
    /// The longest time that a resource with a health check has taken to start, if that was slow.
    pub(crate) longest_start: Option<Measurement>,
    /// Whether the group will be deleted once it has stopped.
    pub deleting: bool,
    /// The record of current copies, or `None` unless the group is replicated and has run.
    pub copies: Option<super::Copies>,
    /// Which copies the group's writes wait for.
    pub replication: super::Replication,
    /// The name of the replicated group on whose standby nodes this group runs.
    pub standby_of: Option<String>,
    /// Whether a planned move may lose data that a replicated resource writes to no log.
    pub(crate) discards_unlogged: bool,
    /// Whether a planned move may lose replication slots.
    pub(crate) discards_slots: bool,
    /// Whether a failover may lose the writes that an agent's standbys have not yet received.
    pub(crate) accepts_async_loss: bool,
    /// How many instances the group has, or its parent if it is an instance itself.
    pub instances: Option<Instances>,
    /// Whether the instance keeps running while its node is drained.
    pub keeps_running: bool,
    /// How far the instance has followed the changes of its parent.
    pub update: InstanceUpdate,
    /// The value of [`CLONE_PARAMETER`](super::CLONE_PARAMETER) when the resources were copied.
    pub(crate) clone_numbers: Option<String>,

    /// The group's resources, by name. They are shared, because a hold copies every group.
    pub resources: SharedMap<String, Resource>,
}

/// The assignment of a group to a node, identified by the position of its log entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Assignment {
    /// The node.
    pub node: String,
    /// The position of the entry.
    pub at: Position,
    /// Whether the node must stop the group and report the stop. The group stays assigned to the
    /// node until then.
    pub released: bool,
}

impl Group {
    /// Default limit on a group's automatic moves in six hours.
    pub const MOVES_MAX: u32 = 10;

    /// The keys of a group's failure history.
    pub(crate) const FAILURE_HISTORY_KEYS: &[&str] =
        &["failed", "failures", "moves", "mended", "retries"];

    /// Reads the group `name` from the database.
    ///
    /// # Errors
    /// Returns [`Broken`](super::Broken) if a value is invalid.
    pub fn of(database: &Database, name: &str) -> ReadResult<Self> {
        let above = format!("groups/{name}");
        let Some(read) = instances::group_reader(database, &above)? else {
            return Ok(None);
        };
        let (node, at) = (read.text("node")?, read.position("assigned")?);
        let released = read.flag("released")?;
        let assignment = match (node, at) {
            (Some(node), Some(at)) => Some(Assignment { node, at, released }),
            (None, None) => None,
            (Some(_), None) => {
                return Err(read.field_error("assigned", "is required when a node is set"));
            }
            (None, Some(_)) => {
                return Err(read.field_error("node", "is required when an assignment is set"));
            }
        };
        let is_cluster_held = database.get(Cluster::HOLD_KEY).is_some();
        let migration = migration::read_migration(&read, assignment.as_ref())?;
        let continues = migration::read_resumed_migration(&read, assignment.as_ref())?;
        let update = InstanceUpdate::read(database, name, &read)?;
        let source = update.copied.map_or(configured_name(name), |_| name);
        let mut resources = BTreeMap::new();
        for resource_name in database.names_below(&format!("groups/{source}/resources")) {
            if resources.len() == RESOURCES_MAX {
                return Err(read.field_error(
                    "resources",
                    format!("has more than {RESOURCES_MAX} entries"),
                ));
            }
            if let Some(resource) = Resource::of(database, source, resource_name)? {
                resources.insert(resource_name.to_owned(), resource);
            }
        }
        if update.copied.is_some() {
            instances::apply_shared_values(database, configured_name(name), &mut resources);
        }
        let mut size = Size::read(&read)?;
        if size.memory == 0 {
            size.memory = guest::memory_of(resources.values());
        }
        let only = read.list("only")?;
        let group = Self {
            name: name.to_owned(),
            wanted: read.flag("wanted")?,
            prefer: read.list("prefer")?,
            narrowed: read.flag("narrowed")?.then(|| only.join(",").into()),
            only,
            label_use: None,
            spread: read.text("spread")?,
            reaches: read.list("reaches")?,
            failback: read.parsed("failback")?.unwrap_or_default(),
            failback_days: read.parsed("failback_days")?.unwrap_or_default(),
            after: read.list("after")?,
            needs: read.list("needs")?,
            needs_here: read.list("needs_here")?,
            restart_with: read.list("restart_with")?,
            priority: read.signed_number("priority")?,
            apart: read.list("apart")?,
            with: read.list("with")?,
            size,
            migration,
            continues,
            stayed: read.parsed_list("stayed")?,
            stayed_why: read.text("stayed_why")?,
            moves_max: read.number("moves_max", Self::MOVES_MAX)?,
            patience: Patience::read(&read)?,
            held: false,
            has_own_hold: read.flag("hold")?,
            fencing_method: read
                .text("proof")?
                .and_then(|name| FencingMethod::named(&name)),
            may_fall_back_to_lease: read.text("proof")?.as_deref()
                == Some(FencingMethod::AUTO_OR_LEASE),
            declared_storage: read.parsed_list("unfenced_storage")?,
            foreign: read.decoded(super::foreign_guests::FIELD)?.map(Box::new),
            disks: GroupDisks {
                is_strict: read.flag("strict_disks")?,
                refuses_defects: read.flag("sound_disks")?,
                accepts_no_aptpl: read.flag("accept_no_aptpl")?,
                lost_disk_s: read.optional_number("lost_disk_s")?,
                fault: read
                    .position("disk_fault_in")?
                    .zip(read.text("disk_fault")?),
            },
            // A wait that this version cannot parse must not end by time.
            fencing_wait: read
                .text("waits")?
                .map(|text| text.parse().unwrap_or(FencingWait::Power)),
            assignment,
            fails_over: read.flag("fails_over")?,
            target: read.text("target")?,
            back: read.text("back")?,
            last: read.text("last")?,
            unlogged_on_last: read.text("last_unlogged")?,
            has_slots_on_last: read.flag("last_slots")?,
            displaced: read.text("displaced")?,
            away_from: read.list("away_from")?,
            left_for: read.position("left_for")?,
            awaits: read.text("awaits")?,
            displaced_by: read.text("displaced_by")?,
            started: read.position("started")?,
            restart_with_since: read.position("restart_with_since")?,
            freed: read.position("freed")?,
            failed: read.text("failed")?,
            mended: read.flag("mended")?,
            failures: read.parsed_list("failures")?,
            moves: read.parsed_list("moves")?,
            retries: read.optional_number("retries")?,
            longest_start: read.parsed("longest_start")?,
            deleting: read.flag("deleting")?,
            copies: super::Copies::read(&read)?,
            replication: super::Replication::read(&read)?,
            standby_of: read.text("standby_of")?,
            discards_unlogged: read.flag("discard_unlogged")?,
            discards_slots: read.flag("discard_slots")?,
            accepts_async_loss: read.flag("accept_async_loss")?,
            instances: read.parsed("instances")?,
            clone_numbers: read.text("clone")?,
            keeps_running: read.text("drain")?.as_deref() == Some("keep"),
            update,
            resources: resources.into(),
        };
        Ok(Some(group.with_bound_node().with_hold(is_cluster_held)))
    }

    /// Derives [`Self::held`].
    pub(super) fn with_hold(mut self, is_cluster_held: bool) -> Self {
        // Ignore a maintenance hold during a migration, because it would leave the guest paused.
        self.held = self.migration.is_none()
            && (self.has_own_hold || is_cluster_held && !self.is_released());
        self
    }

    /// Returns whether only [`Self::held`] distinguishes the two.
    pub(crate) fn differs_only_in_hold(&self, other: &Self) -> bool {
        let held = other.held;
        self.held != held
            && Self {
                held,
                ..self.clone()
            } == *other
    }

    /// Returns the assigned node.
    #[must_use]
    pub fn node(&self) -> Option<&str> {
        self.assignment.as_ref().map(|a| a.node.as_str())
    }

    /// Returns whether the group's node has been told to stop it.
    pub(crate) fn is_released(&self) -> bool {
        self.assignment.as_ref().is_some_and(|one| one.released)
    }

    /// Returns whether the group may fail back at `minute` of `day`, where Monday is 0. A window
    /// that crosses midnight belongs to the day on which it opens.
    #[must_use]
    pub(crate) const fn may_fail_back(&self, day: u8, minute: u16) -> bool {
        let day = match self.failback {
            Failback::Between { from, .. } if minute < from => day % 7 + 6,
            Failback::Between { .. } | Failback::Always | Failback::Never => day,
        };
        self.failback.is_open(minute) && self.failback_days.has(day)
    }

    /// Returns whether the cluster moved the group away from `node`. Earlier versions recorded only
    /// the first node that the group was moved from.
    #[must_use]
    pub(crate) fn was_moved_from(&self, node: &str) -> bool {
        self.displaced.as_deref() == Some(node) || self.away_from.iter().any(|from| from == node)
    }

    /// Returns whether a resource is stored on the quorum disk, in which case the group runs on the
    /// disk's owner.
    #[must_use]
    pub fn is_on_quorum_disk(&self) -> bool {
        self.resources.values().any(Resource::is_on_quorum_disk)
    }
}

/// When a group goes back to a node that it prefers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum Failback {
    /// Only when an operator moves the group.
    #[default]
    Never,
    /// As soon as the preferred node has been up for a few minutes.
    Always,
    /// Only within a daily window.
    Between {
        /// The start of the window, in minutes since local midnight.
        from: u16,
        /// The exclusive end of the window, in minutes. A value below `from` refers to the next
        /// day.
        until: u16,
    },
}

impl Failback {
    /// Returns whether failback is allowed at this minute of the day.
    ///
    /// The window follows wall-clock time. On a 23-hour day no failback happens in the skipped
    /// hour, and on a 25-hour day the repeated hour counts twice.
    #[must_use]
    pub const fn is_open(self, minute: u16) -> bool {
        match self {
            Self::Never => false,
            Self::Always => true,
            Self::Between { from, until } if from <= until => from <= minute && minute < until,
            Self::Between { from, until } => from <= minute || minute < until,
        }
    }
}

/// Formats the policy as a user would type it.
impl fmt::Display for Failback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Never => f.write_str("never"),
            Self::Always => f.write_str("always"),
            Self::Between { from, until } => {
                let (a, b) = (from / 60, from % 60);
                let (c, d) = (until / 60, until % 60);
                write!(f, "{a:02}:{b:02}-{c:02}:{d:02}")
            }
        }
    }
}

impl FromStr for Failback {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let minute = |text: &str| {
            let (hour, minute) = text.split_once(':')?;
            let two = |digits: &str, below: u16| {
                let plain = digits.len() == 2 && digits.bytes().all(|b| b.is_ascii_digit());
                digits.parse::<u16>().ok().filter(|n| plain && *n < below)
            };
            Some(two(hour, 24)? * 60 + two(minute, 60)?)
        };
        let hours = || {
            let (from, until) = text.split_once('-')?;
            let (from, until) = (minute(from)?, minute(until)?);
            (from != until).then_some(Self::Between { from, until })
        };
        match text {
            "never" => Ok(Self::Never),
            "always" => Ok(Self::Always),
            _ => hours().ok_or_else(|| {
                format!("must be never, always or a time range such as 22:00-05:00, not {text:?}")
            }),
        }
    }
}

/// Where and when a group has failed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Failure {
    /// The time of the failure, in milliseconds since 1970.
    pub at_ms: u64,
    /// The node on which the group failed.
    pub node: String,
}

/// Formats the failure as it is stored in the database.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.at_ms, self.node)
    }
}

impl FromStr for Failure {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once(' ');
        let read = parts.and_then(|(at, node)| {
            check_name(node).ok()?;
            Some(Self {
                at_ms: at.parse().ok()?,
                node: node.to_owned(),
            })
        });
        read.ok_or_else(|| {
            format!("contains the invalid entry {text:?}; expected a time and a node")
        })
    }
}
