//! `qctl disk` as people use it: the real program on emulated disks, and what it prints.
//!
//! Each test has a directory of its own, and names its disk `emu:q?nexus=HOST`: every host is a nexus.
//! What differs from run to run (times, tokens, WWIDs) is replaced by its name before it is compared, and
//! every JSON document is held to its schema.

mod aptpl;
mod bad_input;
mod check;
mod faults;
mod fencing;
mod help;
mod holding;
mod own_key;
mod preempting;
mod reading;
mod registering;
mod schemas;
mod several;
mod two_hosts;
mod watching;
mod world;
