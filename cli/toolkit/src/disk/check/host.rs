//! One side of a destructive check. The same requests go to a session of this process and, through
//! [`super::remote`], to another machine.
//!
//! Requests never carry write data. Instead, each side reads the block and writes the same contents
//! back.

use super::io_outcome::IoOutcome;
use super::{blocks, keys};
use crate::common::clock;
use crate::common::exit::Failure;
use crate::disk::session::{PathAttention, Session};
use crate::disk::temporary_key;
use quorum_protocol::arbitration::choice::{AfterReset, refuses_abort};
use schemars::JsonSchema;
use scsi::disk::AccessMethod;
use scsi::reservation::{Answer, Attention, Key, ReservationType, ResetScope, Verb};
use serde::{Deserialize, Serialize};

/// A host that takes part in a check.
pub(super) trait Host {
    /// Carries out one request.
    fn ask(&mut self, request: &Request) -> Response;
}

/// A request to one of the hosts in a disk check. Reservation keys are sent as numbers, and
/// reservation types as their SCSI codes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Request {
    /// Send one command through the first path.
    Send(Command),
    /// Register the key on every path.
    RegisterPaths { key: u64, aptpl: bool },
    /// Register every path, preempt the reservation holder, and write the test block.
    TakeOver {
        key: u64,
        aptpl: bool,
        preempt: Command,
    },
    /// Remove the test keys from every path.
    Unregister { aptpl: bool },
    /// Succeed if the disk lists this key.
    FindKey(u64),
    /// Read the block through the first path.
    Read,
    /// Rewrite the test block through this path, flush it, and read it back.
    Write { path: usize },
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

/// The outcome of a request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Status {
    Done,
    /// RESERVATION CONFLICT.
    Conflict(String),
    Unsupported(String),
    Failed(String),
}

/// The response to a request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Response {
    pub(super) status: Status,
    /// Execution time on the host in microseconds, excluding the time to reach the host.
    pub(super) took_us: u64,
    /// The unit attentions that the host drained, each as (path, ASC, ASCQ).
    attentions: Vec<(String, u8, u8)>,
}

/// A host and its paths to the disk, for the report.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct Description {
    pub(super) host: String,
    pub(super) kernel: String,
    pub(super) qctl: String,
    pub(super) disk: String,
    pub(super) paths: Vec<PathDescription>,
    /// Why `paths` does not list all of the host's paths.
    pub(super) incomplete: Option<String>,
}

/// One path of a host.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct PathDescription {
    pub(super) name: String,
    pub(super) way: String,
    pub(super) nexus: Option<String>,
}

impl Description {
    /// Describes this machine.
    pub(super) fn of(session: &Session) -> Self {
        let kernel = quorum_host::proc::kernel_release();
        let host = nix::unistd::gethostname().unwrap_or_default();
        let paths = &session.disk.paths;
        let incomplete = if session.lacks_paths() {
            Some("a path is down")
        } else if paths.iter().any(|path| path.way == AccessMethod::IocPr) {
            Some("the kernel's reservation calls do not let qctl choose a path")
        } else {
            None
        };
        let paths = session.working_paths().map(|path| PathDescription {
            name: paths[path].name.clone(),
            way: paths[path].way.name().to_owned(),
            nexus: paths[path].nexus.as_ref().map(ToString::to_string),
        });
        Self {
            host: host.to_string_lossy().into_owned(),
            kernel,
            qctl: env!("CARGO_PKG_VERSION").to_owned(),
            disk: session.name().to_owned(),
            paths: paths.collect(),
            incomplete: incomplete.map(str::to_owned),
        }
    }
}

impl Command {
    /// Builds a REGISTER. `None` stands for key 0.
    pub(super) const fn register(existing: Option<Key>, new: Option<Key>, aptpl: bool) -> Self {
        Self::Register {
            existing: Key::to_wire(existing),
            new: Key::to_wire(new),
            aptpl,
        }
    }

