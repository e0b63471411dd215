//! Checks that this host has what the databases need: locales, collations and libraries.
//!
//! Replication copies none of these, and replay does not use them. So each node connects to every
//! database from time to time. A thread does that, because a database may be slow to respond.

use super::server::{RunningServer, Server};
use super::session::{Session, refusal_reason};
use crate::kinds::Trouble;
use quorum_arbiter::process::threads;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The shortest pause between two checks.
const PAUSE_MIN: Duration = Duration::from_secs(15);
/// The pause grows by this much for each database, which bounds the load of the checks.
const PAUSE_PER_DATABASE: Duration = Duration::from_millis(500);
/// The pause after a check that has failed as a whole.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The number of such failures in a row after which the last findings are no evidence.
const FAILURES_MAX: u32 = 5;
/// How long a standby waits for its first check, so that it is rarely reported as unchecked.
const FIRST_CHECK_WAIT: Duration = Duration::from_millis(500);
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of faults, and of warnings, that one check reports.
const FINDINGS_MAX: usize = 5;
/// Loads the library of each function that an extension or a user has added.
const LOAD_LIBRARIES_SQL: &str = "SELECT DISTINCT format('LOAD %L', probin) FROM pg_proc \
    WHERE oid >= 16384 AND prolang = (SELECT oid FROM pg_language WHERE lanname = 'c') \\gexec";
/// The collations on which a column, an index or another object depends.
const USED_COLLATIONS: &str = "pg_collation WHERE oid IN \
    (SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass)";
/// Parts of the errors with which a server turns the check away although it can serve clients.
const ADMISSION_ERRORS: [&str; 4] = ["pg_hba.conf", "fe_sendauth", "authentication", "too many"];

/// The result of one check.
#[derive(Default)]
pub(super) struct Findings {
    /// What clients would miss on this node.
    pub(super) faults: Vec<String>,
    /// What could not be checked.
    pub(super) warnings: Vec<String>,
    databases: u32,
}

#[derive(Default)]
pub(super) struct Readiness {
    pub(super) findings: Findings,
    checked_at: Option<Instant>,
    has_findings: bool,
    /// The number of checks that have failed since the last findings.
    failures: u32,
    pending: Option<Receiver<Result<Findings, Trouble>>>,
}

impl Readiness {
    /// Collects the result of a finished check, and begins the next one when it is due.
    pub(super) fn poll(&mut self, server: &Server, running: &RunningServer) {
        self.collect(Duration::ZERO);
        let pause = match self.failures {
            0 => PAUSE_MIN.max(PAUSE_PER_DATABASE * self.findings.databases),
            _ => RETRY_PAUSE,
        };
        if self.pending.is_some() || self.checked_at.is_some_and(|at| at.elapsed() < pause) {
            return;
        }
        let (server, running) = (server.clone(), running.clone());
        let (sender, result) = channel();
        let check = move || drop(sender.send(check_server(&server, &running)));
        match threads::spawn("readiness", check) {
            Ok(_) => self.pending = Some(result),
            Err(why) => self.record(Err(Trouble(why.to_string()))),
        }
    }

    /// Begins the first check unless it has begun, and waits briefly for its result.
    pub(super) fn check_first(&mut self, server: &Server, running: &RunningServer) {
        if self.checked_at.is_none() && self.pending.is_none() {
            self.poll(server, running);
            self.collect(FIRST_CHECK_WAIT);
        }
    }

    /// Returns whether no recent check shows what this node can serve.
    pub(super) const fn is_unchecked(&self) -> bool {
        !self.has_findings || self.failures >= FAILURES_MAX
    }

    fn collect(&mut self, within: Duration) {
        match self.pending.as_ref().map(|one| one.recv_timeout(within)) {
            Some(Ok(result)) => self.record(result),
            Some(Err(RecvTimeoutError::Disconnected)) => {
                self.record(Err(Trouble("the check has crashed".into())));
            }
            Some(Err(RecvTimeoutError::Timeout)) | None => {}
        }
    }

