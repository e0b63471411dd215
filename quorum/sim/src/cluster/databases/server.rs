//! One node's data, the server that runs on it, and the worker of the resource.

use super::service::Service;
use quorum_core::Instant;
use quorum_core::copies::{Lineage, Phase};
use quorum_core::ids::Position;
use quorum_core::resource::Unit;
use std::collections::BTreeSet;

#[derive(Clone, Default, Debug)]
pub(super) struct Disk {
    /// `None` while it is empty.
    pub(super) identity: Option<u64>,
    pub(super) starts: Vec<(u64, u64)>,
    /// The numbers of its writes. A position is a length of this.
    pub(super) log: Vec<u64>,
    /// Somebody has put it back, and it has not been current since.
    pub(super) is_rolled_back: bool,
}

impl Disk {
    pub(super) fn lineage(&self) -> Option<Lineage> {
        let position = self.log.len() as u64;
        Some(Lineage::new(self.identity?, self.starts.clone(), position))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum Run {
    #[default]
    Off,
    /// With the node, the start and the assignment of the primary that it is attached to.
    Standby(Option<(u8, u64, Position)>),
    /// With the name of its start.
    Primary(u64),
}

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) unit: Unit,
    /// No other worker has this number.
    pub(super) id: u64,
    /// The name of its start, once the service has allowed that.
    pub(super) start: Option<u64>,
    pub(super) phase: Phase,
    /// When the service first saw this phase.
    pub(super) since: Option<Instant>,
    /// The other current copies whose nodes were heard throughout its start.
    pub(super) heard: Option<BTreeSet<String>>,
}

impl Worker {
    pub(super) const fn new(unit: Unit, id: u64) -> Self {
        Self {
            unit,
            id,
            start: None,
            phase: Phase::Steady,
            since: None,
            heard: None,
        }
    }
}

#[derive(Default, Debug)]
pub(super) struct Server {
    pub(super) disk: Disk,
    /// A snapshot that somebody has made.
    pub(super) saved: Option<Disk>,
    /// The last accepted loss that its data has followed.
    pub(super) history: Option<Position>,
    /// The start of its machine.
    pub(super) boot: u64,
    pub(super) run: Run,
    pub(super) is_vouched: bool,
    pub(super) is_frozen: bool,
    /// It has no connection to the other servers.
    pub(super) is_cut: bool,
    /// It is connected, and stores nothing.
    pub(super) is_slow: bool,
    /// Its starts fail in this phase: before the server runs, or after the entry.
    pub(super) fails_in: Option<Phase>,
    pub(super) awaited: BTreeSet<String>,
    pub(super) acks: Option<usize>,
    /// Every write behind this position waits for them.
    pub(super) awaited_from: usize,
    /// The writes that wait, with their positions.
    pub(super) pending: Vec<(u64, usize)>,
    pub(super) worker: Option<Worker>,
    pub(super) service: Service,
}

impl Server {
    pub(super) fn is_open(&self) -> bool {
        let is_steady = self.worker.iter().any(|one| one.phase == Phase::Steady);
        matches!(self.run, Run::Primary(_)) && is_steady
    }

    pub(super) fn end_primary(&mut self) {
        if matches!(self.run, Run::Primary(_)) {
            self.run = Run::Off;
        }
        self.pending.clear();
    }
}
