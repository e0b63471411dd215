//! `qctl disk check`: tests whether a disk is suitable as a quorum disk.
//!
//! The check has two tiers. The read-only tier queries the disk's capabilities, measures its
//! latency, and inspects what this host would do to it at boot. The destructive tier tests the
//! reservation rules. Anything untested is *not proven*, and a disk is *fit* only if everything was
//! tested.

mod boot;
mod cache;
mod ends;
mod latency;
mod log_io;
mod point;
mod provider;
mod read_only;
mod remote;
mod second;
pub(crate) mod table;
mod validation;
mod wire;

pub(crate) use ends::has_blank_ends;
pub(super) use remote::serve;

use super::aptpl::Aptpl as AptplBit;
use super::audit;
use super::condition::Condition;
use super::pr::disks::DisksArg;
use super::session::{DiskArg, DiskInfo, Session};
use super::{capabilities, contents, json, view};
use crate::common::Context;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::interrupt::Interrupts;
use crate::common::output::{ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE};
use crate::common::table::{Column, Table, styled};
use crate::common::words::quoted;
use cache::Cache;
use latency::{Latency, ProfileFit};
use point::{PointDocument, Verdict};
use quorum_arbiter::block::content;
use quorum_protocol::arbitration::Mode;
use read_only::Aptpl;
use remote::Remote;
use schemars::JsonSchema;
use scsi::disk::AccessMethod;
use scsi::procedures::temporary_key;
use scsi::reservation::{Capabilities, ReservationType, Support, Verb, format_key_list};
use scsi::session::{PathAttention, keys};
use scsi::trial::{self, Answer, Findings, LocalHost, Point, SecondSide, Trial, key_lists};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::Path;
use table::Checks;
use validation::{Validation, ValidationSummary};

/// `qctl disk check`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Exits with 0 if the disk is fit or no problems were found, and with 36 if it is
unfit. An interrupted --destructive check exits with 11.

Examples:
  qctl disk check /dev/sdb
      reads only
  qctl disk check /dev/mapper/shelf*
      checks one disk after another, and prints a table
  qctl disk check /dev/sdb --destructive --second /dev/sdc
      tests the reservation rules with two nexuses
  qctl disk check /dev/mapper/quorum --destructive --with root@node2
      tests them between this machine and node2, on every path of both
  qctl disk check /dev/sdb --destructive --leave-mark
      before a power cycle of the target
  qctl disk check /dev/sdb --after-power-cycle
      and after it
  qctl disk check /dev/sdb --cleanup
      after a check that was killed")]
pub(crate) struct Args {
    #[command(flatten)]
    disks: DisksArg,
    /// Test the reservation rules: registers, reserves, preempts, resets, and rewrites 256 KiB
    /// with their own content
    #[arg(long)]
    destructive: bool,
    /// Test the disk even if it has recognisable content, which you do not need
    #[arg(long, requires = "destructive")]
    scratch: bool,
    /// The block at which to rewrite (default: the end of the disk)
    #[arg(long, value_name = "BLOCK", requires = "destructive")]
    lba: Option<u64>,
    /// The same disk through another nexus; not needed for an iscsi:// disk. With --with: the
    /// disk's name on that machine, which is otherwise found by its WWID
    #[arg(long, value_name = "DISK", requires = "destructive")]
    second: Option<String>,
    /// Run the second side on another machine (HOST or USER@HOST), through ssh
    #[arg(long, value_name = "HOST", requires = "destructive")]
    with: Option<String>,
    /// Leave out PREEMPT AND ABORT, on which some targets hang
    #[arg(long, requires = "destructive")]
    no_abort: bool,
    /// Do not count it as a fault that the disk loses its reservation with its power, because the
    /// hosts will run with the same option
    #[arg(long, conflicts_with_all = ["leave_mark", "after_power_cycle", "cleanup"])]
    accept_no_aptpl: bool,
    /// Leave a registration behind, to be found after a power cycle of the target
    #[arg(long, requires = "destructive")]
    leave_mark: bool,
    /// Check for the mark left before the power cycle, and remove it
    #[arg(long, conflicts_with_all = ["destructive", "cleanup"])]
    after_power_cycle: bool,
    /// Remove the keys that a killed check has left
    #[arg(long, conflicts_with = "destructive")]
    cleanup: bool,
}

