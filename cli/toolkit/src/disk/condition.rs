//! A disk's state before or after a change. It covers the persistent reservations, and whether an
//! SPC-2 reservation locks this path out. If a part cannot be read, it is reported as unreadable,
//! never guessed.

use super::json;
use super::session::Session;
use super::view;
use scsi::reservation::{Answer, Verb};
use scsi::session::{PathAttention, Reading};
use serde_json::{Value, json};
use std::io::{self, Write};

/// Whether the disk accepts commands from this path, according to TEST UNIT READY. The holder of an
/// SPC-2 reservation cannot be queried.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    /// The disk serves this path: either there is no SPC-2 reservation, or this nexus holds it.
    Admitted,
    /// Another nexus has an SPC-2 reservation.
    ShutOut,
    /// It is unknown whether the disk accepts commands from this path. Contains the reason.
    Unclear(String),
}

/// A snapshot of a disk's reservation state.
#[derive(Clone, Debug)]
pub struct Condition {
    /// The persistent state, or why it cannot be read.
    pub(crate) persistent: Result<Reading, String>,
    /// Whether the disk accepts commands from this path, or `None` if that was not checked.
    pub(crate) admission: Option<Admission>,
    /// The attentions that the queries drained.
    pub(crate) attentions: Vec<PathAttention>,
}

impl Condition {
    /// Wraps a persistent state that has already been read.
    pub(crate) fn of_reading(mut reading: Reading) -> Self {
        Self {
            attentions: std::mem::take(&mut reading.attentions),
            persistent: Ok(reading),
            admission: None,
        }
    }

    /// Reads the persistent state, or records why that failed.
    pub fn read(session: &mut Session) -> Self {
        match session.read() {
            Ok(reading) => Self::of_reading(reading),
            Err(error) => Self {
                persistent: Err(error.to_string()),
                admission: None,
                attentions: Vec::new(),
            },
        }
    }

    /// Checks whether the disk accepts commands from `path`, then reads the persistent reservation
    /// state.
    pub fn with_admission(session: &mut Session, path: usize) -> Self {
        let (admission, mut attentions) = probe_admission(session, path);
        let mut condition = Self::read(session);
        attentions.append(&mut condition.attentions);
        Self {
            admission: Some(admission),
            attentions,
            ..condition
        }
    }

    /// Returns the persistent state, if it could be read.
    pub(crate) fn reading(&self) -> Option<&Reading> {
        self.persistent.as_ref().ok()
    }

    /// Returns the disk's state in the JSON form that audit events use.
    pub(crate) fn json(&self) -> Value {
        json!(json::State::from(self))
    }

    /// Writes the condition as text.
    pub(crate) fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if let Some(admission) = &self.admission {
            writeln!(page, "SPC-2       {}", admission.describe())?;
        }
        match &self.persistent {
            Ok(reading) => view::write_reservation_state(page, reading),
            Err(why) => writeln!(page, "persistent  cannot be read: {why}"),
        }
    }
}

impl Admission {
    /// Returns the name used in JSON.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Admitted => "admitted",
            Self::ShutOut => "shut-out",
            Self::Unclear(_) => "unclear",
        }
    }

    /// Describes, for the user, whether the disk accepts commands from this path.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Admitted => {
                "this path has access: either there is no SPC-2 reservation or this path holds it \
                 (the disk does not report which)"
                    .to_owned()
            }
            Self::ShutOut => {
                "another nexus has the SPC-2 reservation; the disk does not report which one"
                    .to_owned()
            }
            Self::Unclear(why) => format!("unknown: {why}"),
        }
    }
}

/// Checks whether the disk admits `path`.
pub(crate) fn probe_admission(
    session: &mut Session,
    path: usize,
) -> (Admission, Vec<PathAttention>) {
    let mut attentions = Vec::new();
    let admission = match session.drain_attentions(path, &mut attentions) {
        Answer::Done(_) => Admission::Admitted,
        Answer::Conflict { .. } => Admission::ShutOut,
        answer @ (Answer::Attention(_)
        | Answer::Refused(_)
        | Answer::Unsupported
        | Answer::OutcomeUnknown(_)
        | Answer::NotSent(_)) => Admission::Unclear(answer.describe(&Verb::TestUnitReady)),
    };
    (admission, attentions)
}

/// Returns whether another nexus has an SPC-2 reservation on a disk without a persistent one. Some
/// targets then report their persistent state as usual. Adds drained attentions to `reading`.
pub(super) fn is_shut_out(session: &mut Session, reading: &mut Reading) -> bool {
    if reading.state.reservation.is_some() {
        return false;
    }
    let (admission, attentions) = probe_admission(session, 0);
    reading.attentions.extend(attentions);
    admission == Admission::ShutOut
}
