//! `qctl network`: the networks over which nodes reach each other and clients reach groups.

pub(crate) mod resolve;

use crate::client::change::Change;
use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::client::lists::{self, Lists};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{DETAIL_STYLE, ERROR_STYLE, HEALTHY_STYLE, Report};
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::{Interface, Network};
use quorum_api::requests::{AddNetwork, GetNetworks, RemoveNetwork, SetNetwork, Settings};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl network`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl network list
  qctl network set eth1 --for cluster
      groups may not have addresses there
  qctl network set eth0 --for clients
      the nodes do not use it to talk to each other
  qctl network set eth0 reference=10.0.0.1
      groups leave a node that cannot reach this gateway while others can

A network is added automatically when a node has a cluster address in it, and is
named after the interface.")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// List all networks
    List(Host),
    /// Show one network and each node's state in it
    Show(One),
    /// Set what a network is used for, or its reference addresses
    #[command(after_help = "\
Examples:
  qctl network set eth1 --for cluster
  qctl network set eth0 reference=10.0.0.1")]
    Set(Set),
    /// Add a network, such as one that only has clients
    Add(Add),
    /// Remove a network that is not in use
    Remove(Named),
}

#[derive(clap::Args, Debug)]
struct One {
    /// The network
    network: String,
    #[command(flatten)]
    host: Host,
}

#[derive(clap::Args, Debug)]
struct Set {
    /// The network
    network: String,
    /// What the network carries: addresses of groups, messages between nodes, both, or neither
    #[arg(long = "for", value_name = "WHOM", value_parser = ["clients", "cluster", "both", "nothing"])]
    purpose: Option<String>,
    /// reference=ADDRESSES: the hosts that every node probes, such as gateways; empty for none
    #[arg(required_unless_present = "purpose", value_name = "KEY=VALUE", value_parser = crate::client::settings::parse_name_value)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Add {
    /// The new network's name
    network: String,
    /// The network's address range, such as 10.0.0.0/24
    prefix: String,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Named {
    /// The network
    network: String,
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::List(host) => {
                host.warn_if_stale(context);
                let list = Networks {
                    all: fetch_networks(&host)?,
                    references: lists::fetch(&host, "networks", "reference")?,
                    all_nodes: false,
                };
                context.output.report(&list)?;
                Ok(Exit::Done)
            }
            Verb::Show(One { network, host }) => {
                host.warn_if_stale(context);
                let found = fetch_networks(&host)?
                    .into_iter()
                    .find(|one| one.name == network);
                let Some(found) = found else {
                    let message = format!("network {network} does not exist");
                    return Err(Failure::new(Exit::NoSuch, message, "qctl network list"));
                };
                let shown = Networks {
                    all: vec![found],
                    references: lists::fetch(&host, &format!("networks/{network}"), "reference")?,
                    all_nodes: true,
                };
                context.output.report(&shown)?;
                Ok(Exit::Done)
            }
            Verb::Set(Set {
                network,
                purpose,
                settings,
                change,
            }) => {
                let purpose = purpose.map(|purpose| ("for".to_owned(), purpose));
                let settings: Settings = settings.into_iter().chain(purpose).collect();
                change.submit_and_print(context, &SetNetwork { network, settings })
            }
            Verb::Add(Add {
                network,
                prefix,
                change,
            }) => change.submit_and_print(context, &AddNetwork { network, prefix }),
            Verb::Remove(Named { network, change }) => {
                change.submit_and_print(context, &RemoveNetwork { network })
            }
        }
    }
}

fn fetch_networks(host: &Host) -> Result<Vec<Network>, Failure> {
    host.ask(&GetNetworks {}, QUERY_TIMEOUT)
}

/// A list of networks, each with the nodes that have a problem on it.
struct Networks {
    all: Vec<Network>,
    references: Lists,
    /// Whether to list healthy nodes as well.
    all_nodes: bool,
}

/// The cluster's networks, as seen by one node.
#[derive(Serialize, JsonSchema)]
pub(crate) struct NetworksDocument<'a> {
    networks: &'a [Network],
    /// The reference addresses of each network that has any.
    #[serde(skip_serializing_if = "Lists::is_empty")]
    references: &'a Lists,
}

impl Report for Networks {
    fn schema(&self) -> &'static str {
        "cluster-networks"
    }

    fn json(&self) -> Value {
        json!(NetworksDocument {
            networks: &self.all,
            references: &self.references,
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.all.is_empty() {
            return writeln!(
                page,
                "no networks are defined yet; see qctl network add --help"
            );
        }
        let mut table = Table::new(&[Column::FIT, Column::FIT, Column::left(11)]);
        for network in &self.all {
            let style = if network.state == "up" {
                HEALTHY_STYLE
            } else {
                ERROR_STYLE
            };
            let purpose = match network.purpose.as_str() {
                "both" => "clients and the cluster",
                "cluster" => "the cluster",
                other => other,
            };
            let state = styled(style, &network.state);
            table.row(&[
                &network.name,
                &network.prefix,
                &state,
                &format!("for {purpose}"),
            ]);
            if let Some(references) = self.references.get(&network.name) {
                table.note("  references: ", references.join(", "));
            }
            let interfaces = network.nodes.iter();
            for (node, one) in interfaces.filter(|(_, one)| self.all_nodes || has_problem(one)) {
                let style = if has_problem(one) {
                    ERROR_STYLE
                } else {
                    HEALTHY_STYLE
                };
                let mut facts = vec![node.clone(), styled(style, &one.state)];
                if let (Some(interface), Some(address)) = (&one.interface, &one.address) {
                    facts.push(styled(DETAIL_STYLE, format!("{address} on {interface}")));
                }
                facts.extend(one.why.clone());
                if !one.silent.is_empty() {
                    facts.push(format!("cannot reach {}", one.silent.join(", ")));
                }
                table.note("  ", facts.join("  "));
            }
        }
        table.write(page)
    }
}

fn has_problem(one: &Interface) -> bool {
    matches!(one.state.as_str(), "failed" | "unreachable")
        || one.why.is_some()
        || !one.silent.is_empty()
}
