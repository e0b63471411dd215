//! What a service and its monitor say to each other: one JSON value a line.
//!
//! The monitor greets with its version. Each request has a number, which its answer repeats; a prolongation has no answer.
//! Each change of a group is told to every client as its new status. Both sides ignore fields that they do not know, and a
//! monitor refuses orders that it does not know, so a service that was upgraded gets along with the monitor that it had
//! started before.

use crate::kinds::{COMMAND, Place};
use quorum_core::Instant;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Counted up when neighbours can no longer understand each other.
pub(super) const VERSION: u32 = 1;

/// The longest line, its end included: a command with its environment.
pub(super) const LINE_MAX: usize = 256 * 1024;

/// The longest name of a group, and of an assignment.
const NAME_MAX: usize = 200;

/// To the monitor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
pub(super) struct Request {
    /// None where no answer is wanted.
    pub(super) id: Option<u64>,
    pub(super) order: MonitorOrder,
}

/// What a monitor is to do.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(super) enum MonitorOrder {
    Start(Start),
    /// The same for what is more than its processes: a monitor that knows only those refuses it.
    StartResource(Start),
    /// Every group, if none is named.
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
    /// Everything stops, and then the monitor ends.
    EndAll {
        grace_ns: u64,
    },
    /// Only the answer counts, and a refusal is one: a monitor that answers does not hang.
    Knock,
}

/// A command to start as a group of processes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
#[non_exhaustive]
pub struct Start {
    /// Its name: letters, digits, `-`, `_` and `.`, which is not the first.
    pub group: String,
    /// Under which assignment it runs: text for the service, which the monitor hands back.
    pub assignment: String,
    /// The command and its arguments.
    pub argv: Vec<String>,
    /// What it finds in its environment, beside the monitor's.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// Its working directory; `/`, if none is said.
    #[serde(default)]
    pub directory: Option<String>,
    /// It may run until this point on CLOCK_BOOTTIME.
    pub until_ns: u64,
    /// What it is a resource of. What is more than a command is silenced when it is frozen, and cleared at its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// It says at `NOTIFY_SOCKET` when it is ready.
    #[serde(default)]
    pub notifies: bool,
}

impl Start {
    /// This command, under this name and assignment, until this point.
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

    /// The same, and it may run until then.
    #[must_use]
    pub fn until(mut self, until: Instant) -> Self {
        self.until_ns = nanoseconds(until);
        self
    }

    /// Is it more than its processes?
    pub(super) fn is_more(&self) -> bool {
        let place = self.place.as_ref();
        place.is_some_and(|place| place.kind != COMMAND)
    }

    /// Can it be started at all?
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
                "a group's name has letters, digits, '-', '_' and '.', which is not the first",
            );
        }
        if self.assignment.len() > NAME_MAX {
            return wrong("the assignment is too long");
        }
        if self.argv.first().is_none_or(String::is_empty) {
            return wrong("there is no command");
        }
        let values = self.environment.values();
        let texts = self.argv.iter().chain(&self.directory).chain(values);
        let mut names = self.environment.keys();
        if texts.chain(names.clone()).any(|text| text.contains('\0')) {
            return wrong("a zero byte ends a text, and cannot be part of one");
        }
        if names.any(|name| name.is_empty() || name.contains('=')) {
            return wrong("a variable's name is not empty and has no '='");
        }
        Ok(())
    }
}

