//! The monitor of a node's groups, as real processes: whoever dies or hangs, nothing runs past its deadline.
//!
//! Each scenario is played twice: with a control group for each group, where this host allows it, and by signals.
//! No test asserts a time: each waits for news of the monitor, or for processes to stand still or to be gone.

mod deaths;
mod groups;
mod priority;
mod shutdown;
mod world;
