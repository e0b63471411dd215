//! The standby part of PostgreSQL.

use super::links::{self, Links, QUERY_MAX};
use super::refill::{self, READY_WITHIN, Refill, control};
use super::server::{Purpose, ROLE, Running, Server, quoted};
use super::session::Session;
use super::settings::Settings;
use crate::kinds::standby::{
    Progress, Sight, Site, Source, Stand, Standby, Survey, files, folder, tool,
};
use crate::kinds::{Outcome, Place, Trouble};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_core::copies::Data;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A standby that has received nothing for this long is set up anew.
const STREAMS_WITHIN: Duration = Duration::from_secs(15);
/// A standby's last restartpoint may take this long, and a promotion waits for it.
const STOP_MAX: Duration = Duration::from_secs(5);
/// The administrator's `pg_hba.conf` is read this often.
const ADMIT_EVERY: Duration = Duration::from_secs(1);
const IDENTIFIER: &str = "Database system identifier";
const RECEIVER: &str = "SELECT pid FROM pg_stat_wal_receiver WHERE status = 'streaming' AND latest_end_lsn IS NOT NULL;";

pub(in crate::kinds) fn standby(place: Place, notes: PathBuf) -> Result<Box<dyn Standby>, Trouble> {
    Ok(Box::new(DatabaseCopy {
        server: Server::new(&Settings::new(&place)?, folder(&place)?)?,
        partial: notes.join("partial"),
        session: None,
        links: Links::default(),
        receiver: None,
        streamed_at: Instant::now(),
        tries_in_vain: 0,
        admitted_at: Instant::now(),
    }))
}

pub(in crate::kinds) fn survey(place: &Place) -> Result<Survey, Trouble> {
    let settings = Settings::new(place)?;
    settings.programs()?;
    let server = Server::new(&settings, Path::new("/"))?;
    if let Some(running) = server.running() {
        return Err(stranger(&server, &running));
    }
    if refill::entries(&settings.data)?.is_empty() {
        return Ok(Survey::default());
    }
    if !settings.data.join("PG_VERSION").exists() {
        return Err(refill::no_database(&settings.data));
    }
    if !refill::entries(&settings.data.join("pg_tblspc"))?.is_empty() {
        return Err(Trouble(
            "a database with tablespaces cannot be replicated".into(),
        ));
    }
    Ok(Survey {
        holds: Some(format!("the database {}", control(&server, IDENTIFIER)?)),
        ..Survey::default()
    })
}

fn stranger(server: &Server, running: &Running) -> Trouble {
    Trouble(format!(
        "process {} runs in {}, and the cluster has not started it: systemctl disable --now postgresql",
        running.pid,
        server.settings.data.display()
    ))
}

struct DatabaseCopy {
    server: Server,
    partial: PathBuf,
    /// With the server that it leads to.
    session: Option<(Pid, Session)>,
    links: Links,
    /// The receiving process at the last look.
    receiver: Option<String>,
    streamed_at: Instant,
    /// How often it was started as a standby since it last received anything.
    tries_in_vain: u32,
    admitted_at: Instant,
}

impl DatabaseCopy {
    fn refill(&self) -> Refill<'_> {
        Refill {
            server: &self.server,
            partial: &self.partial,
        }
    }

    fn data(&self) -> Data {
        if self.partial.exists() {
            Data::Partial
        } else if self.server.settings.data.join("PG_VERSION").exists() {
            Data::Whole
        } else {
            Data::Empty
        }
    }

    /// Does something with a session, which is kept unless that fails.
    fn with<T>(
        &mut self,
        running: &Running,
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

    fn look_at_primary(&mut self, site: &Site, running: &Running) -> Result<Sight, Trouble> {
        if !running.is_ready {
            return Err(Trouble("PostgreSQL is starting or stopping".into()));
        }
        let config = files::read(&self.server.folder.join("postgresql.conf")).unwrap_or_default();
        let written = links::nodes_in(config.lines().next_back().unwrap_or_default());
        let found = self.with(running, |session, links| links.look(session, &written))?;
        let name = |number| {
            let peer = site.peers.iter().find(|peer| peer.number == number);
            peer.map_or_else(|| format!("node {number}"), |peer| peer.name.clone())
        };
        let mut sight = Sight::new(self.data(), Stand::Primary);
        sight.links = found
            .into_iter()
            .map(|(node, link)| (name(node), link))
            .collect();
        Ok(sight)
    }

    /// A standby that cannot stream counts as apart, so that it is set up anew.
    fn look_at_standby(&mut self, running: &Running) -> Result<Sight, Trouble> {
        let mut within = READY_WITHIN;
        if running.is_ready {
            files::forget(&self.partial)?;
            let rows = self.with(running, |session, _| session.ask(RECEIVER, QUERY_MAX));
            let receiver = rows.ok().and_then(|mut rows| rows.pop());
            // A receiver whose log is gone from the primary ends at once, again and again.
            if receiver.is_some() && receiver == self.receiver {
                (self.streamed_at, self.tries_in_vain) = (Instant::now(), 0);
            }
            (self.receiver, within) = (receiver, STREAMS_WITHIN);
        }
        if self.streamed_at.elapsed() < within || self.is_replaying(running) {
            return Ok(Sight::new(self.data(), Stand::Standby));
        }
        self.server.stop(Purpose::STANDBY, STOP_MAX)?;
        Ok(Sight::new(self.data(), Stand::Apart))
    }

    /// A standby asks its primary for more only when it has replayed its own log.
    fn is_replaying(&mut self, running: &Running) -> bool {
        let sql = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'startup' \
            AND wait_event IS DISTINCT FROM 'RecoveryRetrieveRetryInterval' \
            AND wait_event IS DISTINCT FROM 'RecoveryWalStream';";
        let rows = self.with(running, |session, _| session.ask(sql, QUERY_MAX));
        rows.is_ok_and(|rows| rows == ["1"])
    }

    /// The connection string for the primary. The password is in a file.
    fn connection(&self, source: &Source<'_>) -> Result<String, Trouble> {
        let Server {
            settings, folder, ..
        } = &self.server;
        let passwords = folder.join("pgpass");
        let line = format!("*:*:*:{ROLE}:{}\n", source.key);
        files::put_for(&passwords, &line, self.server.uid())?;
        Ok(format!(
            "host={} port={} user={ROLE} dbname=postgres passfile={} connect_timeout=3 \
             keepalives_idle=3 keepalives_interval=1 tcp_user_timeout=10000",
            source.peer.address(settings.network)?,
            settings.port,
            quoted(&passwords.to_string_lossy())
        ))
    }

    fn ask_primary(
        &self,
        to: &str,
        sql: &str,
        progress: &mut Progress<'_>,
    ) -> Result<String, Trouble> {
        let mut command = self.server.command("psql")?;
        command.args(["-XAtqw", "-d", to, "-c", sql]);
        let answer = tool::run(&mut command, &mut |_| progress("asks the primary", None))?;
        Ok(answer.trim().to_owned())
    }
}