impl Args {
    /// Checks the disks.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let interrupts = Interrupts::catch(context.output.is_json());
        let is_unfit = match self.disks.each().as_slice() {
            [disk] if self.cleanup => {
                return clean_up(&mut self.open(disk, context)?, &interrupts, context);
            }
            [disk] => {
                let check = self.check(disk, &interrupts, context)?;
                context.output.report(&check)?;
                check.is_unfit()
            }
            _ if self.cleanup || self.second.is_some() => {
                return Err(Failure::usage(
                    "--cleanup and --second apply to a single disk",
                    "run the command once for each disk",
                ));
            }
            disks => {
                let mut table = Checks::default();
                for disk in disks.iter().take_while(|_| !interrupts.is_interrupted()) {
                    table.push(&disk.disk, self.check(disk, &interrupts, context));
                }
                if let Some(failure) = table.failure() {
                    return Err(failure.with_report(table));
                }
                context.output.report(&table)?;
                table.has_unfit_disk()
            }
        };
        Ok(if is_unfit {
            Exit::No
        } else if interrupts.is_interrupted() {
            Exit::Aborted
        } else {
            Exit::Done
        })
    }

    fn open(&self, disk: &DiskArg, context: &Context) -> Result<Session, Failure> {
        let mut session = if self.destructive {
            Session::open(disk, context)?
        } else {
            Session::open_existing(disk, context)?
        };
        if self.destructive {
            session.probe_paths();
        } else {
            session.start_with_working_path();
        }
        session.repeat_transient_answers();
        // Ask the disk for its size if the kernel does not provide it.
        super::capacity::fill_in_size(&mut session);
        Ok(session)
    }

    fn check(
        &self,
        disk: &DiskArg,
        interrupts: &Interrupts,
        context: &Context,
    ) -> Result<Check, Failure> {
        let mut session = self.open(disk, context)?;
        let mut second = self.open_second_nexus(disk, &session, context)?;
        if let Some(second) = &mut second {
            super::capacity::fill_in_size(second);
        }
        let mut check = Check::run_read_only_tests(&mut session)?;
        let before = Condition::read(&mut session);
        if self.after_power_cycle {
            interrupts.arm();
            check.verify_marker_key(&mut session)?;
        }
        if self.destructive {
            self.refuse_in_use(&mut session, &check)?;
            let second = second.as_mut();
            self.run_destructive_tests(&mut session, second, &mut check, interrupts, context)?;
        } else {
            check.points.push(
                Point::new(
                    "enforcement",
                    "the disk enforces reservations",
                    Answer::NotProven,
                )
                .because("requires --destructive and a second nexus"),
            );
        }
        if self.leave_mark && !interrupts.is_interrupted() {
            let mark = trial::leave_power_cycle_mark(&mut session)?;
            check.remarks.push(format!(
                "the test key {mark} is registered and holds the reservation; power-cycle the target, then run `qctl disk check {} --after-power-cycle`",
                quoted(session.name())
            ));
        }
        if self.destructive || self.after_power_cycle {
            check.audit = Some(record_audit_event(&mut session, "CHECK", &before));
        }
        if self.accept_no_aptpl {
            check
                .remarks
                .extend(read_only::waive_aptpl(&mut check.points));
        }
        let may_write = self.destructive && !interrupts.is_interrupted() && !check.is_unfit();
        let rewritten = self.choose_test_block(&session).ok().filter(|_| may_write);
        check
            .points
            .extend(log_io::log_point(&mut session, rewritten));
        Ok(check)
    }

    /// Runs the destructive tests, with a second local nexus or with another machine.
    fn run_destructive_tests(
        &self,
        session: &mut Session,
        second: Option<&mut Session>,
        check: &mut Check,
        interrupts: &Interrupts,
        context: &Context,
    ) -> Result<(), Failure> {
        let lba = self.choose_test_block(session)?;
        let one_initiator =
            (second.as_deref()).is_some_and(|second| second::is_one_initiator(session, second));
        let mut first = local_host(session, lba)?;
        let (can, is_interrupted) = (check.capabilities, || interrupts.is_interrupted());
        let has_keys = can.persistent == Support::Yes;
        if content::is_written(&first.original) && !self.scratch {
            return Err(has_content_error(first.session.name(), content::UNKNOWN));
        }
        let Some(destination) = &self.with else {
            let mut local = second.map(|second| local_host(second, lba)).transpose()?;
            interrupts.arm();
            if let Some(host) = &mut local {
                second::prove_same_disk(&mut first, host, has_keys)?;
            }
            let second = local.as_mut().map(|host| SecondSide {
                paths: second::other_nexuses(first.session, host.session),
                host,
                is_remote: false,
                one_initiator,
            });
            let trial = Trial::new(first, second, &is_interrupted, can, !self.no_abort);
            check.add_findings(trial.run());
            return Ok(());
        };
        let (mut remote, hosts) =
            Remote::open(destination, self.second.as_deref(), &first, context)?;
        interrupts.arm();
        second::prove_same_disk(&mut first, &mut remote, has_keys)?;
        let second = SecondSide {
            paths: (0..hosts[1].paths.len()).collect(),
            host: &mut remote,
            is_remote: true,
            one_initiator,
        };
        let trial = Trial::new(first, Some(second), &is_interrupted, can, !self.no_abort);
        let mut findings = trial.run();
        if remote.is_lost() {
            // Tests that failed because of the lost connection prove nothing about the disk.
            return Err(Failure::new(
                Exit::Transport,
                format!("the connection to {destination} was lost, so the check has no verdict"),
                format!(
                    "qctl disk check {} --cleanup   (removes any key that is left)",
                    quoted(&check.about.name)
                ),
            )
            .outcome(Outcome::Done));
        }
        check.validation = (findings.pair.take()).map(|record| Validation::new(hosts, record));
        check.add_findings(findings);
        Ok(())
    }

    /// Opens the same disk, identified by its WWID, through a second nexus. Over iSCSI this happens
    /// even without `--second`.
    fn open_second_nexus(
        &self,
        disk: &DiskArg,
        first: &Session,
        context: &Context,
    ) -> Result<Option<Session>, Failure> {
        if self.with.is_some() {
            return Ok(None);
        }
        let Some(name) = &self.second else {
            let is_automatic = self.destructive && first.disk.paths[0].way == AccessMethod::Iscsi;
            let second = is_automatic.then(|| second::open_iscsi_session(first, disk, context));
            return second.transpose();
        };
        let arg = DiskArg {
            disk: name.clone(),
            ..disk.clone()
        };
        let mut second = Session::open(&arg, context)?;
        second.probe_paths();
        second::validate_pair(first, &second)?;
        Ok(Some(second))
    }

    /// Rejects a disk that is in use or has recognisable content.
    fn refuse_in_use(&self, session: &mut Session, check: &Check) -> Result<(), Failure> {
        let disk = session.name().to_owned();
        if let Some(why) = super::guard::in_use_refusals(&session.disk).first() {
            return Err(Failure::new(
                Exit::Unsafe,
                format!("refusing to test {disk}: {why}"),
                "stop using the disk first, or choose another disk",
            ));
        }
        let (admission, _) = super::condition::probe_admission(session, 0);
        if admission == super::condition::Admission::ShutOut {
            return Err(Failure::new(
                Exit::Foreign,
                format!("refusing to test {disk}: another nexus has an SPC-2 reservation on it"),
                "find out which host is using the disk; a LUN reset clears the reservation",
            ));
        }
        if check.capabilities.persistent == Support::Yes {
            let state = session.read()?.state;
            let keys: Vec<_> = state.registrations.iter().map(|entry| entry.key).collect();
            if !keys.is_empty() || state.reservation.is_some() {
                return Err(Failure::new(
                    Exit::Foreign,
                    format!(
                        "refusing to test {disk}, which is in use (registered: {}; reservation: {})",
                        format_key_list(&keys),
                        view::describe_reservation(state.reservation.as_ref())
                    ),
                    format!(
                        "qctl disk show {0}   (shows who uses it, and how to free it after qctl); remove keys left by a killed check with \
                         `qctl disk check {0} --cleanup`",
                        quoted(&disk)
                    ),
                ));
            }
        }
        match &check.content {
            Ok(found) if found.is_empty() || self.scratch => Ok(()),
            Ok(found) => Err(has_content_error(&disk, &found.join(", "))),
            Err(_) if self.scratch => Ok(()),
            Err(why) => Err(Failure::new(
                Exit::Unsafe,
                format!("refusing to test {disk} because its contents are unreadable: {why}"),
                "if you do not need the data on the disk, pass --scratch",
            )),
        }
    }

    fn choose_test_block(&self, session: &Session) -> Result<u64, Failure> {
        let count = session.disk.identity.block_count.unwrap_or(0);
        match (self.lba, count.checked_sub(1)) {
            (_, None) => Err(Failure::new(
                Exit::NotReady,
                format!("the size of {} is not known", session.name()),
                "cannot test a disk without a medium",
            )),
            (None, Some(last)) => Ok(last),
            (Some(lba), Some(last)) if lba <= last => Ok(lba),
            (Some(lba), Some(last)) => Err(Failure::usage(
                format!(
                    "--lba {lba}: the last block of {} is {last}",
                    session.name()
                ),
                "specify a block within the disk",
            )),
        }
    }
}

