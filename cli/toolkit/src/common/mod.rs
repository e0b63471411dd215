//! What every command uses. Nothing here depends on a command.
//!
//! | module | purpose |
//! |---|---|
//! | [`context`] | the global options, and the context in which a command runs |
//! | [`args`], [`named`] | argument parsers, and values that a shell can complete |
//! | [`lazy`] | describes only the command that was typed |
//! | [`exit`] | exit codes; maps a disk's response to a code, a message and a next step |
//! | [`output`], [`report`] | text or JSON: results on stdout, messages on stderr |
//! | [`table`], [`screen`], `wrap` | aligns columns, and fits text to a terminal |
//! | [`schema`] | generates the JSON schema of a result |
//! | [`words`] | descriptions of SCSI codes and commands |
//! | [`clock`], [`timer_probe`] | timestamps, and this host's timer latency |
//! | [`interrupt`] | SIGINT and SIGTERM |
//! | [`program`], [`ssh`] | locates a command to run; starts one on another machine |
//! | [`text_file`] | reads text files as editors save them |

pub mod args;
pub mod clock;
mod context;
pub mod exit;
pub mod interrupt;
pub mod lazy;
pub mod named;
pub mod output;
pub(crate) mod program;
pub mod report;
pub mod schema;
pub mod screen;
pub mod ssh;
pub mod table;
pub mod text_file;
pub mod timer_probe;
pub mod words;
mod wrap;

pub use context::{Context, Global, Run};
