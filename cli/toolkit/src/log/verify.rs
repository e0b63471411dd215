//! `qctl log verify`: reads the whole log and gives a verdict for each part.

use super::failure;
use super::json::{Health, Lsn, Place, Refusal};
use super::location::{self, Location};
use super::progress::Bar;
use super::view::{self, Verdict};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{HEALTHY_STYLE, Report};
use qlog::Storage;
use qlog::inspect::{Inspection, Part, inspect};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::PathBuf;

/// `qctl log verify`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Reads every block, bypassing the page cache, then checks the whole log through a
read-only mapping. If a block is unreadable, ordinary reads are used instead, so
that a bad sector is reported and does not crash the program.

The verdict is good, degraded (damaged, but a redundant copy is intact and
nothing is lost), or corrupt (acknowledged data is damaged), with the byte range
and what to do. Exits with 0 for good or degraded, and with 36 for corrupt. If
reads time out or are refused, there is no verdict and the exit status is 112.

Examples:
  qctl log verify /var/lib/quorum.log
  qctl --json log verify /dev/sdb1")]
pub(crate) struct Args {
    /// The file or block device
    #[arg(value_name = "LOG")]
    path: PathBuf,
}

impl Args {
    /// Verifies the log.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let (place, storage) = location::open(&self.path, context)?;
        let bar = Bar::new(context, "reading", place.bytes);
        let walked = location::scan(&self.path, &storage, &mut |done| {
            bar.set_progress(done, place.bytes);
        });
        drop(bar);
        let walked = walked.map_err(|error| failure::from_open(&self.path, &error))?;
        let bar = Bar::new(context, "verifying", place.bytes);
        let mut progress = |done, total| bar.set_progress(done, total);
        let inspection = match &walked.mapped {
            // Use the memory mapping only if it has the same size as the log, because the file may
            // have grown in the meantime.
            Some(mapped) if mapped.region_bytes() == place.bytes => inspect(mapped, &mut progress),
            Some(_) | None => inspect(&storage, &mut progress),
        };
        drop(bar);
        if let Some(error) = inspection
            .refused
            .as_ref()
            .filter(|error| failure::leaves_nothing_to_show(error))
        {
            return Err(failure::from_open(&self.path, error));
        }
        let verified = VerifyReport {
            place,
            all_readable: walked.all_readable,
            verdict: Verdict::of(&inspection),
            parts: inspection.parts(),
            inspection,
        };
        context.output.report(&verified)?;
        Ok(match verified.verdict {
            Verdict::Good | Verdict::Degraded => Exit::Done,
            Verdict::Corrupt => Exit::No,
        })
    }
}

struct VerifyReport {
    place: Location,
    /// Whether every block of the region could be read.
    all_readable: bool,
    verdict: Verdict,
    parts: Vec<Part>,
    inspection: Inspection,
}

/// A verdict for each part of a log, after the whole log was read.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    place: Place,
    verdict: Verdict,
    /// Whether every block could be read.
    all_readable: bool,
    refused: Option<Refusal>,
    /// Harmless findings.
    notes: Vec<String>,
    next_lsn: Option<Lsn>,
    parts: Vec<PartHealth<'a>>,
}

#[derive(Serialize, JsonSchema)]
struct PartHealth<'a> {
    name: &'a str,
    offset: u64,
    health: Health,
}

impl Report for VerifyReport {
    fn schema(&self) -> &'static str {
        "log-verify"
    }

    fn json(&self) -> Value {
        let parts = self.parts.iter().map(|part| PartHealth {
            name: &part.name,
            offset: part.range.start,
            health: Health::from(&part.health),
        });
        let inspection = &self.inspection;
        let document = Document {
            place: Place::from(&self.place),
            verdict: self.verdict,
            all_readable: self.all_readable,
            refused: inspection.refused.as_ref().map(Refusal::from),
            notes: inspection.notes.iter().map(ToString::to_string).collect(),
            next_lsn: inspection
                .log
                .as_ref()
                .and_then(|log| log.next)
                .map(Lsn::from),
            parts: parts.collect(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.place.write_heading(page)?;
        let copies = &self.inspection.superblocks;
        let good = copies.iter().filter(|copy| copy.health.is_good()).count();
        writeln!(
            page,
            "{HEALTHY_STYLE}good{HEALTHY_STYLE:#}        {good} superblock locations"
        )?;
        for (index, part) in self.parts.iter().enumerate() {
            if part.health.is_good() {
                // The superblocks come first.
                if index >= copies.len() {
                    writeln!(
                        page,
                        "{HEALTHY_STYLE}good{HEALTHY_STYLE:#}        {}",
                        part.name
                    )?;
                }
            } else {
                let words = view::describe_health(&part.health);
                writeln!(page, "{}: {words}", part.name)?;
            }
        }
        if !self.all_readable {
            writeln!(page, "note        some blocks cannot be read")?;
        }
        for note in &self.inspection.notes {
            writeln!(page, "note        {note}")?;
        }
        if let Some(error) = &self.inspection.refused {
            writeln!(page, "opens       no: {error}")?;
        }
        writeln!(page, "verdict     {}", self.verdict.styled())
    }
}