/// Makes a session one side of a trial that rewrites the block at `lba`.
fn local_host(session: &mut Session, lba: u64) -> Result<LocalHost<'_>, Failure> {
    let disk = session.name().to_owned();
    LocalHost::new(session, lba).map_err(|outcome| ends::unreadable_error(&outcome, &disk))
}

/// Returns the error for a disk that has content.
fn has_content_error(disk: &str, what: &str) -> Failure {
    Failure::new(
        Exit::Unsafe,
        format!("refusing to test {disk}: it contains {what}"),
        "if you do not need the data on the disk, pass --scratch",
    )
}

fn clean_up(
    session: &mut Session,
    interrupts: &Interrupts,
    context: &mut Context,
) -> Result<Exit, Failure> {
    interrupts.arm();
    let condition = Condition::of_reading(session.read()?);
    let before = condition
        .reading()
        .map_or_else(Vec::new, |reading| keys::test_keys(&reading.state));
    let left = if before.is_empty() {
        Vec::new()
    } else {
        let aptpl = AptplBit::preserving_current(session)?.bit;
        keys::clean_up(session, aptpl)?
    };
    let audit =
        (!before.is_empty()).then(|| record_audit_event(session, "CHECK (cleanup)", &condition));
    context.output.report(&CleanupReport {
        about: session.disk_info(),
        removed: before
            .iter()
            .filter(|key| !left.contains(key))
            .map(ToString::to_string)
            .collect(),
        left: left.iter().map(ToString::to_string).collect(),
        audit,
    })?;
    Ok(if left.is_empty() {
        Exit::Done
    } else {
        Exit::No
    })
}

