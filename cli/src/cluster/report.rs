//! `qctl cluster report`: collects diagnostics in one file for support.

use crate::client::host::Host;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report};
use qctl_toolkit::common::{Context, clock};
use quorum_api::requests::{GetCheck, GetReport};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Request timeout, longer than the service's own timeout for an unresponsive node.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// `qctl cluster report`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Writes one JSON file with the configuration, the findings of `cluster check`,
and the versions, status, log state, timings and events of every node that
answers. Passwords, arguments of commands and values below apps/ are left out.

Examples:
  qctl cluster report
  qctl cluster report - | gzip > report.json.gz")]
pub(super) struct Args {
    /// The file to create, or - for standard output (default: qctl-report-CLUSTER-TIME.json)
    file: Option<PathBuf>,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Queries every node and writes the file.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        context.output.progress("querying every node");
        let report = self.host.ask(&GetReport {}, REPORT_TIMEOUT);
        context.output.progress("");
        let report = report?;
        // A report is needed most when something is broken, so record a failed check instead of
        // aborting.
        let check = self.host.ask(&GetCheck::default(), REPORT_TIMEOUT);
        let mut document = json!(report);
        document["check"] =
            check.map_or_else(|why| json!({ "error": why.json() }), |all| json!(all));
        document["client_version"] = env!("CARGO_PKG_VERSION").into();
        let text = format!("{document:#}\n");
        if self.file.as_deref() == Some(Path::new("-")) {
            context.output.print_raw(text.as_bytes())?;
            return Ok(Exit::Done);
        }
        let file = self
            .file
            .unwrap_or_else(|| default_file_name(&report.cluster));
        write_new(&file, &text).map_err(|why| {
            let message = format!("cannot create {}: {why}", file.display());
            Failure::new(
                Exit::CannotOpen,
                message,
                "choose another file: qctl cluster report FILE",
            )
        })?;
        context.output.report(&SavedReport {
            file,
            nodes: report.nodes.into_keys().collect(),
            unresponsive: report.silent,
        })?;
        Ok(Exit::Done)
    }
}

/// Returns the report's default file name. Sanitises the cluster's name, because the name comes
/// from another machine and could otherwise point into another directory.
fn default_file_name(cluster: &str) -> PathBuf {
    let cluster = cluster.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    let now = clock::now().time.replace(['-', ':'], "");
    let now = now.get(..15).unwrap_or_default();
    format!("qctl-report-{cluster}-{now}Z.json").into()
}

/// Writes a new file. Never overwrites a file and never follows a symlink, which another user may
/// have placed in a shared directory.
fn write_new(path: &Path, text: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    let written = file.write_all(text.as_bytes());
    written.inspect_err(|_| drop(fs::remove_file(path)))
}

struct SavedReport {
    file: PathBuf,
    nodes: Vec<String>,
    unresponsive: Vec<String>,
}

/// The result of writing a support report.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ReportDocument<'a> {
    /// The file that contains the report.
    file: &'a str,
    /// The nodes that the report covers.
    nodes: &'a [String],
    /// The nodes that did not answer.
    silent: &'a [String],
}

impl Report for SavedReport {
    fn schema(&self) -> &'static str {
        "cluster-report"
    }

    fn json(&self) -> Value {
        let document = ReportDocument {
            file: &self.file.to_string_lossy(),
            nodes: &self.nodes,
            silent: &self.unresponsive,
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let (file, nodes) = (self.file.display(), self.nodes.join(", "));
        writeln!(
            page,
            "{HEALTHY_STYLE}written{HEALTHY_STYLE:#}   {file}, with {nodes}"
        )?;
        if !self.unresponsive.is_empty() {
            let unresponsive = self.unresponsive.join(", ");
            writeln!(
                page,
                "missing   {unresponsive}: unreachable. If the service is running there, create a \
                 report there too"
            )?;
        }
        writeln!(
            page,
            "note      the report contains host names, addresses and paths; review it before sharing"
        )
    }
}
