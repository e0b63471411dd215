//! The published formats of reservation keys.

use quorum_protocol::arbitration::{KeyParts, StopMark};
use scsi::procedures::temporary_key::is_test_key;
use scsi::reservation::Key;
use std::fmt;

/// The first byte of the key with which a group reserves its data disks.
pub const DATA_DISK_MAGIC: u8 = 0xa8;
/// The first byte of a key that `fence_qctl` derives from a node's name.
pub const FENCE_AGENT_MAGIC: u8 = 0xfe;

/// The software whose format a key has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyFormat {
    /// `arbitrate`, an election or a cluster's node.
    Arbiter(KeyParts),
    /// A cluster's group.
    DataDisk,
    /// One command of `qctl`.
    Test,
    /// Our fence agent.
    FenceQctl,
    /// 16 bits of a hash of the cluster's name, and 16 bits for the node.
    FenceScsi,
    /// `0x100000`, 24 bits of generation, and this host ID (lvmpersist(8)).
    Lvm(u16),
    /// `VF` and six hexadecimal digits in ASCII, for this cluster and node.
    VeritasCoordinator(u16, u8),
    /// The letter `A` plus this node's ID, and then `VCS` or `PGR`.
    VeritasData(u8),
}

impl KeyFormat {
    /// Returns the format that `key` has, if any.
    #[must_use]
    pub fn of(key: Key) -> Option<Self> {
        if let Some(parts) = KeyParts::decode(key) {
            return Some(Self::Arbiter(parts));
        }
        if is_test_key(key) {
            return Some(Self::Test);
        }
        match key.get().to_be_bytes() {
            [DATA_DISK_MAGIC, ..] => Some(Self::DataDisk),
            [FENCE_AGENT_MAGIC, ..] => Some(Self::FenceQctl),
            [0, 0, 0, 0, high, low, ..] => (high | low != 0).then_some(Self::FenceScsi),
            [0x10, 0, 0, .., high, low] => {
                let host = u16::from_be_bytes([high, low]);
                (1..=2000).contains(&host).then_some(Self::Lvm(host))
            }
            [b'V', b'F', digits @ ..] => {
                let append =
                    |number: u32, digit: &u8| Some(number << 4 | char::from(*digit).to_digit(16)?);
                let [_, high, low, node] = digits.iter().try_fold(0, append)?.to_be_bytes();
                Some(Self::VeritasCoordinator(
                    u16::from_be_bytes([high, low]),
                    node,
                ))
            }
            [letter, b'V', b'C', b'S', ..] | [letter, b'P', b'G', b'R', ..] => {
                letter.checked_sub(b'A').map(Self::VeritasData)
            }
            _ => None,
        }
    }

    /// Returns the software's name, as JSON has it.
    #[must_use]
    pub const fn software(self) -> &'static str {
        match self {
            Self::Arbiter(_) | Self::DataDisk | Self::Test => "qctl",
            Self::FenceQctl => "fence_qctl",
            Self::FenceScsi => "fence_scsi",
            Self::Lvm(_) => "lvmpersist",
            Self::VeritasCoordinator(..) | Self::VeritasData(_) => "veritas",
        }
    }
}

impl fmt::Display for KeyFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("looks like ")?;
        match self {
            Self::Arbiter(parts) if let Some(mark) = StopMark::decode(parts.encode()) => {
                write!(f, "qctl, {mark}")
            }
            Self::Arbiter(KeyParts {
                cluster,
                node,
                serial,
            }) => {
                write!(
                    f,
                    "qctl, node {} of cluster {cluster}, serial {serial}",
                    node.0
                )
            }
            Self::DataDisk => f.write_str("qctl, a group's data disk"),
            Self::Test => f.write_str("qctl, a test key"),
            Self::FenceQctl | Self::FenceScsi => f.write_str(self.software()),
            Self::Lvm(host) => write!(f, "lvmpersist, host {host}"),
            Self::VeritasCoordinator(cluster, node) => {
                write!(f, "Veritas, node {node} of cluster {cluster}")
            }
            Self::VeritasData(node) => write!(f, "Veritas, node {node}"),
        }
    }
}
