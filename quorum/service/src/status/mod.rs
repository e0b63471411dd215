//! What operators see: status documents, journal texts, alerts and metrics.

pub(crate) mod alarms;
pub(crate) mod alerts;
pub(crate) mod builder;
pub(crate) mod change_events;
pub(crate) mod change_text;
pub(crate) mod departures;
pub(crate) mod encoder;
pub(crate) mod fencing;
mod groups;
pub(crate) mod instances;
pub(crate) mod listing;
pub(crate) mod metrics;
mod resources;
pub(crate) mod view;
