//! `qctl app`: lets a script that runs in a group read the group's state without contacting the
//! service.

use crate::client::host::Host;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use quorum_api::client::{App, Notice, Right};
use quorum_core::times::text::whole_ms;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// `qctl app`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The cluster starts every command with QCTL_GROUP, and with QCTL_FENCE: a number
that is higher for every later start of the group, on any node.

Examples:
  qctl app right --for 1s     before a step that takes up to a second
  qctl app notice             on SIGTERM: move, restart or stop?
  qctl app notice --wait
  qctl config watch apps/shop")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Print how long the right to run remains valid; exits with 36 if it is not valid
    Right {
        /// Require the right to last at least this long
        #[arg(long = "for", value_name = "DURATION", value_parser = qctl_toolkit::common::args::parse_duration)]
        span: Option<Duration>,
        #[command(flatten)]
        own: Own,
    },
    /// Print move, restart or stop if the group is about to be stopped here; exits with 36
    /// otherwise
    Notice {
        /// Wait for a notice
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        own: Own,
    },
    /// Print the fencing number of this start of the group
    Fence(Own),
}

#[derive(clap::Args, Debug)]
struct Own {
    /// The group that the script is part of
    #[arg(long, value_name = "GROUP", env = "QCTL_GROUP")]
    group: String,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let (Verb::Right { own, .. } | Verb::Notice { own, .. } | Verb::Fence(own)) = &self.verb;
        let app = App::of_group(&own.host.places().run, &own.group)
            .map_err(|why| Failure::new(Exit::No, why.to_string(), "qctl group list"))?;
        let right = if matches!(self.verb, Verb::Notice { wait: true, .. }) {
            app.wait_for_notice()
        } else {
            app.right()
        };
        let left = right.left();
        let (is_yes, line) = match self.verb {
            Verb::Right { .. } if left.is_zero() => (false, "not proved".to_owned()),
            Verb::Right { span, .. } => (
                left > span.unwrap_or_default(),
                format!("proved for {} ms", left.as_millis()),
            ),
            Verb::Notice { .. } => (
                right.notice.is_some(),
                describe_notice(right.notice.as_ref()),
            ),
            Verb::Fence(_) => (true, app.fence().to_string()),
        };
        context.output.report(&AppState {
            app,
            right,
            left,
            line,
        })?;
        Ok(if is_yes { Exit::Done } else { Exit::No })
    }
}

fn describe_notice(notice: Option<&Notice>) -> String {
    match notice {
        None => "none".to_owned(),
        Some(Notice::Move { to: Some(node) }) => format!("move {node}"),
        Some(Notice::Move { to: None }) => "move".to_owned(),
        Some(Notice::Restart) => "restart".to_owned(),
        Some(_) => "stop".to_owned(),
    }
}

struct AppState {
    app: App,
    right: Right,
    left: Duration,
    line: String,
}

/// The state of a group on this node, for a script that runs in it.
#[derive(Serialize, JsonSchema)]
pub(crate) struct AppDocument<'a> {
    group: &'a str,
    /// A number that increases each time the group starts, on any node.
    fence: u64,
    /// Whether this run of the group is still the one that the cluster has assigned.
    assigned: bool,
    /// The remaining time for which the group is guaranteed permission to run. It is 0 if there is
    /// no proof that the group may run.
    left_ms: u64,
    /// Why the group is about to be stopped on this node.
    notice: Option<&'a Notice>,
}

impl Report for AppState {
    fn schema(&self) -> &'static str {
        "cluster-app"
    }

    fn json(&self) -> Value {
        let document = AppDocument {
            group: self.app.group(),
            fence: self.app.fence(),
            assigned: self.right.until.is_some(),
            left_ms: whole_ms(self.left),
            notice: self.right.notice.as_ref(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page, "{}", self.line)
    }
}
