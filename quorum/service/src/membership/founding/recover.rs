//! Recovering a cluster whose log is lost, by starting a new log from one replica of the database.
//!
//! The new log starts with an epoch above every epoch in the replica that it is recovered from. The
//! other nodes therefore see that their own replicas belong to a different history. They set their
//! replicas aside and adopt the new history.

use super::{DiskError, FoundingError, LogLabel, LogOnDisk, Overwrite, begin_history, now_ms};
use crate::base::disk_notes::{self, DiskNotes};
use crate::base::excluded::Excluded;
use crate::base::store;
use crate::base::store::Store;
use crate::disks::former;
use crate::membership::links::listed_peers;
use quorum_api::admin::AdminClient;
use quorum_api::requests::GetStatus;
use quorum_arbiter::host::node_files::Places;
use quorum_core::change::{Change, Verb};
use quorum_core::database::limits::STANDARD_LOG_BYTES;
use quorum_core::database::{Database, Effect};
use quorum_core::disks::recovery::history;
use quorum_core::ids::{ClusterId, Position};
use quorum_core::level::Level;
use quorum_core::placement::Facts;
use quorum_core::views::{Cluster, DiskPlace};
use quorum_net::comms::find_running_peer;
use quorum_net::identity::Identity;
use quorum_net::seat::{Seat, profile_of};
use scsi::disk::Disk;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Timeout for the request that detects a running service.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// A prepared recovery: the replica has been read and validated, but nothing has been changed yet.
///
/// **The caller must know that the service is stopped on every other node.** Nothing can check
/// that, and a node that still runs would run the same groups a second time.
#[derive(Debug)]
pub struct Recovery {
    places: Places,
    seat: Seat,
    label: LogLabel,
    replica: Database,
    position: Position,
    /// The changes that the recovery makes to the replica's values.
    changes: Vec<Effect>,
}

impl Recovery {
    /// Reads the replica to recover from: the `database` file of any node, by default this node's
    /// own.
    ///
    /// # Errors
    /// When this machine is not a node, is not listed in the replica, or is running its service, or
    /// when the replica is unusable.
    pub fn new(places: &Places, from: Option<&Path>) -> Result<Self, FoundingError> {
        let service = AdminClient::new(&places.socket());
        if service.ask(&GetStatus {}, REPLY_TIMEOUT).is_ok() {
            return Err(FoundingError::ServiceRuns);
        }
        let seat = Seat::read(&places.state).map_err(FoundingError::from_state_io_error(places))?;
        let seat = seat.ok_or(FoundingError::NoCluster)?;
        let (Some(id), Some(mode), Some(profile)) = (seat.id(), seat.mode(), profile_of(&seat))
        else {
            unreachable!("a seat is checked when it is read")
        };
        let (replica, position) =
            read_replica(places, from, id).map_err(FoundingError::UnusableCopy)?;
        if !replica.views().has_node(seat.number()) {
            return Err(FoundingError::NotInReplica);
        }
        Ok(Self {
            places: places.clone(),
            label: LogLabel {
                cluster: seat.name.clone(),
                id,
                times: profile.times(mode),
            },
            seat,
            replica,
            position,
            changes: Vec::new(),
        })
    }

    /// Returns the position of the replica's last transaction. Later changes that only other nodes
    /// have are lost.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// Returns whether the cluster has a set of quorum disks. If so, every node that is powered on
    /// must have agreed to [`GiveUpDisks`](quorum_api::requests::GiveUpDisks) before the new
    /// log is written.
    #[must_use]
    pub fn has_set(&self) -> bool {
        self.replica.views().cluster.disks.is_some()
    }

