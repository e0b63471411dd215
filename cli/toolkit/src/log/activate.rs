//! `qctl log activate`: lets the copy from a salvage accept an owner.

use super::json::Place;
use super::location::{self, Location};
use super::{create, failure};
use crate::common::Context;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::output::{HEALTHY_STYLE, Report};
use crate::disk::audit;
use qlog::ActivateError;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::PathBuf;

/// `qctl log activate`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The copy that `qctl log salvage` makes accepts no owner, because a host could
still run the service on its source. First stop all contenders, and make sure
that none can start on the source again: unmap, erase or delete it. The same
goes for any other copy of that source.

Examples:
  qctl log activate /dev/mapper/rescued --source-is-gone")]
pub(crate) struct Args {
    /// The copy: a file or a disk
    #[arg(value_name = "LOG")]
    path: PathBuf,
    /// State that the source can never get an owner again. If it can, the service may run twice
    #[arg(long, required = true)]
    source_is_gone: bool,
}

impl Args {
    /// Activates the copy.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let (place, storage) = location::open(&self.path, context)?;
        // The owner of an active log may have locked its file.
        let is_active = qlog::peek(&storage).is_ok();
        drop(storage);
        let changed = !is_active && {
            let copy = location::open_for_writing(&self.path, context)?;
            qlog::activate(&copy).map_err(|error| self.failure(&error))?
        };
        let event =
            || create::log_change_event(&place, "log activate", json!("copy"), json!("active"));
        let audit = changed.then(event);
        context.output.report(&ActivateReport { place, audit })?;
        Ok(Exit::Done)
    }

    fn failure(&self, error: &ActivateError) -> Failure {
        let message = format!("{}: {error}", self.path.display());
        match error {
            ActivateError::Open(error) => failure::from_open(&self.path, error),
            ActivateError::Incomplete => Failure::new(
                Exit::Medium,
                message,
                "repeat the command that made the copy",
            ),
            ActivateError::Write { .. } => {
                let next = "check the disk and its reservation, and run the same command again";
                Failure::new(Exit::Unknown, message, next).outcome(Outcome::Unknown)
            }
        }
    }
}

struct ActivateReport {
    place: Location,
    audit: Option<audit::Event>,
}

/// A log that accepts an owner.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document {
    place: Place,
    /// Whether the log was an inactive copy before.
    changed: bool,
    audit: Option<audit::Summary>,
}

impl Report for ActivateReport {
    fn schema(&self) -> &'static str {
        "log-activate"
    }

    fn json(&self) -> Value {
        json!(Document {
            place: Place::from(&self.place),
            changed: self.audit.is_some(),
            audit: self.audit.as_ref().map(audit::Event::summary),
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let heading = if self.audit.is_some() {
            "activated"
        } else {
            "unchanged"
        };
        let path = self.place.path.display();
        writeln!(
            page,
            "{HEALTHY_STYLE}{heading:11}{HEALTHY_STYLE:#} {path} accepts an owner"
        )
    }
}
