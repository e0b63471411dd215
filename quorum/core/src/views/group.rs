//! One group, as the database has it: what people want of it, and where it is.

use super::fields::GROUP;
use super::guest::{self, Size};
use super::read::Reader;
use super::{Cluster, Days, RESOURCES_MAX, Read, Resource, check_name};
use crate::database::Database;
use crate::ids::Position;
use crate::migration::Migration;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// One group.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Group {
    /// Its name.
    pub name: String,

    /// People want it to run.
    pub wanted: bool,
    /// The nodes that it prefers, the best one first.
    pub prefer: Vec<String>,
    /// The nodes that may run it; all when none is named.
    pub only: Vec<String>,
    /// When it goes back to a node that it prefers.
    pub failback: Failback,
    /// The days on which its hours of failback begin.
    pub failback_days: Days,
    /// The groups that start before it.
    pub after: Vec<String>,
    /// The groups that it keeps away from.
    pub apart: Vec<String>,
    /// The groups that it stays with. It follows the first.
    pub with: Vec<String>,
    /// The room that it takes on a node.
    pub size: Size,
    /// Its guest is moving while it runs.
    pub migration: Option<Migration>,
    /// The migration that has led to the present assignment.
    pub continues: Option<Position>,
    /// The targets to which a migration has failed lately, the last one last.
    pub stayed: Vec<Failure>,
    /// Why the last migration failed.
    pub stayed_why: Option<String>,
    /// So often it moves by itself in six hours; then it has failed.
    pub moves_max: u32,
    /// Hands off: it is neither checked, restarted nor moved. So it is with all groups while the cluster is held, but for one that is
    /// stopping or moving already.
    pub held: bool,

    /// The node that is named for it: nobody else may run it.
    pub assignment: Option<Assignment>,
    /// Where an operator sends it next.
    pub target: Option<String>,
    /// Where it was before a planned move: it goes back there when it does not come online.
    pub back: Option<String>,
    /// Where it ran last, while no node is named.
    pub last: Option<String>,
    /// Where it would be if the cluster had not moved it: what a failback undoes.
    pub displaced: Option<String>,
    /// The nodes from which the cluster has moved it since somebody sent it anywhere, or a failback did.
    pub away_from: Vec<String>,
    /// Somebody has seen to it that this assignment's node runs no part of it.
    pub freed: Option<Position>,
    /// Why it has failed, in words for people.
    pub failed: Option<String>,
    /// Somebody has changed or cleared what had failed: its failures are forgotten when its node tries it again.
    pub mended: bool,
    /// Where and when it has failed: the last times only.
    pub failures: Vec<Failure>,
    /// When it was moved by itself, in milliseconds since 1970: the last times only.
    pub moves: Vec<u64>,
    /// It is forgotten as soon as it has stopped.
    pub deleting: bool,
    /// Which copies of its data are current; none unless it is replicated and has run.
    pub copies: Option<super::Copies>,
    /// Which copies its writes wait for.
    pub replication: super::Replication,
    /// The replicated group whose standbys it runs beside.
    pub standby_of: Option<String>,

    /// Its resources, by name.
    pub resources: BTreeMap<String, Resource>,
}

/// "This group to that node": one entry of the log, numbered by its position.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Assignment {
    /// The node.
    pub node: String,
    /// The position of the entry.
    pub at: Position,
    /// The node is to stop it and to report that. It stays named meanwhile.
    pub released: bool,
}

impl Group {
    /// A group moves by itself so often in six hours, unless it says otherwise.
    pub const MOVES_MAX: u32 = 10;

    /// The keys that tell of its failures.
    pub(crate) const FAILURES: &[&str] = &["failed", "failures", "moves", "mended"];