impl Standby for DatabaseCopy {
    fn look(&mut self, site: &Site) -> Result<Sight, Trouble> {
        let Some(running) = self.server.running() else {
            self.session = None;
            return Ok(Sight::new(self.data(), Stand::Apart));
        };
        let is_primary = self.server.is_noted(&running, Purpose::PRIMARY);
        if !is_primary && !self.server.is_noted(&running, Purpose::STANDBY) {
            return Err(stranger(&self.server, &running));
        }
        if self.admitted_at.elapsed() > ADMIT_EVERY {
            self.admitted_at = Instant::now();
            // A file that is being edited must not keep the cluster from noticing a lost standby.
            if self.server.admit(site) == Ok(true) {
                let _has_ended = kill(running.pid, Signal::SIGHUP);
            }
        }
        match is_primary {
            true => self.look_at_primary(site, &running),
            false => self.look_at_standby(&running),
        }
    }

    fn create(&mut self, _: &Site, progress: &mut Progress<'_>) -> Outcome {
        self.refill().create(progress)
    }

    fn follow(&mut self, site: &Site, source: &Source<'_>, progress: &mut Progress<'_>) -> Outcome {
        let to = self.connection(source)?;
        let sql = "SELECT system_identifier FROM pg_control_system() WHERE NOT pg_is_in_recovery()";
        let theirs = self.ask_primary(&to, sql, progress)?;
        if theirs.is_empty() {
            return Err(Trouble(format!("{} is not promoted yet", source.peer.name)));
        }
        let is_whole = self.data() == Data::Whole;
        if is_whole && control(&self.server, IDENTIFIER)? != theirs {
            return Err(Trouble(format!(
                "{} holds another database than the one on {}: move it away",
                self.server.settings.data.display(),
                source.peer.name
            )));
        }
        // A first try can fail because the primary went away. A second rewind can find more.
        let mut is_rewound = is_whole && !source.anew && self.tries_in_vain < 2;
        if is_rewound {
            // Until its first checkpoint the primary's control file names the old timeline.
            self.ask_primary(&to, "CHECKPOINT", progress)?;
            self.server.configure(&BTreeSet::new())?;
            self.server.admit(site)?;
            is_rewound = self.refill().rewind(&to, progress).is_ok();
        }
        if !is_rewound {
            self.refill().copy(&to, progress)?;
            self.tries_in_vain = 0;
        }
        self.server.configure(&BTreeSet::new())?;
        self.server.admit(site)?;
        let name = links::name(site.me.number);
        let to = format!("{to} application_name={name} options='-c wal_sender_timeout=5s'");
        let process = self.server.start(&Purpose::Standby(to), None)?;
        (self.streamed_at, self.tries_in_vain) = (Instant::now(), self.tries_in_vain + 1);
        while self.server.running().is_none() {
            // A server that cannot start says nothing against its data.
            process.lives().inspect_err(|_| self.tries_in_vain = 0)?;
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    /// A primary that has lost its group is ended by its monitor.
    fn part(&mut self, _: &Site) -> Outcome {
        (self.session, self.tries_in_vain) = (None, 0);
        self.server.stop(Purpose::STANDBY, STOP_MAX)
    }

    fn wait_for(&mut self, site: &Site, nodes: &BTreeSet<String>) -> Outcome {
        let peers = site.peers.iter().filter(|peer| nodes.contains(&peer.name));
        let numbers: BTreeSet<u8> = peers.map(|peer| peer.number).collect();
        self.server.configure(&numbers)?;
        self.links = Links::default();
        let Some(running) = self.server.running() else {
            return Ok(());
        };
        let _has_ended = kill(running.pid, Signal::SIGHUP);
        let (wanted, began) = ([links::setting(&numbers)], Instant::now());
        self.with(&running, |session, _| {
            while session.ask("SHOW synchronous_standby_names;", QUERY_MAX)? != wanted {
                if began.elapsed() > QUERY_MAX {
                    return Err(Trouble(
                        "PostgreSQL does not take the cluster's synchronous_standby_names. Its log \
                         names an error in the configuration, or else: ALTER SYSTEM RESET \
                         synchronous_standby_names"
                            .into(),
                    ));
                }
                std::thread::sleep(Duration::from_millis(5));
            }
            Ok(())
        })
    }

    fn prepare(&mut self, site: &Site, _: bool) -> Outcome {
        self.refill().tidy()?;
        self.server.configure(&BTreeSet::new())?;
        self.server.admit(site).map(drop)
    }
}
