//! `postgresql`: PostgreSQL 15 or later, with a synchronous standby on each other node of the group.
//!
//! | file | what it does |
//! |---|---|
//! | `settings` | the parameters, and where the programs are |
//! | `config`, `setup` | the administrator's configuration, and the one that the cluster makes of it |
//! | `server`, `session` | one server: its start, its stop, and queries to it |
//! | `wal`, `history` | how far a data directory reaches, and through which starts it has come |
//! | `primary` | the worker: it starts or promotes the server, checks it and stops it |
//! | `copy` | the standby part, which `leading` and `following` complete for the two roles |
//! | `role` | the database role of the standbys |
//! | `links` | which standbys have every commit |
//! | `refill` | making a data directory fit to follow: rewinding it, or copying it anew |
//! | `audit` | what is wrong with the configuration, and what stands in for a broken file |
//! | `archive`, `slots` | what else has to survive a move: log that is not archived, and failover slots |
//!
//! Invariants:
//! * a primary admits no clients and archives nothing until its start is recorded;
//! * data that last ran as a primary starts as one. A standby is promoted only when it has replayed
//!   all that it has stored;
//! * a standby connects only with the password of one start, and has that start's history before;
//! * the primary runs in the group, and is frozen with it. A standby runs outside until it is
//!   promoted;
//! * a data directory with another system identifier is never changed.

mod archive;
mod audit;
mod config;
mod copy;
mod following;
mod history;
mod leading;
mod links;
mod primary;
mod refill;
mod role;
mod server;
mod session;
mod settings;
mod setup;
mod slots;
mod wal;

pub(super) use copy::{standby, survey};

use super::{Kind, Place, Trouble};

/// A replicated database by its parameters.
///
/// # Errors
/// What is wrong with the parameters.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    Ok(Box::new(primary::Primary::new(place)?))
}
