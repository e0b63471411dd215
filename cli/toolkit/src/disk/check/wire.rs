//! The requests and responses of a trial as they travel between two machines. Reservation keys are
//! sent as numbers, and reservation types as their SCSI codes.

use scsi::reservation::{Attention, Key, ReservationType, Verb};
use scsi::session::PathAttention;
use scsi::trial::{self, Status};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Request {
    Send(Command),
    RegisterPaths {
        key: u64,
        aptpl: bool,
    },
    TakeOver {
        key: u64,
        aptpl: bool,
        preempt: Command,
    },
    Unregister {
        aptpl: bool,
    },
    FindKey(u64),
    Read,
    Write {
        path: usize,
    },
}

/// The commands that a check sends.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Command {
    TestUnitReady,
    Register {
        existing: u64,
        new: u64,
        aptpl: bool,
    },
    Reserve {
        key: u64,
        kind: u8,
    },
    Release {
        key: u64,
        kind: u8,
    },
    Preempt {
        key: u64,
        victim: u64,
        kind: u8,
        abort: bool,
    },
    Spc2Reserve,
    Spc2Release,
    LunReset,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Status", rename_all = "kebab-case")]
enum EncodedStatus {
    Done,
    Conflict(String),
    Unsupported(String),
    Failed(String),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Response {
    #[serde(with = "EncodedStatus")]
    status: Status,
    took_us: u64,
    /// Each as (path, ASC, ASCQ).
    attentions: Vec<(String, u8, u8)>,
}

impl Request {
    /// Returns `None` for a command that no trial sends.
    pub(super) fn encode(request: &trial::Request) -> Option<Self> {
        Some(match *request {
            trial::Request::Send(ref verb) => Self::Send(Command::encode(verb)?),
            trial::Request::RegisterPaths { key, aptpl } => Self::RegisterPaths {
                key: key.get(),
                aptpl,
            },
            trial::Request::TakeOver {
                key,
                aptpl,
                ref preempt,
            } => Self::TakeOver {
                key: key.get(),
                aptpl,
                preempt: Command::encode(preempt)?,
            },
            trial::Request::Unregister { aptpl } => Self::Unregister { aptpl },
            trial::Request::FindKey(key) => Self::FindKey(key.get()),
            trial::Request::Read => Self::Read,
            trial::Request::Write { path } => Self::Write { path },
        })
    }

    /// Returns `None` if a key or a type is invalid.
    pub(super) fn decode(self) -> Option<trial::Request> {
        Some(match self {
            Self::Send(command) => trial::Request::Send(command.decode()?),
            Self::RegisterPaths { key, aptpl } => trial::Request::RegisterPaths {
                key: Key::new(key)?,
                aptpl,
            },
            Self::TakeOver {
                key,
                aptpl,
                preempt,
            } => trial::Request::TakeOver {
                key: Key::new(key)?,
                aptpl,
                preempt: preempt.decode()?,
            },
            Self::Unregister { aptpl } => trial::Request::Unregister { aptpl },
            Self::FindKey(key) => trial::Request::FindKey(Key::new(key)?),
            Self::Read => trial::Request::Read,
            Self::Write { path } => trial::Request::Write { path },
        })
    }
}

impl Command {
    #[expect(clippy::wildcard_enum_match_arm, reason = "a trial sends no others")]
    fn encode(verb: &Verb) -> Option<Self> {
        Some(match *verb {
            Verb::TestUnitReady => Self::TestUnitReady,
            Verb::Register {
                existing,
                new,
                ref options,
            } => Self::Register {
                existing: Key::to_wire(existing),
                new: Key::to_wire(new),
                aptpl: options.aptpl,
            },
            Verb::Reserve { key, kind } => Self::Reserve {
                key: key.get(),
                kind: kind.scsi_code(),
            },
            Verb::Release { key, kind } => Self::Release {
                key: key.get(),
                kind: kind.scsi_code(),
            },
            Verb::Preempt {
                key,
                victim,
                kind,
                abort,
            } => Self::Preempt {
                key: key.get(),
                victim: victim?.get(),
                kind: kind.scsi_code(),
                abort,
            },
            Verb::Spc2Reserve => Self::Spc2Reserve,
            Verb::Spc2Release => Self::Spc2Release,
            Verb::LUN_RESET => Self::LunReset,
            _ => return None,
        })
    }

    fn decode(self) -> Option<Verb> {
        let kind = ReservationType::from_scsi_code;
        Some(match self {
            Self::TestUnitReady => Verb::TestUnitReady,
            Self::Register {
                existing,
                new,
                aptpl,
            } => Verb::register(Key::new(existing), Key::new(new), aptpl),
            Self::Reserve { key, kind: code } => Verb::Reserve {
                key: Key::new(key)?,
                kind: kind(code)?,
            },
            Self::Release { key, kind: code } => Verb::Release {
                key: Key::new(key)?,
                kind: kind(code)?,
            },
            Self::Preempt {
                key,
                victim,
                kind: code,
                abort,
            } => Verb::Preempt {
                key: Key::new(key)?,
                victim: Some(Key::new(victim)?),
                kind: kind(code)?,
                abort,
            },
            Self::Spc2Reserve => Verb::Spc2Reserve,
            Self::Spc2Release => Verb::Spc2Release,
            Self::LunReset => Verb::LUN_RESET,
        })
    }
}

impl From<trial::Response> for Response {
    fn from(response: trial::Response) -> Self {
        let encode = |PathAttention { path, attention }| (path, attention.asc, attention.ascq);
        Self {
            status: response.status,
            took_us: u64::try_from(response.took.as_micros()).unwrap_or(u64::MAX),
            attentions: response.attentions.into_iter().map(encode).collect(),
        }
    }
}

impl From<Response> for trial::Response {
    fn from(response: Response) -> Self {
        let decode = |(path, asc, ascq)| PathAttention {
            path,
            attention: Attention { asc, ascq },
        };
        Self {
            status: response.status,
            took: Duration::from_micros(response.took_us),
            attentions: response.attentions.into_iter().map(decode).collect(),
        }
    }
}
