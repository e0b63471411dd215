//! `qctl completions`: shell completions, without hidden commands and options.

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use clap::Command;

/// `qctl completions`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl completions bash > /etc/bash_completion.d/qctl
  qctl completions zsh > /usr/share/zsh/vendor-completions/_qctl
  qctl completions fish > /usr/share/fish/vendor_completions.d/qctl.fish")]
pub(crate) struct CompletionsArgs {
    /// The shell
    shell: clap_complete::Shell,
}

impl CompletionsArgs {
    /// Prints the completions.
    pub(crate) fn run(self, root: &Command, context: &mut Context) -> Result<Exit, Failure> {
        context
            .output
            .print_raw(&completion_script(root, self.shell))?;
        Ok(Exit::Done)
    }
}

/// Generates the completions of `root` for a shell.
pub fn completion_script(root: &Command, shell: clap_complete::Shell) -> Vec<u8> {
    let mut command = without_hidden_parts(root);
    if shell == clap_complete::Shell::Fish {
        command.build();
        return super::fish::script(&command).into_bytes();
    }
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "qctl", &mut script);
    script
}

/// Rebuilds the command without its hidden subcommands and options. The completion generators would
/// otherwise offer them, and clap cannot remove them from an existing command.
fn without_hidden_parts(command: &Command) -> Command {
    let arguments = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let arguments: Vec<_> = arguments.collect();
    let subcommands = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    // Keep argument groups, because arguments may require them. Drop any group that names a hidden
    // argument.
    let is_shown = |id| arguments.iter().any(|arg| arg.get_id() == id);
    let groups = command.get_groups();
    let groups = groups.filter(|group| group.get_args().all(is_shown));
    // clap needs a `'static` name. The leak is harmless: the program exits after printing the
    // script.
    let name: &'static str = command.get_name().to_owned().leak();
    let mut shown = Command::new(name)
        .args(arguments.iter().copied().cloned())
        .groups(groups.cloned())
        .subcommands(subcommands.map(without_hidden_parts));
    if let Some(about) = command.get_about() {
        shown = shown.about(about.clone());
    }
    shown
}
