//! The protocol between a service and its monitor: one JSON value per line.
//!
//! The monitor first sends its version. Each request has an ID, which the reply repeats. A deadline
//! extension has no reply. Whenever a group changes, the monitor sends the new status to every
//! client. Both sides ignore unknown fields, and the monitor refuses unknown requests. An upgraded
//! service therefore still works with a monitor started before the upgrade.

use crate::kinds::Place;
use quorum_core::Instant;
use quorum_core::kinds::TypeFacts;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The protocol version, incremented on incompatible changes.
pub(super) const VERSION: u32 = 1;

/// Maximum length of a request line, including the newline. A line must have room for a command and
/// its environment.
pub(super) const LINE_MAX: usize = 256 * 1024;

/// Maximum length of a group's name and of an assignment.
const NAME_MAX: usize = 200;

/// A message to the monitor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
pub(super) struct Request {
    /// The request ID, or `None` if no reply is wanted.
    pub(super) id: Option<u64>,
    pub(super) order: MonitorOrder,
}

/// The action that a request asks for.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(super) enum MonitorOrder {
    Start(Start),
    /// Like `Start`, but for a resource that has state on the host besides its processes. Monitors
    /// that support only commands reject this order.
    StartResource(Start),
    /// Extends the deadline of one group, or of all if `group` is `None`.
    Prolong {
        group: Option<String>,
        until_ns: u64,
    },
    Freeze {
        group: String,
    },
    Thaw {
        group: String,
        until_ns: u64,
    },
    Stop {
        group: String,
        grace_ns: u64,
    },
    Kill {
        group: String,
    },
    List,
    End,
    /// Stops all groups, and then makes the monitor exit.
    EndAll {
        grace_ns: u64,
    },
    /// A ping. Any reply, even a refusal, shows that the monitor is not hung.
    Knock,
}

/// A command to start as a group of processes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
pub struct Start {
    /// The group's name: letters, digits, `-`, `_` and `.`, not starting with `.`.
    pub group: String,
    /// The assignment under which the group runs. The monitor only stores and returns this text.
    pub assignment: String,
    /// The command and its arguments.
    pub argv: Vec<String>,
    /// Variables to add to the monitor's environment.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// The working directory; `/` by default.
    #[serde(default)]
    pub directory: Option<String>,
    /// The deadline, in nanoseconds on CLOCK_BOOTTIME.
    pub until_ns: u64,
    /// The resource that the group runs. Unless it is a plain command, the monitor hides it from
    /// clients while it is frozen, and cleans up after it exits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// Whether the command reports its readiness on `NOTIFY_SOCKET`.
    #[serde(default)]
    pub notifies: bool,
}

impl Start {
    /// Creates a request to run `argv` until the deadline, under this name and assignment.
    pub fn new(
        group: impl Into<String>,
        assignment: impl Into<String>,
        argv: Vec<String>,
        until: Instant,
    ) -> Self {
        Self {
            group: group.into(),
            assignment: assignment.into(),
            argv,
            environment: BTreeMap::new(),
            directory: None,
            until_ns: nanoseconds(until),
            place: None,
            notifies: false,
        }
    }

    /// Replaces the deadline.
    #[must_use]
    pub fn until(mut self, until: Instant) -> Self {
        self.until_ns = nanoseconds(until);
        self
    }

    /// Returns whether this is a resource with a worker, rather than a plain command.
    pub(super) fn has_worker(&self) -> bool {
        let place = self.place.as_ref();
        place.is_some_and(|place| !TypeFacts::of(&place.kind).is_command())
    }

    /// Validates the request.
    pub(super) fn check(&self) -> Result<(), Refusal> {
        let wrong = |what: &str| {
            Err(Refusal::Malformed {
                what: what.to_owned(),
            })
        };
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        let is_name = !self.group.is_empty()
            && self.group.len() <= NAME_MAX
            && !self.group.starts_with('.')
            && self.group.chars().all(is_plain);
        if !is_name {
            return wrong(
                "a group name can contain only letters, digits, '-', '_' and '.', and cannot start with '.'",
            );
        }
        if self.assignment.len() > NAME_MAX {
            return wrong("the assignment is too long");
        }
        if self.argv.first().is_none_or(String::is_empty) {
            return wrong("the command is missing");
        }
        let values = self.environment.values();
        let texts = self.argv.iter().chain(&self.directory).chain(values);
        let mut names = self.environment.keys();
        if texts.chain(names.clone()).any(|text| text.contains('\0')) {
            return wrong("strings cannot contain a NUL byte");
        }
        if names.any(|name| name.is_empty() || name.contains('=')) {
            return wrong("a variable name cannot be empty or contain '='");
        }
        Ok(())
    }
}

/// A message from the monitor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
#[serde(tag = "say", rename_all = "kebab-case")]
pub(super) enum Message {
    Hello {
        version: u32,
        /// Whether each group has a cgroup, which the kernel freezes as a whole.
        #[serde(default)]
        freezer: bool,
        /// The file descriptor of the deadline that all groups share. An older monitor has no
        /// shared deadline, and needs `Prolong` requests.
        #[serde(default)]
        deadline: Option<i32>,
    },
    Done {
        id: u64,
    },
    Refused {
        id: u64,
        why: Refusal,
    },
    Groups {
        id: u64,
        groups: Vec<Status>,
    },
    Changed(Status),
    /// A message that this version does not know.
    #[serde(other)]
    Other,
}

