//! The owner's access to a quorum disk's log: claiming it after a takeover, resuming after an I/O
//! error, and writing the hand-over marker.
//!
//! ```text
//!   Held ──claim──► Log ──append, checkpoint──► … ──park──► Arbiter::park
//!                    │ a write gets a unit attention, an abort or an error
//!                    └──► the handle is dead ──clean round──► claim again: reread and verify
//! ```

use crate::arbiter::{Fenced, Ownership, Stage};
use crate::hand_over::Successor;
use crate::host::epoch_file::EpochFile;
use crate::host::now;
use crate::host::wall_clock::wall_ms_at;
use crate::lun::Lun;
use qlog::maintenance::{
    Claimant, End, claim_above, last_term, record_end, record_successor, record_term,
};
use qlog::{
    Claim, ClaimError, Fencing, Format, Log, OpenError, Owner, Proof, Recovered, Replay, Storage,
};
pub use quorum_protocol::log_writer::ParkError;
use quorum_protocol::log_writer::{self, Refusal};
use quorum_protocol::tenancy::Input;
use quorum_protocol::times::Times;
use std::io;
use std::sync::Arc;

/// Maximum number of attempts to claim the log. Each retry waits for a successful reservation
/// check. A few attempts are enough to drain the unit attentions that follow a reset. A disk that
/// keeps failing causes an error.
const CLAIM_ATTEMPTS_MAX: usize = 5;

/// The proof for a cluster's log. A cluster's rights are leases, and its disk manager decides when
/// a log may be parked, so parking neither waits for this ownership nor ends it.
struct ClusterProof(Ownership);

impl Proof for ClusterProof {
    fn check(&self) -> Result<(), String> {
        Proof::check(&self.0)
    }
}

/// Why the log could not be claimed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// This node no longer owns the disk.
    #[error(transparent)]
    Fenced(#[from] Fenced),
    /// The log's storage cannot be opened.
    #[error("cannot open the log: {0}")]
    Storage(#[from] io::Error),
    /// The log cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The log was opened, but cannot be claimed.
    #[error(transparent)]
    Claim(#[from] ClaimError),
    /// The log belongs to another cluster.
    #[error("the log belongs to cluster \"{found}\", not to \"{wanted}\"")]
    Foreign {
        /// The name in the log.
        found: String,
        /// This cluster's name.
        wanted: String,
    },
    /// The log has different timing parameters. Nodes that use those would be incompatible with
    /// this node.
    #[error("the log has timing parameters that differ from this node's")]
    OtherTimes,
}

impl From<Refusal> for LogError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Open(error) => error.into(),
            Refusal::Storage(error) => error.into(),
            Refusal::Uncovered(what) => io::Error::other(format!("it is damaged ({what})")).into(),
        }
    }
}

/// The cluster that a log must belong to.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedCluster<'a> {
    /// The cluster's name.
    pub name: &'a str,
    /// The timing parameters in force, or `None` to accept any.
    pub times: Option<&'a Times>,
}

impl<'a> From<&'a str> for ExpectedCluster<'a> {
    fn from(name: &'a str) -> Self {
        Self { name, times: None }
    }
}

impl ExpectedCluster<'_> {
    /// Rejects a log of another cluster or with other timing parameters. A log without a cluster
    /// name matches any cluster, and one without timing parameters matches any parameters.
    ///
    /// # Errors
    /// [`LogError::Foreign`], [`LogError::OtherTimes`].
    pub fn check(&self, found: &qlog::Cluster) -> Result<(), LogError> {
        if !found.name.is_empty() && found.name != self.name {
            return Err(LogError::Foreign {
                found: found.name.clone(),
                wanted: self.name.to_owned(),
            });
        }
        let other = |times: &Times| !found.times.is_empty() && found.times != times.to_bytes();
        if self.times.is_some_and(other) {
            return Err(LogError::OtherTimes);
        }
        Ok(())
    }
}

/// The result of a successful claim.
#[derive(Debug)]
pub struct Claimed<S, R> {
    /// The log, whose existing contents have been passed to `replay`.
    pub log: Log<S>,
    /// The state into which the log was replayed.
    pub replay: R,
    /// Harmless anomalies that were found.
    pub notes: Vec<qlog::Note>,
}

