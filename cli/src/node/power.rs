//! `qctl node power`: the devices that can switch a node off.

use crate::client::change::Change;
use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{Report, WARNING_STYLE};
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::requests::{AddPower, GetPower, NodePower, PowerDevice, RemovePower};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};

#[derive(clap::Subcommand, Debug)]
pub(super) enum Verb {
    /// Check a method of switching a node off, and add it after the node's other methods
    Add(Add),
    /// List the methods and their problems
    List(List),
    /// Remove one of a node's methods, or all
    Remove(Remove),
}

#[derive(clap::Args, Debug)]
#[command(after_help = "\
Install the package fence-agents on every node. `man AGENT` lists an agent's
parameters. Store a password with `qctl secret set`, and name it as secret:NAME.

Examples:
  qctl node power add b fence_redfish ip=bmc-b username=qctl password=secret:bmc
  qctl node power add c fence_apc ip=p1 plug=3 --and fence_apc ip=p2 plug=3
      two power supplies, which must both be switched off")]
pub(super) struct Add {
    /// The node
    node: String,
    /// The fence agent, such as fence_redfish
    agent: String,
    /// The agent's parameters
    #[arg(value_name = "KEY=VALUE")]
    parameters: Vec<String>,
    /// Another device that must be switched off as well: its agent, then its parameters
    #[arg(long, num_args = 1.., value_name = "WORD")]
    and: Vec<String>,
    /// Whether the node is switched on again after it has been fenced (initially: on)
    #[arg(long, value_name = "STATE", value_parser = ["on", "off"])]
    then: Option<String>,
    /// Rely on the node's methods without a test. If one switches another machine, or reports a
    /// suspended one as off, two nodes can write to a group's data
    #[arg(long)]
    trust: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
pub(super) struct List {
    /// The node (default: all)
    node: Option<String>,
    #[command(flatten)]
    host: Host,
}

#[derive(clap::Args, Debug)]
pub(super) struct Remove {
    /// The node
    node: String,
    /// The method's number in `qctl node power list` (default: all methods)
    #[arg(value_name = "N")]
    method: Option<u32>,
    #[command(flatten)]
    change: Change,
}

impl Verb {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self {
            Self::Add(args) => {
                let mut devices = vec![parse_device(&args.agent, &args.parameters)?];
                for words in args.and.chunk_by(|_, next| next.contains('=')) {
                    devices.push(parse_device(&words[0], &words[1..])?);
                }
                let mut request = AddPower::new(args.node, devices);
                request.stays_off = args.then.map(|state| state == "off");
                request.trust = args.trust;
                args.change.submit_and_print(context, &request)
            }
            Self::List(List { node, host }) => {
                host.warn_if_stale(context);
                let nodes = match node {
                    Some(node) => vec![power_of(&host, &node)?],
                    None => host.ask(&GetPower::default(), QUERY_TIMEOUT)?,
                };
                context.output.report(&PowerList { nodes })?;
                Ok(Exit::Done)
            }
            Self::Remove(Remove {
                node,
                method,
                change,
            }) => change.submit_and_print(context, &RemovePower::new(node, method)),
        }
    }
}

/// Parses one device. An error repeats no value, because it might be a password.
fn parse_device(agent: &str, words: &[String]) -> Result<PowerDevice, Failure> {
    let usage = |what: &str| Failure::usage(what, "qctl node power add --help");
    if agent.contains('=') {
        return Err(usage(
            "a device begins with its agent, such as fence_redfish",
        ));
    }
    let mut parameters = BTreeMap::new();
    for word in words {
        let Some((name, value)) = word.split_once('=') else {
            return Err(usage(
                "each parameter must be KEY=VALUE; put --and before a second agent",
            ));
        };
        if parameters
            .insert(name.to_owned(), value.to_owned())
            .is_some()
        {
            return Err(usage(&format!("the parameter {name:?} is given twice")));
        }
    }
    Ok(PowerDevice::new(agent, parameters))
}

pub(super) fn power_of(host: &Host, node: &str) -> Result<NodePower, Failure> {
    let mut all = host.ask(&GetPower::default(), QUERY_TIMEOUT)?.into_iter();
    all.find(|one| one.node == node).ok_or_else(|| {
        Failure::new(
            Exit::NoSuch,
            format!("node {node} does not exist"),
            "qctl node list",
        )
    })
}

/// Formats a method as `node power add` takes it.
pub(super) fn method_text(devices: &[PowerDevice]) -> String {
    let texts = devices.iter().map(|device| {
        device
            .parameters
            .iter()
            .fold(device.agent.clone(), |text, (name, value)| {
                format!(
                    "{text} {name}={}",
                    shlex::try_quote(value).unwrap_or_default()
                )
            })
    });
    texts.collect::<Vec<_>>().join(" --and ")
}

/// The power devices of the nodes.
#[derive(Serialize, JsonSchema)]
pub(crate) struct PowerList {
    nodes: Vec<NodePower>,
}

impl Report for PowerList {
    fn schema(&self) -> &'static str {
        "cluster-power"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[Column::FIT, Column::left(1)]);
        for power in &self.nodes {
            let node = &power.node;
            for (number, method) in (1_usize..).zip(&power.methods) {
                let test = power.tests.get(number - 1);
                let test = test
                    .map(|result| format!("  ({result})"))
                    .unwrap_or_default();
                table.row(&[node, &number, &format!("{}{test}", method_text(method))]);
            }
            if power.methods.is_empty() {
                table.row(&[node, &"", &"has no power device"]);
            } else if power.stays_off {
                table.row(&[node, &"", &"stays off after it has been fenced"]);
            }
            for problem in &power.problems {
                table.row(&[node, &styled(WARNING_STYLE, "!"), problem]);
            }
        }
        table.write(page)
    }
}
