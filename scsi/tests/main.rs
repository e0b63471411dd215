//! The integration tests of `scsi`, as one program.

mod all_paths;
mod emulated;
#[cfg(all(feature = "initiator", feature = "target"))]
mod iscsi_loopback;
mod logical_unit;
mod wire_reads_the_emulated_unit;
