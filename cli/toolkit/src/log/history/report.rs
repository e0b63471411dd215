//! A log's history as JSON and as text.

use super::DecodedChange;
use super::term::Term;
use crate::common::clock::UTC_MILLISECONDS;
use crate::common::output::Report;
use crate::common::table::{Column, Table};
use crate::disk::times::has_cluster_id;
use crate::log::json::Place;
use crate::log::location::Location;
use qlog::maintenance::{Beginning, History, TERMS_MAX};
use qlog::{Epoch, Lsn};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io::{self, Write};
use time::OffsetDateTime;

/// The recent owners of a log, and a cluster's changes.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document {
    place: Place,
    /// The name in the log.
    cluster: String,
    /// The recorded terms, oldest first.
    terms: Vec<Term>,
    /// The epochs that no term covers.
    gaps: Vec<Gap>,
    /// The node that claimed the log last, or null if none has.
    last_node: Option<u32>,
    /// Whether that node has handed the log over.
    handed_over: bool,
    /// Null from the toolkit, which cannot decode records.
    changes: Option<Changes>,
}

#[derive(Serialize, JsonSchema)]
struct Gap {
    first_epoch: u64,
    last_epoch: u64,
    /// Whether later terms have displaced these epochs. Otherwise they were not recorded or were
    /// erased, by version 0.1.4 or earlier or by a salvage, or the epochs were skipped.
    expired: bool,
    /// Whether the first of these epochs is that of a salvage which has lost no earlier term.
    salvaged: bool,
}

#[derive(Default, Serialize, JsonSchema)]
pub(super) struct Changes {
    /// The latest changes, oldest first.
    pub(super) latest: VecDeque<Change>,
    /// The number of earlier changes that `--changes` has left out.
    pub(super) omitted: u64,
    /// The oldest record that the log still has.
    pub(super) first_lsn: Option<u64>,
    /// The number of records that are not a cluster's, or are from a later version.
    pub(super) undecoded: u64,
    /// The first record of each damaged range.
    pub(super) damaged_at: Vec<u64>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Change {
    lsn: u64,
    epoch: u64,
    /// The owner's clock, in RFC 3339, or null if it was out of range.
    time: Option<String>,
    author: String,
    text: String,
}

impl Change {
    pub(super) fn new(lsn: Lsn, epoch: Epoch, decoded: DecodedChange) -> Option<Self> {
        Some(Self {
            lsn: lsn.0,
            epoch: epoch.0,
            time: format_time(decoded.wall_ms),
            author: decoded.author,
            text: decoded.text?,
        })
    }
}

impl Document {
    pub(super) fn new(place: &Location, history: History, changes: Option<Changes>) -> Self {
        let recorded = &history.terms;
        let terms = recorded.iter().enumerate();
        let terms = Vec::from_iter(terms.map(|(index, it)| Term::new(it, &recorded[..index])));
        let starts = [1]
            .into_iter()
            .chain(terms.iter().map(|it| it.last_epoch + 1));
        let ends = terms
            .iter()
            .map(|it| it.first_epoch - 1)
            .chain([history.epoch.0]);
        let gaps = starts.zip(ends).filter(|(first, last)| first <= last);
        // The salvage of a log that never had an owner takes epoch 1.
        let began_with_salvage = recorded
            .first()
            .map_or(history.epoch == Epoch(1) && history.node == 0, |it| {
                it.first_epoch == Epoch(2) && it.beginning == Beginning::First
            });
        let gaps = gaps.map(|(first_epoch, last_epoch)| Gap {
            first_epoch,
            last_epoch,
            expired: first_epoch == 1 && terms.len() == TERMS_MAX && !began_with_salvage,
            salvaged: (first_epoch == 1 && began_with_salvage)
                || (recorded.iter())
                    .any(|it| it.details.was_salvaged && it.last_epoch.0 + 1 == first_epoch),
        });
        let gaps = gaps.collect();
        Self {
            place: Place::from(place),
            cluster: history.cluster.name,
            gaps,
            terms,
            last_node: (history.epoch > Epoch(0)).then_some(history.node),
            handed_over: history.is_parked,
            changes,
        }
    }

    /// Returns the table's rows, each with its epoch.
    fn rows(&self) -> Vec<(u64, [String; 3])> {
        let row = |first: u64, last: u64, time: Option<&str>, text: &str| {
            let epochs = if first == last {
                first.to_string()
            } else {
                format!("{first}-{last}")
            };
            // Nothing from the disk may control the terminal.
            let text = text.replace(char::is_control, " ");
            (first, [epochs, time.unwrap_or("-").to_owned(), text])
        };
        let mut rows = Vec::new();
        for gap in &self.gaps {
            let text = if gap.expired {
                "earlier terms are no longer kept"
            } else if gap.salvaged {
                "the log was salvaged or moved"
            } else {
                "gap: epochs that were skipped, or whose terms were not kept"
            };
            rows.push(row(gap.first_epoch, gap.last_epoch, None, text));
        }
        for term in &self.terms {
            let (first, last) = (term.first_epoch, term.last_epoch);
            rows.push(row(
                first,
                last,
                term.start.as_deref(),
                &term.describe_start(),
            ));
            rows.extend(
                term.describe_pauses()
                    .map(|text| row(first, last, None, &text)),
            );
        }
        for change in self.changes.iter().flat_map(|it| &it.latest) {
            let Change { author, text, .. } = change;
            let text = if text.starts_with(author) {
                format!("  {text}")
            } else {
                format!("  {author}: {text}")
            };
            rows.push(row(
                change.epoch,
                change.epoch,
                change.time.as_deref(),
                &text,
            ));
        }
        for term in &self.terms {
            let (last, time) = (term.last_epoch, term.end.as_deref());
            rows.extend(term.describe_end().map(|text| row(last, last, time, &text)));
        }
        rows.sort_by_key(|(epoch, _)| *epoch);
        rows
    }
}

impl Report for Document {
    fn schema(&self) -> &'static str {
        "log-history"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Some(node) = self.last_node else {
            return writeln!(page, "no node has owned this log yet");
        };
        let mut table = Table::new(&[Column::left(9).gap(1), Column::left(24)]);
        table.titles(&["EPOCH", "TIME", "EVENT"]);
        for (_, [epochs, time, text]) in self.rows() {
            table.row(&[&epochs, &time, &text]);
        }
        table.write(page)?;
        let has = if self.handed_over { "has" } else { "has not" };
        match node {
            0 => writeln!(
                page,
                "\nno node has owned this log since it was salvaged or moved"
            )?,
            _ => writeln!(
                page,
                "\nthe last owner, node {node}, {has} handed the log over"
            )?,
        }
        let Some(changes) = &self.changes else {
            if has_cluster_id(&self.cluster) {
                writeln!(page, "only the full program decodes a cluster's changes")?;
            }
            return Ok(());
        };
        if let Some(first) = changes.first_lsn.filter(|first| *first > 1) {
            writeln!(
                page,
                "a checkpoint has replaced the records before LSN {first}"
            )?;
        }
        if changes.omitted > 0 {
            writeln!(page, "earlier changes: {}; see --changes", changes.omitted)?;
        }
        if changes.undecoded > 0 {
            writeln!(
                page,
                "records of another program: {}; see qctl log dump",
                changes.undecoded
            )?;
        }
        for lsn in &changes.damaged_at {
            writeln!(
                page,
                "records are damaged at LSN {lsn}; see qctl log verify"
            )?;
        }
        Ok(())
    }
}

pub(super) fn format_time(wall_ms: u64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(wall_ms) * 1_000_000).ok()?;
    time.format(UTC_MILLISECONDS).ok()
}
