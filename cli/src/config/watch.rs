//! `qctl config watch`: prints the values at a key, and then each change.

use crate::client::host::Host;
use crate::client::reads::StalenessReporter;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{DETAIL_STYLE, Report};
use quorum_api::admin::AdminError;
use quorum_api::documents::Seen;
use quorum_api::requests::WatchConfig;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

/// Interval between attempts to reconnect to the service.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(500);

/// After this long without a change, the watch checks that its node is still connected to the
/// cluster.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// `qctl config watch`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Each line begins with its position. To resume after an interruption, pass the
last position to --after, on any node. This command resumes automatically when
its node's service restarts. If the next change is no longer kept by then, all
values are printed again.")]
pub(super) struct Args {
    /// The key (default: all keys)
    key: Option<String>,
    /// Only changes after this position
    #[arg(long, value_name = "POSITION")]
    after: Option<String>,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Prints changes until the output is closed.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut after = self.after.clone();
        let mut has_begun = false;
        while !context.output.is_closed() {
            let ended = self.print_change_stream(context, &mut after, &mut has_begun)?;
            match ended {
                Err(AdminError::NotRunning(_) | AdminError::Broken(_)) if has_begun => {
                    context.output.progress("waiting for this node's service");
                }
                Err(why) => return Err(self.host.read_failure(why)),
                Ok(()) => {}
            }
            std::thread::sleep(RECONNECT_INTERVAL);
        }
        Ok(Exit::Done)
    }

    /// Prints the changes from one stream, and updates `after` so that the next stream can resume.
    fn print_change_stream(
        &self,
        context: &mut Context,
        after: &mut Option<String>,
        has_begun: &mut bool,
    ) -> Result<Result<(), AdminError>, Failure> {
        let watch = WatchConfig {
            below: self.key.clone().unwrap_or_default(),
            after: after.clone(),
        };
        let mut changes = match self.host.client().follow(&watch) {
            Ok(changes) => changes,
            Err(why) => return Ok(Err(why)),
        };
        *has_begun = true;
        context.output.progress("");
        let (sender, received) = sync_channel(0);
        std::thread::spawn(move || changes.try_for_each(|change| sender.send(change).ok()));
        let mut staleness = StalenessReporter::default();
        staleness.check(&self.host, context);
        loop {
            let seen = match received.recv_timeout(IDLE_CHECK_INTERVAL) {
                Ok(Ok(seen)) => seen,
                Ok(Err(why)) => return Ok(Err(why)),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    staleness.check(&self.host, context);
                    continue;
                }
            };
            *after = Some(seen.position.clone());
            context.output.event(&Line(seen))?;
            if context.output.is_closed() {
                break;
            }
        }
        Ok(Ok(()))
    }
}

struct Line(Seen);

impl Report for Line {
    fn schema(&self) -> &'static str {
        "cluster-watch"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Seen {
            position,
            set,
            deleted,
            who,
            ..
        } = &self.0;
        let who = who.as_ref().map(|who| format!("   (by {who})"));
        let who = who.unwrap_or_default();
        for key in deleted {
            writeln!(
                page,
                "{DETAIL_STYLE}{position}{DETAIL_STYLE:#}  {key} deleted{DETAIL_STYLE}{who}{DETAIL_STYLE:#}"
            )?;
        }
        for (key, value) in set {
            writeln!(
                page,
                "{DETAIL_STYLE}{position}{DETAIL_STYLE:#}  {key}={value}{DETAIL_STYLE}{who}{DETAIL_STYLE:#}"
            )?;
        }
        Ok(())
    }
}
