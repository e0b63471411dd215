//! Options and result reporting shared by all commands that change the cluster.

use super::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report};
use quorum_api::documents::Changed;
use quorum_api::requests::{GetWaiting, Request, Terms, Waits};
use serde_json::{Value, json};
use std::io::{self, IsTerminal, Write};
use std::sync::mpsc;
use std::time::Duration;

/// Default timeout for a change.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(90);

/// Delay before the user is shown what a change is waiting for.
const PROGRESS_DELAY: Duration = Duration::from_secs(3);
/// Interval between updates of the progress line.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// The options shared by all changes.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Change options")]
pub(crate) struct Change {
    /// How long to wait for the result; 0 returns as soon as the change is in the log
    #[arg(long, value_name = "DURATION", value_parser = parse_wait_time)]
    wait: Option<Duration>,
    /// Only if the database is still at this position, as `qctl status --json` prints it, or in
    /// the state that --dry-run has named
    #[arg(long = "if", value_name = "POSITION")]
    pub(crate) only_at: Option<String>,
    /// A reason to record in the log
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
    /// Print what would change, and which groups would stop and start; change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(crate) host: Host,
}

fn parse_wait_time(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    qctl_toolkit::common::args::parse_duration(text)
}

impl Change {
    /// Submits the change and prints its outcome.
    pub(crate) fn submit_and_print<R: Request<Answer = Changed> + Sync>(
        &self,
        context: &mut Context,
        request: &R,
    ) -> Result<Exit, Failure> {
        if self.dry_run {
            return super::dry_run::print(context, self, request);
        }
        let changed = self.submit(context, request)?;
        context.output.report(&Outcome(changed))?;
        Ok(Exit::Done)
    }

    /// Returns whether only the plan was requested. A command that does more than
    /// [`Self::submit_and_print`] must check this first.
    pub(crate) const fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// Sets the timeout, unless the operator has chosen one.
    pub(crate) fn with_default_timeout(mut self, timeout: Duration) -> Self {
        self.wait.get_or_insert(timeout);
        self
    }

    /// Returns the timeout for the change.
    pub(crate) fn timeout(&self) -> Duration {
        self.wait
            .filter(|wait| !wait.is_zero())
            .unwrap_or(DEFAULT_TIMEOUT)
    }

    /// Returns whether the command waits for the change to take effect.
    pub(crate) fn should_wait(&self) -> bool {
        self.wait != Some(Duration::ZERO)
    }

    /// Submits the change and waits for the reply.
    pub(crate) fn submit<R: Request<Answer = Changed> + Sync>(
        &self,
        context: &mut Context,
        request: &R,
    ) -> Result<Changed, Failure> {
        if self.dry_run {
            let next = "rerun the command without --dry-run";
            return Err(Failure::usage(
                "this command does not support --dry-run",
                next,
            ));
        }
        let timeout = self.timeout();
        let waiter = std::process::id().to_string();
        let terms = Terms {
            only_at: self.only_at.clone(),
            reason: self.reason.clone().unwrap_or_default(),
            at_once: !self.should_wait(),
            waiter: waiter.clone(),
        };
        let client = self.host.client();
        if !io::stderr().is_terminal() {
            let reply = client.change(request, &terms, timeout);
            return reply.map_err(|why| self.host.request_failure(why));
        }
        let (reply_tx, reply) = mpsc::channel();
        let reply = std::thread::scope(|scope| {
            scope.spawn(|| reply_tx.send(client.change(request, &terms, timeout)));
            let mut pause = PROGRESS_DELAY;
            loop {
                match reply.recv_timeout(pause) {
                    Ok(reply) => return reply,
                    Err(_) => pause = PROGRESS_INTERVAL,
                }
                let by = waiter.clone();
                if let Ok(Waits {
                    waits_for: Some(what),
                }) = client.ask(&GetWaiting { by }, QUERY_TIMEOUT)
                {
                    context.output.progress(&format!("waiting for {what}"));
                }
            }
        });
        context.output.progress("");
        reply.map_err(|why| self.host.request_failure(why))
    }
}

pub(crate) struct Outcome(pub(crate) Changed);

impl Report for Outcome {
    fn schema(&self) -> &'static str {
        "cluster-change"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Changed {
            changed,
            result,
            remarks,
            ..
        } = &self.0;
        let word = if *changed { "done" } else { "unchanged" };
        match result {
            Some(result) => writeln!(page, "{HEALTHY_STYLE}{word}{HEALTHY_STYLE:#}: {result}")?,
            None => writeln!(page, "{HEALTHY_STYLE}{word}{HEALTHY_STYLE:#}")?,
        }
        for remark in remarks {
            writeln!(page, "      {remark}")?;
        }
        Ok(())
    }
}
