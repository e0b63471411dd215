//! The database role with which standbys replicate and rewind.
//!
//! Each start of the primary gives the role a new password. The state file `role` stores that
//! password and a checksum of the role. This lets the service undo changes to the role, for example
//! after all passwords are rotated or a dump is restored.
//!
//! A start changes only the role itself, which fires no event trigger. The rights that a rewind
//! needs are granted once the primary is open, so they cannot prevent a start.

use super::links::QUERY_TIMEOUT;
use super::server::ROLE;
use super::session::Session;
use crate::kinds::standby::files;
use crate::kinds::{Outcome, Trouble};
use std::path::Path;
use std::time::Duration;

const ROLE_STATE_FILE: &str = "role";
/// The functions that `pg_rewind` calls.
const PG_REWIND_FUNCTIONS: [&str; 4] = [
    "pg_ls_dir(text, boolean, boolean)",
    "pg_stat_file(text, boolean)",
    "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)",
];
/// Keeps the password out of the server's log and statistics.
const DISABLE_LOGGING_SQL: &str = "SET log_statement = none; SET log_min_error_statement = panic;
    SET log_min_duration_statement = -1; SET log_min_duration_sample = -1;
    SET log_transaction_sample_rate = 0; SET pg_stat_statements.track_utility = off;
    SET pgaudit.log = none;";

/// Creates or resets the role, with this password.
pub(super) fn reset(
    session: &mut Session,
    directory: &Path,
    key: &str,
    within: Duration,
) -> Outcome {
    let sql = format!(
        "{DISABLE_LOGGING_SQL} SET password_encryption = 'scram-sha-256';
         SELECT 'CREATE ROLE {ROLE}' WHERE to_regrole('{ROLE}') IS NULL \\gexec
         BEGIN;
         SET LOCAL lock_timeout = {};
         ALTER ROLE {ROLE} LOGIN REPLICATION INHERIT PASSWORD '{key}'
             CONNECTION LIMIT -1 VALID UNTIL 'infinity';
         COMMIT;",
        within.as_millis() / 2
    );
    session.query(&sql, within)?;
    let sum = checksum(session, within)?;
    files::put(&directory.join(ROLE_STATE_FILE), &format!("{key} {sum}"))
}

/// Resets the role if it has changed since [`reset`].
pub(super) fn repair(session: &mut Session, directory: &Path) -> Outcome {
    let note = files::read(&directory.join(ROLE_STATE_FILE)).unwrap_or_default();
    match note.split_once(' ') {
        Some((key, sum)) if sum != checksum(session, QUERY_TIMEOUT)? => {
            reset(session, directory, key, QUERY_TIMEOUT)
        }
        Some(_) | None => Ok(()),
    }
}

/// Grants the rights that the role lacks. Returns a fault if the server refuses that.
///
/// A grant on a function fires event triggers, and no setting stops those that are `ENABLE ALWAYS`
/// before version 17. They are disabled within the transaction, which no other session notices.
pub(super) fn grant_rights(session: &mut Session) -> Result<Option<String>, Trouble> {
    let functions = PG_REWIND_FUNCTIONS.join(", ");
    let may_execute = PG_REWIND_FUNCTIONS
        .map(|name| format!("has_function_privilege('{ROLE}', '{name}', 'EXECUTE')"))
        .join(" AND ");
    let sql = format!(
        "\\set ON_ERROR_STOP off
         BEGIN;
         SET LOCAL lock_timeout = 100;
         SELECT format('GRANT %I TO {ROLE}', rolname) FROM pg_roles
             WHERE rolname IN ('pg_checkpoint', 'pg_use_reserved_connections')
             AND NOT pg_has_role('{ROLE}', oid, 'USAGE') \\gexec
         SELECT 'GRANT CONNECT ON DATABASE postgres TO {ROLE}'
             WHERE NOT has_database_privilege('{ROLE}', 'postgres', 'CONNECT') \\gexec
         SELECT string_agg(format('ALTER EVENT TRIGGER %I DISABLE', evtname), ';'),
             'GRANT EXECUTE ON FUNCTION {functions} TO {ROLE}',
             string_agg(format('ALTER EVENT TRIGGER %I ENABLE %s', evtname,
                 CASE evtenabled WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END), ';')
             FROM pg_event_trigger WHERE evtenabled <> 'D' HAVING NOT ({may_execute}) \\gexec
         COMMIT;
         \\set ON_ERROR_STOP on"
    );
    let errors = session.query(&sql, QUERY_TIMEOUT)?;
    Ok(errors.first().map(|why| {
        format!("cannot grant {ROLE} the rights for a rewind; this is retried every second: {why}")
    }))
}

fn checksum(session: &mut Session, within: Duration) -> Result<String, Trouble> {
    let sql =
        format!("SELECT hashtext(concat(pg_authid)) FROM pg_authid WHERE rolname = '{ROLE}';");
    Ok(session.query(&sql, within)?.concat())
}
