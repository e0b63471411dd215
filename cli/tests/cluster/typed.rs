//! Commands as people type them, and the text that they read.

use crate::world::{Said, World};
use std::process::{Command, Stdio};

impl World {
    /// `qctl --json` with the words of this line.
    pub(crate) fn typed(&self, host: &str, line: &str) -> Said {
        let words = shlex::split(line).unwrap();
        self.run(host, &words.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// The same without `--json`, for somebody whose clock is 5:45 ahead of UTC.
    pub(crate) fn for_people(&self, host: &str, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command
            .args(shlex::split(line).unwrap())
            .stdin(Stdio::null());
        command
            .env("QCTL_HOST_FILES", self.file(host))
            .env("TZ", "NPT-5:45");
        command
    }

    /// What that prints on standard output.
    pub(crate) fn text(&self, host: &str, line: &str) -> String {
        String::from_utf8(self.for_people(host, line).output().unwrap().stdout).unwrap()
    }
}
