//! The command line as a whole: its commands, manual pages, shell completions and usage hints.
//!
//! | file | purpose |
//! |---|---|
//! | [`root`] | the top-level commands |
//! | [`overview`] | the commands in `qctl --help`, grouped by task |
//! | [`page`] | renders a command as a manual page |
//! | [`tables`] | exit codes, privileges, equivalents of other tools' commands |
//! | [`completions`] | generates shell completion scripts |
//! | [`fish`] | the completion script for fish |
//! | [`hints`] | suggestions for users who type another tool's command |
//! | [`sg_persist`] | the same for the options of sg_persist |
//! | [`passwords`] | refuses a URL with a password |
//! | [`usage`] | the usage line of an error |

mod completions;
mod fish;
mod hints;
mod overview;
mod page;
mod passwords;
mod root;
mod sg_persist;
pub mod tables;
mod usage;

pub use completions::completion_script;
pub(crate) use overview::cluster_commands;
pub use overview::root_command;
pub use root::Cli;
pub use usage::without_global_options;

use crate::common::exit::{Exit, Failure};
use crate::common::output::print_clap_error;
use crate::common::{Context, lazy};
use crate::variant::Variant;
use clap::{CommandFactory, FromArgMatches};
use completions::CompletionsArgs;
use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

/// Shown under `qctl --help`.
pub(crate) const ROOT_EXAMPLES: &str = "\
Exit codes: 0 success, 1 usage, 24 conflict, 33 and 112 outcome unknown, 107
refused (the message says why); see `qctl man` for the full list. Every command
prints JSON with --json; `qctl schema` lists the schemas.";

/// Parses the program's arguments. A request for help or the version is an error too.
pub fn parse<V: Variant>(arguments: &[OsString]) -> Result<Cli<V>, clap::Error> {
    let root = lazy::only_for(arguments, Cli::<V>::command);
    passwords::refuse_in_urls(&root, arguments)?;
    // An error may suggest any command.
    let explain = |_| root_command::<V>().try_get_matches_from(arguments);
    let mut matches = root.try_get_matches_from(arguments).or_else(explain)?;
    Cli::from_arg_matches_mut(&mut matches)
}

/// Prints an error of [`parse`], and returns the exit code.
pub fn print_error<V: Variant>(error: clap::Error) -> ExitCode {
    let error = without_global_options(&Cli::<V>::command(), error);
    print_clap_error(&error, hints::for_error(&error))
}

/// `qctl man`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl man                                 read the manual
  qctl man > qctl.1                        save its source
  qctl man /usr/local/share/man/man1       install a page for each command")]
pub(crate) struct ManArgs {
    /// Write one page for each command there
    directory: Option<PathBuf>,
}

impl ManArgs {
    /// Shows the main manual page, or prints its source if stdout is not a terminal. If the user
    /// gave a directory, writes every manual page there instead.
    pub(crate) fn run(self, root: clap::Command, context: &mut Context) -> Result<Exit, Failure> {
        let mut root = root.disable_help_subcommand(true);
        root.build();
        let Some(directory) = self.directory else {
            let page = page::main(&root);
            if !io::stdout().is_terminal() || pipe_to_man(&page).is_err() {
                context.output.print_raw(&page)?;
            }
            return Ok(Exit::Done);
        };
        match write_all(&root, &directory) {
            Ok(()) => Ok(Exit::Done),
            Err(error) => Err(Failure::new(
                Exit::CannotOpen,
                format!(
                    "the pages could not be written to {}: {error}",
                    directory.display()
                ),
                "specify a writable directory",
            )),
        }
    }
}

/// Pipes a page to man(1), which formats it and starts the user's pager.
fn pipe_to_man(page: &[u8]) -> io::Result<()> {
    let mut man = Command::new("man")
        .args(["--local-file", "-"])
        .stdin(Stdio::piped())
        .spawn()?;
    // Ignore write errors: the user may close the pager early.
    let _read = man.stdin.take().map(|mut stdin| stdin.write_all(page));
    man.wait().map(|_| ())
}

fn write_all(root: &clap::Command, directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let mut commands = vec![root];
    while let Some(command) = commands.pop() {
        let name = page::name(command);
        std::fs::write(directory.join(format!("{name}.1")), page::render(command))?;
        commands.extend(command.get_subcommands().filter(|sub| !sub.is_hide_set()));
    }
    std::fs::write(directory.join("qctl.1"), page::main(root))
}
