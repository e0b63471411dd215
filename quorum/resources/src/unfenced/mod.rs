//! Stops this host's writes to a group's unfenced storage when its lease ends.
//!
//! Freezing a group stops its processes, but not its dirty pages or the bytes in its sockets.
//! Storage is *silent* while those cannot leave the host, and *drained* once none are left.
//!
//! | file | purpose |
//! |---|---|
//! | `record` | what is known about one assignment's storage; outlives the service |
//! | `mounts`, `servers` | the file systems behind paths, and the addresses behind names |
//! | `gate`, `program` | the BPF program that drops packets to those addresses after a deadline |
//! | `silencing` | what the watchdog keeper asks after the lease has ended |
//! | `draining` | flushing or discarding the writes of a group that has ended |
//! | `writers` | who writes to network file systems, compared with what is declared |
//! | `flush`, `remount`, `sockets` | the kernel's dirty pages and send queues |
//!
//! Invariants:
//! * a gate closes without help from any process, and stays closed when all of them exit;
//! * a closed gate is removed only after everything behind it has been discarded;
//! * no gate blocks heartbeats, a quorum disk, or the host's root file system;
//! * only a file system that the group itself has mounted is ever shut down.

mod draining;
mod flush;
mod gate;
mod mounts;
mod program;
mod record;
mod remount;
mod servers;
mod silencing;
mod sockets;
#[cfg(test)]
mod tests;
mod writers;

pub use draining::{DrainControl, drain_all, drain_storage, is_drained};
pub use flush::start_flush;
pub use gate::Gate;
pub use mounts::local_paths;
pub use record::{Locations, Record};
pub use silencing::silence;
pub use writers::{ExposedWrites, exposed_writes};

use std::time::Duration;

/// The interval at which a flush, an exit or a send queue is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
