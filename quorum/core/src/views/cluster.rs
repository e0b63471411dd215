//! Cluster-wide settings, and user-defined resource types.

use super::fields::{CLUSTER_FIELDS, TYPE_FIELDS};
use super::hold::Countdown;
use super::read::{Broken, Reader};
use super::{DiskSet, Patience, ProfileChange, ReadResult, key};
use crate::database::{Database, Effect, Key, Value};
use crate::ids::{DiskSince, Epoch, Position};
use minicbor::{Decode, Encode};
use std::time::Duration;

/// Cluster-wide settings and state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Cluster {
    /// The cluster's name; empty until the cluster is created.
    pub name: String,
    /// The timing profile.
    pub profile: Option<String>,
    /// The last change of the profile that has ended.
    pub(crate) profile_change: Option<ProfileChange>,
    /// A later change of the profile that has begun.
    pub(crate) next_profile_change: Option<ProfileChange>,
    /// The reservation mode of the quorum disk: `pr` or `scsi2`.
    pub mode: Option<String>,
    /// The WWID of the quorum disk, or of the first disk in a set.
    pub disk: Option<String>,
    /// The set of quorum disks, once more than one disk has been used or requested.
    pub disks: Option<DiskSet>,
    /// The WWIDs of the quorum disks that may be used although they lack APTPL.
    pub no_aptpl_disks: Vec<String>,
    /// Whether the operator accepts quorum disks with neither a LUN reset nor PREEMPT AND ABORT.
    pub accepts_no_barrier: bool,
    /// Whether the operator accepts that one node hosts the only voting disk.
    pub accepts_no_witness: bool,
    /// The format and protocol level that all nodes support.
    pub level: u32,
    /// Whether an operator has stopped the cluster. The groups keep their desired state but do not
    /// run.
    pub stopped: bool,
    /// For how many seconds groups keep running without both the quorum disk and an absent node,
    /// or `None` for the default.
    pub promise_s: Option<u32>,
    pub(crate) patience: Patience,
    /// When the maintenance hold on all groups expires on the owner's wall clock, in milliseconds
    /// since 1970.
    pub held_until_ms: Option<u64>,
    /// The duration that ends the hold in place of that time.
    pub(crate) hold_countdown: Option<Countdown>,
    /// The pending hand-over of the quorum disk to another node.
    pub hand_over: Option<HandOver>,
    /// The location of the current quorum disk, if it replaced another. Nodes that knew the old
    /// disk use this to find the new one.
    pub came_to: Option<DiskPlace>,
    /// The byte range of the log on a single quorum disk, if it was recorded.
    pub(crate) log_bytes: Option<(u64, u64)>,
    /// The change that selected the current quorum disk.
    pub disk_since: DiskSince,
    /// The position of the replica from which the last recovery started. Recorded from level 7 on.
    pub(crate) recovered_from: Option<Position>,
    /// The disk requested as the next quorum disk.
    pub next_disk: Option<DiskPlace>,
    /// The position of the change that requested `next_disk`.
    pub next_disk_since: Option<Position>,
}

/// How nodes find a quorum disk that they have not used yet.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub struct DiskPlace {
    /// The disk's WWID.
    #[n(0)]
    pub wwid: String,
    /// The disk's name on the node where the operator specified it.
    #[n(1)]
    pub name: String,
    /// The byte range of the log, or `None` for the whole disk.
    #[n(2)]
    pub log_bytes: Option<(u64, u64)>,
}

/// An owner's recorded intent to stop the groups on the quorum disk and then hand the disk to
/// another node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct HandOver {
    /// The node that will receive the disk.
    pub to: String,
    /// The position of the request. The request is valid only during the epoch in which it was
    /// logged, regardless of which node owns the disk next.
    pub since: Position,
}

impl DiskPlace {
    /// Creates a location from a disk's WWID and its user-supplied name.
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
    /// Returns whether the disk has a real WWID. If not, `wwid` is a host-local name, and other
    /// hosts cannot use it to find the disk.
    #[must_use]
    pub fn has_name(&self) -> bool {
        self.wwid != self.name
    }

    /// Returns the name to use in messages. Omits the addresses and key of a disk hosted by a node
    /// or witness.
    #[must_use]
    pub fn short_name(&self) -> &str {
        let is_hosted = |(machine, _): &(&str, &str)| {
            machine.starts_with("node:") || machine.starts_with("witness:")
        };
        let hosted = self.name.split_once('@').filter(is_hosted);
        hosted.map_or(&self.name, |(machine, _)| machine)
    }

