//! Simulates disk arbitration. The production state machines run against the disk's reference
//! model, with fault injection.
//!
//! ```text
//!   seed ──► plan ──► world: nodes ── machine ── commands, writes ──► disk
//!                      ▲           (quorum-core)        │     (scsi::logical_unit)
//!                      │   clocks, driver guarantees    ▼
//!                  adversary                    checkers, counts ──► report
//!   (faults, foreign initiators, operators)
//! ```
//!
//! | topic | module |
//! |---|---|
//! | the fault model | [`faults`] |
//! | the checked properties | [`checkers`], one file per property |
//! | events and their order | [`world`], [`node`], [`disk`] |
//! | the real log on the simulated disk | `log` |
//! | generating a world from a seed | [`plan`], [`adversary`] |
//! | running one or many worlds | [`run`] |
//! | worlds with the faults of a real SAN | `san_run` |
//! | worlds whose log gets other times | `retime_run` |
//! | statistics and transition coverage | [`counts`], [`transitions`], `turns` |
//! | the effect of each guard | [`trial`] |
//! | model checking of small worlds | [`exhaustive`] |
//! | scripted worlds | `script` (feature) |

pub mod adversary;
pub mod checkers;
pub mod counts;
pub mod disk;
pub mod exhaustive;
pub mod faults;
pub(crate) mod log;
pub mod node;
pub mod plan;
mod retime_outcome;
mod retime_run;
pub mod run;
pub(crate) mod san_run;
pub(crate) mod scenes;
#[cfg(feature = "script")]
pub mod script;
pub mod transitions;
pub mod trial;
pub(crate) mod turns;
pub mod words;
pub mod world;

pub use counts::Worlds;
pub use retime_outcome::{RetimeOutcome, play_retime};
pub use world::World;