/// Records all changes of a check as one audit event, with the state before and after.
fn record_audit_event(session: &mut Session, verb: &str, before: &Condition) -> audit::Event {
    let after = Condition::read(session).json();
    audit::Event::now(&session.disk_info(), verb, "done", before.json(), after)
        .send_to_system_log(Path::new(audit::SYSTEM_LOG))
}

/// The results of a check.
struct Check {
    about: DiskInfo,
    capabilities: Capabilities,
    aptpl: Aptpl,
    points: Vec<Point>,
    quirks: Vec<String>,
    dangers: Vec<String>,
    content: Result<Vec<&'static str>, String>,
    cache: Cache,
    latency: Latency,
    /// The kinds of reservations that the disk may have, with the preferred one first.
    modes: &'static [Mode],
    profiles: Vec<ProfileFit>,
    remarks: Vec<String>,
    attentions: Vec<PathAttention>,
    /// Whether the destructive tests ran.
    was_tried: bool,
    /// The reservation types that were tested.
    types: Vec<ReservationType>,
    /// The results of the tests between two machines.
    validation: Option<Validation>,
    /// The audit event, if the check changed anything.
    audit: Option<audit::Event>,
}

impl Check {
    /// Runs the read-only tests.
    fn run_read_only_tests(session: &mut Session) -> Result<Self, Failure> {
        let (can, mut attentions) = session.capabilities()?;
        let (verb, modes): (Verb, &'static [Mode]) = match (can.persistent, can.spc2) {
            (Support::No, _) => (Verb::TestUnitReady, &[Mode::Spc2]),
            (Support::Yes | Support::Unknown, Support::Yes) => {
                (Verb::ReadState, &[Mode::Persistent, Mode::Spc2])
            }
            (Support::Yes | Support::Unknown, Support::No | Support::Unknown) => {
                (Verb::ReadState, &[Mode::Persistent])
            }
        };
        let latency = Latency::measure(session, &verb)?;
        let ends =
            ends::DiskEnds::read(session, &mut attentions).map_err(|outcome| outcome.describe());
        let dangers = boot::Host::real().boot_risks(
            &session.disk,
            &boot::block_device_nodes(&session.disk),
            ends.as_ref().map_or(&[], |ends| &ends.head),
        );
        let mut points = read_only::check_reported_support(session, &can);
        if can.persistent == Support::Yes {
            points.extend(key_lists::compare(session));
        }
        let shared = ends
            .as_ref()
            .ok()
            .and_then(|_| contents::read(session).shared());
        if let Some(content) = shared {
            let claim = "no other cluster software uses the disk";
            let why = format!("it appears to carry {content}");
            points.push(Point::new("not-shared", claim, Answer::Failed).because(why));
        }
        let mut remarks = session.disk.remarks.clone();
        remarks.extend(provider::note(&session.disk.identity));
        let mut check = Self {
            about: session.disk_info(),
            aptpl: Aptpl::from_capabilities(&can),
            points,
            quirks: read_only::quirks(&can),
            dangers,
            content: ends.map(|ends| {
                let mut found = ends.recognised_content();
                found.extend(
                    shared
                        .map(|content| content.what)
                        .filter(|what| !found.contains(what)),
                );
                found
            }),
            cache: Cache::read(session),
            modes,
            profiles: Vec::new(),
            latency,
            remarks,
            attentions,
            capabilities: can,
            was_tried: false,
            types: Vec::new(),
            validation: None,
            audit: None,
        };
        check.rate_speed();
        Ok(check)
    }

