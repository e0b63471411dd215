//! The standby part of PostgreSQL.

use super::audit::Audit;
use super::following::FollowerState;
use super::history::{self, ControlData};
use super::layout::{self, unsupported_layout};
use super::links::{AwaitedStandbys, FOREIGN_STANDBY, Links, QUERY_TIMEOUT};
use super::primary::STANDBY_STOP_MAX;
use super::readiness::Readiness;
use super::refill::{self, DataDirRebuilder};
use super::server::{Purpose, RunningServer, Server};
use super::session::Session;
use super::settings::Settings;
use super::setup::Setup;
use super::slots;
use super::unreplicated::Unreplicated;
use super::wal::Point;
use crate::kinds::standby::{
    CopyObservation, Progress, Promotion, Site, Source, Stand, Standby, Survey, is_listened_on,
    shared_directory,
};
use crate::kinds::{Outcome, Place, Trouble};
use nix::unistd::Pid;
use quorum_core::copies::{Content, Data};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for cleanly stopping a server that the cluster did not start.
const FOREIGN_STOP_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn new_standby(place: Place, notes: PathBuf) -> Result<Box<dyn Standby>, Trouble> {
    Ok(Box::new(DatabaseCopy {
        server: Server::new(&Settings::new(&place)?, shared_directory(&place)?)?,
        resource: place.resource,
        partial: notes.join("partial"),
        notes,
        session: None,
        links: Links::default(),
        known: None,
        following: FollowerState::default(),
        audit: Audit::default(),
        readiness: Readiness::default(),
        altered: None,
        unreplicated: Unreplicated::default(),
    }))
}

pub(super) fn survey(place: &Place) -> Result<Survey, Trouble> {
    let settings = Settings::new(place)?;
    settings.bin_directory()?;
    let server = Server::new(&settings, Path::new("/"))?;
    if let Some(running) = server.running() {
        return Err(match server.was_started_by_cluster() {
            true => Trouble(format!(
                "the server of another group is running in {}: choose another directory, or \
                 delete that group and wait for it to stop",
                settings.data.display()
            )),
            false => foreign_server_error(&server, &running),
        });
    }
    check_port(&server)?;
    if refill::entries(&settings.data)?.is_empty() {
        return Ok(Survey::default());
    }
    if !server.file("PG_VERSION").exists() {
        return Err(refill::no_database_error(&settings.data));
    }
    let refused = |why: &str| Err(Trouble(format!("a database {why} cannot be replicated")));
    if let Some(why) = unsupported_layout(&server)? {
        return refused(&why);
    }
    if server
        .config()
        .get("wal_level")
        .is_some_and(|level| level == "minimal")
    {
        return refused("with wal_level = minimal");
    }
    Ok(Survey {
        holds: Some(format!(
            "the database {}",
            ControlData::read(&server)?.identity
        )),
        ..Survey::default()
    })
}

/// Fails if the server would listen on all addresses, at a configured port that is in use.
fn check_port(server: &Server) -> Outcome {
    let (settings, config) = (&server.settings, server.config());
    let is_configured = settings.port.is_none() && settings.config().exists();
    let is_everywhere = config
        .get("listen_addresses")
        .is_none_or(|list| list == "*");
    let port = config.get("port").and_then(|port| port.parse().ok());
    let port: u16 = port.unwrap_or(5432);
    match is_configured && is_everywhere && is_listened_on(port) {
        true => Err(Trouble(format!(
            "TCP port {port} is in use: choose another in {}, or with port=",
            settings.config().display()
        ))),
        false => Ok(()),
    }
}

fn foreign_server_error(server: &Server, running: &RunningServer) -> Trouble {
    Trouble(format!(
        "process {} is running in {} but was not started by the cluster; run: systemctl \
         disable --now postgresql",
        running.pid,
        server.settings.data.display()
    ))
}

/// Cached information about the data directory.
pub(super) struct ControlCache {
    /// The cache key: the running server's PID, or else the control file's inode and change time.
    version: Result<Pid, (u64, i64, i64)>,
    pub(super) control: ControlData,
    pub(super) end: Option<Point>,
}

pub(super) struct DatabaseCopy {
    pub(super) server: Server,
    pub(super) resource: String,
    /// The directory of the copy's durable notes.
    pub(super) notes: PathBuf,
    pub(super) partial: PathBuf,
    /// The open session, with the PID of its server.
    pub(super) session: Option<(Pid, Session)>,
    pub(super) links: Links,
    known: Option<ControlCache>,
    pub(super) following: FollowerState,
    pub(super) audit: Audit,
    pub(super) readiness: Readiness,
    /// The `ALTER SYSTEM` settings at the last check of this node's primary.
    pub(super) altered: Option<String>,
    pub(super) unreplicated: Unreplicated,
}

