//! `qctl sim growth`: measures how the cost of a change, a join and a failover scales with cluster
//! size, without other faults.

use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use qctl_toolkit::common::table::{Column, Table};
use qctl_toolkit::common::{Context, Run};
use quorum_core::times::text::whole_ms;
use quorum_sim::cluster::{Cost, Scaling};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl sim growth`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl sim growth
      clusters of 2, 4, 8 and 16 nodes
  qctl sim growth --nodes 64,255
      the largest real cluster, and the most that node numbers allow

Runs the production state machines on a virtual clock, with the timings of the
profile `default`. There is one group for each node. A rack is a quarter of the
nodes, including the owner. All messages are unicast.")]
pub(crate) struct Args {
    /// Cluster sizes from 2 to 255, separated by commas
    #[arg(long, value_name = "N,N", value_delimiter = ',', default_values_t = [2, 4, 8, 16],
          value_parser = clap::value_parser!(u8).range(2..))]
    nodes: Vec<u8>,
}

struct GrowthReport(Vec<Scaling>);

impl Run for Args {
    /// Measures each cluster size.
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut grown = GrowthReport(Vec::new());
        for nodes in self.nodes {
            let growth = Scaling::of(nodes).map_err(|error| {
                let text = format!("the simulation of {nodes} nodes failed: {error}");
                Failure::new(Exit::No, text, "this is a bug: please report it")
            })?;
            grown.0.push(growth);
        }
        context.output.report(&grown)?;
        Ok(Exit::Done)
    }
}

/// The cost of a change, a join and a failover in simulated clusters.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document {
    clusters: Vec<ClusterCosts>,
}

/// The costs at one cluster size.
#[derive(Serialize, JsonSchema)]
struct ClusterCosts {
    #[schemars(range(min = 2))]
    nodes: u8,
    /// Heartbeats, grants and promises.
    datagrams_per_second: u64,
    /// The datagrams that the busiest member of an idle cluster sends and receives.
    member_packets_per_second: u64,
    /// The datagrams that the owner of an idle cluster sends and receives.
    owner_packets_per_second: u64,
    /// Measured from when a member receives a change request until every node has the change.
    update: OperationCost,
    /// The cost of a join, from the invitation until the new node may run groups.
    join: OperationCost,
    /// The cost of a failover, from the failure of a member's host until its groups run elsewhere.
    failover: OperationCost,
    /// Like `failover`, but the owner's host fails.
    owner_loss: OperationCost,
    /// Like `failover`, but a quarter of the hosts fail, including the owner's.
    rack_loss: OperationCost,
    /// Number of times that a surviving node froze its groups.
    frozen_nodes: u64,
}

#[derive(Serialize, JsonSchema)]
struct OperationCost {
    /// Number of messages between nodes, excluding heartbeats.
    messages: u64,
    took_ms: u64,
}

impl Report for GrowthReport {
    fn schema(&self) -> &'static str {
        "sim-growth"
    }

    fn json(&self) -> Value {
        let cost = |cost: Cost| OperationCost {
            messages: cost.messages,
            took_ms: whole_ms(cost.took),
        };
        let clusters = self.0.iter().map(|one| ClusterCosts {
            nodes: one.growth.nodes,
            datagrams_per_second: one.growth.datagrams,
            member_packets_per_second: one.idle.member,
            owner_packets_per_second: one.idle.owner,
            update: cost(one.growth.update),
            join: cost(one.growth.join),
            failover: cost(one.growth.failover),
            owner_loss: cost(one.owner_loss),
            rack_loss: cost(one.rack_loss),
            frozen_nodes: one.freezes,
        });
        let document = Document {
            clusters: clusters.collect(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[5, 11, 18, 18, 18].map(Column::right));
        table.titles(&["nodes", "datagrams/s", "a change", "a join", "a failover"]);
        let cost = |cost: Cost| format!("{} in {} ms", cost.messages, cost.took.as_millis());
        for one in self.0.iter().map(|one| one.growth) {
            table.row(&[
                &one.nodes,
                &one.datagrams,
                &cost(one.update),
                &cost(one.join),
                &cost(one.failover),
            ]);
        }
        table.write(page)?;
        writeln!(page)?;
        let mut table = Table::new(&[5, 16, 15, 18, 18, 6].map(Column::right));
        table.titles(&[
            "nodes",
            "member packets/s",
            "owner packets/s",
            "owner lost",
            "rack lost",
            "frozen",
        ]);
        for one in &self.0 {
            table.row(&[
                &one.growth.nodes,
                &one.idle.member,
                &one.idle.owner,
                &cost(one.owner_loss),
                &cost(one.rack_loss),
                &one.freezes,
            ]);
        }
        table.write(page)
    }
}
