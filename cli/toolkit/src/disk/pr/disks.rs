//! Runs a subcommand on the disks of its command line.
//!
//! Multiple disks are handled in parallel, and each succeeds or fails independently. A dangerous
//! subcommand makes two passes. The first pass builds a plan for every disk, and the second reopens
//! and changes each disk. No disk stays open in between, because two logins to one iSCSI target as
//! the same nexus would terminate each other. For the same reason, the subcommand changes the
//! logical units of one target one at a time, unless it can use a new nexus for each.

use super::action::{Action, LoginLifetime, Operation, ReportAndExit, Runner};
use super::results::{DiskResult, Results};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::interrupt::Interrupts;
use crate::disk::plan::{self, Consent};
use crate::disk::session::{DiskArg, Session, Via};
use crate::disk::{nexus_lock, parallel};
use scsi::disk::Purpose;
use scsi::iscsi::initiator::Url;
use scsi::session::PathAttention;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The disks of a subcommand, and how to reach them.
#[derive(clap::Args, Debug)]
pub(crate) struct DisksArg {
    /// One or more disks: /dev/sdX, /dev/sgN, /dev/disk/by-id/..., /dev/mapper/..., /dev/nvmeXnY,
    /// iscsi://..., or emu:FILE?nexus=NAME
    #[arg(value_name = "DISK", required = true)]
    disks: Vec<String>,
    /// How long one command may take
    #[arg(long, value_name = "DURATION", default_value = "10s",
          value_parser = crate::common::args::parse_positive_duration)]
    timeout: Duration,
    /// The interface used to send commands, if the disk supports several
    #[arg(long, value_name = "WAY")]
    via: Option<Via>,
}

impl DisksArg {
    /// Returns the argument for each disk.
    pub(crate) fn each(&self) -> Vec<DiskArg> {
        let with_options = |disk: &String| DiskArg {
            disk: disk.clone(),
            timeout: self.timeout,
            via: self.via,
        };
        self.disks.iter().map(with_options).collect()
    }

    /// Runs the subcommand and prints its result.
    pub(super) fn run(self, action: &Action, context: &mut Context) -> Result<Exit, Failure> {
        let interrupts = Interrupts::catch_with_hangup(context.output.is_json());
        let runner = Runner {
            global: &context.global,
            interrupts: &interrupts,
            login: LoginLifetime::OneVerb,
        };
        let _nexus_lock = matches!(action, Action::Operation(_))
            .then(|| nexus_lock::take_if_needed(&self.disks, self.timeout))
            .transpose()?;
        let disks = self.each();
        let (report, exit) = match disks.as_slice() {
            [disk] => runner.run(action, &mut action.open(disk, runner.global)?)?,
            disks => MultiDisk::new(runner, action, disks)?.run()?,
        };
        context.output.report(&*report)?;
        Ok(exit)
    }
}

struct MultiDisk<'a> {
    runner: Runner<'a>,
    action: &'a Action,
    disks: &'a [DiskArg],
    /// One lock for each iSCSI target, by its name.
    targets: BTreeMap<String, Mutex<()>>,
}

/// The result of the planning pass for one disk.
struct PlannedDisk<'a> {
    disk: &'a DiskArg,
    result: DiskResult,
    wwid: Option<String>,
    /// The token of the disk's own plan, or `None` if the subcommand cannot run on this disk.
    token: Option<String>,
    attentions: Vec<PathAttention>,
    login: Login,
}

/// The iSCSI nexus on which a change is made.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Login {
    /// This host's nexus for changes, which has one session at a time.
    Fixed,
    /// A new nexus.
    Unique,
}

impl<'a> MultiDisk<'a> {
    fn new(runner: Runner<'a>, action: &'a Action, disks: &'a [DiskArg]) -> Result<Self, Failure> {
        refuse_duplicates(disks.iter().map(|disk| (&disk.disk, &disk.disk)))?;
        let targets = disks.iter().filter_map(target_of);
        Ok(Self {
            runner,
            action,
            disks,
            targets: targets.map(|target| (target, Mutex::new(()))).collect(),
        })
    }

    fn run(&self) -> Result<ReportAndExit, Failure> {
        let Action::Operation(operation) = self.action else {
            return self.run_each(|session| self.runner.run(self.action, session));
        };
        if let Some(consent) = operation.consent() {
            return self.run_dangerous(&**operation, consent);
        }
        self.runner.interrupts.arm();
        self.run_each(|session| {
            self.runner
                .run_operation(&**operation, session, |_, _| Ok(None))
        })
    }

    fn run_each(
        &self,
        job: impl Fn(&mut Session) -> Result<ReportAndExit, Failure> + Sync,
    ) -> Result<ReportAndExit, Failure> {
        Results::new(parallel::map(self.disks, |disk| {
            self.run_on_disk(disk, Login::Fixed, &job)
        }))
        .finish()
    }

