//! `qctl log` as people use it: the real program on files, and what it prints.
//!
//! Each test has a directory of its own. What differs from run to run (ids, times, tokens) is replaced by its name
//! before it is compared, and every JSON document is held to its schema.

mod bad_input;
mod creating;
mod devices;
mod looking;
mod rescuing;
mod world;
