//! What operators see: status documents, journal texts, alerts and metrics.

mod absence;
pub(crate) mod alarms;
pub(crate) mod alerts;
pub(crate) mod certificate;
pub(crate) mod change_text;
pub(crate) mod departures;
pub(crate) mod disk_health;
pub(crate) mod encoder;
pub(crate) mod event_text;
pub(crate) mod failures;
pub(crate) mod fencing;
pub(crate) mod health;
pub(crate) mod host_rules;
pub(crate) mod instances;
pub(crate) mod metrics;
pub(crate) mod missing_mounts;
pub(crate) mod node_faults;
pub(crate) mod state_directory;
pub(crate) mod view;
