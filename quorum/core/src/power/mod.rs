//! Power fencing: when the owner switches a node off, and what proves that it is off.
//!
//! ```text
//!   node lost ─► status ─► 5 s ─► request logged ─► off ─► status ─► confirmation logged ─► on
//!                                       └────── the node gets no lease until the request closes
//! ```
//!
//! Invariants:
//! * Only the owner sends `off`, and only under a durable fencing request.
//! * A node starts nothing while a request against it is open. It is therefore enough to see it off
//!   once during that time.
//! * The only evidence is a `status` of "off" from every device of one method, asked under that
//!   same request, or an operator's word.
//! * From level 7 on, a new method is used only after a test, or with the operator's consent.
//! * A request outlasts its last `off` by a minute, so that a delayed command hits an idle node.
//! * Each `off` is logged first, and followed until the node is confirmed as off or `on`
//!   has undone it. An `off` that may have hit another machine proves nothing.
//!
//! | topic | module |
//! |---|---|
//! | devices, their syntax, and the state in the database | `views::power` |
//! | the owner's changes to that state | `record` |
//! | running agents, and the interface to the driver | `agents` |
//! | whether a node should be fenced, and when its request closes | `fencer` |
//! | one pass over a node's methods | `attempt` |
//! | periodic checks of the devices | `checks` |

mod agents;
mod attempt;
mod checks;
mod facts;
mod fencer;
mod guards;
mod record;

pub(crate) use crate::views::power::SentOff;
pub use crate::views::power::{
    Confirmation, Demand, Device, Doubt, FencingRequest, Method, Power, TestResult,
};
pub(crate) use agents::Agents;
pub use agents::{Action, AgentResult, AgentRun, PowerEvent, PowerOutput};
pub use attempt::HEARTBEAT_WAIT;
pub use checks::DeviceCheck;
pub(crate) use checks::{CHECKERS, CheckTarget, Checks};
pub(crate) use facts::{Attendance, Facts, Restriction};
pub(crate) use fencer::Fencer;
pub use guards::{Guard, Guards};
pub(crate) use record::Record;

/// The author of the log entries that power fencing writes.
pub const AUTHOR: &str = "fencing";

impl DeviceCheck {
    /// Returns the identifier of what a check's fault is about. A feed that is off concerns its
    /// method, because the device itself works.
    #[must_use]
    pub fn fault_subject(&self) -> String {
        self.partly_off.clone().unwrap_or_else(|| self.device.id())
    }
}