    pub(super) const fn reserve(key: Key, kind: ReservationType) -> Self {
        Self::Reserve {
            key: key.get(),
            kind: kind.scsi_code(),
        }
    }

    pub(super) const fn release(key: Key, kind: ReservationType) -> Self {
        Self::Release {
            key: key.get(),
            kind: kind.scsi_code(),
        }
    }

    pub(super) const fn preempt(key: Key, victim: Key, kind: ReservationType, abort: bool) -> Self {
        Self::Preempt {
            key: key.get(),
            victim: victim.get(),
            kind: kind.scsi_code(),
            abort,
        }
    }

    /// Converts the command to a `Verb`, or returns `None` if a key or a type is invalid.
    fn verb(self) -> Option<Verb> {
        let kind = ReservationType::from_scsi_code;
        Some(match self {
            Self::TestUnitReady => Verb::TestUnitReady,
            Self::Register {
                existing,
                new,
                aptpl,
            } => temporary_key::register_verb(Key::new(existing), Key::new(new), aptpl),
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
            Self::LunReset => Verb::Reset {
                scope: ResetScope::Lun,
                escalate: false,
            },
        })
    }
}

impl Status {
    /// Describes the outcome, as the reason in a check result.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Done => "the command succeeded".to_owned(),
            Self::Conflict(why) | Self::Unsupported(why) | Self::Failed(why) => why.clone(),
        }
    }
}

impl From<IoOutcome> for Status {
    fn from(outcome: IoOutcome) -> Self {
        match outcome {
            IoOutcome::Done => Self::Done,
            IoOutcome::Refused => Self::Conflict(outcome.describe()),
            IoOutcome::Failed(why) => Self::Failed(why),
        }
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure.message)
    }
}

impl Response {
    /// Returns the response for a request that did not reach the host.
    pub(super) const fn failed(why: String) -> Self {
        Self {
            status: Status::Failed(why),
            took_us: 0,
            attentions: Vec::new(),
        }
    }

    /// Appends the drained unit attentions to `attentions`, and returns the status.
    pub(super) fn into_status(self, attentions: &mut Vec<PathAttention>) -> Status {
        attentions.extend(
            self.attentions
                .into_iter()
                .map(|(path, asc, ascq)| PathAttention {
                    path,
                    attention: Attention { asc, ascq },
                }),
        );
        self.status
    }
}

/// The local side of a check: a session in this process, and the block that the write tests
/// rewrite.
pub(super) struct LocalHost<'a> {
    pub(super) session: &'a mut Session,
    pub(super) lba: u64,
    /// The content of the block before the check.
    pub(super) original: Vec<u8>,
    attentions: Vec<PathAttention>,
}

impl<'a> LocalHost<'a> {
    /// Creates the local side of a disk check and saves the current content of the block at `lba`.
    pub(super) fn new(session: &'a mut Session, lba: u64) -> Result<Self, Failure> {
        session.repeat_transient_answers();
        let mut attentions = Vec::new();
        let original = blocks::read(session, 0, lba, 1, &mut attentions)
            .map_err(|outcome| outcome.failure(session.name()))?;
        Ok(Self {
            session,
            lba,
            original,
            attentions,
        })
    }

    fn serve(&mut self, request: &Request) -> Result<(), Status> {
        match *request {
            Request::Send(command) => self.send(0, command),
            Request::RegisterPaths { key, aptpl } => self.register_paths(key, aptpl),
            Request::TakeOver {
                key,
                aptpl,
                preempt,
            } => {
                self.register_paths(key, aptpl)?;
                self.send(0, preempt)?;
                self.write(0)
            }
            Request::Unregister { aptpl } => Ok(keys::unregister_own(self.session, aptpl)?),
            Request::FindKey(key) => {
                let mut reading = self.session.read()?;
                self.attentions.append(&mut reading.attentions);
                let found = Key::new(key).is_some_and(|key| reading.state.has_key(key));
                let missing =
                    || Status::Failed(format!("key {key:#x} is not visible from that host"));
                found.then_some(()).ok_or_else(missing)
            }
            Request::Read => self.read(0).map(drop),
            Request::Write { path } => self.write(path),
        }
    }

