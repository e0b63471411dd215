//! Tests the logical unit's rules with scripts, each named after one behaviour, and with property
//! tests on random sequences.
#![expect(clippy::unwrap_used, reason = "helpers of tests that cannot go on")]

mod commands;
mod properties;
mod script;
