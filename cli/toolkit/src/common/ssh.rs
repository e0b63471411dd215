//! The `ssh` command and its destination.

use super::exit::Failure;
use super::words::quoted;
use clap::ArgMatches;
use quorum_arbiter::keeper::die_with_parent;
use std::env;
use std::io;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Timeout for the login, which may ask for a password.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(300);

const AGENT_OPTIONS: [&str; 4] = [
    "-T",
    "-oRemoteCommand=none",
    "-oServerAliveInterval=5",
    "-oServerAliveCountMax=3",
];

/// Environment variable that replaces the `ssh` program or adds options to it.
const COMMAND_VARIABLE: &str = "QCTL_SSH_COMMAND";

/// Rejects a destination that ssh would read as an option or as more than one name.
pub fn check_destination(destination: &str) -> Result<(), Failure> {
    let is_odd = |letter: char| letter.is_whitespace() || letter.is_control();
    if destination.is_empty() || destination.starts_with('-') || destination.contains(is_odd) {
        return Err(Failure::usage(
            format!("invalid ssh destination {destination:?}"),
            "use HOST, USER@HOST, ssh://USER@HOST:PORT, or a name in ~/.ssh/config",
        ));
    }
    Ok(())
}

/// Returns the ssh command, with any options from the environment.
pub fn ssh_command() -> io::Result<Command> {
    let line = env::var(COMMAND_VARIABLE).unwrap_or_else(|_| "ssh".to_owned());
    let words = shlex::split(&line).unwrap_or_default();
    let (program, arguments) = words
        .split_first()
        .ok_or_else(|| io::Error::other(format!("{COMMAND_VARIABLE} is not a command")))?;
    let mut command = Command::new(program);
    command.args(arguments);
    Ok(command)
}

/// Runs the command line `agent` on another host, with pipes for its input and output.
pub(crate) fn start_agent(destination: &str, agent: &str) -> io::Result<Child> {
    let mut command = ssh_command()?;
    command.args(AGENT_OPTIONS).args(["--", destination, agent]);
    die_with_parent(&mut command);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()
}

/// Returns the names of the subcommands, and the arguments of the innermost one.
pub fn subcommand_path(command: &ArgMatches) -> (Vec<&str>, &ArgMatches) {
    let (mut words, mut last) = (Vec::new(), command);
    while let Some((word, below)) = last.subcommand() {
        words.push(word);
        last = below;
    }
    (words, last)
}

/// Returns the failure for `--ssh` with the subcommand `words`, which needs more than a service.
pub fn cannot_forward(destination: &str, words: &[&str]) -> Failure {
    let typed = env::args_os().skip(1);
    let typed = typed.map(|word| word.to_string_lossy().into_owned());
    Failure::usage(
        format!(
            "this `qctl {}` must run on {destination} itself, so --ssh cannot forward it",
            words.join(" ")
        ),
        ssh_line(destination, typed),
    )
}

/// Builds the ssh command line that runs the user's command remotely. Each word is quoted twice,
/// because it passes through two shells.
fn ssh_line(destination: &str, mut typed: impl Iterator<Item = String>) -> String {
    let mut line = format!("ssh {} qctl", quoted(destination));
    let mut are_options = true;
    while let Some(word) = typed.next() {
        are_options &= word != "--";
        if are_options && word == "--ssh" {
            typed.next();
        } else if !(are_options && word.starts_with("--ssh=")) {
            line = format!("{line} {}", quoted(quoted(word)));
        }
    }
    line
}
