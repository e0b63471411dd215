//! Takes and defends a shared disk, keeps its log, and stops commands when ownership ends.
//!
//! This crate uses threads and bounded queues, without TLS, HTTP or an async runtime.
//!
//! Programs use this crate through the facade `quorum`, whose paths are stable.

pub mod arbiter;
pub mod block;
mod compat;
pub mod election;
pub mod host;
pub mod internal;
pub mod keeper;
pub mod log;
pub mod lun;
#[cfg(test)]
mod test_dir;
pub mod testing;
