//! The first lines of `qctl status`: whether the cluster is healthy, and why not.

use super::health;
use qctl_toolkit::common::output::{
    DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE,
};
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::{Health, HealthState, Status};
use serde_json::Value;
use std::io::{self, Write};

/// Returns the cluster's name and state, with one row for each problem.
pub(super) fn table(status: &Status, health: &Health, headline: Option<&str>) -> Table {
    let state = match health.state {
        HealthState::Healthy => styled(HEALTHY_STYLE, "healthy"),
        HealthState::Degraded => styled(WARNING_STYLE, "degraded"),
        HealthState::Down | _ => styled(ERROR_STYLE, "DOWN"),
    };
    let observer = if status.seen_by.is_empty() {
        "this machine"
    } else {
        &status.seen_by
    };
    let seen = styled(DETAIL_STYLE, format!("as seen by {observer}"));
    let name = styled(HEADING_STYLE, &status.cluster);
    let mut table = Table::new(&[Column::FIT, Column::FIT.gap(1)]);
    let mut problems = health::lines(headline, health);
    match problems.next() {
        Some(worst) => table.row(&[&name, &format!("{state}:"), &format!("{worst}   {seen}")]),
        None => table.row(&[&name, &format!("{state}   {seen}")]),
    };
    for problem in problems {
        table.row(&[&"", &"", &problem]);
    }
    table
}

/// A report below a verdict, which is repeated at the end if it has scrolled off the terminal.
pub(super) struct WithVerdict<R>(pub(super) Table, pub(super) R);

impl<R: Report> Report for WithVerdict<R> {
    fn schema(&self) -> &'static str {
        self.1.schema()
    }

    fn json(&self) -> Value {
        self.1.json()
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self(verdict, report) = self;
        let screen = Screen::of_stdout();
        let mut text = Vec::new();
        verdict.write_for(screen, &mut text)?;
        writeln!(text)?;
        report.text(&mut text)?;
        page.write_all(&text)?;
        // The empty piece after the last newline stands for the shell's prompt.
        let lines = text.split(|byte| *byte == b'\n').count();
        if matches!(screen, Screen::Terminal { rows, .. } if lines > rows) {
            verdict.write_paragraph(screen, page)?;
        }
        Ok(())
    }
}
