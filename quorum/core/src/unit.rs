//! The identity of a running resource.

use crate::ids::Position;

/// Identifies a resource under one assignment of its group, so that commands and replies for
/// different assignments are never confused.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Unit {
    /// The group's name.
    pub group: String,
    /// The position of the assignment under which the resource runs.
    pub assignment: Position,
    /// The resource's name.
    pub resource: String,
}
