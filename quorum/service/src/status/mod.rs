//! What operators see: status documents, journal texts, alerts and metrics.

mod absence;
pub(crate) mod alarms;
pub(crate) mod alerts;
pub(crate) mod builder;
pub(crate) mod change_events;
pub(crate) mod change_text;
pub(crate) mod departures;
pub(crate) mod encoder;
pub(crate) mod fencing;
mod groups;
pub(crate) mod health;
pub(crate) mod instances;
pub(crate) mod listing;
pub(crate) mod metrics;
mod nodes;
pub(crate) mod onsets;
pub(crate) mod resources;
mod storage;
mod takeover;
pub(crate) mod view;
