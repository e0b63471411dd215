//! Simulates whole clusters. Each host runs the production [`Node`](quorum_core::node::Node),
//! arbitration and log, with clock drift, a lossy and slow network, and a quorum disk that may stop
//! responding or be replaced.
//!
//! ```text
//!   seed ──► plan: faults, then recovery
//!              │
//!              ▼
//!            world: hosts ── Node ── arbitration, log ── disk (scsi::logical_unit)
//!              │      └─ monitors: the groups that actually run
//!              ▼
//!            checkers, one file per property
//! ```
//!
//! | topic | file |
//! |---|---|
//! | the kinds of events | `step` |
//! | the event loop | `world` |
//! | executing a node's outputs | `service` |
//! | a host's state outside its node | `host`, `monitors` |
//! | executing the quorum disk manager's orders | `slots` |
//! | the drivers of arbitration | `contender`, `arbiter`, `disk_commands` |
//! | the driver of the log, and its paths | `writer`, `log_paths` |
//! | paths, pauses and the other faults of a SAN | `san_faults`, `san_runs`, `twins` |
//! | the queued writes of groups on the quorum disk | `mounts` |
//! | disks and disk sets | `disks`, `sets` |
//! | disks hosted by nodes and witnesses | `hosted` |
//! | recovery onto another disk, and after a lost majority | `recovery`, `lost_majority` |
//! | unplugged hosts | `cables` |
//! | hung hosts and unfenced storage | `unfenced`, `unfenced_runs` |
//! | labels, spread and references | `topology` |
//! | groups with dependencies and priorities | `ordered_runs` |
//! | health checks, retries and tolerated silences | `health_checks`, `recovery_runs` |
//! | nodes that are marked absent | `absence_runs` |
//! | changes of the timing profile | `profiles`, `profile_runs` |
//! | disks without APTPL | `no_aptpl_runs` |
//! | the reservations of data disks | `data_disks` |
//! | the steps before starts and stops | `order_steps` |
//! | watchdogs | `watchdog` |
//! | power devices and fence agents | `power` |
//! | the commands and reboots of a roll | `roll` |
//! | which side of a lasting partition must win | `partitions` |
//! | the log on the disk, and its contents | `log`, `truth` |
//! | what members believe about each other | `peer_views` |
//! | operator requests | `operators` |
//! | dangerous commands on cut-off and evicted nodes | `consent_runs` |
//! | changed addresses and missing networks | `address_runs` |
//! | the fault model | `faults` |
//! | writes that fail while reservation commands pass | `write_faults` |
//! | rot, medium errors and short writes in a log | `log_damage` |
//! | partial faults that no repair ends before the recovery | `lasting_faults` |
//! | rehearsed takeovers, and one lasting fault of a standby | `rehearsals`, `standby_runs` |
//! | racks, and the other faults of large clusters | `large` |
//! | generating a run from a seed, and ending it | `plan` |
//! | the driver of the runs that test one feature | `random_runs` |
//! | runs whose seed also draws the features | `mixed_runs` |
//! | every single fault at every moment | `one_fault` |
//! | groups with instances | `instance_runs` |
//! | the history of outages | `recorders`, `outage_runs` |
//! | live migration | `guests` |
//! | a replicated database with failed starts and rollbacks | `databases` |
//! | the cost of a change, a join and a failover | `growth`, `healthy` |
//! | forecasts, compared with the failures that they predict | `forecasts` (tests) |
//! | kills in clusters that the verdict calls healthy | `verdict_runs` |
//! | the plans of changes, compared with their outcomes | `change_plans` (tests) |
//! | a disk of a set that is rolled back; a cloned node | `rollback_runs`, `clones` |
//! | the invariants | `checkers` |
//! | scripted worlds | `script` (feature) |
//! | role transitions and their counts | `transitions` |
//!
//! The network and its connections, the monitors, the threads that execute orders, and the storage
//! medium are models rather than production code. The medium keeps acknowledged writes unless a
//! fault loses them.

