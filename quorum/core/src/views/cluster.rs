//! What is there once for a cluster, and the types of resources that somebody has added.

use super::fields::{CLUSTER, TYPE};
use super::read::{Broken, Reader};
use super::{DiskSet, Read, key};
use crate::database::{Database, Effect, Key, Value};
use crate::ids::{DiskSince, Epoch, Position};
use minicbor::{Decode, Encode};
use std::time::Duration;

/// The cluster itself.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub struct Cluster {
    /// Its name; empty before it is created.
    pub name: String,
    /// Which set of times it lives by.
    pub profile: Option<String>,
    /// How it reserves its quorum disk: `pr` or `scsi2`.
    pub mode: Option<String>,
    /// The quorum disk, by its wwid; of several, the first.
    pub disk: Option<String>,
    /// The quorum disks, once the cluster has had or wanted more than the one.
    pub disks: Option<DiskSet>,
    /// The level of formats and protocols that all nodes know.
    pub level: u32,
    /// Somebody has stopped it: its groups are wanted, and do not run.
    pub stopped: bool,
    /// Somebody works on what it stands on, until then at the latest, in milliseconds since 1970: all its groups are held.
    pub held_until_ms: Option<u64>,
    /// The quorum disk goes to another node.
    pub hand_over: Option<HandOver>,
    /// The present quorum disk, if the cluster has come to it from another one: nodes that knew that one find it by this.
    pub came_to: Option<DiskPlace>,
    /// The change that made it the quorum disk.
    pub disk_since: DiskSince,
    /// The disk that is to be the quorum disk.
    pub next_disk: Option<DiskPlace>,
    /// The change that wants it.
    pub next_disk_since: Option<Position>,
}

/// How nodes find a quorum disk that they have not used yet.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[non_exhaustive]
pub struct DiskPlace {
    /// Its world-wide name.
    #[n(0)]
    pub wwid: String,
    /// How the node calls it on which somebody named it.
    #[n(1)]
    pub name: String,
    /// The bytes of it that the log has; all when there are none.
    #[n(2)]
    pub log_bytes: Option<(u64, u64)>,
}

/// An owner's order to itself: stop what is on the quorum disk, then give the disk to this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct HandOver {
    /// Who is to have it.
    pub to: String,
    /// Since when. It is over with the epoch of that position, whoever owns the disk then.
    pub since: Position,
}

impl DiskPlace {
    /// A disk with this world-wide name, and how somebody calls it.
    #[must_use]
    pub const fn new(wwid: String, name: String, log_bytes: Option<(u64, u64)>) -> Self {
        Self {
            wwid,
            name,
            log_bytes,
        }
    }
}

impl DiskPlace {
    /// Has it a world-wide name? Else it has that by which one host calls it, and no other host would find it.
    #[must_use]
    pub fn has_name(&self) -> bool {
        self.wwid != self.name
    }

    /// Its name in a sentence. That of a node's or a witness's disk is cut before its addresses and its key.
    #[must_use]
    pub fn short_name(&self) -> &str {
        let is_hosted = |(machine, _): &(&str, &str)| {
            machine.starts_with("node:") || machine.starts_with("witness:")
        };
        let hosted = self.name.split_once('@').filter(is_hosted);
        hosted.map_or(&self.name, |(machine, _)| machine)
    }

    /// What a new log says of the disk that it is on.
    #[must_use]
    pub fn effects(&self) -> Vec<Effect> {
        let Self {
            wwid,
            name,
            log_bytes,
        } = self;
        let [name_key, from, end] = DISK;
        let number = |bytes: u64| Value::from(i64::try_from(bytes).unwrap_or(i64::MAX));
        let bytes = log_bytes.map(|(first, last)| [(from, number(first)), (end, number(last))]);
        let names = [
            ("disk", Value::from(wwid.as_str())),
            (name_key, name.as_str().into()),
        ];
        let values = names.into_iter().chain(bytes.into_iter().flatten());
        values
            .map(|(name, value)| Effect::Set(key(&["cluster", name]), value))
            .collect()
    }

    /// Does this key say which disk is the quorum disk, or is to be it?
    #[must_use]
    pub fn is_told_by(&self, key: &Key) -> bool {
        let wishes = ["disk", "next_disk", "next_disk_since"];
        let names = wishes.iter().chain(&DISK).chain(&DISK_SINCE);
        let mut names = names.chain(&NEXT_DISK).chain(&DiskSet::KEYS);
        let name = key.below("cluster");
        names.any(|one| name == Some(*one))
    }
}

