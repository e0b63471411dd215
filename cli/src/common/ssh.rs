//! The `ssh` command and its destination.

use super::exit::Failure;
use quorum::keeper::die_with_parent;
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
pub(crate) fn check_destination(destination: &str) -> Result<(), Failure> {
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
pub(crate) fn ssh_command() -> io::Result<Command> {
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
