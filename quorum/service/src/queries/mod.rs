//! Requests that need an answer from every node.

pub(crate) mod check;
pub(crate) mod output;
pub(crate) mod preflight;
pub(crate) mod profile;
pub(crate) mod pulse;
pub(crate) mod recheck;
pub(crate) mod reload;
pub(crate) mod report;
pub(crate) mod visibility;
