//! `qctl log salvage`: copies the intact parts of a damaged log to a new one. The damaged log is
//! only read.

use super::destination::{Destination, Plan, Wish, leaves_room};
use super::json::{self, Lsn, Place, Refusal};
use super::progress::Bar;
use super::view::Verdict;
use super::{create, failure, location, unit};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::interrupt::UndoOnSignal;
use crate::common::output::{HEALTHY_STYLE, Report, WARNING_STYLE};
use crate::disk::audit;
use crate::disk::plan::{Consent, OVERWRITE_HELP};
use crate::disk::session::Session;
use qlog::maintenance::peek_any;
use qlog::{Format, Inactive, OpenError, Salvaged, Storage};
use quorum_protocol::arbitration::KeyParts;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Timeout for reading the reservation of the old log's disk.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// `qctl log salvage`.
#[derive(clap::Args, Debug)]
#[command(mut_arg("yes", |yes| yes.help(OVERWRITE_HELP)))]
#[command(after_help = "\
Copies the checkpoint, the records up to the first damage, and all intact
objects, keeping their numbers. Later records are not copied, because they may
depend on the missing ones; `qctl log dump` shows them. The new log has its own
id and epoch, keeps the history of owners, and is closed.

On a device, the new log takes all space, or with --size only the start, which
is quicker on a large LUN. Such a log is lost if its first 32 KiB are destroyed.

The newest intact checkpoint is used, even if a normal open would reject it. If
the latest checkpoint is damaged, the previous one is used. If the latest
catalogue is lost, the previous catalogue is used, with a warning that its
objects may be out of date. If no checkpoint is intact and the records it
covered have been discarded, nothing is copied, because there is no state to
apply the remaining records to.

The new log's ring is the same size as the old one, or larger if the copied
records need more space.

The new log accepts an owner only after `qctl log activate`, by which you state
that the old one is gone. To move or enlarge an intact log, use `qctl log move`.

You must decide whether it is safe to run the cluster from a log that has lost
acknowledged records.

Examples:
  qctl log salvage damaged.log rescued.log
  qctl log salvage /dev/sdb1 /var/tmp/rescued.log --size 128MiB")]
pub(crate) struct Args {
    /// The damaged log: a file or a block device
    #[arg(value_name = "LOG")]
    from: PathBuf,
    /// The new log: a file to create, or a block device
    #[arg(value_name = "NEW")]
    to: PathBuf,
    #[command(flatten)]
    wish: Wish,
    #[command(flatten)]
    consent: Consent,
}

impl Args {
    /// Salvages the log.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let signals = UndoOnSignal::catch(context.output.is_json());
        let (source, storage) = location::open(&self.from, context)?;
        let id_of = |storage: &Arc<dyn Storage>| Some(peek_any(storage).ok()?.0.id);
        let other = location::open(&self.to, context)
            .ok()
            .and_then(|(_, it)| id_of(&it));
        // The ids also reveal two names of one disk.
        if is_same_location(&self.from, &self.to) || other.is_some() && other == id_of(&storage) {
            return Err(Failure::usage(
                "cannot overwrite the damaged log with the new one",
                "specify another destination",
            ));
        }
        let found = qlog::inspect::inspect(&storage, &mut |_, _| {});
        if let Some(error) = &found.refused
            && !matches!(error, OpenError::Corrupt(_))
        {
            return Err(failure::from_open(&self.from, error));
        }
        let old = found.log.as_ref().map(|log| log.format);
        let sizing = size_copy(self.wish.clone(), &self.to, old, source.bytes);
        let is_open = (found.log.as_ref()).is_some_and(|log| log.epoch.0 > 0 && !log.clean);
        let warning = is_open
            .then(|| live_owner_warning(&source, context))
            .flatten();
        let is_retired = matches!(peek_any(&storage), Ok((_, Some(Inactive::Retired { .. }))));
        let consent = Consent {
            vouches: is_retired.then(|| {
                let name = self.from.display();
                format!(
                    "{name} was moved, so its copy is outdated, and could get an owner while the \
                     moved log has one. Salvage that log instead, unless it is gone for good"
                )
            }),
            ..self.consent.clone()
        };
        let prepared = Destination::prepare_with_remark(
            "salvage",
            &self.to,
            &sizing,
            &consent,
            warning.clone(),
            context,
        )?;
        let Some(destination) = prepared else {
            return Ok(Exit::Done);
        };
        if let Some(warning) = &warning {
            context.output.message(&format!("warning: {warning}"));
        }
        signals.set_undo(destination.undo_action());
        let target = destination.open()?;
        let format = destination.plan.format;
        let bar = Bar::new(context, "writing", format.region_bytes);
        let copied = qlog::salvage(&storage, target, format, &mut |done| {
            bar.set_progress(done, format.region_bytes);
        });
        drop(bar);
        let salvaged = copied.map_err(|error| {
            destination.abandon();
            failure::from_salvage(&self.from, &self.to, &error)
        })?;
        signals.clear_undo();
        let asked = destination.plan.format;
        let mut plan = destination.plan.clone();
        plan.format = salvaged.format;
        let after = json!({ "records": salvaged.records, "last_lsn": Lsn::from(salvaged.last) });
        let report = SalvageReport {
            from: source,
            audit: create::log_audit_event(&plan, "log salvage", after),
            plan,
            asked,
            salvaged,
            verdict: Verdict::of(&found),
            warning,
        };
        context.output.report(&report)?;
        Ok(Exit::Done)
    }
}

