//! `qctl` over `iscsi://`: real processes, our target, and, in `.ci/run`, Debian's tgt.
//!
//! No test asserts a time: each waits for events, or for processes to be gone, and gives up only when
//! nothing at all happens for a minute.
//!
//! The tests that need tgt are ignored where nobody asks for them (`cargo test --test commands iscsi:: --
//! --ignored`): the tests of a fresh clone need no package but Rust's.

mod arbitration;
mod checking;
mod hostile;
mod own_key;
mod portals;
mod quirks;
mod recovery;
mod serving;
mod verbs;
mod world;
