//! Tests that the last writes to followed files survive planned stops.
//!
//! All nodes share this machine's files. A node that starts with older files from the log therefore
//! visibly replaces the newer ones.

use crate::fixtures::followed::{cluster_with_web, stops};
use std::fs;

#[test]
fn a_stop_stores_the_last_writes() {
    let world = cluster_with_web(&["a"], ":");
    world.run_line("a", "group stop web").done();
    for directory in ["etc", "var"] {
        fs::remove_dir_all(world.file(directory)).unwrap();
    }
    world.run_line("a", "group start web").done();
    assert_eq!(stops(&world), "a");
}
