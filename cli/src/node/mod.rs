//! `qctl node`: the machines of the cluster.

pub(crate) mod admission;
pub(crate) mod fence;
pub(crate) mod labels;
pub(crate) mod listen;
pub(crate) mod local_seat;
pub(crate) mod metrics;
pub(crate) mod power;
pub(crate) mod service;
pub(crate) mod service_exit;
pub(crate) mod show;
pub(crate) mod shutdown;
pub(crate) mod start;
mod watchdog;

use crate::client::change::{Change, Outcome};
use crate::client::host::Host;
use crate::status;
use crate::status::upgrade_notes::ReportWithUpgradeNotes;
use labels::ReportWithLabels;
use listen::parse_address;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::requests::{
    ClearNode, EvictNode, LeaveNode, PauseDisplacing, PauseNode, ResumeNode, SetConfig, SetNode,
};

/// `qctl node`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl node pause b
      its groups move away; lasts until `resume`, even across reboots
  qctl node leave
      this machine hands over its groups and leaves the cluster
  qctl node set b address=10.0.0.7 name=web2
      changes its address and its name
  qctl node set b labels=rack:r1,site:east
      replaces its labels")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// List all nodes
    #[command(after_help = "\
Examples:
  qctl node list")]
    List(Host),
    /// Show one node and its version
    #[command(after_help = "\
Examples:
  qctl node show b")]
    Show(One),
    /// Rename a node, or change its addresses, labels or capacity for groups
    #[command(after_help = "\
Examples:
  qctl node set b labels=rack:r1,site:east
  qctl node set b address=10.0.0.7")]
    Set(Set),
    /// Manage the watchdog that resets a node if it hangs
    Watchdog(watchdog::Args),
    /// Drain a node: move its groups and the quorum disk away, and give it no new groups
    #[command(after_help = "\
Examples:
  qctl node pause b --reason 'new memory'
      its groups move away, and it gets none until it is resumed
  qctl node pause b --dry-run
      prints where its groups would go")]
    Pause(Pause),
    /// Let a paused node run groups again
    #[command(after_help = "\
Examples:
  qctl node resume b
  qctl node resume b --failback
      also brings its groups back")]
    Resume(Resume),
    /// Start this machine's cluster service, but no groups that `cluster stop` has stopped
    #[command(after_help = "\
Examples:
  qctl node start
      in a boot script, on a machine without systemd")]
    Start(Host),
    /// Move a node's groups away and take it out of the cluster
    #[command(after_help = "\
Examples:
  qctl node leave
  qctl cluster start
      on the same machine, brings it back")]
    Leave(Leave),
    /// Remove a node permanently; it needs a new invitation to return
    #[command(after_help = "\
Examples:
  qctl node evict c --yes")]
    Evict(Evict),
    /// Clear a node's failure history, so that groups no longer avoid it
    Clear(Named),
    /// Manage the devices that can switch a node off
    #[command(subcommand)]
    Power(power::Verb),
    /// Switch a node off through its power device, or confirm that it is off
    Fence(fence::Fence),
}

#[derive(clap::Args, Debug)]
struct One {
    /// The node
    node: String,
    #[command(flatten)]
    host: Host,
}

