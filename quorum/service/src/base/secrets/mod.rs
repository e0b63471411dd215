//! The values of secrets in memory, where every part can read them.

mod value;

pub(crate) use value::SecretValue;

use quorum_core::secret::{Exchange, SecretId};
use std::collections::BTreeMap;

/// What this node and its peers have stored.
#[derive(Default)]
pub(crate) struct Holdings {
    pub(crate) values: BTreeMap<SecretId, SecretValue>,
    pub(crate) exchange: Exchange,
    /// The groups that this node cannot start for lack of a secret, each with the reason.
    pub(crate) unfit: BTreeMap<String, String>,
}
