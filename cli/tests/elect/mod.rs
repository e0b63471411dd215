//! End-to-end tests of `qctl elect`, with real processes and an emulated disk.

mod bad_input;
mod examples;
mod keys;
mod leading;
mod world;
