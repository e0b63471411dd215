//! `qctl roll start`.

use crate::client::change::Change;
use clap::builder::PossibleValuesParser;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::requests::StartRoll;
use quorum_core::roll::Reboot;

#[derive(clap::Args, Debug)]
#[command(after_help = "\
The command runs as root, without a shell, at most once on each node. It must
not reboot by itself. It is shown in the status, so keep secrets out of it.

Examples:
  qctl roll start --reboot --dry-run
      shows the order of the nodes, and which groups would move
  qctl roll start --reboot if-needed -- \\
      apt-get -y -o Dpkg::Options::=--force-confold full-upgrade
  qctl roll start --nodes rack:r1 --at-once 4 --check /usr/bin/is-well --reboot")]
pub(super) struct Args {
    /// Only these nodes or labels, in this order; the quorum disk's owner always comes last
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Reboot after the command; `if-needed` only if /run/reboot-required exists then
    #[arg(long, value_name = "WHEN", num_args = 0..=1, default_missing_value = "always")]
    #[arg(value_parser = PossibleValuesParser::new(Reboot::NAMES))]
    reboot: Option<String>,
    /// A command that must succeed on a returned node before the roll continues
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Take up to this many nodes together, as far as the cluster can spare them (default: 1)
    #[arg(long, value_name = "COUNT")]
    at_once: Option<u32>,
    /// Leave groups where the drain has moved them
    #[arg(long)]
    no_failback: bool,
    /// Halt if one stage of a node takes longer (default: 30m)
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    stage_timeout: Option<u32>,
    /// How long a returned node must stay healthy (default: 30s), and a group must run on such
    /// nodes before its last other node is taken (default: 60s)
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    settle: Option<u32>,
    /// Accept the faults that --dry-run lists, such as an offline node or a group that would stop
    #[arg(long)]
    yes: bool,
    /// Return once the roll has started, without watching it
    #[arg(long)]
    detach: bool,
    /// The program to run on each node, and its arguments
    #[arg(last = true)]
    command: Vec<String>,
    #[command(flatten)]
    change: Change,
}

/// Parses a duration, and rounds it up to whole seconds.
fn parse_seconds(text: &str) -> Result<u32, String> {
    if matches!(text, "0" | "0s") {
        return Ok(0);
    }
    let seconds = qctl_toolkit::common::args::parse_duration(text)?
        .as_millis()
        .div_ceil(1000);
    u32::try_from(seconds).map_err(|_| "the duration is too long".to_owned())
}

fn split_check(line: &str) -> Result<Vec<String>, Failure> {
    shlex::split(line)
        .filter(|words| !words.is_empty())
        .ok_or_else(|| {
            Failure::usage(
                "--check is empty, or has an unclosed quote",
                "qctl roll start --help",
            )
        })
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut request = StartRoll::default();
        request.command = self.command;
        request.nodes = self.nodes;
        request.reboot = self.reboot;
        request.check = self.check.as_deref().map_or(Ok(Vec::new()), split_check)?;
        request.nodes_at_once = self.at_once;
        request.failback = Some(!self.no_failback);
        request.timeout_s = self.stage_timeout;
        request.settle_s = self.settle;
        request.yes = self.yes;
        let change = self.change;
        if self.detach || change.is_dry_run() || !change.should_wait() {
            return change.submit_and_print(context, &request);
        }
        let started = change.submit(context, &request)?;
        context.output.message(
            "the roll has started, and continues if this command ends. To stop it: qctl roll halt",
        );
        super::progress::follow(context, &change.host, &started.position)
    }
}
