//! `qctl log move`: copies a log to another place, and retires the old one. `arbitrate` wins the
//! old log's disk for it.
//!
//! Invariant: the new place is overwritten only while the old log is active. After that it holds
//! the only usable copy.

use super::destination::{Destination, Wish};
use super::json::Place;
use super::location::{self, Location};
use super::progress::Bar;
use super::taking::Taking;
use super::{create, failure, salvage};
use crate::common::Context;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::interrupt::UndoOnSignal;
use crate::common::output::{HEADING_STYLE, HEALTHY_STYLE, Report};
use crate::common::words::quoted;
use crate::disk::audit;
use crate::disk::plan::Consent;
use crate::disk::times::DEFAULT_CLUSTER_NAME;
use qlog::maintenance::{MoveError, finish_move, move_log, peek_any};
use qlog::storage::FileStorage;
use qlog::{Claim, Fencing, Format, Inactive, OpenError, Owner, Root, Storage};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name in the log of a `qlog::Store`.
pub(crate) const STORE_NAME: &str = "qlog::Store";

/// `qctl log move`.
#[derive(clap::Args, Debug)]
#[command(mut_arg("from", |from| from.visible_aliases(["profile", "takeover"])))]
#[command(mut_arg("wwid", |wwid| wwid.help(
    "Only if the WWID of NEW starts with PREFIX; needed to overwrite data on a /dev/sdX name"
)))]
#[command(after_help = "\
Stop all contenders, run this on one of their hosts, and start them on the new
log. It has the state and the history of the old one, and its epochs keep
rising.

The command takes the old log's disk, but never from a live owner. It copies the
log, retires the old one, and only then lets the new one accept an owner. Every
version of qctl refuses a retired log. If the command is interrupted, run it
again. The old disk stays reserved. The file of a `Store` needs no disk, but
must not be open in its program.

For a damaged log, use `qctl log salvage`. For the disk of a cluster, use
`qctl cluster disk`.

Exit codes: 3 the log is damaged, 24 a contender is still running, 105 no log
found, 107 --yes is missing, 113 the log is retired, or belongs to something
else.

Examples:
  qctl log move /dev/mapper/quorum /dev/mapper/larger --node 1
  qctl log move /dev/mapper/quorum /dev/mapper/larger --node 1 --yes
  qctl log move state.log larger.log --size 256MiB --yes")]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) taking: Taking,
    /// The new log: a file to create, or a disk
    #[arg(value_name = "NEW")]
    to: PathBuf,
    /// The size of the new log, with its unit; by default all of a disk, or the old size for a file
    #[arg(long, value_name = "SIZE", value_parser = crate::common::args::parse_size)]
    size: Option<u64>,
    #[command(flatten)]
    consent: Consent,
}

/// One run of the command.
pub(crate) struct Move<'a> {
    args: &'a Args,
    signals: UndoOnSignal,
    from: Location,
    root: Root,
    /// The old log's retirement, if an earlier run has got that far.
    retired: Option<Inactive>,
    format: Option<Format>,
    is_complete: bool,
    /// The place to overwrite, once that is confirmed.
    destination: Option<Destination>,
}

