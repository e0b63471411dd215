//! `qctl config export` and `qctl config apply`: the configuration as a file.
//!
//! The service computes the plan. This module refuses a malformed file before the service sees it,
//! sends the plan's steps, and waits for the affected groups to start or stop.

use crate::client::change::Change;
use crate::client::dry_run::{FileDetails, PlanReport, PlanState};
use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::status::instances::Parents;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::Report;
use qctl_toolkit::common::words::quoted;
use qctl_toolkit::common::{Context, text_file};
use quorum_api::documents::Group;
use quorum_api::requests::{
    Act, Action, ApplyStep, CheckStep, ConfigFile, ExportConfig, PlanConfig,
};
use quorum_core::views::configured_name;
use quorum_service::requests::configuration::{Configuration, FILE_BYTES_MAX};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Interval between polls of the groups.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long groups must be stable to count as settled. The wait is needed because a node's report
/// of a restart may still be in flight.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// `qctl config export`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The file contains groups, resources, networks, alerts, nodes and keys under
apps/. It contains no state or secrets, so it can be kept in git. Witnesses,
HTTPS access and tokens are only mentioned in comments.

Examples:
  qctl config export > alpha.toml")]
pub(super) struct Export {
    #[command(flatten)]
    read: crate::client::reads::Read,
}

impl Export {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let file = self.read.ask(context, &ExportConfig {})?;
        context.output.report(&ExportedConfig(file))?;
        Ok(Exit::Done)
    }
}

struct ExportedConfig(ConfigFile);

impl Report for ExportedConfig {
    fn schema(&self) -> &'static str {
        "cluster-export"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        page.write_all(self.0.file.as_bytes())
    }
}

/// `qctl config apply`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Updates each group, network and alert in the file to match its description. With
`prune = true`, as in an export, those not listed in the file are removed.
Anything unchanged keeps running.

Without --yes, prints the plan and exits with 107 if anything differs.

Examples:
  qctl config apply alpha.toml
  qctl config apply alpha.toml --yes --if 3fa9c1d27b40
      only if the configuration and the file are unchanged since that plan")]
#[command(mut_arg("only_at", |arg| arg
    .value_name("TOKEN")
    .help("Only if nothing has changed since the plan that printed this token")))]
pub(super) struct Args {
    /// The file, or - for standard input
    file: PathBuf,
    /// Carry out the plan
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let (host, within) = (&self.change.host, self.change.timeout());
        let request = PlanConfig {
            file: text_file::read(&self.file, FILE_BYTES_MAX)?,
            name: text_file::name(&self.file),
        };
        if request.file.trim().is_empty() {
            let message = format!("{} is empty", request.name);
            let next = "check that the command that generated the file succeeded";
            return Err(Failure::usage(message, next));
        }
        if let Err(errors) = Configuration::read(&request.file) {
            let problem = errors.problem(&request.name);
            return Err(Failure::usage(problem.message, problem.next));
        }
        let made = host.ask(&request, within.max(QUERY_TIMEOUT))?;
        let mut plan = made.plan;
        for step in &made.steps {
            let checked = host.ask(&CheckStep(step.clone()), QUERY_TIMEOUT)?;
            plan.remarks.extend(checked.remarks);
        }
        let is_stale = |seen: &String| *seen != made.token && *seen != plan.position;
        let is_stale = self.change.only_at.as_ref().is_some_and(is_stale);
        let file = quoted(self.file.display());
        let next = format!("qctl config apply {file} --yes --if {}", made.token);
        let mut planned = PlanReport {
            plan,
            state: PlanState::Incomplete,
            file_details: Some(FileDetails {
                token: made.token,
                invite: made.invite,
                secrets: made.secrets,
            }),
        };
        if planned.plan.changed {
            if is_stale {
                let message =
                    "the cluster or the file has changed since that plan; this is the new plan";
                return Err(Failure::new(Exit::Unsafe, message, next).with_report(planned));
            }
            if self.change.is_dry_run() {
                planned.state = PlanState::DryRun;
            } else if self.yes {
                let until = Instant::now() + within;
                if let Err(failure) = self.send_steps(context, &made.steps, &mut planned, until) {
                    return Err(failure.with_report(planned));
                }
                planned.state = PlanState::Applied;
                if self.change.should_wait()
                    && let Err(failure) =
                        wait_until_settled(context, host, &planned.plan.actions, until)
                {
                    return Err(failure.outcome(Outcome::Done).with_report(planned));
                }
            } else {
                let message = "the cluster differs from the file; pass --yes to apply the changes";
                return Err(Failure::new(Exit::Unsafe, message, next).with_report(planned));
            }
        }
        let is_applied = self.yes && !self.change.is_dry_run() && self.change.should_wait();
        if is_applied && let Err(failure) = super::halted_updates::check(host, &made.parents) {
            return Err(failure.outcome(Outcome::Done).with_report(planned));
        }
        context.output.report(&planned)?;
        Ok(Exit::Done)
    }

    /// Sends the plan's steps to the service. If the cluster's owner fails before replying, the
    /// service resends the step to the next owner.
    fn send_steps(
        &self,
        context: &mut Context,
        steps: &[ApplyStep],
        planned: &mut PlanReport,
        until: Instant,
    ) -> Result<(), Failure> {
        let mut change = self.change.clone();
        // Forward `--if` only if its value is a log position. The owner checks that position as it
        // does for any other change. Whether or not `--if` is forwarded, the owner checks each
        // object against the plan.
        change.only_at = change.only_at.filter(|at| *at == planned.plan.position);
        let reason = || format!("config apply {}", text_file::name(&self.file));
        change.reason.get_or_insert_with(reason);
        for (at, step) in steps.iter().enumerate() {
            let partly = |done: usize, failure: Failure| {
                if done == 0 {
                    return failure;
                }
                let message = format!(
                    "only {done} of {} steps were applied: {}",
                    steps.len(),
                    failure.message
                );
                let next = "rerun the command without --if to apply the rest";
                Failure::new(failure.exit, message, next).outcome(Outcome::Done)
            };
            let sent = change.submit(context, step);
            let mut remarks = sent.map_err(|failure| partly(at, failure))?.remarks;
            remarks.retain(|remark| !planned.plan.remarks.contains(remark));
            planned.plan.remarks.extend(remarks);
            change.only_at = None;
            if at + 1 < steps.len() && !step.removes.is_empty() {
                let gone = poll_groups_until_stable(
                    context,
                    &change.host,
                    until,
                    Duration::ZERO,
                    |groups, parents| {
                        if let Some(name) =
                            step.removes.iter().find(|name| parents.contains_key(*name))
                        {
                            return Some(format!("the instances of {name} to stop"));
                        }
                        let left = step.removes.iter().find_map(|name| groups.get(name))?;
                        Some(format!("{}, which {}", left.name, left.why))
                    },
                );
                gone.map_err(|failure| partly(at + 1, failure))?;
            }
        }
        Ok(())
    }
}

