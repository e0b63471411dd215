//! The results of checking several disks, one line for each.

use super::point::{self, Verdict};
use super::{Check, Document};
use crate::common::exit::{Exit, Failure};
use crate::common::output::Report;
use crate::common::table::{Column, Table};
use schemars::JsonSchema;
use scsi::trial::Answer;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// The checks in the order of the command line.
#[derive(Default)]
pub(super) struct Checks(Vec<(String, Result<Check, Failure>)>);

impl Checks {
    pub(super) fn push(&mut self, name: &str, result: Result<Check, Failure>) {
        self.0.push((name.to_owned(), result));
    }

    /// Returns the failure of the first disk that could not be checked.
    pub(super) fn failure(&self) -> Option<Failure> {
        let failures = Vec::from_iter(
            self.0
                .iter()
                .filter_map(|(_, result)| result.as_ref().err()),
        );
        let first = failures.first()?;
        let message = format!(
            "{} of {} disks could not be checked",
            failures.len(),
            self.0.len()
        );
        Some(Failure::new(first.exit, message, first.next.clone()).outcome(first.outcome))
    }

    pub(super) fn has_unfit_disk(&self) -> bool {
        self.0
            .iter()
            .any(|(_, result)| result.as_ref().is_ok_and(Check::is_unfit))
    }
}

/// Whether each of several disks is suitable as a quorum disk.
#[derive(Serialize, JsonSchema)]
pub(crate) struct TableDocument<'a> {
    disks: Vec<CheckedDisk<'a>>,
}

#[derive(Serialize, JsonSchema)]
struct CheckedDisk<'a> {
    name: &'a str,
    /// The exit code of a check of this disk alone.
    code: u8,
    check: Option<Document<'a>>,
    /// Why the disk could not be checked.
    failure: Option<&'a str>,
}

impl Report for Checks {
    fn schema(&self) -> &'static str {
        "disk-checks"
    }

    fn json(&self) -> Value {
        let disks = self.0.iter().map(|(name, result)| CheckedDisk {
            name,
            code: match result {
                Ok(check) if check.is_unfit() => Exit::No.code(),
                Ok(_) => Exit::Done.code(),
                Err(failure) => failure.exit.code(),
            },
            check: result.as_ref().ok().map(Check::document),
            failure: result
                .as_ref()
                .err()
                .map(|failure| failure.message.as_str()),
        });
        json!(TableDocument {
            disks: disks.collect()
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[Column::FIT, Column::left(11), Column::left(6)]);
        table.titles(&["DISK", "VERDICT", "PASSED", "REASON"]);
        for (name, result) in &self.0 {
            let (verdict, passed, reason) = match result {
                Ok(check) => cells(check),
                Err(failure) => ("not checked", "-".to_owned(), failure.message.clone()),
            };
            table.row(&[name, &verdict, &passed, &reason]);
        }
        table.write(page)
    }
}

fn cells(check: &Check) -> (&'static str, String, String) {
    let explain = |answer| {
        let points = Vec::from_iter(check.points.iter().filter(|point| point.answer == answer));
        let names = Vec::from_iter(points.iter().map(|point| point.name)).join(", ");
        Some(match &points.first()?.why {
            Some(why) if points.len() == 1 => format!("{names}: {why}"),
            Some(_) | None => names,
        })
    };
    let (verdict, reason) = match Verdict::from_points(&check.points) {
        Verdict::Fit => ("fit", None),
        Verdict::Unfit => ("UNFIT", explain(Answer::Failed)),
        Verdict::NotProven => ("not proven", explain(Answer::NotProven)),
    };
    let passed = format!(
        "{}/{}",
        point::count(&check.points, Answer::Passed),
        check.points.len()
    );
    (verdict, passed, reason.unwrap_or_else(|| "-".to_owned()))
}