/// Reads the log and begins a new epoch, as the owner of its disk.
///
/// A read or write that gets a unit attention fails. The claim then starts over with a new storage
/// and a new `replay`, but only after ownership has been proved again.
///
/// # Errors
/// [`LogError`].
pub fn claim<'a, S: Storage, R: Replay>(
    storage: impl FnMut() -> io::Result<S>,
    ownership: &Ownership,
    cluster: impl Into<ExpectedCluster<'a>>,
    node: u32,
    replay: impl FnMut() -> R,
) -> Result<Claimed<S, R>, LogError> {
    let (cluster, epochs) = (cluster.into(), EpochFile::NONE);
    Ok(claim_on_host(storage, ownership, cluster, node, &[], &epochs, replay)?.0)
}

/// Like [`claim`], but shows `value` to the log's readers, and exceeds every epoch that this host
/// has seen. Also returns a warning if the log has gone back, or if the epoch was not stored.
#[doc(hidden)]
pub fn claim_on_host<S: Storage, R: Replay>(
    mut storage: impl FnMut() -> io::Result<S>,
    ownership: &Ownership,
    cluster: ExpectedCluster<'_>,
    node: u32,
    value: &[u8],
    epochs: &EpochFile,
    mut replay: impl FnMut() -> R,
) -> Result<(Claimed<S, R>, Option<String>), LogError> {
    let (seen, mut warning) = (epochs.highest().unwrap_or_default(), None);
    let open = || {
        let read = |storage| {
            let mut replayed = replay();
            Ok((qlog::open(storage, &mut replayed)?, replayed))
        };
        let opened = log_writer::open(&mut storage, read, None)?;
        let mut found = opened.log;
        if claim_above(&mut found, seen) {
            warning = Some(format!(
                "the log was replaced by an older one: it ends with epoch {}, but this host has \
                 seen epoch {seen}, so the epochs continue above that. Find out what restored or \
                 recreated the log, and whether it has restored other data too",
                found.epoch()
            ));
        }
        Ok((found, opened.replay))
    };
    let proof = Fencing::Proved(Arc::new(ownership.clone()));
    let claimed = claim_with_proof(open, ownership, &proof, cluster, node, value)?;
    let stored = epochs.raise_to(claimed.log.epoch());
    Ok((claimed, warning.or(stored.err())))
}

/// Like [`claim`], for the cluster service, with a custom function that opens the log.
pub fn claim_opened<S: Storage, R>(
    open: impl FnMut() -> Result<(Recovered<S>, R), LogError>,
    ownership: &Ownership,
    cluster: ExpectedCluster<'_>,
    node: u32,
) -> Result<Claimed<S, R>, LogError> {
    let proof = Fencing::Proved(Arc::new(ClusterProof(ownership.clone())));
    claim_with_proof(open, ownership, &proof, cluster, node, &[])
}

fn claim_with_proof<S: Storage, R>(
    mut open: impl FnMut() -> Result<(Recovered<S>, R), LogError>,
    ownership: &Ownership,
    proof: &Fencing,
    cluster: ExpectedCluster<'_>,
    node: u32,
    value: &[u8],
) -> Result<Claimed<S, R>, LogError> {
    repeat_while_transient(ownership, || {
        let (mut found, replay) = open()?;
        let mut facts = ownership.facts().claimed_at(now());
        // A disk that has let two nodes hold it would also let them take turns with its log.
        if let (Some((id, epoch)), Some(term)) = (facts.claimed, last_term(&found))
            && id == found.id()
            && term.last_epoch >= epoch
            && term.claimant.term_id != facts.id
        {
            let (epoch, node) = (term.last_epoch, term.claimant.node);
            return Err(ClaimError::Lost { epoch, node }.into());
        }
        let (id, observed) = (found.id(), facts.observations());
        record_term(&mut found, claimant(ownership, node), observed, value);
        let (log, notes) = begin_log_epoch(found, ownership, proof, cluster, node)?;
        facts.claimed = Some((id, log.epoch()));
        ownership.set_facts(facts);
        Ok(Claimed { log, replay, notes })
    })
}

