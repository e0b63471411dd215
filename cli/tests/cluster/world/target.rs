//! An iSCSI target that serves a quorum disk.

use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// A disk that every host reaches.
pub(crate) struct Target {
    process: Child,
    pub(crate) disk: String,
}

impl Target {
    /// Serves this file at this address.
    pub(crate) fn serve(file: &Path, address: &str) -> Self {
        Self::serve_with(file, address, &[])
    }

    /// Like [`Self::serve`], with further options for `qctl target serve`.
    pub(crate) fn serve_with(file: &Path, address: &str, options: &[&str]) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_qctl"))
            .args(["--json", "target", "serve", "--size=64MiB"])
            .arg(format!("--file={}", file.display()))
            .arg(format!("--listen={address}"))
            .args(options)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let disk = lines.map_while(Result::ok).find_map(|line| {
            let event: Value = serde_json::from_str(&line).ok()?;
            Some(event["url"].as_str()?.to_owned())
        });
        Self {
            process,
            disk: disk.unwrap(),
        }
    }

    /// Returns the target's listen address.
    pub(crate) fn address(&self) -> &str {
        let rest = self.disk.strip_prefix("iscsi://").unwrap();
        rest.split('/').next().unwrap()
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}
