#![doc = include_str!("../README.md")]
//!
//! ## The log itself
//!
//! Use the layer below [`Store`] for group commit from many threads, or for your own storage.
//! Unlike the items above, it can change in any release.
//!
//! ```text
//!   append ──► open batch ──► one frame, one write, one flush ──► acknowledged
//!                                    │
//!   region:  superblock slots │ segment ring │ catalogues │ chunks │ superblock slots
//!                                    │              ▲
//!   open   ◄── replay: checkpoint, then every acknowledged record
//!              (or an error, but never a shorter log)
//! ```
//!
//! A log lives in a *region*, which can be any [`Storage`]: a zero-filled file of fixed size, a
//! partition or a LUN. The crate's `FORMAT.md` specifies the on-disk format. It also explains, for
//! each step, why no crash can lose an acknowledged record or invent one.
//!
//! * [`create`] formats a region. [`open`] reads and replays one without writing.
//! * [`Recovered::claim`] starts an epoch and returns a [`Log`], which appends, commits and
//!   checkpoints.
//! * [`salvage`](salvage()) copies the intact data to a new log, which opens after [`activate`].
//!   [`inspect`] reports the health of every part.
//!
//! Invariants:
//! * After any crash, acknowledged ⊆ recovered ⊆ submitted.
//! * Good data is never overwritten before its replacement has been flushed and, where the log
//!   relies on it, read back.
//! * A failed write or flush poisons the handle. Nothing later is acknowledged, and no caller
//!   hangs.
//! * Bytes from a region are untrusted. They parse to a value, or to an error that gives the
//!   problem, its location and a remedy.
//! * A full log is reported before anything is written.

mod buffer;
mod catalogue;
mod claim;
mod error;
mod frame;
mod guards;
#[cfg(feature = "file")]
mod huge;
mod ids;
pub mod inspect;
mod layout;
mod log;
pub mod maintenance;
mod moving;
#[cfg(feature = "pieces")]
#[doc(hidden)]
pub mod pieces;
mod recover;
mod salvage;
mod segment;
mod state;
pub mod storage;
mod sum;
mod superblock;
mod terms;
mod words;

pub use buffer::Aligned;
pub use claim::{Claim, Fencing, Owner, Proof};
pub use error::{ClaimError, Corrupt, CreateError, OpenError, Poisoned, WriteError};
#[doc(hidden)]
pub use guards::{Guard, Guards};
pub use ids::{Epoch, Generation, LogId, Lsn};
pub use layout::{Format, FormatError, Layout, MAX_OBJECT_BYTES, MAX_OBJECTS, MAX_RECORD_BYTES};
pub use log::activate::{ActivateError, activate};
pub use log::{Log, Position, Ticket, create, create_with};
#[doc(hidden)]
pub use recover::open_with;
pub use recover::{Entry, Note, Recovered, Replay, Root, open, peek, prefetch_checkpoint};
pub use salvage::{SalvageError, Salvaged, salvage};
pub use state::{State, StateError, Store, StoreError, StoreReader, Usage};
pub use storage::Storage;
pub use superblock::{Cluster, Inactive, Parked};
