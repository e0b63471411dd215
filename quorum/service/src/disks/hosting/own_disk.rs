//! The quorum disk that this node hosts.
//!
//! A node on shared disks has no file and no TCP port. It opens both when it first needs its disk,
//! and serves it until the service ends: after a move to shared disks, the old log still leads a
//! returning node to them.

use crate::base::journal::Journal;
use crate::base::schedule::{Results, Wait};
use crate::base::{ServeError, event_text};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_net::hosted::{Caller, HostedUnit, Label, Roster, Server};
use quorum_net::identity::Identity;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// Delay before another attempt to open the disk.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

type Served = (Arc<HostedUnit>, Server);

/// Everything that is needed to open and serve the disk.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) places: Places,
    pub(super) label: Label,
    pub(super) identity: Arc<Identity>,
    pub(super) listen: Vec<SocketAddr>,
    pub(super) journal: Journal,
    pub(super) caller: Arc<Caller>,
}

impl Settings {
    /// Opens the file, creating it if it is missing, and starts its server.
    fn serve(self, roster: Roster) -> Result<Served, ServeError> {
        let report = move |text| {
            self.journal.log_event(event_text::quorum_disk_event(text));
        };
        let unit = Arc::new(HostedUnit::open(&self.places, self.label, roster, report)?);
        // Ignore received rosters: a node gets the list of nodes from its own replica.
        let server = Server::start(&self.identity, &self.listen, Arc::clone(&unit), |_, _| {
            Ok(())
        })?;
        self.caller.set_own_disk(Arc::clone(&unit));
        Ok((unit, server))
    }
}

pub(super) struct OwnDisk {
    settings: Settings,
    served: Option<Served>,
    /// The thread that opens the disk. Formatting takes too long for the node's thread.
    opening: Option<JoinHandle<()>>,
    opened: Results<Result<Served, ServeError>>,
    /// The time and the error of the last failed attempt.
    failure: Option<(Instant, String)>,
}

impl OwnDisk {
    /// Serves the disk before it returns, if there is a `roster`.
    pub(super) fn start(settings: Settings, roster: Option<Roster>) -> Result<Self, ServeError> {
        let served = roster.map(|roster| settings.clone().serve(roster));
        Ok(Self {
            served: served.transpose()?,
            settings,
            opening: None,
            opened: Results::default(),
            failure: None,
        })
    }

    pub(super) fn wwid(&self) -> String {
        self.settings.label.wwid()
    }

    pub(super) fn unit(&self) -> Option<&Arc<HostedUnit>> {
        self.served.as_ref().map(|(unit, _)| unit)
    }

    /// Updates the roster, and opens the disk if the replica names hosted disks (`is_named`) or
    /// this node has searched for its own. The search covers the check before a move, and a replica
    /// that is older than the move.
    pub(super) fn poll(&mut self, roster: Roster, is_named: bool, wait: &mut Wait<'_>) {
        for result in self.opened.take(wait) {
            self.opening = None;
            match result {
                Ok(served) => self.served = Some(served),
                Err(why) => self.record_failure(&why),
            }
        }
        if let Some((unit, _)) = &self.served {
            return unit.set_roster(roster);
        }
        let is_due =
            (self.failure.as_ref()).is_none_or(|(at, _)| wait.has_passed(*at + RETRY_INTERVAL));
        if self.opening.is_none()
            && is_due
            && (self.settings.caller.take_own_disk_request() || is_named)
        {
            let (settings, opened) = (self.settings.clone(), self.opened.sender());
            let thread = std::thread::Builder::new().name("qctl-disk".into());
            match thread.spawn(move || opened.send(settings.serve(roster))) {
                Ok(thread) => self.opening = Some(thread),
                Err(why) => self.opened.sender().send(Err(why.into())),
            }
        }
    }

    fn record_failure(&mut self, why: &ServeError) {
        let text = format!("cannot host a quorum disk: {why}");
        let last = self.failure.replace((now(), text.clone()));
        if last.is_none_or(|(_, last)| last != text) {
            self.settings
                .journal
                .log_event(event_text::quorum_disk_event(text));
        }
    }
}

impl Drop for OwnDisk {
    fn drop(&mut self) {
        // A service that restarts in this process must not open the file a second time.
        drop(self.opening.take().map(JoinHandle::join));
    }
}
