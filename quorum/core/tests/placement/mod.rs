//! Tests of placement and operator requests: one script per rule, a run with each guard disabled,
//! and property tests.

mod data_disks;
mod followed;
mod guards;
mod probes;
mod property;
mod script;
mod world;
