#![doc = include_str!("../README.md")]
//!
//! ## The layers below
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
//! | `iscsi` | the iSCSI protocol as values; initiator and target | by feature |
//! | `tcp` | faster retransmission on disk sockets | by feature |
//!
//! With no Cargo features enabled, this crate reaches no disk.

mod access;
mod compat;
pub mod device;
pub mod disk;
#[cfg(feature = "emulated")]
pub mod emulated;
pub mod internal;
#[cfg(feature = "iscsi")]
pub mod iscsi;
#[cfg(feature = "linux")]
pub mod linux;
pub mod logical_unit;
pub mod reservation;
pub mod reservations;
mod shared_disk;
pub mod size;
#[cfg(any(feature = "linux", feature = "initiator", feature = "target"))]
pub mod tcp;
pub mod wire;

pub use access::Access;
pub use shared_disk::{DiskError, FenceOutcome, Registrant, SharedDisk};
