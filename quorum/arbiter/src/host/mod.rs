//! The operating system facilities that an arbiter and a cluster node need.
//!
//! | file | provides |
//! |---|---|
//! | `boot` | the identifier of the current boot |
//! | [`random`] | random numbers from the kernel |
//! | [`realtime`] | real-time priority and locked memory |
//! | `panics` | aborting the process when a thread panics |
//! | [`places`] | the state and runtime directories |
//! | `node_files` | a node's directories, and the name of its quorum disk |
//! | [`watchdog`] | a reset of the machine as the last resort |

mod boot;
pub mod epoch_file;
#[cfg(feature = "cluster")]
pub mod node_files;
pub mod panics;
#[cfg(feature = "cluster")]
pub mod partition_tool;
pub mod places;
pub mod presence;
pub mod random;
pub mod realtime;
pub mod wall_clock;
pub(crate) mod watchdog;

pub use boot::{boot_id, firmware_uuid};
pub use places::{confined_runtime_dir, host_files, runtime_dir, state_dir};
pub use quorum_host::clock::now;
pub use watchdog::{WatchdogError, WatchdogOptions, calls as watchdog_calls};