/// Completes the sizes for a copy at `to`, from those of the old log or else of its place.
pub(super) fn size_copy(
    mut sizing: Wish,
    to: &Path,
    old: Option<Format>,
    place_bytes: u64,
) -> Wish {
    sizing.may_leave_room = true;
    // An election's log may be much smaller than its disk.
    let old_bytes = old.map_or(place_bytes, |format| format.region_bytes);
    if !unit::is_unit_name(to) && !to.exists() {
        sizing.size.get_or_insert(old_bytes);
    }
    if let Some(old) = old {
        // The largest record that the old log accepted must fit in a segment of the new one.
        sizing.segments.get_or_insert(old.segments);
        if sizing.size.is_none_or(|size| size >= old_bytes) {
            sizing.segment_size.get_or_insert(old.segment_bytes);
        }
    }
    sizing
}

/// Returns a warning if the disk of an open log is reserved. A dead owner leaves the same state as
/// a live one, and is the usual reason for a salvage, so this is no refusal.
fn live_owner_warning(source: &location::Location, context: &Context) -> Option<String> {
    if !source.is_unit && !source.is_device {
        return None;
    }
    let disk = Session::disk_arg(source.path.to_str()?.to_owned(), READ_TIMEOUT);
    let reading =
        Session::open_to_inspect(&disk, context).and_then(|mut session| Ok(session.read()?));
    let holder = match reading.ok()?.state.reservation?.key {
        Some(key) => KeyParts::attribute(key).map_or_else(
            || format!("key {key}"),
            |parts| format!("node {} (key {key})", parts.node.0),
        ),
        None => "a registered host".to_owned(),
    };
    Some(format!(
        "the old log is still open, and {holder} holds its disk. Stop all contenders first and \
         salvage only then, or the new log can lack records"
    ))
}

/// Returns whether both names refer to the same location. Also compares them literally, because
/// user-space disks and files not yet created have no canonical path.
fn is_same_location(from: &Path, to: &Path) -> bool {
    let (found, other) = (std::fs::canonicalize(from), std::fs::canonicalize(to));
    from == to || found.is_ok_and(|found| other.is_ok_and(|other| found == other))
}

struct SalvageReport {
    from: location::Location,
    plan: Plan,
    asked: Format,
    salvaged: Salvaged,
    /// The state of the old log.
    verdict: Verdict,
    warning: Option<String>,
    audit: audit::Event,
}

/// What was copied from a damaged log, and what was lost.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    from: Place,
    place: Place,
    /// The sizes of the new log. Its ring of segments is larger than requested if the copied
    /// records need the space.
    format: json::Format,
    checkpoint_lsn: Option<Lsn>,
    records: u64,
    last_lsn: Lsn,
    objects: &'a [String],
    lost_objects: &'a [String],
    /// Whether the newest list of objects was lost, in which case the copied objects may be out of
    /// date.
    older_objects: bool,
    damage: Option<Refusal>,
    /// Names the holder if the old log is still open and its disk is reserved, so that it may still
    /// be in use.
    warning: Option<&'a str>,
    audit: audit::Summary,
}

impl Report for SalvageReport {
    fn schema(&self) -> &'static str {
        "log-salvage"
    }

    fn json(&self) -> Value {
        let salvaged = &self.salvaged;
        let document = Document {
            from: Place::from(&self.from),
            place: Place::from(&self.plan.place),
            format: salvaged.format.into(),
            checkpoint_lsn: salvaged.checkpoint.map(Lsn::from),
            records: salvaged.records,
            last_lsn: salvaged.last.into(),
            objects: &salvaged.objects,
            lost_objects: &salvaged.lost_objects,
            older_objects: salvaged.older_objects,
            damage: salvaged.damage.as_ref().map(Refusal::from),
            warning: self.warning.as_deref(),
            audit: self.audit.summary(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let salvaged = &self.salvaged;
        writeln!(
            page,
            "{HEALTHY_STYLE}made{HEALTHY_STYLE:#}        {}, {}",
            self.plan.place.path.display(),
            self.plan.place.describe()
        )?;
        let size = salvaged.format.region_bytes;
        if leaves_room(self.plan.place.bytes, &salvaged.format) {
            writeln!(
                page,
                "size        the first {}",
                location::format_bytes(size)
            )?;
        }
        if salvaged.format != self.asked {
            writeln!(
                page,
                "ring        {} segments of {}: the records do not fit in {} segments of {}",
                salvaged.format.segments,
                location::format_bytes(salvaged.format.segment_bytes),
                self.asked.segments,
                location::format_bytes(self.asked.segment_bytes)
            )?;
        }
        if let Some(lsn) = salvaged.checkpoint {
            writeln!(page, "checkpoint  LSN {lsn}")?;
        }
        writeln!(
            page,
            "records     {}, the last is LSN {}",
            salvaged.records, salvaged.last
        )?;
        for name in &salvaged.objects {
            writeln!(page, "object      {name}")?;
        }
        for name in &salvaged.lost_objects {
            writeln!(
                page,
                "{WARNING_STYLE}lost{WARNING_STYLE:#}        object {name} is damaged"
            )?;
        }
        if salvaged.older_objects {
            writeln!(
                page,
                "{WARNING_STYLE}older{WARNING_STYLE:#}       the newest list of objects is lost, so an earlier list was used"
            )?;
        }
        match (&salvaged.damage, self.verdict) {
            (Some(damage), _) => {
                writeln!(page, "{WARNING_STYLE}left out{WARNING_STYLE:#}    {damage}")
            }
            (None, Verdict::Good) => writeln!(page, "left out    nothing: the log was intact"),
            (None, Verdict::Degraded) => writeln!(
                page,
                "left out    nothing: the log was degraded, but had lost no data"
            ),
            (None, Verdict::Corrupt) => {
                writeln!(page, "left out    no record, but the log was corrupt")
            }
        }?;
        let next = failure::activation_hint(&self.plan.place.path.display().to_string());
        writeln!(page, "next        {next}")
    }
}
