//! Queries to the local server, through one `psql` that stays connected.

use super::server::{RunningServer, Server};
use crate::kinds::Trouble;
use quorum_arbiter::internal::threads::ReservedThread;
use quorum_arbiter::keeper::SpawnedChild;
use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader, PipeWriter, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

/// The marker line that follows each result.
const END_OF_RESULT_MARKER: &str = "qctl: end of the answer";
const LINE_MAX: u64 = 16 << 10;
const LINES_MAX: usize = 1024;
/// Session options for the cluster's own statements. These statements never wait for a standby.
/// They also ignore the administrator's session defaults, since a standby refuses serializable
/// transactions.
const OPTIONS: &str = "-c synchronous_commit=local -c client_min_messages=error -c search_path=pg_catalog \
     -c idle_session_timeout=0 -c lock_timeout=0 -c statement_timeout=0 \
     -c default_transaction_read_only=off -c default_transaction_isolation=read\\ committed";
/// The first version with triggers on login, and with the setting that turns them off.
const LOGIN_TRIGGERS_VERSION: u32 = 17;

pub(super) struct Session {
    child: SpawnedChild,
    input: PipeWriter,
    lines: Receiver<String>,
    is_connected: bool,
}

impl Session {
    pub(super) fn open(server: &Server, running: &RunningServer) -> Result<Self, Trouble> {
        Self::open_database(server, running, b"postgres")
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
            options += " -c event_triggers=off";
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
        })
    }

    /// Runs `sql` and returns the rows, with `|` between columns. The session is unusable after an
    /// error.
    pub(super) fn query(&mut self, sql: &str, within: Duration) -> Result<Vec<String>, Trouble> {
        if !std::mem::replace(&mut self.is_connected, true) {
            // Skip the warnings of the login, such as one about the version of a collation.
            self.query("", within)?;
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

impl Drop for Session {
    fn drop(&mut self) {
        self.child.kill();
        let _is_gone = self.child.wait();
    }
}