    /// Adds the results of the destructive tests.
    fn add_findings(&mut self, findings: Findings) {
        self.was_tried = true;
        self.latency.change = findings.change_time;
        self.rate_speed();
        self.points
            .extend(self.validation.iter().flat_map(Validation::points));
        self.points.extend(findings.points);
        read_only::allow_for_proven_spc2(&mut self.points);
        self.attentions.extend(findings.attentions);
        self.types = findings.types;
    }

    /// Decides which profiles fit the times that have been measured so far.
    fn rate_speed(&mut self) {
        const NAME: &str = "fast-enough";
        self.profiles = self.latency.evaluate_profiles(self.modes);
        let preferred = self.latency.evaluate_profiles(&self.modes[..1]);
        let slow = !preferred.iter().any(ProfileFit::holds);
        let point = Point::new(
            NAME,
            "the disk's slowest response is fast enough for at least one profile",
            if slow { Answer::Failed } else { Answer::Passed },
        )
        .because(self.latency.describe());
        self.points.retain(|earlier| earlier.name != NAME);
        self.points.push(point);
    }

    fn is_unfit(&self) -> bool {
        Verdict::from_points(&self.points) == Verdict::Unfit
    }

    fn type_names(&self) -> Vec<&'static str> {
        self.types.iter().map(|kind| kind.name()).collect()
    }

    /// Returns the verdict as a sentence, with the next step.
    fn conclusion(&self) -> String {
        let disk = &self.about.name;
        let first = |answer| self.points.iter().find(|point| point.answer == answer);
        if let Some(failed) = first(Answer::Failed) {
            let why = failed.why.as_deref();
            let why = why.map_or_else(String::new, |why| format!(" ({why})"));
            return format!(
                "{disk} is unfit as a quorum disk. Failed check: {}{why}.",
                failed.claim
            );
        }
        let Some(open) = first(Answer::NotProven) else {
            let types = self.type_names().join(" and ");
            return format!(
                "{disk} is fit as a quorum disk: all checks passed for the reservation types \
                 {types}, which qctl uses. The other types were not tested."
            );
        };
        let next = if self.was_tried {
            let why = open.why.as_deref().unwrap_or("not reported by the disk");
            format!("Not proven yet: {} ({why}).", open.claim)
        } else {
            let second = if disk.starts_with("iscsi:") {
                ""
            } else {
                " --second OTHER-PATH"
            };
            format!(
                "Before you rely on the disk, test its reservations: qctl disk check {} --destructive{second}",
                quoted(disk)
            )
        };
        format!("{disk} appears fit: no problems found so far. {next}")
    }

    /// Checks that the marker key, which was registered before the power cycle, is still registered
    /// and holds the reservation.
    fn verify_marker_key(&mut self, session: &mut Session) -> Result<(), Failure> {
        let claim =
            "the mark left before the power cycle is still registered and holds the reservation";
        let state = session.read()?.state;
        let mark = keys::test_keys(&state)
            .into_iter()
            .find(|key| temporary_key::is_marker_key(*key));
        let point = match mark {
            Some(mark) if state.is_held_by(mark) => {
                self.aptpl = Aptpl::Proven;
                Point::new("aptpl-proven", claim, Answer::Passed)
            }
            Some(mark) => Point::new("aptpl-proven", claim, Answer::Failed).because(format!(
                "{mark} is registered but does not hold the reservation"
            )),
            None => Point::new("aptpl-proven", claim, Answer::Failed).because(
                "no mark is registered: it was lost, or `--leave-mark` was not run before",
            ),
        };
        self.points.push(point);
        let left = keys::clean_up(session, self.capabilities.aptpl_active == Support::Yes)?;
        if !left.is_empty() {
            self.remarks
                .push(format!("not removed: {}", format_key_list(&left)));
        }
        Ok(())
    }
}

