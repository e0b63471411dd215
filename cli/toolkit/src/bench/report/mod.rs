//! Builds an HTML page from benchmark output, with tables of results and plots of distributions and
//! takeover phases. The page references no external resources.

mod page;
mod plot;
mod wording;

pub(super) use wording::quantity;

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use serde_json::Value;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Maximum number of bytes read from an input file.
const FILE_BYTES_MAX: u64 = 1 << 28;

/// `qctl bench report`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl --json bench failover > f.json; qctl bench report f.json --html f.html
  qctl bench report disk.json failover.json --html all.html
      combine several benchmarks on one page")]
pub(super) struct Args {
    /// The output of `qctl --json bench ...`
    #[arg(required = true, value_name = "JSON")]
    files: Vec<PathBuf>,
    /// The HTML file to write
    #[arg(long, value_name = "FILE")]
    html: PathBuf,
}

impl Args {
    /// Writes the page.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut outcomes = Vec::new();
        for file in &self.files {
            let before = outcomes.len();
            outcomes.extend(read(file)?);
            if outcomes.len() == before {
                return Err(read_error(file, "the file contains no benchmark results"));
            }
        }
        write(&self.html, &outcomes)?;
        context
            .output
            .message(&format!("written: {}", self.html.display()));
        Ok(Exit::Done)
    }
}

/// Reads all outcomes from a file of JSON lines.
fn read(path: &Path) -> Result<Vec<Value>, Failure> {
    let mut text = String::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text))
        .map_err(|error| read_error(path, &error.to_string()))?;
    let mut outcomes = Vec::new();
    for value in serde_json::Deserializer::from_str(&text).into_iter::<Value>() {
        let value = value.map_err(|error| read_error(path, &error.to_string()))?;
        if value["event"] == "outcome" {
            outcomes.push(value);
        }
    }
    Ok(outcomes)
}

/// Writes a page of these outcomes.
pub(super) fn write(path: &Path, outcomes: &[Value]) -> Result<(), Failure> {
    let outcomes = outcomes
        .iter()
        .map(|value| serde_json::from_value(value.clone()))
        .collect::<Result<Vec<page::DatedOutcome>, _>>()
        .map_err(|error| {
            read_error(
                path,
                &format!("not a benchmark result from this version of qctl ({error})"),
            )
        })?;
    let page = page::render_page(&outcomes).map_err(|why| {
        Failure::new(
            Exit::CannotOpen,
            format!("a plot could not be drawn: {why}"),
            "report this as a bug, and attach the benchmark's JSON output",
        )
    })?;
    std::fs::write(path, page).map_err(|error| write_error(path, &error))
}

/// Checks that the HTML report can be written, before any time is spent measuring.
pub fn ensure_writable(path: Option<&Path>) -> Result<(), Failure> {
    let Some(path) = path else {
        return Ok(());
    };
    let is_new = !path.exists();
    let opened = File::options().append(true).create(true).open(path);
    opened.map_err(|error| write_error(path, &error))?;
    if is_new {
        // Do not leave an empty report file behind, because the measurement has not started yet.
        drop(std::fs::remove_file(path));
    }
    Ok(())
}

fn write_error(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("{}: {error}", path.display()),
        "specify a writable file",
    )
}

fn read_error(path: &Path, why: &str) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("{}: {why}", path.display()),
        "pass the output of `qctl --json bench disk|arbitration|failover|cluster`",
    )
}

#[cfg(test)]
mod tests {
    use super::ensure_writable;
    use std::path::Path;
    use test_support::Scratch;

    #[test]
    fn writability_check_rejects_bad_paths_and_leaves_no_file() {
        let path = Scratch::vacant();
        assert!(ensure_writable(Some(&path)).is_ok());
        assert!(!path.exists());
        assert!(ensure_writable(Some(Path::new("/no/such/folder/page"))).is_err());
        assert!(ensure_writable(None).is_ok());
    }
}
