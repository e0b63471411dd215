//! Supervises commands and their descendants, and stops or freezes them at a deadline without
//! outside help.
//!
//! ```text
//!   a program ──socket──► keeper ──────► CMD ──► grandchildren …
//!   (qctl, a monitor)     holds the deadline up to which CMD may run
//! ```
//!
//! A *keeper* is a small separate process: the same program in a hidden role. If the deadline
//! expires without being extended, the keeper takes one of two actions ([`DeadlineAction`]):
//!
//! | | at the deadline | when the parent program is gone |
//! |---|---|---|
//! | stop | TERM, a grace period, KILL | KILL |
//! | freeze | all processes freeze within milliseconds, and can be thawed | freeze, then KILL |
//!
//! Invariants:
//! * each keeper has one command, and terminating it never affects another keeper's command;
//! * no descendant outlives its keeper, which sends [`Report::Ended`] only when none is left;
//! * a killed keeper takes its command with it: the kernel kills the command, and the keeper's
//!   parent kills the rest;
//! * if a keeper and its parent fail together, the parent's guard process acts for the keeper;
//! * all times are on CLOCK_BOOTTIME, so a host that resumes from suspend notices that it is late.
//!
//! A program that uses this module calls [`keep()`] when its first argument is [`ROLE`], and starts
//! all its other children with [`SpawnedChild::start`].

mod cgroup;
pub mod deadline;
pub mod family;
pub mod guard;
mod job_transfer;
mod keep;
mod kept;
mod message;
mod processes;
pub mod shared_timer;
pub mod task;
pub mod template;
mod terminal;

pub use cgroup::Cgroup;
pub use family::{Family, Freezing};
pub use keep::{DeadlineAction, KeeperArgs, keep};
pub use kept::{CommandUpdate, Job, NO_DEADLINE, SupervisedCommand};
pub use message::{DEADLINE_EXPIRED_ERRNO, Report};
pub use processes::Process;
pub use quorum_host::proc::{children, descendants};
pub use quorum_host::process::pre_exec::{
    begin_session, catch_sigterm, default_sigchld, die_with_parent, unblock_signals,
};
pub use quorum_host::process::spawned::SpawnedChild;

/// The hidden first argument that makes a program run as a keeper.
pub const ROLE: &str = "keep-command";
