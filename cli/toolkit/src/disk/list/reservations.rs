//! `qctl disk list --reservations`: shows each disk's holder, reading all disks in parallel.

use crate::common::exit::{Exit, Failure};
use crate::common::output::{DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, Report};
use crate::common::table::{Column, Table, styled};
use crate::common::words::quoted;
use crate::common::{Context, Global};
use crate::disk::condition::{self, Admission};
use crate::disk::contents::{self, ContentSummary};
use crate::disk::session::{DiskArg, DiskInfo, Session};
use crate::disk::{json, parallel, view};
use quorum_arbiter::disk::classify::{Contents, KeyFormat};
use schemars::JsonSchema;
use scsi::disk::{AccessMethod, Identity};
use scsi::session::Reading;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

const SCSI2_HELD: &str = "SCSI-2 reservation, holder unknown";

/// One disk and the result of reading its state.
struct Row {
    about: DiskInfo,
    state: Result<Reading, ReadFailure>,
    scsi2: Scsi2,
    content: Option<Contents>,
}

/// What is known about a SCSI-2 reservation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scsi2 {
    Absent,
    /// Another nexus has one.
    Foreign,
    /// The probe failed, or its own nexus may be the holder.
    Unknown,
}

struct ReadFailure {
    exit: Exit,
    message: String,
}

/// Reads and prints the state of these disks. Text is printed without waiting for slow disks.
pub(super) fn print(
    disks: &[DiskInfo],
    timeout: Duration,
    context: &mut Context,
) -> Result<Exit, Failure> {
    let Context { output, global } = context;
    let name_width = disks.iter().map(|disk| disk.name.len()).max().unwrap_or(0);
    let ask = |disk: &DiskInfo| read(disk, timeout, global);
    let table = |rows| Listing { rows, name_width };
    if output.is_json() || disks.is_empty() {
        let table = table(parallel::map(disks, ask));
        return match unresponsive_disk_failure(&table.rows) {
            Some(failure) => Err(failure.with_report(table)),
            None => output.report(&table).map(|()| Exit::Done),
        };
    }
    let mut rows = Vec::new();
    let mut printed = Ok(());
    parallel::stream(disks, ask, |batch| {
        let batch = table(batch.into_iter().map(|(_, row)| row).collect());
        if printed.is_ok() {
            printed = output.report(&batch);
        }
        rows.extend(batch.rows);
    });
    printed?;
    unresponsive_disk_failure(&rows).map_or(Ok(Exit::Done), Err)
}

fn read(disk: &DiskInfo, timeout: Duration, global: &Global) -> Row {
    let arg: DiskArg = Session::disk_arg(disk.name.clone(), timeout);
    let mut about = disk.clone();
    let (mut scsi2, mut content) = (Scsi2::Unknown, None);
    let state = Session::open_to_list(&arg, global).and_then(|mut session| {
        if about.identity == Identity::default() {
            about = session.disk_info();
        }
        let mut state = session.read().map_err(Failure::from);
        let is_held = match &state {
            Ok(reading) => reading.state.reservation.is_some(),
            Err(failure) if is_unsupported(failure.exit) => false,
            Err(_) => return state,
        };
        if !is_held {
            let (admission, attentions) = condition::probe_admission(&mut session, 0);
            if let Ok(reading) = &mut state {
                reading.attentions.extend(attentions);
            }
            scsi2 = match (admission, session.disk.paths[0].way) {
                (Admission::ShutOut, _) => Scsi2::Foreign,
                // A new session holds nothing, and NVMe has no such reservations.
                (Admission::Admitted, AccessMethod::Iscsi) | (_, AccessMethod::Nvme) => {
                    Scsi2::Absent
                }
                (Admission::Admitted | Admission::Unclear(_), _) => Scsi2::Unknown,
            };
        }
        content = Some(contents::read(&mut session));
        state
    });
    let state = state.map_err(|Failure { exit, message, .. }| ReadFailure { exit, message });
    Row {
        about,
        state,
        scsi2,
        content,
    }
}

/// Returns the command's failure if any disk did not respond. A disk without persistent
/// reservations, or under a SCSI-2 reservation, counts as having responded.
fn unresponsive_disk_failure(rows: &[Row]) -> Option<Failure> {
    let failed: Vec<(&str, Exit)> = rows
        .iter()
        .filter_map(|row| Some((row.about.name.as_str(), row.state.as_ref().err()?.exit)))
        .filter(|(_, exit)| !is_unsupported(*exit) && *exit != Exit::Conflict)
        .collect();
    let (name, exit) = failed.first()?;
    Some(Failure::new(
        *exit,
        format!("{} of {} disks could not be read", failed.len(), rows.len()),
        format!(
            "qctl disk show {}   (shows the first unreadable disk)",
            quoted(name)
        ),
    ))
}

