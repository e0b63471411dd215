//! The changes that a node requests about a resource's files.

use crate::change::Verb;
use crate::resource::Unit;
use crate::views::one_line;
use crate::wire;
use minicbor::{Decode, Encode};

/// A change to what the log knows about a resource's files.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Update {
    /// The packed files.
    #[n(0)]
    Files(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// Why the log lacks the newest files, or `None` if it has them again.
    #[n(1)]
    Failure(#[n(0)] Option<String>),
}

impl Update {
    /// Returns the verb that requests this change at the cluster's level.
    #[must_use]
    pub fn into_verb(self, unit: &Unit) -> Verb {
        let (group, resource) = (unit.group.clone(), unit.resource.clone());
        match self {
            update @ (Self::Files(_) | Self::Failure(_)) => Verb::RecordFiles {
                group,
                resource,
                assignment: unit.assignment,
                update: wire::to_bytes(&update),
            },
        }
    }

    /// Returns the reason for the log entry.
    #[must_use]
    pub fn describe(&self, unit: &Unit) -> String {
        let files = format!("the files of {}.{}", unit.group, unit.resource);
        match self {
            Self::Files(_) => format!("{files} have changed"),
            Self::Failure(Some(why)) => one_line(&format!("{files} could not be stored: {why}")),
            Self::Failure(None) => format!("{files} are stored again"),
        }
    }
}
