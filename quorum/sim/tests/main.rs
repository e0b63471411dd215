//! The scripts, random worlds of arbitration, and one random cluster for each feature.

mod absence;
mod address_changes;
mod change_plans;
mod clock_steps;
mod cluster_guards;
mod cluster_traces;
mod consent;
mod features;
mod giving_way;
mod level_migration;
mod log_damage_model;
mod lost_write_model;
mod old_writes;
mod power;
mod profile;
mod scripts;
mod thaw_model;
mod traces;
mod unfenced;
mod whole;
mod worlds;
