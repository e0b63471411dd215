//! Handles clients' requests: reads, changes, dry runs and watches.

pub(crate) mod access;
pub(crate) mod batching;
pub(crate) mod changed_checks;
pub(crate) mod changes;
pub(crate) mod config_plan;
pub mod configuration;
pub(crate) mod consent;
pub(crate) mod dry_run;
pub(crate) mod joiners;
pub(crate) mod late;
pub(crate) mod pending;
pub(crate) mod planner;
pub(crate) mod read_consistency;
pub(crate) mod reads;
pub(crate) mod watches;
