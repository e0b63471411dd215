//! Types that represent registrations, reservation holders, operations and their results.
//!
//! Higher layers (the arbitration machines, `qctl`) use only these values, and the backends (SG_IO,
//! IOC_PR, NVMe, iSCSI, the emulated unit) translate them. The values are the same for SCSI and
//! NVMe. If some disks do not report a value, it is an `Option` or a capability. It is never
//! guessed.

mod answer;
mod attention;
mod capabilities;
mod key;
mod kind;
mod nexus;
mod outcome_text;
mod state;
mod verb;

pub use answer::{Answer, Exchange, Refusal, Reply, Uncertainty, Unsent};
pub use attention::{Attention, AttentionKind};
pub use capabilities::{Capabilities, ResetSupport, Support, TypeMask};
pub use key::{Key, ParseKeyError, format_key_list};
pub use kind::ReservationType;
pub use nexus::{HostId, NexusId};
pub use state::{PersistentState, Registration, Reservation};
pub use verb::{RegisterOptions, ResetScope, Verb};
