//! Helpers that run a command line as an operator would type it.

use crate::world::{CommandOutput, World};
use std::process::{Command, Stdio};

impl World {
    /// Runs `qctl --json` with the arguments in `line`.
    pub(crate) fn run_line(&self, host: &str, line: &str) -> CommandOutput {
        let words = shlex::split(line).unwrap();
        self.run(host, &words.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Builds the command without `--json`, in the time zone UTC+5:45.
    pub(crate) fn text_command(&self, host: &str, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command
            .args(shlex::split(line).unwrap())
            .stdin(Stdio::null());
        command
            .env("QCTL_HOST_FILES", self.file(host))
            .env("TZ", "NPT-5:45");
        command
    }

    /// Runs `line` without `--json` and returns its standard output.
    pub(crate) fn text(&self, host: &str, line: &str) -> String {
        String::from_utf8(self.text_command(host, line).output().unwrap().stdout).unwrap()
    }
}
