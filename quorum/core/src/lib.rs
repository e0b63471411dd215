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

#[doc(hidden)]
pub mod alarms;
pub mod change;
mod compat;
#[doc(hidden)]
pub mod completion;
mod conditions;
#[doc(hidden)]
pub mod coordination;
pub mod copies;
mod data_disks;
pub mod database;
pub mod disks;
#[doc(hidden)]
pub mod fencing;
mod fencing_method;
mod followed;
mod foreign_guests;
pub mod guest;
#[doc(hidden)]
pub mod health_check;
#[doc(hidden)]
pub mod history;
pub mod ids;
#[doc(hidden)]
pub mod kinds;
pub mod level;
pub mod membership;
pub mod migration;
mod nfs;
pub mod node;
pub mod placement;
#[doc(hidden)]
pub mod power;
#[doc(hidden)]
pub mod reach;
pub mod resource;
#[doc(hidden)]
pub mod roll;
#[doc(hidden)]
pub mod secret;
mod shared;
mod strays;
pub mod tenancy;
mod timers;
mod type_rules;
mod unit;
pub mod update;
pub mod views;
#[doc(hidden)]
pub mod watchdog;
pub mod wire;

/// Items for this project's own crates, which may change in any release.
pub mod internal {
    pub use crate::change::eviction::narrowed_setting;
    pub use crate::compat::outputs;
    pub use crate::compat::reasons::{ADMISSION_REASON, is_admission};
    pub use crate::conditions::*;
    pub use crate::kinds::internal::TypeNeeds;
    pub use crate::membership::peer_search::{FoundAddresses, PeerSearch};
    pub use crate::node::requester::{PartReply, ServicePart};
    pub use crate::node::requests::{ClientRequests, ServiceRequests};
    pub use crate::placement::gaps::unchecked_gaps;
    pub use crate::placement::retries::Retry;
    pub use crate::placement::tolerance_advice::*;
    pub use crate::timers::Timed;

    /// Conversions for the released documents of other crates.
    pub mod compat {
        pub use crate::compat::remarks::released_text;
    }
}

#[doc(inline)]
pub use quorum_protocol::{Instant, Machine, arbitration, times};
pub use shared::SharedMap;
