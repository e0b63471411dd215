//! Finds out whose disk this is, from its keys and its content, for commands and guards alike.
//!
//! Invariant: a result is a guess, because anybody can register any key and signatures outlive
//! their use. It may add a refusal, but never lifts one.

mod contents;
mod keys;
mod log;
mod partitions;
mod source;

pub use contents::{Content, Contents, SEARCHED_MIB, first_data};
pub use keys::{DATA_DISK_MAGIC, FENCE_AGENT_MAGIC, KeyFormat};
pub use log::find_log;
