//! Starts child processes, and limits their time.

pub mod children;
pub mod oom;
pub mod pre_exec;
pub mod spawned;
