//! The operator's side of a [roll](quorum_core::roll): its requests, its status and its events.

pub(crate) mod events;
pub mod hook;
pub(crate) mod requests;
pub(crate) mod status;
