//! The seam between the toolkit and the full program.

use crate::common::Run;
use crate::common::output::Output;
use crate::log::history::DecodeChange;
use crate::schema::MoreSchemas;
use clap::{Args, Subcommand};
use quorum_arbiter::host::presence::Presence;
use std::path::Path;

/// Everything in the command line that differs between the toolkit and the full program.
pub trait Variant {
    /// The cluster's top-level commands, and the hidden roles of helper processes.
    type Commands: Subcommand + Run;
    /// `qctl demo cluster`.
    type DemoCluster: Args + Run;
    /// `qctl bench cluster`.
    type BenchCluster: Args + Run;
    /// `qctl pacemaker import`.
    type PacemakerImport: Args + Run;
    /// `qctl sim arbitration`.
    type SimArbitration: Args + Run;
    /// `qctl sim cluster`.
    type SimCluster: Args + Run;
    /// `qctl sim growth`.
    type SimGrowth: Args + Run;
    /// The schemas of these commands.
    type Schemas: MoreSchemas;

    /// What the program does, in one line.
    const ABOUT: &str;
    /// The text before the list of commands in `qctl --help`.
    const HELP_NOTE: &str = "";
    /// The decoder of a cluster's records, for `qctl log history`.
    const DECODE_CHANGE: Option<DecodeChange> = None;

    /// Returns the quorum disk that the cluster service at `socket` owns, for `qctl disk held`.
    fn held_by_service(socket: &Path, output: &mut Output) -> Option<Presence>;
}
