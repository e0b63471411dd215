//! The faults that a resource type finds and describes itself.
//!
//! Nodes exchange such a fault as one JSON object: `reason` is the type's name, and the other
//! fields are the type's own. The receiver decodes them through the declaration of that type.

use super::table::{declaration_of, kinds};
use quorum_core::conditions::Kind;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::fmt::Debug;
use std::sync::Arc;

/// What is wrong with a running resource. Its serialized form is a wire format.
pub(super) trait Fault: Debug + Send + Sync + 'static {
    /// Returns the faults on this node, in a stable order. Runs every second on the node's thread,
    /// so it may read only the runtime directory.
    fn find(cluster: &str) -> Vec<Self>
    where
        Self: Sized;

    /// Returns the kind of condition.
    fn kind(&self) -> Kind;

    /// Returns a sentence that names the node.
    fn describe(&self, node: &str) -> String;

    /// Returns what the operator can do.
    fn next_step(&self, node: &str) -> String;
}

/// Finds and decodes the faults of one resource type, whose name is the first argument.
#[derive(Clone, Copy, Debug)]
pub(super) struct FaultProbe {
    find: fn(&'static str, &str) -> Vec<TypeFault>,
    decode: fn(&'static str, Value) -> serde_json::Result<TypeFault>,
}

impl FaultProbe {
    pub(super) const fn of<F: Fault + Serialize + DeserializeOwned>() -> Self {
        Self {
            find: |reason, cluster| {
                let found = F::find(cluster).into_iter();
                found
                    .filter_map(|one| TypeFault::new(reason, one).ok())
                    .collect()
            },
            decode: |reason, fields| TypeFault::new(reason, F::deserialize(fields)?),
        }
    }
}

/// A fault of a resource of any type.
#[derive(Clone, Debug, Serialize)]
pub struct TypeFault {
    reason: &'static str,
    #[serde(flatten)]
    fields: Value,
    #[serde(skip)]
    fault: Arc<dyn Fault>,
}

impl TypeFault {
    fn new(reason: &'static str, fault: impl Fault + Serialize) -> serde_json::Result<Self> {
        Ok(Self {
            reason,
            fields: serde_json::to_value(&fault)?,
            fault: Arc::new(fault),
        })
    }

    /// Returns the kind of condition.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.fault.kind()
    }

    /// Returns a sentence that names the node.
    #[must_use]
    pub fn sentence(&self, node: &str) -> String {
        self.fault.describe(node)
    }

    /// Returns what the operator can do.
    #[must_use]
    pub fn advice(&self, node: &str) -> String {
        self.fault.next_step(node)
    }
}

impl PartialEq for TypeFault {
    fn eq(&self, other: &Self) -> bool {
        self.reason == other.reason && self.fields == other.fields
    }
}

impl Eq for TypeFault {}

impl<'de> Deserialize<'de> for TypeFault {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let fields = Value::deserialize(from)?;
        let about = fields["reason"].as_str().and_then(declaration_of);
        let found = about.and_then(|about| Some((about.name, about.hooks.probe?)));
        let (reason, probe) = found.ok_or_else(|| Error::custom("unknown kind of fault"))?;
        (probe.decode)(reason, fields).map_err(Error::custom)
    }
}

/// Returns whether a resource type declares a probe.
#[must_use]
pub fn has_probe(kind: &str) -> bool {
    declaration_of(kind).is_some_and(|about| about.hooks.probe.is_some())
}

/// Runs the probes of all types, and returns the faults on this node in a stable order.
#[must_use]
pub fn type_faults(cluster: &str) -> Vec<TypeFault> {
    let found = kinds()
        .iter()
        .filter_map(|about| Some((about.hooks.probe?.find)(about.name, cluster)));
    found.flatten().collect()
}