impl<'a> Move<'a> {
    /// Finds out how far the move has got. Changes nothing.
    pub(crate) fn read(args: &'a Args, context: &Context) -> Result<Self, Failure> {
        let (signals, path) = (
            UndoOnSignal::catch(context.output.is_json()),
            &args.taking.path,
        );
        let (from, storage) = location::open(path, context)?;
        let unusable = |error: &OpenError| failure::from_open(path, error);
        let found = qlog::inspect::inspect(&storage, &mut |_, _| {});
        found
            .refused
            .as_ref()
            .map_or(Ok(()), |error| Err(unusable(error)))?;
        let (root, retired) = peek_any(&storage).map_err(|error| unusable(&error))?;
        let new = read_root(&args.to, context);
        // The ids also reveal two names of one disk.
        if *path == args.to || new.as_ref().is_ok_and(|(new, _)| new.id == root.id) {
            let message = format!("{} already holds this log", args.to.display());
            return Err(Failure::usage(message, "specify another destination"));
        }
        // The new log is written through a session of its own, which the reservation would refuse.
        let taken = args.taking.disk.as_deref();
        if taken.is_some_and(|disk| args.to == Path::new(disk) && disk.starts_with("iscsi:")) {
            let (old, new) = (quoted(path.display()), quoted(args.to.display()));
            let name = Some(root.cluster.name.as_str()).filter(|name| !name.is_empty());
            let name = name.or(args.taking.cluster.as_deref());
            let name = quoted(name.unwrap_or(DEFAULT_CLUSTER_NAME));
            return Err(Failure::usage(
                "over iscsi://, a log cannot move onto the disk that its contenders reserve",
                format!(
                    "stop all contenders, and free the disk: qctl disk pr clear {new} --unregistered \
                     --holder-times TIMES --holder-cluster {name} --yes, where TIMES is their \
                     --profile or --takeover\n\
                     qctl log salvage {old} {new}\n\
                     delete {old}, and run: qctl log activate {new} --source-is-gone"
                ),
            ));
        }
        let is_complete = match (retired, new) {
            (None, _) => false,
            (Some(why), Ok((new, inactive))) if why == (Inactive::Retired { to: new.id }) => {
                inactive != Some(Inactive::Copy)
            }
            (Some(Inactive::Retired { .. }), Err(failure)) if failure.exit != Exit::NoSuch => {
                return Err(failure);
            }
            (Some(why), _) => return Err(unusable(&OpenError::Inactive(why))),
        };
        Ok(Self {
            args,
            signals,
            from,
            root,
            retired,
            format: found.log.map(|log| log.format),
            is_complete,
            destination: None,
        })
    }

    /// Returns whether an earlier run has done everything.
    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns whether the log is a `Store`, which a lock on its file protects instead of a disk.
    pub(crate) fn is_of_store(&self) -> bool {
        self.root.cluster.name == STORE_NAME
    }

    /// Runs the whole command under the lock of a `Store`.
    pub(crate) fn run_on_store(mut self, context: &mut Context) -> Result<Exit, Failure> {
        let path = &self.args.taking.path;
        if !self.confirm(
            "lock the file, copy the log, and retire the old one",
            context,
        )? {
            return Ok(Exit::Done);
        }
        let old = FileStorage::open_for_writing(path);
        let old = old.map_err(|error| failure::from_io(path, "open it for writing", &error))?;
        let claim = Claim::new(Owner::default(), Fencing::Unfenced);
        self.carry_out(&(Arc::new(old) as Arc<dyn Storage>), claim, context)?;
        self.report(context)
    }

    /// Checks the operator's confirmation of `steps`. Returns `false` after a dry run.
    pub(crate) fn confirm(&mut self, steps: &str, context: &mut Context) -> Result<bool, Failure> {
        let (args, old) = (self.args, self.args.taking.path.display());
        if self.retired.is_none() {
            let wish = Wish {
                size: args.size,
                accept_shared_content: args.taking.accept_shared_content,
                ..Wish::default()
            };
            let sizing = salvage::size_copy(wish, &args.to, self.format, self.from.bytes);
            let consent = Consent {
                vouches: Some(format!(
                    "after this move, {old} will never accept an owner again"
                )),
                ..args.consent.clone()
            };
            let remark = Some(format!("for {old}: {steps}"));
            self.destination = Destination::prepare_with_remark(
                "move", &args.to, &sizing, &consent, remark, context,
            )?;
            if self.destination.is_none() {
                return Ok(false);
            }
        } else if args.consent.dry_run {
            context
                .output
                .report(&self.describe(Progress::Interrupted, context)?)?;
            return Ok(false);
        } else if !args.consent.yes {
            let message = "nothing was changed: finishing the interrupted move requires --yes";
            let failure = Failure::new(Exit::Unsafe, message, "repeat the command with: --yes");
            return Err(failure.with_report(self.describe(Progress::Interrupted, context)?));
        }
        self.signals
            .set_undo(|| "at most one log accepts an owner; run the same command again".to_owned());
        Ok(true)
    }

    /// Moves the log. `claim` must keep all other writers off `old`.
    pub(crate) fn carry_out(
        &self,
        old: &Arc<dyn Storage>,
        claim: Claim,
        context: &Context,
    ) -> Result<(), Failure> {
        let (root, retired) = peek_any(old).map_err(|error| self.failure(error.into()))?;
        if (root.id, retired) != (self.root.id, self.retired) {
            return Err(self.failure(MoveError::Changed));
        }
        let moved = match &self.destination {
            Some(destination) => {
                let (new, format) = (destination.open()?, destination.plan.format);
                let bar = Bar::new(context, "writing", format.region_bytes);
                let mut progress = |done| bar.set_progress(done, format.region_bytes);
                move_log(old, &new, format, claim, &mut progress)
            }
            None => finish_move(
                old,
                &location::open_for_writing(&self.args.to, context)?,
                claim,
            ),
        };
        moved.map_err(|error| self.failure(error))
    }

