//! `qctl config simulate`: shows what a configuration file would run, without a cluster.

use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use qctl_toolkit::common::table::{Column, Table};
use qctl_toolkit::common::{Context, text_file};
use quorum_core::change::Verb;
use quorum_service::requests::configuration::{Configuration, FILE_BYTES_MAX, OfflineCluster};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;

/// `qctl config simulate`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Validates the file, and shows where each group would run with all nodes online,
and on which nodes it would run if that node were the only one left. Assumes
that the cluster has a quorum and its secrets, and that every start succeeds.

Examples:
  qctl config simulate alpha.toml
  qctl config simulate alpha.toml --start db")]
pub(super) struct Args {
    /// The file, or - for standard input
    file: PathBuf,
    /// Start these groups although the file has them stopped
    #[arg(long, value_name = "GROUP", value_delimiter = ',')]
    start: Vec<String>,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let name = text_file::name(&self.file);
        let text = text_file::read(&self.file, FILE_BYTES_MAX)?;
        let cluster = Configuration::read(&text).and_then(|file| OfflineCluster::new(&file));
        let mut cluster = cluster.map_err(|errors| {
            let next = "correct the file, and run the same command again";
            Failure::usage(errors.problem(&name).message, next)
        })?;
        if cluster.nodes().is_empty() {
            let next = "add a table such as [nodes.a] for each node";
            return Err(Failure::usage(format!("{name} lists no nodes"), next));
        }
        for group in self.start {
            let started = cluster.change(Verb::StartGroup { group });
            started.map_err(|why| Failure::usage(why.text, "name a group of the file"))?;
        }
        context.output.report(&Simulation::of(&cluster))?;
        Ok(Exit::Done)
    }
}

/// What a configuration file would run.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Simulation {
    /// Each group of the file, by name.
    groups: BTreeMap<String, SimulatedGroup>,
}

/// Where a group would run.
#[derive(Default, Serialize, JsonSchema)]
struct SimulatedGroup {
    /// The nodes that run the group or its instances while all nodes are online.
    nodes: Vec<String>,
    /// The nodes that run the group when no other node is online.
    alone: Vec<String>,
    /// The resources that run with the group. Empty if the group never runs.
    resources: Vec<String>,
}

impl Simulation {
    fn of(cluster: &OfflineCluster) -> Self {
        let names = cluster.groups().into_iter();
        let mut groups: BTreeMap<String, SimulatedGroup> = names
            .map(|name| (name, SimulatedGroup::default()))
            .collect();
        for alone in cluster.nodes().into_iter().map(Some).chain([None]) {
            for placed in cluster.place(alone.as_deref()) {
                let group = groups.entry(placed.group).or_default();
                group.resources = placed.resources;
                match alone {
                    Some(_) => group.alone.push(placed.node),
                    None => group.nodes.push(placed.node),
                }
            }
        }
        Self { groups }
    }
}

impl Report for Simulation {
    fn schema(&self) -> &'static str {
        "config-simulate"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let list = |names: &[String]| match names {
            [] => "-".to_owned(),
            names => names.join(","),
        };
        let mut table = Table::new(&[Column::FIT; 3]);
        table.titles(&["GROUP", "RUNS ON", "ALONE ON", "RESOURCES"]);
        for (name, group) in &self.groups {
            let (nodes, alone) = (list(&group.nodes), list(&group.alone));
            table.row(&[name, &nodes, &alone, &list(&group.resources)]);
        }
        table.write(page)
    }
}
