//! Many random clusters for each feature, and the long searches of arbitration.
//!
//! They take minutes, so they run only with `cargo test --workspace --test searches`.

mod absence;
mod clusters;
mod data_disks;
mod disk_sets;
mod exhaustive;
mod forecasts;
mod giving_way;
mod guards;
mod history;
mod instances;
mod large;
mod log_damage;
mod lost_writes;
mod migrations;
mod mixed;
mod no_aptpl;
mod ordering;
mod partitions;
mod power;
mod profiles;
mod recovery;
mod replicated;
mod retime;
mod roll;
mod san;
mod san_guards;
mod seeds;
mod standby;
mod steps;
mod topology;
mod unfenced;
mod verdict;
#[path = "../worlds/mod.rs"]
mod worlds;