mod absence_runs;
mod address_runs;
mod arbiter;
mod cables;
mod change_plans;
pub mod checkers;
mod clock_runs;
mod clones;
mod consent_runs;
mod contender;
mod counts;
mod data_disks;
mod databases;
mod disk_commands;
mod disks;
mod faults;
mod forecasts;
mod growth;
mod guests;
mod health_checks;
mod healthy;
mod host;
mod hosted;
mod initial_log;
mod instance_runs;
mod large;
mod lasting_faults;
mod log;
mod log_damage;
mod log_paths;
mod lost_majority;
mod migration_runs;
mod mixed_runs;
mod monitors;
mod mounts;
mod no_aptpl_runs;
mod one_fault;
mod operators;
mod order_steps;
mod ordered_runs;
mod outage_runs;
mod partitions;
mod peer_views;
mod plan;
mod power;
mod profile_runs;
mod profiles;
mod random_runs;
mod recorders;
mod recovery;
mod recovery_runs;
mod rehearsals;
mod roll;
mod rollback_runs;
mod san_faults;
mod san_runs;
#[cfg(feature = "script")]
pub mod script;
mod service;
mod sets;
mod slots;
mod standby_runs;
mod step;
mod topology;
mod transitions;
mod truth;
mod twins;
mod unfenced;
mod unfenced_runs;
mod verdict_runs;
pub(crate) mod watchdog;
mod world;
mod write_faults;
mod writer;

pub use absence_runs::run_with_absent_nodes;
pub use address_runs::run_with_address_changes;
pub use change_plans::{PlanTally, check_change_plans};
pub use checkers::excuses;
pub use clock_runs::run_with_clock_steps;
pub use consent_runs::run_with_dangerous_command;
pub use data_disks::{Mistake, run_with_data_disks, run_with_faulty_steps};
#[cfg(feature = "script")]
pub use databases::DatabaseScript;
pub use databases::{DatabaseTally, run_roll_with_database, run_with_database};
pub use forecasts::{
    check_disk_forecasts, check_network_forecasts, check_node_forecasts,
    check_states_while_the_disk_falters,
};
pub use growth::{Cost, Growth, Scaling};
#[cfg(feature = "script")]
pub use guests::GuestScript;
pub use guests::{guest_scenario_count, run_with_guests};
pub use healthy::{HealthyCluster, IdlePackets, MeasureError};
pub use instance_runs::run_with_instances;
pub use large::large_cluster_size;
pub use log_damage::{
    run_with_a_damaged_sector, run_with_damage_and_lagging_replicas, run_with_lost_superblocks,
};
pub use migration_runs::run_with_migration;
pub use mixed_runs::run_mixed;
pub use no_aptpl_runs::run_without_aptpl;
pub use one_fault::{disk_move_run_count, disk_set_run_count, one_fault, single_fault_run_count};
pub use ordered_runs::run_with_order_and_priority;
pub use outage_runs::run_with_history;
pub use partitions::simulate as run_partition;
pub use plan::{
    Report, run, run_ignoring_old_writes, run_large, run_on_an_honest_disk,
    seeds_with_hosted_disks, seeds_with_san, seeds_with_sets,
};
pub use power::run_with_power_devices;
pub use profile_runs::run_with_profile_changes;
pub use recovery_runs::run_with_recovery;
pub use roll::run_with_roll;
pub use rollback_runs::run_with_rollback;
#[cfg(feature = "script")]
pub use script::profiles::script_with_profile_guards;
pub use standby_runs::{EXCUSED_TAKEOVERS, run_with_returning_standby, run_with_standby_fault};
pub use topology::run_with_topology;
pub use transitions::transitions;
pub use unfenced_runs::UnfencedRun;
pub use verdict_runs::{
    EXCUSED_FORECASTS, HEALTHY_MOMENTS, KEPT_FORECASTS, SAMPLED_MOMENTS, run_with_verdict,
};
pub use world::World;
pub use write_faults::run_with_write_faults;