/// Runs `attempt`, and after a failure that may pass, again once ownership has been proved anew.
#[doc(hidden)]
pub fn repeat_while_transient<T>(
    ownership: &Ownership,
    mut attempt: impl FnMut() -> Result<T, LogError>,
) -> Result<T, LogError> {
    let mut tries = CLAIM_ATTEMPTS_MAX;
    loop {
        let seen = ownership.proved_until();
        ownership.check()?;
        tries -= 1;
        match attempt() {
            Err(error) if tries > 0 && is_transient(&error) => {}
            result => return result,
        }
        ownership.wait_for_proof_beyond(seen)?;
    }
}

/// Writes the hand-over marker for a hand-over; call [`crate::arbiter::Arbiter::park`] next. All
/// writers, and everything that the disk cannot fence, must have stopped first, because the next
/// owner starts at once. `ownership` fails its checks from before the marker is sent.
///
/// # Errors
/// [`ParkError`].
pub fn park<S: Storage>(log: &Log<S>, ownership: &Ownership) -> Result<(), ParkError> {
    let is_settled = ownership.stage() >= Stage::Owner;
    log_writer::park(log, is_settled, || ownership.relinquish())
}

/// Records how the term has ended, and [parks](park) the log. `lun` is the log's unit, if it is on
/// the arbitrated disk. Returns the result as the term's machine needs it.
pub fn write_mark<S: Storage>(
    log: &Log<S>,
    ownership: &Ownership,
    lun: Option<&Lun>,
    end: End,
    successor: Successor,
) -> Input {
    record_end(log, end);
    record_successor(log, successor);
    match park(log, ownership) {
        Err(ParkError::NotOwner) => Input::NotMarked,
        sent => Input::Marked {
            error: sent.err().map(|error| error.to_string()),
            // Another node may see the mark and take the disk before this one has read it back.
            arrived: lun.is_some_and(Lun::only_a_read_failed),
        },
    }
}

/// Establishes that a log which looks damaged has not been written by a successor, and is not on
/// another disk. Waits for a clean round that is sent from now on.
///
/// # Errors
/// Fails if the term ends first, or if `lun` does not confirm its WWID.
pub fn confirm_owner(ownership: &Ownership, lun: Option<&Lun>) -> io::Result<()> {
    let (found_at, mut seen) = (now(), ownership.proved_until());
    while ownership.last_proof() <= found_at {
        seen = (ownership.wait_for_proof_beyond(seen)).map_err(io::Error::other)?;
    }
    lun.map_or(Ok(()), Lun::confirm_disk)
}

/// Formats `storage` under an ownership.
///
/// # Errors
/// Fails if the format does not fit, or if a write fails.
pub fn create(storage: &impl Storage, format: Format, label: qlog::Cluster) -> io::Result<()> {
    // A single flush could exceed the command timeout. A failed one also fails the next write.
    let mut flush = |_| drop(storage.flush());
    qlog::create(storage, format, label, &mut flush).map_err(io::Error::other)?;
    Ok(())
}

fn claimant(ownership: &Ownership, node: u32) -> Claimant {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    Claimant {
        term_id: ownership.facts().id,
        node,
        host: host.trim_end().to_owned(),
        wall_ms: wall_ms_at(now()),
    }
}

fn begin_log_epoch<S: Storage>(
    found: Recovered<S>,
    ownership: &Ownership,
    proof: &Fencing,
    cluster: ExpectedCluster<'_>,
    node: u32,
) -> Result<(Log<S>, Vec<qlog::Note>), LogError> {
    cluster.check(found.cluster())?;
    let notes = found.notes().to_vec();
    let key = ownership.key().map_or(0, |key| key.get());
    let log = found.claim(Claim::new(Owner { node, key }, proof.clone()))?;
    Ok((log, notes))
}

/// Returns whether a retry may succeed. Unit attentions are transient; damage and other owners are
/// not.
fn is_transient(error: &LogError) -> bool {
    match error {
        LogError::Open(OpenError::Read { .. } | OpenError::NoSuperblock { .. })
        | LogError::Claim(ClaimError::Io { .. }) => true,
        LogError::Fenced(_)
        | LogError::Storage(_)
        | LogError::Open(_)
        | LogError::Claim(_)
        | LogError::Foreign { .. }
        | LogError::OtherTimes => false,
    }
}
