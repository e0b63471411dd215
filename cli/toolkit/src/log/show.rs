//! `qctl log show`: prints a log's layout and owner, and the health of each copy of its structures.

use super::failure;
use super::json::{Place, Refusal};
use super::location::{self, Location};
use super::structures::{Log, Superblock};
use super::view::{self, Verdict};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{ERROR_STYLE, Report};
use qlog::inspect::{Inspection, inspect};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::PathBuf;

/// `qctl log show`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Exits with 0 if the log can be opened, and with 3 if it cannot. Damage that
causes no data loss is reported, but does not affect the exit status.

Examples:
  qctl log show /var/lib/quorum.log
  qctl --json log show /dev/sdb1")]
pub(crate) struct Args {
    /// The file or block device
    #[arg(value_name = "LOG")]
    path: PathBuf,
}

impl Args {
    /// Prints the log's description.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let (place, storage) = location::open(&self.path, context)?;
        let inspection = inspect(&storage, &mut |_, _| {});
        let refusal = inspection
            .refused
            .as_ref()
            .map(|error| failure::from_open(&self.path, error));
        let nothing_to_show =
            (inspection.refused.as_ref()).is_some_and(failure::leaves_nothing_to_show);
        let shown = ShowReport { place, inspection };
        match refusal {
            None => {
                context.output.report(&shown)?;
                Ok(Exit::Done)
            }
            Some(failure) if nothing_to_show => Err(failure),
            Some(failure) => Err(failure.with_report(shown)),
        }
    }
}

struct ShowReport {
    place: Location,
    inspection: Inspection,
}

/// A log's layout and owner, and the health of each copy of its structures.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document {
    place: Place,
    verdict: Verdict,
    refused: Option<Refusal>,
    /// Harmless findings.
    notes: Vec<String>,
    superblocks: Vec<Superblock>,
    /// The log's details, or null if there is no valid superblock.
    log: Option<Log>,
}

impl Report for ShowReport {
    fn schema(&self) -> &'static str {
        "log-show"
    }

    fn json(&self) -> Value {
        let inspection = &self.inspection;
        let document = Document {
            place: Place::from(&self.place),
            verdict: Verdict::of(inspection),
            refused: inspection.refused.as_ref().map(Refusal::from),
            notes: inspection.notes.iter().map(ToString::to_string).collect(),
            superblocks: inspection
                .superblocks
                .iter()
                .map(Superblock::from)
                .collect(),
            log: inspection.log.as_ref().map(Log::from),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let inspection = &self.inspection;
        self.place.write_heading(page)?;
        if let Some(log) = &inspection.log {
            view::write_log_description(page, log)?;
        }
        view::write_superblock_copies(page, &inspection.superblocks)?;
        for note in &inspection.notes {
            writeln!(page, "note        {note}")?;
        }
        if inspection.refused.is_some() {
            writeln!(page, "opens       {ERROR_STYLE}no{ERROR_STYLE:#}")?;
        }
        writeln!(page, "verdict     {}", Verdict::of(inspection).styled())
    }
}
