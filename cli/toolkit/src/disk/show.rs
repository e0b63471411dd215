//! `qctl disk show`: describes a disk. Other commands recommend it when their outcome is unknown.
//! It therefore prints everything that it can find out before it reports a failure.

use super::condition::Condition;
use super::contents::{self, ContentSummary};
use super::freeing::Freeing;
use super::recorded::{LogProbe, LogSummary};
use super::session::{DiskArg, DiskInfo, Session};
use super::{capabilities, json, pr, view};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{HEADING_STYLE, Report, WARNING_STYLE};
use quorum_arbiter::disk::classify::Contents;
use schemars::JsonSchema;
use scsi::disk::Usage;
use scsi::procedures::own::Attribution;
use scsi::reservation::{Capabilities, Key, Support};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl disk show`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl disk show /dev/sdb
  qctl --json disk show /dev/disk/by-id/wwn-0x6001405... | jq .state.reservation")]
pub(crate) struct Args {
    #[command(flatten)]
    disk: DiskArg,
    /// Print the steps that free a disk which qctl has left reserved
    #[arg(long)]
    how_to_free: bool,
}

impl Args {
    /// Prints the disk's description.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut session = Session::open_to_inspect(&self.disk, context)?;
        let mut failure = None;
        let (capabilities, mut attentions) = match session.capabilities() {
            Ok((capabilities, attentions)) => (Some(capabilities), attentions),
            Err(why) => {
                keep_first_failure(&mut failure, why.into());
                (None, Vec::new())
            }
        };
        let (admission, drained) = super::condition::probe_admission(&mut session, 0);
        super::capacity::fill_in_size(&mut session);
        attentions.extend(drained);
        let persistent = session.read();
        let persistent = persistent.map_err(|why| {
            let text = why.to_string();
            keep_first_failure(&mut failure, why.into());
            text
        });
        if let Ok(reading) = &persistent {
            attentions.extend(reading.attentions.iter().cloned());
        }
        let condition = Condition {
            persistent,
            admission: Some(admission),
            attentions,
        };
        let content = failure.is_none().then(|| contents::read(&mut session));
        let recorded = match &failure {
            None => LogProbe::read(&mut session),
            // Skip the log, because each read of an unresponsive disk would wait for its timeout.
            Some(why) => LogProbe::Unknown(why.message.clone()),
        };
        let report = ShowReport {
            shows_freeing: self.how_to_free,
            ..ShowReport::new(&session, capabilities, condition, content, recorded)
        };
        match failure {
            None => {
                context.output.report(&report)?;
                Ok(Exit::Done)
            }
            Some(failure) => Err(failure.with_report(report)),
        }
    }
}

/// Keeps the first real failure. A disk without persistent reservations, or under an SPC-2
/// reservation, is described rather than treated as an error.
fn keep_first_failure(kept: &mut Option<Failure>, failure: Failure) {
    let explained = matches!(
        failure.exit,
        Exit::Unsupported | Exit::IllegalRequest | Exit::Conflict
    );
    if !explained && kept.is_none() {
        *kept = Some(failure);
    }
}

#[derive(Serialize, JsonSchema)]
struct PathLine {
    name: String,
    #[schemars(extend("enum" = ["sg_io", "ioc_pr", "nvme", "emulated", "iscsi"]))]
    way: &'static str,
    nexus: Option<String>,
}

struct ShowReport {
    about: DiskInfo,
    paths: Vec<PathLine>,
    usages: Vec<Usage>,
    remarks: Vec<String>,
    capabilities: Option<Capabilities>,
    condition: Condition,
    content: Option<Contents>,
    recorded: LogProbe,
    freeing: Option<Freeing>,
    /// Whether to print its steps even if the holder may be running.
    shows_freeing: bool,
    /// The effect of preempting each key that does not belong to this host.
    preempts: Vec<(Key, Vec<String>)>,
    /// Whether `preempts` describes PREEMPT AND ABORT rather than PREEMPT.
    abort: bool,
}

impl ShowReport {
    fn new(
        session: &Session,
        capabilities: Option<Capabilities>,
        condition: Condition,
        content: Option<Contents>,
        recorded: LogProbe,
    ) -> Self {
        let paths = session.disk.paths.iter().map(|path| PathLine {
            name: path.name.clone(),
            way: path.way.name(),
            nexus: path.nexus.as_ref().map(ToString::to_string),
        });
        let abort = capabilities.is_none_or(|can| can.preempt_and_abort != Support::No);
        Self {
            about: session.disk_info(),
            paths: paths.collect(),
            usages: session.disk.usages.clone(),
            remarks: session.disk.remarks.clone(),
            capabilities,
            freeing: (condition.reading())
                .and_then(|reading| Freeing::of(session, reading, &recorded)),
            preempts: predict_preempt_effects(&condition, abort),
            shows_freeing: false,
            abort,
            condition,
            content,
            recorded,
        }
    }
}

fn predict_preempt_effects(condition: &Condition, abort: bool) -> Vec<(Key, Vec<String>)> {
    let Some(reading) = condition.reading() else {
        return Vec::new();
    };
    let own: Vec<Key> = reading
        .entries()
        .filter(|(_, own)| matches!(own, Attribution::Path(_)))
        .map(|(entry, _)| entry.key)
        .collect();
    let mut keys: Vec<Key> = Vec::new();
    for (entry, _) in reading.entries() {
        if !own.contains(&entry.key) && !keys.contains(&entry.key) {
            keys.push(entry.key);
        }
    }
    keys.into_iter()
        .map(|key| (key, pr::effect_of_preempt(reading, key, abort).losses))
        .collect()
}

/// A disk's identity, paths and reservation state.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    disk: json::Disk,
    paths: &'a [PathLine],
    /// What uses the disk on this host.
    uses: Vec<json::Use>,
    remarks: &'a [String],
    capabilities: Option<capabilities::Supported>,
    state: json::State,
    /// How to free the disk, if a `qctl` node holds it; null otherwise.
    freeing: Option<&'a Freeing>,
    /// What the disk contains; null if it does not respond.
    content: Option<ContentSummary>,
    /// The owner and timings in the quorum log on the raw disk; null if no log was found.
    log: Option<LogSummary<'a>>,
    /// Why the probe could not determine whether the disk has a log or who owns it. Null if the
    /// probe succeeded.
    log_unknown: Option<&'a str>,
    /// For each key that does not belong to this host, the effect that PREEMPT AND ABORT would
    /// have.
    preempts: Vec<Preempt<'a>>,
    attentions: Vec<json::Attention>,
}

#[derive(Serialize, JsonSchema)]
struct Preempt<'a> {
    victim: json::Key,
    effects: &'a [String],
}

impl Report for ShowReport {
    fn schema(&self) -> &'static str {
        "disk-show"
    }

    fn json(&self) -> Value {
        let preempts = self.preempts.iter().map(|(key, effects)| Preempt {
            victim: (*key).into(),
            effects,
        });
        let document = Document {
            disk: (&self.about).into(),
            paths: &self.paths,
            uses: json::convert_all(&self.usages),
            remarks: &self.remarks,
            capabilities: self.capabilities.map(Into::into),
            state: (&self.condition).into(),
            freeing: self.freeing.as_ref(),
            content: self.content.as_ref().map(Into::into),
            log: self.recorded.summary(),
            log_unknown: self.recorded.failure_reason(),
            preempts: preempts.collect(),
            attentions: json::convert_all(&self.condition.attentions),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        view::write_disk_heading(page, &self.about)?;
        writeln!(
            page,
            "size        {}",
            view::describe_size(&self.about.identity)
        )?;
        for path in &self.paths {
            let nexus = path.nexus.as_deref().unwrap_or("nexus not known");
            writeln!(page, "path        {}  {}  {nexus}", path.name, path.way)?;
        }
        for usage in &self.usages {
            writeln!(page, "{WARNING_STYLE}in use{WARNING_STYLE:#}      {usage}")?;
        }
        if self.usages.is_empty() {
            writeln!(
                page,
                "in use      not on this host; unknown for other hosts"
            )?;
        }
        for remark in &self.remarks {
            writeln!(page, "note        {remark}")?;
        }
        view::write_attentions(page, &self.condition.attentions)?;
        self.condition.text(page)?;
        if let Some(content) = &self.content
            && !content.found.is_empty()
        {
            writeln!(page, "content     {content}")?;
        }
        self.recorded.text(page)?;
        if let Some(freeing) = &self.freeing {
            freeing.write_text(page, &self.about.name, self.shows_freeing)?;
        }
        let verb = if self.abort {
            "PREEMPT AND ABORT"
        } else {
            "PREEMPT"
        };
        for (key, effects) in &self.preempts {
            writeln!(
                page,
                "{HEADING_STYLE}effect of {verb} on {key}{HEADING_STYLE:#}"
            )?;
            for effect in effects {
                writeln!(page, "  {effect}")?;
            }
        }
        if let Some(can) = &self.capabilities {
            writeln!(
                page,
                "{HEADING_STYLE}capabilities with this access method{HEADING_STYLE:#}"
            )?;
            capabilities::write_text(page, can)?;
        }
        Ok(())
    }
}
