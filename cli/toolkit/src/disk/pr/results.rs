//! The report of a subcommand that ran on several disks.

use super::action::ReportAndExit;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::output::{
    self, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// The subcommand's output for one disk. It is rendered immediately, so that it can be sent from
/// the disk's thread.
#[derive(Clone)]
pub(super) struct DiskResult {
    name: String,
    exit: Exit,
    /// The outcome and message of a failure.
    error: Option<(Outcome, String)>,
    document: Value,
    text: Vec<u8>,
}

impl DiskResult {
    pub(super) fn new(name: &str, result: Result<ReportAndExit, Failure>) -> Self {
        let (report, failure, exit) = match &result {
            Ok((report, exit)) => (Some(&**report), None, *exit),
            Err(failure) => (failure.report.as_deref(), Some(failure), failure.exit),
        };
        let mut text = Vec::new();
        // Writing to memory cannot fail.
        drop(report.map(|report| report.text(&mut text)));
        drop(failure.map(|failure| output::write_failure_text(&mut text, failure)));
        Self {
            name: name.to_owned(),
            exit,
            error: failure.map(|failure| (failure.outcome, failure.message.clone())),
            document: Value::Object(output::build_json_document(report, failure)),
            text,
        }
    }

    fn outcome(&self) -> Option<Outcome> {
        self.error.as_ref().map(|(outcome, _)| *outcome)
    }
}

/// The results for all disks, in the order of the command line.
pub(super) struct Results {
    results: Vec<DiskResult>,
    /// The token, if this is a plan.
    token: Option<String>,
}

impl Results {
    pub(super) const fn new(results: Vec<DiskResult>) -> Self {
        Self {
            results,
            token: None,
        }
    }

    pub(super) const fn plan(results: Vec<DiskResult>, token: String) -> Self {
        Self {
            results,
            token: Some(token),
        }
    }

    /// Returns the result of the whole command. If any disk's outcome is unknown, that determines
    /// the exit code. Otherwise the code comes from the first failure or, without a failure, from
    /// the first negative result.
    pub(super) fn finish(self) -> Result<ReportAndExit, Failure> {
        let failed = || self.results.iter().filter(|one| one.error.is_some());
        let unknown = failed().find(|one| one.outcome() == Some(Outcome::Unknown));
        let Some(worst) = unknown.or_else(|| failed().next()) else {
            let mut exits = self.results.iter().map(|one| one.exit);
            let exit = exits.find(|exit| *exit != Exit::Done);
            return Ok((Box::new(self), exit.unwrap_or(Exit::Done)));
        };
        let changed = (self.results.iter()).any(|one| one.document["outcome"] == "done");
        let outcome = match unknown {
            Some(_) => Outcome::Unknown,
            None if changed => Outcome::Done,
            None => Outcome::None,
        };
        let failure = Failure::new(
            worst.exit,
            format!(
                "{} of {} disks failed",
                failed().count(),
                self.results.len()
            ),
            "see the errors above, then repeat the command for those disks",
        );
        Err(failure.outcome(outcome).with_report(self))
    }
}

/// What a subcommand of `qctl disk pr` did, or would do, on each of several disks.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    /// For a plan, the token to pass to --if. Otherwise null.
    token: Option<&'a str>,
    disks: Vec<Entry<'a>>,
}

#[derive(Serialize, JsonSchema)]
struct Entry<'a> {
    name: &'a str,
    /// The exit code for this disk.
    code: u8,
    /// The document that the subcommand prints for one disk. It names its own schema.
    #[schemars(extend("type" = "object", "required" = ["schema"]))]
    result: &'a Value,
}

impl Report for Results {
    fn schema(&self) -> &'static str {
        "disk-pr-results"
    }

    fn json(&self) -> Value {
        let disks = self.results.iter().map(|one| Entry {
            name: &one.name,
            code: one.exit.code(),
            result: &one.document,
        });
        let document = Document {
            token: self.token.as_deref(),
            disks: disks.collect(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        for one in &self.results {
            writeln!(page, "{HEADING_STYLE}== {}{HEADING_STYLE:#}", one.name)?;
            page.write_all(&one.text)?;
            writeln!(page)?;
        }
        let success = self.token.as_ref().map_or("done", |_| "planned");
        for one in &self.results {
            let (name, code) = (&one.name, one.exit.code());
            match &one.error {
                Some((_, message)) => {
                    writeln!(
                        page,
                        "{ERROR_STYLE}failed{ERROR_STYLE:#}      {name}: {message} ({code})"
                    )?;
                }
                None if code == 0 => {
                    writeln!(page, "{HEALTHY_STYLE}{success:10}{HEALTHY_STYLE:#}  {name}")?;
                }
                None => writeln!(
                    page,
                    "{WARNING_STYLE}no{WARNING_STYLE:#}          {name} ({code})"
                )?,
            }
        }
        match &self.token {
            Some(token) => writeln!(page, "token       {token}"),
            None => Ok(()),
        }
    }
}
