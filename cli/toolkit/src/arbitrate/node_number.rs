//! The number of a node that was given none. It is derived from the machine's ID, so that it is
//! stable across restarts. If another host turns out to have the same, a random one is stored.

use quorum_arbiter::arbiter::host_file_name;
use quorum_arbiter::host::random::random_u32;
use quorum_arbiter::setup::{state_dir_of, unique_name};
use quorum_host::files::{self, DEFAULT_MODE};
use quorum_protocol::arbitration::NodeNumber;
use scsi::disk::{AccessMethod, Disk};
use scsi::hash::fnv1a64;
use std::num::NonZeroU8;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// This host's default number for one disk.
pub(super) struct DefaultNode {
    pub(super) number: NodeNumber,
    /// Where the number comes from.
    pub(super) origin: &'static str,
    file: PathBuf,
}

impl DefaultNode {
    pub(super) fn of(disk: &Disk, simulated_host: Option<&Path>) -> Self {
        let emulated = (disk.paths.iter()).find(|path| path.way == AccessMethod::Emulated);
        // Each nexus of an emulated disk counts as a separate machine.
        let (seed, origin) = match emulated {
            Some(path) => (
                format!("{} {}", machine_id(), path.name),
                "derived from its nexus name",
            ),
            None => (machine_id(), "derived from this machine's id"),
        };
        let hash = fnv1a64(seed.as_bytes());
        let name = host_file_name("node", &[&format!("{hash:x}"), &unique_name(disk)]);
        let file = state_dir_of(simulated_host).join(name);
        let stored = fs::read_to_string(&file).unwrap_or_default();
        let (number, origin) = match stored.trim().parse::<NonZeroU8>() {
            Ok(number) => (NodeNumber(number.get()), "chosen after a collision"),
            Err(_) => (number_from(hash), origin),
        };
        Self {
            number,
            origin,
            file,
        }
    }

    /// Stores another number for the next attempt.
    pub(super) fn replace(&self) -> io::Result<()> {
        let step = u64::from(random_u32()? % 254);
        let line = format!("{}\n", number_from(u64::from(self.number.0) + step).0);
        files::replace(&self.file, DEFAULT_MODE, line.as_bytes())
    }
}

fn number_from(value: u64) -> NodeNumber {
    NodeNumber(u8::try_from(value % 255).unwrap_or(0) + 1)
}

fn machine_id() -> String {
    let id = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    match id.trim() {
        "" => (nix::unistd::gethostname().unwrap_or_default().display()).to_string(),
        id => id.to_owned(),
    }
}
