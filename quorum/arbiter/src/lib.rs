//! Takes and defends a shared disk, keeps its log, and stops commands when ownership ends.
//!
//! This crate uses threads and bounded queues, without TLS, HTTP or an async runtime.
//!
//! Programs use this crate through the facade `quorum`, whose paths are stable.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "for drivers"))]

pub mod arbiter;
pub mod block;
pub mod disk;
pub mod election;
pub mod hand_over;
pub mod host;
pub mod keeper;
pub mod log;
pub mod lun;
pub mod process;
pub mod rehearsal;
#[cfg(feature = "cluster")]
pub mod retime;
pub mod setup;
#[cfg(feature = "cluster")]
pub mod site;
pub mod term;
#[cfg(test)]
mod test_dir;
pub mod testing;
pub mod text;
