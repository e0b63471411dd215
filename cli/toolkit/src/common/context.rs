//! The global options, and the context in which a command runs.

use super::exit::{Exit, Failure};
use super::output::{self, Output};

/// Options that every command accepts.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Print JSON: one document, or one line for each event
    #[arg(long, global = true)]
    pub json: bool,
    /// Print every command that is sent, its data, status and time, to stderr
    #[arg(long, global = true)]
    pub(crate) trace: bool,
    /// Colours in text
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    pub(crate) color: output::Colour,
    /// The name of this iSCSI initiator, for iscsi://… disks
    #[arg(long, global = true, value_name = "IQN", env = "QCTL_INITIATOR")]
    pub initiator: Option<String>,
    /// The file with CHAP names and secrets, for iscsi://… disks (its format:
    /// `qctl target serve --help`)
    #[arg(long, global = true, value_name = "FILE", env = "QCTL_CHAP_FILE")]
    pub chap_file: Option<std::path::PathBuf>,
    /// Ask the cluster node HOST (or USER@HOST) through ssh
    ///
    /// On a machine that is not a node, the variable `QCTL_SSH` sets a default.
    #[arg(long, global = true, value_name = "HOST")]
    pub ssh: Option<String>,
    /// Faults to inject between qctl and the disk, for tests
    #[arg(long, global = true, value_name = "SCHEDULE", hide = true)]
    pub fault: Option<String>,
}

/// The context in which a command runs.
pub struct Context {
    /// The destination of results and messages.
    pub output: Output,
    /// The global options.
    pub global: Global,
}

/// A command that the full program adds to the toolkit's command line.
pub trait Run {
    /// Runs the command.
    fn run(self, context: &mut Context) -> Result<Exit, Failure>;
}
