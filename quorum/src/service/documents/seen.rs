//! One line of a watch of the database.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a watcher is told.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Seen {
    /// The change. Whoever was cut off goes on behind it.
    pub position: String,
    /// This is all that stands there, and what was told before is void.
    pub anew: bool,
    /// The keys that were set, with their values.
    pub set: BTreeMap<String, String>,
    /// The keys that were deleted, with everything below them.
    pub deleted: Vec<String>,
    /// When, by the clock of the owner; none for what stood there already.
    pub time: Option<String>,
    /// Who has changed it.
    pub who: Option<String>,
    /// Why.
    pub reason: Option<String>,
}