impl DatabaseCopy {
    pub(super) fn refill(&self) -> DataDirRebuilder<'_> {
        DataDirRebuilder {
            server: &self.server,
            partial: &self.partial,
        }
    }

    pub(super) fn setup<'a>(&'a self, site: &'a Site) -> Setup<'a> {
        let server = &self.server;
        Setup {
            server,
            site,
            resource: &self.resource,
        }
    }

    pub(super) fn data(&self) -> Data {
        if self.partial.exists() {
            Data::Partial
        } else if self.server.file("PG_VERSION").exists() {
            Data::Whole
        } else {
            Data::Empty
        }
    }

    /// Runs `act` with a session, which is reused unless `act` fails.
    pub(super) fn with_session<T>(
        &mut self,
        running: &RunningServer,
        act: impl FnOnce(&mut Session, &mut Links) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        let mut session = match self.session.take().filter(|(pid, _)| *pid == running.pid) {
            Some((_, session)) => session,
            None => {
                self.links = Links::default();
                Session::open(&self.server, running)?
            }
        };
        let done = act(&mut session, &mut self.links)?;
        self.session = Some((running.pid, session));
        Ok(done)
    }

    pub(super) fn query(
        &mut self,
        running: &RunningServer,
        sql: &str,
    ) -> Result<Vec<String>, Trouble> {
        self.with_session(running, |session, _| session.query(sql, QUERY_TIMEOUT))
    }

    /// Returns the cached control file, rereading it only if the data may have been replaced.
    pub(super) fn cached_control(
        &mut self,
        running: Option<&RunningServer>,
    ) -> Result<&mut ControlCache, Trouble> {
        let version = running.map(|running| running.pid).ok_or_else(|| {
            let file = self.server.file("global/pg_control").metadata();
            file.map_or((0, 0, 0), |file| {
                (file.ino(), file.ctime(), file.ctime_nsec())
            })
        });
        let known = match self.known.take().filter(|known| known.version == version) {
            Some(known) => known,
            None => ControlCache {
                version,
                control: ControlData::read(&self.server)?,
                end: None,
            },
        };
        Ok(self.known.insert(known))
    }

    /// Returns the control file and the end of the WAL. `replayed` is a running standby's replay
    /// position.
    pub(super) fn control_and_wal_end(
        &mut self,
        running: Option<&RunningServer>,
        replayed: Option<u64>,
    ) -> Result<(ControlData, Point), Trouble> {
        let known = self.cached_control(running)?;
        let (control, before) = (known.control.clone(), known.end);
        let end = match (before, running) {
            (Some(end), None) => end,
            _ => {
                let timeline = before.map_or(0, |end| end.timeline);
                let position = before.map(|end| end.position).max(replayed);
                let reached = position.map(|position| Point { position, timeline });
                control.wal_end(&self.server, reached)
            }
        };
        if let Some(known) = &mut self.known {
            known.end = Some(end);
        }
        Ok((control, end))
    }

    fn inspect_data(&mut self, site: &Site) -> CopyObservation {
        self.session = None;
        self.server.stop_displaced_standby();
        self.record_early_exit();
        if self.partial.exists() && self.refill().is_replaced() {
            let _is_tried_again = self.refill().forget_partial_copy();
        }
        let mut sight = CopyObservation::new(self.data(), Stand::Apart);
        sight.flaw = self.following.ended.clone();
        sight.refill_obstacle = layout::refill_obstacle(&self.server);
        if sight.data != Data::Whole {
            return sight;
        }
        match self.control_and_wal_end(None, None) {
            Ok((control, end)) => {
                sight.lineage = Some(control.lineage(&self.server, end));
                sight.content = Some(control.content(&self.server, end));
                sight.timeline = Some(end.timeline);
            }
            Err(Trouble(why)) => sight.flaw = Some(why),
        }
        sight.is_backup = history::is_backup(&self.server);
        if sight.is_backup && site.has_record {
            sight.flaw = Some("its data was replaced with a backup".into());
        }
        sight
    }

    /// Returns the running server, if it is a standby that the cluster started.
    pub(super) fn running_standby(&self) -> Option<RunningServer> {
        let running = self.server.running();
        running.filter(|one| self.server.is_pid_recorded(one, Purpose::STANDBY_PID_FILE))
    }

    pub(super) fn stop_standby(&mut self) -> Outcome {
        (self.session, self.following.process) = (None, None);
        self.server
            .stop(Purpose::STANDBY_PID_FILE, STANDBY_STOP_MAX)
    }

    /// Returns the standbys that commits must wait for, given that the cluster may have recorded
    /// `nodes` as current.
    pub(super) fn standbys_to_await(
        site: &Site,
        nodes: &BTreeSet<String>,
        acks: Option<usize>,
    ) -> AwaitedStandbys {
        let is_strict = nodes.is_empty() && site.is_strict;
        let peers = site.peers.iter().filter(|peer| match is_strict {
            true => !peer.is_asynchronous,
            false => nodes.contains(&peer.name),
        });
        let mut nodes: BTreeSet<u8> = peers.map(|peer| peer.number).collect();
        if is_strict && nodes.is_empty() {
            nodes.insert(FOREIGN_STANDBY);
        }
        AwaitedStandbys {
            nodes,
            acks: acks.or(is_strict.then_some(1)),
            is_strict,
        }
    }
}