    /// Prints the result of a complete move.
    pub(crate) fn report(self, context: &mut Context) -> Result<Exit, Failure> {
        self.signals.clear_undo();
        let progress = if self.is_complete {
            Progress::Unchanged
        } else {
            Progress::Moved
        };
        let described = self.describe(progress, context);
        let mut report = described.map_err(|failure| failure.outcome(Outcome::Done))?;
        if !self.is_complete {
            let (old, new) = (self.root.id.to_string(), report.root.id.to_string());
            let event = create::log_change_event(&self.from, "log move", json!(old), json!(new));
            report.audit = Some(event);
        }
        context.output.report(&report).map(|()| Exit::Done)
    }

    fn describe(&self, progress: Progress, context: &Context) -> Result<MoveReport, Failure> {
        let (to, storage) = location::open(&self.args.to, context)?;
        let (root, _) = peek_any(&storage).map_err(|error| failure::from_open(&to.path, &error))?;
        Ok(MoveReport {
            progress,
            from: self.from.clone(),
            to,
            root,
            audit: None,
        })
    }

    fn failure(&self, error: MoveError) -> Failure {
        let (from, to) = (&self.args.taking.path, &self.args.to);
        let message = format!("{}: {error}", from.display());
        match error {
            MoveError::Old(error) => failure::from_open(from, &error),
            MoveError::Copy(error) => failure::from_salvage(from, to, &error),
            MoveError::DamagedObjects => {
                let next = format!(
                    "qctl log verify {0}; qctl log salvage {0} NEW",
                    quoted(from.display())
                );
                Failure::new(Exit::Medium, message, next)
            }
            MoveError::Changed => {
                let next = "stop all contenders, and run the same command again";
                Failure::new(Exit::Conflict, message, next)
            }
            MoveError::Claim(_) | MoveError::Close(_) | MoveError::Activate(_) => {
                let next = "check both disks, and run the same command again";
                Failure::new(Exit::Unknown, message, next).outcome(Outcome::Unknown)
            }
        }
    }
}

fn read_root(path: &Path, context: &Context) -> Result<(Root, Option<Inactive>), Failure> {
    let (_, storage) = location::open(path, context)?;
    peek_any(&storage).map_err(|error| failure::from_open(path, &error))
}

/// How far a move has got.
#[derive(Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Progress {
    /// An earlier run has retired the old log, but the new one accepts no owner yet.
    Interrupted,
    /// The old log is retired, and the new one accepts an owner.
    Moved,
    /// An earlier run has completed the move.
    Unchanged,
}

struct MoveReport {
    progress: Progress,
    from: Location,
    to: Location,
    /// The new log.
    root: Root,
    audit: Option<audit::Event>,
}

/// The result of a move. The plan for a new one is a `log-plan`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document {
    progress: Progress,
    from: Place,
    place: Place,
    /// The id of the new log.
    id: String,
    /// The last epoch of the new log.
    epoch: crate::disk::superblock::Number,
    audit: Option<audit::Summary>,
}

impl Report for MoveReport {
    fn schema(&self) -> &'static str {
        "log-move"
    }

    fn json(&self) -> Value {
        json!(Document {
            progress: self.progress,
            from: Place::from(&self.from),
            place: Place::from(&self.to),
            id: self.root.id.to_string(),
            epoch: self.root.epoch.into(),
            audit: self.audit.as_ref().map(audit::Event::summary),
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let (from, to) = (self.from.path.display(), self.to.path.display());
        let (style, heading) = match self.progress {
            Progress::Interrupted => (HEADING_STYLE, "interrupted"),
            Progress::Moved => (HEALTHY_STYLE, "moved"),
            Progress::Unchanged => (HEALTHY_STYLE, "unchanged"),
        };
        let (place, id, epoch) = (self.to.describe(), self.root.id, self.root.epoch);
        writeln!(page, "{style}{heading:11}{style:#} {to}, {place}")?;
        writeln!(page, "log         {id}, at epoch {epoch}")?;
        writeln!(page, "retired     {from}")?;
        if matches!(self.progress, Progress::Interrupted) {
            return Ok(());
        }
        writeln!(page, "next        start the log's users on {to}")
    }
}
