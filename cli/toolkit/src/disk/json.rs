//! The JSON types that several `qctl disk` documents share.

use super::condition::{self, Condition};
use super::session::DiskInfo;
use crate::common::words;
use quorum_arbiter::disk::classify::KeyFormat;
use schemars::JsonSchema;
use scsi::disk::{Usage, UsageKind};
use scsi::procedures::own::Attribution;
use scsi::reservation::{self, AttentionKind, NexusId, ReservationType};
use scsi::session::{PathAttention, Reading};
use serde::Serialize;

/// Converts each item to its JSON type.
pub(super) fn convert_all<T: Into<U>, U>(items: impl IntoIterator<Item = T>) -> Vec<U> {
    items.into_iter().map(Into::into).collect()
}

/// A reservation key: 0x and hexadecimal digits.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Key(#[schemars(pattern("^0x[0-9a-f]{1,16}$"))] String);

impl From<reservation::Key> for Key {
    fn from(key: reservation::Key) -> Self {
        Self(key.to_string())
    }
}

/// The name of a reservation type.
#[derive(Serialize, JsonSchema)]
#[schemars(extend("enum" = ReservationType::ALL.map(ReservationType::name)))]
pub(crate) struct Type(&'static str);

impl From<ReservationType> for Type {
    fn from(kind: ReservationType) -> Self {
        Self(kind.name())
    }
}

/// A disk's name and identity.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Disk {
    /// The disk, as the user named it.
    name: String,
    vendor: Option<String>,
    model: Option<String>,
    revision: Option<String>,
    serial: Option<String>,
    /// The disk's world-wide name, which is the same on every path.
    wwid: Option<String>,
    transport: Option<String>,
    /// `host:channel:target:lun`
    address: Option<String>,
    block_count: Option<u64>,
    block_bytes: Option<u32>,
    size_bytes: Option<u64>,
}

impl From<&DiskInfo> for Disk {
    fn from(about: &DiskInfo) -> Self {
        let identity = &about.identity;
        Self {
            name: about.name.clone(),
            vendor: identity.vendor.clone(),
            model: identity.model.clone(),
            revision: identity.revision.clone(),
            serial: identity.serial.clone(),
            wwid: identity.wwid.clone(),
            transport: identity.transport.clone(),
            address: identity.address.map(|address| address.to_string()),
            block_count: identity.block_count,
            block_bytes: identity.block_bytes,
            size_bytes: identity.size_bytes(),
        }
    }
}

/// A persistent reservation.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Reservation {
    /// The holder's key, or null if every registrant is a holder.
    key: Option<Key>,
    #[serde(rename = "type")]
    kind: Type,
}

impl From<reservation::Reservation> for Reservation {
    fn from(held: reservation::Reservation) -> Self {
        Self {
            key: held.key.map(Key::from),
            kind: held.kind.into(),
        }
    }
}

/// A registration, as the disk reports it.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Entry {
    key: Key,
    /// The registrant, if the disk reports it.
    nexus: Option<String>,
    /// The node and cluster that the key identifies, if an arbiter registered the key.
    owner: Option<String>,
    /// The software whose key format this is: qctl, fence_qctl, fence_scsi, lvmpersist or veritas.
    #[serde(skip_serializing_if = "Option::is_none")]
    guessed_software: Option<&'static str>,
    /// Whether this registrant is the holder, or null if the disk does not report the holder.
    holder: Option<bool>,
    all_target_ports: bool,
}

impl From<&reservation::Registration> for Entry {
    fn from(entry: &reservation::Registration) -> Self {
        Self {
            key: entry.key.into(),
            nexus: entry.nexus.as_ref().map(NexusId::to_string),
            owner: words::key_owner(entry.key),
            guessed_software: KeyFormat::of(entry.key).map(KeyFormat::software),
            holder: entry.holder,
            all_target_ports: entry.all_target_ports,
        }
    }
}

/// A registration, and whether it is this host's.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Registration {
    #[serde(flatten)]
    entry: Entry,
    /// Whether the registration belongs to one of this host's paths, or null if that is unknown.
    own: Option<bool>,
    /// The path that the registration belongs to.
    path: Option<String>,
}

/// A disk's reservation state.
#[derive(Serialize, JsonSchema)]
pub(crate) struct State {
    #[serde(flatten)]
    persistent: Persistent,
    /// Whether an SPC-2 reservation shuts this path out.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["admitted", "shut-out", "unclear"]))]
    spc2: Option<&'static str>,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Persistent {
    Read {
        generation: u32,
        reservation: Option<Reservation>,
        registrations: Vec<Registration>,
    },
    Unreadable {
        /// Why the persistent state cannot be read.
        unreadable: String,
    },
}

impl State {
    /// Adds that another nexus has an SPC-2 reservation, if it has.
    pub(super) fn with_shut_out(self, is_shut_out: bool) -> Self {
        Self {
            spc2: is_shut_out.then_some(condition::Admission::ShutOut.name()),
            ..self
        }
    }

    pub(super) fn unreadable(why: &str) -> Self {
        Self {
            persistent: Persistent::Unreadable {
                unreadable: why.to_owned(),
            },
            spc2: None,
        }
    }
}

impl From<&Reading> for State {
    fn from(reading: &Reading) -> Self {
        let registrations = reading.entries().map(|(entry, own)| {
            let (own, path) = match own {
                Attribution::Path(index) => (Some(true), Some(reading.paths[index].clone())),
                Attribution::Other => (Some(false), None),
                Attribution::Unknown => (None, None),
            };
            Registration {
                entry: entry.into(),
                own,
                path,
            }
        });
        Self {
            persistent: Persistent::Read {
                generation: reading.state.generation,
                reservation: reading.state.reservation.map(Reservation::from),
                registrations: registrations.collect(),
            },
            spc2: None,
        }
    }
}

impl From<&Condition> for State {
    fn from(condition: &Condition) -> Self {
        let state = match &condition.persistent {
            Ok(reading) => Self::from(reading),
            Err(why) => Self::unreadable(why),
        };
        Self {
            spc2: condition.admission.as_ref().map(condition::Admission::name),
            ..state
        }
    }
}

/// A unit attention, and the path that received it.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Attention {
    path: String,
    asc: String,
    ascq: String,
    #[serde(with = "AttentionName")]
    kind: AttentionKind,
}

impl From<&PathAttention> for Attention {
    fn from(observed: &PathAttention) -> Self {
        Self {
            path: observed.path.clone(),
            asc: format!("{:#04x}", observed.attention.asc),
            ascq: format!("{:#04x}", observed.attention.ascq),
            kind: observed.attention.kind(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
#[serde(remote = "AttentionKind", rename_all = "kebab-case")]
enum AttentionName {
    PowerOn,
    Reset,
    NexusLoss,
    ReservationsPreempted,
    ReservationsReleased,
    RegistrationsPreempted,
    CommandsCleared,
    Other,
}

/// A use of the disk on this host.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Use {
    node: String,
    kind: UseKind,
    text: String,
}

impl From<&Usage> for Use {
    fn from(usage: &Usage) -> Self {
        Self {
            node: usage.node.clone(),
            kind: match usage.kind {
                UsageKind::Mounted { .. } => UseKind::Mounted,
                UsageKind::Root => UseKind::Root,
                UsageKind::Swap => UseKind::Swap,
                UsageKind::HeldBy { .. } => UseKind::Held,
                UsageKind::Unknown { .. } => UseKind::Unknown,
            },
            text: usage.to_string(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum UseKind {
    Mounted,
    Root,
    Swap,
    Held,
    Unknown,
}