    /// Stores a result. A check that has failed as a whole clears no fault.
    fn record(&mut self, result: Result<Findings, Trouble>) {
        (self.checked_at, self.pending) = (Some(Instant::now()), None);
        match result {
            Ok(findings) => (self.findings, self.has_findings, self.failures) = (findings, true, 0),
            Err(Trouble(why)) => {
                self.failures = self.failures.saturating_add(1);
                self.findings.warnings = vec![format!("cannot check its databases: {why}")];
            }
        }
    }
}

fn check_server(server: &Server, running: &RunningServer) -> Result<Findings, Trouble> {
    let mut catalog = Session::open(server, running)?;
    let (mut findings, mut last) = (Findings::default(), 0);
    while let Some(database) = next_database(&mut catalog, last)? {
        // A conflict with replay can end any one session.
        let check = || check_database(server, running, &database.1);
        if let Err(Trouble(why)) = check().or_else(|_| check())
            && next_database(&mut catalog, last)?.as_ref() == Some(&database)
        {
            let name = String::from_utf8_lossy(&database.1);
            let (list, verb) = match ADMISSION_ERRORS.iter().any(|part| why.contains(part)) {
                true => (&mut findings.warnings, "check"),
                false => (&mut findings.faults, "serve"),
            };
            let why = refusal_reason(&why);
            list.push(format!("cannot {verb} the database {name}: {why}"));
            list.truncate(FINDINGS_MAX);
        }
        (last, findings.databases) = (database.0, findings.databases.saturating_add(1));
    }
    Ok(findings)
}

/// Returns the OID and the name of the next database that accepts connections.
fn next_database(catalog: &mut Session, after: u32) -> Result<Option<(u32, Vec<u8>)>, Trouble> {
    // A connection limit of -2 marks a database whose DROP was interrupted.
    let sql = format!(
        "SELECT oid, encode(namesend(datname), 'hex') FROM pg_database \
         WHERE datallowconn AND datconnlimit <> -2 AND oid > '{after}' ORDER BY oid LIMIT 1;"
    );
    let parse = |row: &str| {
        let (oid, hex) = row.split_once('|')?;
        let name = data_encoding::HEXLOWER.decode(hex.as_bytes()).ok();
        oid.parse::<u32>().ok().zip(name)
    };
    let malformed = || Trouble("malformed response from PostgreSQL".into());
    let row = catalog.query(&sql, QUERY_TIMEOUT)?.pop();
    row.map(|row| parse(&row).ok_or_else(malformed)).transpose()
}

fn check_database(server: &Server, running: &RunningServer, name: &[u8]) -> Result<(), Trouble> {
    let mut session = Session::open_database(server, running, name)?;
    let use_collations = format!(
        "SELECT format('SELECT ''a'' < ''b'' COLLATE %s', oid::regcollation) \
         FROM {USED_COLLATIONS} LIMIT 1000 \\gexec"
    );
    for sql in [LOAD_LIBRARIES_SQL, &use_collations] {
        let advice = |Trouble(why)| {
            Trouble(format!(
                "{why}. Compare the nodes' locales, packages and access rules"
            ))
        };
        session.query(sql, QUERY_TIMEOUT).map_err(advice)?;
    }
    let changed = format!(
        "SELECT collname::text FROM {USED_COLLATIONS} \
         AND collversion <> pg_collation_actual_version(oid) \
         UNION ALL SELECT 'default' FROM pg_database WHERE datname = current_database() \
         AND datcollversion <> pg_database_collation_actual_version(oid) LIMIT 1;"
    );
    match session.query(&changed, QUERY_TIMEOUT)?.pop() {
        Some(collation) => Err(Trouble(format!(
            "this node has another version of its collation {collation}, so indexes can miss \
             rows. Install the same libc and ICU on all nodes; after an upgrade, reindex and \
             refresh the collation's version"
        ))),
        None => Ok(()),
    }
}
