//! Runs `qctl` to completion in a directory, and captures the output as a user would see it.

use serde_json::Value;
use std::fmt::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Provides the working directory for `qctl`, and normalizes its output for snapshots.
pub(crate) trait CliFixture {
    fn directory(&self) -> &Path;

    /// Replaces the parts of `text` that vary between runs.
    fn normalize(&self, text: &str) -> String;

    /// Builds a `qctl` command with space-separated arguments, in the test directory.
    fn qctl(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command
            .args(arguments.split_whitespace())
            .current_dir(self.directory())
            .env_remove("RUST_BACKTRACE")
            .env("COLUMNS", "100")
            .stdin(Stdio::null());
        command
    }

    fn output(&self, arguments: &str) -> Output {
        self.qctl(arguments).output().unwrap()
    }

    /// Runs `qctl` and returns its output followed by its exit code.
    fn run(&self, arguments: &str) -> String {
        self.show(&self.output(arguments))
    }

    /// Runs `qctl` and returns only its exit code.
    fn code(&self, arguments: &str) -> i32 {
        self.output(arguments).status.code().unwrap()
    }

    /// Runs `qctl --json` and returns the schema-validated document and the exit code.
    fn document(&self, arguments: &str) -> (Value, i32) {
        let output = self.output(&format!("--json {arguments}"));
        let document: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| {
            panic!("{arguments}: {error}: {}", self.show(&output));
        });
        crate::schema::assert_schema_valid(&document);
        (document, output.status.code().unwrap())
    }

    fn show(&self, output: &Output) -> String {
        let mut text = String::from_utf8(output.stdout.clone()).unwrap();
        text.push_str(&String::from_utf8(output.stderr.clone()).unwrap());
        writeln!(text, "[{}]", output.status.code().unwrap()).unwrap();
        self.normalize(&text)
    }
}
