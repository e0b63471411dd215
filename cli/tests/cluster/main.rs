//! Clusters of real services on one machine. Each node has its own directories and loopback
//! address, and all share an emulated disk.
//!
//! No test asserts a duration. Each waits for a condition, and gives up only after a minute.
//!
//! This target has the first tests of each feature, and `scenarios` has the others.

#![allow(clippy::disallowed_methods, reason = "the bans are for drivers")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod access;
mod admission;
mod alarms;
mod alerting;
mod another_disk;
mod apps;
mod bad_input;
mod changing;
mod checking;
mod config_file;
mod configuring;
mod console;
mod data_disks;
mod destroying;
mod disk_sets;
mod embedded;
mod episodes;
mod external_work;
mod failing;
mod fencing_methods;
#[expect(dead_code, reason = "the other target uses the rest")]
#[path = "../fixtures/mod.rs"]
mod fixtures;
#[path = "../common/folder.rs"]
mod folder;
mod followed;
mod giving_way;
mod guests;
mod health;
mod health_checks;
mod history;
mod holding;
mod http;
mod importing;
mod inheriting;
mod instances;
mod kinds;
mod launching;
mod leaving;
mod library;
mod lost_nodes;
mod mount;
mod moving;
mod networks;
mod no_wwid;
mod ordering;
mod path_health;
mod power_fencing;
mod process_names;
mod recovering;
mod released;
mod reloading;
mod replicating;
mod resources;
mod rights;
mod rolling;
#[path = "../common/schema.rs"]
mod schema;
mod secrets;
mod service_in_process;
mod ssh;
mod stalls;
mod strays;
mod terminal;
mod topology;
mod troubleshooting;
mod upgrading;
mod virtual_server;
mod volumes;
mod watchdog;
mod watching;
mod without_disk;
mod witness;

use fixtures::{curl, namespace, world};