fn is_unsupported(exit: Exit) -> bool {
    matches!(exit, Exit::Unsupported | Exit::IllegalRequest)
}

struct Listing {
    rows: Vec<Row>,
    name_width: usize,
}

/// The holder of each disk: `qctl disk list --reservations`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document {
    disks: Vec<DiskState>,
}

#[derive(Serialize, JsonSchema)]
struct DiskState {
    disk: json::Disk,
    /// The exit code for this disk: 0 if it was read, or else the code of the failure.
    code: u8,
    state: json::State,
    /// What the disk contains; null if its state could not be read.
    content: Option<ContentSummary>,
    attentions: Vec<json::Attention>,
}

impl From<&Row> for DiskState {
    fn from(row: &Row) -> Self {
        let (code, state, attentions) = match &row.state {
            Ok(reading) => (
                0,
                json::State::from(reading),
                json::convert_all(&reading.attentions),
            ),
            Err(why) => (
                why.exit.code(),
                json::State::unreadable(&why.message),
                Vec::new(),
            ),
        };
        Self {
            disk: (&row.about).into(),
            code,
            state: state.with_shut_out(row.scsi2 == Scsi2::Foreign),
            content: row.content.as_ref().map(Into::into),
            attentions,
        }
    }
}

impl Report for Listing {
    fn schema(&self) -> &'static str {
        "disk-reservations"
    }

    fn json(&self) -> Value {
        let document = Document {
            disks: json::convert_all(&self.rows),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.rows.is_empty() {
            writeln!(page, "no disk on this host supports reservations")?;
        }
        for Row {
            about,
            state,
            scsi2,
            content,
        } in &self.rows
        {
            let wwid = about.identity.wwid.as_deref().unwrap_or("no WWID");
            let mut text = match state {
                Ok(reading) => format!("{}{}", summary(reading, *scsi2), other_software(reading)),
                Err(why) if why.exit == Exit::Conflict || *scsi2 == Scsi2::Foreign => {
                    SCSI2_HELD.to_owned()
                }
                Err(why) if is_unsupported(why.exit) => {
                    styled(DETAIL_STYLE, "no persistent reservations")
                }
                Err(why) => format!("{}: {}", styled(ERROR_STYLE, "unreadable"), why.message),
            };
            let content = content.iter().filter(|content| !content.found.is_empty());
            text.extend(content.map(|content| format!("; content: {content}")));
            let mut table = Table::new(&[Column::left(self.name_width), Column::FIT]);
            table.row(&[&styled(HEADING_STYLE, &about.name), &wwid, &text]);
            table.write(page)?;
            if let Ok(reading) = state {
                view::write_attentions(page, &reading.attentions)?;
            }
        }
        Ok(())
    }
}

/// Summarises the reservation, its holder and the number of registrations in one line.
fn summary(reading: &Reading, scsi2: Scsi2) -> String {
    let state = &reading.state;
    let registrations =
        view::format_count(state.registrations.len(), "registration", "registrations");
    let Some(held) = state.reservation else {
        let reservation = match scsi2 {
            Scsi2::Absent => "not reserved",
            Scsi2::Foreign => SCSI2_HELD,
            Scsi2::Unknown => "no persistent holder",
        };
        return format!("{reservation}, {registrations}");
    };
    let Some(key) = held.key else {
        return format!("{} held by every registrant, {registrations}", held.kind);
    };
    let mut text = format!("{} held by {key}", held.kind);
    let holder = (state.registrations.iter()).find(|entry| entry.holder == Some(true));
    if let Some(nexus) = holder.and_then(|entry| entry.nexus.as_ref()) {
        text += &format!(" at {nexus}");
    }
    if let Some(owner) = KeyFormat::of(key) {
        text += &format!(" ({owner})");
    }
    format!("{text}, {registrations}")
}

/// Names the software behind the keys other than the holder's.
fn other_software(reading: &Reading) -> String {
    let holder = reading.state.reservation.and_then(|held| held.key);
    let keys = reading
        .state
        .registrations
        .iter()
        .map(|entry| entry.key)
        .filter(|key| Some(*key) != holder);
    let names = BTreeSet::from_iter(keys.filter_map(KeyFormat::of).map(KeyFormat::software));
    if names.is_empty() {
        return String::new();
    }
    format!(" (keys look like {})", Vec::from_iter(names).join(", "))
}