    /// Returns the nodes listed in the replica. If the cluster [has a set](Self::has_set) of quorum
    /// disks, each node must have agreed to give them up or be powered off.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        let nodes = self.replica.views().nodes.values();
        nodes
            .filter(|node| !node.evicted)
            .map(|node| node.name.as_str())
    }

    /// The name of the cluster's current quorum disk.
    #[must_use]
    pub fn disk(&self) -> String {
        // The cluster may have moved to another disk since this machine last wrote its membership
        // record.
        let cluster = Cluster::of(&self.replica).ok();
        let moved_to = cluster.and_then(|cluster| cluster.came_to);
        let moved_to = moved_to.filter(|place| self.seat.wwid.as_ref() != Some(&place.wwid));
        moved_to.map_or_else(|| self.seat.disk.clone(), |place| place.name)
    }

    /// Returns the cluster's settings in the replica that is being recovered.
    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.replica.views().cluster
    }

    /// Returns the name of another node of the replica whose service answers a handshake.
    ///
    /// # Errors
    /// When this node's key is unusable, or a socket cannot be created.
    pub fn running_peer(&self) -> io::Result<Option<String>> {
        let identity = Identity::open(&self.places.config).map_err(io::Error::other)?;
        let identity = identity.ok_or_else(|| io::Error::other("this node's key is missing"))?;
        let views = self.replica.views();
        let peers = listed_peers(views, self.position, &self.seat);
        let running = find_running_peer(&identity, &peers)?;
        let node = views.nodes.values().find(|one| Some(one.number) == running);
        Ok(node.map(|one| one.name.clone()))
    }

    /// Records that the recovery goes without `nodes`, so that this machine does not advise
    /// starting them.
    ///
    /// # Errors
    /// When the state directory cannot be written.
    pub fn exclude(&self, nodes: &[String]) -> Result<(), FoundingError> {
        Excluded::record(&self.places.state, &self.replica, nodes)
            .map_err(FoundingError::from_state_io_error(&self.places))
    }

    /// Lets the recovered cluster use the disk `wwid` although it lacks APTPL.
    ///
    /// # Errors
    /// When the cluster's level is too low.
    pub fn accept_no_aptpl(&mut self, wwid: String) -> Result<(), FoundingError> {
        let change = Change::from(Verb::AcceptNoAptpl { wwid });
        let validated = change.validate(&self.replica, &Facts::default(), self.position);
        let effects = validated.map_err(|refusal| FoundingError::Invalid(refusal.text))?;
        self.changes.extend(effects);
        Ok(())
    }

    /// Records in the recovered cluster that its disks may lack a barrier.
    pub fn accept_no_barrier(&mut self) {
        let level = Level::new(self.cluster().level);
        self.changes.extend(super::barrier_consent(level));
    }

    /// Returns the label that [`prepare_disk`](super::prepare_disk) writes into the new log.
    #[must_use]
    pub const fn label(&self) -> &LogLabel {
        &self.label
    }

    /// Writes the new log to a shared disk, and keeps the files after it. Unlike
    /// [`prepare_disk`](super::prepare_disk), this knows the size of the former log even if the
    /// partition table is lost.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn prepare_shared_disk(
        &self,
        disk: Disk,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<LogOnDisk, DiskError> {
        let range = self.former_log_range(&disk.identity);
        let former_bytes = range.map_or(0, |(from, end)| end.saturating_sub(from));
        super::disk::write_log(
            disk,
            &self.label,
            Overwrite::Log,
            former_bytes,
            |range| self.fits_in(range),
            progress,
        )
    }

    /// Returns whether a log in this byte range can hold the replica.
    fn fits_in(&self, range: Option<(u64, u64)>) -> bool {
        let place = DiskPlace::new(String::new(), String::new(), range);
        self.replica.fits_on(&place)
    }

    /// Returns where the log was on this disk, or on the last quorum disk if this one is new.
    fn former_log_range(&self, disk: &scsi::disk::Identity) -> Option<(u64, u64)> {
        let is_it = |wwid: &String| scsi::disk::has_name(disk, wwid);
        if self.seat.wwid.as_ref().is_some_and(is_it) {
            return self.seat.log_bytes;
        }
        // The membership record may predate a move to another disk or to a set.
        let cluster = &self.replica.views().cluster;
        let places = match &cluster.disks {
            Some(set) => set.present.as_slice(),
            None => cluster.came_to.as_slice(),
        };
        places
            .iter()
            .find(|place| is_it(&place.wwid))
            .or_else(|| places.first())
            .map_or(self.seat.log_bytes, |place| place.log_bytes)
    }

    /// Writes the new log to the quorum disk that this node hosts, replacing its contents.
    ///
    /// # Errors
    /// When a hosted disk is too small for the replica, or the file cannot be written.
    pub fn prepare_own_disk(&self) -> Result<LogOnDisk, FoundingError> {
        if !self.fits_in(Some((0, STANDARD_LOG_BYTES))) {
            return Err(FoundingError::CopyTooLarge);
        }
        let (name, listen) = (&self.seat.own_name, &self.seat.listen);
        super::hosted::write_empty_log(&self.places, &self.label, name, listen)
    }

    /// Switches this node to the new log. Start the service next, and send it
    /// [`ReturnToCluster`](quorum_api::requests::ReturnToCluster) with `alone`, so that it does
    /// not wait for a network link to nodes that are stopped.
    ///
    /// # Errors
    /// When the log is too small for the replica, or the node's files cannot be written.
    pub fn finish(self, log: &LogOnDisk) -> Result<Seat, FoundingError> {
        let place = log.place();
        if !self.replica.fits_on(&place) {
            return Err(FoundingError::CopyTooLarge);
        }
        let changed = self.replica.with(&self.changes);
        let values = changed
            .below("")
            .map(|(key, value)| Effect::Set(key.clone(), value.clone()));
        let node = self.seat.number();
        let transactions = history(&self.replica, values.collect(), node, &place, now_ms());
        let state = &self.places.state;
        former::record(state, &self.seat, self.cluster(), &place)
            // Whatever this machine has found under the disk's name is the original now.
            .and_then(|()| DiskNotes::read(state, disk_notes::COPIES).replace(BTreeSet::new()))
            .map_err(FoundingError::from_state_io_error(&self.places))?;
        let seat = Seat {
            disk: log.disk.clone(),
            log_bytes: log.bytes,
            wwid: place.has_name().then(|| log.wwid.clone()),
            without_disk: false,
            returns: false,
            ..self.seat
        };
        begin_history(&self.places, &transactions, &seat)
            .map_err(FoundingError::from_state_io_error(&self.places))?;
        Ok(seat)
    }
}

fn read_replica(
    places: &Places,
    from: Option<&Path>,
    id: ClusterId,
) -> Result<(Database, Position), String> {
    let replica = match from {
        Some(file) => {
            let bytes = std::fs::read(file).map_err(|why| format!("{}: {why}", file.display()))?;
            store::read(&bytes, Some(id)).map_err(|why| why.to_string())?
        }
        None => {
            let opened = Store::open(&places.state, Some(id));
            opened.map_err(|why| why.to_string())?.1
        }
    };
    if replica.position() == Position::START {
        return Err("no usable copy of the database was found".to_owned());
    }
    Ok((replica.database().clone(), replica.position()))
}
