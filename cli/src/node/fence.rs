//! `qctl node fence`: switches a node off, tests that this works, or confirms that it is off.

use super::power::{method_text, power_of};
use crate::client::change::{Change, Outcome};
use crate::client::dry_run::{notes, request_plan};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use quorum_api::documents::Status;
use quorum_api::requests::{FenceMode, FenceNode, NodePower, PauseNode, ResumeNode};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// Long enough for the slowest agent, and for the minute during which its `off` is followed.
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(12);

#[derive(clap::Args, Debug)]
#[command(after_help = "\
Run this on another node. The exit code is 36 if the node was not switched off.

Examples:
  qctl node fence b
      prints the plan and exits with 107
  qctl node fence b --test --yes
      moves the groups away, then switches b off and on
  qctl node fence b --confirm --yes
      you have seen that b is off, so its groups may start elsewhere")]
pub(super) struct Fence {
    /// The node
    node: String,
    /// Drain the node first, and prove that its power device works
    #[arg(long)]
    test: bool,
    /// The method to test, by its number (default: the first failed one, or else the first)
    #[arg(long, value_name = "N", requires = "test")]
    method: Option<u32>,
    /// Switch nothing, and declare that the node is off; if it is not, data can be corrupted
    #[arg(long, conflicts_with_all = ["test", "method"])]
    confirm: bool,
    /// Do it; without this, the plan is printed and nothing is changed
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

impl Fence {
    pub(super) fn run(mut self, context: &mut Context) -> Result<Exit, Failure> {
        self.change = self.change.with_default_timeout(DEFAULT_TIMEOUT);
        let power = power_of(&self.change.host, &self.node)?;
        let status = self.change.host.status()?;
        if self.test {
            self.validate_test(&power, &status)?;
        }
        if !self.yes || self.change.is_dry_run() {
            let plan = self.plan(&power, &status)?;
            if self.change.is_dry_run() {
                context.output.report(&plan)?;
                return Ok(Exit::Done);
            }
            let what = format!("fencing {} needs a confirmation", self.node);
            let next = "repeat the command with --yes, and with any --if that the plan names";
            return Err(Failure::new(Exit::Unsafe, what, next).with_report(plan));
        }
        if self.test {
            let was_paused = self.state(&status) == "paused";
            return self.drain_and_test(context, was_paused);
        }
        self.change.submit_and_print(context, &self.request())
    }

    fn request(&self) -> FenceNode {
        let mode = match (self.test, self.confirm) {
            (true, _) => FenceMode::Test,
            (_, true) => FenceMode::Confirm,
            _ => FenceMode::Off,
        };
        let mut request = FenceNode::new(&self.node, mode);
        (request.method, request.yes) = (self.method, self.yes);
        request
    }

    fn pause_request(&self) -> PauseNode {
        PauseNode {
            node: self.node.clone(),
            keep: false,
        }
    }

    fn state<'a>(&self, status: &'a Status) -> &'a str {
        let node = status.nodes.iter().find(|one| one.name == self.node);
        node.map_or("offline", |one| &one.state)
    }

    /// Refuses a test that cannot succeed, before any group is moved for it.
    fn validate_test(&self, power: &NodePower, status: &Status) -> Result<(), Failure> {
        let (node, number) = (&self.node, self.method.unwrap_or(1));
        let (exit, what, next) = if !self.change.should_wait() {
            (
                Exit::Usage,
                "a test must wait for each of its steps".to_owned(),
                "leave out --wait 0",
            )
        } else if !(1..=power.methods.len()).contains(&(number as usize)) {
            (
                Exit::NoSuch,
                format!("{node} has no power method {number}"),
                "qctl node power list",
            )
        } else if status.seen_by == *node {
            (
                Exit::Unsafe,
                format!("{node} cannot fence itself"),
                "run the command on another node",
            )
        } else if self.state(status) == "offline" {
            (
                Exit::Unsafe,
                format!("{node} is offline, so a test would prove nothing"),
                "qctl status",
            )
        } else {
            return Ok(());
        };
        Err(Failure::new(exit, what, next))
    }

    fn drain_and_test(mut self, context: &mut Context, was_paused: bool) -> Result<Exit, Failure> {
        let drained = self.change.submit(context, &self.pause_request());
        // The first step has changed the position that `--if` names.
        self.change.only_at = None;
        let mut tested = drained.and_then(|_| self.change.submit(context, &self.request()));
        let node = self.node;
        match &mut tested {
            _ if was_paused => {}
            // The test may still be running, so the node must get no groups.
            Err(failure) if !matches!(failure.exit, Exit::No | Exit::Unsafe | Exit::Usage) => {
                failure.next += &format!("; afterwards: qctl node resume {node}");
            }
            Ok(_) | Err(_) => {
                let resume = ResumeNode {
                    node: node.clone(),
                    failback: false,
                };
                if self.change.submit(context, &resume).is_err() {
                    context.output.message(&format!(
                        "{node} may still be paused: qctl node resume {node}"
                    ));
                }
            }
        }
        context.output.report(&Outcome(tested?))?;
        Ok(Exit::Done)
    }

    /// Returns the plan, or the refusal that its first step would get.
    fn plan(&self, power: &NodePower, status: &Status) -> Result<FencePlan, Failure> {
        let node = &self.node;
        let mut steps = Vec::new();
        if self.test {
            let drain = request_plan(&self.change, &self.pause_request())?.plan;
            steps.push(format!("{node} is paused for the test"));
            steps.extend(drain.actions.into_iter().map(|action| action.text));
            steps.extend(drain.remarks);
        } else {
            steps.extend(notes(&request_plan(&self.change, &self.request())?.plan));
        }
        if self.confirm {
            steps.push(format!("{node} counts as off, and no device is asked; if it still runs, it can corrupt its groups' data"));
        } else {
            steps.push(format!(
                "{node} loses its power without a shutdown, by one of these methods:"
            ));
            let methods = (1..).zip(&power.methods);
            let chosen = methods.filter(|(number, _)| self.method.is_none_or(|one| one == *number));
            steps.extend(
                chosen.map(|(number, method)| format!("  {number}  {}", method_text(method))),
            );
            steps.push(match (power.stays_off, self.test) {
                (true, _) => format!("{node} stays off"),
                (false, true) => format!("{node} is switched on again"),
                (false, false) => format!(
                    "{node} is switched on again, unless it was fenced within the last hour"
                ),
            });
        }
        if !self.test {
            let groups = status
                .groups
                .iter()
                .filter(|group| group.node.as_ref() == Some(node));
            steps.extend(groups.map(|group| match &group.next {
                Some(next) => format!("{} fails over to {next}", group.name),
                None => format!("{} fails over if another node can run it", group.name),
            }));
        }
        Ok(FencePlan {
            node: node.clone(),
            steps,
        })
    }
}

/// What qctl node fence would do.
#[derive(Serialize, JsonSchema)]
pub(crate) struct FencePlan {
    /// The node.
    node: String,
    /// The plan, as lines of text.
    steps: Vec<String>,
}

impl Report for FencePlan {
    fn schema(&self) -> &'static str {
        "cluster-fence-plan"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.steps
            .iter()
            .try_for_each(|step| writeln!(page, "{step}"))
    }
}