/// Whether a disk is suitable as a quorum disk.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    disk: json::Disk,
    verdict: Verdict,
    /// The verdict as a sentence, with the next step.
    conclusion: String,
    passed: usize,
    failed: usize,
    not_proven: usize,
    points: Vec<PointDocument<'a>>,
    /// The reservation types under which the rules were tested.
    types_tried: Vec<json::Type>,
    /// The tests between two machines; null without --with.
    validation: Option<ValidationSummary<'a>>,
    aptpl: Aptpl,
    quirks: &'a [String],
    /// What this host would do to the disk at boot.
    dangers: &'a [String],
    /// The kinds of content recognised on the disk, or null if the disk cannot be read.
    content: Option<&'a [&'static str]>,
    content_unreadable: Option<&'a str>,
    /// The disk's write cache settings. A setting is null if the disk does not report it.
    cache: Cache,
    latency: latency::LatencySummary,
    profiles: Vec<latency::FitSummary>,
    capabilities: capabilities::Supported,
    remarks: &'a [String],
    attentions: Vec<json::Attention>,
    audit: Option<audit::Summary>,
}

impl Check {
    fn document(&self) -> Document<'_> {
        Document {
            disk: (&self.about).into(),
            verdict: Verdict::from_points(&self.points),
            conclusion: self.conclusion(),
            passed: point::count(&self.points, Answer::Passed),
            failed: point::count(&self.points, Answer::Failed),
            not_proven: point::count(&self.points, Answer::NotProven),
            points: json::convert_all(&self.points),
            types_tried: json::convert_all(self.types.iter().copied()),
            validation: self.validation.as_ref().map(Validation::summary),
            aptpl: self.aptpl,
            quirks: &self.quirks,
            dangers: &self.dangers,
            content: self.content.as_deref().ok(),
            content_unreadable: self.content.as_ref().err().map(String::as_str),
            cache: self.cache,
            latency: self.latency.summary(),
            profiles: self.profiles.iter().map(ProfileFit::summary).collect(),
            capabilities: self.capabilities.into(),
            remarks: &self.remarks,
            attentions: json::convert_all(&self.attentions),
            audit: self.audit.as_ref().map(audit::Event::summary),
        }
    }
}