/// The keys that say how the present quorum disk is found, and those for the next one.
pub(crate) const DISK: [&str; 3] = ["disk_name", "disk_from", "disk_end"];
pub(crate) const NEXT_DISK: [&str; 3] = ["next_disk_name", "next_disk_from", "next_disk_end"];
/// Those that say which change named the present one.
pub(crate) const DISK_SINCE: [&str; 2] = ["disk_since", "disk_recovered_ms"];

impl DiskSince {
    /// What a new log says of the change that begins it.
    #[must_use]
    pub fn effects(self) -> Vec<Effect> {
        let [position, recovered] = DISK_SINCE;
        let ms = i64::try_from(self.recovered_ms).unwrap_or(i64::MAX);
        vec![
            Effect::Set(
                key(&["cluster", position]),
                self.position.to_string().into(),
            ),
            Effect::Set(key(&["cluster", recovered]), ms.into()),
        ]
    }

    /// Earlier versions did not note the change. That there was one shows in how the disk is found.
    const UNKNOWN: Self = Self {
        position: Position {
            epoch: Epoch(0),
            place: 1,
        },
        recovered_ms: 0,
    };
}

impl Cluster {
    /// Where it stands that all groups are held.
    pub(crate) const HOLD: &str = "cluster/held_until_ms";
    /// Nobody holds a whole cluster for longer.
    pub const HOLD_MAX: Duration = Duration::from_hours(7 * 24);

    /// Is the time of a hold over? A clock that was set back by years may not make it last for years.
    pub(crate) fn hold_is_over(&self, wall_ms: u64) -> bool {
        let left = |until: u64| u128::from(until.saturating_sub(wall_ms));
        let is_over = |until| left(until) == 0 || left(until) > Self::HOLD_MAX.as_millis();
        self.held_until_ms.is_some_and(is_over)
    }

    /// Reads it.
    ///
    /// # Errors
    /// [`Broken`].
    pub fn of(database: &Database) -> Result<Self, Broken> {
        let read = Reader::new(database, "cluster", CLUSTER);
        let (to, since) = (read.text("disk_to")?, read.position("disk_to_since")?);
        let place = |wwid, [name, from, end]: [&str; 3]| {
            let (name, from, end) = (read.text(name)?, read.moment(from)?, read.moment(end)?);
            let place = |(wwid, name)| DiskPlace {
                wwid,
                name,
                log_bytes: from.zip(end),
            };
            Ok::<_, Broken>(read.text(wwid)?.zip(name).map(place))
        };
        let disks = DiskSet::read(&read)?;
        let came_to = place("disk", DISK)?.filter(|_| disks.is_none());
        let first = disks.as_ref().and_then(|set| set.present.first());
        let [position, recovered] = DISK_SINCE;
        let disk_since = match read.position(position)? {
            Some(position) => DiskSince {
                position,
                recovered_ms: read.moment(recovered)?.unwrap_or_default(),
            },
            None if came_to.is_some() => DiskSince::UNKNOWN,
            None => DiskSince::default(),
        };
        Ok(Self {
            came_to,
            disk_since,
            next_disk: place("next_disk", NEXT_DISK)?,
            next_disk_since: read.position("next_disk_since")?,
            name: read.text("name")?.unwrap_or_default(),
            profile: read.text("profile")?,
            mode: read.text("mode")?,
            disk: first.map(|disk| disk.wwid.clone()).or(read.text("disk")?),
            disks,
            level: read.number("level", 1)?,
            stopped: read.flag("stopped")?,
            held_until_ms: read.moment("held_until_ms")?,
            hand_over: to.zip(since).map(|(to, since)| HandOver { to, since }),
        })
    }
}

/// A type of resource that somebody has added to those that every node has.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct ResourceType {
    /// Its name.
    pub name: String,
    /// The program that runs such a resource, with its arguments.
    pub program: Vec<String>,
    /// The nodes that have what it needs; all when none is named.
    pub only: Vec<String>,
}

impl ResourceType {
    /// Reads one.
    ///
    /// # Errors
    /// [`Broken`].
    pub fn of(database: &Database, name: &str) -> Read<Self> {
        let above = format!("types/{name}");
        if database.below(&above).next().is_none() {
            return Ok(None);
        }
        let read = Reader::new(database, &above, TYPE);
        Ok(Some(Self {
            name: name.to_owned(),
            program: read.list("program")?,
            only: read.list("only")?,
        }))
    }
}