    /// Sends one command. A LUN reset is repeated as often as an arbiter repeats it.
    fn send(&mut self, path: usize, command: Command) -> Result<(), Status> {
        let invalid = || Status::Failed(format!("{command:?} is not a valid command"));
        let verb = command.verb().ok_or_else(invalid)?;
        let (mut answer, mut tries) = (self.perform(path, &verb), 1);
        while matches!(command, Command::LunReset)
            && AfterReset::of(&answer, tries) == AfterReset::Again
        {
            (answer, tries) = (self.perform(path, &verb), tries + 1);
        }
        let Some(failure) = Failure::from_answer(&verb, &answer, self.session.name()) else {
            return Ok(());
        };
        let lacks_abort =
            matches!(verb, Verb::Preempt { abort: true, .. }) && refuses_abort(&answer);
        Err(if matches!(answer, Answer::Conflict { .. }) {
            Status::Conflict(failure.message)
        } else if answer == Answer::Unsupported || lacks_abort {
            Status::Unsupported(failure.message)
        } else {
            Status::Failed(failure.message)
        })
    }

    /// Performs an operation, after draining the unit attentions that earlier commands raised.
    fn perform(&mut self, path: usize, verb: &Verb) -> Answer {
        if !verb.is_read() {
            let drained = self.session.perform(path, &Verb::TestUnitReady);
            self.session
                .collect_attentions(path, &drained, &mut self.attentions);
        }
        let exchange = self.session.perform(path, verb);
        self.session
            .collect_attentions(path, &exchange, &mut self.attentions);
        exchange.answer
    }

    fn register_paths(&mut self, new: u64, aptpl: bool) -> Result<(), Status> {
        let register = |existing| Command::Register {
            existing,
            new,
            aptpl,
        };
        for path in self.session.working_paths() {
            match self.send(path, register(0)) {
                // NVMe and some arrays have one registration for all paths of a host.
                Err(Status::Conflict(_)) if path > 0 => self.send(path, register(new))?,
                other => other?,
            }
        }
        Ok(())
    }

    fn read(&mut self, path: usize) -> Result<Vec<u8>, Status> {
        Ok(blocks::read(
            self.session,
            path,
            self.lba,
            1,
            &mut self.attentions,
        )?)
    }

    fn write(&mut self, path: usize) -> Result<(), Status> {
        if !self.session.working_paths().contains(&path) {
            return Err(Status::Failed(format!("path {path} is not available")));
        }
        let wrote = blocks::write(
            self.session,
            path,
            self.lba,
            &self.original,
            &mut self.attentions,
        );
        if wrote != IoOutcome::Done {
            return Err(wrote.into());
        }
        // The disk has accepted the write. A later reservation conflict must therefore not be
        // reported as a refused write.
        let after_write = |what: String| {
            Status::Failed(format!(
                "the write was accepted, but a later step failed: {what}"
            ))
        };
        let flushed = blocks::flush(self.session, path);
        if flushed != IoOutcome::Done {
            return Err(after_write(flushed.describe()));
        }
        match self.read(path) {
            Ok(bytes) if bytes == self.original => Ok(()),
            Ok(_) => Err(Status::Failed(
                "the data read back does not match".to_owned(),
            )),
            Err(status) => Err(after_write(status.describe())),
        }
    }
}

impl Host for LocalHost<'_> {
    fn ask(&mut self, request: &Request) -> Response {
        let began = clock::since_boot();
        let status = self.serve(request).err().unwrap_or(Status::Done);
        let took = clock::since_boot().saturating_sub(began);
        let attentions = self.attentions.drain(..);
        Response {
            status,
            took_us: u64::try_from(took.as_micros()).unwrap_or(u64::MAX),
            attentions: attentions
                .map(|attentions| {
                    (
                        attentions.path,
                        attentions.attention.asc,
                        attentions.attention.ascq,
                    )
                })
                .collect(),
        }
    }
}