    fn run_dangerous(
        &self,
        operation: &dyn Operation,
        consent: &Consent,
    ) -> Result<ReportAndExit, Failure> {
        let disks: Vec<&DiskArg> = self.disks.iter().collect();
        let planned = parallel::map(&disks, |disk| self.plan(operation, consent, disk));
        let wwids = planned
            .iter()
            .filter_map(|one| Some((one.wwid.as_ref()?, &one.disk.disk)));
        refuse_duplicates(wwids)?;
        let token = combine_plan_tokens(&planned);
        let refusal = self.missing_consent_error(consent, &token);
        if consent.dry_run || refusal.is_some() {
            let results = planned.into_iter().map(|one| one.result).collect();
            let plan = Results::plan(results, token);
            return match refusal {
                Some(failure) => Err(failure.with_report(plan)),
                None => plan.finish(),
            };
        }
        self.runner.interrupts.arm();
        let results = parallel::map(&planned, |one| {
            let Some(token) = &one.token else {
                return one.result.clone();
            };
            self.run_on_disk(one.disk, one.login, |session| {
                session.carry_over_attentions(one.attentions.clone());
                self.runner
                    .run_operation(operation, session, |session, plan| {
                        consent.check_wwid_prefix(session)?;
                        let token = consent.token.as_ref().map(|_| token.as_str());
                        plan.into_multi_disk_part()
                            .ensure_permitted()?
                            .ensure_unchanged_since(token)?;
                        Ok(None)
                    })
            })
        });
        Results::new(results).finish()
    }

    fn plan<'d>(
        &self,
        operation: &dyn Operation,
        consent: &Consent,
        disk: &'d DiskArg,
    ) -> PlannedDisk<'d> {
        let (mut wwid, mut token, mut attentions) = (None, None, Vec::new());
        let mut login = Login::Fixed;
        let result = self.run_on_disk(disk, Login::Fixed, |session| {
            wwid.clone_from(&session.disk.identity.wwid);
            self.runner
                .run_operation(operation, session, |session, plan| {
                    consent.check_wwid_prefix(session)?;
                    let plan = plan.into_multi_disk_part().ensure_permitted()?;
                    token = Some(plan.compute_state_token().to_owned());
                    attentions = plan.attentions().to_vec();
                    let reading = plan.condition().reading();
                    let is_free = reading.is_some_and(|read| operation.accepts_any_nexus(read));
                    if is_free && target_of(disk).is_some() {
                        login = Login::Unique;
                    }
                    Ok(Some(plan.into_dry_run()))
                })
        });
        PlannedDisk {
            disk,
            result,
            wwid,
            token,
            attentions,
            login,
        }
    }

    /// Returns an error if the plan with this token has not been confirmed. A dry run needs no
    /// confirmation.
    fn missing_consent_error(&self, consent: &Consent, token: &str) -> Option<Failure> {
        let unstable = self
            .disks
            .iter()
            .find(|disk| plan::is_unstable_name(&disk.disk));
        let why = match (&consent.token, unstable) {
            _ if consent.dry_run => return None,
            _ if !consent.yes => "the command is dangerous, and needs --yes".to_owned(),
            (Some(given), _) if given != token => {
                format!("the disks have changed since the plan {given}")
            }
            (None, Some(disk)) => format!(
                "{} may refer to a different disk after a reboot, so the command needs --if",
                disk.disk
            ),
            _ => return None,
        };
        Some(Failure::new(
            Exit::Unsafe,
            format!("nothing was sent: {why}"),
            format!("read the plan above, then repeat the command with: --yes --if {token}"),
        ))
    }

    fn run_on_disk(
        &self,
        disk: &DiskArg,
        login: Login,
        job: impl FnOnce(&mut Session) -> Result<ReportAndExit, Failure>,
    ) -> DiskResult {
        let changes = matches!(self.action, Action::Operation(_));
        let lock = target_of(disk).filter(|_| changes && login == Login::Fixed);
        let lock = lock.and_then(|target| self.targets.get(&target));
        let _login = lock.map(|lock| lock.lock().unwrap_or_else(PoisonError::into_inner));
        let result = if self.runner.interrupts.is_interrupted() {
            Err(Failure::new(
                Exit::Aborted,
                "interrupted before anything was sent to this disk",
                "run the command again for this disk",
            ))
        } else {
            let session = match login {
                Login::Fixed => self.action.open(disk, self.runner.global),
                Login::Unique => Session::open_for(Purpose::Verb, None, disk, self.runner.global),
            };
            session.and_then(|mut session| job(&mut session))
        };
        DiskResult::new(&disk.disk, result)
    }
}

fn target_of(disk: &DiskArg) -> Option<String> {
    Url::parse(&disk.disk).ok().map(|url| url.target)
}

/// Fails if two names refer to the same disk. Each item in `disks` is a disk's identity and its
/// name.
fn refuse_duplicates<'a>(
    disks: impl Iterator<Item = (&'a String, &'a String)>,
) -> Result<(), Failure> {
    let mut seen = BTreeMap::new();
    for (identity, name) in disks {
        if let Some(first) = seen.insert(identity, name) {
            return Err(Failure::usage(
                format!("{first} and {name} are the same disk"),
                "name each disk once; for a disk with several paths, name its multipath map",
            ));
        }
    }
    Ok(())
}

/// Combines all plans into one token. Each disk's own token covers its WWID and its state.
fn combine_plan_tokens(planned: &[PlannedDisk<'_>]) -> String {
    let mut lines: Vec<String> = planned
        .iter()
        .map(|one| format!("{:?} {:?}", one.disk.disk, one.token))
        .collect();
    lines.sort();
    let hash = plan::fnv1a(lines.concat().as_bytes());
    format!("d{}-{hash:08x}", planned.len())
}
