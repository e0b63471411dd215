//! Audit events. An event records each change that an operator's command made, or may have made. It
//! contains the user, the disk, and the disk's state before and after the change.
//!
//! Each audit event goes into the JSON result and to the system log, through the datagram socket
//! that syslog daemons and journald listen on. If there is no system log, the change still
//! proceeds, and the result shows that the event was not logged.

use crate::common::clock::{self, Moment};
use crate::disk::session::DiskInfo;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

/// The standard socket of the Linux system log.
pub(crate) const SYSTEM_LOG: &str = "/dev/log";

/// The audit event of a change.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Summary {
    /// The time of the change, in RFC 3339 format.
    time: String,
    monotonic_ns: u64,
    uid: u32,
    /// Whether the system log accepted the event.
    logged: bool,
}

/// An audit event.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Event {
    /// When the change finished.
    #[serde(flatten)]
    pub(crate) at: Moment,
    /// The caller's real user ID.
    pub(crate) uid: u32,
    /// The disk, as the user named it.
    pub(crate) disk: String,
    /// The disk's world-wide name.
    pub(crate) wwid: Option<String>,
    /// The operation, as the standards spell it.
    pub(crate) verb: String,
    /// `done`, `unknown`, or `none` if the change was refused.
    pub(crate) outcome: &'static str,
    /// The state before the change.
    pub(crate) before: Value,
    /// The state after the change, or null if it could not be read.
    pub(crate) after: Value,
    /// Whether the system log accepted the event.
    pub(crate) logged: bool,
}

impl Event {
    /// Creates an event for the current time and user.
    pub(crate) fn now(
        about: &DiskInfo,
        verb: &str,
        outcome: &'static str,
        before: Value,
        after: Value,
    ) -> Self {
        Self {
            at: clock::now(),
            uid: nix::unistd::getuid().as_raw(),
            disk: about.name.clone(),
            wwid: about.identity.wwid.clone(),
            verb: verb.to_owned(),
            outcome,
            before,
            after,
            logged: false,
        }
    }

    /// Sends the event to the system log and records whether that succeeded.
    #[must_use]
    pub(crate) fn send_to_system_log(mut self, log: &Path) -> Self {
        self.logged = send(log, &self.to_syslog_line()).is_ok();
        self
    }

    /// Returns the audit fields to embed in a command's result. Omits the disk's state before and
    /// after the change, because the result already contains both.
    pub(crate) fn summary(&self) -> Summary {
        Summary {
            time: self.at.time.clone(),
            monotonic_ns: self.at.monotonic_ns,
            uid: self.uid,
            logged: self.logged,
        }
    }

    /// Formats the event as JSON in an RFC 3164 line: facility authpriv (10), severity notice (5).
    fn to_syslog_line(&self) -> String {
        let mut fields = serde_json::to_value(self).unwrap_or_default();
        if let Some(fields) = fields.as_object_mut() {
            fields.remove("logged");
        }
        format!(
            "<{}>qctl[{}]: audit {fields}",
            10 * 8 + 5,
            std::process::id()
        )
    }
}

/// Sends one line without blocking, so that a stalled log daemon cannot delay the operator.
fn send(log: &Path, line: &str) -> io::Result<()> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.send_to(line.as_bytes(), log)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use scsi::disk::Identity;
    use serde_json::json;

    #[test]
    fn audit_event_records_the_user_and_the_change() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let log = UnixDatagram::bind(&path).unwrap();
        let event = Event::now(
            &DiskInfo {
                name: "/dev/sdb".to_owned(),
                identity: Identity {
                    wwid: Some("naa.5000".to_owned()),
                    ..Identity::default()
                },
            },
            "PR CLEAR",
            "done",
            json!({"generation": 1}),
            json!({"generation": 2}),
        );

        assert!(event.clone().send_to_system_log(&path).logged);
        let mut bytes = [0; 4096];
        let length = log.recv(&mut bytes).unwrap();
        let line = std::str::from_utf8(&bytes[..length]).unwrap();
        let (head, body) = line.split_once(" audit ").unwrap();
        assert!(head.starts_with("<85>qctl["), "{head}");
        let body: Value = serde_json::from_str(body).unwrap();
        assert_eq!(body["wwid"], "naa.5000");
        assert_eq!(body["uid"], nix::unistd::getuid().as_raw());
        assert_eq!(body["before"]["generation"], 1);
        assert_eq!(body["after"]["generation"], 2);

        drop(log);
        directory.close().unwrap();
        assert!(!event.send_to_system_log(&path).logged);
    }
}