    /// Returns whether a node or a witness hosts the disk.
    pub(crate) fn is_hosted(&self) -> bool {
        self.short_name() != self.name
    }

    /// Returns the fingerprint of the node that hosts the disk, or `None` for any other disk.
    pub(crate) fn host_fingerprint(&self) -> Option<&str> {
        Some(self.name.strip_prefix("node:")?.rsplit_once('/')?.1)
    }

    /// Returns the effects that record, in a new log, which disk the log is on.
    #[must_use]
    pub fn effects(&self) -> Vec<Effect> {
        let [name_key, ..] = DISK_KEYS;
        let names = [("disk", &self.wwid), (name_key, &self.name)];
        let names =
            names.map(|(name, text)| Effect::Set(key(&["cluster", name]), text.as_str().into()));
        names.into_iter().chain(self.log_range_effects()).collect()
    }

    /// Returns the effects that record the byte range of the log.
    pub fn log_range_effects(&self) -> impl Iterator<Item = Effect> {
        let [_, from, end] = DISK_KEYS;
        let bounds = self
            .log_bytes
            .map(|(first, last)| [(from, first), (end, last)]);
        bounds.into_iter().flatten().map(|(name, bytes)| {
            let bytes = Value::from(i64::try_from(bytes).unwrap_or(i64::MAX));
            Effect::Set(key(&["cluster", name]), bytes)
        })
    }

    /// Returns whether `key` describes the current or the next quorum disk.
    #[must_use]
    pub(crate) fn is_described_by(&self, key: &Key) -> bool {
        is_disk_key(key)
    }
}

/// Returns whether `key` describes a current or future quorum disk.
pub(crate) fn is_disk_key(key: &Key) -> bool {
    let selection_keys = ["disk", "next_disk", "next_disk_since"];
    let names = selection_keys
        .iter()
        .chain(&DISK_KEYS)
        .chain(&DISK_SINCE_KEYS);
    let mut names = names.chain(&NEXT_DISK_KEYS).chain(&DiskSet::KEYS);
    let name = key.below("cluster");
    names.any(|one| name == Some(*one))
}

/// The keys that locate the current quorum disk, and those that locate the next one.
pub(crate) const DISK_KEYS: [&str; 3] = ["disk_name", "disk_from", "disk_end"];
pub(crate) const NEXT_DISK_KEYS: [&str; 3] = ["next_disk_name", "next_disk_from", "next_disk_end"];
/// The keys that record which change selected the current quorum disk.
pub(crate) const DISK_SINCE_KEYS: [&str; 2] = ["disk_since", "disk_recovered_ms"];

impl DiskSince {
    /// Returns the effects that record, in a new log, which change started the log.
    #[must_use]
    pub fn effects(self) -> Vec<Effect> {
        let [position, recovered] = DISK_SINCE_KEYS;
        let ms = i64::try_from(self.recovered_ms).unwrap_or(i64::MAX);
        vec![
            Effect::Set(
                key(&["cluster", position]),
                self.position.to_string().into(),
            ),
            Effect::Set(key(&["cluster", recovered]), ms.into()),
        ]
    }

    /// Stands in for the position of a disk change if an earlier version made the change and did
    /// not record its position. The only trace of such a change is in the keys that locate the
    /// disk.
    const UNKNOWN: Self = Self {
        position: Position {
            epoch: Epoch(0),
            place: 1,
        },
        recovered_ms: 0,
    };
}

impl Cluster {
    /// Returns whether `wwid` is a quorum disk, a spare, or requested as either.
    #[must_use]
    pub fn uses_disk(&self, wwid: &str) -> bool {
        let of_set = self.disks.iter().flat_map(DiskSet::all);
        let mut places = of_set.chain(&self.next_disk);
        self.disk.as_deref() == Some(wwid) || places.any(|place| place.wwid == wwid)
    }

    /// Returns whether the disks that `has_disk` accepts are enough to own the cluster.
    pub(crate) fn forms_quorum(&self, has_disk: impl Fn(&str) -> bool) -> bool {
        match &self.disks {
            Some(set) => set.forms_quorum(&has_disk),
            None => self.disk.as_deref().is_none_or(has_disk),
        }
    }

