//! What the toolkit has in place of the cluster commands: hidden commands of the same names, which
//! accept any arguments and say how to get the full program.

use crate::command_line::cluster_commands;
use crate::common::exit::{Exit, Failure};
use crate::common::output::Output;
use crate::common::{Context, Run};
use crate::schema::{MoreSchemas, SchemaGenerator};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use schemars::Schema;
use serde_json::Value;
use std::ffi::OsString;

const MESSAGE: &str = "this command needs the full qctl, and this program is only the toolkit";
const NEXT: &str = "install the package qctl, which replaces qctl-toolkit\n\
                    cargo install --path cli   (in a checkout)";

fn failure() -> Failure {
    Failure::new(Exit::Unsupported, MESSAGE, NEXT)
}

/// A command of the full program
#[derive(Args)]
#[command(hide = true, disable_help_flag = true, override_help = format!("{MESSAGE}\n{NEXT}"))]
pub(super) struct Absent {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

impl Run for Absent {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        // After the first word, clap no longer recognises global options.
        let mut own = self.words.iter().take_while(|word| *word != "--");
        if own.any(|word| word == "--json") {
            context.output = Output::new(true, context.global.color);
        }
        Err(failure())
    }
}

impl MoreSchemas for Absent {
    const DOCUMENTS: &[(&str, SchemaGenerator)] = &[];

    fn definitions() -> Vec<(&'static str, Schema)> {
        Vec::new()
    }

    fn openapi() -> Result<Value, Failure> {
        Err(failure())
    }
}

/// Any of the cluster's top-level commands.
pub(super) struct ClusterCommand(pub(super) Absent);

impl Subcommand for ClusterCommand {
    fn augment_subcommands(root: Command) -> Command {
        root.subcommands(cluster_commands().map(|name| Absent::augment_args(Command::new(name))))
    }

    fn augment_subcommands_for_update(root: Command) -> Command {
        Self::augment_subcommands(root)
    }

    fn has_subcommand(name: &str) -> bool {
        cluster_commands().any(|known| known == name)
    }
}

impl FromArgMatches for ClusterCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let missing = || clap::Error::new(ErrorKind::MissingSubcommand);
        let (_, arguments) = matches.subcommand().ok_or_else(missing)?;
        Absent::from_arg_matches(arguments).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
