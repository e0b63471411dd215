//! `postgresql`: PostgreSQL 15 or later, with a synchronous standby on each other node of the
//! group.
//!
//! | file | purpose |
//! |---|---|
//! | `declaration` | what the rest of the program knows of this type |
//! | `settings` | the parameters, and where the programs are |
//! | `config`, `setup` | the administrator's configuration, and the one derived from it |
//! | `server`, `session` | starting, stopping and querying one server |
//! | `wal`, `history` | the end of a data directory's WAL, and the list of its starts |
//! | `primary` | the worker, which starts or promotes the server, checks it and stops it |
//! | `copy` | the standby part, which `leading` and `following` complete for the two roles |
//! | `role` | the database role of the standbys |
//! | `tls` | the certificate that encrypts replication by default |
//! | `links` | which standbys have every commit |
//! | `refill` | preparing a data directory to follow, by a rewind or a full copy |
//! | `audit` | configuration errors, and fallbacks for broken files |
//! | `readiness`, `layout` | what the databases need from this host, and where their files are |
//! | `archive`, `slots` | what else must survive a move: unarchived WAL and failover slots |
//! | `unreplicated` | what the WAL does not carry, which `user_slots` and `unlogged` read |
//!
//! Invariants:
//! * a primary admits no clients and archives nothing until its start is recorded;
//! * data that last ran as a primary starts as one. A standby is promoted only when it has replayed
//!   all that it has stored;
//! * a standby connects only with the password of one start, after recording that start's history;
//! * the primary runs in the group, and is frozen with it. A standby runs outside until it is
//!   promoted;
//! * a data directory with another system identifier is never changed.

mod archive;
mod audit;
mod config;
mod copy;
mod declaration;
mod following;
mod history;
mod layout;
mod leading;
mod links;
mod primary;
mod readiness;
mod refill;
mod role;
mod server;
mod session;
mod settings;
mod setup;
mod slots;
mod tls;
mod unlogged;
mod unreplicated;
mod user_slots;
mod wal;

pub(super) use declaration::DECLARATION;

use super::{Kind, Place, Trouble};

/// Creates a replicated database resource from its parameters.
///
/// # Errors
/// Fails if the parameters are invalid.
pub(super) fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    Ok(Box::new(primary::Primary::new(place)?))
}
