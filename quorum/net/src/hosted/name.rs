//! The name of a hosted disk: `node:a@10.0.0.1:3343+10.1.0.1:3343/FINGERPRINT`.
//!
//! Only the fingerprint identifies the disk. The machine name is for display. A node uses the
//! addresses only until its database provides newer ones. A disk name therefore stays valid when
//! the machine is renamed or moved.

use super::file::BLOCK_COUNT;
use crate::identity::Fingerprint;
use crate::random::sha256;
use data_encoding::HEXLOWER;
use quorum_core::ids::ClusterId;
use quorum_core::views::{DiskPlace, check_name};
use scsi::logical_unit::Config;
use std::fmt;
use std::net::SocketAddr;

/// More addresses would not fit into the database's key for a disk name.
const ADDRESSES_MAX: usize = 8;

/// What kind of machine hosts a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HostKind {
    /// A node of the cluster.
    Node,
    /// A witness.
    Witness,
}

impl HostKind {
    const fn word(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Witness => "witness",
        }
    }
}

/// A quorum disk that a machine hosts in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiskName {
    /// The kind of host.
    pub kind: HostKind,
    /// The host's name when this disk name was created.
    pub host: String,
    /// The host's listen addresses when this disk name was created.
    pub addresses: Vec<SocketAddr>,
    /// The fingerprint of the host's key.
    pub fingerprint: Fingerprint,
}

impl DiskName {
    /// Creates the name of a machine's disk. Addresses after the eighth are omitted.
    #[must_use]
    pub fn new(kind: HostKind, host: &str, listen: &[SocketAddr], key: Fingerprint) -> Self {
        Self {
            kind,
            host: host.to_owned(),
            addresses: listen.iter().copied().take(ADDRESSES_MAX).collect(),
            fingerprint: key,
        }
    }

    /// Parses the name of a hosted disk. Returns `None` for any other kind of disk.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (word, rest) = text.split_once(':')?;
        let mut kinds = [HostKind::Node, HostKind::Witness].into_iter();
        let kind = kinds.find(|kind| kind.word() == word)?;
        let (rest, fingerprint) = rest.rsplit_once('/')?;
        let (host, addresses) = rest.rsplit_once('@')?;
        check_name(host).ok()?;
        let addresses = addresses.split('+').take(ADDRESSES_MAX);
        let addresses = addresses.map(|address| address.parse().ok());
        Some(Self {
            kind,
            host: host.to_owned(),
            addresses: addresses.collect::<Option<_>>()?,
            fingerprint: fingerprint.parse().ok()?,
        })
    }

    /// The short form for messages, such as `node a`.
    #[must_use]
    pub fn machine(&self) -> String {
        format!("{} {}", self.kind.word(), self.host)
    }

    /// Returns the disk's entry in this cluster's database.
    #[must_use]
    pub fn place(&self, cluster: ClusterId) -> DiskPlace {
        DiskPlace::new(wwid(cluster, self.fingerprint), self.to_string(), None)
    }
}

impl fmt::Display for DiskName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        let (word, addresses) = (self.kind.word(), addresses.join("+"));
        write!(f, "{word}:{}@{addresses}/{}", self.host, self.fingerprint)
    }
}

/// Returns the configuration of the logical unit that the machine hosts for the cluster. The serial
/// number stays the same if the backing file is replaced.
pub(super) fn logical_unit_config(cluster: ClusterId, host: Fingerprint) -> Config {
    let sum = sha256(&[&cluster.0[..], &host.0[..]].concat());
    Config {
        blocks: BLOCK_COUNT,
        serial: HEXLOWER.encode(&sum[..16]),
        ..Config::default()
    }
}

pub(super) fn wwid(cluster: ClusterId, host: Fingerprint) -> String {
    format!("naa.{:016x}", logical_unit_config(cluster, host).naa())
}
