//! Queries to the local server, through one `psql` that stays connected.

use super::server::{RunningServer, Server};
use crate::kinds::{Outcome, Trouble};
use quorum_arbiter::keeper::SpawnedChild;
use quorum_arbiter::process::threads::ReservedThread;
use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader, PipeWriter, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

/// The marker line that follows each result.
const END_OF_RESULT_MARKER: &str = "qctl: end of the answer";
const LINE_MAX: u64 = 16 << 10;
const LINES_MAX: usize = 1024;
/// Session options for the cluster's own statements. These statements never wait for a standby.
/// They also ignore the administrator's session defaults, since a standby refuses serializable
/// transactions.
const OPTIONS: &str = "-c synchronous_commit=local -c client_min_messages=error -c search_path=pg_catalog \
     -c idle_session_timeout=0 -c lock_timeout=0 -c statement_timeout=0 -c role=none \
     -c default_transaction_read_only=off -c default_transaction_isolation=read\\ committed";
/// The first version with triggers on login, the setting that turns them off, and a time limit for
/// transactions.
const LOGIN_TRIGGERS_VERSION: u32 = 17;
/// The database of the cluster's statements while `postgres` is missing or refuses connections.
pub(super) const SPARE_DATABASE: &str = "template1";

pub(super) struct Session {
    child: SpawnedChild,
    input: PipeWriter,
    lines: Receiver<String>,
    is_connected: bool,
    /// The server, if a refused login is to be repeated in [`SPARE_DATABASE`].
    fallback: Option<(Server, RunningServer)>,
    is_in_spare_database: bool,
}

impl Session {
    pub(super) fn open(server: &Server, running: &RunningServer) -> Result<Self, Trouble> {
        let mut session = Self::open_database(server, running, b"postgres")?;
        session.fallback = Some((server.clone(), running.clone()));
        Ok(session)
    }

    pub(super) fn open_database(
        server: &Server,
        running: &RunningServer,
        name: &[u8],
    ) -> Result<Self, Trouble> {
        let version = server.read(&server.file("PG_VERSION")).unwrap_or_default();
        let mut options = OPTIONS.to_owned();
        if version
            .trim()
            .parse()
            .is_ok_and(|version: u32| version >= LOGIN_TRIGGERS_VERSION)
        {
            options += " -c event_triggers=off -c transaction_timeout=0";
        }
        let cannot = |error: io::Error| Trouble(format!("cannot run psql: {error}"));
        let (their_input, input) = io::pipe().map_err(cannot)?;
        let (output, their_output) = io::pipe().map_err(cannot)?;
        let mut command = server.command("psql")?;
        command.args(["-XAtqw", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=terse"]);
        // Unlike `-d`, the variable is never taken for a connection string.
        command.env("PGDATABASE", OsStr::from_bytes(name));
        command.args(["-U", &server.settings.user]);
        command.args(["-h", &running.host, "-p", &running.port]);
        command.env("PGOPTIONS", options).env("PGAPPNAME", "qctl");
        command.stdin(their_input);
        command.stdout(their_output.try_clone().map_err(cannot)?);
        command.stderr(their_output);
        let reader = ReservedThread::new("psql").map_err(cannot)?;
        let child = SpawnedChild::start(&mut command).map_err(cannot)?;
        let (line_in, lines) = sync_channel(LINES_MAX);
        reader.run(move || {
            let (mut output, mut line) = (BufReader::new(output), Vec::new());
            while matches!(
                (&mut output).take(LINE_MAX).read_until(b'\n', &mut line),
                Ok(1..)
            ) {
                let text = String::from_utf8_lossy(&line).trim_end().to_owned();
                if line_in.send(text).is_err() {
                    return;
                }
                line.clear();
            }
        });
        Ok(Self {
            child,
            input,
            lines,
            is_connected: false,
            fallback: None,
            is_in_spare_database: false,
        })
    }

    /// Waits for the login, and skips its warnings, such as one about the version of a collation.
    fn log_in(&mut self, within: Duration) -> Outcome {
        self.is_connected = true;
        let began = Instant::now();
        let Err(refusal) = self.query("", within) else {
            return Ok(());
        };
        let Some((server, running)) = self.fallback.take().filter(|_| began.elapsed() < within)
        else {
            return Err(refusal);
        };
        *self = Self::open_database(&server, &running, SPARE_DATABASE.as_bytes())?;
        self.is_in_spare_database = true;
        self.log_in(within).or(Err(refusal))
    }

    /// Returns to the database `postgres`. The session remains usable if that fails.
    pub(super) fn leave_spare_database(
        &mut self,
        server: &Server,
        running: &RunningServer,
        within: Duration,
    ) -> Outcome {
        if self.is_in_spare_database {
            let mut session = Self::open_database(server, running, b"postgres")?;
            session.log_in(within)?;
            *self = session;
        }
        Ok(())
    }

    /// Runs `sql` and returns the rows, with `|` between columns. The session is unusable after an
    /// error.
    pub(super) fn query(&mut self, sql: &str, within: Duration) -> Result<Vec<String>, Trouble> {
        if !self.is_connected {
            self.log_in(within)?;
        }
        // If psql has exited, its error message is read below.
        let _has_ended = writeln!(self.input, "{sql}\n\\echo '{END_OF_RESULT_MARKER}'");
        let mut rows = Vec::new();
        while rows.len() < LINES_MAX {
            match self.lines.recv_timeout(within) {
                Ok(line) if line == END_OF_RESULT_MARKER => return Ok(rows),
                Ok(line) => rows.push(line),
                Err(RecvTimeoutError::Timeout) => {
                    return Err(Trouble(format!(
                        "PostgreSQL did not answer within {within:?}"
                    )));
                }
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        let why = rows
            .first()
            .map_or("the connection was closed", String::as_str);
        Err(Trouble(format!("PostgreSQL: {why}")))
    }
}

/// Returns the server's own reason within the error of a refused login.
pub(super) fn refusal_reason(error: &str) -> &str {
    error.rsplit("FATAL:  ").next().unwrap_or(error)
}

impl Drop for Session {
    fn drop(&mut self) {
        self.child.kill();
        let _is_gone = self.child.wait();
    }
}