type Groups = BTreeMap<String, Group>;

/// Waits until the groups of the plan have stopped or started, and reports the first one that has
/// failed.
fn wait_until_settled(
    context: &mut Context,
    host: &Host,
    actions: &[Action],
    until: Instant,
) -> Result<(), Failure> {
    if actions.is_empty() {
        return Ok(());
    }
    let groups = poll_groups_until_stable(context, host, until, SETTLE_TIME, |groups, parents| {
        actions.iter().find_map(|action| {
            let parent = parents.get(configured_name(&action.group));
            if let Some(next) = parent.and_then(|parent| parent.updating.as_ref()) {
                return Some(format!("the update of {next}"));
            }
            let group = groups.get(&action.group)?;
            is_in_progress(action, group).then(|| format!("{}, which {}", group.name, group.why))
        })
    })?;
    let started = actions.iter().filter(|action| action.action != Act::Stop);
    let mut started = started.filter_map(|action| groups.get(&action.group));
    let has_failed = |group: &&Group| {
        let mut resources = group.resources.values();
        group.wanted && group.state != "online" || resources.any(|one| one.state == "failed")
    };
    started.find(has_failed).map_or(Ok(()), |group| {
        let message = format!("{} {}", group.name, group.why);
        let next = format!("qctl why {}", group.name);
        Err(Failure::new(Exit::No, message, next))
    })
}

fn is_in_progress(action: &Action, group: &Group) -> bool {
    let is_moving = |state: &str| ["starting", "stopping"].contains(&state);
    if is_moving(&group.state) || group.resources.values().any(|one| is_moving(&one.state)) {
        return true;
    }
    match (action.action, &action.resource) {
        (Act::Stop, None) => group.node.is_some(),
        (Act::Stop, Some(_)) => false,
        (Act::Start | Act::Move | Act::Restart, _) => group.state == "waiting",
    }
}

/// Polls the groups until `waits_for` has returned `None` for the duration `steady`.
fn poll_groups_until_stable(
    context: &mut Context,
    host: &Host,
    until: Instant,
    steady: Duration,
    waits_for: impl Fn(&Groups, &Parents) -> Option<String>,
) -> Result<Groups, Failure> {
    let mut quiet_since: Option<Instant> = None;
    let result = loop {
        let groups = crate::status::health::fetch(host).map(|reply| {
            let groups = reply.groups.into_iter();
            let groups: Groups = groups.map(|group| (group.name.clone(), group)).collect();
            (groups, reply.parents)
        });
        let what = match groups {
            Ok((groups, parents)) => match waits_for(&groups, &parents) {
                Some(what) => Some(what),
                None if quiet_since.get_or_insert_with(Instant::now).elapsed() >= steady => {
                    break Ok(groups);
                }
                None => None,
            },
            // The service may be restarting.
            Err(failure) => Some(format!("the service ({})", failure.message)),
        };
        if let Some(what) = what {
            quiet_since = None;
            if Instant::now() >= until {
                let message = format!("the change is committed, but timed out waiting for {what}");
                break Err(Failure::new(Exit::TimedOut, message, "qctl status"));
            }
            context.output.progress(&format!("waiting for {what}"));
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    context.output.progress("");
    result
}
