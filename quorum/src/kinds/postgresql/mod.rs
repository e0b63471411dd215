//! `postgresql`: PostgreSQL 15 or later, with a synchronous standby on each other node of the group.
//!
//! | file | what it does |
//! |---|---|
//! | `settings` | the parameters, and where the programs are |
//! | `server` | one server: its configuration, its start and its stop |
//! | `session` | queries to it |
//! | `links` | which standbys have every commit |
//! | `refill` | making a data directory fit to follow: rewinding it, or copying it anew |
//! | `copy` | the standby part |
//!
//! Invariants:
//! * every start is that of a standby, so each primary begins a timeline of its own;
//! * the primary runs in the group, and is frozen with it. A standby runs outside, and is stopped
//!   before its data is promoted;
//! * a data directory with another system identifier is never changed.

mod copy;
mod links;
mod refill;
mod server;
mod session;
mod settings;

pub(super) use copy::{standby, survey};

use super::standby::{files, folder, gate};
use super::{Kind, Outcome, Place, Ring, Trouble};
use nix::sys::signal::{Signal, kill};
use server::{Purpose, ROLE, Server};
use session::Session;
use settings::Settings;
use std::time::{Duration, Instant};

const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// A long recovery is reported this often, which keeps the start from timing out.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// The time limit of a query by the worker.
const QUERY_MAX: Duration = Duration::from_secs(60);

/// A replicated database by its parameters.
///
/// # Errors
/// What is wrong with the parameters.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let settings = Settings::new(&place)?;
    Ok(Box::new(Primary {
        place,
        settings,
        ring: None,
    }))
}

struct Primary {
    place: Place,
    settings: Settings,
    ring: Option<Ring>,
}

impl Primary {
    fn server(&self) -> Result<Server, Trouble> {
        Server::new(&self.settings, folder(&self.place)?)
    }

    /// Lets the standbys replicate and rewind, with the password of this assignment.
    fn admit_standbys(&self, session: &mut Session) -> Outcome {
        let key = gate::key(folder(&self.place)?, &self.place.assignment);
        let key = key.ok_or_else(|| Trouble("the password of its standbys is missing".into()))?;
        let sql = format!(
            "SET log_statement = none; SET log_min_error_statement = panic;
             SET log_min_duration_statement = -1; SET password_encryption = 'scram-sha-256';
             SELECT 'CREATE ROLE {ROLE}' WHERE to_regrole('{ROLE}') IS NULL \\gexec
             BEGIN;
             ALTER ROLE {ROLE} LOGIN REPLICATION PASSWORD '{key}';
             GRANT pg_checkpoint TO {ROLE};
             GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
                 pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) TO {ROLE};
             COMMIT;"
        );
        session.ask(&sql, QUERY_MAX).map(drop)
    }
}

impl Kind for Primary {
    fn fits(&mut self) -> Outcome {
        self.settings.programs()?;
        self.settings.account().map(drop)
    }

    fn listen(&mut self, ring: Ring) {
        self.ring = Some(ring);
    }

    fn start(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        let server = self.server()?;
        let process = server.start(&Purpose::Primary, self.ring.clone())?;
        let data = &self.settings.data;
        let (trigger, mut reported) = (data.join("promote"), Instant::now());
        let mut session = loop {
            process.lives()?;
            let running = server.running().filter(|one| one.pid == process.pid);
            if let Some(running) = running {
                if data.join("standby.signal").exists() {
                    // As `pg_ctl promote` does. The server replays all the log that it has first.
                    files::put_for(&trigger, "", server.uid())?;
                    let _has_ended = kill(process.pid, Signal::SIGUSR1);
                } else if running.is_ready {
                    let mut session = Session::open(&server, &running)?;
                    while session.ask("SELECT pg_is_in_recovery();", QUERY_MAX)? != ["f"] {
                        std::thread::sleep(LOOK_AGAIN);
                    }
                    break session;
                }
            }
            if reported.elapsed() > REPORT_EVERY {
                reported = Instant::now();
                say("replays its log");
            }
            std::thread::sleep(LOOK_AGAIN);
        };
        files::remove(&trigger)?;
        self.admit_standbys(&mut session)
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        let server = self.server()?;
        let ended = || Trouble("PostgreSQL has ended; its log has the reason".into());
        let running = server.running().ok_or_else(ended)?;
        if !thorough {
            return Ok(());
        }
        let mut session = Session::open(&server, &running)?;
        match session.ask("SELECT pg_is_in_recovery();", QUERY_MAX)? == ["f"] {
            true => Ok(()),
            false => Err(Trouble("PostgreSQL is no longer the primary".into())),
        }
    }

    fn stop(&mut self, _say: &mut dyn FnMut(&str)) -> Outcome {
        self.server()?.stop(Purpose::PRIMARY, Duration::MAX)
    }
}