impl Standby for DatabaseCopy {
    fn inspect(&mut self, site: &Site) -> Result<CopyObservation, Trouble> {
        let mut sight = match self.server.running() {
            None => self.inspect_data(site),
            Some(running)
                if self
                    .server
                    .is_pid_recorded(&running, Purpose::PRIMARY_PID_FILE) =>
            {
                self.inspect_primary(site, &running)?
            }
            Some(running)
                if self
                    .server
                    .is_pid_recorded(&running, Purpose::STANDBY_PID_FILE) =>
            {
                self.inspect_standby(site, &running)?
            }
            Some(running) => return Err(foreign_server_error(&self.server, &running)),
        };
        sight.content.get_or_insert(Content::Opaque);
        // These findings outlast the connection to the primary, because a failover depends on them.
        let faults = self.readiness.findings.faults.iter();
        sight.cannot_serve = faults.chain(&self.audit.cannot_serve).cloned().collect();
        sight.is_unchecked = self.readiness.is_unchecked();
        self.hand_over_log(site, &mut sight);
        self.publish_altered_settings(site, &mut sight);
        self.observe_unreplicated(site, &mut sight);
        Ok(sight)
    }

    fn starts_closed(&self) -> bool {
        true
    }

    fn refresh(&mut self, is_wanted: bool) -> Outcome {
        let running = self.server.running();
        if running.is_none() {
            self.known = None;
        }
        let is_ours = |one: &RunningServer| {
            let mut notes = [Purpose::PRIMARY_PID_FILE, Purpose::STANDBY_PID_FILE].into_iter();
            notes.any(|note| self.server.is_pid_recorded(one, note))
        };
        let foreign = running.filter(|one| is_wanted && !is_ours(one));
        foreign.map_or(Ok(()), |one| {
            self.server.shut_down(&one, FOREIGN_STOP_TIMEOUT)
        })
    }

    fn create(&mut self, _: &Site, progress: &mut Progress<'_>) -> Outcome {
        self.refill().create(progress)
    }

    fn follow(&mut self, site: &Site, source: &Source<'_>, progress: &mut Progress<'_>) -> Outcome {
        self.align_with_primary(site, source, progress)?;
        self.attach(site, source)
    }

    fn continue_with(&mut self, site: &Site, source: &Source<'_>) -> Outcome {
        self.server.check_free_space()?;
        self.retire_as_primary(source)?;
        self.attach(site, source)
    }

    /// Detaches a standby from its primary. The monitor process stops a primary whose node has lost
    /// the group.
    fn part(&mut self, site: &Site) -> Outcome {
        self.following.failed_attempts = 0;
        self.detach(site)
    }

    fn warm_up(&mut self, site: &Site) -> Outcome {
        self.start_detached(site)
    }

    fn rest(&mut self) -> Outcome {
        self.following.ended = None;
        self.stop_standby()
    }

    fn wait_for(&mut self, site: &Site, nodes: &BTreeSet<String>) -> Outcome {
        self.set_awaited_standbys(site, &Self::standbys_to_await(site, nodes, None))
    }

    fn wait_for_any(&mut self, site: &Site, nodes: &BTreeSet<String>, acks: usize) -> Outcome {
        self.set_awaited_standbys(site, &Self::standbys_to_await(site, nodes, Some(acks)))
    }

    fn prepare(&mut self, site: &Site, promotion: &Promotion<'_>) -> Outcome {
        self.prepare_start(site, promotion)
    }

    fn open(&mut self, site: &Site) -> Outcome {
        self.open_primary(site)
    }

    /// Keeps the configuration current while the primary has no synchronous standby, since `strict`
    /// may change meanwhile.
    fn tend(&mut self, site: &Site) -> Outcome {
        let written = self.setup(site).awaited_standbys();
        let alone = Self::standbys_to_await(site, &BTreeSet::new(), None);
        if written.awaited().is_empty() && written != alone {
            self.set_awaited_standbys(site, &alone)?;
        }
        Ok(())
    }

    /// Keeps the data. Configures the server so that, if started by hand, it does not wait for a
    /// standby.
    fn retire(&mut self, site: &Site) -> Outcome {
        self.stop_standby()?;
        if self.data() == Data::Whole {
            self.setup(site).write_auto_conf(None, None)?;
            if self.server.running().is_none() {
                self.drop_slots(slots::is_standby_slot)?;
            }
        }
        Ok(())
    }
}
