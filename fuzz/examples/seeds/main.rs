//! Writes the seed corpus: typical disk responses built from typed values, logical unit states,
//! fault schedules, log images and messages between nodes.
//!
//! Run `cargo run -p fuzz --example seeds` after adding a format. Other files in the corpus are
//! left untouched. Seeds that are text exist only as such files.

mod cluster;
mod election;
mod emulator;
mod iscsi;
mod log_image;
mod nvme;
mod peers;
mod signatures;
mod wire;

use std::path::Path;
use std::{fs, io};

fn main() -> io::Result<()> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    for (target, seeds) in seeds() {
        let directory = corpus.join(target);
        fs::create_dir_all(&directory)?;
        for (name, bytes) in seeds {
            fs::write(directory.join(name), bytes)?;
        }
    }
    Ok(())
}

type Seeds = Vec<(String, Vec<u8>)>;

fn named_seeds(seeds: Vec<(&str, Vec<u8>)>) -> Seeds {
    let own = |(name, bytes): (&str, Vec<u8>)| (name.to_owned(), bytes);
    seeds.into_iter().map(own).collect()
}

fn seeds() -> Vec<(&'static str, Seeds)> {
    vec![
        ("capacity", wire::capacity()),
        ("cdb", wire::cdb()),
        ("cluster_copy", cluster::cluster_copy()),
        ("cluster_datagram", cluster::cluster_datagram()),
        ("cluster_invitation", cluster::cluster_invitation()),
        ("disk_signatures", signatures::disk_signatures()),
        ("election_keys", election::election_keys()),
        ("heartbeat_seal", peers::heartbeat_seal()),
        ("hosted_disk", peers::hosted_disk()),
        ("inquiry", wire::inquiry()),
        ("iscsi_pdu", iscsi::iscsi_pdu()),
        ("iscsi_target", iscsi::iscsi_target()),
        ("iscsi_text", iscsi::iscsi_text()),
        ("log_image", log_image::log_image()),
        ("logical_unit", emulator::logical_unit()),
        ("luns", wire::luns()),
        ("mode", wire::mode()),
        ("node_message", peers::node_message()),
        ("nvme_command", nvme::nvme_command()),
        ("nvme_identify", nvme::nvme_identify()),
        ("nvme_report", nvme::nvme_report()),
        ("opcodes", wire::opcodes()),
        ("persistent_in", wire::persistent_in()),
        ("persistent_out", wire::persistent_out()),
        ("schedule", emulator::schedule()),
        ("sense", wire::sense()),
        ("transport_id", wire::transport_id()),
        ("transport_id_text", wire::transport_id_text()),
        ("vpd", wire::vpd()),
    ]
}
