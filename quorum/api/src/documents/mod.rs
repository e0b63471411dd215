//! The service's response types: plain data, shared by the service and its clients.

mod check;
mod cluster;
mod conditions;
mod event;
mod fencing;
mod health;
mod instances;
mod metrics;
mod pulse;
mod seen;
mod versions;

pub use check::*;
pub use cluster::*;
pub use conditions::{Condition, GroupFacts, NextStep, ResourceFault};
pub use event::*;
pub use fencing::GroupFencing;
pub use health::*;
pub use instances::ParentGroup;
pub use metrics::*;
pub use pulse::*;
pub use seen::*;
pub use versions::*;