/// The status of a group of processes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
pub struct Status {
    /// The group's name.
    pub group: String,
    /// The assignment under which the group was started. May be `None` for a leftover of an earlier
    /// monitor.
    pub assignment: Option<String>,
    /// The group's state.
    pub state: State,
    /// The deadline, in nanoseconds on CLOCK_BOOTTIME.
    pub until_ns: u64,
    /// The group's PIDs. Filled only in the reply to a list request.
    #[serde(default)]
    pub processes: Vec<i32>,
    /// Whether the group is ready: it has reported readiness, or does not need to. `None` if the
    /// monitor is too old to report this.
    #[serde(default)]
    pub is_ready: Option<bool>,
    /// Whether the group runs no code and is unreachable for clients. `None` if the monitor is too
    /// old to report this.
    #[serde(default)]
    pub is_silent: Option<bool>,
    /// The group's latest status text.
    #[serde(default)]
    pub said: Option<String>,
    /// Why the group failed, or what is left of it.
    #[serde(default)]
    pub why: Option<String>,
}

/// The life cycle state of a group.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Debug)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum State {
    /// The command is being started.
    Starting,
    /// The command is running.
    Running,
    /// The group is being frozen, at its deadline or on request.
    Freezing,
    /// No thread of the group can run user code until it is thawed or killed.
    Frozen,
    /// The group has been asked to stop cleanly.
    Stopping,
    /// The group has been killed and no longer runs. Any remaining processes are blocked in the
    /// kernel.
    Killing,
    /// The processes are dead, and the resource's other state on this host is being removed.
    Clearing {
        /// The command's status; 128 + n after signal n.
        status: u8,
    },
    /// Nothing of the group is left.
    Ended {
        /// The command's status; 128 + n after signal n.
        status: u8,
    },
    /// The command never ran.
    NotStarted {
        /// The system's error number; ECANCELED if the deadline had expired.
        errno: i32,
    },
    /// Cleanup is incomplete. Either processes of an earlier monitor's group remain, or a
    /// resource's state remains on this host.
    LeftOver,
    /// A state that only a newer monitor knows.
    #[serde(other)]
    Other,
}

impl State {
    /// Returns whether any part of the group exists or is being started.
    #[must_use]
    pub fn is_there(self) -> bool {
        !matches!(self, Self::Ended { .. } | Self::NotStarted { .. })
    }
}

/// Why a monitor refused a request.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error, Debug)]
#[serde(tag = "why", rename_all = "kebab-case")]
pub enum Refusal {
    /// There is no such group, or nothing is left of it.
    #[error("no such group is running")]
    NotThere,
    /// A group with that name still exists.
    #[error("the group already exists{}", .assignment.as_ref().map(|name| format!(", under assignment {name}")).unwrap_or_default())]
    IsThere {
        /// The existing group's assignment, if this monitor started it.
        assignment: Option<String>,
    },
    /// The requested deadline has already passed.
    #[error("deadline exceeded")]
    Late,
    /// The monitor has reached its limit of groups.
    #[error("the monitor has reached its group limit")]
    TooMany,
    /// The request is invalid.
    #[error("{what}")]
    Malformed {
        /// What is wrong.
        what: String,
    },
    /// A system call failed.
    #[error("system call failed: {}", std::io::Error::from_raw_os_error(*.errno))]
    System {
        /// The error number.
        errno: i32,
    },
    /// A reason sent by a newer monitor and unknown to this version.
    #[serde(other)]
    #[error("the monitor refused the request for a reason unknown to this version")]
    Other,
}

pub(super) fn nanoseconds(at: Instant) -> u64 {
    u64::try_from(at.elapsed_since_zero().as_nanos()).unwrap_or(u64::MAX)
}

pub(super) fn instant(nanoseconds: u64) -> Instant {
    Instant::since_zero(Duration::from_nanos(nanoseconds))
}

#[cfg(test)]
mod tests {
    use super::{Message, MonitorOrder, Refusal, Request, Start, State, Status, instant};
    use serde_json::{from_str, to_string};

    fn sample_start_request() -> Start {
        Start::new("web", "3.141", vec!["true".into()], instant(7))
    }

    #[test]
    fn requests_and_messages_round_trip() {
        let request = Request {
            id: Some(1),
            order: MonitorOrder::Start(sample_start_request()),
        };
        let line = to_string(&request).unwrap();
        assert_eq!(from_str::<Request>(&line).unwrap(), request);
        let changed = Message::Changed(Status {
            group: "web".into(),
            assignment: Some("3.141".into()),
            state: State::Ended { status: 1 },
            until_ns: 7,
            processes: vec![],
            is_ready: Some(true),
            is_silent: Some(true),
            said: None,
            why: Some("out of ink".into()),
        });
        let line = to_string(&changed).unwrap();
        assert_eq!(from_str::<Message>(&line).unwrap(), changed);
    }

    #[test]
    fn unknown_fields_and_variants_are_tolerated() {
        let state = r#"{"is":"hibernating","since":5}"#;
        assert_eq!(from_str::<State>(state).unwrap(), State::Other);
        let message = r#"{"say":"weather","degrees":[1,2]}"#;
        assert_eq!(from_str::<Message>(message).unwrap(), Message::Other);
        let request = r#"{"id":1,"order":{"do":"kill","group":"web","softly":true}}"#;
        assert!(from_str::<Request>(request).is_ok());
    }

    #[test]
    fn a_command_that_cannot_be_started_is_refused_with_its_reason() {
        assert_eq!(sample_start_request().check(), Ok(()));
        let wrong: [fn(&mut Start); 7] = [
            |start| start.group = "../web".into(),
            |start| start.group = ".".into(),
            |start| start.group = String::new(),
            |start| start.argv = vec![],
            |start| start.argv.push("a\0b".into()),
            |start| drop(start.environment.insert("A=B".into(), String::new())),
            |start| start.assignment = "x".repeat(1000),
        ];
        for spoil in wrong {
            let mut start = sample_start_request();
            spoil(&mut start);
            assert!(matches!(start.check(), Err(Refusal::Malformed { .. })));
        }
    }
}
