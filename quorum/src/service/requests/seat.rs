//! This machine's seat. Only a program on the machine itself has a use for it.

use crate::service::node::Seat;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Another seat for this machine: its service begins a new life with it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Reseat {
    /// The seat.
    pub seat: Seat,
    /// What the machine knew belongs to its former place, and is set aside.
    pub anew: bool,
    /// Its addresses are new, and the others have to hear of them.
    #[serde(default)]
    pub moved: bool,
}

/// The seat is this machine's when its service has begun its new life.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Taken {
    /// Always true.
    pub taken: bool,
}
