//! `qctl` over `iscsi://`, with real processes against our target and, in `.ci/run`, Debian's tgt.
//!
//! No test asserts a duration. Each waits for events or process exits, and gives up only after a
//! minute without activity.
//!
//! The tests that need tgt are ignored by default, so that a fresh clone needs only Rust. Run them
//! with `cargo test --test commands iscsi:: -- --ignored`.

mod arbitration;
mod checking;
mod first_steps;
mod hostile;
mod moving;
mod other_disk;
mod own_key;
mod pauses;
mod portals;
mod quirks;
mod recovery;
mod rehearsal;
mod serving;
mod sessions;
mod verbs;
mod ways;
pub(crate) mod world;