    /// Reads one.
    ///
    /// # Errors
    /// [`Broken`](super::Broken).
    pub fn of(database: &Database, name: &str) -> Read<Self> {
        let above = format!("groups/{name}");
        let Some(read) = Reader::of(database, &above, GROUP)? else {
            return Ok(None);
        };
        let (node, at) = (read.text("node")?, read.position("assigned")?);
        let released = read.flag("released")?;
        let assignment = match (node, at) {
            (Some(node), Some(at)) => Some(Assignment { node, at, released }),
            (None, None) => None,
            (Some(_), None) => return Err(read.broken("assigned", "is missing beside a node")),
            (None, Some(_)) => return Err(read.broken("node", "is missing beside its assignment")),
        };
        let goes_on = assignment.as_ref().is_some_and(|one| one.released);
        let is_cluster_held = database.get(Cluster::HOLD).is_some();
        let migration = guest::migration(&read, assignment.as_ref())?;
        let continues = guest::continues(&read, assignment.as_ref())?;
        // A hold in the middle of a migration would leave the guest paused.
        let held = migration.is_none() && (read.flag("hold")? || is_cluster_held && !goes_on);
        let mut resources = BTreeMap::new();
        for name_of_one in database.names_below(&format!("groups/{name}/resources")) {
            if resources.len() == RESOURCES_MAX {
                return Err(read.broken("resources", format!("are more than {RESOURCES_MAX}")));
            }
            if let Some(resource) = Resource::of(database, name, name_of_one)? {
                resources.insert(name_of_one.to_owned(), resource);
            }
        }
        let mut size = Size::read(&read)?;
        if size.memory == 0 {
            size.memory = guest::memory_of(resources.values());
        }
        Ok(Some(Self {
            name: name.to_owned(),
            wanted: read.flag("wanted")?,
            prefer: read.list("prefer")?,
            only: read.list("only")?,
            failback: read.parsed("failback")?.unwrap_or_default(),
            failback_days: read.parsed("failback_days")?.unwrap_or_default(),
            after: read.list("after")?,
            apart: read.list("apart")?,
            with: read.list("with")?,
            size,
            migration,
            continues,
            stayed: read.all_parsed("stayed")?,
            stayed_why: read.text("stayed_why")?,
            moves_max: read.number("moves_max", Self::MOVES_MAX)?,
            held,
            assignment,
            target: read.text("target")?,
            back: read.text("back")?,
            last: read.text("last")?,
            displaced: read.text("displaced")?,
            away_from: read.list("away_from")?,
            freed: read.position("freed")?,
            failed: read.text("failed")?,
            mended: read.flag("mended")?,
            failures: read.all_parsed("failures")?,
            moves: read.all_parsed("moves")?,
            deleting: read.flag("deleting")?,
            copies: super::Copies::read(&read)?,
            replication: super::Replication::read(&read)?,
            standby_of: read.text("standby_of")?,
            resources,
        }))
    }

    /// The node that is named for it.
    #[must_use]
    pub fn node(&self) -> Option<&str> {
        self.assignment.as_ref().map(|a| a.node.as_str())
    }

    /// Whether it may fail back in this minute of this day, counted from Monday as 0. Hours that
    /// pass midnight belong to the day on which they begin.
    #[must_use]
    pub const fn may_fail_back(&self, day: u8, minute: u16) -> bool {
        let day = match self.failback {
            Failback::Between { from, .. } if minute < from => day % 7 + 6,
            Failback::Between { .. } | Failback::Always | Failback::Never => day,
        };
        self.failback.is_open(minute) && self.failback_days.has(day)
    }

    /// Has the cluster moved it away from this node? An earlier version has noted only the first one of several.
    #[must_use]
    pub fn was_moved_from(&self, node: &str) -> bool {
        self.displaced.as_deref() == Some(node) || self.away_from.iter().any(|from| from == node)
    }

    /// Is a part of it on the quorum disk itself? Then it runs where that disk's owner is.
    #[must_use]
    pub fn is_on_quorum_disk(&self) -> bool {
        self.resources.values().any(Resource::is_on_quorum_disk)
    }
}

/// When a group goes back to a node that it prefers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum Failback {
    /// Only when an operator moves it.
    #[default]
    Never,
    /// As soon as that node has been up for some minutes.
    Always,
    /// In these hours of the day only.
    Between {
        /// The first minute of the day, in local time.
        from: u16,
        /// The first minute that is too late. A smaller one than `from` is one of the next day.
        until: u16,
    },
}

impl Failback {
    /// Is it possible in this minute of the day?
    ///
    /// It goes by what the clock on the wall shows. So on a day of 23 hours the hour that is left out lets nothing back, and
    /// on a day of 25 hours the hour that comes twice does so twice.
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

/// As people type it.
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
                format!("is {text:?}, and can be never, always or hours such as 22:00-05:00")
            }),
        }
    }
}

/// Where and when a group has failed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Failure {
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
    /// On which node.
    pub node: String,
}

/// As it stands in the database.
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
        read.ok_or_else(|| format!("has {text:?}, which is no time and node"))
    }
}
