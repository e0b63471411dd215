//! One node's data, the server that runs on it, and the worker of the resource.

use super::service::Service;
use quorum_core::Instant;
use quorum_core::copies::{Content, Doubt, LastRun, Lineage, LogHistory, Phase, Provenance};
use quorum_core::ids::Position;
use quorum_core::resource::Unit;
use std::collections::BTreeSet;

#[derive(Clone, Default, Debug)]
pub(super) struct Disk {
    /// The database's identity, or `None` while the disk is empty.
    pub(super) identity: Option<u64>,
    pub(super) starts: Vec<(u64, u64)>,
    /// The IDs of the stored writes. A position counts writes from the start of this list.
    pub(super) log: Vec<u64>,
    /// Whether the data was rolled back and the copy has not become current again since.
    pub(super) is_rolled_back: bool,
}

impl Disk {
    /// Returns what the disk holds. Every start has a name here, so the starts alone decide.
    pub(super) fn content(&self) -> Content {
        self.lineage().map_or(Content::Unused, |starts| {
            Content::Log(LogHistory {
                timelines: starts.clone(),
                starts,
                last_run: LastRun::Standby,
            })
        })
    }

    pub(super) fn lineage(&self) -> Option<Lineage> {
        let position = self.log.len() as u64;
        Some(Lineage::new(self.identity?, self.starts.clone(), position))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum RunState {
    #[default]
    Off,
    /// A standby. If it is attached to a primary, this holds the primary's node, start ID and
    /// assignment.
    Standby(Option<(u8, u64, Position)>),
    /// A primary, with its start ID.
    Primary(u64),
}

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) unit: Unit,
    /// The worker's unique ID.
    pub(super) id: u64,
    /// The start ID, once the service has allowed the start.
    pub(super) start: Option<u64>,
    pub(super) phase: Phase,
    /// When the service first saw this phase.
    pub(super) since: Option<Instant>,
    /// The other current copies whose nodes stayed reachable while this server was starting.
    pub(super) reachable: Option<BTreeSet<String>>,
}

impl Worker {
    pub(super) const fn new(unit: Unit, id: u64) -> Self {
        Self {
            unit,
            id,
            start: None,
            phase: Phase::Steady,
            since: None,
            reachable: None,
        }
    }
}

#[derive(Default, Debug)]
pub(super) struct Server {
    pub(super) disk: Disk,
    /// A saved snapshot of the data.
    pub(super) saved: Option<Disk>,
    /// The most recent accepted data loss that this copy reflects.
    pub(super) history: Option<Position>,
    pub(super) provenance: Option<Provenance>,
    /// The first entry of the group to which the provenance belongs.
    pub(super) joined: Option<Position>,
    /// The time of the last refill request that was carried out.
    pub(super) refilled: Option<u64>,
    /// Why the copy waited for a refill at its last inspection.
    pub(super) doubt: Option<Doubt>,
    /// The boot number of the server's machine.
    pub(super) boot: u64,
    pub(super) run: RunState,
    pub(super) is_vouched: bool,
    pub(super) is_frozen: bool,
    /// Whether the server is disconnected from the other servers.
    pub(super) is_cut: bool,
    /// Whether the server stays connected but stores nothing.
    pub(super) is_slow: bool,
    /// The phase in which starts fail: before the server runs, or after the cluster has logged the
    /// start.
    pub(super) fails_in: Option<Phase>,
    pub(super) awaited: BTreeSet<String>,
    pub(super) acks: Option<usize>,
    /// The position after which every write waits for the `awaited` standbys.
    pub(super) awaited_from: usize,
    /// The unacknowledged writes, with their positions.
    pub(super) pending: Vec<(u64, usize)>,
    pub(super) worker: Option<Worker>,
    pub(super) service: Service,
}

impl Server {
    pub(super) fn is_open(&self) -> bool {
        let is_steady = self.worker.iter().any(|one| one.phase == Phase::Steady);
        matches!(self.run, RunState::Primary(_)) && is_steady
    }

    pub(super) fn end_primary(&mut self) {
        if matches!(self.run, RunState::Primary(_)) {
            self.run = RunState::Off;
        }
        self.pending.clear();
    }
}
