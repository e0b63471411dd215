#![doc = include_str!("../README.md")]
//!
//! ## The layers below
//!
//! The items above are stable. These layers can change in any release.
//!
//! | module | contents | I/O |
//! |---|---|---|
//! | [`wire`] | encoding and decoding: CDBs, sense data, parameter lists | no |
//! | [`reservation`] | keys, types, holders, operations and responses, as values | no |
//! | [`logical_unit`] | an in-memory logical unit: the rules for many nexuses | no |
//! | [`device`] | first seam: CDBs and resets; trace, delay and fault wrappers | in backends |
//! | [`reservations`] | second seam: [`reservation`] operations on any protocol | in backends |
//! | `emulated` | `emu:FILE`, a [`logical_unit`] shared through a file | feature `emulated` |
//! | [`disk`] | a disk opened by name: identity, paths and users | by feature |
//! | [`procedures`] | registering and fencing over all paths of a disk | through the disk |
//! | [`session`] | single commands on chosen paths, with their unit attentions | through the disk |
//! | `trial` | the destructive tests of a disk's reservation rules | feature `linux` |
//! | [`host`] | this host's lock files and mount table | by feature |
//! | `iscsi` | the iSCSI protocol as values; initiator and target | by feature |
//! | `tcp` | faster retransmission on disk sockets | by feature |
//!
//! With no Cargo features enabled, this crate reaches no disk.

mod access;
pub mod device;
pub mod disk;
#[cfg(feature = "emulated")]
pub mod emulated;
pub mod hash;
pub mod host;
#[cfg(feature = "iscsi")]
pub mod iscsi;
#[cfg(feature = "linux")]
pub mod linux;
pub mod logical_unit;
pub mod passwords;
pub mod procedures;
pub mod reservation;
pub mod reservations;
pub mod session;
mod shared_disk;
pub mod size;
#[cfg(any(feature = "linux", feature = "initiator", feature = "target"))]
pub mod tcp;
#[cfg(feature = "iscsi")]
pub mod text;
#[cfg(feature = "linux")]
pub mod trial;
pub mod wire;

pub use access::Access;
pub use disk::Identity;
pub use reservation::{Key, PersistentState, ReservationType};
pub use shared_disk::{DiskError, FenceOutcome, Registrant, SharedDisk};
