//! Requests as a script sends them.

use crate::world::World;
use serde_json::Value;
use std::process::Command;

/// What has come back.
#[derive(Debug)]
pub(crate) struct Answered {
    /// 0 when no answer has come.
    pub(crate) status: u16,
    pub(crate) text: String,
}

impl Answered {
    /// The first document, of an answer with this status.
    #[track_caller]
    pub(crate) fn with(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{}", self.text);
        serde_json::from_str(self.text.lines().next().unwrap()).unwrap()
    }
}

/// `curl`, without the settings of whoever runs the tests.
pub(crate) fn curl() -> Command {
    let mut command = Command::new("curl");
    command.args(["--disable", "--silent", "--noproxy", "*"]);
    command
}

pub(crate) fn send(command: &mut Command) -> Answered {
    let output = command
        .args(["--write-out", "%{http_code}"])
        .output()
        .unwrap();
    let mut text = String::from_utf8(output.stdout).unwrap();
    let status = text.split_off(text.len() - 3).parse().unwrap();
    Answered { status, text }
}

/// A request to the Unix socket of this host.
pub(crate) fn local(world: &World, host: &str, path: &str) -> Command {
    let mut command = curl();
    command
        .arg("--unix-socket")
        .arg(world.file(host).join("run/qctl.sock"));
    command.arg(format!("http://qctl{path}"));
    command
}
