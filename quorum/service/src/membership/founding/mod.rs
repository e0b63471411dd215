//! The three ways for a machine to become a node: founding a cluster, joining a cluster, or
//! recovering its cluster after the log was lost.
//!
//! * To found a cluster, call [`Founding::new`], [`prepare_disk`] and [`Founding::finish`].
//! * To join one, call [`join()`], or [`request_admission`] and [`LocalNode::seat`] to inspect the
//!   reply first.
//! * To recover one, call [`Recovery::new`], [`Recovery::prepare_shared_disk`] and
//!   [`Recovery::finish`].
//!
//! A cluster without shared storage calls [`Founding::prepare_own_disk`] or
//! [`Recovery::prepare_own_disk`] in place of [`prepare_disk`].
//!
//! Each procedure leaves a key and a [`Seat`] in the node's [`Places`], from which
//! [`Service::open`](crate::runtime::Service::open) starts. This module neither starts a service
//! nor prompts the user.
//!
//! Invariants:
//! * a request that cannot succeed is refused before the disk is touched, except that
//!   [`Founding::finish`] tests SCSI-2 reservations;
//! * the disk gets an *empty* log. The first transactions go into this node's replica of the
//!   database, and the first owner writes them to the log, just as it restores anything else that a
//!   log is missing;
//! * the seat is written last, so a machine that fails earlier is not a node.

mod create;
mod disk;
mod exclusion;
mod hosted;
mod inspection;
mod join;
mod recover;

pub use crate::disks::driver::recognition::is_wwid;
pub use crate::membership::profile::profile_in_force;
pub use create::Founding;
pub(crate) use disk::ensure_blank;
pub use disk::{DiskError, LogLabel, LogOnDisk, Overwrite, new_log_bytes, prepare_disk};
pub use inspection::{check_cluster_log, present_key};
pub use join::{join, request_admission};
pub use quorum_net::seat::profile_of;
pub use recover::Recovery;

use super::joining::Admission;
use crate::base::store::Store;
use quorum_arbiter::host::node_files::Places;
use quorum_core::database::{Database, Effect, Key, Transaction};
use quorum_core::level::Level;
use quorum_core::times::text::whole_ms;
use quorum_core::update::Record;
use quorum_net::comms::JoinError;
use quorum_net::identity::IdentityError;
use quorum_net::seat::Seat;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

/// The settings with which this machine becomes a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LocalNode {
    /// The node's name in the cluster.
    pub name: String,
    /// The addresses at which other nodes reach this node, one for each network. Each address also
    /// uses the next higher port.
    pub listen: Vec<SocketAddr>,
    /// The iSCSI initiator name, for an `iscsi://` disk.
    pub initiator: Option<String>,
    /// The file with the CHAP names and secrets, for an `iscsi://` disk.
    pub chap_file: Option<PathBuf>,
}

impl LocalNode {
    /// Creates the settings of a node that needs no iSCSI credentials.
    #[must_use]
    pub const fn new(name: String, listen: Vec<SocketAddr>) -> Self {
        Self {
            name,
            listen,
            initiator: None,
            chap_file: None,
        }
    }

    /// Returns the node's membership record for the cluster that admitted it. `disk` is this host's
    /// name for the quorum disk, needed only if it differs from the name in `admission`.
    #[must_use]
    pub fn seat(&self, admission: Admission, disk: Option<String>) -> Seat {
        Seat {
            cluster: admission.cluster,
            name: admission.name,
            node: admission.node,
            own_name: self.name.clone(),
            disk: disk.unwrap_or(admission.disk),
            log_bytes: admission.log_bytes,
            wwid: None,
            without_disk: false,
            returns: false,
            mode: admission.mode,
            profile: admission.profile,
            listen: self.listen.clone(),
            initiator: self.initiator.clone(),
            chap_file: self.chap_file.clone(),
            known: admission.nodes,
        }
    }
}

/// Why this machine did not become a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FoundingError {
    /// The machine is already a node of the named cluster, and must leave it first.
    #[error("this machine already belongs to the cluster {0}")]
    AlreadyNode(String),
    /// A name or an address is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The node's key cannot be read or created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A file in the state directory cannot be read or written.
    #[error("{}: {source}", folder.display())]
    State {
        /// The state directory.
        folder: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The operating system cannot provide random numbers.
    #[error(transparent)]
    Random(io::Error),
    /// The cluster did not admit this machine, or did not reply.
    #[error(transparent)]
    NotAdmitted(#[from] JoinError),
    /// The cluster's reply to the join request is invalid.
    #[error("invalid response from the cluster: {0}")]
    BadAnswer(String),
    /// Only a node can recover its cluster.
    #[error("this machine is not in a cluster")]
    NoCluster,
    /// A recovery needs the service stopped on every node.
    #[error("the service is running on this machine, and a running cluster does not need recovery")]
    ServiceRuns,
    /// The replica to recover from is missing, damaged or belongs to another cluster.
    #[error("{0}")]
    UnusableCopy(String),
    /// The database replica does not list the recovering machine as a node. A log created from that
    /// replica would never get an owner.
    #[error(
        "this machine is not a node in this copy of the database: it was evicted, or \
         joined after the copy was made"
    )]
    NotInReplica,
    /// The replica does not fit into the new log.
    #[error("this copy of the database is too large to initialize a new log")]
    CopyTooLarge,
    /// The named disk accepts SCSI-2 reservations, but refuses nobody.
    #[error(
        "{0} accepts SCSI-2 RESERVE but does not enforce it, so two nodes could own it at once"
    )]
    NotExclusive(String),
}

impl FoundingError {
    fn from_state_io_error(places: &Places) -> impl Fn(io::Error) -> Self {
        |source| Self::State {
            folder: places.state.clone(),
            source,
        }
    }
}

/// Fails if this machine is already a node. A machine has only one membership record, and
/// overwriting it would cut the machine off from its cluster.
fn ensure_not_a_node(places: &Places) -> Result<(), FoundingError> {
    let seat = Seat::read(&places.state).map_err(FoundingError::from_state_io_error(places))?;
    seat.map_or(Ok(()), |seat| Err(FoundingError::AlreadyNode(seat.name)))
}

/// Replaces this node's database replica with these transactions, and then writes the node's
/// membership record. Sets the old replica aside instead of deleting it.
fn begin_history(places: &Places, transactions: &[Transaction], seat: &Seat) -> io::Result<()> {
    let (mut store, _, _) = Store::open(&places.state, seat.id())?;
    store.set_aside("a new log was started")?;
    let mut database = Database::new();
    store.replace(&database)?;
    let mut records = Vec::new();
    for transaction in transactions {
        database.follow(transaction).map_err(io::Error::other)?;
        let record = Record::of(transaction.clone());
        records.push(record.ok_or(io::ErrorKind::InvalidData)?);
    }
    store.store_records(&records, &database)?;
    seat.write(&places.state)
}

/// Returns the value that accepts disks without a barrier, if a cluster at `level` can store it.
fn barrier_consent(level: Level) -> Option<Effect> {
    let key = Key::of(&["cluster", "accept_no_barrier"])
        .into_iter()
        .next()?;
    (level >= Level::SEVEN).then(|| Effect::Set(key, true.into()))
}

fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    whole_ms(since.unwrap_or_default())
}
