//! `qctl node watchdog`.

use crate::client::change::{Change, Outcome};
use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use qctl_toolkit::common::table::{Column, Table};
use quorum_api::requests::{
    GetWatchdogs, PauseNode, RemoveWatchdog, ResumeNode, SetWatchdog, TestWatchdog, Watchdogs,
};
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// How long a test waits by default. It includes a server's boot.
const TEST_TIMEOUT: Duration = Duration::from_mins(15);

#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl node watchdog set b
      b checks /dev/watchdog, with a timeout of 5 s
  qctl node watchdog test b --yes
      drains b and lets it be reset; groups rely on the watchdog after that")]
pub(super) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// List the nodes' watchdogs, and the groups that rely on them
    List(Host),
    /// Give a node a watchdog, or change it; omitted options keep their values
    Set(Set),
    /// Drain a node, let its watchdog reset it, and measure how long that takes
    Test(Test),
    /// Stop using a node's watchdog
    Remove(super::Named),
}

#[derive(clap::Args, Debug)]
struct Set {
    /// The node
    node: String,
    /// The device on that node (at first /dev/watchdog)
    #[arg(long, value_name = "PATH")]
    device: Option<String>,
    /// How long the node may hang before it is reset, from 3s to 10m (at first 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    timeout: Option<u64>,
    /// Rely on the device although it is untested, softdog, or in a virtual machine
    #[arg(long)]
    trust: bool,
    /// Undo --trust
    #[arg(long, conflicts_with = "trust")]
    no_trust: bool,
    /// Keep the device armed even if no group needs it
    #[arg(long)]
    always: bool,
    /// Undo --always
    #[arg(long, conflicts_with = "always")]
    no_always: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Test {
    /// The node
    node: String,
    /// Confirm the reset
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

fn parse_seconds(text: &str) -> Result<u64, String> {
    let timeout = qctl_toolkit::common::args::parse_duration(text)?;
    if timeout.subsec_nanos() != 0 {
        return Err("a watchdog counts whole seconds".into());
    }
    Ok(timeout.as_secs())
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::List(host) => {
                host.warn_if_stale(context);
                let list = host.ask(&GetWatchdogs::default(), QUERY_TIMEOUT)?;
                context.output.report(&ListReport(&list))?;
                Ok(Exit::Done)
            }
            Verb::Set(args) => {
                let mut request = SetWatchdog::new(args.node);
                (request.device, request.timeout_s) = (args.device, args.timeout);
                request.trust = (args.trust || args.no_trust).then_some(args.trust);
                request.always = (args.always || args.no_always).then_some(args.always);
                args.change.submit_and_print(context, &request)
            }
            Verb::Test(args) => args.run(context),
            Verb::Remove(args) => args
                .change
                .submit_and_print(context, &RemoveWatchdog::new(args.node)),
        }
    }
}

impl Test {
    /// Pauses the node, tests it, and resumes it unless it was paused before.
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let (node, mut change) = (self.node, self.change.with_default_timeout(TEST_TIMEOUT));
        let request = TestWatchdog::new(&node, self.yes);
        let known = change
            .host
            .ask(&GetWatchdogs::default(), QUERY_TIMEOUT)?
            .watchdogs;
        let is_testable = known
            .iter()
            .any(|one| one.node == node && one.driver.is_some());
        if !self.yes || !is_testable || change.is_dry_run() || !change.should_wait() {
            // The service refuses the request unless the node is ready for it.
            return change.submit_and_print(context, &request);
        }
        let status = change.host.status()?;
        if status.seen_by == node {
            let what = format!("this command would end with the reset of {node}");
            return Err(Failure::new(Exit::Unsafe, what, "run it on another node"));
        }
        let is_online = status
            .nodes
            .iter()
            .any(|one| one.name == node && !["paused", "offline"].contains(&one.state.as_str()));
        if is_online {
            change.submit(
                context,
                &PauseNode {
                    node: node.clone(),
                    keep: false,
                },
            )?;
            change.only_at = None;
        }
        let tested = change.submit(context, &request)?;
        if is_online {
            change.submit(
                context,
                &ResumeNode {
                    node,
                    failback: false,
                },
            )?;
        }
        context.output.report(&Outcome(tested))?;
        Ok(Exit::Done)
    }
}

struct ListReport<'a>(&'a Watchdogs);

impl Report for ListReport<'_> {
    fn schema(&self) -> &'static str {
        "cluster-watchdogs"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self(list) = self;
        if list.watchdogs.is_empty() {
            return writeln!(
                page,
                "no node has a watchdog; to add one: qctl node watchdog set NODE"
            );
        }
        let seconds = |ms: u64| format!("{:.1} s", Duration::from_millis(ms).as_secs_f64());
        for one in &list.watchdogs {
            let facts = [
                one.driver.clone(),
                one.kind.clone(),
                Some(format!("timeout {} s", one.timeout_s)),
                one.reset_ms
                    .map(|ms| format!("reset after {} in its test", seconds(ms.into()))),
                one.trust.then(|| "trusted".to_owned()),
                one.always.then(|| "always armed".to_owned()),
            ];
            let facts: Vec<String> = facts.into_iter().flatten().collect();
            let mut table = Table::new(&[Column::FIT]);
            table.row(&[&one.node, &format!("{}: {}", one.device, facts.join(", "))]);
            let lines = [
                one.problem.as_ref().map(|why| format!("not used: {why}")),
                one.wait_ms
                    .map(|ms| format!("adds {} to a failover", seconds(ms))),
                (!one.groups.is_empty()).then(|| format!("protects {}", one.groups.join(", "))),
            ];
            for line in lines.into_iter().flatten() {
                table.row(&[&"", &line]);
            }
            table.write(page)?;
        }
        Ok(())
    }
}
