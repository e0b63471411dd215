//! What every part of the service builds on. It uses none of them.

pub(crate) mod changes;
pub(crate) mod client;
mod clock;
pub(crate) mod conditions;
pub(crate) mod context;
pub(crate) mod disclosure;
pub(crate) mod disk_notes;
mod error;
mod event;
pub(crate) mod event_text;
pub(crate) mod evidence;
pub(crate) mod excluded;
pub(crate) mod host;
pub(crate) mod inbox;
pub(crate) mod initiators;
pub mod journal;
pub(crate) mod node_faults;
pub(crate) mod peer_query;
pub(crate) mod question;
pub(crate) mod readers;
pub(crate) mod refusals;
pub(crate) mod schedule;
pub(crate) mod secrets;
pub(crate) mod standing;
pub mod store;
pub(crate) mod throttle;
pub(crate) mod unsent;

pub(crate) use clock::clock;
pub(crate) use context::Context;
pub use error::{AdminStartError, ServeError};
pub(crate) use event::Event;
pub(crate) use inbox::EventSender;
