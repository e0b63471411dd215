//! `qctl cluster report`: one file for support.

use super::host::Host;
use crate::exit::{Exit, Failure};
use crate::output::{GOOD, Report};
use crate::{Context, clock};
use quorum::service::requests::{GetCheck, GetReport};
use serde_json::{Value, json};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The service waits less than this for a node that does not answer.
const ANSWERS_WITHIN: Duration = Duration::from_secs(30);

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
    /// The file to make, or - for standard output; without it, qctl-report-CLUSTER-TIME.json
    file: Option<PathBuf>,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Asks every node, and writes the file.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        context.output.progress("asking every node");
        let report = self.host.ask(&GetReport {}, ANSWERS_WITHIN);
        context.output.progress("");
        let report = report?;
        // A report is needed most when something does not work, so a check that fails is part of it.
        let check = self.host.ask(&GetCheck::default(), ANSWERS_WITHIN);
        let mut document = json!(report);
        document["check"] =
            check.map_or_else(|why| json!({ "error": why.json() }), |all| json!(all));
        document["client_version"] = env!("CARGO_PKG_VERSION").into();
        let text = format!("{document:#}\n");
        if self.file.as_deref() == Some(Path::new("-")) {
            context.output.raw(text.as_bytes())?;
            return Ok(Exit::Done);
        }
        let file = self.file.unwrap_or_else(|| usual_name(&report.cluster));
        write_new(&file, &text).map_err(|why| {
            let message = format!("{} cannot be made: {why}", file.display());
            Failure::new(
                Exit::CannotOpen,
                message,
                "name another file: qctl cluster report FILE",
            )
        })?;
        context.output.report(&Written {
            file,
            nodes: report.nodes.into_keys().collect(),
            silent: report.silent,
        })?;
        Ok(Exit::Done)
    }
}

/// The cluster's name comes from another machine, and must not choose the folder.
fn usual_name(cluster: &str) -> PathBuf {
    let cluster = cluster.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    let now = clock::now().time.replace(['-', ':'], "");
    let now = now.get(..15).unwrap_or_default();
    format!("qctl-report-{cluster}-{now}Z.json").into()
}

/// Overwrites nothing, and follows no link that another user may have put into a shared folder.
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

struct Written {
    file: PathBuf,
    nodes: Vec<String>,
    silent: Vec<String>,
}

impl Report for Written {
    fn schema(&self) -> &'static str {
        "cluster-report"
    }

    fn json(&self) -> Value {
        json!({ "file": self.file.to_string_lossy(), "nodes": self.nodes, "silent": self.silent })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let (file, nodes) = (self.file.display(), self.nodes.join(", "));
        writeln!(page, "{GOOD}written{GOOD:#}   {file}, with {nodes}")?;
        if !self.silent.is_empty() {
            let silent = self.silent.join(", ");
            writeln!(
                page,
                "missing   {silent}: no answer. If a service runs there, make a report there too"
            )?;
        }
        writeln!(
            page,
            "note      it names hosts, addresses and paths: read it before you send it"
        )
    }
}
