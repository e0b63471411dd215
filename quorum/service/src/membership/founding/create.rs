//! Founding a cluster whose only node is this machine.

use super::{
    FoundingError, LocalNode, LogLabel, LogOnDisk, begin_history, ensure_not_a_node, now_ms,
};
use crate::membership::joining::Admission;
use quorum_arbiter::host::node_files::Places;
use quorum_core::arbitration::Mode;
use quorum_core::change::{Change, Verb};
use quorum_core::database::{Database, Effect, Transaction};
use quorum_core::ids::{ClusterId, Epoch, NodeNumber, Position};
use quorum_core::level::Level;
use quorum_core::placement::Facts;
use quorum_core::times::Profile;
use quorum_net::identity::Identity;
use quorum_net::random;
use quorum_net::seat::Seat;

const FOUNDER: NodeNumber = NodeNumber(1);

/// A new cluster with validated settings but no disk yet.
#[derive(Debug)]
pub struct Founding {
    places: Places,
    label: LogLabel,
    mode: Mode,
    profile: Profile,
    node: LocalNode,
    fingerprint: String,
    level: Level,
    /// The WWIDs of the disks that are accepted although they lack APTPL.
    no_aptpl_disks: Vec<String>,
    accepts_no_barrier: bool,
}

impl Founding {
    /// Validates the settings, generates the cluster's id, and creates this node's key if it has
    /// none.
    ///
    /// # Errors
    /// When the machine is already a node, a name is invalid, or the key cannot be created.
    pub fn new(
        places: &Places,
        name: &str,
        mode: Mode,
        profile: Profile,
        node: LocalNode,
    ) -> Result<Self, FoundingError> {
        ensure_not_a_node(places)?;
        let identity = Identity::open_or_make(&places.config)?;
        let founding = Self {
            places: places.clone(),
            label: LogLabel {
                cluster: name.to_owned(),
                id: ClusterId(random::bytes().map_err(FoundingError::Random)?),
                times: profile.times(mode),
            },
            mode,
            profile,
            node,
            fingerprint: identity.fingerprint().to_string(),
            level: Level::NEWEST,
            no_aptpl_disks: Vec::new(),
            accepts_no_barrier: false,
        };
        founding.first_transaction("unknown", Vec::new())?;
        Ok(founding)
    }

    /// Starts the cluster at this protocol level instead of the newest, so that machines with an
    /// older program can join.
    #[must_use]
    pub fn at_level(self, level: Level) -> Self {
        let level = level.clamp(Level::OLDEST, Level::NEWEST);
        Self { level, ..self }
    }

    /// Lets the new cluster use the disk `wwid` although it lacks APTPL.
    ///
    /// # Errors
    /// When the cluster's level is too low.
    pub fn accept_no_aptpl(&mut self, wwid: String) -> Result<(), FoundingError> {
        self.no_aptpl_disks.push(wwid);
        self.first_transaction("unknown", Vec::new()).map(drop)
    }

    /// Returns the label that [`prepare_disk`](super::prepare_disk) writes into the log.
    #[must_use]
    pub const fn label(&self) -> &LogLabel {
        &self.label
    }

    /// Writes the log to a quorum disk that this node hosts in its state directory.
    ///
    /// # Errors
    /// With SCSI-2, which allows only one disk, or when the file cannot be written.
    pub fn prepare_own_disk(&self) -> Result<LogOnDisk, FoundingError> {
        if self.mode != Mode::Persistent {
            let why = "a quorum disk hosted by a node uses persistent reservations, not SCSI-2";
            return Err(FoundingError::Invalid(why.to_owned()));
        }
        let LocalNode { name, listen, .. } = &self.node;
        super::hosted::write_empty_log(&self.places, &self.label, name, listen)
    }

    /// Makes this machine the cluster's first node. Its service takes the disk when it starts.
    ///
    /// # Errors
    /// When the node's files cannot be written, or the disk does not enforce the SCSI-2
    /// reservations that the cluster would use. The machine is not a node then.
    pub fn finish(self, log: &LogOnDisk) -> Result<Seat, FoundingError> {
        if self.mode == Mode::Spc2 {
            ensure_not_a_node(&self.places)?;
            super::exclusion::require_for_founder(&self.node, log)?;
        }
        self.write_files(log)
    }

    /// Like [`Founding::finish`], for a caller that has already tested the disk's reservations.
    ///
    /// # Errors
    /// When the node's files cannot be written.
    pub fn write_files(self, log: &LogOnDisk) -> Result<Seat, FoundingError> {
        ensure_not_a_node(&self.places)?;
        let transaction =
            self.first_transaction(&log.wwid, log.place().log_range_effects().collect())?;
        let own_admission = Admission {
            cluster: self.label.id.to_string(),
            name: self.label.cluster,
            node: FOUNDER.0,
            wwid: log.wwid.clone(),
            disk: log.disk.clone(),
            log_bytes: log.bytes,
            mode: self.mode.name().to_owned(),
            profile: self.profile.name().to_owned(),
            nodes: Vec::new(),
        };
        let seat = self.node.seat(own_admission, None);
        crate::membership::leftovers::clear(&self.places.state, &seat.cluster)
            .and_then(|()| begin_history(&self.places, &[transaction], &seat))
            .map_err(FoundingError::from_state_io_error(&self.places))?;
        Ok(seat)
    }

    /// The transaction that begins the cluster's first epoch.
    fn first_transaction(
        &self,
        wwid: &str,
        log_range: Vec<Effect>,
    ) -> Result<Transaction, FoundingError> {
        let verb = Verb::CreateCluster {
            name: self.label.cluster.clone(),
            disk: wwid.to_owned(),
            mode: self.mode.name().to_owned(),
            profile: self.profile.name().to_owned(),
            node: self.node.name.clone(),
            fingerprint: self.fingerprint.clone(),
            addresses: self.node.listen.iter().map(ToString::to_string).collect(),
        };
        let position = Position {
            epoch: Epoch(1),
            place: 1,
        };
        let mut effects = Vec::new();
        let mut verbs = vec![verb, Verb::RaiseLevel { level: self.level }];
        let accepted = self.no_aptpl_disks.iter().cloned();
        verbs.extend(accepted.map(|wwid| Verb::AcceptNoAptpl { wwid }));
        for verb in verbs {
            let so_far = Database::new().with(&effects);
            let validated = Change::from(verb).validate(&so_far, &Facts::default(), position);
            effects.extend(validated.map_err(|refusal| FoundingError::Invalid(refusal.text))?);
        }
        effects.extend(log_range);
        effects.extend(super::barrier_consent(self.level).filter(|_| self.accepts_no_barrier));
        let id = self.label.id;
        let mark = u64::from_be_bytes(id.0[..8].try_into().unwrap_or_default());
        Ok(Transaction {
            at_ms: now_ms(),
            owner: FOUNDER,
            who: "qctl cluster create".into(),
            reason: "the cluster was created".into(),
            ..Transaction::first(id, position.epoch, mark, effects)
        })
    }
}

impl Founding {
    /// Records in the new cluster that its disks may lack a barrier.
    pub const fn accept_no_barrier(&mut self) {
        self.accepts_no_barrier = true;
    }
}