/// From the monitor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
#[serde(tag = "say", rename_all = "kebab-case")]
pub(super) enum Message {
    Hello {
        version: u32,
        /// Each of its groups has a control group, which the kernel freezes as one.
        #[serde(default)]
        freezer: bool,
        /// The descriptor of the memory in which all groups are prolonged. An older monitor has none, and wants to be told.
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
    /// What this version does not know.
    #[serde(other)]
    Other,
}

/// A group of processes, as it is.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Debug)]
#[non_exhaustive]
pub struct Status {
    /// Its name.
    pub group: String,
    /// Under which assignment it was started; none for what an earlier monitor has left.
    pub assignment: Option<String>,
    /// How far it is.
    pub state: State,
    /// It may run until this point on CLOCK_BOOTTIME.
    pub until_ns: u64,
    /// Its processes; only in a list.
    #[serde(default)]
    pub processes: Vec<i32>,
    /// It has said that it is ready, or nobody waits for that. An older monitor does not tell.
    #[serde(default)]
    pub is_ready: Option<bool>,
    /// None of its code runs, and no client reaches it. An older monitor does not tell.
    #[serde(default)]
    pub is_silent: Option<bool>,
    /// How far it is, in its own words.
    #[serde(default)]
    pub said: Option<String>,
    /// Why it has failed, or what is left of it.
    #[serde(default)]
    pub why: Option<String>,
}

/// How far a group is.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Debug)]
#[serde(tag = "is", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum State {
    /// Its command is being started.
    Starting,
    /// It runs.
    Running,
    /// It is being told to stand still: its time is over, or somebody said so.
    Freezing,
    /// No thread of it can run a line of its own code. That lasts until it is thawed or killed.
    Frozen,
    /// It was told to end in good order.
    Stopping,
    /// It is killed, and runs no more. What is left of it hangs in the kernel.
    Killing,
    /// Its processes are dead, and what else it has on this host is being taken away.
    Clearing {
        /// The command's status; 128 + n after signal n.
        status: u8,
    },
    /// Nothing of it is left.
    Ended {
        /// The command's status; 128 + n after signal n.
        status: u8,
    },
    /// It never ran.
    NotStarted {
        /// The system's error number; ECANCELED when its time was over.
        errno: i32,
    },
    /// Something is left that does not go away: processes of an earlier monitor's group, or what a resource has on this host.
    LeftOver,
    /// A newer monitor knows more.
    #[serde(other)]
    Other,
}

impl State {
    /// Is something of the group there, or about to be?
    #[must_use]
    pub fn is_there(self) -> bool {
        !matches!(self, Self::Ended { .. } | Self::NotStarted { .. })
    }
}

/// Why a monitor does not do what it was told.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error, Debug)]
#[serde(tag = "why", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Refusal {
    /// There is no such group, or nothing is left of it.
    #[error("no such group runs")]
    NotThere,
    /// Something of that name is there: its assignment, when this monitor has started it.
    #[error("the group is there already{}", .assignment.as_ref().map(|name| format!(", under assignment {name}")).unwrap_or_default())]
    IsThere {
        /// Under which it was started.
        assignment: Option<String>,
    },
    /// The point up to which it may run has passed.
    #[error("its time is over")]
    Late,
    /// There are as many groups as a monitor keeps.
    #[error("a monitor keeps no more groups than it has")]
    TooMany,
    /// The request itself is wrong.
    #[error("{what}")]
    Malformed {
        /// What is wrong.
        what: String,
    },
    /// The system refuses.
    #[error("the system refuses: {}", std::io::Error::from_raw_os_error(*.errno))]
    System {
        /// Its error number.
        errno: i32,
    },
    /// A newer monitor's reason.
    #[serde(other)]
    #[error("the monitor refuses, for a reason that this version does not know")]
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

    fn start() -> Start {
        Start::new("web", "3.141", vec!["true".into()], instant(7))
    }

    #[test]
    fn a_request_and_a_message_read_as_they_were_written() {
        let request = Request {
            id: Some(1),
            order: MonitorOrder::Start(start()),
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
    fn what_a_newer_version_says_is_read_as_far_as_it_is_known() {
        let state = r#"{"is":"hibernating","since":5}"#;
        assert_eq!(from_str::<State>(state).unwrap(), State::Other);
        let message = r#"{"say":"weather","degrees":[1,2]}"#;
        assert_eq!(from_str::<Message>(message).unwrap(), Message::Other);
        let request = r#"{"id":1,"order":{"do":"kill","group":"web","softly":true}}"#;
        assert!(from_str::<Request>(request).is_ok());
    }

    #[test]
    fn a_command_that_cannot_be_started_is_refused_with_its_reason() {
        assert_eq!(start().check(), Ok(()));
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
            let mut start = start();
            spoil(&mut start);
            assert!(matches!(start.check(), Err(Refusal::Malformed { .. })));
        }
    }
}
