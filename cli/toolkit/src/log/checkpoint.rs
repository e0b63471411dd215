//! `qctl log checkpoint`: lists a log's checkpoints and objects, or extracts one.

use super::json::{self, Place};
use super::location::{self, Location};
use super::{failure, view};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{HEALTHY_STYLE, Report};
use crate::common::words::quoted;
use qlog::Lsn;
use qlog::inspect::{Chunks, Content, ContentSelector, extract, inspect};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// `qctl log checkpoint`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Without --out, lists the stored checkpoints and objects. With --out, extracts
one exactly as the owner stored it, provided that it is intact. This works even
if the log's records are damaged.

This command does not create checkpoints; the owner does that while it runs.
Only the owner can compute the state at a given LSN, and claiming the log to
write a checkpoint would depose the owner.

Examples:
  qctl log checkpoint /var/lib/quorum.log
  qctl log checkpoint /var/lib/quorum.log --out state.bin
  qctl log checkpoint /var/lib/quorum.log --object disk-1 --out disk-1.bin")]
pub(crate) struct Args {
    /// The file or block device
    #[arg(value_name = "LOG")]
    path: PathBuf,
    /// Extract the newest checkpoint to this file, which must not exist yet; - is stdout
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Extract this object instead of the newest checkpoint
    #[arg(
        long,
        value_name = "NAME",
        requires = "out",
        conflicts_with = "previous"
    )]
    object: Option<String>,
    /// Extract the second-newest checkpoint
    #[arg(long, requires = "out")]
    previous: bool,
}

impl Args {
    /// Lists the checkpoints and objects, or extracts one.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let (place, storage) = location::open(&self.path, context)?;
        if let Some(out) = &self.out {
            let (which, name) = match (&self.object, self.previous) {
                (Some(name), _) => (ContentSelector::Object(name), format!("object {name:?}")),
                (None, true) => (ContentSelector::Previous, "previous checkpoint".to_owned()),
                (None, false) => (ContentSelector::Checkpoint, "checkpoint".to_owned()),
            };
            let found =
                extract(&storage, which).map_err(|error| failure::from_open(&self.path, &error))?;
            let Some((lsn, bytes)) = found else {
                return Err(Failure::new(
                    Exit::NoSuch,
                    format!("{} has no {name}", self.path.display()),
                    format!(
                        "qctl log checkpoint {}   (lists the checkpoints and objects)",
                        quoted(self.path.display())
                    ),
                ));
            };
            return write(context, place, &name, lsn, &bytes, out);
        }
        let inspection = inspect(&storage, &mut |_, _| {});
        let refused = inspection.refused.as_ref();
        let Some(log) = inspection.log else {
            let error = refused.expect("a log without a superblock does not open");
            return Err(failure::from_open(&self.path, error));
        };
        let damaged = log
            .contents
            .iter()
            .any(|content| content.health.is_corrupt());
        let listed = ListReport {
            place,
            contents: log.contents,
            chunks: log.chunks,
        };
        if damaged {
            return Err(Failure::new(
                Exit::Medium,
                format!("{}: a checkpoint or object is damaged", self.path.display()),
                format!(
                    "qctl log verify {}   (checks the whole log)",
                    quoted(self.path.display())
                ),
            )
            .with_report(listed));
        }
        context.output.report(&listed)?;
        Ok(Exit::Done)
    }
}

fn write(
    context: &mut Context,
    place: Location,
    name: &str,
    lsn: Lsn,
    bytes: &[u8],
    out: &Path,
) -> Result<Exit, Failure> {
    if out == Path::new("-") {
        context.output.print_raw(bytes)?;
        return Ok(Exit::Done);
    }
    let written = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(out)
        .and_then(|mut file| {
            file.write_all(bytes)?;
            file.sync_all()
        });
    match written {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(Failure::new(
                Exit::Unsafe,
                format!("{} already exists", out.display()),
                "specify a file that does not exist yet",
            ));
        }
        Err(error) => return Err(failure::from_io(out, "write it", &error)),
    }
    context.output.report(&ExtractReport {
        place,
        name: name.to_owned(),
        lsn,
        bytes: bytes.len(),
        out: out.to_owned(),
    })?;
    Ok(Exit::Done)
}

/// The checkpoints and objects of a log. With --out, only the checkpoint or object that was written
/// to a file.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum Document<'a> {
    Listed {
        place: Place,
        contents: Vec<json::Content>,
        chunks: json::Chunks,
    },
    Extracted {
        place: Place,
        taken: ExtractedFile<'a>,
    },
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct ExtractedFile<'a> {
    name: &'a str,
    lsn: json::Lsn,
    bytes: usize,
    file: String,
}

struct ListReport {
    place: Location,
    contents: Vec<Content>,
    chunks: Chunks,
}

impl Report for ListReport {
    fn schema(&self) -> &'static str {
        "log-checkpoint"
    }

    fn json(&self) -> Value {
        let document = Document::Listed {
            place: Place::from(&self.place),
            contents: self.contents.iter().map(json::Content::from).collect(),
            chunks: self.chunks.into(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.place.write_heading(page)?;
        if self.contents.is_empty() {
            writeln!(page, "no checkpoints or objects have been stored yet")?;
        }
        for content in &self.contents {
            view::write_content(page, content)?;
        }
        writeln!(
            page,
            "space       {} of {} chunks are free",
            self.chunks.free(),
            self.chunks.all
        )
    }
}

struct ExtractReport {
    place: Location,
    name: String,
    lsn: Lsn,
    bytes: usize,
    out: PathBuf,
}

impl Report for ExtractReport {
    fn schema(&self) -> &'static str {
        "log-checkpoint"
    }

    fn json(&self) -> Value {
        let document = Document::Extracted {
            place: Place::from(&self.place),
            taken: ExtractedFile {
                name: &self.name,
                lsn: self.lsn.into(),
                bytes: self.bytes,
                file: self.out.display().to_string(),
            },
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(
            page,
            "{HEALTHY_STYLE}written{HEALTHY_STYLE:#}     {}: the {} bytes of the {}, LSN {}",
            self.out.display(),
            self.bytes,
            self.name,
            self.lsn
        )
    }
}