impl Report for Check {
    fn schema(&self) -> &'static str {
        "disk-check"
    }

    fn json(&self) -> Value {
        json!(self.document())
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        view::write_disk_heading(page, &self.about)?;
        writeln!(
            page,
            "size        {}",
            view::describe_size(&self.about.identity)
        )?;
        if let Some(validation) = &self.validation {
            let revision = self.about.identity.revision.as_deref();
            writeln!(page, "firmware    {}", revision.unwrap_or("not reported"))?;
            if let Some(audit) = &self.audit {
                writeln!(page, "time        {}", audit.at.time)?;
            }
            validation.text(page)?;
        }
        let mut table = Table::new(&[Column::left(10), Column::left(18)]);
        for point in &self.points {
            let mark = match point.answer {
                Answer::Passed => styled(HEALTHY_STYLE, "passed"),
                Answer::Failed => styled(ERROR_STYLE, "FAILED"),
                Answer::NotProven => styled(WARNING_STYLE, "not proven"),
            };
            let why = point.why.as_ref().map(|why| format!(" ({why})"));
            let claim = format!("{}{}", point.claim, why.unwrap_or_default());
            table.row(&[&mark, &point.name, &claim]);
        }
        table.write(page)?;
        writeln!(page, "APTPL       {}", self.aptpl.name())?;
        writeln!(page, "write cache {}", self.cache.describe())?;
        writeln!(page, "latency     {}", self.latency.describe())?;
        for fit in &self.profiles {
            writeln!(page, "profile     {}", fit.describe())?;
        }
        for quirk in &self.quirks {
            writeln!(page, "quirk       {quirk}")?;
        }
        match &self.content {
            Ok(found) if found.is_empty() => {
                writeln!(
                    page,
                    "content     none: the disk begins and ends with zeros"
                )?;
            }
            Ok(found) => {
                writeln!(page, "content     {}", found.join(", "))?;
            }
            Err(why) => writeln!(page, "content     cannot be read: {why}")?,
        }
        for danger in &self.dangers {
            writeln!(page, "{WARNING_STYLE}at boot{WARNING_STYLE:#}     {danger}")?;
        }
        for remark in &self.remarks {
            writeln!(page, "note        {remark}")?;
        }
        let verdict = match Verdict::from_points(&self.points) {
            Verdict::Fit => format!("{HEALTHY_STYLE}fit{HEALTHY_STYLE:#}"),
            Verdict::Unfit => format!("{ERROR_STYLE}UNFIT{ERROR_STYLE:#}"),
            Verdict::NotProven => format!("{WARNING_STYLE}not proven{WARNING_STYLE:#}"),
        };
        writeln!(
            page,
            "{HEADING_STYLE}verdict{HEADING_STYLE:#}     {verdict}: {} passed, {} failed, {} not proven",
            point::count(&self.points, Answer::Passed),
            point::count(&self.points, Answer::Failed),
            point::count(&self.points, Answer::NotProven)
        )?;
        writeln!(page, "{}", self.conclusion())
    }
}

/// The result of `--cleanup`.
struct CleanupReport {
    about: DiskInfo,
    removed: Vec<String>,
    left: Vec<String>,
    audit: Option<audit::Event>,
}

/// The test keys that killed disk checks left behind. Lists both the removed keys and the remaining
/// keys.
#[derive(Serialize, JsonSchema)]
pub(crate) struct CleanupDocument<'a> {
    disk: json::Disk,
    #[schemars(with = "Vec<json::Key>")]
    removed: &'a [String],
    #[schemars(with = "Vec<json::Key>")]
    left: &'a [String],
    audit: Option<audit::Summary>,
}

impl Report for CleanupReport {
    fn schema(&self) -> &'static str {
        "disk-check-cleanup"
    }

    fn json(&self) -> Value {
        let document = CleanupDocument {
            disk: (&self.about).into(),
            removed: &self.removed,
            left: &self.left,
            audit: self.audit.as_ref().map(audit::Event::summary),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.removed.is_empty() && self.left.is_empty() {
            return writeln!(page, "no test keys are registered");
        }
        for key in &self.removed {
            writeln!(page, "removed  {key}")?;
        }
        for key in &self.left {
            writeln!(page, "left     {key}")?;
        }
        Ok(())
    }
}
