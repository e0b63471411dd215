//! Recovering a cluster whose log is lost: a new log begins from one copy of the database.
//!
//! The new log starts with an epoch above every epoch in the copy. The other nodes therefore see that their own copies
//! belong to another history, set them aside, and take this one.

use super::{FoundingError, LogLabel, LogOnDisk, begin_history, now_ms};
use crate::service::admin::AdminClient;
use crate::service::node::{Places, Seat};
use crate::service::requests::GetStatus;
use crate::service::store::{self, Store};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::ids::{ClusterId, Position};
use quorum_core::tenancy::recovery::history;
use quorum_core::views::{Cluster, DiskPlace};
use std::path::Path;
use std::time::Duration;

/// A node's copy keeps this many bytes of transactions after an empty start, and the log gets them from there.
const BYTES_MAX: usize = 900 * 1024;

/// A running service answers within this time.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// A recovery whose copy has been read and checked, and that has changed nothing yet.
///
/// **The caller must know that the service is stopped on every other node.** Nothing can check that, and a node that
/// still runs would run the same groups a second time.
#[derive(Debug)]
pub struct Recovery {
    places: Places,
    seat: Seat,
    label: LogLabel,
    copy: Database,
    position: Position,
    values: Vec<Effect>,
    omits_files: bool,
}

impl Recovery {
    /// Reads the copy to recover from: the file `database` of any node, or else this node's own.
    ///
    /// # Errors
    /// When this machine is not a node or none in the copy, its service runs, or the copy is unusable or too large.
    pub fn new(places: &Places, from: Option<&Path>) -> Result<Self, FoundingError> {
        let service = AdminClient::new(&places.socket());
        if service.ask(&GetStatus {}, ANSWER_MAX).is_ok() {
            return Err(FoundingError::ServiceRuns);
        }
        let seat = Seat::read(&places.state).map_err(FoundingError::state(places))?;
        let seat = seat.ok_or(FoundingError::NoCluster)?;
        let (Some(id), Some(mode), Some(profile)) = (seat.id(), seat.mode(), seat.profile()) else {
            unreachable!("a seat is checked when it is read")
        };
        let (copy, position) = read_copy(places, from, id).map_err(FoundingError::UnusableCopy)?;
        if !copy.views().has_node(seat.number()) {
            return Err(FoundingError::NotInCopy);
        }
        let all = copy.below("");
        let all = all.map(|(key, value)| Effect::Set(key.clone(), value.clone()));
        let mut values: Vec<Effect> = all.collect();
        let is_too_much = |values: &[Effect]| Database::new().bytes_after(values) > BYTES_MAX;
        let omits_files = is_too_much(&values);
        if omits_files {
            values.retain(|effect| !matches!(effect, Effect::Set(_, Value::Bytes(_))));
            if is_too_much(&values) {
                return Err(FoundingError::CopyTooLarge);
            }
        }
        Ok(Self {
            places: places.clone(),
            label: LogLabel {
                cluster: seat.name.clone(),
                id,
                times: profile.times(mode),
            },
            seat,
            copy,
            position,
            values,
            omits_files,
        })
    }

    /// The last transaction in the copy. Later changes that only other nodes have are lost.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// Whether the files that travel with resources are left out to make the copy fit. They are stored again while
    /// their resources run, so each group should first start on the node where it last ran.
    #[must_use]
    pub const fn omits_files(&self) -> bool {
        self.omits_files
    }

    /// Whether the cluster has a set of quorum disks. Then every node that is on must have agreed to
    /// [`GiveUpDisks`](crate::service::requests::GiveUpDisks) before the new log is written.
    #[must_use]
    pub fn has_set(&self) -> bool {
        self.copy.views().cluster.disks.is_some()
    }

    /// The nodes in the copy. Each must have agreed or be off, if the cluster [has a set](Self::has_set).
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        let nodes = self.copy.views().nodes.values();
        nodes
            .filter(|node| !node.evicted)
            .map(|node| node.name.as_str())
    }

    /// The name of the cluster's current quorum disk.
    #[must_use]
    pub fn disk(&self) -> String {
        // The cluster may have moved to another disk after this machine's seat was last written.
        let cluster = Cluster::of(&self.copy).ok();
        let moved_to = cluster.and_then(|cluster| cluster.came_to);
        let moved_to = moved_to.filter(|place| self.seat.wwid.as_ref() != Some(&place.wwid));
        moved_to.map_or_else(|| self.seat.disk.clone(), |place| place.name)
    }

    /// What [`prepare_disk`](super::prepare_disk) writes into the new log.
    #[must_use]
    pub const fn label(&self) -> &LogLabel {
        &self.label
    }

    /// Writes the new log to the quorum disk that this node hosts, in place of what that holds.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn prepare_own_disk(&self) -> Result<LogOnDisk, FoundingError> {
        let (name, listen) = (&self.seat.own_name, &self.seat.listen);
        super::hosted::prepare(&self.places, &self.label, name, listen)
    }

    /// Makes the new log this node's. Start the service next, and send it
    /// [`ReturnToCluster`](crate::service::requests::ReturnToCluster) with `alone`, so that it does not wait for a
    /// network link to nodes that are stopped.
    ///
    /// # Errors
    /// When the node's files cannot be written.
    pub fn finish(self, log: &LogOnDisk) -> Result<Seat, FoundingError> {
        let place = DiskPlace::new(log.wwid.clone(), log.disk.clone(), log.bytes);
        let node = self.seat.number();
        let transactions = history(&self.copy, self.values, node, &place, now_ms());
        let seat = Seat {
            disk: log.disk.clone(),
            log_bytes: log.bytes,
            wwid: place.has_name().then(|| log.wwid.clone()),
            without_disk: false,
            returns: false,
            ..self.seat
        };
        begin_history(&self.places, &transactions, &seat)
            .map_err(FoundingError::state(&self.places))?;
        Ok(seat)
    }
}

fn read_copy(
    places: &Places,
    from: Option<&Path>,
    id: ClusterId,
) -> Result<(Database, Position), String> {
    let copy = match from {
        Some(file) => {
            let bytes = std::fs::read(file).map_err(|why| format!("{}: {why}", file.display()))?;
            store::read(&bytes, Some(id)).map_err(|why| why.to_string())?
        }
        None => {
            let opened = Store::open(&places.state, Some(id));
            opened.map_err(|why| why.to_string())?.1
        }
    };
    if copy.position() == Position::START {
        return Err("there is no copy of the database that can be used".to_owned());
    }
    Ok((copy.database().clone(), copy.position()))
}
