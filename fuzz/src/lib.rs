//! The fuzz harnesses. There is one for each file of [`scsi::wire`], and others cover the state
//! image of [`scsi::logical_unit`], network input ([`scsi::iscsi`]), the schedules of
//! [`scsi::device::schedule`], the regions of [`qlog`], the signatures on disks, elections, and what
//! a cluster node gets from its peers, its clients and its files.
//!
//! A harness feeds arbitrary bytes to a parser. The parser must not panic or return more data than
//! it received. Every accepted value must round-trip through its encoding. The harness returns
//! whether the parser accepted anything, so tests can check that a corpus has both accepted and
//! rejected inputs. No harness opens a file or a socket, or starts a program.
//!
//! * `cargo test -p fuzz` runs the harnesses over the stored corpus and a bounded set of mutations.
//! * `fuzz/run cdb` runs one under libFuzzer, with the stable toolchain. Each finding becomes a
//!   file in `corpus/`, named after the bug.
//!
//! [`TARGETS`] is the authoritative list. A test checks the manifest, `fuzz_targets/` and `corpus/`
//! against it.

mod cluster;
mod configuration;
mod election;
mod heartbeat_seal;
mod hosted_disk;
mod iscsi;
mod level_migration;
mod log_image;
mod logical_unit;
mod mutate;
mod node_message;
mod sample_cluster;
mod schedule;
mod service_request;
mod signatures;
mod update;
mod wire;

pub use cluster::{cluster_copy, cluster_datagram, cluster_invitation};
pub use configuration::{configuration_file, pacemaker_import};
pub use election::{elect_request, election_keys};
pub use heartbeat_seal::heartbeat_seal;
pub use hosted_disk::hosted_disk;
pub use iscsi::{iscsi_pdu, iscsi_target, iscsi_text};
pub use level_migration::level_migration;
pub use log_image::{ChecksumFixes, SparseImage, log_image};
pub use logical_unit::logical_unit;
pub use mutate::mutations;
pub use node_message::{node_message, node_question};
pub use schedule::schedule;
pub use service_request::service_request;
pub use signatures::disk_signatures;
pub use update::{update_copy, update_parcel, update_record};
pub use wire::{
    capacity, cdb, inquiry, luns, mode, nvme_command, nvme_identify, nvme_report, opcodes,
    persistent_in, persistent_out, sense, transport_id, transport_id_text, vpd,
};

/// A target's name and its harness, which returns whether any parser accepted the input.
pub type Target = (&'static str, fn(&[u8]) -> bool);

macro_rules! targets {
    ($($name:ident),* $(,)?) => {
        /// Every target.
        pub const TARGETS: &[Target] = &[$((stringify!($name), $name)),*];
    };
}

targets! {
    capacity,
    cdb,
    cluster_copy,
    cluster_datagram,
    cluster_invitation,
    configuration_file,
    disk_signatures,
    elect_request,
    election_keys,
    heartbeat_seal,
    hosted_disk,
    inquiry,
    iscsi_pdu,
    iscsi_target,
    iscsi_text,
    level_migration,
    log_image,
    logical_unit,
    luns,
    mode,
    node_message,
    node_question,
    nvme_command,
    nvme_identify,
    nvme_report,
    opcodes,
    pacemaker_import,
    persistent_in,
    persistent_out,
    schedule,
    sense,
    service_request,
    transport_id,
    transport_id_text,
    update_copy,
    update_parcel,
    update_record,
    vpd,
}
