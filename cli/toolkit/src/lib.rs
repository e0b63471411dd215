//! The toolkit of `qctl`: the commands that arbitrate and inspect shared disks. It uses no crate of
//! the cluster. Its items are public only for the crate `qctl`, and may change in any release.
//!
//! The program parses its arguments, runs one command and exits with one code. A command calls the
//! library crates and returns a value. All printing is left to [`common::output`].
//!
//! | module | purpose |
//! |---|---|
//! | [`disk`] | `qctl disk` and its subcommands |
//! | [`log`] | `qctl log` and its subcommands |
//! | [`arbitrate`] | takes and defends a disk, and runs a command while owning it |
//! | [`demo`] | demonstrates arbitration on an emulated disk |
//! | [`contest`] | contender and target processes for the demo and the benchmarks |
//! | [`mod@bench`] | measures disk latency and arbitration times |
//! | [`target`] | serves an emulated shared disk over iSCSI |
//! | [`pacemaker`] | a fence agent and a quorum disk resource agent for Pacemaker |
//! | [`metrics`] | metrics for monitoring systems |
//! | [`schema`], [`version`] | JSON schemas and version information |
//! | [`command_line`] | the top-level commands, manual pages, completions and usage hints |
//! | [`sim`] | computes the waiting times of arbitration |
//! | [`keeper`] | the hidden role of a command's keeper |
//! | [`variant`] | what the full program adds |
//! | [`standalone`] | the program without those additions |
//! | [`common`] | what all commands use: arguments, output and exit codes |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "for drivers"))]
#![expect(
    missing_docs,
    reason = "on many items, a doc comment becomes help text or part of a schema"
)]

mod arbitrate;
pub mod bench;
pub mod command_line;
pub mod common;
pub mod contest;
mod demo;
pub mod disk;
mod keeper;
pub mod log;
pub mod metrics;
pub mod pacemaker;
pub mod schema;
mod sim;
mod standalone;
mod target;
pub mod variant;
pub mod version;

pub use arbitrate::elect::protocol::echoed_id;
pub use standalone::run;
