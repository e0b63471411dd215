//! `qctl disk status`: watches a disk from any host, and reports who owns it and who waits.

mod observation;

use super::held::format_nodes;
use super::session::{DiskArg, DiskInfo, Session};
use super::{freeing, json, view};
use crate::common::exit::{Exit, Failure};
use crate::common::output::{HEALTHY_STYLE, Report, WARNING_STYLE};
use crate::common::{Context, clock};
use observation::Observation;
use qlog::{Lsn, Root};
use quorum_arbiter::lun::Lun;
use schemars::JsonSchema;
use scsi::reservation::Key;
use scsi::session::Reading;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// The pause between two reads. A challenger's key stays for at most one defend interval.
const READ_INTERVAL: Duration = Duration::from_millis(25);

/// `qctl disk status`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Only reads. The owner is alive if it is seen to remove a waiting host's key or
to write its log, and has stopped if it has left a mark in its key or its log.
Otherwise nothing shows whether it runs. Exits with 0 for a live owner with a
waiting host, and otherwise with 36. For a cluster, use `qctl status`.

Examples:
  qctl disk status /dev/mapper/quorum
  qctl --json disk status /dev/sdb --for 30s | jq .waiting")]
pub(crate) struct Args {
    #[command(flatten)]
    disk: DiskArg,
    /// The longest time to watch. It should be at least the time of a takeover
    #[arg(long = "for", value_name = "DURATION", default_value = "10s",
          value_parser = crate::common::args::parse_positive_duration)]
    span: Duration,
}

impl Args {
    /// Watches the disk, and prints the result.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut session = Session::open_to_inspect(&self.disk, context)?;
        let first = session.read()?;
        let mut seen = Observation::new(holder_of(&first), &keys_of(&first));
        let mut is_reserved = first.state.reservation.is_some();
        let timeout = session.timeout();
        let lun = Lun::on_disk(&mut session.disk, timeout).ok();
        let root = || qlog::peek(&lun.as_ref()?.reader()).ok();
        let end_of_log = || Some(qlog::open(lun.as_ref()?.reader(), &mut ()).ok()?.next_lsn());
        let (first_root, first_end) = (root(), end_of_log());
        let until = clock::since_boot() + self.span;
        while !seen.is_complete()
            && !has_stopped(first_root.as_ref(), &seen)
            && clock::since_boot() < until
        {
            std::thread::sleep(READ_INTERVAL);
            let reading = session.read()?;
            seen.record(holder_of(&reading), &keys_of(&reading));
            is_reserved = reading.state.reservation.is_some();
        }
        let has_written = |before: Lsn| {
            seen.holder == holder_of(&first) && end_of_log().is_some_and(|end| end > before)
        };
        let state = match seen.owner() {
            None if is_reserved => State::Foreign,
            None => State::Free,
            Some(_) if has_stopped(root().as_ref(), &seen) => State::Stopped,
            Some(_) if seen.has_defended() || first_end.is_some_and(has_written) => State::Alive,
            Some(_) => State::Unknown,
        };
        let status = Status {
            about: session.disk_info(),
            state,
            seen,
        };
        context.output.report(&status)?;
        let is_well = state == State::Alive && !status.seen.waiting().is_empty();
        Ok(if is_well { Exit::Done } else { Exit::No })
    }
}

fn holder_of(reading: &Reading) -> Option<Key> {
    reading.state.reservation?.key
}

fn keys_of(reading: &Reading) -> Vec<Key> {
    reading.entries().map(|(entry, _)| entry.key).collect()
}

fn has_stopped(root: Option<&Root>, seen: &Observation) -> bool {
    seen.holder
        .is_some_and(|key| freeing::has_stopped(root, key))
}

/// What is known about the disk's holder.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum State {
    /// It was seen to remove a key or to write its log.
    Alive,
    /// It has stopped, and has left a mark in its key or its log.
    Stopped,
    /// It was seen to do nothing.
    Unknown,
    /// It is not a `qctl` node.
    Foreign,
    /// The disk has no persistent reservation.
    Free,
}

struct Status {
    about: DiskInfo,
    state: State,
    seen: Observation,
}

/// Who owns a disk, and who waits for it.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document {
    disk: json::Disk,
    state: State,
    /// The owner's node number; null unless a `qctl` node holds the disk.
    owner: Option<u8>,
    /// The holder's key; null if the disk reports none.
    key: Option<json::Key>,
    /// The nodes that were seen to ask for the disk.
    waiting: Vec<u8>,
}

impl Report for Status {
    fn schema(&self) -> &'static str {
        "disk-status"
    }

    fn json(&self) -> Value {
        json!(Document {
            disk: (&self.about).into(),
            state: self.state,
            owner: self.seen.owner().map(|it| it.node.0),
            key: self.seen.holder.map(Into::into),
            waiting: self.seen.waiting(),
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        view::write_disk_heading(page, &self.about)?;
        let outlook = self.seen.holder.map(freeing::describe_outlook);
        let stopped = format!("stopped; {}", outlook.unwrap_or_default());
        let (paint, words) = match self.state {
            State::Alive => (HEALTHY_STYLE, "alive"),
            State::Stopped => (WARNING_STYLE, &*stopped),
            State::Unknown => (
                WARNING_STYLE,
                "unknown whether it runs; `qctl disk held` on that host shows it",
            ),
            State::Foreign => (
                WARNING_STYLE,
                "not a qctl node; `qctl disk show` names the holder",
            ),
            State::Free => (WARNING_STYLE, "none"),
        };
        let node = self.seen.owner().map(|it| format!("node {}, ", it.node.0));
        writeln!(
            page,
            "owner       {}{paint}{words}{paint:#}",
            node.unwrap_or_default()
        )?;
        match self.seen.waiting().as_slice() {
            [] if matches!(self.state, State::Alive | State::Unknown) => writeln!(
                page,
                "waiting     {WARNING_STYLE}none seen, so no host would take over{WARNING_STYLE:#}"
            ),
            [] => Ok(()),
            nodes => writeln!(page, "waiting     {}", format_nodes(nodes)),
        }
    }
}