    /// The name of the key of `recovered_from`.
    pub(crate) const RECOVERED_FROM: &str = "recovered_from";
    /// The key of the cluster-wide hold.
    pub(crate) const HOLD_KEY: &str = "cluster/held_until_ms";
    /// Maximum duration of a cluster-wide hold.
    pub const HOLD_MAX: Duration = Duration::from_hours(7 * 24);

    /// Returns whether a maintenance hold without a countdown has expired. Setting the clock back
    /// by years must not extend the hold by years.
    pub(crate) fn hold_is_over(&self, wall_ms: u64) -> bool {
        let left = |until: u64| u128::from(until.saturating_sub(wall_ms));
        let is_over = |until| left(until) == 0 || left(until) > Self::HOLD_MAX.as_millis();
        self.hold_countdown.is_none() && self.held_until_ms.is_some_and(is_over)
    }

    /// Reads the cluster's settings from the database.
    ///
    /// # Errors
    /// Returns [`Broken`] if a value is invalid.
    pub fn of(database: &Database) -> Result<Self, Broken> {
        let read = Reader::new(database, "cluster", CLUSTER_FIELDS);
        let (to, since) = (read.text("disk_to")?, read.position("disk_to_since")?);
        let place = |wwid, [name, from, end]: [&str; 3]| {
            let (name, from, end) = (
                read.text(name)?,
                read.timestamp_ms(from)?,
                read.timestamp_ms(end)?,
            );
            let place = |(wwid, name)| DiskPlace {
                wwid,
                name,
                log_bytes: from.zip(end),
            };
            Ok::<_, Broken>(read.text(wwid)?.zip(name).map(place))
        };
        let disks = DiskSet::read(&read)?;
        let came_to = place("disk", DISK_KEYS)?.filter(|_| disks.is_none());
        let first = disks.as_ref().and_then(|set| set.present.first());
        let [position, recovered] = DISK_SINCE_KEYS;
        let disk_since = match read.position(position)? {
            Some(position) => DiskSince {
                position,
                recovered_ms: read.timestamp_ms(recovered)?.unwrap_or_default(),
            },
            None if came_to.is_some() => DiskSince::UNKNOWN,
            None => DiskSince::default(),
        };
        let [_, from, end] = DISK_KEYS;
        Ok(Self {
            came_to,
            log_bytes: read.timestamp_ms(from)?.zip(read.timestamp_ms(end)?),
            disk_since,
            recovered_from: read.position(Self::RECOVERED_FROM)?,
            next_disk: place("next_disk", NEXT_DISK_KEYS)?,
            next_disk_since: read.position("next_disk_since")?,
            name: read.text("name")?.unwrap_or_default(),
            profile: read.text("profile")?,
            profile_change: ProfileChange::read(&read, ProfileChange::ENDED)?,
            next_profile_change: ProfileChange::read(&read, ProfileChange::BEGUN)?,
            mode: read.text("mode")?,
            disk: first.map(|disk| disk.wwid.clone()).or(read.text("disk")?),
            disks,
            no_aptpl_disks: read.list("no_aptpl_disks")?,
            accepts_no_barrier: read.flag("accept_no_barrier")?,
            accepts_no_witness: read.flag("accept_no_witness")?,
            level: read.number("level", 1)?,
            promise_s: read.optional_number("promise_s")?,
            patience: Patience::read(&read)?,
            stopped: read.flag("stopped")?,
            held_until_ms: read.timestamp_ms("held_until_ms")?,
            hold_countdown: Countdown::read(&read)?,
            hand_over: to.zip(since).map(|(to, since)| HandOver { to, since }),
        })
    }
}

/// A user-defined resource type, as opposed to a built-in one.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ResourceType {
    /// The type's name.
    pub name: String,
    /// The program that runs such a resource, with its arguments.
    pub program: Vec<String>,
    /// The nodes that support this type; empty means all.
    pub only: Vec<String>,
}

impl ResourceType {
    /// Reads the type `name` from the database.
    ///
    /// # Errors
    /// Returns [`Broken`] if a value is invalid.
    pub fn of(database: &Database, name: &str) -> ReadResult<Self> {
        let above = format!("types/{name}");
        if database.below(&above).next().is_none() {
            return Ok(None);
        }
        let read = Reader::new(database, &above, TYPE_FIELDS);
        Ok(Some(Self {
            name: name.to_owned(),
            program: read.list("program")?,
            only: read.list("only")?,
        }))
    }
}