#[derive(clap::Args, Debug)]
struct Named {
    /// The node
    node: String,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Set {
    /// The node
    node: String,
    /// name=NEW and address=ADDRESS (comma-separated for several networks); or memory=SIZE,
    /// processors=N, disk=yes|no and labels=KEY:VALUE,...
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = crate::client::settings::parse_name_value)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Pause {
    /// The node (default: this one)
    node: Option<String>,
    /// Leave its current groups running there
    #[arg(long)]
    keep: bool,
    /// If no node has room for its groups, stop groups with a lower priority
    #[arg(long, conflicts_with = "keep")]
    displace: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Resume {
    /// The node (default: this one)
    node: Option<String>,
    /// Bring back the groups that the cluster has moved away from it, by a pause or a failover
    #[arg(long)]
    failback: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Leave {
    /// The node (default: this one)
    node: Option<String>,
    /// This machine is shutting down: also stop the groups that cannot move
    #[arg(long, conflicts_with = "node")]
    shutdown: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Evict {
    /// The node
    node: String,
    /// Confirm the eviction
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::List(host) => {
                host.warn_if_stale(context);
                let nodes = host.status()?.nodes;
                let report = ReportWithLabels::new(status::Nodes(nodes), &host, None)?;
                context
                    .output
                    .report(&ReportWithUpgradeNotes::new(report, &host))?;
                Ok(Exit::Done)
            }
            Verb::Show(One { node, host }) => {
                host.warn_if_stale(context);
                let mut nodes = host.status()?.nodes.into_iter();
                let found = nodes.find(|one| one.name == node);
                let Some(found) = found else {
                    let message = format!("node {node} does not exist");
                    return Err(Failure::new(Exit::NoSuch, message, "qctl node list"));
                };
                let report = show::NodeReport::new(status::Nodes(vec![found]), &node, &host)?;
                let report = ReportWithLabels::new(report, &host, Some(&node))?;
                context.output.report(&report)?;
                Ok(Exit::Done)
            }
            Verb::Set(args)
                if args
                    .settings
                    .iter()
                    .all(|(name, _)| PLACEMENT_SETTINGS.contains(&name.as_str())) =>
            {
                set_placement(context, args)
            }
            Verb::Set(args) => {
                let settings = node_settings(args.node, &args.settings)?;
                set_name_or_addresses(context, &args.change, &settings)
            }
            Verb::Start(host) => start::run(&host, context),
            Verb::Watchdog(args) => args.run(context),
            Verb::Pause(args) if args.displace => {
                let node = node_or_local(args.node, &args.change.host)?;
                args.change
                    .submit_and_print(context, &PauseDisplacing::new(node))
            }
            Verb::Pause(args) => {
                let (node, keep) = (node_or_local(args.node, &args.change.host)?, args.keep);
                args.change
                    .submit_and_print(context, &PauseNode { node, keep })
            }
            Verb::Resume(args) => {
                let (node, failback) =
                    (node_or_local(args.node, &args.change.host)?, args.failback);
                args.change
                    .submit_and_print(context, &ResumeNode { node, failback })
            }
            Verb::Leave(args) if args.shutdown && !args.change.is_dry_run() => {
                shutdown::shut_down(&args.change, context)
            }
            Verb::Leave(args) => {
                let node = node_or_local(args.node, &args.change.host)?;
                args.change.submit_and_print(context, &LeaveNode { node })
            }
            Verb::Evict(Evict { node, yes, change }) => {
                change.submit_and_print(context, &EvictNode { node, yes })
            }
            Verb::Power(verb) => verb.run(context),
            Verb::Fence(args) => args.run(context),
            Verb::Clear(Named { node, change }) => {
                change.submit_and_print(context, &ClearNode { node })
            }
        }
    }
}

/// Changes a node's name or addresses, which restarts the node's service. On that node, this
/// command waits for the restart, so that the restart cannot disconnect the user's next command.
fn set_name_or_addresses(
    context: &mut Context,
    change: &Change,
    settings: &SetNode,
) -> Result<Exit, Failure> {
    let is_local = crate::client::remote::destination().is_none();
    let waits = is_local && change.should_wait() && !change.is_dry_run();
    // Ignore read errors. A user who cannot read the membership record is not allowed to make the
    // change either.
    let seat = local_seat::read_seat(&change.host).ok().flatten();
    let Some(mut seat) = seat.filter(|seat| waits && seat.own_name == settings.node) else {
        return change.submit_and_print(context, settings);
    };
    let changed = change.submit(context, settings)?;
    if let Some(name) = &settings.name {
        seat.own_name.clone_from(name);
    }
    let is_unavailable = |one: &std::net::SocketAddr| {
        quorum_net::listen::is_missing(*one) && !seat.listen.contains(one)
    };
    let can_listen = !settings.addresses.iter().any(is_unavailable);
    if !settings.addresses.is_empty() {
        seat.listen.clone_from(&settings.addresses);
    }
    // Wait only if the machine has all its new addresses. Otherwise the service does not restart.
    if can_listen {
        local_seat::wait_for_restart(&change.host, &seat);
    }
    context.output.report(&Outcome(changed))?;
    Ok(Exit::Done)
}

/// The settings that determine which groups a node gets.
const PLACEMENT_SETTINGS: [&str; 4] = ["memory", "processors", "labels", "disk"];

fn set_placement(context: &mut Context, args: Set) -> Result<Exit, Failure> {
    let node = crate::client::settings::validate_key_segment(&args.node)?;
    if !args
        .change
        .host
        .status()?
        .nodes
        .iter()
        .any(|one| one.name == node)
    {
        return Err(Failure::new(
            Exit::NoSuch,
            format!("node {node} does not exist"),
            "qctl node list",
        ));
    }
    let mut settings = args.settings.into_iter().collect();
    crate::client::settings::normalize("nodes", &mut settings)?;
    let keyed = settings
        .into_iter()
        .map(|(name, value)| (format!("nodes/{node}/{name}"), value));
    args.change.submit_and_print(
        context,
        &SetConfig {
            entries: keyed.collect(),
        },
    )
}

/// Parses the settings of `node set`.
fn node_settings(node: String, typed: &[(String, String)]) -> Result<SetNode, Failure> {
    let mut settings = SetNode {
        node,
        ..SetNode::default()
    };
    for (name, value) in typed {
        match name.as_str() {
            "name" => {
                settings.name =
                    Some(crate::client::settings::validate_key_segment(value)?.to_owned());
            }
            "address" | "addresses" => {
                let addresses = value.split(',').map(|text| parse_address(text.trim()));
                settings.addresses = addresses.collect::<Result<_, _>>()?;
            }
            _ => {
                let message = format!(
                    "invalid node setting {name:?}; set either `name` and `address`, or `memory`, `processors`, `labels` and `disk` in a separate command"
                );
                return Err(Failure::usage(message, "qctl node set --help"));
            }
        }
    }
    Ok(settings)
}

/// Returns the given node, or by default the node of the connected service.
fn node_or_local(node: Option<String>, host: &Host) -> Result<String, Failure> {
    if let Some(node) = node {
        return Ok(node);
    }
    // A machine that its replica no longer lists has a name only in its membership record.
    let name = host.status()?.seen_by;
    if name.is_empty()
        && let Some(seat) = local_seat::read_seat(host)?
    {
        return Ok(seat.own_name);
    }
    Ok(name)
}
