//! The record of an `off`, from which any later owner can tell which machine it has hit.

use crate::ids::NodeNumber;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// An `off` that has been sent, or is about to be.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct SentOff {
    /// The identifier of the method.
    pub(crate) method: String,
    /// The other members that were running at the time, including the owner.
    pub(crate) bystanders: BTreeSet<NodeNumber>,
}

/// Formats the record as it is stored: the method, and the numbers of the nodes.
impl fmt::Display for SentOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.method)?;
        self.bystanders
            .iter()
            .try_for_each(|node| write!(f, " {}", node.0))
    }
}

impl FromStr for SentOff {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split(' ');
        let method = words.next().unwrap_or_default().to_owned();
        let bystanders: Result<_, _> = words.map(|word| word.parse().map(NodeNumber)).collect();
        let bystanders = bystanders.map_err(|_| "contains an invalid node number")?;
        Ok(Self { method, bystanders })
    }
}
