//! `qctl cluster set profile=NAME`: changes the timing profile, and follows the change to its end.

use crate::client::change::Change;
use crate::client::host::QUERY_TIMEOUT;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report};
use quorum_api::requests::{ProfileChange, SetProfile};
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn run(
    context: &mut Context,
    change: Change,
    profile: &str,
    yes: bool,
) -> Result<Exit, Failure> {
    if change.only_at.is_some() || change.reason.is_some() {
        let message =
            "a change of the profile begins outside the log, so it takes no --if or --reason";
        return Err(Failure::usage(message, "repeat the command without them"));
    }
    let change = change.with_default_timeout(TIMEOUT);
    let mut inspection = SetProfile::new(profile);
    inspection.dry_run = true;
    let plan = change.host.ask(&inspection, QUERY_TIMEOUT)?;
    if change.is_dry_run() || !plan.changed && plan.waits_for.is_none() {
        context.output.report(&Shown(plan))?;
        return Ok(Exit::Done);
    }
    if !plan.risks.is_empty() && !yes {
        let message = "this change needs a confirmation, so nothing was changed";
        let next = format!("qctl cluster set profile={profile} --yes");
        return Err(Failure::new(Exit::Unsafe, message, next).with_report(Shown(plan)));
    }
    let mut request = SetProfile::new(profile);
    request.yes = yes;
    if change.should_wait() {
        context.output.message(&summary(&plan));
    }
    let mut begun = change.host.ask(&request, QUERY_TIMEOUT)?;
    if change.should_wait() {
        let waited = wait(context, &change, &inspection);
        context.output.progress("");
        waited?;
        (begun.changed, begun.waits_for) = (true, None);
        context.output.report(&Done(begun))?;
    } else {
        context.output.report(&Shown(begun))?;
    }
    Ok(Exit::Done)
}

/// Waits until the change has ended on this node, whose service restarts meanwhile.
fn wait(context: &mut Context, change: &Change, inspection: &SetProfile) -> Result<(), Failure> {
    let until = Instant::now() + change.timeout();
    loop {
        let obstacle = match change.host.ask(inspection, QUERY_TIMEOUT) {
            Ok(found) if found.changed => {
                let message = "another change of the profile has replaced this one";
                return Err(Failure::new(Exit::No, message, "qctl status"));
            }
            Ok(found) => match found.waits_for {
                Some(what) => format!("waiting for {what}"),
                None => return Ok(()),
            },
            Err(why) => why.message,
        };
        if Instant::now() >= until {
            let message = format!("the change of the profile continues: {obstacle}");
            let next = "qctl status   (shows how to finish or undo it)";
            return Err(Failure::new(Exit::No, message, next).outcome(Outcome::Done));
        }
        context.output.progress(&obstacle);
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn summary(plan: &ProfileChange) -> String {
    let (from, to) = (&plan.from, &plan.to);
    let direction = if from == to {
        format!("back to {to}")
    } else {
        format!("{from} -> {to}")
    };
    format!(
        "profile {direction}: groups keep running, but none can start, move or fail over for about {} s",
        plan.no_failover_s
    )
}

/// A plan, or a change in progress.
struct Shown(ProfileChange);

impl Report for Shown {
    fn schema(&self) -> &'static str {
        "cluster-profile"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self(plan) = self;
        if !plan.changed && plan.waits_for.is_none() {
            return writeln!(
                page,
                "{HEALTHY_STYLE}unchanged{HEALTHY_STYLE:#}: the profile is {}",
                plan.to
            );
        }
        writeln!(page, "{}", summary(plan))?;
        for risk in &plan.risks {
            writeln!(page, "warning: {risk}")?;
        }
        let mut awaited = plan.waits_for.iter();
        awaited.try_for_each(|what| writeln!(page, "the change has begun, and waits for {what}"))
    }
}

/// A change that has ended.
struct Done(ProfileChange);

impl Report for Done {
    fn schema(&self) -> &'static str {
        "cluster-profile"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(
            page,
            "{HEALTHY_STYLE}done{HEALTHY_STYLE:#}: the profile is {}",
            self.0.to
        )
    }
}
