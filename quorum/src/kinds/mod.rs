//! The types of resources that this program brings itself: addresses, file systems, units, agents.
//!
//! ```text
//!   node ──► monitor ──► worker of a resource, in its group's control group
//!              │           start, check again and again, stop
//!              └─ silence, restore, clear: what has to work while the group stands still, or is dead
//! ```
//!
//! A worker is a process of its own, so a type may wait for the kernel or for a program as long as it must: only its own
//! resource waits with it. The monitor runs outside the groups, so it needs no help of anything that is frozen. It silences
//! and restores on a thread of its own process, where a type starts no program. It clears in a process like the worker's.
//!
//! Each module has `pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble>`. It looks at the parameters alone, and never at
//! the host: so whoever types them learns at once what is wrong with them.
//!
//! Invariants:
//! * a program that a type starts leads a process group of its own: the TERM of a stop is for the worker alone;
//! * starting what runs, stopping what does not, silencing what is silent and clearing what is gone are successes;
//! * after `silence` no client reaches the resource on this node;
//! * after `clear` nothing of it is left here, or the answer names what is.

pub mod filesystem;
mod table;
pub mod unit;
pub mod vm;
pub mod worker;

pub use table::{About, COMMAND, Detail, about, argv, check, kinds, notifies, open};
pub(crate) use table::{Turn, turn};
pub mod address;
pub mod description;
mod errand;
pub mod handed_on;
pub mod mirror;
mod note;
pub mod ocf;
pub mod postgresql;
pub mod probe;
pub mod program;
pub(crate) mod standby;

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use thiserror::Error;

/// What a resource is, and where.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Place {
    /// Its type, as people type it: `address`, `ocf:heartbeat:apache`.
    pub kind: String,
    /// The cluster's name.
    pub cluster: String,
    /// This node's name.
    pub node: String,
    /// Its group.
    pub group: String,
    /// Its name in the group.
    pub resource: String,
    /// The assignment under which the group runs here: the text of a position, which grows with each.
    pub assignment: String,
    /// What its type wants to know.
    pub parameters: BTreeMap<String, String>,
    /// Where the cluster reached its nodes that are not heard any more. Such a machine may hang, and its kernel answer for
    /// what it has lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<IpAddr>,
    /// Of a replicated resource: the folder in which its worker and the service keep its state until the
    /// next boot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<std::path::PathBuf>,
}

/// Why something did not work, for people: what happened, and the next step where there is one.
#[derive(Clone, PartialEq, Eq, Error, Debug)]
#[error("{0}")]
pub struct Trouble(pub String);

/// The status with which a command says that it cannot run on this node at all: that of sysexits for what is unavailable.
pub const CANNOT_RUN_HERE: u8 = 69;

/// Makes its worker look at a resource at once.
pub type Ring = Arc<dyn Fn() + Send + Sync>;

/// How a check ended, or why a resource runs on.
pub type Outcome = Result<(), Trouble>;

/// One resource of one type. The worker calls `start`, `check` and `stop`; the monitor calls the rest.
pub trait Kind: Send {
    /// Has this node all that it needs? That is asked of every node that may run it, and changes nothing there.
    fn fits(&mut self) -> Outcome {
        Ok(())
    }

    /// Brings it online, and returns when it is. `say` tells people how far it is.
    fn start(&mut self, say: &mut dyn FnMut(&str)) -> Outcome;

    /// Is it online? A thorough look may take longer, and asks the service itself.
    fn check(&mut self, thorough: bool) -> Outcome;

    /// Takes what rings when something has happened to it, and a look cannot wait for its time.
    fn listen(&mut self, _ring: Ring) {}

    /// What people should know about it while it is online.
    fn remark(&self) -> Option<String> {
        None
    }

    /// Would its last start, which has failed, fail on this node every time? Then its group moves at once.
    fn cannot_run_here(&self) -> bool {
        false
    }

    /// Takes it offline in good order.
    fn stop(&mut self, say: &mut dyn FnMut(&str)) -> Outcome;

    /// Hides it from clients within milliseconds, while its group stands still.
    fn silence(&mut self) -> Outcome {
        Ok(())
    }

    /// Takes back what [`Self::silence`] did, before its group goes on.
    fn restore(&mut self) -> Outcome {
        Ok(())
    }

    /// Takes away what is left of it, after every process of its group is dead.
    fn clear(&mut self) -> Outcome {
        Ok(())
    }
}
