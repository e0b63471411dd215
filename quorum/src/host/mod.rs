//! This host, as an arbiter and the node of a cluster need it.
//!
//! | file | what it is |
//! |---|---|
//! | [`clock`] | what time it is, suspends included |
//! | [`random`] | random numbers of the kernel |
//! | [`realtime`] | priority, and memory that stays |
//! | `panics` | the end of a process whose thread panics |
//! | `netlink` | what the kernel tells everybody who listens |
//! | [`places`] | where files are kept |
//! | `node_files` | the folders of a cluster node, and the name of its quorum disk |
//! | `mountinfo` | how the kernel spells mount points |
//! | [`watchdog`] | what resets the machine when nobody else can |

pub(crate) mod clock;
pub(crate) mod mountinfo;
pub(crate) mod netlink;
#[cfg(feature = "cluster")]
pub(crate) mod node_files;
#[cfg(feature = "cluster")]
pub(crate) mod panics;
pub(crate) mod places;
pub(crate) mod random;
pub(crate) mod realtime;
pub(crate) mod watchdog;

// The path under which it was released.
#[doc(hidden)]
pub use crate::arbiter::make_thread_urgent;
pub use clock::now;
pub use places::{confined_runtime_dir, host_files, runtime_dir, state_dir};
pub use watchdog::{WatchdogError, WatchdogOptions};
