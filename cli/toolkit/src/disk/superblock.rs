//! The values of a log's superblock that both `qctl disk` and `qctl log` print.

use schemars::JsonSchema;
use serde::Serialize;

/// An epoch, a generation or another counter of a log.
#[derive(JsonSchema)]
pub(crate) struct Number(#[schemars(with = "String", pattern("^[0-9]+$"))] u64);

impl Serialize for Number {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.format_into(&mut core::fmt::NumBuffer::new()))
    }
}

impl From<u64> for Number {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl From<qlog::Epoch> for Number {
    fn from(epoch: qlog::Epoch) -> Self {
        Self(epoch.0)
    }
}

impl From<qlog::Generation> for Number {
    fn from(generation: qlog::Generation) -> Self {
        Self(generation.0)
    }
}

/// The owner of an epoch.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Owner {
    node: u32,
    /// The reservation key with which the node held the disk, or 0x0 for none.
    #[schemars(pattern("^0x[0-9a-f]{1,16}$"))]
    key: String,
}

impl From<qlog::Owner> for Owner {
    fn from(owner: qlog::Owner) -> Self {
        Self {
            node: owner.node,
            key: format!("{:#x}", owner.key),
        }
    }
}

pub(crate) fn describe_owner(owner: qlog::Owner) -> String {
    format!("node {} (key {:#x})", owner.node, owner.key)
}

/// Returns the " of cluster NAME" suffix for a log, or an empty string if it has no cluster.
pub(crate) fn cluster_suffix(name: &str) -> String {
    if name.is_empty() {
        String::new()
    } else {
        format!(" of cluster {name:?}")
    }
}
