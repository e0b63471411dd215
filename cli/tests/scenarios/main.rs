//! Further tests of real clusters, beyond those in the target `cluster`.
//!
//! They take minutes, so they run only with `cargo test --workspace --test scenarios`.

#![allow(clippy::disallowed_methods, reason = "the bans are for drivers")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod access;
mod admission;
mod alarms;
mod alerting;
mod another_disk;
mod apps;
mod bad_input;
mod certificates;
mod changing;
mod checking;
mod conditions;
mod configuring;
mod consent;
mod console;
mod destroying;
mod disk_sets;
mod disk_verdicts;
mod embedded;
mod encryption;
mod episodes;
mod exclusion;
mod failing;
mod fencing_methods;
#[expect(dead_code, reason = "the other target uses the rest")]
#[path = "../fixtures/mod.rs"]
mod fixtures;
#[path = "../common/folder.rs"]
mod folder;
mod followed;
mod group_settings;
mod health;
mod health_checks;
mod history;
mod http;
mod hung_probes;
mod instances;
mod launching;
mod leaks;
mod leaving;
mod local_users;
mod log_damage;
mod moving;
mod networks;
mod odd_machines;
mod ordering;
mod path_health;
mod power_fencing;
mod recovering;
mod rehearsals;
mod replacing;
mod replicating;
mod resources;
mod rights;
mod roll_commands;
#[path = "../common/schema.rs"]
mod schema;
mod second_owners;
mod secrets;
#[path = "../common/shortage.rs"]
mod shortage;
mod sick_host;
mod slow_disk;
mod to_hosted_disks;
mod topology;
mod troubleshooting;
mod twins;
mod upgrading;
mod verdict;
mod virtual_server;
mod watchdog;
mod watching;
mod without_disk;
mod witness;

use fixtures::{curl, namespace, world};
