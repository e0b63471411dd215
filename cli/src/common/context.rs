//! The global options, and the context in which a command runs.

use super::output::{self, Output};

/// Options that every command accepts.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Print JSON: one document, or one line for each event
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Print every command that is sent, its data, status and time, to stderr
    #[arg(long, global = true)]
    pub(crate) trace: bool,
    /// Colours in text
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    pub(crate) color: output::Colour,
    /// The name of this iSCSI initiator, for iscsi://… disks
    #[arg(long, global = true, value_name = "IQN", env = "QCTL_INITIATOR")]
    pub(crate) initiator: Option<String>,
    /// The file with CHAP names and secrets, for iscsi://… disks (its format:
    /// `qctl target serve --help`)
    #[arg(long, global = true, value_name = "FILE", env = "QCTL_CHAP_FILE")]
    pub(crate) chap_file: Option<std::path::PathBuf>,
    /// Ask the cluster node HOST (or USER@HOST) through ssh
    ///
    /// On a machine that is not a node, the variable `QCTL_SSH` sets a default.
    #[arg(long, global = true, value_name = "HOST")]
    pub(crate) ssh: Option<String>,
    /// Faults to inject between qctl and the disk, for tests
    #[arg(long, global = true, value_name = "SCHEDULE", hide = true)]
    pub(crate) fault: Option<String>,
}

/// The context in which a command runs.
pub(crate) struct Context {
    /// The destination of results and messages.
    pub(crate) output: Output,
    /// The global options.
    pub(crate) global: Global,
}
