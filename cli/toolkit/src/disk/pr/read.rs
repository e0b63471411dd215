//! The read-only subcommands: `keys`, `holder`, `status`, `capabilities`.

use super::action::{Query, ReportAndExit};
use crate::common::exit::{Exit, Failure};
use crate::common::output::Report;
use crate::disk::condition::{self, Admission};
use crate::disk::contents::{self, ContentSummary};
use crate::disk::session::{DiskInfo, Session};
use crate::disk::{capabilities, json, view};
use quorum_arbiter::disk::classify::Contents;
use schemars::JsonSchema;
use scsi::reservation::Capabilities;
use scsi::session::{PathAttention, Reading};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl disk pr keys`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl disk pr keys /dev/sdb
  qctl --json disk pr keys /dev/sdb | jq -r '.keys[]'")]
pub(super) struct KeysArgs {}

/// `qctl disk pr holder`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Exits with 0 if the disk is reserved, and with 36 if it is not.

Examples:
  qctl disk pr holder /dev/sdb && echo held")]
pub(super) struct HolderArgs {}

/// `qctl disk pr status`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Uses READ FULL STATUS if supported, otherwise READ KEYS and READ RESERVATION.

Examples:
  qctl disk pr status /dev/sdb")]
pub(super) struct StatusArgs {}

/// `qctl disk pr capabilities`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl disk pr capabilities /dev/sdb")]
pub(super) struct CapabilitiesArgs {}

/// The part of the state that a subcommand prints.
#[derive(Clone, Copy)]
enum StatePart {
    Keys,
    Holder,
    Status,
}

impl Query for KeysArgs {
    fn ask(&self, session: &mut Session) -> Result<ReportAndExit, Failure> {
        Ok((Box::new(read(session, StatePart::Keys)?), Exit::Done))
    }
}

impl Query for HolderArgs {
    fn ask(&self, session: &mut Session) -> Result<ReportAndExit, Failure> {
        let report = read(session, StatePart::Holder)?;
        let exit = match report.reading.state.reservation {
            Some(_) => Exit::Done,
            // A disk that follows the standard refuses the query itself.
            None if report.is_shut_out => {
                let next = "release it on the host that holds it; if that host is down, use `qctl disk reset`";
                return Err(Failure::new(
                    Exit::Conflict,
                    Admission::ShutOut.describe(),
                    next,
                ));
            }
            None => Exit::No,
        };
        Ok((Box::new(report), exit))
    }
}

impl Query for StatusArgs {
    fn ask(&self, session: &mut Session) -> Result<ReportAndExit, Failure> {
        Ok((Box::new(read(session, StatePart::Status)?), Exit::Done))
    }
}

impl Query for CapabilitiesArgs {
    fn ask(&self, session: &mut Session) -> Result<ReportAndExit, Failure> {
        let (capabilities, attentions) = session.capabilities()?;
        let report = CapabilitiesReport {
            about: session.disk_info(),
            capabilities,
            attentions,
        };
        Ok((Box::new(report), Exit::Done))
    }
}

fn read(session: &mut Session, part: StatePart) -> Result<StateReport, Failure> {
    let mut reading = session.read()?;
    Ok(StateReport {
        about: session.disk_info(),
        part,
        is_shut_out: !matches!(part, StatePart::Keys)
            && condition::is_shut_out(session, &mut reading),
        content: match part {
            StatePart::Status => contents::read(session),
            StatePart::Keys | StatePart::Holder => Contents::default(),
        },
        reading,
    })
}

struct StateReport {
    about: DiskInfo,
    part: StatePart,
    reading: Reading,
    /// Whether another nexus has an SPC-2 reservation.
    is_shut_out: bool,
    content: Contents,
}

/// The registered keys, one for each nexus.
#[derive(Serialize, JsonSchema)]
pub(crate) struct KeysDocument {
    disk: json::Disk,
    generation: u32,
    keys: Vec<json::Key>,
    attentions: Vec<json::Attention>,
}

/// The holder of the reservation.
#[derive(Serialize, JsonSchema)]
pub(crate) struct HolderDocument {
    disk: json::Disk,
    generation: u32,
    held: bool,
    reservation: Option<json::Reservation>,
    attentions: Vec<json::Attention>,
}

/// The registrations with their nexuses, and the reservation.
#[derive(Serialize, JsonSchema)]
pub(crate) struct StatusDocument {
    disk: json::Disk,
    state: json::State,
    content: ContentSummary,
    attentions: Vec<json::Attention>,
}

impl Report for StateReport {
    fn schema(&self) -> &'static str {
        match self.part {
            StatePart::Keys => "disk-pr-keys",
            StatePart::Holder => "disk-pr-holder",
            StatePart::Status => "disk-pr-status",
        }
    }

    fn json(&self) -> Value {
        let state = &self.reading.state;
        let disk = json::Disk::from(&self.about);
        let attentions = json::convert_all(&self.reading.attentions);
        match self.part {
            StatePart::Keys => json!(KeysDocument {
                disk,
                generation: state.generation,
                keys: json::convert_all(state.registrations.iter().map(|entry| entry.key)),
                attentions,
            }),
            StatePart::Holder => json!(HolderDocument {
                disk,
                generation: state.generation,
                held: state.reservation.is_some(),
                reservation: state.reservation.map(Into::into),
                attentions,
            }),
            StatePart::Status => json!(StatusDocument {
                disk,
                state: json::State::from(&self.reading).with_shut_out(self.is_shut_out),
                content: (&self.content).into(),
                attentions,
            }),
        }
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        view::write_attentions(page, &self.reading.attentions)?;
        let state = &self.reading.state;
        match self.part {
            StatePart::Keys => {
                let number = state.registrations.len();
                let registrations = view::format_count(number, "registration", "registrations");
                writeln!(page, "generation {}, {registrations}", state.generation)?;
                state
                    .registrations
                    .iter()
                    .try_for_each(|entry| writeln!(page, "  {}", entry.key))
            }
            StatePart::Holder => writeln!(
                page,
                "{}",
                view::describe_reservation(state.reservation.as_ref())
            ),
            StatePart::Status => {
                if self.is_shut_out {
                    writeln!(page, "SPC-2       {}", Admission::ShutOut.describe())?;
                }
                view::write_reservation_state(page, &self.reading)?;
                if !self.content.found.is_empty() {
                    writeln!(page, "content     {}", self.content)?;
                }
                Ok(())
            }
        }
    }
}

struct CapabilitiesReport {
    about: DiskInfo,
    capabilities: Capabilities,
    attentions: Vec<PathAttention>,
}

/// What the disk supports with this access method.
#[derive(Serialize, JsonSchema)]
pub(crate) struct CapabilitiesDocument {
    disk: json::Disk,
    capabilities: capabilities::Supported,
    attentions: Vec<json::Attention>,
}

impl Report for CapabilitiesReport {
    fn schema(&self) -> &'static str {
        "disk-pr-capabilities"
    }

    fn json(&self) -> Value {
        let document = CapabilitiesDocument {
            disk: (&self.about).into(),
            capabilities: self.capabilities.into(),
            attentions: json::convert_all(&self.attentions),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        view::write_attentions(page, &self.attentions)?;
        capabilities::write_text(page, &self.capabilities)
    }
}
