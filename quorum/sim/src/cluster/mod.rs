//! Whole clusters: the shipped [`Node`](quorum_core::node::Node), arbitration and log of each host, on clocks that are wrong,
//! over a network that loses and delays, around a quorum disk that falls silent, and goes elsewhere.
//!
//! ```text
//!   seed ──► plan: faults, then a healed world ──► world: hosts ── Node ── arbitration, log ── disk (scsi::logical_unit)
//!                                                    │         └─ monitors: what really runs
//!                                                    ▼
//!                                             checkers, one file for each property
//! ```
//!
//! | question | file |
//! |---|---|
//! | what can happen | `step` |
//! | what happens, and in which order | `world` |
//! | what a node wants of the world around it | `service` |
//! | what a host is beside its node | `host`, `monitors` |
//! | what a node's custody orders of its disks; the driver of arbitration, and that of the log | `slots`; `contender`, `writer` |
//! | the disks; sets of them | `disks`; `sets` |
//! | disks that nodes and witnesses host | `hosted` |
//! | a cluster that is begun anew on another disk; after a lost majority | `recovery`; `lost_majority` |
//! | hosts that no network leads to | `cables` |
//! | which side of a lasting partition must win | `partitions` |
//! | the log on the disk, and what is in it | `log`, `truth` |
//! | what people ask for | `people` |
//! | what may go wrong | `faults` |
//! | what a seed means, and when all is over | `plan` |
//! | every single fault at every moment | `one_fault` |
//! | a guest that migrates | `guests` |
//! | a replicated database whose starts fail, and whose copies are rolled back | `databases` |
//! | what a change, a join and a failover cost | `growth` |
//! | forecasts, compared with the failures that they predict | `forecasts` (tests) |
//! | what must hold | `checkers` |
//! | worlds as text | `script` (feature) |
//! | what a node becomes, and how often | `transitions` |
//!
//! Modelled, and not shipped: the network and its connections, the monitors, the threads that carry out orders, and the
//! medium, which keeps what it has acknowledged unless a fault says otherwise.

mod cables;
pub mod checkers;
mod contender;
mod counts;
mod databases;
mod disks;
mod faults;
mod first;
#[cfg(test)]
mod forecasts;
mod growth;
mod guests;
mod host;
mod hosted;
mod log;
mod lost_majority;
mod monitors;
mod one_fault;
mod partitions;
mod people;
mod plan;
mod recovery;
#[cfg(feature = "script")]
pub mod script;
mod service;
mod sets;
mod slots;
mod step;
#[cfg(test)]
mod tests;
mod transitions;
mod truth;
mod world;
mod writer;

pub use checkers::excuses;
#[cfg(feature = "script")]
pub use databases::DatabaseScript;
pub use databases::{DatabaseTally, run_with_database};
pub use growth::{Cost, Growth};
#[cfg(feature = "script")]
pub use guests::GuestScript;
pub use guests::{lives_with_guests, run_with_guests};
pub use one_fault::{lives, lives_on_the_way, lives_with_sets, one_fault};
pub use plan::{Report, run, run_on_an_honest_disk, seeds_with_hosted_disks, seeds_with_sets};
pub use transitions::transitions;
pub use world::World;
