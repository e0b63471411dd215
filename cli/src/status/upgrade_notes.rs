//! Adds the notes about an unfinished upgrade to a report.

use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::output::Report;
use qctl_toolkit::common::report::Merged;
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::Table;
use quorum_api::documents::Versions;
use quorum_api::requests::GetVersions;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// A report followed by notes on an unfinished upgrade, if any.
pub(crate) struct ReportWithUpgradeNotes<R>(R, UnfinishedUpgrade);

/// The field that [`ReportWithUpgradeNotes`] adds to a document.
#[derive(Serialize, JsonSchema)]
pub(crate) struct UnfinishedUpgrade {
    /// Present only while an upgrade is unfinished.
    #[serde(skip_serializing_if = "Option::is_none")]
    versions: Option<Versions>,
}

impl<R> ReportWithUpgradeNotes<R> {
    /// Wraps `page` with notes on an unfinished upgrade.
    pub(crate) fn new(page: R, host: &Host) -> Self {
        let versions = host.ask(&GetVersions::default(), QUERY_TIMEOUT).ok();
        let versions = versions.filter(|versions| !versions.notes.is_empty());
        Self(page, UnfinishedUpgrade { versions })
    }
}

impl<R: Report> Report for ReportWithUpgradeNotes<R> {
    fn schema(&self) -> &'static str {
        self.0.schema()
    }

    fn json(&self) -> Value {
        json!(Merged::new(self.0.json(), &self.1))
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.0.text(page)?;
        let notes = self.1.versions.iter().flat_map(|versions| &versions.notes);
        let mut table = Table::section("UPGRADE", &[]);
        for note in notes {
            table.row(&[&note.text]);
            table.note("next: ", &note.next);
        }
        table.write_paragraph(Screen::of_stdout(), page)
    }
}
