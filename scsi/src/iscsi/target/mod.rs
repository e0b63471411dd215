//! The target: serves a file-backed [`crate::logical_unit`] to any initiator.
//!
//! ```text
//!   sockets ─ bytes ─► Target (pure) ─► connections ─► login, session ─► LogicalUnit ─► Store
//!      ▲                  │                                             (blocks, APTPL state)
//!      └─── bytes ────────┘   server: one thread with one poll loop, which also does file I/O
//! ```
//!
//! | file | responsibility |
//! |---|---|
//! | `portal` | connections and session lifetimes (pure) |
//! | `login` | access control and negotiation (pure) |
//! | `session` | PDUs of the full feature phase; command ordering (pure) |
//! | `command` | a SCSI command's data and response (pure) |
//! | `function` | task management (pure) |
//! | `backend` | the unit, its store, and scheduled faults |
//! | `quirks`, `hidden_path` | named quirks of real arrays and hypervisors |
//! | `store` | the file: blocks, and the state that survives a power loss |
//! | `server` | sockets, the clock and shutdown |
//!
//! Invariants:
//! * An initiator name and an ISID identify a nexus. A new login with the same pair terminates the
//!   old session (RFC 7143 6.3.5). Registrations belong to the nexus, not to the session.
//! * The changes of a PERSISTENT RESERVE OUT with APTPL are durable before the response is sent.
//! * Connections, sessions, tasks, buffered write data and responses queued for a slow reader are
//!   all bounded.
//! * No input causes a panic. A protocol violation only costs the offender its connection.
//!
//! The target is single-threaded, so a command that waits for file I/O blocks the others, as it
//! would on a small disk. Using one thread keeps the ordering of commands and writes simple.

mod backend;
mod command;
mod function;
mod hidden_path;
mod login;
mod portal;
mod quirks;
mod server;
mod session;
mod store;
#[cfg(test)]
mod tests;

pub use backend::{Backend, Store};
pub use portal::{CONNECTIONS_MAX, ConnectionId, SESSIONS_MAX, Settings, Target};
pub use quirks::Quirk;
pub use server::{ServeError, Server};
pub use store::{FileStore, StoreError, is_valid_serial};

/// The one logical unit.
const LUN: u16 = 0;

/// The relative identifier of the only target port, also used as its portal group tag.
const TARGET_PORT: u16 = 1;

/// The longest data segment that the target accepts.
const RECEIVE_BYTES_MAX: u32 = 256 * 1024;
