//! The decision logic of the cluster service, as pure state machines.
//!
//! Every machine is driven the same way: handle one input, drain all outputs, then wait. Some
//! implement [`Machine`]; the others have their own methods.
//!
//! ```text
//! loop {
//!     machine.handle(now, input);
//!     for output in machine.drain() { carry it out }
//!     wait until machine.next_deadline(), or the next input
//! }
//! ```
//!
//! Time is an argument. No machine depends on a clock, a file, a socket, a random source or the
//! order of a hash map. The same inputs give the same outputs, so the simulator runs the production
//! code.

pub mod alarms;
pub mod change;
pub mod completion;
pub mod conditions;
pub mod coordination;
pub mod copies;
pub mod data_disks;
pub mod database;
pub mod disks;
pub mod fencing;
mod fencing_method;
pub mod followed;
pub mod foreign_guests;
pub mod guest;
pub mod health_check;
pub mod history;
pub mod ids;
pub mod kinds;
pub mod level;
pub mod level_migration;
pub mod membership;
pub mod migration;
pub mod nfs;
pub mod node;
pub mod placement;
pub mod power;
pub mod reach;
pub mod resource;
pub mod roll;
pub mod secret;
mod shared;
pub mod strays;
pub mod tenancy;
mod timers;
mod type_rules;
mod unit;
pub mod update;
pub mod verdict;
pub mod views;
pub mod watchdog;
pub mod wire;

pub use quorum_advice::{Advice, Step, advice};
#[doc(inline)]
pub use quorum_protocol::{Instant, Machine, arbitration, times};
pub use shared::SharedMap;
pub use timers::Timed;
